/*
 * Exchanges DNS messages with servers over TCP, which is much harder to spoof than UDP.
 * The functions block, so they run on a job's thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_DNS_TRANSPORT_H
#define SKEIN_NODE_CONTROL_ACME_DNS_TRANSPORT_H

#include "node/base/addr.h"
#include "node/control/acme/dns_wire.h"

#include <stdatomic.h>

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

#endif
