/*
 * ACME Renewal Information (RFC 9773): fetches the CA's suggested windows into renewal records
 * (records.h), and selects a time within a window.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_RENEWAL_H
#define SKEIN_NODE_CONTROL_ACME_RENEWAL_H

#include "node/control/acme/session.h"
#include "node/tls/tls_cert.h"

enum { RENEWAL_CHECK_DEFAULT_MS = 6 * 3600 * 1000 };

/* Updates `batch`, which maps ids to renewal records that each have a `chain` added. Removes that
 * member, and the records that were not checked because the CA is unavailable or has no renewal
 * information. Blocks, and runs on a job's thread. */
bool renewal_fetch(struct acme_session *session, json_t *batch);

/* When a certificate is due. `record` may be NULL or have no window. Every node computes the same
 * time, and it changes only with the window. Needs 0 <= not_before < not_after. */
uint64_t renewal_time(const struct tls_cert_info *info, const json_t *record);

#endif
