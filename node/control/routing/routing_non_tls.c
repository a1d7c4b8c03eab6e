/*
 * The nonTls Backends of Listeners and of Settings. Such a connection names no host and so has no
 * owner: every node activates these Backends. Only admins write the references, so they need no
 * grant.
 */
#include "node/base/mem.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_int.h"

static void add_use(struct routing *routing, uint64_t table, const char *listener,
                    const Skein__BackendReference *to)
{
    struct non_tls_uses *uses = &routing->tables.non_tls;
    if (to == NULL || to->backend == NULL) {
        return;
    }
    char *placeholder = /* as in routing_grants.h */
        mem_printf("/%s/%s", to->namespace_ != NULL ? to->namespace_ : "default", to->backend);
    struct pool *pool = NULL;
    HASH_FIND_STR(routing->pools, placeholder + 1, pool);
    pool = pool_use(routing, pool != NULL && pool->is_udp ? placeholder : placeholder + 1);
    mem_free(placeholder);
    pool->route_count++;
    uses->pools = mem_grow(uses->pools, uses->count + 1, sizeof(struct pool *));
    uses->items = mem_grow(uses->items, uses->count + 1, sizeof(*uses->items));
    uses->pools[uses->count] = pool;
    uses->items[uses->count++] =
        (struct proxy_non_tls){.table = table, .name = mem_printf("listener:%s", listener)};
    uses->items[uses->count - 1].backend = pool_backend(pool); /* now that the pool is active */
}

void non_tls_free(struct non_tls_uses *uses)
{
    for (size_t i = 0; i < uses->count; i++) {
        mem_free(unconst(uses->items[i].name));
    }
    mem_free(uses->items);
    mem_free(uses->pools);
    *uses = (struct non_tls_uses){0};
}

void non_tls_flush(struct routing *routing)
{
    struct non_tls_uses *uses = &routing->tables.non_tls;
    const struct unsupported *unsupported = &routing->unsupported;
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    pools_release(routing, uses->pools, uses->count);
    non_tls_free(uses);
    if (unsupported_blocker(unsupported, "Settings", "default", false) != NULL) {
        return;
    }
    if (settings != NULL && settings->tls != NULL) {
        add_use(routing, PROXY_TABLE_DEFAULT, "https", settings->tls->non_tls);
    }
    for (const struct route_table *at = routing->tables.by_name; at != NULL; at = at->hh.next) {
        if (table_is_https(at) &&
            unsupported_blocker(unsupported, "Listener", at->name, false) == NULL) {
            add_use(routing, at->id, at->name, table_spec(at)->non_tls);
        }
    }
}

struct pool *non_tls_pool(const struct routing *routing, const struct route_table *table)
{
    const struct non_tls_uses *uses = &routing->tables.non_tls;
    for (size_t i = 0; i < uses->count; i++) {
        if (uses->items[i].table == (table != NULL ? table->id : PROXY_TABLE_DEFAULT)) {
            return uses->pools[i];
        }
    }
    return NULL;
}

bool pool_is_non_tls(const struct pool *pool)
{
    const struct non_tls_uses *uses = &pool->routing->tables.non_tls;
    bool found = false;
    for (size_t i = 0; i < uses->count && !found; i++) {
        found = uses->pools[i] == pool;
    }
    return found;
}

char *non_tls_warning(const struct routing *routing, const struct route_table *table)
{
    const struct pool *pool = non_tls_pool(routing, table);
    if (pool == NULL || pool->exists) {
        return NULL;
    }
    const char *id = pool_backend_id(pool);
    return mem_printf("Backend %s of nonTls %s", id,
                      id != pool->name ? "has protocol Udp" : "does not exist");
}
