/*
 * TCP connections of what other nodes own: to an owner, whose cluster port takes them with a header
 * that tells the client; or, when no owner does, served here (park.h). Also those of TLS clients
 * that go by their server name. See tcp.h.
 *
 * Nothing of the client leaves before an owner is connected to, so nothing is lost when none is.
 */
#include "node/proxy/io/socket.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/route/hop_timeouts.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/hop.h"
#include "node/proxy/tcp/park.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/worker/proxy_int.h"

static struct proxy_forward *forward_of(const struct tcp *tcp)
{
    return tcp_rule_of(tcp->rule)->forward;
}

static enum hop_kind kind_of(const struct tcp *tcp)
{
    return tcp->acceptor->tcp != NULL ? HOP_TCP : HOP_TLS;
}

/* Let it wait to be served here. False: it cannot, and is as it was but for being watched. */
static bool park_tcp(struct tcp *tcp)
{
    struct worker *worker = tcp->worker;
    const struct chunk *held = tcp->up.held;
    struct chunkq in = {0};
    char host[PROXY_HOST_MAX + 1];
    bool is_tls = kind_of(tcp) == HOP_TLS;
    worker_online(worker);
    if (is_tls &&
        (held == NULL || !hello_host(worker, tcp->acceptor->table, held->bytes + held->start,
                                     held->end - held->start, host))) {
        return false; /* nobody serves it any more */
    }
    if (held != NULL) {
        chunkq_put(&worker->io.chunks, &in, held->bytes + held->start, held->end - held->start);
    }
    if (tcp->client.watched) {
        poller_remove(&worker->io.poller, tcp->client.fd, &tcp->client.item);
        tcp->client.watched = false;
    }
    const struct tcp_origin origin = {
        .acceptor = tcp->acceptor,
        .fd = tcp->client.fd,
        .peer = &tcp->peer,
        .hop_tls = tcp->hop_tls,
        .local = tcp->local.sa.sa_family != AF_UNSPEC ? &tcp->local : NULL,
    };
    if (!park(worker, &origin, tcp->rule, is_tls ? host : NULL, &in)) {
        chunkq_clear(&worker->io.chunks, &in);
        return false;
    }
    tcp->client.fd = -1;
    tcp->hop_tls = NULL;
    tcp->logged = false; /* told when it is over */
    tcp->failure = REASON_NONE;
    tcp_end(tcp, EXCHANGE_END_PROXY);
    return true;
}

void tcp_forward(struct tcp *tcp)
{
    struct worker *worker = tcp->worker;
    const struct rule *rule = tcp_rule_of(tcp->rule);
    if (tcp->here) {
        forwarding_count(rule->forward, worker->io.idx, FORWARD_RECEIVED, kind_of(tcp));
        if (tcp->again || !park_tcp(tcp)) {
            tcp_fail(tcp, REASON_NO_ENDPOINT);
        }
        return;
    }
    if (rule->forward_refuse) {
        forwarding_count(rule->forward, worker->io.idx, FORWARD_REFUSED, kind_of(tcp));
        tcp_end(tcp, EXCHANGE_END_PROXY);
        return;
    }
    forwarding_count(rule->forward, worker->io.idx, FORWARD_SENT, kind_of(tcp));
    tcp->forwarded = true;
    tcp->timeouts = hop_timeouts_relay(rule->timeouts, &worker_defaults(worker)->timeouts);
    tcp->backend = rule->targets[0].backend;
    tcp->attempt.retries_left = MAX(backend_endpoints(tcp->backend)->count, 1U) - 1;
    tcp_try(tcp);
}

void tcp_forward_connected(struct tcp *tcp)
{
    forwarding_count_zone(forward_of(tcp), tcp->worker->io.idx, tcp->endpoint, kind_of(tcp));
}

bool tcp_forward_failed(struct tcp *tcp)
{
    if (!tcp->forwarded) {
        return false;
    }
    forwarding_count(forward_of(tcp), tcp->worker->io.idx, FORWARD_FAILED, kind_of(tcp));
    tcp->forwarded = false;
    return park_tcp(tcp);
}

struct hop_header tcp_hop_header(struct tcp *tcp)
{
    if (tcp->local.sa.sa_family == AF_UNSPEC) {
        (void)io_local_addr(tcp->client.fd, &tcp->local); /* else it stays unknown */
    }
    uint64_t table = tcp->acceptor->table;
    /* A load balancer's PROXY header may name a destination with another port. */
    if (kind_of(tcp) == HOP_TCP &&
        (tcp->rule->has_addresses || addr_port(&tcp->local) != tcp->acceptor->port)) {
        table = tcp_port_key(tcp->acceptor->port, tcp->rule);
    }
    return (struct hop_header){
        .kind = kind_of(tcp), .source = tcp->peer, .destination = tcp->local, .table = table};
}
