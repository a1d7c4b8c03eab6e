/*
 * Passes the clock offsets that gossip measures to the data plane. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OWNERSHIP_MEMBER_CLOCKS_H
#define SKEIN_NODE_CONTROL_OWNERSHIP_MEMBER_CLOCKS_H

struct facts;
struct gossip;
struct proxy;

/* Call in every loop turn, before owners change. `proxy` may be NULL. */
void member_clocks_publish(const struct gossip *core, struct facts *facts, struct proxy *proxy);

#endif
