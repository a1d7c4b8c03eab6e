/*
 * HTTPS requests to an ACME server (RFC 8555 section 6).
 */
#include "node/control/acme/acme.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/protocol.h"
#include "proto/validate/acme_dns.h"

#include <stdarg.h>

enum {
    RESPONSE_MAX = 256 * 1024,
    GET_TIMEOUT_MS = 30000,
    POST_TIMEOUT_MS = 90000, /* some CAs validate or issue before they respond */
    NONCE_TRIES = 20,
    QUICK_RETRIES = 2,
    QUICK_RETRY_MS = 500,
    QUICK_MAX_MS =
        5000, /* a request that took longer, or a longer Retry-After, gets no quick retry */
    RETRY_AFTER_MAX_S = 30 * 24 * 3600,
};

struct acme_session *session_new(const Skein__Acme *config, const json_t *account)
{
    struct acme_session *session = mem_new(sizeof(*session));
    session->config = (void *)message_copy(&config->base);
    session->account = account != NULL ? json_deep_copy(account) : json_object();
    session->client = fetch_client_new(&session->load_error);
    (void)pthread_mutex_init(&session->client_lock, NULL);
    buf_init(&session->body, RESPONSE_MAX);
    return session;
}

void session_free(struct acme_session *session)
{
    const Skein__AcmeEab *eab = session->config->eab;
    if (eab != NULL && eab->hmac_key != NULL) {
        mem_wipe(eab->hmac_key, strlen(eab->hmac_key));
    }
    acme_dns_wipe_secrets(session->config);
    fetch_client_free(session->client);
    message_free(&session->config->base);
    json_decref(session->account);
    json_decref(session->directory);
    json_decref(session->json);
    (void)pthread_mutex_destroy(&session->client_lock);
    buf_deinit(&session->body);
    mem_free(session);
}

void session_cancel(struct acme_session *session)
{
    session->cancelled = true;
    (void)pthread_mutex_lock(&session->client_lock);
    if (session->client != NULL) {
        fetch_wake(session->client);
    }
    (void)pthread_mutex_unlock(&session->client_lock);
}

void session_disconnect(struct acme_session *session)
{
    struct fetch_client *old = session->client;
    struct fetch_client *fresh = fetch_client_new(&session->load_error);
    (void)pthread_mutex_lock(&session->client_lock);
    session->client = fresh;
    (void)pthread_mutex_unlock(&session->client_lock);
    fetch_client_free(old);
}

bool session_fail(struct acme_session *session, enum acme_failure failure, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(session->error, sizeof(session->error), format, args);
    va_end(args);
    for (char *at = session->error; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        } else if (*at == '"') { /* the log quotes the text */
            *at = '\'';
        }
    }
    session->failure = failure;
    return false;
}

bool session_pause(struct acme_session *session, uint64_t duration_ms)
{
    uint64_t now_ms = time_mono_ms();
    uint64_t end_ms = session->skips_pauses ? now_ms : now_ms + duration_ms;
    for (; now_ms < end_ms; now_ms = time_mono_ms()) {
        if (session->cancelled) {
            return session_fail(session, ACME_DEFERRED, "cancelled");
        }
        fetch_poll(session->client, (uint32_t)(end_ms - now_ms));
    }
    return true;
}

void session_save_error(const struct acme_session *session, struct acme_error *ret_error)
{
    ret_error->failure = session->failure;
    ret_error->retry_after_ms = session->retry_after_ms;
    memcpy(ret_error->text, session->error, ACME_ERROR_SIZE);
}

bool session_restore_error(struct acme_session *session, const struct acme_error *error)
{
    session->retry_after_ms = error->retry_after_ms;
    return session_fail(session, error->failure, "%s", error->text);
}

bool session_is_url(const char *text)
{
    size_t len = 0;
    while (text[len] > ' ' && text[len] <= '~') {
        len++;
    }
    return text[len] == '\0' && len > 8 && len <= ACME_URL_MAX && strncmp(text, "https://", 8) == 0;
}

/* The type without the ACME prefix. */
static const char *problem_type(const json_t *problem)
{
    const char *type = text_at(problem, "type");
    const char *colon = strrchr(type, ':');
    return colon != NULL ? colon + 1 : type;
}

bool session_problem_is(const struct acme_session *session, const char *type)
{
    return session->status >= 400 && strcmp(problem_type(session->json), type) == 0;
}

bool session_is_throttled(const struct acme_session *session)
{
    return session->status == 429 && !session_problem_is(session, "rateLimited");
}

const char *session_problem_text(const json_t *problem, char out[ACME_ERROR_SIZE])
{
    const char *detail = text_at(problem, "detail");
    const char *more =
        text_at(json_array_get(json_object_get(problem, "subproblems"), 0), "detail");
    bool adds = strstr(detail, more) == NULL;
    /* The page comes first, since long messages are cut (RFC 8555 section 7.3.3). */
    const char *page = text_at(problem, "instance");
    bool has_page = strcmp(problem_type(problem), "userActionRequired") == 0 && page[0] != '\0';
    (void)snprintf(out, ACME_ERROR_SIZE, "%s%.500s%s%s%s%s", has_page ? "a person must visit " : "",
                   has_page ? page : "", has_page ? " - " : "",
                   detail[0] != '\0' ? detail : problem_type(problem), adds ? ": " : "",
                   adds ? more : "");
    return out;
}

void session_fetch(const struct acme_session *session, struct fetch *fetch)
{
    if (session->client == NULL) {
        fetch->rc = err_set(&fetch->error, RC_IO, "%s", session->load_error.text);
        return;
    }
    fetch->keeps_nothing = true;
    fetch_start(session->client, fetch);
    while (!fetch->done && !session->cancelled) {
        fetch_poll(session->client, 1000);
    }
    if (!fetch->done) {
        fetch_cancel(session->client, fetch);
        fetch->was_sent = true;
        fetch->rc = err_set(&fetch->error, RC_IO, "cancelled");
    }
}

/* Location may be a path on the server of `url`. */
static void read_location(struct acme_session *session, const char *url, const char *text)
{
    size_t origin_len = text[0] == '/' && text[1] != '/' ? 8 + strcspn(url + 8, "/?#") : 0;
    char *location = mem_printf("%.*s%s", (int)origin_len, url, text);
    (void)snprintf(session->location, sizeof(session->location), "%s",
                   session_is_url(location) ? location : "");
    mem_free(location);
}

static enum acme_failure classify(const struct acme_session *session)
{
    long status = session->status;
    /* A 500 may concern one host only, so it does not pause the orders of other tenants. */
    if (status > 500 || session_problem_is(session, "accountDoesNotExist")) {
        return ACME_UNAVAILABLE;
    }
    if (status == 404) {
        return ACME_MISSING;
    }
    /* A response without a problem type comes from a proxy, and says nothing about the order. */
    bool is_temporary = status == 500 || status == 429 || problem_type(session->json)[0] == '\0' ||
                        session_problem_is(session, "rateLimited") ||
                        session_problem_is(session, "badNonce");
    return is_temporary ? ACME_DEFERRED : ACME_REJECTED;
}

static bool read_response(struct acme_session *session, const struct fetch *fetch)
{
    uint64_t after_ms = MIN(fetch->retry_after_ms, RETRY_AFTER_MAX_S * UINT64_C(1000));
    session->status = fetch->status;
    session->json = json_loadb(session->body.data, session->body.len, 0, NULL);
    if (session->status / 100 == 2) {
        session->poll_after_ms = after_ms;
        return true;
    }
    enum acme_failure failure = classify(session);
    if (failure != ACME_MISSING && !session_problem_is(session, "badNonce")) {
        session->retry_after_ms = after_ms;
    }
    const char *type = problem_type(session->json);
    if (type[0] == '\0') {
        return session_fail(session, failure, "the CA responded with %ld", session->status);
    }
    char text[ACME_ERROR_SIZE];
    return session_fail(session, failure, "the CA responded with %ld %.60s: %s", session->status,
                        type, session_problem_text(session->json, text));
}

/* Sends a POST, or a GET if `body` is NULL. */
static bool request(struct acme_session *session, const char *url, const char *body)
{
    static const char *const headers[] = {"Content-Type: application/jose+json", NULL};
    json_decref(session->json);
    session->json = NULL;
    session->status = 0;
    session->retry_after_ms = session->poll_after_ms = 0;
    session->nonce[0] = '\0';
    session->failure = ACME_OK;
    if (strncasecmp(url, "https://", strlen("https://")) != 0) {
        return session_fail(session, ACME_UNREACHABLE, "the CA's URL is not https://");
    }
    char location[ACME_URL_MAX + 1] = "";
    const struct fetch_header captures[] = {
        {"Replay-Nonce", session->nonce, sizeof(session->nonce)},
        {"Location", location, sizeof(location)},
        {0}};
    struct fetch fetch = {.url = url,
                          .ca = session->config->ca,
                          .headers = body != NULL ? headers : NULL,
                          .body = body,
                          .body_len = body != NULL ? strlen(body) : 0,
                          .timeout_ms = body != NULL ? POST_TIMEOUT_MS : GET_TIMEOUT_MS,
                          .keeps_connection = true,
                          .obeys_proxy_variables = true,
                          .captures = captures,
                          .response = session->body};
    session_fetch(session, &fetch);
    session->body = fetch.response;
    if (fetch.rc == RC_TOO_BIG) {
        return session_fail(session, ACME_REJECTED, "the CA's response exceeds %d bytes",
                            RESPONSE_MAX);
    }
    if (fetch.rc != RC_OK) {
        return session_fail(session, ACME_UNREACHABLE, "cannot reach the CA: %s", fetch.error.text);
    }
    read_location(session, url, location);
    return read_response(session, &fetch);
}

/* Fetches a resource that all orders need, so that a failure is not blamed on one of them. */
static bool get_shared(struct acme_session *session, const char *url)
{
    bool ok = request(session, url, NULL);
    if (!ok && session->failure != ACME_UNREACHABLE) {
        session->failure = ACME_UNAVAILABLE;
        session->retry_after_ms = MIN(session->retry_after_ms, (uint64_t)ACME_PAUSE_MAX_MS);
    }
    return ok;
}

bool session_open(struct acme_session *session)
{
    if (!get_shared(session, session->config->directory)) {
        return false;
    }
    json_decref(session->directory);
    session->directory = json_incref(session->json);
    if (!session_is_url(text_at(session->json, "newNonce")) ||
        !session_is_url(text_at(session->json, "newAccount")) ||
        !session_is_url(text_at(session->json, "newOrder"))) {
        return session_fail(session, ACME_UNAVAILABLE,
                            "Settings.acme.directory is not the URL of an ACME directory");
    }
    return true;
}

bool session_has_renewal_info(const struct acme_session *session)
{
    return session_is_url(text_at(session->directory, "renewalInfo"));
}

bool session_get(struct acme_session *session, const char *url)
{
    return request(session, url, NULL);
}

static bool post_once(struct acme_session *session, const char *url, const json_t *payload)
{
    if (!acme_is_base64url(session->nonce) &&
        !get_shared(session, text_at(session->directory, "newNonce"))) {
        return false;
    }
    if (!acme_is_base64url(session->nonce)) {
        return session_fail(session, ACME_UNAVAILABLE, "the CA sent no valid Replay-Nonce");
    }
    json_t *key = json_object_get(session->account, "key");
    json_t *header =
        json_pack("{s:s,s:s,s:s}", "alg", "ES256", "nonce", session->nonce, "url", url);
    if (field_exists(session->account, "url")) {
        field_set_text(header, "kid", text_at(session->account, "url"));
    } else {
        (void)json_object_set_new(header, "jwk", jose_public_key(key));
    }
    json_t *jws = jose_sign(key, header, payload);
    char *body = json_dumps(jws, JSON_COMPACT);
    bool ok = body != NULL ? request(session, url, body)
                           : session_fail(session, ACME_REJECTED, "cannot sign the request");
    mem_free(body);
    json_decref(jws);
    return ok;
}

static bool may_pass_quickly(const struct acme_session *session, uint64_t started_ms)
{
    bool is_temporary = session->failure == ACME_UNREACHABLE || session->status >= 500 ||
                        session_is_throttled(session) ||
                        (session->status == 429 && session->retry_after_ms > 0);
    return is_temporary && session->retry_after_ms <= QUICK_MAX_MS &&
           time_mono_ms() - started_ms <= QUICK_MAX_MS;
}

bool session_post(struct acme_session *session, const char *url, json_t *payload)
{
    if (!session_is_url(url)) {
        json_decref(payload);
        return session_fail(session, ACME_REJECTED, "the CA's response lacks a valid https:// URL");
    }
    char *target = mem_strdup(url);
    unsigned nonces = 0, retries = 0;
    bool ok = false, again = true;
    while (!ok && again) {
        uint64_t started_ms = time_mono_ms();
        ok = post_once(session, target, payload);
        if (session_problem_is(session, "badNonce")) {
            again = ++nonces < NONCE_TRIES;
        } else if (!ok) {
            again = may_pass_quickly(session, started_ms) && ++retries <= QUICK_RETRIES &&
                    session_pause(session,
                                  MAX(session->retry_after_ms, (uint64_t)QUICK_RETRY_MS * retries));
        }
    }
    mem_free(target);
    json_decref(payload);
    return ok;
}
