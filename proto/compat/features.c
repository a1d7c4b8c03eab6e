/*
 * The table of features; see the header. The rows of kinds, fields and enum values are generated
 * from objects.proto. New syntax in an existing field needs a row here, and no test detects it.
 */
#include "proto/compat/features.h"

#include "node/base/check.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"
#include "proto/fault.h"
#include "proto/route_policy.h"
#include "proto/validate/validate.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

/* Names that 0.1 rejects: 64 bytes for a Backend, and 64 bytes between dots for other kinds. */
#define TIMES_8(text) text text text text text text text text
#define LONG_NAME     TIMES_8(TIMES_8("?")) "*"
#define LONG_LABEL    "*" TIMES_8(TIMES_8("[!./]")) "*"

#define COOKIE       "[Cc][Oo][Oo][Kk][Ii][Ee]"
#define IPV4_HOST    "[0-9]*.[0-9]*.[0-9]*.*[0-9]"
#define TIME_FORM    "*%{time:*"
#define ADDRESS_LIST "list:*"

/* The last version that cannot read a stamp. lockout.c has a fixed rule for the rows up to it. */
#define BASELINE "0.2.0"

/*
 * By default, an older node refuses an object that uses a feature. A row may end with IGNORABLE if
 * a node that ignores the feature grants no access that an upgraded node would deny.
 */
#define IGNORABLE "*"
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

#define FEATURE(...) {__VA_ARGS__},
#define HEADER_VARIABLE(since, pattern)                                                            \
    {since, "Route", "headers.request.value", pattern},                                            \
        {since, "Route", "headers.response.value", pattern},                                       \
        {since, "Settings", "headers.request.value", pattern},                                     \
    {                                                                                              \
        since, "Settings", "headers.response.value", pattern                                       \
    }

static const struct feature {
    const char *since;
    const char *kind;
    const char *path;      /* JSON names below spec, without list indexes; "": the whole kind */
    const char *pattern;   /* fnmatch pattern for a string or an enum name; NULL: any value */
    const char *ignorable; /* fnmatch pattern for the values that older nodes may ignore */
    size_t after; /* if the path ends at a list: the number of elements that older nodes accept */
    const char
        *with;    /* the path of a message or a true boolean that must be set as well, or NULL */
    size_t bytes; /* if not 0: the longest string that older nodes accept */
} features[] = {
#include "proto/fields.inc"
    {"0.2.0", "Backend", "healthCheck.host", "*_*"},
    {"0.2.0", "Backend", "tls.clientCertificate", LONG_LABEL},
    {"0.2.0", "Backend", "tls.serverName", "*_*"},
    {"0.2.0", "Endpoint", "address", "*_*"}, /* includes SRV names */
    {"0.2.0", "Endpoint", "backend", LONG_NAME},
    {"0.2.0", "Route", "cors.allowOrigins", "*_*"},
    {"0.2.0", "Route", "cors.allowOrigins", "*://[*].*:*"}, /* a wildcard with a port */
    HEADER_VARIABLE("0.2.0", "*%{cert.*"),
    {"0.2.0", "Route", "host", "*_*"},
    {"0.2.0", "Route", "host", "[*]"},
    {"0.2.0", "Route", "host", "[*][*].*"},
    {"0.2.0", "Route", "redirect.host", "*_*"},
    {"0.2.0", "Route", "rewrite.host", "*_*"},
    {"0.2.0", "Route", "tls.certificate", LONG_LABEL},
    {"0.2.0", "Route", "tls.serverName", "*_*"},
    {"0.2.0", "Route", "to.backend", LONG_NAME},
    {"0.2.0", "Settings", "healthCheck.host", "*_*"},
    {"0.2.0", "Settings", "tls.defaultCertificate", LONG_LABEL},
    {"0.2.0", "Shard", "domain", "*_*"},
    {"0.2.0", "TcpRoute", "to.backend", LONG_NAME},
    {"0.2.0", "VirtualAddress", "shard", LONG_LABEL},
    {"0.3.0", "Backend", "healthCheck.host", "*:*"},
    {"0.3.0", "Route", "auth.forward.host", "[[]*"},
    {"0.3.0", "Route", "auth.forward.signIn", "*%{*"},
    {"0.3.0", "Route", "auth.jwt.jwksFrom.host", "[[]*"},
    {"0.3.0", "Route", "headers.request.value", "*%{auth.*"},
    {"0.3.0", "Route", "headers.response.value", "*%{auth.*"},
    HEADER_VARIABLE("0.3.0", "*%{request.query.*"),
    HEADER_VARIABLE("0.3.0", "*%{request.target}*"),
    {"0.3.0", "Route", "rewrite.host", "*:*"},
    {"0.3.0", "Settings", "healthCheck.host", "*:*"},
    /* A name with a final dot. Version 0.2 sends such an Endpoint no traffic. */
    {"0.3.0", "Endpoint", "address", "*.:*", IGNORABLE},
    {"0.3.0", "Endpoint", "address", "*.", IGNORABLE},
    /* EdDSA. Version 0.2 accepts a set that also has an RSA or EC key, and uses only those. */
    {"0.3.0", "Route", "auth.jwt.jwks", "*\"OKP\"*", "*\"[ny]\"*"},
    {"0.3.0", "Route", "cors.allowOrigins", "*.:*"},
    HEADER_VARIABLE("0.3.0", "*%{cert.verify}*"),
    HEADER_VARIABLE("0.3.0", "*%{cert.presented.*"),
    {"0.3.0", "Route", "cors.allowOrigins", "*[*][*]*"},
    {"0.3.0", "Route", "cors.exposeHeaders", "[*][*]", IGNORABLE},
    {"0.3.0", "Route", "cors.maxAge", "1d?*"}, /* these three: more than one day */
    {"0.3.0", "Route", "cors.maxAge", "[2-9]d*"},
    {"0.3.0", "Route", "cors.maxAge", "??*d*"},
    {"0.3.0", "Route", "headers.request", NULL, .after = 20},
    {"0.3.0", "Route", "headers.request.name", COOKIE},
    HEADER_VARIABLE("0.3.0", "*%{request.cookie.*"),
    HEADER_VARIABLE("0.3.0", "*%{request.lastValue.*"),
    HEADER_VARIABLE("0.3.0", "*%{request.header.*:[lnw]*}*"),
    HEADER_VARIABLE("0.3.0", "*%{tls.serverName}*"),
    HEADER_VARIABLE("0.3.0", "*%{forwardedFor}*"),
    {"0.3.0", "Route", "headers.response", NULL, .after = 20},
    {"0.3.0", "Route", "headers.response.name", "[Ss][Ee][Tt]-" COOKIE},
    {"0.3.0", "Settings", "headers.request", NULL, .after = 20},
    {"0.3.0", "Settings", "headers.request.name", COOKIE},
    {"0.3.0", "Settings", "headers.response", NULL, .after = 20},
    {"0.3.0", "Settings", "headers.response.name", "[Ss][Ee][Tt]-" COOKIE},
    {"0.3.0", "Route", "rewrite.host", "*%{*"},
    {"0.3.0", "Route", "rewrite.location.replace", "*%{*"},
    {"0.3.0", "Route", "rateLimit.header", "*:nginx"},
    HEADER_VARIABLE("0.3.0", "*%{trace.id}*"),
    {"0.3.0", "Route", "host", "[*].*", .with = "tls.acme"},
    HEADER_VARIABLE("0.5.0", TIME_FORM),
    {"0.5.0", "Route", "to.headers.request.value", TIME_FORM},
    {"0.5.0", "Route", "to.headers.response.value", TIME_FORM},
    {"0.5.0", "Route", "auth.forward.requestHeaders.value", TIME_FORM},
    {"0.5.0", "Route", "auth.forward.signIn", TIME_FORM},
    {"0.5.0", "Route", "fallback.requestHeaders.value", TIME_FORM},
    {"0.5.0", "Route", "errorBackend.requestHeaders.value", TIME_FORM},
    {"0.5.0", "Route", "rewrite.host", TIME_FORM},
    {"0.5.0", "Route", "rewrite.query.value", TIME_FORM},
    {"0.5.0", "Route", "redirect.url", TIME_FORM},
    {"0.5.0", "Route", "redirect.query.value", TIME_FORM},
    {"0.5.0", "Route", "host", "[[]*"},
    {"0.5.0", "Route", "host", IPV4_HOST, .with = "tls.acme"},
    {"0.5.0", "Route", "aliases", "[[]*"},
    {"0.5.0", "Route", "aliases", IPV4_HOST, .with = "tls.acme"},
    {"0.5.0", "Policy", "hosts", "[[]*"},
    {"0.7.0", "Route", "cache.key.ignoreHeaders", COOKIE},
    {"0.7.0", "Route", "auth.jwt.audiences", "[*]"},
    {"0.7.0", "Route", "auth.jwt.issuers.audiences", "[*]"},
    {"0.7.0", "Route", "auth.oidc.emailDomains", "[*]"},
    {"0.4.0", "Route", "cache", NULL, .with = "waf"}, /* the combination crashes 0.3 */
    {"0.4.0", "Route", "auth.forward.signIn", "*%{match.*"},
    {"0.4.0", "Route", "auth.forward.signInParameter", ""},
    {"0.4.0", "Route", "waf.exclusions.variables", "*:*[!][a-zA-Z0-9_.-]*"},
    {"0.4.0", "Listener", "allowPeers", ADDRESS_LIST},
    {"0.4.0", "Listener", "denyPeers", ADDRESS_LIST},
    {"0.4.0", "Namespace", "endpointPolicy.allow", ADDRESS_LIST},
    {"0.4.0", "Namespace", "endpointPolicy.deny", ADDRESS_LIST},
    {"0.4.0", "Route", "allowFrom", ADDRESS_LIST},
    {"0.4.0", "Route", "auth.exempt", ADDRESS_LIST},
    {"0.4.0", "Route", "clientAddress.trustedProxies", ADDRESS_LIST},
    {"0.4.0", "Route", "denyFrom", ADDRESS_LIST},
    {"0.4.0", "Route", "match.clients", ADDRESS_LIST},
    {"0.4.0", "Route", "rateLimit.exempt", ADDRESS_LIST},
    {"0.4.0", "Route", "rateLimits.exempt", ADDRESS_LIST},
    {"0.4.0", "Settings", "endpointPolicy.allow", ADDRESS_LIST},
    {"0.4.0", "Settings", "endpointPolicy.deny", ADDRESS_LIST},
    {"0.4.0", "Settings", "trustedProxies", ADDRESS_LIST},
    {"0.4.0", "TcpRoute", "allowFrom", ADDRESS_LIST},
    {"0.4.0", "TcpRoute", "allowPeers", ADDRESS_LIST},
    {"0.4.0", "TcpRoute", "denyFrom", ADDRESS_LIST},
    {"0.4.0", "TcpRoute", "denyPeers", ADDRESS_LIST},
    {"0.4.0", "TcpRoute", "rateLimit.exempt", ADDRESS_LIST},
    {"0.4.0", "TcpRoute", "rateLimits.exempt", ADDRESS_LIST},
    {"0.4.0", "UdpRoute", "allowFrom", ADDRESS_LIST},
    {"0.4.0", "UdpRoute", "denyFrom", ADDRESS_LIST},
    {"0.4.0", "UdpRoute", "rateLimit.exempt", ADDRESS_LIST},
    {"0.5.0", "Route", "cors.allowOrigins", "null"},
    {"0.5.0", "Route", "cors.allowOrigins", "[!h]*:*"}, /* these two: schemes other than HTTP */
    {"0.5.0", "Route", "cors.allowOrigins", "h[!t]*"},
    {"0.6.0", "Backend", "endpointOrder", "unix:/*"},
    {"0.6.0", "Endpoint", "address", "unix:/*"},
    {"0.6.0", "Route", "tls.clientAuth.crl", NULL, .bytes = PEM_MAX_BYTES},
    {"0.6.0", "Settings", "tls.clientAuth.crl", NULL, .bytes = PEM_MAX_BYTES},
    {"0.6.0", "TcpRoute", "tls.clientAuth.crl", NULL, .bytes = PEM_MAX_BYTES},
};

bool version_is_older(const char *version, const char *other)
{
    return strverscmp(version, other) < 0;
}

/* Returns the first value at `path` that matches the pattern and differs from the stored one. */
static const json_t *find_new_use(const json_t *value, const json_t *stored, const char *path,
                                  const struct feature *feature)
{
    if (value == NULL || json_equal(value, stored)) {
        return NULL;
    }
    if (json_is_array(value)) {
        const json_t *use = NULL;
        for (size_t i = path[0] == '\0' ? feature->after : 0;
             i < json_array_size(value) && use == NULL; i++) {
            use = find_new_use(json_array_get(value, i), json_array_get(stored, i), path, feature);
        }
        return use;
    }
    if (path[0] == '\0') {
        const char *text = json_string_value(value);
        const char *pattern = feature->pattern;
        if (feature->bytes != 0 && json_string_length(value) <= feature->bytes) {
            return NULL;
        }
        return pattern == NULL || (text != NULL && fnmatch(pattern, text, 0) == 0) ? value : NULL;
    }
    char name[JSON_NAME_MAX];
    size_t len = strcspn(path, ".");
    (void)snprintf(name, sizeof(name), "%.*s", (int)len, path);
    return find_new_use(json_object_get(value, name), json_object_get(stored, name),
                        path + len + (path[len] == '.'), feature);
}

static json_t *spec_to_json(const ProtobufCMessage *message)
{
    const struct object_message *object = (const void *)message;
    return object != NULL && object->spec != NULL ? message_to_json(object->spec) : NULL;
}

static const json_t *if_applicable(const json_t *spec, const struct feature *feature)
{
    const json_t *other = feature->with != NULL ? value_at(spec, feature->with) : json_true();
    return json_is_true(other) || json_is_object(other) ? spec : NULL;
}

static void report(const struct feature *feature, const json_t *use,
                   const struct member_version *member, struct faults *faults)
{
    char value[96] = "";
    if (feature->pattern != NULL) {
        (void)snprintf(value, sizeof(value), "\"%.80s\" ", json_string_value(use));
    } else if (feature->after != 0) {
        (void)snprintf(value, sizeof(value), "a list of more than %zu elements ", feature->after);
    } else if (feature->bytes != 0) {
        (void)snprintf(value, sizeof(value), "a text of more than %zu bytes ", feature->bytes);
    } else if (feature->with != NULL) {
        (void)snprintf(value, sizeof(value), "together with %s ", feature->with);
    }
    fault_field(faults, feature->path[0] != '\0' ? feature->path : NULL,
                "%srequires Skein %s, but member %s runs %s; upgrade that member first", value,
                feature->since, member->name, member->version);
}

static void check_new_name(const struct kind *kind, const ProtobufCMessage *message,
                           const struct member_version *member, struct faults *faults)
{
    const struct object_message *object = (const void *)message;
    const char *pattern = kind->descriptor == &skein__backend__descriptor ? LONG_NAME : LONG_LABEL;
    if (object != NULL && object->metadata != NULL &&
        kind->descriptor != &skein__endpoint__descriptor &&
        version_is_older(member->version, "0.2.0") &&
        fnmatch(pattern, object->metadata->name, 0) == 0) {
        fault_add(faults,
                  "a metadata.name of this length requires Skein 0.2.0, but member %s runs %s; "
                  "upgrade that member first",
                  member->name, member->version);
    }
}

/* The fields of a Policy are features of a Route. Returns NULL if `policy` is NULL. */
static const ProtobufCMessage *as_route(const ProtobufCMessage *policy, Skein__Route *route)
{
    skein__route__init(route);
    route->spec = route_fields_of(policy);
    return policy != NULL ? &route->base : NULL;
}

void object_check_features(const struct kind *kind, const ProtobufCMessage *message,
                           const ProtobufCMessage *stored, const struct member_version *member,
                           struct faults *faults)
{
    json_t *spec = NULL;
    json_t *stored_spec = NULL;
    if (stored == NULL) {
        check_new_name(kind, message, member, faults);
    }
    for (size_t i = 0; i < ARRAY_LEN(features); i++) {
        const struct feature *feature = &features[i];
        if (strcmp(feature->kind, kind->name) != 0 ||
            !version_is_older(member->version, feature->since)) {
            continue;
        }
        spec = spec != NULL ? spec : spec_to_json(message);
        stored_spec = stored_spec != NULL ? stored_spec : spec_to_json(stored);
        const json_t *use =
            find_new_use(if_applicable(spec, feature), if_applicable(stored_spec, feature),
                         feature->path, feature);
        if (use != NULL) {
            report(feature, use, member, faults);
        }
    }
    json_decref(spec);
    json_decref(stored_spec);
    if (kind->descriptor == &skein__policy__descriptor && !faults_any(faults)) {
        Skein__Route routes[2];
        size_t mark = faults_enter(faults, "route");
        object_check_features(kind_by_name("Route"), as_route(message, &routes[0]),
                              as_route(stored, &routes[1]), member, faults);
        faults_leave(faults, mark);
    }
}

void check_inheriting_feature(const struct member_version *member, struct faults *faults)
{
    if (version_is_older(member->version, "0.5.0")) {
        fault_add(faults,
                  "relying on the fields of a Policy requires Skein 0.5.0, but member %s runs %s; "
                  "upgrade that member first",
                  member->name, member->version);
    }
}

/* ---- the requirement of a stored object ---- */

static void require(const struct feature *feature, const char *text, struct requirement *need)
{
    if ((feature->pattern != NULL && fnmatch(feature->pattern, text, 0) != 0) ||
        (feature->bytes != 0 && strlen(text) <= feature->bytes)) {
        return;
    }
    need->version = need->version != NULL ? need->version : BASELINE;
    if (feature->ignorable != NULL && fnmatch(feature->ignorable, text, 0) == 0) {
        return;
    }
    need->locks_out = true;
    if (version_is_older(need->version, feature->since)) {
        need->version = feature->since;
    }
    if (strncmp(feature->path, "path", strlen("path")) == 0) {
        need->extent = EXTENT_HOST;
    } else if (strncmp(feature->path, "match", strlen("match")) == 0) {
        need->extent = MAX(need->extent, EXTENT_PATH);
    }
}

enum { FEATURE_DEPTH_MAX = 8 };

/* The features after BASELINE, with the fields of their paths. */
static struct resolved_feature {
    const struct feature *feature;
    const ProtobufCMessageDescriptor *kind;
    const ProtobufCFieldDescriptor *path[FEATURE_DEPTH_MAX + 1]; /* ends with NULL */
} resolved[ARRAY_LEN(features)];
static size_t resolved_count;

__attribute__((constructor)) static void resolve_features(void)
{
    for (const struct feature *at = features; at < features + ARRAY_LEN(features); at++) {
        if (at->path[0] == '\0' || !version_is_older(BASELINE, at->since)) {
            continue;
        }
        struct resolved_feature *row = &resolved[resolved_count++];
        row->feature = at;
        row->kind = kind_by_name(at->kind)->descriptor;
        const ProtobufCFieldDescriptor *field = json_find_field(row->kind, "spec", strlen("spec"));
        const char *rest = at->path;
        for (size_t depth = 0; *rest != '\0'; depth++) {
            size_t len = strcspn(rest, ".");
            field = json_find_field(field->descriptor, rest, len);
            ASSERT(field != NULL && depth < FEATURE_DEPTH_MAX);
            row->path[depth] = field;
            rest += len + (rest[len] == '.');
        }
    }
}

/* Follows `path` in the message itself, because building JSON for each write would be slow. */
static void require_uses(const struct feature *feature, const ProtobufCMessage *message,
                         const ProtobufCFieldDescriptor *const *path, struct requirement *need)
{
    const ProtobufCFieldDescriptor *field = path[0];
    size_t count = 0;
    const void *values = message_field_values(message, field, &count);
    for (size_t i = path[1] == NULL ? feature->after : 0; i < count; i++) {
        const char *text = "";
        char duration[DURATION_TEXT_MAX];
        if (field->type == PROTOBUF_C_TYPE_STRING) {
            text = ((const char *const *)values)[i];
        } else if (field->descriptor == &skein__duration__descriptor) {
            text = duration_format(((const Skein__Duration *const *)values)[i]->ms, duration);
        } else if (field->type == PROTOBUF_C_TYPE_ENUM) {
            const ProtobufCEnumValue *value =
                protobuf_c_enum_descriptor_get_value(field->descriptor, ((const int *)values)[i]);
            text = value != NULL ? value->name : "";
        }
        if (path[1] == NULL) {
            require(feature, text, need);
        } else if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
            require_uses(feature, ((ProtobufCMessage *const *)values)[i], path + 1, need);
        }
    }
}

static bool is_set_at(const ProtobufCMessage *message, const char *path)
{
    size_t len = strcspn(path, ".");
    const ProtobufCFieldDescriptor *field = json_find_field(message->descriptor, path, len);
    size_t count = 0;
    const void *values = field != NULL ? message_field_values(message, field, &count) : NULL;
    if (count == 0) {
        return false;
    }
    if (path[len] == '\0') {
        return field->type == PROTOBUF_C_TYPE_MESSAGE || *(const protobuf_c_boolean *)values != 0;
    }
    return is_set_at(*(ProtobufCMessage *const *)values, path + len + 1);
}

struct requirement object_requirement(const struct kind *kind, const ProtobufCMessage *message)
{
    const ProtobufCMessage *spec = ((const struct object_message *)(const void *)message)->spec;
    struct requirement need = {0};
    if (kind->descriptor == &skein__policy__descriptor) {
        Skein__Route route;
        need = object_requirement(kind_by_name("Route"), as_route(message, &route));
    }
    for (size_t i = 0; spec != NULL && i < resolved_count; i++) {
        const struct feature *feature = resolved[i].feature;
        if (resolved[i].kind == kind->descriptor &&
            (feature->with == NULL || is_set_at(spec, feature->with))) {
            require_uses(feature, spec, resolved[i].path, &need);
        }
    }
    return need;
}
