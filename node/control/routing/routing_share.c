/*
 * Who looks at which endpoint. See the header.
 *
 * Checkers change only with the set of observers, the objects and, with Shards, who owns what; then
 * all addresses are gone over once. A node that has become a checker begins within an interval and
 * until then the verdict stays; one that is none any more keeps nothing.
 */
#include "node/control/routing/routing_share.h"

#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/module/module.h"
#include "node/control/routing/routing_adopt.h"
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_exposure.h"

#include <string.h>

static const uint64_t KEY_SEED[2] = {0x6865616c74682d6bU, 0x65792d7631000000U};

/* ---- places ---- */

static void free_places(struct share *share)
{
    struct share_place *one, *next;
    HASH_ITER (hh, share->places, one, next) {
        HASH_DEL(share->places, one);
        place_free(one->place);
        mem_free(one);
    }
}

/* The place of so many checkers among these observers (bits; NULL: all of them). */
static const struct place *place_of(struct share *share, const uint64_t *able, uint32_t checkers)
{
    struct place_member *members = mem_array(share->observer_count + 1, sizeof(*members));
    size_t count = 0;
    uint64_t print = hash_mix64(checkers);
    for (size_t i = 0; i < share->observer_count; i++) {
        if (able == NULL || (able[i / 64] >> i % 64 & 1) != 0) {
            members[count++] = (struct place_member){.id = share->observers[i].id, .weight = 1};
            print = hash_mix64(print ^ share->observers[i].id);
        }
    }
    struct share_place *one = NULL;
    HASH_FIND(hh, share->places, &print, sizeof(print), one);
    if (one == NULL && count > 0) {
        one = mem_new(sizeof(*one));
        one->print = print;
        one->place = place_new(members, count, checkers);
        HASH_ADD(hh, share->places, print, sizeof(one->print), one);
    }
    mem_free(members);
    return one != NULL ? one->place : NULL;
}

/* ---- with Shards: who serves a backend ---- */

static void mark_able(struct share *share, struct pool *const *pools, size_t pool_count,
                      const uint64_t *bits, size_t words)
{
    (void)share;
    for (size_t i = 0; i < pool_count; i++) {
        if (pools[i]->extra->check == NULL) {
            continue;
        }
        if (pools[i]->extra->share.able == NULL) {
            pools[i]->extra->share.able = mem_array(words, sizeof(uint64_t));
        }
        for (size_t j = 0; j < words; j++) {
            pools[i]->extra->share.able[j] |= bits[j];
        }
    }
}

static void owner_bits(const struct share *share, uint64_t mask, uint64_t key, uint64_t *bits,
                       size_t words)
{
    const struct shards *shards = &share->routing->sharding.shards;
    memset(bits, 0, words * sizeof(*bits));
    uint64_t *ids = mem_array(share->observer_count + PLACE_OWNERS_MAX, sizeof(*ids));
    size_t cap = share->observer_count + PLACE_OWNERS_MAX;
    size_t count = MIN(shards_owners(shards, mask, key, ids, cap), cap);
    for (size_t i = 0; i < count; i++) {
        const struct observer *observer = share_observer(share, ids[i]);
        if (observer != NULL) {
            size_t idx = (size_t)(observer - share->observers);
            bits[idx / 64] |= UINT64_C(1) << idx % 64;
        }
    }
    mem_free(ids);
}

/* Sets is_adaptive of the host's pools that this node checks. Returns whether there are any. */
static bool mark_adaptive(const struct routing *routing, const struct host *host)
{
    if ((host->place->mask & routing->sharding.shards.adaptive) == 0) {
        return false;
    }
    bool has_checks = false;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        for (size_t i = 0; i < route->pool_count; i++) {
            if (route->pools[i]->extra->check != NULL) {
                has_checks = route->pools[i]->extra->share.is_adaptive = true;
            }
        }
    }
    return has_checks;
}

static const struct place *place_of_owners(struct share *share, const struct host *host,
                                           uint32_t checkers)
{
    size_t words = share->observer_count / 64 + 1;
    uint64_t *bits = mem_array(words, sizeof(*bits));
    owner_bits(share, host->place->mask, host_key(host), bits, words);
    const struct place *place = place_of(share, bits, checkers);
    mem_free(bits);
    return place;
}

/* Inactive hosts of Adaptive Shards count too, so that an adoption changes no probers. */
static void find_able(struct share *share)
{
    struct routing *routing = share->routing;
    size_t words = share->observer_count / 64 + 1;
    uint64_t *bits = mem_array(words, sizeof(*bits));
    const struct host *host;
    for (host = routing->hosts; host != NULL; host = host->hh.next) {
        if (host->place == NULL || (!mark_adaptive(routing, host) && !host->place->active)) {
            continue;
        }
        uint64_t previous = 0;
        const struct route *route;
        DL_FOREACH (host->routes, route) {
            uint64_t mask =
                shards_serving(&routing->sharding.shards, route->mask, host->place->mask);
            if (route == host->routes || mask != previous) {
                owner_bits(share, mask, host_key(host), bits, words);
            }
            previous = mask;
            mark_able(share, route->pools, route->pool_count, bits, words);
        }
    }
    const struct tcp_route *tcp;
    for (tcp = routing->tcp.routes; tcp != NULL; tcp = tcp->hh.next) {
        if (tcp->active) {
            owner_bits(share, tcp->mask, port_place_key(tcp->claims->key), bits, words);
            mark_able(share, tcp->pools, tcp->pool_count, bits, words);
        }
    }
    memset(bits, 0xff, words * sizeof(*bits)); /* every node serves these */
    mark_able(share, routing->tables.non_tls.pools, routing->tables.non_tls.count, bits, words);
    mem_free(bits);
}

/* ---- who looks ---- */

const struct observer *share_observer(const struct share *share, uint64_t id)
{
    size_t low = 0;
    size_t high = share->observer_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (share->observers[middle].id == id) {
            return &share->observers[middle];
        }
        if (share->observers[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return NULL;
}

bool share_is_local(const struct addr *addr)
{
    if (addr->sa.sa_family == AF_INET6) {
        return addr_is_loopback(addr) || IN6_IS_ADDR_LINKLOCAL(&addr->in6.sin6_addr);
    }
    return addr_is_loopback(addr) || ntohl(addr->in4.sin_addr.s_addr) >> 16 == 0xa9fe;
}

static bool can_share(const struct share *share, const struct watched *watched)
{
    const struct share_pool *pool = &watched->pool->extra->share;
    return share != NULL && share->votes != NULL && !pool->never && watched->addr.socket == NULL &&
           (pool->always || !share_is_local(&watched->addr.ip));
}

static bool has_other_probers(const struct share *share, const struct place *place)
{
    return place != NULL && (place_member_count(place) > 1 || !place_owns(place, 0, share->self));
}

uint64_t share_check_digest(const uint8_t *bytes, size_t len)
{
    return hash_sip64(KEY_SEED[0] ^ 2, KEY_SEED[1], bytes, len);
}

/* The same on all nodes that mean the same check of the same address. */
static uint64_t vote_key(const struct watched *watched)
{
    const struct pool *pool = watched->pool;
    char text[ADDR_TEXT_MAX];
    uint64_t parts[3];
    addr_format(&watched->addr.ip, text);
    parts[0] = hash_sip64(KEY_SEED[0], KEY_SEED[1], pool->name, strlen(pool->name));
    parts[1] = hash_sip64(KEY_SEED[0] ^ 1, KEY_SEED[1], text, strlen(text));
    parts[2] = watched->check->digest;
    uint64_t key = hash_mix64(parts[0]);
    key = hash_mix64(key ^ parts[1]);
    return hash_mix64(key ^ parts[2]);
}

static void withdraw(struct share *share, struct watched *watched)
{
    if (share->votes != NULL && share_publish(share, watched, &(struct vote){0}) != RC_OK) {
        log_error("cannot withdraw a health vote", "backend=%s", watched->pool->name);
    }
}

static void set_key(struct share *share, struct watched *watched)
{
    struct share_watch *own = &watched->share;
    uint64_t key = vote_key(watched);
    if (own->is_told && own->key == key) {
        return;
    }
    share_unwatch(share->routing, watched);
    struct share_watch *other = NULL;
    HASH_FIND(hh, share->keys, &key, sizeof(key), other);
    if (other == NULL) { /* else a collision of 64 bits: news of it come with the sight only */
        own->key = key;
        own->is_told = true;
        HASH_ADD(hh, share->keys, key, sizeof(own->key), own);
    }
    own->key = key;
}

static enum check_vote belief(const struct watched *watched)
{
    static const enum check_vote map[] = {
        [PROXY_HEALTH_UNKNOWN] = CHECK_UNKNOWN,
        [PROXY_HEALTH_UP] = CHECK_UP,
        [PROXY_HEALTH_DOWN] = CHECK_DOWN,
    };
    return map[watched->told];
}

static void begin_looking(struct share *share, struct watched *watched)
{
    if (watched->target != NULL) {
        return;
    }
    const struct check_pace *pace = &watched->check->pace;
    enum check_vote vote = watched->share.is_assumed ? CHECK_UNKNOWN : belief(watched);
    uint64_t spread_ms = vote == CHECK_DOWN ? pace->interval_down_ms : pace->interval_ms;
    bool is_new = share == NULL || vote == CHECK_UNKNOWN;
    watched_look(watched, vote, is_new ? 0 : rng_below(&share->rng, spread_ms + 1), 0);
}

void share_watch(struct routing *routing, struct watched *watched)
{
    struct share *share = routing->share;
    struct share_watch *own = &watched->share;
    bool was_checker = own->is_checker;
    const struct place *place = watched->pool->extra->share.place;
    bool publishes = can_share(share, watched);
    if (publishes) {
        set_key(share, watched);
    } else {
        share_unwatch(routing, watched);
    }
    own->is_shared = publishes && has_other_probers(share, place);
    own->is_checker = !own->is_shared || place_owns(place, own->key, share->self);
    if (own->is_checker) {
        if (own->helps) { /* by the check's own pace from now on */
            watched_unlook(watched);
            own->helps = false;
        }
        begin_looking(share, watched);
    } else {
        if (was_checker && !own->helps) {
            watched_unlook(watched);
        }
        withdraw(share, watched);
    }
    if (publishes) {
        share_touch(watched);
    }
    if (!own->is_shared) {
        own->quorum = (struct quorum){0};
        own->kept = false;
        watched_settle(watched);
    }
}

void share_unwatch(struct routing *routing, struct watched *watched)
{
    struct share *share = routing->share;
    if (share == NULL) {
        return;
    }
    withdraw(share, watched);
    share_close(share, watched);
    if (watched->share.is_told) {
        HASH_DEL(share->keys, &watched->share);
        watched->share.is_told = false;
    }
    watched->share.quorum = (struct quorum){0};
}

void share_pool_set(struct pool *pool, const Skein__HealthCheck *check)
{
    struct share *share = pool->routing->share;
    struct share_pool *own = &pool_extend(pool)->share;
    own->never = check->has_sharing && check->sharing == SKEIN__HEALTH_CHECK__SHARING__Never;
    own->always = check->has_sharing && check->sharing == SKEIN__HEALTH_CHECK__SHARING__Always;
    own->checkers = check->has_checkers
                        ? MIN(MAX(check->checkers, 1U), (uint32_t)QUORUM_CHECKERS_MAX)
                        : (uint32_t)QUORUM_CHECKERS;
    /* With Shards, place_all chooses the probers shortly. A new owner probes alone until then. */
    if (share != NULL && !pool->routing->sharding.sharded) {
        own->place = place_of(share, NULL, own->checkers);
    } else if (share != NULL && own->place == NULL) {
        const struct host *adopted = pool_adopted_host(pool);
        own->place = adopted != NULL ? place_of_owners(share, adopted, own->checkers) : NULL;
    }
    share_pool_changed(pool->routing);
}

void share_pool_changed(struct routing *routing)
{
    if (routing->share != NULL && routing->sharding.sharded) {
        routing->share->places_stale = true;
    }
}

/* ---- all of them ---- */

static void place_all(struct share *share)
{
    struct routing *routing = share->routing;
    bool sharded = routing->sharding.sharded;
    struct pool *pool;
    free_places(share);
    for (pool = routing->checked_pools; pool != NULL; pool = pool->extra->checked_next) {
        pool->extra->share.is_adaptive = false;
    }
    if (sharded && routing->checked_pools != NULL) {
        find_able(share);
    }
    for (pool = routing->checked_pools; pool != NULL; pool = pool->extra->checked_next) {
        bool nobody = sharded && pool->extra->share.able == NULL;
        pool->extra->share.place =
            nobody ? NULL : place_of(share, pool->extra->share.able, pool->extra->share.checkers);
        MEM_FREE(pool->extra->share.able);
        struct watched *watched, *next;
        HASH_ITER (hh, pool->extra->watched, watched, next) {
            share_watch(routing, watched);
        }
    }
}

void share_retire(struct routing *routing)
{
    for (struct pool *at = routing->checked_pools; at != NULL; at = at->extra->checked_next) {
        struct pool_checks checks;
        if (pool_checks_init(&checks, at) && checks.merged.close_on_down) {
            at->extra->share.never = true;
            for (struct watched *one = at->extra->watched; one != NULL; one = one->hh.next) {
                share_watch(routing, one);
            }
        }
        pool_checks_deinit(&checks);
    }
}

/* True: other members than before. */
static bool look_at_observers(struct share *share)
{
    size_t count;
    struct observer *now = votes_observers(share->votes, &count);
    bool others = count != share->observer_count;
    for (size_t i = 0; i < count && !others; i++) {
        others = now[i].id != share->observers[i].id;
    }
    for (size_t i = 0; i < count && !others; i++) {
        share->observers_stale =
            share->observers_stale || now[i].degraded != share->observers[i].degraded;
    }
    mem_free(share->observers);
    share->observers = now;
    share->observer_count = count;
    return others;
}

static void touch_all(struct share *share)
{
    struct pool *pool;
    for (pool = share->routing->checked_pools; pool != NULL; pool = pool->extra->checked_next) {
        struct watched *watched, *next;
        HASH_ITER (hh, pool->extra->watched, watched, next) {
            if (watched->share.is_shared) {
                share_touch(watched);
            }
        }
    }
}

void share_refresh(struct share *share, uint64_t now_ms)
{
    bool others = look_at_observers(share);
    bool runs = uv_is_active((const uv_handle_t *)&share->timer);
    bool wanted = share->observer_count > 1 || now_ms < share->started_ms + SHARE_START_FACTS_MS;
    if (wanted && !runs) {
        (void)uv_timer_start(&share->timer, control_on_wakeup, SHARE_TICK_MS, SHARE_TICK_MS);
    } else if (!wanted && runs) {
        (void)uv_timer_stop(&share->timer); /* a second's timer of the node will do */
    }
    if (share->routing->sharding.sharded && !share->routing->sharding.is_placing &&
        now_ms - share->placed_ms >= SHARE_SIGHT_MS) {
        uint64_t hash =
            routing_owners_hash(share->routing) + share->routing->sharding.shards.adaptive;
        share->places_stale = share->places_stale || hash != share->owners_hash;
        share->owners_hash = hash;
    }
    if (others || (share->places_stale && now_ms - share->placed_ms >= SHARE_SIGHT_MS)) {
        share->places_stale = false;
        share->placed_ms = now_ms;
        place_all(share);
    } else if (share->observers_stale) {
        touch_all(share);
    }
    share->observers_stale = false;
}

/* ---- life ---- */

static void on_vote(void *arg, uint64_t key)
{
    struct share *share = arg;
    struct share_watch *own = NULL;
    HASH_FIND(hh, share->keys, &key, sizeof(key), own);
    if (own != NULL) {
        share_touch(CONTAINER_OF(own, struct watched, share));
    }
}

static void on_observer(void *arg)
{
    struct share *share = arg;
    share->observers_stale = share->touched = true;
}

static const struct votes_ops votes_ops = {.on_vote = on_vote, .on_observer = on_observer};

void routing_share(struct routing *routing, uv_loop_t *loop, struct votes *votes)
{
    ASSERT(routing->share == NULL && routing->proxy == NULL);
    struct share *share = mem_new(sizeof(*share));
    share->routing = routing;
    share->votes = votes;
    share->self = votes_self(votes);
    rng_init(&share->rng, rng_secret_u64());
    (void)uv_timer_init(loop, &share->timer); /* cannot fail */
    share->timer.data = share;
    votes_listen(votes, &votes_ops, share);
    routing->share = share;
}

static void on_closed(uv_handle_t *handle)
{
    struct share *share = handle->data;
    free_places(share);
    mem_free(share->observers);
    mem_free(share);
}

void routing_share_stop(struct routing *routing)
{
    struct share *share = routing->share;
    if (share == NULL) {
        return;
    }
    votes_listen(share->votes, NULL, NULL);
    share->votes = NULL; /* nothing is told while everything goes */
    struct pool *pool;
    for (pool = routing->checked_pools; pool != NULL; pool = pool->extra->checked_next) {
        struct watched *watched, *next;
        HASH_ITER (hh, pool->extra->watched, watched, next) {
            share_unwatch(routing, watched);
            watched->share.is_shared = false;
        }
        pool->extra->share.place = NULL;
    }
    share_forget_namespaces(share);
    routing->share = NULL;
    uv_close((uv_handle_t *)&share->timer, on_closed);
}

static int votes_on_start(struct control *control, struct err_info *err UNUSED)
{
    control->votes = votes_new(control->core, control->facts);
    routing_share(control->routing, &control->loop, control->votes);
    return RC_OK;
}

static void votes_on_turn(void *self UNUSED, struct control *control)
{
    routing_share_turn(control->routing);
}

static void votes_on_free(void *self)
{
    votes_free(self);
}

MODULE(votes) = {
    .start = votes_on_start,
    .fact_changed = votes_heard,
    .fact_topic = FACT_HEALTH,
    .turn = votes_on_turn,
    .free = votes_on_free,
};
