/*
 * Life cycle and turns of the acting half of virtual addresses.
 *
 * Sockets are read in this order: the kernel's notes (is what we hold still there?), the guard,
 * then what is said on the links; then probes that ran out, then announcements.
 */
#include "node/vip/links/vip_net.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/vip/links/vip_net_int.h"

#include <errno.h>
#include <linux/capability.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    ALIVE_MS = 50,        /* at most that often is the guard told that we live */
    GUARD_RETRY_MS = 1000 /* between attempts to start one */
};

/* What epoll gives back for each descriptor. */
enum { EVENT_NOTES = 1, EVENT_GUARD, EVENT_NEIGH };

/* ---- without a vip_net ---- */

unsigned vip_net_lacks(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[_LINUX_CAPABILITY_U32S_3] = {{0}};
    if (syscall(SYS_capget, &header, data) != 0) {
        return VIP_LACK_NET_ADMIN | VIP_LACK_NET_RAW;
    }
    unsigned lacks = VIP_LACK_NOTHING;
    if ((data[0].effective & (1U << CAP_NET_ADMIN)) == 0) {
        lacks |= VIP_LACK_NET_ADMIN;
    }
    if ((data[0].effective & (1U << CAP_NET_RAW)) == 0) {
        lacks |= VIP_LACK_NET_RAW;
    }
    return lacks;
}

static int check_capabilities(struct err_info *err)
{
    unsigned lacks = vip_net_lacks();
    if (lacks == VIP_LACK_NOTHING) {
        return RC_OK;
    }
    const char *names = lacks == VIP_LACK_NET_ADMIN ? "CAP_NET_ADMIN"
                        : lacks == VIP_LACK_NET_RAW ? "CAP_NET_RAW"
                                                    : "CAP_NET_ADMIN and CAP_NET_RAW";
    return err_set(err, RC_AUTH,
                   "lacks %s: virtual addresses need both (systemd: AmbientCapabilities)", names);
}

/* The subnets that there are, for people. */
static void list_subnets(const struct machine *machine, char *out, size_t size)
{
    size_t used = 0;
    out[0] = '\0';
    for (size_t i = 0; i < machine->address_count && used < size; i++) {
        const struct netlink_address *one = &machine->addresses[i];
        const struct netlink_link *link = machine_link(machine, one->ifindex);
        char ip[ADDR_TEXT_MAX];
        if (link != NULL && link->ethernet) {
            int len = snprintf(out + used, size - used, "%s%s/%u on %s", used > 0 ? ", " : "",
                               addr_format_ip(&one->address, ip), one->prefix, link->link.name);
            used += len > 0 ? (size_t)len : 0;
        }
    }
}

static int find_link(const struct machine *machine, const struct addr *address, const char *name,
                     struct vip_link *ret_link, struct err_info *err)
{
    char ip[ADDR_TEXT_MAX], subnets[256];
    bool named = name != NULL && name[0] != '\0';
    uint8_t prefix = 0;
    const struct netlink_link *link =
        named ? machine_link_named(machine, name) : machine_link_around(machine, address, &prefix);
    if (link == NULL && named) {
        return err_set(err, RC_NOT_FOUND, "there is no interface %s", name);
    }
    if (link == NULL) {
        list_subnets(machine, subnets, sizeof(subnets));
        return err_set(err, RC_NOT_FOUND, "%s is in no subnet of this node (%s)",
                       addr_format_ip(address, ip), subnets[0] != '\0' ? subnets : "it has none");
    }
    if (!link->ethernet) {
        return err_set(err, RC_UNSUPPORTED, "%s is not an Ethernet link", link->link.name);
    }
    *ret_link = link->link;
    return RC_OK;
}

int vip_link_find(const struct addr *address, const char *name, struct vip_link *ret_link,
                  struct err_info *err)
{
    struct machine machine;
    int rc = machine_open(&machine, false, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = find_link(&machine, address, name, ret_link, err);
    machine_close(&machine);
    return rc;
}

int vip_link_find_default(const struct addr *address, struct vip_link *ret_link,
                          struct err_info *err)
{
    struct machine machine;
    struct addr gateway;
    int rc = machine_open(&machine, false, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = RC_NOT_FOUND;
    for (size_t i = 0; i < machine.link_count && rc != RC_OK; i++) {
        const struct netlink_link *link = &machine.links[i];
        if (link->ethernet && netlink_find_gateway(&machine.netlink, address->sa.sa_family,
                                                   link->link.ifindex, &gateway, NULL) == RC_OK) {
            *ret_link = link->link;
            rc = RC_OK;
        }
    }
    machine_close(&machine);
    return rc == RC_OK ? RC_OK
                       : err_set(err, rc,
                                 "the address is in no subnet of this node, and no "
                                 "Ethernet interface has a default route; set spec.interface");
}

struct each {
    vip_address_visit visit;
    void *arg;
};

static void each_address(void *arg, const struct netlink_address *address)
{
    const struct each *each = arg;
    each->visit(each->arg, &address->address, address->ifindex, address->ours);
}

int vip_net_each(vip_address_visit visit, void *arg, struct err_info *err)
{
    struct each each = {.visit = visit, .arg = arg};
    struct netlink netlink;
    int rc = netlink_open(&netlink, err);
    if (rc == RC_OK) {
        rc = netlink_each_address(&netlink, 0, each_address, &each, err);
        netlink_close(&netlink);
    }
    return rc;
}

/* ---- the guard ---- */

int vip_net_tell(struct vip_net *net, const struct guard_record *record, struct err_info *err)
{
    if (!net->with_guard || guard_link_tell(&net->guard, record) == RC_OK) {
        return RC_OK;
    }
    return err_set(err, RC_IO, "the watchdog process does not accept commands");
}

static int poll_fd(const struct vip_net *net, int fd, uint32_t event, struct err_info *err)
{
    struct epoll_event wanted = {.events = EPOLLIN, .data.u32 = event};
    if (epoll_ctl(net->epoll_fd, EPOLL_CTL_ADD, fd, &wanted) != 0) {
        return err_set(err, RC_IO, "epoll: %s", strerror(errno));
    }
    return RC_OK;
}

static int start_guard(struct vip_net *net, struct err_info *err)
{
    int rc = guard_link_start(&net->guard, net->guard_program, net->fence_ms, net->node, err);
    if (rc == RC_OK) {
        rc = poll_fd(net, net->guard.fd, EVENT_GUARD, err);
    }
    if (rc == RC_OK) {
        net->stats.guard_starts++;
        net->lent_count = 0;
        rc = vip_net_tell_all(net, err);
    }
    if (rc != RC_OK) {
        guard_link_stop(&net->guard);
    }
    return rc;
}

/* Gone, or to be started again after an attempt that failed. */
static void mind_guard(struct vip_net *net, uint64_t now_ms)
{
    struct err_info err;
    if (!net->with_guard || guard_link_lives(&net->guard) || now_ms < net->guard_retry_ms) {
        return;
    }
    guard_link_stop(&net->guard);
    net->guard_retry_ms = now_ms + GUARD_RETRY_MS;
    int rc = start_guard(net, &err);
    if (rc != RC_OK) {
        log_error("guard of virtual addresses does not start", "error=\"%s\"", err.text);
    }
    if (net->ops.guard_gone != NULL) {
        net->ops.guard_gone(net->ctx, rc == RC_OK);
    }
}

/* The guard removes all addresses together, so the most urgent one decides. 0: the default. */
static uint32_t shortest_fence_ms(const struct vip_net *net)
{
    uint32_t shortest = anycast_fence_ms(net);
    uint32_t longest_quiet = 0;
    for (size_t i = 0; i < net->held_count; i++) {
        uint32_t fence_ms = MAX(net->held[i].fence_ms, net->fence_ms);
        if (net->held[i].quiet) {
            longest_quiet = MAX(longest_quiet, fence_ms);
        } else {
            shortest = MIN(shortest, fence_ms);
        }
    }
    return shortest != UINT32_MAX ? shortest : longest_quiet;
}

void vip_net_extend_fence(struct vip_net *net, const struct addr *address, uint32_t fence_ms)
{
    struct vip_held *held = vip_net_find(net, address);
    if (held != NULL) {
        held->fence_ms = fence_ms;
    }
}

static void tell_alive(struct vip_net *net, uint64_t now_ms)
{
    if (now_ms >= net->alive_ms + ALIVE_MS) {
        struct guard_record record = {.op = GUARD_ALIVE, .fence_ms = shortest_fence_ms(net)};
        struct err_info err;
        net->alive_ms = now_ms;
        (void)vip_net_tell(net, &record, &err); /* mind_guard sees to one that is gone */
    }
}

void vip_net_lend(struct vip_net *net, int fd)
{
    for (size_t i = 0; i < net->lent_count; i++) {
        if (net->lent[i] == fd) {
            return;
        }
    }
    if (fd >= 0 && net->lent_count < ARRAY_LEN(net->lent) &&
        guard_link_lend(&net->guard, fd) == RC_OK) {
        net->lent[net->lent_count++] = fd;
    }
}

int vip_net_will(struct vip_net *net, unsigned slot, const struct addr *to, const void *datagram,
                 size_t len)
{
    struct err_info err;
    if (slot >= VIP_WILLS_MAX || len > VIP_WILL_BYTES_MAX) {
        return RC_INVALID;
    }
    struct guard_will *will = &net->wills[slot];
    struct guard_record record = {
        .op = GUARD_WILL, .slot = (uint16_t)slot, .len = (uint16_t)len, .address = *to};
    if (len > 0) {
        memcpy(record.bytes, datagram, len);
    }
    will->to = *to;
    will->len = len;
    memcpy(will->bytes, record.bytes, len);
    return vip_net_tell(net, &record, &err);
}

/* ---- life cycle ---- */

int vip_net_open(const struct vip_net_config *config, struct vip_net **ret_net,
                 struct err_info *err)
{
    int rc = check_capabilities(err);
    if (rc != RC_OK) {
        return rc;
    }
    struct vip_net *net = mem_new(sizeof(*net));
    net->ops = config->ops;
    net->ctx = config->ctx;
    net->with_guard = !config->no_guard;
    net->guard_program = config->guard_program;
    net->node = config->node != 0 ? config->node : getpid();
    net->policy = config->policy;
    net->fence_ms = config->fence_ms != 0 ? config->fence_ms : VIP_FENCE_MS;
    net->guard.fd = -1;
    net->machine.watch_fd = net->machine.netlink.fd = -1;
    net->neigh = (struct neigh){.send_fd = -1, .arp_fd = -1, .advert_fd = -1};
    net->polled_arp_fd = net->polled_advert_fd = -1;
    net->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (net->epoll_fd < 0) {
        rc = err_set(err, RC_IO, "epoll: %s", strerror(errno));
    }
    if (rc == RC_OK) {
        rc = machine_open(&net->machine, true, err);
    }
    if (rc == RC_OK) {
        rc = poll_fd(net, net->machine.watch_fd, EVENT_NOTES, err);
    }
    if (rc == RC_OK) {
        rc = neigh_open(&net->neigh, err);
    }
    if (rc == RC_OK && net->with_guard) {
        rc = start_guard(net, err);
    }
    if (rc != RC_OK) {
        vip_net_close(net);
        return rc;
    }
    *ret_net = net;
    return RC_OK;
}

void vip_net_close(struct vip_net *net)
{
    struct err_info err;
    if (net == NULL) {
        return;
    }
    anycast_close(net);
    while (net->held_count > 0) {
        struct addr address = net->held[net->held_count - 1].address;
        (void)vip_net_drop(net, &address, &err); /* what could not be removed is the guard's */
    }
    for (unsigned i = 0; i < VIP_WILLS_MAX; i++) {
        if (net->wills[i].len > 0) {
            (void)vip_net_will(net, i, &net->wills[i].to, NULL, 0); /* we leave in order */
        }
    }
    guard_link_stop(&net->guard);
    neigh_close(&net->neigh);
    machine_close(&net->machine);
    if (net->epoll_fd >= 0) {
        (void)close(net->epoll_fd);
    }
    mem_free(net);
}

int vip_net_fd(const struct vip_net *net)
{
    return net->epoll_fd;
}

void vip_net_stats(const struct vip_net *net, struct vip_net_stats *ret_stats)
{
    *ret_stats = net->stats;
    vip_net_summarize_siblings(net, ret_stats);
    ret_stats->held = (uint32_t)net->held_count;
    ret_stats->quiet = 0;
    for (size_t i = 0; i < net->held_count; i++) {
        ret_stats->quiet += net->held[i].quiet ? 1U : 0U;
    }
}

/* ---- what is heard ---- */

/* Does epoll have the descriptor that neigh has now? They open once and stay. */
static int poll_neigh(struct vip_net *net, int fd, int *polled_fd, struct err_info *err)
{
    if (fd < 0 || *polled_fd == fd) {
        return RC_OK;
    }
    int rc = poll_fd(net, fd, EVENT_NEIGH, err);
    if (rc == RC_OK) {
        *polled_fd = fd;
    }
    return rc;
}

int vip_net_rewatch(struct vip_net *net, struct err_info *err)
{
    struct addr watched[VIP_HELD_MAX + VIP_PROBES_MAX + ARP_CANARIES_MAX + VIP_SEGMENTS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < VIP_SEGMENTS_MAX; i++) {
        if (net->segments[i].source.sa.sa_family == AF_INET) {
            watched[count++] = net->segments[i].source;
        }
    }
    for (size_t i = 0; i < ARP_CANARIES_MAX; i++) {
        if (net->canaries[i].ifindex != 0) {
            watched[count++] = net->canaries[i].address;
        }
    }
    for (size_t i = 0; i < net->held_count; i++) {
        if (!net->held[i].quiet) {
            watched[count++] = net->held[i].address;
        }
    }
    for (size_t i = 0; i < VIP_PROBES_MAX && net->probe_count > 0; i++) {
        if (net->probes[i].used) {
            watched[count++] = net->probes[i].address;
        }
    }
    int rc = neigh_watch(&net->neigh, watched, count, err);
    if (rc == RC_OK) {
        rc = poll_neigh(net, net->neigh.arp_fd, &net->polled_arp_fd, err);
    }
    if (rc == RC_OK) {
        rc = poll_neigh(net, net->neigh.advert_fd, &net->polled_advert_fd, err);
    }
    return rc;
}

static void on_said(void *ctx, int ifindex, const struct neigh_said *said)
{
    struct vip_net *net = ctx;
    if (machine_has_mac(&net->machine, said->mac)) {
        vip_net_sibling_heard(net, ifindex, said);
        return; /* ourselves, perhaps by another link of ours on the same wire */
    }
    if (arp_proxy_learn(net, ifindex, said)) {
        return;
    }
    vip_net_probe_said(net, ifindex, said);
    struct vip_held *held = vip_net_find(net, &said->address);
    if (held != NULL && !held->quiet && held->ifindex == ifindex &&
        !arp_proxy_answered(net, ifindex, said)) {
        net->stats.foreign_frames++;
        held->probe_ms = MIN(held->probe_ms, net->ran_ms + VIP_CONFIRM_MS);
        if (net->ops.foreign != NULL) {
            net->ops.foreign(net->ctx, &said->address, said->mac);
        }
    }
}

static void on_bad(void *ctx)
{
    struct vip_net *net = ctx;
    net->stats.bad_frames++;
}

/* ---- the kernel's notes ---- */

struct noting {
    struct vip_net *net;
    uint64_t now_ms;
};

static void note_link(struct vip_net *net, const struct vip_link *link,
                      const struct netlink_link *before, uint64_t now_ms)
{
    bool was_up = before != NULL && before->link.up;
    bool moved = before != NULL && memcmp(before->link.mac, link->mac, VIP_MAC_LEN) != 0;
    bool carries = false;
    if (link->up != was_up) {
        net->link_change_ms = now_ms;
    }
    for (size_t i = 0; i < net->held_count; i++) {
        struct vip_held *held = &net->held[i];
        if (held->ifindex != link->ifindex || held->quiet) {
            continue;
        }
        carries = true;
        /* Nobody on the other side of a port that was down knows us yet, nor a new MAC. */
        if (link->up && (!was_up || moved)) {
            (void)announce_start(&held->announce, now_ms);
        }
    }
    if (carries && was_up != link->up && net->ops.link != NULL) {
        net->ops.link(net->ctx, link->ifindex, link->up);
    }
}

static void on_note(void *arg, const struct netlink_change *change,
                    const struct netlink_link *before)
{
    struct noting *noting = arg;
    struct vip_net *net = noting->net;
    anycast_note(net, change);
    switch (change->kind) {
    case NETLINK_LINK:
        note_link(net, &change->link.link, before, noting->now_ms);
        break;
    case NETLINK_ADDRESS_GONE:
        net->check_held = net->check_held || vip_net_find(net, &change->address.address) != NULL;
        break;
    case NETLINK_LINK_GONE:
    case NETLINK_MISSED:
        net->check_held = net->held_count > 0;
        break;
    case NETLINK_ADDRESS:
        break;
    }
}

/* ---- a turn ---- */

void vip_net_run(struct vip_net *net, uint64_t now_ms)
{
    static const struct neigh_ops said_ops = {.said = on_said, .bad = on_bad};
    struct epoll_event events[8];
    bool neigh = false;
    vip_net_mind_stall(net, now_ms);
    net->ran_ms = now_ms;
    int count = epoll_wait(net->epoll_fd, events, ARRAY_LEN(events), 0);
    for (int i = 0; i < count; i++) {
        if (events[i].data.u32 == EVENT_NOTES) {
            struct noting noting = {.net = net, .now_ms = now_ms};
            machine_read(&net->machine, on_note, &noting);
        } else if (events[i].data.u32 == EVENT_NEIGH) {
            neigh = true;
        }
    }
    mind_guard(net, now_ms);
    tell_alive(net, now_ms);
    if (net->check_held) {
        vip_net_check_held(net);
    }
    anycast_run(net, now_ms);
    vip_net_find_siblings(net, now_ms);
    if (neigh) {
        neigh_read(&net->neigh, &said_ops, net);
    }
    vip_net_repair_hush(net, now_ms);
    vip_net_probe_time(net, now_ms);
    vip_net_probe_held(net, now_ms);
    vip_net_send_announcements(net, now_ms);
}

uint64_t vip_net_due(const struct vip_net *net)
{
    uint64_t due = MIN(vip_net_probe_due(net), vip_net_announce_due(net));
    due = MIN(due, anycast_due(net));
    if (net->with_guard && net->guard.fd < 0) {
        due = MIN(due, net->guard_retry_ms);
    }
    bool is_guarded = net->held_count > 0 || net->anycast.count > 0;
    return is_guarded ? MIN(due, net->alive_ms + 2 * (uint64_t)ALIVE_MS) : due;
}
