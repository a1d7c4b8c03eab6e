/*
 * policy: what asks for nothing is nothing, what is unsound is refused by its name, and access
 * lists decide.
 */
#include "tests/unit/node/proxy/specs.h"

#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/limits/rate_limits.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/policy.h"

static struct catalog catalog;

#define TEXTS(...)                                                                                 \
    {                                                                                              \
        .items = (const char *const[]){__VA_ARGS__},                                               \
        .count = ARRAY_LEN(((const char *const[]){__VA_ARGS__}))                                   \
    }

static struct policy *make(const struct proxy_policy *from)
{
    struct policy *policy = NULL;
    struct err_info err = {0};
    assert_int_equal(policy_new(&catalog, "ns/r", from, &policy, &err), RC_OK);
    return policy;
}

static void what_asks_for_nothing_is_nothing(void **state)
{
    (void)state;
    assert_null(make(NULL));
    assert_null(make(&(const struct proxy_policy){0}));
    struct policy_base *base = NULL;
    const struct proxy_defaults none = {0};
    assert_int_equal(policy_base_new(&none, &catalog, &base, NULL), RC_OK);
    assert_null(base);
    policy_free(NULL);
    policy_base_unref(NULL);
}

static bool lets_in(const struct policy *policy, const char *text)
{
    struct addr addr;
    assert_int_equal(addr_parse_ip(text, strlen(text), &addr), RC_OK);
    return policy_allows(policy, &addr);
}

static void access_lists(void **state)
{
    (void)state;
    struct policy *policy = make(&(const struct proxy_policy){
        .allow_from = TEXTS("10.0.0.0/8", "2001:db8::/32"), .deny_from = TEXTS("10.1.0.0/16")});
    assert_true(lets_in(policy, "10.2.0.1"));
    assert_true(lets_in(policy, "::ffff:10.2.0.1"));
    assert_true(lets_in(policy, "2001:db8::1"));
    assert_false(lets_in(policy, "10.1.0.1"));
    assert_false(lets_in(policy, "11.0.0.1"));
    const struct addr nobody = {0};
    assert_false(policy_allows(policy, &nobody));
    policy_free(policy);
    policy = make(&(const struct proxy_policy){.deny_from = TEXTS("10.1.0.0/16")});
    assert_true(lets_in(policy, "11.0.0.1"));
    assert_false(lets_in(policy, "10.1.0.1"));
    policy_free(policy);
    assert_true(lets_in(NULL, "10.1.0.1"));
}

static void unsound_policies_are_refused(void **state)
{
    (void)state;
    const struct {
        struct proxy_policy policy;
        const char *says;
        int rc;
    } rows[] = {
        {{.allow_from = TEXTS("10.0.0.0/8", "x")}, "allowFrom", RC_INVALID},
        {{.deny_from = TEXTS("")}, "denyFrom", RC_INVALID},
        {*POLICY_OF("{headers: {request: [{name: Host, value: x}]}}"), "Host", RC_INVALID},
        {*POLICY_OF("{headers: {response: [{name: a b, value: x}]}}"), "a b", RC_INVALID},
        {*POLICY_OF("{headers: {response: [{name: X, value: '%{no}'}]}}"), "header X",
         RC_NOT_FOUND},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct policy *policy = NULL;
        struct err_info err = {0};
        assert_int_equal(policy_new(&catalog, "ns/r", &rows[i].policy, &policy, &err), rows[i].rc);
        assert_null(policy);
        assert_non_null(strstr(err.text, "route ns/r: "));
        assert_non_null(strstr(err.text, rows[i].says));
    }
    policy_free(make(POLICY_OF("{headers: {request: [{name: X}]}}"))); /* an empty value */
}

static void settings(void **state)
{
    (void)state;
    struct proxy_defaults defaults = *DEFAULTS_OF(
        "{trustedProxies: [10.0.0.0/8], uniqueId: {header: X-Request-Id}, hsts: {maxAge: 365d, "
        "includeSubdomains: true, preload: true}, errorPages: [{status: 404, contentType: "
        "text/plain, body: gone}, {status: 503, body: later}]}");
    defaults.connections_per_client_max = 2;
    struct policy_base *base = NULL;
    assert_int_equal(policy_base_new(&defaults, &catalog, &base, NULL), RC_OK);
    assert_string_equal(base->chain.configs[FILTER_ROW_hsts],
                        "max-age=31536000; includeSubDomains; preload");
    Skein__ErrorPage *const *pages = base->spec->error_pages;
    assert_string_equal(policy_page(pages, 2, 404).body, "gone");
    assert_string_equal(policy_page(pages, 2, 503).content_type, "text/html; charset=utf-8");
    assert_null(policy_page(pages, 2, 500).body);
    struct addr client, proxy;
    struct limiter_place *places[3];
    assert_int_equal(addr_parse("1.2.3.4:5", &client, NULL), RC_OK);
    assert_int_equal(addr_parse("10.2.3.4:5", &proxy, NULL), RC_OK);
    assert_true(policy_client_place(base, &client, &places[0]));
    addr_set_port(&client, 6);
    assert_true(policy_client_place(base, &client, &places[1]));
    assert_false(policy_client_place(base, &client, &places[2]));
    for (int i = 0; i < 5; i++) { /* speaks for many */
        assert_true(policy_client_place(base, &proxy, &places[2]));
        assert_null(places[2]);
    }
    assert_true(policy_client_place(NULL, &client, &places[2]));
    limiter_leave(places[0]);
    assert_true(policy_client_place(base, &client, &places[0]));
    limiter_leave(places[0]);
    limiter_leave(places[1]);
    policy_base_ref(base);
    policy_base_unref(base);
    policy_base_unref(base);
    const struct proxy_defaults bad[] = {
        *DEFAULTS_OF("{trustedProxies: [10.0.0.0/99]}"), *DEFAULTS_OF("{uniqueId: {header: Host}}"),
        *DEFAULTS_OF("{uniqueId: {header: a b}}"),
        *DEFAULTS_OF("{uniqueId: {header: X, format: '%{route}'}}")};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct err_info err = {0};
        bool has_unknown_variable = i == ARRAY_LEN(bad) - 1;
        assert_int_equal(policy_base_new(&bad[i], &catalog, &base, &err),
                         has_unknown_variable ? RC_NOT_FOUND : RC_INVALID);
        assert_non_null(strstr(err.text, "settings: "));
    }
}

static void a_limit_keeps_its_name(void **state)
{
    (void)state;
    const struct proxy_policy one = {.rates.single = &(Skein__RateLimit){.requests = 5}};
    struct proxy_policy same = one;
    same.deny_from = (struct proxy_texts)TEXTS("10.0.0.0/8");
    struct proxy_policy other = one;
    other.rates.single = &(Skein__RateLimit){.requests = 6};
    struct policy *a = make(&one), *b = make(&same), *c = make(&other);
    assert_true(a->limits->rules[0].limit.id == b->limits->rules[0].limit.id);
    assert_true(a->limits->rules[0].limit.id != c->limits->rules[0].limit.id);
    policy_free(a);
    policy_free(b);
    policy_free(c);
}

static void only_filters_that_read_the_message_keep_it(void **state)
{
    (void)state;
    struct policy *policy = make(POLICY_OF("{host: a.test, sticky: {}}"));
    assert_null(policy->spec);
    policy_free(policy);
    policy = make(POLICY_OF("{host: a.test, sticky: {}, limits: {bodyBytes: 5}}"));
    assert_ptr_equal(policy->chain.configs[FILTER_ROW_body_limit], policy->spec->limits);
    assert_null(policy->spec->host);
    policy_free(policy);
    assert_null(make(POLICY_OF("{sticky: {enabled: false}}")));
}

static int set_up(void **state)
{
    (void)state;
    catalog_init(&catalog, 1);
    catalog.filters = filter_table;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    catalog_deinit(&catalog);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_asks_for_nothing_is_nothing),
        cmocka_unit_test(access_lists),
        cmocka_unit_test(unsound_policies_are_refused),
        cmocka_unit_test(settings),
        cmocka_unit_test(a_limit_keeps_its_name),
        cmocka_unit_test(only_filters_that_read_the_message_keep_it),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
