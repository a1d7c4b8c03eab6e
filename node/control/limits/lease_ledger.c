/*
 * A node as the coordinator of keys: it records what each holder may have, and grants the rest.
 *
 * A new ledger grants nothing until every member has confirmed the view and reported its leases.
 * That includes the previous coordinator, which has given up the key by then.
 */
#include "node/base/byte_order.h"
#include "node/control/limits/lease_int.h"

#include <utlist.h>

enum { RESEND_MAX_MS = 500, DECISIONS_MAX = 256 /* per step, to keep the loop's turns short */ };

/* A restarted holder counts from another random number, which is practically never this close. */
static const uint64_t SEQ_WINDOW = UINT64_C(1) << 32;

static void schedule(struct lease_core *core, struct lease_ledger *ledger, uint64_t due_ms)
{
    if (ledger->due_ms == UINT64_MAX && due_ms != UINT64_MAX) {
        DL_APPEND(core->due, ledger);
    } else if (ledger->due_ms != UINT64_MAX && due_ms == UINT64_MAX) {
        DL_DELETE(core->due, ledger);
    }
    ledger->due_ms = due_ms;
    lease_wake_at(core, due_ms);
}

static void queue_grant(struct lease_row *row)
{
    if (!row->is_queued) {
        row->is_queued = true;
        DL_APPEND(row->holder->grants, row);
    }
}

static void unqueue_grant(struct lease_row *row)
{
    if (row->is_queued) {
        row->is_queued = false;
        DL_DELETE(row->holder->grants, row);
    }
}

/* An empty ledger is removed by its next decision. */
static void remove_row(struct lease_core *core, struct lease_row *row)
{
    struct lease_ledger *ledger = row->ledger;
    size_t at = ledger->row_count - 1;
    while (ledger->rows[at] != row) {
        at--;
    }
    ledger->rows[at] = ledger->rows[--ledger->row_count];
    unqueue_grant(row);
    DL_DELETE2(row->holder->rows, row, peer_prev, peer_next);
    mem_free(row);
    schedule(core, ledger, 0);
}

static void remove_ledger(struct lease_core *core, struct lease_ledger *ledger)
{
    while (ledger->row_count != 0) {
        remove_row(core, ledger->rows[ledger->row_count - 1]);
    }
    schedule(core, ledger, UINT64_MAX);
    HASH_DEL(core->ledgers, ledger);
    mem_free(ledger->rows);
    mem_free(ledger);
}

static struct lease_row *find_or_add_row(struct lease_core *core, struct lease_peer *holder,
                                         uint64_t key)
{
    struct lease_ledger *ledger = NULL;
    HASH_FIND(hh, core->ledgers, &key, sizeof(key), ledger);
    if (ledger == NULL) {
        if (lease_coordinator(core, key)->member.id != core->self) {
            return NULL; /* the holder repeats its report until the views agree */
        }
        ledger = mem_new(sizeof(*ledger));
        *ledger =
            (struct lease_ledger){.key = key, .is_complete = core->is_synced, .due_ms = UINT64_MAX};
        HASH_ADD(hh, core->ledgers, key, sizeof(ledger->key), ledger);
    }
    for (size_t i = 0; i < ledger->row_count; i++) {
        if (ledger->rows[i]->holder == holder) {
            return ledger->rows[i];
        }
    }
    struct lease_row *row = mem_new(sizeof(*row));
    *row = (struct lease_row){.ledger = ledger, .holder = holder};
    DL_APPEND2(holder->rows, row, peer_prev, peer_next);
    ledger->rows = mem_grow(ledger->rows, ledger->row_count + 1, sizeof(struct lease_row *));
    ledger->rows[ledger->row_count++] = row;
    return row;
}

void ledger_on_report(struct lease_core *core, struct lease_peer *from, uint64_t seq,
                      const uint8_t *entry)
{
    struct lease_row *row = find_or_add_row(core, from, get_be64(entry));
    if (row == NULL) {
        return;
    }
    schedule(core, row->ledger, 0);
    if (row->seq != 0 && row->seq - seq < SEQ_WINDOW) {
        return;
    }
    struct lease_report report = {
        .limit = (uint32_t)get_be(entry + 8, LEASE_COUNT_BYTES),
        .allowed = (uint32_t)get_be(entry + 11, LEASE_COUNT_BYTES),
        .held = (uint32_t)get_be(entry + 14, LEASE_COUNT_BYTES),
        .wanted = (uint32_t)get_be(entry + 17, LEASE_COUNT_BYTES),
        .pinned = (uint32_t)get_be(entry + 20, LEASE_COUNT_BYTES),
    };
    report.held = MAX(report.held, report.allowed);
    report.pinned = MIN(report.pinned, report.held);
    if ((report.held == report.pinned) != (row->report.held == row->report.pinned)) {
        row->turn_ms = core->now_ms;
    }
    row->report = report;
    row->seq = seq;
    row->round = from->round;
    row->claimed = report.held;
    row->granted = report.allowed;
    row->pending_ms = 0;
    queue_grant(row);
}

/* ---- rounds ---- */

void ledger_begin_round(struct lease_core *core, struct lease_peer *peer)
{
    peer->round = ++core->counter;
    peer->is_synced = false;
    peer->round_ms = 0;
    peer->sync_due_ms = 0;
    core->is_synced = false;
}

/* A node that coordinates nothing asks nothing. */
static bool runs_rounds(const struct lease_core *core)
{
    return core->ledgers != NULL || core->needs_round;
}

static void finish_rounds(struct lease_core *core)
{
    if (core->is_synced) {
        return;
    }
    bool is_waiting = core->now_ms < core->unsure_until_ms;
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        peer->round_ms = runs_rounds(core) ? peer->round_ms : 0; /* else no SYNC is repeated */
        bool is_silent = peer->round_ms != 0 && core->now_ms - peer->round_ms >= LEASE_SILENT_MS;
        is_waiting = is_waiting || (peer->is_present && !peer->is_synced && !is_silent);
    }
    if (is_waiting) {
        return;
    }
    core->is_synced = true;
    core->needs_round = false;
    for (struct lease_ledger *ledger = core->ledgers; ledger != NULL; ledger = ledger->hh.next) {
        ledger->is_complete = true;
        schedule(core, ledger, 0);
    }
}

void ledger_on_synced(struct lease_core *core, struct lease_peer *from, uint64_t round,
                      bool is_unsure)
{
    if (round != from->round || from->is_synced) {
        return;
    }
    from->is_synced = true;
    core->unsure_until_ms = is_unsure ? core->unsure_until_ms : 0;
    lease_wake_at(core, core->now_ms);
    struct lease_row *row, *next;
    DL_FOREACH_SAFE2(from->rows, row, next, peer_next)
    {
        if (row->round != round) {
            remove_row(core, row);
        }
    }
}

void ledger_on_view(struct lease_core *core)
{
    struct lease_ledger *ledger, *next;
    HASH_ITER (hh, core->ledgers, ledger, next) {
        if (lease_coordinator(core, ledger->key)->member.id != core->self) {
            remove_ledger(core, ledger);
        }
    }
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        struct lease_row *row, *next_row;
        DL_FOREACH_SAFE2(peer->is_present ? NULL : peer->rows, row, next_row, peer_next)
        {
            remove_row(core, row);
        }
        ledger_begin_round(core, peer);
    }
}

void ledger_reset(struct lease_core *core)
{
    core->needs_round = runs_rounds(core);
    struct lease_ledger *ledger, *next;
    HASH_ITER (hh, core->ledgers, ledger, next) {
        remove_ledger(core, ledger);
    }
    for (struct lease_peer *peer = core->peers; peer != NULL; peer = peer->hh.next) {
        ledger_begin_round(core, peer);
    }
}

/* ---- decisions ---- */

static uint64_t resend_delay_ms(const struct lease_core *core, const struct lease_peer *peer,
                                uint64_t waited_ms)
{
    return lease_timeout_ms(core, peer) + MIN(waited_ms / 2, (uint64_t)RESEND_MAX_MS);
}

/* The lowest limit applies while a change of the Backend spreads. */
static uint32_t limit_of(const struct lease_ledger *ledger)
{
    uint32_t limit = 0;
    for (size_t i = 0; i < ledger->row_count; i++) {
        uint32_t other = ledger->rows[i]->report.limit;
        limit = limit == 0 || (other != 0 && other < limit) ? other : limit;
    }
    return limit;
}

static void grant_targets(struct lease_ledger *ledger, uint32_t limit)
{
    uint64_t claimed = 0;
    for (size_t i = 0; i < ledger->row_count; i++) {
        claimed += ledger->rows[i]->claimed;
    }
    for (size_t i = 0; i < ledger->row_count; i++) {
        struct lease_row *row = ledger->rows[i];
        uint64_t others = claimed - row->claimed;
        uint32_t slots = (uint32_t)MIN((uint64_t)row->target, limit - MIN(others, (uint64_t)limit));
        if (slots != row->granted) {
            row->granted = slots;
            row->claimed = MAX(row->claimed, slots);
            claimed = others + row->claimed;
            queue_grant(row);
        }
    }
}

/* Repeats a grant until the holder confirms it. Returns when to look at the row again. */
static uint64_t follow_up(struct lease_core *core, struct lease_row *row)
{
    if (row->granted == row->report.allowed && row->claimed == row->report.held) {
        row->pending_ms = 0;
        return UINT64_MAX;
    }
    if (row->pending_ms == 0 || row->resend_ms <= core->now_ms) {
        row->pending_ms = row->pending_ms != 0 ? row->pending_ms : core->now_ms;
        uint64_t waited_ms = core->now_ms - row->pending_ms;
        row->resend_ms = core->now_ms + resend_delay_ms(core, row->holder, waited_ms);
        queue_grant(row);
    }
    return row->resend_ms;
}

/* A holder that cannot be reached must not keep the slots from all others. */
static void remove_silent_rows(struct lease_core *core, struct lease_ledger *ledger)
{
    for (size_t i = ledger->row_count; i-- > 0;) {
        struct lease_row *row = ledger->rows[i];
        if (row->pending_ms != 0 && core->now_ms - row->pending_ms >= LEASE_SILENT_MS) {
            struct lease_peer *holder = row->holder;
            uint64_t since_ms = row->pending_ms;
            remove_row(core, row);
            ledger_begin_round(core, holder);
            holder->round_ms = since_ms;
        }
    }
}

static void decide(struct lease_core *core, struct lease_ledger *ledger)
{
    remove_silent_rows(core, ledger);
    if (ledger->row_count == 0) {
        remove_ledger(core, ledger);
        return;
    }
    uint64_t due_ms = UINT64_MAX;
    if (ledger->is_complete) {
        uint32_t limit = limit_of(ledger);
        if (lease_share(ledger, limit, core->present_count, core->now_ms)) {
            due_ms = core->now_ms + LEASE_TURN_MS / 2;
        }
        grant_targets(ledger, limit);
    }
    for (size_t i = 0; i < ledger->row_count; i++) {
        uint64_t row_due_ms = follow_up(core, ledger->rows[i]);
        due_ms = MIN(due_ms, row_due_ms);
    }
    schedule(core, ledger, due_ms);
}

void ledger_decide_due(struct lease_core *core)
{
    finish_rounds(core);
    size_t decisions = 0;
    struct lease_ledger *ledger, *next;
    DL_FOREACH_SAFE (core->due, ledger, next) {
        if (ledger->due_ms > core->now_ms) {
            lease_wake_at(core, ledger->due_ms);
        } else if (decisions++ < DECISIONS_MAX) {
            decide(core, ledger);
        } else {
            lease_wake_at(core, core->now_ms);
            return;
        }
    }
}

/* ---- sending ---- */

static void send_grants(struct lease_core *core, struct lease_peer *peer)
{
    uint8_t message[LEASE_MESSAGE_MAX] = {LEASE_GRANT};
    size_t len = 1;
    for (; peer->grants != NULL && len + LEASE_GRANT_ENTRY <= sizeof(message);
         len += LEASE_GRANT_ENTRY) {
        struct lease_row *row = peer->grants;
        put_be64(message + len, row->ledger->key);
        put_be64(message + len + 8, row->seq);
        put_be(message + len + 16, row->granted, LEASE_COUNT_BYTES);
        message[len + 19] = row->pending_ms != 0;
        unqueue_grant(row);
        if (row->report.limit == 0 && row->claimed == 0) {
            remove_row(core, row);
        }
    }
    lease_send(core, peer, message, len);
}

static void send_sync(struct lease_core *core, struct lease_peer *peer)
{
    if (peer->sync_due_ms <= core->now_ms && lease_may_send(core, peer)) {
        uint8_t message[LEASE_SYNC_BYTES] = {LEASE_SYNC};
        put_be64(message + 1, peer->round);
        put_be64(message + 9, core->view);
        peer->round_ms = peer->round_ms != 0 ? peer->round_ms : core->now_ms;
        peer->sync_due_ms =
            core->now_ms + resend_delay_ms(core, peer, core->now_ms - peer->round_ms);
        lease_send(core, peer, message, sizeof(message));
    }
    lease_wake_at(core, MAX(peer->sync_due_ms, core->now_ms + 1));
}

void ledger_run(struct lease_core *core, struct lease_peer *peer)
{
    if (!peer->is_synced && runs_rounds(core)) {
        send_sync(core, peer);
    }
    if (peer->grants != NULL && lease_may_send(core, peer)) {
        send_grants(core, peer);
    }
    if (peer->grants != NULL) {
        lease_wake_at(core, core->now_ms + 1);
    }
}
