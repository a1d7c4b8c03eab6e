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

/* The rows that only this node has become part of its frontier again. */
static void accept_table(struct gossip *core)
{
    for (struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        if (kv_is_ahead(at, at->frontier)) {
            (void)kv_advance(&core->kv, at->origin, seqmap_max(&at->writes), true);
            kv_raise_collected(&core->kv, at->origin, at->frontier);
        }
    }
    core->damage.is_incomplete = false;
    core->damage.is_unverified = false;
    core->damage.verified_dirty = true;
    core_wake(core, core->now.mono_ms);
}

/* Whether a number is missing among the writes that no peer has covered. */
static bool has_gap(const struct kv *kv, const struct kv_origin *origin)
{
    uint64_t last = origin->frontier != 0 ? origin->frontier : kv_highest(kv, origin->origin);
    const struct seqmap_node *node = seqmap_above(&origin->writes, origin->frontier, UINT64_MAX);
    while (node != NULL && node->seq <= last + 1) {
        last = node->seq;
        node = seqmap_above(&origin->writes, last, UINT64_MAX);
    }
    return node != NULL && origin->versions != 0;
}

bool damage_try_repair(struct gossip *core)
{
    bool has_gaps = false;
    for (const struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        has_gaps = has_gaps || has_gap(&core->kv, at);
    }
    for (size_t i = 1; i < core->member_count && has_gaps; i++) { /* unless a sound peer has them */
        const struct member *member = core->members[i];
        has_gaps =
            member->catchup.state < CATCHUP_STORED || !gossip_has_same_rows(core, &member->pub);
    }
    if (has_gaps || gossip_is_applying(core)) {
        return false;
    }
    accept_table(core);
    return true;
}

/* An incomplete table may have a change-set only in part, which no serving node may get. */
bool damage_may_send(const struct gossip *core, const struct member *member)
{
    return !core->damage.is_incomplete || member->damage.is_incomplete;
}

static void remove_recorded_rows(struct gossip *core)
{
    size_t count = 0;
    uint32_t *numbers = row_table_numbers(&core->kv.rows, NULL, &count);
    for (size_t i = 0; i < count; i++) {
        struct row *row = row_table_copy(&core->kv.rows, numbers[i]);
        if (row_is_live(row) && !kv_covers(&core->kv, row) &&
            absence_verdict(core, row) == EVIDENCE_DELETED) {
            collect_remove(core, row_table_at(&core->kv.rows, numbers[i]));
        }
        mem_free(row);
    }
    mem_free(numbers);
}

void damage_confirm(struct gossip *core)
{
    core->damage.is_confirmed = core->damage.held_count != 0;
    core_wake(core, core->now.mono_ms);
    if (core->damage.is_incomplete && !gossip_is_applying(core)) {
        remove_recorded_rows(core);
        accept_table(core);
        gossip_catchup_begin(core, CATCHUP_STORED);
    }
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

/* A new member proves nothing, because it may have copied this node. */
static bool is_former_peer(const struct member *member)
{
    return member->loaded || member->loaded_down;
}

static bool has_matched_all(const struct gossip *core)
{
    bool has_peers = false;
    bool any = false;
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *member = core->members[i];
        if (member_is_up(member) && !member->damage.has_matched) {
            return false;
        }
        has_peers = has_peers || is_former_peer(member);
        any = any || (is_former_peer(member) && member->damage.has_matched);
    }
    return any || !has_peers;
}

enum audit_trust damage_trust(const struct gossip *core, const struct member *member,
                              bool is_current)
{
    if (!core->damage.is_unverified) {
        return TRUST_NONE;
    }
    bool is_decided = is_current;
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *other = core->members[i];
        if (is_former_peer(other) && other->damage.has_matched) {
            return TRUST_NONE; /* the member is the one that differs */
        }
        is_decided =
            is_decided && (other == member || !is_former_peer(other) || !member_is_up(other) ||
                           other->damage.diverged_ms != 0 || other->damage.is_audited);
    }
    if (!is_decided) {
        return TRUST_UNDECIDED;
    }
    /* A member that was down already when this node stopped may have missed expired deletions. */
    return member->loaded ? TRUST_ALL : TRUST_ABOVE_FLOOR;
}

bool gossip_awaits_comparison(const struct gossip *core)
{
    bool has_peer = false;
    for (size_t i = 1; i < core->member_count && core->damage.is_unverified; i++) {
        const struct member *member = core->members[i];
        if (member->damage.has_matched || member->damage.is_audited) {
            return false;
        }
        has_peer = has_peer || member_is_up(member);
    }
    return has_peer;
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
    member->damage.is_incomplete =
        summary->revision == 0 && summary->row_count != 0 && !summary->ready;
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

void damage_audited(struct gossip *core, const struct stream *stream, const struct absent *rows,
                    size_t count)
{
    struct damage *damage = &core->damage;
    struct member *member = member_find(core, stream->peer);
    if (stream->ignored == 0 || stream->trust != TRUST_UNDECIDED) {
        if (stream->ignored != 0 && !member->damage.is_audited) {
            core_event(core, GOSSIP_EVENT_WARNING, member,
                       "%s has %zu rows that this node lacks and that may have been deleted; see "
                       "the quarantine of that node",
                       member->pub.name, stream->ignored);
        }
        member->damage.diverged_ms = 0;
        member->damage.is_audited = true;
    }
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
