/*
 * Finds the siblings of an interface with a virtual IPv4 address: this machine's other interfaces
 * on the same segment. Linux answers ARP for any local address on each of them, so packets may
 * arrive there. IPv6 answers only on the address's own interface.
 *
 * The node broadcasts an ARP request, and a sibling is an interface that receives it. A random
 * token in the unused target field keeps other segments from imitating it. The kernel delivers the
 * frame where it delivers IP: to a bond, bridge or VLAN, and not to the port below. The macvlans of
 * one port and that port need not receive each other's frames, and are siblings without a test.
 */
#include "node/base/rng.h"
#include "node/vip/links/vip_net_int.h"

#include <string.h>

enum {
    ROUND_MS = 5000,
    ROUND_MIN_MS = 1000, /* while interfaces keep changing */
    SILENT_ROUNDS = 6,   /* after which an interface is no longer a sibling */
};

/* Index 0 finds a free entry. */
static struct vip_segment *find_segment(const struct vip_net *net, int ifindex)
{
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        if (net->segments[i].ifindex == ifindex) {
            return unconst(&net->segments[i]);
        }
    }
    return NULL;
}

static void confirm_sibling(struct vip_net *net, struct vip_segment *segment, int ifindex)
{
    size_t at = 0;
    while (at < segment->count && segment->siblings[at].ifindex != ifindex) {
        at++;
    }
    if (ifindex == segment->ifindex || at == VIP_SIBLINGS_MAX) {
        return;
    }
    segment->siblings[at] = (struct vip_sibling){.ifindex = ifindex};
    if (at == segment->count) {
        segment->count++;
        net->arp_due_ms = 0;
        net->machine.stale = true; /* sysctl changes its settings without a notification */
    }
}

void vip_net_sibling_heard(struct vip_net *net, int ifindex, const struct neigh_said *said)
{
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        struct vip_segment *segment = &net->segments[i];
        if (segment->ifindex != 0 && memcmp(segment->token, said->target_mac, VIP_MAC_LEN) == 0) {
            confirm_sibling(net, segment, ifindex);
        }
    }
}

/* Returns whether a sibling has just failed. */
static bool expire_siblings(const struct vip_net *net, struct vip_segment *segment)
{
    bool has_failed = false;
    for (size_t i = segment->count; i-- > 0;) {
        struct vip_sibling *sibling = &segment->siblings[i];
        const struct netlink_link *link = machine_link(&net->machine, sibling->ifindex);
        bool is_down = link == NULL || !link->link.up;
        has_failed |= is_down || sibling->silent_rounds == 1;
        if (is_down || sibling->silent_rounds++ == SILENT_ROUNDS) {
            *sibling = segment->siblings[--segment->count];
        }
    }
    return has_failed;
}

static int port_of(const struct netlink_link *link)
{
    return link->macvlan_port != 0 ? link->macvlan_port : link->link.ifindex;
}

/* It asks for 192.0.0.8 (RFC 7600), which no host has. */
static void send_request(struct vip_net *net, struct vip_segment *segment,
                         const struct netlink_link *link)
{
    const struct addr dummy = {.in4 = {.sin_family = AF_INET, .sin_addr = {htonl(0xc0000008)}}};
    for (size_t i = 0; i < net->machine.address_count; i++) {
        const struct netlink_address *own = &net->machine.addresses[i];
        if (own->ifindex != segment->ifindex || own->address.sa.sa_family != AF_INET ||
            own->host_scope || vip_net_holds(net, &own->address)) {
            continue;
        }
        if (addr_compare(&segment->source, &own->address) != 0) {
            segment->source = own->address;
            (void)vip_net_rewatch(net, NULL); /* the next probe of any address repeats it */
        }
        struct neigh_frame frame;
        neigh_arp_request(&frame, link->link.mac, &own->address, &dummy);
        memcpy(frame.bytes + NEIGH_ARP_TARGET_MAC_AT, segment->token, VIP_MAC_LEN);
        (void)neigh_send(&net->neigh, segment->ifindex, &frame); /* the next round repeats it */
        return;
    }
}

static void run_round(struct vip_net *net, struct vip_segment *segment)
{
    if (machine_refresh(&net->machine, NULL) != RC_OK) {
        return;
    }
    const struct netlink_link *link = machine_link(&net->machine, segment->ifindex);
    if (link == NULL || !link->link.up) {
        return;
    }
    /* Neighbors may have its MAC address. The request below corrects them for the node's own IP. */
    bool has_failed = expire_siblings(net, segment);
    for (size_t i = 0; has_failed && i < net->held_count; i++) {
        if (net->held[i].ifindex == segment->ifindex) {
            vip_net_announce(net, &net->held[i].address, segment->round_ms);
        }
    }
    bool has_other_ports = false;
    for (size_t i = 0; i < net->machine.link_count; i++) {
        const struct netlink_link *other = &net->machine.links[i];
        if (other->link.up && port_of(other) == port_of(link)) {
            confirm_sibling(net, segment, other->link.ifindex);
        } else {
            has_other_ports |= other->link.up && other->ethernet;
        }
    }
    if (has_other_ports || has_failed) {
        send_request(net, segment, link);
    }
}

static void follow_segment(struct vip_net *net, const struct addr *address, int ifindex,
                           uint64_t now_ms)
{
    if (address->sa.sa_family != AF_INET || ifindex == 0) {
        return;
    }
    struct vip_segment *segment = find_segment(net, ifindex);
    if (segment == NULL && (segment = find_segment(net, 0)) != NULL) {
        segment->ifindex = ifindex;
        rng_secret(segment->token, sizeof(segment->token));
    }
    if (segment == NULL) {
        return;
    }
    uint64_t pause_ms = net->link_change_ms >= segment->round_ms ? ROUND_MIN_MS : ROUND_MS;
    if (now_ms >= segment->round_ms + pause_ms) {
        segment->round_ms = now_ms;
        run_round(net, segment);
    }
}

void vip_net_find_siblings(struct vip_net *net, uint64_t now_ms)
{
    for (size_t i = 0; i < net->held_count; i++) {
        follow_segment(net, &net->held[i].address, net->held[i].ifindex, now_ms);
    }
    for (size_t i = 0; i < net->anycast.count; i++) {
        const struct anycast_request *request = &net->anycast.addresses[i].request;
        follow_segment(net, &request->address, request->ifindex, now_ms);
    }
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        struct vip_segment *segment = &net->segments[i];
        if (segment->ifindex != 0 && now_ms > segment->round_ms + 2 * (uint64_t)ROUND_MS) {
            *segment = (struct vip_segment){0}; /* it no longer has a virtual address */
        }
    }
}

void vip_net_siblings(const struct vip_net *net, const struct addr *address, int ifindex,
                      int *ret_ifindexes, size_t size)
{
    const struct vip_segment *segment =
        address->sa.sa_family == AF_INET ? find_segment(net, ifindex) : NULL;
    size_t count = segment != NULL ? segment->count : 0;
    for (size_t i = 0; i < size; i++) {
        ret_ifindexes[i] = i < count ? segment->siblings[i].ifindex : 0;
    }
}

void vip_net_summarize_siblings(const struct vip_net *net, struct vip_net_stats *stats)
{
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        const struct vip_segment *segment = &net->segments[i];
        const struct netlink_link *link = machine_link(&net->machine, segment->siblings[0].ifindex);
        if (link != NULL) {
            stats->siblings[i].ifindex = segment->ifindex;
            stats->siblings[i].count = segment->count;
            memcpy(stats->siblings[i].first, link->link.name, VIP_LINK_NAME_MAX);
        }
    }
}
