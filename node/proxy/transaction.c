/*
 * Publishes prepared hosts, backends and defaults together; see api/proxy_transaction.h.
 */
#include "node/proxy/api/proxy_transaction.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/proxy/route/backend.h"
#include "node/proxy/thread.h"
#include "node/proxy/worker/proxy_int.h"

#include <string.h>

void proxy_begin(struct proxy *proxy)
{
    proxy->catalog.in_transaction = true;
}

static void commit(struct proxy *proxy, bool is_atomic)
{
    struct catalog *catalog = &proxy->catalog;
    catalog->in_transaction = false;
    if (catalog->changed_backends == NULL && catalog->hosts.change_count == 0 &&
        proxy->next_settings == NULL && proxy->next_tls == NULL) {
        return;
    }
    struct host_table *table = hosts_prepare(&catalog->hosts, is_atomic);
    backends_publish(catalog);
    proxy_publish_settings(proxy);
    proxy_publish_tls(proxy);
    hosts_publish(&catalog->hosts, table);
    backends_retire(catalog);
    proxy_reclaim(proxy);
}

void proxy_commit(struct proxy *proxy)
{
    commit(proxy, true);
    reconnect_after_tls_change(proxy);
}

void proxy_commit_independent(struct proxy *proxy)
{
    commit(proxy, false);
    reconnect_after_tls_change(proxy);
}

static void revoke_name(struct catalog *catalog, const char *name)
{
    struct route *route = NULL;
    HASH_FIND_STR(catalog->routes, name, route);
    if (route != NULL) {
        atomic_store(&route->revoked_in, catalog_next_generation(catalog));
    }
}

void proxy_revoke_route(struct proxy *proxy, const char *route, bool is_udp)
{
    char *name = mem_printf("%s %s", is_udp ? "udp" : "tcp", route); /* as in port_rule_new */
    revoke_name(&proxy->catalog, name);
    mem_free(name);
    if (!is_udp) {
        revoke_name(&proxy->catalog, route);
    }
}

void proxy_revoke_host_routes(struct proxy *proxy)
{
    uint64_t generation = catalog_next_generation(&proxy->catalog);
    for (struct route *route = proxy->catalog.routes; route != NULL; route = route->hh.next) {
        if (memchr(route->hh.key, ' ', route->hh.keylen) ==
            NULL) { /* not the name of a port rule */
            atomic_store(&route->revoked_in, generation);
        }
    }
}

void proxy_route_leaves_backend(struct proxy *proxy, const char *protocol, const char *id,
                                const char *backend)
{
    char *name = protocol != NULL ? mem_printf("%s %s", protocol, id) : mem_strdup(id);
    struct route *route = NULL;
    HASH_FIND_STR(proxy->catalog.routes, name, route);
    mem_free(name);
    if (route == NULL) {
        return;
    }
    struct departures *ring = atomic_load(&route->departures);
    if (ring == NULL) {
        ring = mem_new(sizeof(*ring));
        atomic_store(&route->departures, ring);
    }
    struct departure *oldest = &ring->items[ring->count++ % DEPARTURES_MAX];
    uint64_t forgotten = atomic_load(&oldest->generation);
    if (forgotten > atomic_load(&route->revoked_in)) { /* it becomes a revocation */
        atomic_store(&route->revoked_in, forgotten);
    }
    atomic_store(&oldest->generation, catalog_next_generation(&proxy->catalog));
    atomic_store(&oldest->backend, hash_sip64(0, 0, backend, strlen(backend)));
}

void proxy_end_generation(struct proxy *proxy)
{
    (void)atomic_fetch_add(&proxy->catalog.qsbr.generation, 1);
}
