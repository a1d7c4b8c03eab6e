/*
 * Selects the addresses on which nodes compare their connectivity, and detects when they should.
 */
#include "node/control/failover/endpoint_sample.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_srv.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    POOL_LOADS_MAX = 2000, /* idle pools that are searched for one sample */
    PER_NAMESPACE_MAX = 16,
    NAMES_PER_NAMESPACE = 3,
    FAILURE_MS = 10000, /* how long a failure is evidence */
    SUCCESS_MS = 3000,
};

static bool is_comparable(const struct pool *pool, const struct endpoint_addr *addr)
{
    return addr->socket == NULL && (pool->extra->share.always || !share_is_local(&addr->ip));
}

size_t endpoints_in_index(const struct routing *routing)
{
    return routing->node_count;
}

/* ---- Shards ---- */

uint64_t endpoint_sample_shards(const struct routing *routing, const struct owner_member *member)
{
    const struct shards *shards = &routing->sharding.shards;
    uint64_t mask = shards->count == 0;
    for (size_t i = 0; i < shards->count; i++) {
        mask |= (uint64_t)shard_selects_member(shards->list[i], member) << i;
    }
    return mask;
}

static uint64_t mark_pools(struct pool *const *pools, size_t count, uint64_t shards)
{
    for (size_t i = 0; i < count; i++) {
        pools[i]->sampled_shards |= shards;
    }
    return shards;
}

/* Sets sampled_shards in each pool. Returns those of `selecting` that have routes. */
static uint64_t mark_shards(struct routing *routing, uint64_t selecting, bool with_udp)
{
    uint64_t unsharded = routing->sharding.shards.count == 0;
    uint64_t used = 0;
    for (struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        pool->sampled_shards = 0;
    }
    for (const struct route *route = routing->routes; route != NULL; route = route->hh.next) {
        if (route->admitted) {
            /* An owner serves all routes of a host, whichever Shard selects them. */
            const struct host_place *place = route->host->place;
            uint64_t shards = ((place != NULL ? place->mask : 0) | unsharded) & selecting;
            used |= mark_pools(route->pools, route->pool_count, shards);
        }
    }
    for (const struct tcp_route *route = routing->tcp.routes; route != NULL;
         route = route->hh.next) {
        if (route->admitted && (with_udp || !route->claims->is_udp)) {
            uint64_t shards = (route->mask | unsharded) & selecting;
            used |= mark_pools(route->pools, route->pool_count, shards);
        }
    }
    return used;
}

/* ---- the sample ---- */

struct sampled_address {
    struct addr addr;
    uint64_t endpoint;
    uint64_t shards;
    uint64_t rank; /* the lowest are taken */
};

struct sampled_namespace {
    const char *name;                               /* of one of its pools */
    struct sampled_address best[PER_NAMESPACE_MAX]; /* by rank */
    size_t count;
};

static void insert_by_rank(struct sampled_namespace *space, const struct sampled_address *address)
{
    size_t idx = MIN(space->count, (size_t)PER_NAMESPACE_MAX - 1);
    space->count = idx + 1;
    for (; idx > 0 && space->best[idx - 1].rank > address->rank; idx--) {
        space->best[idx] = space->best[idx - 1];
    }
    space->best[idx] = *address;
}

static bool is_complete(const struct sampled_namespace *space)
{
    return space->count == PER_NAMESPACE_MAX && space->best[PER_NAMESPACE_MAX - 1].rank == 0;
}

static size_t previous_addresses(const struct endpoint_sample *previous, uint64_t endpoint,
                                 struct endpoint_addr addrs[RESOLVER_ADDRS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < previous->reach.count && count < RESOLVER_ADDRS_MAX; i++) {
        if (previous->endpoints[i] == endpoint) {
            addrs[count++] = (struct endpoint_addr){.ip = previous->addresses[i]};
        }
    }
    return count;
}

/* Prefers addresses that are not down, and takes one of each Backend before the second of any. */
static void offer_pool(const struct pool *pool, const struct endpoint_sample *previous,
                       struct sampled_namespace *space)
{
    uint64_t ranks[] = {0, UINT32_MAX};
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
        uint64_t endpoint = hash_sip64(0, 0, node->id, strlen(node->id));
        size_t count = node_offered_addresses(node, addrs);
        if (count == 0 && node->host != NULL && !pool_is_active(pool->routing, pool)) {
            count = previous_addresses(previous, endpoint, addrs);
        }
        for (size_t i = 0; i < count; i++) {
            const struct watched *watched = pool_find_watched(pool, &addrs[i]);
            uint64_t *rank = &ranks[watched != NULL && watched->told == PROXY_HEALTH_DOWN];
            bool fits =
                space->count < PER_NAMESPACE_MAX || *rank < space->best[PER_NAMESPACE_MAX - 1].rank;
            if (fits && is_comparable(pool, &addrs[i]) && egress_allows(node, &addrs[i])) {
                insert_by_rank(space, &(struct sampled_address){
                                          .addr = addrs[i].ip,
                                          .endpoint = endpoint,
                                          .shards = pool->sampled_shards,
                                          .rank = (*rank)++,
                                      });
            }
        }
    }
}

static int compare_age(const void *left, const void *right)
{
    const struct pool *a = *(const struct pool *const *)left;
    const struct pool *b = *(const struct pool *const *)right;
    if (a->created_hlc != b->created_hlc) {
        return a->created_hlc < b->created_hlc ? -1 : 1;
    }
    return strcmp(a->name, b->name);
}

/* Oldest first. Free the array with mem_free. */
static const struct pool **marked_pools(const struct routing *routing, size_t *ret_count)
{
    const struct pool **pools = mem_array(HASH_COUNT(routing->pools) + 1, sizeof(struct pool *));
    size_t count = 0;
    for (const struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        if (pool->sampled_shards != 0 && pool_serves(pool) && pool->endpoint_count > 0) {
            pools[count++] = pool;
        }
    }
    qsort((void *)pools, count, sizeof(struct pool *), compare_age);
    *ret_count = count;
    return pools;
}

/* Returns `count` if the pool's namespace is not among them. */
static size_t find_namespace(const struct sampled_namespace *spaces, size_t count,
                             const struct pool *pool)
{
    size_t idx = 0;
    while (idx < count && !admission_same_namespace(spaces[idx].name, pool->name)) {
        idx++;
    }
    return idx;
}

void endpoint_sample_take(struct routing *routing, const struct owner_member *self,
                          const struct endpoint_sample *previous,
                          struct endpoint_sample *ret_sample)
{
    struct reach_sample *sample = &ret_sample->reach;
    memset(ret_sample, 0, sizeof(*ret_sample));
    /* The sample is probed over TCP. */
    sample->own_shards = mark_shards(routing, endpoint_sample_shards(routing, self), false);
    struct sampled_namespace *spaces = mem_array(REACH_NAMESPACES_MAX, sizeof(*spaces));
    size_t space_count = 0, pool_count = 0, loads = 0;
    const struct pool **pools = marked_pools(routing, &pool_count);
    for (size_t i = 0; i < pool_count; i++) {
        size_t idx = find_namespace(spaces, space_count, pools[i]);
        if (idx < REACH_NAMESPACES_MAX && !is_complete(&spaces[idx]) &&
            (pools[i]->is_loaded || loads++ < POOL_LOADS_MAX)) {
            struct routing_mark mark = routing_mark(routing);
            spaces[idx].name = pools[i]->name;
            offer_pool(pools[i], previous, &spaces[idx]);
            routing_release(routing, mark);
            space_count += idx == space_count && spaces[idx].count > 0;
        }
    }
    for (size_t i = 0; i < pool_count && !sample->is_partial; i++) {
        sample->is_partial = find_namespace(spaces, space_count, pools[i]) == space_count;
    }
    for (size_t i = 0; i < space_count; i++) {
        for (size_t j = 0; j < MIN(spaces[i].count, REACH_ADDRESSES_MAX / space_count); j++) {
            size_t idx = sample->count++;
            ret_sample->addresses[idx] = spaces[i].best[j].addr;
            ret_sample->endpoints[idx] = spaces[i].best[j].endpoint;
            sample->shards[idx] = spaces[i].best[j].shards;
            sample->namespaces[idx] = (uint8_t)i;
        }
    }
    mem_free((void *)pools);
    mem_free(spaces);
}

/* ---- names ---- */

static bool lacks_address(const struct endpoint_node *node)
{
    struct addr addr;
    return node->watch != NULL && node->name_failing && node_name_addresses(node, &addr, 1) == 0;
}

bool names_lack_addresses(const struct routing *routing)
{
    if (resolver_names(routing->resolver) == 0) {
        return false;
    }
    for (const struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        const struct endpoint_node *node = pool->name_count > 0 ? pool->nodes : NULL;
        for (; node != NULL; node = node->next) {
            if (lacks_address(node)) {
                return true;
            }
        }
    }
    return false;
}

/* Returns whether any name has an address. */
static bool visit_unresolved(const struct routing *routing, bool pending,
                             void (*visit)(void *arg, const char *id), void *arg)
{
    bool has_resolved = false;
    size_t visits = 0;
    for (const struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        const struct endpoint_node *node = pool->name_count > 0 ? pool->nodes : NULL;
        for (; node != NULL; node = node->next) {
            struct resolver_view view = {.is_denied = true};
            if (node->watch != NULL && !pool->has_nameservers) {
                resolver_view(node->watch, &view);
            }
            has_resolved |= view.count > 0;
            if (view.count == 0 && !view.is_denied && view.pending == pending &&
                visits++ < NAME_SAMPLE_MAX) {
                visit(arg, node->id);
            }
        }
    }
    return has_resolved;
}

/* Among very many names, some are always pending. They count only if no name has resolved. */
void names_each_unresolved(const struct routing *routing, void (*visit)(void *arg, const char *id),
                           void *arg)
{
    if (!visit_unresolved(routing, false, visit, arg)) {
        (void)visit_unresolved(routing, true, visit, arg);
    }
}

bool name_has_address(const struct routing *routing, const char *endpoint_id)
{
    const struct endpoint_node *node = endpoint_find(routing, endpoint_id);
    struct addr addr;
    return node != NULL && node_name_addresses(node, &addr, 1) > 0;
}

/* `taken` counts the namespace's names with and without addresses, so that it gets some of both. */
static void offer_names(const struct pool *pool, uint32_t space, size_t taken[2],
                        struct name_sample *sample)
{
    const struct endpoint_node *node = pool_endpoints(pool);
    for (; pool->name_count > 0 && node != NULL && sample->count < NAME_SAMPLE_MAX;
         node = node->next) {
        /* The name servers of a Backend say nothing about those of the node. */
        if (node->host != NULL && !pool->has_nameservers && !node->is_disabled &&
            !node->is_unsupported && taken[lacks_address(node)]++ < NAMES_PER_NAMESPACE) {
            struct sampled_name *name = &sample->names[sample->count++];
            (void)snprintf(name->host, sizeof(name->host), "%s", node->host);
            name->is_srv = node_is_srv(node);
            name->space = space;
        }
    }
}

void name_sample_take(struct routing *routing, const struct owner_member *self,
                      struct name_sample *ret_sample)
{
    struct sampled_namespace *spaces = mem_array(NAME_SAMPLE_MAX, sizeof(*spaces));
    size_t taken[NAME_SAMPLE_MAX][2] = {{0}};
    size_t loads = 0;
    ret_sample->count = ret_sample->namespaces = 0;
    (void)mark_shards(routing, endpoint_sample_shards(routing, self), true);
    for (const struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        if (pool->sampled_shards == 0 || !pool_serves(pool)) {
            continue;
        }
        /* Further namespaces share the last place. */
        size_t idx =
            MIN(find_namespace(spaces, ret_sample->namespaces, pool), (size_t)NAME_SAMPLE_MAX - 1);
        spaces[idx].name = pool->name;
        ret_sample->namespaces += idx == ret_sample->namespaces;
        if (pool->is_loaded || loads++ < POOL_LOADS_MAX) {
            struct routing_mark mark = routing_mark(routing);
            offer_names(pool, UINT32_C(1) << idx, taken[idx], ret_sample);
            routing_release(routing, mark);
        }
    }
    mem_free(spaces);
}

/* ---- evidence ---- */

/* The times of the last success and the last failure; 0: none. */
struct evidence {
    uint64_t success_ms;
    uint64_t failure_ms;
};

static void add_probe(const struct watched *watched, uint64_t now_ms, struct evidence *evidence)
{
    if (watched == NULL || watched->target == NULL) {
        return;
    }
    struct prober_view view;
    prober_view(watched->target, &view);
    if (view.failing_ms == 0) {
        evidence->success_ms = MAX(evidence->success_ms, view.observed_ms);
    } else if (watched->told != PROXY_HEALTH_DOWN || now_ms < view.failing_ms + FAILURE_MS) {
        evidence->failure_ms = MAX(evidence->failure_ms, view.observed_ms);
    }
}

void endpoint_probe_coverage(const struct routing *routing, uint64_t now_ms,
                             struct probe_coverage *ret_coverage)
{
    struct evidence evidence = {0};
    const struct watched *best = NULL;
    uint64_t best_rank = UINT64_MAX;
    for (const struct pool *pool = routing->checked_pools; pool != NULL;
         pool = pool->extra->checked_next) {
        for (const struct watched *one = pool->extra->watched; one != NULL; one = one->hh.next) {
            if (!is_comparable(pool, &one->addr)) {
                continue;
            }
            add_probe(one, now_ms, &evidence);
            /* Up before down, then the shortest interval, then any. */
            uint64_t rank = (uint64_t)(one->told == PROXY_HEALTH_DOWN) << 48 |
                            (uint64_t)pool->extra->check->pace.interval_ms << 16 |
                            hash_mix64(one->share.key ^ now_ms) >> 48;
            if (rank < best_rank) {
                best = one;
                best_rank = rank;
            }
        }
    }
    *ret_coverage = (struct probe_coverage){.is_failing = evidence.failure_ms != 0};
    if (best != NULL && evidence.success_ms == 0) {
        ret_coverage->substitute = best->addr.ip;
        ret_coverage->substitute_interval_ms = best->pool->extra->check->pace.interval_ms;
    }
}

static struct evidence pool_evidence(const struct pool *pool, uint64_t now_ms)
{
    struct evidence evidence = {0};
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
        size_t count = node_offered_addresses(node, addrs);
        for (size_t i = 0; i < count; i++) {
            if (!is_comparable(pool, &addrs[i])) {
                continue;
            }
            uint64_t success_ms = backend_good_ms(pool->routing->proxy, pool->backend, &addrs[i]);
            uint64_t failure_ms = backend_connect_failed_ms(pool->backend, &addrs[i]);
            evidence.success_ms = MAX(evidence.success_ms, success_ms);
            evidence.failure_ms = MAX(evidence.failure_ms, failure_ms);
            add_probe(pool_find_watched(pool, &addrs[i]), now_ms, &evidence);
        }
    }
    return evidence;
}

bool endpoints_mostly_fail(const struct routing *routing, uint64_t now_ms)
{
    size_t failing = 0, working = 0;
    for (const struct pool *pool = routing->pools; pool != NULL; pool = pool->hh.next) {
        if (pool->route_count == 0 || pool->backend == NULL || !pool_is_active(routing, pool)) {
            continue;
        }
        struct evidence evidence = pool_evidence(pool, now_ms);
        if (evidence.failure_ms > evidence.success_ms) {
            failing += now_ms < evidence.failure_ms + FAILURE_MS;
        } else {
            working += evidence.success_ms != 0 && now_ms < evidence.success_ms + SUCCESS_MS;
        }
    }
    return failing > 0 && failing >= working;
}
