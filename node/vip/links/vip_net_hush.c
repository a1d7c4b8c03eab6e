/*
 * The ARP settings that keep interfaces from answering for the IPv4 addresses on `lo`.
 *
 * A quiet address needs them on its own interface. Any other interface may be on the same segment,
 * so those get them too while there is a quiet or an anycast address.
 * An interface without an IPv4 address gets them only if it is known to be on that segment.
 */
#include "node/base/check.h"
#include "node/base/kernel_file.h"
#include "node/vip/links/vip_net_int.h"

struct vip_arp *vip_net_find_arp(struct vip_net *net, int ifindex)
{
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        if (net->arps[i].ifindex == ifindex) {
            return &net->arps[i];
        }
    }
    return NULL;
}

static bool ignores_host_scope(uint32_t arp_ignore)
{
    return arp_ignore != 0 && arp_ignore != 4;
}

/* The kernel applies the greater of this and the interface's value. False and 0 if it is hidden. */
static bool read_arp_ignore_of_all(uint32_t *ret_value)
{
    char text[2];
    bool is_known =
        kernel_file_read(KERNEL_FILE_ARP_IGNORE, text, sizeof(text)) == KERNEL_FILE_IS_VISIBLE &&
        text[0] >= '0' && text[0] <= '9';
    *ret_value = is_known ? (uint32_t)(text[0] - '0') : 0;
    return is_known;
}

/*
 * Whether the link may have to answer ARP for a service address of the operator on another link. An
 * operator who does not want that, as for direct server return, sets arp_ignore on that link too.
 */
static bool answers_for_other_links(const struct machine *machine, int ifindex)
{
    for (size_t i = 0; i < machine->address_count; i++) {
        const struct netlink_address *own = &machine->addresses[i];
        const struct netlink_link *link = machine_link(machine, own->ifindex);
        if (own->address.sa.sa_family == AF_INET && !own->host_scope && own->ifindex != ifindex &&
            link != NULL && link->arp_ignore == 0 && (link->loopback || own->prefix == 32)) {
            return true;
        }
    }
    return false;
}

/*
 * With route_localnet on `lo` or under `all`, the kernel answers for addresses of host scope even
 * with ARP_IGNORE_HOST. kube-proxy turns it on, and so do some programs for containers.
 */
static bool lacks_host_scope(struct vip_net *net, int ifindex)
{
    const struct netlink_link *lo = machine_loopback(&net->machine);
    return (lo != NULL && lo->route_localnet) ||
           netlink_routes_localnet(&net->machine.netlink, ifindex);
}

static uint32_t choose_arp_ignore(struct vip_net *net, const struct vip_arp *arp)
{
    uint32_t of_all = 0;
    bool is_known = read_arp_ignore_of_all(&of_all);
    uint32_t effective = MAX(arp->ignore, of_all);
    if (ignores_host_scope(effective) && effective != ARP_IGNORE_HOST) {
        return arp->ignore;
    }
    if (lacks_host_scope(net, arp->ifindex)) {
        return ARP_IGNORE_OTHER_LINKS;
    }
    if (effective == ARP_IGNORE_HOST) {
        return arp->ignore;
    }
    /* A hidden value may be 1 or 2, which 3 would override although they are stricter. */
    if (!is_known && !answers_for_other_links(&net->machine, arp->ifindex)) {
        return ARP_IGNORE_OTHER_LINKS;
    }
    return ARP_IGNORE_HOST;
}

static int hush(struct vip_net *net, const struct vip_arp *arp, struct err_info *err)
{
    struct guard_record record = {
        .op = GUARD_ARP, .ifindex = arp->ifindex, .ignore = arp->ignore, .announce = arp->announce};
    int rc = vip_net_tell(net, &record, err);
    return rc != RC_OK
               ? rc
               : netlink_set_arp(&net->machine.netlink, arp->ifindex, choose_arp_ignore(net, arp),
                                 MAX(arp->announce, (uint32_t)ARP_ANNOUNCE_BEST), err);
}

void vip_net_hush_again(struct vip_net *net)
{
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        if (net->arps[i].ifindex != 0) {
            (void)hush(net, &net->arps[i], NULL); /* the link may be gone */
        }
    }
}

struct hush_check {
    struct vip_net *net;
    uint32_t ignore_of_all;
    int relies_on_host_scope; /* the first such link that is up, or 0 */
    bool is_changed;
};

static void check_hush(void *arg, const struct netlink_link *link)
{
    struct hush_check *check = arg;
    if (vip_net_find_arp(check->net, link->link.ifindex) == NULL) {
        return;
    }
    if (!ignores_host_scope(MAX(link->arp_ignore, check->ignore_of_all)) ||
        link->arp_announce < ARP_ANNOUNCE_BEST) {
        check->is_changed = true;
    }
    if (check->relies_on_host_scope == 0 && link->link.up && link->arp_ignore == ARP_IGNORE_HOST &&
        check->ignore_of_all <= ARP_IGNORE_HOST) {
        check->relies_on_host_scope = link->link.ifindex;
    }
}

/* The kernel sends no notification for these settings, but one for each write by netlink. */
void vip_net_repair_hush(struct vip_net *net, uint64_t now_ms)
{
    enum { REPAIR_MS = 1000 };
    if (now_ms < net->arp_due_ms) {
        return;
    }
    net->arp_due_ms = now_ms + REPAIR_MS;
    if (vip_net_needs_hush(net)) {
        vip_net_hush_all(net); /* interfaces come and go */
    } else {
        vip_net_unhush_all(net);
    }
    bool has_links = false;
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        has_links |= net->arps[i].ifindex != 0;
    }
    struct hush_check check = {.net = net};
    if (has_links) {
        (void)read_arp_ignore_of_all(
            &check.ignore_of_all); /* if hidden, the link must do it alone */
    }
    if (has_links && netlink_each_link(&net->machine.netlink, check_hush, &check, NULL) == RC_OK &&
        (check.is_changed ||
         (check.relies_on_host_scope != 0 && lacks_host_scope(net, check.relies_on_host_scope)))) {
        vip_net_hush_again(net);
    }
}

/*
 * Let the link not answer ARP for addresses of host scope, nor name them as sender. A setting of
 * the administrator that already does so stays. IPv6 needs nothing: it answers for the link's own
 * addresses only.
 */
int vip_net_hush_link(struct vip_net *net, int ifindex, struct err_info *err)
{
    struct vip_arp *arp = vip_net_find_arp(net, ifindex);
    if (arp != NULL) {
        arp->users++;
        return RC_OK;
    }
    arp = vip_net_find_arp(net, 0);
    const struct netlink_link *link = machine_link(&net->machine, ifindex);
    if (arp == NULL || link == NULL) {
        return err_set(err, RC_IO, "no room for another link with quiet addresses");
    }
    const struct vip_arp saved = {
        .ifindex = ifindex, .ignore = link->arp_ignore, .announce = link->arp_announce, .users = 1};
    int rc = hush(net, &saved, err);
    if (rc == RC_OK) {
        *arp = saved;
    }
    return rc;
}

void vip_net_unhush_link(struct vip_net *net, int ifindex)
{
    struct vip_arp *arp = vip_net_find_arp(net, ifindex);
    struct err_info ignored;
    if (arp == NULL || --arp->users > 0) {
        return;
    }
    /* A link that is gone has no settings. */
    (void)netlink_set_arp(&net->machine.netlink, ifindex, arp->ignore, arp->announce, &ignored);
    struct guard_record record = {.op = GUARD_ARP_KEEP, .ifindex = ifindex};
    (void)vip_net_tell(net, &record, &ignored); /* setting it twice is harmless */
    arp->ifindex = 0;
    net->machine.stale = true; /* it still lists the changed settings */
}

/* ---- settings that another process has changed ---- */

struct guard_arp vip_net_arp_to_restore(const struct netlink_link *link,
                                        const struct guard_arp *remembered)
{
    struct guard_arp arp = {link->link.ifindex, link->arp_ignore, link->arp_announce};
    bool may_be_ours = arp.ignore == ARP_IGNORE_HOST || arp.ignore == ARP_IGNORE_OTHER_LINKS;
    if (may_be_ours &&
        (!ignores_host_scope(remembered->ignore) || remembered->ignore == ARP_IGNORE_HOST)) {
        arp.ignore = remembered->ignore;
    }
    if (arp.announce == ARP_ANNOUNCE_BEST) {
        arp.announce = remembered->announce;
    }
    return arp;
}

bool vip_net_adopt_arp(struct vip_net *net, const struct guard_arp *remembered, bool is_for_all)
{
    struct vip_arp *arp = vip_net_find_arp(net, remembered->ifindex);
    if (arp != NULL) {
        arp->users += !is_for_all; /* those for all are adopted first, so this is a duplicate */
        return false;
    }
    arp = vip_net_find_arp(net, 0);
    const struct netlink_link *link = machine_refresh(&net->machine, NULL) == RC_OK
                                          ? machine_link(&net->machine, remembered->ifindex)
                                          : NULL;
    if (arp == NULL || link == NULL) {
        return false;
    }
    const struct guard_arp before = vip_net_arp_to_restore(link, remembered);
    *arp = (struct vip_arp){before.ifindex, before.ignore, before.announce, 1, is_for_all};
    (void)hush(net, arp, NULL); /* a guard that is gone is replaced and told again */
    return true;
}

/* ---- all interfaces ---- */

bool vip_net_needs_hush(const struct vip_net *net)
{
    for (size_t i = 0; i < net->held_count; i++) {
        if (net->held[i].quiet && net->held[i].address.sa.sa_family == AF_INET) {
            return true;
        }
    }
    return anycast_needs_hush(&net->anycast);
}

static void unhush_links(struct vip_net *net, bool only_deleted)
{
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        struct vip_arp *arp = &net->arps[i];
        if (arp->is_for_all &&
            (!only_deleted || machine_link(&net->machine, arp->ifindex) == NULL)) {
            arp->is_for_all = false;
            vip_net_unhush_link(net, arp->ifindex);
        }
    }
}

/* Returns whether the interface is newly covered. */
static bool hush_for_all(struct vip_net *net, int ifindex)
{
    struct vip_arp *arp = vip_net_find_arp(net, ifindex);
    if (arp != NULL && arp->is_for_all) {
        return false;
    }
    const struct netlink_link *link = machine_link(&net->machine, ifindex);
    if (link == NULL || !link->ethernet || vip_net_hush_link(net, ifindex, NULL) != RC_OK) {
        return false;
    }
    arp = vip_net_find_arp(net, ifindex);
    ASSERT(arp != NULL);
    arp->is_for_all = true;
    return true;
}

void vip_net_hush_all(struct vip_net *net)
{
    /* Further quiet addresses need room for their own interfaces. */
    size_t limit = anycast_needs_hush(&net->anycast) ? VIP_ARPS_MAX : VIP_ARPS_MAX / 2;
    size_t count = 0;
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        count += net->arps[i].is_for_all;
    }
    net->machine.stale |= count == 0; /* sysctl changes the settings without a notification */
    if (machine_refresh(&net->machine, NULL) != RC_OK) {
        return;
    }
    unhush_links(net, true);
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        const struct vip_segment *segment = &net->segments[i];
        for (size_t j = 0; j < segment->count && count < limit + VIP_SIBLINGS_MAX; j++) {
            count += hush_for_all(net, segment->siblings[j].ifindex);
        }
    }
    for (size_t i = 0; i < net->machine.address_count && count < limit; i++) {
        const struct netlink_address *own = &net->machine.addresses[i];
        if (own->address.sa.sa_family == AF_INET) {
            count += hush_for_all(net, own->ifindex);
        }
    }
}

void vip_net_unhush_all(struct vip_net *net)
{
    if (!vip_net_needs_hush(net)) {
        unhush_links(net, false);
    }
}
