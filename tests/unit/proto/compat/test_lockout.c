/*
 * The stored form: what each version reads, and that no edit loses an unknown field silently.
 */
#include "tests/unit/proto/objects.h"

#include "proto/compat/lockout.h"
#include "proto/compat/unknown.h"

#define ROUTE(spec)                                                                                \
    "kind: Route\nmetadata: {name: r}\nspec: {host: a, to: [{backend: b}], " spec "}"

static void assert_same_json(const struct object_message *a, const struct object_message *b)
{
    json_t *left = message_to_json(&a->base);
    json_t *right = message_to_json(&b->base);
    assert_true(json_equal(left, right));
    json_decref(left);
    json_decref(right);
}

static struct object_message *store_and_load(const struct kind *kind,
                                             const struct object_message *object,
                                             struct requirement requirement)
{
    ProtobufCBinaryData stored = lockout_pack(kind, object, &requirement);
    struct object_message *loaded = NULL;
    assert_int_equal(object_unpack(kind, stored.data, stored.len, &loaded, NULL), RC_OK);
    mem_free(stored.data);
    return loaded;
}

static void add_unknown(ProtobufCMessage *message, uint8_t value)
{
    message->unknown_fields = mem_grow(message->unknown_fields, message->n_unknown_fields + 1,
                                       sizeof(*message->unknown_fields));
    message->unknown_fields[message->n_unknown_fields++] = (ProtobufCMessageUnknownField){
        .tag = 99, .wire_type = PROTOBUF_C_WIRE_TYPE_VARINT, .len = 1, .data = mem_dup(&value, 1)};
}

static void the_table_of_features_decides(void **state)
{
    (void)state;
    static const struct {
        const char *text, *version;
    } rows[] = {
        {ROUTE("auth: {forward: {backend: b}}"), NULL},
        {ROUTE("cors: {allowOrigins: ['http://a', 'http://a.:81']}"), "0.3.0"},
        {ROUTE("cors: {allowOrigins: ['http://*.a'], maxAge: 24h}"), NULL},
        {ROUTE("cors: {allowOrigins: ['http://**.a:81']}"), "0.3.0"},
        {ROUTE("cors: {allowOrigins: ['**']}"), "0.3.0"},
        {ROUTE("cors: {allowOrigins: ['*'], maxAge: 25h}"), "0.3.0"},
        {ROUTE("cors: {allowOrigins: ['*'], maxAge: 11d}"), "0.3.0"},
        {ROUTE("auth: {jwt: {jwks: '{\"keys\": [{\"kty\": \"OKP\", \"x\": \"\"}]}'}}"), "0.3.0"},
        {ROUTE(
             "auth: {jwt: {jwks: '{\"keys\": [{\"kty\": \"OKP\"}, {\"x\": \"\", \"y\": \"\"}]}'}}"),
         "0.2.0"},
        {"kind: Settings\nspec: {blockCrashingRoutes: false}", "0.2.0"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct kind *kind = NULL;
        struct object_message *object = object_of(rows[i].text, &kind);
        struct requirement need = object_requirement(kind, &object->base);
        assert_string_equal(need.version != NULL ? need.version : "",
                            rows[i].version != NULL ? rows[i].version : "");
        assert_int_equal(need.locks_out,
                         need.version != NULL && strcmp(need.version, "0.3.0") == 0);
        message_free(&object->base);
    }
}

static void each_version_reads_the_original_or_a_placeholder(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        bool stays_valid;
    } rows[] = {
        {ROUTE("denyFrom: [10.0.0.0/8], match: {methods: [GET]}, path: /x"), true},
        {ROUTE("auth: {basic: {users: 'a:{PLAIN}b'}}, tls: {termination: Edge}"), true},
        {ROUTE("tls: {termination: Passthrough}, timeouts: {tunnel: 1m}"), true},
        {"kind: Listener\nmetadata: {name: l}\nspec: {port: 81}", true},
        {"kind: TcpRoute\nmetadata: {name: t}\nspec: {port: 81, to: [{backend: b}]}", false},
        {"kind: Backend\nmetadata: {name: b, annotations: {a: b}}", false},
        {"kind: Namespace\nmetadata: {name: n}", false},
        {"kind: Settings\nspec: {forwarded: Never}", false},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows) * (EXTENT_HOST + 1); i++) {
        const struct kind *kind = NULL;
        struct object_message *object = object_of(rows[i % ARRAY_LEN(rows)].text, &kind);
        struct requirement need = {SKEIN_VERSION, true, (enum match_extent)(i / ARRAY_LEN(rows))};
        struct object_message *original = store_and_load(kind, object, need);
        assert_same_json(original, object);
        assert_int_equal(original->base.n_unknown_fields, 0);

        need.version = "10.0.0";
        struct object_message *placeholder = store_and_load(kind, object, need);
        assert_int_equal(object_support(&placeholder->base), SUPPORT_TOO_OLD);
        struct faults faults;
        faults_init(&faults);
        object_validate(kind, &placeholder->base, &faults);
        assert_int_equal(!faults_any(&faults), rows[i % ARRAY_LEN(rows)].stays_valid);
        faults_deinit(&faults);

        /* A conflict restore stores the placeholder again, with the original still inside. */
        struct object_message *again =
            store_and_load(kind, placeholder, object_requirement(kind, &placeholder->base));
        assert_int_equal(protobuf_c_message_get_packed_size(&again->base),
                         protobuf_c_message_get_packed_size(&placeholder->base));
        message_free(&again->base);
        message_free(&placeholder->base);
        message_free(&original->base);
        message_free(&object->base);
    }
}

static void a_node_does_not_vouch_for_unknown_fields(void **state)
{
    (void)state;
    const struct kind *kind = NULL;
    struct object_message *object = object_of(ROUTE("path: /"), &kind);
    add_unknown(object->spec, 1);
    for (int locks_out = 0; locks_out < 2; locks_out++) {
        struct object_message *loaded = store_and_load(
            kind, object, (struct requirement){.version = SKEIN_VERSION, .locks_out = locks_out});
        assert_int_equal(object_support(&loaded->base), SUPPORT_UNKNOWN);
        message_free(&loaded->base);
    }
    message_free(&object->base);
}

static uint32_t next_random(uint32_t *seed, uint32_t limit)
{
    *seed = *seed * 1664525U + 1013904223U;
    return (*seed >> 16) % limit;
}

static struct object_message *random_rules(uint32_t *seed)
{
    struct buf text;
    buf_init(&text, 1024);
    (void)buf_puts(&text, "kind: Settings\nspec: {headers: {request: [");
    for (uint32_t i = next_random(seed, 4) + 1; i > 0; i--) {
        (void)buf_printf(&text, "{name: x-%u, action: Add, value: v}, ", next_random(seed, 3));
    }
    (void)buf_puts(&text, "]}}");
    struct object_message *object = object_of(text.data, NULL);
    buf_deinit(&text);
    return object;
}

static const Skein__HeaderActions *rules_of(const struct object_message *object)
{
    return ((const Skein__SettingsSpec *)(const void *)object->spec)->headers;
}

/* After any edit of a list, each unknown field is on an equal element, or the edit fails. */
static void list_elements_keep_their_fields_or_fail(void **state)
{
    (void)state;
    size_t kept_count = 0;
    for (uint32_t run = 0, seed = 1; run < 2000; run++) {
        struct object_message *stored = random_rules(&seed);
        struct object_message *edited = random_rules(&seed);
        unsigned missing = 0;
        for (size_t i = 0; i < rules_of(stored)->n_request; i++) {
            if (next_random(&seed, 2) == 0) {
                add_unknown(&rules_of(stored)->request[i]->base, (uint8_t)i);
                missing |= 1U << i;
            }
        }
        struct faults faults;
        faults_init(&faults);
        message_keep_unknown(&edited->base, &stored->base, &faults);
        for (size_t i = 0; i < rules_of(edited)->n_request; i++) {
            const Skein__HeaderAction *rule = rules_of(edited)->request[i];
            assert_true(rule->base.n_unknown_fields <= 1);
            if (rule->base.n_unknown_fields == 1) {
                uint8_t source = rule->base.unknown_fields[0].data[0];
                assert_string_equal(rule->name, rules_of(stored)->request[source]->name);
                missing ^= 1U << source;
                kept_count++;
            }
        }
        assert_int_equal(missing != 0, faults_any(&faults));
        faults_deinit(&faults);
        message_free(&edited->base);
        message_free(&stored->base);
    }
    assert_true(kept_count > 100);
}

/* A conflict restore would otherwise count as no change. */
static void versions_that_differ_only_in_unknown_values_differ(void **state)
{
    (void)state;
    struct object_message *a = object_of(ROUTE("path: /"), NULL);
    struct object_message *b = object_of(ROUTE("path: /"), NULL);
    add_unknown(a->spec, 1);
    add_unknown(b->spec, 2);
    json_t *diff = json_array();
    object_diff_unknown(&a->base, &a->base, diff);
    assert_int_equal(json_array_size(diff), 0);
    object_diff_unknown(&a->base, &b->base, diff);
    assert_int_equal(json_array_size(diff), 1);
    json_decref(diff);
    message_free(&a->base);
    message_free(&b->base);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_table_of_features_decides),
        cmocka_unit_test(each_version_reads_the_original_or_a_placeholder),
        cmocka_unit_test(a_node_does_not_vouch_for_unknown_fields),
        cmocka_unit_test(list_elements_keep_their_fields_or_fail),
        cmocka_unit_test(versions_that_differ_only_in_unknown_values_differ),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
