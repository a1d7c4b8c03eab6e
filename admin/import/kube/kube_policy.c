/*
 * Attaches Policies to their targets in order of precedence, and computes their status.
 */
#include "admin/import/kube/kube_policy.h"

#include "admin/import/kube/kube_router.h"
#include "node/base/mem.h"

const char *policy_target_id(const struct source *policy, const json_t *ref)
{
    const char *kind = text_at(ref, "kind");
    return kube_printf(policy->kube, "%s/%s/%s", kind, policy->namespace_, text_at(ref, "name"));
}

/* A section that the target cannot have stands for the whole target, which the error closes. */
const char *policy_section_of(const json_t *ref)
{
    bool has_none = kube_is_listed("Ingress Route", text_at(ref, "kind"), "");
    return has_none ? "" : text_at(ref, "sectionName");
}

static enum policy_stage stage_for(const struct source *policy, enum policy_stage usual)
{
    static const enum policy_stage enforced[] = {[STAGE_GATEWAY] = STAGE_ENFORCED_GATEWAY,
                                                 [STAGE_TARGET] = STAGE_ENFORCED_TARGET,
                                                 [STAGE_FOREIGN] = STAGE_ENFORCED_FOREIGN};
    if (text_at_is(policy->object, "spec.enforced", "true")) {
        return enforced[usual];
    }
    bool yields = usual != STAGE_TARGET && text_at_is(policy->object, "spec.enforced", "false");
    return yields ? STAGE_DEFAULT : usual;
}

static json_int_t rank_of(const json_t *attachment)
{
    return integer_at(attachment, "stage") * (KUBE_PRIORITY_MAX + 1) +
           integer_at(attachment, "priority");
}

static json_t *insert_attachment(const struct source *policy, const char *target,
                                 enum policy_stage stage, json_t *out)
{
    uint64_t priority = 0;
    (void)count_parse(text_at(policy->object, "spec.priority"), &priority);
    json_t *attachment =
        json_pack("{ss ss ss si si}", "id", policy->id, "namespace", policy->namespace_, "target",
                  target, "stage", (int)stage_for(policy, stage), "priority",
                  (int)MIN(priority, (uint64_t)KUBE_PRIORITY_MAX));
    kube_copy(attachment, policy->fact, "error spec omission");
    size_t index = json_array_size(out);
    while (index > 0 && rank_of(json_array_get(out, index - 1)) > rank_of(attachment)) {
        index--;
    }
    (void)json_array_insert_new(out, index, attachment);
    return attachment;
}

/* Policies of one section combine. Of two with the same rank and field, the older one wins. */
void policy_add_attachments(struct kube *kube, const char *target, const char *section,
                            enum policy_stage stage, json_t *out)
{
    size_t count = 0;
    struct source *all = kube_sources(kube, kube_printf(kube, "policies of %s", target), &count);
    json_t *ranks = kube_keep(kube, json_object());
    for (const struct source *policy = all; policy < all + count; policy++) {
        if (!kube_contains(value_at(policy->fact, "sections"), section)) {
            continue;
        }
        json_t *attachment =
            insert_attachment(policy, kube_printf(kube, "%s %s", target, section), stage, out);
        json_t *taken = kube_child(ranks, kube_printf(kube, "%lld", rank_of(attachment)));
        json_t *fields = kube_keep(kube, json_object());
        const char *lacked = NULL;
        KUBE_EACH_MEMBER(name, unused, value_at(policy->object, "spec.backend"))
        {
            (void)kube_child(fields, kube_printf(kube, "backend.%s", name));
        }
        (void)json_object_update(fields, value_at(policy->object, "spec.route"));
        KUBE_EACH_MEMBER(name, unused, fields)
        {
            if (json_object_get(taken, name) != NULL) {
                kube_set(attachment, "conflict", json_sprintf("an older Policy sets %s", name));
            } else if (policy_field_controls_access(name)) {
                lacked = name;
            }
        }
        if (value_at(attachment, "conflict") == NULL) {
            (void)json_object_update(taken, fields);
        } else if (lacked != NULL) {
            kube_set(attachment, "error", json_sprintf("a conflict leaves %s out", lacked));
        }
    }
    mem_free(all);
}

static void add_target(struct kube *kube, const char *target, const char *section,
                       enum policy_stage stage, json_t *out)
{
    policy_add_attachments(kube, target, "", stage, out);
    if (*section != '\0') {
        policy_add_attachments(kube, target, section, stage, out);
    }
}

static void add_missing_of(struct kube *kube, const char *id, json_t *out)
{
    const char *key = kube_printf(kube, "missing policies of %s", id);
    (void)json_array_extend(out, value_at(kube_merged_facts(kube, key), "attachments"));
}

json_t *kube_find_policies(const struct source *source, const char *rule_name)
{
    struct kube *kube = source->kube;
    json_t *attachments = kube_keep(kube, json_array()), *missing = kube_keep(kube, json_array());
    const char *own = kube_printf(kube, "Gateway/%s/", source->namespace_);
    KUBE_EACH_MEMBER(listener, item, source->listeners)
    {
        const char *gateway = text_of(item), *slash = strrchr(listener, '/');
        add_target(kube, gateway, after(listener, "Gateway/") != NULL ? slash + 1 : "",
                   after(gateway, own) != NULL ? STAGE_GATEWAY : STAGE_FOREIGN, attachments);
        add_missing_of(kube, gateway, missing);
        if (after(listener, "ListenerSet/") != NULL) {
            add_missing_of(kube, kube_prefix(kube, listener, slash - listener), missing);
        }
    }
    add_target(kube, source->id, rule_name, STAGE_TARGET, attachments);
    policy_check_required(source, attachments);
    (void)json_array_extend(attachments, missing);
    return attachments;
}

json_t *policy_record_use(struct kube *kube, const json_t *attachment)
{
    json_t *fact = kube_status_fact(&(struct source){kube, .id = text_at(attachment, "id")});
    return kube_child(kube_child(fact, "targets"), text_at(attachment, "target"));
}

void policy_fault_route(const struct source *source, const char *type, const char *reason,
                        const char *message)
{
    json_t *fact = kube_status_fact(source), *by_parent = kube_child(fact, "byParent");
    kube_fault(fact, type, reason, message);
    if (json_object_size(source->listeners) == 0) {
        kube_fault(kube_child(by_parent, "all"), type, reason, message);
    }
    KUBE_EACH_MEMBER(listener, unused, source->listeners)
    {
        const char *slash = strrchr(listener, '/');
        const char *parent =
            slash != NULL ? kube_prefix(source->kube, listener, slash - listener) : "all";
        kube_fault(kube_child(by_parent, parent), type, reason, message);
    }
}

/* The routes of other namespaces cannot take Accepted from a Gateway's Policy. */
void policy_close_target(struct source *source, const json_t *attachment, const char *reason,
                         const char *error)
{
    struct kube *kube = source->kube;
    bool is_missing = value_at(attachment, "isMissing") != NULL;
    if (!is_missing) {
        bool is_own = text_at_is(attachment, "namespace", source->namespace_);
        kube_fault(policy_record_use(kube, attachment), is_own ? "Accepted" : "Degraded", reason,
                   kube_printf(kube, "%s refuses requests: %s", source->id, error));
    }
    const char *message = kube_printf(kube, "%s: %s", text_at(attachment, "id"), error);
    policy_fault_route(source, "Closed", is_missing ? "PolicyMissing" : "PolicyInvalid", message);
    kube_report_as(source, is_missing ? "PolicyMissing" : "Invalid", KUBE_BLOCK, NULL, "%s",
                   message);
}

bool kube_canary_is_covered(const struct source *canary, const struct source *main_ingress)
{
    struct source scope = *canary;
    const json_t *covering = kube_find_policies(main_ingress, "");
    const json_t *own = kube_find_policies(canary, "");
    KUBE_EACH(attachment, own)
    {
        const char *id = text_at(attachment, "id");
        if (value_at(attachment, "isMissing") != NULL) {
            policy_close_target(&scope, attachment, "Invalid", text_at(attachment, "error"));
            continue;
        }
        if (value_at(kube_object(canary->kube, id), "spec.route") == NULL) {
            continue;
        }
        const json_t *same_policy = kube_find_entry(covering, "id", id);
        if (same_policy != NULL && value_at(same_policy, "conflict") == NULL) {
            kube_set(policy_record_use(canary->kube, attachment), "isCanary", json_true());
        } else {
            policy_close_target(&scope, attachment, "Invalid",
                                "spec.route of a canary must also apply to its main Ingress");
        }
    }
    return !scope.blocked;
}

/* A Gateway or Service accepts a Policy even while no route uses it. */
static bool awaits_routes(struct kube *kube, const char *id, const char *section)
{
    const json_t *sections = kube_is_listed("Service/*", id, "")
                                 ? value_at(kube_object(kube, id), "spec.ports")
                                 : value_at(gateway_plan(kube, id), "listeners");
    return (*section == '\0' ? sections : kube_find_entry(sections, "name", section)) != NULL;
}

/* Why the Policy, or a part of it, changes nothing for one target, or NULL. */
static const char *why_ineffective(const struct source *policy, const json_t *use)
{
    static const char *const parts[] = {"route", "backend"};
    if (use == NULL) {
        return "no route uses the target";
    }
    const char *names = "";
    size_t count = 0;
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        KUBE_EACH_MEMBER(name, unused, value_at(value_at(policy->object, "spec"), parts[i]))
        {
            const char *path = kube_printf(policy->kube, "%s.%s", parts[i], name);
            count++;
            if (value_at(value_at(use, "applied"), path) == NULL) {
                names = kube_printf(policy->kube, "%s, %s", names, path);
            }
        }
    }
    if (*names != '\0' && value_at(use, "isCanary") == NULL) {
        return kube_printf(policy->kube, "no rule of the target can use %s", names + 2);
    }
    return count == 0 ? "the Policy has no fields" : NULL;
}

static void add_warnings(const struct source *policy, const json_t *use, json_t *entry)
{
    if (value_at(entry, "faults.Accepted") != NULL) {
        return;
    }
    kube_copy_fault(entry, "Degraded", NULL, value_at(use, "faults.Degraded"));
    kube_copy_fault(entry, "Overridden", NULL, value_at(use, "faults.Overridden"));
    const char *cause = why_ineffective(policy, use);
    if (cause != NULL) {
        kube_fault(entry, "Degraded", "NoEffect", cause);
    }
}

/* An invalid Policy, and a route that it closes, have their Events already. */
static void add_events(struct kube *kube, const char *target, const json_t *entry, json_t *facts)
{
    KUBE_EACH_MEMBER(type, fault, value_at(entry, "faults"))
    {
        if (!text_at_is(fault, "reason", "Invalid")) {
            put(kube_child(facts, "problems"),
                kube_printf(kube, "%s: %s", kube_trim(kube, target), text_at(fault, "message")),
                json_incref(value_at(fault, "reason")));
        }
    }
}

/* `kubectl get` shows only the first ancestor, so the worst one comes first. */
static void sort_ancestors(json_t *facts)
{
    static const char *const marks[] = {"faults.Accepted", "faults.Degraded", "faults", "ref"};
    json_t *sorted = json_object();
    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        KUBE_EACH_MEMBER(key, entry, value_at(facts, "parents"))
        {
            if (value_at(entry, marks[i]) != NULL) {
                (void)json_object_set(sorted, key, entry);
            }
        }
    }
    kube_set(facts, "parents", sorted);
}

void kube_policy_ancestors(const struct source *policy, json_t *facts)
{
    struct kube *kube = policy->kube;
    KUBE_EACH(ref, value_at(policy->object, "spec.targetRefs"))
    {
        const char *id = policy_target_id(policy, ref), *section = policy_section_of(ref);
        const char *key = kube_printf(kube, "%s %s", id, section);
        const json_t *use = json_object_get(value_at(facts, "targets"), key);
        if (use == NULL && kube_is_elsewhere(kube, id)) {
            continue;
        }
        json_t *entry = kube_child(kube_child(facts, "parents"), key);
        kube_set(entry, "ref",
                 json_pack("{sO* ss ss ss ss*}", "group", value_at(ref, "group"), "kind",
                           text_at(ref, "kind"), "namespace", policy->namespace_, "name",
                           text_at(ref, "name"), "sectionName", text_or(section, NULL)));
        json_t *rivals = kube_keep(kube, json_array());
        policy_add_attachments(kube, id, section,
                               text_at_is(ref, "kind", "Gateway") ? STAGE_GATEWAY : STAGE_TARGET,
                               rivals);
        const char *conflict = text_at(kube_find_entry(rivals, "id", policy->id), "conflict");
        const json_t *fault = value_at(use, "faults.Accepted");
        kube_copy_fault(entry, "Accepted", NULL, value_at(facts, "faults.Accepted"));
        if (*conflict != '\0') {
            const char *message = kube_printf(kube, "%s. %s", conflict, text_at(fault, "message"));
            kube_fault(entry, "Accepted", "Conflicted", fault != NULL ? message : conflict);
        }
        kube_copy_fault(entry, "Accepted", NULL, fault);
        if (use == NULL && !awaits_routes(kube, id, section)) {
            kube_fault(entry, "Accepted", "TargetNotFound",
                       "the target or its section does not exist, or Skein serves nothing for it");
        }
        add_warnings(policy, use, entry);
        add_events(kube, key, entry, facts);
    }
    sort_ancestors(facts);
}
