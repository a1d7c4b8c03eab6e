/*
 * Recognises a network that answers ARP or neighbour solicitations for every address, as clouds do.
 *
 * Such an answer is no evidence that another host has a virtual address. When a host answers for
 * one, the node also asks for a canary: a similar address that no host can have. A MAC address that
 * answers for the canary is a proxy from then on, except for the gateway's own address.
 */
#include "node/vip/links/vip_net_int.h"

#include <arpa/inet.h>
#include <string.h>

enum { ASK_AGAIN_MS = 5 };

static const uint32_t dummy_ipv4 = 0xc0000008; /* 192.0.0.8, RFC 7600 */

/*
 * A router with ordinary proxy ARP answers only for other subnets, and may have addresses in this
 * one. So the canary of an address in the interface's subnet is in that subnet, too.
 */
static struct addr canary_of(const struct machine *machine, int ifindex, const struct addr *address)
{
    struct addr canary = *address;
    uint8_t prefix = 0;
    if (address->sa.sa_family == AF_INET6) {
        memset(&canary.in6.sin6_addr.s6_addr[8], 0x5e, 8);
        return canary;
    }
    const struct netlink_link *link = machine_link_around(machine, address, &prefix);
    bool is_on_link = link != NULL && link->link.ifindex == ifindex && prefix > 0 && prefix < 31;
    canary.in4.sin_addr.s_addr =
        is_on_link ? address->in4.sin_addr.s_addr & htonl(UINT32_MAX << (32 - prefix))
                   : htonl(dummy_ipv4);
    return canary;
}

static struct arp_canary *find(struct vip_net *net, int ifindex, const struct addr *address)
{
    for (size_t i = 0; i < ARP_CANARIES_MAX; i++) {
        struct arp_canary *canary = &net->canaries[i];
        if (canary->ifindex == ifindex && addr_compare(&canary->address, address) == 0) {
            return canary;
        }
    }
    return NULL;
}

static struct arp_canary *add(struct vip_net *net, int ifindex, const struct addr *address)
{
    struct arp_canary *oldest = &net->canaries[0];
    for (size_t i = 1; i < ARP_CANARIES_MAX; i++) {
        oldest = net->canaries[i].used_ms < oldest->used_ms ? &net->canaries[i] : oldest;
    }
    *oldest = (struct arp_canary){.ifindex = ifindex, .address = *address};
    (void)vip_net_rewatch(net, NULL); /* without an answer, the host counts as a holder */
    return oldest;
}

static bool is_gateway(struct vip_net *net, int ifindex, const struct addr *address)
{
    struct addr gateway;
    return machine_find_gateway(&net->machine, address->sa.sa_family, ifindex, net->ran_ms,
                                &gateway) == RC_OK &&
           addr_compare(&gateway, address) == 0;
}

bool arp_proxy_learn(struct vip_net *net, int ifindex, const struct neigh_said *said)
{
    struct arp_canary *canary = find(net, ifindex, &said->address);
    if (canary != NULL) {
        canary->has_proxy = true;
        memcpy(canary->proxy, said->mac, VIP_MAC_LEN);
    }
    return canary != NULL;
}

bool arp_proxy_answered(struct vip_net *net, int ifindex, const struct neigh_said *said)
{
    const struct netlink_link *link = machine_link(&net->machine, ifindex);
    if (link == NULL || is_gateway(net, ifindex, &said->address)) {
        return false;
    }
    struct addr address = canary_of(&net->machine, ifindex, &said->address);
    struct arp_canary *canary = find(net, ifindex, &address);
    canary = canary != NULL ? canary : add(net, ifindex, &address);
    canary->used_ms = net->ran_ms;
    if (canary->has_proxy && memcmp(canary->proxy, said->mac, VIP_MAC_LEN) == 0) {
        return true;
    }
    if (net->ran_ms >= canary->asked_ms + ASK_AGAIN_MS) {
        canary->asked_ms = net->ran_ms;
        vip_net_send_probe(net, link, &address);
    }
    return false;
}
