/*
 * The steps of RFC 8555 section 7; see the header.
 */
#include "node/control/acme/protocol.h"

#include "node/base/base64url.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/jose.h"
#include "node/tls/tls_cert.h"

enum { TOKEN_MAX = 256, POLL_FIRST_MS = 100, POLL_MAX_MS = 5000, POLL_TOTAL_MS = 120000 };

static void free_secret(char *text)
{
    mem_wipe(text, strlen(text));
    mem_free(text);
}

/* ---- the account ---- */

static json_t *contact_of(const Skein__Acme *config)
{
    return config->email != NULL ? json_pack("{s:[s+]}", "contact", "mailto:", config->email)
                                 : json_pack("{s:[]}", "contact");
}

static json_t *sign_binding(const Skein__AcmeEab *eab, const json_t *account, const char *url)
{
    json_t *header = json_pack("{s:s,s:s,s:s}", "alg", "HS256", "kid", eab->key_id, "url", url);
    json_t *public_key = jose_public_key(json_object_get(account, "key"));
    json_t *binding = jose_sign_hmac(eab->hmac_key, header, public_key);
    json_decref(public_key);
    return binding;
}

static bool create_account(struct acme_session *session, json_t *account)
{
    const char *url = field_text(session->directory, "newAccount");
    const json_t *meta = json_object_get(session->directory, "meta");
    const Skein__AcmeEab *eab = session->config->eab;
    if (eab == NULL && json_is_true(json_object_get(meta, "externalAccountRequired"))) {
        return session_fail(session, ACME_REJECTED,
                            "the CA requires external account binding; set Settings.acme.eab");
    }
    if (eab != NULL && eab->hmac_key == NULL) {
        return session_fail(session, ACME_REJECTED,
                            "Settings.acme.eab.hmacKey is missing; exports omit secrets");
    }
    json_t *payload = contact_of(session->config);
    (void)json_object_set_new(payload, "termsOfServiceAgreed", json_true());
    if (eab != NULL && json_object_set_new(payload, "externalAccountBinding",
                                           sign_binding(eab, account, url)) != 0) {
        json_decref(payload);
        return session_fail(session, ACME_REJECTED, "cannot sign with Settings.acme.eab.hmacKey");
    }
    if (!session_post(session, url, payload)) {
        return false;
    }
    if (session->location[0] != '\0') {
        field_set_text(account, "url", session->location);
    }
    return field_exists(account, "url") ||
           session_fail(session, ACME_REJECTED, "the CA sent no account URL");
}

bool protocol_register(struct acme_session *session, json_t *account)
{
    if (!session_open(session)) {
        return false;
    }
    if (field_exists(account, "url")) {
        if (session_post(session, field_text(account, "url"), contact_of(session->config))) {
            return true;
        }
        const char *type = session_problem_type(session->json);
        if (strcmp(type, "accountDoesNotExist") != 0 && strcmp(type, "malformed") != 0) {
            return false;
        }
        /* If the CA knows the key after all, it responds with the same account. */
        (void)json_object_del(account, "url");
    }
    return create_account(session, account);
}

/* ---- before validation ---- */

static bool create_order(struct acme_session *session, json_t *record)
{
    const char *host = field_text(record, "host");
    if (!session_post(session, field_text(session->directory, "newOrder"),
                      json_pack("{s:[{s:s,s:s}]}", "identifiers", "type", "dns", "value", host))) {
        return false;
    }
    struct err_info err = {0};
    struct tls_request request;
    if (tls_request_generate(host, &request, &err) != RC_OK) {
        return session_fail(session, ACME_REJECTED, "%s", err.text);
    }
    char *csr = base64url_encode(request.der, request.der_len);
    (void)json_object_set_new(record, "order",
                              json_pack("{s:s,s:s,s:s,s:s}", "url", session->location, "account",
                                        field_text(session->account, "url"), "key", request.key,
                                        "csr", csr));
    mem_free(csr);
    mem_free(request.der);
    free_secret(request.key);
    return true;
}

static const json_t *find_challenge(const json_t *authorization, const char *type)
{
    const json_t *offered = json_object_get(authorization, "challenges");
    for (size_t i = 0; i < json_array_size(offered); i++) {
        if (field_is(json_array_get(offered, i), "type", type)) {
            return json_array_get(offered, i);
        }
    }
    return NULL;
}

static bool add_challenge(struct acme_session *session, json_t *record, const char *token)
{
    if (!acme_is_base64url(token) || strlen(token) > TOKEN_MAX) {
        return session_fail(session, ACME_REJECTED, "the CA sent an invalid challenge token");
    }
    char *thumbprint = jose_thumbprint(json_object_get(session->account, "key"));
    json_t *challenge = json_pack("{s:s++}", "keyAuthorization", token, ".", thumbprint);
    mem_free(thumbprint);
    (void)json_object_set_new(record, "challenge", challenge);
    if (field_is(record, "type", ACME_HTTP_01)) {
        return true;
    }
    struct err_info err = {0};
    char *chain = NULL, *key = NULL;
    if (tls_challenge_generate(field_text(record, "host"),
                               field_text(challenge, "keyAuthorization"), &chain, &key,
                               &err) != RC_OK) {
        return session_fail(session, ACME_REJECTED, "%s", err.text);
    }
    field_set_text(challenge, "chain", chain);
    field_set_text(challenge, "key", key);
    mem_free(chain);
    free_secret(key);
    return true;
}

/* Checks the authorization in the last response. */
static bool check_authorized(struct acme_session *session, const char *type)
{
    if (field_is(session->json, "status", "valid")) {
        return true;
    }
    const json_t *problem = json_object_get(find_challenge(session->json, type), "error");
    return session_fail(session, ACME_UNVALIDATED, "%s validation failed: %s", type,
                        problem != NULL ? field_text(problem, "detail")
                                        : field_text(session->json, "status"));
}

bool protocol_prepare(struct acme_session *session, json_t *record)
{
    json_t *order = json_object_get(record, "order");
    if (!session_open(session) ||
        !(order != NULL ? session_post(session, field_text(order, "url"), NULL)
                        : create_order(session, record))) {
        return false;
    }
    (void)json_object_del(record, "challenge");
    if (!field_is(session->json, "status", "pending") &&
        !field_is(session->json, "status", "invalid")) {
        return true;
    }
    order = json_object_get(record, "order");
    (void)json_object_set(order, "authorization",
                          json_array_get(json_object_get(session->json, "authorizations"), 0));
    if (!session_post(session, field_text(order, "authorization"), NULL)) {
        return false;
    }
    const char *type = field_text(record, "type");
    if (!field_is(session->json, "status", "pending")) {
        return check_authorized(session, type);
    }
    const json_t *offer = find_challenge(session->json, type);
    if (offer == NULL) {
        return session_fail(session, ACME_UNVALIDATED, "the CA does not offer %s", type);
    }
    return add_challenge(session, record, field_text(offer, "token"));
}

/* ---- validation and issuance ---- */

static bool is_in_progress(const json_t *resource)
{
    return field_is(resource, "status", "pending") || field_is(resource, "status", "processing");
}

/* Fetches a resource at least once, and until the CA has finished working on it. */
static bool poll_resource(struct acme_session *session, const char *url)
{
    uint64_t deadline_ms = time_mono_ms() + POLL_TOTAL_MS;
    uint64_t interval_ms = 0;
    do {
        uint64_t wait_ms =
            MAX(interval_ms, is_in_progress(session->json) ? session->retry_after_ms : 0);
        if (time_mono_ms() + wait_ms > deadline_ms) {
            return session_fail(session, ACME_DEFERRED, "the CA is still processing the order");
        }
        if (!session_pause(session, wait_ms) || !session_post(session, url, NULL)) {
            return false;
        }
        interval_ms = MIN(interval_ms * 2 + POLL_FIRST_MS, (uint64_t)POLL_MAX_MS);
    } while (is_in_progress(session->json));
    return true;
}

static bool validate(struct acme_session *session, const char *url, const char *type)
{
    if (!session_post(session, url, NULL)) {
        return false;
    }
    const json_t *offer = find_challenge(session->json, type);
    if (field_is(offer, "status", "pending") &&
        !session_post(session, field_text(offer, "url"), json_object())) {
        return false;
    }
    return poll_resource(session, url) && check_authorized(session, type);
}

/* A chain that clients would refuse must not replace one that works. */
static bool check_chain(struct acme_session *session, const char *host, const char *key)
{
    const struct tls_cert_source source = {.chain = session->body.len > 0 ? session->body.data : "",
                                           .key = key};
    struct tls_cert *cert = NULL;
    struct err_info err = {0};
    if (tls_cert_read(&source, 1, &cert, &err) != RC_OK) {
        return session_fail(session, ACME_REJECTED, "the CA sent an unusable certificate: %s",
                            err.text);
    }
    bool usable = tls_cert_covers(cert, host) &&
                  tls_cert_info(cert)->not_after > (int64_t)(time_wall_ms() / 1000);
    tls_cert_unref(cert);
    return usable ||
           session_fail(session, ACME_REJECTED,
                        "the CA sent a certificate that has expired or is for another host");
}

bool protocol_complete(struct acme_session *session, json_t *record)
{
    const json_t *order = json_object_get(record, "order");
    const char *url = field_text(order, "url");
    if (field_exists(record, "challenge") &&
        !validate(session, field_text(order, "authorization"), field_text(record, "type"))) {
        return false;
    }
    if (!poll_resource(session, url)) {
        return false;
    }
    if (field_is(session->json, "status", "ready")) {
        /* orderNotReady: the node that had this order before has just finalized it. */
        bool finalized = session_post(session, field_text(session->json, "finalize"),
                                      json_pack("{s:s}", "csr", field_text(order, "csr"))) ||
                         strcmp(session_problem_type(session->json), "orderNotReady") == 0;
        if (!finalized || !poll_resource(session, url)) {
            return false;
        }
    }
    if (!field_is(session->json, "status", "valid")) {
        return session_fail(session, ACME_REJECTED, "the order has the status '%.20s': %s",
                            field_text(session->json, "status"),
                            field_text(json_object_get(session->json, "error"), "detail"));
    }
    return session_post(session, field_text(session->json, "certificate"), NULL) &&
           check_chain(session, field_text(record, "host"), field_text(order, "key"));
}
