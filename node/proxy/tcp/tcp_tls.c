/*
 * TLS towards endpoints of TCP connections; see tcp_int.h.
 */
#include "node/proxy/tcp/tcp_int.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/log/tls_info.h"
#include "node/proxy/worker/hop_tls.h"
#include "node/proxy/worker/utls.h"
#include "node/tls/tls_hello.h"
#include "node/tls/tls_hint.h"
#include "node/tls/tls_lib.h"

#include <errno.h>

enum {
    LOG_BURST = 5, /* lines a second and worker */
};

struct tcp_tls {
    struct tls_engine *engine; /* owned */
    struct utls *utls;         /* it is a user of */
};

struct tls_target *tcp_tls_target(const struct tcp *tcp)
{
    if (UNLIKELY(tcp->client_tls != NULL) && tcp_rule_of(tcp->rule)->target != NULL) {
        return tcp_rule_of(tcp->rule)->target;
    }
    return tcp->through && tcp->client_tls == NULL
               ? NULL
               : hop_tls_target_of(tcp->worker, &backend_endpoints(tcp->backend)->policy);
}

static size_t read_size(const struct tcp *tcp)
{
    return tcp->client_tls != NULL ? TCP_TLS_NESTED_READ_BYTES : TCP_TLS_READ_BYTES;
}

/* The engine that carries the payload. NULL: this side is plaintext. */
static struct tls_engine *engine_of(const struct tcp *tcp, const struct tcp_side *side)
{
    if (side == &tcp->client) {
        return tcp->client_tls != NULL ? tcp->client_tls->engine : tcp->hop_tls;
    }
    return tcp->tls != NULL ? tcp->tls->engine : NULL;
}

/* ---- failures ---- */

static void note_failure(struct tcp *tcp, enum stat_id reason, const char *why)
{
    struct worker *worker = tcp->worker;
    uint32_t left_out = 0;
    stat_add(&worker->stats, STAT_UPSTREAM_TLS_FAILED, 1);
    stat_add(&worker->stats, reason, 1);
    counter_add(&tcp_slot(tcp)->tls_failed, 1);
    if (log_limit_pass(&worker->upstream_tls_log, LOG_BURST, &left_out)) {
        log_warn("TLS with an endpoint failed",
                 "route=%s backend=%s endpoint=%s reason=\"%s\" more=%u", tcp->rule->route->name,
                 tcp->backend->name, endpoint_text(tcp->endpoint), why, left_out);
    }
}

static void advise(const struct tcp *tcp)
{
    utls_log_allowance(tcp->backend->name, tcp->endpoint,
                       tls_hint_of_allowance(tcp->tls->engine, true));
}

static enum tcp_shaken handshake_failed(struct tcp *tcp, enum lost *ret_lost)
{
    const struct tls_engine *eng = tcp->tls->engine;
    char why[UTLS_CAUSE_MAX];
    *ret_lost = utls_describe_failure(eng, why);
    tls_resume_clear(&tcp->tls->utls->resume); /* the next one begins anew */
    note_failure(tcp, utls_reason(eng), why);
    tcp->attempt.tls_hint = (uint8_t)tls_hint_of_handshake(eng);
    advise(tcp);
    return TCP_SHAKE_FAILED;
}

void tcp_tls_late(struct tcp *tcp)
{
    if (tcp->tls != NULL) {
        note_failure(tcp, STAT_UTLS_TIMEOUT, "endpoint TLS: the handshake timed out");
    }
}

/* ---- the handshake ---- */

/* What the engine has to say; the first bytes of a connection fit into any socket. */
static bool send_handshake(struct tcp *tcp)
{
    struct buf *cipher = &tcp->worker->io.cipher;
    size_t len = cipher->len;
    ssize_t n = len != 0 ? io_send(tcp->upstream.fd, cipher->data, len) : 0;
    tcp->upstream.sent = true;
    buf_reset(cipher);
    return n == (ssize_t)len;
}

bool tcp_tls_begin(struct tcp *tcp, struct tls_target *target)
{
    struct worker *worker = tcp->worker;
    struct tls_engine *engine = NULL;
    struct err_info err = {.text = "TLS is not available"};
    struct utls *utls = utls_take(worker, tcp->endpoint, target);
    int rc = RC_UNSUPPORTED;
    if (tcp->forwarded) {
        rc = hop_tls_connect(worker, tcp->endpoint, tcp_hop_header(tcp), &engine, &err);
    } else if (worker->tls != NULL) {
        rc = tls_lib_connect(worker->tls, target, &utls->resume, &worker->io.cipher, &engine, &err);
    }
    if (rc != RC_OK) {
        utls_put(worker, utls);
        note_failure(tcp, STAT_UTLS_INTERNAL, err.text);
        return false;
    }
    tcp->tls = mem_new(sizeof(*tcp->tls));
    *tcp->tls = (struct tcp_tls){.engine = engine, .utls = utls};
    struct tls_facts client = {0};
    if (tcp->client_tls != NULL) {
        tls_engine_facts(tcp->client_tls->engine, &client);
    }
    tls_engine_offer(engine, client.alpn);
    bool started = tls_engine_start(engine) == RC_OK;
    return send_handshake(tcp) && started; /* always empties the shared buffer */
}

static void shaken(struct tcp *tcp)
{
    if (!tcp->forwarded) { /* otherwise the owner counts it */
        utls_count_handshake(tcp->worker, tcp->tls->utls, tcp->tls->engine, tcp_slot(tcp));
    }
}

/* Bytes that were read before both sides were ready are plaintext, and the sink may need them
 * encrypted. If it fails, reading from it reports that. */
static void send_held(struct tcp *tcp, struct tcp_flow *flow)
{
    struct chunk *held = flow->held;
    if (held != NULL) {
        flow->held = NULL;
        (void)tcp_tls_send(tcp, flow, held->bytes + held->start, held->end - held->start);
        chunk_put(&tcp->worker->io.chunks, held);
    }
}

enum tcp_shaken tcp_tls_shake(struct tcp *tcp, enum lost *ret_lost)
{
    struct worker *worker = tcp->worker;
    struct tls_engine *eng = tcp->tls->engine;
    struct buf *plain = &worker->io.plain;
    for (;;) {
        ssize_t n = io_recv(tcp->upstream.fd, worker->io.scratch, read_size(tcp));
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0 && errno == EAGAIN) {
            return TCP_SHAKING;
        }
        if (n <= 0) {
            return handshake_failed(tcp, ret_lost);
        }
        size_t used = 0;
        int rc = tls_engine_feed(eng, (const uint8_t *)worker->io.scratch, (size_t)n, &used, plain);
        bool went = send_handshake(tcp);
        if (!went || (rc != RC_OK && rc != RC_CLOSED)) {
            buf_reset(plain);
            return handshake_failed(tcp, ret_lost);
        }
        if (tls_engine_state(eng) != TLS_HANDSHAKE) {
            if (plain->len != 0) { /* a server may speak first; a failed client shows on reading */
                (void)tcp_tls_send(tcp, &tcp->down, plain->data, plain->len);
            }
            tcp->down.ended = rc == RC_CLOSED;
            send_held(tcp, &tcp->up);
            buf_reset(plain);
            shaken(tcp);
            return TCP_SHAKEN;
        }
    }
}

/* ---- bytes ---- */

/* Sends the cipher buffer as it is. It contains `payload` bytes of data. False: the sink failed. */
static bool send_wire(struct tcp *tcp, struct tcp_flow *flow, size_t payload)
{
    struct buf *cipher = &tcp->worker->io.cipher;
    flow->extra += cipher->len - payload;
    bool good =
        cipher->len == 0 || flow->to->shut || tcp_flow_put(tcp, flow, cipher->data, cipher->len);
    buf_reset(cipher);
    return good;
}

/* The client's TLS runs inside that with the node that forwarded it. */
static bool is_nested(const struct tcp *tcp, const struct tcp_side *side)
{
    return side == &tcp->client && tcp->client_tls != NULL && tcp->hop_tls != NULL;
}

/* The same for the output of engine_of the sink. */
static bool send_cipher(struct tcp *tcp, struct tcp_flow *flow, size_t payload)
{
    struct buf *cipher = &tcp->worker->io.cipher;
    if (UNLIKELY(is_nested(tcp, flow->to)) && cipher->len != 0 && !flow->to->shut) {
        size_t len = cipher->len;
        size_t used = 0;
        void *inner = mem_dup(cipher->data, len); /* both engines write to this buffer */
        buf_reset(cipher);
        int rc = tls_engine_write(tcp->hop_tls, inner, len, &used);
        mem_free(inner);
        if (rc != RC_OK) {
            buf_reset(cipher);
            return rc == RC_CLOSED; /* nothing follows close_notify */
        }
    }
    return send_wire(tcp, flow, payload);
}

bool tcp_tls_flush(struct tcp *tcp, struct tcp_flow *flow)
{
    return send_cipher(tcp, flow, 0);
}

bool tcp_tls_send(struct tcp *tcp, struct tcp_flow *flow, const char *bytes, size_t len)
{
    struct tls_engine *engine = engine_of(tcp, flow->to);
    if (engine == NULL) {
        return tcp_flow_put(tcp, flow, bytes, len);
    }
    size_t used = 0;
    int rc = tls_engine_write(engine, bytes, len, &used); /* the buffer has room for a whole read */
    return send_cipher(tcp, flow, used) && rc == RC_OK;
}

/* Decrypts what another node sent, from the scratch buffer back into it. */
static int unwrap(struct tcp *tcp, size_t *len)
{
    struct io_loop *io = &tcp->worker->io;
    size_t used = 0;
    int rc = tls_engine_feed(tcp->hop_tls, (const uint8_t *)io->scratch, *len, &used, &io->plain);
    bool good = send_wire(tcp, &tcp->down, 0) && (rc == RC_OK || rc == RC_CLOSED);
    *len = good ? io->plain.len : 0;
    if (*len != 0) {
        memcpy(io->scratch, io->plain.data, *len);
    }
    buf_reset(&io->plain);
    return good ? rc : RC_IO;
}

int tcp_tls_read(struct tcp *tcp, struct tcp_side *side, size_t *ret_len)
{
    bool early = tcp->state == TCP_HANDSHAKE;
    bool wrapped = early ? tcp->hop_tls != NULL : is_nested(tcp, side);
    size_t size = early ? (size_t)TLS_HELLO_WIRE_MAX : read_size(tcp);
    *ret_len = 0;
    if (wrapped && tls_engine_state(tcp->hop_tls) == TLS_ENDED) {
        return RC_CLOSED;
    }
    ssize_t n = io_recv(side->fd, tcp->worker->io.scratch, size);
    if (n < 0) {
        side->readable = errno == EINTR;
        return errno == EAGAIN || errno == EINTR ? RC_OK : RC_IO;
    }
    if ((size_t)n < size && !side->fin && !side->urgent && !side->failed) {
        side->readable = false;
    }
    if (n == 0) {
        return wrapped ? RC_IO : RC_CLOSED;
    }
    *ret_len = (size_t)n;
    return wrapped ? unwrap(tcp, ret_len) : RC_OK;
}

/* Passes on the `len` bytes in the worker's scratch buffer. */
static enum tcp_moved relay(struct tcp *tcp, struct tcp_flow *flow, size_t len)
{
    struct io_loop *io = &tcp->worker->io;
    struct tls_engine *engine = engine_of(tcp, flow->from);
    if (engine == NULL) {
        return tcp_tls_send(tcp, flow, io->scratch, len) ? TCP_MOVED : TCP_TO_RESET;
    }
    size_t used = 0;
    int rc = tls_engine_feed(engine, (const uint8_t *)io->scratch, len, &used, &io->plain);
    bool replied = send_cipher(tcp, flow == &tcp->up ? &tcp->down : &tcp->up, 0); /* key updates */
    bool sent = io->plain.len == 0 || tcp_tls_send(tcp, flow, io->plain.data, io->plain.len);
    buf_reset(&io->plain);
    flow->ended = rc == RC_CLOSED;
    if (!sent) {
        return TCP_TO_RESET;
    }
    return flow->ended || (rc == RC_OK && replied) ? TCP_MOVED : TCP_FROM_RESET;
}

bool tcp_tls_copy(struct tcp *tcp, struct tcp_flow *flow, enum tcp_moved *ret_moved)
{
    struct tcp_side *from = flow->from;
    struct tls_engine *engine = engine_of(tcp, from);
    *ret_moved = TCP_MOVED;
    flow->ended = flow->ended || (engine != NULL && tls_engine_state(engine) == TLS_ENDED);
    if (flow->ended) { /* the FIN that follows close_notify is no truncation */
        from->readable = false;
        return false;
    }
    bool was_renegotiating = tcp->tls != NULL && tls_engine_is_renegotiating(tcp->tls->engine);
    if (was_renegotiating && flow == &tcp->up && !from->failed) {
        return false;
    }
    size_t len = 0;
    int rc = tcp_tls_read(tcp, from, &len);
    if (len != 0) {
        *ret_moved = relay(tcp, flow, len);
    }
    if (was_renegotiating && tcp->client.watched) { /* reports the input that has waited */
        poller_change(&tcp->worker->io.poller, tcp->client.fd, &tcp->client.item,
                      tcp->client.waits_for_room);
    }
    if (rc != RC_OK && *ret_moved == TCP_MOVED && !flow->ended) {
        bool tolerated = rc == RC_CLOSED && from == &tcp->client && tcp->client_tls != NULL;
        tcp->truncated = tcp->truncated || tolerated;
        /* TLS without close_notify may have been truncated. */
        flow->ended = rc == RC_CLOSED && (engine == NULL || tolerated ||
                                          (!from->failed && tls_engine_accepts_eof(engine)));
        *ret_moved = flow->ended ? TCP_MOVED : TCP_FROM_RESET;
    }
    if (*ret_moved == TCP_FROM_RESET && flow == &tcp->down && engine != NULL) {
        advise(tcp);
    }
    return *ret_moved == TCP_MOVED && !flow->ended && flow->held == NULL;
}

/* If the sink fails, reading from it reports that. */
void tcp_tls_end(struct tcp *tcp, struct tcp_flow *flow)
{
    struct tls_engine *engine = engine_of(tcp, flow->to);
    if (engine != NULL && !(tcp->truncated && flow == &tcp->up)) {
        tls_engine_end(engine);
        (void)send_cipher(tcp, flow, 0);
    }
    if (is_nested(tcp, flow->to)) {
        tls_engine_end(tcp->hop_tls);
        (void)send_wire(tcp, flow, 0);
    }
}

bool tcp_tls_awaits_hop(struct tcp *tcp)
{
    if (tcp->reset || !is_nested(tcp, &tcp->client)) {
        return false;
    }
    size_t len = 0;
    int rc = RC_OK;
    tcp->client.readable = true;
    while (rc == RC_OK && len == 0 && tcp->client.readable) {
        rc = tcp_tls_read(tcp, &tcp->client, &len);
    }
    return rc == RC_OK && len == 0;
}

void tcp_tls_close(struct tcp *tcp)
{
    /* Without close_notify, the other node would turn a refusal or a timeout into a reset. */
    if (!tcp->reset) {
        tcp_tls_end(tcp, tcp->forwarded ? &tcp->up : &tcp->down);
    }
    if (tcp->client_tls != NULL) {
        tls_engine_free(tcp->client_tls->engine);
        MEM_FREE(tcp->client_tls);
    }
    tls_engine_free(tcp->hop_tls);
    tcp->hop_tls = NULL;
    tcp_tls_drop(tcp);
}

void tcp_tls_drop(struct tcp *tcp)
{
    struct tcp_tls *tls = tcp->tls;
    if (tls != NULL) {
        tcp->tls = NULL;
        tls_engine_free(tls->engine);
        utls_put(tcp->worker, tls->utls);
        mem_free(tls);
    }
}
