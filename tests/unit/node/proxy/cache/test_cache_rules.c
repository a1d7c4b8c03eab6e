/*
 * Directives, dates, freshness and what may be stored. The expected values are those of RFC 9110,
 * RFC 9111, RFC 9213 and RFC 5861, and where those leave a choice, of docs/reference/cache.md.
 */
#include "tests/support/unit.h"

#include "node/proxy/cache/cache_rules.h"
#include "tests/unit/node/proxy/cache/texts.h"

#define CC(value)  HTTP_FIELD("Cache-Control", value)
#define CDN(value) HTTP_FIELD("CDN-Cache-Control", value)
#define ETAG       HTTP_FIELD("ETag", "\"1\"")
#define MODIFIED   HTTP_FIELD("Last-Modified", AN_HOUR_AGO)

static const struct cache_options no_options = {-1, -1, -1, -1, NULL, 0, false};
static const struct cache_request_facts anonymous = {0};
static const struct cache_clock now = {.wall_s = NOW_S};

static struct cache_freshness freshness_with(const char *lines, struct cache_options options)
{
    struct cache_freshness freshness;
    (void)cache_evaluate(200, fields_of(lines), &anonymous, &options, now, &freshness);
    return freshness;
}

static enum cache_refusal refusal_of(unsigned status, const char *lines,
                                     const struct cache_request_facts *request)
{
    struct cache_freshness freshness;
    return cache_evaluate(status, fields_of(lines), request, &no_options, now, &freshness);
}

static void expect(const char *input, int64_t got, int64_t wanted)
{
    if (got != wanted) {
        fail_msg("%s gives %lld instead of %lld", input, (long long)got, (long long)wanted);
    }
}

/* RFC 9110 5.6.1 and 5.6.4 */
static void lists_skip_empty_members_and_keep_quoted_strings(void **state)
{
    (void)state;
    static const char *const members[] = {"a", "b=\"x, \\\", y\"", "c=\"open", "d"};
    struct cache_text member, rest = text_of(" ,a\t,, b=\"x, \\\", y\" ,c=\"open, d,");
    for (size_t i = 0; i < ARRAY_LEN(members); i++) {
        assert_true(cache_list_next(&rest, ",", &member));
        assert_true(cache_text_is(member, members[i]));
    }
    assert_false(cache_list_next(&rest, ",", &member));
}

/* RFC 9110 5.6.7 */
static void dates(void **state)
{
    (void)state;
    enum { IN_2026_S = 1767225600 };
    static const struct {
        const char *text;
        int64_t seconds; /* -1: invalid */
    } cases[] = {
        {NOW, NOW_S},
        {"Sunday, 06-Nov-94 08:49:37 GMT", NOW_S},
        {"Sun Nov  6 08:49:37 1994", NOW_S},
        {"Wed Nov 16 08:49:37 1994", NOW_S + 10 * 86400},
        {"Thu, 01 Jan 1970 00:00:00 GMT", 0},
        {"Tue, 19 Jan 2038 03:14:08 GMT", INT64_C(2147483648)},
        {"Fri, 31 Dec 9999 23:59:59 GMT", INT64_C(253402300799)},
        {"Wednesday, 01-Jan-70 00:00:00 GMT", INT64_C(3155760000)}, /* 44 years ahead */
        {"Tuesday, 01-Jan-80 00:00:00 GMT", 315532800},             /* not 54 years ahead */
        {"", -1},
        {"0", -1},
        {"-1", -1},
        {"Sun, 06 Nov 1994 08:49:37 UTC", -1},
        {"Sun, 06 Nov 1994 08:49:37", -1},
        {"Sun 06 Nov 1994 08:49:37 GMT", -1},
        {"Sun, 06 Nov 1994 24:49:37 GMT", -1},
        {"Sun, 06 Nov 1994 8:49:37 GMT", -1},
        {"Sun, 06  Nov  1994 08:49:37 GMT", -1},
        {NOW ", " NOW, -1},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int64_t seconds = 0;
        bool is_valid = cache_parse_date(text_of(cases[i].text), IN_2026_S, &seconds);
        expect(cases[i].text, is_valid ? seconds : -1, cases[i].seconds);
    }
}

static void lifetimes(void **state)
{
    (void)state;
    static const struct {
        const char *lines;
        int64_t seconds;
    } cases[] = {
        /* RFC 9111 5.2 and 1.2.2 */
        {CC("max-age=60"), 60},
        {CC("MAX-AGE=060"), 60},
        {CC("max-age=\"60\""), 60},
        {CC("x=\"max-age=5, no-cache\", max-age=60"), 60},
        {CC("public") CC("max-age=60"), 60},
        {CC("max-age=99999999999999999999999"), INT64_C(2147483648)},
        /* 4.2.1: the precedence, the first of two, and invalid values are stale */
        {CC("max-age=60, s-maxage=5"), 5},
        {CC("max-age=5") HTTP_FIELD("Expires", IN_A_MINUTE), 5},
        {CC("max-age=5, max-age=60"), 5},
        {CC("max-age=-60") MODIFIED, 0},
        {CC("max-age='60'"), 0},
        {CC("max-age=60s"), 0},
        {CC("max-age") MODIFIED, 0},
        {CC("max-age=60, no-cache"), 0},
        /* 5.3 */
        {HTTP_FIELD("Expires", IN_A_MINUTE), 60},
        {HTTP_FIELD("Expires", IN_A_MINUTE) HTTP_FIELD("Date", MINUTE_AGO), 120},
        {HTTP_FIELD("Expires", MINUTE_AGO) MODIFIED, 0},
        {HTTP_FIELD("Expires", "0") MODIFIED, 0},
        /* 4.2.2 */
        {MODIFIED, 360},
        {HTTP_FIELD("Last-Modified", "Thu, 01 Jan 1970 00:00:00 GMT"), 86400},
        {HTTP_FIELD("Last-Modified", IN_A_MINUTE), 0},
        {ETAG, 0},
        /* RFC 9213 2.2, and 2.1: a field that is empty or no dictionary is ignored */
        {CDN("max-age=600") CC("max-age=60, s-maxage=120"), 600},
        {CDN("max-age=600") CC("no-store"), 600},
        {CDN("public, max-age=600") CC("private"), 600},
        {CDN("must-revalidate") CC("max-age=60") HTTP_FIELD("Expires", IN_A_MINUTE), 0},
        {CDN("") CC("max-age=60"), 60},
        {CDN("max-age=600, &&") CC("max-age=60"), 60},
        {CDN("max-age=\"600\"") CC("max-age=60"), 60},
        {HTTP_FIELD("Surrogate-Control", "max-age=600;skein") CC("max-age=60"), 600},
        {HTTP_FIELD("Surrogate-Control", "max-age=600;other") CC("max-age=60"), 60},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect(cases[i].lines, freshness_with(cases[i].lines, no_options).lifetime_ms,
               cases[i].seconds * 1000);
    }
}

/* RFC 9111 4.2.3 and 5.1, for a response that took two seconds */
static void ages(void **state)
{
    (void)state;
    static const struct {
        const char *lines;
        int64_t seconds;
    } cases[] = {
        {HTTP_FIELD("Age", "30") HTTP_FIELD("Date", NOW), 32},
        {HTTP_FIELD("Age", "30") HTTP_FIELD("Date", MINUTE_AGO), 60},
        {HTTP_FIELD("Age", "90") HTTP_FIELD("Date", MINUTE_AGO), 92},
        {HTTP_FIELD("Age", "30") HTTP_FIELD("Date", IN_A_MINUTE), 32},
        {HTTP_FIELD("Age", "30, 500"), 32},
        {HTTP_FIELD("Age", "30") HTTP_FIELD("Age", "500"), 32},
        {HTTP_FIELD("Age", "30.5"), 0},
        {HTTP_FIELD("Age", "-500") HTTP_FIELD("Date", MINUTE_AGO), 60},
        {HTTP_FIELD("Age", "old") HTTP_FIELD("Date", MINUTE_AGO), 60},
        {HTTP_FIELD("Age", "99999999999999999999999"), INT64_C(2147483648) + 2},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct cache_freshness freshness;
        (void)cache_evaluate(200, fields_of(cases[i].lines), &anonymous, &no_options,
                             (struct cache_clock){NOW_S, 2000}, &freshness);
        expect(cases[i].lines, freshness.age_ms, cases[i].seconds * 1000);
    }
}

/* RFC 9111 3 */
static void what_is_stored(void **state)
{
    (void)state;
    static const struct {
        const char *lines;
        unsigned status;
        enum cache_refusal refusal;
    } cases[] = {
        {CC("max-age=60"), 200, CACHE_ACCEPTED},
        {CC("max-age=60"), 599, CACHE_ACCEPTED},
        {CC("no-cache") ETAG, 200, CACHE_ACCEPTED},
        {CC("no-cache"), 200, CACHE_REFUSED_LIFETIME},
        {"", 200, CACHE_REFUSED_LIFETIME},
        {CC("max-age=60") HTTP_FIELD("Age", "60"), 200, CACHE_REFUSED_LIFETIME},
        {MODIFIED, 404, CACHE_ACCEPTED}, /* RFC 9110 15.1 */
        {MODIFIED, 302, CACHE_REFUSED_LIFETIME},
        {MODIFIED, 500, CACHE_REFUSED_LIFETIME},
        {MODIFIED CC("public"), 302, CACHE_ACCEPTED},
        {CC("max-age=60"), 103, CACHE_REFUSED_STATUS},
        {CC("max-age=60"), 206, CACHE_REFUSED_STATUS},
        {CC("max-age=60"), 304, CACHE_REFUSED_STATUS},
        {CC("max-age=60"), 429, CACHE_REFUSED_STATUS}, /* RFC 6585 4 */
        {CC("max-age=60") CC("No-Store"), 200, CACHE_REFUSED_NO_STORE},
        {CC("max-age=60, no-store, must-understand"), 200, CACHE_ACCEPTED}, /* 5.2.2.3 */
        {CC("max-age=60, no-store, must-understand"), 599, CACHE_REFUSED_STATUS},
        {CC("public, s-maxage=60, private"), 200, CACHE_REFUSED_PRIVATE},
        {CC("max-age=60, private=\"X-User\""), 200, CACHE_REFUSED_PRIVATE},
        {CC("max-age=60; private"), 200, CACHE_REFUSED_PRIVATE},
        {CC("max-age=60, x=\"open, private"), 200, CACHE_REFUSED_PRIVATE},
        {CDN("private") CC("max-age=60"), 200, CACHE_REFUSED_PRIVATE},
        {CDN("no-store") CC("max-age=60"), 200, CACHE_REFUSED_NO_STORE},
        {CDN("max-age=60, &&") CC("no-store"), 200, CACHE_REFUSED_NO_STORE},
        {CC("public, max-age=60") HTTP_FIELD("set-cookie", "a=b"), 200, CACHE_REFUSED_SET_COOKIE},
        {CC("max-age=60") HTTP_FIELD("Vary", "a") HTTP_FIELD("Vary", "b, *"), 200,
         CACHE_REFUSED_VARY},
        {CC("max-age=60") HTTP_FIELD("Vary", "a b"), 200, CACHE_REFUSED_VARY},
        {CC("max-age=60") HTTP_FIELD("Content-Type", "text/event-stream; charset=utf-8"), 200,
         CACHE_REFUSED_STREAM},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        expect(cases[i].lines, refusal_of(cases[i].status, cases[i].lines, &anonymous),
               cases[i].refusal);
    }
}

/* RFC 9111 3.5. A request gets only what it could have stored. */
static void credentials_and_cookies_need_permission(void **state)
{
    (void)state;
    static const struct cache_request_facts authenticated = {.is_authenticated = true};
    static const struct cache_request_facts with_cookies = {.has_cookies = true};
    static const struct {
        const char *lines;
        const struct cache_request_facts *request;
        enum cache_refusal refusal;
    } cases[] = {
        {CC("max-age=60"), &authenticated, CACHE_REFUSED_AUTHENTICATED},
        {CC("max-age=60, must-revalidate"), &authenticated, CACHE_REFUSED_AUTHENTICATED},
        {CC("max-age=60, x=\"public\""), &authenticated, CACHE_REFUSED_AUTHENTICATED},
        {CDN("max-age=60"), &authenticated, CACHE_REFUSED_AUTHENTICATED},
        {CC("max-age=60, public"), &authenticated, CACHE_ACCEPTED},
        {CC("s-maxage=60"), &authenticated, CACHE_ACCEPTED},
        {CC("public, max-age=0") ETAG, &authenticated, CACHE_REFUSED_AUTHENTICATED},
        {CC("public, no-cache") ETAG, &with_cookies, CACHE_REFUSED_COOKIES},
        {CC("public") MODIFIED, &with_cookies, CACHE_REFUSED_COOKIES},
        {MODIFIED, &with_cookies, CACHE_REFUSED_COOKIES},
        {CC("max-age=0") ETAG, &with_cookies, CACHE_REFUSED_COOKIES},
        {CC("max-age=60"), &with_cookies, CACHE_REFUSED_COOKIES},
        {CC("max-age=60, immutable"), &with_cookies, CACHE_ACCEPTED},
        {CC("s-maxage=60"), &with_cookies, CACHE_ACCEPTED},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *lines = cases[i].lines;
        struct cache_freshness stored = freshness_with(lines, no_options);
        expect(lines, refusal_of(200, lines, cases[i].request), cases[i].refusal);
        expect(lines, cache_choose_use(&stored, 0, 1000, cases[i].request),
               cases[i].refusal == CACHE_ACCEPTED ? CACHE_USE_FRESH : CACHE_USE_NEVER);
    }
}

/* RFC 9111 4.2, 4.2.4 and 5.2.1, and RFC 5861 3 */
static void which_requests_a_response_satisfies(void **state)
{
    (void)state;
    static const struct {
        const char *response;
        const char *request;
        int age_s;
        enum cache_use use;
    } cases[] = {
        {CC("max-age=60"), "", 59, CACHE_USE_FRESH},
        {CC("max-age=60"), "", 60, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=60"), "no-cache", 0, CACHE_USE_AFTER_REQUEST},
        {CC("max-age=60"), "max-age=10", 10, CACHE_USE_FRESH},
        {CC("max-age=60"), "max-age=10", 11, CACHE_USE_AFTER_REQUEST},
        {CC("max-age=60"), "min-fresh=10", 50, CACHE_USE_FRESH},
        {CC("max-age=60"), "min-fresh=10", 51, CACHE_USE_AFTER_REQUEST},
        {CC("max-age=60"), "max-stale=10", 69, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=60"), "max-stale=10", 71, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=60"), "max-stale", 99999, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=60, must-revalidate"), "max-stale", 61, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=60, proxy-revalidate"), "max-stale", 61, CACHE_USE_AFTER_VALIDATION},
        {CC("s-maxage=60"), "max-stale", 61, CACHE_USE_AFTER_VALIDATION},
        {CC("no-cache"), "max-stale", 0, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=600, stale-while-revalidate=30"), "", 629, CACHE_USE_REVALIDATING},
        {CC("max-age=600, stale-while-revalidate=30"), "", 631, CACHE_USE_AFTER_VALIDATION},
        {CC("max-age=600, stale-while-revalidate=30, must-revalidate"), "", 601,
         CACHE_USE_AFTER_VALIDATION},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct cache_freshness stored = freshness_with(cases[i].response, no_options);
        struct cache_request_facts request = {0};
        int64_t age_ms = cases[i].age_s * INT64_C(1000);
        cache_parse_cache_control(text_of(cases[i].request), &request.directives);
        if (cache_choose_use(&stored, age_ms, stored.lifetime_ms - age_ms, &request) !=
            cases[i].use) {
            fail_msg("%s for \"%s\" at %d s", cases[i].response, cases[i].request, cases[i].age_s);
        }
    }
}

static void the_options_of_a_route_yield_to_the_response(void **state)
{
    (void)state;
    const struct cache_options options = {.default_ttl_ms = 5000,
                                          .max_ttl_ms = 100000,
                                          .stale_while_revalidate_ms = 7000,
                                          .stale_if_error_ms = 9000};
    struct cache_freshness got = freshness_with(MODIFIED, options);
    assert_int_equal(got.lifetime_ms, 5000);
    assert_int_equal(got.while_revalidating_ms, 7000);
    assert_int_equal(got.if_error_ms, 9000);
    got = freshness_with(CC("max-age=60, stale-while-revalidate=0, stale-if-error=1200"), options);
    assert_int_equal(got.lifetime_ms, 60000);
    assert_int_equal(got.while_revalidating_ms, 0);
    assert_int_equal(got.if_error_ms, 1200000);
    got = freshness_with(CC("s-maxage=60"), options);
    assert_int_equal(got.while_revalidating_ms, 7000);
    assert_int_equal(got.if_error_ms, 9000);
    assert_int_equal(freshness_with(CC("s-maxage=60"), no_options).if_unreachable_ms, 0);
    got = freshness_with(CC("max-age=600, must-revalidate"), options);
    assert_int_equal(got.lifetime_ms, 100000);
    assert_int_equal(got.while_revalidating_ms + got.if_error_ms + got.if_unreachable_ms, 0);
    assert_int_equal(freshness_with(CC("max-age=0"), options).lifetime_ms, 0);
    assert_int_equal(freshness_with(HTTP_FIELD("Expires", "0"), options).lifetime_ms, 0);
    assert_int_equal(cache_evaluate(500, HTTP_NO_FIELDS, &anonymous, &options, now, &got),
                     CACHE_REFUSED_LIFETIME);
}

/* RFC 9211 2.8 makes a detail a string or a token, and the node writes it without quotes. */
static void every_detail_is_a_token(void **state)
{
    (void)state;
#define X(name, detail, cause) name,
    static const enum cache_refusal refusals[] = {CACHE_REFUSALS(X)};
#undef X
    for (size_t i = 1; i < ARRAY_LEN(refusals); i++) {
        const char *detail = cache_refusal_detail(refusals[i]);
        assert_in_range(detail[0], 'a', 'z');
        assert_true(h1_is_token(detail, strlen(detail)));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_skip_empty_members_and_keep_quoted_strings),
        cmocka_unit_test(dates),
        cmocka_unit_test(lifetimes),
        cmocka_unit_test(ages),
        cmocka_unit_test(what_is_stored),
        cmocka_unit_test(credentials_and_cookies_need_permission),
        cmocka_unit_test(which_requests_a_response_satisfies),
        cmocka_unit_test(the_options_of_a_route_yield_to_the_response),
        cmocka_unit_test(every_detail_is_a_token),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
