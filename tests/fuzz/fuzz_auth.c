/* unit: fuzz_node */
/*
 * A client, a forward auth service and an endpoint, through a real node with CORS, captures and the
 * access log. The input is a script for traffic_script, whose endpoints also play the service.
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/traffic.h"

#define ROUTE(host, auth)                                                                          \
    "- {kind: Route, metadata: {namespace: a, name: " host "}, spec: {host: " host ", "            \
    "to: [{backend: b}], cors: {allowOrigins: ['https://o.test']}, auth: {" auth "}}}\n"

/* clang-format off */
static const char manifest[] =
    "- {kind: Settings, metadata: {name: default}, spec: {accessLog: {enabled: true}, "
        "uniqueId: {header: X-Id}, captures: {request: [{name: X-User}, {name: X-Id}]}}}\n"
    "- {kind: Backend, metadata: {namespace: a, name: b}, spec: {"
        "endpoints: [{address: '127.0.0.1:9001'}], passiveCheck: {failures: 10000}}}\n"
    ROUTE("f", "forward: {backend: b, responseHeaders: [X-User, Authorization]}")
    ROUTE("s", "forward: {backend: b, signIn: /in}")
    ROUTE("j", "jwt: {secret: ssssssssssssssssssssssssssssssss, cookie: t, claimHeaders: ["
        "{claim: sub, header: X-User}, {claim: a.b.c, header: X-C}]}");
/* clang-format on */

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    static const char script[] = "GET / HTTP/1.1\r\nHost: f\r\n\r\n"
                                 "<E>HTTP/1.1 418 No\r\nContent-Length: 0\r\n\r\n";
    live_node_start(NULL, manifest);
    traffic_init();
    ASSERT(traffic_script(PORT_HTTP, (const uint8_t *)script, sizeof(script) - 1) == 418);
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    (void)traffic_script(PORT_HTTP, data, size);
    return 0;
}
