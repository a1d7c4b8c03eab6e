/*
 * Gives the workers the banned networks. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_BANS_H
#define SKEIN_NODE_PROXY_API_PROXY_BANS_H

#include "node/base/cidr.h"

struct proxy;

/* Takes over both sets, which may be NULL. They apply to new traffic. `denied` is for an old
 * process of an upgrade, and adds to its outdated Settings.denyFrom. */
void proxy_set_bans(struct proxy *proxy, struct cidr_set *networks, struct cidr_set *denied);

/* The sets may be NULL, and are valid until the next change of the bans or Settings. */
struct proxy_blocked {
    const struct cidr_set *banned;
    const struct cidr_set *denied;
    uint64_t version; /* counts the calls of proxy_end_blocked_clients */
};

struct proxy_blocked proxy_blocked_networks(const struct proxy *proxy);

/* Names one list of trusted proxies that overlaps the networks, or returns NULL. Use mem_free. */
char *proxy_find_trusted(const struct proxy *proxy, const struct cidr_set *networks);

/* Visits the entries of trustedProxies that let an address of the networks evade its ban with a
 * header, until `visit` returns false. No narrow entry of the same list names that address. */
typedef bool proxy_wide_visit(void *ctx, const char *list, const struct cidr *entry);
void proxy_find_wide_entries(const struct proxy *proxy, const struct cidr_set *networks,
                             proxy_wide_visit *visit, void *ctx);

/* Makes the workers end all traffic of the clients that are banned or in Settings.denyFrom, and the
 * requests of sessions that have signed out. */
void proxy_end_blocked_clients(struct proxy *proxy);

#endif
