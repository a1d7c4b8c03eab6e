/*
 * Applies allowPeers, denyPeers and proxyProtocol to a new connection.
 */
#include "node/proxy/tcp/peers.h"

#include "node/base/cidr.h"
#include "node/proxy/client/client.h"
#include "node/proxy/route/peer_filter.h"
#include "node/proxy/tcp/greet.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/worker/proxy_int.h"

#include <unistd.h>

bool peer_sends_header(const struct worker *worker, enum proxy_greeting greeting,
                       const struct addr *peer)
{
    return greeting == PROXY_GREETING_TRUSTED ? cidr_set_has(worker->proxy->proxy_trusted, peer)
                                              : greeting == PROXY_GREETING_ALWAYS;
}

static void refuse_peer(struct worker *worker, int fd)
{
    stat_add(&worker->stats, STAT_PEER_DENIED, 1);
    (void)close(fd); /* nothing was written to it */
}

/* Returns NULL, and closes the descriptor, if no route admits the peer. */
static struct tcp_rule *admitting_rule(const struct acceptor *acceptor, int fd,
                                       const struct addr *peer)
{
    struct worker *worker = acceptor->worker;
    worker_online(worker);
    struct tcp_rule *rule = tcp_port_rule(acceptor->tcp, fd);
    if (UNLIKELY(rule == NULL)) {
        stat_add(&worker->stats, STAT_TCP_UNAVAILABLE, 1);
        (void)close(fd); /* nothing was written to it */
    } else if (UNLIKELY(rule->peers != NULL) && !peer_filter_allows(rule->peers, peer)) {
        refuse_peer(worker, fd);
        return NULL;
    }
    return rule;
}

void peers_accept_tcp(struct acceptor *acceptor, int fd, const struct addr *peer)
{
    struct tcp_rule *rule = admitting_rule(acceptor, fd, peer);
    if (rule == NULL) {
        return;
    }
    if (UNLIKELY(peer_sends_header(acceptor->worker, rule->greeting, peer))) {
        greet_accept(acceptor->worker, acceptor, fd, peer);
        return;
    }
    const struct tcp_origin origin = {.acceptor = acceptor, .fd = fd, .peer = peer};
    tcp_accept_from(acceptor->worker, &origin, rule, NULL, 0);
}

void peers_resume_tcp(const struct tcp_origin *origin, const struct addr *peer)
{
    struct worker *worker = origin->acceptor->worker;
    struct tcp_rule *rule = admitting_rule(origin->acceptor, origin->fd, peer);
    if (rule != NULL && peer_sends_header(worker, rule->greeting, peer)) {
        tcp_accept_from(worker, origin, rule, NULL, 0);
    } else if (rule != NULL) {
        refuse_peer(worker, origin->fd);
    }
}

void peers_accept_listener(struct acceptor *acceptor, int fd, const struct addr *peer)
{
    struct worker *worker = acceptor->worker;
    worker_online(worker);
    const struct peer_filter *filter =
        CONTAINER_OF(acceptor, struct listener_slot, acceptor)->port->peers;
    if (filter != NULL && !peer_filter_allows(filter, peer)) {
        refuse_peer(worker, fd);
    } else if (peer_sends_header(worker, acceptor->greeting, peer)) {
        greet_accept(worker, acceptor, fd, peer);
    } else if (acceptor->tls) {
        hello_accept(worker, acceptor, fd, peer, NULL);
    } else {
        client_accept(worker, acceptor, fd, peer, NULL);
    }
}
