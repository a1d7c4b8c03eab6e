/*
 * What is accepted and what is refused, kind by kind, as a user sees it.
 */
#include "tests/unit/proto/objects.h"

#define ROUTE_HEAD "kind: Route\nmetadata: {name: r}\nspec:\n"
#define ROUTE      ROUTE_HEAD "  host: a.example\n  to: [{backend: b}]\n"
#define BACKEND    "kind: Backend\nmetadata: {name: b}\nspec:\n"
#define SETTINGS   "kind: Settings\nmetadata: {name: default}\nspec:\n"
#define CERT       "\"-----BEGIN CERTIFICATE-----\\nMII\\n-----END CERTIFICATE-----\\n\""

static void metadata(void **state)
{
    (void)state;
    assert_faults("kind: Backend", "metadata.name: is missing; expected a name\n");
    assert_faults("kind: Backend\nmetadata: {name: a_b, namespace: A.b}",
                  "metadata.name: \"a_b\" is not a valid name: lower-case letters, digits, '-' and "
                  "'.', starting and ending with a letter or digit\nmetadata.namespace: \"A.b\" is "
                  "not a valid namespace: up to 63 lower-case letters, digits and '-', starting "
                  "and ending with a letter or digit\n");
    assert_faults("kind: Namespace\nmetadata: {name: a.b}",
                  "metadata.name: \"a.b\" is not a valid namespace: up to 63 lower-case letters, "
                  "digits and '-', starting and ending with a letter or digit\n");
    assert_faults("kind: Node\nmetadata: {name: r1, namespace: shop}",
                  "metadata.namespace: is not allowed in a cluster-wide kind\n");
    assert_faults("kind: Node\nmetadata: {name: "
                  "a123456789012345678901234567890123456789012345678901234567890123}",
                  "metadata.name: is 64 bytes long; at most 63 are accepted\n");
    assert_faults(
        "kind: Route\nmetadata: {name: "
        "a12345678901234567890123456789012345678901234567890123456789012.b}\nspec: {host: "
        "a.example, to: [{backend: b}]}",
        "");
    assert_faults(
        "kind: Namespace\nmetadata: {name: a, labels: {'': x, ok: '', 'a/b/c': x, 'a b': x, good: "
        "'no spaces here', -x: y}, annotations: {note: 'any text, of any kind'}}",
        "metadata.labels[\"\"]: \"\" is not a valid key: up to 63 letters, digits, '-', '_' and "
        "'.', with or without example.com/ before it\nmetadata.labels[\"a/b/c\"]: \"a/b/c\" is not "
        "a valid key: up to 63 letters, digits, '-', '_' and '.', with or without example.com/ "
        "before it\nmetadata.labels[\"a b\"]: \"a b\" is not a valid key: up to 63 letters, "
        "digits, '-', '_' and '.', with or without example.com/ before it\nmetadata.labels.good: "
        "\"no spaces here\" is not a valid label value: up to 63 letters, digits, '-', '_' and "
        "'.', starting and ending with a letter or digit\nmetadata.labels.-x: \"-x\" is not a "
        "valid key: up to 63 letters, digits, '-', '_' and '.', with or without example.com/ "
        "before it\n");
}

static void a_route_with_everything(void **state)
{
    (void)state;
    assert_faults(
        "kind: Route\nmetadata: {name: r}\nspec:\n"
        "  host: '*.shop.example'\n  path: /a\n  pathType: Prefix\n"
        "  tls: {termination: Reencrypt, certificate: c.x, insecure: Redirect, redirectStatus: "
        "301, "
        "destinationCa: " CERT
        ", serverName: in.example, verify: Full, profile: Modern, http2: true, "
        "clientAuth: {policy: Required, ca: " CERT ", subjects: ['CN=.*']}}\n"
        "  to: [{backend: a, weight: 0}, {backend: b, weight: 256}]\n"
        "  timeouts: {connect: 1s, client: 2s, server: 3s, tunnel: 2d, request: 1m, queue: 1ms}\n"
        "  forwarded: Replace\n  rewrite: {replacePrefix: /b, host: x.example}\n"
        "  headers: {request: [{name: X-A, value: 'b c'}, {action: Delete, name: X-B}], response: "
        "[{action: Add, name: X-C, value: ''}]}\n"
        "  hsts: {maxAge: 365d, includeSubdomains: true, preload: true}\n"
        "  cors: {allowOrigins: ['https://a.example', 'http://b.example:8080'], allowMethods: "
        "[GET], "
        "allowHeaders: ['*'], allowCredentials: true, maxAge: 1h}\n"
        "  allowFrom: [10.0.0.0/8, '2001:db8::/32', 192.0.2.1]\n  denyFrom: [10.1.0.0/16]\n"
        "  rateLimit: {requests: 100, window: 1s, burst: 10, key: Header, header: X-Key, scope: "
        "Node, connections: 5}\n"
        "  limits: {bodyBytes: 0, connections: 5}\n"
        "  sticky: {cookie: sid, sameSite: Lax, maxAge: 1d, secure: true, path: /a}\n"
        "  retries: {attempts: 3, 'on': [ConnectFailure, Status], statuses: [503], perTry: 1s}\n"
        "  accessLog: true\n"
        "  captures: {request: [{name: X-A, maxLength: 100}], cookies: [{name: sid}]}\n"
        "  errorPages: [{status: 503, contentType: text/html, body: '<p>'}]\n"
        "  compression: {mimeTypes: [text/html], minBytes: 100}\n",
        "");
}

static void route_hosts_and_targets(void **state)
{
    (void)state;
    assert_faults("kind: Route\nmetadata: {name: r}",
                  "spec.to: is missing; expected at least one backend\n");
    assert_faults(
        "kind: Route\nmetadata: {name: r}\nspec: {host: 'a.example:80', path: a/../b, to: "
        "[{}, {backend: B, weight: 300}, {backend: c}, {backend: c}]}",
        "spec.host: \"a.example:80\" has a port, which is not allowed in a host\nspec.path: "
        "\"a/../b\" does not start with /\nspec.to[0].backend: is missing; expected the name of a "
        "Backend\nspec.to[1].backend: \"B\" is not a valid name: lower-case letters, digits, '-' "
        "and '.', starting and ending with a letter or digit\nspec.to[1].weight: 300 is above "
        "256\nspec.to[3].backend: c is in to[2] already\n");
    assert_faults(ROUTE "  pathType: Exact\n", "spec.path: is missing; pathType is Exact\n");
    assert_faults(ROUTE "  path: /a/%2e%2e/b\n",
                  "spec.path: \"/a/%2e%2e/b\" has a . or .. segment\n");
    /* Nothing gets traffic: legal, and answered 503. */
    assert_faults(
        "kind: Route\nmetadata: {name: r}\nspec: {host: a.b, to: [{backend: b, weight: 0}]}", "");

    struct buf text;
    buf_init(&text, 65536);
    (void)buf_puts(&text, "{\"kind\":\"Route\",\"metadata\":{\"name\":\"r\"},\"spec\":{\"host\":"
                          "\"a.b\",\"to\":[{\"backend\":\"b\"}");
    for (int i = 0; i < TARGETS_MAX; i++) {
        (void)buf_printf(&text, ",{\"backend\":\"b%d\"}", i);
    }
    (void)buf_puts(&text, "]}}");
    assert_faults(text.data, "spec.to: has 33 elements; at most 32 are accepted\n");
    buf_deinit(&text);
}

static void route_tls(void **state)
{
    (void)state;
    assert_faults(ROUTE "  tls: {certificate: c}\n",
                  "spec.tls.termination: is missing; expected None, Edge, Passthrough, Reencrypt "
                  "or Stream\n");
    assert_faults(
        ROUTE "  tls: {termination: None, certificate: c, insecure: Allow, destinationCa: x, "
              "redirectStatus: 303}\n",
        "spec.tls.certificate: is not allowed unless termination is Edge, Reencrypt or "
        "Stream\nspec.tls.destinationCa: is not allowed unless termination is "
        "Reencrypt\nspec.tls.insecure: is not allowed with termination: None, where all is plain "
        "HTTP\nspec.tls.destinationCa: is not PEM text that starts with -----BEGIN "
        "CERTIFICATE-----\nspec.tls.redirectStatus: 303 is not one of 301, 302, 307, "
        "308\nspec.tls.redirectStatus: is not allowed unless insecure is Redirect\n");
    assert_faults(
        ROUTE "  tls: {termination: Edge, serverName: x.example, verify: Skip, clientAuth: "
              "{policy: Required}}\n",
        "spec.tls.serverName: is not allowed unless termination is Reencrypt\nspec.tls.verify: is "
        "not allowed unless termination is Reencrypt\nspec.tls.clientAuth.ca: is missing; it is "
        "needed to verify client certificates\n");
    assert_faults(
        ROUTE
        "  path: /a\n  tls: {termination: Passthrough, insecure: Allow}\n  hsts: {maxAge: 1d}\n"
        "  headers: {request: []}\n  limits: {bodyBytes: 5}\n  rateLimit: {requests: 5}\n",
        "spec.tls.insecure: must be Deny or Redirect with termination: Passthrough\nspec.hsts: is "
        "not allowed unless tls.termination is Edge or Reencrypt\nspec.path: is not allowed with "
        "termination: Passthrough, where requests are not seen\nspec.headers: is not allowed with "
        "termination: Passthrough, where requests are not seen\nspec.limits.bodyBytes: is not "
        "allowed with termination: Passthrough, where requests are not "
        "seen\nspec.rateLimit.requests: is not allowed with termination: Passthrough, where "
        "requests are not seen\n");
}

static void route_timeouts(void **state)
{
    (void)state;
    assert_faults(
        ROUTE "  timeouts: {connect: 0s, server: 25d, keepAlive: 1s, clientHeader: 1s}\n",
        "spec.timeouts.connect: 0s is below 1ms\n"
        "spec.timeouts.server: 25d is above 24d20h31m23s647ms\n"
        "spec.timeouts.clientHeader: applies before the route is known; set it in "
        "Settings\n"
        "spec.timeouts.keepAlive: applies before the route is known; set it in Settings\n");
}

static void route_policies_fail_closed(void **state)
{
    (void)state;
    assert_faults(
        ROUTE "  allowFrom: [10.0.0.0/8, 10.0.0.1/8, ' ', 'fe80::/200']\n",
        "spec.allowFrom[1]: \"10.0.0.1/8\" has address bits beyond its prefix\nspec.allowFrom[2]: "
        "\" \" is not a network such as 10.0.0.0/8 or 2001:db8::/32\nspec.allowFrom[3]: "
        "\"fe80::/200\" has no prefix length from 0 to 128\n");
    assert_faults(ROUTE "  rateLimit: {}\n",
                  "spec.rateLimit: is empty; expected requests or connections\n");
    assert_faults(ROUTE "  rateLimit: {requests: 0, key: Header}\n",
                  "spec.rateLimit.requests: 0 is below 1\n"
                  "spec.rateLimit.header: is missing; key is Header\n");
    assert_faults(
        ROUTE "  rateLimit: {connections: 1, burst: 5, window: 1s, header: X}\n",
        "spec.rateLimit.header: is not allowed unless key is Header\nspec.rateLimit.burst: is not "
        "allowed without requests\nspec.rateLimit.window: is not allowed without requests\n");
    assert_faults(
        ROUTE "  cors: {allowOrigins: ['*', 'a.example', 'https://a.example/x'], "
              "allowMethods: ['G T'], allowCredentials: true}\n",
        "spec.cors.allowOrigins[0]: is not allowed with allowCredentials: "
        "true\nspec.cors.allowOrigins[1]: \"a.example\" is not an origin such as "
        "https://example.com\nspec.cors.allowOrigins[2]: \"https://a.example/x\" is not "
        "an origin such as https://example.com\nspec.cors.allowMethods[0]: \"G T\" is not a valid "
        "method such as GET: use letters, digits and - _ .\n");
    assert_faults(ROUTE "  hsts: {preload: true}\n",
                  "spec.hsts.maxAge: is missing; expected a duration such as 365d\nspec.hsts: is "
                  "not allowed unless tls.termination is Edge or Reencrypt\n");
    assert_faults(
        ROUTE "  sticky: {cookie: 'a=b', maxAge: 1ms, path: x}\n",
        "spec.sticky.cookie: \"a=b\" is not a valid cookie name: use letters, digits and - _ "
        ".\nspec.sticky.maxAge: 1ms is below 1s\nspec.sticky.path: \"x\" does not start with /\n");
    assert_faults(ROUTE "  sticky: {cookie: a, path: '/x;Domain=example.com'}\n",
                  "spec.sticky.path: has a ; which ends a cookie's path\n");
    assert_faults(ROUTE "  retries: {attempts: 11, 'on': [Status]}\n",
                  "spec.retries.attempts: 11 is above 10\n"
                  "spec.retries.statuses: is missing; \"on\" has Status\n");
    assert_faults(ROUTE "  retries: {statuses: [200, 503]}\n",
                  "spec.retries.statuses: is not allowed unless \"on\" has "
                  "Status\nspec.retries.statuses[0]: 200 is below 400\n");
}

static void route_headers(void **state)
{
    (void)state;
    assert_faults(
        ROUTE
        "  headers:\n    request:\n    - {name: Host, value: x}\n    - {name: 'a b', value: x}\n"
        "    - {name: X}\n    - {action: Delete, name: X, value: y}\n    - {value: y}\n"
        "    - {name: X, value: \"a\\r\\nSet-Cookie: b\"}\n    - {name: X, value: ' a'}\n"
        "    response: [{name: cookie, value: x}, {name: TRANSFER-ENCODING, value: x}]\n",
        "spec.headers.request[0].name: Host cannot be changed; use "
        "rewrite.host\nspec.headers.request[1].name: \"a b\" is not a valid header name: use "
        "letters, "
        "digits and - _ .\nspec.headers.request[2].value: is missing; expected the value of the "
        "header\nspec.headers.request[3].value: is not allowed with action: "
        "Delete\nspec.headers.request[4].name: is missing; expected the name of a "
        "header\nspec.headers.request[5].value: has the control byte "
        "0x0D\nspec.headers.request[6].value: starts or ends with "
        "whitespace\nspec.headers.response[0].name: cookie cannot be "
        "changed\nspec.headers.response[1].name: TRANSFER-ENCODING cannot be changed\n");
}

static void route_templates(void **state)
{
    (void)state;
    assert_faults(ROUTE "  headers:\n    request: [{name: X, value: '%{client.address} %% "
                        "%{request.header.a}'}]\n    response: [{name: X, value: '%{endpoint}'}]\n",
                  "");
    assert_faults(
        ROUTE "  headers:\n    request: [{name: X, value: '5%'}, {name: Expect, value: "
              "x}]\n    response: [{name: X, value: '%{request.header.}'}]\n",
        "spec.headers.request[0].value: has a % at byte 2 that does not start a variable such "
        "as %{host}; write %% for the character itself\nspec.headers.request[1].name: "
        "Expect cannot be changed\nspec.headers.response[0].value: %{request.header.} is "
        "not a variable here; accepted: client.address, client.port, host, path, query, "
        "method, request.id, request.target, trace.id, route, namespace, backend, endpoint, node, "
        "scheme, listener.port, time, random, request.header.NAME, "
        "request.query.NAME, "
        "request.cookie.NAME, forwardedFor, response.header.NAME, auth.user, "
        "auth.claim.NAME, auth.header.NAME, cert.*, tls.*\n");
    assert_faults(
        SETTINGS "  uniqueId: {format: '%{route}'}\n",
        "spec.uniqueId.header: is missing; expected the name of a header\nspec.uniqueId.format: "
        "%{route} is not a variable here; accepted: client.address, client.port, host, path, "
        "query, method, node, scheme, listener.port, time, random, request.header.NAME\n");
    assert_faults(SETTINGS "  uniqueId: {header: Host}\n",
                  "spec.uniqueId.header: Host cannot be changed; use rewrite.host\n");
}

static void route_cors_alone(void **state)
{
    (void)state;
    assert_faults(
        ROUTE "  cors: {allowOrigins: ['https://a.b:443', 'http://a.b:443', "
              "'http://[::1]:80']}\n"
              "  headers: {response: [{name: access-control-Max-Age, value: '1'}]}\n",
        "spec.headers.response[0].name: is not allowed together with cors, which sets "
        "it\nspec.cors.allowOrigins[0]: \"https://a.b:443\" has the port of its scheme, which "
        "browsers leave out: it would never match\nspec.cors.allowOrigins[2]: \"http://[::1]:80\" "
        "has the port of its scheme, which browsers leave out: it would never match\n");
}

static void route_redirect_and_rewrite(void **state)
{
    (void)state;
    assert_faults("kind: Route\nmetadata: {name: r}\nspec: {host: a.b, redirect: {scheme: Https, "
                  "status: 308}}",
                  "");
    assert_faults(
        ROUTE "  redirect: {status: 305}\n  rewrite: {}\n",
        "spec.to: is not allowed beside redirect\nspec.rewrite: is empty; expected a field such as "
        "replacePrefix, host or query\nspec.rewrite: is not allowed beside "
        "redirect\nspec.redirect.status: "
        "305 is not one of 301, 302, 303, 307, 308\nspec.redirect: redirects to itself; expected "
        "scheme, host, port, replacePrefix, replacePath, query or url\n");
    assert_faults(
        ROUTE "  rewrite: {replacePrefix: b, replacePath: '/a?b', host: '*.x'}\n",
        "spec.rewrite.replacePrefix: \"b\" does not start with /\nspec.rewrite.replacePath: has a "
        "?; a path has no query, so use rewrite.query\nspec.rewrite.replacePath: is not allowed "
        "beside "
        "replacePrefix\nspec.rewrite.host: \"*.x\" is a wildcard; expected one name\n");
}

static void route_content(void **state)
{
    (void)state;
    assert_faults(ROUTE
                  "  errorPages: [{status: 200, body: x}, {status: 503}, {status: 503, body: x, "
                  "contentType: html}, {body: \"\\e\"}]\n",
                  "spec.errorPages[0].status: 200 is below 400\nspec.errorPages[1].body: is "
                  "missing; expected text\nspec.errorPages[2].status: 503 has a page "
                  "already\nspec.errorPages[2].contentType: is not a media type such as "
                  "text/html\nspec.errorPages[3].status: is missing; expected 400 to "
                  "599\nspec.errorPages[3].body: has the control byte 0x1B\n");
    assert_faults(
        ROUTE "  compression: {mimeTypes: [html, text/]}\n  captures: {request: [{}], "
              "response: [{name: X, maxLength: 0}]}\n",
        "spec.captures.request[0].name: is missing; expected a "
        "name\nspec.captures.response[0].maxLength: 0 is below 1\nspec.compression.mimeTypes[0]: "
        "\"html\" is not a media type such as text/html\nspec.compression.mimeTypes[1]: \"text/\" "
        "is not a media type such as text/html\n");
}

static void backends(void **state)
{
    (void)state;
    assert_faults("kind: Backend\nmetadata: {name: b}", "");
    assert_faults(
        BACKEND
        "  balance: Hash\n  hash: {'on': Header, name: X-User}\n"
        "  healthCheck: {type: Http, path: /healthz, host: h.example, method: HEAD, statuses: "
        "['200', 200-399], headers: {X-A: b}, interval: 5s, timeout: 1s, rise: 2, fall: 3, "
        "port: 81, tls: true}\n"
        "  passiveCheck: {failures: 5, window: 10s, eject: 30s, maxEjectedPercent: 50}\n"
        "  limits: {connectionsPerEndpoint: 100, requestsPerEndpoint: 100, queue: 0, "
        "queueTimeout: 1s}\n"
        "  slowStart: 30s\n  endpoints: [{address: 10.0.0.1:80}, {address: '[::1]:80', weight: "
        "0, state: Drain}, {address: name.example:80}]\n"
        "  protocol: Http1\n  tls: {ca: " CERT ", serverName: a.b, verify: CaOnly, "
        "clientCertificate: c}\n"
        "  proxyProtocol: V2\n  proxyTlvs: [Tls, Authority]\n  pool: {idlePerEndpoint: 0, "
        "idleTimeout: 1m, "
        "requestsPerConnection: 100}\n  panicPercent: 50\n  resolveInterval: 10s\n",
        "");
    assert_faults(BACKEND "  balance: Hash\n", "spec.hash: is missing; balance is Hash\n");
    assert_faults(BACKEND "  proxyProtocol: V1\n  proxyTlvs: [Tls]\n",
                  "spec.proxyTlvs: is not allowed unless proxyProtocol is V2\n");
    assert_faults(BACKEND "  proxyProtocol: V2\n  proxyTlvs: [Tls, Tls]\n",
                  "spec.proxyTlvs[1]: is in proxyTlvs[0] already\n");
    assert_faults(BACKEND "  hash: {'on': Path, name: x}\n",
                  "spec.hash: is not allowed unless balance is Hash\nspec.hash.name: is not "
                  "allowed unless \"on\" is Header, Cookie or Query\n");
    assert_faults(BACKEND "  balance: Hash\n  hash: {'on': Cookie}\n",
                  "spec.hash.name: is missing; it names the header, cookie or query parameter\n");
    assert_faults(BACKEND "  balance: leastcon\n",
                  "spec.balance: \"leastcon\" is not one of Random, RoundRobin, LeastConn, Source, "
                  "Hash, First; did you mean LeastConn?\n");
    assert_faults(
        BACKEND "  endpoints: [{address: 10.0.0.1:80}, {address: '[::ffff:10.0.0.1]:80'}, "
                "{weight: 257}, {address: x}, {address: 10.0.0.1:80}]\n",
        "spec.endpoints[2].address: is missing; expected an address such as "
        "10.1.0.4:8080\nspec.endpoints[2].weight: 257 is above 256\nspec.endpoints[3].address: "
        "\"x\" is not an address such as 10.1.0.4:8080, [2001:db8::1]:8080 or "
        "name.example:8080\nspec.endpoints[1].address: 10.0.0.1:80 is in endpoints[0] "
        "already\nspec.endpoints[4].address: 10.0.0.1:80 is in endpoints[1] already\n");
}

static void health_checks(void **state)
{
    (void)state;
    assert_faults(BACKEND "  healthCheck: {path: /x}\n",
                  "spec.healthCheck.type: is missing; expected None, Tcp, Http or Grpc\n");
    assert_faults(BACKEND
                  "  healthCheck: {type: Tcp, path: /x, service: y, interval: 1ms, rise: 0, "
                  "port: 65536}\n",
                  "spec.healthCheck.path: is not allowed unless type is "
                  "Http\nspec.healthCheck.interval: 1ms is below 100ms\nspec.healthCheck.rise: 0 "
                  "is below 1\nspec.healthCheck.port: 65536 is above 65535\n"
                  "spec.healthCheck.service: is not allowed unless type is Grpc\n");
    assert_faults(
        BACKEND "  healthCheck: {type: Http, path: '', statuses: ['2xx', '399-200', '99'], "
                "headers: {Host: x, 'a b': c}}\n",
        "spec.healthCheck.path: is empty; expected a path such as "
        "/healthz\nspec.healthCheck.statuses[0]: \"2xx\" is not a status such as 200 or "
        "200-399\nspec.healthCheck.statuses[1]: \"399-200\" is not a status such as 200 "
        "or 200-399\nspec.healthCheck.statuses[2]: \"99\" is not a status such as 200 or "
        "200-399\nspec.healthCheck.headers.Host: Host cannot be changed; use "
        "rewrite.host\nspec.healthCheck.headers[\"a b\"]: \"a b\" is not a valid header name: "
        "use letters, digits and - _ .\n");
    assert_faults(BACKEND "  healthCheck: {type: Http, path: '/healthz?full=1&x=%20', body: ok, "
                          "intervalDown: 1s}\n  resolveHold: 0s\n",
                  "");
    assert_faults(BACKEND
                  "  healthCheck: {type: Tcp, host: h.example, body: x, intervalDown: 1ms}\n"
                  "  resolveHold: 31d\n",
                  "spec.healthCheck.host: is not allowed with type: Tcp\nspec.healthCheck.body: is "
                  "not allowed unless type is Http\nspec.healthCheck.intervalDown: 1ms is below "
                  "100ms\nspec.resolveHold: 31d is above 30d\n");
    assert_faults(BACKEND "  healthCheck: {type: Http, method: HEAD, body: '', path: '/a?b#c'}\n",
                  "spec.healthCheck.body: is not allowed with method: HEAD, which has no "
                  "body\nspec.healthCheck.body: is 0 bytes long; expected 1 to "
                  "1024\nspec.healthCheck.path: has the byte 0x23 in its query; write it as %23\n");
    assert_faults(BACKEND "  healthCheck: {type: Http, path: 'a?b'}\n",
                  "spec.healthCheck.path: \"a\" does not start with /\n");
}

static void settings(void **state)
{
    (void)state;
    assert_faults(
        SETTINGS
        "  timeouts: {connect: 5s, clientHeader: 10s, keepAlive: 5m, tlsInspect: 5s}\n"
        "  tls: {profile: Custom, minVersion: '1.2', ciphers: [A-B], groups: [X25519], "
        "defaultCertificate: shop/c.x, strictSni: true}\n"
        "  forwarded: Never\n  trustedProxies: [10.0.0.0/8]\n"
        "  limits: {headerBytes: 32768, headerCount: 128, uriBytes: 8192, bodyBytes: "
        "'99999999999'}\n  dotSegments: Remove\n"
        "  requiredHsts: [{domains: ['*.a.example'], minMaxAge: 1d, maxMaxAge: 2d}]\n"
        "  accessLog: {enabled: true, format: combined}\n  uniqueId: {header: X-Request-Id}\n"
        "  headerNameCase: [X-Foo]\n  admission: {ownership: Strict, allowedDomains: [a.b]}\n"
        "  balance: LeastConn\n",
        "");
    assert_faults(
        "kind: Settings\nmetadata: {name: other}",
        "metadata.name: \"other\" is not allowed; the Settings object must be named default\n");
    assert_faults(
        SETTINGS "  tls: {minVersion: '1.0', ciphers: ['a b'], defaultCertificate: c}\n"
                 "  limits: {headerBytes: 100, headerCount: 5000, uriBytes: 8192}\n"
                 "  trustedProxies: [any]\n  balance: Hash\n  accessLog: {format: \"a\\nb\"}\n"
                 "  requiredHsts: [{minMaxAge: 2d, maxMaxAge: 1d}]\n  admission: {deniedDomains: "
                 "['a b']}\n",
        "spec.tls.minVersion: is not allowed unless profile is Custom\nspec.tls.ciphers: is not "
        "allowed unless profile is Custom\nspec.tls.minVersion: \"1.0\" is not one of 1.1, 1.2, "
        "1.3\nspec.tls.ciphers[0]: \"a b\" is not a valid name: use letters, digits and - _ "
        ".\nspec.tls.defaultCertificate: \"c\" is not a namespace/name of a "
        "Certificate\nspec.trustedProxies[0]: \"any\" is not a network such as 10.0.0.0/8 or "
        "2001:db8::/32\nspec.limits.headerBytes: 100 is below 4096\nspec.limits.headerCount: 5000 "
        "is above 1024\nspec.limits.uriBytes: 8192 is above headerBytes, of which it is a "
        "part\nspec.requiredHsts[0].domains: is missing; "
        "expected hosts such as *.example.com\nspec.requiredHsts[0].minMaxAge: is above "
        "maxMaxAge\nspec.accessLog.format: is neither json nor "
        "combined\nspec.admission.deniedDomains[0]: \"a b\" is not a host such as shop.example.com "
        "or *.example.com (one label)\nspec.balance: Hash needs a key, so it can only be set on a "
        "Backend\n");
}

static void small_kinds(void **state)
{
    (void)state;
    assert_faults(
        "kind: Node\nmetadata: {name: r1.example}\nspec: {labels: {zone: a}, drain: true}", "");
    assert_faults("kind: Node\nmetadata: {name: r1}\nspec: {labels: {zone: 'a b'}}",
                  "spec.labels.zone: \"a b\" is not a valid label value: up to 63 letters, digits, "
                  "'-', '_' and '.', starting and ending with a letter or digit\n");
    assert_faults("kind: Namespace\nmetadata: {name: shop}\nspec: {description: \"two\\nlines\"}",
                  "");
    assert_faults("kind: Namespace\nmetadata: {name: shop}\nspec: {description: \"\\a\"}",
                  "spec.description: has the control byte 0x07\n");
}

static void shards(void **state)
{
    (void)state;
    assert_faults("kind: Shard\nmetadata: {name: all}", "");
    assert_faults("kind: Shard\nmetadata: {name: gold}\nspec: {routeSelector: 'tier=gold,!old', "
                  "namespaceSelector: 'team in (a,b)', nodeSelector: 'zone notin (c)', owners: 2, "
                  "domain: apps.example.com, mode: Refuse, description: d}",
                  "");
    assert_faults(
        "kind: Shard\nmetadata: {name: gold}\nspec: {routeSelector: 'tier=', nodeSelector: 'a in "
        "b', "
        "owners: 65, domain: '*.example.com'}",
        "spec.nodeSelector: selector \"a in b\", character 6: expected a list in parentheses, as "
        "in tier=gold,zone!=a,canary,!old,team in (x,y)\nspec.owners: 65 is above 64\nspec.domain: "
        "\"*.example.com\" is a wildcard; expected a domain such as apps.example.com\n");
    assert_faults("kind: Shard\nmetadata: {name: gold, namespace: shop}\nspec: {domain: A.example}",
                  "metadata.namespace: is not allowed in a cluster-wide kind\nspec.domain: "
                  "\"A.example\" is not in canonical form; expected \"a.example\"\n");
}

static void objects_have_a_size(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text, 4 << 20);
    (void)buf_puts(&text, "{\"kind\":\"Backend\",\"metadata\":{\"name\":\"b\"},\"spec\":"
                          "{\"endpoints\":[");
    for (int i = 0; i < 4000; i++) {
        (void)buf_printf(&text, "%s{\"address\":\"%0100d.example:80\"}", i != 0 ? "," : "", i);
    }
    (void)buf_puts(&text, "]}}");
    char *found = faults_of(text.data);
    assert_non_null(strstr(found, "is too long")); /* labels of 100 bytes */
    mem_free(found);
    buf_reset(&text);
    (void)buf_puts(&text, "{\"kind\":\"Backend\",\"metadata\":{\"name\":\"b\"},\"spec\":"
                          "{\"endpoints\":[");
    for (int i = 0; i < 4000; i++) {
        (void)buf_printf(&text, "%s{\"address\":\"a%050d.b%040d.example:80\"}", i != 0 ? "," : "",
                         i, i);
    }
    (void)buf_puts(&text, "]}}");
    found = faults_of(text.data);
    assert_string_equal(found, ""); /* endpoints are stored as separate objects */
    mem_free(found);
    buf_reset(&text);
    (void)buf_printf(&text, "{kind: Backend, metadata: {name: b, annotations: {a: x%0300000d}}}",
                     0);
    found = faults_of(text.data);
    assert_non_null(strstr(found, "bytes packed; at most 262144 are accepted\n"));
    mem_free(found);
    buf_deinit(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(metadata),
        cmocka_unit_test(a_route_with_everything),
        cmocka_unit_test(route_hosts_and_targets),
        cmocka_unit_test(route_tls),
        cmocka_unit_test(route_timeouts),
        cmocka_unit_test(route_policies_fail_closed),
        cmocka_unit_test(route_headers),
        cmocka_unit_test(route_templates),
        cmocka_unit_test(route_cors_alone),
        cmocka_unit_test(route_redirect_and_rewrite),
        cmocka_unit_test(route_content),
        cmocka_unit_test(backends),
        cmocka_unit_test(health_checks),
        cmocka_unit_test(settings),
        cmocka_unit_test(small_kinds),
        cmocka_unit_test(shards),
        cmocka_unit_test(objects_have_a_size),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
