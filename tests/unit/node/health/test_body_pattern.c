/*
 * Searches for a body pattern: what matches, and how slow patterns are limited.
 */
#include "node/health/probe_steps.h"
#include "tests/support/unit.h"

enum { MINUTE_MS = 60000 };

static uint64_t now_ms;
static uint64_t tenant;

static enum look_result search(const char *pattern, const char *text, size_t repeat)
{
    struct buf body;
    char why[LOOK_TEXT_MAX];
    buf_init(&body, CHECK_BODY_SEARCH_BYTES);
    for (size_t i = 0; i < repeat; i++) {
        assert_int_equal(buf_puts(&body, text), RC_OK);
    }
    enum look_result result = body_pattern_search(tenant, pattern, &body, now_ms, why);
    assert_true((result == LOOK_GOOD) == (why[0] == '\0'));
    buf_deinit(&body);
    return result;
}

static void test_the_pattern_may_match_anywhere(void **state)
{
    (void)state;
    now_ms += MINUTE_MS;
    assert_int_equal(search("\"role\": *\"(master|primary)\"", "{\"role\": \"master\"}", 1),
                     LOOK_GOOD);
    assert_int_equal(search("^OK$", "OK\n", 1), LOOK_GOOD);
    assert_int_equal(search("^OK$", "NOT OK\n", 1), LOOK_BODY);
    assert_int_equal(search("(?i)ok", "\xff OK", 1), LOOK_GOOD);
    assert_int_equal(search("^$", "", 0), LOOK_GOOD);
    assert_int_equal(search("(", "(", 1), LOOK_BODY);
}

static void test_slow_patterns_share_a_budget(void **state)
{
    (void)state;
    /* Neither backtracking nor quadratic scans, which PCRE2's match limit misses, can go on. */
    static const char *const patterns[] = {"(a+)+[bc]", "a*+[bc]"};
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        now_ms += MINUTE_MS;
        size_t granted = 0;
        while (search(patterns[i], "a", CHECK_BODY_SEARCH_BYTES) == LOOK_BODY) {
            assert_in_range(++granted, 1, 20);
        }
        assert_true(granted > 0);
        assert_int_equal(search(patterns[i], "a", CHECK_BODY_SEARCH_BYTES), LOOK_LOCAL);
        /* An interrupt can count as CPU time, so a fast search gets several attempts. */
        size_t attempts = 0;
        while (search("well", "all is well", 1) != LOOK_GOOD) {
            assert_in_range(++attempts, 1, 20);
        }
    }
}

static bool is_granted(uint64_t to)
{
    tenant = to;
    return search("a*+[bc]", "a", CHECK_BODY_SEARCH_BYTES) != LOOK_LOCAL;
}

static void test_a_tenant_uses_up_only_its_own_share(void **state)
{
    (void)state;
    now_ms += MINUTE_MS;
    for (size_t round = 0; round < 4; round++, now_ms += 1000) {
        for (size_t granted = 0; is_granted(1); granted++) {
            assert_in_range(granted, 0, 20);
        }
        assert_true(is_granted(2));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_pattern_may_match_anywhere),
        cmocka_unit_test(test_slow_patterns_share_a_budget),
        cmocka_unit_test(test_a_tenant_uses_up_only_its_own_share),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
