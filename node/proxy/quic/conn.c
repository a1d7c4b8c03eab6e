/*
 * The life of a QUIC connection: input, the flush at the end of a turn, migration and closing.
 */
#include "node/proxy/quic/conn.h"

#include "node/proxy/base/ops_check.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/udp/datagram_hub.h"
#include "node/proxy/worker/blocked_clients.h"
#include "node/proxy/worker/proxy_int.h"

enum {
    OPENING_BYTES_MAX = 1 << 20, /* that ngtcp2 may allocate for a connection */
    OPEN_BYTES_MAX = 16 << 20,
    ORDINARY_BYTES = 512 << 10,
    EXCESS_BYTES_MAX = 256 << 20, /* of a worker's connections together */
    PACK_AFTER_MS = 1000,         /* without a stream or a packet */
    KEEP_ALIVE_MIN_MS = 250,
    KEEP_ALIVE_MAX_MS = 15000, /* below the UDP timeout of most NATs */
};

static const struct client_conn_ops conn_ops;

static struct quic_conn *of_client(const struct client_conn *client)
{
    return CONTAINER_OF(unconst(client), struct quic_conn, client);
}

ngtcp2_path quic_library_path(const struct addr *peer)
{
    static const struct sockaddr_in local = {.sin_family = AF_INET};
    return (ngtcp2_path){.local = {unconst(&local), sizeof(local)},
                         .remote = {unconst(&peer->sa), addr_len(peer)}};
}

/* ---- closing ---- */

static void end_opening(struct quic_conn *conn)
{
    struct quic_opening *opening = conn->opening;
    struct quic_worker *quic = conn->mux.worker->quic;
    quic->opening--;
    quic->unvalidated -= !opening->is_validated;
    quic_hello_dequeue(conn);
    wish_cancel(&opening->wish);
    name_pause_end(&opening->pause);
    tls_quic_free(opening->tls);
    quic_held_free(opening->held);
    buf_deinit(&opening->hello);
    MEM_FREE(conn->opening);
}

int quic_conn_fail(struct quic_conn *conn, enum quic_error_kind kind, uint64_t code)
{
    if (conn->error.kind == QUIC_ERROR_NONE) {
        conn->error = (struct quic_error){kind, code};
        quic_flush_soon(conn);
    }
    return NGTCP2_ERR_CALLBACK_FAILURE;
}

static void account_end(struct quic_conn *conn)
{
    struct worker *worker = conn->mux.worker;
    struct client_conn *client = &conn->client;
    if (conn->state == QUIC_HANDSHAKE && client->tls->counted) {
        tls_client_failed(worker, client->acceptor, &client->addr, client->tls, true);
        worker->quic->abandoned += !conn->opening->is_validated;
    } else if (conn->state == QUIC_OPEN) {
        counter_add(&worker->stats.h3_clients, UINT64_MAX); /* one less */
        if (conn->h3.streams_opened == 0) {
            exchange_refused(worker,
                             &(const struct exchange_refusal){.client = &client->addr,
                                                              .listener = client->acceptor->text,
                                                              .tls = client->tls});
        }
    }
}

/* Later packets get a stateless reset, which takes the place of RFC 9000's closing state. */
void quic_conn_close(struct quic_conn *conn, enum quic_error_kind kind, uint64_t code)
{
    struct worker *worker = conn->mux.worker;
    if (conn->state == QUIC_CLOSED) {
        return;
    }
    ASSERT(!conn->mux.inside);
    (void)quic_conn_fail(conn, kind, code); /* also queues the task that frees it */
    if (conn->error.kind != QUIC_ERROR_SILENT && conn->lib != NULL) {
        (void)quic_call(conn, quic_send_close, NULL);
    }
    account_end(conn);
    conn->state = QUIC_CLOSED;
    h3_close_streams(conn);
    if (conn->opening != NULL) {
        end_opening(conn);
    }
    quic_id_remove(conn, NULL);
    agenda_clear(&worker->quic->timers, &conn->timer);
    wheel_clear(&worker->io.wheel, &conn->http_timer.entry);
    for (size_t i = 0; i < QUIC_KEYS_MAX; i++) {
        tls_quic_key_free(conn->keys[i]);
    }
    worker->quic->excess_bytes -= conn->excess_bytes;
    quic_memory_deinit(&conn->memory);
    client_conn_close(worker, &conn->client);
    counter_add(&worker->datagram_hop->quic_connections, UINT64_MAX); /* one less */
    quic_flush_soon(conn);
}

static struct quic_conn *find_largest(struct quic_conn *largest)
{
    for (struct client_conn *at = largest->mux.worker->clients; at != NULL; at = at->next) {
        if (at->ops == &conn_ops && of_client(at)->excess_bytes > largest->excess_bytes) {
            largest = of_client(at);
        }
    }
    return largest;
}

/* A few bytes behind a gap in each stream make ngtcp2 allocate much, so memory is cheap for a
 * client. When the worker's budget is used up, the connection that has most of it is closed. */
static void limit_memory(struct quic_conn *conn)
{
    struct worker *worker = conn->mux.worker;
    size_t bytes = conn->memory.bytes + conn->h3.section_bytes;
    size_t excess = bytes > ORDINARY_BYTES ? bytes - ORDINARY_BYTES : 0;
    worker->quic->excess_bytes += excess - conn->excess_bytes;
    conn->excess_bytes = excess;
    bool is_too_large = bytes > (conn->state == QUIC_OPEN ? OPEN_BYTES_MAX : OPENING_BYTES_MAX);
    if (UNLIKELY(is_too_large || worker->quic->excess_bytes > EXCESS_BYTES_MAX)) {
        struct quic_conn *victim = is_too_large ? conn : find_largest(conn);
        worker->quic->excess_bytes -= victim->excess_bytes;
        victim->excess_bytes = 0;
        stat_add(&worker->stats, STAT_H3_MEMORY, 1);
        (void)quic_conn_fail(victim, QUIC_ERROR_HTTP3, H3_EXCESSIVE_LOAD);
    }
}

bool quic_conn_check(struct quic_conn *conn, int rv)
{
    struct stats *stats = &conn->mux.worker->stats;
    if (rv == 0 && conn->error.kind == QUIC_ERROR_NONE) {
        limit_memory(conn);
    }
    if (conn->error.kind != QUIC_ERROR_NONE || rv == NGTCP2_ERR_DRAINING ||
        rv == NGTCP2_ERR_DROP_CONN || rv == NGTCP2_ERR_RETRY || rv == NGTCP2_ERR_IDLE_CLOSE) {
        quic_conn_close(conn, QUIC_ERROR_SILENT, 0);
    } else if (rv != 0) {
        stat_add(stats, STAT_H3_FAULT, 1);
        quic_conn_close(conn, QUIC_ERROR_TRANSPORT, ngtcp2_err_infer_quic_transport_error_code(rv));
    }
    return conn->state != QUIC_CLOSED;
}

/* ---- flushing ---- */

/* Without PING frames, a request that waits for its endpoint would end at the idle timeout. */
static void set_keep_alive(struct quic_conn *conn, bool on)
{
    uint64_t idle_ms =
        ngtcp2_conn_get_remote_transport_params(conn->lib)->max_idle_timeout / NGTCP2_MILLISECONDS;
    uint64_t every_ms =
        idle_ms == 0 ? KEEP_ALIVE_MAX_MS : MIN(idle_ms / 3, (uint64_t)KEEP_ALIVE_MAX_MS);
    every_ms = MAX(every_ms, (uint64_t)KEEP_ALIVE_MIN_MS);
    conn->keeps_alive = on;
    ngtcp2_conn_set_keep_alive_timeout(conn->lib, on ? every_ms * NGTCP2_MILLISECONDS : 0);
}

static int write_output(struct quic_conn *conn, UNUSED void *arg)
{
    uint64_t now_ns = worker_turn_ns(conn->mux.worker);
    bool has_expired = conn->expiry_ns <= now_ns;
    int rv = has_expired ? ngtcp2_conn_handle_expiry(conn->lib, now_ns) : 0;
    rv = rv != 0 ? rv : h3_open_windows(conn);
    if (rv == 0 && (has_expired || !quic_send_can_wait(conn))) {
        rv = quic_send_packets(conn);
    }
    if (rv == 0 && UNLIKELY(conn->h3.has_resets)) { /* they follow what there is of a response */
        rv = h3_send_resets(conn);
        rv = rv != 0 ? rv : quic_send_packets(conn);
    }
    if (rv == 0 && conn->keeps_alive != h3_is_busy(conn)) {
        set_keep_alive(conn, !conn->keeps_alive);
    }
    conn->h3.is_blocked = ngtcp2_conn_get_max_data_left(conn->lib) == 0;
    conn->expiry_ns = rv == 0 ? ngtcp2_conn_get_expiry(conn->lib) : 0;
    return rv;
}

static void flush(struct quic_conn *conn)
{
    uint64_t now_ns = worker_turn_ns(conn->mux.worker);
    if (conn->error.kind != QUIC_ERROR_NONE) {
        quic_conn_close(conn, conn->error.kind, conn->error.code);
        return;
    }
    if (UNLIKELY(conn->opening != NULL) && conn->opening->may_relay) {
        if (now_ns < conn->opening->hold_until_ns) {
            conn->expiry_ns = conn->opening->hold_until_ns;
            quic_set_timer(conn, conn->expiry_ns);
            return;
        }
        quic_hello_commit(conn);
    }
    h3_release_streams(conn);
    if (!quic_conn_check(conn, quic_call(conn, write_output, NULL))) {
        return;
    }
    h3_after_send(conn);
    if (h3_has_finished(conn)) {
        quic_conn_close(conn, QUIC_ERROR_HTTP3, h3_closing_code(conn));
        return;
    }
    uint64_t due_ns = conn->expiry_ns;
    if (conn->mux.streams == NULL) {
        due_ns = MIN(due_ns, now_ns + (uint64_t)PACK_AFTER_MS * QUIC_NS_PER_MS);
    }
    quic_set_timer(conn, due_ns);
}

static void on_task(struct task *task)
{
    struct quic_conn *conn = CONTAINER_OF(task, struct quic_conn, task);
    conn->is_queued = false;
    if (conn->state != QUIC_CLOSED) {
        flush(conn);
        return;
    }
    if (conn->client.tls != NULL) {
        tls_engine_free(conn->client.tls->engine);
        mem_free(conn->client.tls);
    }
    mem_free(conn);
}

void quic_flush_soon(struct quic_conn *conn)
{
    if (!conn->is_queued) {
        conn->is_queued = true;
        worker_defer_last(conn->mux.worker, &conn->task, on_task);
    }
}

/* It runs before the task that frees a closed connection. */
static void on_early_task(struct task *task)
{
    struct quic_conn *conn = CONTAINER_OF(task, struct quic_conn, early_task);
    conn->is_queued_early = false;
    if (conn->state != QUIC_CLOSED) {
        flush(conn);
    }
}

void quic_flush_early(struct quic_conn *conn)
{
    if (!conn->is_queued_early) {
        conn->is_queued_early = true;
        worker_defer(conn->mux.worker, &conn->early_task, on_early_task);
    }
}

void quic_conn_timeout(struct quic_conn *conn, uint64_t now_ns)
{
    if (conn->expiry_ns <= now_ns || conn->is_queued) {
        quic_flush_soon(conn);
        return;
    }
    if (conn->memory.packed == NULL) {
        quic_memory_pack(&conn->memory);
    }
    quic_set_timer(conn, conn->expiry_ns);
}

/* ---- input ---- */

/* Only an authentic packet decides by which socket or node the responses leave. */
static void note_path(struct quic_conn *conn, const struct datagram_path *path)
{
    if (LIKELY(addr_compare(&path->peer, &conn->path.peer) == 0)) {
        conn->path = *path;
        return;
    }
    const ngtcp2_path seen = quic_library_path(&path->peer);
    bool has_moved = ngtcp2_path_eq(&seen, ngtcp2_conn_get_path(conn->lib));
    conn->other_path = has_moved ? conn->path : *path;
    conn->path = has_moved ? *path : conn->path;
}

static int read_datagram(struct quic_conn *conn, void *arg)
{
    const struct datagram *datagram = arg;
    const ngtcp2_path path = quic_library_path(&datagram->path.peer);
    uint64_t opened = quic_packets_opened;
    int rv = ngtcp2_conn_read_pkt(conn->lib, &path, NULL, datagram->bytes, datagram->len,
                                  worker_turn_ns(conn->mux.worker));
    if (rv == 0 && quic_packets_opened != opened) {
        note_path(conn, &datagram->path);
    }
    return rv;
}

int quic_conn_read(struct quic_conn *conn, const struct datagram *datagram)
{
    client_mux_refill(&conn->mux);
    quic_flush_soon(conn);
    return quic_call(conn, read_datagram, unconst(datagram));
}

void quic_conn_receive(struct quic_conn *conn, const struct datagram *datagram)
{
    if (quic_conn_check(conn, quic_conn_read(conn, datagram)) && conn->state == QUIC_HELLO) {
        quic_hello_advance(conn, datagram);
    }
}

/* ---- what ngtcp2 reports ---- */

static void set_client(struct quic_conn *conn, const struct worker *worker, const struct addr *addr)
{
    conn->client.addr = *addr;
    fwd_peer_init(&conn->client.peer, addr,
                  table_public_port(worker->proxy, conn->client.acceptor->table,
                                    addr_port(&conn->path.local)),
                  true);
}

/* The handshake has validated the client's address, so limits by address may now count it. */
static int on_handshake_completed(UNUSED ngtcp2_conn *lib, void *arg)
{
    struct quic_conn *conn = arg;
    struct worker *worker = conn->mux.worker;
    struct client_conn *client = &conn->client;
    if (!policy_client_place(worker_settings(worker)->base, &client->addr, &client->place)) {
        stat_add(&worker->stats, STAT_CLIENT_LIMITED, 1);
        client->tls->failure = SHAKE_LIMIT;
        return quic_conn_fail(conn, QUIC_ERROR_TRANSPORT, NGTCP2_CONNECTION_REFUSED);
    }
    if (!h3_begin(conn)) {
        client->tls->failure = SHAKE_PROTOCOL;
        return quic_conn_fail(conn, QUIC_ERROR_TRANSPORT, NGTCP2_TRANSPORT_PARAMETER_ERROR);
    }
    (void)tls_client_opened(worker, client->acceptor, client->tls);
    end_opening(conn);
    conn->state = QUIC_OPEN;
    stat_add(&worker->stats, STAT_H3_CONNECTIONS, 1);
    counter_add(&worker->stats.h3_clients, 1);
    if (conn->h3.wants_goaway || worker->draining) {
        h3_shut_down(conn);
    }
    return 0;
}

/* Access rules and logs follow the client to a new address only after it has proved to be there. */
static int on_path_validation(ngtcp2_conn *lib, UNUSED uint32_t flags, const ngtcp2_path *path,
#if NGTCP2_IS_STABLE
                              UNUSED const ngtcp2_path *old_path,
#endif
                              ngtcp2_path_validation_result result, void *arg)
{
    struct quic_conn *conn = arg;
    struct addr peer;
    addr_from_sockaddr(path->remote.addr, &peer);
    if (result == NGTCP2_PATH_VALIDATION_RESULT_SUCCESS &&
        ngtcp2_path_eq(path, ngtcp2_conn_get_path(lib)) &&
        addr_compare(&peer, &conn->client.addr) != 0) {
        stat_add(&conn->mux.worker->stats, STAT_QUIC_MIGRATIONS, 1);
        set_client(conn, conn->mux.worker, &peer);
    }
    return 0;
}

static int on_new_id(UNUSED ngtcp2_conn *lib, ngtcp2_cid *cid, uint8_t *token, size_t len,
                     void *arg)
{
    struct quic_conn *conn = arg;
    cid->datalen = len;
    return len == QUIC_CID_BYTES && quic_cid_issue(conn->mux.worker, cid->data, token) &&
                   quic_id_add(conn, cid)
               ? 0
               : NGTCP2_ERR_CALLBACK_FAILURE;
}

static int on_retired_id(UNUSED ngtcp2_conn *lib, const ngtcp2_cid *cid, void *arg)
{
    quic_id_remove(arg, cid);
    return 0;
}

static void on_random(uint8_t *out, size_t len, UNUSED const ngtcp2_rand_ctx *ctx)
{
    rng_secret(out, len);
}

static int on_path_challenge(UNUSED ngtcp2_conn *lib, uint8_t *out, UNUSED void *arg)
{
    rng_secret(out, NGTCP2_PATH_CHALLENGE_DATALEN);
    return 0;
}

void quic_set_callbacks(ngtcp2_callbacks *callbacks)
{
    *callbacks = (ngtcp2_callbacks){
        .handshake_completed = on_handshake_completed,
        .path_validation = on_path_validation,
        .get_new_connection_id = on_new_id,
        .remove_connection_id = on_retired_id,
        .rand = on_random,
        .get_path_challenge_data = on_path_challenge,
    };
    quic_set_crypto_callbacks(callbacks);
    h3_set_callbacks(callbacks);
}

/* ---- as a client connection ---- */

static void give_up(struct quic_conn *conn, enum shake_failure failure)
{
    if (conn->state == QUIC_HANDSHAKE) {
        conn->client.tls->failure = failure;
    } else if (conn->state != QUIC_OPEN) {
        quic_hello_report(conn, failure);
    }
    quic_conn_close(conn, QUIC_ERROR_HTTP3, H3_NO_ERROR);
}

static void on_http_timeout(struct wheel_timer *timer)
{
    struct quic_conn *conn = CONTAINER_OF(timer, struct quic_conn, http_timer);
    if (conn->state == QUIC_OPEN) {
        h3_timeout(conn);
    } else {
        give_up(conn, SHAKE_TIMEOUT);
    }
}

static void conn_drain(struct client_conn *client, UNUSED bool listener_closed)
{
    struct quic_conn *conn = of_client(client);
    conn->h3.wants_goaway = true;
    if (conn->state == QUIC_OPEN) {
        h3_shut_down(conn);
    }
}

static void conn_abort(struct client_conn *client)
{
    struct quic_conn *conn = of_client(client);
    if (conn->state == QUIC_OPEN && client_mux_abort_calls(&conn->mux)) {
        flush(conn);
    }
    if (conn->state != QUIC_CLOSED) {
        give_up(conn, SHAKE_STOPPING);
    }
}

static void shed(const struct holder *holder)
{
    struct quic_conn *conn = holder->owner;
    if (conn->state == QUIC_OPEN) {
        client_mux_shed_requests(&conn->mux);
        h3_refuse_streams(conn);
        flush(conn);
    }
    if (conn->state != QUIC_CLOSED) {
        give_up(conn, SHAKE_LIMIT);
    }
}

static void conn_list_holders(struct client_conn *client, enum overload_resource resource,
                              struct holder_list *list)
{
    /* All unvalidated addresses count as one source, or a forged one would harm its real owner. */
    static const struct addr unknown = {.sa = {.sa_family = AF_INET}};
    struct quic_conn *conn = of_client(client);
    struct holder holder = {
        .shed = shed,
        .owner = conn,
        .state = conn->h3.streams_opened == 0 ? HOLDER_SILENT : HOLDER_IDLE,
        .since_ms = conn->mux.since_ms,
    };
    if (conn->mux.streams == NULL && h3_is_busy(conn)) {
        holder.state = HOLDER_ACTIVE;
    }
    if (conn->state != QUIC_OPEN) {
        holder_list_add(list, conn->opening->is_validated ? &client->addr : &unknown, &holder);
    } else if (resource != OVERLOAD_HANDSHAKES) {
        client_mux_list_holders(&conn->mux, resource, holder, list);
    }
}

static uint64_t conn_oldest_response_ms(const struct client_conn *client)
{
    return h3_oldest_response_ms(of_client(client));
}

static void conn_end_blocked(struct client_conn *client)
{
    struct quic_conn *conn = of_client(client);
    struct worker *worker = conn->mux.worker;
    enum reason reason = count_block(worker, client_conn_block_reason(worker, client));
    if (client_mux_end_blocked(&conn->mux) && reason != REASON_NONE && conn->state == QUIC_OPEN) {
        flush(conn);
    }
    if (reason != REASON_NONE && conn->state != QUIC_CLOSED) {
        give_up(conn, reason == REASON_BANNED ? SHAKE_BANNED : SHAKE_DENIED);
    }
}

void quic_drain_all(struct worker *worker)
{
    for (struct client_conn *client = worker->clients; client != NULL; client = client->next) {
        if (client->ops == &conn_ops) {
            conn_drain(client, true);
        }
    }
}

bool quic_has_had_request(struct client_conn *client)
{
    return client->ops == &conn_ops && of_client(client)->h3.next_id != 0;
}

const struct addr *quic_relaying_node(struct client_conn *client)
{
    if (client->ops != &conn_ops) {
        return NULL;
    }
    const struct quic_conn *conn = of_client(client);
    bool is_relayed = conn->path.via.sa.sa_family != AF_UNSPEC;
    return is_relayed && conn->h3.next_id != 0 ? &conn->path.via : NULL;
}

static const struct client_conn_ops conn_ops = {conn_drain, conn_abort, conn_list_holders,
                                                conn_oldest_response_ms, conn_end_blocked};
CHECK_OPS(conn_ops);

struct quic_conn *quic_conn_new(struct worker *worker, const struct quic_datagram *in)
{
    struct quic_conn *conn = mem_new(sizeof(*conn));
    conn->client.ops = &conn_ops;
    conn->client.acceptor = in->acceptor;
    conn->path = in->datagram.path;
    set_client(conn, worker, &conn->path.peer);
    client_conn_open(worker, &conn->client);
    counter_add(&worker->datagram_hop->quic_connections, 1);
    client_mux_init(&conn->mux, &h3_mux_ops, worker, &conn->client, HTTP_3);
    conn->mux.windows.size_max = H3_STREAM_WINDOW_MAX;
    quic_memory_init(&conn->memory, &worker->quic->pages);
    conn->expiry_ns = UINT64_MAX;
    conn->http_timer =
        (struct wheel_timer){.entry.kind = WHEEL_CALLBACK, .on_timeout = on_http_timeout};
    worker_deadline(worker, &conn->http_timer.entry, worker_tls(worker)->inspect_ms);
    return conn;
}
