/*
 * Nodes of different releases compare the versions of a route's cache, so the hash must not change.
 */
#include "tests/support/unit.h"

#include "node/proxy/cache/cache_version.h"
#include "proto/codec/json.h"
#include "proto/fault.h"

#define VERSION_IN_0_5 UINT64_C(0x9376ba1c8f715e17)

static uint64_t version_of(const char *text)
{
    struct faults faults;
    faults_init(&faults);
    json_t *json = json_loads(text, 0, NULL);
    assert_non_null(json);
    ProtobufCMessage *spec = message_from_json(&skein__route_spec__descriptor, json, &faults);
    assert_false(faults_any(&faults));
    uint64_t version = cache_version((const Skein__RouteSpec *)spec);
    message_free(spec);
    json_decref(json);
    faults_deinit(&faults);
    return version;
}

#define EDIT "[{\"name\": \"A\", \"value\": \"b\"}]"
#define ROUTE(route, headers, target, tls, cache)                                                  \
    "{\"host\": \"a.test\", \"headers\": {\"request\": " EDIT headers "},"                         \
    "\"to\": [{\"headers\": {\"request\": " EDIT headers "}" target "}],"                          \
    "\"tls\": {\"termination\": \"Edge\"" tls "}, \"cache\": {" cache "}" route "}"

static void a_route_has_the_version_that_it_had_in_0_5(UNUSED void **state)
{
    assert_int_equal(version_of(ROUTE("", "", "", "", "")), VERSION_IN_0_5);
}

static void only_marked_fields_keep_the_cache(UNUSED void **state)
{
    assert_int_equal(version_of(ROUTE(", \"priority\": 1, \"timeouts\": {\"server\": \"1s\"}",
                                      ", \"response\": " EDIT, ", \"backend\": \"b\"",
                                      ", \"http2\": false", "\"lockTimeout\": \"1s\"")),
                     VERSION_IN_0_5);
    assert_int_not_equal(version_of(ROUTE(", \"path\": \"/a\"", "", "", "", "")), VERSION_IN_0_5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_route_has_the_version_that_it_had_in_0_5),
        cmocka_unit_test(only_marked_fields_keep_the_cache),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
