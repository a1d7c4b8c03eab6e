/*
 * Deletes the parts of AddressLists that a later version of their list has replaced.
 */
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/list_parts.h"
#include "node/control/cluster/membership.h"
#include "node/control/module/module.h"

#include <string.h>

enum { SWEEP_GAP_MS = 60000, RANK_DELAY_MS = 3000, DELETIONS_MAX = 1000 };

struct list_parts {
    bool has_parts;    /* false only if the table has none */
    uint64_t sweep_ms; /* when the node of rank 0 sweeps */
};

struct part_sweep {
    const struct gossip *core;
    bool has_parts;
    size_t count;
    struct gossip_change deletions[DELETIONS_MAX];
};

static bool add_if_unused(void *arg, const struct row *row)
{
    struct part_sweep *sweep = arg;
    char id[ROW_ID_MAX + 1];
    if (row->kind != LIST_PART_ROW_KIND || row->value_len == 0 || !list_part_owner(row, id)) {
        return true;
    }
    sweep->has_parts = true;
    uint16_t kind = kind_by_name("AddressList")->number;
    if (list_part_is_unused(row, gossip_find(sweep->core, kind, id, strlen(id)))) {
        sweep->deletions[sweep->count++] = (struct gossip_change){
            .kind = row->kind, .flags = ROW_TOMBSTONE, .id = row->id, .id_len = row->id_len};
    }
    return sweep->count < DELETIONS_MAX;
}

static void parts_tick(void *self, struct control *control)
{
    struct list_parts *parts = self;
    uint64_t now_ms = time_mono_ms();
    if (!parts->has_parts || control->phase != NODE_SERVING ||
        now_ms < parts->sweep_ms + member_rank_of_self(control->core) * RANK_DELAY_MS) {
        return;
    }
    struct part_sweep *sweep = mem_new(sizeof(*sweep));
    sweep->core = control->core;
    gossip_each_resident_row(control->core, add_if_unused, sweep);
    parts->has_parts = sweep->has_parts;
    uint64_t token = 0;
    struct err_info err = {0};
    if (sweep->count == 0 || gossip_write(control->core, sweep->deletions, sweep->count,
                                          gossip_net_now(), &token, &err) == RC_OK) {
        parts->sweep_ms = now_ms + SWEEP_GAP_MS;
    }
    mem_free(sweep);
}

static void parts_row_changed(void *self, const struct row *row UNUSED,
                              const struct row *old UNUSED)
{
    struct list_parts *parts = self;
    parts->sweep_ms = parts->has_parts ? MIN(parts->sweep_ms, time_mono_ms()) : time_mono_ms();
    parts->has_parts = true;
}

static void parts_object_changed(void *self, const struct objects_change *change)
{
    struct list_parts *parts = self;
    if (change->before != NULL &&
        change->before->kind->descriptor == &skein__address_list__descriptor) {
        parts->sweep_ms = MIN(parts->sweep_ms, time_mono_ms());
    }
}

static int parts_start(struct control *control, struct err_info *err UNUSED)
{
    control->list_parts = mem_new(sizeof(struct list_parts));
    return RC_OK;
}

MODULE(list_parts) = {
    .start = parts_start,
    .object_changed = parts_object_changed,
    .row_changed = parts_row_changed,
    .tick = parts_tick,
    .free = mem_free,
};
