/*
 * HTTPS requests to an ACME server (RFC 8555 section 6); see the header.
 */
#include "node/control/acme/session.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/jose.h"
#include "proto/acme/acme_dns.h"
#include "proto/scalar.h"

#include <stdarg.h>

enum {
    RESPONSE_MAX = 256 * 1024,
    GET_TIMEOUT_S = 30,
    POST_TIMEOUT_S = 90, /* some CAs validate or issue before they respond */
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
    if (libcurl_load(&session->curl, &session->load_error)) {
        session->easy = session->curl.easy_init(); /* the first call initializes libcurl */
        session->multi = session->curl.multi_init();
        ASSERT(session->easy != NULL && session->multi != NULL);
    }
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
    if (session->multi != NULL) {
        session->curl.easy_cleanup(session->easy);
        (void)session->curl.multi_cleanup(session->multi);
    }
    message_free(&session->config->base);
    json_decref(session->account);
    json_decref(session->directory);
    json_decref(session->json);
    buf_deinit(&session->body);
    mem_free(session);
}

void session_cancel(struct acme_session *session)
{
    session->cancelled = true;
    if (session->multi != NULL) {
        (void)session->curl.multi_wakeup(session->multi);
    }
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
        (void)session->curl.multi_poll(session->multi, NULL, 0, (int)(end_ms - now_ms), NULL);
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
    (void)snprintf(out, ACME_ERROR_SIZE, "%s%s%s",
                   detail[0] != '\0' ? detail : problem_type(problem), adds ? ": " : "",
                   adds ? more : "");
    return out;
}

static size_t on_body(char *bytes, size_t size, size_t count, void *body)
{
    return buf_put(body, bytes, size * count) == RC_OK ? size * count : 0;
}

static void configure(struct acme_session *session, const char *url)
{
    CURL *easy = session->easy;
    (void)session->curl.easy_setopt(easy, CURLOPT_URL, url);
    (void)session->curl.easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "https");
    (void)session->curl.easy_setopt(easy, CURLOPT_USERAGENT, "skein/" SKEIN_VERSION);
    (void)session->curl.easy_setopt(easy, CURLOPT_TIMEOUT, (long)GET_TIMEOUT_S);
    (void)session->curl.easy_setopt(easy, CURLOPT_CONNECTTIMEOUT, (long)GET_TIMEOUT_S);
    (void)session->curl.easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    (void)session->curl.easy_setopt(easy, CURLOPT_QUICK_EXIT,
                                    1L); /* do not wait for a stuck DNS lookup */
    /* Closing a TLS connection can block, so none may be left for the control thread to close. */
    (void)session->curl.easy_setopt(easy, CURLOPT_FORBID_REUSE, 1L);
    (void)session->curl.easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    (void)session->curl.easy_setopt(easy, CURLOPT_WRITEDATA, &session->body);
    if (session->config->ca != NULL) {
        struct curl_blob ca = {session->config->ca, strlen(session->config->ca), CURL_BLOB_COPY};
        (void)session->curl.easy_setopt(easy, CURLOPT_CAINFO_BLOB, &ca);
        (void)session->curl.easy_setopt(easy, CURLOPT_CAINFO, NULL);
        (void)session->curl.easy_setopt(easy, CURLOPT_CAPATH, NULL);
    }
}

/* Like curl_easy_perform, but session_cancel interrupts it. */
static CURLcode perform(struct acme_session *session)
{
    int count = 0;
    (void)session->curl.multi_add_handle(session->multi, session->easy);
    while (!session->cancelled && session->curl.multi_perform(session->multi, &count) == CURLM_OK &&
           count > 0) {
        (void)session->curl.multi_poll(session->multi, NULL, 0, 1000, NULL);
    }
    const CURLMsg *done = session->curl.multi_info_read(session->multi, &count);
    CURLcode code = done != NULL ? done->data.result : CURLE_ABORTED_BY_CALLBACK;
    (void)session->curl.multi_remove_handle(session->multi, session->easy);
    return code;
}

static void copy_header(const struct acme_session *session, const char *name, char *out,
                        size_t size)
{
    struct curl_header *header = NULL;
    bool usable =
        session->curl.easy_header(session->easy, name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK &&
        strlen(header->value) < size;
    (void)snprintf(out, size, "%s", usable ? header->value : "");
}

/* CURLINFO_RETRY_AFTER would do, but newer versions of libcurl limit it to six hours. */
static uint64_t read_retry_after(const struct acme_session *session)
{
    char text[64];
    copy_header(session, "Retry-After", text, sizeof(text));
    uint64_t seconds = 0;
    if (!u64_parse(text, strlen(text), &seconds)) {
        time_t date = session->curl.getdate(text, NULL);
        uint64_t now_s = time_wall_ms() / 1000;
        seconds = date > 0 && (uint64_t)date > now_s ? (uint64_t)date - now_s : 0;
    }
    return MIN(seconds, (uint64_t)RETRY_AFTER_MAX_S) * 1000;
}

/* Location may be a path on the server of `url`. */
static void read_location(struct acme_session *session, const char *url)
{
    char text[ACME_URL_MAX + 1];
    copy_header(session, "Location", text, sizeof(text));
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

static bool read_response(struct acme_session *session, const char *url)
{
    (void)session->curl.easy_getinfo(session->easy, CURLINFO_RESPONSE_CODE, &session->status);
    copy_header(session, "Replay-Nonce", session->nonce, sizeof(session->nonce));
    read_location(session, url);
    session->json = json_loadb(session->body.data, session->body.len, 0, NULL);
    if (session->status / 100 == 2) {
        session->poll_after_ms = read_retry_after(session);
        return true;
    }
    enum acme_failure failure = classify(session);
    if (failure != ACME_MISSING && !session_problem_is(session, "badNonce")) {
        session->retry_after_ms = read_retry_after(session);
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
    if (session->multi == NULL) {
        return session_fail(session, ACME_UNREACHABLE, "%s", session->load_error.text);
    }
    char cause[CURL_ERROR_SIZE] = "";
    struct curl_slist *headers =
        session->curl.slist_append(NULL, "Content-Type: application/jose+json");
    configure(session, url);
    (void)session->curl.easy_setopt(session->easy, CURLOPT_ERRORBUFFER, cause);
    if (body != NULL) {
        (void)session->curl.easy_setopt(session->easy, CURLOPT_HTTPHEADER, headers);
        (void)session->curl.easy_setopt(session->easy, CURLOPT_POSTFIELDS, body);
        (void)session->curl.easy_setopt(session->easy, CURLOPT_TIMEOUT, (long)POST_TIMEOUT_S);
    }
    buf_reset(&session->body);
    json_decref(session->json);
    session->json = NULL;
    session->status = 0;
    session->retry_after_ms = session->poll_after_ms = 0;
    session->nonce[0] = '\0';
    session->failure = ACME_OK;
    CURLcode code = perform(session);
    bool ok;
    if (session->body.full) {
        ok = session_fail(session, ACME_REJECTED, "the CA's response exceeds %d bytes",
                          RESPONSE_MAX);
    } else if (code != CURLE_OK) {
        ok = session_fail(session, ACME_UNREACHABLE, "cannot reach the CA: %s",
                          cause[0] != '\0' ? cause : session->curl.easy_strerror(code));
    } else {
        ok = read_response(session, url);
    }
    session->curl.easy_reset(session->easy);
    session->curl.slist_free_all(headers);
    return ok;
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
