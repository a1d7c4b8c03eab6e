/*
 * The UDP ports of HTTPS listeners. A port that is no longer wanted opens no connections, but stays
 * open until those that may use it have ended.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_PORTS_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_PORTS_H

#include "node/proxy/quic/quic.h"

struct proxy;

/* ---- on the control thread ---- */

/* Makes the ports follow the listeners. `enabled`: the node serves HTTP/3. Unless `retry` is set,
 * this does nothing if neither has changed. */
void quic_ports_update(struct proxy *proxy, bool enabled, bool retry);

/* Call this after the workers have stopped. */
void quic_ports_deinit(struct proxy *proxy);

/* ---- on a worker ---- */

/* Keeps the port with this address open for a while, for a connection of another process or node.
 */
void quic_port_note_use(struct worker *worker, const struct addr *local);

#endif
