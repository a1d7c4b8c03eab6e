/*
 * Passes virtual addresses to the next process of the same node. The addresses never leave their
 * links, and peers see the same heartbeat socket, start value and terms. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_VIPS_HANDOFF_H
#define SKEIN_NODE_CONTROL_FAILOVER_VIPS_HANDOFF_H

#include "node/control/failover/vips.h"
#include "node/net/handoff.h"

/* True while connections from before an address move depend on state that is not passed on. */
bool vips_is_relaying(const struct vips *vips);

/* Old process: shares the heartbeat socket and keeps sending heartbeats. */
void vips_send_socket(const struct vips *vips, struct handoff *channel);
/* Old process: ends the heartbeat thread and the commands, and sends its claims. Without
 * with_anycast, it removes its anycast addresses. vips_turn must not follow. */
void vips_send_claims(struct vips *vips, struct handoff *channel, bool with_anycast);

/* New process, before vips_attach. Ignores other types of message. RC_INVALID: the heartbeat
 * address has changed. */
MUST_CHECK int vips_receive(struct vips *vips, struct handoff_message *message,
                            struct err_info *err);

#endif
