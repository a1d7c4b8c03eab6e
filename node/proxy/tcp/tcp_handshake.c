/*
 * Gathers the first bytes of a TcpRoute's client in up.held, and runs its TLS handshake.
 */
#include "node/proxy/tcp/tcp_int.h"

#include "node/base/mem.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/hello_plan.h"
#include "node/proxy/worker/proxy_int.h"

enum { ALERT_INTERNAL = 80, READS_PER_EVENT = 4 };

static struct acceptor *acceptor_of(const struct tcp *tcp)
{
    return unconst(tcp->acceptor);
}

/* ---- the queue of ClientHellos ---- */

static struct tcp *first_hello(const struct worker *worker)
{
    struct handshake_ticket *ticket = handshake_queue_peek(&worker->tcp_hellos);
    return ticket != NULL ? CONTAINER_OF(ticket, struct tcp, ticket) : NULL;
}

/* Nothing was sent to the client yet, so watching for room causes an event in the next turn. */
static void wake_first_hello(struct worker *worker)
{
    struct tcp *first = first_hello(worker);
    if (first != NULL) {
        first->client.waits_for_room = true;
        poller_change(&worker->io.poller, first->client.fd, &first->client.item, true);
    }
}

static void enqueue(struct tcp *tcp, const struct tls_cert *cert)
{
    handshake_queue_add(&tcp->worker->tcp_hellos, &tcp->ticket, tcp->rule->route->tenant,
                        tls_cert_signing_cost(cert));
    if (first_hello(tcp->worker) == tcp) {
        wake_first_hello(tcp->worker);
    }
}

static void dequeue(struct tcp *tcp)
{
    bool was_first = first_hello(tcp->worker) == tcp;
    handshake_queue_remove(&tcp->worker->tcp_hellos, &tcp->ticket);
    if (was_first) {
        wake_first_hello(tcp->worker);
    }
}

/* ---- failures ---- */

/* The record of a failed handshake replaces that of the connection. */
static void refuse(struct tcp *tcp, const struct hello_refusal *refusal)
{
    struct worker *worker = tcp->worker;
    if (refusal->alert != 0) {
        uint8_t alert[TLS_ALERT_RECORD_LEN];
        tls_alert_record(refusal->alert, alert);
        (void)tcp_tls_send(tcp, &tcp->down, (const char *)alert, sizeof(alert)); /* it is closed */
    }
    stat_add(&worker->stats, refusal->stat, 1);
    shake_failed(worker, &(const struct shake_end){.acceptor = acceptor_of(tcp),
                                                   .client = &tcp->peer,
                                                   .server_name = tcp->server_name,
                                                   .why = refusal->why,
                                                   .failure = refusal->failure,
                                                   .start_ns = tcp->start_ns});
    tcp->logged = false;
    tcp_end(tcp, EXCHANGE_END_PROXY);
}

void tcp_handshake_abort(struct tcp *tcp)
{
    struct client_tls *tls = tcp->client_tls;
    if (handshake_is_queued(&tcp->ticket)) {
        dequeue(tcp);
    }
    if (tls == NULL || !tls->counted) {
        return;
    }
    if (tls->failure == SHAKE_NONE && tcp->why != EXCHANGE_END_CLIENT) {
        tls->failure = tcp->why == EXCHANGE_END_TIME       ? SHAKE_TIMEOUT
                       : tcp->why == EXCHANGE_END_RESOURCE ? SHAKE_LIMIT
                                                           : SHAKE_STOPPING;
    }
    tls_client_failed(tcp->worker, acceptor_of(tcp), &tcp->peer, tls, true);
    tcp->logged = false;
}

/* ---- the handshake ---- */

static void leave_handshake(struct tcp *tcp, struct backend *backend)
{
    wheel_clear(&tcp->worker->io.wheel, &tcp->timer);
    worker_online(tcp->worker);
    tcp->state = TCP_WAITING;
    tcp->client.readable = true; /* an end that has had its event is read again */
    tcp_dispatch(tcp, backend);
}

/* Subjects are checked after a resumption too, so they need not be part of the ticket's domain. */
static void finish(struct tcp *tcp)
{
    const struct client_cert *wanted = tcp_rule_of(tcp->rule)->client_cert;
    tls_client_opened(tcp->worker, acceptor_of(tcp), tcp->client_tls);
    if (wanted != NULL &&
        !tls_client_is_allowed(tcp->worker, tcp->client_tls, wanted, tcp->rule->route->name)) {
        stat_add(&tcp->worker->stats, STAT_TCP_DENIED, 1);
        tcp->failure = REASON_CLIENT_CERTIFICATE;
        tcp_end(tcp, EXCHANGE_END_PROXY);
        return;
    }
    if (tcp->up.held == NULL) {
        io_acknowledge(tcp->client.fd); /* as in sock_tls.c: nothing responds to Finished */
    }
    leave_handshake(tcp, NULL);
}

static void feed(struct tcp *tcp, const char *bytes, size_t len)
{
    struct tls_engine *engine = tcp->client_tls->engine;
    struct buf *plain = &tcp->worker->io.plain;
    size_t used = 0;
    int rc = tls_engine_feed(engine, (const uint8_t *)bytes, len, &used, plain);
    bool sent = tcp_tls_flush(tcp, &tcp->down);
    bool good = sent && (rc == RC_OK || rc == RC_CLOSED);
    tcp_flow_drop(tcp, &tcp->up);
    if (good && plain->len != 0) {
        tcp_flow_keep(tcp, plain->data, plain->len);
    }
    buf_reset(plain);
    if (!good) {
        tcp_end(tcp, EXCHANGE_END_CLIENT);
    } else if (tls_engine_state(engine) != TLS_HANDSHAKE) {
        tcp->up.ended = rc == RC_CLOSED;
        finish(tcp);
    }
}

static void start_engine(struct tcp *tcp, const struct tls_accept *accept)
{
    struct worker *worker = tcp->worker;
    struct tls_engine *engine = NULL;
    struct err_info err = {.text = "TLS is not available"};
    if (worker->tls == NULL ||
        tls_lib_accept(worker->tls, accept, &worker->io.cipher, &engine, &err) != RC_OK) {
        refuse(tcp, &(const struct hello_refusal){SHAKE_INTERNAL, STAT_TLS_FAILED, ALERT_INTERNAL,
                                                  err.text});
        return;
    }
    tcp->client_tls = tls_client_new(worker, acceptor_of(tcp), engine, accept->policy,
                                     tcp->server_name != NULL ? tcp->server_name : "");
    wheel_clear(&worker->io.wheel, &tcp->timer);
    worker_deadline(worker, &tcp->timer, worker_defaults(worker)->timeouts.client_header_ms);
    enqueue(tcp, accept->cert);
}

static void accept_hello(struct tcp *tcp, const struct tls_hello *hello)
{
    static const struct hello_refusal no_certificate = {
        SHAKE_INTERNAL, STAT_TLS_FAILED, ALERT_INTERNAL, "the TcpRoute has no valid Certificate"};
    static const struct hello_refusal full = {SHAKE_LIMIT, STAT_TLS_FAILED, ALERT_INTERNAL, NULL};
    struct worker *worker = tcp->worker;
    const struct tcp_rule_tls *own = tcp->rule->tls;
    tcp->server_name = hello->server_name[0] != '\0' ? mem_strdup(hello->server_name) : NULL;
    if (own->cert == NULL) {
        refuse(tcp, &no_certificate);
        return;
    }
    if (hello_is_full(worker) && !worker_shed(worker, OVERLOAD_HANDSHAKES, &tcp->peer)) {
        refuse(tcp, &full);
        return;
    }
    const struct tls_accept accept = {.policy = own->policy,
                                      .cert = own->cert,
                                      .domain = own->tickets ? own->domain : NULL,
                                      .alpn = own->alpn};
    start_engine(tcp, &accept);
}

/* ---- the first bytes ---- */

/* What is held is less than TLS_HELLO_WIRE_MAX, so one more read fits into a chunk. */
static void inspect(struct tcp *tcp, const char *bytes, size_t len)
{
    tcp_flow_keep(tcp, bytes, len);
    const struct chunk *held = tcp->up.held;
    if (tcp->rule->tls->non_tls != NULL && hello_is_foreign(held->bytes, held->end)) {
        leave_handshake(tcp, tcp->rule->tls->non_tls);
        return;
    }
    struct tls_hello hello;
    enum tls_hello_result result = tls_hello_read((const uint8_t *)held->bytes, held->end, &hello);
    if (result == TLS_HELLO_OK) {
        accept_hello(tcp, &hello);
    } else if (result != TLS_HELLO_MORE) {
        refuse(tcp, hello_refusal_of(result));
    }
}

static void end_early(struct tcp *tcp, bool timed_out)
{
    if (tcp->client_tls == NULL && tcp->up.held != NULL) {
        refuse(tcp, hello_refusal_incomplete(timed_out));
    } else {
        tcp_end(tcp, timed_out ? EXCHANGE_END_TIME : EXCHANGE_END_CLIENT);
    }
}

static void exchange_bytes(struct tcp *tcp)
{
    struct io_loop *io = &tcp->worker->io;
    struct tcp_side *client = &tcp->client;
    tcp->down.full = false;
    if (tcp_flow_move(tcp, &tcp->down) != TCP_MOVED) { /* the rest of a large flight */
        tcp_end(tcp, EXCHANGE_END_CLIENT);
    }
    for (int i = 0;
         tcp->state == TCP_HANDSHAKE && client->readable && !handshake_is_queued(&tcp->ticket);
         i++) {
        size_t len = 0;
        if (i == READS_PER_EVENT) {
            poller_change(&io->poller, client->fd, &client->item, client->waits_for_room);
            return;
        }
        int rc = tcp_tls_read(tcp, client, &len);
        if (len != 0) {
            (tcp->client_tls != NULL ? feed : inspect)(tcp, io->scratch, len);
        }
        if (rc != RC_OK && tcp->state == TCP_HANDSHAKE) {
            end_early(tcp, false);
        }
    }
}

static void answer_hellos(struct worker *worker)
{
    for (uint32_t left = acceptor_tls_budget(worker); left != 0 && worker->tcp_hellos.count != 0;
         left--) {
        struct tcp *tcp =
            CONTAINER_OF(handshake_queue_take(&worker->tcp_hellos), struct tcp, ticket);
        wake_first_hello(worker);
        crash_attribute(tcp->crash_subject);
        if (tcp->client.fin || tcp->client.failed) {
            tcp_end(tcp, EXCHANGE_END_CLIENT); /* it cannot send Finished any more */
            continue;
        }
        feed(tcp, tcp->up.held->bytes, tcp->up.held->end);
        if (tcp->state == TCP_HANDSHAKE) {
            exchange_bytes(tcp);
        }
    }
}

void tcp_handshake_run(struct tcp *tcp, uint32_t events)
{
    struct worker *worker = tcp->worker;
    worker_online(worker);
    if (!handshake_is_queued(&tcp->ticket)) {
        exchange_bytes(tcp);
    } else if (tcp == first_hello(worker) && (events & IO_WRITABLE) != 0) {
        answer_hellos(worker);
    }
}

void tcp_handshake_timeout(struct tcp *tcp)
{
    if (tcp->client_tls == NULL && tcp->up.held == NULL && tcp->rule->tls->non_tls != NULL) {
        leave_handshake(tcp, tcp->rule->tls->non_tls);
    } else {
        end_early(tcp, true);
    }
}

void tcp_handshake_begin(struct tcp *tcp, const struct tls_accept *accept)
{
    struct worker *worker = tcp->worker;
    const struct proxy_tls *defaults = worker_tls(worker);
    uint32_t inspect_ms = tcp->rule->tls->inspect_ms;
    tcp->state = TCP_HANDSHAKE;
    tcp->client.watched = poller_add(&worker->io.poller, tcp->client.fd, &tcp->client.item, false);
    if (defaults == NULL || !tcp->client.watched) {
        tcp_end(tcp, EXCHANGE_END_RESOURCE);
        return;
    }
    if (accept != NULL) {
        start_engine(tcp, accept);
        return;
    }
    worker_deadline(worker, &tcp->timer, inspect_ms != 0 ? inspect_ms : defaults->inspect_ms);
}
