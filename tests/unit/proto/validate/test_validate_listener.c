/*
 * What a Listener and Route.spec.listeners accept and refuse.
 */
#include "tests/unit/proto/objects.h"

#define LISTENER "kind: Listener\nmetadata: {name: l}\nspec: "
#define ROUTE    "kind: Route\nmetadata: {name: r}\nspec: {host: a.test, respond: {}, listeners: "

static void valid_objects_are_accepted(void **state)
{
    (void)state;
    assert_faults(LISTENER "{port: 8080, namespaces: ['*', shop]}", "");
    assert_faults(LISTENER "{addresses: ['::1'], protocol: Https, certificates: [a/b]}", "");
    assert_faults(ROUTE "[http, internal]}", "");
}

static void errors_name_the_field(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {LISTENER "{}", "spec.port"},
        {LISTENER "{port: 65536}", "spec.port"},
        {LISTENER "{addresses: ['127.0.0.1:80']}", "spec.addresses[0]"},
        {LISTENER "{addresses: ['::1', '0::1']}", "spec.addresses[1]"},
        {LISTENER "{port: 1, namespaces: [A]}", "spec.namespaces[0]"},
        {LISTENER "{port: 1, defaultCertificate: a/b}", "spec.defaultCertificate"},
        {LISTENER "{port: 1, protocol: Https, certificates: [b]}", "spec.certificates[0]"},
        {"kind: Listener\nmetadata: {name: https}\nspec: {port: 1}", "metadata.name"},
        {ROUTE "[a, a]}", "spec.listeners[1]"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char *errors = faults_of(rows[i][0]);
        assert_non_null(strstr(errors, rows[i][1]));
        mem_free(errors);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(valid_objects_are_accepted),
        cmocka_unit_test(errors_name_the_field),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
