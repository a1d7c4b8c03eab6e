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
    assert_false(datagram_node_begin_ping(named(nodes, "b"), 1000));
    assert_true(datagram_node_begin_ping(dead, 1000));
    assert_false(datagram_node_begin_ping(dead, 1100));
    assert_true(datagram_node_begin_ping(dead, 1200));
    assert_false(datagram_node_is_gone(dead, 60000));
    assert_true(datagram_node_begin_ping(dead, 1400));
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_members_are_found_by_tag_and_address),
        cmocka_unit_test(test_a_dead_member_is_gone_after_it_ignores_pings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
