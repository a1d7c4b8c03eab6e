/*
 * Follows which members hold each address, and reports every change to the watches.
 */
#include "node/control/failover/vips_int.h"

/* Returns a number that differs for each owner and term, or for each set of holders; 0: none. */
static uint64_t survey(const struct vips *vips, struct vip_entry *entry)
{
    const struct gossip *core = vips->parts.core;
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

void vips_follow_holders(struct vips *vips)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        bool was_last = vips_is_last_holder(vips, entry);
        uint64_t holders = survey(vips, entry);
        vips->facts_changed = vips->facts_changed || was_last != vips_is_last_holder(vips, entry);
        if (holders != entry->state.holders) {
            entry->state.holders = holders;
            vips->parts.moved(vips->parts.ctx, entry->id);
        }
    }
}
