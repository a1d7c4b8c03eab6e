/*
 * Deletes history records: beyond the limits of their class, after 30 days, and on request.
 */
#include "node/control/history/history_index.h"

#include "gossip/core/clock.h"
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"

#include <stdlib.h>
#include <string.h>

enum { SWEEP_MS = 60000, FULL_SHARE = 1 << 30 };

static const uint64_t keep_ms = UINT64_C(30) * 24 * 3600 * 1000;

static const struct history_usage limits[HISTORY_CLASSES] = {
    [HISTORY_EDIT] = {HISTORY_EDITS_MAX, 16 << 20},
    [HISTORY_CREATION] = {2000, 2 << 20},
    [HISTORY_ENDPOINTS] = {2000, 4 << 20},
};

struct deletions {
    struct gossip_change *rows;
    size_t count;
};

struct ranked {
    const struct history_entry *entry;
    json_int_t
        share; /* of the class's limit, used by this and the newer records of its namespace */
};

struct gossip_change history_deletion(const struct history_entry *entry)
{
    return (struct gossip_change){.kind = HISTORY_ROW_KIND,
                                  .flags = ROW_TOMBSTONE,
                                  .id = entry->slot,
                                  .id_len = strlen(entry->slot)};
}

static void add(struct deletions *deletions, struct gossip_change row)
{
    if ((deletions->count & (deletions->count - 1)) == 0) {
        deletions->rows = mem_grow(deletions->rows, deletions->count * 2 + 1, sizeof(row));
    }
    if (deletions->count < CHANGE_SET_ROWS_MAX) {
        deletions->rows[deletions->count++] = row;
    }
}

static bool exceeds(struct history_usage usage, struct history_usage limit)
{
    return usage.count > limit.count || usage.bytes > limit.bytes;
}

static int largest_share_first(const void *a, const void *b)
{
    const struct ranked *left = a;
    const struct ranked *right = b;
    return (left->share < right->share) - (left->share > right->share);
}

/* Evicts the oldest records of the namespaces that use the most, down to 90% of the limit. */
static void trim_class(const struct history *history, enum history_class class_,
                       struct deletions *deletions)
{
    const struct history_usage limit = limits[class_];
    struct history_usage usage = history->usage[class_];
    const struct history_entry **list = history_sorted(history);
    struct ranked *ranks = mem_array(usage.count, sizeof(*ranks));
    json_t *shares = json_object();
    size_t count = 0;
    for (size_t i = 0; list[i] != NULL; i++) {
        const struct history_object *object = list[i]->object;
        if (list[i]->class_ != class_) {
            continue;
        }
        const char *id = object->key + 1;
        size_t len = object->kind->namespaced ? strcspn(id, "/") : 0;
        size_t cost = MAX(FULL_SHARE / limit.count, FULL_SHARE / limit.bytes * list[i]->bytes);
        json_int_t share = json_integer_value(json_object_getn(shares, id, len)) + (json_int_t)cost;
        (void)json_object_setn_new_nocheck(shares, id, len, json_integer(share));
        ranks[count++] = (struct ranked){list[i], share};
    }
    qsort(ranks, count, sizeof(*ranks), largest_share_first);
    const struct history_usage target = {limit.count / 10 * 9, limit.bytes / 10 * 9};
    for (size_t i = 0; i < count && exceeds(usage, target); i++) {
        add(deletions, history_deletion(ranks[i].entry));
        usage.count--;
        usage.bytes -= ranks[i].entry->bytes;
    }
    json_decref(shares);
    mem_free(ranks);
    mem_free(list);
}

static bool add_if_quarantined(void *arg, const struct row *row)
{
    if (row_kind_has(row->kind, ROWS_QUARANTINE_DELETES) && (row->flags & ROW_QUARANTINED) != 0) {
        add(arg,
            (struct gossip_change){
                .kind = row->kind, .flags = ROW_TOMBSTONE, .id = row->id, .id_len = row->id_len});
    }
    return true;
}

/* A node that lags behind could delete a slot that has been reused since. */
static bool is_sweeper(const struct gossip *core)
{
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state == MEMBER_ALIVE && member->revision > gossip_revision(core)) {
            return false;
        }
    }
    return member_rank_of_self(core) == 0;
}

void history_tick(void *self, struct control *control)
{
    struct history *history = self;
    if (control->phase != NODE_SERVING || gossip_clock_is_disputed(control->core)) {
        return;
    }
    uint64_t now_ms = time_mono_ms();
    uint64_t wall_ms = time_wall_ms();
    wall_ms -= clock_jump_ms(&history->clock, wall_ms, now_ms);
    if (!gossip_writable(history->core)) {
        return;
    }
    bool sweeps = now_ms >= history->sweep_ms && is_sweeper(history->core);
    struct deletions deletions = {0};
    for (enum history_class i = 0; i < HISTORY_CLASSES; i++) {
        if ((history->has_written || sweeps) && exceeds(history->usage[i], limits[i])) {
            trim_class(history, i, &deletions);
        }
    }
    history->has_written = deletions.count > 0; /* check again, because the write may fail */
    if (sweeps && deletions.count == 0) {
        history->sweep_ms = now_ms + SWEEP_MS;
        for (const struct history_entry *at = history->entries; at != NULL; at = at->hh.next) {
            if (hlc_wall_ms(at->hlc) + keep_ms < wall_ms) {
                add(&deletions, history_deletion(at));
            }
        }
    }
    if (history->quarantined != gossip_quarantined(history->core)) {
        gossip_each_resident_row(history->core, add_if_quarantined, &deletions);
        history->quarantined = deletions.count == 0 ? gossip_quarantined(history->core) : 0;
    }
    struct err_info err = {0};
    uint64_t token = 0;
    if (deletions.count > 0 && gossip_write(history->core, deletions.rows, deletions.count,
                                            gossip_net_now(), &token, &err) != RC_OK) {
        history->has_written = true;
    }
    mem_free(deletions.rows);
}

int history_clear(struct history *history, const struct kind *kind, const char *id,
                  uint64_t *ret_token, struct err_info *err)
{
    const struct history_object *object = history_find(history, kind, id);
    if (object == NULL) {
        return err_set(err, RC_NOT_FOUND, "%s \"%s\" has no history", kind->name, id);
    }
    struct deletions deletions = {0};
    for (const struct history_entry *at = object->newest; at != NULL; at = at->next) {
        add(&deletions, history_deletion(at));
    }
    int rc = gossip_write(history->core, deletions.rows, deletions.count, gossip_net_now(),
                          ret_token, err);
    mem_free(deletions.rows);
    return rc;
}
