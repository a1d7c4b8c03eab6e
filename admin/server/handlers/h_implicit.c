/*
 * Collects the members of the cluster and the namespaces in use for a list.
 */
#include "admin/server/handlers/handlers.h"

#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static bool add_stored(void *all, const struct object *object)
{
    (void)json_object_set_new(all, object->id, json_object());
    return true;
}

struct namespace_list {
    const struct view *view;
    json_t *all;
};

static json_int_t count_of(const struct view *view, const char *kind, const char *namespace_)
{
    return (json_int_t)view->ops->count(view->ctx, kind_by_name(kind), namespace_);
}

static bool add_namespace(void *arg, const char *name)
{
    const struct namespace_list *list = arg;
    json_int_t routes = count_of(list->view, "Route", name) +
                        count_of(list->view, "TcpRoute", name) +
                        count_of(list->view, "UdpRoute", name);
    (void)json_object_set_new(list->all, name,
                              json_pack("{s:I,s:I}", "routes", routes, "backends",
                                        count_of(list->view, "Backend", name)));
    return true;
}

static json_t *member_status(const struct admin_member *member)
{
    return json_pack("{s:o,s:o,s:o,s:s,s:b,s:o,s:o}", "id", problem_string(member->id), "address",
                     problem_string(member->address), "version", problem_string(member->version),
                     "state", member->state, "ready", member->ready, "revision",
                     json_sprintf("%" PRIu64, member->revision), "lag",
                     json_sprintf("%" PRIu64, member->lag));
}

static void add_members(const struct view *view, json_t *all)
{
    size_t count = 0;
    struct admin_member *members = view_members(view, &count);
    for (size_t i = 0; i < count; i++) {
        /* A node that came back without its disk is a second member with the same name. */
        if (admin_member_is_running(&members[i]) ||
            json_object_size(json_object_get(all, members[i].name)) == 0) {
            (void)json_object_set_new(all, members[i].name, member_status(&members[i]));
        }
    }
    mem_free(members);
}

static int compare_names(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}

/* A JSON object keeps the order of insertion. Takes the reference. */
static json_t *sort_by_name(json_t *all)
{
    const char **names = mem_array(json_object_size(all) + 1, sizeof(*names));
    size_t count = 0;
    for (void *at = json_object_iter(all); at != NULL; at = json_object_iter_next(all, at)) {
        names[count++] = json_object_iter_key(at);
    }
    qsort((void *)names, count, sizeof(*names), compare_names);
    json_t *sorted = json_object();
    for (size_t i = 0; i < count; i++) {
        (void)json_object_set(sorted, names[i], json_object_get(all, names[i]));
    }
    mem_free((void *)names);
    json_decref(all);
    return sorted;
}

json_t *implicit_collect(const struct view *view, const struct kind *kind)
{
    bool is_node = kind->descriptor == &skein__node__descriptor;
    if (!is_node && kind->descriptor != &skein__namespace__descriptor) {
        return NULL;
    }
    json_t *all = json_object();
    view->ops->each_stored(view->ctx, kind, NULL, add_stored, all);
    if (is_node) {
        add_members(view, all);
    } else {
        view->ops->namespaces(view->ctx, add_namespace, &(struct namespace_list){view, all});
    }
    return sort_by_name(all);
}

void implicit_each(const struct view *view, const struct kind *kind, json_t *all, const char *from,
                   bool (*visit)(void *arg, const struct object *object), void *arg)
{
    void *start = json_object_iter_at(all, from);
    for (void *at = start != NULL ? start : json_object_iter(all); at != NULL;
         at = json_object_iter_next(all, at)) {
        const json_t *fields = json_object_iter_value(at);
        Skein__NodeStatus status = SKEIN__NODE_STATUS__INIT;
        status.state = unconst(text_at_or(fields, "state", NULL));
        status.has_ready = true;
        status.ready = json_is_true(json_object_get(fields, "ready"));
        struct object_message empty = {.status = status.state != NULL ? &status.base : NULL};
        struct object implicit = {.kind = kind, .message = &empty, .id = json_object_iter_key(at)};
        if (strcmp(implicit.id, from) < 0) {
            continue;
        }
        const struct object *stored = view_find(view, kind, implicit.id);
        if (!visit(arg, stored != NULL ? stored : &implicit)) {
            return;
        }
    }
}

json_t *implicit_show(const struct view *view, const json_t *all, const struct object *object)
{
    json_t *shown = object->message->metadata != NULL
                        ? show_object(view, object)
                        : json_pack("{s:s,s:{s:s},s:{}}", "kind", object->kind->name, "metadata",
                                    "name", object->id, "spec");
    (void)json_object_update_missing(value_child(shown, "status"),
                                     json_object_get(all, object->id));
    if (object->kind->descriptor == &skein__namespace__descriptor && view->ops->quota != NULL) {
        (void)json_object_update_missing_new(value_child(shown, "status"),
                                             view->ops->quota(view->ctx, object->id));
    }
    return shown;
}
