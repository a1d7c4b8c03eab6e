/*
 * Tests access by path to values that are present, absent or of another type.
 */
#include "proto/codec/json_path.h"
#include "tests/support/unit.h"

static int setup(void **state)
{
    *state = json_pack("{s:{s:{s:s, s:s, s:i}, s:[s]}, s:s}", "a", "b", "text", "x", "empty", "",
                       "count", -7, "list", "item", "dotted.key", "y");
    return *state == NULL;
}

static int teardown(void **state)
{
    json_decref(*state);
    return 0;
}

static void test_present_values(void **state)
{
    const json_t *root = *state;
    assert_ptr_equal(value_at(root, "a"), json_object_get(root, "a"));
    assert_string_equal(text_at(root, "a.b.text"), "x");
    assert_string_equal(text_at_or(root, "a.b.empty", "-"), "");
    assert_true(text_at_is(root, "a.b.text", "x"));
    assert_false(text_at_is(root, "a.b.text", "xy"));
    assert_true(integer_at(root, "a.b.count") == -7);
}

static void test_absent_values(void **state)
{
    static const char *const paths[] = {"",           "z",        "z.b",       "a.",
                                        "a.b.text.z", "a.list.0", "dotted.key"};
    for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
        assert_null(value_at(*state, paths[i]));
        assert_null(text_at_or(*state, paths[i], NULL));
        assert_true(text_at_is(*state, paths[i], ""));
        assert_int_equal(integer_at(*state, paths[i]), 0);
    }
    assert_null(value_at(NULL, "a.b"));
    assert_string_equal(text_of(NULL), "");
}

static void test_other_types_are_absent(void **state)
{
    assert_string_equal(text_at(*state, "a.b.count"), "");
    assert_string_equal(text_at_or(*state, "a.list", "-"), "-");
    assert_int_equal(integer_at(*state, "a.b.text"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_present_values),
        cmocka_unit_test(test_absent_values),
        cmocka_unit_test(test_other_types_are_absent),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
