/* Which edits make a node evaluate its open connections again. */
#include "tests/unit/proto/objects.h"

#include "node/control/compile/access_change.h"

#define ROUTE    (&skein__route_spec__descriptor)
#define TCP      (&skein__tcp_route_spec__descriptor)
#define UDP      (&skein__udp_route_spec__descriptor)
#define SETTINGS (&skein__settings_spec__descriptor)
#define LISTENER (&skein__listener_spec__descriptor)

static const struct {
    const ProtobufCMessageDescriptor *type;
    const char *before;
    const char *now;
    bool rules;
    bool match;
} edits[] = {
    {ROUTE, "{}", "{path: /, pathType: Prefix, pathForm: Normalized, tls: {}}", false, false},
    {ROUTE, "allowFrom: [a, b]", "{allowFrom: [a, b], priority: 1}", false, false},
    {ROUTE, "allowFrom: [a, b]", "allowFrom: [a, c]", true, false},
    {ROUTE, "{}", "denyFrom: [a]", true, false},
    {ROUTE, "auth: {basic: {users: a}}", "auth: {basic: {users: b}}", true, false},
    {ROUTE, "{}", "waf: {}", true, false},
    {ROUTE, "{}", "clientAddress: {}", true, false},
    {ROUTE, "{}", "tls: {clientAuth: {}}", true, false},
    {ROUTE, "{}", "respond: {}", true, false},
    {ROUTE, "redirect: {}", "respond: {}", false, false},
    {ROUTE, "{}", "path: /a", false, true},
    {ROUTE, "{}", "pathType: Exact", false, true},
    {ROUTE, "{}", "pathForm: Raw", false, true},
    {ROUTE, "{}", "match: {methods: [GET]}", false, true},
    {TCP, "{}", "allowPeers: [a]", true, false},
    {TCP, "tls: {}", "tls: {clientAuth: {}}", true, false},
    {TCP, "{}", "tls: {}", false, true},
    {TCP, "{}", "proxyProtocol: false", false, true},
    {TCP, "port: 1", "port: 2", false, true},
    {UDP, "{}", "denyFrom: [a]", true, false},
    {UDP, "{}", "addresses: [a]", false, true},
    {SETTINGS, "{}", "tls: {http2: false}", false, false},
    {SETTINGS, "{}", "tls: {clientAuth: {}}", true, false},
    {SETTINGS, "{}", "trustedProxies: [a]", true, false},
    {SETTINGS, "{}", "admission: {}", true, false},
    {LISTENER, "{}", "certificates: [a/b]", false, false},
    {LISTENER, "{}", "namespaces: [a]", true, false},
};

static ProtobufCMessage *read_spec(const ProtobufCMessageDescriptor *type, const char *text)
{
    json_t *json = NULL;
    struct faults faults;
    faults_init(&faults);
    assert_int_equal(yaml_parse_one(text, strlen(text), &json, NULL, NULL), RC_OK);
    ProtobufCMessage *spec = message_from_json(type, json, &faults);
    assert_false(faults_any(&faults));
    json_decref(json);
    return spec;
}

static void only_deciding_fields_count(UNUSED void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(edits); i++) {
        ProtobufCMessage *a = read_spec(edits[i].type, edits[i].now);
        ProtobufCMessage *b = read_spec(edits[i].type, edits[i].before);
        bool is_route = edits[i].type != SETTINGS && edits[i].type != LISTENER;
        if (access_rules_differ(a, b) != edits[i].rules ||
            access_rules_differ(b, a) != edits[i].rules ||
            (edits[i].rules && !access_rules_differ(a, NULL)) ||
            (is_route && access_match_differs(a, b) != edits[i].match)) {
            fail_msg("%s to %s", edits[i].before, edits[i].now);
        }
        message_free(a);
        message_free(b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_deciding_fields_count)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
