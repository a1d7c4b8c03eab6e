/*
 * Divides the limit of one key among its holders.
 *
 * The limit is handed out in stages. Each stage raises the holders evenly towards a goal (max-min
 * fairness), and slots that cannot be divided go to the holders whose turn it is. Slots that long
 * requests have pinned are set aside first, so that they do not use up their node's share.
 */
#include "node/control/limits/lease_int.h"

#include <stdlib.h>

enum share_stage {
    STAGE_WANTED = 0,
    STAGE_KEPT_ONE, /* so that idle nodes do not take the last slots from each other */
    STAGE_ONE,      /* so that the first request on an idle node need not wait */
    STAGE_HEADROOM, /* so that load can grow while a report is on its way */
    STAGE_KEPT,     /* so that no lease changes without need */
    STAGE_COUNT,
};

struct share {
    struct lease_row *row;
    int64_t rank; /* the lowest gets a slot first */
    uint32_t pinned;
    uint32_t goal;  /* of the current stage, beyond `pinned` */
    uint32_t slots; /* beyond `pinned` */
    bool is_excluded;
};

/* First come the holders whose turn has just begun, then the nodes that have been without slots
 * for longest, and last the holders that have had slots for longest. */
static int64_t rank_of(const struct lease_row *row, uint64_t now_ms)
{
    const struct lease_report *report = &row->report;
    bool has_slots = report->held > report->pinned;
    if (row->granted > report->pinned && report->wanted > report->pinned &&
        (!has_slots || now_ms - row->turn_ms < LEASE_TURN_MS)) {
        return -1;
    }
    return has_slots ? INT64_MAX - (int64_t)row->turn_ms : (int64_t)row->turn_ms;
}

static int compare_shares(const void *left, const void *right)
{
    const struct share *a = left;
    const struct share *b = right;
    if (a->rank != b->rank) {
        return a->rank < b->rank ? -1 : 1;
    }
    return a->row->holder->member.id < b->row->holder->member.id ? -1 : 1;
}

static uint32_t goal_of(const struct lease_row *row, enum share_stage stage, uint32_t standing)
{
    if (row->report.limit == 0) {
        return 0;
    }
    if (stage == STAGE_WANTED) {
        return row->report.wanted;
    }
    if (row->holder->member.leaving) {
        return 0;
    }
    if (stage == STAGE_KEPT_ONE || stage == STAGE_ONE) {
        return (stage == STAGE_ONE ? standing : row->granted) != 0;
    }
    return stage == STAGE_HEADROOM ? MAX(2 * row->report.wanted, standing) : row->granted;
}

static uint64_t cost_of_level(const struct share *shares, size_t count, uint32_t level)
{
    uint64_t cost = 0;
    for (size_t i = 0; i < count; i++) {
        uint32_t slots = MIN(shares[i].goal, level);
        cost += slots - MIN(slots, shares[i].slots);
    }
    return cost;
}

/* Returns the slots that are left. */
static uint32_t fill(struct share *shares, size_t count, uint32_t left)
{
    uint32_t low = 0;
    uint32_t high = 0;
    for (size_t i = 0; i < count; i++) {
        high = MAX(high, shares[i].goal);
    }
    while (low < high) {
        uint32_t level = high - (high - low) / 2;
        if (cost_of_level(shares, count, level) <= left) {
            low = level;
        } else {
            high = level - 1;
        }
    }
    left -= (uint32_t)cost_of_level(shares, count, low);
    for (size_t i = 0; i < count; i++) {
        struct share *share = &shares[i];
        share->slots = MAX(share->slots, MIN(share->goal, low));
        if (left != 0 && share->slots == low && share->goal > low) {
            share->slots++;
            left--;
        }
    }
    return left;
}

/* Sets the targets of the rows that are not excluded. */
static void divide(struct share *shares, size_t count, uint32_t slots, uint32_t standing)
{
    uint64_t pinned = 0;
    for (size_t i = 0; i < count; i++) {
        pinned += shares[i].is_excluded ? 0 : shares[i].row->report.pinned;
    }
    pinned = pinned < slots ? pinned : 0; /* else the other nodes would never get a turn */
    slots -= (uint32_t)pinned;
    for (size_t i = 0; i < count; i++) {
        shares[i].pinned = pinned != 0 ? shares[i].row->report.pinned : 0;
        shares[i].slots = 0;
    }
    for (int stage = 0; stage < STAGE_COUNT && slots != 0; stage++) {
        for (size_t i = 0; i < count; i++) {
            uint32_t goal = goal_of(shares[i].row, (enum share_stage)stage, standing);
            shares[i].goal = shares[i].is_excluded ? 0 : goal - MIN(goal, shares[i].pinned);
        }
        slots = fill(shares, count, slots);
    }
    for (size_t i = 0; i < count; i++) {
        if (!shares[i].is_excluded) {
            shares[i].row->target = shares[i].pinned + shares[i].slots;
        }
    }
}

bool lease_share(struct lease_ledger *ledger, uint32_t limit, size_t members, uint64_t now_ms)
{
    size_t count = ledger->row_count;
    struct share *shares = mem_array(count, sizeof(*shares));
    for (size_t i = 0; i < count; i++) {
        shares[i] =
            (struct share){.row = ledger->rows[i], .rank = rank_of(ledger->rows[i], now_ms)};
    }
    qsort(shares, count, sizeof(*shares), compare_shares);
    /* An idle node keeps half of an equal share. The free half is granted in one round trip. */
    uint32_t standing = limit < members ? 0 : MAX((uint32_t)(limit / (2 * members)), 1U);
    divide(shares, count, limit, standing);

    /* Revoked slots return only when their requests end. The other holders share what remains. */
    uint64_t occupied = 0;
    for (size_t i = 0; i < count; i++) {
        const struct lease_row *row = shares[i].row;
        shares[i].is_excluded = row->report.held > MAX(row->report.allowed, row->target);
        occupied += shares[i].is_excluded ? row->report.held : 0;
    }
    if (occupied != 0) {
        divide(shares, count, limit - (uint32_t)MIN(occupied, (uint64_t)limit), standing);
    }
    bool starves = false;
    for (size_t i = 0; i < count; i++) {
        struct lease_row *row = shares[i].row;
        ledger->rows[i] = row; /* free slots are granted in this order */
        starves = starves || (row->report.wanted > row->target && shares[i].slots == 0);
    }
    mem_free(shares);
    return starves && occupied < limit;
}
