/*
 * Reassembles the ClientHello of a QUIC connection. Its server name decides, as it does over TCP
 * (tcp/hello.h), whether this node serves the client, relays it to an owner or refuses it.
 */
#include "node/base/byte_order.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/quic/conn.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/hello_plan.h"
#include "node/proxy/tcp/tcp_rule.h"
#include "node/proxy/worker/blocked_clients.h"
#include "node/proxy/worker/proxy_int.h"

enum {
    ALERT_DECODE_ERROR = 50,
    ALERT_INTERNAL_ERROR = 80,
    ALERT_UNRECOGNIZED_NAME = 112,
    ALERT_NO_APPLICATION_PROTOCOL = 120,
};

static const struct hello_refusal malformed = {SHAKE_HELLO, STAT_TLS_HELLO_FAULT,
                                               ALERT_DECODE_ERROR, "the ClientHello is malformed"};
static const struct hello_refusal no_alpn = {SHAKE_ALPN, STAT_TLS_FAILED,
                                             ALERT_NO_APPLICATION_PROTOCOL, "QUIC requires ALPN"};
static const struct hello_refusal tcp_only = {SHAKE_ALPN, STAT_TLS_FAILED,
                                              ALERT_NO_APPLICATION_PROTOCOL,
                                              "this host is not served over HTTP/3"};
static const struct hello_refusal wrong_node = {
    SHAKE_NAME, STAT_TLS_NAME_UNKNOWN, ALERT_UNRECOGNIZED_NAME, "another node serves this host"};
static const struct hello_refusal unserved = {SHAKE_INTERNAL, STAT_TLS_FAILED, ALERT_INTERNAL_ERROR,
                                              "no node that owns this host could be reached"};
static const struct hello_refusal blocked = {SHAKE_INTERNAL, STAT_TLS_FAILED, ALERT_INTERNAL_ERROR,
                                             "handshakes for this host crashed nodes"};

static const struct hello_refusal banned = {SHAKE_BANNED, STAT_CLIENT_BANNED, 0,
                                            "the client is banned"};
static const struct hello_refusal over_share = {
    SHAKE_LIMIT, STAT_TLS_FAILED, 0, "too many handshakes of this host's namespace are waiting"};

static void report(struct quic_conn *conn, const struct hello_refusal *refusal, const char *name)
{
    stat_add(&conn->mux.worker->stats, refusal->stat, 1);
    shake_failed(conn->mux.worker, &(const struct shake_end){.acceptor = conn->client.acceptor,
                                                             .client = &conn->client.addr,
                                                             .server_name = name,
                                                             .why = refusal->why,
                                                             .failure = refusal->failure,
                                                             .start_ns = conn->opening->start_ns});
}

void quic_hello_report(struct quic_conn *conn, enum shake_failure failure)
{
    report(conn, &(const struct hello_refusal){.failure = failure, .stat = STAT_TLS_HELLO_LATE},
           NULL);
}

static void refuse(struct quic_conn *conn, const struct hello_refusal *refusal, const char *name)
{
    report(conn, refusal, name);
    quic_conn_close(conn, QUIC_ERROR_TRANSPORT,
                    refusal->alert != 0 ? NGTCP2_CRYPTO_ERROR | refusal->alert
                                        : NGTCP2_CONNECTION_REFUSED);
}

bool quic_hello_append(struct quic_conn *conn, const uint8_t *bytes, size_t len)
{
    static const uint8_t record_header[] = {22, 3, 3, 0, 0}; /* tls_hello_read expects records */
    struct buf *hello = &conn->opening->hello;
    if (hello->len == 0) {
        (void)buf_put(hello, record_header, sizeof(record_header)); /* it fits */
    }
    if (buf_put(hello, bytes, len) != RC_OK) {
        report(conn, hello_refusal_of(TLS_HELLO_TOO_BIG), NULL);
        return false;
    }
    put_be16(hello->data + 3, (uint16_t)(hello->len - sizeof(record_header)));
    return true;
}

void quic_hello_commit(struct quic_conn *conn)
{
    conn->opening->may_relay = false;
    quic_held_free(conn->opening->held);
    conn->opening->held = NULL;
}

/* ---- serving ---- */

static void decide(struct quic_conn *conn);

void quic_hello_dequeue(struct quic_conn *conn)
{
    handshake_queue_remove(&conn->mux.worker->quic->queue, &conn->opening->ticket);
}

static void run_queue(uv_idle_t *handle)
{
    struct quic_worker *quic = CONTAINER_OF(handle, struct quic_worker, queue_runner);
    struct handshake_ticket *first = handshake_queue_peek(&quic->queue);
    if (first == NULL) {
        (void)uv_idle_stop(handle); /* cannot fail */
        return;
    }
    struct quic_conn *conn = CONTAINER_OF(first, struct quic_opening, ticket)->conn;
    if (conn->error.kind == QUIC_ERROR_NONE) {
        decide(conn);
    }
    worker_settle(quic->worker);
}

/* Signatures are slow, and the packets of open connections wait in the same socket. So a turn of
 * the loop begins only one handshake. Returns false if this one has to wait or was refused. */
static bool take_turn(struct quic_conn *conn, const struct hello_plan *plan, const char *name)
{
    struct worker *worker = conn->mux.worker;
    struct quic_worker *quic = worker->quic;
    struct handshake_ticket *ticket = &conn->opening->ticket;
    bool is_first = handshake_queue_peek(&quic->queue) == ticket;
    if (is_first || (quic->queue.count == 0 && quic->handshake_turn != worker->io.turn + 1)) {
        quic->handshake_turn = worker->io.turn + 1;
        (void)handshake_queue_take(&quic->queue);
        return true;
    }
    uint64_t tenant = plan->host != NULL ? plan->host->tls->tenant : 0;
    if (worker->io.is_shared &&
        !handshake_queue_has_room(&quic->queue, tenant, quic_handshakes_per_worker(worker))) {
        refuse(conn, &over_share, name);
        return false;
    }
    quic_hello_commit(conn);
    conn->state = QUIC_WAITING;
    handshake_queue_add(&quic->queue, ticket, tenant, tls_cert_signing_cost(plan->cert));
    (void)uv_idle_start(&quic->queue_runner, run_queue); /* fails only without a callback */
    return false;
}

static void terminate(struct quic_conn *conn, const struct hello_plan *plan, const char *name)
{
    struct worker *worker = conn->mux.worker;
    struct acceptor *acceptor = conn->client.acceptor;
    uint8_t domain[TLS_DIGEST_BYTES];
    hello_ticket_domain(plan, acceptor->table, domain);
    domain[TLS_DIGEST_BYTES - 1] ^= HTTP_3; /* sessions of TCP do not resume here */
    const struct tls_accept accept = {.policy = plan->policy,
                                      .cert = plan->cert,
                                      .domain = plan->tickets ? domain : NULL,
                                      .alpn = "\x02h3",
                                      .quic = true};
    struct tls_engine *engine = NULL;
    struct err_info err = {0};
    if (tls_lib_accept(worker->tls, &accept, &worker->io.cipher, &engine, &err) != RC_OK) {
        const struct hello_refusal internal = {SHAKE_INTERNAL, STAT_TLS_FAILED,
                                               ALERT_INTERNAL_ERROR, err.text};
        refuse(conn, &internal, name);
        return;
    }
    quic_hello_commit(conn);
    conn->state = QUIC_HANDSHAKE;
    conn->client.tls = tls_client_new(worker, acceptor, engine, plan->policy, name);
    counter_add(&acceptor->accepted, 1);
    stat_add(&worker->stats, STAT_CLIENT_ACCEPTED, 1);
    worker_deadline(worker, &conn->http_timer.entry,
                    worker_defaults(worker)->timeouts.client_header_ms);
    quic_flush_soon(conn);
    (void)quic_conn_check(conn, quic_tls_begin(conn));
}

/* ---- hosts that other nodes own ---- */

static void on_served(struct wish *wish, UNUSED bool served)
{
    decide(CONTAINER_OF(wish, struct quic_opening, wish)->conn);
}

static void forward(struct quic_conn *conn, const struct host *host, const char *name)
{
    struct worker *worker = conn->mux.worker;
    struct quic_opening *opening = conn->opening;
    const struct rule *rule = tcp_rule_of(host->tls->passthrough);
    bool is_relayed = conn->client.acceptor->hop;
    if (rule->forward_refuse && !is_relayed) {
        forwarding_count(rule->forward, worker->io.idx, FORWARD_REFUSED, HOP_TLS);
        refuse(conn, &wrong_node, name);
        return;
    }
    if (opening->may_relay && rule->exposure == PROXY_EXPOSED && quic_relay_begin(conn, name)) {
        quic_conn_close(conn, QUIC_ERROR_SILENT, 0);
        return;
    }
    struct proxy_wish what = {0};
    (void)host_format(host, what.host);
    opening->wish.on_answer = on_served;
    if (opening->has_waited || !wish_make(worker, &opening->wish, &what)) {
        refuse(conn, &unserved, name);
        return;
    }
    forwarding_count(rule->forward, worker->io.idx,
                     is_relayed ? FORWARD_RECEIVED : FORWARD_ON_DEMAND, HOP_TLS);
    quic_hello_commit(conn);
    quic_hello_dequeue(conn);
    opening->has_waited = true;
    conn->state = QUIC_WAITING;
}

/* ---- waiting for a certificate ---- */

static void on_pause_over(struct name_pause *pause)
{
    struct quic_conn *conn = CONTAINER_OF(pause, struct quic_opening, pause)->conn;
    if (conn->error.kind == QUIC_ERROR_NONE) {
        decide(conn);
    }
}

/* Returns false if the connection can go on now. */
static bool pause_for_certificate(struct quic_conn *conn, const struct hello_plan *plan)
{
    struct worker *worker = conn->mux.worker;
    struct quic_opening *opening = conn->opening;
    if (opening->has_paused || handshake_is_queued(&opening->ticket)) {
        return false;
    }
    opening->has_paused = true;
    opening->pause.on_end = on_pause_over;
    /* All unvalidated addresses count as one client, because they may be forged. */
    static const struct addr unknown = {.sa = {.sa_family = AF_INET}};
    if (!name_pause_begin(worker, &opening->pause, plan->name, plan->is_approved,
                          opening->is_validated ? &conn->client.addr : &unknown)) {
        return false;
    }
    quic_hello_commit(conn);
    conn->state = QUIC_WAITING;
    wheel_clear(&worker->io.wheel, &conn->http_timer.entry);
    worker_deadline(worker, &conn->http_timer.entry,
                    NAME_PAUSE_MS + worker_tls(worker)->inspect_ms);
    quic_flush_soon(conn); /* the acknowledgement keeps a relaying node from trying another owner */
    return true;
}

/* ---- the decision ---- */

static void decide(struct quic_conn *conn)
{
    struct worker *worker = conn->mux.worker;
    const struct buf *bytes = &conn->opening->hello;
    struct tls_hello hello;
    enum tls_hello_result result =
        bytes->len != 0 ? tls_hello_read((const uint8_t *)bytes->data, bytes->len, &hello)
                        : TLS_HELLO_MORE;
    if (result != TLS_HELLO_OK) {
        if (result != TLS_HELLO_MORE) {
            refuse(conn, result == TLS_HELLO_TOO_BIG ? hello_refusal_of(result) : &malformed, NULL);
        }
        return;
    }
    struct hello_plan plan;
    const char *name = hello.server_name;
    char text[ADDR_TEXT_MAX];
    const char *address = hello_address(name, -1, &conn->path.local, text);
    const struct host *host = hello_find_plan(worker, conn->client.acceptor->table, name, address,
                                              conn->opening->may_relay, &plan);
    if (peer_block_reason(worker, &conn->client.addr, conn->client.acceptor->table, name) ==
        REASON_BANNED) {
        refuse(conn, &banned, name);
    } else if (!hello.has_alpn) {
        refuse(conn, &no_alpn, name);
    } else if (plan.passthrough != NULL && tcp_rule_of(plan.passthrough)->forward != NULL) {
        forward(conn, host, name[0] == '\0' && !host->wildcard ? address : name);
    } else if (plan.passthrough != NULL || (plan.host != NULL && plan.host->tls->http3_off)) {
        refuse(conn, &tcp_only, name);
    } else if (plan.lacks_cert && !hello.offers_acme && pause_for_certificate(conn, &plan)) {
        return;
    } else if (plan.refusal != NULL) {
        refuse(conn, plan.refusal, name);
    } else if (plan.host != NULL && crash_is_blocked(plan.host->tls->crash_subject)) {
        refuse(conn, &blocked, name);
    } else if (take_turn(conn, &plan, name)) {
        terminate(conn, &plan, name);
    }
}

void quic_hello_advance(struct quic_conn *conn, const struct datagram *datagram)
{
    if (conn->opening->may_relay && !quic_hold(&conn->opening->held, datagram)) {
        quic_hello_commit(conn);
    }
    decide(conn);
}
