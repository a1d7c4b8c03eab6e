/*
 * Places an order, has its host validated, and downloads the certificate (RFC 8555 section 7.4).
 */
#include "node/control/acme/protocol.h"

#include "node/base/base64.h"
#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/row_seal.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_authority.h"
#include "proto/codec/scalar.h"

#include <strings.h>

enum {
    TOKEN_MAX = 256,
    AUTHORIZATIONS_MAX = 8,
    POLL_FIRST_MS = 100,
    POLL_MAX_MS = 5000,
    POLL_TOTAL_MS = 120000,
    REPLICA_LAG_MS = 10000,
    CA_RETRIES_MS = 15000,    /* for a CA that reports an error and keeps validating */
    LOST_RESPONSE_MS = 45000, /* step-ca needs up to 30 s to record a failed validation */
    SLOW_POLL_MS = 700,
    CLOCK_SKEW_S = 60,
};

const char *protocol_other_challenge(const char *type)
{
    return strcmp(type, ACME_HTTP_01) == 0 ? ACME_TLS_ALPN_01 : ACME_HTTP_01;
}

/* Waits before the next poll. Retry-After is limited, since some CAs send a day with resources
 * that are ready within seconds. */
static bool pause_poll(struct acme_session *session, uint64_t *interval_ms)
{
    uint64_t wait_ms = MAX(*interval_ms, session->poll_after_ms);
    *interval_ms = MIN(*interval_ms * 2 + POLL_FIRST_MS, (uint64_t)POLL_MAX_MS);
    if (wait_ms >= SLOW_POLL_MS) {
        session->awaits_ca = true;
    }
    return session_pause(session, MIN(wait_ms, (uint64_t)POLL_MAX_MS));
}

/* Whether the last error may come from a replica that lacks a new account or resource. */
static bool may_lag(const struct acme_session *session, bool is_known)
{
    if (session_problem_is(session, "accountDoesNotExist")) {
        return time_wall_ms() < field_number(session->account, "created") + REPLICA_LAG_MS;
    }
    return is_known && session->failure == ACME_MISSING;
}

static bool post_with_lag(struct acme_session *session, const char *url, json_t *payload,
                          bool is_known)
{
    char *target = mem_strdup(url);
    uint64_t deadline_ms = time_mono_ms() + REPLICA_LAG_MS, interval_ms = POLL_FIRST_MS;
    bool ok;
    do {
        ok = session_post(session, target, json_incref(payload));
    } while (!ok && may_lag(session, is_known) && time_mono_ms() < deadline_ms &&
             pause_poll(session, &interval_ms));
    mem_free(target);
    json_decref(payload);
    return ok;
}

/* Sends a request to the URL of a resource that the CA has created. */
static bool post_known(struct acme_session *session, const char *url, json_t *payload)
{
    return post_with_lag(session, url, payload, true);
}

/* Fetches an order or an authorization. A maintenance page with status 200 ends neither. */
static bool fetch_resource(struct acme_session *session, const char *url)
{
    return post_known(session, url, NULL) &&
           (!text_at_is(session->json, "status", "") ||
            session_fail(session, ACME_DEFERRED, "the CA's response is not an ACME resource"));
}

/* ---- before validation ---- */

static json_t *identifier_of(const char *host)
{
    struct addr address;
    char text[ADDR_TEXT_MAX];
    bool is_ip = host_address_parse(host, &address);
    return json_pack("{s:s,s:s}", "type", is_ip ? "ip" : "dns", "value",
                     is_ip ? addr_format_ip(&address, text) : host);
}

static bool post_order(struct acme_session *session, const struct tls_leaf_spec *leaf,
                       const char *replaces)
{
    const char *profile = session->config->profile;
    json_t *identifiers = json_array();
    for (size_t i = 0; i < leaf->host_count; i++) {
        (void)json_array_append_new(identifiers, identifier_of(leaf->hosts[i]));
        /* Let's Encrypt certifies IP addresses only with this profile. */
        if (host_address_parse(leaf->hosts[i], NULL) &&
            value_at(session->directory, "meta.profiles.shortlived") != NULL) {
            profile = "shortlived";
        }
    }
    return post_with_lag(session, text_at(session->directory, "newOrder"),
                         json_pack("{s:o,s:s*,s:s*}", "identifiers", identifiers, "replaces",
                                   replaces, "profile", profile),
                         false);
}

/* CAs refuse `replaces` with alreadyReplaced, unauthorized, malformed, 404 or 500, for example if
 * another account ordered that certificate. The renewal must not depend on it. */
static bool place_order(struct acme_session *session, const struct tls_leaf_spec *leaf,
                        const char *replaces)
{
    if (replaces[0] != '\0' && session_has_renewal_info(session)) {
        if (post_order(session, leaf, replaces)) {
            return true;
        }
        if (session->failure != ACME_REJECTED && session->status != 404 && session->status != 409 &&
            session->status != 500) {
            return false;
        }
    }
    bool ok = post_order(session, leaf, NULL);
    if (session->status == 500) {
        session->failure = ACME_UNAVAILABLE; /* the CA has not contacted the host yet */
    }
    return ok;
}

static bool create_order(struct acme_session *session, json_t *record)
{
    const char *hosts[REQUEST_HOSTS_MAX];
    const struct tls_leaf_spec spec = record_leaf_spec(record, hosts);
    if (!place_order(session, &spec, text_at(record, "replaces"))) {
        return false;
    }
    if (session->location[0] == '\0') {
        return session_fail(session, ACME_REJECTED, "the CA sent no valid order URL");
    }
    struct err_info err = {0};
    struct tls_request request;
    if (tls_request_generate(&spec, &request, &err) != RC_OK) {
        return session_fail(session, ACME_REJECTED, "%s", err.text);
    }
    char *csr = base64url_encode(request.der, request.der_len);
    json_t *order = json_pack("{s:s,s:s,s:s,s:s}", "url", session->location, "account",
                              text_at(session->account, "url"), "key", request.key, "csr", csr);
    uint64_t expires_ms = 0;
    if (wall_parse(text_at(session->json, "expires"), &expires_ms, &err) == RC_OK &&
        expires_ms > time_wall_ms()) {
        field_set_number(order, "expires", expires_ms);
    }
    (void)json_object_set_new(record, "order", order);
    mem_free(csr);
    mem_free(request.der);
    secret_text_free(request.key);
    return true;
}

static const json_t *find_challenge(const json_t *authorization, const char *type)
{
    const json_t *offered = json_object_get(authorization, "challenges");
    for (size_t i = 0; i < json_array_size(offered); i++) {
        if (text_at_is(json_array_get(offered, i), "type", type)) {
            return json_array_get(offered, i);
        }
    }
    return NULL;
}

static void add_txt_value(json_t *record, const char *key_authorization)
{
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(key_authorization, strlen(key_authorization), digest);
    char *value = base64url_encode(digest, sizeof(digest));
    field_set_text(json_object_get(record, "dns"), "value", value);
    mem_free(value);
}

static bool add_challenge(struct acme_session *session, json_t *record, const char *token)
{
    if (!acme_is_base64url(token) || strlen(token) > TOKEN_MAX) {
        return session_fail(session, ACME_REJECTED, "the CA sent an invalid challenge token");
    }
    char *thumbprint = jose_thumbprint(json_object_get(session->account, "key"));
    json_t *challenge = json_pack("{s:s++}", "keyAuthorization", token, ".", thumbprint);
    mem_free(thumbprint);
    if (text_at_is(record, "type", ACME_DNS_01)) {
        add_txt_value(record, text_at(challenge, "keyAuthorization"));
        json_decref(challenge); /* the data plane has nothing to serve */
        return true;
    }
    (void)json_object_set_new(record, "challenge", challenge);
    if (text_at_is(record, "type", ACME_HTTP_01)) {
        return true;
    }
    struct err_info err = {0};
    char *chain = NULL, *key = NULL;
    if (tls_challenge_generate(text_at(record, "host"), text_at(challenge, "keyAuthorization"),
                               &chain, &key, &err) != RC_OK) {
        return session_fail(session, ACME_REJECTED, "%s", err.text);
    }
    field_set_text(challenge, "chain", chain);
    field_set_text(challenge, "key", key);
    mem_free(chain);
    secret_text_free(key);
    return true;
}

static bool has_problem(const json_t *challenge)
{
    return json_object_size(json_object_get(challenge, "error")) > 0;
}

/* Reports the authorization in the last response. The CA may have reused one that failed for
 * another type of challenge. */
static bool fail_validation(struct acme_session *session, const char *type)
{
    const json_t *challenge = find_challenge(session->json, type);
    if (challenge == NULL) {
        challenge = find_challenge(session->json, protocol_other_challenge(type));
    }
    char text[ACME_ERROR_SIZE];
    if (has_problem(challenge)) {
        return session_fail(session, ACME_UNVALIDATED, "%s validation failed: %s",
                            text_at(challenge, "type"),
                            session_problem_text(json_object_get(challenge, "error"), text));
    }
    return session_fail(session, ACME_UNVALIDATED,
                        "%s validation failed: the CA gave no reason (authorization: %.20s)", type,
                        text_at(session->json, "status"));
}

/* Prepares a response to a challenge of the pending authorization in the last response. */
static bool accept_challenge(struct acme_session *session, json_t *record)
{
    const char *other = protocol_other_challenge(text_at(record, "type"));
    if (session->config->challenge == SKEIN__ACME__CHALLENGE__Auto &&
        !text_at_is(record, "type", ACME_DNS_01) &&
        find_challenge(session->json, text_at(record, "type")) == NULL &&
        find_challenge(session->json, other) != NULL) {
        field_set_text(record, "type", other);
    }
    const char *type = text_at(record, "type");
    const json_t *offer = find_challenge(session->json, type);
    if (offer == NULL) {
        return session_fail(session, ACME_UNVALIDATED, "the CA does not offer %s", type);
    }
    return add_challenge(session, record, text_at(offer, "token"));
}

/* Finds the first authorization that is not valid yet. */
static bool prepare_authorization(struct acme_session *session, json_t *record, const json_t *urls)
{
    json_t *order = json_object_get(record, "order");
    for (size_t i = 0; i < json_array_size(urls) && i < AUTHORIZATIONS_MAX; i++) {
        (void)json_object_set(order, "authorization", json_array_get(urls, i));
        if (!fetch_resource(session, text_at(order, "authorization"))) {
            return false;
        }
        if (text_at_is(session->json, "status", "pending")) {
            return accept_challenge(session, record);
        }
        if (!text_at_is(session->json, "status", "valid")) {
            return fail_validation(session, text_at(record, "type"));
        }
    }
    return true;
}

/* Returns the host of the authorization in the last response, or NULL if it was not ordered. */
static const char *authorized_host(const struct acme_session *session,
                                   const struct tls_leaf_spec *leaf)
{
    const char *value = text_at(session->json, "identifier.value");
    bool is_wildcard = json_is_true(json_object_get(session->json, "wildcard")) && value[0] != '*';
    const char *found = NULL;
    for (size_t i = 0; i < leaf->host_count && found == NULL; i++) {
        json_t *identifier = identifier_of(leaf->hosts[i]);
        const char *ordered = text_at(identifier, "value");
        if ((!is_wildcard || ordered[0] == '*') &&
            strcasecmp(is_wildcard ? ordered + 2 : ordered, value) == 0) {
            found = leaf->hosts[i];
        }
        json_decref(identifier);
    }
    return found;
}

/* Sets order.pending, for an order with several hosts. */
static bool list_pending(struct acme_session *session, json_t *record,
                         const struct tls_leaf_spec *leaf, const json_t *urls)
{
    json_t *pending = json_object();
    bool ok = true;
    for (size_t i = 0; ok && i < json_array_size(urls) && i < 2 * (size_t)REQUEST_HOSTS_MAX; i++) {
        ok = fetch_resource(session, text_of(json_array_get(urls, i)));
        if (!ok || text_at_is(session->json, "status", "valid")) {
            continue;
        }
        const char *host = authorized_host(session, leaf);
        if (host == NULL) {
            ok = session_fail(session, ACME_REJECTED,
                              "the CA wants to validate %.100s, which was not ordered",
                              text_at(session->json, "identifier.value"));
        } else {
            (void)json_object_set(pending, host, json_array_get(urls, i));
        }
    }
    if (ok) {
        (void)json_object_set(json_object_get(record, "order"), "pending", pending);
    }
    json_decref(pending);
    return ok;
}

/* Prepares the authorization of the record's `host`, if it has one that is not valid yet. */
static bool prepare_host(struct acme_session *session, json_t *record, const json_t *urls)
{
    const char *hosts[REQUEST_HOSTS_MAX];
    const struct tls_leaf_spec leaf = record_leaf_spec(record, hosts);
    if (leaf.host_count == 1) {
        return prepare_authorization(session, record, urls);
    }
    if (value_at(record, "order.pending") == NULL && !list_pending(session, record, &leaf, urls)) {
        return false;
    }
    json_t *own = json_pack(
        "[O*]", json_object_get(value_at(record, "order.pending"), text_at(record, "host")));
    bool ok = prepare_authorization(session, record, own);
    json_decref(own);
    return ok;
}

bool protocol_prepare(struct acme_session *session, json_t *record)
{
    json_t *order = json_object_get(record, "order");
    if (!session_open(session) || !(order != NULL ? fetch_resource(session, text_at(order, "url"))
                                                  : create_order(session, record))) {
        return false;
    }
    (void)json_object_del(record, "challenge");
    (void)json_object_del(json_object_get(record, "dns"), "value");
    if (!text_at_is(session->json, "status", "pending") &&
        !text_at_is(session->json, "status", "invalid")) {
        (void)json_object_del(order, "pending");
        return true;
    }
    json_t *urls = json_incref(json_object_get(session->json, "authorizations"));
    bool ok = prepare_host(session, record, urls);
    json_decref(urls);
    return ok;
}

/* ---- validation ---- */

/* A validation without a result is resumed once. After that it counts as failed, so that Auto
 * tries the other type. */
static bool stall(struct acme_session *session, json_t *order, const char *type, const char *cause)
{
    enum acme_failure failure = field_exists(order, "stalled") ? ACME_UNVALIDATED : ACME_DEFERRED;
    field_set_number(order, "stalled", 1);
    return session_fail(session, failure, "%s validation has no result: %s", type, cause);
}

/* Polls the authorization. `lost` is the failure of the request that started the validation. */
static bool await_validation(struct acme_session *session, json_t *order, const char *type,
                             const struct acme_error *lost, uint64_t started_ms)
{
    uint64_t interval_ms = 0, problem_ms = 0;
    while (pause_poll(session, &interval_ms) &&
           fetch_resource(session, text_at(order, "authorization"))) {
        if (text_at_is(session->json, "status", "valid")) {
            return true;
        }
        const json_t *challenge = find_challenge(session->json, type);
        bool is_pending = text_at_is(challenge, "status", "pending");
        uint64_t now_ms = time_mono_ms();
        problem_ms = problem_ms == 0 && has_problem(challenge) ? now_ms : problem_ms;
        /* step-ca leaves the authorization pending, and the challenge too unless the host sent a
         * wrong response. A CA that retries by itself says `processing` (RFC 8555 section 8.2). */
        if ((!text_at_is(session->json, "status", "pending") &&
             !text_at_is(session->json, "status", "processing")) ||
            text_at_is(challenge, "status", "invalid") ||
            (has_problem(challenge) && (is_pending || now_ms >= problem_ms + CA_RETRIES_MS))) {
            return fail_validation(session, type);
        }
        if (is_pending && lost->failure == ACME_REJECTED) {
            return session_restore_error(session, lost);
        }
        if (is_pending && lost->failure != ACME_OK && now_ms >= started_ms + LOST_RESPONSE_MS) {
            return stall(session, order, type, lost->text);
        }
        if (now_ms >= started_ms + POLL_TOTAL_MS) {
            return stall(session, order, type, "the CA is still processing it");
        }
    }
    return false;
}

static bool validate(struct acme_session *session, json_t *order, const char *type)
{
    if (!fetch_resource(session, text_at(order, "authorization"))) {
        return false;
    }
    const json_t *offer = find_challenge(session->json, type);
    uint64_t started_ms = time_mono_ms();
    struct acme_error lost = {0};
    if (text_at_is(session->json, "status", "pending") && text_at_is(offer, "status", "pending") &&
        !post_known(session, text_at(offer, "url"), json_object())) {
        if (session->retry_after_ms > 0 || session->status == 429 ||
            session->failure == ACME_MISSING) {
            return false;
        }
        /* The CA may be validating anyway. step-ca does so within this request, for longer than
         * its own server waits, and another node may have sent the same request before. */
        session_save_error(session, &lost);
    }
    session->poll_after_ms = 0; /* the result may be there already */
    return await_validation(session, order, type, &lost, started_ms);
}

bool protocol_read_addresses(const struct acme_session *session, json_t *record)
{
    const json_t *challenge = find_challenge(session->json, text_at(record, "type"));
    const json_t *first = json_array_get(json_object_get(challenge, "validationRecord"), 0);
    const json_t *resolved = json_object_get(first, "addressesResolved");
    (void)json_object_del(record, "pointsTo");
    for (size_t i = 0; i < json_array_size(resolved); i++) {
        const char *text = text_of(json_array_get(resolved, i));
        struct addr address;
        if (addr_parse_ip(text, strlen(text), &address) == RC_OK) {
            record_add_address(record, &address);
        }
    }
    return field_exists(record, "pointsTo");
}

/* ---- issuance ---- */

static bool is_in_progress(const json_t *order)
{
    return text_at_is(order, "status", "pending") || text_at_is(order, "status", "ready") ||
           text_at_is(order, "status", "processing") ||
           (text_at_is(order, "status", "valid") && text_at_is(order, "certificate", ""));
}

/* Finalizes the order when it is ready, and polls until the last response is its final state. A
 * replica may still report `ready` after the CA has accepted the request. */
static bool finalize(struct acme_session *session, const json_t *order)
{
    const char *url = text_at(order, "url");
    uint64_t deadline_ms = time_mono_ms() + POLL_TOTAL_MS, interval_ms = 0;
    bool is_accepted = false;
    while (fetch_resource(session, url)) {
        if (!is_accepted && text_at_is(session->json, "status", "ready")) {
            is_accepted = post_known(session, text_at(session->json, "finalize"),
                                     json_pack("{s:s}", "csr", text_at(order, "csr")));
            /* orderNotReady: an earlier request has finalized it, or this replica lags. */
            if (!is_accepted && !session_problem_is(session, "orderNotReady")) {
                return false;
            }
            if (is_accepted && text_at_is(session->json, "status", "valid") &&
                !is_in_progress(session->json)) {
                return true;
            }
        } else if (!is_in_progress(session->json)) {
            return true;
        }
        if (time_mono_ms() >= deadline_ms) {
            return session_fail(session, ACME_DEFERRED, "the CA is still processing the order");
        }
        if (!pause_poll(session, &interval_ms)) {
            return false;
        }
    }
    return false;
}

static bool check_validity(struct acme_session *session, const struct tls_cert *cert,
                           const json_t *record)
{
    const char *hosts[REQUEST_HOSTS_MAX];
    const struct tls_leaf_spec leaf = record_leaf_spec(record, hosts);
    bool covers = true;
    for (size_t i = 0; i < leaf.host_count; i++) {
        covers = covers && tls_cert_covers(cert, hosts[i]);
    }
    const struct tls_cert_info *info = tls_cert_info(cert);
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    if (!covers || info->not_after <= now_s) {
        return session_fail(session, ACME_REJECTED,
                            "the CA sent a certificate that has expired or is for another host");
    }
    if (info->not_before > now_s + CLOCK_SKEW_S) {
        return session_fail(session, ACME_DEFERRED,
                            "the CA sent a certificate that is not valid yet; check the clocks");
    }
    return info->not_before <= now_s ||
           session_pause(session, (uint64_t)(info->not_before - now_s) * 1000);
}

/* A chain that clients would refuse must not replace one that works. */
static bool check_chain(struct acme_session *session, json_t *order, const json_t *record)
{
    char *chain = acme_chain_extract(session->body.len > 0 ? session->body.data : "");
    if (chain == NULL) {
        return session_fail(session, ACME_DEFERRED,
                            "the CA sent an unusable certificate: not a complete PEM chain");
    }
    const struct tls_cert_source source = {.chain = chain, .key = text_at(order, "key")};
    struct tls_cert *cert = NULL;
    struct err_info err = {0};
    bool ok = tls_cert_read(&source, 1, &cert, &err) == RC_OK
                  ? check_validity(session, cert, record)
                  : session_fail(session, ACME_REJECTED, "the CA sent an unusable certificate: %s",
                                 err.text);
    if (ok) {
        buf_reset(&session->body);
        (void)buf_puts(&session->body, chain); /* fits: TLS_CERT_PEM_MAX is the lower limit */
        field_set_text(order, "fingerprint", tls_cert_info(cert)->fingerprint);
        field_set_number(order, "notAfter", (uint64_t)tls_cert_info(cert)->not_after * 1000);
    }
    tls_cert_unref(cert);
    mem_free(chain);
    return ok;
}

bool protocol_complete(struct acme_session *session, json_t *record)
{
    json_t *order = json_object_get(record, "order");
    if (session->directory == NULL && !session_open(session)) {
        return false;
    }
    if (record_needs_validation(record) && !validate(session, order, text_at(record, "type"))) {
        return false;
    }
    (void)json_object_del(json_object_get(order, "pending"), text_at(record, "host"));
    if (record_has_hosts_left(record)) {
        return true;
    }
    if (!finalize(session, order)) {
        return false;
    }
    if (!text_at_is(session->json, "status", "valid")) {
        char text[ACME_ERROR_SIZE];
        return session_fail(session, ACME_REJECTED, "the order has the status '%.20s': %s",
                            text_at(session->json, "status"),
                            session_problem_text(json_object_get(session->json, "error"), text));
    }
    return post_known(session, text_at(session->json, "certificate"), NULL) &&
           check_chain(session, order, record);
}
