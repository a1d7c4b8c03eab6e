/*
 * The parts of URLs, escapes and masks.
 */
#include "node/base/url.h"
#include "tests/support/unit.h"

static void test_only_two_slashes_before_the_path_begin_an_authority(UNUSED void **state)
{
    static const struct {
        const char *url, *authority, *rest;
        bool is_plain;
    } rows[] = {
        {"https://a.test:1/x?y#z", "a.test:1", "/x?y#z", true},
        {"http://a.test?u=me@b.test", "a.test", "?u=me@b.test", true},
        {"https://a.test#@b.test", "a.test", "#@b.test", true},
        {"https://me@a.test", "me@a.test", "", false},
        {"httpS://a.test", "a.test", "", false},
        {"https:x://a.test", "a.test", "", false},
        {"https:///x", "", "/x", false},
        {"//a.test/x", "a.test", "/x", false},
        {"https:/a.test", NULL, "https:/a.test", false},
        {"a.test//x", NULL, "a.test//x", false},
        {"?next=https://a.test", NULL, "?next=https://a.test", false},
        {"", NULL, "", false},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct url_parts parts = url_split(rows[i].url, strlen(rows[i].url));
        assert_string_equal(parts.rest, rows[i].rest);
        assert_int_equal(url_has_plain_origin(rows[i].url, true), rows[i].is_plain);
        assert_int_equal(parts.authority != NULL, rows[i].authority != NULL);
        if (rows[i].authority != NULL) {
            assert_int_equal(parts.authority_len, strlen(rows[i].authority));
            assert_memory_equal(parts.authority, rows[i].authority, parts.authority_len);
        }
    }
    assert_false(url_has_plain_origin("http://a.test", false));
}

static void test_escapes_round_trip_and_malformed_ones_stay(UNUSED void **state)
{
    for (int byte = 0; byte < 256; byte++) {
        char escape[3];
        assert_int_equal(url_escape_value(url_write_escape((char)byte, escape), 3), byte);
        assert_int_equal(url_escape_value(escape, 2), -1);
    }
    const char text[] = "%2f%+1%%41%4";
    char decoded[sizeof(text)] = "";
    for (size_t at = 0, used = 0; at < strlen(text); used++) {
        decoded[used] = url_take_byte(text, strlen(text), &at);
    }
    assert_string_equal(decoded, "/%+1%A%4");
}

static bool is_k(UNUSED const void *arg, const char *name, size_t len)
{
    return len == 1 && name[0] == 'k';
}

static void test_a_mask_grows_only_into_another_buffer(UNUSED void **state)
{
    const struct url_mask mask = {is_k, NULL, "***"};
    char text[] = "/?k=1&k=&kk=2&next=/a?k=se;cret; k=12345";
    char out[64] = "";
    (void)url_mask_parameters(&mask, text, strlen(text), out);
    assert_string_equal(out, "/?k=***&k=&kk=2&next=/a?k=***; k=***");
    text[url_mask_parameters(&mask, text, strlen(text), text)] = '\0';
    assert_string_equal(text, "/?k=*&k=&kk=2&next=/a?k=***; k=***");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_two_slashes_before_the_path_begin_an_authority),
        cmocka_unit_test(test_escapes_round_trip_and_malformed_ones_stay),
        cmocka_unit_test(test_a_mask_grows_only_into_another_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
