/*
 * Finds the write after which the endpoints of tenants would get a secret header of Settings.
 */
#include "admin/server/plan.h"

#include "admin/server/impact_warnings.h"
#include "node/base/mem.h"
#include "proto/tenants.h"

static void keep_first(void *found, const char *namespace_)
{
    char **first = found;
    if (*first == nullptr) {
        *first = mem_strdup(namespace_);
    }
}

static bool visit_token(void *found, const struct object *token)
{
    tenants_each_namespace(token->message, keep_first, found);
    return *(char **)found == nullptr;
}

static const Skein__SettingsSpec *spec_of(const struct object_message *settings)
{
    return settings != nullptr ? (const void *)settings->spec : nullptr;
}

static size_t count_secret_headers(const Skein__SettingsSpec *settings)
{
    const Skein__HeaderActions *edits = settings != nullptr ? settings->headers : nullptr;
    size_t count = 0;
    for (size_t i = 0; edits != nullptr && i < edits->n_request; i++) {
        count += edits->request[i]->secret_value != nullptr;
    }
    return count;
}

static void count_namespace(void *count, const char *namespace_ UNUSED)
{
    ++*(size_t *)count;
}

void plan_check_shared_secrets(const struct view *view, struct plan *plan)
{
    const struct object *object = view_find(view, kind_by_name("Settings"), "default");
    const struct object_message *stored = object != nullptr ? object->message : nullptr;
    const struct object_message *settings = stored;
    char *tenant = nullptr; /* one that the write adds, or that gets a further secret */
    for (size_t i = 0; i < plan->change_count; i++) {
        const struct admin_change *change = &plan->changes[i];
        if (change->kind->descriptor == &skein__settings__descriptor) {
            settings = (const void *)change->message;
        } else if (kind_is_token(change->kind)) {
            tenants_each_namespace((const void *)change->message, keep_first, (void *)&tenant);
        }
    }
    size_t rules_before = 0;
    size_t rules_after = 0;
    tenants_each_namespace(stored, count_namespace, &rules_before);
    tenants_each_namespace(settings, count_namespace, &rules_after);
    bool adds_secret =
        count_secret_headers(spec_of(settings)) > count_secret_headers(spec_of(stored));
    if (adds_secret || rules_after > rules_before) {
        tenants_each_namespace(settings, keep_first, (void *)&tenant);
    }
    if (adds_secret) {
        view_each(view, kind_by_name("Token"), nullptr, visit_token, (void *)&tenant);
    }
    const char *header = settings_secret_header(spec_of(settings));
    if (header != nullptr && tenant != nullptr) {
        plan->ineffective = plan->ineffective != nullptr ? plan->ineffective : json_array();
        impact_warn(plan->ineffective, WARNING_SECRET,
                    json_sprintf("Settings default: the tenants of namespace %s could read the "
                                 "secret header %s at their endpoints",
                                 tenant, header));
    }
    mem_free(tenant);
}
