/*
 * The members of the lease protocol, the choice of coordinators, and the dispatch of messages.
 */
#include "node/base/byte_order.h"
#include "node/control/limits/lease_int.h"

enum {
    TICK_MS = 200,
    IDLE_TICK_MS = 1000, /* without keys; shorter than a pause */
    HEARTBEAT_MS = 400,
    LEAVING_MS = 2000, /* a leaving member that is silent for this long has exited */
    /* Gossip shares the socket and the thread, so messages are paced. */
    MESSAGES_PER_MS = 4,
    MESSAGES_BURST = 32,
    TIMEOUT_MIN_MS = 40,
    TIMEOUT_MAX_MS = 1000,
};

static struct lease_peer *find_peer(const struct lease_core *core, uint64_t id)
{
    struct lease_peer *peer = NULL;
    HASH_FIND(hh, core->peers, &id, sizeof(id), peer);
    return peer;
}

struct lease_core *lease_new(uint64_t self, const struct lease_ops *ops, void *ctx, uint64_t seed)
{
    struct lease_core *core = mem_new(sizeof(*core));
    *core =
        (struct lease_core){.self = self, .ops = ops, .ctx = ctx, .counter = hash_mix64(seed) >> 1};
    return core;
}

void lease_free(struct lease_core *core)
{
    if (core == NULL) {
        return;
    }
    holder_free(core);
    ledger_reset(core);
    HASH_FREE_ALL(core->peers, mem_free);
    mem_free(core->coordinators);
    mem_free(core);
}

/* The other nodes may have declared a paused node dead and have given its slots away. */
static void advance(struct lease_core *core, uint64_t now_ms)
{
    core->now_ms = now_ms;
    if (core->run_ms != 0 && now_ms - core->run_ms >= LEASE_PAUSE_MS) {
        core->run_ms = now_ms;
        core->unsure_until_ms = now_ms + LEAVING_MS;
        holder_surrender(core);
        ledger_reset(core);
    }
}

/* ---- the view ---- */

struct lease_peer *lease_coordinator(const struct lease_core *core, uint64_t key)
{
    struct lease_peer *best = NULL;
    uint64_t best_score = 0;
    uint64_t mixed = hash_mix64(key);
    for (size_t i = 0; i < core->coordinator_count; i++) {
        uint64_t score = hash_mix64(mixed ^ core->coordinators[i]->member.id);
        if (best == NULL || score > best_score) {
            best = core->coordinators[i];
            best_score = score;
        }
    }
    ASSERT(best != NULL);
    return best;
}

static bool is_present(const struct lease_core *core, const struct lease_peer *peer)
{
    return peer->member.id == core->self ||
           (peer->is_listed &&
            (!peer->member.leaving ||
             (peer->heard_ms != 0 && core->now_ms - peer->heard_ms < LEAVING_MS)));
}

static void list_coordinators(struct lease_core *core, bool leaving)
{
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        if (peer->is_present && peer->member.leaving == leaving) {
            core->coordinators[core->coordinator_count++] = peer;
        }
    }
}

static void update_view(struct lease_core *core)
{
    uint64_t view = 0;
    core->present_count = 0;
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        peer->is_present = is_present(core, peer);
        core->present_count += peer->is_present;
        view += peer->is_present
                    ? hash_mix64(hash_mix64(peer->member.id) + peer->member.leaving + 1)
                    : 0;
    }
    if (view == core->view) {
        return;
    }
    core->view = view;
    core->coordinators =
        mem_grow(core->coordinators, core->present_count, sizeof(struct lease_peer *));
    core->coordinator_count = 0;
    list_coordinators(core, false);
    if (core->coordinator_count == 0) {
        list_coordinators(core, true);
    }
    holder_on_view(core);
    ledger_on_view(core);
}

static void update_member(struct lease_core *core, const struct lease_member *member)
{
    struct lease_peer *peer = find_peer(core, member->id);
    if (peer == NULL) {
        peer = mem_new(sizeof(*peer));
        peer->member = *member;
        core->unsure_until_ms = member->leaving ? core->now_ms + LEAVING_MS : core->unsure_until_ms;
        HASH_ADD(hh, core->peers, member.id, sizeof(peer->member.id), peer);
    }
    if (member->leaving && !peer->member.leaving) {
        peer->heard_ms = core->now_ms;
    } else if (member->incarnation != peer->member.incarnation && member->id == core->self) {
        ledger_reset(core);
    } else if (member->incarnation != peer->member.incarnation) {
        ledger_begin_round(core, peer);
        holder_remind(peer);
    }
    peer->member = *member;
    peer->is_listed = true;
}

void lease_set_members(struct lease_core *core, const struct lease_member *members, size_t count,
                       uint64_t now_ms)
{
    advance(core, now_ms);
    struct lease_peer *peer, *next;
    HASH_ITER (hh, core->peers, peer, next) {
        peer->is_listed = peer->member.id == core->self;
    }
    for (size_t i = 0; i < count; i++) {
        update_member(core, &members[i]);
    }
    update_view(core);
    HASH_ITER (hh, core->peers, peer, next) {
        if (!peer->is_listed) {
            HASH_DEL(core->peers, peer);
            mem_free(peer);
        }
    }
}

void lease_set_demand(struct lease_core *core, uint64_t key, const struct lease_demand *demand,
                      uint64_t now_ms)
{
    advance(core, now_ms);
    holder_set_demand(core, key, demand);
}

/* ---- messages ---- */

static bool is_well_formed(const uint8_t *bytes, size_t len)
{
    switch (len != 0 && len <= LEASE_MESSAGE_MAX ? bytes[0] : 0) {
    case LEASE_REPORT:
        return len > LEASE_REPORT_HEAD && (len - LEASE_REPORT_HEAD) % LEASE_REPORT_ENTRY == 0;
    case LEASE_GRANT:
        return len > 1 && (len - 1) % LEASE_GRANT_ENTRY == 0;
    case LEASE_SYNC:
        return len == LEASE_SYNC_BYTES;
    case LEASE_SYNCED:
        return len == LEASE_SYNCED_BYTES;
    case LEASE_HEARTBEAT:
        return len == 1;
    default:
        return false;
    }
}

static void dispatch(struct lease_core *core, struct lease_peer *from, const uint8_t *bytes,
                     size_t len)
{
    if (bytes[0] == LEASE_REPORT) {
        for (size_t at = LEASE_REPORT_HEAD; at < len; at += LEASE_REPORT_ENTRY) {
            ledger_on_report(core, from, get_be64(bytes + 1), bytes + at);
        }
    } else if (bytes[0] == LEASE_GRANT) {
        for (size_t at = 1; at < len; at += LEASE_GRANT_ENTRY) {
            holder_on_grant(core, from, bytes + at);
        }
    } else if (bytes[0] == LEASE_SYNC) {
        from->asked_round = get_be64(bytes + 1);
        from->asked_view = get_be64(bytes + 9);
        from->owes_synced = true;
    } else if (bytes[0] == LEASE_SYNCED) {
        ledger_on_synced(core, from, get_be64(bytes + 1), bytes[9] != 0);
    }
}

void lease_receive(struct lease_core *core, uint64_t from, const uint8_t *bytes, size_t len,
                   uint64_t now_ms)
{
    advance(core, now_ms);
    struct lease_peer *peer = find_peer(core, from);
    if (!is_well_formed(bytes, len)) {
        core->stats.malformed++;
    } else if (peer != NULL && from != core->self) {
        if (bytes[0] == LEASE_HEARTBEAT) { /* which all members get, so their views agree */
            peer->heard_ms = now_ms;
            update_view(core);
        } else if (peer->is_present) {
            dispatch(core, peer, bytes, len);
        }
    }
}

void lease_wake_at(struct lease_core *core, uint64_t at_ms)
{
    core->wake_ms = MIN(core->wake_ms, at_ms);
}

bool lease_may_send(struct lease_core *core, const struct lease_peer *peer)
{
    if (core->budget == 0) {
        lease_wake_at(core, core->now_ms + 1);
    }
    return core->budget != 0 || peer->member.id == core->self;
}

void lease_send(struct lease_core *core, struct lease_peer *peer, const uint8_t *bytes, size_t len)
{
    if (peer->member.id == core->self) {
        dispatch(core, peer, bytes, len);
        lease_wake_at(core, core->now_ms);
        return;
    }
    core->stats.messages++;
    if (--core->budget == 0) {
        const struct lease_peer *next = peer->hh.next;
        core->next_peer = next != NULL ? next->member.id : 0;
    }
    core->ops->send(core->ctx, peer->member.id, bytes, len);
}

/* The peer may have two paced messages for every other member to send first. */
uint64_t lease_timeout_ms(const struct lease_core *core, const struct lease_peer *peer)
{
    uint64_t backlog_ms = 2 * core->present_count / MESSAGES_PER_MS;
    return MIN(TIMEOUT_MIN_MS + 2 * (uint64_t)peer->member.rtt_ms + backlog_ms,
               (uint64_t)TIMEOUT_MAX_MS);
}

/* Gossip does not watch a node that has left, although its requests may last for minutes. */
static void send_heartbeat(struct lease_core *core, struct lease_peer *peer)
{
    static const uint8_t message[] = {LEASE_HEARTBEAT};
    if (peer->member.id != core->self && core->now_ms >= peer->heartbeat_due_ms &&
        lease_may_send(core, peer)) {
        peer->heartbeat_due_ms = core->now_ms + HEARTBEAT_MS;
        lease_send(core, peer, message, sizeof(message));
    }
}

static void run_peers(struct lease_core *core)
{
    bool is_leaving = find_peer(core, core->self)->member.leaving && core->leases != NULL;
    struct lease_peer *peer = find_peer(core, core->next_peer);
    for (size_t left = HASH_COUNT(core->peers); left > 0; left--, peer = peer->hh.next) {
        peer = peer != NULL ? peer : core->peers;
        if (is_leaving) {
            send_heartbeat(core, peer);
        }
        if (peer->is_present) {
            ledger_run(core, peer);
            holder_run(core, peer);
        }
    }
}

static bool has_exited_member(const struct lease_core *core)
{
    for (const struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        if (peer->is_present && !is_present(core, peer)) {
            return true;
        }
    }
    return false;
}

uint64_t lease_run(struct lease_core *core, uint64_t now_ms)
{
    enum { LOCAL_STEPS_MAX = 8 };
    advance(core, now_ms);
    uint64_t earned = MIN(now_ms - core->budget_ms, (uint64_t)MESSAGES_BURST) * MESSAGES_PER_MS;
    core->budget = (uint32_t)MIN(core->budget + earned, (uint64_t)MESSAGES_BURST);
    core->budget_ms = now_ms;
    if (has_exited_member(core)) {
        update_view(core);
    }
    core->wake_ms = now_ms;
    for (int step = 0; step < LOCAL_STEPS_MAX && core->wake_ms <= now_ms; step++) {
        core->wake_ms = UINT64_MAX;
        ledger_decide_due(core);
        run_peers(core);
    }
    bool is_idle = core->leases == NULL && core->ledgers == NULL;
    core->run_ms = now_ms;
    return MIN(MAX(core->wake_ms, now_ms + 1), now_ms + (is_idle ? IDLE_TICK_MS : TICK_MS));
}

struct lease_stats lease_get_stats(const struct lease_core *core)
{
    struct lease_stats stats = core->stats;
    stats.keys = HASH_COUNT(core->leases);
    stats.coordinated = HASH_COUNT(core->ledgers);
    for (const struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        stats.unreachable += peer->is_present && peer->is_unreachable;
        stats.awaited += peer->is_present && !peer->is_synced && core->ledgers != NULL;
    }
    return stats;
}
