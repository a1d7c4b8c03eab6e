/*
 * Carries the datagrams of clients between nodes, each in a sealed envelope (envelope.h).
 *
 * The node that a client sends to wraps the datagram and keeps no state. The node that serves it
 * finds the first node in path.via and returns responses there. What arrived from another node
 * never goes on to a third one. docs/design/quic-steering.md describes the design.
 *
 * Datagrams are copied and sent at the end of the loop turn, so that consecutive ones share a
 * system call. What cannot be sent then is dropped and counted. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_UDP_DATAGRAM_HOP_H
#define SKEIN_NODE_PROXY_UDP_DATAGRAM_HOP_H

#include "node/proxy/udp/datagram_nodes.h"
#include "node/proxy/udp/envelope.h"

struct proxy;
struct worker;

typedef void (*datagram_handler)(struct worker *worker, void *ctx, const struct datagram *datagram);

/* Whether the member with this forwarding address (the address of a PROXY_PROTOCOL_HOP endpoint) is
 * running and answers pings on its UDP port. Release 0.2 does not. The call marks it as in use. */
enum datagram_reach datagram_hop_reach(struct worker *worker, const struct addr *owner);

/*
 * Sends a client's datagram to the member with this forwarding address. All datagrams of one peer
 * reach the same worker there. Returns false if the datagram was dropped: the member is not
 * reachable, the datagram is above ENVELOPE_PAYLOAD_MAX, or it came from another node.
 */
bool datagram_hop_relay(struct worker *worker, const struct addr *owner,
                        const struct envelope *envelope);

/* Sends an envelope to the UDP address of a member, such as a response to its path.via. */
void datagram_hop_send(struct worker *worker, const struct addr *to,
                       const struct envelope *envelope);

/* Sends a response that came back in an envelope to path.peer, from path.local. It is dropped
 * unless this node has that address open in a datagram group with this handler. Returns the group's
 * ctx, or NULL. */
void *datagram_hop_deliver(struct worker *worker, datagram_handler handler,
                           const struct datagram *response);

enum datagram_node_state {
    DATAGRAM_NODE_REACHABLE,
    DATAGRAM_NODE_UNREACHABLE, /* it may well be alive */
    DATAGRAM_NODE_GONE,
};

/* Looks up the member with this tag. Sets its UDP address if it is reachable. */
enum datagram_node_state datagram_hop_locate(struct worker *worker, uint32_t tag,
                                             struct addr *ret_addr);

/* The worker that serves a client whom another node relays. Any thread. */
size_t datagram_hop_worker_of(const struct proxy *proxy, const struct addr *peer);

/* The handler of the UDP port between nodes. */
void datagram_hop_receive(struct worker *worker, void *ctx, const struct datagram *datagram);

/* Sends the pings that are due, and repeats the unanswered ones until their result is clear. */
void datagram_hop_probe(struct worker *worker);
void datagram_hop_stop(struct worker *worker);

/*
 * Passes datagrams to another worker of this process. Those of one loop turn travel in one message.
 */

enum { ENVELOPE_MAIL_BYTES_MAX = 4 << 20 }; /* that may wait for one worker */

/* Copies the envelope for the hub's handler on that worker. Returns false, and counts the drop, if
 * too much waits there already. */
bool envelope_mail_send(struct worker *worker, size_t to_idx, const struct envelope *envelope);

#endif
