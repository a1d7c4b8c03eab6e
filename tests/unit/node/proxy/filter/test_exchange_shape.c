/*
 *
 * Policies at work on parsed heads, without connections: who the client is, what is refused and
 * with which lines, the head that goes to the endpoint, the lines that come with its response.
 */
#include "tests/unit/node/proxy/specs.h"

#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "proto/validate/route_auth.h"

static struct catalog catalog;
static struct worker *worker;
static struct h1_field fields[64];
static struct h1_head head;
static char bytes[8192];
static struct fwd_peer peer;
static struct addr client;

static char route_name[] = "ns/r";
static char backend_name[] = "ns/b";
static char rule_path[] = "/p";
static struct route route;
static struct backend backend;
static struct rule rule;
static struct exchange exchange;
static struct exchange_request request;
static struct uri_path path;

#define TEXTS(...)                                                                                 \
    {                                                                                              \
        .items = (const char *const[]){__VA_ARGS__},                                               \
        .count = ARRAY_LEN(((const char *const[]){__VA_ARGS__}))                                   \
    }

static const struct h1_limits limits = {
    .head_bytes = 8192, .field_count = 64, .target_bytes = 4096};

/* A request from 10.0.0.1, and an exchange for it. */
static void begin(const char *line, const char *lines)
{
    struct h1_scan scan = {0};
    int len =
        snprintf(bytes, sizeof(bytes), "%s HTTP/1.1\r\nHost: A.test:81\r\n%s\r\n", line, lines);
    h1_head_init(&head, fields, ARRAY_LEN(fields));
    assert_int_equal(h1_parse_request(&scan, bytes, (size_t)len, &limits, &head), 0);
    assert_int_equal(addr_parse("10.0.0.1:4711", &client, NULL), RC_OK);
    fwd_peer_init(&peer, &client, 80, false);
    memset(&exchange, 0, sizeof(exchange));
    exchange.worker = worker;
    exchange.client_addr = client;
    rule.forwarded_set = true; /* the worker has no Settings */
    rule.forwarded = FORWARDED_APPEND;
    exchange.rule = &rule;
    exchange.backend = &backend;
    request = (struct exchange_request){
        .message = {.head = &head, .bytes = bytes}, .peer = &peer, .client = &client};
    assert_int_equal(uri_path_canon(bytes + head.path.off, head.path.len, URI_DOTS_REMOVE,
                                    worker->path, sizeof(worker->path), &path),
                     RC_OK);
}

static void end(void)
{
    filters_on_close(&exchange);
    if (exchange.head != NULL) {
        chunk_put(&worker->io.chunks, exchange.head);
    }
}

static struct policy *with(const struct proxy_policy *from)
{
    struct policy *policy = NULL;
    struct err_info err = {0};
    assert_int_equal(policy_new(&catalog, "ns/r", from, &policy, &err), RC_OK);
    exchange.policy = policy;
    return policy;
}

static struct policy_base *settings(const struct proxy_defaults *from)
{
    struct policy_base *base = NULL;
    assert_int_equal(policy_base_new(from, &catalog, &base, NULL), RC_OK);
    return base;
}

static const char *head_out(struct policy_base *base)
{
    static char text[8192];
    assert_int_equal(exchange_build_head(&exchange, &request, &path, base, FORWARDED_APPEND),
                     REASON_NONE);
    (void)snprintf(text, sizeof(text), "%.*s", (int)exchange.head->end, exchange.head->bytes);
    return text;
}

static const char *response_lines(const char *lines)
{
    static char text[4096];
    static struct h1_field response_fields[32];
    struct h1_head response;
    struct h1_scan scan = {0};
    int len = snprintf(text, sizeof(text), "HTTP/1.1 200 OK\r\n%s\r\n", lines);
    h1_head_init(&response, response_fields, ARRAY_LEN(response_fields));
    assert_int_equal(h1_parse_response(&scan, text, (size_t)len, H1_GET, &limits, &response), 0);
    assert_int_equal(filters_on_response(&exchange,
                                         &(struct http_message){.head = &response, .bytes = text},
                                         &(struct exchange_answer){0}),
                     REASON_NONE);
    return worker->lines.data != NULL ? worker->lines.data : "";
}

static void who_asks(void **state)
{
    (void)state;
    struct policy_base *base =
        settings(DEFAULTS_OF("{trustedProxies: [10.0.0.0/8], uniqueId: {header: X-Id}}"));
    char text[ADDR_TEXT_MAX];
    begin("GET /p/x", "X-Forwarded-For: 1.2.3.4:5\r\nX-Forwarded-Proto: https\r\nX-Id: theirs\r\n");
    filters_on_arrival(&exchange, &request, base);
    assert_string_equal(addr_format(&exchange.client_addr, text), "1.2.3.4:5");
    assert_true(exchange.peer_trusted && exchange.secure);
    assert_int_equal(exchange.request_id_len, 6);
    assert_memory_equal(exchange.request_id, "theirs", 6);
    assert_non_null(strstr(head_out(base), "\r\nX-Id: theirs\r\n"));
    end();
    begin("GET /p/x", "X-Forwarded-For: 1.2.3.4\r\nX-Id: theirs\r\n");
    assert_int_equal(addr_parse("9.9.9.9:1", &client, NULL), RC_OK);
    exchange.client_addr = client;
    filters_on_arrival(&exchange, &request, base);
    assert_string_equal(addr_format(&exchange.client_addr, text), "9.9.9.9:1");
    assert_true(!exchange.peer_trusted && !exchange.secure);
    assert_int_equal(exchange.request_id_len, 32);
    const char *out = head_out(base);
    assert_null(strstr(out, "1.2.3.4"));
    assert_null(strstr(out, "theirs"));
    end();
    policy_base_unref(base);
}

static void formats_of_ids(void **state)
{
    (void)state;
    struct policy_base *base = settings(
        DEFAULTS_OF("{uniqueId: {header: X-Id, format: '%{node}/%{method}/%{request.header.a}'}}"));
    begin("GET /p/x", "A: b\r\n");
    filters_on_arrival(&exchange, &request, base);
    assert_non_null(strstr(head_out(base), "\r\nX-Id: n1/GET/b\r\n"));
    end();
    policy_base_unref(base);
}

static enum reason admit(struct exchange_answer *answer)
{
    *answer = (struct exchange_answer){0};
    answer->reason = filters_on_request(&exchange, &request, &path, answer);
    return answer->reason;
}

static void what_is_refused(void **state)
{
    (void)state;
    struct exchange_answer answer;
    begin("GET /p/x", "");
    struct policy *policy = with(&(const struct proxy_policy){.deny_from = TEXTS("10.0.0.1")});
    assert_int_equal(admit(&answer), REASON_DENIED);
    end();
    policy_free(policy);
    const struct proxy_policy limited = {
        .rates.single = &(Skein__RateLimit){.requests = 1,
                                            .window = &(Skein__Duration){.ms = 3600000},
                                            .connections = 1},
        .connections_max = 1,
    };
    begin("GET /p/x", "");
    policy = with(&limited);
    assert_int_equal(admit(&answer), REASON_NONE);
    struct exchange first = exchange;
    begin("GET /p/x", "");
    exchange.policy = policy;
    assert_int_equal(admit(&answer), REASON_RATE_LIMITED);
    assert_string_equal(answer.fields.data, "Retry-After: 3600\r\n");
    end();
    filters_on_close(&first);
    policy_free(policy);
    const struct proxy_policy at_once = {
        .rates.single = &(Skein__RateLimit){
            .connections = 1, .key = SKEIN__RATE_LIMIT__KEY__Header, .header = unconst("X-Key")}};
    begin("GET /p/x", "x-key: a\r\n");
    policy = with(&at_once);
    assert_int_equal(admit(&answer), REASON_NONE);
    first = exchange;
    begin("GET /p/x", "x-key: a\r\n");
    exchange.policy = policy;
    assert_int_equal(admit(&answer), REASON_TOO_MANY);
    end();
    begin("GET /p/x", "x-key: b\r\n");
    exchange.policy = policy;
    assert_int_equal(admit(&answer), REASON_NONE);
    end();
    filters_on_close(&first);
    policy_free(policy);
}

/* Apply refuses such a secret, but an older node may have stored it. */
static void a_public_key_as_secret_verifies_no_token(void **state)
{
    (void)state;
    struct exchange_answer answer;
    begin("GET /p/x", "Authorization: Bearer "
                      "eyJhbGciOiJIUzI1NiJ9.eyJleHAiOjQxMDI0NDQ4MDB9.JqjJsLmOTg_"
                      "HTVWtw78BHzUI5LQqkExXau443Hi3qA8\r\n");
    struct policy *policy = with(POLICY_OF(
        "{auth: {jwt: {secret: MCowBQYDK2VwAyEAAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyA=}}}"));
    assert_int_equal(admit(&answer), REASON_UNAUTHORIZED);
    assert_true(route_auth_refuses_all(policy->spec));
    end();
    policy_free(policy);
}

static void what_is_answered(void **state)
{
    (void)state;
    struct exchange_answer answer;
    begin("GET /p/x?q", "");
    struct policy *policy =
        with(POLICY_OF("{redirect: {scheme: Https, replacePrefix: /n, status: 308}}"));
    assert_int_equal(admit(&answer), REASON_REDIRECT);
    assert_int_equal(answer.status, 308);
    assert_string_equal(answer.fields.data, "Location: https://a.test/n/x?q\r\n");
    end();
    policy_free(policy);
    begin("OPTIONS /p/x", "Origin: https://o.test\r\nAccess-Control-Request-Method: PUT\r\n");
    policy = with(POLICY_OF("{redirect: {scheme: Https, replacePrefix: /n}, cors: {allowOrigins: "
                            "['https://o.test']}}"));
    assert_int_equal(admit(&answer), REASON_PREFLIGHT);
    assert_non_null(strstr(answer.fields.data, "Access-Control-Allow-Methods: PUT\r\n"));
    filters_on_local_response(&exchange, &answer);
    assert_null(strstr(strstr(answer.fields.data, "Allow-Origin") + 1, "Allow-Origin"));
    end();
    begin("GET /p/x", "Origin: https://o.test\r\n");
    exchange.policy = policy;
    assert_int_equal(admit(&answer), REASON_REDIRECT);
    assert_int_equal(answer.status, 302);
    filters_on_local_response(&exchange, &answer);
    assert_string_equal(answer.fields.data, "Location: https://a.test/n/x\r\n"
                                            "Access-Control-Allow-Origin: https://o.test\r\n"
                                            "Vary: Origin\r\n");
    end();
    policy_free(policy);
}

static void the_request_that_goes_out(void **state)
{
    (void)state;
    struct policy_base *base =
        settings(DEFAULTS_OF("{headers: {request: [{name: X-All, value: of Settings}]}}"));
    begin("GET /p/./x?q=1", "User-Agent: me\r\nX-Forwarded-For: 1.1.1.1\r\nKeep: it\r\n");
    struct policy *policy = with(POLICY_OF(
        "{rewrite: {replacePrefix: /in, host: IN.test.}, headers: {request: ["
        "{name: X-All, value: '%{client.address}|%{host}|%{path}|%{query}|%{method}|%{route}|"
        "%{namespace}|%{backend}|%{node}|%{scheme}|%{listener.port}'}, "
        "{action: Delete, name: User-Agent}, {name: X-Forwarded-Proto, value: https}]}}"));
    const char *out = head_out(base);
    assert_int_equal(strncmp(out, "GET /in/x?q=1 HTTP/1.1\r\n", 24), 0);
    assert_non_null(strstr(out, "\r\nKeep: it\r\n"));
    assert_non_null(strstr(out, "\r\nHost: in.test\r\n"));
    assert_null(strstr(out, "A.test:81\r\nHost"));
    assert_non_null(strstr(out, "\r\nX-Forwarded-Host: A.test:81\r\n"));
    assert_non_null(strstr(out, "\r\nX-Forwarded-For: 1.1.1.1, 10.0.0.1\r\n"));
    assert_non_null(strstr(out, "\r\nX-Forwarded-Proto: https\r\n"));
    assert_null(strstr(out, "X-Forwarded-Proto: http\r\n"));
    assert_null(strstr(out, "User-Agent"));
    assert_null(strstr(out, "of Settings"));
    assert_non_null(strstr(out, "\r\nX-All: 10.0.0.1|a.test|/p/./x|q=1|GET|r|ns|b|n1|http|80\r\n"));
    end();
    policy_free(policy);
    policy_base_unref(base);
}

static void the_hops_of_options_are_counted_with_policies_too(void **state)
{
    (void)state;
    begin("OPTIONS /p/x", "Max-Forwards: 3\r\n");
    struct policy *policy = with(POLICY_OF("{headers: {request: [{name: X-A, value: b}]}}"));
    const char *out = head_out(NULL);
    assert_non_null(strstr(out, "\r\nMax-Forwards: 2\r\nX-A: b\r\n"));
    end();
    begin("OPTIONS /p/x", "Max-Forwards: 0\r\n");
    exchange.policy = policy;
    assert_int_equal(exchange_build_head(&exchange, &request, &path, NULL, FORWARDED_APPEND),
                     REASON_OPTIONS);
    end();
    policy_free(policy);
}

static void values_of_the_request_reach_its_response(void **state)
{
    (void)state;
    struct policy_base *base =
        settings(DEFAULTS_OF("{hsts: {maxAge: 5s}, headers: {response: ["
                             "{name: X-Base, value: '%{query} %{host} %{listener.port} %{path}'}, "
                             "{name: X-Both, value: Settings}]}}"));
    struct exchange_answer answer;
    begin("GET /p/x?q", "X-A: 1\r\nX-A: 2\r\nOrigin: null\r\n");
    filters_on_arrival(&exchange, &request, base);
    assert_ptr_equal(exchange.base, base);
    struct policy *policy = with(POLICY_OF(
        "{cors: {allowOrigins: ['*']}, headers: {response: ["
        "{name: X-Rule, value: '%{path} %{request.header.x-a} %{response.header.age}'}, "
        "{action: Add, name: X-Rule, value: '%{method}'}, {name: X-Both, value: rule}]}}"));
    assert_int_equal(admit(&answer), REASON_NONE);
    memset(bytes, 'z', sizeof(bytes)); /* the head is gone */
    exchange.secure = true;
    assert_string_equal(response_lines("Age: 7\r\n"),
                        "X-Rule: /p/x 1, 2 7\r\nX-Rule: GET\r\nX-Base: q a.test 80 /p/x\r\n"
                        "X-Both: Settings\r\nAccess-Control-Allow-Origin: *\r\n"
                        "Strict-Transport-Security: max-age=5\r\n");
    exchange.secure = false;
    assert_null(strstr(response_lines(""), "Strict-Transport"));
    end();
    policy_free(policy);
    /* Settings alone */
    begin("GET /p/x?q", "");
    filters_on_arrival(&exchange, &request, base);
    assert_int_equal(admit(&answer), REASON_NONE);
    assert_string_equal(response_lines(""), "X-Base: q a.test 80 /p/x\r\nX-Both: Settings\r\n");
    end();
    policy_base_unref(base);
}

static void cors_for_all_and_a_request_without_origin(void **state)
{
    (void)state;
    struct exchange_answer answer;
    begin("GET /p/x", "");
    struct policy *policy = with(POLICY_OF("{cors: {allowOrigins: ['*']}}"));
    buf_deinit(&worker->lines); /* as on a worker's first request */
    buf_init(&worker->lines, WORKER_LINES_MAX);
    assert_int_equal(admit(&answer), REASON_NONE);
    assert_null(exchange.kept);
    (void)response_lines("Access-Control-Allow-Origin: x\r\n");
    assert_int_equal(worker->lines.len, 0);
    end();
    policy_free(policy);
}

static void pages(void **state)
{
    (void)state;
    begin("GET /p/x", "");
    struct policy *policy = with(POLICY_OF("{errorPages: [{status: 502, body: rule}]}"));
    struct exchange_answer answer = {.reason = REASON_CONNECT_FAILED};
    filters_on_local_response(&exchange, &answer);
    assert_string_equal(answer.body, "rule");
    answer = (struct exchange_answer){.reason = REASON_OVERLOAD};
    filters_on_local_response(&exchange, &answer);
    assert_null(answer.body);
    answer =
        (struct exchange_answer){.reason = REASON_CONNECT_FAILED, .body = "own", .body_len = 3};
    filters_on_local_response(&exchange, &answer);
    assert_string_equal(answer.body, "own");
    end();
    policy_free(policy);
}

static void what_does_not_fit_is_refused(void **state)
{
    (void)state;
    char *edit = mem_printf("{action: Add, name: X-Long, value: v%0*d}", TEMPLATE_TEXT_MAX - 1, 0);
    char *edits = mem_printf("[%s, %s, %s, %s, %s]", edit, edit, edit, edit, edit);
    char *spec = mem_printf("{headers: {request: %s, response: %s}}", edits, edits);
    begin("GET /p/x", "");
    struct policy *policy = with(POLICY_OF(spec));
    assert_int_equal(exchange_build_head(&exchange, &request, &path, NULL, FORWARDED_APPEND),
                     REASON_HEADERS_TOO_BIG);
    struct h1_head response = {.fields = fields};
    assert_int_equal(filters_on_response(&exchange,
                                         &(struct http_message){.head = &response, .bytes = bytes},
                                         &(struct exchange_answer){0}),
                     REASON_BAD_RESPONSE);
    end();
    policy_free(policy);
    mem_free(spec);
    mem_free(edits);
    mem_free(edit);
}

static int set_up(void **state)
{
    (void)state;
    catalog_init(&catalog, 1);
    catalog.filters = filter_table;
    worker = mem_lines(sizeof(*worker));
    worker->node_name = "n1";
    route.name = route_name;
    backend.name = backend_name;
    static struct endpoint_set endpoints;
    atomic_init(&backend.set, &endpoints);
    rule.route = &route;
    rule.path = rule_path;
    rule.path_len = 2;
    worker->catalog = &catalog;
    rng_init(&worker->io.rng, 1);
    buf_init(&worker->head_out, WORKER_HEAD_OUT_MAX);
    buf_init(&worker->lines, WORKER_LINES_MAX);
    buf_init(&worker->value, WORKER_SCRATCH_BYTES);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    local_refs_trim(&worker->refs);
    buf_deinit(&worker->head_out);
    buf_deinit(&worker->lines);
    buf_deinit(&worker->value);
    chunk_pool_deinit(&worker->io.chunks);
    mem_free(worker);
    catalog_deinit(&catalog);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_asks),
        cmocka_unit_test(formats_of_ids),
        cmocka_unit_test(what_is_refused),
        cmocka_unit_test(a_public_key_as_secret_verifies_no_token),
        cmocka_unit_test(what_is_answered),
        cmocka_unit_test(the_request_that_goes_out),
        cmocka_unit_test(the_hops_of_options_are_counted_with_policies_too),
        cmocka_unit_test(values_of_the_request_reach_its_response),
        cmocka_unit_test(cors_for_all_and_a_request_without_origin),
        cmocka_unit_test(pages),
        cmocka_unit_test(what_does_not_fit_is_refused),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
