/*
 * The clocks of other nodes. A node accepts forwarded traffic only with a recent time on it, which
 * limits replays, so the sender uses the recipient's clock. Thread: the control thread.
 *
 * A clock is given as its base: its wall time minus this machine's monotonic time. A step of this
 * machine's wall clock therefore does not affect what it sends.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_CLOCKS_H
#define SKEIN_NODE_PROXY_API_PROXY_CLOCKS_H

#include "node/base/addr.h"

struct proxy;

struct proxy_clock {
    struct addr addr; /* where the node accepts forwarded connections or datagrams */
    int64_t base_ms;
};

/* Nodes that are not listed have this node's clock. A call that changes nothing is cheap. */
void proxy_set_clocks(struct proxy *proxy, int64_t own_base_ms, const struct proxy_clock *clocks,
                      size_t count);

#endif
