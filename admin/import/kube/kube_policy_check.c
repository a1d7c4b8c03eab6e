/*
 * Validates a Policy and publishes it to its targets. The controller leaves a broken field out,
 * unless it may be an access rule: that closes the targets. In an import, every error closes them.
 */
#include "admin/import/kube/kube_policy.h"

#include "admin/import/fields.h"
#include "proto/codec/json.h"
#include "proto/codec/near.h"
#include "proto/fault.h"
#include "proto/fields.h"
#include "proto/route_policy.h"

#include <stdlib.h>

/* Whether a Policy is valid on top of others, as one that reads the user of another's `auth`. */
static bool is_valid_with_others(const json_t *spec)
{
    struct faults faults;
    faults_init(&faults);
    json_t *json =
        json_pack("{s{ss ss} sO}", "metadata", "name", "any", "namespace", "any", "spec", spec);
    ProtobufCMessage *message = message_from_json(&skein__policy__descriptor, json, &faults);
    bool is_valid = !faults_any(&faults) &&
                    object_validate_inheriting(kind_by_name("Policy"), (void *)message, &faults);
    message_free(message);
    json_decref(json);
    faults_deinit(&faults);
    return is_valid;
}

const char *policy_spec_error(struct kube *kube, const char *kind, json_t *spec)
{
    json_t *fault = import_first_fault(kube_document(kube, kind, "any", "any", spec));
    return json_string_value(kube_keep(kube, fault));
}

/* ---- access rules ---- */

bool policy_field_controls_access(const char *name)
{
    const ProtobufCMessageDescriptor *type = &skein__route_spec__descriptor;
    const ProtobufCFieldDescriptor *field = json_find_field(type, name, strlen(name));
    return field != NULL && message_field_infos(type)[field - type->fields].recheck != RECHECK_NONE;
}

/* The field that a name stands for, even with a typo, or "". An abbreviation is not a typo. */
static const char *intended_field(struct kube *kube, const ProtobufCMessageDescriptor *type,
                                  const char *name)
{
    struct near near = {.word = name};
    for (unsigned i = 0; i < type->n_fields; i++) {
        char text[JSON_NAME_MAX];
        if (strcasecmp(json_field_name(&type->fields[i], text), name) == 0) {
            return kube_printf(kube, "%s", text);
        }
        if (strlen(text) <= strlen(name) + 1) {
            near_try(&near, kube_printf(kube, "%s", text));
        }
    }
    return text_or(near.best, "");
}

/* Finds an access rule among the unknown fields, where wrong indentation puts it. */
static bool hides_access_rule(struct kube *kube, const ProtobufCMessageDescriptor *type,
                              json_t *value)
{
    bool found = false;
    KUBE_EACH(item, value)
    {
        found |= hides_access_rule(kube, type, item);
    }
    KUBE_EACH_MEMBER(key, member, value)
    {
        const ProtobufCFieldDescriptor *field =
            type != NULL ? json_find_field(type, key, strlen(key)) : NULL;
        if (field == NULL) {
            const char *name = intended_field(kube, &skein__route_spec__descriptor, key);
            found |= (policy_field_controls_access(name) && after(name, "path") == NULL) ||
                     among(key, "clientAuth enforced") || hides_access_rule(kube, NULL, member);
        } else if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
            found |= hides_access_rule(kube, field->descriptor, member);
        }
    }
    return found;
}

/* Whether leaving out these fields of `route` or `backend` could admit more clients. */
static bool may_control_access(struct kube *kube, const char *part, json_t *fields)
{
    if (text_is(part, "backend")) {
        return value_at(fields, "tls") != NULL ||
               hides_access_rule(kube, &skein__backend_spec__descriptor, fields);
    }
    const ProtobufCMessageDescriptor *type = &skein__route_spec__descriptor;
    bool found = hides_access_rule(kube, type, fields);
    KUBE_EACH_MEMBER(key, value, fields)
    {
        const char *name = intended_field(kube, type, key);
        if (text_is(name, "headers")) { /* a client could supply the identity itself */
            found |= strstr(kube_dump(kube, value), "%{auth.") != NULL ||
                     strstr(kube_dump(kube, value), "%{cert.") != NULL;
        } else if (!text_is(key, "tls") || !json_is_object(value)) {
            found |= *name == '\0' || policy_field_controls_access(name) ||
                     among(name, "listeners denyMethods");
        }
    }
    KUBE_EACH_MEMBER(key, unused, value_at(fields, "tls"))
    {
        const char *name = intended_field(kube, &skein__route_tls__descriptor, key);
        found |= *name == '\0' || among(name, "clientAuth insecure termination");
    }
    return found;
}

/* ---- leaving fields out ---- */

/* Other messages go whole, because a part such as cache.bypass restricts the rest. */
const char *policy_separable_field(struct kube *kube, const char *path)
{
    size_t len = strcspn(path, ".[: ");
    if (path[len] == '.' && among(kube_prefix(kube, path, len), "timeouts limits headers tls")) {
        len += 1 + strcspn(path + len + 1, ".[: ");
    }
    return kube_prefix(kube, path, len);
}

bool policy_leave_out(struct kube *kube, const char *part, json_t *fields, const char *path)
{
    json_t *value = value_at(fields, path), *alone = kube_keep(kube, json_object());
    if (!kube->live || *path == '\0' || value == NULL) {
        return false;
    }
    kube_set(alone, path, json_incref(value));
    if (may_control_access(kube, part, alone)) {
        return false;
    }
    const char *dot = strchrnul(path, '.'), *name = kube_prefix(kube, path, dot - path);
    if (*dot != '\0') {
        (void)json_object_del(value_at(fields, name), dot + 1);
    }
    if (*dot == '\0' || json_object_size(value_at(fields, name)) == 0) {
        (void)json_object_del(fields, name);
    }
    return true;
}

/* A request header that the Policy was to set is removed, so that no client can supply it. */
bool policy_leave_out_item(struct kube *kube, const char *path, json_t *list, size_t index)
{
    json_t *item = json_array_get(list, index), *alone = kube_keep(kube, json_object());
    kube_append(alone, path, json_incref(item));
    if (!kube->live || item == NULL || may_control_access(kube, "route", alone)) {
        return false;
    }
    json_t *removal =
        kube_keep(kube, json_pack("{ss ss}", "action", "Delete", "name", text_at(item, "name")));
    if (text_is(path, "headers.request") && !json_equal(item, removal)) {
        return json_array_set(list, index, removal) == 0;
    }
    return json_array_remove(list, index) == 0;
}

/* Removes the field that the error names from the spec. Returns its path, or NULL if it must stay.
 */
static const char *leave_out_broken(struct kube *kube, json_t *spec, const char *error)
{
    const char *part = after(error, "spec.route.") != NULL ? "route" : "backend";
    const char *rest = after(error, kube_printf(kube, "spec.%s.", part));
    if (rest == NULL || !kube->live) {
        return NULL;
    }
    json_t *fields = value_at(spec, part);
    const char *path = policy_separable_field(kube, rest);
    rest += strlen(path);
    if (*rest == '[' && kube_is_listed(POLICY_SEPARABLE_LISTS, path, "")) {
        size_t index = strtoul(rest + 1, NULL, 10);
        return policy_leave_out_item(kube, path, value_at(fields, path), index) ? "this entry"
                                                                                : NULL;
    }
    if (value_at(fields, path) == NULL) { /* another field needs it, and the error names that one */
        KUBE_EACH_MEMBER(name, unused, fields)
        {
            if (strstr(rest, name) != NULL || after(path, name) != NULL) {
                path = kube_printf(kube, "%s", name);
            }
        }
    }
    if (policy_leave_out(kube, part, fields, path)) {
        return path;
    }
    if (text_is(part, "backend") && !may_control_access(kube, part, fields)) {
        (void)json_object_clear(fields);
        return part;
    }
    return NULL;
}

/* ---- the Policy ---- */

static const char *outline_error(json_t *spec)
{
    const json_t *enforced = value_at(spec, "enforced"), *priority = value_at(spec, "priority");
    size_t parts =
        (size_t)json_is_object(value_at(spec, "route")) + json_is_object(value_at(spec, "backend"));
    uint64_t number = 0;
    if (parts == 0 ||
        json_object_size(spec) != parts + 1 + (enforced != NULL) + (priority != NULL) ||
        json_array_size(value_at(spec, "targetRefs")) == 0) {
        return "spec: expected only targetRefs, enforced, priority, and route or backend or both";
    }
    if (enforced != NULL && !among(text_of(enforced), "true false")) {
        return "spec.enforced: expected true or false";
    }
    if (priority != NULL &&
        (!count_parse(text_of(priority), &number) || number > KUBE_PRIORITY_MAX)) {
        return "spec.priority: expected a number from 0 to 1000000";
    }
    return NULL;
}

static const char *policy_error(struct source *policy)
{
    struct kube *kube = policy->kube;
    const char *error = outline_error(value_at(policy->object, "spec"));
    json_t *route = kube_policy_fields(policy, "route", NULL, &error);
    json_t *backend = kube_policy_fields(policy, "backend", NULL, &error);
    if (error == NULL && route != NULL) {
        json_t *spec = kube_keep(kube, json_pack("{sO}", "route", route));
        error = policy_spec_error(kube, "Policy", spec);
        if (error != NULL && is_valid_with_others(spec)) {
            error = NULL;
        }
    }
    if (error != NULL || backend == NULL) {
        return error;
    }
    error = policy_spec_error(kube, "Backend", backend);
    const char *rest = error != NULL ? after(error, "spec") : NULL;
    return rest != NULL ? kube_printf(kube, "spec.backend%s", rest) : error;
}

/* Moves the fields that the target cannot have from `spec` to `unfit`, and returns the cause. */
static const char *target_error(const json_t *ref, json_t *spec, json_t *unfit)
{
    const char *kind = text_at(ref, "kind");
    size_t known = 2U + (value_at(ref, "group") != NULL) + (*policy_section_of(ref) != '\0');
    if (!kube_is_listed("Ingress Route HTTPRoute GRPCRoute Gateway Service", kind, "") ||
        *text_at(ref, "name") == '\0' || json_object_size(ref) != known) {
        kube_copy(unfit, spec, "route backend");
        kube_remove(spec, "route backend");
        return "spec.targetRefs: expected the group, kind, name and sectionName of an HTTPRoute, "
               "GRPCRoute, Gateway or Service, or the first three of an Ingress or Route";
    }
    if (among(kind, "HTTPRoute GRPCRoute") && value_at(spec, "route.tls") != NULL) {
        kube_set(unfit, "route.tls", json_incref(value_at(spec, "route.tls")));
        kube_remove(value_at(spec, "route"), "tls");
        return "spec.route.tls: belongs into a Policy of the Gateway";
    }
    if (text_is(kind, "Service") && value_at(spec, "route") != NULL) {
        kube_copy(unfit, spec, "route");
        kube_remove(spec, "route");
        return "spec.route: is not for a Service";
    }
    return NULL;
}

static void report_error(struct source *policy, const char *error)
{
    kube_fault(kube_status_fact(policy), "Accepted", "Invalid", error);
    kube_report_as(policy, "Invalid", KUBE_ERROR, NULL, "%s", error);
}

/* `error` closes the target, and `omission` says what the spec already lacks. Both may be NULL. */
static void publish_to_target(struct source *policy, const json_t *ref, const json_t *usable,
                              const char *error, const char *omission)
{
    struct kube *kube = policy->kube;
    json_t *spec = kube_keep(kube, json_deep_copy(usable)), *unfit = kube_keep(kube, json_object());
    const char *own = target_error(ref, spec, unfit);
    if (own != NULL) {
        report_error(policy, own);
        omission = own;
        if (!kube->live || may_control_access(kube, "route", value_at(unfit, "route")) ||
            may_control_access(kube, "backend", value_at(unfit, "backend"))) {
            error = text_or(error, own);
        }
    }
    const char *target = policy_target_id(policy, ref);
    json_t *fact = kube_publish(kube, "policies of %s", target);
    kube_append(fact, "sections", json_string(policy_section_of(ref)));
    kube_set_text(fact, "error", text_or(error, ""));
    if (omission != NULL) {
        kube_set(fact, "spec", json_incref(spec));
        kube_set_text(fact, "omission", omission);
    }
    if (!kube->live && kube_object(kube, target) == NULL) {
        kube_report(policy, KUBE_ERROR, ref, "the input has no %s", target);
    }
}

void kube_policy_task(struct kube *kube, const char *id)
{
    struct source policy = kube_source(kube, id), usable = policy;
    usable.object = kube_keep(kube, json_deep_copy(policy.object));
    json_t *spec = value_at(usable.object, "spec"), *omissions = kube_keep(kube, json_array());
    const char *error = policy_error(&usable);
    for (size_t i = 0; error != NULL && i < POLICY_BROKEN_FIELDS_MAX; i++) {
        const char *field = leave_out_broken(kube, spec, error);
        if (field == NULL) {
            break;
        }
        (void)json_array_append_new(
            omissions, json_string(kube_printf(kube, "%s (%s is left out)", error, field)));
        error = policy_error(&usable);
    }
    if (error != NULL) {
        report_error(&policy, error);
    }
    KUBE_EACH(omission, omissions)
    {
        report_error(&policy, text_of(omission));
    }
    KUBE_EACH(ref, value_at(policy.object, "spec.targetRefs"))
    {
        publish_to_target(&policy, ref, spec, error,
                          json_string_value(json_array_get(omissions, 0)));
    }
}
