/*
 * Scenarios for shared rate limits and tier-wide queries in a large cluster:
 *
 *     skein_sim_tier NODES SEED [SCENARIO...]
 *
 * The reference for a limit is a single token bucket that sees all requests.
 */
#include "tests/sim/tier/model.h"

#include "node/base/mem.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/traffic/meter.h"
#include "node/control/traffic/traffic_int.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MS UINT64_C(1000000)

enum { DAY_MS = 86400000, QUERY_TIMEOUT_MS = 2000 };
enum load_shape { EVEN, ONE_NODE, MOVING, SKEWED, SHAPE_COUNT };

/* Requests for one key. */
struct key_load {
    uint32_t requests, window_ms, burst; /* the limit */
    uint32_t per_second;
    enum load_shape shape;
    uint64_t reference_full_ns;
    uint64_t offered, admitted, reference; /* in the latest run */
};

static int failures;

static void expect(const char *what, uint64_t value, uint64_t low, uint64_t high)
{
    bool holds = value >= low && value <= high;
    printf("  %s: %" PRIu64 " (%" PRIu64 " to %" PRIu64 ")%s\n", what, value, low, high,
           holds ? "" : " FAILED");
    failures += !holds;
}

/* ---- rate limits ---- */

static struct model_node *pick_node(enum load_shape shape)
{
    size_t idx = shape == MOVING ? model.now_ms / 700 * 37 : rng_below(&model.rng, model.count);
    if (shape == ONE_NODE || (shape == SKEWED && rng_chance(&model.rng, 0.5))) {
        idx = 0;
    }
    while (!model.nodes[idx % model.count].is_running ||
           model.nodes[idx % model.count].is_stalled) {
        idx++;
    }
    return &model.nodes[idx % model.count];
}

static void request(struct key_load *load, uint64_t key, struct model_node *node)
{
    struct limit limit;
    limit_init(&limit, 1, load->requests, load->window_ms, load->burst, 0);
    uint64_t wait_ns = 0;
    load->offered++;
    load->admitted += cluster_rates_take(
        node->rates, &limit, key, model_clock_ns(node) + rng_below(&model.rng, MS), &wait_ns);
    uint64_t now_ns = model.now_ms * MS;
    if (load->reference_full_ns <= now_ns + limit.slack_ns) {
        load->reference_full_ns = MAX(load->reference_full_ns, now_ns) + limit.interval_ns;
        load->reference++;
    }
}

static void run(struct key_load *loads, size_t count, uint64_t seconds)
{
    for (size_t i = 0; i < count; i++) {
        loads[i].offered = loads[i].admitted = loads[i].reference = 0;
    }
    for (size_t i = 0; i < model.count; i++) {
        model.nodes[i].sent_bytes = model.nodes[i].sent_messages = 0;
    }
    for (uint64_t elapsed_ms = 1; elapsed_ms <= seconds * 1000; elapsed_ms++) {
        for (size_t i = 0; i < count; i++) {
            while (loads[i].offered < elapsed_ms * loads[i].per_second / 1000) {
                request(&loads[i], i + 1, pick_node(loads[i].shape));
            }
        }
        model_step();
    }
}

/* Load under the limit passes. Otherwise each side admits within 10% of the reference. When the
 * load jumps between nodes or is very uneven, late reports may cost up to 20%. */
static void expect_accurate(const struct key_load *loads, size_t count, uint64_t sides)
{
    static const char *const shapes[] = {"even", "on one node", "moving", "half on one node"};
    for (const struct key_load *load = loads; load < loads + count; load++) {
        char what[128];
        (void)snprintf(what, sizeof(what), "admitted at %u per %u s, offered %u/s, %s",
                       load->requests, load->window_ms / 1000, load->per_second,
                       shapes[load->shape]);
        uint64_t target = MIN(load->reference * sides, load->offered);
        uint64_t margin = target == load->offered ? 0 : target / 10;
        uint64_t shortfall = load->shape < MOVING ? margin : MAX(2 * margin, target / 100);
        expect(what, load->admitted, target - shortfall, target + margin);
    }
}

static uint64_t square_root(uint64_t value)
{
    uint64_t root = 1;
    while (root * root < value) {
        root++;
    }
    return root;
}

/* Per period, a node sends about 2 * sqrt(nodes) reports and as many acknowledgements. */
static void expect_traffic(uint64_t seconds)
{
    ASSERT(model.count > 0 && seconds > 0);
    uint64_t messages = 0, bytes = 0, busiest = 0, links = 0;
    for (size_t i = 0; i < model.count; i++) {
        messages += model.nodes[i].sent_messages;
        bytes += model.nodes[i].sent_bytes;
        busiest = MAX(busiest, model.nodes[i].sent_bytes);
        links = MAX(links, (uint64_t)model.nodes[i].net.open_parts);
    }
    uint64_t peers = MAX(square_root(model.count) * 5 / 2, (uint64_t)RATE_DIRECT_MAX);
    expect("messages/s per node", messages / model.count / seconds, 1, 20 * peers);
    expect("bytes/s per node", bytes / model.count / seconds, 1, 2500 * peers);
    expect("bytes/s of the busiest node", busiest / seconds, 1, 5000 * peers);
    expect("most connections of a node", links, 1, 5 * peers);
}

static void steady(void)
{
    static const struct key_load rows[] = {
        {.requests = 1000, .window_ms = 1000, .per_second = 1200},
        {.requests = 1000, .window_ms = 1000, .per_second = 10000},
        {.requests = 100, .window_ms = 1000, .burst = 1, .per_second = 1000},
        {.requests = 10, .window_ms = 1000, .per_second = 500},
        {.requests = 600, .window_ms = 60000, .per_second = 300},
        {.requests = 1000, .window_ms = 1000, .burst = 100, .per_second = 900},
    };
    struct key_load loads[ARRAY_LEN(rows) * SHAPE_COUNT];
    for (size_t i = 0; i < ARRAY_LEN(loads); i++) {
        loads[i] = rows[i / SHAPE_COUNT];
        loads[i].shape = (enum load_shape)(i % SHAPE_COUNT);
    }
    model.latency_ms = 5;
    model.loss = 0.02;
    for (int round = 0; round < 2; round++) { /* from full buckets, then from empty ones */
        run(loads, ARRAY_LEN(loads), 10);
        expect_accurate(loads, ARRAY_LEN(loads), 1);
    }
    run(NULL, 0, 15);
    run(NULL, 0, 1);
    uint64_t activity = 0;
    for (size_t i = 0; i < model.count; i++) {
        activity += model.nodes[i].sent_messages + model.nodes[i].net.open_parts;
    }
    expect("messages and connections of an idle cluster", activity, 0, 0);
}

static void traffic(void)
{
    struct key_load load = {.requests = 10000, .window_ms = 1000, .per_second = 50000};
    run(&load, 1, 2);
    run(&load, 1, 3);
    expect_accurate(&load, 1, 1);
    expect_traffic(3);
}

/* The excess is what arrives while the first reports travel, with the handshakes of two hops. */
static void flood(void)
{
    struct key_load load = {.requests = 1000, .window_ms = 3600000, .per_second = 20000};
    run(NULL, 0, 1);
    run(&load, 1, 1);
    expect_accurate(&load, 1, 1);
}

/* Counts the nodes that admit a request for a key whose bucket should be empty. */
static void expect_empty_everywhere(struct key_load *load, uint64_t key)
{
    load->admitted = 0;
    for (size_t i = 0; i < model.count; i++) {
        if (model.nodes[i].is_running) {
            request(load, key, &model.nodes[i]);
        }
    }
    expect("nodes that do not know of an empty bucket", load->admitted, 0, 0);
}

static void split(size_t sides)
{
    for (size_t i = 0; i < model.count; i++) {
        model.nodes[i].side = i == 0 ? 0 : rng_below(&model.rng, sides);
    }
    model.changed_ms = model.now_ms;
}

static void partition(void)
{
    struct key_load loads[] = {
        {.requests = 200, .window_ms = 1000, .per_second = 2000},
        {.requests = 20, .window_ms = DAY_MS, .shape = ONE_NODE},
    };
    model.loss = 0.02;
    run(NULL, 0, 30);
    run(loads, 1, 2);
    split(3);
    run(loads, 1, 10);
    expect_accurate(loads, 1, 3);
    loads[1].per_second = 20;
    run(loads, 2, 1);
    run(NULL, 0, 1);
    split(1);
    run(loads, 1, 5);
    expect_empty_everywhere(&loads[1], 2);
    run(loads, 1, 10);
    expect_accurate(loads, 1, 1);
}

/* Of every 20 nodes, one stalls and one is killed. Both return. */
static void node_failures(void)
{
    struct key_load loads[] = {
        {.requests = 500, .window_ms = 1000, .per_second = 2500},
        {.requests = 500, .window_ms = 1000, .per_second = 450},
        {.requests = 1000, .window_ms = DAY_MS, .per_second = 200},
    };
    run(NULL, 0, 30);
    run(loads, 2, 2);
    for (size_t i = 1; i + 10 < model.count; i += 20) {
        model.nodes[i].is_stalled = true;
        model_stop_node(&model.nodes[i + 10]);
    }
    model.changed_ms = model.now_ms;
    run(loads, 3, 10);
    expect_accurate(loads, 3, 1);
    for (size_t i = 1; i + 10 < model.count; i += 20) {
        model.nodes[i].is_stalled = false;
        model_start_node(&model.nodes[i + 10]);
    }
    model.changed_ms = model.now_ms;
    run(loads, 2, 5);
    expect_accurate(loads, 2, 1);
    expect_empty_everywhere(&loads[2], 3);
}

/* Version 0.2 does not relay, so groups without a newer node get reports directly. */
static void old_nodes(void)
{
    for (size_t i = 0; i < model.count; i++) {
        for (size_t j = 0; j < model.count; j++) {
            if (j % 25 != 0) {
                memcpy(model.nodes[i].view[j].version, "0.2.0", sizeof("0.2.0"));
            }
        }
        model_stop_node(&model.nodes[i]);
        model_start_node(&model.nodes[i]);
    }
    struct key_load load = {.requests = 100, .window_ms = DAY_MS, .per_second = 100};
    run(&load, 1, 1);
    expect_accurate(&load, 1, 1);
    run(NULL, 0, 1);
    expect_empty_everywhere(&load, 1);
}

/* ---- queries ---- */

struct query_tally {
    json_t *params;
    uint64_t started_ms, slowest_ms;
    uint64_t completed, wrong;
};

struct query_of_node {
    struct query_tally *tally;
    const struct model_node *node;
};

static void serve_traffic(void *meter, struct rpc_reply reply, const void *body, size_t len)
{
    json_t *params = json_loadb(body, len, 0, NULL);
    rpc_json_respond(reply, meter_traffic(meter, params));
    json_decref(params);
}

/* The total has exactly the nodes within reach, and each of the others is named with an error. */
static void on_results(void *arg, const struct rpc_result *results, size_t count)
{
    struct query_of_node *query = arg;
    struct query_tally *tally = query->tally;
    const struct tier_responses responses = {tally->params, results, count, model.now_ms};
    json_t *merged = merge_traffic(&responses);
    const json_t *nodes = json_object_get(merged, "nodes");
    uint64_t requests = 0;
    bool is_right = json_array_size(nodes) == model.count;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *listed = json_array_get(nodes, i);
        size_t idx = strtoul(text_at(listed, "name") + 1, NULL, 10);
        const struct model_node *node = &model.nodes[idx];
        bool is_reached = node->is_running && !node->is_stalled && node->side == query->node->side;
        requests += is_reached ? idx + 1 : 0;
        is_right = is_right && is_reached == (json_object_get(listed, "error") == NULL);
    }
    is_right =
        is_right && rpc_json_number(json_object_get(merged, "total"), "requests") == requests;
    tally->completed++;
    tally->wrong += !is_right;
    tally->slowest_ms = MAX(tally->slowest_ms, model.now_ms - tally->started_ms);
    json_decref(merged);
    mem_free(query);
}

/* Every `step`th node asks all nodes in the same millisecond. */
static void expect_queries(size_t step, uint64_t within_ms)
{
    struct query_tally tally = {json_pack("{s:i,s:i}", "window", 1, "limit", 10),
                                .started_ms = model.now_ms};
    const struct rpc_request call = {.method = "traffic", .timeout_ms = QUERY_TIMEOUT_MS};
    uint64_t started = 0;
    for (size_t i = 0; i < model.count; i += step, started++) {
        struct query_of_node query = {&tally, &model.nodes[i]};
        struct err_info err = {0};
        ASSERT(rpc_json_call(&model.nodes[i].net, call, tally.params, on_results,
                             mem_dup(&query, sizeof(query)), &err) == RC_OK);
    }
    while (tally.completed < started) {
        model_step();
    }
    expect("queries with a wrong total or list of missing nodes", tally.wrong, 0, 0);
    expect("ms for the slowest query", tally.slowest_ms, 1, within_ms);
    json_decref(tally.params);
}

static void queries(void)
{
    struct meter **meters = mem_array(model.count, sizeof(struct meter *));
    for (size_t i = 0; i < model.count; i++) {
        const struct proxy_flow flow = {.key = "shop/web\tRoute\t\t",
                                        .counts.values[FLOW_REQUESTS] = i + 1};
        meters[i] = meter_new((struct meter_time){0});
        meter_add(meters[i], &flow);
        meter_tick(meters[i], (struct meter_time){.mono_ms = 1000});
        rpc_register(&model.nodes[i].net, "traffic", serve_traffic, meters[i]);
    }
    model.loss = 0.05;
    expect_queries(model.count <= 200 ? 1 : 5, 1100); /* five packets in a row may be lost */
    model.nodes[1].is_stalled = true;
    model_stop_node(&model.nodes[2]);
    split(2);
    expect_queries(50, QUERY_TIMEOUT_MS + 100);
    run(NULL, 0, 4);
    expect_queries(50, 500); /* no query waits for a dead node */
    for (size_t i = 0; i < model.count; i++) {
        meter_free(meters[i]);
    }
    mem_free(meters);
}

static const struct {
    const char *name;
    void (*run)(void);
} scenarios[] = {{"steady", steady},       {"traffic", traffic},        {"flood", flood},
                 {"partition", partition}, {"failures", node_failures}, {"old", old_nodes},
                 {"queries", queries}};

int main(int argc, char **argv)
{
    size_t nodes = argc >= 3 ? strtoul(argv[1], NULL, 10) : 0;
    int wanted = argc > 3 ? argc - 3 : (int)ARRAY_LEN(scenarios);
    for (size_t i = 0; i < ARRAY_LEN(scenarios) && nodes >= 20 && nodes <= GOSSIP_MEMBERS_MAX;
         i++) {
        bool is_selected = argc == 3;
        for (int arg = 3; arg < argc; arg++) {
            is_selected = is_selected || strcmp(argv[arg], scenarios[i].name) == 0;
        }
        if (is_selected) {
            printf("%s, %zu nodes\n", scenarios[i].name, nodes);
            model_start(nodes, strtoull(argv[2], NULL, 10));
            scenarios[i].run();
            model_stop();
            wanted--;
        }
    }
    if (wanted != 0) {
        (void)fputs("usage: skein_sim_tier NODES SEED [SCENARIO...], with 20 to 1024 nodes and "
                    "steady, traffic, flood, partition, failures, old or queries\n",
                    stderr);
        return 2;
    }
    return failures != 0;
}
