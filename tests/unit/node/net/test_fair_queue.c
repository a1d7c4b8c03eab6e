/*
 * fair_queue: turns, displacement and spare slots.
 */
#include "tests/support/unit.h"

#include "node/net/fair_queue.h"

enum { SLOTS = 12, SPARE = 2, TENANTS = 4, JOBS = 20 };

static struct fair_queue queue;
static struct fair_job jobs[TENANTS][JOBS];

static void add_all(size_t tenant, bool is_retry)
{
    for (size_t i = 0; i < JOBS; i++) {
        fair_add(&queue, &jobs[tenant][i], tenant, is_retry);
    }
}

/* Starts all that may start, and returns the slots of the tenant. */
static size_t run(size_t tenant, bool is_retry, bool displaces)
{
    add_all(tenant, is_retry);
    struct fair_job *job, *displaced = NULL;
    while ((job = fair_next(&queue, SLOTS, SPARE, displaces ? &displaced : NULL)) != NULL) {
        if (displaced != NULL) {
            fair_remove(&queue, displaced);
        }
        fair_start(&queue, job);
    }
    size_t held = 0;
    for (size_t i = 0; i < JOBS; i++) {
        held += jobs[tenant][i].is_running;
    }
    return held;
}

static int clear(void **state UNUSED)
{
    for (size_t i = 0; i < (size_t)TENANTS * JOBS; i++) {
        fair_remove(&queue, &jobs[i / JOBS][i % JOBS]);
    }
    return queue.accounts[false] != NULL || queue.accounts[true] != NULL;
}

static void a_later_tenant_gets_an_equal_share(void **state UNUSED)
{
    for (size_t tenant = 0; tenant < TENANTS; tenant++) {
        assert_int_equal(run(tenant, false, true), SLOTS / (tenant + 1));
    }
    assert_true(jobs[0][0].is_running); /* the oldest jobs can finish */
}

static void retries_share_half_of_the_slots(void **state UNUSED)
{
    assert_int_equal(run(0, true, true), SLOTS / 2);
    assert_int_equal(run(1, true, true), SLOTS / 4);
    assert_int_equal(run(2, false, true), SLOTS / 2);
}

static void spare_slots_are_bounded(void **state UNUSED)
{
    static const size_t expected[TENANTS] = {SLOTS, 1, 1, 0};
    for (size_t tenant = 0; tenant < TENANTS; tenant++) {
        assert_int_equal(run(tenant, false, false), expected[tenant]);
    }
}

static void tenants_take_turns_however_soon_their_jobs_end(void **state UNUSED)
{
    add_all(0, false);
    add_all(1, false);
    for (size_t i = 0; i < SLOTS; i++) {
        struct fair_job *job = fair_next(&queue, SLOTS, SPARE, NULL);
        assert_ptr_equal(job, &jobs[i % 2][i / 2]);
        fair_start(&queue, job);
        fair_remove(&queue, &jobs[0][i / 2]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_later_tenant_gets_an_equal_share, clear),
        cmocka_unit_test_teardown(retries_share_half_of_the_slots, clear),
        cmocka_unit_test_teardown(spare_slots_are_bounded, clear),
        cmocka_unit_test_teardown(tenants_take_turns_however_soon_their_jobs_end, clear),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
