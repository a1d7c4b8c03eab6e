/*
 * The default policy and panic mode in virtual time: shares, verdicts, and failures beside those of
 * round robin without health checks, which stands for doing nothing.
 */
#include "tests/unit/node/proxy/route/balance_sim.h"

/* Three nodes, 120 requests per second, and servers with ample capacity that take 50 ms. */
static struct workload ample(uint32_t server_count)
{
    return (struct workload){.nodes = 3,
                             .workers = 2,
                             .server_count = server_count,
                             .rate = 120,
                             .seconds = 15,
                             .service_ms = 50,
                             .patience_ms = 3000};
}

/* Servers at 80% of their capacity. */
static struct workload tight(uint32_t server_count)
{
    struct workload load = ample(server_count);
    load.rate = 0.8 * server_count * 2 / 0.05;
    load.seconds = 30;
    for (size_t i = 0; i < server_count; i++) {
        load.servers[i].slots = 2;
    }
    return load;
}

static struct result run(struct workload load, enum balance balance)
{
    struct result sum = {0};
    for (load.seed = 0; load.seed < small_or_full(3, 40); load.seed++) {
        struct result one = simulate(&load, balance, true);
        sum.sent += one.sent;
        sum.failed += one.failed;
        sum.samples += one.samples;
        sum.waited_ms += one.waited_ms;
        for (size_t i = 0; i < SERVERS_MAX; i++) {
            sum.got[i] += one.got[i];
            for (size_t j = 0; j < SYMPTOMS; j++) {
                sum.shown[i][j] += one.shown[i][j];
            }
        }
    }
    return sum;
}

static void check_percent(const char *what, double percent, double low, double high)
{
    print_message("%s: %.1f%%\n", what, percent);
    assert_true(percent >= low && percent <= high);
}

static void check_first_share(const char *what, struct workload load, double low, double high)
{
    struct result result = run(load, BALANCE_RANDOM);
    check_percent(what, percent_of(result.got[0], &result), low, high);
}

static void check_failures(const char *what, struct workload load, enum balance balance,
                           double high)
{
    struct result result = run(load, balance);
    check_percent(what, percent_of(result.failed, &result), 0, high);
}

static void check_like_round_robin(const char *what, struct workload load)
{
    struct result plain = run(load, BALANCE_ROUND_ROBIN);
    check_failures(what, load, BALANCE_RANDOM, 1.1 * percent_of(plain.failed, &plain) + 2);
}

static void check_sick(const char *what, uint32_t count, struct server sick, double share_max,
                       enum verdict_symptom symptom)
{
    struct workload load = ample(count);
    load.servers[0] = sick;
    struct result result = run(load, BALANCE_RANDOM);
    check_percent(what, percent_of(result.got[0], &result), 0.1, share_max);
    check_percent("  its symptom is shown", 100.0 * result.shown[0][symptom] / result.samples,
                  symptom == SYMPTOM_SLOW ? 20 : 50, 100);
    load.servers[0].until_ms = 5000;
    load.seconds = 60;
    check_first_share("  after 5 s of that", load, 80.0 / count, 100.0 / count);
}

static void test_sick_endpoints_get_little_and_return(void **state UNUSED)
{
    check_sick("1 of 8 fails", 8, (struct server){.fault = FAULT_ERRORS, .level = 1}, 3,
               SYMPTOM_FAILS);
    check_sick("1 of 8 is slow", 8, (struct server){.fault = FAULT_SLOW, .level = 10}, 7,
               SYMPTOM_SLOW);
    check_sick("1 of 8 fails often", 8, (struct server){.fault = FAULT_ERRORS, .level = 0.4}, 9,
               SYMPTOM_FAILS);
    check_sick("1 of 2 hangs", 2, (struct server){.fault = FAULT_HANGS}, 5, SYMPTOM_HANGS);
}

static void test_faults_that_strict_avoidance_makes_worse(void **state UNUSED)
{
    struct workload load = tight(2);
    load.servers[0] = (struct server){
        .slots = 2, .fault = FAULT_ERRORS, .level = 1, .from_ms = 5000, .until_ms = 6000};
    check_like_round_robin("an error of one second", load);
    load.servers[0].until_ms = 0;
    check_like_round_robin("a lasting error", load);
    load.cheap_share = 0.5;
    check_like_round_robin("the same with cheap requests", load);

    load = tight(4);
    load.rate *= 0.6;
    load.cold_requests = 150;
    load.servers[0] = load.servers[1] =
        (struct server){.slots = 8, .fault = FAULT_COLD, .level = 6};
    check_like_round_robin("cold endpoints", load);

    load = tight(4);
    load.servers[1].held = load.servers[2].held = load.servers[3].held = 1000;
    check_like_round_robin("a new endpoint beside long polls", load);
    check_first_share("  its share", load, 20, 30);

    load = ample(2);
    load.servers[0].fault = FAULT_REDIRECTS;
    check_failures("a wrong redirect", load, BALANCE_RANDOM, 51);
}

static void test_healthy_endpoints_get_their_weights(void **state UNUSED)
{
    const uint32_t weights[] = {1, 3, 9, 99};
    for (size_t i = 0; i < 2 * ARRAY_LEN(weights); i++) {
        struct workload load = ample(2);
        load.service_ms = i % 2 == 0 ? 1 : 50;
        load.servers[1].weight = weights[i / 2];
        double share = 100.0 / (load.servers[1].weight + 1);
        check_first_share("by weight", load, share - 2, share + 2);
    }
}

/* A guard relies on the symptoms "fails" and "hangs". */
static void test_what_happens_everywhere_singles_out_no_endpoint(void **state UNUSED)
{
    for (size_t i = 0; i < 10; i++) {
        struct workload load = ample(i % 2 == 0 ? 2 : 8);
        double *const shares[] = {&load.error_share, &load.error_share, &load.not_found_share,
                                  &load.cancel_share, &load.poll_share};
        *shares[i / 2] = i < 2 ? 0.08 : 0.3;
        struct result result = run(load, BALANCE_RANDOM);
        check_percent("share", percent_of(result.got[0], &result), 80.0 / load.server_count,
                      120.0 / load.server_count);
        uint32_t broken = result.shown[0][SYMPTOM_FAILS] + result.shown[0][SYMPTOM_HANGS];
        check_percent("  shown as broken", 100.0 * broken / result.samples, 0, 3);
    }
}

static void test_requests_queue_rather_than_fail(void **state UNUSED)
{
    struct workload load = ample(2);
    load.limit = 3;
    load.servers[0] = (struct server){.fault = FAULT_ERRORS, .level = 1};
    check_first_share("beside a full endpoint", load, 0.1, 8);
}

/* One node, on which the test sends the requests itself. */
static struct sim *open_node(const struct workload *load)
{
    struct sim *sim = mem_new(sizeof(*sim));
    sim->load = load;
    rng_init(&sim->rng, 1);
    start_node(sim, &sim->nodes[0], BALANCE_RANDOM, true);
    return sim;
}

static void close_node(struct sim *sim)
{
    backend_put(sim->nodes[0].backend);
    catalog_deinit(&sim->nodes[0].catalog);
    mem_free(sim);
}

static struct endpoint *endpoint_at(const struct sim *sim, size_t idx)
{
    return backend_endpoints(sim->nodes[0].backend)->entries[idx].endpoint;
}

static void respond(const struct sim *sim, struct endpoint *endpoint, enum outcome outcome)
{
    struct response_watch watch;
    response_watch_begin(&watch, endpoint, true, sim_clock(sim));
    if (outcome == OUTCOME_ABANDONED) {
        response_watch_abandon(&watch, sim_clock(sim));
    } else {
        response_watch_answer(&watch, outcome, sim_clock(sim));
    }
}

/* Returns how many of 300 sequential requests the first endpoint gets. */
static int count_first(struct sim *sim)
{
    int count = 0;
    for (int i = 0; i < 300; i++) {
        sim->now_ms += 10;
        const struct balance_ask ask = {
            .rng = &sim->rng, .turn = &sim->nodes[0].turns[0], .now_ms = sim_clock(sim)};
        bool is_full = false;
        struct endpoint *picked =
            balance_pick(backend_endpoints(sim->nodes[0].backend), &ask, &is_full);
        assert_non_null(picked);
        respond(sim, picked, OUTCOME_SUCCESS);
        count += picked == endpoint_at(sim, 0);
    }
    return count;
}

static void test_a_light_endpoint_returns_after_failures(void **state UNUSED)
{
    for (int i = 0; i < 8; i++) {
        bool has_zones = (i & 1) != 0;
        const struct workload load = {
            .server_count = 2,
            .servers = {{.weight = 1, .zone = has_zones ? 1 : 0, .held = !has_zones},
                        {.weight = (i & 2) != 0 ? 9 : 2, .zone = has_zones ? 2 : 0}}};
        struct sim *sim = open_node(&load);
        int before = count_first(sim);
        for (int j = 0; j < 2; j++) {
            respond(sim, endpoint_at(sim, 0), (i & 4) != 0 ? OUTCOME_ABANDONED : OUTCOME_FAILURE);
        }
        sim->now_ms += 60000;
        assert_true(before >= 25);
        assert_in_range(count_first(sim), before * 3 / 4, before * 5 / 4);
        close_node(sim);
    }
}

static void test_errors_of_all_endpoints_make_no_request_wait(void **state UNUSED)
{
    for (int i = 0; i < 4; i++) {
        struct workload load = ample(4);
        load.nodes = load.limit = 1;
        load.service_ms = 20;
        load.rate = (i & 1) != 0 ? 600 : 120;
        load.error_share = 0.92;
        load.servers[0].held = i / 2; /* a long request */
        struct result plain = run(load, BALANCE_ROUND_ROBIN), result = run(load, BALANCE_RANDOM);
        print_message("mean wait: %.1f ms, against %.1f ms\n", result.waited_ms / result.sent,
                      plain.waited_ms / plain.sent);
        assert_true(result.waited_ms / result.sent < plain.waited_ms / plain.sent + 5);
    }
}

static void test_a_failing_zone_loses_its_requests(void **state UNUSED)
{
    struct workload load = ample(2);
    load.nodes = 1;
    load.servers[0].zone = 1;
    load.servers[1].zone = 2;
    load.error_share = 0.01;
    check_first_share("a healthy zone", load, 99, 100);
    load.servers[0].fault = FAULT_ERRORS;
    load.servers[0].level = 1;
    check_first_share("a failing zone", load, 0.1, 8);
}

static void test_other_policies_ignore_debt(void **state UNUSED)
{
    struct workload load = ample(4);
    load.servers[0] = (struct server){.fault = FAULT_ERRORS, .level = 1};
    struct result result = run(load, BALANCE_ROUND_ROBIN);
    check_percent("round robin", percent_of(result.got[0], &result), 24.5, 25.5);
}

static void test_panic_mode_only_tries_what_does_not_serve(void **state UNUSED)
{
    const enum mishap faults[] = {FAULT_REDIRECTS, FAULT_ERRORS, FAULT_HANGS};
    for (enum balance balance = BALANCE_RANDOM; balance <= BALANCE_FIRST; balance++) {
        for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
            struct workload load = ample(3);
            load.seconds = 30;
            load.servers[0] = load.servers[1] =
                (struct server){.fault = faults[i], .level = 1, .is_down = true};
            bool keeps_keys_at_first = balance == BALANCE_HASH && faults[i] == FAULT_HANGS;
            check_failures("2 of 3 are down", load, balance, keeps_keys_at_first ? 6 : 2);
        }
    }
}

static void test_a_broken_check_takes_no_capacity(void **state UNUSED)
{
    const double not_found[] = {0, 0.3, 1};
    for (enum balance balance = BALANCE_RANDOM; balance <= BALANCE_HASH; balance++) {
        for (size_t i = 0; i < ARRAY_LEN(not_found); i++) {
            struct workload load = tight(3);
            load.not_found_share = not_found[i];
            load.servers[0].is_down = load.servers[1].is_down = true;
            check_failures("the check of 2 of 3 is broken", load, balance, 2);
        }
        struct workload load = ample(3);
        load.error_share = 0.1; /* the endpoint that is up seems overloaded, so all get turns */
        load.servers[0].is_down = load.servers[1].is_down = true;
        struct result result = run(load, balance);
        check_percent("its share under strain", percent_of(result.got[0], &result), 25, 40);
        load = ample(3);
        for (size_t i = 0; i < 3; i++) {
            load.servers[i].is_down = true;
        }
        result = run(load, balance);
        check_percent("all are down", percent_of(result.got[0], &result), 30, 37);
    }
}

/* ---- generated workloads ---- */

static double between(struct rng *rng, double low, double high)
{
    return low + (high - low) * unit_of(rng_next(rng));
}

static double around(struct rng *rng, double low, double high)
{
    return exp(between(rng, log(low), log(high)));
}

static bool one_in(struct rng *rng, uint64_t count)
{
    return rng_below(rng, count) == 0;
}

/* The servers have the capacity for between 1.1 and 10 times the load. */
static struct workload generate_tier(struct rng *rng)
{
    struct workload load = {
        .seed = rng_next(rng),
        .nodes = 1 + (uint32_t)rng_below(rng, one_in(rng, 4) ? NODES_MAX : 4),
        .workers = 1 + (uint32_t)rng_below(rng, WORKERS_MAX),
        .server_count = (uint32_t)around(rng, 2, SERVERS_MAX + 1),
        .seconds = 40,
        .burst = one_in(rng, 6) ? 5 : 1,
        .varies = one_in(rng, 2),
        .cold_requests = (uint32_t)around(rng, 20, 300),
    };
    uint32_t slots = (uint32_t)around(rng, 1, 17);
    bool is_weighted = one_in(rng, 4);
    double all_slots = 0;
    for (size_t i = 0; i < load.server_count; i++) {
        load.servers[i].weight = is_weighted ? 1 + (uint32_t)rng_below(rng, 4) : 1;
        load.servers[i].slots = slots * load.servers[i].weight;
        all_slots += load.servers[i].slots;
    }
    double busy_slots = all_slots * between(rng, 0.1, 0.9);
    load.rate = fmax(around(rng, 2, 500), busy_slots / 1.5);
    load.service_ms = 1000 * busy_slots / load.rate;
    load.patience_ms = fmax(around(rng, 1000, 10000), 6 * load.service_ms);
    load.limit = one_in(rng, 6) && !is_weighted ? slots : 0;
    load.error_share = one_in(rng, 4) ? around(rng, 0.01, 0.3) : 0;
    load.not_found_share = one_in(rng, 4) ? around(rng, 0.02, 0.6) : 0;
    load.cancel_share = one_in(rng, 8) ? around(rng, 0.02, 0.3) : 0;
    load.poll_share = one_in(rng, 8) && load.limit == 0 ? around(rng, 0.01, 0.1) : 0;
    load.cheap_share = one_in(rng, 6) && load.limit == 0 ? between(rng, 0.2, 0.7) : 0;
    load.patience_ms = fmax(load.patience_ms, 6 * load.service_ms / (1 - load.cheap_share));
    uint32_t held = one_in(rng, 8) && load.limit == 0 ? (uint32_t)around(rng, 2, 500) : 0;
    for (size_t i = 0; i + 1 < load.server_count; i++) {
        load.servers[i].held = held; /* the last server is new */
    }
    return load;
}

/* Returns the kind of fault. A minority of the servers has it, or all of them. */
static enum mishap add_fault(struct rng *rng, struct workload *load)
{
    enum mishap fault = (enum mishap)rng_below(rng, FAULT_REFUSES + 1);
    uint32_t count = one_in(rng, 2) ? 1 : 1 + (uint32_t)rng_below(rng, load->server_count / 2);
    double from_ms = between(rng, 0, 10000);
    double until_ms = one_in(rng, 2) ? from_ms + around(rng, 500, 15000) : 0;
    double level = one_in(rng, 2) ? 1 : between(rng, 0.1, 1);
    if (fault == FAULT_SLOW || fault == FAULT_COLD) {
        level = around(rng, 2, 20);
    }
    double weights = 0;
    for (size_t i = 0; i < load->server_count; i++) {
        weights += load->servers[i].weight;
    }
    if (fault == FAULT_QUOTA) {
        level = ceil(load->rate / weights * between(rng, 0.7, 1.5));
    }
    bool panics = one_in(rng, fault == FAULT_NONE ? 2 : 8);
    if (panics) {
        count = load->server_count / 2 + 1;
    } else if (one_in(rng, fault == FAULT_QUOTA ? 2 : 8)) {
        count = load->server_count;
    }
    for (size_t i = 0; i < count; i++) {
        struct server *server = &load->servers[i];
        server->fault = fault;
        server->level = fault == FAULT_QUOTA ? level * server->weight : level;
        server->from_ms = from_ms;
        server->until_ms = until_ms;
        server->is_down = panics;
    }
    return fault;
}

/* A workload with few requests runs several times, so that chance does not decide. */
static double failures_of(struct workload load, enum balance balance, bool has_check, int runs_min)
{
    struct result sum = {0};
    for (int runs = 0; sum.sent < 2000 || runs < runs_min; runs++, load.seed += 2) {
        struct result one = simulate(&load, balance, has_check);
        sum.sent += one.sent;
        sum.failed += one.failed;
    }
    return percent_of(sum.failed, &sum);
}

static void test_never_much_worse_than_round_robin(void **state UNUSED)
{
    uint32_t count = small_or_full(80, 5000);
    uint32_t beyond = 0, wrong_200 = 0;
    double worst = 0, sums[2] = {0};
    for (uint32_t i = 0; i < count; i++) {
        struct rng rng;
        rng_init(&rng, 9000000 + i);
        struct workload load = generate_tier(&rng);
        enum mishap fault = add_fault(&rng, &load);
        if (fault == FAULT_WRONG_200) { /* nothing tells it from a fast endpoint */
            wrong_200++;
            continue;
        }
        /* A check that is broken counts as a wrong diagnosis, which doing nothing would not have.
         */
        double usual = failures_of(load, BALANCE_ROUND_ROBIN, fault != FAULT_NONE, 1);
        double failed = failures_of(load, BALANCE_RANDOM, true, 1);
        sums[0] += usual;
        sums[1] += failed;
        if (failed > 1.1 * usual + 2) {
            beyond++;
            print_message("workload %u, fault %d: %.1f%% against %.1f%%\n", i, fault, failed,
                          usual);
        }
        if (failed > usual + 10) { /* at the edge of a collapse, single runs differ by that much */
            load.seed += 1000;
            failed = failures_of(load, BALANCE_RANDOM, true, 10);
            usual = failures_of(load, BALANCE_ROUND_ROBIN, fault != FAULT_NONE, 10);
        }
        worst = fmax(worst, failed - usual);
    }
    count -= wrong_200;
    print_message("%u workloads: %.1f%% fail, against %.1f%% with round robin\n", count,
                  sums[1] / count, sums[0] / count);
    check_percent("beyond the bound", 100.0 * beyond / count, 0, 2);
    check_percent("the worst excess", worst, 0, 15);
    assert_true(sums[1] < 0.9 * sums[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sick_endpoints_get_little_and_return),
        cmocka_unit_test(test_faults_that_strict_avoidance_makes_worse),
        cmocka_unit_test(test_healthy_endpoints_get_their_weights),
        cmocka_unit_test(test_what_happens_everywhere_singles_out_no_endpoint),
        cmocka_unit_test(test_requests_queue_rather_than_fail),
        cmocka_unit_test(test_a_light_endpoint_returns_after_failures),
        cmocka_unit_test(test_errors_of_all_endpoints_make_no_request_wait),
        cmocka_unit_test(test_a_failing_zone_loses_its_requests),
        cmocka_unit_test(test_other_policies_ignore_debt),
        cmocka_unit_test(test_panic_mode_only_tries_what_does_not_serve),
        cmocka_unit_test(test_a_broken_check_takes_no_capacity),
        cmocka_unit_test(test_never_much_worse_than_round_robin),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
