/*
 * Attaches Policies to their targets.
 *
 * A Policy publishes its "sections", and its "error" if it is invalid, to "policies of TARGET-ID".
 * An attachment is one Policy on one section of a target: {"id", "target", "error", "conflict"}.
 * An error closes the target, and a Policy with a conflict is left out. Under "targets", the status
 * fact of a Policy has an entry for each attachment that a route has used.
 */
#include "admin/import/kube/kube_policy.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/fault.h"
#include "proto/fields.h"
#include "proto/route_policy.h"

#include <inttypes.h>

static const char *target_id(const struct source *policy, const json_t *ref)
{
    return kube_printf(policy->kube, "%s/%s/%s", text_at(ref, "kind"), policy->namespace_,
                       text_at(ref, "name"));
}

/* A section that the target cannot have stands for the whole target, which the error closes. */
static const char *section_of(const json_t *ref)
{
    return kube_is_listed("Ingress Route", text_at(ref, "kind"), "") ? ""
                                                                     : text_at(ref, "sectionName");
}

static const char *target_error(const struct source *policy, const json_t *ref)
{
    const json_t *names = kube_keep(
        policy->kube, kube_split("Ingress Route HTTPRoute GRPCRoute Gateway Service", " "));
    size_t known = 2U + (value_at(ref, "group") != NULL) + (*section_of(ref) != '\0');
    if (!kube_contains(names, text_at(ref, "kind")) || *text_at(ref, "name") == '\0' ||
        json_object_size(ref) != known) {
        return "spec.targetRefs: expected the group, kind, name and sectionName of an HTTPRoute, "
               "GRPCRoute, Gateway or Service, or the first three of an Ingress or Route";
    }
    return text_at_is(ref, "kind", "Service") && value_at(policy->object, "spec.route") != NULL
               ? "spec.route: a Service can only get spec.backend"
               : NULL;
}

static const char *policy_error(struct source *policy)
{
    struct kube *kube = policy->kube;
    const json_t *spec = value_at(policy->object, "spec"), *ref;
    const char *error = NULL;
    json_t *route = kube_policy_fields(policy, "route", NULL, &error);
    json_t *backend = kube_policy_fields(policy, "backend", NULL, &error);
    size_t parts = (size_t)json_is_object(route) + json_is_object(backend);
    if (parts == 0 || json_object_size(spec) != parts + 1 ||
        json_array_size(value_at(spec, "targetRefs")) == 0) {
        return "spec: expected only targetRefs, and route or backend or both";
    }
    KUBE_EACH(ref, value_at(spec, "targetRefs"))
    {
        error = text_or(error, target_error(policy, ref));
    }
    if (error == NULL && route != NULL) {
        error = kube_spec_error(kube, "Policy", kube_keep(kube, json_pack("{sO}", "route", route)));
    }
    return error == NULL && backend != NULL ? kube_spec_error(kube, "Backend", backend) : error;
}

void kube_policy_task(struct kube *kube, const char *id)
{
    struct source policy = kube_source(kube, id);
    const char *error = policy_error(&policy);
    if (error != NULL) {
        kube_fault(kube_status_fact(&policy), "Accepted", "Invalid", error);
        kube_report_as(&policy, "Invalid", KUBE_ERROR, NULL, "%s", error);
    }
    const json_t *ref;
    KUBE_EACH(ref, value_at(policy.object, "spec.targetRefs"))
    {
        const char *target = target_id(&policy, ref);
        json_t *fact = graph_publish(kube->graph, kube_printf(kube, "policies of %s", target));
        kube_append(fact, "sections", json_string(section_of(ref)));
        kube_set_text(fact, "error", text_or(error, ""));
        if (!kube->live && kube_object(kube, target) == NULL) {
            kube_report(&policy, KUBE_ERROR, ref, "the input has no %s", target);
        }
    }
}

/* ---- which Policies apply ---- */

/* Whether the field of a Route decides which clients are admitted. */
static bool controls_access(const char *name)
{
    const ProtobufCMessageDescriptor *type = &skein__route_spec__descriptor;
    const ProtobufCFieldDescriptor *field = json_find_field(type, name, strlen(name));
    return field != NULL && message_field_infos(type)[field - type->fields].recheck != RECHECK_NONE;
}

static bool overlaps(json_t *fields, const json_t *taken)
{
    json_t *rest = json_copy(fields);
    (void)json_object_update_missing(rest, unconst(taken));
    bool found = json_object_size(rest) < json_object_size(fields) + json_object_size(taken);
    json_decref(rest);
    return fields != NULL && found;
}

/* Policies of one section combine. Of two that have the same field, the older one wins. */
static void add_attachments(struct kube *kube, const char *target, const char *section, json_t *out)
{
    size_t count = 0;
    struct source *all = kube_sources(kube, kube_printf(kube, "policies of %s", target), &count);
    json_t *taken = count > 0 ? kube_keep(kube, json_pack("{s{} s{}}", "route", "backend")) : NULL;
    for (const struct source *policy = all; policy < all + count; policy++) {
        if (!kube_contains(value_at(policy->fact, "sections"), section)) {
            continue;
        }
        json_t *route = value_at(policy->object, "spec.route"), *unused;
        json_t *backend = value_at(policy->object, "spec.backend");
        json_t *attachment = json_pack("{ss ss++ sO*}", "id", policy->id, "target", target, " ",
                                       section, "error", value_at(policy->fact, "error"));
        (void)json_array_append_new(out, attachment);
        if (!overlaps(route, value_at(taken, "route")) &&
            !overlaps(backend, value_at(taken, "backend"))) {
            (void)json_object_update(value_at(taken, "route"), route);
            (void)json_object_update(value_at(taken, "backend"), backend);
            continue;
        }
        kube_set_text(attachment, "conflict", "an older Policy sets one of the same fields");
        const char *name;
        json_object_foreach(route, name, unused)
        {
            if (controls_access(name) && json_object_get(value_at(taken, "route"), name) == NULL) {
                kube_set(attachment, "error",
                         json_sprintf("an older Policy sets one of its fields, but not %s", name));
            }
        }
    }
    mem_free(all);
}

static void add_target(struct kube *kube, const char *target, const char *section, json_t *out)
{
    add_attachments(kube, target, "", out);
    if (*section != '\0') {
        add_attachments(kube, target, section, out);
    }
}

/* A route overrides the Gateways of its own namespace, and those of other namespaces override it.
 */
static void add_gateways(const struct source *source, bool are_foreign, json_t *out)
{
    const char *own = kube_printf(source->kube, "Gateway/%s/", source->namespace_), *listener;
    json_t *value;
    json_object_foreach(source->listeners, listener, value)
    {
        const char *gateway = text_of(value);
        bool is_in_set = strncmp(listener, "Gateway/", strlen("Gateway/")) != 0;
        if ((strncmp(gateway, own, strlen(own)) != 0) == are_foreign && *gateway != '\0') {
            add_target(source->kube, gateway, is_in_set ? "" : strrchr(listener, '/') + 1, out);
        }
    }
}

json_t *kube_find_policies(const struct source *source, const char *rule_name)
{
    json_t *attachments = kube_keep(source->kube, json_array());
    add_gateways(source, false, attachments);
    add_target(source->kube, source->id, rule_name, attachments);
    add_gateways(source, true, attachments);
    return attachments;
}

static json_t *attachments_of(const struct source *source)
{
    bool has_own = !source->quiet && kube_is_listed("Ingress Route", source->kind, "");
    return source->attachments == NULL && has_own ? kube_find_policies(source, "")
                                                  : source->attachments;
}

/* ---- applying them ---- */

static json_t *target_fact(struct kube *kube, const json_t *attachment)
{
    struct source policy = {.kube = kube, .id = text_at(attachment, "id")};
    return kube_child(kube_child(kube_status_fact(&policy), "targets"),
                      text_at(attachment, "target"));
}

static void close_target(struct source *source, const json_t *attachment, const char *reason,
                         const char *error)
{
    kube_fault(target_fact(source->kube, attachment), "Accepted", reason,
               kube_printf(source->kube, "%s refuses requests: %s", source->id, error));
    kube_report(source, KUBE_BLOCK, NULL, "%s: %s", text_at(attachment, "id"), error);
}

/* The fields that an attachment gives, or NULL. */
static json_t *attached_fields(struct source *source, const json_t *attachment, const char *part,
                               const char *home)
{
    struct source policy = kube_source(source->kube, text_at(attachment, "id"));
    const char *error = text_or(text_at(attachment, "error"), NULL);
    json_t *fields = error == NULL && value_at(attachment, "conflict") == NULL
                         ? kube_policy_fields(&policy, part, home, &error)
                         : NULL;
    if (error != NULL || policy.blocked) {
        close_target(source, attachment, "Invalid", text_or(error, "a Service cannot be used"));
        return NULL;
    }
    if (fields != NULL) {
        (void)target_fact(source->kube, attachment);
    }
    return fields;
}

/* Only the fields that the Policy has change their form. The others identify the Route. */
static json_t *overlay(struct source *source, const ProtobufCMessageDescriptor *type, json_t *spec,
                       json_t *fields)
{
    struct faults faults;
    faults_init(&faults);
    ProtobufCMessage *base = message_from_json(type, spec, &faults);
    ProtobufCMessage *top = message_from_json(type, fields, &faults);
    json_t *merged = faults_any(&faults) ? NULL : spec_with_fields(base, top), *unused;
    if (merged == NULL) {
        kube_report(source, KUBE_BLOCK, NULL, "%s: %s", faults.items[0].path, faults.items[0].text);
    }
    json_t *result = kube_keep(source->kube, json_deep_copy(spec));
    const char *name;
    json_object_foreach(fields, name, unused)
    {
        kube_set(result, name, json_incref(value_at(merged, name)));
    }
    json_decref(merged);
    message_free(base);
    message_free(top);
    faults_deinit(&faults);
    return result;
}

/* Removes the fields that this Route has no use for, and lets all Routes of a source share limits.
 */
static void fit_fields(const struct source *source, const json_t *attachment, const json_t *spec,
                       json_t *fields)
{
    bool redirects = value_at(spec, "redirect") != NULL;
    if (redirects) { /* a client must not send its password before it is redirected to HTTPS */
        (void)json_object_del(fields, "auth");
    }
    if (value_at(spec, "tls") == NULL) {
        (void)json_object_del(fields, "hsts");
        if (redirects || value_at(fields, "tls.clientAuth") == NULL) {
            (void)json_object_del(fields, "tls");
        }
    }
    const char *identity = kube_printf(source->kube, "%s %s %s", source->id,
                                       text_at(attachment, "id"), text_at(attachment, "target"));
    json_t *limit;
    KUBE_EACH(limit, value_at(fields, "rateLimits"))
    {
        kube_set_text(
            limit, "group",
            text_or(text_at(limit, "group"), kube_stable_name(source->kube, "policy", identity)));
    }
}

/*
 * Access fields of two namespaces do not merge, because either one could undo the other's. `owners`
 * has the attachment that has set each such field so far.
 */
static void check_owners(struct source *source, json_t *attachment, json_t *fields, json_t *owners)
{
    const char *id = text_at(attachment, "id"), *name;
    size_t scope = (size_t)(strrchr(id, '/') - id) + 1;
    json_t *other;
    json_object_foreach(owners, name, other)
    {
        if (strncmp(id, text_at(other, "id"), scope) != 0 &&
            (value_at(fields, name) != NULL || text_is(name, "clientAddress"))) {
            close_target(source, other, "Conflicted",
                         kube_printf(source->kube, "%s is up to the Gateway's %s", name, id));
        }
    }
    json_object_foreach(fields, name, other)
    {
        if (controls_access(name) && !text_is(name, "denyFrom")) {
            (void)json_object_set(owners, name, attachment);
        }
    }
}

/* If Skein refuses an edit, the previous version would go on serving without the Policy. */
static const char *result_error(struct source *source, const json_t *host, json_t *spec)
{
    struct kube *kube = source->kube;
    source->policy_hash = kube_printf(
        kube, "%016" PRIx64, kube_hash(kube_keep(kube, json_pack("[sO]", source->id, spec))));
    const char *key = kube_printf(kube, KUBE_POLICY_REFUSAL "%s", source->policy_hash);
    return text_or(text_at(graph_value(kube->graph, key), "message"),
                   host != NULL ? kube_spec_error(kube, "Route", spec) : NULL);
}

json_t *kube_route_with_policies(struct source *source, json_t *host, json_t *spec)
{
    json_t *attachments = attachments_of(source), *attachment, *result = spec;
    if (json_array_size(attachments) == 0) {
        return spec;
    }
    json_t *owners = kube_keep(source->kube, json_object());
    json_t *used = kube_keep(source->kube, json_array());
    const char *own = kube_printf(source->kube, "Policy/%s/", source->namespace_);
    bool is_guest =
        !text_is(text_or(text_at(host, "namespace"), source->namespace_), source->namespace_);
    KUBE_EACH(attachment, attachments)
    {
        json_t *fields = attached_fields(source, attachment, "route", kube_home(source, host));
        if (fields == NULL) {
            continue;
        }
        fit_fields(source, attachment, spec, fields);
        check_owners(source, attachment, fields, owners);
        if (value_at(fields, "tls") != NULL && is_guest &&
            strncmp(text_at(attachment, "id"), own, strlen(own)) == 0) {
            close_target(source, attachment, "Invalid", "only the owner of a host can set its tls");
        }
        result = overlay(source, &skein__route_spec__descriptor, result, fields);
        (void)json_array_append(used, attachment);
    }
    const char *error =
        source->blocked || result == spec ? NULL : result_error(source, host, result);
    KUBE_EACH(attachment, error != NULL ? used : NULL)
    {
        /* The status of a Gateway's Policy does not depend on the routes of other namespaces. */
        if (strncmp(text_at(attachment, "id"), own, strlen(own)) == 0) {
            close_target(source, attachment, "Invalid", error);
        }
        kube_report(source, KUBE_BLOCK, NULL, "%s: %s", text_at(attachment, "id"), error);
    }
    if (source->blocked) { /* or the routes of other namespaces would get the requests */
        source->policy_hash = NULL;
        kube_set(kube_tenant(source, host), "stays", json_true());
    }
    return result;
}

json_t *kube_backend_with_policies(struct source *source, const char *home,
                                   const struct service_ref *service, json_t *spec)
{
    struct kube *kube = source->kube;
    const char *own = kube_printf(kube, "Policy/%s/", service->namespace_);
    json_t *attachments = kube_keep(kube, json_array()), *attachment;
    /* The Services of annotations and of Policies have no mapping that refers to them. */
    (void)json_array_extend(attachments,
                            json_is_object(service->at) ? attachments_of(source) : NULL);
    add_target(kube, kube_printf(kube, "Service/%s/%s", service->namespace_, service->name),
               text_at(kube_service_port(kube, service), "name"), attachments);
    KUBE_EACH(attachment, attachments)
    {
        json_t *fields = strncmp(text_at(attachment, "id"), own, strlen(own)) == 0
                             ? attached_fields(source, attachment, "backend",
                                               kube->live ? service->namespace_ : home)
                             : NULL;
        if (service->is_udp) {
            (void)json_object_del(fields, "protocol");
        }
        spec =
            fields != NULL ? overlay(source, &skein__backend_spec__descriptor, spec, fields) : spec;
    }
    return spec;
}

/* ---- status ---- */

/* A Gateway or Service accepts a Policy even while no route uses it. */
static bool awaits_routes(const struct source *policy, const json_t *ref)
{
    const char *id = target_id(policy, ref);
    const json_t *sections =
        text_at_is(ref, "kind", "Service")   ? value_at(kube_object(policy->kube, id), "spec.ports")
        : text_at_is(ref, "kind", "Gateway") ? value_at(gateway_plan(policy->kube, id), "listeners")
                                             : NULL;
    return *section_of(ref) == '\0' ? sections != NULL
                                    : kube_find_entry(sections, "name", section_of(ref)) != NULL;
}

void kube_policy_ancestors(const struct report *report)
{
    const struct source *policy = &report->source;
    struct kube *kube = policy->kube;
    const json_t *ref;
    KUBE_EACH(ref, value_at(policy->object, "spec.targetRefs"))
    {
        const char *key = kube_printf(kube, "%s %s", target_id(policy, ref), section_of(ref));
        json_t *entry = kube_child(kube_child(report->facts, "parents"), key);
        kube_set(entry, "ref",
                 json_pack("{sO* ss ss ss ss*}", "group", value_at(ref, "group"), "kind",
                           text_at(ref, "kind"), "namespace", policy->namespace_, "name",
                           text_at(ref, "name"), "sectionName", text_or(section_of(ref), NULL)));
        json_t *rivals = kube_keep(kube, json_array());
        add_attachments(kube, target_id(policy, ref), section_of(ref), rivals);
        const json_t *own = kube_find_entry(rivals, "id", policy->id);
        const json_t *use = json_object_get(value_at(report->facts, "targets"), key);
        kube_copy_fault(entry, "Accepted", NULL, value_at(report->facts, "faults.Accepted"));
        if (value_at(own, "conflict") != NULL) {
            kube_fault(entry, "Accepted", "Conflicted",
                       text_or(text_at(use, "faults.Accepted.message"), text_at(own, "conflict")));
        }
        kube_copy_fault(entry, "Accepted", NULL, value_at(use, "faults.Accepted"));
        if (use == NULL && !awaits_routes(policy, ref)) {
            kube_fault(entry, "Accepted", "TargetNotFound",
                       "the target or its section does not exist, or Skein serves nothing for it");
        }
    }
}
