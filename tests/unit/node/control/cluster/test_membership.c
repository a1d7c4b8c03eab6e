/*
 * Lists of node names in messages.
 */
#include "tests/support/unit.h"

#include "gossip/core/gossip.h"
#include "node/control/cluster/membership.h"

#include <string.h>

static void a_full_list_ends_with_a_count(void **state)
{
    (void)state;
    struct node_names names = {0};
    node_names_add(&names, "r1");
    node_names_add(&names, "r2");
    assert_string_equal(names.text, "r1, r2");
    char longest[GOSSIP_NAME_MAX] = "";
    memset(longest, 'x', sizeof(longest) - 1);
    for (size_t i = 2; i < GOSSIP_MEMBERS_MAX; i++) {
        node_names_add(&names, i < 5 ? longest : "r");
    }
    assert_string_equal(strrchr(names.text, 'x'), "x and 1020 more");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_full_list_ends_with_a_count)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
