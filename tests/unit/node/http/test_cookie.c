/*
 * Tests the cookie lookup that matching, affinity and the access log share.
 */
#include "node/http/cookie.h"
#include "tests/support/unit.h"

static void test_first_cookie_of_the_name_without_blanks(void **state)
{
    (void)state;
    static const char text[] = "GET / HTTP/1.1\r\nHost: a\r\nCookie: ID=0; id; ids=1\r\n"
                               "Cookie: empty=;\tid=2=3 \t; id=4\r\n\r\n";
    struct h1_field fields[4];
    const struct h1_limits limits = {sizeof(text), ARRAY_LEN(fields), sizeof(text)};
    struct h1_scan scan = {0};
    struct h1_head head;
    h1_head_init(&head, fields, ARRAY_LEN(fields));
    assert_int_equal(h1_parse_request(&scan, text, sizeof(text) - 1, &limits, &head), RC_OK);

    struct template_value value = cookie_find(&head, text, "id", 2);
    assert_int_equal(value.len, 3);
    assert_memory_equal(value.at, "2=3", 3);
    value = cookie_find(&head, text, "empty", 5);
    assert_non_null(value.at);
    assert_int_equal(value.len, 0);
    assert_null(cookie_find(&head, text, "i", 1).at);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_first_cookie_of_the_name_without_blanks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
