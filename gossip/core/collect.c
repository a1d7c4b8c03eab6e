/*
 * Collects tombstones. collect.h has the numbered rules.
 */
#include "gossip/core/collect.h"

#include "gossip/core/core.h"
#include "node/base/capability.h"

enum {
    STEP_ROWS = 2000,
    STEP_GAP_MS = 5,
    PASS_GAP_MS = 250,
};

bool collect_covers_kind(const struct gossip *core, uint16_t kind)
{
    return kind == core->kv.churn_kind ||
           (core->collect.has_marker && kv_is_object_kind(&core->kv, kind));
}

/* Rule 5. */
static bool is_paused(struct gossip *core, struct collect_group *group)
{
    bool is_churn = group == &core->collect.churn;
    enum capability needed =
        is_churn ? CAPABILITY_COLLECTED_ENDPOINTS : CAPABILITY_COLLECTED_OBJECTS;
    const struct member *old = NULL;
    for (size_t i = 1; i < core->member_count && old == NULL; i++) {
        old = version_lacks(core->members[i]->pub.version, needed) ? core->members[i] : NULL;
    }
    if (old != NULL && !group->paused) {
        core_event(core, GOSSIP_EVENT_WARNING, old,
                   "deleted %s stay in memory and on disk until %s (version %s) is upgraded "
                   "or forgotten",
                   is_churn ? "endpoints" : "objects", old->pub.name, old->pub.version);
    }
    group->paused = old != NULL;
    return group->paused;
}

bool gossip_mark_collection(struct gossip *core, struct gossip_now now)
{
    static const char id[] = "objects";
    const struct gossip_change marker = {
        .kind = COLLECT_MARKER_KIND, .id = id, .id_len = sizeof(id) - 1};
    uint64_t write = 0;
    struct err_info err;
    core->now = now;
    return !core->collect.has_marker && gossip_writable(core) &&
           core->kv.object_graves.count > core->settings.churn_tombstones &&
           !is_paused(core, &core->collect.objects) &&
           gossip_write(core, &marker, 1, now, &write, &err) == RC_OK;
}

/* Rule 7. A write that is dated after the tombstone would win in any case. */
static bool may_have_rival(const struct gossip *core, const struct row *tombstone)
{
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *member = core->members[i];
        uint64_t down_ms =
            member_is_up(member) ? 0 : core->now.mono_ms - member->pub.state_since_ms;
        if (member->synced_wall_ms <= hlc_wall_ms(tombstone->hlc) &&
            hlc_wall_ms(tombstone->created_hlc) + down_ms <= core->now.wall_ms) {
            return true;
        }
    }
    return false;
}

/* Rules 1, 4 and 7. A tombstone from a fast clock stays, so that a new write is dated after it. */
static bool is_collectable(const struct gossip *core, const struct row *row)
{
    bool is_churn = row->kind == core->kv.churn_kind;
    for (uint32_t i = 0; i < row->vector_len; i++) {
        const struct kv_origin *origin = kv_find_origin(&core->kv, row->vector[i].origin);
        if (row->vector[i].seq > MIN(origin->frontier, origin->stored) ||
            (is_churn && origin->churn_rows == 1) ||
            (core->collect.has_marker && row->vector[i].seq == seqmap_max(&origin->writes))) {
            return false;
        }
    }
    size_t hold_limit = (size_t)COLLECT_HOLD_FACTOR * core->settings.churn_tombstones;
    return hlc_wall_ms(row->hlc) < core->now.wall_ms &&
           (is_churn || core->kv.object_graves.count > hold_limit || !may_have_rival(core, row));
}

/* Continues a pass over the tombstones, oldest first. Returns true at its end. */
static bool collect_step(struct gossip *core, struct collect_pass *pass,
                         const struct seqmap *graves)
{
    for (int i = 0; i < STEP_ROWS; i++) {
        const struct seqmap_node *node = seqmap_above(graves, pass->hlc, pass->no);
        if (node == NULL || graves->count <= core->settings.churn_tombstones + pass->skipped) {
            return true;
        }
        pass->hlc = node->seq;
        pass->no = node->tie;
        struct kv_entry *entry = row_table_at(&core->kv.rows, node->tie);
        if (is_collectable(core, entry->row)) {
            kv_collect(&core->kv, entry);
            core_count(core, COUNT_rows_purged);
        } else {
            pass->skipped++;
        }
    }
    return false;
}

static void group_tick(struct gossip *core, struct collect_group *group,
                       const struct seqmap *graves)
{
    if (graves->count <= core->settings.churn_tombstones) {
        return; /* the probe timer brings the next tick */
    }
    if (core->now.mono_ms >= group->next_ms) {
        uint64_t gap = STEP_GAP_MS;
        if (is_paused(core, group) || collect_step(core, &group->pass, graves)) {
            gap = PASS_GAP_MS + group->pass.skipped / 8; /* limits the CPU of futile passes */
            group->pass = (struct collect_pass){0};
        }
        group->next_ms = core->now.mono_ms + gap;
    }
    core_wake(core, group->next_ms);
}

void collect_tick(struct gossip *core)
{
    group_tick(core, &core->collect.churn, &core->kv.churn_graves);
    if (core->collect.has_marker) {
        group_tick(core, &core->collect.objects, &core->kv.object_graves);
    }
}

void collect_remove(struct gossip *core, struct kv_entry *entry)
{
    struct row old = *entry->row;
    inventory_note_change(core, &old, &old);
    kv_collect(&core->kv, entry);
    core_count(core, COUNT_rows_let_go);
    if (old.kind != COLLECT_MARKER_KIND) {
        core->ops->applied(core->ctx, entry->row, &old);
    }
}
