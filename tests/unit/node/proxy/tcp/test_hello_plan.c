/*
 * What a ClientHello leads to, for every kind of host and Settings.
 */
#include "node/base/mem.h"
#include "node/proxy/tcp/hello_plan.h"
#include "tests/support/unit.h"

static struct tls_policy *policy, *asking;
static char marks[3]; /* what is only pointed at */
static struct tls_cert *const standard = (struct tls_cert *)(void *)&marks[0];
static struct tls_cert *const own_cert = (struct tls_cert *)(void *)&marks[1];
static struct tcp_rule *const rule = (struct tcp_rule *)(void *)&marks[2];

static struct tls_policy *make(const char *ca)
{
    struct err_info err = {0};
    struct tls_policy *made = NULL;
    const struct tls_policy_spec spec = {.client_auth = ca != NULL ? TLS_CLIENT_AUTH_OPTIONAL
                                                                   : TLS_CLIENT_AUTH_OFF,
                                         .client_ca = ca};
    assert_int_equal(tls_policy_new(&spec, &made, &err), RC_OK);
    return made;
}

static int set_up(void **state)
{
    (void)state;
    char *chain = NULL, *key = NULL;
    struct err_info err = {0};
    const char *name = "a.test";
    assert_int_equal(tls_cert_generate(&name, 1, &chain, &key, &err), RC_OK);
    policy = make(NULL);
    asking = make(chain);
    mem_free(chain);
    mem_free(key);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tls_policy_unref(policy);
    tls_policy_unref(asking);
    return 0;
}

static struct host *host_of(const char *name, bool wildcard, struct host_tls *tls)
{
    size_t len = strlen(name);
    struct host *host = mem_new(sizeof(*host) + len + 1);
    memcpy(host->name, name, len + 1);
    host->name_len = (uint16_t)len;
    host->wildcard = wildcard;
    host->tls = tls;
    return host;
}

static void test_who_is_served(void **state)
{
    (void)state;
    struct hello_plan plan;
    struct proxy_tls defaults = {.cert = standard, .policy = policy};
    struct host_tls tls = {.cert = own_cert};
    struct host *host = host_of("a.test", false, &tls);
    struct host *plain = host_of("p.test", false, NULL);
    hello_plan(&defaults, host, true, &plan);
    assert_null(plan.refusal);
    assert_ptr_equal(plan.cert, own_cert);
    assert_ptr_equal(plan.policy, policy);
    assert_ptr_equal(plan.host, host);
    assert_true(plan.tickets);
    tls.tickets_off = true;
    hello_plan(&defaults, host, true, &plan);
    assert_false(plan.tickets);
    tls = (struct host_tls){.policy = asking};
    hello_plan(&defaults, host, true, &plan);
    assert_ptr_equal(plan.cert, standard);
    assert_ptr_equal(plan.policy, asking);
    assert_true(plan.tickets); /* nobody said no, also for clients with certificates */
    tls = (struct host_tls){.passthrough = rule};
    hello_plan(&defaults, host, true, &plan);
    assert_ptr_equal(plan.passthrough, rule);
    /* Names that nobody serves have no tickets, no name has. */
    hello_plan(&defaults, plain, true, &plan);
    assert_ptr_equal(plan.cert, standard);
    assert_null(plan.host);
    assert_false(plan.tickets);
    hello_plan(&defaults, NULL, false, &plan);
    assert_true(plan.tickets);
    defaults.tickets_off = true;
    hello_plan(&defaults, NULL, false, &plan);
    assert_false(plan.tickets);
    mem_free(host);
    mem_free(plain);
}

static void test_who_is_not(void **state)
{
    (void)state;
    struct hello_plan plan;
    struct proxy_tls defaults = {.cert = standard, .policy = policy, .strict_sni = true};
    hello_plan(NULL, NULL, true, &plan);
    assert_int_equal(plan.refusal->failure, SHAKE_INTERNAL);
    hello_plan(&defaults, NULL, true, &plan);
    assert_int_equal(plan.refusal->failure, SHAKE_NAME);
    assert_int_equal(plan.refusal->alert, 112);
    hello_plan(&defaults, NULL, false, &plan);
    assert_null(plan.refusal);
    defaults = (struct proxy_tls){.policy = policy};
    hello_plan(&defaults, NULL, false, &plan);
    assert_int_equal(plan.refusal->failure, SHAKE_NAME);
    assert_non_null(strstr(plan.refusal->why, "no certificate"));
}

static void test_what_is_no_hello(void **state)
{
    (void)state;
    assert_null(hello_refusal_of(TLS_HELLO_OK));
    assert_null(hello_refusal_of(TLS_HELLO_MORE));
    assert_int_equal(hello_refusal_of(TLS_HELLO_HTTP)->failure, SHAKE_PLAIN);
    assert_int_equal(hello_refusal_of(TLS_HELLO_FOREIGN)->alert, 0);
    assert_int_equal(hello_refusal_of(TLS_HELLO_BROKEN)->alert, 50);
    assert_int_equal(hello_refusal_of(TLS_HELLO_TOO_BIG)->alert, 22);
    assert_int_equal(hello_refusal_of(TLS_HELLO_TOO_BIG)->failure, SHAKE_HELLO);
}

static void test_domains_part(void **state)
{
    (void)state;
    struct host *hosts[] = {NULL, host_of("a.test", false, NULL), host_of("b.test", false, NULL),
                            host_of("a.test", true, NULL)};
    uint8_t seen[ARRAY_LEN(hosts) * 2][TLS_DIGEST_BYTES], again[TLS_DIGEST_BYTES];
    for (size_t i = 0; i < ARRAY_LEN(seen); i++) {
        hello_domain(hosts[i / 2], i % 2 == 0 ? policy : asking, seen[i]);
        hello_domain(hosts[i / 2], i % 2 == 0 ? policy : asking, again);
        assert_memory_equal(seen[i], again, TLS_DIGEST_BYTES);
        for (size_t j = 0; j < i; j++) {
            assert_memory_not_equal(seen[i], seen[j], TLS_DIGEST_BYTES);
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(hosts); i++) {
        mem_free(hosts[i]);
    }
}

static struct tls_cert *cert_for(const char *name)
{
    struct tls_cert_source source = {0};
    char *chain = NULL, *key = NULL;
    struct tls_cert *cert = NULL;
    struct err_info err = {0};
    assert_int_equal(tls_cert_generate(&name, 1, &chain, &key, &err), RC_OK);
    source.chain = chain;
    source.key = key;
    assert_int_equal(tls_cert_load(&source, 1, &cert, &err), RC_OK);
    mem_free(chain);
    mem_free(key);
    return cert;
}

static void test_a_name_on_demand_lacks_a_certificate_unless_a_valid_one_covers_it(void **state)
{
    (void)state;
    struct tls_cert *stored = cert_for("a.test"), *wildcard = cert_for("*.own.test");
    int64_t end_s = tls_cert_info(stored)->not_after;
    const struct {
        const char *name;
        struct tls_cert *own, *stored;
        int64_t now_s;
        bool is_strict;
        struct tls_cert *served; /* NULL: it is refused */
        bool lacks_cert;
    } cases[] = {
        {"a.test", NULL, stored, end_s - 1, true, stored, false},
        {"a.test", wildcard, stored, end_s, true, stored, true},
        {"a.own.test", wildcard, NULL, end_s - 1, true, wildcard, false},
        {"b.test", wildcard, NULL, end_s - 1, false, wildcard, true},
        {"b.test", wildcard, NULL, end_s - 1, true, NULL, true},
        {"b.test", NULL, NULL, end_s - 1, false, NULL, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct proxy_tls defaults = {.policy = policy, .strict_sni = cases[i].is_strict};
        struct host_tls tls = {.cert = cases[i].own};
        struct host *host = host_of("", true, &tls);
        struct hello_plan plan;
        hello_plan(&defaults, host, true, &plan);
        hello_plan_name(&defaults, cases[i].name, cases[i].stored, cases[i].now_s, &plan);
        assert_ptr_equal(plan.refusal == NULL ? plan.cert : NULL, cases[i].served);
        assert_int_equal(plan.lacks_cert, cases[i].lacks_cert);
        assert_int_equal(plan.tickets, !cases[i].lacks_cert);
        mem_free(host);
    }
    tls_cert_unref(stored);
    tls_cert_unref(wildcard);
}

static void test_only_other_protocols_are_foreign(void **state)
{
    (void)state;
    assert_true(hello_is_foreign("S", 1));
    assert_true(hello_is_foreign("\x16\x00", 2));
    assert_false(hello_is_foreign("\x16", 1));
    assert_false(hello_is_foreign("\x16\x03\x01\x00\x01\xff", 6));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_who_is_served),
        cmocka_unit_test(test_who_is_not),
        cmocka_unit_test(test_what_is_no_hello),
        cmocka_unit_test(test_domains_part),
        cmocka_unit_test(test_a_name_on_demand_lacks_a_certificate_unless_a_valid_one_covers_it),
        cmocka_unit_test(test_only_other_protocols_are_foreign)};
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
