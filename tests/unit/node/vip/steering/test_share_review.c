/*
 * The holder's reviews against fixed shares, in generated tiers whose nodes have finite capacity.
 *
 * Clients are sampled into the real tallies, and each node reports once a second at its own time.
 * An overloaded node serves less than its capacity. Half of the tiers have a limit that their loads
 * do not show.
 */
#include "node/base/rng.h"
#include "node/vip/steering/share.h"
#include "tests/support/unit.h"

#include <math.h>
#include <string.h>

enum { NODES = 12, TICK_MS = 500, BEGIN_MS = 20000, SAMPLES_MAX = 100 };

enum fault {
    FAULT_NONE,
    FAULT_COMMON,   /* all nodes lose clients and echoes */
    FAULT_OVERLOAD, /* of all nodes */
    FAULT_FLOOD,
    FAULT_NETWORK,    /* a part of the clients is lossy */
    FAULT_ONE_CLIENT, /* one bucket has a flood */
    FAULT_FIREWALL,   /* from here on, some nodes differ from the others */
    FAULT_CABLE,
    FAULT_PHANTOM, /* a wrong diagnosis: clients are served although handshakes seem to fail */
    FAULT_COUNT,
};

struct scenario {
    uint64_t seed;
    size_t size;
    uint32_t weights[NODES];
    uint32_t faulty; /* nodes */
    enum fault fault;
    double severity;
    double load; /* of the tier */
    double rate; /* of new connections per second */
    double noise;
    bool hides_limit;
    uint64_t fault_ms;
};

struct outcome {
    double failed;       /* of the requests during the fault and the next 30 s */
    uint64_t avoided_ms; /* until the faulty nodes had no buckets; 0: never */
    bool has_moved;
};

static struct {
    struct rng rng;
    struct sharing share;
    struct node {
        struct symptom_tally tally;
        struct symptom_sample pending; /* a failure shows only after a second */
        struct symptom_history small, large;
    } nodes[NODES];
} sim;

static double draw(double low, double high)
{
    return low + (high - low) * (double)rng_below(&sim.rng, 1 << 20) / (1 << 20);
}

static struct scenario generate(uint64_t seed, enum fault fault)
{
    rng_init(&sim.rng, seed);
    struct scenario made = {.seed = seed, .fault = fault, .size = (size_t)draw(2, NODES + 1)};
    for (size_t i = 0; i < made.size; i++) {
        made.weights[i] = seed % 3 == 0 ? (uint32_t)draw(1, 4) : 1;
    }
    do {
        made.faulty |= 1U << rng_below(&sim.rng, made.size);
    } while (draw(0, 1) < 0.3);
    made.severity = draw(0.1, 1);
    made.load = draw(0.1, 0.98);
    made.rate = exp(draw(log(5), log(3000)));
    made.noise = draw(0, 0.04);
    made.hides_limit = draw(0, 1) < 0.5;
    made.fault_ms = draw(0, 1) < 0.25 ? (uint64_t)draw(1000, 10000) : 150000;
    return made;
}

/* What happens to one node in one second. */
struct effects {
    double load;
    double failing;  /* clients */
    double apparent; /* handshakes */
    double loss;     /* echoes */
};

static double either(double one, double other)
{
    return 1 - (1 - one) * (1 - other);
}

static struct effects find_effects(const struct scenario *scenario, enum fault fault, double load)
{
    struct effects effects = {.load = fault == FAULT_OVERLOAD ? load * 2 : load};
    effects.failing = effects.load > 1 ? 1 - 1 / (effects.load * effects.load) : 0;
    if (fault == FAULT_COMMON || fault == FAULT_CABLE) {
        effects.loss = 1 - pow(1 - scenario->severity / 3, 4);
        effects.failing = either(effects.failing, scenario->severity / 2);
    } else if (fault == FAULT_FIREWALL || fault == FAULT_NETWORK) {
        effects.failing = either(effects.failing, scenario->severity);
    }
    effects.apparent = either(effects.failing, scenario->noise);
    if (fault == FAULT_FLOOD || fault == FAULT_PHANTOM) {
        effects.apparent = either(effects.apparent, scenario->severity);
    }
    return effects;
}

static void report(const struct scenario *scenario, size_t at, enum fault fault,
                   struct effects effects, uint64_t now_ms)
{
    const struct share_row *row = &sim.share.table.rows[at];
    struct node *node = &sim.nodes[at];
    struct share_peer *peer = share_peer_of(&sim.share, row->id, now_ms);
    struct symptom_evidence *evidence =
        at == 0 ? &sim.share.local.health.evidence : &peer->report.health.evidence;
    bool owned[STEER_BUCKETS];
    size_t buckets[STEER_BUCKETS], count = 0;
    for (size_t i = 0; i < STEER_BUCKETS; i++) {
        owned[i] = bucket_set_has(&row->owns, i);
        buckets[count] = i;
        count += owned[i];
    }
    evidence->measures[SYMPTOM_HANDSHAKES] =
        symptom_tally_add(&node->tally, &node->pending, owned, now_ms);
    node->pending = (struct symptom_sample){0};
    double rate = scenario->rate / (fault == FAULT_FLOOD ? 1.001 - scenario->severity : 1);
    int samples = (int)(rate * (double)count / STEER_BUCKETS + draw(0, 1));
    for (int i = 0; i < samples && i < SAMPLES_MAX; i++) {
        size_t bucket = buckets[rng_below(&sim.rng, count)];
        node->pending.trials[bucket]++;
        node->pending.failures[bucket] += draw(0, 1) < effects.apparent;
    }
    if (fault == FAULT_ONE_CLIENT) {
        node->pending.trials[200] = node->pending.failures[200] = SAMPLES_MAX;
    }
    for (int i = 0; i < 5; i++) {
        symptom_history_add(&node->small, draw(0, 1) < effects.loss);
        symptom_history_add(&node->large, draw(0, 1) < effects.loss);
    }
    symptom_measure_echoes(&node->small, &node->large, evidence);
    evidence->measures[SYMPTOM_STARVED] = symptom_certain(0);
    evidence->load =
        (uint8_t)fmin(effects.load * draw(0.97, 1.03) * (scenario->hides_limit ? 20 : 100), 100);
    peer->heard_ms = now_ms;
}

static uint32_t begin(const struct scenario *scenario)
{
    uint32_t total = 0;
    memset(&sim, 0, sizeof(sim));
    rng_init(&sim.rng, ~scenario->seed);
    sim.share.self = sim.share.table.version.author = 1;
    sim.share.table.is_multipath = true;
    for (size_t i = 0; i < scenario->size; i++) {
        struct share_row *row = share_table_add(&sim.share.table, i + 1);
        row->state = SHARE_ACTIVE;
        row->weight = scenario->weights[i];
        total += row->weight;
    }
    share_table_assign_vacant(&sim.share.table);
    return total;
}

static struct outcome run(const struct scenario *scenario, bool reviews)
{
    struct share_table *table = &sim.share.table;
    struct outcome outcome = {0};
    uint32_t total = begin(scenario), removed = 0;
    uint64_t end_ms = BEGIN_MS + scenario->fault_ms;
    for (uint64_t now_ms = TICK_MS; now_ms < end_ms + 30000 || removed > 0; now_ms += TICK_MS) {
        size_t faulty_buckets = 0;
        removed = 0;
        for (size_t i = 0; i < scenario->size; i++) {
            const struct share_row *row = &table->rows[i];
            bool is_faulty = scenario->fault < FAULT_FIREWALL || (scenario->faulty >> i & 1) != 0;
            enum fault fault =
                is_faulty && now_ms >= BEGIN_MS && now_ms < end_ms ? scenario->fault : FAULT_NONE;
            double part = (double)share_row_buckets(row) / STEER_BUCKETS;
            struct effects effects =
                find_effects(scenario, fault, scenario->load * part * total / row->weight);
            if (now_ms >= BEGIN_MS && now_ms < end_ms + 30000) {
                outcome.failed +=
                    part * effects.failing * TICK_MS / (double)(scenario->fault_ms + 30000);
            }
            if (reviews && (now_ms / TICK_MS + i) % 2 == 0) {
                report(scenario, i, fault, effects, now_ms);
            }
            faulty_buckets += is_faulty ? share_row_buckets(row) : 0;
            removed += row->weight * row->diagnosis.reduction;
        }
        assert_true(2 * removed <= total * SHARE_STEPS);
        assert_true(now_ms < end_ms + 120000); /* all weight returns */
        outcome.has_moved |= removed > 0;
        if (faulty_buckets == 0 && outcome.avoided_ms == 0) {
            outcome.avoided_ms = now_ms - BEGIN_MS;
        }
        if (reviews) {
            share_review(&sim.share, table, now_ms);
            share_table_prepare_moves(table);
            share_table_commit_moves(table);
        }
    }
    return outcome;
}

static void what_all_nodes_share_moves_nothing(void **state UNUSED)
{
    size_t moved = 0, count = small_or_full(24, 3000);
    for (uint64_t seed = 1; seed <= count; seed++) {
        const struct scenario scenario = generate(seed, (enum fault)(seed / 3 % FAULT_FIREWALL));
        moved += run(&scenario, true).has_moved;
    }
    print_message("%zu of %zu moved\n", moved, count);
    assert_true(moved <= count / 1000);
}

static void reviews_are_never_much_worse_than_fixed_shares(void **state UNUSED)
{
    size_t count = small_or_full(15, 1000);
    for (enum fault fault = FAULT_FIREWALL; fault < FAULT_COUNT; fault++) {
        double fixed_sum = 0, sum = 0, worst[2] = {0};
        size_t worse = 0;
        for (uint64_t seed = 1; seed <= count; seed++) {
            const struct scenario scenario = generate(seed, fault);
            double fixed = run(&scenario, false).failed, failed = run(&scenario, true).failed;
            fixed_sum += fixed;
            sum += failed;
            worse += failed > fixed + 0.02;
            worst[scenario.hides_limit] = fmax(worst[scenario.hides_limit], failed - fixed);
        }
        print_message("fault %d: %.1f%% fail, against %.1f%%; %zu of %zu are 2 points worse; the "
                      "worst by %.1f, or %.1f with a hidden limit\n",
                      (int)fault, 100 * sum / (double)count, 100 * fixed_sum / (double)count, worse,
                      count, 100 * worst[0], 100 * worst[1]);
        assert_true(worst[false] < 0.005 && worst[true] < 0.1 && worse <= 1 + count / 25);
        assert_true(fault == FAULT_PHANTOM || sum < 0.8 * fixed_sum);
    }
}

static void clients_avoid_a_faulty_node_within_ten_seconds(void **state UNUSED)
{
    for (uint64_t seed = 1; seed <= small_or_full(10, 300); seed++) {
        struct scenario scenario = generate(3 * seed + 1, seed % 2 ? FAULT_FIREWALL : FAULT_CABLE);
        scenario.faulty = 1U << seed % scenario.size;
        scenario.severity = scenario.fault == FAULT_CABLE ? 0.6 : 1;
        scenario.load = 0.3;
        scenario.rate += 3 * (double)scenario.size;
        scenario.fault_ms = 15000;
        assert_in_range(run(&scenario, true).avoided_ms, 1, 10000);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_all_nodes_share_moves_nothing),
        cmocka_unit_test(reviews_are_never_much_worse_than_fixed_shares),
        cmocka_unit_test(clients_avoid_a_faulty_node_within_ten_seconds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
