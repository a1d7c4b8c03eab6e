/*
 * Pairs the changes of Endpoints with those of their EndpointDrains, which have the same id.
 */
#include "admin/server/plan.h"

#include "node/base/mem.h"
#include "proto/compat/unknown.h"

static bool stop_at_first(void *found, const struct object *object)
{
    (void)object;
    *(bool *)found = true;
    return false;
}

/* Maps the id of each EndpointDrain that the plan changes to whether it exists afterwards. */
static json_t *changed_drains(const struct plan *plan, const struct kind *drains)
{
    json_t *changed = json_object();
    for (size_t i = 0; i < plan->change_count; i++) {
        const struct admin_change *change = &plan->changes[i];
        if (change->kind == drains) {
            (void)json_object_set_new(changed, change->id, json_boolean(change->message != NULL));
        }
    }
    return changed;
}

/* An Endpoint of a newer version is left alone, because this one may not pack it faithfully. */
static void rewrite_endpoint(const struct view *view, struct plan *plan, const char *id,
                             bool is_drained)
{
    const struct object *stored = view_find(view, kind_by_name("Endpoint"), id);
    if (stored == NULL || object_is_unsupported(&stored->message->base)) {
        return;
    }
    char *own_id = mem_strdup(id);
    ProtobufCMessage *copy = message_copy(&stored->message->base);
    plan_own(plan, own_id, copy);
    plan_append(plan, stored->kind, own_id, copy);
    plan->changes[plan->change_count - 1].is_drained = is_drained;
}

/* A change-set names each row once, so a rewritten Endpoint is not repeated as well. */
static void drop_repeats(struct plan *plan, const json_t *rewritten)
{
    size_t kept = 0;
    for (size_t i = 0; i < plan->extra_count; i++) {
        const struct admin_change *extra = &plan->extra[i];
        if (!kind_is_endpoint(extra->kind) || json_object_get(rewritten, extra->id) == NULL) {
            plan->extra[kept++] = *extra;
        }
    }
    plan->extra_count = kept;
}

void plan_drains(const struct view *view, struct plan *plan)
{
    const struct kind *drains = kind_by_name("EndpointDrain");
    json_t *changed = changed_drains(plan, drains);
    bool any = json_object_size(changed) > 0;
    view_each(view, drains, "", stop_at_first, &any);
    for (size_t i = 0, count = any ? plan->change_count : 0; i < count; i++) {
        struct admin_change *change = &plan->changes[i];
        if (!kind_is_endpoint(change->kind)) {
            continue;
        }
        const json_t *planned = json_object_get(changed, change->id);
        bool is_kept = planned == NULL && view_find(view, drains, change->id) != NULL;
        change->is_drained = change->message != NULL && (is_kept || json_is_true(planned));
        (void)json_object_del(changed, change->id);
        if (is_kept && change->message == NULL) {
            plan_append(plan, drains, change->id, NULL);
        }
    }
    for (void *at = json_object_iter(changed); at != NULL;
         at = json_object_iter_next(changed, at)) {
        rewrite_endpoint(view, plan, json_object_iter_key(at),
                         json_is_true(json_object_iter_value(at)));
    }
    drop_repeats(plan, changed);
    json_decref(changed);
}
