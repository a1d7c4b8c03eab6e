/*
 * Active checks of endpoints: who is looked at, and what becomes of a vote.
 *
 * Looked at is every address that a backend offers, if the backend has a check and a route mentions
 * it; draining ones and those of weight 0 too (holders of their cookie still go there), disabled
 * ones never. An address in two backends is looked at for each, as each asks.
 *
 *   prober: observations -> this node's vote --> decide() --> verdict -> data plane, log, counts
 *
 * decide() is where votes of other nodes are heard (routing_share.h); nothing else here knows where
 * a verdict comes from.
 */
#include "node/control/routing/routing_int.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_srv.h"
#include "node/net/fair_queue.h"
#include "node/proxy/api/proxy_failures.h"

#include <stdio.h>
#include <string.h>

enum {
    LOG_BURST = 50,         /* lines a second about endpoints */
    SERIES_BACKENDS = 1000, /* backends with series of their own */
};

/* ---- verdicts ---- */

static enum proxy_health decide(struct watched *watched, bool *ret_wait)
{
    static const enum proxy_health map[] = {
        [CHECK_UNKNOWN] = PROXY_HEALTH_UNKNOWN,
        [CHECK_UP] = PROXY_HEALTH_UP,
        [CHECK_DOWN] = PROXY_HEALTH_DOWN,
    };
    *ret_wait = false;
    if (watched->share.is_shared) {
        return share_decide(watched, time_mono_ms(), ret_wait);
    }
    if (watched->target == NULL) {
        return watched->told;
    }
    struct prober_view view;
    prober_view(watched->target, &view);
    if (view.vote == CHECK_UNKNOWN) {
        return watched->told; /* inherited, if there is one */
    }
    watched->share.is_assumed = false;
    return map[view.vote];
}

/* What made it down. */
static void watched_reason(const struct watched *watched, char *out, size_t size)
{
    struct prober_view view = {.why = ""};
    if (watched->share.is_shared) {
        share_reason(watched, out, size);
        return;
    }
    if (watched->target != NULL) {
        prober_view(watched->target, &view);
    }
    (void)snprintf(out, size, "%s", view.why);
}

static void log_verdict(struct watched *watched, enum proxy_health before)
{
    char why[ROUTING_TEXT_MAX] = "";
    struct pool *pool = watched->pool;
    char text[ENDPOINT_TEXT_MAX];
    uint32_t left_out = 0;
    if (before == PROXY_HEALTH_UNKNOWN && watched->told == PROXY_HEALTH_UP) {
        log_debug("endpoint is up", "backend=%s address=%s", pool->name,
                  endpoint_addr_format(&watched->addr, text));
    } else if (!log_limit_pass(&pool->routing->health_log, LOG_BURST, &left_out)) {
        return;
    } else if (watched->told == PROXY_HEALTH_UP) {
        log_info("endpoint is up", "backend=%s address=%s more=%u", pool->name,
                 endpoint_addr_format(&watched->addr, text), left_out);
    } else if (watched->told == PROXY_HEALTH_DOWN) {
        watched_reason(watched, why, sizeof(why));
        log_info("endpoint is down", "backend=%s address=%s reason=\"%s\" more=%u", pool->name,
                 endpoint_addr_format(&watched->addr, text), why[0] != '\0' ? why : "inherited",
                 left_out);
    }
}

static void set_verdict(struct watched *watched, enum proxy_health verdict)
{
    struct pool *pool = watched->pool;
    enum proxy_health before = watched->told;
    if (verdict == before) {
        return;
    }
    pool->extra->verdicts[before]--;
    pool->extra->verdicts[verdict]++;
    watched->told = verdict;
    change_mark(pool->name);
    watched->share.since_wall_ms = time_wall_ms();
    backend_health(pool->routing->proxy, pool->backend, &watched->addr, verdict);
    if (pool_counts_down(pool, before) || verdict == PROXY_HEALTH_DOWN) {
        srv_health_changed(pool, &watched->addr.ip);
    }
    if (verdict == PROXY_HEALTH_DOWN) {
        backend_report_failure(pool->backend);
    }
    log_verdict(watched, before);
}

bool watched_settle(struct watched *watched)
{
    bool waits;
    set_verdict(watched, decide(watched, &waits));
    return waits;
}

void watched_inherit(struct watched *watched, enum votes_hint hint)
{
    if (hint == VOTES_HINT_NONE || watched->told == PROXY_HEALTH_DOWN) {
        return;
    }
    watched->share.is_assumed = hint != VOTES_HINT_DOWN;
    if (hint == VOTES_HINT_DOWN && watched->target != NULL) {
        prober_seed(watched->pool->routing->prober, watched->target, CHECK_DOWN, 0, 0);
    }
    set_verdict(watched, hint == VOTES_HINT_UP ? PROXY_HEALTH_UP : PROXY_HEALTH_DOWN);
}

static void on_vote(void *owner, enum check_vote vote, const char *why)
{
    (void)vote;
    (void)why;
    struct watched *watched = owner;
    if (watched->share.is_shared || watched->share.is_told) {
        share_touch(watched); /* by the next turn: it may end looks */
    }
    if (!watched->share.is_shared) {
        (void)watched_settle(watched);
    }
}

static const struct prober_ops prober_ops = {.on_vote = on_vote};

/* ---- who is looked at ---- */

/* All bytes of the key are defined. */
static const void *watched_key(const struct endpoint_addr *addr, unsigned *ret_len)
{
    if (addr->socket != NULL) {
        *ret_len = (unsigned)strlen(addr->socket);
        return addr->socket;
    }
    *ret_len = sizeof(addr->ip);
    return &addr->ip;
}

struct watched *pool_find_watched(const struct pool *pool, const struct endpoint_addr *addr)
{
    struct watched *watched = NULL;
    unsigned len = 0;
    const void *key = watched_key(addr, &len);
    HASH_FIND(hh, pool->extra->watched, key, len, watched);
    return watched;
}

void watched_look(struct watched *watched, enum check_vote vote, uint64_t delay_ms,
                  uint32_t floor_ms)
{
    struct pool *pool = watched->pool;
    struct prober *prober = pool->routing->prober;
    ASSERT(watched->target == NULL);
    watched->target = prober_add(prober, &watched->addr, watched->host, watched->check, watched);
    prober_set_tenant(watched->target, tenant_of(pool->name));
    if (vote != CHECK_UNKNOWN || delay_ms != 0 || floor_ms != 0) {
        prober_seed(prober, watched->target, vote, delay_ms, floor_ms);
    }
}

void watched_unlook(struct watched *watched)
{
    prober_remove(watched->pool->routing->prober, watched->target);
    watched->target = NULL;
}

/* The owners' status reports cover checks that are not shared, and sole owners of version 0.2. */
static enum votes_hint find_hint(const struct routing *routing, const struct watched *watched,
                                 const struct endpoint_node *node, bool is_new_owner)
{
    if (routing->has_passed != NULL &&
        routing->has_passed(routing->has_passed_ctx, node->id, &watched->addr)) {
        return VOTES_HINT_UP;
    }
    if (watched->addr.socket != NULL) {
        return VOTES_HINT_NONE; /* other nodes report on their own sockets */
    }
    enum votes_hint hint = watched->share.is_told
                               ? votes_hint(routing->share->votes, watched->share.key)
                               : VOTES_HINT_NONE;
    struct routing_health reported = {0};
    if (hint != VOTES_HINT_NONE || !routing->sharding.sharded || routing->owner_health == NULL ||
        !routing->owner_health(routing->owner_health_ctx, node->id, &reported)) {
        return hint;
    }
    if (reported.health == PROXY_HEALTH_DOWN) {
        return VOTES_HINT_WAS_DOWN;
    }
    /* An owner may find its own outdated report, and that on a name hides which address is up. */
    return watched->pool->starts_down && is_new_owner && node->host == NULL ? VOTES_HINT_UP
                                                                            : VOTES_HINT_NONE;
}

static void watched_add(struct routing *routing, struct pool *pool,
                        const struct endpoint_addr *addr, const struct endpoint_node *node,
                        struct check_spec *check, bool is_new_owner)
{
    struct watched *watched = mem_new(sizeof(*watched));
    watched->check = check;
    watched->pool = pool;
    watched->addr = endpoint_addr_copy(addr);
    watched->wanted = true;
    const char *host = node->host != NULL ? endpoint_spec(endpoint_object(node))->address : NULL;
    const struct resolver_target *target = srv_target(node, &addr->ip);
    host = target != NULL ? target->authority : host;
    watched->host = authority_without_dot(host);
    pool->extra->verdicts[PROXY_HEALTH_UNKNOWN]++;
    unsigned len = 0;
    const void *key = watched_key(&watched->addr, &len);
    HASH_ADD_KEYPTR(hh, pool->extra->watched, key, len, watched);
    share_watch(routing, watched);
    watched_inherit(watched, find_hint(routing, watched, node, is_new_owner));
}

static void watched_remove(struct routing *routing, struct watched *watched)
{
    struct pool *pool = watched->pool;
    (void)routing;
    watched_unlook(watched);
    share_unwatch(pool->routing, watched);
    pool->extra->verdicts[watched->told]--;
    HASH_DEL(pool->extra->watched, watched);
    check_spec_unref(watched->check);
    endpoint_addr_deinit(&watched->addr);
    mem_free(watched->host);
    mem_free(watched);
}

/* ---- by which check ---- */

/* Takes the reference. */
static void set_check(struct routing *routing, struct pool *pool, struct check_spec *check)
{
    pool->starts_down = pool->starts_down && check != NULL;
    if (pool->extra->check == NULL && check == NULL) {
        return;
    }
    if (pool->extra->check == NULL) {
        (void)pool_extend(pool);
        DL_APPEND2(routing->checked_pools, pool, extra->checked_prev, extra->checked_next);
    } else if (check == NULL) {
        DL_DELETE2(routing->checked_pools, pool, extra->checked_prev, extra->checked_next);
    }
    check_spec_unref(pool->extra->check);
    pool->extra->check = check;
    if (check == NULL) {
        pool->extra->share = (struct share_pool){0};
    }
}

/* Takes the reference. */
static void watched_set_check(struct watched *watched, struct check_spec *check)
{
    struct routing *routing = watched->pool->routing;
    bool changed = check != watched->check;
    check_spec_unref(watched->check);
    watched->check = check;
    if (changed && watched->target != NULL) {
        prober_change(routing->prober, watched->target, check);
    }
    if (changed) {
        share_watch(routing, watched);
    }
}

/* A socket is probed anew under another grant. Its verdict stands until then. */
static void watched_set_grant(struct watched *watched, const char *grant)
{
    if (grant != NULL && strcmp(grant, watched->addr.grant) != 0) {
        mem_free(unconst(watched->addr.grant));
        watched->addr.grant = mem_strdup(grant);
        watched_unlook(watched);
        watched_look(watched, CHECK_UNKNOWN, 0, 0);
    }
}

/* Workers must not get an address as up for a moment, nor an SRV priority that is all down. */
static void mark_down(const struct pool *pool, const struct pool_expansion *expansion)
{
    if (pool->name_count > 0) {
        struct pool_expansion weighted;
        pool_expand(pool, &weighted);
        for (size_t i = 0; i < MIN(expansion->count, weighted.count); i++) {
            expansion->endpoints[i].weight = weighted.endpoints[i].weight;
        }
        mem_free(weighted.endpoints);
        mem_free(weighted.nodes);
    }
    for (size_t i = 0; i < expansion->count; i++) {
        struct proxy_endpoint *endpoint = &expansion->endpoints[i];
        const struct watched *watched = pool_find_watched(pool, &endpoint->addr);
        endpoint->down = watched != NULL && pool_counts_down(pool, watched->told);
        endpoint->pending = endpoint->down && watched->told != PROXY_HEALTH_DOWN;
    }
}

/* Applies startDown to the addresses that the data plane already has. */
static void mark_unknown(const struct pool *pool)
{
    for (const struct watched *at = pool->extra->watched; at != NULL; at = at->hh.next) {
        if (at->told == PROXY_HEALTH_UNKNOWN) {
            backend_health(pool->routing->proxy, pool->backend, &at->addr,
                           pool->starts_down ? PROXY_HEALTH_PENDING : PROXY_HEALTH_UNKNOWN);
        }
    }
}

/* An address that stays in the pool but is no longer probed counts as up. */
static void clear_verdicts(struct pool *pool, const struct pool_expansion *expansion,
                           bool started_down)
{
    for (size_t i = 0; i < expansion->count && pool->extra->watched != NULL; i++) {
        const struct endpoint_addr *addr = &expansion->endpoints[i].addr;
        if (pool->extra->check != NULL && !endpoint_is_unchecked(expansion->nodes[i])) {
            continue;
        }
        const struct watched *watched = pool_find_watched(pool, addr);
        if (watched != NULL && !watched->wanted &&
            (watched->told != PROXY_HEALTH_UNKNOWN || started_down)) {
            backend_health(pool->routing->proxy, pool->backend, addr, PROXY_HEALTH_UNKNOWN);
            srv_health_changed(pool, &addr->ip);
        }
    }
}

void checks_sync(struct routing *routing, struct pool *pool, const struct pool_expansion *expansion)
{
    struct pool_checks checks;
    struct check_spec *common =
        pool_checks_init(&checks, pool) ? pool_checks_common(&checks, pool->extra->check) : NULL;
    if (common != NULL && common != pool->extra->check) {
        share_pool_set(pool, &checks.merged);
    }
    bool is_new_owner = pool->extra->check == NULL;
    bool started_down = pool->starts_down;
    pool->starts_down = checks.merged.start_down;
    set_check(routing, pool, common);
    struct watched *watched, *next;
    HASH_ITER (hh, pool->extra->watched, watched, next) {
        watched->wanted = false;
    }
    for (size_t i = 0; i < expansion->count; i++) {
        const struct endpoint_addr *addr = &expansion->endpoints[i].addr;
        watched = pool->extra->watched != NULL ? pool_find_watched(pool, addr) : NULL;
        const struct endpoint_node *node = expansion->nodes[i];
        if (common == NULL || endpoint_is_unchecked(node)) {
            continue;
        }
        if (watched == NULL) {
            watched_add(routing, pool, addr, node, pool_checks_of(&checks, node, &addr->ip, NULL),
                        is_new_owner);
        } else if (!watched->wanted) { /* of endpoints with one address, the first decides */
            watched->wanted = true;
            watched_set_grant(watched, addr->grant);
            watched_set_check(watched, pool_checks_of(&checks, node, &addr->ip, watched->check));
        }
    }
    pool_checks_deinit(&checks);
    clear_verdicts(pool, expansion, started_down);
    HASH_ITER (hh, pool->extra->watched, watched, next) {
        if (!watched->wanted) {
            watched_remove(routing, watched);
        }
    }
    if (pool->starts_down || started_down) {
        mark_unknown(pool);
    }
    if (pool->extra->verdicts[PROXY_HEALTH_DOWN] > 0 || pool->starts_down) {
        mark_down(pool, expansion);
    }
}

void checks_drop(struct routing *routing, struct pool *pool)
{
    struct watched *watched, *next;
    HASH_ITER (hh, pool->extra->watched, watched, next) {
        watched_remove(routing, watched);
    }
    set_check(routing, pool, NULL);
}

/* ---- the whole ---- */

void routing_observe(struct routing *routing, uv_loop_t *loop, const struct resolver_ops *ops,
                     void *ctx)
{
    ASSERT(routing->prober == NULL && routing->proxy == NULL);
    routing->prober = prober_new(loop, &prober_ops);
    routing->resolver = resolver_new(loop, ops, ctx);
    certs_observe(routing, loop);
}

static void metrics_verdicts(const struct routing *routing, struct buf *out)
{
    static const char *const names[] = {"unknown", "up", "down"};
    text_family(out, "skein_backend_endpoints", "gauge",
                "Addresses with active health checks, by health state.");
    size_t others[ARRAY_LEN(names)] = {0};
    size_t shown = 0;
    const struct pool *pool;
    for (pool = routing->checked_pools; pool != NULL; pool = pool->extra->checked_next) {
        for (size_t i = 0; i < ARRAY_LEN(names); i++) {
            if (shown >= SERIES_BACKENDS) {
                others[i] += pool->extra->verdicts[i];
                continue;
            }
            text_sample(out, "skein_backend_endpoints",
                        TEXT_LABELS("backend", pool->name, "health", names[i]),
                        pool->extra->verdicts[i]);
        }
        shown++;
    }
    for (size_t i = 0; i < ARRAY_LEN(names) && shown > SERIES_BACKENDS; i++) {
        text_sample(out, "skein_backend_endpoints", TEXT_LABELS("backend", "", "health", names[i]),
                    others[i]);
    }
}

void routing_metrics(const struct routing *routing, struct buf *out)
{
    if (routing->prober != NULL) {
        prober_metrics(routing->prober, out);
        metrics_verdicts(routing, out);
        resolver_metrics(routing->resolver, out);
        share_metrics(routing->share, out);
    }
}
