/*
 * Relates the results of probes to this node's other interfaces on the address's segment.
 */
#include "node/control/failover/siblings.h"

#include <stdio.h>

static const struct vip_sibling_summary *find_summary(const struct vips *vips, int ifindex)
{
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        const struct vip_sibling_summary *summary = &vips->report->net.siblings[i];
        if (summary->ifindex == ifindex && summary->count > 0) {
            return summary;
        }
    }
    return NULL;
}

bool siblings_problem(const struct vips *vips, const struct vip_entry *entry,
                      char out[VIPS_PROBLEM_MAX])
{
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    if (view == NULL || !entry->is_shared || entry->addr.sa.sa_family != AF_INET) {
        return false;
    }
    const struct vip_sibling_summary *siblings = find_summary(vips, entry->ifindex);
    const char *node = vips->control->settings->node_name;
    for (size_t i = 0; siblings != NULL && i < view->table.count; i++) {
        const struct share_row *row = &view->table.rows[i];
        if (row->state == SHARE_NO_PASSING && siblings->count > STEER_SIBLINGS_MAX &&
            (row->id == vips->self || entry->view.holds)) {
            (void)snprintf(out, VIPS_PROBLEM_MAX,
                           "%.40s cannot share the address: more than %d other interfaces, such as "
                           "%s, are on the segment of %s; set arp_ignore to 1 on them",
                           node, STEER_SIBLINGS_MAX, siblings->first, entry->link);
            return true;
        }
        if (row->state == SHARE_PORT_BLOCKED && row->id == vips->self) {
            (void)snprintf(
                out, VIPS_PROBLEM_MAX,
                "%.40s cannot share the address: its firewall or rp_filter drops packets "
                "for port %u; %s and %s are on one segment, so both must accept them",
                node, row->port.number, entry->link, siblings->first);
            return true;
        }
    }
    return false;
}
