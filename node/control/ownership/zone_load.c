/*
 * Publishes this node's load for each busy Backend with preferZone, and collects that of the
 * others.
 */
#include "node/control/ownership/zone_load.h"

#include "gossip/net/gossip_net.h"
#include "node/base/byte_order.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/place/place.h"
#include "node/proxy/api/proxy_flows.h"
#include "node/proxy/route/proxy_zones.h"
#include "proto/facts.pb-c.h"

#include <string.h>

enum {
    BUSY_MAX = 4096, /* further Backends keep the assumed loads */
    UPDATES_PER_TICK = 256,
    WARM_UP_TICKS = 3, /* until the facts of nodes that got traffic together have arrived */
    MEASURED_MIN = 20, /* below this load of all nodes, the shares are mostly noise */
    PUBLISHED_MIN = 2,
    BACKEND_KEY_BYTES = 8,
};

struct busy_backend {
    uint64_t key;
    struct backend *backend; /* valid within one tick; NULL: it was not visited */
    uint64_t sample;
    double load; /* smoothed */
    uint32_t published;
    uint32_t ticks;
    struct proxy_zone_load *loads; /* of all nodes, within one tick */
    size_t load_count;
    uint64_t total;
    UT_hash_handle hh;
};

struct zone_tick {
    struct zone_loads *loads;
    const struct owner_view *view;
    uint64_t elapsed_ms;
};

void zone_loads_assume(struct proxy *proxy, const struct owner_view *view)
{
    if (proxy == NULL) {
        return;
    }
    struct proxy_zone_load *loads = mem_array(view->count + 1, sizeof(*loads));
    size_t count = 0;
    uint64_t own = 0;
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = &view->members[i];
        uint64_t zone = place_zone(member->zone);
        own = member->is_self ? zone : own;
        if (member->usable || member->is_self) {
            loads[count++] = (struct proxy_zone_load){.zone = zone, .load = 1};
        }
    }
    proxy_set_zones(proxy, own, loads, count);
    mem_free(loads);
}

static struct busy_backend *find_busy(const struct zone_loads *loads, uint64_t key)
{
    struct busy_backend *busy = NULL;
    HASH_FIND(hh, loads->busy, &key, sizeof(key), busy);
    return busy;
}

static bool take_sample(void *ctx, struct backend *backend, const char *name, uint64_t picks)
{
    struct zone_tick *tick = ctx;
    uint64_t key = place_key(name, strlen(name));
    uint64_t sample = picks * 1000 / tick->elapsed_ms + backend_in_flight(backend);
    struct busy_backend *busy = find_busy(tick->loads, key);
    if (sample < PUBLISHED_MIN && (busy == NULL || busy->load < PUBLISHED_MIN)) {
        return false;
    }
    if (busy == NULL) {
        if (HASH_COUNT(tick->loads->busy) == BUSY_MAX) {
            return false;
        }
        busy = mem_new(sizeof(*busy));
        busy->key = key;
        HASH_ADD(hh, tick->loads->busy, key, sizeof(busy->key), busy);
    }
    busy->backend = backend;
    busy->sample += sample; /* a deleted Backend of the same name may still have requests */
    return true;
}

/* Load 0 removes the fact. */
static void publish(struct gossip *core, struct busy_backend *busy, uint32_t load)
{
    uint8_t key[BACKEND_KEY_BYTES];
    uint8_t value[FACT_VALUE_MAX];
    put_be64(key, busy->key);
    Skein__Facts__LoadFact fact = SKEIN__FACTS__LOAD_FACT__INIT;
    fact.has_requests = load != 0;
    fact.requests = load;
    size_t len = skein__facts__load_fact__pack(&fact, value);
    if (gossip_fact_set(core, FACT_ZONE_LOAD, key, sizeof(key), value, len, gossip_net_now()) ==
        RC_OK) {
        busy->published = load;
    }
}

static void forget(struct zone_loads *loads, struct busy_backend *busy)
{
    HASH_DEL(loads->busy, busy);
    mem_free(busy);
}

/* A Backend that was published moves to the end, so that all get their turn within the budget. */
static void publish_changes(struct zone_loads *loads, struct gossip *core)
{
    size_t budget = UPDATES_PER_TICK;
    struct busy_backend *next = loads->busy;
    for (size_t left = HASH_COUNT(loads->busy); left > 0 && next != NULL; left--) {
        struct busy_backend *busy = next;
        next = busy->hh.next;
        if (busy->backend == NULL) {
            publish(core, busy, 0);
            forget(loads, busy);
            continue;
        }
        busy->load += ((double)busy->sample - busy->load) / 2;
        busy->sample = 0;
        busy->ticks += busy->ticks < WARM_UP_TICKS;
        uint32_t load = (uint32_t)MIN(busy->load, (double)UINT32_MAX);
        uint32_t change = MAX(load, busy->published) - MIN(load, busy->published);
        if (budget > 0 && change >= PUBLISHED_MIN && change > busy->published / 8) {
            budget--;
            publish(core, busy, load);
            HASH_DEL(loads->busy, busy);
            HASH_ADD(hh, loads->busy, key, sizeof(busy->key), busy);
        }
    }
}

/* A draining node still sends requests, so only the facts of dead and departed nodes are skipped.
 */
static bool collect_fact(void *arg, uint64_t id, const void *key, size_t key_len, const void *value,
                         size_t value_len)
{
    const struct zone_tick *tick = arg;
    struct busy_backend *busy =
        key_len == BACKEND_KEY_BYTES ? find_busy(tick->loads, get_be64(key)) : NULL;
    const struct owner_member *member = busy != NULL ? owner_view_find(tick->view, id) : NULL;
    if (member == NULL || member->zone == NULL || !member->is_running) {
        return true;
    }
    Skein__Facts__LoadFact *fact = skein__facts__load_fact__unpack(NULL, value_len, value);
    if (fact != NULL) {
        busy->loads = mem_grow(busy->loads, busy->load_count + 1, sizeof(*busy->loads));
        busy->loads[busy->load_count++] =
            (struct proxy_zone_load){.zone = place_zone(member->zone), .load = fact->requests};
        busy->total += fact->requests;
        skein__facts__load_fact__free_unpacked(fact, NULL);
    }
    return true;
}

void zone_loads_tick(struct zone_loads *loads, struct proxy *proxy, struct gossip *core,
                     const struct owner_view *view)
{
    uint64_t now_ms = time_mono_ms();
    if (proxy == NULL || now_ms == loads->ticked_ms) {
        return;
    }
    struct zone_tick tick = {.loads = loads, .view = view, .elapsed_ms = now_ms - loads->ticked_ms};
    loads->ticked_ms = now_ms;
    proxy_take_zone_picks(proxy, take_sample, &tick);
    publish_changes(loads, core);
    if (loads->busy != NULL) {
        gossip_each_fact(core, FACT_ZONE_LOAD, collect_fact, &tick);
    }
    for (struct busy_backend *busy = loads->busy; busy != NULL; busy = busy->hh.next) {
        bool is_measured =
            busy->ticks == WARM_UP_TICKS && busy->published != 0 && busy->total >= MEASURED_MIN;
        backend_set_zone_loads(busy->backend, busy->loads, is_measured ? busy->load_count : 0);
        MEM_FREE(busy->loads);
        busy->load_count = 0;
        busy->total = 0;
        busy->backend = NULL;
    }
}

void zone_loads_deinit(struct zone_loads *loads)
{
    while (loads->busy != NULL) {
        forget(loads, loads->busy);
    }
}
