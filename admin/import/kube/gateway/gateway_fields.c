/*
 * The fields of each kind of the Gateway API. A later version can restrict access in a new field,
 * so an object with an unknown one is not served, unless the field has the default of its CRD.
 */
#include "admin/import/kube/gateway/gateway.h"

#define OBJECT   "group: x, kind: x, namespace: x, name: x"
#define REF      OBJECT ", port: x"
#define VALUES   "[{type: x, name: x, value: x}]"
#define MODIFIER "{set: " VALUES ", add: " VALUES ", remove: [x]}"
#define URL      "hostname: x, path: {type: x, replaceFullPath: x, replacePrefixMatch: x}"
#define OTHERS   "'*': IGNORED" /* in a part that cannot restrict access */
#define FILTERS                                                                                    \
    "filters: [{type: x, requestHeaderModifier: " MODIFIER ", responseHeaderModifier: " MODIFIER   \
    ", urlRewrite: {" URL "}, requestRedirect: {" URL ", scheme: x, port: x, statusCode: x},"      \
    " requestMirror: {backendRef: {" REF                                                           \
    "}, percent: x, fraction: {numerator: x, denominator: x}},"                                    \
    " cors: {allowOrigins: [x], allowMethods: [x], allowHeaders: [x], exposeHeaders: [x],"         \
    " allowCredentials: x, maxAge: x}, extensionRef: {" REF "}, externalAuth: ANY}]"
#define SESSION                                                                                    \
    "sessionPersistence: {type: x, absoluteTimeout: x, header: {name: x, " OTHERS "},"             \
    " cookie: {name: x, path: x, lifetimeType: x, " OTHERS "},"                                    \
    " sessionName: x, cookieConfig: {lifetimeType: x}, " OTHERS "}"
#define PARENTS "parentRefs: [{" REF ", sectionName: x}], useDefaultGateways: IGNORED"
#define ROUTE(match, rule)                                                                         \
    "{" PARENTS ", hostnames: [x], rules: [{name: x, " FILTERS ", matches: [{" match               \
    ", headers: " VALUES "}], timeouts: {request: x, backendRequest: x, " OTHERS "}," rule SESSION \
    ", backendRefs: [{" REF ", weight: x, " FILTERS "}]}]}"
#define STREAM_ROUTE PARENTS ", rules: [{name: x, backendRefs: [{" REF ", weight: x}]}]"

#define NAMESPACES "namespaces: {from: x, selector: {matchLabels: ANY, matchExpressions: ANY}}"
#define VALIDATION "{caCertificateRefs: [{" OBJECT "}], mode: x}"

static const char *const shapes[][2] = {
    {"GatewayClass", "{controllerName: x, description: x, parametersRef: ANY}"},
    {"Gateway",
     "{gatewayClassName: x, listeners: [ANY], addresses: [{type: x, value: x, routability: x}],"
     " infrastructure: {labels: ANY, annotations: ANY, parametersRef: ANY},"
     " allowedListeners: {" NAMESPACES "}, tls: {backend: {clientCertificateRef: {" OBJECT "}},"
     " frontend: {default: {validation: " VALIDATION "},"
     " perPort: [{port: x, tls: {validation: " VALIDATION "}}]}},"
     " defaultScope: IGNORED, backendTLS: IGNORED}"},
    {"ListenerSet", "{parentRef: {" OBJECT "}, listeners: [ANY]}"},
    {"HTTPRoute", ROUTE("path: {type: x, value: x}, method: x, queryParams: " VALUES,
                        " retry: {codes: [x], attempts: x, backoff: x, " OTHERS "}, ")},
    {"GRPCRoute", ROUTE("method: {type: x, service: x, method: x}", " ")},
    {"TLSRoute", "{hostnames: [x], " STREAM_ROUTE "}"},
    {"TCPRoute", "{" STREAM_ROUTE "}"},
    {"UDPRoute", "{" STREAM_ROUTE "}"},
    {"ReferenceGrant",
     "{from: [{group: x, kind: x, namespace: x}], to: [{group: x, kind: x, name: x}]}"},
    {"BackendTLSPolicy",
     "{targetRefs: [{group: x, kind: x, name: x, sectionName: x}], options: ANY,"
     " validation: {caCertificateRefs: [{group: x, kind: x, name: x}], hostname: x,"
     " wellKnownCACertificates: x, subjectAltNames: [{type: x, hostname: x, uri: x}]}}"},
};

static const char listener_shape[] =
    "{name: x, hostname: x, port: x, protocol: x, filters: {requests: [ANY]},"
    " allowedRoutes: {" NAMESPACES ", kinds: [{" OBJECT "}]}, tls: {mode: x, options: ANY,"
    " certificateRefs: [{" OBJECT "}], frontendValidation: " VALIDATION "}}";

static const char *shape_of(const char *kind)
{
    for (size_t i = 0; i < ARRAY_LEN(shapes); i++) {
        if (text_is(kind, shapes[i][0])) {
            return shapes[i][1];
        }
    }
    return NULL;
}

static json_t *unknown_fields(struct source *source, json_t *listener)
{
    if (listener != NULL) {
        return kube_unknown_fields(source, "spec.listeners", listener, listener_shape);
    }
    return kube_unknown_fields(source, "spec", value_at(source->object, "spec"),
                               shape_of(source->kind));
}

/* ---- the defaults of the CRDs ---- */

static const char *defaults_key(struct kube *kube, const char *api_version)
{
    return kube_printf(kube, "defaults of %s", api_version);
}

/* A path begins with the kind, and has no indexes. */
static void collect_defaults(struct kube *kube, const json_t *root, json_t *defaults,
                             json_t *undescribed)
{
    json_t *queue = kube_keep(kube, json_array());
    const json_t *type = json_array_get(value_at(root, "x-kubernetes-group-version-kind"), 0);
    (void)json_array_append_new(queue,
                                json_pack("{ss+ sO*}", "path", text_at(type, "kind"), ".spec",
                                          "schema", value_at(root, "properties.spec")));
    KUBE_EACH(entry, queue)
    {
        const char *path = text_at(entry, "path");
        const json_t *schema = value_at(entry, "schema");
        (void)json_object_del(undescribed, path);
        if (value_at(schema, "default") != NULL) {
            put(defaults, path, kube_normalise(value_at(schema, "default")));
        }
        while (value_at(schema, "items") != NULL) {
            schema = value_at(schema, "items");
        }
        KUBE_EACH_MEMBER(name, member, value_at(schema, "properties"))
        {
            (void)json_array_append_new(
                queue, json_pack("{ss++ sO}", "path", path, ".", name, "schema", member));
        }
    }
}

bool kube_model_set_schemas(struct kube *kube, const char *api_version, const json_t *document)
{
    /* A running watch still fills in the defaults of the previous CRD. */
    json_t *defaults = kube_keep(kube, json_object());
    (void)json_object_update(defaults, graph_value(kube->graph, defaults_key(kube, api_version)));
    json_t *undescribed =
        kube_keep(kube, json_copy(json_object_get(kube->unknown_fields, api_version)));
    KUBE_EACH_MEMBER(name, schema, value_at(document, "components.schemas"))
    {
        collect_defaults(kube, schema, defaults, undescribed);
    }
    graph_put(kube->graph, defaults_key(kube, api_version), defaults);
    bool is_complete = json_object_size(undescribed) == 0;
    graph_release(kube->graph);
    return is_complete;
}

/* Fills in the defaults below a path, as the API server does within a default. */
// NOLINTNEXTLINE(misc-no-recursion): as deep as the value, which the JSON parser limits
static void fill_defaults(struct kube *kube, const json_t *defaults, const char *path,
                          json_t *value)
{
    const char *prefix = kube_printf(kube, "%s.", path);
    KUBE_EACH_MEMBER(key, fallback, json_is_object(value) ? unconst(defaults) : NULL)
    {
        const char *name = after(key, prefix);
        if (name != NULL && strchr(name, '.') == NULL && json_object_get(value, name) == NULL) {
            put(value, name, json_deep_copy(fallback));
        }
    }
    KUBE_EACH_MEMBER(name, member, value)
    {
        fill_defaults(kube, defaults, kube_printf(kube, "%s%s", prefix, name), member);
    }
    KUBE_EACH(item, value)
    {
        fill_defaults(kube, defaults, path, item);
    }
}

static bool has_default(const struct source *source, const json_t *field)
{
    struct kube *kube = source->kube;
    const json_t *defaults =
        graph_value(kube->graph, defaults_key(kube, text_at(source->object, "apiVersion")));
    const char *path = kube_printf(kube, "%s.%s", source->kind, text_at(field, "path"));
    json_t *expected = kube_keep(kube, json_deep_copy(json_object_get(defaults, path)));
    fill_defaults(kube, defaults, path, expected);
    return json_equal(expected, value_at(field, "value")) != 0;
}

void gateway_note_fields(struct kube *kube, const char *kind, json_t *object)
{
    const char *api_version = text_at(object, "apiVersion");
    const char *version = after(api_version, GATEWAY_GROUP "/");
    if (shape_of(kind) == NULL || version == NULL ||
        version[strspn(version, "abcdefghijklmnopqrstuvwxyz0123456789")] != '\0') {
        return;
    }
    struct source source = {.kube = kube, .kind = kind, .object = object, .quiet = true};
    json_t *fields = unknown_fields(&source, NULL);
    KUBE_EACH(listener, value_at(object, "spec.listeners"))
    {
        (void)json_array_extend(fields, unknown_fields(&source, listener));
    }
    KUBE_EACH(field, fields)
    {
        put(kube_child(kube->unknown_fields, api_version),
            kube_printf(kube, "%s.%s", kind, text_at(field, "path")), json_true());
    }
}

json_t *kube_model_unknown_fields(const struct kube *kube)
{
    return kube->unknown_fields;
}

/* ---- checks ---- */

const char *gateway_check_fields(struct source *source, json_t *listener)
{
    struct source part = *source;
    part.blocked = false;
    const json_t *fields = unknown_fields(&part, listener);
    const char *problem = NULL;
    if (part.blocked) {
        problem = "a field has the wrong type, or cannot be translated";
    }
    KUBE_EACH(field, fields)
    {
        if (!source->kube->live) {
            kube_report_unknown(&part, field);
        } else if (!has_default(source, field)) {
            problem = kube_printf(source->kube,
                                  "the field %.200s is not supported, and may restrict access",
                                  text_at(field, "path"));
            kube_report(&part, KUBE_BLOCK, NULL, "%s", problem);
        }
    }
    if (listener == NULL || !source->kube->live) {
        source->blocked |= part.blocked;
    }
    return part.blocked ? text_or(problem, "a field cannot be translated") : NULL;
}
