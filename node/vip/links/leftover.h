/*
 * Finds and removes what a node left in the kernel when it was killed together with its guard.
 *
 * Addresses and local routes carry NETLINK_PROTO, so those of an operator are never touched. The
 * mark does not say which node added them, and another node may run on the same machine. The caller
 * therefore names the addresses to remove. The steering rules end with their sockets.
 * Thread: any, except for vip_net_footprint.
 */
#ifndef SKEIN_NODE_VIP_LINKS_LEFTOVER_H
#define SKEIN_NODE_VIP_LINKS_LEFTOVER_H

#include "node/vip/guard_state.h"

/* Addresses, and the ARP settings that interfaces had before a node changed them. */
struct footprint {
    struct addr *addresses; /* owned */
    size_t address_count;
    struct guard_arp arps[GUARD_ARPS_MAX];
    size_t arp_count;
};

void footprint_deinit(struct footprint *footprint);
void footprint_add(struct footprint *footprint, const struct addr *address);
bool footprint_has(const struct footprint *footprint, const struct addr *address);
bool footprint_equals(const struct footprint *left, const struct footprint *right);

/* Replaces `footprint` with what the guard would undo now. Thread: the owner of `net`. */
void vip_net_footprint(const struct vip_net *net, struct footprint *footprint);

/* Adds each address that has the mark, or whose local route has it. */
MUST_CHECK int leftover_find(struct footprint *found, struct err_info *err);

/*
 * Removes the marked address from all interfaces, and its marked route. Sets *was_on_loopback if
 * `lo` had either. RC_NOT_FOUND: there was nothing to remove.
 */
MUST_CHECK int leftover_remove(const struct addr *address, bool *was_on_loopback,
                               struct err_info *err);

/* Restores a footprint's ARP settings, except those that an operator has changed meanwhile. */
MUST_CHECK int leftover_restore_arp(const struct guard_arp *arps, size_t count,
                                    struct err_info *err);

#endif
