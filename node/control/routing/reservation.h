/*
 * A write that needs several turns for its preview or its rows reserves the node. Other writes then
 * wait, so that its work stays valid, and decoded objects stay in memory, so that it can keep
 * pointers to them. If an object changes anyway, the node drops that work first, and the write
 * begins again. Between two reservations, the writes that have waited get their turn.
 * Changes of endpoints need not wait; see writes/overtaking.h.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_RESERVATION_H
#define SKEIN_NODE_CONTROL_ROUTING_RESERVATION_H

#include "node/control/module/control.h"

struct objects_change;

/* admin_ops.reserve and admin_ops.unreserve; ctx is the struct control. */
bool reservation_take(void *ctx, struct admin_reservation *holder);
void reservation_end(void *ctx, struct admin_reservation *holder);

/* Whether other writes have to wait. They wait for at most five seconds. */
bool reservation_blocks(const struct control *control);

/* Drops the paused work. Call before anything changes that it depends on. */
void reservation_outdate(struct control *control);

/* Call instead, before objects_change_done, for a change that leaves the paused work valid. That
 * work may point to the previous version, which therefore stays in memory. */
void reservation_overtaken(struct control *control, struct objects_change *change);

/* Call in each turn, outside the gossip core. It lets the writes of other nodes in again. */
void reservation_turn(struct control *control);

#endif
