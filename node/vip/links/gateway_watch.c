/*
 * Pings and probes gateways. It counts missed responses and not time, so a pause proves nothing.
 */
#include "node/vip/links/gateway_watch.h"

#include "node/vip/links/vip_net_int.h"

#include <netinet/icmp6.h>
#include <netinet/ip_icmp.h>
#include <string.h>
#include <unistd.h>

enum {
    INTERVAL_MS = 1000,
    RETRY_MS = 190,
    MISSED_MAX = 10,
    RETURN_MS = 3000,
    MISSED_MIN = 2, /* before peers are asked */
    /* How long this node must keep failing after a peer has succeeded. A peer that succeeds only
     * after SHARED_MS had the fault too, and the ports of a switch do not return together. */
    CONFIRM_MS = 400,
    SHARED_MS = 2000,
    CONFIRM_SHARED_MS = 5000,
    ECHO_BYTES = 8,
    ECHO_ID = 'S',
    READS_MAX = 16,
};

static void close_socket(struct gateway_watch *watch)
{
    if (watch->fd >= 0) {
        (void)close(watch->fd);
        watch->fd = -1;
    }
}

const struct gateway_watch *gateway_watch_find(const struct gateway_watches *watches, int ifindex)
{
    for (size_t i = 0; i < GATEWAY_WATCHES_MAX; i++) {
        if (watches->items[i].ifindex == ifindex) {
            return &watches->items[i];
        }
    }
    return NULL;
}

void gateway_watch_want(struct gateway_watches *watches, int ifindex, int family, uint64_t now_ms)
{
    struct gateway_watch *watch = unconst(gateway_watch_find(watches, ifindex));
    watch = watch != NULL ? watch : unconst(gateway_watch_find(watches, 0));
    if (watch == NULL) {
        return;
    }
    if (watch->ifindex == 0) {
        *watch = (struct gateway_watch){.ifindex = ifindex, .family = family, .fd = -1};
    }
    watch->wanted_ms = now_ms;
}

void gateway_watch_prune(struct gateway_watches *watches, uint64_t now_ms)
{
    for (size_t i = 0; i < GATEWAY_WATCHES_MAX; i++) {
        struct gateway_watch *watch = &watches->items[i];
        if (watch->ifindex != 0 && watch->wanted_ms != now_ms) {
            close_socket(watch);
            *watch = (struct gateway_watch){0};
        }
    }
}

/* ---- pings ---- */

static bool is_ipv6(const struct gateway_watch *watch)
{
    return watch->gateway.sa.sa_family == AF_INET6;
}

static void open_socket(struct gateway_watch *watch)
{
    watch->fd = socket(watch->gateway.sa.sa_family, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC,
                       is_ipv6(watch) ? (int)IPPROTO_ICMPV6 : (int)IPPROTO_ICMP);
    if (watch->fd >= 0 &&
        (setsockopt(watch->fd, SOL_SOCKET, SO_BINDTOIFINDEX, &watch->ifindex, sizeof(int)) != 0 ||
         bind(watch->fd, &watch->source.sa, addr_len(&watch->source)) != 0 ||
         connect(watch->fd, &watch->gateway.sa, addr_len(&watch->gateway)) != 0)) {
        close_socket(watch);
    }
}

static void send_ping(struct gateway_watch *watch)
{
    /* Type, code, checksum and identifier. The kernel computes the checksum for IPv6. */
    uint8_t echo[ECHO_BYTES] = {is_ipv6(watch) ? ICMP6_ECHO_REQUEST : ICMP_ECHO, 0,
                                UINT8_MAX - ICMP_ECHO - ECHO_ID, UINT8_MAX, ECHO_ID};
    if (watch->fd < 0 && watch->source.sa.sa_family != AF_UNSPEC) {
        open_socket(watch);
    }
    if (watch->fd >= 0) {
        (void)send(watch->fd, echo, sizeof(echo), 0); /* a failure counts as a missed response */
    }
}

/* The socket is connected, so only the gateway's messages arrive. IPv4 adds a header before them.
 */
static void read_pings(struct gateway_watch *watch, uint64_t now_ms)
{
    uint8_t type = is_ipv6(watch) ? ICMP6_ECHO_REPLY : ICMP_ECHOREPLY;
    uint8_t bytes[128];
    for (size_t i = 0; i < READS_MAX && watch->fd >= 0; i++) {
        ssize_t len = recv(watch->fd, bytes, sizeof(bytes), 0);
        if (len < ECHO_BYTES) {
            return;
        }
        const uint8_t *echo = bytes + len - ECHO_BYTES;
        if (echo[0] == type && echo[4] == ECHO_ID) {
            watch->pinged_ms = now_ms;
            watch->pings.worked_ms = watch->probes.worked_ms = watch->sent_ms;
            watch->pings_missed = watch->probes_missed = 0;
        }
    }
}

/* ---- rounds ---- */

/* Returns false if the interface has no gateway. A new gateway starts without a history. */
static bool follow_gateway(struct gateway_watch *watch, struct machine *machine, uint64_t now_ms)
{
    struct addr gateway = {0}, source = {0};
    int other = watch->family == AF_INET ? AF_INET6 : AF_INET;
    bool may_fall_back = watch->pinged_ms == 0 || watch->gateway.sa.sa_family == other;
    bool is_found =
        machine_find_gateway(machine, watch->family, watch->ifindex, now_ms, &gateway) == RC_OK ||
        (may_fall_back &&
         machine_find_gateway(machine, other, watch->ifindex, now_ms, &gateway) == RC_OK);
    if (!is_found) {
        return false;
    }
    (void)machine_source(machine, watch->ifindex, &gateway, &source);
    if (addr_compare(&gateway, &watch->gateway) != 0 ||
        addr_compare(&source, &watch->source) != 0) {
        close_socket(watch);
        watch->gateway = gateway;
        watch->source = source;
        watch->pinged_ms = watch->pings_missed = watch->probes_missed = 0;
    }
    return true;
}

static void send_round(struct gateway_watch *watch, struct vip_net *net, uint64_t now_ms)
{
    struct err_info ignored;
    watch->sent_ms = now_ms;
    if (machine_refresh(&net->machine, &ignored) != RC_OK) {
        return;
    }
    /* An interface that is taken down loses its routes, and with them its gateway. */
    const struct netlink_link *link = machine_link(&net->machine, watch->ifindex);
    if (link != NULL && !link->link.up) {
        watch->probes_missed++;
        return;
    }
    if (!follow_gateway(watch, &net->machine, now_ms)) {
        watch->pings_missed += watch->pinged_ms != 0; /* it has lost its default route */
        watch->probes.worked_ms = now_ms;
        watch->probes_missed = 0;
        return;
    }
    bool is_probed = watch->pings_missed == 0 ||
                     vip_net_probe_gateway(net, &watch->gateway, watch->ifindex,
                                           (uint64_t)watch->ifindex, RETRY_MS, now_ms) != RC_FULL;
    watch->probes_missed += is_probed;
    watch->pings_missed++;
    send_ping(watch);
}

bool gateway_watch_probed(struct gateway_watches *watches, uint64_t id, bool responded)
{
    bool is_own = id <= INT32_MAX; /* the others are random 64-bit numbers */
    struct gateway_watch *watch = is_own ? unconst(gateway_watch_find(watches, (int)id)) : NULL;
    if (watch != NULL && responded) {
        watch->probes.worked_ms = watch->sent_ms;
        watch->probes_missed = 0;
    }
    return is_own;
}

static bool is_undecided(unsigned missed)
{
    return missed > 0 && missed <= MISSED_MAX;
}

void gateway_watch_witness(struct gateway_evidence *evidence, uint64_t asked_ms, uint64_t age_ms,
                           uint64_t now_ms)
{
    if (evidence->failing_ms != 0 && evidence->witnessed_ms == 0 && asked_ms <= now_ms &&
        asked_ms - MIN(age_ms, asked_ms) > evidence->failing_ms) {
        evidence->witnessed_ms = now_ms;
    }
}

/* Call when a round has ended. Returns whether the result has changed. */
static bool weigh_round(struct gateway_watch *watch, enum gateway_state level, unsigned missed)
{
    struct gateway_evidence *evidence = level == GATEWAY_SILENT ? &watch->probes : &watch->pings;
    const struct gateway_evidence before = *evidence;
    if (missed < MISSED_MIN) {
        evidence->failing_ms = evidence->witnessed_ms = 0;
        evidence->is_own &= watch->state >= level;
    } else if (evidence->witnessed_ms == 0) {
        evidence->failing_ms = evidence->failing_ms != 0 ? evidence->failing_ms : watch->sent_ms;
        watch->needs_witness = true;
    } else {
        bool was_shared = evidence->witnessed_ms > evidence->failing_ms + SHARED_MS;
        evidence->is_own |= watch->sent_ms >=
                            evidence->witnessed_ms + (was_shared ? CONFIRM_SHARED_MS : CONFIRM_MS);
    }
    return evidence->is_own != before.is_own || evidence->failing_ms != before.failing_ms;
}

static bool run_watch(struct gateway_watch *watch, struct vip_net *net, uint64_t now_ms)
{
    bool has_changed = false;
    if (watch->pings_missed > 0) {
        read_pings(watch, now_ms);
    }
    unsigned pings_missed = watch->pinged_ms != 0 ? watch->pings_missed : 0;
    bool retries = is_undecided(pings_missed) || is_undecided(watch->probes_missed);
    if (now_ms >= watch->sent_ms + (retries ? RETRY_MS : INTERVAL_MS)) {
        has_changed |= weigh_round(watch, GATEWAY_NO_PINGS, pings_missed);
        has_changed |= weigh_round(watch, GATEWAY_SILENT, watch->probes_missed);
        send_round(watch, net, now_ms);
    }
    enum gateway_state state = pings_missed > MISSED_MAX ? GATEWAY_NO_PINGS : GATEWAY_FINE;
    state = watch->probes_missed > MISSED_MAX ? GATEWAY_SILENT : state;
    if (state >= watch->state || now_ms >= watch->failed_ms + RETURN_MS) {
        watch->state = state;
        watch->failed_ms = now_ms;
    }
    return has_changed;
}

bool gateway_watch_run(struct gateway_watches *watches, struct vip_net *net, uint64_t now_ms)
{
    bool has_changed = false;
    for (size_t i = 0; i < GATEWAY_WATCHES_MAX; i++) {
        struct gateway_watch *watch = &watches->items[i];
        enum gateway_state before = watch->state;
        if (watch->ifindex != 0) {
            has_changed |= run_watch(watch, net, now_ms);
        }
        has_changed |= watch->state != before;
    }
    return has_changed;
}
