/*
 * Decides which anycast addresses this node holds, and reads back what the beat thread did.
 */
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/failover/vips_int.h"

#include <stdio.h>
#include <string.h>

enum { CONVERGENCE_MS = 2000 }; /* for routers to stop sending clients after a withdrawal */

void vips_withdraw(struct vips *vips, uint64_t at_ms, bool keep_last)
{
    if (vips == NULL || (vips->withdraw_ms != 0 && vips->keeps_last == keep_last)) {
        return;
    }
    vips->withdraw_ms = vips->withdraw_ms != 0 ? vips->withdraw_ms : at_ms;
    vips->keeps_last = keep_last;
    vips->facts_changed = vips->world_changed = true;
}

bool vips_is_last_holder(const struct vips *vips, const struct vip_entry *entry)
{
    return entry->anycast && entry->view.holds && vips->withdraw_ms != 0 && vips->keeps_last &&
           !entry->state.has_other_holder;
}

bool vips_is_bridging(const struct vips *vips, const struct vip_entry *entry, uint64_t now_ms)
{
    return !entry->anycast && !entry->is_multipath && vips->withdraw_ms == 0 &&
           now_ms < entry->state.bridge_until_ms &&
           (entry->view.owner == 0 ||
            (vips->control->settings->vip_command.count > 0 && vips_owner_is_gaining(vips, entry)));
}

static bool should_hold(const struct vips *vips, const struct vip_entry *entry, uint64_t now_ms)
{
    if (!entry->anycast) {
        return vips_is_bridging(vips, entry, now_ms);
    }
    return entry->able && !(entry->state.yields && entry->state.has_other_holder) &&
           (vips->withdraw_ms == 0 || (entry->view.holds && now_ms < vips->withdraw_ms) ||
            vips_is_last_holder(vips, entry));
}

void vips_add_anycast(const struct vips *vips, struct beat_world *world, uint64_t now_ms)
{
    world->anycast = mem_array(vips->set.count + 1, sizeof(*world->anycast));
    for (size_t i = 0; i < vips->set.count; i++) {
        const struct vip_entry *entry = &vips->set.entries[i];
        if (!entry->is_duplicate && !entry->is_reserved && entry->is_multipath) {
            world->anycast[world->anycast_count++] =
                (struct anycast_request){.address = entry->addr,
                                         .key = entry->key,
                                         .is_multipath = true,
                                         .ifindex = entry->ifindex};
        } else if (!entry->is_duplicate && !entry->is_reserved &&
                   (entry->anycast || entry->state.bridge_until_ms != 0)) {
            world->anycast[world->anycast_count++] = (struct anycast_request){
                entry->addr,     entry->key, should_hold(vips, entry, now_ms),
                !entry->anycast, false,      0};
        }
    }
}

static void take_view(struct vips *vips, struct vip_entry *entry, const struct anycast_view *view)
{
    char ip[ADDR_TEXT_MAX];
    addr_format_ip(&entry->addr, ip);
    bool *holds = entry->anycast ? &entry->view.holds : &entry->state.is_announced;
    if (view->holds != *holds) {
        log_info(view->holds ? "anycast address added" : "anycast address withdrawn",
                 "name=%s address=%s", entry->id, ip);
        *holds = view->holds;
        if (entry->anycast) {
            entry->since_wall_ms = view->holds ? time_wall_ms() : 0;
        }
        vips->withdrawn_ms = view->holds ? vips->withdrawn_ms : time_mono_ms();
        vips->facts_changed = vips->world_changed = true;
    }
    if (strcmp(view->problem, entry->state.anycast_problem) != 0) {
        memcpy(entry->state.anycast_problem, view->problem, sizeof(view->problem));
        vips->facts_changed = true;
        if (view->problem[0] != '\0') {
            log_warn("anycast address has a problem", "name=%s address=%s reason=\"%s\"", entry->id,
                     ip, view->problem);
        }
    }
}

void vips_take_anycast(struct vips *vips, const struct beat_report *report)
{
    for (size_t i = 0; i < report->anycast_count; i++) {
        struct vip_entry *entry = vips_set_find(&vips->set, report->anycast[i].key);
        if (entry != NULL && (entry->anycast || entry->is_multipath) && !entry->is_reserved) {
            take_view(vips, entry, &report->anycast[i]);
        }
    }
}

bool vips_holds_anycast(const struct vips *vips)
{
    for (size_t i = 0; i < vips->set.count; i++) {
        if (vips->set.entries[i].anycast && vips->set.entries[i].view.holds) {
            return true;
        }
    }
    return false;
}

bool vips_awaits_routers(const struct vips *vips)
{
    return vips != NULL && vips->withdrawn_ms != 0 &&
           time_mono_ms() < vips->withdrawn_ms + CONVERGENCE_MS;
}
