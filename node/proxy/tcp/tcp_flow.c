/*
 * One direction of a TCP connection: from one socket to the other; see tcp.h.
 *
 * With edge-triggered events a short read says that the source has nothing more until the next
 * event, and one that follows an announced end says that the end comes next: both save the read
 * that would say so. Neither holds beside urgent data, where reads stop at the mark, or when an
 * error waits.
 */
#include "node/proxy/tcp/tcp.h"

#include "node/net/proxy_header.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/tcp/tcp_int.h"
#include "node/proxy/worker/hop_keys.h"

#include <errno.h>

enum {
    COPIES_PER_EVENT = 4,     /* of up to 64 KiB */
    LARGE_BYTES = 16384,      /* a piece from this size on is part of a bulk transfer */
    ONE_SEGMENT_BYTES = 1200, /* leaves at once as the first one, also without TCP_NODELAY */
    STREAK_MAX = INT32_MAX / 2,
    HELD_BYTES_MAX = 66400, /* of a read that was encrypted, and answers to key updates */
    EARLY_BYTES = 8192,     /* taken of what a client sent before its endpoint was connected to */
};

/*
 * Send; how much was taken, 0: nothing now, -1: it failed. When these bytes are the last ones, the
 * end that follows in this event leaves with them, in one packet.
 */
static ssize_t flow_send(struct tcp_flow *flow, const char *bytes, size_t len)
{
    struct tcp_side *to = flow->to;
    if (!to->nodelay && (to->sent || len > ONE_SEGMENT_BYTES)) {
        to->nodelay = true;
        io_set_nodelay(to->fd);
    }
    to->sent = true;
    ssize_t n;
    do {
        n = flow->ended ? io_send_last(to->fd, bytes, len) : io_send(to->fd, bytes, len);
    } while (n < 0 && errno == EINTR);
    if (n < 0) {
        return errno == EAGAIN ? 0 : -1;
    }
    uint64_t extra = MIN((uint64_t)n, flow->extra);
    flow->extra -= extra;
    flow->extra_sent += extra;
    flow->bytes += (uint64_t)n - extra;
    return n;
}

/* Have room in the sink told from now on; once per socket. */
static void flow_block(struct tcp *tcp, struct tcp_flow *flow)
{
    flow->full = true;
    if (!flow->to->waits_for_room) {
        flow->to->waits_for_room = true;
        if (flow->to->watched) { /* else it is asked for when watching begins */
            poller_change(&tcp->worker->io.poller, flow->to->fd, &flow->to->item, true);
        }
    }
}

/* Send what is held. False: not all of it went. */
static bool flow_flush(struct tcp *tcp, struct tcp_flow *flow, enum tcp_moved *ret_moved)
{
    struct chunk *held = flow->held;
    ssize_t n = flow_send(flow, held->bytes + held->start, held->end - held->start);
    if (n < 0) {
        *ret_moved = TCP_TO_RESET;
        return false;
    }
    held->start += (uint32_t)n;
    if (held->start != held->end) {
        flow_block(tcp, flow);
        *ret_moved = TCP_MOVED;
        return false;
    }
    chunk_put(&tcp->worker->io.chunks, held);
    flow->held = NULL;
    return true;
}

bool tcp_flow_flush(struct tcp *tcp, struct tcp_flow *flow)
{
    enum tcp_moved moved = TCP_MOVED;
    return flow->held == NULL || flow_flush(tcp, flow, &moved) || moved == TCP_MOVED;
}

uint64_t tcp_flow_undelivered(struct tcp *tcp, struct tcp_flow *flow)
{
    uint64_t queued = flow->held != NULL ? flow->held->end - flow->held->start : 0;
    queued += flow->pipe != NULL ? flow->pipe->held : 0;
    const struct delivery delivery =
        delivery_measure(flow->to->fd, flow->bytes + flow->extra_sent, queued, &flow->delivery_mark,
                         worker_now(tcp->worker));
    tcp->active_ms = MAX(tcp->active_ms, delivery.progress_ms);
    return delivery.undelivered;
}

/* Appends to what is held. */
static void flow_keep(struct tcp *tcp, struct tcp_flow *flow, const char *bytes, size_t len)
{
    struct chunk *before = flow->held;
    uint32_t waiting = before != NULL ? before->end - before->start : 0;
    struct chunk *held = chunk_take(&tcp->worker->io.chunks, waiting + len);
    if (before != NULL) {
        memcpy(held->bytes, before->bytes + before->start, waiting);
        chunk_put(&tcp->worker->io.chunks, before);
    }
    memcpy(held->bytes + waiting, bytes, len);
    held->end = waiting + (uint32_t)len;
    flow->held = held;
}

/* The rest waits for room in the sink. */
static void flow_hold(struct tcp *tcp, struct tcp_flow *flow, const char *bytes, size_t len)
{
    flow_keep(tcp, flow, bytes, len);
    flow_block(tcp, flow);
}

bool tcp_flow_put(struct tcp *tcp, struct tcp_flow *flow, const char *bytes, size_t len)
{
    struct chunk *before = flow->held;
    uint32_t waiting = before != NULL ? before->end - before->start : 0;
    if (waiting + len > HELD_BYTES_MAX) {
        return false; /* the peer floods the TLS engine with messages that it must reply to */
    }
    if (before != NULL) {
        flow_keep(tcp, flow, bytes, len);
        return true;
    }
    ssize_t sent = flow_send(flow, bytes, len);
    if (sent >= 0 && (size_t)sent < len) {
        flow_hold(tcp, flow, bytes + sent, len - (size_t)sent);
    }
    return sent >= 0;
}

/* What the last piece says about how much flows. */
static void flow_count(struct tcp_flow *flow, size_t len)
{
    flow->streak = len < LARGE_BYTES ? 0 : MIN(flow->streak + (uint32_t)len, (uint32_t)STREAK_MAX);
}

/* One read and one send. True: go on. */
static bool flow_copy(struct tcp *tcp, struct tcp_flow *flow, enum tcp_moved *ret_moved)
{
    struct tcp_side *from = flow->from;
    char *scratch = tcp->worker->io.scratch;
    if (UNLIKELY(tcp_has_tls(tcp))) {
        return tcp_tls_copy(tcp, flow, ret_moved);
    }
    ssize_t n = io_recv(from->fd, scratch, WORKER_SCRATCH_BYTES);
    if (UNLIKELY(n <= 0)) {
        if (n < 0 && errno == EINTR) {
            return true;
        }
        from->readable = false;
        flow->ended = n == 0;
        *ret_moved = n == 0 || errno == EAGAIN ? TCP_MOVED : TCP_FROM_RESET;
        return false;
    }
    if (n < WORKER_SCRATCH_BYTES && !from->urgent && !from->failed) {
        from->readable = false;
        flow->ended = from->fin;
    }
    flow_count(flow, (size_t)n);
    ssize_t sent = flow_send(flow, scratch, (size_t)n);
    if (UNLIKELY(sent < n)) {
        if (sent < 0) {
            *ret_moved = TCP_TO_RESET;
            return false;
        }
        flow_hold(tcp, flow, scratch + sent, (size_t)(n - sent));
        *ret_moved = TCP_MOVED;
        return false;
    }
    return true;
}

static void flow_end_splice(struct tcp *tcp, struct tcp_flow *flow)
{
    splice_pipe_put(&tcp->worker->pipes, flow->pipe);
    flow->pipe = NULL;
}

static enum tcp_moved flow_splice(struct tcp *tcp, struct tcp_flow *flow)
{
    bool is_paced =
        flow == &tcp->down && tcp->unsent.bytes != 0 && tcp->unsent.bytes < SPLICE_PIPE_BYTES;
    uint64_t left = is_paced ? tcp->unsent.bytes : UINT64_MAX;
    size_t moved = 0;
    enum splice_result result =
        splice_move(flow->pipe, flow->from->fd, flow->to->fd, &left, &moved);
    flow->bytes += moved;
    flow->to->sent = true;
    poller_moved(&tcp->worker->io.poller, moved);
    switch (result) {
    case SPLICE_MOVED:
    case SPLICE_DONE:
        return TCP_MOVED_MORE;
    case SPLICE_FULL:
        flow_block(tcp, flow);
        return TCP_MOVED;
    case SPLICE_DRY:
        flow->from->readable = false;
        flow_count(flow, moved);
        flow_end_splice(tcp, flow);
        return TCP_MOVED;
    case SPLICE_EOF:
        flow->from->readable = false;
        flow->ended = true;
        flow_end_splice(tcp, flow);
        return TCP_MOVED;
    case SPLICE_IN_ERROR:
        flow->from->readable = false;
        return TCP_FROM_RESET;
    case SPLICE_OUT_ERROR:
        return TCP_TO_RESET;
    }
    UNREACHABLE("splice result");
}

/* Through the kernel from now on, when there is a pipe for it. */
static bool flow_begin_splice(struct tcp *tcp, struct tcp_flow *flow)
{
    flow->pipe = splice_pipe_take(&tcp->worker->pipes);
    flow->streak = flow->pipe != NULL ? flow->streak : 0; /* look again after as much */
    if (flow->pipe != NULL && !flow->to->nodelay) {
        flow->to->nodelay = true;
        io_set_nodelay(flow->to->fd);
    }
    return flow->pipe != NULL;
}

static enum tcp_moved flow_move(struct tcp *tcp, struct tcp_flow *flow)
{
    enum tcp_moved moved = TCP_MOVED;
    if (flow->held != NULL && !flow_flush(tcp, flow, &moved)) {
        return moved;
    }
    for (int i = 0; flow->from->readable || flow->pipe != NULL; i++) {
        if (flow->pipe != NULL ||
            (flow->streak > SPLICE_WORTH_BYTES && flow_begin_splice(tcp, flow))) {
            return flow_splice(tcp, flow);
        }
        if (i == COPIES_PER_EVENT) {
            return TCP_MOVED_MORE;
        }
        if (!flow_copy(tcp, flow, &moved)) {
            return moved;
        }
    }
    return TCP_MOVED;
}

enum tcp_moved tcp_flow_move(struct tcp *tcp, struct tcp_flow *flow)
{
    if (flow->done || flow->full) {
        return TCP_MOVED;
    }
    if (UNLIKELY(tcp->forwarded) && flow == &tcp->down) {
        /* The owner applies the client's timeout, and sees only the progress of this node. */
        unsent_limit_update(&tcp->unsent, tcp->client.fd, flow->bytes, SPLICE_PIPE_BYTES,
                            worker_now(tcp->worker));
    }
    enum tcp_moved moved = flow_move(tcp, flow);
    if (flow->ended && UNLIKELY(tcp_has_tls(tcp)) && flow->held == NULL) {
        tcp_tls_end(tcp, flow);
    }
    flow->done = flow->ended && flow->held == NULL && flow->pipe == NULL;
    return moved;
}

void tcp_flow_drop(struct tcp *tcp, struct tcp_flow *flow)
{
    if (flow->held != NULL) {
        chunk_put(&tcp->worker->io.chunks, flow->held);
        flow->held = NULL;
    }
    if (flow->pipe != NULL) {
        flow_end_splice(tcp, flow);
    }
}

size_t tcp_take_early(struct tcp *tcp)
{
    struct tcp_side *client = &tcp->client;
    if (!client->readable || tcp->up.held != NULL) {
        return 0;
    }
    ssize_t n = io_recv(client->fd, tcp->worker->io.scratch, EARLY_BYTES);
    /* An end or an error is met again once the endpoint is there; so is what was announced while
     * the client was watched already. Of one that is not, all is told when watching begins. */
    client->readable = n == 0 || n == EARLY_BYTES || (n < 0 && errno != EAGAIN) || client->fin ||
                       client->urgent || client->failed;
    return n > 0 ? (size_t)n : 0;
}

int tcp_send_early(struct tcp *tcp, size_t len)
{
    const char *bytes = tcp->worker->io.scratch;
    ssize_t n = io_send(tcp->upstream.fd, bytes, len);
    int error = n < 0 ? errno : 0;
    size_t sent = n > 0 ? (size_t)n : 0;
    tcp->up.bytes += sent;
    tcp->upstream.sent = sent != 0;
    if (sent < len) {
        flow_keep(tcp, &tcp->up, bytes + sent, len - sent);
    }
    return error == EINTR ? EAGAIN : error;
}

int tcp_send_kept(struct tcp *tcp)
{
    struct chunk *held = tcp->up.held;
    ssize_t n = io_send(tcp->upstream.fd, held->bytes + held->start, held->end - held->start);
    if (n < 0) {
        return errno == EINTR ? EAGAIN : errno;
    }
    tcp->up.bytes += (size_t)n;
    tcp->upstream.sent = n != 0;
    held->start += (uint32_t)n;
    if (held->start == held->end) {
        chunk_put(&tcp->worker->io.chunks, held);
        tcp->up.held = NULL;
    }
    return 0;
}

void tcp_flow_keep(struct tcp *tcp, const char *bytes, size_t len)
{
    flow_keep(tcp, &tcp->up, bytes, len);
}

void tcp_keep_early(struct tcp *tcp, size_t len)
{
    if (len != 0) {
        flow_keep(tcp, &tcp->up, tcp->worker->io.scratch, len);
    }
}

bool tcp_send_header(struct tcp *tcp, const struct proxy_backend *policy)
{
    char header[PROXY_HEADER_TOLD_MAX];
    if (tcp->local.sa.sa_family == AF_UNSPEC) {
        (void)io_local_addr(tcp->client.fd, &tcp->local); /* else it stays unknown */
    }
    if (policy->proxy_protocol == PROXY_PROTOCOL_HOP) {
        uint8_t hop[HOP_HEADER_MAX];
        struct hop_header fields = tcp_hop_header(tcp);
        size_t hop_len = hop_introduce(tcp->worker, tcp->endpoint, &fields, hop);
        tcp->upstream.sent = true;
        return io_send(tcp->upstream.fd, hop, hop_len) == (ssize_t)hop_len;
    }
    bool named = (policy->proxy_tlvs & PROXY_TLV_AUTHORITY) != 0;
    struct tls_facts facts;
    struct tls_peer peer;
    struct proxy_header_told told =
        tls_client_tlvs(tcp->client_tls, policy->proxy_tlvs, &facts, &peer);
    told.authority = named ? tcp->server_name : NULL;
    size_t len = policy->proxy_protocol == PROXY_PROTOCOL_V1
                     ? proxy_header_v1(header, &tcp->peer, &tcp->local)
                     : proxy_header_v2_told(header, &tcp->peer, &tcp->local, &told);
    tcp->upstream.sent = true;
    /* The first bytes of a connection fit into any socket. */
    return io_send(tcp->upstream.fd, header, len) == (ssize_t)len;
}
