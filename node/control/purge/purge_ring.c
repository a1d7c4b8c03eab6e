/*
 * Chooses the slot that a batch overwrites, and deletes the rows of former writers.
 */
#include "node/control/purge/purge_int.h"

#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <string.h>

enum {
    LAG_GRACE_MS = 1000, /* for running members to fetch a row before it is overwritten */
    SWEEP_GAP_MS = 10000,
    ORPHANS_KEPT = 64,
    ORPHANS_DELETED_MAX = 1024,
};

/* In the order in which slots are reused. */
enum slot_state {
    SLOT_REPLICATED, /* every member has the row */
    SLOT_UNUSED,
    SLOT_AWAITED, /* only members that are down lack it */
    SLOT_LAGGING, /* a running member lacks it */
    SLOT_WRITING,
};

struct ring_view {
    const struct row *rows[PURGE_SLOTS];
    enum slot_state states[PURGE_SLOTS];
};

static const struct row *slot_row(const struct gossip *core, unsigned slot)
{
    char id[PURGE_ROW_ID_MAX];
    size_t len = purge_row_id(gossip_origin(core), slot, id);
    return gossip_find(core, PURGE_ROW_KIND, id, len);
}

static void read_ring(const struct purge_ring *ring, const struct gossip *core,
                      struct ring_view *view)
{
    uint64_t by_all = UINT64_MAX;
    uint64_t by_running = UINT64_MAX;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        by_all = member->state != MEMBER_LEFT ? MIN(by_all, member->acked_seq) : by_all;
        by_running = status_is_running(member) ? MIN(by_running, member->acked_seq) : by_running;
    }
    for (unsigned i = 0; i < PURGE_SLOTS; i++) {
        view->rows[i] = slot_row(core, i);
        uint64_t seq = purge_row_seq(view->rows[i]);
        view->states[i] = ring->slots[i].is_writing ? SLOT_WRITING
                          : view->rows[i] == NULL   ? SLOT_UNUSED
                          : seq <= by_all           ? SLOT_REPLICATED
                          : seq <= by_running       ? SLOT_AWAITED
                                                    : SLOT_LAGGING;
    }
}

bool purge_ring_is_pacing(const struct purge_ring *ring, const struct gossip *core,
                          const char *scope)
{
    struct ring_view view;
    uint64_t lagging = 0;
    uint64_t last_ms = 0;
    read_ring(ring, core, &view);
    for (unsigned i = 0; i < PURGE_SLOTS; i++) {
        if (view.states[i] == SLOT_LAGGING && strcmp(ring->slots[i].scope, scope) == 0) {
            lagging++;
            last_ms = MAX(last_ms, ring->slots[i].written_ms);
        }
    }
    /* The ring then lasts for almost 3 s, and no batch waits for more than 256 ms. */
    return time_mono_ms() < last_ms + lagging * lagging / 4;
}

/* Prefers the scope with the most slots, so that a flood overwrites its own rows. */
static uint64_t eviction_rank(const struct purge_ring *ring, const struct ring_view *view,
                              unsigned slot)
{
    uint64_t others = PURGE_SLOTS;
    for (unsigned i = 0; i < PURGE_SLOTS; i++) {
        others -= strcmp(ring->slots[i].scope, ring->slots[slot].scope) == 0 ? 1U : 0U;
    }
    return (uint64_t)view->states[slot] * PURGE_SLOTS + others;
}

/* Returns PURGE_SLOTS if the batch has to wait. */
static unsigned choose_slot(const struct purge_ring *ring, const struct ring_view *view)
{
    unsigned best = 0;
    uint64_t best_rank = eviction_rank(ring, view, 0);
    for (unsigned i = 1; i < PURGE_SLOTS; i++) {
        uint64_t rank = eviction_rank(ring, view, i);
        if (rank < best_rank ||
            (rank == best_rank && ring->slots[i].written_ms < ring->slots[best].written_ms)) {
            best = i;
            best_rank = rank;
        }
    }
    bool is_recent = time_mono_ms() < ring->slots[best].written_ms + LAG_GRACE_MS;
    return view->states[best] == SLOT_WRITING || (view->states[best] == SLOT_LAGGING && is_recent)
               ? PURGE_SLOTS
               : best;
}

/* ---- rows of former writers ---- */

struct purge_sweep {
    const struct gossip *core;
    struct gossip_change *changes; /* the batch, then the deletions */
    size_t count;
};

static bool has_writer(const struct gossip *core, const struct row *row)
{
    const struct gossip_member *member = member_with_id(core, row->dot.origin.node);
    return member != NULL && member->generation <= row->dot.origin.generation;
}

static bool add_if_orphan(void *arg, const struct row *row)
{
    struct purge_sweep *sweep = arg;
    if (row->kind == PURGE_ROW_KIND && row_is_live(row) && !has_writer(sweep->core, row)) {
        sweep->changes[sweep->count++] = (struct gossip_change){
            .kind = PURGE_ROW_KIND, .flags = ROW_TOMBSTONE, .id = row->id, .id_len = row->id_len};
    }
    return sweep->count <= ORPHANS_DELETED_MAX;
}

int purge_ring_write(struct purge_ring *ring, struct gossip *core,
                     const Skein__Rows__PurgeBatch *batch, uint64_t *ret_token, unsigned *ret_slot,
                     struct err_info *err)
{
    struct ring_view view;
    read_ring(ring, core, &view);
    unsigned slot = choose_slot(ring, &view);
    if (slot == PURGE_SLOTS) {
        return err_set(err, RC_BUSY, "earlier purges have not reached the other nodes; try again");
    }
    bool sweeps = time_mono_ms() >= ring->sweep_ms;
    struct purge_sweep sweep = {
        core, mem_array(sweeps ? ORPHANS_DELETED_MAX + 1 : 1, sizeof(*sweep.changes)), 1};
    if (sweeps) {
        gossip_each_resident_row(core, add_if_orphan, &sweep);
        ring->sweep_ms = time_mono_ms() + SWEEP_GAP_MS;
    }
    Skein__Rows__PurgeBatch whole = *batch;
    if (sweep.count > 1 + ORPHANS_KEPT) {
        whole.deleted_row = mem_strndup(sweep.changes[1].id, sweep.changes[1].id_len);
    } else {
        sweep.count = 1;
    }
    char id[PURGE_ROW_ID_MAX];
    size_t len = 0;
    uint8_t *value =
        purge_row_encode(&whole, view.rows[slot], view.states[slot] != SLOT_REPLICATED, &len);
    sweep.changes[0] = (struct gossip_change){
        .kind = PURGE_ROW_KIND,
        .id = id,
        .id_len = purge_row_id(gossip_origin(core), slot, id),
        .value = value,
        .value_len = len,
    };
    int rc = gossip_write(core, sweep.changes, sweep.count, gossip_net_now(), ret_token, err);
    if (rc == RC_OK) {
        ring->slots[slot] = (struct purge_slot){.written_ms = time_mono_ms(), .is_writing = true};
        (void)snprintf(ring->slots[slot].scope, PURGE_SCOPE_MAX, "%s", purge_batch_scope(batch));
        *ret_slot = slot;
    }
    mem_free(whole.deleted_row);
    mem_free(value);
    mem_free(sweep.changes);
    return rc;
}

struct dot purge_ring_written(struct purge_ring *ring, const struct gossip *core, unsigned slot)
{
    ring->slots[slot].is_writing = false;
    return (struct dot){gossip_origin(core), purge_row_seq(slot_row(core, slot))};
}
