/*
 * The steps of the DNS-01 challenge (RFC 8555 section 8.4) that talk to DNS servers and webhooks.
 *
 * They block and run on a job's thread, like those of protocol.h. Each one updates the member `dns`
 * of a host record (acme.h). They fail with ACME_UNVALIDATED, which ends the order.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_DNS01_H
#define SKEIN_NODE_CONTROL_ACME_DNS01_H

#include "node/control/acme/acme.h"
#include "node/control/dns/dns_client.h"
#include "proto/validate/acme_dns.h"

#define DNS01_FAIL(session, format, ...)                                                           \
    session_fail(session, ACME_UNVALIDATED, "dns-01 failed: " format, __VA_ARGS__)

/* ---- dns01_locate.c ---- */

/* Finds the record's name, its zone and the servers to check. If `dns.optional` is set and the
 * record could hide the host's address, this selects HTTP-01 instead and removes `dns`. */
bool dns01_locate(struct acme_session *session, json_t *record);

/* ---- dns01_provider.c ---- */

/* Returns the provider that `dns` names, or fails and returns NULL. */
const Skein__AcmeDns *dns01_provider(struct acme_session *session, const json_t *dns);

/* Returns a new reference to a value that identifies where a provider writes, and with which key.
 */
json_t *dns01_destination(const Skein__AcmeDns *provider);

/* Returns the provider that can remove the value of a txt record, or NULL. It is found by its
 * destination, so that it may have been renamed, or else by its name. Does not block. */
const Skein__AcmeDns *dns01_provider_of_txt(const Skein__Acme *config, const json_t *txt);

/* Adds the TXT value and sets `dns.presented`. A failure sets `dns.refused` if it is certain that
 * nothing was written. */
bool dns01_present(struct acme_session *session, json_t *record);

/* Removes the value of a txt record. */
bool dns01_clean_up(struct acme_session *session, json_t *txt);

/* ---- dns01_command.c ---- */

/* RC_CLOSED: the program was not started. If it fails, `record` gets its `commandOutput`. */
MUST_CHECK int dns01_run_command(const struct acme_session *session,
                                 const struct txt_update *update, const char *provider,
                                 json_t *record, struct err_info *err);

/* ---- dns01_check.c ---- */

/* Queries the servers that have not shown the value yet, once. Sets `dns.checkAt` if the order has
 * to wait until then, and removes it if the CA can validate. */
bool dns01_check(struct acme_session *session, json_t *record);

#endif
