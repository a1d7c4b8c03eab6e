/*
 * Validates a Policy, or a Route that relies on one. Their fields are validated as part of a Route
 * that has whatever they depend on. The node validates them again after each real merge.
 * Thread: pure.
 */
#include "proto/codec/json.h"
#include "proto/compat/placeholder.h"
#include "proto/fault.h"
#include "proto/route_policy.h"
#include "proto/selector.h"
#include "proto/validate/checks.h"
#include "proto/validate/validate.h"

#include <string.h>

/* Returns whether a Policy may have all these fields. */
static bool check_allowed_fields(struct faults *faults, const Skein__RouteSpec *fields)
{
    const ProtobufCMessageDescriptor *type = fields->base.descriptor;
    bool allowed = true;
    for (unsigned i = 0; i < type->n_fields; i++) {
        size_t count = 0;
        (void)message_field_values(&fields->base, &type->fields[i], &count);
        const char *refusal = count != 0 ? policy_field_refusal(&type->fields[i]) : NULL;
        if (refusal != NULL) {
            char name[JSON_NAME_MAX];
            fault_field(faults, json_field_name(&type->fields[i], name),
                        "is not allowed in a Policy: %s", refusal);
            allowed = false;
        }
    }
    if (fields->tls != NULL && fields->tls->on_demand != NULL) {
        fault_field(faults, "tls.onDemand", "is not allowed in a Policy: set it on the Route");
        allowed = false;
    }
    return allowed;
}

static Skein__RouteTls__Termination termination_for(const Skein__RouteTls *tls)
{
    if (tls->has_termination) {
        return tls->termination;
    }
    if (tls->destination_ca != NULL || tls->server_name != NULL || tls->has_verify) {
        return SKEIN__ROUTE_TLS__TERMINATION__Reencrypt;
    }
    return tls->n_alpn != 0 ? SKEIN__ROUTE_TLS__TERMINATION__Stream
                            : SKEIN__ROUTE_TLS__TERMINATION__Edge;
}

static void check_as_route(struct faults *faults, const Skein__RouteSpec *fields)
{
    Skein__RouteTls tls = SKEIN__ROUTE_TLS__INIT;
    if (fields->tls != NULL) {
        tls = *fields->tls;
    }
    tls.termination = termination_for(&tls);
    tls.has_termination = true;
    Skein__Target target = SKEIN__TARGET__INIT;
    target.backend = unconst("target-of-the-route");
    Skein__Target *targets[] = {&target};
    Skein__RouteSpec spec = *fields;
    spec.host = unconst("www.example.com");
    spec.tls = &tls;
    spec.to = targets;
    spec.n_to = ARRAY_LEN(targets);
    Skein__Route route = SKEIN__ROUTE__INIT;
    route.spec = &spec;

    struct faults found;
    faults_init(&found);
    validate_route(&route.base, &found);
    for (size_t i = 0; i < found.count; i++) {
        const char *dot = strchr(found.items[i].path, '.'); /* after "spec" */
        fault_field(faults, dot != NULL ? dot + 1 : NULL, "%s", found.items[i].text);
    }
    faults_deinit(&found);
}

void validate_policy(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__PolicySpec empty = SKEIN__POLICY_SPEC__INIT;
    const Skein__PolicySpec *spec = ((const Skein__Policy *)(const void *)message)->spec;
    spec = spec != NULL ? spec : &empty;
    size_t mark = faults_enter(faults, "spec");
    for (size_t i = 0; i < spec->n_hosts; i++) {
        char host[NAME_LONG_MAX_BYTES + 1];
        struct err_info err;
        size_t item = faults_enter_item(faults, "hosts", i);
        if (route_host_canonical(spec->hosts[i], host, &err) != RC_OK) {
            fault_add(faults, "%s", err.text);
        }
        faults_leave(faults, item);
    }
    selector_check(faults, "selector", spec->selector);
    if (spec->selector != NULL && spec->selector[strspn(spec->selector, " \t")] == '\0') {
        fault_field(faults, "selector", "is empty; leave it out to select all Routes");
    }
    if (spec->route == NULL) {
        fault_field(faults, "route", "is missing; expected fields of a Route, such as allowFrom");
    } else {
        (void)faults_enter(faults, "route");
        if (check_allowed_fields(faults, spec->route)) {
            check_as_route(faults, spec->route);
        }
    }
    faults_leave(faults, mark);
}

/* ---- fields that rely on inherited ones ---- */

static json_t *assumed_tls(const Skein__RouteTls *tls)
{
    json_t *json = json_pack(
        "{s:s}", "termination",
        protobuf_c_enum_descriptor_get_value(&skein__route_tls__termination__descriptor,
                                             tls->has_termination ? 0 : (int)termination_for(tls))
            ->name);
    if (tls->client_auth != NULL) {
        (void)json_object_set_new(
            json, "clientAuth",
            json_pack("{s:s, s:s}", "policy", "Required", "ca", placeholder_unused_ca));
    }
    if (tls->has_redirect_status || tls->has_redirect_port) {
        (void)json_object_set_new(json, "insecure", json_string("Redirect"));
    }
    if (tls->min_version != NULL || tls->n_ciphers + tls->n_ciphersuites + tls->n_groups != 0) {
        (void)json_object_set_new(json, "profile", json_string("Custom"));
    }
    if (termination_for(tls) == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt) {
        (void)json_object_set_new(json, "serverName", json_string("example.com"));
    }
    return json;
}

static Skein__RouteSpec *assumed_fields(const Skein__RouteSpec *spec, const char *auth)
{
    static const Skein__RouteTls no_tls = SKEIN__ROUTE_TLS__INIT;
    const struct {
        bool is_needed;
        const char *field;
        const char *value;
    } needs[] = {
        {auth != NULL, "auth", auth},
        {spec->hsts != NULL, "hsts", "{\"maxAge\": \"730d\", \"includeSubdomains\": true}"},
        {spec->cors != NULL, "cors", "{\"allowOrigins\": [\"https://example.com\"]}"},
        {spec->waf != NULL, "waf", "{\"backend\": \"waf\", \"oversize\": \"Partial\"}"},
        {spec->client_address != NULL, "clientAddress", "{\"trustedProxies\": [\"192.0.2.1\"]}"},
        {spec->error_backend != NULL, "interceptErrors", "[500]"},
        {spec->retries != NULL && spec->retries->n_statuses != 0, "retries",
         "{\"on\": [\"Status\"]}"},
    };
    json_t *json = json_pack("{s:o}", "tls", assumed_tls(spec->tls != NULL ? spec->tls : &no_tls));
    for (size_t i = 0; i < ARRAY_LEN(needs); i++) {
        if (needs[i].is_needed) {
            (void)json_object_set_new(json, needs[i].field, json_loads(needs[i].value, 0, NULL));
        }
    }
    struct faults faults;
    faults_init(&faults);
    void *fields = message_from_json(&skein__route_spec__descriptor, json, &faults);
    faults_deinit(&faults);
    json_decref(json);
    return fields;
}

static bool is_valid(const struct kind *kind, const struct object_message *object)
{
    struct faults faults;
    faults_init(&faults);
    object_validate(kind, &object->base, &faults);
    bool valid = !faults_any(&faults);
    faults_deinit(&faults);
    return valid;
}

struct effective_route *route_assume_inherited(const struct kind *kind,
                                               const struct object_message *object)
{
    static const char *const methods[] = {
        NULL,
        "{\"jwt\": {\"jwksFrom\": {\"backend\": \"keys\", \"host\": \"keys\", \"path\": \"/\"}}}",
        "{\"forward\": {\"backend\": \"auth\", \"userFrom\": \"X-Assumed-User\"}}"};
    const Skein__RouteSpec *spec = route_fields_of(object);
    for (size_t i = 0; spec != NULL && i < ARRAY_LEN(methods); i++) {
        struct effective_route *whole =
            effective_route_complete(object, assumed_fields(spec, methods[i]));
        if (is_valid(kind, &whole->message)) {
            return whole;
        }
        effective_route_free(whole);
    }
    return NULL;
}

bool object_validate_inheriting(const struct kind *kind, const struct object_message *object,
                                struct faults *faults)
{
    if (route_fields_of(object) != NULL && is_valid(kind, object)) {
        return false;
    }
    struct effective_route *whole = route_assume_inherited(kind, object);
    if (whole == NULL) {
        object_validate(kind, &object->base, faults);
        return false;
    }
    effective_route_free(whole);
    return true;
}
