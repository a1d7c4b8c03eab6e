/*
 * Follows which members hold each address, and reports every change to the watches.
 */
#include "node/control/failover/vips_int.h"

/* Returns a number that differs for each owner and term, or for each set of holders; 0: none. */
static uint64_t survey(const struct vips *vips, struct vip_entry *entry)
{
    const struct gossip *core = vips->control->core;
    uint64_t holders = entry->view.holds ? claim_score(entry->view.term, vips->self) : 0;
    uint64_t term = entry->view.term;
    entry->state.has_other_holder = false;
    entry->state.other_gains = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct vips_told told;
        if (member->is_self || !vips_told_read(vips, entry->key, member->id, &told)) {
            continue;
        }
        entry->state.other_gains += told.gains;
        if (!told.holds || member->state > MEMBER_SUSPECT) {
            continue;
        }
        if (entry->anycast) {
            holders += claim_score(0, member->id);
            entry->state.has_other_holder = entry->state.has_other_holder || member->ready;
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
    for (size_t i = 0; !entry->anycast && i < gossip_member_count(vips->control->core); i++) {
        const struct gossip_member *member = gossip_member_at(vips->control->core, i);
        struct vips_told told;
        if (member->id == entry->view.owner && !member->is_self) {
            return member->state == MEMBER_ALIVE &&
                   vips_told_read(vips, entry->key, member->id, &told) && told.able &&
                   told.term < entry->view.term;
        }
    }
    return false;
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
