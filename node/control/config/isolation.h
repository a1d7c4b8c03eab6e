/*
 * A node whose data folder was restored with `skeinctl restore --isolated`. It has the key and the
 * objects of a live cluster, and possibly a member's settings, but must not affect that cluster.
 *
 * It loads no members (store), opens no gossip port (wiring), never orders certificates (wiring)
 * and holds no virtual address (vips). Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CONFIG_ISOLATION_H
#define SKEIN_NODE_CONTROL_CONFIG_ISOLATION_H

#include "node/control/config/settings.h"
#include "node/tls/key_file.h"

/* For an isolated data folder, sets `isolated` and drops the settings that lead to other nodes. */
void isolation_apply(struct settings *settings);

/* The keys for traffic between nodes. An isolated node gets a random one, which no peer has. */
void isolation_peer_keys(const struct settings *settings, const struct key_ring *keys,
                         struct key_ring *ret_keys);

#endif
