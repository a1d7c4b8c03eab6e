/*
 * UdpRoutes, as the rest of the data plane sees them. docs/design/io.md describes the design.
 * Thread: the worker's, unless a function says otherwise.
 */
#ifndef SKEIN_NODE_PROXY_UDP_UDP_H
#define SKEIN_NODE_PROXY_UDP_UDP_H

#include "node/proxy/udp/envelope.h"

struct proxy;
struct worker;

/* Handles an ENVELOPE_UDP. */
void udp_receive_relayed(struct worker *worker, const struct envelope *envelope);

/* Handles an ENVELOPE_UDP_RESPONSE. */
void udp_deliver_response(struct worker *worker, const struct envelope *envelope);

/* The flows that wait for a response now delay udp_is_drained, by five seconds at most. */
void udp_drain(struct worker *worker);

/* Valid once every worker has called udp_drain. Any thread. */
bool udp_is_drained(const struct proxy *proxy);

/* Ends the flows of the clients that a ban or Settings.denyFrom covers. */
void udp_end_blocked(struct worker *worker);

/* Ends all flows. */
void udp_stop(struct worker *worker);
void udp_deinit(struct worker *worker);

/* Whether any UdpRoute has a port. Thread: the control thread. */
bool udp_has_ports(const struct proxy *proxy);

/* Call this on the control thread after the workers have stopped. */
void udp_ports_deinit(struct proxy *proxy);

#endif
