/*
 * Route auth.oidc: accepts a request with a session, refreshes its tokens, and sends other requests
 * to sign in.
 */
#include "node/auth/oidc_message.h"
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/auth/session_cookies.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/request_buffer.h"

#include <strings.h>

enum {
    LIFETIME_MS = 12 * 3600000,
    REFRESHES_MAX = 8, /* an old cookie may lead through several remembered results */
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__OidcAuth *spec = route_oidc(from->route);
    if (spec != NULL) {
        struct oidc_config *config = *ret_config = mem_new(sizeof(*config));
        config->spec = spec;
        config->lifetime_ms = duration_ms(spec->session_lifetime, LIFETIME_MS);
        oidc_needs_init(config, from->route);
    }
    return RC_OK;
}

static void free_config(void *config)
{
    oidc_needs_deinit(config);
    mem_free(config);
}

/* ---- calls and failures ---- */

static enum reason continue_with_result(struct filter *filter)
{
    struct oidc_state *state = filter_state(filter, NULL);
    struct oidc_record *result = state->waiter.result;
    state->waiter.result = NULL;
    enum reason reason = state->next(filter, result);
    oidc_record_free(result);
    return reason;
}

enum reason oidc_call(struct filter *filter, struct oidc_record request, oidc_step *next)
{
    struct oidc_state *state = filter_state(filter, NULL);
    request.texts[OIDC_REQUEST_ROUTE] = filter->exchange->rule->route->name;
    request.texts[OIDC_REQUEST_CLIENT] = filter->exchange->policy->oidc_id;
    state->next = next;
    if (!oidc_calls_start(&state->waiter, &request)) {
        return continue_with_result(filter);
    }
    filter_suspend(filter, OIDC_CALL_TIMEOUT_MS, REASON_AUTH_UNAVAILABLE);
    return EXCHANGE_SUSPENDED;
}

enum reason oidc_fail(const struct filter *filter, uint16_t status, const char *page,
                      const char *cause)
{
    const Skein__RouteSpec *route = filter->exchange->policy->spec;
    filter->answer->status = status;
    if (policy_page(route->error_pages, route->n_error_pages, status).body == NULL) {
        filter->answer->content_type = "text/plain; charset=utf-8";
        filter->answer->body = page;
        filter->answer->body_len = strlen(page);
    }
    return auth_reject(filter, status >= 500 ? REASON_AUTH_UNAVAILABLE : REASON_UNAUTHORIZED,
                       cause);
}

void oidc_report(const struct filter *filter, const char *problem)
{
    struct oidc_waiter waiter = {.exchange = filter->exchange};
    const struct oidc_record request = {
        .numbers = {OIDC_REPORT},
        .texts = {filter->exchange->rule->route->name, filter->exchange->policy->oidc_id, problem}};
    (void)oidc_calls_start(&waiter, &request);
    oidc_calls_leave(&waiter);
}

enum reason oidc_unavailable(const struct filter *filter, const struct oidc_record *result)
{
    return auth_reject(filter, REASON_AUTH_UNAVAILABLE, result->texts[OIDC_RESULT_ERROR]);
}

/* ---- the session ---- */

static enum reason check_session(struct filter *filter);

static enum reason on_refreshed(struct filter *filter, const struct oidc_record *result)
{
    const struct oidc_state *state = filter_state(filter, NULL);
    uint64_t outcome = result->numbers[OIDC_RESULT_OUTCOME];
    if (outcome == OIDC_REJECTED) {
        oidc_session_end(filter);
        return oidc_sign_in(filter, result->texts[OIDC_RESULT_ERROR]);
    }
    /* A later step may have failed after the provider has replaced the refresh token. */
    if (outcome == OIDC_OK || result->texts[OIDC_RESULT_REFRESH_TOKEN][0] != '\0') {
        enum reason reason = oidc_session_store(filter, result, state->cookies.session);
        if (reason != REASON_NONE) {
            return reason;
        }
    }
    return outcome == OIDC_OK ? check_session(filter) : oidc_unavailable(filter, result);
}

static enum reason refresh(struct filter *filter)
{
    struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *session = state->cookies.session;
    if (state->refreshes++ == REFRESHES_MAX) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE,
                           "refreshed tokens have expired already");
    }
    struct jwt_result claims = jwt_claims_parse(session->texts[OIDC_SESSION_CLAIMS]);
    char *subject = oidc_subject(&claims);
    char *names = oidc_session_claim_names(filter->exchange);
    const struct oidc_record request = {
        .numbers = {OIDC_REFRESH, session->numbers[OIDC_SESSION_EXPIRES_MS]},
        .texts[OIDC_REQUEST_GRANT] = session->texts[OIDC_SESSION_REFRESH_TOKEN],
        .texts[OIDC_REQUEST_SUBJECT] = subject,
        .texts[OIDC_REQUEST_CLAIMS] = names,
    };
    enum reason reason = oidc_call(filter, request, on_refreshed);
    jwt_result_deinit(&claims);
    mem_free(subject);
    mem_free(names);
    return reason;
}

/* Returns when the first of the tokens that the route forwards expires, by its own claim. */
static uint64_t forwarded_expiry(const Skein__OidcAuth *spec, const struct oidc_record *session)
{
    uint64_t access_ms = oidc_token_expiry(
        spec->access_token_header != NULL ? session->texts[OIDC_SESSION_ACCESS_TOKEN] : "");
    uint64_t id_ms = oidc_token_expiry(
        spec->id_token_header != NULL ? session->texts[OIDC_SESSION_ID_TOKEN] : "");
    return MIN(access_ms, id_ms);
}

static enum reason replace_expired_token(struct filter *filter, uint64_t expiry_ms)
{
    static const char problem[] = "the provider issues tokens that have expired; check the clocks";
    const struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *session = state->cookies.session;
    if (expiry_ms <= session->numbers[OIDC_SESSION_START_MS]) { /* a sign-in would loop */
        oidc_report(filter, problem);
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, problem);
    }
    if (state->refreshes == 0 && session->texts[OIDC_SESSION_REFRESH_TOKEN][0] != '\0') {
        return refresh(filter);
    }
    return oidc_sign_in(filter, "a token that the route forwards has expired");
}

static enum reason authorize(struct filter *filter)
{
    const struct oidc_config *config = filter->config;
    const Skein__OidcAuth *spec = config->spec;
    struct oidc_state *state = filter_state(filter, NULL);
    if (state->claims.payload == NULL) {
        state->claims = jwt_claims_parse(state->cookies.session->texts[OIDC_SESSION_CLAIMS]);
    }
    state->identity.token = &state->claims;
    (void)auth_accept(filter);
    if (config->checks_email && jwt_claim_contains(&state->claims, "email_verified", "false")) {
        oidc_offer_sign_out(filter, "your email address is not verified");
        return auth_reject(filter, REASON_INSUFFICIENT_SCOPE, "the claim email_verified is false");
    }
    const char *denial =
        route_oidc_limits_domains(spec)
            ? oidc_claims_check_email(&state->claims, spec->email_domains, spec->n_email_domains)
            : NULL;
    enum reason reason = denial != NULL ? auth_reject(filter, REASON_INSUFFICIENT_SCOPE, denial)
                                        : claim_rules_authorize(filter, &state->claims);
    if (reason != REASON_NONE) {
        oidc_offer_sign_out(filter, "your account has no access to this page");
    }
    return reason;
}

static enum reason check_session(struct filter *filter)
{
    const struct oidc_config *config = filter->config;
    const struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *session = state->cookies.session;
    uint64_t now_ms = time_wall_ms();
    if (state->is_signed_out) {
        return oidc_sign_in(filter, "the session has signed out");
    }
    if (session == NULL) {
        return oidc_sign_in(filter, state->cookies.chunks != 0 ? "the session cookie is not valid"
                                                               : "the request has no session");
    }
    if (now_ms >= session->numbers[OIDC_SESSION_START_MS] + config->lifetime_ms) {
        return oidc_sign_in(filter, "the session is older than sessionLifetime");
    }
    if (!oidc_session_meets(session, config)) {
        return oidc_sign_in(
            filter, "the session has no current value of a claim or token that the route uses");
    }
    if (now_ms >= session->numbers[OIDC_SESSION_EXPIRES_MS]) {
        if (session->texts[OIDC_SESSION_REFRESH_TOKEN][0] != '\0') {
            return refresh(filter);
        }
        /* Nothing would tell the node that the provider has disabled the user. */
        const Skein__OidcAuth *spec = config->spec;
        if (spec->session_lifetime == NULL || spec->access_token_header != NULL ||
            spec->id_token_header != NULL) {
            return oidc_sign_in(filter, "the tokens have expired, and there is no refresh token");
        }
    }
    uint64_t expiry_ms = forwarded_expiry(config->spec, session);
    return now_ms >= expiry_ms ? replace_expired_token(filter, expiry_ms) : authorize(filter);
}

/* ---- hooks ---- */

static bool is_path(const struct filter *filter, const char *path)
{
    return path != NULL && ascii_equals(filter->path->at, filter->path->len, path);
}

static enum reason explain(const struct filter *filter)
{
    const struct rule *rule = filter->exchange->rule;
    const struct h1_head *head = filter->request->message.head;
    char storage[OIDC_PATH_MAX + 1];
    if (is_path(filter, oidc_logout_path(rule, storage))) {
        return auth_reject(filter, REASON_REDIRECT, "the node ends the session of auth.oidc here");
    }
    if (head->has_query && is_path(filter, oidc_callback_path(rule, storage))) {
        return auth_reject(filter, REASON_REDIRECT,
                           "the node completes sign-ins of auth.oidc here");
    }
    return oidc_explain(filter);
}

static enum reason on_request(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    if (filter_state(filter, NULL) != NULL) {
        return continue_with_result(filter);
    }
    bool is_exempt = auth_is_exempt(filter);
    if (is_exempt || exchange->trace != NULL) {
        return is_exempt ? REASON_NONE : explain(filter);
    }
    struct oidc_scope scope;
    if (!oidc_scope_of(filter, &scope)) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, "the node has no session keys");
    }
    struct request_copy **received =
        filter_state(&(struct filter){.exchange = exchange, .row = FILTER_ROW_oidc_cookies}, NULL);
    const struct http_message *request = &(*received)->request.message;
    struct oidc_state initial = {.cookies = oidc_cookies_read(&scope, request),
                                 .waiter.exchange = exchange};
    buf_init(&initial.set_cookies, WORKER_LINES_MAX);
    buf_init(&initial.evictions, WORKER_LINES_MAX);
    if (initial.cookies.has_others) {
        oidc_cookies_put_others(&scope, request, &initial.evictions);
    }
    (void)filter_save(filter, &initial, sizeof(initial));
    MEM_FREE(*received);
    oidc_session_identify(filter);
    char storage[OIDC_PATH_MAX + 1];
    if (is_path(filter, oidc_logout_path(exchange->rule, storage))) {
        return oidc_sign_out(filter);
    }
    enum reason reason = is_path(filter, oidc_callback_path(exchange->rule, storage))
                             ? oidc_finish_sign_in(filter)
                             : REASON_NONE;
    return reason != REASON_NONE ? reason : check_session(filter);
}

static void add_token(const struct filter *filter, const char *header, const char *token)
{
    if (header != NULL && token[0] != '\0') {
        size_t mark = http_fields_open(filter->added, header);
        (void)buf_printf(filter->added, "%s%s",
                         strcasecmp(header, "Authorization") == 0 ? "Bearer " : "", token);
        http_fields_close(filter->added, mark);
    }
}

static enum reason on_forward(struct filter *filter)
{
    const struct oidc_config *config = filter->config;
    const struct oidc_state *state = filter_state(filter, NULL);
    identity_strip_head(filter->exchange, &filter->request->message, true);
    if (state != NULL && state->identity.token != NULL) {
        const char *const *texts = state->cookies.session->texts;
        claim_rules_add_headers(filter);
        add_token(filter, config->spec->access_token_header, texts[OIDC_SESSION_ACCESS_TOKEN]);
        add_token(filter, config->spec->id_token_header, texts[OIDC_SESSION_ID_TOKEN]);
    }
    return REASON_NONE;
}

/* A shared cache must not hand the cookies to another client. */
static enum reason on_response(struct filter *filter)
{
    static const char *const names[] = {"Cache-Control", "CDN-Cache-Control", "Surrogate-Control"};
    const struct oidc_state *state = filter_state(filter, NULL);
    if (state == NULL || state->set_cookies.len == 0) {
        return REASON_NONE;
    }
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (filter->response != NULL) {
            h1_drop_named(filter->response->head, filter->response->bytes, names[i],
                          strlen(names[i]));
        }
        http_fields_remove(filter->added, names[i], strlen(names[i]), false);
    }
    http_fields_add(filter->added, "Cache-Control", "no-store");
    (void)buf_put(filter->added, state->set_cookies.data, state->set_cookies.len);
    return REASON_NONE;
}

static void on_close(void *arg)
{
    struct oidc_state *state = arg;
    oidc_calls_leave(&state->waiter);
    jwt_result_deinit(&state->claims);
    oidc_record_free(state->cookies.session);
    oidc_record_free(state->attempt);
    buf_deinit(&state->set_cookies);
    buf_deinit(&state->evictions);
}

FILTER(auth_oidc) = {
    .name = "auth.oidc",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request,
           [FILTER_FORWARD] = on_forward,
           [FILTER_RESPONSE] = on_response,
           [FILTER_LOCAL_RESPONSE] = on_response},
    .on_close = on_close,
    .start = oidc_worker_start,
    .stop = oidc_worker_stop,
};

/* ---- the cookies leave the request early, so that only auth_oidc can read them ---- */

static int compile_cookies(const struct filter_source *from, void **ret_config,
                           UNUSED struct err_info *err)
{
    *ret_config = from->policy->oidc_id;
    return RC_OK;
}

static enum reason take_cookies(struct filter *filter)
{
    struct request_copy *received = request_copy_new(filter);
    (void)filter_save(filter, &received, sizeof(struct request_copy *));
    session_cookies_hide(&filter->request->message, NULL);
    return REASON_NONE;
}

static void free_cookies(void *state)
{
    mem_free(*(struct request_copy **)state);
}

FILTER(oidc_cookies) = {
    .name = "session cookies",
    .compile = compile_cookies,
    .on = {[FILTER_REQUEST] = take_cookies},
    .on_close = free_cookies,
};
