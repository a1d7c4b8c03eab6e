/*
 * Detects diverged tables and holds unexplained removals; see damage.h.
 */
#include "gossip/core/damage.h"

#include "gossip/core/core.h"
#include "node/base/mem.h"

/* ---- unverified and incomplete tables ---- */

void gossip_load_state(struct gossip *core, bool is_unverified, bool is_incomplete)
{
    core->damage.is_unverified = is_unverified;
    core->damage.is_incomplete = is_incomplete;
}

bool gossip_is_incomplete(const struct gossip *core)
{
    return core->damage.is_incomplete;
}

void damage_repaired(struct gossip *core)
{
    if (core->damage.is_incomplete) {
        core->damage.is_incomplete = false;
        core->damage.is_unverified = false;
        core->damage.verified_dirty = true;
        core_wake(core, core->now.mono_ms);
    }
}

void damage_confirm(struct gossip *core)
{
    core->damage.is_confirmed = core->damage.held_count != 0;
    core_wake(core, core->now.mono_ms);
    if (!core->damage.is_incomplete || gossip_is_applying(core)) {
        return;
    }
    for (struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        (void)kv_advance(&core->kv, at->origin, seqmap_max(&at->writes), true);
        kv_raise_collected(&core->kv, at->origin, at->frontier);
    }
    damage_repaired(core);
    gossip_catchup_begin(core, CATCHUP_STORED);
}

void damage_start(struct gossip *core)
{
    if (core->damage.is_unverified) {
        absence_unrecorded(core, core->kv.floor, true, core->collect.has_marker);
    }
    if (core->damage.is_incomplete) {
        generation_lost(core, core->self->pub.generation, "its database is incomplete");
    }
}

static bool has_matched_all(const struct gossip *core)
{
    bool any = core->member_count == 1 && core->join_count == 0;
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *member = core->members[i];
        if (member_is_up(member) && !member->damage.has_matched) {
            return false;
        }
        any = any || member->damage.has_matched;
    }
    return any;
}

/* A member that was down already when this node stopped may have missed deletions of any age. */
bool damage_trusts(const struct gossip *core, const struct stream *stream)
{
    return core->damage.is_unverified && stream->has_discarded_writes &&
           member_find(core, stream->peer)->loaded;
}

/* ---- comparing ---- */

static void release_held(struct damage *damage)
{
    for (size_t i = 0; i < damage->held_count; i++) {
        kv_release(damage->held[i].entry);
    }
    MEM_FREE(damage->held);
    damage->held_count = 0;
    damage->held_peer = 0;
    damage->is_confirmed = false;
}

void damage_on_summary(struct gossip *core, struct member *member,
                       const struct gossip_summary *summary)
{
    if (summary->frontier_hash != core->kv.frontier_hash || gossip_is_applying(core)) {
        return;
    }
    if (summary->audit_root != core->kv.audit_root) {
        core_set_since(core, &member->damage.diverged_ms, true);
        return;
    }
    member->damage = (struct damage_member){.has_matched = true};
    if (core->damage.held_peer == member->pub.id) {
        release_held(&core->damage);
    }
}

bool damage_is_suspected(const struct member *member)
{
    return member_is_up(member) && member->damage.diverged_ms != 0 && !member->damage.is_audited;
}

bool damage_needs_audit(const struct gossip *core, const struct member *member)
{
    uint64_t since = member->damage.diverged_ms;
    return since != 0 && !absence_is_guarded(core) &&
           (core->now.mono_ms >= since + AUDIT_MS ||
            (core->damage.is_unverified && damage_is_suspected(member)));
}

/* ---- unexplained removals ---- */

void gossip_each_unexplained(const struct gossip *core,
                             bool (*visit)(void *arg, const struct row *row), void *arg)
{
    const struct damage *damage = &core->damage;
    for (size_t i = 0; i < damage->held_count && !damage->is_confirmed; i++) {
        if (absence_is_current(&damage->held[i]) && !visit(arg, damage->held[i].entry->row)) {
            return;
        }
    }
}

static bool count_row(void *count, const struct row *row)
{
    (void)row;
    ++*(size_t *)count;
    return true;
}

size_t damage_held(const struct gossip *core)
{
    size_t count = 0;
    gossip_each_unexplained(core, count_row, &count);
    return count;
}

void damage_audited(struct gossip *core, struct member *member, const struct absent *rows,
                    size_t count)
{
    struct damage *damage = &core->damage;
    member->damage.diverged_ms = 0;
    member->damage.is_audited = true;
    if (damage->is_confirmed || (count == 0 && damage->held_peer != member->pub.id)) {
        return;
    }
    if (count > damage_held(core)) {
        const struct row *first = rows[0].entry->row;
        core_event(core, GOSSIP_EVENT_UNEXPLAINED, member,
                   "%s lacks %zu of this node's rows, such as %.*s, and has no record of their "
                   "deletion; this node keeps them",
                   member->pub.name, count, MIN(first->id_len, 80), first->id);
    }
    release_held(damage);
    if (count != 0) {
        damage->held = mem_dup(rows, count * sizeof(*rows));
        damage->held_count = count;
        damage->held_peer = member->pub.id;
    }
    for (size_t i = 0; i < count; i++) {
        kv_hold(rows[i].entry);
    }
}

void damage_tick(struct gossip *core)
{
    struct damage *damage = &core->damage;
    for (size_t i = 0; damage->is_confirmed && i < damage->held_count; i++) {
        if (absence_is_current(&damage->held[i])) {
            collect_remove(core, damage->held[i].entry); /* its record convinces other holders */
        }
    }
    if (damage->held_count != 0 &&
        (damage->is_confirmed || member_find(core, damage->held_peer) == NULL)) {
        release_held(damage);
    }
    if (damage->is_unverified && !damage->is_incomplete && has_matched_all(core)) {
        damage->is_unverified = false;
        damage->verified_dirty = true;
    }
}

void damage_deinit(struct gossip *core)
{
    release_held(&core->damage);
}
