/*
 * Gives the workers the banned networks. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_BANS_H
#define SKEIN_NODE_PROXY_API_PROXY_BANS_H

#include "node/base/cidr.h"

struct proxy;

/* Takes over the set, which is NULL if there are no bans. It applies to new traffic. */
void proxy_set_bans(struct proxy *proxy, struct cidr_set *networks);

/* Makes the workers end all traffic of the clients that are banned or in Settings.denyFrom. */
void proxy_end_blocked_clients(struct proxy *proxy);

#endif
