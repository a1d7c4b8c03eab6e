/*
 * The steps of RFC 8555 section 7. They block, and run on a job's thread.
 *
 * Each step updates a record (records.h), which the job replicates before the next step. Each one
 * asks the CA how far the order has come, so that any node can repeat it after a failover.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_PROTOCOL_H
#define SKEIN_NODE_CONTROL_ACME_PROTOCOL_H

#include "node/control/acme/session.h"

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

/* Creates or resumes the order of a host record, and adds the challenge if one is needed. A new
 * order names the certificate in the member `replaces`, if the CA accepts that. */
bool protocol_prepare(struct acme_session *session, json_t *record);

/* Has the challenge validated and finalizes the order. The checked chain is then session->body,
 * and the order has its `fingerprint` and `notAfter`. */
bool protocol_complete(struct acme_session *session, json_t *record);

#endif
