/*
 * The limits on what the labels of one container expand to.
 */
#include "admin/docker/engine.h"
#include "admin/docker/translation.h"
#include "node/base/buf.h"
#include "node/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static void set_label(json_t *labels, const char *section, unsigned number, const char *key,
                      const char *value)
{
    char *label = mem_printf("traefik.http.%s%u.%s", section, number, key);
    json_object_set_new(labels, label, json_string(value));
    mem_free(label);
}

/* Takes the reference to labels. */
static void add_container(struct docker_engine *engine, const char *id, json_t *labels)
{
    json_object_set_new(labels, "traefik.enable", json_string("true"));
    json_t *inspected = json_pack("{s:s,s:s,s:{s:s},s:{s:o,s:{s:{}}},s:{s:s}}", "Id", id, "Name",
                                  id, "State", "Status", "running", "Config", "Labels", labels,
                                  "ExposedPorts", "80/tcp", "HostConfig", "NetworkMode", "host");
    assert_true(engine_read_container(engine, id, inspected));
    json_decref(inspected);
}

/* The container with these labels stays within the limits and is reported, and the next one serves.
 */
static void expect_limited(json_t *labels, bool serves_nothing)
{
    struct docker_options options = {.namespace_ = "apps", .agent = "m1"};
    struct err_info err;
    assert_int_equal(entry_point_add(&options, "web=http", &err), RC_OK);
    struct docker_engine engine = {0};
    add_container(&engine, "large", labels);
    add_container(&engine, "small", json_object());
    struct translation translation = {.options = &options,
                                      .containers = engine.containers,
                                      .stored = json_object(),
                                      .may_use_local = true};
    translation_run(&translation);
    size_t documents = 0, bytes = 0, open = 0;
    for (size_t i = 0; i < translation.count; i++) {
        const struct definition *definition = &translation.definitions[i];
        const json_t *to = value_at(json_array_get(definition->documents, 0), "spec.to");
        documents += json_array_size(definition->documents);
        bytes += json_dumpb(definition->documents, NULL, 0, JSON_COMPACT) +
                 json_dumpb(definition->endpoint, NULL, 0, JSON_COMPACT);
        open += to != NULL && definition->container == engine.containers;
    }
    assert_in_range(documents, 1, CONTAINER_ROUTES_MAX + translation.count);
    assert_in_range(bytes, 1, CONTAINER_BYTES_MAX);
    assert_true(!serves_nothing || open == 0);
    assert_true(json_object_size(engine.containers->problems[CONTAINER_CLOSED]) > 0);
    const struct definition *last = &translation.definitions[translation.count - 1];
    assert_non_null(value_at(json_array_get(last->documents, 0), "spec.to"));
    assert_int_equal(json_object_size(last->container->problems[CONTAINER_CLOSED]), 0);
    translation_deinit(&translation);
    json_decref(translation.stored);
    engine_deinit(&engine);
}

/* Each router has 64 hosts and the middleware m0. */
static json_t *routers(unsigned count)
{
    json_t *labels = json_object();
    struct buf rule;
    buf_init(&rule, 8192);
    for (unsigned i = 0; i < 64; i++) {
        buf_printf(&rule, "%sHost(`h%u.test`)", i > 0 ? "||" : "", i);
    }
    for (unsigned i = 0; i < count; i++) {
        set_label(labels, "routers.r", i, "rule", rule.data);
        set_label(labels, "routers.r", i, "middlewares", "m0");
    }
    buf_deinit(&rule);
    return labels;
}

static void test_a_large_middleware_is_not_copied_without_limit(void **state UNUSED)
{
    json_t *labels = routers(4);
    char value[1000] = {0};
    memset(value, 'x', sizeof(value) - 1);
    for (unsigned i = 0; i < 30; i++) {
        set_label(labels, "middlewares.m0.headers.customrequestheaders.x", i, "y", value);
    }
    expect_limited(labels, false);
}

static void test_an_access_rule_beyond_the_last_route_closes_all(void **state UNUSED)
{
    json_t *labels = routers(20);
    set_label(labels, "middlewares.m", 0, "ipallowlist.sourcerange", "10.0.0.0/8");
    expect_limited(labels, true);
}

static void test_endpoints_do_not_grow_quadratically(void **state UNUSED)
{
    json_t *labels = json_object();
    for (unsigned i = 0; i < 600; i++) {
        set_label(labels, "services.s", i, "loadbalancer.server.port", "80");
    }
    expect_limited(labels, true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_large_middleware_is_not_copied_without_limit),
        cmocka_unit_test(test_an_access_rule_beyond_the_last_route_closes_all),
        cmocka_unit_test(test_endpoints_do_not_grow_quadratically),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
