/*
 * Finds the listener of a QUIC datagram, applies its rules for peers, and calls quic_receive.
 */
#include "node/proxy/quic/quic_ingress.h"

#include "node/base/cidr.h"
#include "node/proxy/quic/quic_ports.h"
#include "node/proxy/route/peer_filter.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/datagram_hub.h"

/* How well a listening address fits: not at all (0), as a socket unit's dual-stack wildcard, as a
 * wildcard, or exactly. */
static unsigned match_rank(const struct addr *listening, const struct addr *local, bool is_own)
{
    if (addr_port(listening) != addr_port(local)) {
        return 0;
    }
    if (!addr_is_any(listening)) {
        return addr_compare(listening, local) == 0 ? 3 : 0;
    }
    return listening->sa.sa_family == local->sa.sa_family ? 2 : is_own;
}

/* Chooses the listener that would get a TCP connection to this address. */
static const struct quic_listener_match *match_listener(struct worker *worker,
                                                        const struct addr *local)
{
    const struct proxy *proxy = worker->proxy;
    struct quic_listener_match *match = &quic_steering_of(worker)->last_match;
    uint64_t version = proxy->listeners_version;
    if (match->listeners_version == version && addr_compare(&match->local, local) == 0) {
        return match;
    }
    *match = (struct quic_listener_match){.local = *local, .listeners_version = version};
    unsigned best = 0;
    for (size_t i = 0; i < proxy->listen_count; i++) {
        unsigned rank = match_rank(&proxy->listen_addrs[i], local, true);
        if (rank > best) {
            best = rank;
            match->acceptor = &worker->acceptors[i];
        }
    }
    for (struct listener_port *port = proxy->listener_ports; port != NULL; port = port->next) {
        unsigned rank = match_rank(&port->config.addr, local, false);
        if (port->kind != LISTENER_PORT_HOP && !port->is_waiting && rank > best) {
            best = rank;
            match->acceptor = &port->slots[worker->io.idx].acceptor;
            match->listener = port;
        }
    }
    return match;
}

void quic_ingress_datagram(struct worker *worker, UNUSED void *ctx, const struct datagram *datagram)
{
    if (worker->stopping) {
        return;
    }
    const struct quic_listener_match *match = match_listener(worker, &datagram->path.local);
    const struct peer_filter *filter = match->listener != NULL ? match->listener->peers : NULL;
    const struct addr *peer = &datagram->path.peer;
    struct acceptor *acceptor = match->acceptor;
    if (filter != NULL && !peer_filter_allows(filter, peer)) {
        hub_count(worker, HUB_PEER_DENIED);
        return;
    }
    /* Such a peer is a load balancer, and QUIC has no header that could name the client. */
    if ((acceptor == NULL || acceptor->greeting == PROXY_GREETING_TRUSTED) &&
        cidr_set_has(worker->proxy->proxy_trusted, peer)) {
        hub_count(worker, HUB_PROXY_PROTOCOL);
        return;
    }
    /* A replaced process must not refuse a client, whose next attempt reaches the new one. */
    bool may_open = acceptor != NULL && acceptor->tls &&
                    acceptor->greeting != PROXY_GREETING_ALWAYS && !worker->proxy->is_handed_over;
    const struct quic_datagram in = {
        .datagram = *datagram,
        .table = acceptor != NULL ? acceptor->table : PROXY_TABLE_DEFAULT,
        .acceptor = may_open ? acceptor : NULL,
    };
    quic_receive(worker, &in);
}

static struct acceptor *hop_acceptor_of(struct worker *worker, uint64_t table)
{
    if (table != PROXY_TABLE_DEFAULT) {
        return listener_hop_acceptor(worker, table);
    }
    for (size_t i = 0; i < worker->acceptor_count; i++) {
        if (worker->acceptors[i].hop) {
            return &worker->acceptors[i];
        }
    }
    return NULL;
}

void quic_ingress_envelope(struct worker *worker, const struct envelope *envelope)
{
    if (envelope->kind == ENVELOPE_QUIC_RESPONSE) {
        if (datagram_hop_deliver(worker, quic_ingress_datagram, &envelope->datagram) != NULL) {
            quic_port_note_use(worker, &envelope->datagram.path.local);
        }
    } else if (envelope->kind == ENVELOPE_QUIC) {
        quic_steer_envelope(worker, envelope);
    } else {
        /* After silence the other node tries the next owner, but a refusal ends the connection. */
        bool may_open = !worker->draining && worker_defaults(worker)->http3;
        const struct quic_datagram in = {
            .datagram = envelope->datagram,
            .table = envelope->key,
            .acceptor = may_open ? hop_acceptor_of(worker, envelope->key) : NULL,
        };
        quic_receive(worker, &in);
    }
}
