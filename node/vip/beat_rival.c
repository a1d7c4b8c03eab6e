/*
 * Finds out whether the other host that answers for a held address is the machine of a member that
 * is down. The kernel's neighbor table has the MAC address of that member's heartbeat address.
 * The result only improves a message, and the claims never see it.
 */
#include "node/vip/beat_int.h"

#include "node/vip/links/netlink_parse.h"

#include <linux/neighbour.h>
#include <linux/rtnetlink.h>
#include <string.h>

enum { NEIGHBORS_MS = 1000 }; /* the shortest time between two readings of the table */

static bool note_neighbor(void *arg, const struct nlmsghdr *message)
{
    struct beat_thread *thread = arg;
    struct addr address;
    uint8_t mac[VIP_MAC_LEN];
    if (!netlink_parse_neighbor(message, &address, mac)) {
        return true;
    }
    for (size_t i = 0; i < thread->route_count; i++) {
        struct beat_route *route = &thread->routes[i];
        addr_set_port(&address, addr_port(&route->addr));
        if (addr_compare(&route->addr, &address) == 0) {
            route->has_mac = true;
            memcpy(route->mac, mac, VIP_MAC_LEN);
        }
    }
    return true;
}

static void read_neighbors(struct beat_thread *thread)
{
    const struct ndmsg family = {.ndm_family = AF_UNSPEC};
    union netlink_request out;
    struct netlink netlink;
    thread->neighbors_ms = thread->now_ms + NEIGHBORS_MS;
    if (netlink_open(&netlink, NULL) == RC_OK) {
        netlink_begin(&out, RTM_GETNEIGH, NLM_F_REQUEST | NLM_F_DUMP, &family, sizeof(family));
        (void)netlink_dump(netlink.fd, &out.header, note_neighbor, thread); /* names no member */
        netlink_close(&netlink);
    }
}

static uint64_t find_down_member(struct beat_thread *thread, const uint8_t mac[VIP_MAC_LEN])
{
    for (size_t i = 0; i < thread->route_count; i++) {
        const struct beat_route *route = &thread->routes[i];
        if (route->is_up) {
            continue;
        }
        if (thread->now_ms >= thread->neighbors_ms) {
            read_neighbors(thread);
        }
        if (route->has_mac && memcmp(route->mac, mac, VIP_MAC_LEN) == 0) {
            return route->id;
        }
    }
    return 0;
}

void beat_rival_heard(struct beat_thread *thread, uint64_t key, const uint8_t mac[VIP_MAC_LEN])
{
    struct beat_place *place = unconst(beat_place_find(thread, key));
    if (place != NULL) {
        uint64_t member = find_down_member(thread, mac);
        thread->dirty |= member != place->rival;
        place->rival = member;
    }
}

uint64_t beat_rival_member(const struct beat_thread *thread, uint64_t key)
{
    const struct beat_place *place = beat_place_find(thread, key);
    return place != NULL ? place->rival : 0;
}
