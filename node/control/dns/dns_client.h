/*
 * The DNS client of DNS-01 and of the delegation check: queries, updates of one TXT value
 * (RFC 2136) and TSIG (RFC 8945). Names are in lowercase and have no final dot.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_CLIENT_H
#define SKEIN_NODE_CONTROL_DNS_DNS_CLIENT_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/errors.h"

#include <arpa/nameser.h>
#include <jansson.h>
#include <stdatomic.h>

/* ---- dns_wire.c. Thread: pure. ---- */

enum { TSIG_MAC_MAX = 64, DNS_GLUE_MAX = 32 };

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

/* An address of a name server, from the additional section. */
struct dns_glue {
    size_t server; /* an index into `values` */
    struct addr address;
};

/* Release `values` with json_decref. Names are printable ASCII, with ? for other bytes. */
struct dns_response {
    int rcode;
    bool is_authoritative;
    char alias[NS_MAXDNAME]; /* the target if the name is a CNAME, or "" */
    char zone[NS_MAXDNAME];  /* the owner of an SOA record at or above the name, or "" */
    json_t *values;          /* the name's records of the type: texts, names or IP addresses */
    uint32_t ttl_s;          /* the longest TTL of those records */
    /* For the type NS. `values` then also has the name servers of a referral. */
    struct dns_glue glue[DNS_GLUE_MAX];
    size_t glue_count;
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
 * The functions block, so they never run on the control thread.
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

bool dns_addresses_have(const struct dns_addresses *addresses, const struct addr *address);

/* Adds up to four addresses of a server that Settings name. Uses the system's resolver. */
MUST_CHECK int dns_addresses_resolve(struct dns_addresses *addresses, const char *server,
                                     struct err_info *err);

/* Adds the name servers of /etc/resolv.conf. */
void dns_addresses_add_system(struct dns_addresses *addresses);

/* Fills the empty buffer `response`. RC_CLOSED means that no connection was established. */
MUST_CHECK int dns_exchange(const struct dns_budget *budget, const struct addr *server,
                            const struct buf *request, struct buf *response, struct err_info *err);

/* Whether the server responds over UDP, to one of three queries for the zone's SOA record. */
bool dns_responds_over_udp(const struct dns_budget *budget, const struct addr *server,
                           const char *zone);

/* Queries the addresses in turn until one responds with NOERROR or NXDOMAIN, and moves that one to
 * the front. Returns RC_AUTH if none did, but one has responded with an error such as REFUSED. */
MUST_CHECK int dns_query(const struct dns_budget *budget, struct dns_addresses *addresses,
                         const char *name, int type, bool wants_recursion,
                         struct dns_response *ret_response, struct err_info *err);

#endif
