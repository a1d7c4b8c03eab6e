/*
 * crash_subject: the set of blocked subjects, and signal stacks.
 */
#include "tests/support/unit.h"

#include "node/base/crash_subject.h"

#include <pthread.h>
#include <signal.h>

static void the_set_is_replaced(void **state)
{
    (void)state;
    uint64_t full[CRASH_BLOCKED_MAX];
    for (size_t i = 0; i < ARRAY_LEN(full); i++) {
        full[i] = 100 + i;
    }
    crash_set_blocked((const uint64_t[]){4, 8, 12}, 3);
    crash_set_blocked((const uint64_t[]){16, 12}, 2);
    assert_true(crash_is_blocked(12) && crash_is_blocked(16));
    assert_false(crash_is_blocked(4) || crash_is_blocked(8) || crash_is_blocked(0));
    crash_set_blocked(full, ARRAY_LEN(full));
    for (size_t i = 0; i < ARRAY_LEN(full); i++) {
        assert_true(crash_is_blocked(full[i]));
    }
    crash_set_blocked(NULL, 0);
    assert_false(crash_is_blocked(full[0]));
    assert_int_equal(crash_blocked_slots, 0);
}

static atomic_bool stop;

static void *count_misses(void *misses)
{
    while (!stop) {
        *(size_t *)misses += !crash_is_blocked(12);
    }
    return NULL;
}

static void a_subject_stays_blocked_while_others_change(void **state)
{
    (void)state;
    pthread_t reader;
    size_t misses = 0;
    crash_set_blocked((const uint64_t[]){4, 8, 12}, 3);
    assert_int_equal(pthread_create(&reader, NULL, count_misses, &misses), 0);
    for (uint64_t i = 0; i < 5000; i++) {
        crash_set_blocked((const uint64_t[]){12, 100 + i, 101 + i, 102 + i}, 1 + i % 4);
    }
    stop = true;
    assert_int_equal(pthread_join(reader, NULL), 0);
    assert_int_equal(misses, 0);
}

static void a_thread_gets_a_signal_stack(void **state)
{
    (void)state;
    stack_t current;
    void *stack = crash_stack_begin();
    assert_int_equal(sigaltstack(NULL, &current), 0);
    assert_int_equal(current.ss_flags & SS_DISABLE, 0);
    crash_stack_end(stack);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_set_is_replaced),
        cmocka_unit_test(a_subject_stays_blocked_while_others_change),
        cmocka_unit_test(a_thread_gets_a_signal_stack),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
