/*
 * What people are told of Shards: placement, previews, explanations and status, as the API and its
 * users see them.
 */
#include "tests/unit/node/control/routing/shard_world.h"

#include "node/control/explain/explain.h"
#include "node/control/status/placement.h"
#include "node/control/status/status.h"

/* As the member of this id. */
static json_t *ask_member(const struct world *world, uint64_t id, const char *question)
{
    json_error_t error;
    json_t *json = json_loads(question, 0, &error);
    json_t *answer = NULL;
    struct err_info err = {0};
    assert_non_null(json);
    int rc = explain(world->routing, id, json, "", &answer, &err);
    assert_string_equal(err.text, "");
    assert_int_equal(rc, RC_OK);
    json_decref(json);
    return answer;
}

static json_t *ask(const struct world *world, const char *question)
{
    return ask_member(world, 1, question);
}

static int ask_badly(const struct world *world, const char *question)
{
    json_error_t error;
    json_t *json = json_loads(question, JSON_DECODE_ANY, &error);
    json_t *answer = NULL;
    struct err_info err = {0};
    int rc = explain(world->routing, 1, json, "", &answer, &err);
    assert_true(err.text[0] != '\0');
    assert_null(answer);
    json_decref(json);
    return rc;
}

static const char *text_of(const json_t *json, const char *name)
{
    const char *text = json_string_value(json_object_get(json, name));
    return text != NULL ? text : "";
}

static bool has_step(const json_t *answer, const char *part)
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

static void put_two_shards(struct world *world)
{
    put_route(world, "here", "tier: gold", "a.test");
    put_route(world, "there", "tier: lead", "b.test");
    put_route(world, "nowhere", "tier: wood", "c.test");
    put(world, "kind: Shard\nmetadata: {name: gold}\nspec: {routeSelector: tier=gold, "
               "nodeSelector: zone=a}");
    put(world, "kind: Shard\nmetadata: {name: lead}\nspec: {routeSelector: tier=lead, "
               "nodeSelector: zone=b}");
}

static void requests_are_explained(void **state)
{
    struct world *world = *state;
    put_two_shards(world);
    routing_attach(world->routing, fake_proxy());
    json_t *answer = ask(world, "{\"url\": \"http://A.test/x?y\"}");
    assert_string_equal(text_of(answer, "route"), "shop/here");
    assert_string_equal(text_of(answer, "action"), "Serve");
    assert_string_equal(text_of(answer, "path"), "/x");
    assert_string_equal(text_of(answer, "result"), "the request goes to the only ready endpoint");
    assert_true(has_step(answer, "matches Route shop/here (prefix /)"));
    assert_int_equal(json_array_size(json_object_get(answer, "owners")), 2);
    const json_t *backend = json_array_get(json_object_get(answer, "backends"), 0);
    assert_string_equal(text_of(backend, "backend"), "shop/b-here");
    assert_string_equal(text_of(json_array_get(json_object_get(backend, "endpoints"), 0), "state"),
                        "Ready");
    json_decref(answer);

    answer = ask_member(world, 2, "{\"host\": \"a.test\"}");
    assert_string_equal(text_of(answer, "action"), "Forward");
    assert_true(has_step(answer, "r2 does not own it"));
    json_decref(answer);
    answer = ask(world, "{\"host\": \"c.test\"}");
    assert_string_equal(text_of(answer, "action"), "None");
    assert_true(has_step(answer, "Route shop/nowhere is not admitted: no Shard selects it"));
    json_decref(answer);
    answer = ask(world, "{\"host\": \"x.test\", \"path\": \"/a/../b\"}");
    assert_int_equal(json_integer_value(json_object_get(answer, "status")), 400);
    assert_true(has_step(answer, "dot segments"));
    json_decref(answer);
    answer = ask(world, "{\"url\": \"https://a.test/\"}");
    assert_true(has_step(answer, "the route has no TLS"));
    json_decref(answer);

    put(world, "kind: Shard\nmetadata: {name: lead}\nspec: {routeSelector: tier=lead, "
               "nodeSelector: zone=b, mode: Refuse}");
    settle(world);
    answer = ask(world, "{\"url\": \"b.test\"}");
    assert_string_equal(text_of(answer, "action"), "Refuse");
    assert_int_equal(json_integer_value(json_object_get(answer, "status")), 421);
    json_decref(answer);
}

static void outcomes(void **state)
{
    struct world *world = *state;
    put(world,
        "kind: Route\nmetadata: {namespace: shop, name: tls}\nspec: {host: t.test, tls: "
        "{termination: Edge, insecure: Redirect, redirectStatus: 308}, to: [{backend: no}]}");
    put(world,
        "kind: Route\nmetadata: {namespace: shop, name: deny}\nspec: {host: d.test, path: /a, "
        "pathType: Exact, tls: {termination: Edge}, to: [{backend: no}]}");
    put(world, "kind: Route\nmetadata: {namespace: shop, name: away}\nspec: {host: '*.r.test', "
               "redirect: {host: x.test, status: 301}, allowFrom: [10.0.0.0/8]}");
    put(world, "kind: Route\nmetadata: {namespace: shop, name: plain}\nspec: {host: u.test, tls: "
               "{termination: Edge, insecure: Redirect}, to: [{backend: no, weight: 0}]}");
    put(world, "kind: Backend\nmetadata: {namespace: shop, name: none}\nspec: {}");
    put(world, "kind: TcpRoute\nmetadata: {namespace: shop, name: idle}\nspec: {port: 9002, to: "
               "[{backend: none}]}");
    put(world, "kind: TcpRoute\nmetadata: {namespace: shop, name: db}\nspec: {port: 9000, to: "
               "[{backend: no}]}");
    routing_attach(world->routing, fake_proxy());
    json_t *answer = ask(world, "{\"url\": \"http://t.test/a\"}");
    assert_string_equal(text_of(answer, "result"), "308: a redirect to https://t.test/a");
    json_decref(answer);
    fake.https_port = 8443;
    answer = ask(world, "{\"url\": \"http://t.test:8080/%61/?b=c\"}");
    assert_string_equal(text_of(answer, "result"),
                        "308: a redirect to https://t.test:8443/%61/?b=c");
    json_decref(answer);
    fake.https_port = 443;
    answer = ask(world, "{\"url\": \"http://u.test/\"}");
    assert_string_equal(text_of(answer, "result"), "308: a redirect to https://u.test/");
    assert_true(has_step(answer, "the weight of every backend is 0"));
    json_decref(answer);
    answer = ask(world, "{\"url\": \"tcp://:9002\"}");
    assert_string_equal(text_of(json_array_get(json_object_get(answer, "backends"), 0), "problem"),
                        "it has no endpoints");
    json_decref(answer);
    answer = ask(world, "{\"url\": \"https://t.test/a\"}");
    assert_int_equal(json_integer_value(json_object_get(answer, "status")), 503);
    assert_string_equal(text_of(json_array_get(json_object_get(answer, "backends"), 0), "problem"),
                        "there is no such Backend");
    assert_true(has_step(answer, "there are no Shards"));
    json_decref(answer);
    answer = ask(world, "{\"url\": \"http://d.test/a\"}");
    assert_true(has_step(answer, "plain requests find no route"));
    json_decref(answer);
    answer = ask(world, "{\"url\": \"http://d.test/a/b\"}");
    assert_true(has_step(answer, "no admitted route of the host covers"));
    json_decref(answer);
    answer = ask(world, "{\"url\": \"http://one.r.test\"}");
    assert_int_equal(json_integer_value(json_object_get(answer, "status")), 301);
    assert_string_equal(text_of(answer, "matchedHost"), "*.r.test");
    assert_true(has_step(answer, "allowFrom"));
    json_decref(answer);
    answer = ask(world, "{\"url\": \"tcp://:9000\"}");
    assert_string_equal(text_of(answer, "result"), "connections are closed: no endpoint is ready");
    json_decref(answer);
    answer = ask(world, "{\"url\": \"tcp://:9001\"}");
    assert_string_equal(text_of(answer, "action"), "None");
    json_decref(answer);
}

static void bad_questions(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    static const char *const bad[] = {
        "[]",
        "{}",
        "{\"url\": 1}",
        "{\"url\": \"ftp://a/\"}",
        "{\"url\": \"http://\"}",
        "{\"url\": \"http://a/%\"}",
        "{\"url\": \"http://a/\", \"path\": \"/\"}",
        "{\"host\": \"a\", \"url\": \"b\"}",
        "{\"host\": \"a b\"}",
        "{\"x\": \"y\"}",
        "{\"host\": \"a\", \"path\": \"b\"}",
        "{\"url\": \"tcp://a\"}",
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        assert_int_equal(ask_badly(world, bad[i]), RC_INVALID);
    }
}

static void shards_and_nodes_have_hosts(void **state)
{
    struct world *world = *state;
    put_two_shards(world);
    put_route(world, "more", "tier: gold", "d.test");
    routing_attach(world->routing, fake_proxy());
    json_t *answer = NULL;
    struct admin_slices slices = {0};
    struct admin_host_page page = {.limit = 1, .slices = &slices};
    assert_int_equal(placement_shard(world->routing, "gold", &page, &answer, NULL), RC_OK);
    assert_string_equal(text_of(answer, "continue"), "a.test");
    assert_int_equal(json_integer_value(json_object_get(answer, "hostCount")), 2);
    const json_t *nodes = json_object_get(answer, "nodes");
    assert_int_equal(json_array_size(nodes), 2);
    assert_int_equal(json_integer_value(json_object_get(json_array_get(nodes, 1), "hosts")), 2);
    json_decref(answer);
    page = (struct admin_host_page){.after = "a.test", .limit = 5, .slices = &slices};
    assert_int_equal(placement_shard(world->routing, "gold", &page, &answer, NULL), RC_OK);
    const json_t *hosts = json_object_get(answer, "hosts");
    assert_int_equal(json_array_size(hosts), 1);
    assert_string_equal(text_of(json_array_get(hosts, 0), "host"), "d.test");
    json_decref(answer);
    page.after = NULL;
    assert_int_equal(placement_node(world->routing, 2, &page, &answer, NULL), RC_OK);
    assert_int_equal(json_integer_value(json_object_get(answer, "hostCount")), 1);
    json_decref(answer);
    assert_int_equal(placement_node(world->routing, 9, &page, &answer, NULL), RC_NOT_FOUND);
    assert_int_equal(placement_shard(world->routing, "x", &page, &answer, NULL), RC_NOT_FOUND);
}

static void changes_are_foreseen(void **state)
{
    struct world *world = *state;
    put_two_shards(world);
    routing_attach(world->routing, fake_proxy());
    const struct kind *kind = NULL;
    struct object_message *message = object_of(
        "kind: Shard\nmetadata: {name: gold}\nspec: {routeSelector: tier, nodeSelector: zone=b}",
        &kind);
    const struct admin_change changes[] = {
        {.kind = kind_by_name("Route"), .id = "shop/x"},
        {.kind = kind, .id = "gold", .message = &message->base},
    };
    struct admin_slices slices = {0};
    struct admin_prediction request = {.changes = changes, .count = 2, .slices = &slices};
    json_t *moves = NULL;
    assert_int_equal(placement_preview(world->routing, &request, &moves, NULL), RC_OK);
    admin_slices_reset(&slices);
    assert_int_equal(json_integer_value(json_object_get(moves, "moved")), 2); /* a, and c */
    assert_int_equal(json_integer_value(json_object_get(moves, "selected")), 1);
    assert_int_equal(json_integer_value(json_object_get(moves, "unselected")), 0);
    json_decref(moves);
    request.count = 1;
    assert_int_equal(placement_preview(world->routing, &request, &moves, NULL), RC_OK);
    assert_null(moves);
    struct err_info err = {0};
    const struct admin_change deletion = {.kind = kind, .id = "gold"};
    assert_int_equal(placement_check(world->routing, &deletion, 1, &err), RC_EXISTS);
    assert_non_null(strstr(err.text, "shop/here is one"));
    assert_int_equal(placement_check(world->routing, changes, 2, &err), RC_OK);
    const struct admin_change both[] = {deletion, {.kind = kind, .id = "lead"}};
    assert_int_equal(placement_check(world->routing, both, 2, &err), RC_OK); /* no Shards at all */
    message_free(&message->base);
}

static const struct object *shown(struct world *world, const char *kind, const char *id)
{
    const struct object *object = objects_find(world->objects, kind_by_name(kind), id);
    assert_non_null(object);
    status_fill(world->routing, NULL, object);
    return object;
}

static void status_tells(void **state)
{
    struct world *world = *state;
    put_two_shards(world);
    put_route(world, "bare", "tier: gold", NULL);
    put(world, "kind: TcpRoute\nmetadata: {namespace: shop, name: t}\nspec: {port: 9000, to: "
               "[{backend: b}]}");
    routing_attach(world->routing, fake_proxy());
    const Skein__RouteStatus *route =
        (const void *)shown(world, "Route", "shop/there")->message->status;
    assert_true(route->admitted);
    assert_int_equal(route->n_nodes, 1);
    assert_string_equal(route->nodes[0], "r2");
    assert_string_equal(route->shards[0], "lead");
    route = (const void *)shown(world, "Route", "shop/nowhere")->message->status;
    assert_false(route->admitted);
    assert_int_equal(route->reason, SKEIN__ROUTE_STATUS__REASON__NoShard);
    route = (const void *)shown(world, "Route", "shop/bare")->message->status;
    assert_int_equal(route->reason, SKEIN__ROUTE_STATUS__REASON__NoHost);
    const Skein__TcpRouteStatus *tcp =
        (const void *)shown(world, "TcpRoute", "shop/t")->message->status;
    assert_int_equal(tcp->reason, SKEIN__TCP_ROUTE_STATUS__REASON__NoShard);
    put(world, "kind: Shard\nmetadata: {name: gold}\nspec: {domain: apps.test}");
    settle(world);
    route = (const void *)shown(world, "Route", "shop/bare")->message->status;
    assert_true(route->admitted);
    assert_string_equal(route->host, "bare-shop.apps.test");
    set_members(world, 3, 4);
    settle(world);
    const Skein__ShardStatus *shard = (const void *)shown(world, "Shard", "gold")->message->status;
    assert_int_equal(shard->routes, 5);
    assert_int_equal(shard->hosts, 5);
    assert_int_equal(shard->n_nodes, 2);
    assert_string_equal(shard->waiting[0], "r3: it has not been ready for long enough");
    assert_int_equal(shard->n_problems, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(requests_are_explained, set_up, tear_down),
        cmocka_unit_test_setup_teardown(outcomes, set_up, tear_down),
        cmocka_unit_test_setup_teardown(bad_questions, set_up, tear_down),
        cmocka_unit_test_setup_teardown(shards_and_nodes_have_hosts, set_up, tear_down),
        cmocka_unit_test_setup_teardown(changes_are_foreseen, set_up, tear_down),
        cmocka_unit_test_setup_teardown(status_tells, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
