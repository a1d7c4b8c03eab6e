/*
 * Runs a plain TCP check for each wanted address, on a prober that no health check shares.
 */
#include "node/control/traffic/reconnects.h"

#include "node/base/tenant.h"
#include "node/control/routing/routing_int.h"
#include "node/proxy/api/proxy_verdicts.h"

#include <stdio.h>
#include <string.h>

enum { RECONNECTS_MAX = 1024, INTERVAL_MS = 5000, KEY_MAX = OBJECT_ID_MAX + ENDPOINT_TEXT_MAX + 2 };

struct reconnect {
    UT_hash_handle hh;
    struct prober_target *target;
    struct endpoint_addr addr; /* a copy */
    uint64_t until_ms;
    char key[]; /* the Backend's id, a NUL and the address */
};

struct reconnects {
    const struct routing *routing;
    uv_loop_t *loop;
    struct prober *prober; /* these two are made on first use */
    struct check_spec *check;
    struct reconnect *items;
    struct tenant_tally *counts;
};

struct reconnects *reconnects_new(const struct routing *routing, uv_loop_t *loop)
{
    struct reconnects *reconnects = mem_new(sizeof(*reconnects));
    *reconnects = (struct reconnects){.routing = routing, .loop = loop};
    return reconnects;
}

static void on_vote(void *owner UNUSED, enum check_vote vote UNUSED, const char *why UNUSED)
{
}

static void make_prober(struct reconnects *reconnects)
{
    static const struct prober_ops ops = {.on_vote = on_vote};
    static const struct check_config config = {
        .type = CHECK_TCP, .pace = {INTERVAL_MS, INTERVAL_MS, INTERVAL_MS, .rise = 1, .fall = 1}};
    int rc = check_spec_new(&config, &reconnects->check);
    ASSERT(rc == RC_OK);
    reconnects->prober = prober_new(reconnects->loop, &ops);
}

static void remove_item(struct reconnects *reconnects, struct reconnect *item)
{
    ASSERT(reconnects->items != NULL);
    HASH_DEL(reconnects->items, item);
    prober_remove(reconnects->prober, item->target);
    tenant_tally_remove(&reconnects->counts, tenant_of(item->key));
    endpoint_addr_deinit(&item->addr);
    mem_free(item);
}

void reconnects_want(struct reconnects *reconnects, const char *backend,
                     const struct endpoint_addr *addr, uint64_t until_ms)
{
    char key[KEY_MAX], text[ENDPOINT_TEXT_MAX];
    size_t len =
        (size_t)snprintf(key, sizeof(key), "%s%c%s", backend, 0, endpoint_addr_format(addr, text));
    uint64_t tenant = tenant_of(backend);
    struct reconnect *item = NULL;
    HASH_FIND(hh, reconnects->items, key, (unsigned)len, item);
    if (item != NULL && addr->socket != NULL && strcmp(addr->grant, item->addr.grant) != 0) {
        remove_item(reconnects, item);
        item = NULL;
    }
    if (item == NULL) {
        if (!tenant_has_room(tenant_tally_count(reconnects->counts, tenant), 1,
                             RECONNECTS_MAX - HASH_COUNT(reconnects->items))) {
            return;
        }
        if (reconnects->prober == NULL) {
            make_prober(reconnects);
        }
        item = mem_new(sizeof(*item) + len + 1);
        memcpy(item->key, key, len);
        item->addr = endpoint_addr_copy(addr);
        item->target = prober_add(reconnects->prober, addr, NULL, reconnects->check, item);
        prober_set_tenant(item->target, tenant);
        tenant_tally_add(&reconnects->counts, tenant);
        HASH_ADD_KEYPTR(hh, reconnects->items, item->key, (unsigned)len, item);
    }
    item->until_ms = until_ms;
}

void reconnects_tick(struct reconnects *reconnects, uint64_t now_ms)
{
    struct reconnect *item, *next;
    HASH_ITER (hh, reconnects->items, item, next) {
        const struct pool *pool = pool_named(reconnects->routing, item->key);
        struct prober_view view;
        prober_view(item->target, &view);
        bool ends = view.vote == CHECK_UP || now_ms > item->until_ms;
        if (pool == NULL || pool->backend == NULL) {
            ends = true;
        } else if (ends || view.vote == CHECK_DOWN) {
            ends = !backend_confirm_connect_fault(pool->backend, &item->addr, !ends);
        }
        if (ends) {
            remove_item(reconnects, item);
        }
    }
}

void reconnects_free(struct reconnects *reconnects)
{
    while (reconnects->items != NULL) {
        remove_item(reconnects, reconnects->items);
    }
    prober_free(reconnects->prober);
    check_spec_unref(reconnects->check);
    mem_free(reconnects);
}
