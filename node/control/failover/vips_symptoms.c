/*
 * What follows from the holder's diagnoses on the control thread: the fitness to hold a shared
 * address, and the messages.
 */
#include "node/base/mem.h"
#include "node/control/failover/vips_int.h"

static bool can_hold_instead(const struct share_row *row, const struct share_row *own)
{
    if (row == NULL || row->diagnosis.symptom != SYMPTOM_NONE) {
        return false;
    }
    /* All probes of a holder fail if it cannot pass packets. */
    return row->state == SHARE_ACTIVE ||
           (row->state == SHARE_NO_PASSING && own->diagnosis.symptom == SYMPTOM_LOSS);
}

void vips_add_symptom(const struct vips *vips, const struct vip_entry *entry,
                      struct fitness_duty *duty)
{
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    if (view == NULL || view->is_stale || duty->cut != 0) {
        return;
    }
    const struct share_row *own = share_table_find(&view->table, vips->self);
    bool is_unreached = own != NULL && own->state > SHARE_PROBING && own->state <= SHARE_NO_REPLY;
    if (own == NULL || (!share_row_is_bad_entry(own) && !is_unreached)) {
        return;
    }
    duty->cut = 1;
    for (size_t i = 1; i < gossip_member_count(vips->control->core); i++) {
        uint64_t id = gossip_member_at(vips->control->core, i)->id;
        /* The holder is no substitute, because a faulty standby is better than none. */
        if (id == entry->view.owner || !can_hold_instead(share_table_find(&view->table, id), own)) {
            fitness_set_add(&duty->cut_peers[0], i);
        }
    }
}

static char *describe_symptom(const struct share_row *row)
{
    unsigned percent = row->diagnosis.percent;
    switch (row->diagnosis.symptom) {
    case SYMPTOM_PAUSES:
        return mem_strdup(
            "its process is paused much of the time; check its CPU limit and hypervisor");
    case SYMPTOM_SMALL_MTU:
        return mem_printf("its interface has an MTU of %u, which is less than on other nodes",
                          row->mtu);
    case SYMPTOM_LOSS:
        return mem_strdup("its link loses packets; check its cable, switch port and load");
    case SYMPTOM_LARGE_LOSS:
        return mem_strdup("its link loses large packets; check the MTU of its switch port");
    case SYMPTOM_BLOCKED:
        return mem_printf("probes of its %s port %u fail; check its firewall and conntrack table",
                          row->port.protocol == IPPROTO_UDP ? "UDP" : "TCP", row->port.number);
    case SYMPTOM_STARVED:
        return mem_strdup(
            "its workers mostly wait for a CPU; check its CPU limit and other programs");
    case SYMPTOM_HANDSHAKES:
        return mem_printf(
            "%u%% of its TCP handshakes failed; check its firewall, conntrack table and routes",
            percent);
    case SYMPTOM_RETRANSMITS:
        return mem_printf(
            "%u%% of its connections retransmitted; check the MTU and loss toward clients",
            percent);
    case SYMPTOM_NONE:
    case SYMPTOM_COUNT:
        break;
    }
    return NULL;
}

char *vips_diagnosis_text(const struct share_row *row)
{
    static const char *const reactions[SHARE_RESTRAINT_COUNT] = {
        [SHARE_UNRESTRAINED] = "has a reduced share",
        [SHARE_HARMFUL] = "keeps its share, since others failed without it",
        [SHARE_NO_ROOM] = "keeps clients for which other nodes lack room",
        [SHARE_COMMON] = "should not hold the address",
        [SHARE_OF_HOLDER] = "seems overloaded, as the previous holder was",
    };
    char *symptom = describe_symptom(row);
    char *text =
        symptom != NULL ? mem_printf("%s: %s", reactions[row->diagnosis.restraint], symptom) : NULL;
    mem_free(symptom);
    return text;
}

const char *vips_common_loss_text(const struct beat_share_view *view)
{
    enum { LOSS_PERCENT = 25, TRIALS_MIN = 24 };
    const struct symptom_measure *measures = view->health.evidence.measures;
    for (size_t i = 0; i < view->table.count; i++) {
        const struct share_row *row = &view->table.rows[i];
        bool is_explained = row->state != SHARE_ACTIVE && row->state != SHARE_UNWILLING;
        if (is_explained || row->diagnosis.symptom != SYMPTOM_NONE) {
            return "";
        }
    }
    const struct symptom_measure *large = &measures[SYMPTOM_LARGE_LOSS];
    if (large->longer.trials < TRIALS_MIN || large->longer.percent < LOSS_PERCENT ||
        large->recent.percent == 0) {
        return "";
    }
    return view->health.loses_small_echoes
               ? "packets between the nodes are lost; check their cables, the switch and its load"
               : "large packets between the nodes are lost; check the MTU of the switch";
}
