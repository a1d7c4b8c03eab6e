/*
 * Turns SRV records into addresses. Each target is watched as an ordinary name, so it has its own
 * TTL, retries and hold time. Private to the resolver.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_SERVICE_H
#define SKEIN_NODE_NET_DNS_RESOLVER_SERVICE_H

#include "node/net/dns/resolver_dns.h"

struct srv_set;

/* changed is called from the loop when a target has changed. */
struct srv_set *srv_set_new(struct resolver *resolver, void (*changed)(void *arg), void *arg);
void srv_set_free(struct srv_set *set); /* NULL is accepted */

/* Replace the records, which are sorted by priority, and the times of their targets. */
void srv_set_update(struct srv_set *set, const struct dns_srv *records, size_t count,
                    uint64_t interval_ms, uint64_t hold_ms);

/* When the addresses of withdrawn targets, which stay while no new target resolves, are due to go
 * at the next update. UINT64_MAX: never. */
uint64_t srv_set_expiry_ms(const struct srv_set *set);

/* Add the targets' addresses and state to the view of the SRV name. */
void srv_set_view(const struct srv_set *set, struct resolver_view *view);

#endif
