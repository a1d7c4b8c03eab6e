/*
 * Follows which members hold each address, and reports every change to the watches.
 */
#include "gossip/core/catchup.h"
#include "gossip/net/gossip_net.h"
#include "node/base/capability.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/condition.h"
#include "node/control/cluster/membership.h"
#include "node/control/failover/recovery.h"
#include "node/control/failover/vips_int.h"
#include "node/control/status/status.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <string.h>

/* Returns a number that differs for each owner and term, or for each set of holders; 0: none. */
static uint64_t survey(const struct vips *vips, struct vip_entry *entry)
{
    const struct gossip *core = vips->control->core;
    uint64_t holders = entry->view.holds ? claim_score(entry->view.term, vips->self) : 0;
    uint64_t term = entry->view.term;
    entry->state.has_other_holder = false;
    entry->state.other_gains = 0;
    entry->state.duty = (struct fitness_duty){0};
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct vips_told told;
        if (member->is_self || !vips_told_read(vips, entry->key, member->id, &told)) {
            continue;
        }
        entry->state.other_gains += told.gains;
        if (told.able && (told.holds || told.yields || !entry->anycast)) {
            fitness_set_add(&entry->state.duty.peers, i);
        }
        for (size_t level = 0; level < MIN(told.gateway, (uint32_t)GATEWAY_SILENT); level++) {
            fitness_set_add(&entry->state.duty.cut_peers[level], i);
        }
        if (!told.holds || member->state > MEMBER_SUSPECT) {
            continue;
        }
        if (entry->anycast) {
            holders += claim_score(0, member->id);
            entry->state.has_other_holder =
                entry->state.has_other_holder || condition_can_serve(core, member);
        } else if (!entry->view.holds && told.term >= term) {
            term = told.term;
            holders = claim_score(term, member->id);
        }
    }
    return holders;
}

/* In a move, this node learns of the new claim before the new owner's fact arrives. */
static bool awaits_owner_fact(const struct vips *vips, const struct vip_entry *entry)
{
    const struct gossip_member *member = member_with_id(vips->control->core, entry->view.owner);
    struct vips_told told;
    return !entry->anycast && member != NULL && !member->is_self && member->state == MEMBER_ALIVE &&
           vips_told_read(vips, entry->key, member->id, &told) && told.able &&
           told.term < entry->view.term;
}

void vips_follow_holders(struct vips *vips)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        bool was_last = vips_is_last_holder(vips, entry);
        uint64_t holders = survey(vips, entry);
        vips->facts_changed = vips->facts_changed || was_last != vips_is_last_holder(vips, entry);
        if (holders != entry->state.holders && (holders != 0 || !awaits_owner_fact(vips, entry))) {
            entry->state.holders = holders;
            if (vips->control->admin != NULL) {
                admin_notify_move(vips->control->admin, entry->id, ++vips->control->change_count);
            }
        }
    }
}

static bool holds(const struct vips *vips, const struct vip_entry *entry,
                  const struct gossip_member *member)
{
    struct vips_told told;
    return member->is_self ? entry->view.holds
                           : member->state <= MEMBER_SUSPECT &&
                                 vips_told_read(vips, entry->key, member->id, &told) && told.holds;
}

bool vips_is_held_by(const struct vips *vips, const char *name, const struct gossip_member *member)
{
    const struct vip_entry *entry = vips != NULL ? vips_set_named(&vips->set, name) : NULL;
    return entry != NULL && holds(vips, entry, member);
}

const char *vips_held_only_by(const struct vips *vips, uint64_t member,
                              bool (*stays)(const void *arg, const struct gossip_member *other),
                              const void *arg)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        bool is_holder = false;
        bool has_other = false;
        for (size_t k = 0;
             entry->anycast && !has_other && k < gossip_member_count(vips->control->core); k++) {
            const struct gossip_member *one = gossip_member_at(vips->control->core, k);
            if (holds(vips, entry, one)) {
                is_holder = is_holder || one->id == member;
                has_other = one->id != member && stays(arg, one);
            }
        }
        if (is_holder && !has_other) {
            return entry->id;
        }
    }
    return NULL;
}

/*
 * Protects the majority that a claim needs: warns when one more failure would lose it, and applies
 * Settings.forgetDeadMembersAfter.
 */

enum { CHECK_MS = 500, NAMES_MAX = 16, WARNING_BYTES_MAX = 4096 };

/* A new node cannot vote before it has the configuration. One that falls silent counts again,
 * because it may have become ready on the other side of a partition. */
bool vips_member_counts(const struct gossip_member *member)
{
    enum catchup_state state = gossip_catchup_state(member);
    bool is_joining = member->state == MEMBER_ALIVE && !member->is_self && !member->ready &&
                      (state == CATCHUP_NEW || state == CATCHUP_BOOTSTRAP);
    return member->state != MEMBER_LEFT && !is_joining;
}

struct vips_census vips_census(const struct vips *vips)
{
    struct vips_census census = {0};
    for (size_t i = 0; i < gossip_member_count(vips->control->core); i++) {
        const struct gossip_member *member = gossip_member_at(vips->control->core, i);
        if (vips_member_counts(member)) {
            census.members++;
            census.up += member->state <= MEMBER_SUSPECT;
        }
    }
    return census;
}

bool vips_is_at_risk(const struct vip_entry *entry, struct vips_census census)
{
    return !entry->anycast && census.members > 1 &&
           claim_needs_majority(entry->quorum, census.members) &&
           2 * (census.up - 1) <= census.members;
}

/* Names come from other nodes and go into a command, so an odd or shared name gives way to the id.
 */
static const char *command_name(const struct gossip *core, const struct gossip_member *member,
                                char id[MEMBER_ID_TEXT_MAX])
{
    bool usable = isalnum((unsigned char)member->name[0]) != 0;
    for (const char *at = member->name; *at != '\0'; at++) {
        usable = usable && (isalnum((unsigned char)*at) != 0 || strchr(".-_", *at) != NULL);
    }
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *other = gossip_member_at(core, i);
        usable = usable && (other == member || other->state <= MEMBER_SUSPECT ||
                            strcmp(other->name, member->name) != 0);
    }
    return usable ? member->name : status_member_id(member->id, id);
}

static void put_dead_members(const struct gossip *core, struct buf *out)
{
    char id[MEMBER_ID_TEXT_MAX];
    size_t named = 0;
    for (size_t i = 0; i < gossip_member_count(core) && named < NAMES_MAX; i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state == MEMBER_DEAD) {
            named++;
            (void)buf_printf(out, " %s", command_name(core, member, id));
        }
    }
}

char *vips_risk_text(const struct vips *vips, struct vips_census census)
{
    struct buf text;
    buf_init(&text, WARNING_BYTES_MAX); /* NAMES_MAX names fit */
    (void)buf_printf(&text,
                     "if the holder fails, no node can take over: %zu of %zu members are up, and a "
                     "claim needs %zu; ",
                     census.up, census.members, census.members / 2 + 1);
    if (census.up == census.members) {
        (void)buf_puts(&text, "add a node, or set spec.quorum: None");
    } else {
        (void)buf_puts(&text, "restart the dead members, or run 'skeinctl forget");
        put_dead_members(vips->control->core, &text);
        (void)buf_puts(&text, "' if they are gone for good");
        const char *obstacle = recovery_obstacle(vips->recovery);
        if (obstacle != NULL) {
            (void)buf_printf(&text, "; the network does not show that: %s", obstacle);
        }
    }
    return buf_take(&text, NULL);
}

char *vips_majority_warning(const struct vips *vips)
{
    struct vips_census census = vips_census(vips);
    size_t count = 0;
    const char *first = NULL;
    for (size_t i = 0; i < vips->set.count; i++) {
        if (vips_is_at_risk(&vips->set.entries[i], census) && count++ == 0) {
            first = vips->set.entries[i].id;
        }
    }
    if (first == NULL) {
        return NULL;
    }
    char *reason = vips_risk_text(vips, census);
    char *text = count == 1
                     ? mem_printf("virtual address %s: %s", first, reason)
                     : mem_printf("%zu virtual addresses, such as %s: %s", count, first, reason);
    mem_free(reason);
    return text;
}

static void log_risk(struct vips *vips)
{
    char *text = vips_majority_warning(vips);
    if (text != NULL && (vips->risk == NULL || strcmp(text, vips->risk) != 0)) {
        log_warn("virtual addresses would not survive another failure", "reason=\"%s\"", text);
    } else if (text == NULL && vips->risk != NULL && vips->set.count > 0) {
        log_info("virtual addresses can fail over again", "up=%zu", vips_census(vips).up);
    }
    mem_free(vips->risk);
    vips->risk = text;
}

void vips_watch_majority(struct vips *vips, bool serving)
{
    const struct gossip_now now = gossip_net_now();
    if (now.mono_ms < vips->majority_due_ms) {
        return;
    }
    vips->majority_due_ms = now.mono_ms + CHECK_MS;
    uint64_t after_ms = 0;
    if (serving) {
        const Skein__SettingsSpec *spec = objects_settings(vips->control->objects);
        after_ms = spec != NULL ? duration_ms(spec->forget_dead_members_after, 0) : 0;
        log_risk(vips);
    }
    gossip_forget_dead(vips->control->core, after_ms, &vips->peak, now);
    recovery_run(vips, after_ms, now);
}

/* ---- fitness ---- */

const char *vips_silent_link(const struct vips *vips)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        if (entry->able && entry->state.gateway == GATEWAY_SILENT) {
            return entry->link;
        }
    }
    return NULL;
}

/* A member's report of a working gateway may be older than the fault, or newer than its end. */
static bool may_share_fault(const struct vip_entry *entry, const struct gossip_member *member)
{
    if (version_lacks(member->version, CAPABILITY_VIP_REPORTS)) {
        return entry->state.evidence.failing_ms == 0 && !entry->state.yields;
    }
    return !entry->state.evidence.is_own;
}

bool vips_may_share_silent_link(const struct vips *vips, const struct gossip_member *member)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        if (entry->able && entry->state.gateway == GATEWAY_SILENT &&
            !may_share_fault(entry, member)) {
            return false;
        }
    }
    return true;
}

static struct fitness_duty duty_of(const struct gossip *core, const struct vip_entry *entry)
{
    struct fitness_duty duty = entry->state.duty;
    duty.kind = DUTY_ADDRESS;
    bool is_confirmed = time_mono_ms() >= entry->state.cut_ms + FITNESS_CONFIRM_MS;
    duty.cut = is_confirmed ? entry->state.gateway : GATEWAY_FINE;
    for (size_t level = 0; level < duty.cut; level++) {
        for (size_t i = 1; i < gossip_member_count(core); i++) {
            if (may_share_fault(entry, gossip_member_at(core, i))) {
                fitness_set_add(&duty.cut_peers[level], i);
            }
        }
    }
    return duty;
}

void vips_add_duties(const struct vips *vips, struct fitness_duty **duties, size_t *count)
{
    *duties = mem_grow(*duties, *count + vips->set.count + 1, sizeof(**duties));
    for (size_t i = 0; i < vips->set.count; i++) {
        if (vips->set.entries[i].able) {
            (*duties)[(*count)++] = duty_of(vips->control->core, &vips->set.entries[i]);
        }
    }
}

void vips_follow_fitness(struct vips *vips, const struct fitness_input *input, bool is_reserve)
{
    bool has_changed = vips->is_reserve != is_reserve;
    vips->is_reserve = is_reserve;
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        struct fitness_duty duty = duty_of(vips->control->core, entry);
        bool is_unfit = entry->able && fitness_has_substitute(input, &duty);
        vips_add_symptom(vips, entry, &duty);
        bool yields = is_unfit || (entry->able && fitness_has_substitute(input, &duty));
        has_changed |= yields != entry->state.yields || is_unfit != entry->state.is_unfit;
        entry->state.is_unfit = is_unfit;
        entry->state.yields = yields;
    }
    vips->facts_changed |= has_changed;
    vips->world_changed |= has_changed;
}
