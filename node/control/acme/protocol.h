/*
 * The steps of RFC 8555 section 7. They block, and run on a job's thread.
 *
 * Each step updates a record (acme.h), which the job replicates before the next step. Each one
 * asks the CA how far the order has come, so that any node can repeat it after a failover.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_PROTOCOL_H
#define SKEIN_NODE_CONTROL_ACME_PROTOCOL_H

#include "node/control/acme/acme.h"

#include <jansson.h>

#define ACME_HTTP_01     "http-01"
#define ACME_TLS_ALPN_01 "tls-alpn-01"
#define ACME_DNS_01      "dns-01"

/* ---- account.c ---- */

/* Creates or updates the account. `account` is the session's own record. If the CA refuses its key,
 * this registers `nextKey`, or fails with ACME_ACCOUNT_REFUSED if there is none. */
bool protocol_register(struct acme_session *session, json_t *account);

/* Call after a step of an order has failed. CAs use the same problem types for a lost account and
 * for a refused host, so this asks about the account. If it is lost, the failure becomes
 * ACME_UNAVAILABLE, which leads to a new registration. */
void protocol_diagnose(struct acme_session *session);

/* ---- protocol.c ---- */

const char *protocol_other_challenge(const char *type);

/* Whether protocol_prepare has found that the CA needs a challenge for a host record. */
static inline bool record_needs_validation(const json_t *record)
{
    return field_exists(record, "challenge") || value_at(record, "dns.value") != NULL;
}

/* Whether protocol_complete has ended early, because other hosts of a request need validation. */
static inline bool record_has_hosts_left(const json_t *record)
{
    return json_object_size(value_at(record, "order.pending")) > 0;
}

/* Creates or resumes the order of a host record, and adds the challenge if one is needed. A new
 * order names the certificate in the member `replaces`, if the CA accepts that. */
bool protocol_prepare(struct acme_session *session, json_t *record);

/* Has the challenge validated and finalizes the order. The checked chain is then session->body,
 * and the order has its `fingerprint` and `notAfter`. */
bool protocol_complete(struct acme_session *session, json_t *record);

/* After a failed validation, sets `pointsTo`. Returns false if the CA has named no addresses. */
bool protocol_read_addresses(const struct acme_session *session, json_t *record);

/* ---- host_check.c ---- */

void record_add_address(json_t *record, const struct addr *address);
/* Sets `pointsTo` from the node's resolver, and connects to nothing. Always returns true. */
bool host_look_up(struct acme_session *session, json_t *record);

/*
 * Account keys and request signatures (RFC 7515, RFC 7638). Keys are JWKs.
 * Every function returns a new reference or allocation, or NULL on failure. Thread: any.
 */

json_t *jose_generate_key(void); /* P-256 */
json_t *jose_public_key(const json_t *key);
char *jose_thumbprint(const json_t *key);

/* Both return a flattened JWS and take the reference to `header`. A NULL payload is signed as
 * empty. The first uses ES256, and the second HS256 with a secret in base64url. */
json_t *jose_sign(const json_t *key, json_t *header, const json_t *payload);
json_t *jose_sign_hmac(const char *secret, json_t *header, const json_t *payload);

/*
 * Reads the PEM certificate chains that a CA issues. The caller frees results with mem_free.
 * Thread: any.
 */

/* Returns only the certificates of the text, without comments, keys or other blocks. Returns NULL
 * if the text has no certificate, or has a truncated or damaged block. */
char *acme_chain_extract(const char *text);

/* Returns the identifier of the first certificate (RFC 9773 section 4.1), or NULL if it lacks an
 * authority key identifier or cannot be read. */
char *acme_chain_identifier(const char *chain);

#endif
