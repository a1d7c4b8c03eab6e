/*
 * Publishes the bans, finds the proxies that they spare, and ends blocked traffic.
 */
#include "node/base/mem.h"
#include "node/proxy/api/proxy_bans.h"
#include "node/proxy/client/client_conn.h"
#include "node/proxy/route/matchers.h"
#include "node/proxy/route/peer_filter.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/worker/blocked_clients.h"

static void ban_set_release(struct qsbr_node *node)
{
    struct ban_set *bans = CONTAINER_OF(node, struct ban_set, retired);
    cidr_set_free(bans->networks);
    cidr_set_free(bans->denied);
    mem_free(bans);
}

void proxy_set_bans(struct proxy *proxy, struct cidr_set *networks, struct cidr_set *denied)
{
    const struct ban_set next = {.networks = networks, .denied = denied};
    struct ban_set *old = atomic_exchange(
        &proxy->bans, networks != NULL || denied != NULL ? mem_dup(&next, sizeof(next)) : NULL);
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, ban_set_release);
        proxy_reclaim(proxy);
    }
}

struct proxy_blocked proxy_blocked_networks(const struct proxy *proxy)
{
    const struct ban_set *bans = atomic_load(&proxy->bans);
    const struct policy_base *base = atomic_load(&proxy->settings)->base;
    return (struct proxy_blocked){.banned = bans != NULL ? bans->networks : NULL,
                                  .denied = base != NULL ? base->deny : NULL,
                                  .version = proxy->blocked_version};
}

static const struct cidr_set *listener_senders(const struct listener_port *port)
{
    const struct peer_filter *peers = port->peers;
    return peers != NULL && port->greeting == PROXY_GREETING_ALWAYS ? peers->allow : NULL;
}

bool proxy_lists_sender(const struct proxy *proxy, const struct addr *address)
{
    const struct listener_port *port = proxy->listener_ports;
    while (port != NULL && !is_listed_sender(listener_senders(port), address)) {
        port = port->next;
    }
    return port != NULL || is_listed_sender(proxy->proxy_trusted, address);
}

static bool overlaps(const struct cidr_set *networks, const struct cidr_set *trusted)
{
    return trusted != NULL &&
           cidr_query_has_match(&(struct cidr_query){.in = {networks, trusted}}, SIZE_MAX);
}

static const char *find_trusting_route(const struct host *host, const struct cidr_set *networks)
{
    const struct matchers *matchers =
        host != NULL ? matchers_with_client_source(&host->rules) : NULL;
    for (size_t i = 0; matchers != NULL && i < matchers->count; i++) {
        const struct fwd_source *source = matchers->items[i].client_source;
        if (source != NULL && overlaps(networks, source->trusted)) {
            return matchers->items[i].route;
        }
    }
    return NULL;
}

char *proxy_find_trusted(const struct proxy *proxy, const struct cidr_set *networks)
{
    const struct policy_base *base = atomic_load(&proxy->settings)->base;
    if (base != NULL && overlaps(networks, base->trusted)) {
        return mem_strdup("Settings.trustedProxies");
    }
    if (overlaps(networks, proxy->proxy_trusted)) {
        return mem_strdup("listen.proxyProtocol.trusted");
    }
    for (const struct listener_port *port = proxy->listener_ports; port != NULL;
         port = port->next) {
        if (overlaps(networks, listener_senders(port))) {
            return mem_strdup("the allowPeers of a Listener with proxyProtocol");
        }
    }
    const struct host_table *table = client_sources_exist() ? proxy->catalog.hosts.table : NULL;
    for (size_t i = 0; table != NULL && i <= table->mask; i++) {
        const char *route = find_trusting_route(table->slots[i].host, networks);
        if (route != NULL) {
            return mem_printf("the clientAddress of Route %s", route);
        }
    }
    return NULL;
}

struct wide_search {
    const struct cidr_set *banned;
    proxy_wide_visit *visit;
    void *ctx;
    size_t entries_left; /* 0 ends the search; thousands of routes can share a long list */
};

static bool is_narrow(const struct cidr *entry)
{
    return entry->bits >= narrow_bits_min(entry->len);
}

static struct cidr_set *narrow_entries(const struct cidr_set *trusted)
{
    size_t total = cidr_set_count(trusted);
    struct cidr *entries = mem_array(total, sizeof(*entries));
    size_t count = 0;
    for (size_t i = 0; i < total; i++) {
        entries[count] = cidr_set_at(trusted, i);
        count += is_narrow(&entries[count]);
    }
    struct cidr_set *narrow = cidr_set_from(entries, count);
    mem_free(entries);
    return narrow;
}

/* `route` is NULL for Settings, whose entries of any width spare forwarded requests. */
static void search_list(struct wide_search *search, const struct cidr_set *trusted,
                        const char *route)
{
    if (search->entries_left == 0 || !overlaps(search->banned, trusted)) {
        return;
    }
    char *list = route != NULL ? mem_printf("clientAddress.trustedProxies of Route %s", route)
                               : mem_strdup("Settings.trustedProxies");
    struct cidr_set *narrow = narrow_entries(trusted);
    size_t count = cidr_set_count(trusted);
    for (size_t i = 0; i < count && search->entries_left != 0; i++) {
        const struct cidr entry = cidr_set_at(trusted, i);
        search->entries_left--;
        if (is_narrow(&entry) || (route != NULL && entry.bits < PROXY_BITS_MIN)) {
            continue;
        }
        struct cidr_set *wide = cidr_set_from(&entry, 1);
        const struct cidr_query query = {.in = {search->banned, wide}, .out = {narrow}};
        if (cidr_query_has_match(&query, SIZE_MAX) && !search->visit(search->ctx, list, &entry)) {
            search->entries_left = 0;
        }
        cidr_set_free(wide);
    }
    cidr_set_free(narrow);
    mem_free(list);
}

void proxy_find_wide_entries(const struct proxy *proxy, const struct cidr_set *networks,
                             proxy_wide_visit *visit, void *ctx)
{
    enum { ENTRIES_MAX = 200000 };
    struct wide_search search = {networks, visit, ctx, ENTRIES_MAX};
    const struct policy_base *base = atomic_load(&proxy->settings)->base;
    search_list(&search, base != NULL ? base->trusted : NULL, NULL);
    const struct host_table *table = client_sources_exist() ? proxy->catalog.hosts.table : NULL;
    for (size_t i = 0; table != NULL && i <= table->mask; i++) {
        const struct host *host = table->slots[i].host;
        const struct matchers *matchers =
            host != NULL ? matchers_with_client_source(&host->rules) : NULL;
        for (size_t j = 0; matchers != NULL && j < matchers->count; j++) {
            const struct fwd_source *source = matchers->items[j].client_source;
            search_list(&search, source != NULL ? source->trusted : NULL, matchers->items[j].route);
        }
    }
}

static void end_blocked_clients(struct worker *worker, const void *arg UNUSED)
{
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        next = conn->next;
        conn->ops->end_blocked(conn);
    }
    for (struct tcp *tcp = worker->tcps, *next = NULL; tcp != NULL; tcp = next) {
        next = tcp->next;
        enum reason reason = count_block(worker, tcp_block_reason(tcp));
        if (reason != REASON_NONE) {
            tcp->failure = reason;
            tcp->reset = true;
            tcp_end(tcp, EXCHANGE_END_PROXY);
        }
    }
    udp_end_blocked(worker);
}

void proxy_end_blocked_clients(struct proxy *proxy)
{
    proxy->blocked_version++;
    if (proxy->running) {
        workers_call_mt(proxy, end_blocked_clients, NULL, 0);
    }
}
