/*
 * The bucket table, and its protocol on a simulated network that loses and reorders messages.
 * Packets follow the rules of steer.h, with the table that each node has at that moment.
 */
#include "node/base/rng.h"
#include "node/vip/beat_int.h"
#include "node/vip/steering/share.h"
#include "tests/support/unit.h"

#include <string.h>

enum { NODES = 12, FLOWS = 24, QUEUE = 2048, STEP_MS = 10, DETECTION_MS = 1000, EXTRA_PORT = 81 };

struct node {
    struct sharing share;
    bool is_up;
    uint64_t learns_ms; /* of the current holder */
    uint64_t died_ms;
    struct share_scan scan;
};

struct flow {
    uint64_t node; /* 0: closed */
    size_t hash;
    uint16_t port;
};

static struct {
    struct rng rng;
    uint64_t now_ms;
    uint64_t size;
    uint64_t holder;
    uint64_t term;
    uint64_t taken_ms;
    unsigned loss_percent;
    uint64_t blocks_extra_port; /* a node, or 0 */
    struct share_offer offer;
    struct node nodes[NODES + 1]; /* by ID */
    struct flow flows[FLOWS];
    struct message {
        uint64_t from, to, due_ms;
        size_t len;
        uint8_t bytes[SHARE_MESSAGE_MAX];
    } queue[QUEUE];
    size_t queued;
} sim;

static uint64_t draw(uint64_t below)
{
    return rng_below(&sim.rng, below);
}

static void post(void *ctx, uint64_t to, const uint8_t *bytes, size_t len)
{
    uint64_t from = ((struct node *)ctx)->share.self;
    for (uint64_t id = 1; id <= sim.size; id++) {
        if (id != from && (to == 0 || to == id) && draw(100) >= sim.loss_percent) {
            assert_true(sim.queued < QUEUE);
            struct message *message = &sim.queue[sim.queued++];
            *message =
                (struct message){from, id, sim.now_ms + draw(3 * sim.loss_percent + 1), len, {0}};
            memcpy(message->bytes, bytes, len);
        }
    }
}

static void start_node(uint64_t id)
{
    struct node *node = &sim.nodes[id];
    *node =
        (struct node){.is_up = true, .share = {.self = id, .key = 7, .send = post, .ctx = node}};
    node->share.local = (struct share_local){
        .offer = sim.offer, .detection_ms = DETECTION_MS, .has_address = true, .has_rules = true};
}

static const struct share_table *table_of(uint64_t id)
{
    return &sim.nodes[id].share.table;
}

static size_t bucket_at(uint64_t id, const struct flow *flow)
{
    uint32_t needed = flow->port - (uint32_t)EXTRA_PORT + 2; /* port 82 is never spread */
    size_t bucket = table_of(id)->spread.is_by_client ? STEER_BUCKETS - 1 - flow->hash : flow->hash;
    return table_of(id)->spread.port_count >= needed ? bucket : STEER_REST;
}

/* The first other node after `after` that keeps the flow's bucket, as `id` sees it, or 0. */
static uint64_t next_keeper(uint64_t id, const struct flow *flow, uint64_t after)
{
    for (size_t i = 0; i < table_of(id)->count; i++) {
        const struct share_row *row = &table_of(id)->rows[i];
        if (row->id > after && row->id != id && row->state != SHARE_SILENT &&
            bucket_set_has(&row->keeps, bucket_at(id, flow))) {
            return row->id;
        }
    }
    return 0;
}

static uint64_t first_hop(uint64_t entry, const struct flow *flow)
{
    const struct share_table *table = table_of(entry);
    const struct share_row *row = table->rows;
    while (!bucket_set_has(&row->owns, bucket_at(entry, flow))) {
        assert_true(++row < table->rows + table->count);
    }
    return row->id;
}

/* A dead node may swallow the packet for a while. Nothing may reset the connection. */
static void check_reachable(const struct flow *flow)
{
    /* Any node with a row may become the holder next, or get packets from a stale ARP cache. */
    uint64_t entry = table_of(sim.holder)->rows[draw(table_of(sim.holder)->count)].id;
    if (!sim.nodes[entry].is_up || table_of(entry)->version.term != sim.term) {
        entry = sim.holder;
    }
    uint64_t at = flow->node == entry ? entry : first_hop(entry, flow);
    for (size_t hops = 0; at != flow->node; hops++) {
        assert_true(at != 0 && hops <= sim.size);
        if (!sim.nodes[at].is_up) {
            uint64_t since_ms = MAX(sim.nodes[at].died_ms, sim.taken_ms);
            assert_true(sim.now_ms < since_ms + 3UL * DETECTION_MS + 2UL * SHARE_PATIENCE_MS);
            return;
        }
        at = next_keeper(at, flow, hops == 0 ? 0 : at);
    }
}

static void scan(struct node *node)
{
    share_scanned(&node->share, &node->scan); /* results arrive late */
    node->scan = (struct share_scan){.began_ms = sim.now_ms,
                                     .ports = share_ports_digest(&node->share.table.spread)};
    for (size_t i = 0; i < FLOWS; i++) {
        if (sim.flows[i].node == node->share.self) {
            bucket_set_add(&node->scan.used, bucket_at(node->share.self, &sim.flows[i]));
        }
    }
}

static void run_node(struct node *node)
{
    struct sharing *share = &node->share;
    if (sim.now_ms >= node->learns_ms && share->local.term != sim.term) {
        if (share->local.holder == share->self) {
            share_release(share, sim.now_ms);
        }
        share->local.holder = sim.holder;
        share->local.term = sim.term;
    }
    if (draw(50) == 0) {
        scan(node);
        share->local.offer.is_shared = sim.offer.is_shared;
        share->local.offer.spread = sim.offer.spread;
    }
    if (sim.now_ms < share->due_ms) {
        return;
    }
    for (size_t i = 0; share_is_author(share) && i < share->table.count; i++) {
        const struct share_row *row = &share->table.rows[i];
        const struct steer_verdict verdict = {
            .path = STEER_PATH_WORKS,
            .works = {true, row->id != sim.blocks_extra_port},
            .silent_ms = sim.nodes[row->id].is_up ? 0 : STEER_PROBE_VALID_MS};
        if (row->state <= SHARE_PROBING && share->table.spread.port_count > 0 && draw(3) == 0) {
            share_probed(share, row->id, &verdict, sim.now_ms);
        }
    }
    share_tick(share, sim.now_ms);
    share_flush(share, sim.now_ms);
}

static void run(uint64_t duration_ms, bool has_clients)
{
    for (uint64_t end_ms = sim.now_ms + duration_ms; sim.now_ms < end_ms; sim.now_ms += STEP_MS) {
        for (size_t i = sim.queued; i-- > 0;) {
            if (sim.queue[i].due_ms <= sim.now_ms) {
                struct message message = sim.queue[i];
                sim.queue[i] = sim.queue[--sim.queued];
                if (sim.nodes[message.to].is_up) {
                    share_message(&sim.nodes[message.to].share, message.from, message.bytes,
                                  message.len, sim.now_ms);
                }
            }
        }
        for (uint64_t id = 1; id <= sim.size; id++) {
            if (sim.nodes[id].is_up) {
                run_node(&sim.nodes[id]);
            }
        }
        if (has_clients) { /* the last flows live longest */
            struct flow *flow = &sim.flows[draw(draw(draw(FLOWS) + 1) + 1)];
            *flow = (struct flow){.hash = draw(STEER_BUCKETS), .port = (uint16_t)(80 + draw(3))};
            flow->node = first_hop(sim.holder, flow);
        }
        for (size_t i = 0; i < FLOWS; i++) {
            if (sim.nodes[sim.flows[i].node].is_up) {
                check_reachable(&sim.flows[i]);
            } else {
                sim.flows[i].node = 0;
            }
        }
    }
}

static void begin(uint64_t seed, uint64_t size)
{
    memset(&sim, 0, sizeof(sim));
    rng_init(&sim.rng, seed);
    sim.now_ms = 1000;
    sim.size = size;
    sim.holder = sim.term = 1;
    sim.offer = (struct share_offer){
        .is_shared = true,
        .weight = 1,
        .required_ports = 1,
        .spread = {.port_count = 1, .ports = {{80, IPPROTO_TCP, 0}, {EXTRA_PORT, IPPROTO_TCP, 0}}}};
    for (uint64_t id = 1; id <= size; id++) {
        start_node(id);
    }
    run(2000, true);
}

static void kill_node(uint64_t id)
{
    sim.nodes[id].is_up = false;
    sim.nodes[id].died_ms = sim.now_ms;
}

static void move_address(uint64_t to, enum share_handover how)
{
    struct sharing *share = &sim.nodes[to].share;
    if (how == SHARE_FROM_FAILED) {
        kill_node(sim.holder);
    }
    share_take(share, sim.holder, how, sim.now_ms);
    share->local.holder = sim.holder = to;
    share->local.term = ++sim.term;
    sim.taken_ms = sim.now_ms;
    for (uint64_t id = 1; id <= sim.size; id++) {
        sim.nodes[id].learns_ms = sim.now_ms + draw(100);
    }
}

static void change_something(void)
{
    uint64_t id = 1 + draw(sim.size);
    struct node *node = &sim.nodes[id];
    bool has_row = share_table_find(table_of(sim.holder), id) != NULL;
    uint64_t choice = draw(10);
    if (!node->is_up) {
        if (sim.now_ms > MAX(node->died_ms, sim.taken_ms) + 3UL * DETECTION_MS && !has_row) {
            start_node(id);
        }
    } else if (choice < 4 || id == sim.holder) {
        node->share.local.offer.weight = (uint32_t)draw(3);
    } else if (choice == 4) {
        kill_node(id);
    } else if (choice == 5) {
        sim.offer.spread.port_count = 1 + (uint32_t)draw(2);
        sim.blocks_extra_port = draw(3) == 0 ? id : 0;
        sim.offer.spread.is_by_client = draw(2) == 0;
    } else if (choice == 6) {
        sim.offer.is_shared = draw(3) > 0;
    } else if (has_row && sim.now_ms > sim.taken_ms + 500) {
        move_address(id, choice == 7 ? SHARE_FROM_FAILED : SHARE_FROM_PEER);
    }
}

static size_t buckets_of(uint64_t id)
{
    const struct share_row *row = share_table_find(table_of(sim.holder), id);
    return row != NULL ? share_row_buckets(row) : 0;
}

static void connections_survive_random_changes(void **state UNUSED)
{
    for (uint64_t seed = 1; seed <= small_or_full(11, 300); seed++) {
        begin(seed, 2 + seed % (NODES - 1));
        sim.loss_percent = 20;
        for (int i = 0; i < 60; i++) {
            change_something();
            run(STEP_MS + draw(draw(5) == 0 ? 3000 : 200), true);
        }
        sim.loss_percent = 0;
        memset(sim.flows, 0, sizeof(sim.flows));
        run(20000, false);
        const struct share_table *table = table_of(sim.holder);
        for (size_t i = 0; i < table->count; i++) {
            const struct share_row *row = &table->rows[i];
            assert_true(share_version_equal(&table_of(row->id)->version, &table->version));
            assert_memory_equal(&row->keeps, &row->owns, sizeof(row->owns));
            assert_true(row->id == sim.holder || (buckets_of(row->id) > 0) == sim.offer.is_shared);
        }
    }
}

static void shares_follow_the_weights(void **state UNUSED)
{
    begin(1, 4);
    assert_int_equal(buckets_of(1), 49);
    assert_int_equal(buckets_of(2), 69);
    const struct share_table before = *table_of(1);
    sim.nodes[4].share.local.offer.weight = 2;
    run(1000, true);
    assert_in_range(buckets_of(4), 2 * buckets_of(2) - 2, 2 * buckets_of(2) + 2);
    for (size_t i = 0; i < 3; i++) { /* the others only lose buckets */
        struct bucket_set both = table_of(1)->rows[i].owns;
        bucket_set_merge(&both, &before.rows[i].owns);
        assert_memory_equal(&both, &before.rows[i].owns, sizeof(both));
    }
    begin(1, 2);
    assert_int_equal((100 * buckets_of(1) + STEER_BUCKETS / 2) / STEER_BUCKETS, 48);
    begin(1, 8);
    assert_int_equal((100 * buckets_of(1) + STEER_BUCKETS / 2) / STEER_BUCKETS, 4);
    begin(1, 11);
    assert_int_equal(buckets_of(1), 0);
}

static void a_silent_node_loses_its_buckets_unless_it_upgrades(void **state UNUSED)
{
    begin(1, 4);
    share_leave(&sim.nodes[3].share, true);
    kill_node(2);
    kill_node(3);
    run(DETECTION_MS + 100, true);
    assert_int_equal(buckets_of(2), 0);
    assert_true(buckets_of(3) > 0);
    run(DETECTION_MS / 2, true);
    assert_true(share_table_find(table_of(4), 2)->is_absent);
    run(4000, true);
    assert_null(share_table_find(table_of(4), 2));
    run(SHARE_PATIENCE_MS, true);
    assert_null(share_table_find(table_of(4), 3));
}

static void a_silent_node_stays_a_keeper_while_it_answers_and_delays_no_step(void **state UNUSED)
{
    begin(1, 4);
    const struct share_row before = *share_table_find(table_of(1), 2);
    kill_node(2);
    sim.nodes[3].share.local.offer.weight = 0;
    memset(sim.flows, 0, sizeof(sim.flows));
    for (int i = 0; i < 100; i++) {
        const struct steer_verdict verdict = {.path = STEER_PATH_WORKS, .works = {true}};
        share_probed(&sim.nodes[1].share, 2, &verdict, sim.now_ms);
        run(300, false);
    }
    const struct share_row *row = share_table_find(table_of(4), 2);
    assert_true(row != NULL && !row->is_absent && buckets_of(2) + buckets_of(3) == 0);
    assert_memory_equal(&row->keeps, &before.keeps, sizeof(before.keeps));
    run(6000, false);
    assert_null(share_table_find(table_of(4), 2));
}

static const struct share_row *overload_holder(void)
{
    for (uint64_t id = 1; id <= sim.size; id++) {
        sim.nodes[id].share.local.health.evidence.measures[SYMPTOM_LOSS] =
            symptom_certain(id == sim.holder ? 50 : 0);
    }
    run(5000, true);
    return share_table_find(table_of(sim.holder), sim.holder);
}

static void a_symptom_that_follows_the_address_moves_it_once(void **state UNUSED)
{
    begin(1, 4);
    assert_true(share_row_is_bad_entry(overload_holder()) && buckets_of(1) == 0);
    move_address(2, SHARE_FROM_PEER);
    for (int i = 0; i < 6; i++) {
        const struct share_row *row = overload_holder();
        assert_true(row->diagnosis.restraint == SHARE_OF_HOLDER && !share_row_is_bad_entry(row));
    }
    assert_true(buckets_of(1) == 69 && buckets_of(2) == 49);
}

static void a_recovery_continues_under_the_next_holder(void **state UNUSED)
{
    begin(1, 4);
    overload_holder();
    move_address(2, SHARE_FROM_PEER);
    sim.nodes[1].share.local.health = (struct share_health){0};
    run(8000, true);
    assert_in_range(buckets_of(1), 1, 60);
    move_address(3, SHARE_FROM_PEER);
    run(6000, true);
    assert_int_equal(buckets_of(1), 69);
}

static void a_present_fault_comes_before_an_earlier_one(void **state UNUSED)
{
    begin(1, 3);
    for (uint64_t faulty = 2; faulty <= 3; faulty++) {
        for (uint64_t id = 1; id <= 3; id++) {
            sim.nodes[id].share.local.health.evidence.measures[SYMPTOM_HANDSHAKES] =
                symptom_certain(id == faulty ? 100 : 0);
        }
        run(15000, true);
        assert_int_equal(buckets_of(faulty), 0);
    }
}

static void only_failing_clients_restore_the_fixed_shares(void **state UNUSED)
{
    begin(1, 3);
    for (unsigned phase = 0; phase < 3; phase++) {
        for (uint64_t id = 1; id <= 3; id++) {
            struct symptom_measure *measures = sim.nodes[id].share.local.health.evidence.measures;
            measures[SYMPTOM_HANDSHAKES] = symptom_certain(id == 3 ? 100 : 20U * (phase == 2));
            measures[SYMPTOM_STARVED] = symptom_certain(20U * (phase == 1));
        }
        run(6000, true);
        assert_int_equal(buckets_of(3), phase == 2 ? 91 : 0);
    }
    assert_int_equal(share_table_find(table_of(2), 3)->diagnosis.restraint, SHARE_HARMFUL);
}

static void fail_probe(uint64_t id)
{
    share_probed(&sim.nodes[1].share, id, &(struct steer_verdict){.path = STEER_PATH_NO_PASSING},
                 sim.now_ms);
    run(300, false);
}

static bool keeps_buckets_after_failed_probe(uint64_t id)
{
    fail_probe(id);
    assert_int_equal(buckets_of(id), 0);
    return bucket_set_count(&share_table_find(table_of(1), id)->keeps) > 0;
}

static void connections_outlast_a_failure_of_all_paths(void **state UNUSED)
{
    begin(1, 3);
    memset(sim.flows, 0, sizeof(sim.flows));
    run(5000, false);
    assert_true(keeps_buckets_after_failed_probe(2)); /* the verdict on node 3 may yet follow */
    assert_true(keeps_buckets_after_failed_probe(2));
    assert_false(keeps_buckets_after_failed_probe(2));
    assert_true(keeps_buckets_after_failed_probe(3));
    assert_true(keeps_buckets_after_failed_probe(2));
}

static void probes_that_were_not_sent_do_not_fail(void **state UNUSED)
{
    static struct beat_thread thread = {.config.is.self = 1}; /* it has no sockets */
    static struct beat_route no_routes;
    struct beat_forwarding item = {.share = &sim.nodes[1].share};
    thread.routes = &no_routes;
    for (int has_rules = 0; has_rules <= 1; has_rules++) {
        begin(1, 3);
        item.share->local.has_rules = has_rules;
        for (int round = 0; round < 50; round++) {
            thread.now_ms = sim.now_ms;
            beat_rules_probe(&thread, &(struct beat_place){.at.ifindex = 1}, &item);
            run(100, false);
        }
        item.share->local.has_rules = true;
        fail_probe(2);
        assert_true(buckets_of(2) > 0);
        memset(sim.flows, 0, sizeof(sim.flows));
        run(STEER_PROBE_VALID_MS, false);
        fail_probe(2);
        assert_int_equal(buckets_of(2), 0);
    }
}

static void a_renumbered_node_gets_time_for_its_probes(void **state UNUSED)
{
    begin(1, 3);
    run(5000, true);
    assert_int_equal(addr_parse("192.0.2.7:1", &sim.nodes[2].share.local.offer.addr, NULL), RC_OK);
    run(500, true);
    share_probed(&sim.nodes[1].share, 2, &(struct steer_verdict){.path = STEER_PATH_NO_PASSING},
                 sim.now_ms);
    run(500, true);
    assert_true(buckets_of(2) > 0);
}

static void a_new_port_is_spread_only_after_it_has_worked(void **state UNUSED)
{
    begin(1, 3);
    sim.blocks_extra_port = 3;
    sim.offer.spread.port_count = 2;
    for (int i = 0; i < 100; i++) {
        run(100, true);
        assert_true(table_of(1)->spread.port_count == 1 && buckets_of(3) > 0);
    }
    assert_int_equal(table_of(2)->ports[1].node, 3);
    sim.blocks_extra_port = 0;
    run(2000, true);
    assert_int_equal(table_of(1)->spread.port_count, 2);
}

static void the_largest_table_has_an_encoding(void **state UNUSED)
{
    struct share_table table = {
        .version.author = 1, .spread.port_count = STEER_PORTS_MAX, .port_count = STEER_PORTS_MAX};
    struct share_table back;
    uint8_t bytes[SHARE_TABLE_BYTES_MAX];
    for (uint64_t id = 1; id <= SHARE_ROWS_MAX; id++) {
        struct share_row *row = share_table_add(&table, id);
        row->addr.sa.sa_family = AF_INET6;
        row->port.more = 1;
    }
    for (size_t i = 0; i < STEER_PORTS_MAX; i++) {
        table.spread.ports[i].more = table.ports[i].port.more = 2767;
    }
    assert_int_equal(share_table_decode(bytes, share_table_encode(&table, bytes), &back),
                     RC_INVALID);
    share_table_assign_vacant(&table);
    size_t len = share_table_encode(&table, bytes);
    assert_int_equal(share_table_decode(bytes, len - 1, &back), RC_INVALID);
    assert_int_equal(share_table_decode(bytes, len, &back), RC_OK);
    assert_int_equal(back.count, SHARE_ROWS_MAX);
    assert_int_equal(back.spread.ports[0].more, 2767);
    size_t released_len = len - 2 - 8UL * SHARE_ROWS_MAX; /* what 0.5 sends */
    assert_int_equal(share_table_decode(bytes, released_len, &back), RC_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connections_survive_random_changes),
        cmocka_unit_test(shares_follow_the_weights),
        cmocka_unit_test(only_failing_clients_restore_the_fixed_shares),
        cmocka_unit_test(a_present_fault_comes_before_an_earlier_one),
        cmocka_unit_test(a_recovery_continues_under_the_next_holder),
        cmocka_unit_test(a_silent_node_stays_a_keeper_while_it_answers_and_delays_no_step),
        cmocka_unit_test(a_symptom_that_follows_the_address_moves_it_once),
        cmocka_unit_test(a_silent_node_loses_its_buckets_unless_it_upgrades),
        cmocka_unit_test(connections_outlast_a_failure_of_all_paths),
        cmocka_unit_test(probes_that_were_not_sent_do_not_fail),
        cmocka_unit_test(a_renumbered_node_gets_time_for_its_probes),
        cmocka_unit_test(a_new_port_is_spread_only_after_it_has_worked),
        cmocka_unit_test(the_largest_table_has_an_encoding),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
