/*
 * What nodes carry in a Shard: whose counters count where, what is worth telling, and what is shown
 * of others.
 */
#include "tests/unit/node/control/routing/shard_world.h"

#include "gossip/net/gossip_net.h"
#include "node/control/ownership/load.h"

/* ---- one map of facts, of this node, and members ---- */

static struct {
    uint8_t key[8];
    uint8_t value[64];
    size_t len;
} said[4];
static size_t told;
static struct gossip_member members[] = {
    {.id = 1, .state = MEMBER_ALIVE}, {.id = 2, .state = MEMBER_DEAD}, {.id = 3}};

int gossip_fact_set(struct gossip *core, uint16_t topic, const void *key, size_t key_len,
                    const void *value, size_t value_len, struct gossip_now now)
{
    (void)core, (void)now;
    assert_int_equal(topic, FACT_LOAD);
    assert_int_equal(key_len, 8);
    size_t i = 0;
    while (said[i].len != 0 && memcmp(said[i].key, key, 8) != 0) {
        assert_true(++i < ARRAY_LEN(said));
    }
    told++;
    memcpy(said[i].key, key, 8);
    memcpy(said[i].value, value, value_len);
    said[i].len = value_len;
    return RC_OK;
}

bool gossip_fact_find(const struct gossip *core, uint64_t member, uint16_t topic, const void *key,
                      size_t key_len, const void **ret_value, size_t *ret_len)
{
    (void)core, (void)topic, (void)key_len;
    for (size_t i = 0; member != 3 && i < ARRAY_LEN(said); i++) {
        if (said[i].len != 0 && memcmp(said[i].key, key, 8) == 0) {
            *ret_value = said[i].value;
            *ret_len = said[i].len;
            return true;
        }
    }
    return false;
}

size_t gossip_member_count(const struct gossip *core)
{
    (void)core;
    return ARRAY_LEN(members);
}

const struct gossip_member *gossip_member_at(const struct gossip *core, size_t idx)
{
    (void)core;
    return &members[idx];
}

struct origin gossip_origin(const struct gossip *core)
{
    (void)core;
    return (struct origin){.node = 1, .generation = 1};
}

uint32_t gossip_local_health(const struct gossip *core)
{
    (void)core;
    return 0;
}

bool gossip_has_peer_facts(const struct gossip *core)
{
    (void)core;
    return true;
}

struct gossip_now gossip_net_now(void)
{
    return (struct gossip_now){0};
}

/* ---- the counters ---- */

static struct proxy_traffic traffic[4];

void proxy_take_traffic(struct proxy *proxy, proxy_traffic_visit visit, void *ctx)
{
    (void)proxy;
    for (size_t i = 0; i < ARRAY_LEN(traffic) && traffic[i].route != NULL; i++) {
        visit(ctx, &traffic[i]);
    }
}

static struct load load;

/* Ten seconds have passed, with this on the route. */
static void pass(const struct world *world, const char *route, uint32_t requests,
                 uint32_t connections)
{
    traffic[0] =
        (struct proxy_traffic){.route = route, .requests = requests, .connections = connections};
    load.since_ms = time_mono_ms() - 10000;
    load_tick(&load, world->routing, NULL);
}

static json_int_t shown(const struct world *world, const char *shard, const char *node,
                        const char *what)
{
    json_t *nodes = json_pack("[{s:s}]", "id", node + 1); /* "r1" has the id 1 */
    load_show(world->routing, NULL, shard, nodes);
    const json_t *count = json_object_get(json_array_get(nodes, 0), what);
    json_int_t value = count != NULL ? json_integer_value(count) : -1;
    json_decref(nodes);
    return value;
}

static void put_shards(struct world *world)
{
    put_route(world, "web", "tier: gold", "a.test");
    put(world, "kind: TcpRoute\nmetadata: {namespace: shop, name: web, labels: {tier: lead}}\n"
               "spec: {port: 9000, to: [{backend: b-web}]}");
    put(world, "kind: Shard\nmetadata: {name: gold}\nspec: {routeSelector: tier=gold}");
    put(world, "kind: Shard\nmetadata: {name: lead}\nspec: {routeSelector: tier=lead}");
    routing_attach(world->routing, fake_proxy());
    settle(world);
}

static void loads_are_counted_by_shard(void **state)
{
    struct world *world = *state;
    put_shards(world);
    pass(world, "shop/web", 1000, 50); /* a Route and a TcpRoute have this name */
    assert_int_equal(shown(world, "gold", "r1", "requestsPerSecond"), 100);
    assert_int_equal(shown(world, "gold", "r1", "connectionsPerSecond"), 0);
    assert_int_equal(shown(world, "lead", "r1", "requestsPerSecond"), 0);
    assert_int_equal(shown(world, "lead", "r1", "connectionsPerSecond"), 5);
    assert_int_equal(shown(world, "lead", "r2", "connectionsPerSecond"), -1); /* dead */
    assert_int_equal(shown(world, "lead", "r3", "connectionsPerSecond"), 0);
    put(world, "kind: UdpRoute\nmetadata: {namespace: shop, name: web, labels: {tier: gold}}\n"
               "spec: {port: 9000, to: [{backend: dns}]}");
    settle(world);
    pass(world, "udp shop/web", 0, 70);
    assert_int_equal(shown(world, "gold", "r1", "connectionsPerSecond"), 7);
    assert_int_equal(shown(world, "lead", "r1", "connectionsPerSecond"), 0);
    pass(world, "(forwarded)/gold", 9000, 0);
    assert_int_equal(shown(world, "gold", "r1", "requestsPerSecond"), 0);
}

static void little_is_told(void **state)
{
    struct world *world = *state;
    pass(world, "shop/web", 1000, 0);
    assert_int_equal(told, 0); /* there are no Shards */
    assert_int_equal(load.since_ms, 0);
    put_shards(world);
    traffic[0] = (struct proxy_traffic){.route = "shop/web", .requests = 1000000};
    load_tick(&load, world->routing, NULL); /* of all the time before */
    assert_int_equal(told, 0);
    load_tick(&load, world->routing, NULL); /* too soon */
    pass(world, "shop/web", 4, 0);
    assert_int_equal(told, 0);
    pass(world, "shop/web", 1000, 0);
    assert_int_equal(told, 1);
    pass(world, "shop/web", 1120, 0);
    pass(world, "shop/web", 880, 0);
    assert_int_equal(told, 1);
    pass(world, "shop/web", 870, 0);
    assert_int_equal(told, 2);
    assert_int_equal(shown(world, "gold", "r1", "requestsPerSecond"), 87);
    drop(world, "Shard", "gold");
    drop(world, "Shard", "lead");
    settle(world);
    pass(world, "shop/web", 1000, 0);
    assert_int_equal(said[0].len, 0);
    assert_int_equal(load.said_count, 0);
}

/* How many hosts a Shard has is counted for people alone: a tick looks at none. */
static void a_tick_counts_no_hosts(void **state)
{
    struct world *world = *state;
    put_shards(world);
    const struct shard *gold = shards_find(routing_shards(world->routing), "gold");
    assert_int_equal(gold->host_count, 1);
    put_route(world, "more", "tier: gold", "b.test");
    settle(world);
    pass(world, "shop/web", 1000, 0);
    assert_int_equal(shown(world, "gold", "r1", "requestsPerSecond"), 100);
    assert_int_equal(gold->host_count, 1);
    (void)routing_shards(world->routing);
    assert_int_equal(gold->host_count, 2);
}

static int start(void **state)
{
    memset(said, 0, sizeof(said));
    told = 0;
    load = (struct load){0};
    return set_up(state);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(loads_are_counted_by_shard, start, tear_down),
        cmocka_unit_test_setup_teardown(little_is_told, start, tear_down),
        cmocka_unit_test_setup_teardown(a_tick_counts_no_hosts, start, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
