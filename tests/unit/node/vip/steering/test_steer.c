/*
 * The tables of steer.h in a real kernel, in a network namespace of their own.
 * tests/process/failover/test_vip_packets.py sends packets through them.
 */
#include "node/base/cidr.h"
#include "node/vip/steering/steer.h"
#include "tests/support/unit.h"

#include <sched.h>

static bool permitted;
static struct steers steers, rivals;

static struct addr ip(const char *prefix, size_t number)
{
    char text[ADDR_TEXT_MAX];
    struct addr addr;
    (void)snprintf(text, sizeof(text), "%s%zu", prefix, number);
    assert_int_equal(addr_parse_ip(text, strlen(text), &addr), RC_OK);
    return addr;
}

static struct steer_plan moved(const char *prefix, size_t number)
{
    return (struct steer_plan){.address = ip(prefix, number),
                               .nodes[1].addr = ip(prefix, 250),
                               .node_count = 2,
                               .buckets[STEER_REST].keepers = 2};
}

static int apply(struct steers *of, struct steer_plan plan)
{
    struct err_info err = {0};
    int rc = steer_apply(of, &plan, &err);
    assert_int_equal(rc == RC_OK, err.text[0] == '\0');
    return rc;
}

static void test_malformed_plans(void **state)
{
    (void)state;
    struct steer_plan plan = moved("10.0.0.", 1);
    plan.nodes[1].addr = ip("fd00::", 1);
    assert_int_equal(apply(&steers, plan), RC_UNSUPPORTED);
    plan.buckets[7].keepers = 4;
    assert_int_equal(apply(&steers, plan), RC_INVALID);
    plan.buckets[7] = (struct steer_bucket){.owner = 2};
    assert_int_equal(apply(&steers, plan), RC_INVALID);
    assert_int_equal(apply(&steers, (struct steer_plan){0}), RC_INVALID);
}

static void test_the_largest_table_has_one_owner(void **state)
{
    (void)state;
    if (!permitted) {
        skip();
    }
    struct steer_plan plan = {.address = ip("fd00::", 99), .ifindex = 1};
    for (; plan.node_count < STEER_NODES_MAX; plan.node_count++) {
        plan.nodes[plan.node_count] =
            (struct steer_node){ip("fd00::", plan.node_count), 1, STEER_PASSES};
    }
    for (uint16_t port = 1; port <= STEER_PORTS_MAX; port++) {
        const struct steer_port range = {(uint16_t)(2 * port), IPPROTO_UDP, 1};
        plan.spread.ports[plan.spread.port_count++] = range;
        plan.udp_routes.list[plan.udp_routes.count++] =
            (struct steer_udp_route){range, (uint8_t)(1 + port % STEER_FLOW_GROUPS), 86400000};
    }
    for (size_t i = 0; i < STEER_BUCKETS; i++) {
        plan.buckets[i].owner = (uint8_t)(i % STEER_NODES_MAX);
    }
    assert_int_equal(apply(&steers, plan), RC_OK);
    plan.self = STEER_NODES_MAX - 1;
    assert_int_equal(apply(&steers, plan), RC_OK);
    plan.nodes[0].role = STEER_SILENT;
    for (uint32_t i = 0; i < STEER_BUCKETS; i++) {
        plan.buckets[i].keepers = i < STEER_NODES_MAX ? 0 : ~(i << 1);
    }
    assert_int_equal(apply(&steers, plan), RC_OK);
    assert_int_equal(apply(&rivals, plan), RC_IO);
    steer_end(&steers, &plan.address);
    steer_end(&steers, &plan.address);
    assert_int_equal(apply(&rivals, plan), RC_OK);
    steer_end_all(&rivals);
    assert_int_equal(apply(&steers, plan), RC_OK);
    steer_end_all(&steers);
}

static void test_the_number_of_addresses_is_limited(void **state)
{
    (void)state;
    if (!permitted) {
        skip();
    }
    for (size_t i = 0; i < STEERS_MAX; i++) {
        assert_int_equal(apply(&steers, moved("10.0.1.", i)), RC_OK);
    }
    assert_int_equal(apply(&steers, moved("10.0.2.", 1)), RC_FULL);
    struct steer_plan plan = moved("10.0.1.", 1);
    plan.nodes[1].role = STEER_DEAD_END;
    assert_int_equal(apply(&steers, plan), RC_OK);
    steer_end_all(&steers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_malformed_plans),
        cmocka_unit_test(test_the_largest_table_has_one_owner),
        cmocka_unit_test(test_the_number_of_addresses_is_limited),
    };
    permitted = unshare(CLONE_NEWNET) == 0 || unshare(CLONE_NEWUSER | CLONE_NEWNET) == 0;
    const struct steer_plan plan = {.address.sa.sa_family = AF_INET, .node_count = 1};
    struct err_info err;
    if (permitted && steer_apply(&rivals, &plan, &err) != RC_OK) {
        print_message("left out: %s\n", err.text);
        permitted = false;
    }
    steer_end_all(&rivals);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
