/*
 * Claims in a small world by seed: takeover times, partitions, kills, stalls, loss, drains,
 * balance.
 *
 * A failing seed is printed; RIG_SEED=n runs that one alone, RIG_VERBOSE=1 tells what happened.
 */
#include "node/vip/claims/claim_int.h"
#include "tests/support/unit.h"
#include "tests/unit/node/vip/rig.h"

enum { SEEDS = 12 };

static uint64_t first_seed(void)
{
    const char *text = getenv("RIG_SEED");
    return text != NULL ? strtoull(text, NULL, 10) : 1;
}

static size_t seed_count(void)
{
    return getenv("RIG_SEED") != NULL ? 1 : SEEDS;
}

#define CHECK(rig_, seed_, cond)                                                                   \
    do {                                                                                           \
        if (!(cond)) {                                                                             \
            print_message("seed %llu, at %llu ms: %s\n", (unsigned long long)(seed_),              \
                          (unsigned long long)(rig_)->now, #cond);                                 \
            fail();                                                                                \
        }                                                                                          \
    } while (0)

static struct rig rig;

/* Nodes that have agreed on who holds what. */
static void settle(uint64_t seed, size_t nodes, size_t vips)
{
    rig_init(&rig, seed, nodes, vips);
    rig_run(&rig, 6000);
    for (size_t vip = 0; vip < vips; vip++) {
        CHECK(&rig, seed, rig_owner(&rig, vip, 0) != SIZE_MAX);
    }
    rig_reset_measures(&rig);
}

static void begin(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 12);
        rig_run(&rig, 5000);
        CHECK(&rig, seed, rig.moves == 0 && rig.double_max == 0 && rig.none_max == 0);
        for (size_t i = 0; i < 3; i++) {
            CHECK(&rig, seed, claim_held(rig.nodes[i].core) > 0);
        }
        rig_deinit(&rig);
    }
}

/* The standby learns from the former holder's fact alone that the address has moved. */
static void a_missed_handover_is_no_release(void **state)
{
    (void)state;
    settle(1, 2, 1);
    size_t owner = rig_owner(&rig, 0, 0);
    struct rig_node *former = &rig.nodes[owner];
    former->facts[0].holds = false;
    former->facts[0].term++;
    former->old_facts[0] = former->facts[0];
    rig_world(&rig, &rig.nodes[1 - owner]);
    assert_int_equal(claim_held(rig.nodes[1 - owner].core), 0);
    rig_deinit(&rig);
}

/* Median and worst gap over the seeds of what `strike` does to the owner. */
static void gaps(size_t nodes, double loss, void (*strike)(struct rig_node *owner),
                 uint64_t *ret_median, uint64_t *ret_worst)
{
    uint64_t all[2 * SEEDS];
    size_t count = 0;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, nodes, 1);
        rig.loss = loss;
        rig_run(&rig, rng_below(&rig.rng, 100));
        rig_reset_measures(&rig);
        size_t owner = rig_owner(&rig, 0, 0);
        strike(&rig.nodes[owner]);
        uint64_t from = rig.now;
        while (rig_owner(&rig, 0, 0) == SIZE_MAX || rig_owner(&rig, 0, 0) == owner) {
            rig_run(&rig, 1);
            CHECK(&rig, seed, rig.now - from < 20000);
        }
        uint64_t gap = rig.now - from;
        size_t at = count++;
        for (; at > 0 && all[at - 1] > gap; at--) {
            all[at] = all[at - 1];
        }
        all[at] = gap;
        rig_run(&rig, 3000);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) != SIZE_MAX);
        rig_deinit(&rig);
    }
    *ret_median = all[count / 2];
    *ret_worst = all[count - 1];
    print_message("median %llu ms, worst %llu ms\n", (unsigned long long)*ret_median,
                  (unsigned long long)*ret_worst);
}

static void cut_power(struct rig_node *owner)
{
    owner->rig->segment[rig_index(owner)] = 9;
}

static void kill_guarded(struct rig_node *owner)
{
    rig_kill(owner);
}

static void kill_bare(struct rig_node *owner)
{
    owner->has_guard = false;
    rig_kill(owner);
}

static void power_cut(void **state)
{
    (void)state;
    uint64_t median;
    uint64_t worst;
    gaps(3, 0, cut_power, &median, &worst);
    assert_in_range(median, 250, 450);
    assert_in_range(worst, 250, 500);
    gaps(2, 0, cut_power, &median, &worst);
    assert_in_range(worst, 250, 500);
    gaps(5, 0.05, cut_power, &median, &worst);
    assert_in_range(median, 250, 500);
    assert_in_range(worst, 250, 1000);
}

static void killed(void **state)
{
    (void)state;
    uint64_t median;
    uint64_t worst;
    gaps(3, 0, kill_guarded, &median, &worst);
    assert_in_range(worst, 0, 20);
    gaps(2, 0, kill_guarded, &median, &worst);
    assert_in_range(worst, 0, 20);
}

/* Nobody takes the address off the dead node's link: it answers, but does not serve. */
static void killed_without_guard(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 1);
        size_t owner = rig_owner(&rig, 0, 0);
        kill_bare(&rig.nodes[owner]);
        rig_run(&rig, 600);
        CHECK(&rig, seed, rig_owners(&rig, 0, 0) == 2); /* the other one announced last */
        rig_deinit(&rig);
    }
}

/* The link works, but nodes do not hear each other: the address serves, nothing moves. */
static void talk_cut(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 3);
        rig.talk_cut = true;
        rig_run(&rig, 30000);
        CHECK(&rig, seed, rig.moves == 0 && rig.none_max == 0 && rig.double_max == 0);
        rig.talk_cut = false;
        rig_run(&rig, 10000);
        CHECK(&rig, seed, rig.moves == 0 && rig.double_max == 0);
        rig_deinit(&rig);
    }
}

/* One standby hears nothing from the holder, and its probes get no answer. */
static void a_member_that_confirms_the_holder_keeps_the_address_there(void **state UNUSED)
{
    for (size_t hub = 1; hub <= 2; hub++) {
        settle(hub, 3, 1);
        size_t owner = rig_owner(&rig, 0, 0);
        rig.hub = rig.nodes[(owner + hub) % 3].id;
        rig.nodes[owner].kernel[0] = false;
        rig_run(&rig, 20000);
        assert_true(rig.events[CLAIM_EVENT_MISSED] > 0);
        assert_int_equal(rig.moves, 0);
        rig_deinit(&rig);
    }
}

static void the_holder_of_a_routed_address_yields_to_no_announcement(void **state UNUSED)
{
    for (int is_routed = 0; is_routed <= 1; is_routed++) {
        settle(1, 3, 1);
        struct claim_core *holder = rig.nodes[rig_owner(&rig, 0, 0)].core;
        rig.is_routed = is_routed;
        rig.talk_cut = true;
        rig_run(&rig, 10000);
        claim_foreign(holder, rig_key(0), rig.now);
        assert_int_equal(claim_held(holder), is_routed);
        rig_deinit(&rig);
    }
}

static void partition_round(uint64_t seed, bool gateway)
{
    settle(seed, 3, 1);
    rig.gateway_segment = gateway ? 0 : -1;
    for (int round = 0; round < 5; round++) {
        size_t owner = rig_owner(&rig, 0, 0);
        CHECK(&rig, seed, owner != SIZE_MAX);
        rig.segment[owner] = 9;
        rig_run(&rig, 3000);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) != SIZE_MAX);
        CHECK(&rig, seed, !gateway || !rig.nodes[owner].kernel[0]); /* it let go by itself */
        rig.segment[owner] = 0;
        uint64_t healed = rig.now;
        rig_run(&rig, 500);
        size_t now = rig_owner(&rig, 0, 0);
        CHECK(&rig, seed, now != SIZE_MAX && now != owner);
        CHECK(&rig, seed, rig.nodes[now].announced[0] >= healed);
        rig_run(&rig, 3000);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) == now);
    }
    rig_deinit(&rig);
}

/* The holder learns of the new process together with its return, or before it. */
static void a_member_that_restarted_in_a_partition_causes_an_announcement(void **state UNUSED)
{
    for (int by_gossip = 0; by_gossip < 2; by_gossip++) {
        settle(1, 3, 1);
        struct rig_node *former = &rig.nodes[rig_owner(&rig, 0, 0)];
        rig.segment[rig_index(former)] = 9;
        rig_run(&rig, 20000);
        struct rig_node *holder = &rig.nodes[rig_owner(&rig, 0, 0)];
        rig_kill(former);
        rig_boot(former);
        rig.segment[rig_index(former)] = 0;
        former->believed_up[rig_index(holder)] = by_gossip;
        rig_world(&rig, holder);
        if (!by_gossip) {
            claim_message(holder->core, former->id, &(struct claim_msg){.type = CLAIM_ECHO},
                          rig.now);
        }
        assert_int_equal(holder->announced[0], rig.now);
        rig_deinit(&rig);
    }
}

static void partition_heals(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        partition_round(seed, true);
        partition_round(seed, false);
    }
}

/* A standby that is cut off alone takes nothing: not by majority, not without it by its gateway. */
static void lone_standby(void **state)
{
    (void)state;
    static const enum claim_quorum quorums[] = {CLAIM_QUORUM_DEFAULT, CLAIM_QUORUM_NONE};
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        for (size_t i = 0; i < ARRAY_LEN(quorums); i++) {
            settle(seed, 3, 1);
            rig.quorum = quorums[i];
            rig_run(&rig, 500);
            size_t owner = rig_owner(&rig, 0, 0);
            size_t other = (owner + 1 + seed % 2) % 3;
            rig.segment[other] = 9;
            rig_run(&rig, 20000);
            CHECK(&rig, seed, !rig.nodes[other].kernel[0]);
            rig.segment[other] = 0;
            rig_run(&rig, 5000);
            CHECK(&rig, seed, rig_owner(&rig, 0, 0) == owner && rig.moves == 0);
            rig_deinit(&rig);
        }
    }
}

/* Two of four members reach each other, so only the count of votes stops their claim. */
static void half_is_no_majority(void **state UNUSED)
{
    settle(1, 4, 1);
    size_t owner = rig_owner(&rig, 0, 0);
    rig.segment[(owner + 1) % 4] = rig.segment[(owner + 2) % 4] = 9;
    rig_run(&rig, 20000);
    assert_int_equal(rig_owners(&rig, 0, 9), 0);
    assert_int_equal(rig_owner(&rig, 0, 0), owner);
    rig.segment[(owner + 3) % 4] = 9;
    rig_run(&rig, 20000);
    assert_int_equal(rig_owners(&rig, 0, 9), 1);
    rig_deinit(&rig);
}

/* A request is repeated before its reply arrives, so the only reachable peer replies twice. */
static void repeated_replies_are_one_vote(void **state UNUSED)
{
    settle(1, 4, 1);
    size_t owner = rig_owner(&rig, 0, 0);
    rig.delay_ms = claim_timing_of(0).ask_ms / 2 + 2;
    rig.segment[(owner + 1) % 4] = rig.segment[(owner + 2) % 4] = 9;
    rig_run(&rig, 20000);
    assert_int_equal(rig.moves, 0);
    rig_deinit(&rig);
}

/* Whoever is alone against a majority that is gone for good keeps what it has. */
static void last_one_keeps(void **state)
{
    (void)state;
    settle(3, 3, 2);
    size_t owner = rig_owner(&rig, 0, 0);
    for (size_t i = 0; i < 3; i++) {
        if (i != owner) {
            rig.nodes[i].has_guard = true;
            rig_kill(&rig.nodes[i]);
        }
    }
    rig_run(&rig, 30000);
    assert_int_equal(rig_owner(&rig, 0, 0), owner);
    rig_deinit(&rig);
}

static void stand_still(struct rig_node *node)
{
    rig_stall(node, 2000);
}

/* SIGSTOP for two seconds: the guard's fence, one takeover, no fight at the end. */
static void stopped_process(void **state)
{
    (void)state;
    uint64_t median;
    uint64_t worst;
    gaps(3, 0, stand_still, &median, &worst);
    assert_in_range(worst, 200, 600);
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 1);
        size_t owner = rig_owner(&rig, 0, 0);
        rig.nodes[owner].has_guard = seed % 2 == 0;
        rig_stall(&rig.nodes[owner], 2000);
        rig_run(&rig, 2050);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) != SIZE_MAX && rig_owner(&rig, 0, 0) != owner);
        rig_run(&rig, 20000);
        CHECK(&rig, seed, rig.moves <= 1);
        rig_deinit(&rig);
    }
}

/* An hour of 5 % loss in which every process stands still for 200 ms every 10 s. */
static void quiet_hour(size_t nodes, uint64_t seed, uint64_t minutes)
{
    settle(seed, nodes, 1);
    rig.loss = 0.05;
    rig.jitter_ms = 5;
    for (uint64_t i = 0; i < minutes * 6; i++) {
        for (size_t node = 0; node < nodes; node++) {
            rig_run(&rig, rng_below(&rig.rng, 10000 / nodes));
            rig_stall(&rig.nodes[node], 200);
        }
        rig_run(&rig, 10000 / (nodes + 1));
    }
    print_message("missed: %llu checks, %llu lateness\n",
                  (unsigned long long)rig.events[CLAIM_EVENT_MISSED],
                  (unsigned long long)rig.events[CLAIM_EVENT_STALLED]);
    CHECK(&rig, seed, rig.moves == 0 && rig.none_max == 0 && rig.double_max == 0);
    rig_deinit(&rig);
}

static void lossy_hour(void **state)
{
    (void)state;
    quiet_hour(3, 1, 60);
    quiet_hour(2, 2, 20);
}

static void drained(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 6);
        rig.loss = seed % 2 == 0 ? 0.1 : 0;
        rig_reset_measures(&rig);
        claim_drain(rig.nodes[1].core, true, rig.now);
        rig.nodes[1].draining = true;
        rig_run(&rig, 1000);
        CHECK(&rig, seed, claim_held(rig.nodes[1].core) == 0);
        CHECK(&rig, seed, rig.none_max == 0);
        CHECK(&rig, seed, rig.double_max <= (rig.loss > 0 ? 400 : 20));
        claim_drain(rig.nodes[1].core, false, rig.now);
        rig.nodes[1].draining = false;
        rig_run(&rig, 60000);
        CHECK(&rig, seed, claim_held(rig.nodes[1].core) == 0); /* no preemption */
        rig_deinit(&rig);
    }
}

/* Nobody can take it: it stays, and the drain knows. */
static void drained_alone(void **state)
{
    (void)state;
    settle(1, 2, 1);
    size_t owner = rig_owner(&rig, 0, 0);
    rig.nodes[1 - owner].unable = true;
    rig_run(&rig, 500);
    claim_drain(rig.nodes[owner].core, true, rig.now);
    rig_run(&rig, 1000);
    assert_true(claim_is_stuck(rig.nodes[owner].core));
    assert_int_equal(claim_held(rig.nodes[owner].core), 1);
    claim_stop(rig.nodes[owner].core, rig.now);
    assert_int_equal(claim_held(rig.nodes[owner].core), 0);
    assert_false(rig.nodes[owner].kernel[0]);
    rig_deinit(&rig);
}

static void ordered(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 1);
        size_t owner = rig_owner(&rig, 0, 0);
        for (size_t i = 1; i <= 6; i++) {
            /* Asked of each node in turn; damping does not keep a person from it. */
            size_t to = (owner + i) % 3;
            assert_int_equal(claim_move(rig.nodes[i % 3].core, rig_key(0), to + 1, rig.now), RC_OK);
            rig_run(&rig, 300);
            CHECK(&rig, seed, rig_owner(&rig, 0, 0) == to);
        }
        CHECK(&rig, seed, rig.none_max == 0 && rig.double_max <= 20);
        assert_int_equal(claim_move(rig.nodes[0].core, 77, 1, rig.now), RC_NOT_FOUND);
        assert_int_equal(claim_move(rig.nodes[0].core, rig_key(0), 77, rig.now), RC_NOT_FOUND);
        rig_deinit(&rig);
    }
}

/* A node that returns gets nothing for five minutes, then its share, one at a time. */
static void balanced(void **state)
{
    (void)state;
    settle(5, 3, 12);
    rig_kill(&rig.nodes[2]);
    rig_run(&rig, 10000);
    rig_boot(&rig.nodes[2]);
    rig_run(&rig, 200000);
    assert_int_equal(claim_held(rig.nodes[2].core), 0);
    rig_run(&rig, 300000);
    size_t held = claim_held(rig.nodes[2].core);
    assert_in_range(held, 3, 4);
    rig_run(&rig, 300000);
    assert_int_equal(claim_held(rig.nodes[2].core), held);
    assert_int_equal(rig.double_max <= 20, 1);
    rig_deinit(&rig);
}

static void a_holder_gives_up_one_address_in_ten_seconds(void **state UNUSED)
{
    settle(1, 2, 12);
    rig_kill(&rig.nodes[1]);
    rig_run(&rig, 10000);
    rig_boot(&rig.nodes[1]);
    rig_run(&rig, 5 * 60000);
    assert_int_equal(claim_held(rig.nodes[1].core), 0);
    rig_run(&rig, 35000);
    assert_in_range(claim_held(rig.nodes[1].core), 2, 4);
    rig_deinit(&rig);
}

enum { REBALANCED_MS = CLAIM_STABLE_MS + 60000 };

static void reboot(size_t node)
{
    rig_kill(&rig.nodes[node]);
    rig_run(&rig, 10000);
    rig_boot(&rig.nodes[node]);
    rig_reset_measures(&rig);
    rig_run(&rig, REBALANCED_MS);
    assert_int_equal(rig.none_max, 0);
}

static void assert_at_rest(void)
{
    rig_reset_measures(&rig);
    rig_run(&rig, REBALANCED_MS);
    assert_int_equal(rig.moves, 0);
}

static void a_rebooted_node_gets_its_share(void **state UNUSED)
{
    static const size_t sizes[][2] = {{2, 2}, {2, 3}, {3, 3}, {3, 4}};
    for (size_t i = 0; i < 2 * ARRAY_LEN(sizes); i++) {
        size_t nodes = sizes[i / 2][0], vips = sizes[i / 2][1];
        bool prefers = i % 2 != 0;
        settle(i, nodes, vips);
        for (size_t vip = 0; prefers && vip < vips; vip++) {
            rig.preferred[vip] = 1 + vip % nodes;
        }
        reboot(0);
        for (size_t node = 0; node < nodes; node++) {
            assert_in_range(claim_held(rig.nodes[node].core), vips / nodes,
                            (vips + nodes - 1) / nodes);
        }
        for (size_t vip = 0; prefers && vip < vips; vip++) {
            CHECK(&rig, i, rig_owner(&rig, vip, 0) == vip % nodes);
        }
        assert_at_rest();
        rig_deinit(&rig);
    }
}

static void a_single_address_does_not_move_back(void **state UNUSED)
{
    settle(1, 2, 1);
    rig.preferred[0] = 1;
    reboot(0);
    assert_int_equal(rig_owner(&rig, 0, 0), 1);
    rig_deinit(&rig);
}

static void two_nodes_exchange_their_only_addresses(void **state UNUSED)
{
    settle(1, 2, 2);
    reboot(0);
    size_t first = rig_owner(&rig, 0, 0);
    assert_int_equal(rig_owner(&rig, 1, 0), 1 - first);
    rig.preferred[0] = rig.nodes[1 - first].id;
    rig.preferred[1] = rig.nodes[first].id;
    rig_run(&rig, REBALANCED_MS);
    assert_int_equal(rig_owner(&rig, 0, 0), 1 - first);
    assert_int_equal(rig_owner(&rig, 1, 0), first);
    rig_deinit(&rig);
}

static void addresses_stay_on_their_preferred_node(void **state UNUSED)
{
    settle(1, 2, 2);
    rig.preferred[0] = rig.preferred[1] = 1;
    reboot(1);
    assert_int_equal(claim_held(rig.nodes[0].core), 2);
    rig_deinit(&rig);
}

static void rebalancing_respects_an_operator(void **state UNUSED)
{
    settle(1, 2, 2);
    reboot(0);
    size_t from = rig_owner(&rig, 0, 0);
    rig.preferred[0] = from + 1;
    assert_int_equal(claim_move(rig.nodes[0].core, rig_key(0), 2 - from, rig.now), RC_OK);
    rig_run(&rig, 1000);
    assert_at_rest();
    reboot(from);
    assert_int_equal(rig_owner(&rig, 0, 0), 1 - from);
    assert_int_equal(rig_owner(&rig, 1, 0), from);
    rig_deinit(&rig);
}

static void rebalancing_resets_no_connections(void **state UNUSED)
{
    settle(1, 2, 2);
    rig.cost = CLAIM_COST_RESETS;
    reboot(0);
    assert_int_equal(rig.moves, 0);
    rig.cost = CLAIM_COST_FORWARDING;
    rig.nodes[0].cannot_forward = true;
    assert_at_rest();
    rig.nodes[0].cannot_forward = false;
    rig_run(&rig, REBALANCED_MS);
    assert_int_equal(rig.moves, 1);
    rig_deinit(&rig);
}

static void an_address_returns_after_all_were_isolated(void **state UNUSED)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        settle(seed, 2 + seed % 3, 1);
        size_t holder = seed % 2;
        assert_int_equal(claim_move(rig.nodes[0].core, rig_key(0), holder + 1, rig.now), RC_OK);
        rig_run(&rig, 1000);
        for (size_t i = 0; i < rig.nodes_count; i++) {
            rig.segment[i] = (int)i + 1;
        }
        rig_run(&rig, 2000 + 273 * seed);
        memset(rig.segment, 0, sizeof(rig.segment));
        rig_run(&rig, 2000);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) == holder);
        rig_deinit(&rig);
    }
}

/* Its process stands still again and again: after some moves the address stays where it answers. */
static void damped(void **state)
{
    (void)state;
    settle(4, 3, 1);
    for (int i = 0; i < 12; i++) {
        size_t owner = rig_owner(&rig, 0, 0);
        assert_int_not_equal(owner, SIZE_MAX);
        rig.nodes[owner].has_guard = false;
        rig_stall(&rig.nodes[owner], 900);
        rig_run(&rig, 5000);
    }
    assert_in_range(rig.moves, 3, 5);
    rig_deinit(&rig);
}

/* A machine that is no member has the address: nobody takes it, and all say so. */
static void in_use(void **state)
{
    (void)state;
    struct claim_view view;
    rig_init(&rig, 1, 3, 1);
    rig.host_answers = true;
    rig_run(&rig, 10000);
    assert_int_equal(rig_owners(&rig, 0, 0), 0);
    bool told = false;
    for (size_t i = 0; i < 3; i++) {
        assert_true(claim_find(rig.nodes[i].core, rig_key(0), &view));
        told = told || view.problem == CLAIM_IN_USE;
    }
    assert_true(told);
    rig.host_answers = false;
    rig_run(&rig, 7000);
    assert_int_equal(rig_owners(&rig, 0, 0), 1);
    rig_deinit(&rig);
}

static void set_switch(bool works)
{
    for (int i = 0; i < 3; i++) {
        rig.segment[i] = works ? 0 : 5 + i;
    }
}

/* The other host may be the holder of a cluster that has forgotten these nodes. */
static void an_old_release_does_not_replace_the_probe(void **state UNUSED)
{
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 3, 1);
        set_switch(false);
        rig_run(&rig, 20000);
        rig.host_answers = true;
        set_switch(true);
        rig_run(&rig, 20000);
        CHECK(&rig, seed, rig.moves == 0 && rig_owners(&rig, 0, 0) == 0);
        rig_deinit(&rig);
    }
}

static void another_host_gets_time_to_return_after_a_switch_reboot(void **state UNUSED)
{
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        rig_init(&rig, seed, 3, 1);
        rig.host_answers = true;
        rig_run(&rig, 10000);
        rig.host_answers = false;
        set_switch(false);
        rig_run(&rig, 20000);
        set_switch(true);
        rig_run(&rig, 4000);
        CHECK(&rig, seed, rig_owners(&rig, 0, 0) == 0);
        rig_run(&rig, 8000);
        CHECK(&rig, seed, rig_owners(&rig, 0, 0) == 1);
        rig_deinit(&rig);
    }
}

static void a_refused_check_does_not_delay_the_next_takeover(void **state UNUSED)
{
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        rig_init(&rig, seed, 2, 1);
        rig.host_answers = true;
        rig_run(&rig, 6000);
        size_t first =
            claim_score(rig_key(0), rig.nodes[1].id) > claim_score(rig_key(0), rig.nodes[0].id);
        const struct claim_counters *counters = claim_counters(rig.nodes[first].core);
        for (uint64_t refused = counters->refused; counters->refused == refused;) {
            rig_run(&rig, 1);
        }
        rig.host_answers = false;
        rig_run(&rig, 1000);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) == 1 - first);
        cut_power(&rig.nodes[1 - first]);
        rig_run(&rig, 450);
        CHECK(&rig, seed, rig_owner(&rig, 0, 0) == first);
        rig_deinit(&rig);
    }
}

static void the_holder_notices_standbys_that_do_not_reach_each_other(void **state UNUSED)
{
    for (size_t nodes = 3; nodes <= 5; nodes++) {
        struct claim_view view;
        settle(nodes, nodes, 1);
        const struct rig_node *holder = &rig.nodes[rig_owner(&rig, 0, 0)];
        rig.hub = holder->id;
        rig_run(&rig, 6000);
        assert_true(claim_find(holder->core, rig_key(0), &view));
        assert_int_equal(view.deaf.count, nodes - 1);
        rig.hub = 0;
        rig_run(&rig, 600);
        assert_true(claim_find(holder->core, rig_key(0), &view));
        assert_int_equal(view.deaf.count, 0);
        assert_int_equal(rig.moves, 0);
        rig_deinit(&rig);
    }
}

/* Foreign frames for what is held are answered at once, and told when they go on. */
static void foreign(void **state)
{
    (void)state;
    struct claim_view view;
    settle(2, 2, 1);
    size_t owner = rig_owner(&rig, 0, 0);
    for (int i = 0; i < 10; i++) {
        rig_run(&rig, 1000);
        claim_foreign(rig.nodes[owner].core, rig_key(0), rig.now);
        assert_int_equal(rig.nodes[owner].announced[0], rig.now);
    }
    assert_true(claim_find(rig.nodes[owner].core, rig_key(0), &view));
    assert_int_equal(view.problem, CLAIM_IN_USE);
    rig_run(&rig, 4000);
    assert_true(claim_find(rig.nodes[owner].core, rig_key(0), &view));
    assert_int_equal(view.problem, CLAIM_FINE);
    rig_deinit(&rig);
}

/* The holder is cut off before any peer has acknowledged its claim. */
static void a_new_holder_that_is_cut_off_yields_to_a_second_one(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        rig_init(&rig, seed, 2, 1);
        for (int ms = 0; ms < 6000 && rig_owners(&rig, 0, 0) == 0; ms++) {
            rig_run(&rig, 1);
        }
        size_t owner = rig_owner(&rig, 0, 0);
        CHECK(&rig, seed, owner != SIZE_MAX);
        rig.talk_cut = true;
        rig_run(&rig, 5000);
        claim_foreign(rig.nodes[owner].core, rig_key(0), rig.now);
        struct claim_view view;
        CHECK(&rig, seed, claim_find(rig.nodes[owner].core, rig_key(0), &view) && !view.holds);
        rig_deinit(&rig);
    }
}

/* ---- anything, by seed ---- */

static void strike(uint64_t seed)
{
    struct rig_node *node = &rig.nodes[rng_below(&rig.rng, rig.nodes_count)];
    size_t at = rig_index(node);
    switch (rng_below(&rig.rng, 8)) {
    case 0:
        if (node->core != NULL) {
            node->has_guard = rng_chance(&rig.rng, 0.7);
            rig_kill(node);
        }
        break;
    case 1:
    case 2:
        if (node->core == NULL) {
            memset(node->kernel, 0, sizeof(node->kernel)); /* what was left is cleaned at start */
            rig_boot(node);
        }
        break;
    case 3:
        rig.segment[at] = (int)rng_below(&rig.rng, 3);
        break;
    case 4:
        rig_stall(node, rng_below(&rig.rng, 2500));
        break;
    case 5:
        rig.talk_cut = !rig.talk_cut;
        break;
    case 6:
        rig.loss = (double)rng_below(&rig.rng, 30) / 100;
        rig.jitter_ms = rng_below(&rig.rng, 60);
        break;
    default:
        if (node->core != NULL &&
            claim_move(node->core, rig_key(0), rng_below(&rig.rng, rig.nodes_count) + 1, rig.now) !=
                RC_OK) {
            CHECK(&rig, seed, false);
        }
    }
}

/* With `timed`, detection times from the field's whole range change between the faults. */
static uint64_t chaos(uint64_t seed, size_t nodes, bool timed)
{
    static const uint64_t times_ms[] = {0, 100, 150, 400, 1000, 5000, 30000};
    rig_init(&rig, seed, nodes, 3);
    rig.nodes[0].ignores_detection = seed % 5 == 0;
    rig.gateway_segment = seed % 3 == 0 ? -1 : 0;
    for (int i = 0; i < 40; i++) {
        rig_run(&rig, rng_below(&rig.rng, 3000));
        strike(seed);
        if (timed) {
            rig.detection_ms[i % 3] = times_ms[rng_below(&rig.rng, ARRAY_LEN(times_ms))];
        }
    }
    rig.loss = 0;
    rig.jitter_ms = 0;
    rig.talk_cut = false;
    for (size_t i = 0; i < nodes; i++) {
        rig.segment[i] = 0;
        if (rig.nodes[i].core == NULL) {
            memset(rig.nodes[i].kernel, 0, sizeof(rig.nodes[i].kernel));
            rig_boot(&rig.nodes[i]);
        }
    }
    rig_run(&rig, 3000); /* stalls end */
    for (size_t i = 0; i < 500 && rig_owners(&rig, 0, 0) + rig_owners(&rig, 1, 0) > 2; i++) {
        rig_run(&rig, 1);
    }
    rig_run(&rig, 17000 + (timed ? CLAIM_DETECTION_MAX_MS : 0));
    rig_reset_measures(&rig);
    rig_run(&rig, 10000);
    for (size_t vip = 0; vip < rig.vips; vip++) {
        CHECK(&rig, seed, rig_owner(&rig, vip, 0) != SIZE_MAX);
        CHECK(&rig, seed, claim_held(rig.nodes[rig_owner(&rig, vip, 0)].core) > 0);
    }
    CHECK(&rig, seed, rig.moves == 0 && rig.double_max == 0 && rig.none_max == 0);
    uint64_t trace = rig.trace;
    rig_deinit(&rig);
    return trace;
}

static void any_faults(void **state)
{
    (void)state;
    const size_t runs = small_or_full(2, 5) * seed_count();
    for (uint64_t seed = first_seed(); seed < first_seed() + runs; seed++) {
        uint64_t trace = chaos(seed, 2 + seed % 4, false);
        if (seed % 10 == 0) {
            CHECK(&rig, seed, chaos(seed, 2 + seed % 4, false) == trace); /* replayable */
        }
        if (seed < first_seed() + small_or_full(1, 2) * seed_count()) {
            (void)chaos(seed, 2 + seed % 4, true);
        }
    }
}

/* Two owners in one segment, as after a partition: over within half a second, whoever wins. */
static void two_owners(void **state)
{
    (void)state;
    for (uint64_t seed = first_seed(); seed < first_seed() + seed_count(); seed++) {
        settle(seed, 4, 2);
        rig.quorum = CLAIM_QUORUM_NONE;
        rig.gateway_segment = -1;
        rig_run(&rig, 1000);
        rig.segment[0] = rig.segment[1] = 9;
        rig_run(&rig, seed % 2 == 0 ? 3000 : 20000);
        for (size_t vip = 0; vip < 2; vip++) {
            CHECK(&rig, seed, rig_owner(&rig, vip, 0) != SIZE_MAX);
            CHECK(&rig, seed, rig_owner(&rig, vip, 9) != SIZE_MAX);
        }
        rig_reset_measures(&rig);
        rig.segment[0] = rig.segment[1] = 0;
        rig_run(&rig, 3000);
        for (size_t vip = 0; vip < 2; vip++) {
            CHECK(&rig, seed, rig_owner(&rig, vip, 0) != SIZE_MAX);
        }
        CHECK(&rig, seed, rig.double_max <= 500 && rig.none_max == 0);
        rig_deinit(&rig);
    }
}

static void scores(void **state)
{
    (void)state;
    size_t first[4] = {0};
    for (uint64_t key = 1; key <= 4000; key++) {
        size_t best = 0;
        for (size_t node = 1; node < 4; node++) {
            best = claim_score(key, node + 1) > claim_score(key, best + 1) ? node : best;
        }
        first[best]++;
    }
    for (size_t node = 0; node < 4; node++) {
        assert_in_range(first[node], 900, 1100);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(begin),
        cmocka_unit_test(a_missed_handover_is_no_release),
        cmocka_unit_test(power_cut),
        cmocka_unit_test(killed),
        cmocka_unit_test(killed_without_guard),
        cmocka_unit_test(talk_cut),
        cmocka_unit_test(a_member_that_confirms_the_holder_keeps_the_address_there),
        cmocka_unit_test(the_holder_of_a_routed_address_yields_to_no_announcement),
        cmocka_unit_test(a_member_that_restarted_in_a_partition_causes_an_announcement),
        cmocka_unit_test(partition_heals),
        cmocka_unit_test(lone_standby),
        cmocka_unit_test(half_is_no_majority),
        cmocka_unit_test(repeated_replies_are_one_vote),
        cmocka_unit_test(last_one_keeps),
        cmocka_unit_test(stopped_process),
        cmocka_unit_test(lossy_hour),
        cmocka_unit_test(drained),
        cmocka_unit_test(drained_alone),
        cmocka_unit_test(ordered),
        cmocka_unit_test(balanced),
        cmocka_unit_test(a_holder_gives_up_one_address_in_ten_seconds),
        cmocka_unit_test(a_rebooted_node_gets_its_share),
        cmocka_unit_test(a_single_address_does_not_move_back),
        cmocka_unit_test(two_nodes_exchange_their_only_addresses),
        cmocka_unit_test(addresses_stay_on_their_preferred_node),
        cmocka_unit_test(rebalancing_respects_an_operator),
        cmocka_unit_test(rebalancing_resets_no_connections),
        cmocka_unit_test(an_address_returns_after_all_were_isolated),
        cmocka_unit_test(damped),
        cmocka_unit_test(in_use),
        cmocka_unit_test(an_old_release_does_not_replace_the_probe),
        cmocka_unit_test(another_host_gets_time_to_return_after_a_switch_reboot),
        cmocka_unit_test(a_refused_check_does_not_delay_the_next_takeover),
        cmocka_unit_test(the_holder_notices_standbys_that_do_not_reach_each_other),
        cmocka_unit_test(foreign),
        cmocka_unit_test(a_new_holder_that_is_cut_off_yields_to_a_second_one),
        cmocka_unit_test(any_faults),
        cmocka_unit_test(two_owners),
        cmocka_unit_test(scores),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
