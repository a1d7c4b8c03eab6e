/*
 * Addresses that are held: on their link, announced; or quiet, on the loopback link.
 *
 * Order is what keeps them from being left behind: the guard hears of an address before it is added
 * and after it was removed, so that at every instant it knows of at least what is there.
 */
#include "node/vip/links/vip_net_int.h"

#include <string.h>

struct vip_held *vip_net_find(const struct vip_net *net, const struct addr *address)
{
    for (size_t i = 0; i < net->held_count; i++) {
        if (addr_compare(&net->held[i].address, address) == 0) {
            return unconst(&net->held[i]);
        }
    }
    return NULL;
}

bool vip_net_holds(const struct vip_net *net, const struct addr *address)
{
    return vip_net_find(net, address) != NULL;
}

bool vip_net_is_quiet(const struct vip_net *net, const struct addr *address)
{
    const struct vip_held *held = vip_net_find(net, address);
    return held != NULL && held->quiet;
}

bool vip_net_is_near(struct vip_net *net, const struct addr *node)
{
    struct err_info ignored;
    uint8_t prefix;
    return machine_refresh(&net->machine, &ignored) == RC_OK &&
           machine_link_around(&net->machine, node, &prefix) != NULL;
}

/* ---- announcements ---- */

static uint32_t frames_of(const struct vip_held *held)
{
    return held->address.sa.sa_family == AF_INET ? 2 : 1;
}

static void send_frames(struct vip_net *net, const struct vip_held *held)
{
    const struct netlink_link *link = machine_link(&net->machine, held->ifindex);
    struct neigh_frame frames[2];
    if (link == NULL || !link->link.up) {
        return; /* it comes again when the link does */
    }
    if (held->address.sa.sa_family == AF_INET) {
        neigh_arp_announce(&frames[0], link->link.mac, &held->address, false);
        neigh_arp_announce(&frames[1], link->link.mac, &held->address, true);
    } else {
        neigh_advertise(&frames[0], link->link.mac, &held->address, link->forwarding6);
    }
    for (uint32_t i = 0; i < frames_of(held); i++) {
        if (neigh_send(&net->neigh, held->ifindex, &frames[i]) == RC_OK) {
            net->stats.announced_frames++;
        }
    }
}

/* True: sent. */
static bool announce_now(struct vip_net *net, struct vip_held *held, uint64_t now_ms)
{
    if (!announce_take(&net->budget, frames_of(held), now_ms)) {
        net->budget_ms = announce_ready(&net->budget, frames_of(held), now_ms);
        net->stats.delayed_frames += frames_of(held);
        return false;
    }
    send_frames(net, held);
    announce_sent(&held->announce, now_ms);
    return true;
}

void vip_net_mind_stall(struct vip_net *net, uint64_t now_ms)
{
    if (net->ran_ms != 0 && now_ms > net->ran_ms + VIP_STALL_MS) {
        net->budget_ms = MAX(net->budget_ms, now_ms + VIP_STALL_HOLD);
    }
}

void vip_net_send_announcements(struct vip_net *net, uint64_t now_ms)
{
    if (now_ms < net->budget_ms) {
        return;
    }
    net->budget_ms = 0;
    for (size_t i = 0; i < net->held_count; i++) {
        if (announce_due(&net->held[i].announce) <= now_ms &&
            !announce_now(net, &net->held[i], now_ms)) {
            return;
        }
    }
}

uint64_t vip_net_announce_due(const struct vip_net *net)
{
    uint64_t due = UINT64_MAX;
    for (size_t i = 0; i < net->held_count; i++) {
        due = MIN(due, announce_due(&net->held[i].announce));
    }
    return MAX(due, net->budget_ms);
}

void vip_net_announce(struct vip_net *net, const struct addr *address, uint64_t now_ms)
{
    struct vip_held *held = vip_net_find(net, address);
    vip_net_mind_stall(net, now_ms);
    if (held != NULL && !held->quiet && announce_start(&held->announce, now_ms) &&
        now_ms >= net->budget_ms) {
        (void)announce_now(net, held, now_ms); /* else with a later turn */
    }
}

void vip_net_repeat_announcement(struct vip_net *net, const struct addr *address, uint64_t now_ms)
{
    struct vip_held *held = vip_net_find(net, address);
    if (held != NULL) {
        announce_repeat(&held->announce, now_ms);
    }
}

/* ---- on a link and off it ---- */

static int tell_address(struct vip_net *net, enum guard_op op, const struct addr *address,
                        int ifindex, struct err_info *err)
{
    struct guard_record record = {.op = op, .address = *address, .ifindex = ifindex};
    return vip_net_tell(net, &record, err);
}

/* The guard first, then the address; it may be there already. */
int vip_net_put_on(struct vip_net *net, const struct addr *address, int ifindex, bool host_scope,
                   struct err_info *err)
{
    struct err_info ignored;
    int rc = tell_address(net, GUARD_HOLD, address, ifindex, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = netlink_add_address(&net->machine.netlink, address, ifindex, host_scope, err);
    if (rc == RC_EXISTS) {
        return RC_OK;
    }
    if (rc != RC_OK) {
        (void)tell_address(net, GUARD_DROP, address, ifindex, &ignored); /* removing is harmless */
        return rc == RC_NOT_FOUND ? rc : err_prefix(err, RC_IO, "adding the address");
    }
    return RC_OK;
}

/* The address first, then the guard. RC_NOT_FOUND: it was not there. */
int vip_net_take_off(struct vip_net *net, const struct addr *address, int ifindex,
                     struct err_info *err)
{
    struct err_info ignored;
    int rc = netlink_remove_address(&net->machine.netlink, address, ifindex, err);
    if (rc == RC_OK || rc == RC_NOT_FOUND) {
        (void)tell_address(net, GUARD_DROP, address, ifindex, &ignored); /* one too many at worst */
    }
    return rc;
}

/* ---- quiet ones ---- */

static const struct netlink_link *loopback(struct vip_net *net, struct err_info *err)
{
    if (machine_refresh(&net->machine, err) != RC_OK) {
        return NULL;
    }
    const struct netlink_link *link = machine_loopback(&net->machine);
    if (link == NULL || !link->link.up) {
        (void)err_set(err, RC_IO, "the loopback link is down");
        return NULL;
    }
    return link;
}

int vip_net_quiet(struct vip_net *net, const struct addr *address, struct err_info *err)
{
    struct vip_held *held = vip_net_find(net, address);
    struct err_info ignored;
    if (held == NULL) {
        return err_set(err, RC_NOT_FOUND, "the address is not held");
    }
    if (held->quiet) {
        return RC_OK;
    }
    bool v4 = address->sa.sa_family == AF_INET;
    const struct netlink_link *lo = loopback(net, err);
    if (lo == NULL) {
        return RC_IO;
    }
    int lo_ifindex = lo->link.ifindex;
    const struct netlink_address *own = machine_static(&net->machine, address);
    if (own != NULL && own->ifindex == lo_ifindex) {
        return err_set(err, RC_IO, "it is a static address of the loopback link");
    }
    int rc = v4 ? vip_net_hush_link(net, held->ifindex, err) : RC_OK;
    if (rc != RC_OK) {
        return rc;
    }
    if (v4) {
        vip_net_hush_all(net);
    }
    rc = vip_net_put_on(net, address, lo_ifindex, true, err);
    if (rc == RC_OK) {
        rc = vip_net_take_off(net, address, held->ifindex, err);
        if (rc != RC_OK && rc != RC_NOT_FOUND) {
            (void)vip_net_take_off(net, address, lo_ifindex, &ignored);
        }
    }
    if (rc != RC_OK && rc != RC_NOT_FOUND) {
        if (v4) {
            vip_net_unhush_link(net, held->ifindex);
            vip_net_unhush_all(net);
        }
        return RC_IO;
    }
    held->quiet = true;
    announce_stop(&held->announce);
    (void)vip_net_rewatch(net, &ignored); /* too much is heard at worst, and ignored */
    return RC_OK;
}

/* Off the loopback link; what is left is an address on no link. */
static int unquiet(struct vip_net *net, struct vip_held *held, struct err_info *err)
{
    const struct netlink_link *lo = machine_loopback(&net->machine);
    int rc =
        lo != NULL ? vip_net_take_off(net, &held->address, lo->link.ifindex, err) : RC_NOT_FOUND;
    if (rc == RC_OK || rc == RC_NOT_FOUND) {
        held->quiet = false;
        if (held->address.sa.sa_family == AF_INET) {
            vip_net_unhush_link(net, held->ifindex);
            vip_net_unhush_all(net);
        }
    }
    return rc;
}

/* ---- hold and drop ---- */

static int refuse_static(const struct vip_net *net, const struct netlink_address *own,
                         struct err_info *err)
{
    const struct netlink_link *where = machine_link(&net->machine, own->ifindex);
    return err_set(err, RC_EXISTS, "it is a static address of this machine, /%u on %s", own->prefix,
                   where != NULL ? where->link.name : "a link");
}

int vip_net_permits(struct vip_net *net, const struct addr *address, int ifindex,
                    struct err_info *err)
{
    if (machine_refresh(&net->machine, err) != RC_OK) {
        return RC_IO;
    }
    if (machine_is_foreign(&net->machine, address)) {
        return refuse_static(net, machine_static(&net->machine, address), err);
    }
    const struct netlink_link *link = machine_link(&net->machine, ifindex);
    int rc = address_policy_check(&net->policy, address, err);
    return rc != RC_OK ? rc
                       : address_policy_check_interface(&net->policy,
                                                        link != NULL ? link->link.name : "", err);
}

/* Not held yet: is there such a link, and is the address not somebody's own? */
static int may_hold(struct vip_net *net, const struct addr *address, int ifindex,
                    struct err_info *err)
{
    if (net->held_count == VIP_HELD_MAX) {
        return err_set(err, RC_FULL, "the limit of %d held addresses is reached", VIP_HELD_MAX);
    }
    /* Linux before 5.18 does not mark our addresses, so the cache may list one just dropped. */
    net->machine.stale = net->machine.stale || machine_static(&net->machine, address) != NULL;
    int rc = machine_refresh(&net->machine, err);
    if (rc != RC_OK) {
        return RC_IO;
    }
    const struct netlink_link *link = machine_link(&net->machine, ifindex);
    if (link == NULL || !link->ethernet) {
        return err_set(err, RC_NOT_FOUND, "the link is gone");
    }
    const struct netlink_address *own = machine_static(&net->machine, address);
    if (own != NULL && !anycast_holds(net, address, own->ifindex)) {
        return refuse_static(net, own, err);
    }
    return vip_net_permits(net, address, ifindex, err);
}

/* On its link again: a quiet one moves back, another is looked after. */
static int hold_again(struct vip_net *net, struct vip_held *held, int ifindex, struct err_info *err)
{
    struct err_info ignored;
    if (held->ifindex != ifindex && !held->quiet) {
        (void)vip_net_take_off(net, &held->address, held->ifindex,
                               &ignored); /* perhaps with its link */
    }
    int rc = vip_net_put_on(net, &held->address, ifindex, false, err);
    if (rc == RC_OK && held->quiet) {
        (void)unquiet(net, held, &ignored); /* on both links it works, too */
    }
    if (rc == RC_OK) {
        held->ifindex = ifindex;
        (void)vip_net_rewatch(net, &ignored); /* the address works, only rivals are not heard */
    }
    return rc;
}

int vip_net_hold(struct vip_net *net, const struct addr *address, int ifindex, uint64_t now_ms,
                 struct err_info *err)
{
    struct vip_held *held = vip_net_find(net, address);
    struct err_info ignored;
    int rc;
    if (held != NULL) {
        rc = vip_net_permits(net, address, ifindex, err);
        rc = rc != RC_OK ? rc : hold_again(net, held, ifindex, err);
    } else {
        rc = may_hold(net, address, ifindex, err);
        if (rc == RC_OK) {
            rc = vip_net_put_on(net, address, ifindex, false, err);
        }
        if (rc == RC_OK) {
            held = &net->held[net->held_count++];
            *held = (struct vip_held){.address = *address, .ifindex = ifindex};
            held->probe_ms = now_ms + VIP_WATCH_MS + net->held_count * VIP_WATCH_MS / VIP_HELD_MAX;
            (void)vip_net_rewatch(net, &ignored); /* the address works, only rivals are not heard */
        }
    }
    if (rc == RC_OK) {
        vip_net_announce(net, address, now_ms);
    }
    return rc;
}

void vip_net_disown(struct vip_net *net)
{
    for (size_t i = net->held_count; i-- > 0;) {
        struct vip_held *held = &net->held[i];
        if (!held->quiet) {
            (void)tell_address(net, GUARD_DROP, &held->address, held->ifindex, NULL);
            *held = net->held[--net->held_count];
        }
    }
}

struct left_over {
    const struct vip_net *net;
    const struct addr *address;
    int ifindexes[4];
    size_t count;
};

static void find_left_over(void *arg, const struct netlink_address *address)
{
    struct left_over *left = arg;
    if (address->ours && left->count < ARRAY_LEN(left->ifindexes) &&
        addr_compare(&address->address, left->address) == 0 &&
        !anycast_holds(left->net, left->address, address->ifindex)) {
        left->ifindexes[left->count++] = address->ifindex;
    }
}

static int drop_left_over(struct vip_net *net, const struct addr *address, struct err_info *err)
{
    struct left_over left = {.net = net, .address = address};
    int rc = netlink_each_address(&net->machine.netlink, 0, find_left_over, &left, err);
    if (rc == RC_OK && left.count == 0) {
        rc = err_set(err, RC_NOT_FOUND, "the address is on no link");
    }
    for (size_t i = 0; i < left.count && rc == RC_OK; i++) {
        rc = vip_net_take_off(net, address, left.ifindexes[i], err);
    }
    return rc;
}

/* The list of inherited addresses comes from the node, and the settings may have changed too. */
static bool may_adopt(struct vip_net *net, const struct addr *address, int ifindex)
{
    if (net->held_count == VIP_HELD_MAX || vip_net_holds(net, address)) {
        return false;
    }
    int rc = vip_net_permits(net, address, ifindex, NULL);
    if (rc == RC_AUTH) {
        (void)drop_left_over(net, address, NULL); /* it may be on no link */
    }
    return rc == RC_OK;
}

void vip_net_adopt(struct vip_net *net, const struct addr *address, int ifindex, uint64_t now_ms)
{
    if (may_adopt(net, address, ifindex)) {
        net->held[net->held_count++] = (struct vip_held){
            .address = *address, .ifindex = ifindex, .probe_ms = now_ms + VIP_WATCH_MS};
    }
}

int vip_net_hold_quietly(struct vip_net *net, const struct addr *address, int ifindex,
                         struct err_info *err)
{
    size_t count = net->held_count;
    int rc = may_hold(net, address, ifindex, err);
    if (rc == RC_OK) {
        vip_net_adopt(net, address, ifindex, net->ran_ms);
        rc = vip_net_quiet(net, address, err);
    }
    if (rc != RC_OK) {
        net->held_count = count;
    }
    return rc;
}

void vip_net_follow_link(struct vip_net *net, const struct addr *address, int ifindex)
{
    struct vip_held *held = vip_net_find(net, address);
    if (held != NULL && held->quiet && address->sa.sa_family == AF_INET && ifindex != 0 &&
        ifindex != held->ifindex && vip_net_permits(net, address, ifindex, NULL) == RC_OK &&
        vip_net_hush_link(net, ifindex, NULL) == RC_OK) {
        vip_net_unhush_link(net, held->ifindex);
        held->ifindex = ifindex;
    }
}

void vip_net_disown_quiet(struct vip_net *net, const struct addr *address,
                          struct vip_quiet_link *ret_link)
{
    struct vip_held *held = vip_net_find(net, address);
    const struct netlink_link *lo = machine_loopback(&net->machine);
    *ret_link = (struct vip_quiet_link){0};
    if (held == NULL || !held->quiet || lo == NULL) {
        return;
    }
    const struct vip_arp *arp = vip_net_find_arp(net, held->ifindex);
    ret_link->ifindex = held->ifindex;
    if (arp != NULL && address->sa.sa_family == AF_INET) {
        const struct guard_record record = {.op = GUARD_ARP_KEEP, .ifindex = arp->ifindex};
        *ret_link = (struct vip_quiet_link){arp->ifindex, arp->ignore, arp->announce};
        (void)vip_net_tell(net, &record, NULL); /* a guard that is gone restores nothing */
    }
    (void)tell_address(net, GUARD_DROP, address, lo->link.ifindex, NULL);
    *held = net->held[--net->held_count];
}

void vip_net_adopt_quiet(struct vip_net *net, const struct addr *address,
                         const struct vip_quiet_link *link)
{
    const struct netlink_link *lo =
        may_adopt(net, address, link->ifindex) ? loopback(net, NULL) : NULL;
    if (lo == NULL) {
        return;
    }
    struct vip_held *held = &net->held[net->held_count++];
    *held = (struct vip_held){.address = *address, .ifindex = link->ifindex, .quiet = true};
    announce_stop(&held->announce);
    net->check_held = true;
    /* A guard that is gone is replaced and told again. */
    (void)tell_address(net, GUARD_HOLD, address, lo->link.ifindex, NULL);
    const struct guard_arp before = {link->ifindex, link->arp_ignore, link->arp_announce};
    if (address->sa.sa_family == AF_INET && vip_net_adopt_arp(net, &before, false)) {
        vip_net_hush_all(net);
    }
}

int vip_net_drop(struct vip_net *net, const struct addr *address, struct err_info *err)
{
    struct vip_held *held = vip_net_find(net, address);
    struct err_info ignored;
    if (held == NULL) {
        return drop_left_over(net, address, err);
    }
    int rc =
        held->quiet ? unquiet(net, held, err) : vip_net_take_off(net, address, held->ifindex, err);
    if (rc != RC_OK && rc != RC_NOT_FOUND) {
        return err_prefix(err, RC_IO, "removing the address");
    }
    *held = net->held[--net->held_count];
    (void)vip_net_rewatch(net, &ignored); /* too much is heard at worst, and ignored */
    return rc;
}

/* ---- what was taken from us ---- */

struct seen {
    struct vip_net *net;
    bool there[VIP_HELD_MAX];
};

static void see_address(void *arg, const struct netlink_address *address)
{
    struct seen *seen = arg;
    const struct vip_held *held = vip_net_find(seen->net, &address->address);
    if (held != NULL && (held->quiet || held->ifindex == address->ifindex)) {
        seen->there[held - seen->net->held] = true;
    }
}

void vip_net_check_held(struct vip_net *net)
{
    struct seen seen = {.net = net};
    struct err_info err;
    size_t count = 0;
    if (netlink_each_address(&net->machine.netlink, 0, see_address, &seen, &err) != RC_OK) {
        return; /* with the next turn */
    }
    net->check_held = false;
    for (size_t i = 0; i < net->held_count; i++) {
        if (!seen.there[i]) {
            net->lost[count++] = net->held[i].address;
        }
    }
    for (size_t i = 0; i < count; i++) {
        struct addr address = net->lost[i];
        (void)vip_net_drop(net, &address, &err); /* is not there; the guard forgets it */
        net->stats.lost++;
        if (net->ops.lost != NULL) {
            net->ops.lost(net->ctx, &address);
        }
    }
}

int vip_net_tell_all(struct vip_net *net, struct err_info *err)
{
    const struct netlink_link *lo = machine_loopback(&net->machine);
    int rc = anycast_tell_guard(net, err);
    for (size_t i = 0; i < net->held_count && rc == RC_OK; i++) {
        const struct vip_held *held = &net->held[i];
        int ifindex = held->quiet && lo != NULL ? lo->link.ifindex : held->ifindex;
        rc = tell_address(net, GUARD_HOLD, &held->address, ifindex, err);
    }
    for (size_t i = 0; i < VIP_ARPS_MAX && rc == RC_OK; i++) {
        const struct vip_arp *arp = &net->arps[i];
        struct guard_record record = {.op = GUARD_ARP,
                                      .ifindex = arp->ifindex,
                                      .ignore = arp->ignore,
                                      .announce = arp->announce};
        rc = arp->ifindex != 0 ? vip_net_tell(net, &record, err) : RC_OK;
    }
    for (unsigned i = 0; i < VIP_WILLS_MAX && rc == RC_OK; i++) {
        const struct guard_will *will = &net->wills[i];
        if (will->len > 0 && vip_net_will(net, i, &will->to, will->bytes, will->len) != RC_OK) {
            rc = err_set(err, RC_IO, "the watchdog process does not accept commands");
        }
    }
    return rc;
}
