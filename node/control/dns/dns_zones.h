/*
 * The module that answers for DnsZones. It does nothing until the first one exists.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_ZONES_H
#define SKEIN_NODE_CONTROL_DNS_DNS_ZONES_H

#include "node/base/defs.h"

struct dns_zones;

enum {
    /* For gossip to tell the other name servers, and for resolvers that round the TTL up. */
    DNS_EXPIRY_MARGIN_MS = 3000,
    DNS_STOP_DELAY_MAX_MS = 45000,
};

/* Serves a TXT value under the id, in place of an earlier one. A NULL name removes it. The texts
 * are copied. It may be called inside the gossip core. */
void dns_zones_set_text(struct dns_zones *zones, const char *id, const char *name,
                        const char *value);

/* Whether a zone with exactly this domain is in force. */
bool dns_zones_have(const struct dns_zones *zones, const char *domain);

/* Call it when the phase has become NODE_DRAINING. It takes the node out of the answers, and
 * returns how long clients may still arrive because of an earlier one. */
uint64_t dns_zones_begin_stop(struct dns_zones *zones);

/* Closes the sockets for good, because the next process of an upgrade answers. */
void dns_zones_retire(struct dns_zones *zones);

#endif
