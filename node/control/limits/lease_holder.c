/*
 * A node as the holder of leases: it reports to each key's coordinator and applies the grants.
 *
 * A holder accepts a grant only if it repeats the number of its latest report. The coordinator
 * therefore knows an upper bound of the holder's slots, however messages are lost or reordered.
 */
#include "node/base/byte_order.h"
#include "node/control/limits/lease_int.h"

#include <utlist.h>

enum {
    WINDOW = 47, /* unanswered reports per coordinator: one message */
    BACKOFF_MAX_MS = 500,
    FIRST_USE_MS = 500,
};

static struct lease *find_lease(const struct lease_core *core, uint64_t key)
{
    struct lease *lease = NULL;
    HASH_FIND(hh, core->leases, &key, sizeof(key), lease);
    return lease;
}

static struct lease_report report_of(const struct lease *lease)
{
    const struct lease_demand *demand = &lease->demand;
    /* A recent peak is a reason to keep slots, but not to ask for them. */
    uint32_t wanted = MAX(demand->wanted, MIN(demand->peak, lease->allowed));
    return (struct lease_report){
        .limit = demand->limit,
        .allowed = lease->allowed,
        .held = MIN(MAX(lease->allowed, demand->used), (uint32_t)LEASE_COUNT_MAX),
        .wanted = MIN(wanted, demand->limit),
        .pinned = MIN(demand->pinned, demand->limit),
    };
}

static bool needs_report(const struct lease *lease)
{
    const struct lease_report now = report_of(lease);
    const struct lease_report *last = &lease->reported;
    if (now.limit != last->limit || now.allowed != last->allowed || now.held != last->held ||
        now.pinned != last->pinned) {
        return true;
    }
    if (now.wanted > last->wanted) { /* unless it has room, or is already asking in vain */
        return now.wanted > now.allowed / 2 && last->wanted <= now.allowed;
    }
    return now.wanted <= now.allowed && now.wanted < last->wanted - last->wanted / 16;
}

static void unqueue(struct lease *lease)
{
    struct lease_peer *peer = lease->coordinator;
    if (lease->state == LEASE_QUEUED) {
        DL_DELETE(peer->queued, lease);
    } else if (lease->state == LEASE_SENT) {
        /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): the lease is in this list */
        DL_DELETE(peer->sent, lease);
        peer->sent_count--;
    }
    lease->state = LEASE_CURRENT;
}

/* Keys with waiting requests go ahead of those that only announce themselves. */
static void enqueue(struct lease *lease)
{
    struct lease_peer *peer = lease->coordinator;
    unqueue(lease);
    if (lease->demand.wanted > lease->allowed) {
        DL_PREPEND(peer->queued, lease);
    } else {
        DL_APPEND(peer->queued, lease);
    }
    lease->state = LEASE_QUEUED;
}

static void set_syncing(struct lease *lease, bool syncing)
{
    lease->coordinator->syncing_count += (size_t)syncing - (size_t)lease->syncing;
    lease->syncing = syncing;
}

static void detach(struct lease *lease)
{
    unqueue(lease);
    set_syncing(lease, false);
    DL_DELETE2(lease->coordinator->leases, lease, peer_prev, peer_next);
}

static void attach(struct lease *lease, struct lease_peer *coordinator)
{
    lease->coordinator = coordinator;
    DL_APPEND2(coordinator->leases, lease, peer_prev, peer_next);
    enqueue(lease);
}

static struct lease *add_lease(struct lease_core *core, uint64_t key)
{
    struct lease *lease = mem_new(sizeof(*lease));
    lease->key = key;
    HASH_ADD(hh, core->leases, key, sizeof(lease->key), lease);
    attach(lease, lease_coordinator(core, key));
    return lease;
}

static void remove_lease(struct lease_core *core, struct lease *lease)
{
    detach(lease);
    HASH_DEL(core->leases, lease);
    mem_free(lease);
}

static void set_allowed(struct lease_core *core, struct lease *lease, uint32_t slots)
{
    slots = MIN(slots, lease->demand.limit);
    if (slots != lease->allowed) {
        lease->raised_ms = slots > lease->allowed ? core->now_ms : lease->raised_ms;
        lease->allowed = slots;
        lease->demand.used = core->ops->allow(core->ctx, lease->key, slots);
    }
}

/* A node that cannot reach a living coordinator keeps serving, with an equal share. */
static void take_fallback(struct lease_core *core, struct lease *lease)
{
    if (lease->coordinator->is_unreachable && lease->demand.wanted > lease->allowed) {
        size_t share = (lease->demand.limit + core->present_count - 1) / core->present_count;
        set_allowed(core, lease, MAX(lease->allowed, (uint32_t)share));
    }
}

void holder_set_demand(struct lease_core *core, uint64_t key, const struct lease_demand *demand)
{
    struct lease *lease = find_lease(core, key);
    if (lease == NULL && demand->limit == 0 && demand->used == 0) {
        return;
    }
    lease = lease != NULL ? lease : add_lease(core, key);
    lease->demand = *demand;
    lease->demand.limit = MIN(demand->limit, (uint32_t)LEASE_LIMIT_MAX);
    set_allowed(core, lease, lease->allowed);
    take_fallback(core, lease);
    if (lease->state == LEASE_QUEUED ? demand->wanted > lease->allowed
                                     : lease->state == LEASE_CURRENT && needs_report(lease)) {
        enqueue(lease);
    }
}

/* A node's turn begins with its report. That waits for the first request, or a busy machine could
 * lose the slot before a worker has taken it. */
static bool awaits_first_use(const struct lease_core *core, const struct lease *lease)
{
    return lease->reported.held == lease->reported.pinned &&
           lease->demand.used < MIN(lease->allowed, lease->demand.wanted) &&
           core->now_ms - lease->raised_ms < FIRST_USE_MS;
}

void holder_on_grant(struct lease_core *core, struct lease_peer *from, const uint8_t *entry)
{
    uint64_t key = get_be64(entry);
    struct lease *lease = find_lease(core, key);
    if (lease == NULL && lease_coordinator(core, key) == from) {
        (void)add_lease(core, key); /* its empty report removes the row of an earlier process */
    }
    if (lease == NULL || lease->coordinator != from || lease->state == LEASE_QUEUED ||
        get_be64(entry + 8) != lease->seq) {
        return;
    }
    from->timeouts = 0;
    from->unanswered_ms = 0;
    from->is_unreachable = false;
    unqueue(lease);
    set_syncing(lease, false);
    set_allowed(core, lease, (uint32_t)get_be(entry + 16, LEASE_COUNT_BYTES));
    if (awaits_first_use(core, lease)) {
        return;
    }
    if (entry[19] != 0 || needs_report(lease)) {
        enqueue(lease);
    } else if (lease->reported.limit == 0 && lease->reported.held == 0) {
        remove_lease(core, lease);
    }
}

void holder_on_view(struct lease_core *core)
{
    for (struct lease *lease = core->leases; lease != NULL; lease = lease->hh.next) {
        struct lease_peer *coordinator = lease_coordinator(core, lease->key);
        if (coordinator != lease->coordinator) {
            detach(lease);
            attach(lease, coordinator);
        }
    }
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        peer->reporting_round = 0;
        peer->timeouts = 0;
        if (!peer->is_unreachable || peer->leases == NULL) {
            peer->is_unreachable = false;
            peer->unanswered_ms = peer->sent != NULL ? core->now_ms : 0;
        }
    }
}

void holder_remind(struct lease_peer *coordinator)
{
    if (coordinator->leases != NULL) {
        enqueue(coordinator->leases);
    }
}

void holder_surrender(struct lease_core *core)
{
    for (struct lease *lease = core->leases; lease != NULL; lease = lease->hh.next) {
        set_allowed(core, lease, 0);
        enqueue(lease);
    }
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        peer->unanswered_ms = 0;
        peer->is_unreachable = false;
    }
}

static uint64_t retry_due_ms(const struct lease_core *core, const struct lease_peer *peer)
{
    uint64_t timeout_ms = lease_timeout_ms(core, peer);
    uint64_t backoff_ms = MIN(timeout_ms * peer->timeouts / 2, (uint64_t)BACKOFF_MAX_MS);
    return peer->sent->sent_ms + timeout_ms + backoff_ms;
}

static void requeue_unanswered(struct lease_core *core, struct lease_peer *peer)
{
    if (peer->sent == NULL || retry_due_ms(core, peer) > core->now_ms) {
        return;
    }
    while (peer->sent != NULL && retry_due_ms(core, peer) <= core->now_ms) {
        enqueue(peer->sent);
    }
    peer->timeouts++;
    if (!peer->is_unreachable && peer->unanswered_ms != 0 &&
        core->now_ms - peer->unanswered_ms >= LEASE_SILENT_MS) {
        peer->is_unreachable = true;
        for (struct lease *lease = peer->leases; lease != NULL; lease = lease->peer_next) {
            take_fallback(core, lease);
        }
    }
}

static void send_reports(struct lease_core *core, struct lease_peer *peer)
{
    uint8_t message[LEASE_REPORT_HEAD + WINDOW * LEASE_REPORT_ENTRY] = {LEASE_REPORT};
    _Static_assert(sizeof(message) <= LEASE_MESSAGE_MAX, "the window fits one message");
    uint8_t *at = message + LEASE_REPORT_HEAD;
    put_be64(message + 1, ++core->counter);
    for (; peer->queued != NULL && peer->sent_count < WINDOW; at += LEASE_REPORT_ENTRY) {
        struct lease *lease = peer->queued;
        unqueue(lease);
        DL_APPEND(peer->sent, lease);
        peer->sent_count++;
        lease->state = LEASE_SENT;
        lease->seq = core->counter;
        lease->sent_ms = core->now_ms;
        lease->reported = report_of(lease);
        put_be64(at, lease->key);
        put_be(at + 8, lease->reported.limit, LEASE_COUNT_BYTES);
        put_be(at + 11, lease->reported.allowed, LEASE_COUNT_BYTES);
        put_be(at + 14, lease->reported.held, LEASE_COUNT_BYTES);
        put_be(at + 17, lease->reported.wanted, LEASE_COUNT_BYTES);
        put_be(at + 20, lease->reported.pinned, LEASE_COUNT_BYTES);
    }
    peer->unanswered_ms = peer->unanswered_ms != 0 ? peer->unanswered_ms : core->now_ms;
    lease_send(core, peer, message, (size_t)(at - message));
}

/* SYNCED means: this node has the coordinator's view, and all its reports have been answered. */
static void answer_sync(struct lease_core *core, struct lease_peer *peer)
{
    if (!peer->owes_synced || peer->asked_view != core->view) {
        return;
    }
    if (peer->reporting_round != peer->asked_round) {
        peer->reporting_round = peer->asked_round;
        for (struct lease *lease = peer->leases; lease != NULL; lease = lease->peer_next) {
            set_syncing(lease, true);
            enqueue(lease);
        }
    }
    if (peer->syncing_count == 0 && lease_may_send(core, peer)) {
        uint8_t message[LEASE_SYNCED_BYTES] = {LEASE_SYNCED};
        put_be64(message + 1, peer->asked_round);
        message[9] = core->now_ms < core->unsure_until_ms;
        peer->owes_synced = false;
        lease_send(core, peer, message, sizeof(message));
    }
}

void holder_run(struct lease_core *core, struct lease_peer *peer)
{
    answer_sync(core, peer);
    requeue_unanswered(core, peer);
    if (peer->queued != NULL && peer->sent_count < WINDOW && lease_may_send(core, peer)) {
        send_reports(core, peer);
    }
    if (peer->sent != NULL) {
        lease_wake_at(core, retry_due_ms(core, peer));
    }
}

void holder_free(struct lease_core *core)
{
    struct lease *lease, *next;
    HASH_ITER (hh, core->leases, lease, next) {
        remove_lease(core, lease);
    }
}
