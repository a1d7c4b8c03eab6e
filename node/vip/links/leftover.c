/*
 * Removes what a killed node left in the kernel; see leftover.h.
 */
#include "node/vip/links/leftover.h"

#include "node/base/mem.h"
#include "node/vip/links/vip_net_int.h"

#include <string.h>

enum { LOOPBACK_INDEX = 1 }; /* in every network namespace of Linux */

/* ---- footprints ---- */

void footprint_deinit(struct footprint *footprint)
{
    mem_free(footprint->addresses);
    *footprint = (struct footprint){0};
}

void footprint_add(struct footprint *footprint, const struct addr *address)
{
    size_t count = footprint->address_count++;
    if ((count & (count - 1)) == 0) { /* the capacity is the next power of two */
        footprint->addresses = mem_grow(footprint->addresses, 2 * count + 1, sizeof(*address));
    }
    footprint->addresses[count] = *address;
}

bool footprint_has(const struct footprint *footprint, const struct addr *address)
{
    for (size_t i = 0; i < footprint->address_count; i++) {
        if (addr_compare(&footprint->addresses[i], address) == 0) {
            return true;
        }
    }
    return false;
}

bool footprint_equals(const struct footprint *left, const struct footprint *right)
{
    bool is_equal = left->address_count == right->address_count &&
                    left->arp_count == right->arp_count &&
                    memcmp(left->arps, right->arps, left->arp_count * sizeof(left->arps[0])) == 0;
    for (size_t i = 0; is_equal && i < left->address_count; i++) {
        is_equal = addr_compare(&left->addresses[i], &right->addresses[i]) == 0;
    }
    return is_equal;
}

_Static_assert((int)VIP_ARPS_MAX <= (int)GUARD_ARPS_MAX, "a footprint has room for all interfaces");

void vip_net_footprint(const struct vip_net *net, struct footprint *footprint)
{
    footprint_deinit(footprint);
    for (size_t i = 0; i < net->held_count; i++) {
        footprint_add(footprint, &net->held[i].address);
    }
    for (size_t i = 0; i < net->anycast.count; i++) {
        if (net->anycast.addresses[i].has_route) {
            footprint_add(footprint, &net->anycast.addresses[i].request.address);
        }
    }
    for (size_t i = 0; i < VIP_ARPS_MAX; i++) {
        const struct vip_arp *arp = &net->arps[i];
        if (arp->ifindex != 0) {
            footprint->arps[footprint->arp_count++] =
                (struct guard_arp){arp->ifindex, arp->ignore, arp->announce};
        }
    }
}

/* ---- addresses and routes ---- */

static void add_once(void *arg, const struct addr *address)
{
    if (!footprint_has(arg, address)) {
        footprint_add(arg, address);
    }
}

static void add_marked(void *arg, const struct netlink_address *address)
{
    if (address->ours) {
        add_once(arg, &address->address);
    }
}

int leftover_find(struct footprint *found, struct err_info *err)
{
    struct netlink netlink;
    int rc = netlink_open(&netlink, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = netlink_each_address(&netlink, 0, add_marked, found, err);
    if (rc == RC_OK) {
        rc = netlink_each_local_route(&netlink, add_once, found, err);
    }
    netlink_close(&netlink);
    return rc;
}

struct places {
    const struct addr *address;
    int ifindexes[8];
    size_t count;
};

static void add_place(void *arg, const struct netlink_address *address)
{
    struct places *places = arg;
    if (address->ours && places->count < ARRAY_LEN(places->ifindexes) &&
        addr_compare(&address->address, places->address) == 0) {
        places->ifindexes[places->count++] = address->ifindex;
    }
}

static int remove_all(struct netlink *netlink, const struct addr *address, bool *was_on_loopback,
                      struct err_info *err)
{
    struct places places = {.address = address};
    bool has_route = netlink_remove_local_route(netlink, address, LOOPBACK_INDEX, NULL) == RC_OK;
    *was_on_loopback |= has_route;
    if (has_route && !machine_marks_addresses()) { /* the route is the only evidence there */
        places.ifindexes[places.count++] = LOOPBACK_INDEX;
    }
    int rc = netlink_each_address(netlink, 0, add_place, &places, err);
    for (size_t i = 0; i < places.count && rc == RC_OK; i++) {
        *was_on_loopback |= places.ifindexes[i] == LOOPBACK_INDEX;
        rc = netlink_remove_address(netlink, address, places.ifindexes[i], err);
        if (rc == RC_NOT_FOUND) {
            rc = RC_OK;
        }
    }
    return rc == RC_OK && !has_route && places.count == 0 ? RC_NOT_FOUND : rc;
}

int leftover_remove(const struct addr *address, bool *was_on_loopback, struct err_info *err)
{
    struct netlink netlink;
    int rc = netlink_open(&netlink, err);
    if (rc == RC_OK) {
        rc = remove_all(&netlink, address, was_on_loopback, err);
        netlink_close(&netlink);
    }
    return rc;
}

/* ---- ARP settings ---- */

int leftover_restore_arp(const struct guard_arp *arps, size_t count, struct err_info *err)
{
    struct machine machine;
    int rc = machine_open(&machine, false, err);
    if (rc != RC_OK) {
        return rc;
    }
    for (size_t i = 0; i < count && rc == RC_OK; i++) {
        const struct netlink_link *link = machine_link(&machine, arps[i].ifindex);
        if (link != NULL) {
            const struct guard_arp arp = vip_net_arp_to_restore(link, &arps[i]);
            rc = netlink_set_arp(&machine.netlink, arp.ifindex, arp.ignore, arp.announce, err);
        }
    }
    machine_close(&machine);
    return rc;
}
