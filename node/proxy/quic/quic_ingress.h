/*
 * Where QUIC datagrams enter a worker: from a client, or in an envelope. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_INGRESS_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_INGRESS_H

#include "node/proxy/udp/envelope.h"

struct listener_port;
struct quic_links;
struct worker;

/* The listener that has a local address. Both pointers are NULL if there is none. */
struct quic_listener_match {
    struct addr local;
    uint64_t listeners_version;
    struct acceptor *acceptor;
    const struct listener_port *listener; /* NULL: listen.http or listen.https */
};

/* A worker's state, which is allocated on first use. */
struct quic_steering {
    struct quic_listener_match last_match;
    struct quic_links *links; /* NULL until an ID is issued or a datagram is passed */
    uint64_t next_serial;
    uint64_t reset_period;
    uint32_t resets_sent; /* in that period */
};

struct quic_steering *quic_steering_of(struct worker *worker);

/* Closes the links to other processes and frees the state. Call it while the poller exists. */
void quic_steering_stop(struct worker *worker);

/* The handler of QUIC ports. It applies the listener's rules for peers. */
void quic_ingress_datagram(struct worker *worker, void *ctx, const struct datagram *datagram);

/* Handles ENVELOPE_QUIC_OPEN, ENVELOPE_QUIC and ENVELOPE_QUIC_RESPONSE. */
void quic_ingress_envelope(struct worker *worker, const struct envelope *envelope);

/* Passes an ENVELOPE_QUIC to the worker of this node that issued its connection ID. */
void quic_steer_envelope(struct worker *worker, const struct envelope *envelope);

#endif
