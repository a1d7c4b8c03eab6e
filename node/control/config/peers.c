/*
 * Names of peers; see the header.
 */
#include "node/control/config/peers.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "proto/validate/validate.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <stdlib.h>
#include <string.h>

enum { LOOK_UP_MS = 10000 };

struct peer {
    struct peers *peers;
    const char *text;
    struct addr addr; /* unset: it is a name */
    uint16_t port;
    struct resolver_watch *watch; /* with a name */
    bool failing;
};

struct peers {
    struct resolver *resolver;
    void (*moved)(void *arg, const struct addr *addrs, size_t count);
    void *arg;
    struct peer items[SETTINGS_LIST_MAX];
    size_t count;
};

int peer_parse(const char *text, char ret_host[PEER_HOST_MAX], struct addr *ret_addr,
               uint16_t *ret_port, struct err_info *err)
{
    const char *colon = strrchr(text, ':');
    size_t len = colon != NULL ? (size_t)(colon - text) : 0;
    char *end = NULL;
    unsigned long port = colon != NULL ? strtoul(colon + 1, &end, 10) : 0;
    *ret_addr = (struct addr){0};
    ret_host[0] = '\0';
    if (len == 0 || len >= PEER_HOST_MAX || port == 0 || port > UINT16_MAX || *end != '\0' ||
        strspn(colon + 1, "0123456789") == 0) {
        return err_set(err, RC_INVALID, "\"%.80s\" is neither address:port nor name:port", text);
    }
    *ret_port = (uint16_t)port;
    if (addr_parse(text, ret_addr, NULL) == RC_OK) {
        return RC_OK;
    }
    memcpy(ret_host, text, len);
    ret_host[len] = '\0';
    if (strpbrk(ret_host, ":[] ") != NULL) {
        return err_set(err, RC_INVALID, "\"%.80s\" is neither address:port nor name:port", text);
    }
    return RC_OK;
}

static bool is_subnet_broadcast(const struct addr *addr)
{
    struct addr plain;
    struct ifaddrs *list = NULL;
    addr_from_sockaddr(&addr->sa, &plain);
    if (plain.sa.sa_family != AF_INET || getifaddrs(&list) != 0) {
        return false;
    }
    bool is_broadcast = false;
    bool is_own = false;
    for (const struct ifaddrs *at = list; at != NULL; at = at->ifa_next) {
        struct addr own;
        struct addr mask;
        if (at->ifa_addr == NULL || at->ifa_addr->sa_family != AF_INET || at->ifa_netmask == NULL) {
            continue;
        }
        addr_from_sockaddr(at->ifa_addr, &own);
        addr_from_sockaddr(at->ifa_netmask, &mask);
        in_addr_t hosts = ~mask.in4.sin_addr.s_addr;
        is_own |= own.in4.sin_addr.s_addr == plain.in4.sin_addr.s_addr;
        is_broadcast |= ntohl(hosts) > 1 && /* a /31 and a /32 have none */
                        (own.in4.sin_addr.s_addr | hosts) == plain.in4.sin_addr.s_addr;
    }
    freeifaddrs(list);
    return is_broadcast && !is_own;
}

static int check_unicast(const char *setting, const struct addr *addr, struct err_info *err)
{
    const char *kind = addr_non_unicast(addr);
    if (kind == NULL && is_subnet_broadcast(addr)) {
        kind = "the broadcast address of a local network";
    }
    char text[ADDR_TEXT_MAX];
    return kind == NULL
               ? RC_OK
               : err_set(err, RC_INVALID, "%s: %s is %s; use the unicast address of a node",
                         setting, addr_format(addr, text), kind);
}

/* Applies the rules of `skeinctl join`. */
static int check_name(const char *text, struct err_info *err)
{
    char canonical[ENDPOINT_ADDRESS_MAX];
    int rc = endpoint_address_canonical(text, canonical, err);
    return rc == RC_OK ? RC_OK : err_prefix(err, rc, "cluster.join");
}

/* "10.1.2" means 10.1.0.2 and "010.0.0.1" means 8.0.0.1. Only "127.1" is likely to be intended. */
static int check_abbreviation(const char *text, const struct addr *addr, struct err_info *err)
{
    char meaning[ADDR_TEXT_MAX];
    if (addr_is_loopback(addr) || addr_non_unicast(addr) != NULL) {
        return RC_OK;
    }
    return err_set(err, RC_INVALID,
                   "cluster.join: \"%.80s\" would be read as %s; write an IPv4 address as four "
                   "decimal numbers",
                   text, addr_format(addr, meaning));
}

int peers_check_unicast(const struct settings *settings, const struct settings_resolved *resolved,
                        struct err_info *err)
{
    int rc = RC_OK;
    for (size_t i = 0; i < settings->cluster_join.count && rc == RC_OK; i++) {
        char host[PEER_HOST_MAX];
        struct addr addr;
        uint16_t port = 0;
        rc = peer_parse(settings->cluster_join.items[i], host, &addr, &port, err);
        /* getaddrinfo reads names such as "0" and "224.1" as addresses. */
        if (rc == RC_OK && host[0] != '\0' && inet_aton(host, &addr.in4.sin_addr) != 0) {
            addr.sa.sa_family = AF_INET;
            addr_set_port(&addr, port);
            rc = check_abbreviation(settings->cluster_join.items[i], &addr, err);
        } else if (rc == RC_OK && host[0] != '\0') {
            rc = check_name(settings->cluster_join.items[i], err);
        }
        rc = rc != RC_OK ? rc : check_unicast("cluster.join", &addr, err);
    }
    /* Peers are told these three, unless they are wildcards. */
    const struct {
        const char *setting;
        const struct addr *addr;
    } bound[] = {{"cluster.bind", &resolved->cluster_bind},
                 {"cluster.beatBind", &resolved->cluster_beat},
                 {"listen.cluster", &resolved->hop}};
    for (size_t i = 0; i < ARRAY_LEN(bound) && rc == RC_OK; i++) {
        if (!addr_is_any(bound[i].addr)) {
            rc = check_unicast(bound[i].setting, bound[i].addr, err);
        }
    }
    return rc != RC_OK ? rc : check_unicast("cluster.advertise", &resolved->cluster_advertise, err);
}

static void tell(const struct peers *peers)
{
    struct addr addrs[PEERS_ADDRS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->items[i];
        struct resolver_view view = {.addrs = &peer->addr, .count = 1};
        if (peer->watch != NULL) {
            resolver_view(peer->watch, &view);
        }
        for (size_t k = 0; k < view.count && count < PEERS_ADDRS_MAX; k++) {
            if (peer->watch != NULL && addr_non_unicast(&view.addrs[k]) != NULL) {
                continue;
            }
            addrs[count] = view.addrs[k];
            addr_set_port(&addrs[count++], peer->port);
        }
    }
    peers->moved(peers->arg, addrs, count);
}

static void on_changed(void *arg)
{
    struct peer *peer = arg;
    struct resolver_view view;
    resolver_view(peer->watch, &view);
    bool failing = view.error != NULL;
    if (failing && !peer->failing) {
        log_warn(view.is_partial ? "the name of a peer to join resolves only in part; retrying"
                                 : "the name of a peer to join does not resolve; retrying",
                 "peer=%s reason=\"%s\" addresses_kept=%zu", peer->text, view.error, view.count);
    } else if (!failing) {
        log_info("the name of a peer to join resolves", "peer=%s addresses=%zu", peer->text,
                 view.count);
    }
    for (size_t i = 0; i < view.count && !failing; i++) {
        char text[ADDR_TEXT_MAX];
        const char *kind = addr_non_unicast(&view.addrs[i]);
        if (kind != NULL) {
            log_warn("an address of a peer to join is ignored", "peer=%s reason=\"%s is %s\"",
                     peer->text, addr_format_ip(&view.addrs[i], text), kind);
        }
    }
    peer->failing = failing;
    tell(peer->peers);
}

struct peers *peers_new(uv_loop_t *loop, const struct text_list *texts,
                        const struct resolver_ops *ops, void *ops_ctx,
                        void (*moved)(void *arg, const struct addr *addrs, size_t count), void *arg)
{
    struct peers *peers = mem_new(sizeof(*peers));
    peers->moved = moved;
    peers->arg = arg;
    for (size_t i = 0; i < texts->count; i++) {
        struct peer *peer = &peers->items[peers->count];
        char host[PEER_HOST_MAX];
        if (peer_parse(texts->items[i], host, &peer->addr, &peer->port, NULL) != RC_OK) {
            continue; /* cannot be: it was checked */
        }
        peer->peers = peers;
        peer->text = texts->items[i];
        peers->count++;
        if (host[0] == '\0') {
            continue;
        }
        if (peers->resolver == NULL) {
            peers->resolver = resolver_new(loop, ops, ops_ctx);
        }
        peer->watch =
            resolver_watch(peers->resolver, 0, host, LOOK_UP_MS, UINT64_MAX, on_changed, peer);
    }
    if (peers->resolver == NULL) {
        MEM_FREE(peers);
    }
    return peers;
}

bool peers_view_name(const struct peers *peers, size_t index, struct resolver_view *ret_view,
                     uint16_t *ret_port)
{
    if (index >= peers->count || peers->items[index].watch == NULL) {
        return false;
    }
    resolver_view(peers->items[index].watch, ret_view);
    *ret_port = peers->items[index].port;
    return true;
}

void peers_free(struct peers *peers)
{
    if (peers == NULL) {
        return;
    }
    for (size_t i = 0; i < peers->count; i++) {
        resolver_unwatch(peers->items[i].watch);
    }
    resolver_free(peers->resolver);
    mem_free(peers);
}
