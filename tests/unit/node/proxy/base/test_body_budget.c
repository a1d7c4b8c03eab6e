/*
 * The shares of the memory for retained requests.
 */
#include "tests/support/unit.h"

#include "node/proxy/base/body_budget.h"

enum { STEP = 64 << 10, MIB = 1 << 20, HOLDERS = 32 };

/* Returns a claim that has grown as far as it may. */
static struct body_claim fill(struct body_budget *budget, size_t space, size_t route, size_t client)
{
    struct body_claim claim = {.accounts = {(uint16_t)space, (uint16_t)route, (uint16_t)client}};
    bool grows = true;
    while (grows) {
        grows = body_claim_resize(budget, &claim, claim.bytes + STEP);
    }
    return claim;
}

static void a_client_a_route_and_a_namespace_get_only_their_share(void **state)
{
    (void)state;
    static struct body_budget budget;
    assert_int_equal(fill(&budget, 0, 0, 0).bytes, BODY_BUDGET_BYTES / 4);
    for (size_t i = 1; i < HOLDERS; i++) {
        (void)fill(&budget, 0, 0, i);
    }
    assert_in_range(budget.total, BODY_BUDGET_BYTES / 3 - MIB, BODY_BUDGET_BYTES / 3);
    for (size_t i = HOLDERS; i < (size_t)2 * HOLDERS; i++) {
        (void)fill(&budget, 0, i, i);
    }
    assert_in_range(budget.total, BODY_BUDGET_BYTES / 2 - MIB, BODY_BUDGET_BYTES / 2);
    assert_true(fill(&budget, 1, 1, (size_t)2 * HOLDERS).bytes >= 16 * MIB);
}

static void released_claims_leave_nothing_behind(void **state)
{
    (void)state;
    static struct body_budget budget, empty;
    struct body_claim claims[HOLDERS];
    for (size_t i = 0; i < HOLDERS; i++) {
        claims[i] = fill(&budget, i % 3, i % 7, i);
    }
    assert_false(body_claim_resize(&budget, &claims[0], SIZE_MAX));
    for (size_t i = 0; i < HOLDERS; i++) {
        assert_true(body_claim_resize(&budget, &claims[i], claims[i].bytes / 2));
        assert_true(body_claim_resize(&budget, &claims[i], 0));
    }
    assert_memory_equal(&budget, &empty, sizeof(budget));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_client_a_route_and_a_namespace_get_only_their_share),
        cmocka_unit_test(released_claims_leave_nothing_behind),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
