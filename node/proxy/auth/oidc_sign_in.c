/*
 * The browser's way to the provider and back: the authorization code flow with PKCE, and logout.
 *
 * A sign-in keeps nothing on the node. Its `state` parameter is a sealed record, which one cookie
 * ties to the browser, so any node can finish it and any number of tabs can sign in together.
 */
#include "node/auth/oidc_message.h"
#include "node/base/ascii.h"
#include "node/base/base64.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/base/url.h"
#include "node/http/query_edit.h"
#include "node/http/uri.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/match/exchange_match.h"

#include <stdio.h>
#include <string.h>

/* ---- Parses the query of a callback ---- */

enum { VALUE_MAX = 8192 };

static bool read_value(const struct uri_param *param, char **ret_value)
{
    if (*ret_value != NULL) {
        return false;
    }
    char *value = *ret_value = mem_new(param->value_len + 1);
    size_t len = 0;
    bool valid = uri_decode(param->value, param->value_len, true, value, param->value_len + 1,
                            &len) == RC_OK &&
                 len <= VALUE_MAX;
    for (size_t i = 0; valid && i < len; i++) {
        valid = value[i] >= ' ' && value[i] <= '~';
    }
    value[valid ? len : 0] = '\0';
    return valid;
}

static void read_description(const struct uri_param *param, char out[OIDC_QUOTE_SIZE])
{
    static const char *const no_secrets[] = {NULL};
    char *text = mem_new(param->value_len + 1);
    size_t len = 0;
    if (uri_decode(param->value, param->value_len, true, text, param->value_len + 1, &len) ==
        RC_OK) {
        text[len] = '\0';
        oidc_quote(text, no_secrets, out);
    }
    mem_free(text);
}

struct oidc_callback oidc_callback_parse(const char *query, size_t len)
{
    static const char *const names[] = {"state", "code", "iss", "error"};
    struct oidc_callback callback = {0};
    char **const values[] = {&callback.state, &callback.code, &callback.issuer, &callback.error};
    struct uri_param param;
    for (size_t cursor = 0; uri_query_next(query, len, &cursor, &param);) {
        if (ascii_equals(param.name, param.name_len, "error_description")) {
            read_description(&param, callback.description);
        }
        for (size_t i = 0; i < ARRAY_LEN(names); i++) {
            if (ascii_equals(param.name, param.name_len, names[i])) {
                callback.is_malformed |= !read_value(&param, values[i]);
            }
        }
    }
    return callback;
}

void oidc_callback_deinit(struct oidc_callback *callback)
{
    MEM_FREE(callback->state);
    MEM_FREE(callback->code);
    MEM_FREE(callback->issuer);
    MEM_FREE(callback->error);
}

/* ---- signing in ---- */

enum { STATE_MS = 30 * 60000, RESTARTS_MAX = 2, TARGET_MAX = 2048, LOOPS_MAX = 4 };
enum { TAB_RESTARTS_MAX = 6 }; /* each takes at least two of a browser's 20 redirects */
enum state_number { STATE_START_MS, STATE_RESTARTS };
enum state_text { STATE_BROWSER, STATE_VERIFIER, STATE_NONCE, STATE_TARGET };

static const char unreachable_callback[] =
    "the callback path does not reach a route with the same client, scopes, parameters and "
    "callbackPath";

/* ---- paths and URLs ---- */

static const char *path_of(const struct rule *rule, const char *stated, const char *suffix,
                           char *storage)
{
    bool is_prefix = rule->path_type == PATH_PREFIX || rule->path_type == PATH_STRING_PREFIX;
    const char *prefix = rule->path_len != 0 ? rule->path : "";
    return route_oidc_path(stated, is_prefix ? prefix : NULL, rule->path_len, suffix, storage);
}

const char *oidc_callback_path(const struct rule *rule, char storage[OIDC_PATH_MAX + 1])
{
    return path_of(rule, route_oidc(rule->policy->spec)->callback_path, OIDC_CALLBACK_SUFFIX,
                   storage);
}

const char *oidc_logout_path(const struct rule *rule, char storage[OIDC_PATH_MAX + 1])
{
    return path_of(rule, route_oidc(rule->policy->spec)->logout_path, OIDC_LOGOUT_SUFFIX, storage);
}

/* The target starts with a slash, so the URL cannot name another host. The caller frees it. */
static char *own_url(const struct filter *filter, const char *target)
{
    const struct http_message *request = &filter->request->message;
    const struct h1_span authority = request->head->host;
    bool secure = filter->exchange->secure;
    char name[URI_HOST_MAX + 1] = "";
    char port[16] = "";
    struct uri_host host;
    if (uri_host_canon(request->bytes + authority.off, authority.len, name, &host) == RC_OK &&
        host.port >= 0 && host.port != (secure ? 443 : 80)) {
        (void)snprintf(port, sizeof(port), ":%d", host.port);
    }
    return mem_printf("%s://%s%s%s", secure ? "https" : "http", name, port, target);
}

static char *redirect_uri(const struct filter *filter)
{
    char storage[OIDC_PATH_MAX + 1];
    const char *path = oidc_callback_path(filter->exchange->rule, storage);
    return own_url(filter, path != NULL ? path : "/");
}

/* Appends to a URL in a field. An empty value is left out. */
static void put_parameter(struct buf *url, char *separator, const char *name, const char *value)
{
    if (value != NULL && value[0] != '\0') {
        (void)buf_printf(url, "%c%s=", *separator, name);
        url_put_encoded(url, value, strlen(value));
        *separator = '&';
    }
}

static size_t open_location(const struct filter *filter, const char *url, char *ret_separator)
{
    *filter->answer =
        (struct exchange_answer){.status = 302, .content_type = "text/plain", .body = ""};
    http_fields_add(filter->added, "Cache-Control", "no-store");
    size_t mark = http_fields_open(filter->added, "Location");
    (void)buf_puts(filter->added, url);
    *ret_separator = strchr(url, '?') != NULL ? '&' : '?';
    return mark;
}

static enum reason redirect_home(const struct filter *filter, const char *target)
{
    char *url = own_url(filter, target);
    char separator = 0;
    http_fields_close(filter->added, open_location(filter, url, &separator));
    mem_free(url);
    return REASON_REDIRECT;
}

/* ---- to the provider ---- */

static bool may_redirect(const struct filter *filter)
{
    const struct oidc_config *config = filter->config;
    const struct http_message *request = &filter->request->message;
    return (request->head->method_id == H1_GET || request->head->method_id == H1_HEAD) &&
           !request->head->upgrade && !filter->exchange->grpc &&
           (config->spec->sign_in_for == SKEIN__FORWARD_AUTH__SIGN_IN_FOR__All ||
            !request_is_from_script(request));
}

/* Otherwise the browser would loop, or hand the code to another route's endpoint. */
static bool callback_is_reachable(const struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    const struct rules *rules = &exchange->host->rules;
    char storage[2][OIDC_PATH_MAX + 1];
    const char *own = oidc_callback_path(exchange->rule, storage[0]);
    if (own == NULL) {
        return false;
    }
    const struct uri_path path = {.at = own, .len = strlen(own)};
    const struct rule *rule = rules->matcher_count != 0
                                  ? exchange_match(exchange, filter->request, rules, &path).rule
                                  : rules_match(rules, path.at, path.len);
    const char *other =
        oidc_config_of(exchange, rule) != NULL ? oidc_callback_path(rule, storage[1]) : NULL;
    return other != NULL && strcmp(own, other) == 0;
}

static char *random_text(size_t len)
{
    uint8_t bytes[SHA256_BYTES];
    rng_secret(bytes, len);
    return base64url_encode(bytes, len);
}

/* A long target loses its query, and then its path. */
static char *return_target(const struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    const struct h1_span query = request->head->query;
    struct template_value path = filter_path(filter);
    bool has_query = request->head->has_query && path.len + query.len < TARGET_MAX;
    if (path.len > TARGET_MAX || path.at[0] != '/') {
        return mem_strdup("/");
    }
    return mem_printf("%.*s%s%.*s", (int)path.len, path.at, has_query ? "?" : "",
                      has_query ? (int)query.len : 0, request->bytes + query.off);
}

static struct oidc_record *new_attempt(const struct filter *filter)
{
    struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *earlier = state->attempt;
    char *texts[] = {
        [STATE_BROWSER] = state->cookies.browser[0] != '\0' ? mem_strdup(state->cookies.browser)
                                                            : random_text(16),
        [STATE_VERIFIER] = random_text(SHA256_BYTES),
        [STATE_NONCE] = random_text(16),
        [STATE_TARGET] =
            earlier != NULL ? mem_strdup(earlier->texts[STATE_TARGET]) : return_target(filter),
    };
    struct oidc_record *attempt = oidc_record_new(&(struct oidc_record){
        .numbers = {time_wall_ms(), earlier != NULL ? earlier->numbers[STATE_RESTARTS] + 1 : 0},
        .texts = {texts[0], texts[1], texts[2], texts[3]}});
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        mem_free(texts[i]);
    }
    return attempt;
}

/* Tabs that start together each get a cookie of their own, and the browser keeps the last one. */
static bool has_other_tabs_cookie(const struct oidc_state *state)
{
    const char *own = state->attempt != NULL ? state->attempt->texts[STATE_BROWSER] : "";
    return strlen(own) == OIDC_BROWSER_CHARS && state->cookies.browser[0] != '\0' &&
           !crypto_equal(own, state->cookies.browser, OIDC_BROWSER_CHARS);
}

static enum reason on_discovered(struct filter *filter, const struct oidc_record *result)
{
    if (result->numbers[OIDC_RESULT_OUTCOME] != OIDC_OK) {
        return oidc_unavailable(filter, result);
    }
    const Skein__OidcAuth *spec = ((const struct oidc_config *)filter->config)->spec;
    struct oidc_state *state = filter_state(filter, NULL);
    struct oidc_record *attempt = new_attempt(filter);
    struct oidc_scope scope;
    uint8_t digest[SHA256_BYTES];
    (void)oidc_scope_of(filter, &scope);
    crypto_sha256(attempt->texts[STATE_VERIFIER], strlen(attempt->texts[STATE_VERIFIER]), digest);
    char *challenge = base64url_encode(digest, sizeof(digest));
    char *sealed = oidc_seal(&scope, OIDC_FOR_STATE, attempt);
    char *callback = redirect_uri(filter);
    char *scopes = route_oidc_scope(spec);

    struct buf *url = filter->added;
    char separator = 0;
    size_t mark = open_location(filter, result->texts[OIDC_RESULT_URL], &separator);
    put_parameter(url, &separator, "response_type", "code");
    put_parameter(url, &separator, "client_id", spec->client_id);
    put_parameter(url, &separator, "redirect_uri", callback);
    put_parameter(url, &separator, "scope", scopes);
    put_parameter(url, &separator, "state", sealed);
    put_parameter(url, &separator, "nonce", attempt->texts[STATE_NONCE]);
    put_parameter(url, &separator, "code_challenge", challenge);
    put_parameter(url, &separator, "code_challenge_method", "S256");
    for (size_t i = 0; i < spec->n_parameters; i++) {
        put_parameter(url, &separator, spec->parameters[i]->key, spec->parameters[i]->value);
    }
    http_fields_close(url, mark);
    if (!has_other_tabs_cookie(state)) { /* setting it again could replace a still newer one */
        oidc_cookies_put_browser(&scope, attempt->texts[STATE_BROWSER], STATE_MS / 1000,
                                 &state->set_cookies);
    }
    mem_free(challenge);
    mem_free(sealed);
    mem_free(callback);
    mem_free(scopes);
    oidc_record_free(attempt);
    return url->full ? REASON_URI_TOO_LONG : REASON_UNAUTHORIZED;
}

enum reason oidc_sign_in(struct filter *filter, const char *cause)
{
    if (!may_redirect(filter)) {
        return auth_reject(filter, REASON_UNAUTHORIZED, cause);
    }
    if (!callback_is_reachable(filter)) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, unreachable_callback);
    }
    struct oidc_state *state = filter_state(filter, NULL);
    if (state->cookies.session == NULL && state->cookies.sign_ins >= LOOPS_MAX) {
        return oidc_fail(filter, 400,
                         "Your browser did not send its session cookie. Allow cookies for this "
                         "site, wait ten seconds, and open the page again.\n",
                         "the browser does not keep the session cookies");
    }
    const struct oidc_record request = {.numbers = {OIDC_DISCOVER}};
    (void)auth_reject(filter, REASON_UNAUTHORIZED, cause); /* the call may outlive the text */
    return oidc_call(filter, request, on_discovered);
}

/* ---- back from the provider ---- */

/* The provider usually still knows the user, who then notices nothing. */
static enum reason restart(struct filter *filter, const char *cause)
{
    const struct oidc_state *state = filter_state(filter, NULL);
    uint64_t most = has_other_tabs_cookie(state) ? (uint64_t)TAB_RESTARTS_MAX : RESTARTS_MAX;
    if (state->attempt->numbers[STATE_RESTARTS] < most) {
        return oidc_sign_in(filter, cause);
    }
    return oidc_fail(filter, 400,
                     "The sign-in could not be completed. Allow cookies for this site, and open "
                     "the page again.\n",
                     cause);
}

static enum reason on_signed_in(struct filter *filter, const struct oidc_record *result)
{
    struct oidc_state *state = filter_state(filter, NULL);
    uint64_t outcome = result->numbers[OIDC_RESULT_OUTCOME];
    if (outcome != OIDC_OK) {
        return outcome == OIDC_REJECTED ? restart(filter, result->texts[OIDC_RESULT_ERROR])
                                        : oidc_unavailable(filter, result);
    }
    unsigned sign_ins = state->cookies.session == NULL ? state->cookies.sign_ins + 1 : 0;
    enum reason reason = oidc_session_store(filter, result, NULL);
    struct oidc_scope scope;
    (void)oidc_scope_of(filter, &scope);
    oidc_cookies_put_sign_ins(&scope, reason == REASON_NONE ? sign_ins : 0, &state->set_cookies);
    return reason != REASON_NONE ? reason
                                 : redirect_home(filter, state->attempt->texts[STATE_TARGET]);
}

static enum reason redeem(struct filter *filter, const struct oidc_callback *callback)
{
    const struct oidc_state *state = filter_state(filter, NULL);
    char *uri = redirect_uri(filter);
    char *names = oidc_session_claim_names(filter->exchange);
    const struct oidc_record request = {
        .numbers = {OIDC_SIGN_IN, [OIDC_REQUEST_HAS_ISSUER] = callback->issuer != NULL},
        .texts[OIDC_REQUEST_GRANT] = callback->code,
        .texts[OIDC_REQUEST_VERIFIER] = state->attempt->texts[STATE_VERIFIER],
        .texts[OIDC_REQUEST_NONCE] = state->attempt->texts[STATE_NONCE],
        .texts[OIDC_REQUEST_REDIRECT_URI] = uri,
        .texts[OIDC_REQUEST_CLAIMS] = names,
    };
    enum reason reason = oidc_call(filter, request, on_signed_in);
    mem_free(uri);
    mem_free(names);
    return reason;
}

static enum reason handle_refusal(struct filter *filter, const struct oidc_callback *callback)
{
    static const char *const reported[] = {"invalid_client",      "invalid_request",
                                           "invalid_scope",       "invalid_target",
                                           "server_error",        "temporarily_unavailable",
                                           "unauthorized_client", "unsupported_response_type"};
    const struct oidc_state *state = filter_state(filter, NULL);
    const char *error = callback->error != NULL ? callback->error : "";
    char cause[ACCESS_CAUSE_MAX];
    (void)snprintf(cause, sizeof(cause), "the provider refused the sign-in with %s%s%s",
                   oidc_error_code(error, strlen(error)),
                   callback->description[0] != '\0' ? "; unverified text from the browser: " : "",
                   callback->description);
    /* Keycloak sends this when its login page has been open for too long. */
    if (strcmp(callback->description, "authentication_expired") == 0 &&
        state->attempt->numbers[STATE_RESTARTS] < RESTARTS_MAX) {
        return oidc_sign_in(filter, cause);
    }
    for (size_t i = 0; i < ARRAY_LEN(reported); i++) {
        if (strcmp(error, reported[i]) == 0) {
            oidc_report(filter, cause);
        }
    }
    return oidc_fail(filter, 403, "The identity provider has refused the sign-in.\n", cause);
}

static enum reason check_callback(struct filter *filter, const struct oidc_callback *callback)
{
    static const char invalid[] = "This sign-in link is not valid. Open the page again.\n";
    const struct oidc_config *config = filter->config;
    struct oidc_state *state = filter_state(filter, NULL);
    struct oidc_scope scope;
    (void)oidc_scope_of(filter, &scope);
    const struct oidc_record *attempt = state->attempt =
        oidc_unseal(&scope, OIDC_FOR_STATE, callback->state, strlen(callback->state));
    if (attempt == NULL || callback->is_malformed) {
        return oidc_fail(filter, 400, invalid, "the callback is malformed or has a foreign state");
    }
    if (callback->issuer != NULL && strcmp(callback->issuer, config->spec->issuer) != 0) {
        return oidc_fail(filter, 400, invalid, "the callback names another issuer");
    }
    /* After a reload or in another tab. Some providers revoke a session whose code is reused. */
    const struct oidc_record *session = state->cookies.session;
    if (session != NULL &&
        session->numbers[OIDC_SESSION_START_MS] >= attempt->numbers[STATE_START_MS]) {
        return redirect_home(filter, attempt->texts[STATE_TARGET]);
    }
    if (callback->error != NULL || callback->code == NULL) {
        return handle_refusal(filter, callback);
    }
    if (strlen(attempt->texts[STATE_BROWSER]) != OIDC_BROWSER_CHARS ||
        !crypto_equal(attempt->texts[STATE_BROWSER], state->cookies.browser, OIDC_BROWSER_CHARS)) {
        return restart(filter, "the callback lacks the cookie of its sign-in");
    }
    if (time_wall_ms() >= attempt->numbers[STATE_START_MS] + STATE_MS) {
        return restart(filter, "the sign-in took longer than 30 minutes");
    }
    return redeem(filter, callback);
}

enum reason oidc_finish_sign_in(struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    const struct h1_span query = request->head->query;
    struct oidc_callback callback = oidc_callback_parse(request->bytes + query.off, query.len);
    enum reason reason = callback.state != NULL ? check_callback(filter, &callback) : REASON_NONE;
    oidc_callback_deinit(&callback);
    const struct rule *rule = filter->exchange->rule;
    if (reason == REASON_NONE && rule->path_type == PATH_PREFIX &&
        rule->path_len < filter->path->len && filter->path->len > 1) {
        char *home = mem_strndup(rule->path_len != 0 ? rule->path : "/", MAX(rule->path_len, 1));
        reason = redirect_home(filter, home);
        mem_free(home);
    }
    return reason;
}

/* ---- logout ---- */

static bool has_parameter(const char *url, const char *name)
{
    size_t len = strlen(name);
    const char *at = strchr(url, '?');
    while (at != NULL && (strncmp(at + 1, name, len) != 0 || at[1 + len] != '=')) {
        at = strchr(at + 1, '&');
    }
    return at != NULL;
}

static enum reason on_signed_out(struct filter *filter, const struct oidc_record *result)
{
    static const char page[] = "You are signed out.\n";
    const Skein__OidcAuth *spec = ((const struct oidc_config *)filter->config)->spec;
    const struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *session = state->cookies.session;
    const char *url = spec->logout_url != NULL ? spec->logout_url : result->texts[OIDC_RESULT_URL];
    if (url[0] != '\0') {
        char *after = spec->after_logout != NULL ? own_url(filter, spec->after_logout) : NULL;
        const char *const parameters[][2] = {
            {"client_id", spec->client_id},
            {"id_token_hint", session != NULL ? session->texts[OIDC_SESSION_ID_TOKEN] : NULL},
            {"post_logout_redirect_uri", after},
        };
        char separator = 0;
        size_t mark = open_location(filter, url, &separator);
        for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
            if (!has_parameter(url, parameters[i][0])) {
                put_parameter(filter->added, &separator, parameters[i][0], parameters[i][1]);
            }
        }
        http_fields_close(filter->added, mark);
        mem_free(after);
        return REASON_REDIRECT;
    }
    if (spec->after_logout != NULL) {
        return redirect_home(filter, spec->after_logout);
    }
    http_fields_add(filter->added, "Cache-Control", "no-store");
    filter->answer->content_type = "text/plain; charset=utf-8";
    filter->answer->body = page;
    filter->answer->body_len = strlen(page);
    return REASON_FIXED_RESPONSE;
}

static enum reason revoke_tokens(struct filter *filter)
{
    const struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *session = state->cookies.session;
    const struct oidc_record request = {
        .numbers = {OIDC_SIGN_OUT},
        .texts[OIDC_REQUEST_GRANT] =
            session != NULL ? session->texts[OIDC_SESSION_REFRESH_TOKEN] : ""};
    return oidc_call(filter, request, on_signed_out);
}

static enum reason on_recorded(struct filter *filter, const struct oidc_record *result)
{
    if (result->numbers[OIDC_RESULT_OUTCOME] == OIDC_OK || !filter->exchange->worker->draining) {
        return revoke_tokens(filter);
    }
    /* The old process of an upgrade writes no rows. It closes the connection, so the browser
     * repeats the request, with its cookies, to the new one. */
    struct oidc_state *state = filter_state(filter, NULL);
    char storage[OIDC_PATH_MAX + 1];
    buf_reset(&state->set_cookies);
    return redirect_home(filter, oidc_logout_path(filter->exchange->rule, storage));
}

/* The cookies are deleted even if the disk or the provider does not respond. */
enum reason oidc_sign_out(struct filter *filter)
{
    struct oidc_state *state = filter_state(filter, NULL);
    struct oidc_record *session = state->cookies.session;
    state->cookies.session = NULL;
    oidc_session_end(filter);
    state->cookies.session = session; /* on_signed_out needs its ID token */
    struct oidc_scope scope;
    (void)oidc_scope_of(filter, &scope);
    oidc_cookies_put_sign_ins(&scope, 0, &state->set_cookies);
    if (session == NULL) {
        return revoke_tokens(filter);
    }
    uint64_t start_ms = session->numbers[OIDC_SESSION_START_MS];
    oidc_cookies_put_ended(&scope, start_ms, oidc_session_lifetime_ms(filter->exchange) / 1000,
                           &state->set_cookies);
    const struct oidc_record request = {.numbers = {OIDC_RECORD_END, [OIDC_END_START_MS] = start_ms,
                                                    [OIDC_END_USER] = state->session_key.user},
                                        .texts[OIDC_REQUEST_GRANT] =
                                            session->texts[OIDC_SESSION_ID_TOKEN]};
    return oidc_call(filter, request, on_recorded);
}

void oidc_offer_sign_out(const struct filter *filter, const char *why)
{
    /* The response is written or copied in this event, after the filter's state is gone. */
    static _Thread_local char page[OIDC_PATH_MAX + 256];
    const Skein__RouteSpec *route = filter->exchange->policy->spec;
    char storage[OIDC_PATH_MAX + 1];
    const char *logout = oidc_logout_path(filter->exchange->rule, storage);
    if (logout == NULL || !may_redirect(filter) ||
        policy_page(route->error_pages, route->n_error_pages, 403).body != NULL) {
        return;
    }
    (void)snprintf(page, sizeof(page),
                   "<!DOCTYPE html>\n<title>403 Forbidden</title>\n<p>You are signed in, but %s.\n"
                   "<a href=\"%s\">Sign out</a> to try again.\n",
                   why, logout);
    filter->answer->content_type = "text/html; charset=utf-8";
    filter->answer->body = page;
    filter->answer->body_len = strlen(page);
}

enum reason oidc_explain(const struct filter *filter)
{
    const Skein__OidcAuth *spec = ((const struct oidc_config *)filter->config)->spec;
    char storage[OIDC_PATH_MAX + 1];
    const char *logout = oidc_logout_path(filter->exchange->rule, storage);
    char *uri = redirect_uri(filter);
    FILTER_STEP(filter->exchange,
                "the request needs a session from %s; explain does not check it%s", spec->issuer,
                spec->n_require != 0 ? ", and one that fails require gets 403" : "");
    if (route_oidc_limits_domains(spec)) {
        FILTER_STEP(filter->exchange, "a user without a verified address in emailDomains gets 403");
    }
    if (!may_redirect(filter)) {
        FILTER_STEP(filter->exchange, "without a session, this client gets 401 and no redirect");
    } else if (callback_is_reachable(filter)) {
        FILTER_STEP(filter->exchange,
                    "without a session, this client signs in with the redirect URI %s", uri);
    } else {
        FILTER_STEP(filter->exchange, "without a session, this client gets 503: %s",
                    unreachable_callback);
    }
    if (logout != NULL) {
        FILTER_STEP(filter->exchange, "a request for %s ends the session", logout);
    }
    mem_free(uri);
    return REASON_NONE;
}
