/*
 * Writes a connection's packets, paces them, and sends them in batches for GSO.
 *
 * ngtcp2 sets the time between bursts, and this file their size. The loop's timers count
 * milliseconds, so a burst lasts longer than that.
 */
#include "node/proxy/quic/conn.h"

enum {
    BATCH_DATAGRAMS_MAX = 45,
    BLACK_HOLE_MS = 1000,
    BURST_US = 1000,       /* of a congestion window per round trip, which is twice BBR's rate */
    BURST_MIN = 12000,     /* bytes; so much also leaves without pacing, in any number of parts */
    BURST_MAX = 512 << 10, /* also the share of one connection in a turn of the loop */
};

/* Datagrams for one path. All but the last have the same length. */
struct batch {
    struct quic_conn *conn;
    struct addr peer;
    uint8_t *start;
    size_t len;
    size_t segment;
};

static void send_batch(struct batch *batch)
{
    const struct quic_conn *conn = batch->conn;
    if (batch->len != 0) {
        bool is_other = addr_compare(&batch->peer, &conn->other_path.peer) == 0;
        struct datagram_path path = is_other ? conn->other_path : conn->path;
        path.peer = batch->peer;
        quic_send(conn->mux.worker, &path, batch->start, batch->len, batch->segment);
        batch->start += batch->len;
        batch->len = 0;
    }
}

/* The datagram lies directly behind the batch. A probe of the path's MTU travels alone. */
static void add_datagram(struct batch *batch, const ngtcp2_addr *remote, size_t len, bool is_probe)
{
    uint8_t *out = batch->conn->mux.worker->quic->out;
    if (batch->len != 0 &&
        (len > batch->segment || memcmp(remote->addr, &batch->peer.sa, remote->addrlen) != 0)) {
        send_batch(batch);
    }
    if (batch->len == 0) {
        addr_from_sockaddr(remote->addr, &batch->peer);
        batch->segment = len;
    }
    batch->len += len;
    bool is_full = batch->start + batch->len + batch->segment > out + QUIC_BATCH_BYTES ||
                   batch->len >= BATCH_DATAGRAMS_MAX * batch->segment;
    if (len < batch->segment || is_probe || is_full) {
        send_batch(batch);
        batch->start = out;
    }
}

static size_t datagram_max(const struct quic_conn *conn)
{
    return conn->has_black_hole                       ? NGTCP2_MAX_UDP_PAYLOAD_SIZE
           : conn->path.via.sa.sa_family != AF_UNSPEC ? QUIC_RELAYED_DATAGRAM_MAX
                                                      : QUIC_JUMBO_MAX;
}

/* ngtcp2 never lowers the MTU that it has found, although a route can change (RFC 8899 4.3). */
static void detect_black_hole(struct quic_conn *conn)
{
    uint64_t silent_ms = worker_now(conn->mux.worker) - conn->mux.moved_ms;
    if (conn->h3.unacknowledged != 0 && silent_ms >= BLACK_HOLE_MS &&
        silent_ms >= 3 * (uint64_t)conn->probe_timeout_ms) {
        conn->has_black_hole = true;
    }
}

static void measure_path(struct quic_conn *conn)
{
    ngtcp2_conn_info info;
    ngtcp2_conn_get_conn_info(conn->lib, &info);
    uint64_t trip_us = MAX(info.smoothed_rtt / NGTCP2_MICROSECONDS, (uint64_t)1);
    uint64_t burst = MIN(info.cwnd, (uint64_t)UINT32_MAX) * BURST_US / trip_us;
    conn->burst_bytes = (uint32_t)MIN(MAX(burst, (uint64_t)BURST_MIN), (uint64_t)BURST_MAX);
    conn->probe_timeout_ms =
        (uint32_t)MIN(ngtcp2_conn_get_pto(conn->lib) / NGTCP2_MILLISECONDS, (uint64_t)UINT32_MAX);
    conn->round_trip_us =
        info.min_rtt <= UINT32_MAX ? (uint32_t)(info.min_rtt / NGTCP2_MICROSECONDS) : 0;
}

/* Fills one datagram from the streams in order. Returns its length, 0 or an error. */
static ngtcp2_ssize write_datagram(struct quic_conn *conn, ngtcp2_path *path, uint8_t *out,
                                   uint64_t now_ns)
{
    size_t size = datagram_max(conn);
    bool may_add = conn->state == QUIC_OPEN;
    for (;;) {
        struct h3_offer offer = {.stream_id = -1};
        ngtcp2_ssize taken = -1;
        if (may_add) {
            h3_offer(conn, &offer);
        }
        ngtcp2_ssize len =
            ngtcp2_conn_writev_stream(conn->lib, path, NULL, out, size, &taken, offer.flags,
                                      offer.stream_id, offer.data, offer.data_count, now_ns);
        if (taken >= 0) {
            h3_taken(conn, &offer, (size_t)taken);
        }
        if (len == NGTCP2_ERR_STREAM_DATA_BLOCKED || len == NGTCP2_ERR_STREAM_SHUT_WR ||
            len == NGTCP2_ERR_STREAM_NOT_FOUND) {
            h3_declined(conn, &offer, len == NGTCP2_ERR_STREAM_DATA_BLOCKED);
        } else if (len != NGTCP2_ERR_WRITE_MORE) {
            return len;
        }
    }
}

/* Each acknowledgement makes room for a few packets. Several together make a batch worth its system
 * call, and while most of the window is in flight they are sure to come. */
bool quic_send_can_wait(struct quic_conn *conn)
{
    if (conn->h3.ready == NULL || conn->h3.ready->unsent <= MUX_LOW_BYTES) {
        return false;
    }
    ngtcp2_conn_info info;
    ngtcp2_conn_get_conn_info(conn->lib, &info);
    uint64_t room = info.cwnd - MIN(info.cwnd, info.bytes_in_flight);
    return info.cwnd / 2 >= QUIC_BATCH_BYTES && room != 0 && room < conn->h3.ready->unsent &&
           room < MIN(info.cwnd / 4, (uint64_t)QUIC_BATCH_BYTES);
}

int quic_send_packets(struct quic_conn *conn)
{
    struct worker *worker = conn->mux.worker;
    struct batch batch = {.conn = conn, .start = worker->quic->out};
    uint64_t now_ns = worker_turn_ns(worker);
    size_t path_max = ngtcp2_conn_get_path_max_tx_udp_payload_size(conn->lib);
    ngtcp2_path_storage path;
    ngtcp2_path_storage_zero(&path);
    measure_path(conn);
    detect_black_hole(conn);
    ngtcp2_ssize len;
    do {
        len = write_datagram(conn, &path.path, batch.start + batch.len, now_ns);
        if (len > 0) {
            conn->unpaced += (uint32_t)len;
            add_datagram(&batch, &path.path.remote, (size_t)len, (size_t)len > path_max);
        }
    } while (len > 0 && conn->unpaced < conn->burst_bytes);
    send_batch(&batch);
    if (len >= 0 && conn->unpaced >= BURST_MIN) { /* this also sets the timer that resumes */
        conn->unpaced = 0;
        ngtcp2_conn_update_pkt_tx_time(conn->lib, now_ns);
    }
    return len < 0 ? (int)len : 0;
}

int quic_send_close(struct quic_conn *conn, UNUSED void *unused)
{
    struct worker *worker = conn->mux.worker;
    struct batch batch = {.conn = conn, .peer = conn->path.peer, .start = worker->quic->out};
    ngtcp2_ccerr error;
    ngtcp2_ccerr_default(&error);
    if (conn->error.kind == QUIC_ERROR_TRANSPORT) {
        ngtcp2_ccerr_set_transport_error(&error, conn->error.code, NULL, 0);
    } else if (conn->state == QUIC_OPEN) {
        ngtcp2_ccerr_set_application_error(&error, conn->error.code, NULL, 0);
    } else {
        ngtcp2_ccerr_set_transport_error(&error, NGTCP2_CONNECTION_REFUSED, NULL, 0);
    }
    ngtcp2_ssize len = ngtcp2_conn_write_connection_close(conn->lib, NULL, NULL, batch.start,
                                                          NGTCP2_MAX_UDP_PAYLOAD_SIZE, &error,
                                                          worker_turn_ns(worker));
    batch.len = batch.segment = len > 0 ? (size_t)len : 0;
    send_batch(&batch);
    return 0;
}
