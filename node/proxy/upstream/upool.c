/*
 * The pool of idle upstream connections; see upstream_int.h.
 */
#include "node/proxy/upstream/upstream_int.h"

#include "node/proxy/upstream/mux.h"
#include "node/proxy/worker/utls.h"

#include <utlist.h>

enum { CLOSE_MARGIN_MS = 100 };

static struct endpoint_slot *slot_of(const struct upstream *up)
{
    return endpoint_slot(up->endpoint, up->sock.worker->io.idx);
}

static inline __attribute__((always_inline)) void unlink_idle(struct upstream *up)
{
    struct endpoint_slot *slot = slot_of(up);
    DL_DELETE2(slot->idle, up, idle_prev, idle_next);
    slot->idle_count--;
    up->sock.worker->idle_count--;
}

/* A request that arrives just before the endpoint closes looks like one that was processed. */
static bool is_trusted(const struct upstream *up, uint64_t idle_ms)
{
    struct endpoint_slot *slot = slot_of(up);
    const struct upstream *oldest = slot->idle->idle_prev;
    if (slot->closes_by_ms != 0 &&
        worker_now(up->sock.worker) - oldest->idle_since_ms > slot->closes_by_ms) {
        slot->closes_by_ms = 0; /* that was no timeout, but perhaps a restart */
    }
    return idle_ms <= UPSTREAM_TRUSTED_MS &&
           (slot->closes_by_ms == 0 || idle_ms + 2 * CLOSE_MARGIN_MS < slot->closes_by_ms);
}

struct upstream *upool_take(struct worker *worker, struct endpoint *endpoint,
                            struct tls_target *target, bool repeatable)
{
    const struct utls *tls = NULL;
    if (target != NULL) {
        tls = utls_find(worker, endpoint, target);
        if (tls == NULL) {
            return NULL;
        }
    }
    struct upstream *next;
    for (struct upstream *up = endpoint_slot(endpoint, worker->io.idx)->idle; up != NULL;
         up = next) {
        next = up->idle_next;
        if (UNLIKELY(up->tls != tls)) {
            continue;
        }
        uint64_t idle_ms = worker_now(worker) - up->idle_since_ms;
        if (!repeatable && !is_trusted(up, idle_ms)) {
            return NULL; /* all others are older */
        }
        bool probe = !repeatable || idle_ms > UPSTREAM_TRUSTED_MS;
        if (probe && !sock_is_quiet(&up->sock)) {
            stat_add(&worker->stats, STAT_UPSTREAM_STALE, 1);
            upstream_close(up);
            continue;
        }
        unlink_idle(up);
        return up;
    }
    return NULL;
}

/* What the endpoint says, what is configured, or what was learned; the first two bound each other.
 */
static uint32_t idle_time(const struct upstream *up, const struct endpoint_slot *slot)
{
    uint32_t set_ms = atomic_load_explicit(&up->endpoint->idle_ms, memory_order_relaxed);
    if (set_ms != 0 && up->idle_ms != 0) {
        return MIN(set_ms, up->idle_ms);
    }
    if (set_ms != 0 || up->idle_ms != 0) {
        return set_ms != 0 ? set_ms : up->idle_ms;
    }
    return slot->idle_ms;
}

void upool_put(struct upstream *up)
{
    struct worker *worker = up->sock.worker;
    struct endpoint_slot *slot = slot_of(up);
    uint32_t slot_max = atomic_load_explicit(&up->endpoint->idle_max, memory_order_relaxed);
    if (slot_max == PROXY_POOL_DEFAULT) {
        slot_max = worker_defaults(worker)->idle_per_endpoint_max;
    }
    if (slot_max == 0 || (worker->idle_count >= worker->idle_max && slot->idle == NULL)) {
        up->state = UPSTREAM_BUSY; /* it was never pooled */
        upstream_close(up);
        return;
    }
    if (worker->idle_count >= worker->idle_max || slot->idle_count >= slot_max) {
        upstream_close(slot->idle->idle_prev); /* the tail */
        slot->closes_by_ms = 0;                /* none may get old enough to disprove it */
    }
    DL_PREPEND2(slot->idle, up, idle_prev, idle_next);
    slot->idle_count++;
    worker->idle_count++;
    up->idle_since_ms = worker_now(worker);
    worker_deadline(worker, &up->timer, idle_time(up, slot));
}

struct upstream *upool_take_bound(const struct exchange *exchange, struct endpoint *endpoint,
                                  struct tls_target *target)
{
    const struct utls *tls = target != NULL ? utls_find(exchange->worker, endpoint, target) : NULL;
    if (target != NULL && tls == NULL) {
        return NULL;
    }
    struct binding *binding;
    struct binding *next;
    DL_FOREACH_SAFE (exchange->bindings->head, binding, next) {
        struct upstream *up = CONTAINER_OF(binding->upstream, struct upstream, side);
        if (up->endpoint != endpoint || up->tls != tls || !binding_is_usable(binding, exchange)) {
            continue;
        }
        if (exchange->idempotent || sock_is_quiet(&up->sock)) {
            return up;
        }
        stat_add(&exchange->worker->stats, STAT_UPSTREAM_STALE, 1);
        upstream_close(up);
    }
    return NULL;
}

void upool_put_bound(struct upstream *up)
{
    struct worker *worker = up->sock.worker;
    up->idle_since_ms = worker_now(worker);
    worker_deadline(worker, &up->timer,
                    up->idle_ms != 0 ? up->idle_ms
                                     : worker_defaults(worker)->timeouts.keepalive_ms);
}

void upool_remove(struct upstream *up)
{
    unlink_idle(up);
}

void upool_learn_stale(struct upstream *up)
{
    uint64_t idle_ms = worker_now(up->sock.worker) - up->idle_since_ms;
    if (idle_ms <= UPSTREAM_TRUSTED_MS + CLOSE_MARGIN_MS) {
        slot_of(up)->closes_by_ms = (uint32_t)idle_ms + CLOSE_MARGIN_MS;
    }
}

void upool_learn_closed(struct upstream *up)
{
    upool_learn_stale(up);
    struct endpoint_slot *slot = slot_of(up);
    uint64_t idle_ms = worker_now(up->sock.worker) - up->idle_since_ms;
    uint64_t trust_ms = MAX(idle_ms * 8 / 10, (uint64_t)ENDPOINT_IDLE_MS_MIN);
    if (trust_ms < slot->idle_ms) {
        slot->idle_ms = (uint32_t)trust_ms;
    }
}

void upool_learn_unused(struct upstream *up)
{
    struct endpoint_slot *slot = slot_of(up);
    slot->idle_ms = MIN(slot->idle_ms + slot->idle_ms / 8, (uint32_t)ENDPOINT_IDLE_MS);
}

void upstream_flush(struct worker *worker, struct endpoint *endpoint)
{
    struct endpoint_slot *slot = endpoint_slot_peek(endpoint, worker->io.idx);
    if (slot == NULL) {
        return;
    }
    while (slot->idle != NULL) {
        upstream_close(slot->idle);
    }
    while (slot->muxes != NULL) {
        mux_retire(slot->muxes);
    }
    utls_flush(worker, endpoint);
}
