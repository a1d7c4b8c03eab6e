/*
 * Validates a Policy. Its fields are validated as part of a Route that has whatever they depend on.
 * The node validates them again with each real Route. Thread: pure.
 */
#include "proto/codec/json.h"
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
