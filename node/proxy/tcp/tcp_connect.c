/*
 * TCP connections: a place at an endpoint, the connect, and another endpoint when it fails; see
 * tcp.h.
 */
#include "node/base/log.h"
#include "node/proxy/io/backlog.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/route/hold.h"
#include "node/proxy/route/hop_timeouts.h"
#include "node/proxy/tcp/client_port.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/park.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/tcp/tcp_int.h"
#include "node/proxy/worker/proxy_int.h"

#include <errno.h>

/*
 * TCP connections of what other nodes own: to an owner, whose cluster port takes them with a header
 * that tells the client; or, when no owner does, served here (park.h). Also those of TLS clients
 * that go by their server name.
 *
 * Nothing of the client leaves before an owner is connected to, so nothing is lost when none is.
 */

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
    if (is_tls && (held == NULL ||
                   !hello_host(tcp, held->bytes + held->start, held->end - held->start, host))) {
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
    }
    if (tcp->here || rule->exposure == PROXY_EXPOSED_DIRECTLY) {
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

/* An owner has accepted the forwarded connection. */
static void tcp_forward_connected(struct tcp *tcp)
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

/* ---- connecting ---- */

/* The side may have filled up before it was watched. False: errno says why it failed. */
static bool watch(struct tcp *tcp, struct tcp_side *side)
{
    side->watched = side->watched || poller_add(&tcp->worker->io.poller, side->fd, &side->item,
                                                side->waits_for_room);
    return side->watched;
}

static struct place_ask ask_of(const struct tcp *tcp)
{
    return (struct place_ask){
        .backend = tcp->backend,
        .hash = tcp->hash,
        .tried = tcp->attempt.tried,
        .tried_count = tcp->attempt.tried_count,
        .queue_ms = tcp->timeouts.queue_ms,
        .rule = tcp_rule_of(tcp->rule),
        .generation = tcp->generation,
        .attempt = &tcp->attempt,
    };
}

static void await_turn(struct tcp *tcp)
{
    tcp->state = TCP_WAITING;
    if (!watch(tcp, &tcp->client)) { /* it may go away meanwhile */
        tcp_fail(tcp, REASON_OVERLOAD);
    }
}

/* No endpoint has accepted the connection, which ends unless waitForEndpoint holds it. */
static void give_up(struct tcp *tcp, enum reason reason)
{
    const struct place_ask ask = ask_of(tcp);
    enum place place = PLACE_NONE;
    if (hold_covers(reason) && tcp->up.bytes == 0) {
        place = hold_begin(tcp->worker, &ask, &tcp->attempt, &tcp->waiter);
    }
    if (place == PLACE_WAITING) {
        tcp_leave_endpoint(tcp);
        await_turn(tcp);
    } else {
        tcp_fail(tcp, place == PLACE_FULL ? REASON_QUEUE_FULL : reason);
    }
}

void tcp_connect_failed(struct tcp *tcp, enum lost lost, int error)
{
    struct worker *worker = tcp->worker;
    tcp_tls_drop(tcp);
    tcp_side_close(tcp, &tcp->upstream, false);
    tcp->upstream = (struct tcp_side){.item = tcp->upstream.item, .fd = -1};
    wheel_clear(&worker->io.wheel, &tcp->timer);
    worker_online(worker);
    const struct attempt_context context = {
        .stats = &worker->stats,
        .worker_idx = worker->io.idx,
        .now_ms = worker_now(worker),
        .backend = tcp->backend,
        .endpoint = tcp->endpoint,
        .forwarded = tcp->forwarded,
    };
    const struct attempt_failure failure = {
        .lost = lost,
        .error = error,
        .retryable = true,
        /* One route's certificate requirements say nothing about the endpoint for other routes. */
        .blameless = (lost == LOST_CERTIFICATE && tcp_rule_of(tcp->rule)->target != NULL) ||
                     backend_keeps_port(tcp->backend),
        .is_unbudgeted = backend_keeps_port(tcp->backend),
    };
    response_watch_end(&tcp->watch, attempt_outcome(&failure, tcp->endpoint), context.now_ms);
    enum attempt_action action = attempt_failed(&tcp->attempt, &context, &failure);
    tcp->failure = tcp->attempt.failure;
    if (action == ATTEMPT_RETRY) {
        tcp_leave_endpoint(tcp);
        tcp_try(tcp); /* at most ATTEMPTS_MAX deep */
    } else {
        give_up(tcp, tcp->failure);
    }
}

/* The handshake has begun: wait for what the endpoint says, within the limit of the connect. */
static int await_shake(struct tcp *tcp)
{
    struct worker *worker = tcp->worker;
    if (!watch(tcp, &tcp->upstream)) {
        return errno;
    }
    if (tcp->timer.deadline_ms == 0) {
        worker_deadline(worker, &tcp->timer, tcp->timeouts.connect_ms);
    }
    return 0;
}

int tcp_open(struct tcp *tcp)
{
    worker_online(tcp->worker);
    const struct proxy_backend *policy = &backend_endpoints(tcp->backend)->policy;
    struct tls_target *target = tcp_tls_target(tcp);
    bool header_with_handshake = target != NULL && tcp->forwarded;
    if (policy->proxy_protocol != PROXY_PROTOCOL_OFF && !header_with_handshake &&
        !tcp_send_header(tcp, policy)) {
        return ECONNRESET;
    }
    if (UNLIKELY(target != NULL)) {
        if (!tcp_tls_begin(tcp, target)) {
            return tcp->tls == NULL ? ENOMEM : ECONNRESET;
        }
        return await_shake(tcp);
    }
    tcp_start(tcp);
    return 0;
}

void tcp_start(struct tcp *tcp)
{
    struct worker *worker = tcp->worker;
    struct tcp_side *upstream = &tcp->upstream;
    endpoint_connected(tcp->endpoint);
    if (UNLIKELY(tcp->forwarded)) {
        tcp_forward_connected(tcp);
    }
    tcp->state = TCP_OPEN;
    tcp->failure = REASON_NONE;
    tcp->connected_ns = tcp->logged ? uv_hrtime() : 0;
    tcp->active_ms = worker_now(worker);
    endpoint_note_good(tcp->endpoint, worker->io.idx, tcp->active_ms);
    stat_add(&worker->stats, STAT_UPSTREAM_OPENED, 1);
    if (tcp->timer.deadline_ms != 0) {
        wheel_clear(&worker->io.wheel, &tcp->timer); /* of the connect: it would come too early */
    }
    tcp_set_limit(tcp);
    if (tcp->state == TCP_OPEN) {
        tcp_run(tcp, &tcp->up);
    }
    if (UNLIKELY(tcp_has_tls(tcp)) && tcp->state == TCP_OPEN) {
        tcp->down.full = false;    /* the client may have had room while this was connecting */
        upstream->readable = true; /* what came behind the handshake has had its event */
        tcp_run(tcp, &tcp->down);
    }
    /* Only now: what was there already needs no event. */
    if (tcp->state == TCP_OPEN && (!watch(tcp, upstream) || !watch(tcp, &tcp->client))) {
        tcp_end(tcp, EXCHANGE_END_RESOURCE);
    }
}

/* The connect is under way: wait for it. */
static int await_connect(struct tcp *tcp)
{
    tcp->upstream.waits_for_room = true;
    if (!watch(tcp, &tcp->upstream)) {
        return errno;
    }
    worker_deadline(tcp->worker, &tcp->timer, tcp->timeouts.connect_ms);
    return 0;
}

/* The endpoint is where the client came in: each connection would make another one, without end. */
static bool leads_back(const struct tcp *tcp, const struct addr *addr)
{
    static _Thread_local struct log_limit limit;
    struct addr local;
    if (LIKELY(addr_port(addr) != tcp->acceptor->port) || !io_local_addr(tcp->client.fd, &local)) {
        return false;
    }
    bool same = addr_compare(&local, addr) == 0;
    char text[ADDR_TEXT_MAX];
    uint32_t left_out = 0;
    if (same && log_limit_pass(&limit, 1, &left_out)) {
        log_warn("not connecting to an endpoint that is the route's own port",
                 "backend=%s address=%s more=%u", tcp->backend->name, addr_format(addr, text),
                 left_out);
    }
    return same;
}

static void on_dialed(void *owner, int error)
{
    struct tcp *tcp = owner;
    if (error == 0) {
        error = tcp_open(tcp);
    }
    if (error != 0) {
        tcp_connect_failed(tcp, attempt_classify(error), error);
    }
}

static __attribute__((noinline)) int connect_socket(struct tcp *tcp)
{
    const struct endpoint_addr addr = endpoint_addr_of(tcp->endpoint);
    int error = backlog_dial(&tcp->worker->io, &addr, on_dialed, tcp, &tcp->upstream.fd);
    tcp->upstream.waits_for_room = true;
    if (error != EINPROGRESS) {
        return error != 0 ? error : tcp_open(tcp);
    }
    worker_deadline(tcp->worker, &tcp->timer, tcp->timeouts.connect_ms);
    return 0;
}

/* Begin a connect to the endpoint at which it has a place. Returns 0 or an errno. */
static int tcp_connect(struct tcp *tcp)
{
    /* This is the port that the client really reached, whatever a PROXY header says. */
    tcp->endpoint_port = backend_port_for(tcp->backend, tcp->endpoint, tcp->acceptor->port);
    if (UNLIKELY(tcp->endpoint_port == 0) && !endpoint_is_socket(tcp->endpoint)) {
        tcp_fail(tcp, REASON_NO_ENDPOINT);
        return 0;
    }
    struct addr addr = tcp->endpoint->addr;
    addr_set_port(&addr, tcp->endpoint_port);
    struct tcp_side *upstream = &tcp->upstream;
    tcp->state = TCP_CONNECTING;
    tcp->sent_ns = tcp->logged ? uv_hrtime() : 0;
    if (backend_endpoints(tcp->backend)->count > 1 && !tcp->forwarded &&
        !backend_keeps_port(tcp->backend)) {
        response_watch_begin(&tcp->watch, tcp->endpoint, true, worker_now(tcp->worker));
    }
    if (UNLIKELY(tcp->endpoint_port == 0)) {
        return connect_socket(tcp);
    }
    if (leads_back(tcp, &addr)) {
        return ECONNREFUSED;
    }
    /* Nothing of the client goes before a header, or in clear where TLS is wanted. */
    bool first = backend_endpoints(tcp->backend)->policy.proxy_protocol == PROXY_PROTOCOL_OFF &&
                 tcp_tls_target(tcp) == NULL && !tcp_has_tls(tcp);
    size_t early = first ? tcp_take_early(tcp) : 0;
    bool has_data = early != 0 || (first && tcp->up.held != NULL);
    int error = sock_dial(&addr, has_data ? SOCK_DIAL_WITH_DATA : SOCK_DIAL_PLAIN, &upstream->fd);
    if (error != 0) {
        tcp_keep_early(tcp, early);
        return error;
    }
    if (!has_data) {
        return await_connect(tcp);
    }
    error = early != 0 ? tcp_send_early(tcp, early) : tcp_send_kept(tcp);
    if (error == EAGAIN) {
        return await_connect(tcp);
    }
    return error != 0 ? error : tcp_open(tcp);
}

/* A place at some endpoint; else it waits, or is over. */
static bool find_place(struct tcp *tcp)
{
    const struct place_ask ask = ask_of(tcp);
    struct endpoint *endpoint = NULL;
    switch (place_seek(tcp->worker, &ask, &tcp->waiter, &endpoint)) {
    case PLACE_TAKEN:
        endpoint_ref(endpoint);
        tcp->endpoint = endpoint;
        return true;
    case PLACE_WAITING:
        await_turn(tcp);
        return false;
    case PLACE_FULL:
        tcp_fail(tcp, REASON_QUEUE_FULL);
        return false;
    case PLACE_LATE:
        tcp_fail(tcp, REASON_QUEUE_TIMEOUT);
        return false;
    case PLACE_NONE:
        give_up(tcp, tcp->failure == REASON_NONE ? REASON_NO_ENDPOINT : tcp->failure);
        return false;
    }
    UNREACHABLE("place");
}

void tcp_try(struct tcp *tcp)
{
    int error = find_place(tcp) ? tcp_connect(tcp) : 0;
    if (error != 0) {
        tcp_connect_failed(tcp, attempt_classify(error), error);
    }
}
