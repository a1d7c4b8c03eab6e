/* unit: fuzz_node */
/*
 * TLS records from the other side of each kind of handshake, through a real node. The first byte
 * selects the side: 'A' a client of the admin API, 'G' a peer on the gossip port, 'F' a peer that
 * forwards traffic, 'E' an endpoint, anything else a client of the HTTPS port. The rest is a script
 * for traffic_script; with 'E' it starts with a plain request.
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/traffic.h"

/* clang-format off */
static const char manifest[] =
    "- {kind: Settings, metadata: {name: default}, spec: {accessLog: {enabled: true}}}\n"
    "- {kind: Backend, metadata: {namespace: a, name: plain}, spec: {"
        "endpoints: [{address: '127.0.0.1:9001'}], passiveCheck: {failures: 10000}}}\n"
    "- {kind: Backend, metadata: {namespace: a, name: secure}, spec: {"
        "endpoints: [{address: '127.0.0.1:9001'}], passiveCheck: {failures: 10000}, "
        "tls: {enabled: true, verify: Skip, profile: Old}}}\n"
    "- {kind: Route, metadata: {namespace: a, name: a}, spec: {"
        "host: a, to: [{backend: secure}]}}\n"
    "- {kind: Route, metadata: {namespace: a, name: edge}, spec: {"
        "host: edge.test, to: [{backend: plain}], tls: {termination: Edge}}}\n"
    "- {kind: Route, metadata: {namespace: a, name: old}, spec: {"
        "host: old.test, to: [{backend: plain}], tls: {termination: Edge, profile: Old}}}\n"
    "- {kind: Route, metadata: {namespace: a, name: pass}, spec: {"
        "host: pass.test, to: [{backend: plain}], tls: {termination: Passthrough}}}\n";
/* clang-format on */

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    live_node_start("--admin.tls.selfSigned=true", manifest);
    traffic_init();
    const struct traffic_options options = {.port = PORT_HTTPS,
                                            .client_tls = SSL_CTX_new(TLS_client_method()),
                                            .server_name = "edge.test",
                                            .response = "HTTP/1.1 299 OK\r\n\r\n"};
    ASSERT(traffic_request(&options, "GET / HTTP/1.1\r\nHost: edge.test\r\n\r\n") == 299);
    SSL_CTX_free(options.client_tls);
    return 0;
}

static enum live_port port_of(uint8_t side)
{
    switch (side) {
    case 'A':
        return PORT_ADMIN;
    case 'G':
        return PORT_GOSSIP;
    case 'F':
        return PORT_FORWARDED;
    case 'E':
        return PORT_HTTP;
    default:
        return PORT_HTTPS;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0) {
        (void)traffic_script(port_of(data[0]), data + 1, size - 1);
    }
    return 0;
}
