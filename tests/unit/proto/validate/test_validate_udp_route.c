/*
 * What a UdpRoute and a Backend with protocol Udp accept and refuse.
 */
#include "tests/unit/proto/objects.h"

#define ROUTE_HEAD "kind: UdpRoute\nmetadata: {name: r}\nspec:\n"
#define ROUTE      ROUTE_HEAD "  port: 53\n  to: [{backend: b}]\n"
#define BACKEND    "kind: Backend\nmetadata: {name: b}\nspec:\n  protocol: Udp\n"

static void assert_refused(const char *text, const char *expected)
{
    char *errors = faults_of(text);
    if (strstr(errors, expected) == NULL) {
        fail_msg("expected \"%s\" in \"%s\"", expected, errors);
    }
    mem_free(errors);
}

static void accepts_every_field(void **state)
{
    (void)state;
    assert_faults(ROUTE_HEAD "  port: 65535\n  addresses: [10.0.0.1, '::1']\n"
                             "  to: [{backend: a, weight: 0}, {backend: b, namespace: x, "
                             "keepShare: true}]\n"
                             "  allowFrom: [10.0.0.0/8]\n  denyFrom: ['2001:db8::/32']\n"
                             "  idleTimeout: 24h\n  responses: 0\n  accessLog: false\n"
                             "  limits: {flows: 1000000, flowsPerClient: 1}\n"
                             "  rateLimit: {requests: 5, window: 10s, burst: 2, key: Route, "
                             "scope: Cluster, exempt: [10.0.0.0/8]}\n",
                  "");
    assert_faults(BACKEND "  balance: Hash\n  hash: {on: ClientAddress}\n  slowStart: 5s\n"
                          "  passiveCheck: {failures: 3}\n  denyLocalAddresses: true\n"
                          "  healthCheck: {type: Http, port: 8080, path: /health}\n",
                  "");
}

static void refuses_bad_routes(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"kind: UdpRoute\nmetadata: {name: r}", "spec.port: is missing"},
        {ROUTE_HEAD "  port: 53\n", "spec.to: is missing"},
        {ROUTE_HEAD "  port: 65536\n  to: [{backend: b}]\n", "spec.port: 65536 is above"},
        {ROUTE_HEAD "  port: 53\n  to: [{respond: {status: 200}}]\n", "spec.to[0].respond: "},
        {ROUTE "  addresses: [example.com]\n", "spec.addresses[0]: "},
        {ROUTE "  allowFrom: [10.0.0.0/33]\n", "spec.allowFrom[0]: "},
        {ROUTE "  denyFrom: [x]\n", "spec.denyFrom[0]: "},
        {ROUTE "  idleTimeout: 99ms\n", "spec.idleTimeout: "},
        {ROUTE "  idleTimeout: 25h\n", "spec.idleTimeout: "},
        {ROUTE "  responses: 1001\n", "spec.responses: "},
        {ROUTE "  limits: {flows: 0}\n", "spec.limits.flows: "},
        {ROUTE "  limits: {flowsPerClient: 1000001}\n", "spec.limits.flowsPerClient: "},
        {ROUTE "  rateLimit: {}\n", "spec.rateLimit.requests: is missing"},
        {ROUTE "  rateLimit: {connections: 1}\n", "use limits.flows"},
        {ROUTE "  rateLimit: {requests: 1, key: User}\n", "ClientAddress or Route in a UdpRoute"},
        {ROUTE "  rateLimit: {requests: 1, status: 503}\n", "spec.rateLimit.status: "},
        {ROUTE "  rateLimit: {requests: 1, responseHeaders: true}\n", "not allowed in a UdpRoute"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_refused(cases[i][0], cases[i][1]);
    }
}

static void refuses_backend_fields_that_need_connections(void **state)
{
    (void)state;
    assert_refused(BACKEND "  tls: {verify: Skip}\n", "spec.tls: is not allowed with protocol Udp");
    assert_refused(BACKEND "  pool: {idlePerEndpoint: 1}\n", "spec.pool: ");
    assert_refused(BACKEND "  proxyProtocol: V2\n", "spec.proxyProtocol: ");
    assert_refused(BACKEND "  wafOnly: true\n", "spec.wafOnly: ");
    assert_refused(BACKEND "  limits: {connectionsPerEndpoint: 1}\n", "use limits.flows");
    assert_refused(BACKEND "  balance: Hash\n  hash: {on: Path}\n", "spec.hash.on: ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepts_every_field),
        cmocka_unit_test(refuses_bad_routes),
        cmocka_unit_test(refuses_backend_fields_that_need_connections),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
