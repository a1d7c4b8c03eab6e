/*
 * History and rollback. A version is an array of documents, as admin_ops.history describes it. A
 * rollback reads those documents like a manifest, so it passes every check of an ordinary write.
 */
#include "admin/server/endpoint_order.h"
#include "admin/server/second_disk.h"
#include "admin/server/server.h"
#include "admin/server/write.h"
#include "proto/codec/diff.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { LIMIT_DEFAULT = 100, LIMIT_MAX = 1000 };

struct target {
    struct admin_history_query query;
    char id[OBJECT_ID_MAX + 1];
};

static int read_target(const struct call *call, bool needs_name, struct target *target,
                       struct err_info *err)
{
    const char *word = query_find(&call->query, "kind");
    const char *name = query_find(&call->query, "name");
    const struct kind *kind = word != NULL ? kind_by_name(word) : NULL;
    struct admin_history_query *query = &target->query;
    *query = (struct admin_history_query){.kind = kind, .limit = LIMIT_DEFAULT};
    int rc = access_namespace(&call->who, query_find(&call->query, "namespace"), &query->namespace_,
                              err);
    rc = rc != RC_OK ? rc : query_number(&call->query, "limit", 1, LIMIT_MAX, &query->limit, err);
    rc = rc != RC_OK ? rc : query_bool(&call->query, "byWrite", &query->by_write, err);
    if (rc != RC_OK || (word == NULL && name == NULL && !needs_name)) {
        return rc;
    }
    if (kind == NULL || (needs_name && name == NULL)) {
        (void)err_set(err, RC_INVALID, "expected a kind and a name, as in ?kind=routes&name=web");
        return RC_INVALID;
    }
    if (!kind->namespaced && call->who.namespace_[0] != '\0') {
        return err_set(err, RC_AUTH,
                       "a %s is cluster-wide; this token is restricted to namespace %s", kind->name,
                       call->who.namespace_);
    }
    if (kind_is_token(kind) || kind_is_endpoint(kind)) {
        return err_set(err, RC_INVALID, "%s",
                       kind_is_token(kind) ? "Tokens have no history, so that a revocation is final"
                                           : "endpoints are part of the history of their Backend; "
                                             "roll that back to a numbered revision");
    }
    if (name == NULL) {
        return RC_OK;
    }
    const char *namespace_ = query->namespace_ != NULL ? query->namespace_ : "default";
    int len = snprintf(target->id, sizeof(target->id), "%s%s%s", kind->namespaced ? namespace_ : "",
                       kind->namespaced ? "/" : "", name);
    query->id = target->id;
    return len <= OBJECT_ID_MAX ? RC_OK : err_set(err, RC_INVALID, "the name is too long");
}

static json_int_t revision_of(const json_t *record)
{
    return json_integer_value(json_object_get(record, "revision"));
}

static json_t *find_revision(const json_t *records, json_int_t revision)
{
    for (size_t i = 0; i < json_array_size(records); i++) {
        if (revision_of(json_array_get(records, i)) == revision) {
            return json_array_get(records, i);
        }
    }
    return NULL;
}

/* The records, and an entry for each version that is known only as the predecessor of one. */
static json_t *load_revisions(const struct view *view, const struct admin_history_query *query)
{
    json_t *records = view->ops->history(view->ctx, query);
    for (size_t i = 0; i < json_array_size(records); i++) {
        const json_t *record = json_array_get(records, i);
        json_t *before = json_object_get(record, "before");
        if (json_array_size(before) == 0) {
            continue;
        }
        json_t *previous = find_revision(records, revision_of(record) - 1);
        const json_t *content = json_object_get(previous, "after");
        if (previous == NULL) {
            (void)json_array_insert_new(records, i + 1,
                                        json_pack("{s:s, s:s, s:I, s:s, s:O}", "kind",
                                                  query->kind->name, "id", query->id, "revision",
                                                  revision_of(record) - 1, "action", "unrecorded",
                                                  "after", before));
        } else if (content != NULL && json_array_size(content) == 0) {
            (void)json_object_set(previous, "after", before); /* its record had no room for both */
        }
    }
    return records;
}

/* A version as one new document, with spec.endpoints for a Backend. NULL if it has no content. */
static json_t *merge_version(const struct kind *kind, const json_t *version)
{
    json_t *document = json_deep_copy(json_array_get(version, 0));
    if (document != NULL && kind_is_backend(kind)) {
        json_t *endpoints = json_array();
        for (size_t i = 1; i < json_array_size(version); i++) {
            json_t *spec = json_deep_copy(json_object_get(json_array_get(version, i), "spec"));
            (void)json_object_del(spec, "backend");
            (void)json_array_append_new(endpoints, spec);
        }
        endpoint_order_show(document, endpoints);
    }
    return document;
}

/* ---- history ---- */

/* A changed secret appears as its path alone. */
static json_t *public_diff(const struct kind *kind, const json_t *before, const json_t *after)
{
    json_t *old = merge_version(kind, before);
    json_t *next = merge_version(kind, after);
    bool may_hide = kind->secrets != NULL || kind_is_backend(kind);
    json_t *full = may_hide ? object_diff(old, next) : NULL;
    show_hide(kind, old);
    show_hide(kind, next);
    json_t *diff = object_diff(old, next);
    diff_add_hidden(diff, full);
    json_decref(full);
    json_decref(old);
    json_decref(next);
    return diff;
}

static void replace_content_with_diff(const struct kind *kind, json_t *record)
{
    const json_t *before = json_object_get(record, "before");
    const json_t *after = json_object_get(record, "after");
    if ((before == NULL || json_array_size(before) > 0) &&
        (after == NULL || json_array_size(after) > 0)) {
        (void)json_object_set_new(record, "diff", public_diff(kind, before, after));
    }
    (void)json_object_del(record, "before");
    (void)json_object_del(record, "after");
    (void)json_object_del(record, "write");
}

void handle_history(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct target target;
    struct err_info err = {0};
    int rc = read_target(call, false, &target, &err);
    if (rc != RC_OK) {
        call_answer_error(call, rc, &err);
        return;
    }
    const struct admin_history_query *query = &target.query;
    json_t *items =
        query->id != NULL ? load_revisions(view, query) : view->ops->history(view->ctx, query);
    while (json_array_size(items) > query->limit) {
        (void)json_array_remove(items, json_array_size(items) - 1);
    }
    for (size_t i = 0; query->id != NULL && i < json_array_size(items); i++) {
        replace_content_with_diff(query->kind, json_array_get(items, i));
    }
    if (query->id != NULL && json_array_size(items) == 0 &&
        view_find(view, query->kind, query->id) == NULL) {
        json_decref(items);
        rc = err_set(&err, RC_NOT_FOUND, "there is no %s \"%s\", and no history of one",
                     query->kind->name, query->id);
        call_answer_error(call, rc, &err);
        return;
    }
    call_answer_json(call, 200, NULL, json_pack("{s:o}", "items", items));
}

static void on_cleared(void *call, int rc, uint64_t revision, const char *text)
{
    (void)revision;
    second_disk_ended(call, rc, text, rc == RC_OK ? json_pack("{s:[]}", "items") : NULL);
}

void handle_history_clear(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct target target;
    struct err_info err = {0};
    int rc = read_target(call, true, &target, &err);
    rc = rc != RC_OK ? rc
                     : view->ops->clear_history(view->ctx, target.query.kind, target.id, on_cleared,
                                                call, &err);
    if (rc != RC_OK) {
        call_answer_error(call, rc, &err);
        return;
    }
    call->changes = json_pack("[{s:s, s:s, s:s}]", "action", "history cleared", "kind",
                              target.query.kind->name, "id", target.id);
    call_hold(call);
}

/* ---- rollback ---- */

static bool is_current(const struct object *object, const json_t *version)
{
    if (object == NULL || version == NULL) {
        return object == NULL && version == NULL;
    }
    json_t *document = show_stored(object->kind, object->message);
    bool same = json_array_size(version) == 0 || json_equal(document, json_array_get(version, 0));
    json_decref(document);
    return same;
}

static bool same_endpoints(const json_t *a, const json_t *b)
{
    bool same = json_array_size(a) == json_array_size(b);
    for (size_t i = 1; same && i < json_array_size(a); i++) {
        same = json_equal(json_array_get(a, i), json_array_get(b, i)) != 0;
    }
    return same;
}

static json_t *endpoints_by_name(const json_t *version)
{
    json_t *index = json_object();
    for (size_t i = 1; i < json_array_size(version); i++) {
        json_t *endpoint = json_array_get(version, i);
        (void)json_object_set(index, text_at_or(endpoint, "metadata.name", NULL), endpoint);
    }
    return index;
}

struct undo {
    json_t *before; /* endpoints by name */
    json_t *after;
    json_t *version;
};

static bool was_altered(const struct undo *undo, const json_t *endpoint)
{
    const json_t *before =
        json_object_get(undo->before, text_at_or(endpoint, "metadata.name", NULL));
    const json_t *after = json_object_get(undo->after, text_at_or(endpoint, "metadata.name", NULL));
    return (before != NULL || after != NULL) && json_equal(before, after) == 0;
}

static bool keep_if_unaltered(void *arg, const struct object *object)
{
    struct undo *undo = arg;
    json_t *endpoint = show_stored(object->kind, object->message);
    if (!was_altered(undo, endpoint)) {
        (void)json_array_append(undo->version, endpoint);
    }
    json_decref(endpoint);
    return true;
}

/* Returns a new version: `before`, but with the current state of the endpoints that the change
 * left alone. They may have come or gone without a record since. */
static json_t *undo_endpoints(const struct view *view, const char *id, const json_t *before,
                              const json_t *after)
{
    struct undo undo = {endpoints_by_name(before), endpoints_by_name(after), json_array()};
    for (size_t i = 0; i < json_array_size(before); i++) {
        if (i == 0 || was_altered(&undo, json_array_get(before, i))) {
            (void)json_array_append(undo.version, json_array_get(before, i));
        }
    }
    view_endpoints(view, id, keep_if_unaltered, &undo);
    json_decref(undo.before);
    json_decref(undo.after);
    return undo.version;
}

/* A new reference to the newest version before the current one, or NULL. */
static json_t *previous_version(const struct view *view, const json_t *records,
                                const struct object *object, bool *ret_keep_endpoints)
{
    json_t *before = json_object_get(json_array_get(records, 0), "before");
    json_t *after = json_object_get(json_array_get(records, 0), "after");
    if (after != NULL && !is_current(object, after)) {
        return json_incref(after); /* the last write has no record */
    }
    *ret_keep_endpoints = before != NULL && same_endpoints(before, after);
    if (!*ret_keep_endpoints && object != NULL && json_array_size(before) > 0 &&
        json_array_size(after) > 0) {
        return undo_endpoints(view, object->id, before, after);
    }
    for (size_t i = 1; before == NULL && i < json_array_size(records); i++) {
        before = json_object_get(json_array_get(records, i), "after");
    }
    return json_incref(before);
}

int write_read_version(struct write *write, const struct kind *kind, const char *id,
                       const json_t *version, bool keep_endpoints, struct problem *problem)
{
    json_t *document =
        keep_endpoints ? json_deep_copy(json_array_get(version, 0)) : merge_version(kind, version);
    write->requests.restores = true;
    (void)plan_read(document, kind, id, NULL, &write->requests, problem);
    json_decref(document);
    for (size_t i = 1; !keep_endpoints && i < json_array_size(version); i++) {
        const json_t *endpoint = json_array_get(version, i);
        /* spec.endpoints cannot express more metadata than the namespace and the name. */
        if (json_object_size(json_object_get(endpoint, "metadata")) > 2) {
            (void)plan_read(endpoint, NULL, NULL, NULL, &write->requests, problem);
        }
    }
    return problem->total == 0 && plan_check_duplicates(&write->requests, problem) ? RC_OK
                                                                                   : RC_INVALID;
}

/* Maps the name of each endpoint to the last write of the Backend that has removed it. */
static json_t *removing_writes(const json_t *records)
{
    json_t *writes = json_object();
    for (size_t i = json_array_size(records); i-- > 0;) {
        const json_t *record = json_array_get(records, i);
        const json_t *before = json_object_get(record, "before");
        json_t *after = endpoints_by_name(json_object_get(record, "after"));
        for (size_t j = 1; j < json_array_size(before); j++) {
            const char *name = text_at(json_array_get(before, j), "metadata.name");
            if (json_object_get(after, name) == NULL) {
                json_object_set(writes, name, json_object_get(record, "write"));
            }
        }
        json_decref(after);
    }
    return writes;
}

/* An EndpointDrain is deleted with its endpoint, so it returns with it. */
static int read_drains(struct write *write, const json_t *records, const json_t *version,
                       struct problem *problem)
{
    const struct view *view = &write->call->admin->view;
    const struct kind *drains = kind_by_name("EndpointDrain");
    json_t *writes = removing_writes(records);
    for (size_t i = 1; i < json_array_size(version); i++) {
        const json_t *metadata = json_object_get(json_array_get(version, i), "metadata");
        json_int_t removal = json_integer_value(json_object_get(writes, text_at(metadata, "name")));
        char id[OBJECT_ID_MAX + 1];
        snprintf(id, sizeof(id), "%s/%s", text_at(metadata, "namespace"),
                 text_at(metadata, "name"));
        if (removal == 0 || view_find(view, kind_by_name("Endpoint"), id) != NULL ||
            view_find(view, drains, id) != NULL) {
            continue;
        }
        json_t *changes = view->ops->history(
            view->ctx, &(struct admin_history_query){.kind = drains, .id = id, .limit = 1});
        const json_t *last = json_array_get(changes, 0);
        const json_t *drain = json_array_get(json_object_get(last, "before"), 0);
        if (drain != NULL && integer_at(last, "write") == removal) {
            (void)plan_read(drain, NULL, NULL, NULL, &write->requests, problem);
        }
        json_decref(changes);
    }
    json_decref(writes);
    return problem->total == 0 ? RC_OK : RC_INVALID;
}

static int prepare_rollback(struct write *write, struct problem *problem, struct err_info *err)
{
    const struct call *call = write->call;
    const struct view *view = &call->admin->view;
    struct target target;
    uint64_t to = 0;
    int rc = read_target(call, true, &target, err);
    rc = rc != RC_OK ? rc : query_number(&call->query, "to", 1, UINT32_MAX, &to, err);
    rc = rc != RC_OK ? rc : access_check_write(&call->who, target.query.kind, target.id, err);
    if (rc != RC_OK) {
        return rc;
    }
    const char *kind = target.query.kind->name;
    const struct object *object = view_find(view, target.query.kind, target.id);
    rc = write_check_preconditions(call, object, err);
    if (rc != RC_OK || write->requests.count > 0) {
        return rc; /* a retry keeps its version, so that it does not undo a concurrent rollback */
    }
    json_t *records = load_revisions(view, &target.query);
    const json_t *record = find_revision(records, (json_int_t)to);
    bool keep_endpoints = false;
    json_t *version = to != 0 ? json_incref(json_object_get(record, "after"))
                              : previous_version(view, records, object, &keep_endpoints);
    if (json_array_size(version) > 0) {
        rc = keep_endpoints ? RC_OK : read_drains(write, records, version, problem);
        if (rc == RC_OK) {
            rc = write_read_version(write, target.query.kind, target.id, version, keep_endpoints,
                                    problem);
        }
        if (rc == RC_OK && object == NULL &&
            target.query.kind->descriptor == &skein__route__descriptor) {
            write_find_lost_policies(write, text_at(json_array_get(records, 0), "time"));
        }
    } else if (version != NULL) {
        rc = err_set(err, RC_EXISTS,
                     "that revision of %s \"%s\" was too large to keep, or needs a newer node or "
                     "another cluster key",
                     kind, target.id);
    } else if (to == 0) {
        rc = err_set(err, RC_NOT_FOUND, "%s \"%s\" has no earlier revision", kind, target.id);
    } else if (record != NULL) {
        rc = err_set(err, RC_EXISTS, "revision %" PRIu64 " is a deletion; choose another one", to);
    } else {
        rc = err_set(err, RC_NOT_FOUND, "the history of %s \"%s\" has no revision %" PRIu64, kind,
                     target.id, to);
    }
    json_decref(version);
    json_decref(records);
    return rc;
}

void handle_rollback(struct call *call)
{
    struct write *write = write_new(call, prepare_rollback);
    write->is_rollback = true;
    write->is_deliberate = true;
    write_start(write);
}
