/*
 * What of the schema is carried out, and that the rest is refused where it is written.
 */
#include "tests/unit/proto/objects.h"

#include "proto/compat/offered.h"

static char *refused(const char *text)
{
    const struct kind *kind = NULL;
    struct object_message *object = object_of(text, &kind);
    struct faults faults;
    faults_init(&faults);
    object_check_offered(kind, &object->base, &faults);
    struct buf out;
    buf_init(&out, 1 << 16);
    faults_format(&faults, &out);
    faults_deinit(&faults);
    message_free(&object->base);
    return buf_take(&out, NULL);
}

#define assert_refused(text, expected)                                                             \
    do {                                                                                           \
        char *found_ = refused(text);                                                              \
        assert_string_equal(found_, expected);                                                     \
        mem_free(found_);                                                                          \
    } while (0)

static void what_is_carried_out_passes(void **state)
{
    (void)state;
    assert_refused("kind: Route\nmetadata: {name: r, labels: {a: b}}\nspec: {host: a.b, path: /x, "
                   "pathType: Exact, to: [{backend: b, weight: 5}], timeouts: {server: 30s}}",
                   "");
    assert_refused("kind: Backend\nmetadata: {name: b}\nspec: {balance: LeastConn, endpoints: "
                   "[{address: 10.0.0.1:80, weight: 5, state: Drain}]}",
                   "");
    assert_refused("kind: Endpoint\nspec: {backend: b, address: '[::1]:80'}", "");
    assert_refused("kind: Endpoint\nspec: {backend: b, address: 'name.example:80'}", "");
    assert_refused("kind: Backend\nmetadata: {name: b}\nspec: {healthCheck: {type: Http, path: /x, "
                   "headers: {a: b}, statuses: ['200']}, endpoints: [{address: 'a.b:80'}]}",
                   "");
    assert_refused("kind: TcpRoute\nmetadata: {name: r}\nspec: {port: 5432, to: [{backend: b}], "
                   "timeouts: {tunnel: 2h}, allowFrom: [10.0.0.0/8], rateLimit: {requests: 5}, "
                   "limits: {connections: 3}, retries: {attempts: 1}, accessLog: false}",
                   "");
    assert_refused("kind: Namespace\nmetadata: {name: a}\nspec: {description: x}", "");
    assert_refused("kind: Settings\nspec: {timeouts: {keepAlive: 1m}, dotSegments: Keep}", "");
}

static void unused_fields_are_refused(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"Route\nspec: {timeouts: {clientHeader: 1s}}", "spec.timeouts.clientHeader"},
        {"Route\nspec: {timeouts: {keepAlive: 1s}}", "spec.timeouts.keepAlive"},
        {"Route\nspec: {timeouts: {tlsInspect: 1s}}", "spec.timeouts.tlsInspect"},
        {"TcpRoute\nspec: {rateLimit: {header: A}}", "spec.rateLimit.header"},
        {"TcpRoute\nspec: {retries: {statuses: [503]}}", "spec.retries.statuses"},
        {"TcpRoute\nspec: {retries: {perTry: 1s}}", "spec.retries.perTry"},
        {"Token\nspec: {hash: YQ==}", "spec.hash"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char *manifest = mem_printf("kind: %s", cases[i][0]);
        json_t *document = document_of(manifest);
        const struct kind *kind =
            kind_by_name(json_string_value(json_object_get(document, "kind")));
        struct faults faults;
        faults_init(&faults);
        struct object_message object = {
            .spec = message_from_json(kind->descriptor->fields[1].descriptor,
                                      json_object_get(document, "spec"), &faults)};
        object_check_offered(kind, &object.base, &faults);
        assert_int_equal(faults.count, 1);
        assert_string_equal(faults.items[0].path, cases[i][1]);
        assert_string_equal(faults.items[0].text, "is not available in this version; leave it out");
        faults_deinit(&faults);
        message_free(object.spec);
        json_decref(document);
        mem_free(manifest);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_carried_out_passes),
        cmocka_unit_test(unused_fields_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
