/*
 * Keeps one table for each address, and the sockets on which the tables depend.
 */
#include "node/vip/steering/steer_int.h"

#include "node/base/cidr.h"
#include "node/base/hash.h"
#include "node/base/rng.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/netlink.h>
#include <string.h>
#include <unistd.h>

/* A transparent listener on a loopback address that accepts nothing. See unknown_rule. */
static int open_marker(sa_family_t family)
{
    struct sock_filter drop = BPF_STMT(BPF_RET | BPF_K, 0);
    const struct sock_fprog filter = {1, &drop};
    const int on = 1;
    struct addr local = {.in6.sin6_family = family};
    if (family == AF_INET) {
        local.in4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    } else {
        local.in6.sin6_addr = in6addr_loopback;
    }
    int fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && (setsockopt(fd, IPPROTO_IP, IP_TRANSPARENT, &on, sizeof(on)) != 0 ||
                    setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof(filter)) != 0 ||
                    bind(fd, &local.sa, addr_len(&local)) != 0 || listen(fd, 0) != 0)) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

static int open_sockets(struct steers *steers, sa_family_t family, struct addr *ret_marker,
                        struct err_info *err)
{
    if (!steers->is_open) {
        int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
        if (fd < 0) {
            return err_set(err, RC_IO, "nf_tables: socket: %s", strerror(errno));
        }
        *steers = (struct steers){.is_open = true, .fds = {fd, -1, -1}};
    }
    while (steers->probe_secret == 0) {
        rng_secret(&steers->probe_secret, sizeof(steers->probe_secret));
    }
    int *marker = &steers->fds[family == AF_INET ? STEER_FD_MARKER4 : STEER_FD_MARKER6];
    if (*marker < 0) {
        *marker = open_marker(family);
    }
    socklen_t len = sizeof(*ret_marker);
    if (*marker < 0 || getsockname(*marker, &ret_marker->sa, &len) != 0) {
        return err_set(err, RC_IO, "cannot open a transparent socket: %s", strerror(errno));
    }
    return RC_OK;
}

static int check_plan(const struct steer_plan *plan, struct err_info *err)
{
    bool is_valid = plan->node_count <= STEER_NODES_MAX && plan->self < plan->node_count &&
                    plan->spread.port_count <= STEER_PORTS_MAX &&
                    plan->udp_routes.count <= STEER_PORTS_MAX;
    for (size_t i = 0; is_valid && i <= STEER_REST; i++) {
        is_valid = plan->buckets[i].owner < plan->node_count &&
                   (uint64_t)plan->buckets[i].keepers >> plan->node_count == 0;
    }
    if (!is_valid) {
        return err_set(err, RC_INVALID, "the table of buckets is malformed");
    }
    for (size_t i = 0; i < plan->node_count; i++) {
        if (i != plan->self && plan->nodes[i].addr.sa.sa_family != plan->address.sa.sa_family) {
            return err_set(err, RC_UNSUPPORTED, "a node has no address of the same IP family");
        }
    }
    return RC_OK;
}

static uint64_t mix_port(uint64_t digest, struct steer_port port)
{
    return hash_mix64(digest ^
                      ((uint64_t)port.more << 24 | (uint64_t)port.number << 8 | port.protocol));
}

/* Field by field, because padding may differ between equal plans. */
static uint64_t digest_of(const struct steer_plan *plan)
{
    const uint64_t head[] = {(uint64_t)plan->ifindex, plan->spread.seed, plan->spread.port_count,
                             plan->node_count,        plan->self,        plan->udp_routes.count};
    uint64_t digest = hash_sip64(0, plan->is_multipath, head, sizeof(head));
    digest = hash_sip64(digest, plan->spread.is_by_client, plan->siblings, sizeof(plan->siblings));
    for (size_t i = 0; i < plan->spread.port_count; i++) {
        digest = mix_port(digest, plan->spread.ports[i]);
    }
    for (size_t i = 0; i < plan->udp_routes.count; i++) {
        const struct steer_udp_route *route = &plan->udp_routes.list[i];
        digest = hash_mix64(mix_port(digest, route->port) ^
                            ((uint64_t)route->idle_ms << 8 | route->group));
    }
    for (size_t i = 0; i < plan->node_count; i++) {
        const struct steer_node *node = &plan->nodes[i];
        const struct cidr ip = cidr_of_addr(&node->addr);
        digest = hash_sip64(digest, (uint64_t)node->ifindex << 8 | node->role, ip.addr, ip.len);
    }
    for (size_t i = 0; i <= STEER_REST; i++) {
        const struct steer_bucket *bucket = &plan->buckets[i];
        digest = hash_mix64(digest ^ ((uint64_t)bucket->keepers << 8 | bucket->owner));
    }
    return digest;
}

/* Returns the count if the address has no table. */
static size_t find(const struct steers *steers, const struct addr *address)
{
    size_t at = 0;
    while (at < steers->count && addr_compare(&steers->list[at].address, address) != 0) {
        at++;
    }
    return at;
}

int steer_apply(struct steers *steers, const struct steer_plan *plan, struct err_info *err)
{
    int rc = check_plan(plan, err);
    if (rc != RC_OK) {
        return rc;
    }
    size_t at = find(steers, &plan->address);
    if (at == STEERS_MAX) {
        return err_set(err, RC_FULL, "%d addresses are shared or have moved recently", STEERS_MAX);
    }
    uint64_t digest = digest_of(plan);
    if (at < steers->count && steers->list[at].digest == digest) {
        return RC_OK;
    }
    struct addr marker = {0};
    rc = open_sockets(steers, plan->address.sa.sa_family, &marker, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct nft nft;
    nft_begin(&nft, &plan->address);
    nft_delete_rules(&nft);
    nft_use_interface(&nft, steers->fds[STEER_FD_NETLINK], plan->ifindex);
    for (size_t i = 0; i < STEER_SIBLINGS_MAX && plan->siblings[i] != 0; i++) {
        nft_use_interface(&nft, steers->fds[STEER_FD_NETLINK], plan->siblings[i]);
    }
    unsigned commits = at < steers->count ? steers->list[at].commits : 0;
    steer_add_rules(&nft, plan, &marker, steers->probe_secret, commits);
    rc = nft_commit(&nft, steers->fds[STEER_FD_NETLINK], err);
    if (rc == RC_OK) {
        steers->list[at] = (struct steer){plan->address, digest, commits + 1};
        steers->count = MAX(steers->count, at + 1);
    }
    return rc;
}

/* The netlink socket stays open, because closing it waits for all processors. */
void steer_end(struct steers *steers, const struct addr *address)
{
    size_t at = find(steers, address);
    if (at == steers->count) {
        return;
    }
    struct nft nft;
    struct err_info ignored;
    nft_begin(&nft, address);
    nft_delete_table(&nft);
    (void)nft_commit(&nft, steers->fds[STEER_FD_NETLINK], &ignored); /* only memory can run out */
    steers->list[at] = steers->list[--steers->count];
}

void steer_end_all(struct steers *steers)
{
    for (size_t i = 0; steers->is_open && i < STEER_FDS; i++) {
        if (steers->fds[i] >= 0) {
            (void)close(steers->fds[i]);
        }
    }
    steers->is_open = false;
    steers->count = 0;
}
