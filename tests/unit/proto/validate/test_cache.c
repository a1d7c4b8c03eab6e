/*
 * Validation of the response cache, and the warning about limits that defeat it.
 */
#include "tests/unit/proto/objects.h"

#include "proto/validate/route_cache.h"

#define ROUTE(spec)    "kind: Route\nmetadata: {name: r}\nspec: {host: a.test, " spec "}"
#define CACHE(fields)  ROUTE("to: [{backend: b}], cache: {" fields "}")
#define KEY(fields)    CACHE("key: {" fields "}")
#define SETTINGS(spec) "kind: Settings\nmetadata: {name: default}\nspec: {cache: {" spec "}}"
#define SPACE(spec)    "kind: Namespace\nmetadata: {name: a}\nspec: {" spec "}"

static void values_at_the_limits_are_accepted(void **state)
{
    static const char *const manifests[] = {
        CACHE(""),
        CACHE("defaultTtl: 365d, maxTtl: 365d, objectBytes: 1073741824, lockTimeout: 5m"),
        CACHE("defaultTtl: 0s, maxTtl: 1s, objectBytes: 1, lockTimeout: 0s, staleIfError: 0s"),
        KEY("headers: [Cookie], cookies: [a.b], query: ['ids[]', 'f_*'], ignoreCookies: ['*']"),
        KEY("ignoreQuery: ['*'], ignoreHeaders: [X-User, Cookie]"),
        ROUTE("to: [{respond: {}}, {backend: b}], cache: {}"),
        SETTINGS("sizeBytes: 0, namespaceBytes: 1099511627776"),
        SPACE("cacheBytes: 1099511627776"),
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(manifests); i++) {
        message_free(&object_of(manifests[i], NULL)->base);
    }
}

static void errors_name_the_field(void **state)
{
    static const char *const rows[][2] = {
        {ROUTE("respond: {}, cache: {}"), "spec.cache: is not allowed"},
        {ROUTE("redirect: {host: b.test}, cache: {}"), "spec.cache: is not allowed"},
        {ROUTE("to: [{respond: {}}], cache: {}"), "spec.cache: is not allowed"},
        {ROUTE("to: [{backend: b}], tls: {termination: Passthrough}, cache: {}"), "spec.cache: "},
        {ROUTE("to: [{backend: b}], tls: {termination: Stream}, cache: {}"), "spec.cache: "},
        {CACHE("defaultTtl: 2m, maxTtl: 1m"), "spec.cache.defaultTtl: is above maxTtl"},
        {CACHE("defaultTtl: 366d"), "spec.cache.defaultTtl: "},
        {CACHE("statuses: [200, 199]"), "spec.cache.statuses[1]: "},
        {CACHE("purgeFrom: [localhost]"), "spec.cache.purgeFrom[0]: "},
        {CACHE("tagHeader: 'X Tags'"), "spec.cache.tagHeader: "},
        {CACHE("maxTtl: 0s"), "spec.cache.maxTtl: "},
        {CACHE("objectBytes: 0"), "spec.cache.objectBytes: "},
        {CACHE("objectBytes: 1073741825"), "spec.cache.objectBytes: "},
        {CACHE("staleWhileRevalidate: 366d"), "spec.cache.staleWhileRevalidate: "},
        {CACHE("staleIfError: 366d"), "spec.cache.staleIfError: "},
        {CACHE("lockTimeout: 301s"), "spec.cache.lockTimeout: "},
        {KEY("query: [a], ignoreQuery: [b]"), "spec.cache.key.ignoreQuery: is not allowed"},
        {KEY("query: ['a=b']"), "spec.cache.key.query[0]: "},
        {KEY("query: ['a%5B']"), "spec.cache.key.query[0]: "},
        {KEY("ignoreQuery: ['']"), "spec.cache.key.ignoreQuery[0]: "},
        {KEY("ignoreQuery: ['*_id']"), "spec.cache.key.ignoreQuery[0]: "},
        {KEY("headers: ['X A']"), "spec.cache.key.headers[0]: "},
        {KEY("headers: ['X-*']"), "spec.cache.key.headers[0]: "},
        {KEY("cookies: [a, 'b*']"), "spec.cache.key.cookies[1]: "},
        {KEY("ignoreCookies: ['a;b']"), "spec.cache.key.ignoreCookies[0]: "},
        {KEY("ignoreHeaders: [host]"), "spec.cache.key.ignoreHeaders[0]: Host"},
        {KEY("ignoreHeaders: [Authorization]"), "spec.cache.key.ignoreHeaders[0]: Authorization"},
        {KEY("headers: [X-A], ignoreHeaders: [x-a]"), "spec.cache.key.ignoreHeaders[0]: "},
        {SETTINGS("sizeBytes: 1099511627777"), "spec.cache.sizeBytes: "},
        {SETTINGS("namespaceBytes: 1099511627777"), "spec.cache.namespaceBytes: "},
        {SPACE("cacheBytes: 1099511627777"), "spec.cacheBytes: "},
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char *errors = faults_of(rows[i][0]);
        if (strncmp(errors, rows[i][1], strlen(rows[i][1])) != 0) {
            fail_msg("%s\ngave \"%s\"", rows[i][0], errors);
        }
        mem_free(errors);
    }
}

static void the_warning_names_the_limit_that_applies(void **state)
{
    static const char *const rows[][4] = {
        {CACHE(""), SETTINGS("sizeBytes: 1000"), SPACE(""), NULL},
        {CACHE(""), SETTINGS("sizeBytes: 0"), SPACE("cacheBytes: 9"), "sizeBytes in Settings is 0"},
        {CACHE(""), SETTINGS(""), SPACE("cacheBytes: 0"), "cacheBytes of the Namespace is 0"},
        {CACHE(""), SETTINGS("namespaceBytes: 0"), SPACE("cacheBytes: 9"), NULL},
        {CACHE("objectBytes: 10"), SETTINGS("namespaceBytes: 9"), SPACE(""), "namespaceBytes"},
        {CACHE("objectBytes: 300000000"), SETTINGS(""), SPACE(""), "(268435456)"},
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct object_message *route = object_of(rows[i][0], NULL);
        struct object_message *settings = object_of(rows[i][1], NULL);
        struct object_message *space = object_of(rows[i][2], NULL);
        char *text = route_cache_warning(((const Skein__RouteSpec *)route->spec)->cache,
                                         (const Skein__SettingsSpec *)settings->spec,
                                         (const Skein__NamespaceSpec *)space->spec);
        assert_true(rows[i][3] == NULL ? text == NULL
                                       : text != NULL && strstr(text, rows[i][3]) != NULL);
        mem_free(text);
        message_free(&route->base);
        message_free(&settings->base);
        message_free(&space->base);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_at_the_limits_are_accepted),
        cmocka_unit_test(errors_name_the_field),
        cmocka_unit_test(the_warning_names_the_limit_that_applies),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
