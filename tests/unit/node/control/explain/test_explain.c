/*
 * Explanations that depend on the request and on who sends it.
 */
#include "tests/unit/node/control/routing/shard_world.h"

#include "node/control/explain/explain.h"

static json_t *answer;

static int ask(const struct world *world, const char *question, struct err_info *err)
{
    json_error_t error;
    json_t *json = json_loads(question, 0, &error);
    assert_non_null(json);
    json_decref(answer);
    answer = NULL;
    int rc = explain(world->routing, 1, json, "", &answer, err);
    json_decref(json);
    return rc;
}

static void expect(const struct world *world, const char *question, const char *result)
{
    struct err_info err = {0};
    assert_int_equal(ask(world, question, &err), RC_OK);
    assert_string_equal(json_string_value(json_object_get(answer, "result")), result);
}

static void refuse(const struct world *world, const char *question, const char *why)
{
    struct err_info err = {0};
    assert_int_equal(ask(world, question, &err), RC_INVALID);
    assert_null(answer);
    assert_non_null(strstr(err.text, why));
}

static bool has_step(const char *part)
{
    size_t i;
    json_t *step;
    json_array_foreach(json_object_get(answer, "steps"), i, step)
    {
        if (strstr(json_string_value(step), part) != NULL) {
            return true;
        }
    }
    return false;
}

static void put_guarded(struct world *world)
{
    put_route(world, "open", "tier: gold", "open.test");
    put(world, "kind: Route\nmetadata: {namespace: shop, name: guarded}\nspec: {host: g.test, "
               "allowFrom: [10.0.0.0/8], denyFrom: [10.6.6.6], cors: {allowOrigins: ['*']}, to: "
               "[{backend: b-open}]}");
    put(world, "kind: TcpRoute\nmetadata: {namespace: shop, name: db}\nspec: {port: 9000, "
               "denyFrom: [10.6.6.6], to: [{backend: b-open}]}");
    put(world, "kind: Settings\nmetadata: {name: default}\nspec: {trustedProxies: [10.9.0.0/16]}");
    routing_attach(world->routing, fake_proxy());
}

#define SERVED "the request goes to the only ready endpoint"

static void clients_count(void **state)
{
    struct world *world = *state;
    put_guarded(world);
    expect(world, "{\"url\": \"http://g.test/\"}", SERVED);
    assert_true(has_step("denyFrom get 403"));
    expect(world, "{\"url\": \"http://g.test/\", \"client\": \"10.0.0.1\"}", SERVED);
    assert_true(has_step("let the client 10.0.0.1 in"));
    expect(world, "{\"url\": \"http://g.test/\", \"client\": \"10.6.6.6\"}",
           "403: denyFrom has the client 10.6.6.6");
    expect(world, "{\"url\": \"http://g.test/\", \"client\": \"192.0.2.1\"}",
           "403: allowFrom does not have the client 192.0.2.1");
    expect(world,
           "{\"url\": \"http://g.test/\", \"client\": \"10.9.0.1\", \"headers\": "
           "[\"X-Forwarded-For: 10.6.6.6\"]}",
           "403: denyFrom has the client 10.6.6.6");
    assert_true(has_step("10.9.0.1 is a trusted proxy"));
    expect(world,
           "{\"url\": \"http://g.test/\", \"client\": \"10.8.0.1\", \"headers\": "
           "[\"X-Forwarded-For: 10.6.6.6\"]}",
           SERVED);
    expect(world, "{\"url\": \"tcp://:9000\", \"client\": \"10.6.6.6\"}",
           "the connection is closed: denyFrom has the client 10.6.6.6");
    expect(world, "{\"url\": \"tcp://:9000\", \"client\": \"10.6.6.7\"}",
           "connections go to the only ready endpoint");
}

static void losers_are_told_why(void **state)
{
    struct world *world = *state;
    put_guarded(world);
    put(world,
        "kind: Route\nmetadata: {namespace: shop, name: second}\nspec: {host: open.test, to: "
        "[{backend: b-open}]}");
    put(world,
        "kind: Route\nmetadata: {namespace: tools, name: pay}\nspec: {host: open.test, path: "
        "/pay, to: [{backend: b-open}]}");
    routing_flush(world->routing);
    expect(world, "{\"url\": \"http://open.test/pay\"}", SERVED);
    assert_true(
        has_step("shop/second is not admitted: the older shop/open has the same host and path"));
    assert_true(
        has_step("tools/pay is not admitted: the host belongs to the namespace of its oldest "
                 "route, shop/open"));
}

static void heads_count(void **state)
{
    struct world *world = *state;
    put_guarded(world);
    expect(world, "{\"url\": \"http://10.0.0.50:80/a\", \"headers\": [\"host: OPEN.test:80\"]}",
           SERVED);
    assert_string_equal(json_string_value(json_object_get(answer, "host")), "open.test");
    expect(world,
           "{\"url\": \"http://g.test?a\", \"method\": \"OPTIONS\", \"headers\": [\"Origin: "
           "http://x.test\", \"Access-Control-Request-Method: PUT\"]}",
           "204: a CORS preflight, answered by the route's cors");
    expect(world, "{\"url\": \"http://g.test/\", \"method\": \"OPTIONS\"}", SERVED);
    assert_int_equal(ask(world,
                         "{\"url\": \"http://g.test/\", \"headers\": [\"Host: a\", \"Host: b\"]}",
                         &(struct err_info){0}),
                     RC_OK);
    assert_int_equal(json_integer_value(json_object_get(answer, "status")), 400);
    assert_true(has_step("refused before any route"));
    fake.bound = PROXY_BOUND_COOKIE;
    expect(world, "{\"url\": \"http://open.test/\", \"headers\": [\"Cookie: a=b\"]}", SERVED);
    assert_true(has_step("the sticky cookie binds it to 10.0.0.1:80 of Backend shop/b-open"));
}

/* Endpoints may be names with many addresses: whether few are up is known by the data plane. */
static void addresses_panic(void **state)
{
    struct world *world = *state;
    put_guarded(world);
    expect(world, "{\"url\": \"http://open.test/\"}", SERVED);
    assert_false(has_step("panicPercent"));
    fake.usable = 10;
    fake.available = 1;
    fake.panics = true;
    expect(world, "{\"url\": \"http://open.test/\"}", SERVED);
    assert_true(has_step("1 of 10 addresses of Backend shop/b-open are up"));
}

static void bad_requests(void **state)
{
    struct world *world = *state;
    struct buf many;
    refuse(world, "{\"host\": \"a\", \"headers\": \"A: b\"}", "headers: ");
    refuse(world, "{\"host\": \"a\", \"headers\": [\"A: b\", \"nothing\"]}",
           "headers[1]: \"nothing\" is not a header; expected \"Name: value\"");
    refuse(world, "{\"host\": \"a\", \"headers\": [\"A b: c\"]}", "headers[0]");
    refuse(world, "{\"host\": \"a\", \"headers\": [\": c\"]}", "headers[0]");
    refuse(world, "{\"host\": \"a\", \"headers\": [\"A: b\\r\\nC: d\"]}", "headers[0]");
    refuse(world, "{\"host\": \"a\", \"method\": \"GET /\"}", "method: ");
    refuse(world, "{\"host\": \"a\", \"method\": \"\"}", "method: ");
    refuse(world, "{\"host\": \"a\", \"client\": \"10.0.0.1:80\"}", "not an IP address");
    refuse(world, "{\"url\": \"tcp://:1\", \"method\": \"GET\"}",
           "method and headers do not apply");
    buf_init(&many, 4096);
    (void)buf_puts(&many, "{\"host\": \"a\", \"headers\": [\"A: b\"");
    for (int i = 0; i < 100; i++) {
        (void)buf_puts(&many, ",\"A: b\"");
    }
    (void)buf_puts(&many, "]}");
    refuse(world, many.data, "101 are too many; the limit is 100");
    buf_deinit(&many);
    char *line = mem_printf("{\"host\": \"a\", \"headers\": [\"A: %065536d\"]}", 0);
    refuse(world, line, "more than 65535 bytes");
    mem_free(line);
}

static int end(void **state)
{
    json_decref(answer);
    answer = NULL;
    return tear_down(state);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(clients_count, set_up, end),
        cmocka_unit_test_setup_teardown(losers_are_told_why, set_up, end),
        cmocka_unit_test_setup_teardown(heads_count, set_up, end),
        cmocka_unit_test_setup_teardown(addresses_panic, set_up, end),
        cmocka_unit_test_setup_teardown(bad_requests, set_up, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
