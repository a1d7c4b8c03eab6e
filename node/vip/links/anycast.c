/*
 * Brings the loopback interface, the local routes and the ARP settings in line with the list of
 * anycast addresses. The guard hears of each before it is added and after it is removed.
 */
#include "node/vip/links/anycast.h"

#include "node/base/mem.h"
#include "node/vip/links/leftover.h"
#include "node/vip/links/vip_net_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CHANGES_PER_TURN = 32, /* the same thread sends the heartbeats */
    RETRY_MS = 1000,
    SUCCESSION_MS = 1000, /* for a former multipath address to be held quietly instead */
};

static int compare_addresses(const void *left, const void *right)
{
    return addr_compare(&((const struct anycast_address *)left)->request.address,
                        &((const struct anycast_address *)right)->request.address);
}

static struct anycast_address *find(const struct anycast *all, const struct addr *address)
{
    const struct anycast_address wanted = {.request.address = *address};
    return all->count == 0
               ? NULL
               : bsearch(&wanted, all->addresses, all->count, sizeof(wanted), compare_addresses);
}

static int tell(struct vip_net *net, enum guard_op op, const struct anycast_address *one,
                struct err_info *err)
{
    const struct guard_record record = {
        .op = op, .address = one->request.address, .ifindex = net->anycast.loopback};
    return vip_net_tell(net, &record, err);
}

bool anycast_needs_hush(const struct anycast *all)
{
    for (size_t i = 0; i < all->count; i++) {
        const struct anycast_address *one = &all->addresses[i];
        if (one->request.address.sa.sa_family == AF_INET &&
            (one->has_route || one->keeps_route || one->request.hold)) {
            return true;
        }
    }
    return false;
}

/* ---- one address ---- */

static int add_route(struct vip_net *net, struct anycast_address *one, struct err_info *err)
{
    int ifindex = one->request.is_multipath ? one->request.ifindex : net->anycast.loopback;
    int rc = vip_net_permits(net, &one->request.address, ifindex, err);
    rc = rc != RC_OK ? rc : tell(net, GUARD_ROUTE, one, err);
    if (rc != RC_OK) {
        return rc;
    }
    one->has_route = true;
    rc = netlink_add_local_route(&net->machine.netlink, &one->request.address,
                                 net->anycast.loopback, err);
    return rc == RC_EXISTS ? RC_OK : rc;
}

static void remove_route(struct vip_net *net, struct anycast_address *one)
{
    int rc = netlink_remove_local_route(&net->machine.netlink, &one->request.address,
                                        net->anycast.loopback, NULL);
    if (rc == RC_OK || rc == RC_NOT_FOUND) {
        (void)tell(net, GUARD_ROUTE_GONE, one, NULL); /* removing it twice is harmless */
    }
    one->has_route = false;
}

static int add_address(struct vip_net *net, struct anycast_address *one, struct err_info *err)
{
    const struct netlink_address *own = machine_static(&net->machine, &one->request.address);
    /* Linux before 5.18 does not mark the address that the claims are about to release. */
    if (own != NULL && !vip_net_holds(net, &one->request.address)) {
        const struct netlink_link *link = machine_link(&net->machine, own->ifindex);
        net->machine.stale = true;
        return err_set(err, RC_EXISTS, "it is a static address of this machine, /%u on %s",
                       own->prefix, link != NULL ? link->link.name : "an interface");
    }
    int rc = add_route(net, one, err);
    rc = rc != RC_OK ? rc
                     : vip_net_put_on(net, &one->request.address, net->anycast.loopback, true, err);
    one->holds = rc == RC_OK;
    return rc;
}

static int remove_address(struct vip_net *net, struct anycast_address *one, struct err_info *err)
{
    int rc = vip_net_take_off(net, &one->request.address, net->anycast.loopback, err);
    rc = rc == RC_NOT_FOUND ? RC_OK : rc;
    one->holds = rc != RC_OK;
    return rc;
}

/* A routing daemon would also announce an address that a failover left on `lo`. */
static void clear_leftovers(struct vip_net *net, struct anycast_address *one, uint64_t now_ms)
{
    const struct vip_held *held = vip_net_find(net, &one->request.address);
    one->is_new = false;
    if (held != NULL && !one->request.is_failover) {
        (void)add_route(net, one, NULL); /* without it, open connections are reset */
        one->linger_until_ms = now_ms + ANYCAST_LINGER_MS;
        if (held->quiet) {
            (void)vip_net_drop(net, &one->request.address, NULL);
        }
    }
}

static uint64_t due_of(const struct anycast_address *one)
{
    if (one->is_new || one->holds != one->request.hold) {
        return one->retry_ms;
    }
    if (one->has_route && !one->holds && !one->keeps_route) {
        return one->request.key != 0 ? one->linger_until_ms : one->unlisted_until_ms;
    }
    return UINT64_MAX;
}

static void step(struct vip_net *net, struct anycast_address *one, uint64_t now_ms)
{
    struct err_info err = {0};
    int rc = RC_OK;
    if (one->is_new) {
        clear_leftovers(net, one, now_ms);
    }
    if (one->holds != one->request.hold) {
        rc = one->holds ? remove_address(net, one, &err) : add_address(net, one, &err);
        one->linger_until_ms = now_ms + ANYCAST_LINGER_MS;
    }
    if (!one->holds && !one->request.hold && due_of(one) <= now_ms) {
        remove_route(net, one);
    }
    one->retry_ms = rc == RC_OK ? 0 : now_ms + RETRY_MS;
    (void)snprintf(one->problem, sizeof(one->problem), "%.*s", ANYCAST_PROBLEM_MAX - 1,
                   rc == RC_OK ? "" : err.text);
}

/* ---- addresses that disappear ---- */

struct presence {
    const struct anycast *all;
    bool *found;
};

static void mark_present(void *arg, const struct netlink_address *address)
{
    const struct presence *presence = arg;
    const struct anycast_address *one = find(presence->all, &address->address);
    if (one != NULL) {
        presence->found[one - presence->all->addresses] = true;
    }
}

static bool verify(struct vip_net *net, uint64_t now_ms)
{
    struct anycast *all = &net->anycast;
    struct presence presence = {all, mem_array(all->count + 1, sizeof(bool))};
    bool lost = false;
    all->verify = netlink_each_address(&net->machine.netlink, all->loopback, mark_present,
                                       &presence, NULL) != RC_OK;
    for (size_t i = 0; i < all->count && !all->verify; i++) {
        struct anycast_address *one = &all->addresses[i];
        if (one->holds && !presence.found[i]) {
            (void)remove_address(net, one, NULL); /* only makes the guard forget it */
            one->retry_ms = now_ms + RETRY_MS;
            (void)snprintf(
                one->problem, sizeof(one->problem),
                "another program removed the address, or the watchdog did after a stall");
            lost = true;
        }
    }
    mem_free(presence.found);
    return lost;
}

void anycast_note(struct vip_net *net, const struct netlink_change *change)
{
    struct anycast *all = &net->anycast;
    if (change->kind == NETLINK_MISSED ||
        (change->kind == NETLINK_ADDRESS_GONE &&
         anycast_holds(net, &change->address.address, change->address.ifindex))) {
        all->verify = true;
        all->due_ms = 0;
    }
}

/* ---- the list ---- */

static bool find_loopback(struct vip_net *net)
{
    const struct netlink_link *link =
        machine_refresh(&net->machine, NULL) == RC_OK ? machine_loopback(&net->machine) : NULL;
    net->anycast.loopback = link != NULL ? link->link.ifindex : net->anycast.loopback;
    return link != NULL;
}

void anycast_run(struct vip_net *net, uint64_t now_ms)
{
    struct anycast *all = &net->anycast;
    if (now_ms < anycast_due(net)) {
        return;
    }
    all->due_ms = now_ms + RETRY_MS;
    if (!find_loopback(net)) {
        return;
    }
    bool lost = all->verify && verify(net, now_ms);
    if (anycast_needs_hush(all)) {
        vip_net_hush_all(net);
    }
    size_t changes = 0;
    for (size_t i = 0; i < all->count; i++) {
        struct anycast_address *one = &all->addresses[i];
        if (due_of(one) <= now_ms && changes < CHANGES_PER_TURN) {
            if (changes++ == 0) {
                vip_net_hush_again(net); /* the guard restores the settings after a stall */
            }
            step(net, one, now_ms);
        }
        all->due_ms = MIN(all->due_ms, due_of(one));
    }
    vip_net_unhush_all(net);
    if ((lost || changes > 0) && net->ops.anycast_changed != NULL) {
        net->ops.anycast_changed(net->ctx);
    }
}

uint64_t anycast_due(const struct vip_net *net)
{
    return net->anycast.count > 0 ? net->anycast.due_ms : UINT64_MAX;
}

void anycast_set(struct vip_net *net, const struct anycast_request *requests, size_t count,
                 uint64_t now_ms)
{
    struct anycast *all = &net->anycast;
    if (count == 0 && all->count == 0) {
        return;
    }
    struct anycast_address *list = mem_array(count + all->count, sizeof(*list));
    for (size_t i = 0; i < count; i++) {
        struct anycast_address *before = find(all, &requests[i].address);
        if (before != NULL) {
            list[i] = *before;
            before->holds = before->has_route = false; /* moved */
        }
        list[i].is_new = list[i].is_new || list[i].request.key != requests[i].key;
        bool hold = requests[i].is_multipath ? list[i].request.hold : requests[i].hold;
        list[i].keeps_route &= requests[i].is_multipath;
        if (list[i].request.hold != hold) {
            list[i].retry_ms = 0;
            list[i].problem[0] = '\0';
        }
        list[i].request = requests[i];
        list[i].request.hold = hold;
    }
    for (size_t i = 0; i < all->count; i++) {
        const struct anycast_address *before = &all->addresses[i];
        if (before->holds || before->has_route) {
            list[count] = *before;
            if (before->keeps_route) {
                list[count].unlisted_until_ms = now_ms + SUCCESSION_MS;
            }
            list[count].keeps_route = false;
            list[count++].request = (struct anycast_request){.address = before->request.address};
        }
    }
    qsort(list, count, sizeof(*list), compare_addresses);
    mem_free(all->addresses);
    all->addresses = list;
    all->count = count;
    all->due_ms = 0;
    anycast_run(net, now_ms);
    if (count == 0) {
        vip_net_unhush_all(net);
    }
}

bool anycast_steer(struct vip_net *net, const struct addr *address, enum anycast_order order,
                   uint64_t now_ms)
{
    struct anycast_address *one = find(&net->anycast, address);
    if (one == NULL || !one->request.is_multipath) {
        return false;
    }
    one->keeps_route = order != ANYCAST_REMOVE;
    if (order != ANYCAST_CONTINUE && one->request.hold != (order == ANYCAST_ANNOUNCE)) {
        one->request.hold = order == ANYCAST_ANNOUNCE;
        one->problem[0] = '\0';
        net->anycast.due_ms = one->retry_ms = 0;
        anycast_run(net, now_ms);
    }
    if (!one->keeps_route) {
        anycast_end_linger(net, address);
    } else if (!one->has_route || now_ms >= one->route_ms) {
        bool is_missing = !one->has_route || now_ms >= one->route_ms + VIP_FENCE_MS / 2;
        one->route_ms = now_ms + VIP_FENCE_MS / 2;
        if (is_missing && address->sa.sa_family == AF_INET) {
            vip_net_hush_all(net);
            vip_net_hush_again(net);
        }
        if (add_route(net, one, NULL) != RC_OK) {
            remove_route(net, one);
        }
    }
    return one->has_route;
}

void anycast_extend_fence(struct vip_net *net, const struct addr *address, uint32_t fence_ms)
{
    struct anycast_address *one = find(&net->anycast, address);
    if (one != NULL) {
        one->fence_ms = fence_ms;
    }
}

uint32_t anycast_fence_ms(const struct vip_net *net)
{
    uint32_t shortest = UINT32_MAX;
    for (size_t i = 0; i < net->anycast.count; i++) {
        const struct anycast_address *one = &net->anycast.addresses[i];
        if (one->keeps_route) {
            shortest = MIN(shortest, one->fence_ms);
        } else if (one->holds) {
            return net->fence_ms;
        }
    }
    return MAX(shortest, net->fence_ms);
}

struct anycast_view *anycast_views(const struct vip_net *net, size_t *ret_count)
{
    const struct anycast *all = &net->anycast;
    struct anycast_view *views = mem_array(all->count + 1, sizeof(*views));
    *ret_count = all->count;
    for (size_t i = 0; i < all->count; i++) {
        views[i].key = all->addresses[i].request.key;
        views[i].holds = all->addresses[i].holds;
        memcpy(views[i].problem, all->addresses[i].problem, sizeof(views[i].problem));
    }
    return views;
}

bool anycast_holds(const struct vip_net *net, const struct addr *address, int ifindex)
{
    const struct anycast_address *one = find(&net->anycast, address);
    return one != NULL && one->holds && ifindex == net->anycast.loopback;
}

bool anycast_is_announced(const struct vip_net *net, const struct addr *address)
{
    return anycast_holds(net, address, net->anycast.loopback);
}

void anycast_end_linger(struct vip_net *net, const struct addr *address)
{
    struct anycast_address *one = find(&net->anycast, address);
    if (one != NULL && one->has_route && !one->holds && !one->keeps_route) {
        remove_route(net, one);
    }
}

/* ---- the guard, the end and upgrades ---- */

int anycast_tell_guard(struct vip_net *net, struct err_info *err)
{
    int rc = RC_OK;
    for (size_t i = 0; i < net->anycast.count && rc == RC_OK; i++) {
        const struct anycast_address *one = &net->anycast.addresses[i];
        rc = one->has_route ? tell(net, GUARD_ROUTE, one, err) : RC_OK;
        rc = rc == RC_OK && one->holds ? tell(net, GUARD_HOLD, one, err) : rc;
    }
    return rc;
}

void anycast_close(struct vip_net *net)
{
    struct anycast *all = &net->anycast;
    for (size_t i = 0; i < all->count; i++) {
        struct anycast_address *one = &all->addresses[i];
        if (one->holds) {
            (void)remove_address(net, one, NULL); /* the guard tries again */
        }
        if (one->has_route) {
            remove_route(net, one);
        }
    }
    MEM_FREE(all->addresses);
    all->count = 0;
    vip_net_unhush_all(net);
}

void anycast_disown(struct vip_net *net, struct anycast_legacy *legacy)
{
    struct anycast *all = &net->anycast;
    if (!legacy->is_supported) {
        return;
    }
    for (size_t i = 0; i < all->count && legacy->count < VIP_HELD_MAX; i++) {
        struct anycast_address *one = &all->addresses[i];
        if (one->has_route) {
            legacy->addresses[legacy->count++] =
                (struct anycast_inherited){one->request.address, one->holds};
            (void)tell(net, GUARD_DROP, one, NULL); /* a guard that is gone removes nothing */
            (void)tell(net, GUARD_ROUTE_GONE, one, NULL);
            one->has_route = false;
            one->holds = false;
        }
    }
    if (legacy->count == 0 && vip_net_needs_hush(net)) {
        return; /* the settings are for addresses that the next process does not adopt */
    }
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        struct vip_arp *arp = &net->arps[i];
        if (arp->is_for_all) {
            const struct guard_record record = {.op = GUARD_ARP_KEEP, .ifindex = arp->ifindex};
            legacy->arps[legacy->arp_count++] =
                (struct guard_arp){arp->ifindex, arp->ignore, arp->announce};
            (void)vip_net_tell(net, &record, NULL);
            *arp = (struct vip_arp){0};
        }
    }
}

void anycast_adopt(struct vip_net *net, const struct anycast_legacy *legacy, uint64_t now_ms)
{
    struct anycast *all = &net->anycast;
    for (size_t i = 0; i < legacy->arp_count; i++) {
        (void)vip_net_adopt_arp(net, &legacy->arps[i], true); /* the link may be gone */
    }
    if (legacy->count == 0 || !find_loopback(net)) {
        return;
    }
    all->addresses = mem_array(legacy->count, sizeof(*all->addresses));
    for (size_t i = 0; i < legacy->count; i++) {
        const struct anycast_inherited *from = &legacy->addresses[i];
        if (machine_is_foreign(&net->machine, &from->address)) {
            continue;
        }
        /* The interface of a multipath address is not known yet; add_route checks it. */
        if (address_policy_check(&net->policy, &from->address, NULL) != RC_OK) {
            bool was_on_loopback = false;
            if (leftover_remove(&from->address, &was_on_loopback, NULL) == RC_OK) {
                net->machine.stale = true;
            }
            continue;
        }
        all->addresses[all->count++] = (struct anycast_address){
            .request = {.address = from->address, .hold = from->holds},
            .holds = from->holds,
            .has_route = true,
            .linger_until_ms = now_ms + ANYCAST_LINGER_MS,
        };
    }
    qsort(all->addresses, all->count, sizeof(*all->addresses), compare_addresses);
    all->verify = true;
    (void)anycast_tell_guard(net, NULL); /* a guard that is gone is replaced and told again */
}
