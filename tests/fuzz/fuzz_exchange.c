/* unit: fuzz_node */
/*
 * Bytes of a client and its endpoints through a real node, with a host for each group of filters.
 * The first byte selects the port: 'L' a Listener that expects the PROXY protocol, 'T' a TcpRoute,
 * anything else HTTP. The rest is a script for traffic_script.
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/traffic.h"

#define OBJECT(kind, name, spec)                                                                   \
    "- {kind: " kind ", metadata: {namespace: a, name: " name "}, spec: {" spec "}}\n"
#define ROUTE(name, spec) OBJECT("Route", name, spec)
#define BACKEND(name, spec)                                                                        \
    OBJECT("Backend", name,                                                                        \
           "endpoints: [{address: '127.0.0.1:9001'}], passiveCheck: {failures: 10000}, " spec)
#define TO(backend) "to: [{backend: " backend "}], "

/* clang-format off */
static const char manifest[] =
    "- {kind: Settings, metadata: {name: default}, spec: {"
        "accessLog: {enabled: true}, trustedProxies: [127.0.0.0/8], dotSegments: Remove, "
        "uniqueId: {header: X-Id, format: '%{request.header.x-a}-%{random}'}, "
        "headerNameCase: [X-A], captures: {request: [{name: X-A}], response: [{name: X-A}], "
        "cookies: [{name: c}]}}}\n"
    "- {kind: Listener, metadata: {name: l}, spec: {port: 8081, proxyProtocol: true, "
        "allowPeers: [127.0.0.0/8]}}\n"
    BACKEND("plain", "")
    BACKEND("hash", "balance: Hash, hash: {on: Query, name: q}, proxyProtocol: V2, "
        "proxyTlvs: [Authority]")
    BACKEND("tcp", "protocol: Tcp, proxyProtocol: V1")
    OBJECT("TcpRoute", "t", TO("tcp") "port: 9100")
    ROUTE("a", TO("plain") "host: a")
    ROUTE("listener", TO("hash") "host: a, listeners: [l], denyFrom: [192.0.2.0/24]")
    ROUTE("guarded", TO("plain") "host: a, path: /admin, allowFrom: [10.0.0.0/8]")
    ROUTE("edit", TO("plain") "host: e, path: /p, sticky: {enabled: true, cookie: c}, "
        "rewrite: {replacePrefix: /q, host: inner, responses: true, "
        "location: [{match: '^/(a+)(.*)', replace: '/$2/$1'}], "
        "mergeSlashes: true, query: [{action: Delete, name: a}, {name: q, value: '%{query}'}], "
        "cookieDomain: [{match: 'a(.*)', replace: $1}], "
        "cookiePath: [{match: '^/(.*)', replace: '/x/$1'}]}, "
        "headers: {request: [{action: Set, name: X-B, value: '%{path}?%{query} %{host}'}, "
        "{action: Add, name: X-A, value: '%{request.header.x-a}'}, {action: Delete, name: X-D}], "
        "response: [{action: Set, name: X-B, always: true, "
        "value: '%{request.header.x-a} %{response.header.x-a} %{endpoint}'}]}")
    ROUTE("zip", TO("plain") "host: z, compression: {algorithms: [Gzip, Brotli, Zstd], "
        "minBytes: 1}, errorPages: [{status: 502, contentType: text/plain, body: sorry}]")
    ROUTE("mirror", TO("plain") "host: m, mirrors: [{backend: plain}], limits: {bodyBytes: 4096}")
    ROUTE("retry", TO("hash") "host: r, retries: {attempts: 2, on: [Reset, Status], "
        "statuses: [503]}, rateLimit: {requests: 2, window: 1s, key: Header, header: X-A}")
    ROUTE("redirect", "host: d, path: /p, redirect: {scheme: Https, replacePrefix: /q, "
        "query: [{name: a, value: '%{request.header.x-a}'}]}")
    ROUTE("secure", TO("plain") "host: s, tls: {termination: Edge, insecure: Redirect}")
    ROUTE("regex", TO("plain") "host: x, pathType: Regex, path: '/(a|b)+/([0-9]+)', "
        "rewrite: {replacePath: '/$2/$1'}")
    ROUTE("buffer", TO("plain") "host: b, bufferChunkedRequests: true, headers: {"
        "request: [{name: X-B, value: v, when: {paths: [{match: '/a.*'}]}}], "
        "response: [{name: X-B, value: v, when: {clients: [127.0.0.0/8]}}]}")
    ROUTE("match", "host: x, respond: {status: 200, body: matched}, match: {methods: [GET], "
        "headers: [{name: X-A, type: Regex, value: '(a+)+b'}], "
        "query: [{name: q, type: Contains, value: v, ignoreCase: true}], "
        "cookies: [{name: c, type: Suffix, value: v}]}");

/* These routes need the control thread. One string with both manifests would be too long for C. */
static const char controlled[] =
    ROUTE("cache", TO("plain") "host: c, cache: {defaultTtl: 1s, purgeFrom: [127.0.0.0/8]}")
    ROUTE("patterns", TO("plain") "host: p, headers: {cookies: [{name: 'c*', secure: true}], "
        "request: [{action: Replace, name: X-A, match: '(a*)(.*)', value: '$2%{path}$1'}, "
        "{action: Delete, namePattern: 'X-F*r'}], "
        "response: [{action: Replace, name: Set-Cookie, match: 'a(.*)', value: $1}]}")
    /* Nothing listens at the issuer's address. */
    ROUTE("oidc", TO("plain") "host: o, auth: {oidc: {issuer: 'http://127.0.0.1:9003', "
        "clientId: c, clientSecret: s, emailDomains: [a.test]}}");
/* clang-format on */

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    static const char script[] = "GET / HTTP/1.1\r\nHost: a\r\n\r\n<E>HTTP/1.1 299 OK\r\n\r\n";
    live_node_start(NULL, manifest);
    ASSERT(live_admin("POST /v1/apply", controlled, sizeof(controlled) - 1) == 200);
    traffic_init();
    ASSERT(traffic_script(PORT_HTTP, (const uint8_t *)script, sizeof(script) - 1) == 299);
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0) {
        enum live_port port = data[0] == 'L' ? PORT_LISTENER : PORT_HTTP;
        (void)traffic_script(data[0] == 'T' ? PORT_TCP_ROUTE : port, data + 1, size - 1);
    }
    return 0;
}
