/*
 * Only the fact of a member before 0.6 is read by its words.
 */
#include "tests/support/unit.h"

#include "node/base/defs.h"
#include "proto/compat/vip_fact.h"

static void test_the_field_wins_over_the_words(void **state)
{
    (void)state;
    Skein__Facts__VipFact fact = SKEIN__FACTS__VIP_FACT__INIT;
    assert_false(vip_fact_is_unselected(&fact));
    fact.problem = unconst("the Shard \"edge\" does not select this node");
    assert_true(vip_fact_is_unselected(&fact));
    fact.has_unselected = true;
    assert_false(vip_fact_is_unselected(&fact));
    fact.unselected = true;
    fact.problem = unconst("in other words");
    assert_true(vip_fact_is_unselected(&fact));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_the_field_wins_over_the_words)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
