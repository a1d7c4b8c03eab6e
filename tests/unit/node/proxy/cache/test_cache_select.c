/*
 * Conditions and ranges against a stored response, with the examples of RFC 9110 13 and 14.
 */
#include "tests/support/unit.h"

#include "node/proxy/cache/cache_rules.h"
#include "tests/unit/node/proxy/cache/texts.h"

#define NONE_MATCH(value) HTTP_FIELD("If-None-Match", value)
#define SINCE(value)      HTTP_FIELD("If-Modified-Since", value)
#define RANGE(value)      HTTP_FIELD("Range", value)
#define IF_RANGE(value)   HTTP_FIELD("If-Range", value) RANGE("bytes=0-0")
#define DATE              HTTP_FIELD("Date", NOW)
#define STRONG            DATE HTTP_FIELD("ETag", "\"1\"") HTTP_FIELD("Last-Modified", MINUTE_AGO)
#define WEAK              DATE HTTP_FIELD("ETag", "W/\"1\"") HTTP_FIELD("Last-Modified", NOW)

enum { WHOLE = 0, LENGTH = 10000 };

static void conditions(void **state)
{
    (void)state;
    static const struct {
        const char *request;
        const char *response;
        unsigned status;
    } cases[] = {
        /* 13.1.2, with the weak comparison of 8.8.3.2 */
        {NONE_MATCH("\"1\""), STRONG, 304},
        {NONE_MATCH("W/\"1\""), STRONG, 304},
        {NONE_MATCH("\"1\""), WEAK, 304},
        {NONE_MATCH("W/\"2\""), WEAK, WHOLE},
        {NONE_MATCH("\"2\", \"1\", \"3\""), STRONG, 304},
        {NONE_MATCH("\"2\"") NONE_MATCH("\"1\""), STRONG, 304},
        {NONE_MATCH("\"a,b\""), HTTP_FIELD("ETag", "\"a,b\""), 304},
        {NONE_MATCH("\"A\""), HTTP_FIELD("ETag", "\"a\""), WHOLE},
        {NONE_MATCH("\"*\""), STRONG, WHOLE},
        {NONE_MATCH("*"), DATE, 304},
        {NONE_MATCH("\"1\""), DATE, WHOLE},
        /* 13.1.3, and RFC 9111 4.3.2 for a response without Last-Modified */
        {SINCE(MINUTE_AGO), STRONG, 304},
        {SINCE(NOW), STRONG, 304},
        {SINCE(AN_HOUR_AGO), STRONG, WHOLE},
        {SINCE("yesterday"), STRONG, WHOLE},
        {SINCE(NOW), DATE, 304},
        {SINCE(MINUTE_AGO), DATE, WHOLE},
        /* 13.2.2 */
        {NONE_MATCH("\"2\"") SINCE(NOW), STRONG, WHOLE},
        {NONE_MATCH("\"1\"") SINCE(AN_HOUR_AGO), STRONG, 304},
        {NONE_MATCH("\"1\"") RANGE("bytes=0-0"), STRONG, 304},
        {NONE_MATCH("\"2\"") RANGE("bytes=0-0"), STRONG, 206},
        /* 13.1.5: only an equal, strong validator */
        {IF_RANGE("\"1\""), STRONG, 206},
        {IF_RANGE("\"2\""), STRONG, WHOLE},
        {IF_RANGE("\"1\""), WEAK, WHOLE},
        {IF_RANGE("W/\"1\""), WEAK, WHOLE},
        {IF_RANGE(MINUTE_AGO), STRONG, 206},
        {IF_RANGE(NOW), STRONG, WHOLE},
        {IF_RANGE(NOW), WEAK, WHOLE},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct cache_selection got = cache_select(fields_of(cases[i].request), false, 200,
                                                  fields_of(cases[i].response), LENGTH, NOW_S);
        if (got.status != cases[i].status) {
            fail_msg("%sagainst %sgives %u", cases[i].request, cases[i].response, got.status);
        }
    }
}

/* 14.1.2. A server may ignore several ranges and an invalid one (14.2). */
static void ranges(void **state)
{
    (void)state;
    static const struct {
        const char *request;
        struct cache_selection wanted;
    } cases[] = {
        {RANGE("bytes=0-499"), {206, 0, 500}},
        {RANGE("Bytes=500-999"), {206, 500, 1000}},
        {RANGE("bytes=-500"), {206, 9500, LENGTH}},
        {RANGE("bytes=9500-"), {206, 9500, LENGTH}},
        {RANGE("bytes=9999-10000"), {206, 9999, LENGTH}},
        {RANGE("bytes=-10001"), {206, 0, LENGTH}},
        {RANGE("bytes=1-99999999999999999999999"), {206, 1, LENGTH}},
        {RANGE("bytes=10000-"), {.status = 416}},
        {RANGE("bytes=18446744073709551617-"), {.status = 416}},
        {RANGE("bytes=-0"), {.status = 416}},
        {RANGE("bytes=0-0,-1"), {.status = WHOLE}},
        {RANGE("bytes=5-4"), {.status = WHOLE}},
        {RANGE("bytes=-"), {.status = WHOLE}},
        {RANGE("bytes=5"), {.status = WHOLE}},
        {RANGE("bytes=1-2x"), {.status = WHOLE}},
        {RANGE("bytes="), {.status = WHOLE}},
        {RANGE("lines=1-2"), {.status = WHOLE}},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct cache_selection got =
            cache_select(fields_of(cases[i].request), false, 200, fields_of(STRONG), LENGTH, NOW_S);
        const struct cache_selection *wanted = &cases[i].wanted;
        if (got.status != wanted->status || got.first != wanted->first || got.end != wanted->end) {
            fail_msg("%sgives %u", cases[i].request, got.status);
        }
    }
}

/* 13.2.1 and 14.2 */
static void what_ignores_conditions_and_ranges(void **state)
{
    (void)state;
    const struct http_fields range = fields_of(RANGE("bytes=0-0")), stored = fields_of(STRONG);
    const struct http_fields condition = fields_of(NONE_MATCH("\"1\""));
    assert_int_equal(cache_select(condition, false, 404, stored, LENGTH, NOW_S).status, WHOLE);
    assert_int_equal(cache_select(condition, false, 301, stored, LENGTH, NOW_S).status, WHOLE);
    assert_int_equal(cache_select(condition, true, 200, stored, LENGTH, NOW_S).status, 304);
    assert_int_equal(cache_select(range, true, 200, stored, LENGTH, NOW_S).status, WHOLE);
    assert_int_equal(cache_select(range, false, 404, stored, LENGTH, NOW_S).status, WHOLE);
    assert_int_equal(cache_select(range, false, 200, stored, 0, NOW_S).status, WHOLE);
    assert_int_equal(cache_select(range, false, 200, stored, CACHE_LENGTH_UNKNOWN, NOW_S).status,
                     WHOLE);
}

/* 14.4 */
static void complete_lengths(void **state)
{
    (void)state;
#define LENGTH_IN(value) cache_complete_length(fields_of(HTTP_FIELD("Content-Range", value)))
    assert_int_equal(LENGTH_IN("bytes 42-1233/1234"), 1234);
    assert_int_equal(LENGTH_IN("bytes 42-1233/*"), CACHE_LENGTH_UNKNOWN);
    assert_int_equal(LENGTH_IN("bytes 42-1233"), CACHE_LENGTH_UNKNOWN);
    assert_int_equal(LENGTH_IN("lines 1-2/3"), CACHE_LENGTH_UNKNOWN);
    assert_int_equal(cache_complete_length(fields_of(DATE)), CACHE_LENGTH_UNKNOWN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(conditions),
        cmocka_unit_test(ranges),
        cmocka_unit_test(what_ignores_conditions_and_ranges),
        cmocka_unit_test(complete_lengths),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
