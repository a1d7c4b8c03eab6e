/*
 * Preconditions and pruning for apply; docs/reference/changes.md has the rules.
 */
#include "admin/server/write.h"

#include "admin/server/import_check.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"
#include "proto/kept_trust.h"
#include "proto/selector.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { SLICE_OBJECTS = 2000, FOUND_MAX = 100000, RESTARTS_MAX = 3, CHECK_STRIDE = 256 };
enum { KEY_SIZE = 2 * OBJECT_ID_MAX, REMAINING_WARNINGS_MAX = 5 };

struct pruning {
    const struct write *write;
    struct selector *selector; /* NULL if the scan only serves write->imports */
    const char
        *namespace_;   /* the only one that the scan visits; NULL: all, and cluster-wide kinds */
    json_t *scope;     /* the set of namespaces to prune, "" for cluster-wide; NULL: all */
    json_t *remaining; /* "Kind id" of a selected object outside `scope`, to its namespace */
    bool is_implied;   /* the manifest gives the scope, not the request */
    json_t *found;     /* the name of a kind, to the set of ids to delete */
    size_t count;
    const struct kind *kind;      /* that the scan is at; its name is NULL at the end */
    char from[OBJECT_ID_MAX + 1]; /* the next id */
    uint64_t seq;                 /* the next event of the watch ring */
    size_t budget;                /* of this slice */
    unsigned restarts;
};

/* A check that has failed does not pause, because its errors last for one turn. */
static bool check_pauses(const struct problem *problem, size_t count, uint64_t end_ns)
{
    return count % CHECK_STRIDE == 0 && problem->total == 0 && time_mono_ns() >= end_ns;
}

static int check_preconditions(struct write *write, bool versions, struct problem *problem)
{
    const struct call *call = write->call;
    uint64_t end_ns = write_pause_ns(write);
    bool any = versions || call->if_match != NULL || call->if_none_match != NULL;
    while (any && write->checked[0] < write->requests.count) {
        const struct plan_request *request = &write->requests.items[write->checked[0]++];
        const struct object *object = view_find(&call->admin->view, request->kind, request->id);
        struct err_info why = {0};
        char etag[SHOW_ETAG_MAX];
        if (write_check_preconditions(call, object, &why) != RC_OK) {
            problem_add(problem, request->label, plan_request_members(request), "%s", why.text);
        } else if (versions && request->version != NULL &&
                   (object == NULL ||
                    strcmp(show_etag(&call->admin->view, object, etag), request->version) != 0)) {
            problem_add(problem, request->label, plan_request_members(request),
                        "metadata.resourceVersion: the object was %s after it was read",
                        object == NULL ? "deleted" : "changed");
        }
        if (check_pauses(problem, write->checked[0], end_ns)) {
            return RC_AGAIN;
        }
    }
    return problem->total > 0 ? RC_CONFLICT : RC_OK;
}

static int check_labels(struct write *write, struct problem *problem, struct err_info *err)
{
    const char *text = query_find(&write->call->query, "ifLabels");
    if (text == NULL) {
        return RC_OK;
    }
    struct selector *selector = NULL;
    int rc = selector_parse(text, &selector, err);
    uint64_t end_ns = write_pause_ns(write);
    while (rc == RC_OK && write->checked[1] < write->requests.count) {
        const struct plan_request *request = &write->requests.items[write->checked[1]++];
        const struct object *object =
            view_find(&write->call->admin->view, request->kind, request->id);
        const Skein__Metadata *stored = object != NULL ? object->message->metadata : NULL;
        /* A Namespace that only an upgrade has made has no owner yet, and keeps its grants. */
        bool is_unowned =
            stored == NULL || (stored->n_labels == 0 && kept_trust_is_in(object->message));
        if (!is_unowned && !selector_matches(selector, stored->labels, stored->n_labels)) {
            problem_add(problem, request->label, plan_request_members(request),
                        "ifLabels: the object exists, and its labels do not match");
        }
        rc = check_pauses(problem, write->checked[1], end_ns) ? RC_AGAIN : RC_OK;
    }
    selector_free(selector);
    return rc == RC_OK && problem->total > 0 ? RC_CONFLICT : rc;
}

static const char *namespace_of(const struct kind *kind, const Skein__Metadata *metadata)
{
    return kind->namespaced ? metadata->namespace_ : "";
}

static bool is_in_scope(const struct pruning *pruning, const struct kind *kind,
                        const Skein__Metadata *metadata)
{
    return pruning->scope == NULL ||
           json_object_get(pruning->scope, namespace_of(kind, metadata)) != NULL;
}

static bool has_labels(const struct pruning *pruning, const Skein__Metadata *metadata)
{
    return pruning->selector != NULL &&
           selector_matches(pruning->selector, metadata->labels, metadata->n_labels);
}

static bool is_selected(const struct pruning *pruning, const struct kind *kind,
                        const Skein__Metadata *metadata)
{
    return has_labels(pruning, metadata) && is_in_scope(pruning, kind, metadata);
}

bool prune_selects(const struct write *write, const struct kind *kind,
                   const Skein__Metadata *metadata)
{
    return write->prune_slices.state != NULL &&
           is_selected(write->prune_slices.state, kind, metadata);
}

static bool is_in_manifest(const struct plan_requests *requests, const struct object *object)
{
    char id[OBJECT_ID_MAX + 1];
    const struct plan_request *backend =
        kind_is_endpoint(object->kind) ? plan_requests_find(requests, kind_by_name("Backend"),
                                                            endpoint_backend_id(object->id, id))
                                       : NULL;
    return plan_requests_find(requests, object->kind, object->id) != NULL ||
           (backend != NULL && backend->sets_endpoints); /* then that list decides */
}

static const char *key_of(const struct kind *kind, const char *id, char out[KEY_SIZE])
{
    snprintf(out, KEY_SIZE, "%s %s", kind->name, id);
    return out;
}

static void note_remaining(struct pruning *pruning, const struct kind *kind, const char *id,
                           const char *namespace_)
{
    char key[KEY_SIZE];
    json_object_set_new_nocheck(pruning->remaining, key_of(kind, id, key), json_string(namespace_));
}

static void forget(struct pruning *pruning, const struct kind *kind, const char *id)
{
    char key[KEY_SIZE];
    json_object_del(pruning->remaining, key_of(kind, id, key));
    pruning->count -= json_object_del(json_object_get(pruning->found, kind->name), id) == 0;
    if (pruning->write->imports != NULL) {
        import_check_forget(pruning->write->imports, kind, id);
    }
}

/* Examines one object, and stops. */
static bool examine(void *arg, const struct object *object)
{
    struct pruning *pruning = arg;
    struct import_check *imports = pruning->write->imports;
    const Skein__Metadata *metadata = object->message->metadata;
    bool is_labeled = has_labels(pruning, metadata);
    bool is_examined = imports != NULL && import_check_examines(object->kind);
    if ((!is_labeled && !is_examined) || is_in_manifest(&pruning->write->requests, object)) {
        return false;
    }
    bool may_delete = is_in_scope(pruning, object->kind, metadata);
    if (is_labeled && !may_delete && pruning->is_implied) {
        note_remaining(pruning, object->kind, object->id, namespace_of(object->kind, metadata));
    }
    if ((is_labeled && may_delete) ||
        (is_examined && import_check_examine(imports, object, may_delete))) {
        forget(pruning, object->kind, object->id);
        json_t *ids = json_object_get(pruning->found, object->kind->name);
        pruning->count += json_object_set_nocheck(ids, object->id, json_true()) == 0;
        if (imports != NULL) {
            import_check_pruned(imports, object);
        }
    }
    return false;
}

static bool scan_object(void *arg, const struct object *object)
{
    struct pruning *pruning = arg;
    if (pruning->namespace_ != NULL &&
        strcmp(object->message->metadata->namespace_, pruning->namespace_) != 0) {
        return false;
    }
    if (--pruning->budget == 0) {
        (void)snprintf(pruning->from, sizeof(pruning->from), "%s", object->id);
        return false;
    }
    (void)examine(pruning, object);
    return true;
}

static bool is_prunable(const struct pruning *pruning, const struct kind *kind)
{
    return !kind_is_token(kind) && /* a manifest cannot contain one */
           (pruning->selector != NULL || import_check_examines(kind)) &&
           (kind->namespaced || pruning->namespace_ == NULL);
}

static void begin_kind(struct pruning *pruning, const struct kind *kind)
{
    pruning->kind = kind;
    pruning->from[0] = '\0';
    if (pruning->namespace_ != NULL) {
        (void)snprintf(pruning->from, sizeof(pruning->from), "%s/", pruning->namespace_);
    }
}

static void begin_scan(struct pruning *pruning)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        (void)json_object_set_new(pruning->found, kind->name, json_object());
    }
    if (pruning->write->imports != NULL) {
        import_check_forget(pruning->write->imports, NULL, NULL);
    }
    json_object_clear(pruning->remaining);
    pruning->count = 0;
    pruning->seq = pruning->write->call->admin->ring.next_seq;
    begin_kind(pruning, kinds);
}

/* Examines the objects that changed since the last slice, and then the next ones. Returns RC_OK
 * when `found` is what a scan in this turn would find. */
static int scan_slice(struct pruning *pruning, struct err_info *err)
{
    const struct admin *admin = pruning->write->call->admin;
    const struct view *view = &admin->view;
    if (watch_ring_is_gone(&admin->ring, pruning->seq)) {
        if (pruning->restarts++ == RESTARTS_MAX) {
            return err_set(err, RC_BUSY, "objects change faster than prune finds them; try again");
        }
        begin_scan(pruning);
    }
    const struct watch_event *event = NULL;
    for (pruning->budget = SLICE_OBJECTS;
         pruning->budget > 0 && (event = watch_ring_find(&admin->ring, pruning->seq)) != NULL;
         pruning->seq++, pruning->budget--) {
        if (event->kind != NULL && is_prunable(pruning, event->kind)) {
            forget(pruning, event->kind, event->id);
            view->ops->each_stored(view->ctx, event->kind, event->id, examine, pruning);
        }
    }
    while (pruning->budget > 0 && pruning->kind->name != NULL) {
        if (is_prunable(pruning, pruning->kind)) {
            view->ops->each_stored(view->ctx, pruning->kind, pruning->from, scan_object, pruning);
        }
        if (pruning->budget > 0) {
            begin_kind(pruning, pruning->kind + 1);
        }
    }
    if (pruning->count > FOUND_MAX) {
        return err_set(err, RC_TOO_BIG,
                       "prune would delete more than %d objects; use a narrower selector",
                       FOUND_MAX);
    }
    return pruning->budget > 0 ? RC_OK : RC_AGAIN;
}

static int check_selector(const struct pruning *pruning, struct err_info *err)
{
    const struct plan_requests *requests = &pruning->write->requests;
    if (selector_matches(pruning->selector, NULL, 0)) {
        return err_set(err, RC_INVALID,
                       "prune needs a selector that requires a label, such as app=shop");
    }
    for (size_t i = 0; i < requests->count; i++) {
        if (is_selected(pruning, requests->items[i].kind, requests->items[i].message->metadata)) {
            return RC_OK;
        }
    }
    return err_set(err, RC_INVALID,
                   "no object of the manifest matches the selector%s, so prune would delete "
                   "everything that does; check the files and their labels",
                   pruning->is_implied || pruning->scope == NULL ? "" : " in that namespace");
}

static void pruning_free(void *state)
{
    struct pruning *pruning = state;
    selector_free(pruning->selector);
    json_decref(pruning->scope);
    json_decref(pruning->remaining);
    json_decref(pruning->found);
    mem_free(pruning);
}

/* The namespaces of the manifest's selected objects. The Listeners of an import are its own, even
 * when its manifest has none left. */
static void imply_scope(struct pruning *pruning)
{
    const struct plan_requests *requests = &pruning->write->requests;
    pruning->is_implied = true;
    pruning->scope = json_object();
    for (size_t i = 0; i < requests->count; i++) {
        const struct plan_request *request = &requests->items[i];
        if (request->message != NULL && has_labels(pruning, request->message->metadata)) {
            json_object_set_new(pruning->scope,
                                namespace_of(request->kind, request->message->metadata),
                                json_true());
        }
    }
    if (pruning->write->imports != NULL) {
        json_object_set_new(pruning->scope, "", json_true());
    }
}

/* Reads the parameter `namespace`: names with commas between them, or "*". */
static int read_scope(struct pruning *pruning, struct err_info *err)
{
    const struct call *call = pruning->write->call;
    const char *asked = query_find(&call->query, "namespace");
    bool is_all = asked != NULL && strcmp(asked, "*") == 0;
    if (asked != NULL && asked[0] == '\0') { /* as from an unset variable */
        return err_set(err, RC_INVALID, "namespace is empty; leave it out, or use * for all");
    }
    const char *names = NULL;
    int rc = access_namespace(&call->who, is_all ? NULL : asked, &names, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (names == NULL) {
        if (!is_all) {
            imply_scope(pruning);
        }
        return RC_OK;
    }
    pruning->scope = json_object();
    for (const char *name = names;; name++) {
        size_t len = strcspn(name, ",");
        if (!name_is_label(name, len)) {
            return err_set(
                err, RC_INVALID,
                "namespace: expected names of namespaces with commas between them, or *");
        }
        json_object_setn_new(pruning->scope, name, len, json_true());
        name += len;
        if (*name == '\0') {
            break;
        }
    }
    /* The Listeners of an import concern the routes of all namespaces. */
    bool needs_all = pruning->write->imports != NULL && call->who.namespace_[0] == '\0';
    if (strchr(names, ',') == NULL && !needs_all) {
        pruning->namespace_ = names;
    }
    return RC_OK;
}

static int find_prunable(struct write *write, struct err_info *err)
{
    if (write->prune_slices.state != NULL) {
        return scan_slice(write->prune_slices.state, err);
    }
    const struct call *call = write->call;
    const char *selector = query_find(&call->query, "selector");
    struct pruning *pruning = mem_new(sizeof(*pruning));
    *pruning = (struct pruning){.write = write, .remaining = json_object(), .found = json_object()};
    write->prune_slices = (struct admin_slices){pruning, pruning_free};
    int rc = RC_OK;
    if (write->prunes) {
        rc = selector_parse(selector != NULL ? selector : "", &pruning->selector, err);
    }
    if (rc == RC_OK) {
        rc = read_scope(pruning, err);
    }
    if (rc == RC_OK && write->prunes) {
        rc = check_selector(pruning, err);
    }
    begin_scan(pruning);
    return rc != RC_OK ? rc : scan_slice(pruning, err);
}

/* Whether another namespace uses the labels, and so may own the cluster-wide objects with them. */
static bool shares_labels(const struct pruning *pruning)
{
    if (json_object_size(pruning->scope) == (json_object_get(pruning->scope, "") != NULL)) {
        return false; /* the manifest has only cluster-wide objects */
    }
    for (void *at = json_object_iter(pruning->remaining); at != NULL;
         at = json_object_iter_next(pruning->remaining, at)) {
        if (json_string_length(json_object_iter_value(at)) > 0) {
            return true;
        }
    }
    return false;
}

void prune_warn(const struct write *write, json_t *warnings)
{
    const struct pruning *pruning = write->prune_slices.state;
    json_t *remaining = pruning != NULL ? pruning->remaining : NULL;
    json_t *places = json_object();
    for (void *at = json_object_iter(remaining); at != NULL;
         at = json_object_iter_next(remaining, at)) {
        const char *namespace_ = text_of(json_object_iter_value(at));
        if (json_object_get(places, namespace_) != NULL) {
            continue;
        }
        if (json_object_size(places) == REMAINING_WARNINGS_MAX) {
            json_array_append_new(warnings, json_string("the same applies to more namespaces"));
            break;
        }
        json_object_set_new(places, namespace_, json_true());
        json_array_append_new(
            warnings,
            json_sprintf("prune leaves the %s%s that match the selector, such as %s; if they "
                         "belong to this manifest, %s",
                         *namespace_ != '\0' ? "objects of the namespace " : "cluster-wide objects",
                         namespace_, json_object_iter_key(at),
                         *namespace_ != '\0' ? "list all its namespaces in -n, or use -A"
                                             : "delete them by name, or use -A"));
    }
    json_decref(places);
}

static int add_deletions(struct write *write, struct problem *problem, struct err_info *err)
{
    struct pruning *pruning = write->prune_slices.state;
    bool spares_cluster_wide = shares_labels(pruning);
    int rc = RC_OK;
    plan_requests_reopen(&write->requests);
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        json_t *ids = json_object_get(pruning->found, kind->name);
        for (void *at = json_object_iter(ids); rc == RC_OK && at != NULL;
             at = json_object_iter_next(ids, at)) {
            if (write->imports != NULL &&
                import_check_keeps(write->imports, kind, json_object_iter_key(at))) {
                continue;
            }
            if (!kind->namespaced && spares_cluster_wide) {
                note_remaining(pruning, kind, json_object_iter_key(at), "");
                continue;
            }
            rc = write_check_access(write, kind, json_object_iter_key(at), err);
            plan_put_request(kind, json_object_iter_key(at), NULL, &write->requests);
            write->requests.pruned++;
        }
    }
    (void)plan_check_duplicates(&write->requests,
                                problem); /* there are none; it builds the index */
    return rc;
}

int apply_before_plan(struct write *write, struct problem *problem, struct err_info *err)
{
    const struct query *query = &write->call->query;
    if (write->requests.pruned > 0) {
        plan_requests_reopen(&write->requests);
        (void)plan_check_duplicates(&write->requests, problem);
    }
    bool prunes = false;
    bool versions = false;
    bool adopts = false;
    int rc = query_bool(query, "prune", &prunes, err);
    rc = rc != RC_OK ? rc : query_bool(query, "adopt", &adopts, err);
    rc = rc != RC_OK ? rc : query_bool(query, "checkVersions", &versions, err);
    if (rc != RC_OK) {
        return rc;
    }
    write->prunes = prunes;
    if (prunes && write->requests.deletes) {
        return err_set(err, RC_INVALID, "prune and delete cannot be combined");
    }
    if (!prunes &&
        (query_find(query, "selector") != NULL || query_find(query, "namespace") != NULL)) {
        return err_set(err, RC_INVALID, "selector and namespace need prune=true");
    }
    if (adopts && !prunes) {
        return err_set(err, RC_INVALID, "adopt needs prune=true");
    }
    if (write->prune_slices.state == NULL && write->imports == NULL) {
        write->imports = import_check_new(write, adopts);
    }
    rc = prunes || write->imports != NULL ? find_prunable(write, err) : RC_OK;
    rc = rc != RC_OK ? rc : check_preconditions(write, versions, problem);
    rc = rc != RC_OK ? rc : check_labels(write, problem, err);
    if (rc == RC_OK && write->imports != NULL) {
        rc = import_check_finish(write->imports, problem, err);
    }
    return rc == RC_OK && prunes ? add_deletions(write, problem, err) : rc;
}
