/*
 * Questions to a link: who has this address? Each is sent twice within its time, because one frame
 * may get lost, and ends at the first answer.
 */
#include "node/vip/links/vip_net_int.h"

#include <string.h>

/* The second frame goes after 2/5 of the time: 20 ms of the usual 50. */
enum { AGAIN_NUMERATOR = 2, AGAIN_DENOMINATOR = 5 };
enum { CANARY_WAIT_MS = 40 };

static struct vip_probe *free_probe(struct vip_net *net)
{
    for (size_t i = 0; i < VIP_PROBES_MAX; i++) {
        if (!net->probes[i].used) {
            return &net->probes[i];
        }
    }
    return NULL;
}

/* Its place can be used again by the callback that follows. */
static void end_probe(struct vip_net *net, struct vip_probe *probe)
{
    struct err_info ignored;
    probe->used = false;
    net->probe_count--;
    if (net->probe_count == 0) {
        (void)vip_net_rewatch(net, &ignored); /* too much is heard at worst, and ignored */
    }
}

/* source AF_UNSPEC: ask as nobody. */
static void build(struct vip_probe *probe, const struct netlink_link *link,
                  const struct addr *source)
{
    if (probe->address.sa.sa_family == AF_INET) {
        neigh_arp_request(&probe->frame, link->link.mac, source, &probe->address);
    } else {
        neigh_solicit(&probe->frame, link->link.mac, source, &probe->address);
    }
}

/* One probe from `source`, which may be unset. */
static int ask(struct vip_net *net, const struct vip_probe *wanted, const struct netlink_link *link,
               const struct addr *source)
{
    struct vip_probe *probe = free_probe(net);
    struct err_info ignored;
    if (probe == NULL) {
        return RC_FULL;
    }
    if (!link->link.up) {
        return RC_IO;
    }
    *probe = *wanted;
    probe->used = true;
    net->probe_count++;
    build(probe, link, source);
    if (vip_net_rewatch(net, &ignored) != RC_OK ||
        neigh_send(&net->neigh, probe->ifindex, &probe->frame) != RC_OK) {
        end_probe(net, probe);
        return RC_IO;
    }
    net->stats.probes++;
    return RC_OK;
}

static struct vip_probe plan(const struct addr *address, int ifindex, uint64_t id, uint32_t wait_ms,
                             uint64_t now_ms)
{
    uint64_t wait = wait_ms != 0 ? wait_ms : VIP_PROBE_MS;
    return (struct vip_probe){.id = id,
                              .address = *address,
                              .ifindex = ifindex,
                              .until_ms = now_ms + wait,
                              .again_ms = now_ms + wait * AGAIN_NUMERATOR / AGAIN_DENOMINATOR};
}

static const struct netlink_link *link_of(struct vip_net *net, int ifindex)
{
    struct err_info ignored;
    if (machine_refresh(&net->machine, &ignored) != RC_OK) {
        return NULL;
    }
    return machine_link(&net->machine, ifindex);
}

int vip_net_probe(struct vip_net *net, const struct addr *address, int ifindex, uint64_t id,
                  uint32_t wait_ms, uint64_t now_ms)
{
    struct vip_probe wanted = plan(address, ifindex, id, wait_ms, now_ms);
    const struct netlink_link *link = link_of(net, ifindex);
    struct addr source = {0};
    if (link == NULL) {
        return RC_IO;
    }
    anycast_end_linger(net, address); /* this machine would serve it itself */
    /* IPv6: with a source the answer comes to us alone. IPv4: a probe has none (RFC 5227). */
    if (address->sa.sa_family == AF_INET6) {
        (void)machine_source(&net->machine, ifindex, address, &source);
    }
    return ask(net, &wanted, link, &source);
}

int vip_net_probe_gateway(struct vip_net *net, const struct addr *address, int ifindex, uint64_t id,
                          uint32_t wait_ms, uint64_t now_ms)
{
    const struct netlink_link *link = link_of(net, ifindex);
    if (link == NULL || !link->link.up) { /* a link that is down has lost its routes too */
        return RC_IO;
    }
    struct addr gateway, source = {0};
    int rc = machine_find_gateway(&net->machine, address->sa.sa_family, ifindex, now_ms, &gateway);
    if (rc != RC_OK) {
        return rc == RC_NOT_FOUND ? rc : RC_IO;
    }
    struct vip_probe wanted = plan(&gateway, ifindex, id, wait_ms, now_ms);
    (void)machine_source(&net->machine, ifindex, &gateway, &source);
    wanted.is_for_gateway = true;
    return ask(net, &wanted, link, &source);
}

void vip_net_repeat_probe(struct vip_net *net, uint64_t id, uint32_t every_ms, uint64_t now_ms)
{
    for (size_t i = 0; i < VIP_PROBES_MAX; i++) {
        struct vip_probe *probe = &net->probes[i];
        if (probe->used && probe->id == id) {
            probe->every_ms = every_ms;
            probe->again_ms = now_ms + every_ms;
        }
    }
}

/* An answer for a gateway is final. Any other waits briefly for the answer for a canary. */
static bool is_final(struct vip_net *net, struct vip_probe *probe, const struct neigh_said *said)
{
    if (probe->is_for_gateway) {
        return true;
    }
    if (!arp_proxy_answered(net, probe->ifindex, said) && !probe->has_answer) {
        uint64_t left_ms = probe->until_ms - MIN(probe->until_ms, net->ran_ms);
        probe->has_answer = true;
        probe->answer = *said;
        probe->until_ms = net->ran_ms + MIN(left_ms * 3 / 4, (uint64_t)CANARY_WAIT_MS);
    }
    return false;
}

static void finish(struct vip_net *net, struct vip_probe *probe, const uint8_t *mac)
{
    uint64_t id = probe->id;
    end_probe(net, probe);
    if (mac != NULL) {
        net->stats.probes_answered++;
    }
    if (net->ops.probe_done != NULL) {
        net->ops.probe_done(net->ctx, id, mac);
    }
}

void vip_net_probe_said(struct vip_net *net, int ifindex, const struct neigh_said *said)
{
    for (size_t i = 0; i < VIP_PROBES_MAX && net->probe_count > 0; i++) {
        struct vip_probe *probe = &net->probes[i];
        if (probe->used && probe->ifindex == ifindex &&
            addr_compare(&probe->address, &said->address) == 0 && is_final(net, probe, said)) {
            finish(net, probe, said->mac);
        }
    }
}

void vip_net_probe_time(struct vip_net *net, uint64_t now_ms)
{
    for (size_t i = 0; i < VIP_PROBES_MAX && net->probe_count > 0; i++) {
        struct vip_probe *probe = &net->probes[i];
        if (!probe->used) {
            continue;
        }
        if (probe->until_ms <= now_ms) {
            const struct neigh_said answer = probe->answer;
            bool counts = probe->has_answer && !arp_proxy_answered(net, probe->ifindex, &answer);
            finish(net, probe, counts ? answer.mac : NULL);
        } else if (probe->again_ms <= now_ms) {
            probe->again_ms = probe->every_ms != 0 ? now_ms + probe->every_ms : UINT64_MAX;
            (void)neigh_send(&net->neigh, probe->ifindex, &probe->frame); /* else it runs out */
        }
    }
}

void vip_net_send_probe(struct vip_net *net, const struct netlink_link *link,
                        const struct addr *address)
{
    struct vip_probe probe = {.address = *address};
    struct addr source = {0};
    if (address->sa.sa_family == AF_INET6) {
        (void)machine_source(&net->machine, link->link.ifindex, address, &source);
    }
    build(&probe, link, &source);
    (void)neigh_send(&net->neigh, link->link.ifindex, &probe.frame); /* repeated anyway */
}

/* A response arrives as a foreign frame, so these probes need no slot. */
void vip_net_probe_held(struct vip_net *net, uint64_t now_ms)
{
    for (size_t i = 0; i < net->held_count; i++) {
        struct vip_held *held = &net->held[i];
        if (held->quiet || now_ms < held->probe_ms) {
            continue;
        }
        held->probe_ms = now_ms + VIP_WATCH_MS;
        const struct netlink_link *link = link_of(net, held->ifindex);
        if (link == NULL || !link->link.up) {
            continue;
        }
        vip_net_send_probe(net, link, &held->address);
    }
}

uint64_t vip_net_probe_due(const struct vip_net *net)
{
    uint64_t due = UINT64_MAX;
    for (size_t i = 0; i < VIP_PROBES_MAX && net->probe_count > 0; i++) {
        const struct vip_probe *probe = &net->probes[i];
        if (probe->used) {
            due = MIN(due, MIN(probe->until_ms, probe->again_ms));
        }
    }
    return due;
}
