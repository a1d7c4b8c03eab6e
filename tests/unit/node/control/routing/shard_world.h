/*
 * A node without its network for tests of Shards: objects from YAML, members by number, and a data
 * plane that keeps the last word. Included by one file of a program.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_SHARD_WORLD_H
#define SKEIN_TESTS_UNIT_NODE_CONTROL_ROUTING_SHARD_WORLD_H

#include "tests/unit/proto/objects.h"

#include "tests/unit/node/control/routing/fake_proxy.h"

#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/routing/routing.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_shards.h"

/* A Backend gets its endpoints before a host uses it. */
static void check_targets(const struct fake_host *host)
{
    for (size_t i = 0; i < host->count; i++) {
        const struct backend *to = host->rules[i].target;
        bool is_missing = to == NULL || strcmp(to->name, "shop/no") == 0;
        assert_true(is_missing || to->endpoints > 0);
    }
}

static void forget_rules(const char *host)
{
    fake_host(host)->count = 0;
}

/* ---- a node without its network ---- */

struct world {
    struct objects *objects;
    struct routing *routing;
    uint64_t hlc;
    struct owner_view *view;
};

static void apply(struct world *world, const struct kind *kind, const char *id,
                  const ProtobufCMessage *message)
{
    uint8_t *bytes = NULL;
    size_t len = 0;
    if (message != NULL) {
        assert_int_equal(object_pack(kind, message, &bytes, &len, NULL), RC_OK);
    }
    world->hlc += 1 << 16;
    struct row row = {.kind = kind->number,
                      .id = id,
                      .id_len = (uint16_t)strlen(id),
                      .hlc = world->hlc,
                      .created_hlc = world->hlc,
                      .flags = message == NULL ? ROW_TOMBSTONE : 0,
                      .value = bytes,
                      .value_len = (uint32_t)len};
    struct objects_change change;
    objects_apply(world->objects, &row, &change);
    routing_change(world->routing, change.now, change.before);
    objects_change_done(&change);
    mem_free(bytes);
}

static void put(struct world *world, const char *text)
{
    const struct kind *kind = NULL;
    struct object_message *message = object_of(text, &kind);
    char id[OBJECT_ID_MAX + 1];
    (void)object_id(kind, message->metadata, id);
    apply(world, kind, id, &message->base);
    message_free(&message->base);
}

static inline void drop(struct world *world, const char *kind, const char *id)
{
    apply(world, kind_by_name(kind), id, NULL);
}

static void put_route(struct world *world, const char *name, const char *labels, const char *host)
{
    char text[512];
    (void)snprintf(text, sizeof(text),
                   "kind: Route\nmetadata: {namespace: shop, name: %s, labels: {%s}}\n"
                   "spec: {%s%s%s to: [{backend: b-%s}]}",
                   name, labels, host != NULL ? "host: " : "", host != NULL ? host : "",
                   host != NULL ? "," : "", name);
    put(world, text);
    (void)snprintf(text, sizeof(text),
                   "kind: Backend\nmetadata: {namespace: shop, name: b-%s}\nspec: {}", name);
    put(world, text);
    (void)snprintf(text, sizeof(text),
                   "kind: Endpoint\nmetadata: {namespace: shop}\n"
                   "spec: {backend: b-%s, address: '10.0.0.1:80'}",
                   name);
    put(world, text);
}

/* Members 1 .. count, of which those in `gone` (a bit each) do not count; we are 1. */
static void set_members(struct world *world, size_t count, unsigned gone)
{
    struct owner_candidate candidates[16];
    struct node_fact facts[16];
    Skein__Pair pairs[16];
    Skein__Pair *lists[16];
    char zones[2][2] = {"a", "b"};
    char key[] = "zone";
    char names[16][8];
    for (size_t i = 0; i < count; i++) {
        skein__pair__init(&pairs[i]);
        pairs[i].key = key;
        pairs[i].value = zones[i % 2];
        lists[i] = &pairs[i];
        (void)snprintf(names[i], sizeof(names[i]), "r%zu", i + 1);
        facts[i] = (struct node_fact){.name = names[i],
                                      .capacity = 1,
                                      .ready = true,
                                      .settled = (gone >> i & 1) == 0,
                                      .labels = &lists[i],
                                      .label_count = 1};
        candidates[i] = (struct owner_candidate){.serves = true,
                                                 .id = i + 1,
                                                 .name = names[i],
                                                 .state = MEMBER_ALIVE,
                                                 .fact = &facts[i]};
    }
    struct owner_view *old = world->view;
    world->view = owner_view_new(candidates, count, 1, 30000);
    routing_set_owners(world->routing, world->view);
    owner_view_free(old);
}

static int set_up(void **state)
{
    memset(fake_forwards, 0, sizeof(fake_forwards));
    fake_activated = 0;
    fake.on_host = check_targets;
    fake_forward_hook = forget_rules;
    struct world *world = mem_new(sizeof(*world));
    world->objects = objects_new();
    world->routing = routing_new();
    static int anything;
    routing_use_forward(world->routing, (struct forward *)(void *)&anything);
    set_members(world, 3, 0);
    *state = world;
    return 0;
}

static int tear_down(void **state)
{
    struct world *world = *state;
    routing_free(world->routing);
    objects_free(world->objects);
    owner_view_free(world->view);
    assert_int_equal(fake_sets_held(), 0);
    mem_free(world);
    fake_proxy_finish();
    return 0;
}

/* Let everything that waits for its turn have it. */
static inline void settle(struct world *world)
{
    uint64_t now_ms = time_mono_ms();
    routing_flush(world->routing);
    for (int i = 0; i < 100 && routing_shards_moving(world->routing); i++) {
        now_ms += 1000;
        (void)routing_shards_turn(world->routing, now_ms);
        routing_flush(world->routing);
    }
    assert_false(routing_shards_moving(world->routing));
    routing_flush(world->routing);
}

static inline size_t rules_of(const char *host)
{
    return fake_host(host)->count;
}

static inline size_t endpoints_of(const char *backend)
{
    for (size_t i = fake.backend_count; i > 0; i--) {
        if (strcmp(fake.backends[i - 1].name, backend) == 0) {
            return fake.backends[i - 1].endpoints;
        }
    }
    return 0;
}

static inline const struct forward_set *set_of(const char *host)
{
    const struct forward_set *set = fake_forwards[fake_forward_idx(host)].set;
    return set != NULL && set->refs > 0 ? set : NULL;
}

static inline struct routing_place_view place_of(const struct world *world, const char *route)
{
    struct routing_place_view view;
    assert_true(routing_place_of(world->routing, route_entry(world->routing, route, NULL), &view));
    return view;
}

#endif
