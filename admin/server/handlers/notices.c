/*
 * Backends are scanned first, because their notices explain those of routes and endpoints.
 */
#include "admin/server/handlers/notices.h"

#include "admin/server/handlers/handlers.h"
#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"

#include <stdio.h>
#include <string.h>

/* Each kind lists this many notices of one code, so that a frequent one hides no other. */
enum { LISTED_MAX = 50, KEY_MAX = 2 * OBJECT_ID_MAX };

struct notices {
    const struct view *view;
    struct summary_cache *cache;
    const struct problem_filter *filter;
    char prefix[OBJECT_ID_MAX + 2]; /* "namespace/", or "" for all */
    struct summary_scan scan;       /* its kind is NULL after the last one */
    size_t kind_counts[PROBLEM_CODES];
    json_t *subjects; /* "KIND ID" of each problem in the cluster's list */
    json_t *backends; /* the code of each Backend that has a notice, by its id */
    json_t *missing;  /* the ids of the missing Backends that were counted */
    json_t *items;
    json_t *undescribed; /* [item, id] for the items whose message needs the object's status */
    size_t total;
};

static json_t *subject_of(const struct kind *kind, const char *id)
{
    json_t *subject = json_pack("{s:s}", "kind", kind->name);
    const char *name = id;
    if (kind->namespaced) {
        name = strchr(id, '/') + 1;
        (void)json_object_set_new(subject, "namespace", json_stringn(id, (size_t)(name - id - 1)));
    }
    const char *slash = kind_is_endpoint(kind) ? endpoint_address_slash(name) : NULL;
    (void)json_object_set_new(subject, "name", problem_string(slash != NULL ? slash + 1 : name));
    if (slash != NULL) {
        (void)json_object_set_new(subject, "backend", json_stringn(name, (size_t)(slash - name)));
    }
    return subject;
}

/* Counts a notice. Returns its item, which lacks the message, or NULL if it is not listed. A status
 * does not say when its fault began, so the item has no `since`. */
static json_t *add(struct notices *notices, enum problem_code code, const struct kind *kind,
                   const char *id, uint64_t changed_ms)
{
    const struct problem_filter *filter = notices->filter;
    if ((filter->code != PROBLEM_NONE && code != filter->code) ||
        (filter->kind != NULL && kind != filter->kind) || changed_ms > filter->latest_ms) {
        return NULL;
    }
    notices->total++;
    if (notices->kind_counts[code]++ >= LISTED_MAX) {
        return NULL;
    }
    const struct problem_definition *definition = problem_definition(code);
    char hex[PROBLEM_ID_LEN + 1], remedy[PROBLEM_REMEDY_MAX];
    json_t *item =
        json_pack("{s:s,s:s,s:s,s:o,s:[],s:s,s:s}", "id", problem_id(code, kind->name, id, hex),
                  "code", definition->name, "severity", problem_severity_name(definition->severity),
                  "subject", subject_of(kind, id), "nodes", "message", "", "remedy",
                  problem_remedy(code, kind->name, id, "", remedy));
    (void)json_array_append_new(notices->items, item);
    return item;
}

/* Copies the next line of a summary's text after `prefix`. Returns false at the end. */
static bool next_line(const char **at, const char *prefix, size_t prefix_len, char out[KEY_MAX])
{
    size_t len = strcspn(*at, "\n");
    (void)snprintf(out, KEY_MAX, "%.*s%.*s", (int)prefix_len, prefix, (int)len, *at);
    *at += len + ((*at)[len] != '\0');
    return len > 0;
}

/* The subject is in the namespace of the objects that name it, so that their owner sees it. */
static void add_missing(struct notices *notices, const struct summary *summary)
{
    const char *user = summary_text(summary, SUMMARY_ID);
    uint64_t changed_ms = summary->modified_hlc >> 16;
    char id[KEY_MAX];
    for (const char *at = summary_text(summary, SUMMARY_MISSING);
         changed_ms <= notices->filter->latest_ms &&
         next_line(&at, user, strcspn(user, "/") + 1, id);) {
        char key[KEY_MAX + sizeof("Backend")];
        (void)snprintf(key, sizeof(key), "Backend %s", id);
        if (json_object_get(notices->missing, id) != NULL ||
            json_object_get(notices->subjects, key) != NULL) {
            continue;
        }
        (void)json_object_set_new(notices->missing, id, json_true());
        json_t *item =
            add(notices, PROBLEM_BackendMissing, kind_by_name("Backend"), id, changed_ms);
        if (item != NULL) {
            (void)json_object_set_new(
                item, "message",
                json_sprintf("it does not exist or grants no access; %s %s is one of its users",
                             notices->scan.kind->name, user));
        }
    }
}

static bool is_explained(const struct notices *notices, const struct summary *summary)
{
    const struct kind *kind = notices->scan.kind;
    char key[KEY_MAX];
    (void)snprintf(key, sizeof(key), "%s %s", kind->name, summary_text(summary, SUMMARY_ID));
    if (json_object_get(notices->subjects, key) != NULL) {
        return true;
    }
    if (summary->code == PROBLEM_NotAdmitted) {
        return false; /* no problem of its Backends causes that */
    }
    bool is_visible = summary->has_listed_problem;
    for (const char *at = summary_text(summary, SUMMARY_BACKENDS); next_line(&at, "", 0, key);) {
        const json_t *code = json_object_get(notices->backends, key);
        if (code != NULL &&
            (kind_is_endpoint(kind) || (json_integer_value(code) == PROBLEM_BackendEmpty &&
                                        summary->code == PROBLEM_ObjectImpaired))) {
            return true;
        }
        if (is_visible && strncmp(key, notices->prefix, strlen(notices->prefix)) != 0) {
            is_visible = !trouble_is_listed(notices->view, kind_by_name("Backend"), key);
        }
    }
    return is_visible;
}

/* Returns the item of the object's own notice, or NULL. */
static json_t *add_object(struct notices *notices, const struct summary *summary,
                          uint64_t changed_ms)
{
    const char *id = summary_text(summary, SUMMARY_ID);
    enum problem_code code = summary->code != PROBLEM_NONE ? summary->code : PROBLEM_ObjectImpaired;
    if (!summary_is_troubled(summary)) {
        return NULL;
    }
    if (code == PROBLEM_BackendMissing) {
        add_missing(notices, summary);
        return NULL;
    }
    if (is_explained(notices, summary)) {
        return NULL;
    }
    if (kind_is_backend(notices->scan.kind)) {
        (void)json_object_set_new(notices->backends, id, json_integer(code));
    }
    return add(notices, code, notices->scan.kind, id, changed_ms);
}

static void visit_summary(void *arg, const struct summary *summary)
{
    struct notices *notices = arg;
    json_t *item = add_object(notices, summary, summary->modified_hlc >> 16);
    if (item != NULL) {
        (void)json_array_append_new(notices->undescribed,
                                    json_pack("[O,s]", item, summary_text(summary, SUMMARY_ID)));
    }
}

static void describe_next(struct notices *notices)
{
    const json_t *entry = json_array_get(notices->undescribed, 0);
    const struct object *object =
        view_find_brief(notices->view, notices->scan.kind, text_of(json_array_get(entry, 1)));
    json_t *message = object != NULL ? trouble_message(object) : NULL;
    (void)json_object_set_new(json_array_get(entry, 0), "message",
                              message != NULL ? message
                                              : json_string("it, or what it uses, does not work"));
    (void)json_array_remove(notices->undescribed, 0);
}

/* ---- nodes ---- */

struct node_scan {
    struct notices *notices;
    const struct admin_member *members;
    size_t member_count;
};

static bool visit_node(void *arg, const struct object *object)
{
    const struct node_scan *scan = arg;
    struct summary *summary = summary_new(scan->notices->view, object, NULL, 0);
    uint64_t changed_ms = object->modified_hlc >> 16;
    if (changed_ms == 0 || summary->code == PROBLEM_NodeUnavailable) {
        changed_ms = time_wall_ms();
    }
    json_t *item = add_object(scan->notices, summary, changed_ms);
    json_t *message = item != NULL ? trouble_message(object) : NULL;
    for (size_t i = 0; item != NULL && message == NULL && i < scan->member_count; i++) {
        const struct admin_member *member = &scan->members[i];
        if (strcmp(member->name, object->id) != 0 && strcmp(member->id, object->id) != 0) {
            continue;
        }
        if (strcmp(member->state, "alive") != 0) {
            message = json_sprintf("it is %s%s", member->drained ? "drained and " : "",
                                   strcmp(member->state, "left") == 0 ? "stopped" : member->state);
        } else if (member->reason[0] != '\0') {
            message = problem_string(member->reason);
        }
    }
    if (item != NULL) {
        (void)json_object_set_new(item, "message",
                                  message != NULL ? message : json_string("it is not ready"));
    }
    mem_free(summary);
    return true;
}

static void scan_nodes(struct notices *notices)
{
    struct node_scan scan = {.notices = notices};
    struct admin_member *members = view_members(notices->view, &scan.member_count);
    json_t *all = implicit_collect(notices->view, notices->scan.kind);
    scan.members = members;
    implicit_each(notices->view, notices->scan.kind, all, "", visit_node, &scan);
    json_decref(all);
    mem_free(members);
}

/* ---- the scan ---- */

static void begin_kind(struct notices *notices, const struct kind *kind)
{
    memset(notices->kind_counts, 0, sizeof(notices->kind_counts));
    notices->scan = (struct summary_scan){
        .kind = kind,
        .prefix = notices->prefix,
        .visit = visit_summary,
        .arg = notices,
        .is_direct = kind != NULL &&
                     !summary_cache_serves(notices->cache, kind, notices->filter->namespace_)};
}

/* Objects of namespaces explain each other's notices, so they are scanned together. */
static bool is_scanned(const struct problem_filter *filter, const struct kind *kind)
{
    if (kind->namespaced) {
        return filter->kind == NULL || filter->kind->namespaced;
    }
    return filter->namespace_[0] == '\0' && (filter->kind == NULL || filter->kind == kind);
}

static const struct kind *next_kind(const struct notices *notices)
{
    const struct kind *kind = kind_is_backend(notices->scan.kind) ? kinds : notices->scan.kind + 1;
    while (kind->name != NULL && (kind_is_backend(kind) || !is_scanned(notices->filter, kind))) {
        kind++;
    }
    return kind->name != NULL ? kind : NULL;
}

bool notices_scan(struct notices *notices, uint64_t end_ns)
{
    struct summary_scan *scan = &notices->scan;
    do {
        if (json_array_size(notices->undescribed) > 0) {
            describe_next(notices);
        } else if (scan->is_done) {
            begin_kind(notices, next_kind(notices));
        } else if (scan->kind->descriptor == &skein__node__descriptor) {
            scan_nodes(notices);
            scan->is_done = true;
        } else if (!summary_cache_scan(notices->cache, scan, end_ns)) {
            return false;
        }
    } while (scan->kind != NULL && time_mono_ns() < end_ns);
    return scan->kind == NULL;
}

size_t notices_put(const struct notices *notices, json_t *items)
{
    (void)json_array_extend(items, notices->items);
    return notices->total;
}

struct notices *notices_new(const struct view *view, struct summary_cache *cache,
                            const struct problem_filter *filter, const json_t *listed)
{
    struct notices *notices = mem_new(sizeof(*notices));
    *notices = (struct notices){.view = view,
                                .cache = cache,
                                .filter = filter,
                                .subjects = json_object(),
                                .backends = json_object(),
                                .missing = json_object(),
                                .items = json_array(),
                                .undescribed = json_array()};
    (void)snprintf(notices->prefix, sizeof(notices->prefix), "%s%s", filter->namespace_,
                   filter->namespace_[0] != '\0' ? "/" : "");
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const json_t *subject = json_object_get(json_array_get(listed, i), "subject");
        const char *space = text_at(subject, "namespace");
        char key[KEY_MAX];
        (void)snprintf(key, sizeof(key), "%s %s%s%s", text_at(subject, "kind"), space,
                       space[0] != '\0' ? "/" : "", text_at(subject, "name"));
        (void)json_object_set_new(notices->subjects, key, json_true());
    }
    begin_kind(notices, kind_by_name("Backend"));
    notices->scan.is_done = !is_scanned(filter, notices->scan.kind);
    return notices;
}

void notices_free(struct notices *notices)
{
    if (notices != NULL) {
        json_decref(notices->subjects);
        json_decref(notices->backends);
        json_decref(notices->missing);
        json_decref(notices->items);
        json_decref(notices->undescribed);
        mem_free(notices);
    }
}
