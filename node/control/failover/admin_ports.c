/*
 * Warns when only some of the nodes that can hold a virtual address serve the admin API on it.
 * Each node publishes FACT_ADMIN_PORT once there is such an address. Older nodes are left out.
 */
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/control/cluster/facts.h"
#include "node/control/failover/vips_int.h"
#include "node/control/module/module.h"
#include "node/control/status/status.h"
#include "node/proxy/api/proxy_listener.h"

#include <string.h>

struct admin_ports {
    const struct control *control;
};

static void admin_ports_tick(void *self UNUSED, struct control *control)
{
    const void *value;
    size_t len;
    char text[ADDR_TEXT_MAX];
    if (control->vips == NULL || control->vips->set.count == 0) {
        return;
    }
    const struct addr *listen = &control->resolved->admin_listen;
    const char *own = addr_port(listen) != 0 ? addr_format(listen, text) : "none";
    if (!gossip_fact_find(control->core, control->vips->self, FACT_ADMIN_PORT, "", 0, &value,
                          &len)) {
        int rc UNUSED = /* the next tick tries again */
            gossip_fact_set(control->core, FACT_ADMIN_PORT, "", 0, own, strlen(own),
                            gossip_net_now());
    }
}

/* Returns false if the member cannot hold the address, or has not published its admin.listen.
 * *ret_listen is unset if that does not cover the address. */
static bool read_listen(const struct vips *vips, const struct vip_entry *entry,
                        const struct gossip_member *member, struct addr *ret_listen)
{
    struct vips_told told = {.able = entry->able};
    const void *value;
    size_t len;
    char text[ADDR_TEXT_MAX] = "";
    if (member->state > MEMBER_SUSPECT ||
        (!member->is_self && !vips_told_read(vips, entry->key, member->id, &told)) || !told.able ||
        !gossip_fact_find(vips->control->core, member->id, FACT_ADMIN_PORT, "", 0, &value, &len) ||
        len >= sizeof(text)) {
        return false;
    }
    memcpy(text, value, len);
    struct addr listen, address = entry->addr;
    *ret_listen = (struct addr){0};
    if (addr_parse(text, &listen, NULL) == RC_OK) {
        addr_set_port(&address, addr_port(&listen));
        if (addrs_overlap(&listen, &address)) {
            *ret_listen = listen;
        }
    }
    return true;
}

static void admin_ports_status(const void *self, const struct object *object)
{
    const struct control *control = ((const struct admin_ports *)self)->control;
    if (object->kind->descriptor != &skein__virtual_address__descriptor) {
        return;
    }
    const struct vip_entry *entry = vips_set_named(&control->vips->set, object->id);
    const char *lacking = NULL;
    size_t lacking_count = 0;
    struct addr open = {0}, listen;
    for (size_t i = 0; entry != NULL && i < gossip_member_count(control->core); i++) {
        const struct gossip_member *member = gossip_member_at(control->core, i);
        if (!read_listen(control->vips, entry, member, &listen)) {
            continue;
        }
        if (addr_port(&listen) != 0) {
            open = listen;
        } else {
            lacking = member->name;
            lacking_count++;
        }
    }
    char text[ADDR_TEXT_MAX];
    if (lacking != NULL && addr_port(&open) != 0) {
        status_warn(
            object,
            mem_printf(
                "remote skeinctl fails at this address while a node without the admin port holds "
                "it: %s%s; set admin.listen to %s and admin.tls there, as on the other nodes",
                lacking, lacking_count > 1 ? " and others" : "", addr_format(&open, text)));
    }
}

static int admin_ports_start(struct control *control, struct err_info *err UNUSED)
{
    control->admin_ports = mem_new(sizeof(struct admin_ports));
    control->admin_ports->control = control;
    return RC_OK;
}

MODULE(admin_ports) = {
    .start = admin_ports_start,
    .tick = admin_ports_tick,
    .status = admin_ports_status,
    .free = mem_free,
};
