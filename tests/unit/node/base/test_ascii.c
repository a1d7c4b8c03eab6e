/*
 * Tests the comparisons and decimal numbers at their limits.
 */
#include "node/base/ascii.h"
#include "tests/support/unit.h"

static int64_t parse(const char *text, int64_t max)
{
    return decimal_parse(text, strlen(text), max);
}

static void test_decimal_parse(void **state)
{
    (void)state;
    static const char *const refused[] = {"", "65536", "655350", "-1", "+1", " 1", "1:", "\xb1"};
    for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
        assert_int_equal(parse(refused[i], UINT16_MAX), -1);
    }
    assert_int_equal(parse("0065535", UINT16_MAX), UINT16_MAX);
    assert_int_equal(parse("0", 0), 0);
    assert_int_equal(parse("1", 0), -1);
    assert_int_equal(parse("9223372036854775807", INT64_MAX), INT64_MAX);
    assert_int_equal(parse("9223372036854775808", INT64_MAX), -1);
    assert_int_equal(parse("18446744073709551617", INT64_MAX), -1);
}

static void test_decimal_prepend(void **state)
{
    (void)state;
    char text[DECIMAL_DIGITS_MAX + 1] = {0};
    assert_string_equal(decimal_prepend(text + DECIMAL_DIGITS_MAX, 0), "0");
    assert_ptr_equal(decimal_prepend(text + DECIMAL_DIGITS_MAX, UINT64_MAX), text);
    assert_string_equal(text, "18446744073709551615");
}

static void test_comparisons_stop_at_the_length(void **state)
{
    (void)state;
    assert_true(ascii_equals("Hosts", 4, "Host"));
    assert_false(ascii_equals("Hosts", 4, "host"));
    assert_true(ascii_equals_nocase("Hosts", 4, "host"));
    assert_false(ascii_equals_nocase("Hosts", 5, "host"));
    assert_true(ascii_starts_nocase("Hosts", 5, "host"));
    assert_false(ascii_starts_nocase("Hosts", 3, "host"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_decimal_parse),
        cmocka_unit_test(test_decimal_prepend),
        cmocka_unit_test(test_comparisons_stop_at_the_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
