/*
 * Places at endpoints, and who waits for one; see queue.h.
 *
 * A waiter is in one list at a time: of the backend, of the endpoint it wants, or of those who are
 * called on its worker. It is counted from the moment it queues until it leaves, also while it is
 * called, so that nobody overtakes it. Between who frees a place and who begins to wait: the one
 * counts down what is in flight and then looks whether anybody waits, the other counts itself and
 * then looks for a place once more; both are sequentially consistent, so one of them sees the
 * other.
 *
 * A slot that is released while all waiters have been called calls no one, and a newcomer behind
 * those waiters does not look for it. Every change of the queue therefore ends with offer_spare.
 */
#include "node/proxy/route/queue.h"

#include "node/base/hash.h"
#include "node/proxy/io/io_loop.h"
#include "node/proxy/limits/shared_slots.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/hold.h"

#include <string.h>
#include <utlist.h>

static struct backend_slot *slot_of(const struct waiter *waiter)
{
    return backend_slot(waiter->backend, io_loop_of(waiter->worker)->idx);
}

static _Atomic uint32_t *counted_in(const struct waiter *waiter)
{
    return waiter->wanted != NULL ? &waiter->wanted->waiting : &waiter->backend->queue.ahead;
}

static uint32_t count_of(const _Atomic uint32_t *count)
{
    return atomic_load_explicit(count, memory_order_seq_cst);
}

uint32_t place_waiting(const struct backend *backend)
{
    return atomic_load_explicit(&backend->queue.length, memory_order_relaxed) +
           atomic_load_explicit(&backend->queue.held, memory_order_relaxed);
}

/* ---- lists; all under the lock ---- */

static void unlink_locked(struct waiter *waiter)
{
    if (waiter->list != NULL) {
        DL_DELETE(*waiter->list, waiter);
        waiter->list = NULL;
    }
}

static void link_locked(struct waiter *waiter)
{
    struct waiter **list = &waiter->backend->queue.waiting;
    struct waiter *behind = *list;
    if (behind == NULL || behind->prev->rank < waiter->rank) {
        DL_APPEND(*list, waiter); /* the ordinary case: a newcomer */
    } else {
        while (behind->rank < waiter->rank) {
            behind = behind->next;
        }
        DL_PREPEND_ELEM(*list, behind, waiter);
    }
    waiter->list = list;
}

/* Its worker will run it. True: the worker has to be told. */
static bool call_locked(struct waiter *waiter, struct endpoint *place)
{
    struct backend_slot *slot = slot_of(waiter);
    unlink_locked(waiter);
    if (place != NULL) {
        endpoint_ref(place);
        (void)atomic_fetch_add(&place->offered, 1);
        waiter->place = place;
    }
    DL_APPEND(slot->called, waiter);
    waiter->list = &slot->called;
    bool tell = !slot->call_due;
    slot->call_due = true;
    if (tell) {
        backend_ref(slot->backend); /* for the task or mail */
    }
    return tell;
}

/* ---- order ---- */

enum {
    STANDING_MS = 1000,
    LOSS_MEMORY_MS = 2000,
    LOSS_POINTS = 8, /* a served waiter takes one point off */
    LOSS_SCORE_TO_REORDER = 5 * LOSS_POINTS,
    LOSS_SCORE_MAX = 40 * LOSS_POINTS, /* bridges the gaps between losses */
    YOUNG_MAX = 64,                    /* bounds the work under the lock */
    YOUNG_DIVISOR = 4, /* the rest of the client's patience is left for the response */
};

void place_note_loss(struct worker *worker, struct backend *backend, uint64_t age_ms)
{
    struct queue *queue = &backend->queue;
    uint64_t now_ms = io_loop_of(worker)->now_ms;
    (void)pthread_mutex_lock(&backend->lock);
    if (queue->waiting != NULL && now_ms >= queue->standing_since_ms + STANDING_MS) {
        uint64_t oldest_ms = now_ms - MIN(queue->waiting->since_ms, now_ms);
        /* A client that leaves far from the front wastes no slot. But the front may consist of TCP
         * clients that have left, because their FIN does not end their wait. */
        if (age_ms >= oldest_ms / 2 ||
            (queue->patience_ms != 0 && age_ms >= queue->patience_ms * UINT64_C(3) / 4)) {
            uint64_t patience_ms = MIN(age_ms, oldest_ms);
            if (queue->loss_score != 0) {
                patience_ms = (patience_ms + UINT64_C(3) * queue->patience_ms) / 4;
            }
            queue->patience_ms = (uint32_t)patience_ms;
            queue->loss_score = MIN(queue->loss_score + LOSS_POINTS, (uint32_t)LOSS_SCORE_MAX);
            queue->last_loss_ms = now_ms;
        }
    }
    (void)pthread_mutex_unlock(&backend->lock);
}

static void choose_front_locked(struct queue *queue, uint64_t now_ms)
{
    queue->front_rank = 0;
    if (queue->waiting == NULL || queue->loss_score < LOSS_SCORE_TO_REORDER ||
        now_ms >= queue->last_loss_ms + queue->patience_ms + LOSS_MEMORY_MS) {
        return;
    }
    uint64_t young_from_ms = now_ms - queue->patience_ms / YOUNG_DIVISOR;
    if (queue->waiting->since_ms >= young_from_ms) {
        return;
    }
    const struct waiter *at = queue->waiting->prev;
    for (int i = 0; i < YOUNG_MAX && at->since_ms >= young_from_ms; i++, at = at->prev) {
        queue->front_rank = at->rank;
    }
}

/* Waiters are served from this one to the newest, and then from the oldest on. */
static struct waiter *front_of(const struct queue *queue)
{
    struct waiter *front = queue->waiting;
    if (front != NULL && front->rank < queue->front_rank) {
        while (front->prev->rank >= queue->front_rank) {
            front = front->prev;
        }
    }
    return front;
}

/* The first of those whom this place suits, behind the waiter with the rank `beyond` unless 0. */
static struct waiter *next_for(const struct backend *backend, const struct endpoint *place,
                               uint64_t beyond)
{
    const struct queue *queue = &backend->queue;
    struct waiter *front = front_of(queue);
    for (struct waiter *at = front; at != NULL;) {
        /* The ranks below front_rank wrap around, and so come last. */
        bool is_behind = beyond == 0 || at->rank - queue->front_rank > beyond - queue->front_rank;
        if (is_behind && (at->wanted == NULL || at->wanted == place)) {
            return at;
        }
        at = at->next != NULL ? at->next : queue->waiting;
        if (at == front) {
            break;
        }
    }
    return NULL;
}

/* ---- telling workers ---- */

static void run_called(struct backend_slot *slot)
{
    struct backend *backend = slot->backend;
    (void)pthread_mutex_lock(&backend->lock);
    slot->call_due = false;
    while (slot->called != NULL) {
        struct waiter *waiter = slot->called;
        unlink_locked(waiter);
        (void)pthread_mutex_unlock(&backend->lock);
        waiter->on_turn(waiter);
        (void)pthread_mutex_lock(&backend->lock);
    }
    (void)pthread_mutex_unlock(&backend->lock);
    backend_put(backend);
}

static void on_call_task(struct task *task)
{
    run_called(CONTAINER_OF(task, struct backend_slot, call_task));
}

void place_mail(struct worker_mail *mail)
{
    run_called(CONTAINER_OF(mail, struct backend_slot, call_mail));
}

/* from: the worker whose thread this is; NULL: another thread. */
static void tell(struct worker *from, struct worker *to, struct backend *backend)
{
    struct backend_slot *slot = backend_slot(backend, io_loop_of(to)->idx);
    if (from == to) {
        io_loop_defer(io_loop_of(to), &slot->call_task, on_call_task);
        return;
    }
    if (io_loop_post_mt(io_loop_of(to), &slot->call_mail.mail) != RC_OK) {
        /* It has stopped, or is drowned in mail: they look again when their time is over. */
        (void)pthread_mutex_lock(&backend->lock);
        slot->call_due = false;
        (void)pthread_mutex_unlock(&backend->lock);
        backend_put(backend);
    }
}

/* Somebody may have this place; beyond: rank of the one who passes it on, or 0. */
static void call_next(struct worker *from, struct backend *backend, struct endpoint *place,
                      uint64_t beyond)
{
    struct worker *to = NULL;
    (void)pthread_mutex_lock(&backend->lock);
    if (beyond == 0) {
        choose_front_locked(&backend->queue, io_loop_of(from)->now_ms);
    }
    struct waiter *waiter = next_for(backend, place, beyond);
    if (waiter != NULL && call_locked(waiter, place)) {
        to = waiter->worker;
    }
    (void)pthread_mutex_unlock(&backend->lock);
    if (to != NULL) {
        tell(from, to, backend);
    }
}

void place_call_all_mt(struct backend *backend)
{
    if (count_of(&backend->queue.length) == 0) {
        return;
    }
    struct worker *workers[PROXY_WORKERS_MAX] = {NULL};
    (void)pthread_mutex_lock(&backend->lock);
    for (struct waiter *at = front_of(&backend->queue); at != NULL;) {
        struct waiter *next = at->next;
        if (call_locked(at, NULL)) {
            workers[io_loop_of(at->worker)->idx] = at->worker;
        }
        at = next != NULL ? next : backend->queue.waiting;
    }
    (void)pthread_mutex_unlock(&backend->lock);
    for (size_t i = 0; i < PROXY_WORKERS_MAX; i++) {
        if (workers[i] != NULL) {
            tell(NULL, workers[i], backend);
        }
    }
}

/* ---- waiting ---- */

struct look {
    const struct endpoint_set *set;
    struct balance_ask how;
    struct endpoint *wanted; /* it can serve; NULL: any */
};

static inline __attribute__((always_inline)) struct look look_at(struct worker *worker,
                                                                 const struct place_ask *ask)
{
    struct qsbr *qsbr = &ask->backend->catalog->qsbr;
    qsbr_online(qsbr, &qsbr->readers[io_loop_of(worker)->idx]);
    struct look look = {
        .set = backend_endpoints(ask->backend),
        .how = {.rng = &io_loop_of(worker)->rng,
                .turn = &backend_slot(ask->backend, io_loop_of(worker)->idx)->turn,
                .now_ms = io_loop_of(worker)->now_ms,
                .hash = ask->hash,
                .tried = ask->tried,
                .tried_count = ask->tried_count},
    };
    if (ask->wanted != NULL && balance_can_hold(look.set, ask->wanted, &look.how)) {
        look.wanted = ask->wanted;
    }
    return look;
}

/* From then on, the waiter also accepts an endpoint whose debt fills its limit. */
static uint64_t end_of_debt_wait(const struct waiter *waiter)
{
    return MIN(waiter->since_ms + BALANCE_DEBT_WAIT_MS, waiter->deadline_ms);
}

/* Calls a waiter beyond that rank if an endpoint has a free slot for which none has been called.
 * `known` is an endpoint to consider besides the one that the balancer picks, or NULL. */
static void offer_spare(const struct waiter *from, struct endpoint *known, uint64_t beyond)
{
    if (count_of(&from->backend->queue.length) == 0) {
        return;
    }
    struct look look = look_at(from->worker, &(struct place_ask){.backend = from->backend});
    uint32_t limit = look.set->policy.connections_per_endpoint_max;
    uint64_t turn = *look.how.turn;
    bool full = false;
    look.how.turn = &turn;
    look.how.is_probe = true;
    look.how.has_waited = look.how.now_ms >= end_of_debt_wait(from);
    struct endpoint *picked = balance_pick(look.set, &look.how, &full);
    struct endpoint *const candidates[] = {picked, known != picked ? known : NULL};
    for (size_t i = 0; i < ARRAY_LEN(candidates); i++) {
        struct endpoint *at = candidates[i];
        if (at != NULL && (limit == 0 || count_of(&at->in_flight) + count_of(&at->offered) <
                                             endpoint_cap(at, limit))) {
            call_next(from->worker, from->backend, at, beyond);
        }
    }
}

/* The waiter has responded to its call for `place`, or has left. `place` may be NULL. */
static void end_call(const struct waiter *waiter, struct endpoint *place, uint64_t beyond)
{
    if (place != NULL) {
        (void)atomic_fetch_sub(&place->offered, 1);
    }
    offer_spare(waiter, place, beyond);
    endpoint_unref(place);
}

/* It waits no more. */
static void leave(struct waiter *waiter, bool is_served)
{
    struct backend *backend = waiter->backend;
    (void)pthread_mutex_lock(&backend->lock);
    unlink_locked(waiter);
    backend->queue.loss_score -= is_served && backend->queue.loss_score != 0;
    struct endpoint *place = waiter->place; /* whoever was about to call it has done so */
    (void)atomic_fetch_sub_explicit(counted_in(waiter), 1, memory_order_seq_cst);
    (void)atomic_fetch_sub_explicit(&backend->queue.length, 1, memory_order_seq_cst);
    (void)pthread_mutex_unlock(&backend->lock);
    waiter->rank = 0;
    waiter->place = NULL;
    wheel_clear(&io_loop_of(waiter->worker)->wheel, &waiter->timer);
    end_call(waiter, place, 0);
}

void place_cancel(struct waiter *waiter)
{
    if (waiter->rank == 0) {
        return;
    }
    if (waiter->rank == HOLD_RANK) {
        hold_end(waiter);
    } else {
        leave(waiter, false);
    }
}

/* Into the queue, behind all others; false: it is full. With a shared limit, other nodes may hold
 * unused slots, so as many requests as those may wait briefly beyond the queue's length. */
static bool begin_waiting(struct worker *worker, const struct place_ask *ask, struct waiter *waiter,
                          struct endpoint *wanted)
{
    struct backend *backend = ask->backend;
    const struct endpoint_set *set = backend_endpoints(backend);
    const struct proxy_backend *policy = &set->policy;
    uint64_t now_ms = io_loop_of(worker)->now_ms;
    uint64_t held_until_ms = ask->attempt != NULL ? ask->attempt->held_until_ms : 0;
    bool fits = false;
    (void)pthread_mutex_lock(&backend->lock);
    bool has_room = place_waiting(backend) < policy->queue_max || held_until_ms != 0;
    if (has_room || (policy->shared_limit &&
                     shared_slots_exceed(set, place_waiting(backend) - policy->queue_max))) {
        fits = true;
        if (count_of(&backend->queue.length) == 0) {
            backend->queue.standing_since_ms = now_ms;
            backend->queue.loss_score = 0;
            backend->queue.patience_ms = 0;
        }
        waiter->since_ms = now_ms;
        waiter->rank = ++backend->queue.last_rank;
        waiter->worker = worker;
        waiter->backend = backend;
        waiter->wanted = wanted;
        waiter->place = NULL;
        link_locked(waiter);
        choose_front_locked(&backend->queue, now_ms);
        (void)atomic_fetch_add_explicit(counted_in(waiter), 1, memory_order_seq_cst);
        (void)atomic_fetch_add_explicit(&backend->queue.length, 1, memory_order_seq_cst);
    }
    (void)pthread_mutex_unlock(&backend->lock);
    if (fits) {
        uint32_t wait_ms = policy->queue_ms != 0 ? policy->queue_ms : ask->queue_ms;
        wait_ms = has_room ? wait_ms : MIN(wait_ms, (uint32_t)SHARED_SLOTS_WAIT_MS);
        waiter->deadline_ms = MAX(now_ms + wait_ms, held_until_ms);
        waiter->timer = (struct wheel_entry){.kind = WHEEL_WAITER};
        io_loop_set_timeout(io_loop_of(worker), &waiter->timer, end_of_debt_wait(waiter) - now_ms);
    }
    if (fits && policy->shared_limit) {
        shared_slots_on_wait(set);
    }
    return fits;
}

/* Called in vain: back to where it was, and whoever else the place may suit is called. */
static void wait_on(struct waiter *waiter, struct endpoint *wanted)
{
    struct backend *backend = waiter->backend;
    struct endpoint *place = waiter->place;
    waiter->place = NULL;
    (void)pthread_mutex_lock(&backend->lock);
    unlink_locked(waiter);
    if (waiter->wanted != wanted) { /* the one it wanted cannot serve any more */
        (void)atomic_fetch_sub_explicit(counted_in(waiter), 1, memory_order_seq_cst);
        waiter->wanted = wanted;
        (void)atomic_fetch_add_explicit(counted_in(waiter), 1, memory_order_seq_cst);
    }
    link_locked(waiter);
    (void)pthread_mutex_unlock(&backend->lock);
    end_call(waiter, place, waiter->rank);
}

/* ---- places ---- */

/* Take a place now: TAKEN, FULL or NONE. */
static inline __attribute__((always_inline)) enum place take_now(const struct look *look,
                                                                 struct endpoint **ret_endpoint)
{
    uint32_t limit = look->set->policy.connections_per_endpoint_max;
    if (look->wanted != NULL) {
        *ret_endpoint = look->wanted;
        return endpoint_begin_within(look->wanted, limit) ? PLACE_TAKEN : PLACE_FULL;
    }
    for (;;) {
        bool full = false;
        struct endpoint *endpoint = balance_pick(look->set, &look->how, &full);
        if (endpoint == NULL) {
            return full ? PLACE_FULL : PLACE_NONE;
        }
        if (endpoint_begin_within(endpoint, limit)) {
            *ret_endpoint = endpoint;
            return PLACE_TAKEN;
        } /* another worker was faster; it is full now */
    }
}

/* Somebody came before and still waits for the same. */
static bool must_queue(const struct look *look, const struct backend *backend)
{
    const _Atomic uint32_t *ahead =
        look->wanted != NULL ? &look->wanted->waiting : &backend->queue.ahead;
    return count_of(ahead) != 0;
}

/* Leaves the queue, unless the result is PLACE_WAITING. */
static __attribute__((noinline)) enum place
take_as_waiter(const struct look *look, struct waiter *waiter, struct endpoint **ret_endpoint)
{
    enum place place = take_now(look, ret_endpoint);
    if (place == PLACE_FULL) {
        return PLACE_WAITING;
    }
    leave(waiter, place == PLACE_TAKEN);
    return place;
}

static __attribute__((noinline)) enum place seek_again(struct look *look, struct waiter *waiter,
                                                       struct endpoint **ret_endpoint)
{
    look->how.has_waited = look->how.now_ms >= end_of_debt_wait(waiter);
    enum place place = take_as_waiter(look, waiter, ret_endpoint);
    if (place != PLACE_WAITING) {
        return place;
    }
    if (look->how.now_ms >= waiter->deadline_ms) {
        const struct proxy_backend *policy = &look->set->policy;
        bool is_surplus =
            policy->shared_limit && place_waiting(waiter->backend) > policy->queue_max;
        struct backend_slot *slot = slot_of(waiter);
        counter_add(is_surplus ? &slot->queue_refused : &slot->queue_timeouts, 1);
        leave(waiter, false);
        return is_surplus ? PLACE_FULL : PLACE_LATE;
    }
    wait_on(waiter, look->wanted);
    return take_as_waiter(look, waiter, ret_endpoint); /* one may have become free meanwhile */
}

static enum place seek_first(const struct look *look, const struct place_ask *ask,
                             struct worker *worker, struct waiter *waiter,
                             struct endpoint **ret_endpoint)
{
    struct backend_slot *slot = backend_slot(ask->backend, io_loop_of(worker)->idx);
    bool behind =
        look->set->policy.connections_per_endpoint_max != 0 && must_queue(look, ask->backend);
    enum place place = behind ? PLACE_FULL : take_now(look, ret_endpoint);
    if (place != PLACE_FULL) {
        return place;
    }
    if (!begin_waiting(worker, ask, waiter, look->wanted)) {
        counter_add(&slot->queue_refused, 1);
        return PLACE_FULL;
    }
    counter_add(&slot->queued, 1);
    if (behind) {
        offer_spare(waiter, look->wanted, 0);
        return PLACE_WAITING; /* they are called first */
    }
    return take_as_waiter(look, waiter, ret_endpoint); /* one may have become free meanwhile */
}

/* The first generation after the rule's own in which its route left the backend, or UINT64_MAX. */
static uint64_t departure_from(const struct rule *rule, const struct backend *backend)
{
    const struct departures *ring = atomic_load(&rule->route->departures);
    if (ring == NULL) {
        return UINT64_MAX;
    }
    uint64_t name = hash_sip64(0, 0, backend->name, strlen(backend->name));
    uint64_t first = UINT64_MAX;
    for (size_t i = 0; i < DEPARTURES_MAX; i++) {
        bool is_same = atomic_load(&ring->items[i].backend) == name;
        uint64_t generation = atomic_load(&ring->items[i].generation);
        if (is_same && generation > rule->generation) {
            first = MIN(first, generation);
        }
    }
    return first;
}

/* Lets the endpoints that were added after a generation count as tried, until the thread's next
 * call. Returns false if they are too many. */
static bool skip_later_endpoints(struct look *look, uint64_t generation)
{
    enum { SKIPPED_MAX = 256 };
    static _Thread_local struct endpoint *skipped[SKIPPED_MAX];
    size_t count = 0;
    for (; count < look->how.tried_count && count < SKIPPED_MAX; count++) {
        skipped[count] = look->how.tried[count];
    }
    for (uint32_t i = 0; i < look->set->count && count < SKIPPED_MAX; i++) {
        struct endpoint *endpoint = look->set->entries[i].endpoint;
        if (atomic_load(&endpoint->added_in) > generation) {
            skipped[count++] = endpoint;
        }
    }
    if (look->wanted != NULL && atomic_load(&look->wanted->added_in) > generation) {
        look->wanted = NULL;
    }
    look->how.tried = skipped;
    look->how.tried_count = count;
    return count < SKIPPED_MAX;
}

/* For a set that has grown since the request was matched. Narrows `look` to the endpoints that the
 * request may reach, and returns false if it may reach none. Without `look`, it must reach all. */
static __attribute__((cold, noinline)) bool may_reach(const struct rule *rule, uint64_t generation,
                                                      const struct endpoint_set *set,
                                                      struct look *look)
{
    if (rule == NULL || rule->forward != NULL) {
        return true; /* the owner admits a forwarded request */
    }
    /* A rule can be matched before its generation is complete. */
    uint64_t admitted_in = MAX(generation, rule->generation);
    uint64_t left_in = departure_from(rule, set->backend); /* read before the revocation */
    if (set->extended_in > admitted_in && atomic_load(&rule->route->revoked_in) > admitted_in) {
        return false;
    }
    return set->extended_in <= left_in || (look != NULL && skip_later_endpoints(look, left_in));
}

static inline bool is_barred(const struct place_ask *ask, struct look *look)
{
    return UNLIKELY(look->set->extended_in > ask->generation) && ask->rule != NULL &&
           look->set->extended_in > ask->rule->generation &&
           !may_reach(ask->rule, ask->generation, look->set, look);
}

bool place_is_barred(const struct backend *backend, const struct rule *rule, uint64_t generation)
{
    if (backend == NULL) {
        return false;
    }
    const struct endpoint_set *set = backend_endpoints(backend);
    return UNLIKELY(set->extended_in > generation) && !may_reach(rule, generation, set, NULL);
}

enum place place_seek(struct worker *worker, const struct place_ask *ask, struct waiter *waiter,
                      struct endpoint **ret_endpoint)
{
    struct look look = look_at(worker, ask);
    if (is_barred(ask, &look)) {
        place_cancel(waiter);
        return PLACE_NONE;
    }
    return UNLIKELY(waiter->rank != 0) ? seek_again(&look, waiter, ret_endpoint)
                                       : seek_first(&look, ask, worker, waiter, ret_endpoint);
}

enum place place_take(struct worker *worker, const struct place_ask *ask,
                      struct endpoint **ret_endpoint)
{
    struct look look = look_at(worker, ask);
    if (is_barred(ask, &look)) {
        return PLACE_NONE;
    }
    if (look.set->policy.connections_per_endpoint_max != 0 && must_queue(&look, ask->backend)) {
        return PLACE_FULL;
    }
    return take_now(&look, ret_endpoint);
}

bool place_is_there(struct worker *worker, const struct place_ask *ask)
{
    struct look look = look_at(worker, ask);
    if (is_barred(ask, &look)) {
        return false;
    }
    bool full = false;
    uint64_t turn = *look.how.turn; /* a query must not make round robin skip an endpoint */
    look.how.turn = &turn;
    look.how.is_probe = true;
    return look.wanted != NULL
               ? !endpoint_is_full(look.wanted, look.set->policy.connections_per_endpoint_max)
               : balance_pick(look.set, &look.how, &full) != NULL;
}

void place_late(struct waiter *waiter)
{
    if (waiter->rank == HOLD_RANK) {
        hold_tick(waiter);
        return;
    }
    struct io_loop *io = io_loop_of(waiter->worker);
    if (io->now_ms < waiter->deadline_ms) { /* the end of its wait for an endpoint without debt */
        io_loop_set_timeout(io, &waiter->timer, waiter->deadline_ms - io->now_ms);
        offer_spare(waiter, NULL, 0);
        return;
    }
    /* Another worker may be calling it. */
    (void)pthread_mutex_lock(&waiter->backend->lock);
    bool waits = waiter->list != NULL;
    unlink_locked(waiter);
    (void)pthread_mutex_unlock(&waiter->backend->lock);
    if (waits) { /* else its turn has come in this very event */
        waiter->on_turn(waiter);
    }
}

static __attribute__((noinline)) void pass_on_slot(struct worker *worker, struct backend *backend,
                                                   struct endpoint *endpoint)
{
    shared_slots_on_release(endpoint);
    call_next(worker, backend, endpoint, 0);
}

void place_give_back(struct worker *worker, struct backend *backend, struct endpoint *endpoint)
{
    endpoint_end(endpoint);
    if (UNLIKELY(count_of(&backend->queue.length) != 0)) {
        pass_on_slot(worker, backend, endpoint);
    }
}
