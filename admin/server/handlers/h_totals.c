/*
 * GET /v1/totals: the number of objects of each kind, and the namespaces that have objects.
 */
#include "admin/server/server.h"

enum { NAMESPACES_MAX = 1000 };

/* Collects one name too many if the list is truncated. */
static bool add_namespace(void *names, const char *name)
{
    (void)json_array_append_new(names, problem_string(name));
    return json_array_size(names) <= NAMESPACES_MAX;
}

void handle_totals(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    const char *name = NULL;
    int rc = access_namespace(&call->who, query_find(&call->query, "namespace"), &name, &err);
    if (rc != RC_OK) {
        call_answer_error(call, rc, &err);
        return;
    }
    const char *counted = name != NULL ? name : "";
    json_t *counts = json_object();
    size_t total = 0;
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        if (!kind_is_token(kind) && (kind->namespaced || counted[0] == '\0')) {
            size_t count = view->ops->count(view->ctx, kind, counted);
            (void)json_object_set_new(counts, kind->plural, json_integer((json_int_t)count));
            total += count;
        }
    }
    json_t *names = json_array();
    if (call->who.namespace_[0] == '\0') {
        view->ops->namespaces(view->ctx, add_namespace, names);
    } else if (total > 0) {
        (void)add_namespace(names, call->who.namespace_);
    }
    bool is_truncated = json_array_remove(names, NAMESPACES_MAX) == 0;
    json_t *totals = json_pack("{s:o, s:o, s:b}", "objects", counts, "namespaces", names,
                               "truncated", is_truncated);
    if (name != NULL && view->ops->quota != NULL) {
        (void)json_object_update_new(totals, view->ops->quota(view->ctx, name));
    }
    call_answer_json(call, 200, NULL, totals);
}
