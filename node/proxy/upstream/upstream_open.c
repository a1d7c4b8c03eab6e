/*
 * Connections to endpoints: a pooled one, a new one, or one that won a race.
 */
#include "node/base/log.h"
#include "node/net/proxy_header.h"
#include "node/net/socket_endpoint.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/io/sock_tls.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/tls_info.h"
#include "node/proxy/upstream/mux.h"
#include "node/proxy/upstream/race.h"
#include "node/proxy/upstream/upstream_int.h"
#include "node/proxy/worker/hop_keys.h"
#include "node/proxy/worker/hop_tls.h"
#include "node/proxy/worker/utls.h"

#include <errno.h>

/*
 * TLS towards endpoints: who wants it, its beginning, and what became of it.
 *
 * Bytes are encrypted by the socket; here is what differs for who uses the connection. A handshake
 * that fails counts like a connect that fails, since nothing of a request was understood by anybody
 * who could act on it, and its cause goes to the log, the counters and the access log.
 */

enum {
    LOG_BURST = 5, /* lines a second and worker */
};

struct tls_target *upstream_target(const struct exchange *exchange)
{
    struct tls_target *target = exchange->rule->target;
    return target != NULL && rule_has_target(exchange->rule, exchange->backend)
               ? target
               : hop_tls_target_of(exchange->worker, &backend_endpoints(exchange->backend)->policy);
}

bool upstream_wants_tls(const struct exchange *exchange)
{
    worker_online(exchange->worker);
    return upstream_target(exchange) != NULL;
}

static void count_failure(struct worker *worker, enum stat_id reason)
{
    stat_add(&worker->stats, STAT_UPSTREAM_TLS_FAILED, 1);
    stat_add(&worker->stats, reason, 1);
}

/* Have it speak TLS: all that is written from here on is encrypted, and leaves when the handshake
 * is done. False: no memory. */
static bool upstream_secure(struct upstream *up, struct tls_target *target, bool http2)
{
    struct worker *worker = up->sock.worker;
    struct tls_engine *engine = NULL;
    struct err_info err = {.text = "TLS is not available"};
    uint32_t left_out = 0;
    up->tls = utls_take(worker, up->endpoint, target);
    if (target == worker->hop_target) {
        if (hop_tls_connect(worker, up->endpoint, (struct hop_header){.kind = HOP_HTTP}, &engine,
                            &err) == RC_OK) {
            sock_start_tls(&up->sock, engine, TLS_CLIENT);
            return true;
        }
    } else if (worker->tls != NULL && tls_lib_connect(worker->tls, target, &up->tls->resume,
                                                      &worker->io.cipher, &engine, &err) == RC_OK) {
        if (http2) {
            tls_engine_offer_h2(engine);
        }
        sock_start_tls(&up->sock, engine, TLS_CLIENT);
        return true;
    }
    count_failure(worker, STAT_UTLS_INTERNAL);
    if (log_limit_pass(&worker->upstream_tls_log, LOG_BURST, &left_out)) {
        log_error("no TLS connection to an endpoint can be made",
                  "endpoint=%s reason=\"%s\" more=%u", endpoint_text(up->endpoint), err.text,
                  left_out);
    }
    return false;
}

void upstream_secured(struct upstream *up, struct exchange *exchange)
{
    struct worker *worker = up->sock.worker;
    if (up->tls->target == worker->hop_target) {
        return; /* the owner counts it */
    }
    struct backend_slot *slot =
        exchange != NULL ? backend_slot(exchange->backend, worker->io.idx) : NULL;
    utls_count_handshake(worker, up->tls, up->sock.tls->engine, slot);
}

void upstream_tls_failed(struct upstream *up, struct exchange *exchange, enum stat_id reason,
                         enum tls_hint hint, const char *why)
{
    struct worker *worker = up->sock.worker;
    uint32_t left_out = 0;
    tls_resume_clear(&up->tls->resume); /* the next one begins anew */
    count_failure(worker, reason);
    if (exchange == NULL) {
        return;
    }
    exchange_note_tls_failure(exchange, why);
    exchange_note_tls_hint(exchange, hint, why);
    if (log_limit_pass(&worker->upstream_tls_log, LOG_BURST, &left_out)) {
        log_warn("TLS with an endpoint failed",
                 "route=%s backend=%s endpoint=%s reason=\"%s\" more=%u",
                 exchange->rule->route->name, exchange->backend->name, endpoint_text(up->endpoint),
                 why, left_out);
    }
}

void upstream_advise(const struct upstream *up, struct exchange *exchange)
{
    if (up->sock.tls != NULL && exchange != NULL) {
        bool awaits_close = up->head_done && up->body.framing == H1_BODY_UNTIL_CLOSE;
        enum tls_hint hint = tls_hint_of_allowance(up->sock.tls->engine, awaits_close);
        exchange_note_tls_hint(exchange, hint, NULL);
        utls_log_allowance(exchange->backend->name, up->endpoint, hint);
    }
}

void upstream_note_late(struct upstream *up, struct exchange *exchange)
{
    if (up->tls != NULL && up->sock.sent != 0) { /* else it is the connect that is late */
        upstream_tls_failed(up, exchange, STAT_UTLS_TIMEOUT, TLS_HINT_NO_HANDSHAKE,
                            "endpoint TLS: the handshake timed out");
    } else if (exchange != NULL && endpoint_is_socket(up->endpoint) && up->sock.sent == 0) {
        const char *cause = socket_endpoint_error_text(EAGAIN);
        access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    }
}

enum lost upstream_lost_by(struct upstream *up, struct exchange *exchange)
{
    const struct sock *sock = &up->sock;
    if (up->tls == NULL || (sock->connecting && sock->sent == 0)) {
        return sock->connecting ? LOST_CONNECT : LOST_CLOSED;
    }
    const struct tls_engine *eng = sock->tls->engine;
    bool failed = tls_engine_state(eng) == TLS_FAILED;
    /* An endpoint of TLS 1.3 refuses our certificate when we think that all is done. */
    bool refused = failed && tls_engine_peer_alert(eng) >= 0 && up->requests <= 1 && !up->any_byte;
    if (!sock->connecting && !refused) {
        return LOST_CLOSED;
    }
    char why[UTLS_CAUSE_MAX];
    enum lost lost = utls_describe_failure(eng, why);
    upstream_tls_failed(up, exchange, utls_reason(eng), tls_hint_of_handshake(eng), why);
    return lost;
}

/* ---- connections ---- */

/* To another node: once for all requests of the connection, which may be of many clients. */
static void introduce_hop(struct upstream *up)
{
    uint8_t header[HOP_HEADER_MAX];
    struct hop_header what = {.kind = HOP_HTTP};
    size_t len = hop_introduce(up->sock.worker, up->endpoint, &what, header);
    sock_write(&up->sock, (const char *)header, len);
}

/* The PROXY header, before the request; both leave in one piece. */
static void introduce(struct upstream *up, const struct exchange *exchange,
                      const struct proxy_backend *policy)
{
    char header[PROXY_HEADER_TOLD_MAX];
    struct addr local;
    struct tls_facts facts;
    struct tls_peer peer;
    size_t len;
    const struct client_side *client = exchange->client;
    const struct addr *source = client_address_for_backend(exchange, exchange->backend);
    client->ops->local(client, &local);
    if (policy->proxy_protocol == PROXY_PROTOCOL_V1) {
        len = proxy_header_v1(header, source, &local);
    } else if (policy->proxy_tlvs == 0) {
        len = proxy_header_v2(header, source, &local);
    } else {
        struct proxy_header_told told =
            tls_client_tlvs(client->ops->tls(client), policy->proxy_tlvs, &facts, &peer);
        len = proxy_header_v2_told(header, source, &local, &told);
    }
    up->introduced = true;
    sock_write(&up->sock, header, len);
}

static struct upstream *adopt(struct worker *worker, struct endpoint *endpoint, int fd)
{
    struct upstream *up = pool_take(&worker->upstream_pool);
    memset(up, 0, sizeof(*up));
    sock_init(&up->sock, worker, &upstream_sock_ops, fd);
    upstream_begin(up, endpoint);
    return up;
}

struct upstream_side *upstream_adopt(struct exchange *exchange, struct endpoint *endpoint, int fd)
{
    struct upstream *up = adopt(exchange->worker, endpoint, fd);
    struct tls_target *target = upstream_target(exchange);
    if (target != NULL && !upstream_secure(up, target, exchange->http2)) {
        upstream_close(up);
        return NULL;
    }
    return &up->side;
}

void upstream_spare(struct worker *worker, struct endpoint *endpoint, int fd)
{
    struct upstream *up = adopt(worker, endpoint, fd);
    if (worker->stopping || endpoint_is_gone(endpoint)) {
        upstream_close(up);
        return;
    }
    up->side.reused = true; /* when it is used, it may have been closed meanwhile */
    up->state = UPSTREAM_IDLE;
    upool_put(up);
}

static int connect_socket(struct upstream *up, struct worker *worker,
                          const struct endpoint *endpoint)
{
    const struct endpoint_addr addr = endpoint_addr_of(endpoint);
    return sock_connect_unix(&up->sock, worker, &upstream_sock_ops, &addr);
}

/* The PROXY header goes in clear, before the handshake. */
struct upstream *upstream_open(struct exchange *exchange, struct endpoint *endpoint, int *ret_error)
{
    struct tls_target *target = upstream_target(exchange);
    struct worker *worker = exchange->worker;
    struct upstream *up = pool_take(&worker->upstream_pool);
    memset(up, 0, sizeof(*up));
    int error = UNLIKELY(endpoint_is_socket(endpoint))
                    ? connect_socket(up, worker, endpoint)
                    : sock_connect(&up->sock, worker, &upstream_sock_ops, &endpoint->addr);
    if (error != 0) {
        pool_put(&worker->upstream_pool, up);
        *ret_error = error;
        return NULL;
    }
    upstream_begin(up, endpoint);
    const struct proxy_backend *policy = &backend_endpoints(exchange->backend)->policy;
    if (UNLIKELY(policy->proxy_protocol == PROXY_PROTOCOL_HOP)) {
        if (target == NULL) { /* otherwise the header leaves with the handshake */
            introduce_hop(up);
        }
    } else if (UNLIKELY(policy->proxy_protocol != PROXY_PROTOCOL_OFF)) {
        introduce(up, exchange, policy);
    }
    if (target != NULL && !upstream_secure(up, target, exchange->http2)) {
        upstream_close(up);
        *ret_error = ENOMEM;
        return NULL;
    }
    return up;
}

static struct upstream_side *acquire(struct exchange *exchange, struct endpoint *endpoint,
                                     int *ret_error)
{
    struct worker *worker = exchange->worker;
    struct upstream *up = NULL;
    const struct proxy_backend *policy = &backend_endpoints(exchange->backend)->policy;
    struct tls_target *target = exchange->rule->target != NULL ? upstream_target(exchange)
                                                               : hop_tls_target_of(worker, policy);
    enum proxy_protocol_version version = policy->proxy_protocol;
    bool introduced = version == PROXY_PROTOCOL_V1 || version == PROXY_PROTOCOL_V2;
    if (UNLIKELY(exchange->bindings != NULL) && !exchange->fresh_only) {
        up = upool_take_bound(exchange, endpoint, target);
    }
    if (up == NULL && !exchange->fresh_only && LIKELY(!introduced && !exchange->has_large_body)) {
        up = upool_take(worker, endpoint, target, exchange->idempotent);
    }
    exchange->fresh_only = false;
    if (up == NULL) {
        up = upstream_open(exchange, endpoint, ret_error);
        if (up != NULL) {
            race_watch(exchange);
        }
    } else {
        up->state = UPSTREAM_BUSY;
        stat_add(&worker->stats, STAT_UPSTREAM_REUSED, 1);
    }
    return up != NULL ? &up->side : NULL;
}

static bool may_be_stale(const struct upstream_side *side)
{
    const struct upstream *up = CONTAINER_OF(unconst(side), struct upstream, side);
    return side->exchange->idempotent || upstream_acknowledged(up) <= up->wire_start;
}

static const struct upstream_protocol http1 = {
    .acquire = acquire, .cancel = race_forget, .may_be_stale = may_be_stale};
CHECK_OPS(http1);

void upstream_init(struct worker *worker)
{
    worker->protocols[false] = &http1;
    worker->protocols[true] = &mux_protocol;
    race_init(worker);
}
