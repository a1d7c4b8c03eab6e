/*
 * A stored route whose HMAC secret is a public key, which apply refuses, gets no key and a warning.
 */
#include "tests/support/unit.h"

#include "node/control/compile/compile_auth.h"
#include "node/proxy/api/proxy_auth.h"
#include "proto/route_auth.h"

static void check_secret(const char *secret, bool usable)
{
    Skein__JwtAuth jwt = SKEIN__JWT_AUTH__INIT;
    Skein__RouteAuth auth = SKEIN__ROUTE_AUTH__INIT;
    Skein__RouteSpec spec = SKEIN__ROUTE_SPEC__INIT;
    struct compile_store store = {0};
    struct proxy_policy policy = {0};
    jwt.secret = unconst(secret);
    auth.jwt = &jwt;
    spec.auth = &auth;
    compile_auth_and_mirrors("a/b", &spec, &store, &policy);
    assert_int_equal(policy.auth->method, PROXY_AUTH_JWT);
    assert_int_equal(policy.auth->jwt.secret != NULL, usable);
    assert_int_equal(route_auth_warning(&spec) == NULL, usable);
    compile_store_free(&store);
}

static void test_a_stored_public_key_fails_closed(void **state)
{
    (void)state;
    check_secret("a shared key of at least 32 bytes", true);
    check_secret("MCowBQYDK2VwAyEAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyA=", false);
    check_secret("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n", false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_stored_public_key_fails_closed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
