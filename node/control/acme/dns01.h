/*
 * The steps of the DNS-01 challenge (RFC 8555 section 8.4) that talk to DNS servers and webhooks.
 *
 * They block and run on a job's thread, like those of protocol.h. Each one updates the member `dns`
 * of a host record (acme.h). They fail with ACME_UNVALIDATED, which ends the order.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_DNS01_H
#define SKEIN_NODE_CONTROL_ACME_DNS01_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/errors.h"
#include "node/control/acme/acme.h"
#include "proto/validate/acme_dns.h"

#include <arpa/nameser.h>
#include <jansson.h>
#include <stdatomic.h>

/*
 * The DNS messages of DNS-01: queries, updates of one TXT value (RFC 2136) and TSIG (RFC 8945).
 * Names are in lowercase and have no final dot. Thread: pure.
 */

enum { TSIG_MAC_MAX = 64 };

struct tsig_key {
    const char *name;
    const char *algorithm; /* such as "hmac-sha256" */
    const uint8_t *secret;
    size_t secret_len;
};

struct tsig_mac {
    uint8_t bytes[TSIG_MAC_MAX];
    size_t len;
};

struct txt_update {
    const char *zone;
    const char *name;
    const char *value;
    bool adds; /* false: deletes this value, and no other */
};

/* Release `values` with json_decref. Names are printable ASCII, with escapes for other bytes. */
struct dns_response {
    int rcode;
    bool is_authoritative;
    char alias[NS_MAXDNAME]; /* the target if the name is a CNAME, or "" */
    char zone[NS_MAXDNAME];  /* the owner of an SOA record at or above the name, or "" */
    json_t *values;          /* the name's records of the type: texts, names or IP addresses */
    uint32_t ttl_s;          /* the longest TTL of those records */
};

/* These fill the empty buffer `out`. They return false if a name, value or key is unusable. */
MUST_CHECK bool dns_wire_query(struct buf *out, uint16_t id, const char *name, int type,
                               bool wants_recursion);
MUST_CHECK bool dns_wire_update(struct buf *out, uint16_t id, const struct txt_update *update);

/* Appends a TSIG record to a request. */
MUST_CHECK bool tsig_sign(struct buf *message, const struct tsig_key *key, uint64_t now_s,
                          struct tsig_mac *ret_mac);

/* Reads the response to a query of type TXT, NS, A, AAAA, CNAME or SOA. Returns false if it is
 * malformed, truncated or about another question; nothing needs to be released then. */
MUST_CHECK bool dns_wire_read(const struct buf *message, const char *name, int type,
                              struct dns_response *ret_response);

/* Reads the response to a signed update. RC_OK: the server has made it, and its signature is valid.
 * RC_AUTH: the server has refused it. RC_INVALID: the outcome is unknown. */
MUST_CHECK int dns_wire_read_update(const struct buf *message, const struct tsig_key *key,
                                    const struct tsig_mac *request_mac, uint64_t now_s,
                                    struct err_info *err);

/* Such as "REFUSED". */
const char *dns_wire_rcode_name(int rcode);

/*
 * Exchanges DNS messages with servers over TCP, which is much harder to spoof than UDP.
 * The functions block, so they run on a job's thread.
 */

enum { DNS_ADDRESSES_MAX = 16 };

/* Alternatives, of which one has to respond. Starts zeroed. */
struct dns_addresses {
    struct addr items[DNS_ADDRESSES_MAX];
    size_t count;
};

/* The limits of a series of exchanges. */
struct dns_budget {
    const atomic_bool *cancelled;
    uint64_t deadline_ms; /* monotonic */
};

/* Ignores the address if the list is full. */
void dns_addresses_add(struct dns_addresses *addresses, const struct addr *address);

/* Adds up to four addresses of a server that Settings name. Uses the system's resolver. */
MUST_CHECK int dns_addresses_resolve(struct dns_addresses *addresses, const char *server,
                                     struct err_info *err);

/* Adds the name servers of /etc/resolv.conf. */
void dns_addresses_add_system(struct dns_addresses *addresses);

/* Fills the empty buffer `response`. RC_CLOSED means that no connection was established. */
MUST_CHECK int dns_exchange(const struct dns_budget *budget, const struct addr *server,
                            const struct buf *request, struct buf *response, struct err_info *err);

/* Queries the addresses in turn until one responds with NOERROR or NXDOMAIN, and moves that one to
 * the front. Returns RC_AUTH if none did, but one has responded with an error such as REFUSED. */
MUST_CHECK int dns_query(const struct dns_budget *budget, struct dns_addresses *addresses,
                         const char *name, int type, bool wants_recursion,
                         struct dns_response *ret_response, struct err_info *err);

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
