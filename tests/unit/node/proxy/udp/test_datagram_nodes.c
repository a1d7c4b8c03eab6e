/*
 * The table of members, and the rule by which a silent one is gone.
 */
#include "node/base/mem.h"
#include "node/proxy/udp/datagram_nodes.h"
#include "tests/support/unit.h"

static struct proxy_member member(const char *name, const char *hop, uint16_t udp_port,
                                  bool is_running)
{
    struct proxy_member made = {.name = name, .udp_port = udp_port, .is_running = is_running};
    assert_int_equal(addr_parse(hop, &made.hop_addr, NULL), RC_OK);
    return made;
}

static struct datagram_node *named(struct datagram_nodes *nodes, const char *name)
{
    return datagram_nodes_by_tag(nodes, datagram_node_tag(name));
}

static void test_members_are_found_by_tag_and_address(UNUSED void **state)
{
    const struct proxy_member members[] = {
        member("replaced", "192.0.2.1:7947", 7948, false),
        member("replaced", "192.0.2.2:7947", 7948, true),
        member("released", "192.0.2.3:7947", 0, true),
    };
    struct datagram_nodes *nodes = datagram_nodes_new(NULL, members, ARRAY_LEN(members));
    char text[ADDR_TEXT_MAX];
    assert_string_equal(addr_format(&named(nodes, "replaced")->udp_addr, text), "192.0.2.2:7948");
    assert_null(named(nodes, "unknown"));
    assert_null(datagram_nodes_by_hop(nodes, &members[0].hop_addr));
    assert_ptr_equal(datagram_nodes_by_hop(nodes, &members[1].hop_addr), named(nodes, "replaced"));
    assert_null(datagram_nodes_by_hop(nodes, &members[2].hop_addr));
    assert_false(datagram_node_is_gone(named(nodes, "released"), UINT32_MAX));

    assert_null(datagram_nodes_new(nodes, members, ARRAY_LEN(members)));
    struct datagram_nodes *fewer = datagram_nodes_new(nodes, members, 2);
    assert_null(named(fewer, "released"));
    mem_free(fewer);
    mem_free(nodes);
}

static void test_a_dead_member_is_gone_after_it_ignores_pings(UNUSED void **state)
{
    struct proxy_member members[] = {member("a", "192.0.2.1:7947", 7948, false),
                                     member("b", "192.0.2.2:7947", 7948, true)};
    struct datagram_nodes *nodes = datagram_nodes_new(NULL, members, 2);
    struct datagram_node *dead = named(nodes, "a");
    assert_true(datagram_node_begin_ping(dead, 1000, false));
    assert_false(datagram_node_begin_ping(dead, 1100, false));
    assert_true(datagram_node_begin_ping(dead, 1200, false));
    assert_false(datagram_node_is_gone(dead, 60000));
    assert_true(datagram_node_begin_ping(dead, 1400, false));
    assert_false(datagram_node_is_gone(dead, 1999));
    assert_true(datagram_node_is_gone(dead, 2000));

    members[1].is_running = false;
    struct datagram_nodes *next = datagram_nodes_new(nodes, members, 2);
    assert_true(datagram_node_is_gone(named(next, "a"), 2000));
    assert_false(datagram_node_is_gone(named(next, "b"), 2000));
    datagram_node_note_pong(named(next, "a"));
    assert_false(datagram_node_is_gone(named(next, "a"), 60000));
    mem_free(next);
    mem_free(nodes);
}

static void test_a_running_member_is_reachable_while_it_answers(UNUSED void **state)
{
    const struct proxy_member members[] = {member("a", "192.0.2.1:7947", 7948, true),
                                           member("b", "192.0.2.2:7947", 0, true)};
    struct datagram_nodes *old = datagram_nodes_new(NULL, members, 1);
    assert_int_equal(datagram_node_reach(named(old, "a")), REACH_PENDING);
    assert_true(datagram_node_begin_ping(named(old, "a"), 1000, false));
    datagram_node_note_pong(named(old, "a"));

    struct datagram_nodes *nodes = datagram_nodes_new(old, members, 2);
    struct datagram_node *node = named(nodes, "a");
    assert_int_equal(datagram_node_reach(named(nodes, "b")), REACH_NONE);
    assert_false(datagram_node_begin_ping(node, 1400, true));
    assert_false(datagram_node_begin_ping(node, 10000, false));
    for (uint64_t now_ms = 10000; now_ms < 11600; now_ms += DATAGRAM_PING_RETRY_MS) {
        assert_int_equal(datagram_node_reach(node), REACH_PROVEN);
        assert_true(datagram_node_begin_ping(node, now_ms, true));
    }
    assert_int_equal(datagram_node_reach(node), REACH_NONE);
    assert_false(datagram_node_is_in_doubt(node, 11600));
    assert_false(datagram_node_is_gone(node, 60000));
    assert_false(datagram_node_begin_ping(node, 11600, true));
    assert_true(datagram_node_begin_ping(node, 12400, false));
    datagram_node_note_pong(node);
    assert_int_equal(datagram_node_reach(node), REACH_PROVEN);
    mem_free(nodes);
    mem_free(old);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_members_are_found_by_tag_and_address),
        cmocka_unit_test(test_a_dead_member_is_gone_after_it_ignores_pings),
        cmocka_unit_test(test_a_running_member_is_reachable_while_it_answers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
