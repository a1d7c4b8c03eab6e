/*
 * Lists and exports: objects in the order of their ids, rendered a part at a time, so that a
 * hundred thousand of them neither stall the loop nor stand in memory at once.
 *
 * A list is one moment while it fits into one part; a longer one shows each object as it is when
 * its part is rendered, and "since" is the moment of the beginning: a watch from there on misses
 * nothing. An export has nothing of the node in it: equal objects give equal bytes.
 */
#include "admin/server/export.h"
#include "admin/server/handlers/handlers.h"
#include "admin/server/list/summary_cache.h"
#include "admin/server/server.h"
#include "admin/server/sift.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/export_header.h"
#include "proto/codec/json.h"
#include "proto/codec/manifest.h"
#include "proto/policy_set.h"
#include "proto/validate/validate.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum {
    LIMIT_MAX = 100000,
    LOOKED_MAX = 500, /* objects a part: few may be wanted, and each takes some microseconds */
    LOOKED_MIN = 32,  /* from then on, a part also ends when its time is up */
};

struct listing {
    struct call *call;
    const struct kind *kind;       /* that comes next */
    char after[OBJECT_ID_MAX + 1]; /* last id that was looked at; "" before the first */
    struct sift sift;
    char prefix[OBJECT_ID_MAX + 2]; /* "namespace/", "namespace/backend/", or "" for all */
    uint64_t limit;                 /* UINT64_MAX: none */
    uint64_t count;
    unsigned looked; /* objects looked at for this part */
    bool export;
    bool yaml;
    bool begun;
    bool paused;   /* this part is full, or the limit is reached */
    bool has_more; /* the limit was reached before the end */
    struct buf *out;
    size_t part_end;
    uint64_t end_ns; /* of this part */
    struct export_filter filter;
    struct list_order *order; /* NULL: by id; else the scan only selects the page */
    struct summary_scan scan; /* used if it has a kind */
    json_t *implicit;         /* from implicit_collect; NULL: only stored objects are listed */
    json_t *candidates;       /* the sorted ids that can match; NULL: all */
};

static void listing_free(void *state)
{
    struct listing *listing = state;
    sift_deinit(&listing->sift);
    list_order_free(listing->order);
    json_decref(listing->implicit);
    json_decref(listing->candidates);
    mem_free(listing);
}

static void put_object(struct listing *listing, const struct object *object)
{
    const struct view *view = &listing->call->admin->view;
    json_t *json = listing->export             ? export_document(view, object)
                   : listing->implicit != NULL ? implicit_show(view, listing->implicit, object)
                                               : show_object(view, object);
    export_put(json, listing->yaml, listing->call->pretty ? 2 : 0, listing->count == 0,
               listing->out);
    listing->count++;
}

static bool is_wanted(struct listing *listing, const struct object *object)
{
    return strncmp(object->id, listing->prefix, strlen(listing->prefix)) == 0 &&
           (!listing->export ||
            export_includes(&listing->call->admin->view, &listing->filter, object)) &&
           sift_matches(&listing->sift, object);
}

/* A status takes long if its Backend has many endpoints, so a count alone is no bound. */
static bool is_part_full(const struct listing *listing)
{
    return listing->out->len >= listing->part_end || listing->looked >= LOOKED_MAX ||
           (listing->looked >= LOOKED_MIN && time_mono_ns() >= listing->end_ns);
}

static bool visit(void *arg, const struct object *object)
{
    struct listing *listing = arg;
    if (strcmp(object->id, listing->after) <= 0) {
        return true;
    }
    /* Ids are in order: what sorts behind the namespace ends it. */
    size_t prefix_len = strlen(listing->prefix);
    if (strncmp(object->id, listing->prefix, prefix_len) > 0) {
        return false;
    }
    bool wanted = is_wanted(listing, object);
    if (wanted && listing->order != NULL) {
        struct summary *summary = summary_new(listing->sift.view, object, NULL, 0);
        list_order_add(listing->order, summary);
        mem_free(summary);
    } else if (wanted) {
        if (listing->count == listing->limit) {
            listing->has_more = true;
            listing->paused = true;
            return false;
        }
        put_object(listing, object);
    }
    (void)snprintf(listing->after, sizeof(listing->after), "%s", object->id);
    listing->looked++;
    listing->paused = is_part_full(listing);
    return !listing->paused;
}

static void visit_candidates(struct listing *listing, const char *from)
{
    for (size_t i = 0; i < json_array_size(listing->candidates); i++) {
        const char *id = json_string_value(json_array_get(listing->candidates, i));
        const struct object *object =
            strcmp(id, from) > 0 ? view_find(&listing->call->admin->view, listing->kind, id) : NULL;
        if (object != NULL && !visit(listing, object)) {
            return;
        }
    }
}

static void visit_summary(void *arg, const struct summary *summary)
{
    struct listing *listing = arg;
    if (summary_matches(summary, &listing->sift)) {
        list_order_add(listing->order, summary);
    }
}

static void put_begin(struct listing *listing)
{
    const struct view *view = &listing->call->admin->view;
    if (listing->yaml) {
        (void)buf_puts(listing->out, EXPORT_HEADER_YAML "\n");
    } else if (listing->export) {
        (void)buf_puts(listing->out, EXPORT_HEADER_JSON);
    } else {
        char token[WATCH_TOKEN_MAX];
        json_t *json = problem_string(watch_token_format(view->ops->node_name(view->ctx),
                                                         view->ops->revision(view->ctx), token));
        char *text = json_text(json, 0);
        (void)buf_printf(listing->out, "{\"since\":%s,\"items\":[", text);
        mem_free(text);
        json_decref(json);
    }
}

static void put_end(struct listing *listing)
{
    if (listing->yaml) {
        return;
    }
    (void)buf_puts(listing->out, listing->count > 0 ? "\n]" : "]");
    if (listing->order != NULL) {
        list_order_put_members(listing->order, listing->out);
    }
    if (listing->has_more) {
        json_t *token = json_string(listing->after);
        char *text = json_text(token, 0);
        (void)buf_printf(listing->out, ",\"continue\":%s", text);
        mem_free(text);
        json_decref(token);
    }
    (void)buf_puts(listing->out, "}\n");
}

/* Export goes on with the next kind; a list has one. NULL: that was the last. */
static const struct kind *next_kind(const struct listing *listing, const struct kind *kind)
{
    do {
        kind++;
    } while (kind->name != NULL && !export_includes_kind(kind, listing->prefix[0] != '\0'));
    return listing->export && kind->name != NULL ? kind : NULL;
}

/* Renders the page that the scan has selected. False: the part is full, and objects may remain. */
static bool put_page(struct listing *listing)
{
    const struct call *call = listing->call;
    for (; !is_part_full(listing); listing->looked++) {
        const char *id = list_order_next(listing->order);
        if (id == NULL) {
            return true;
        }
        const struct object *object = view_find(&call->admin->view, call->match.kind, id);
        if (object != NULL) {
            put_object(listing, object);
        }
    }
    return false;
}

static enum part produce(struct call *call, struct buf *out)
{
    struct listing *listing = call->state;
    size_t before = out->len;
    listing->out = out;
    listing->part_end = before + ADMIN_PART_BYTES;
    listing->end_ns = time_mono_ns() + call->admin->turn_ns;
    listing->looked = 0;
    listing->paused = false;
    if (!listing->begun) {
        listing->begun = true;
        put_begin(listing);
    }
    while (listing->kind != NULL && !listing->paused) {
        const char *from =
            strcmp(listing->after, listing->prefix) > 0 ? listing->after : listing->prefix;
        if (listing->scan.kind != NULL) {
            listing->paused =
                !summary_cache_scan(call->admin->summaries, &listing->scan, listing->end_ns);
        } else if (listing->candidates != NULL) {
            visit_candidates(listing, from);
        } else if (listing->implicit != NULL) {
            implicit_each(&call->admin->view, listing->kind, listing->implicit, from, visit,
                          listing);
        } else {
            view_each(&call->admin->view, listing->kind, from, visit, listing);
        }
        if (listing->has_more) {
            listing->kind = NULL;
        } else if (!listing->paused) {
            listing->kind = next_kind(listing, listing->kind);
            listing->after[0] = '\0';
        }
    }
    if (listing->kind == NULL && (listing->order == NULL || put_page(listing))) {
        put_end(listing);
        return PART_LAST;
    }
    if (out->len == before) {
        admin_kick(
            call->admin); /* who sends nothing is else not asked again before there is news */
    }
    return PART_MORE;
}

static bool set_namespace(struct listing *listing, const char *name, struct err_info *err)
{
    if (access_namespace(&listing->call->who, name, &name, err) != RC_OK) {
        return false;
    }
    if (name == NULL || name[0] == '\0') {
        return true;
    }
    if (listing->kind != NULL && !listing->kind->namespaced) {
        (void)err_set(err, RC_INVALID, "namespace: %s are cluster-wide", listing->kind->plural);
        return false;
    }
    if (strlen(name) > 63) {
        (void)err_set(err, RC_INVALID, "namespace: names have at most 63 characters");
        return false;
    }
    (void)snprintf(listing->prefix, sizeof(listing->prefix), "%s/", name);
    return true;
}

/* The query is wrong, or names what the user may not see. */
static void answer_bad(struct call *call, const struct err_info *err)
{
    const char *unused;
    struct err_info ignored = {0};
    int rc = access_namespace(&call->who, query_find(&call->query, "namespace"), &unused, &ignored);
    call_answer_problem(call, rc == RC_OK ? 400 : 403, NULL, NULL, err->text);
}

/* With ?host=, the Policies of that host are the only candidates. */
static bool select_by_host(struct listing *listing, const char *host, struct err_info *err)
{
    const struct view *view = &listing->call->admin->view;
    char canonical[NAME_LONG_MAX_BYTES + 1];
    if (host == NULL) {
        return true;
    }
    if (listing->kind->descriptor != &skein__policy__descriptor || listing->prefix[0] == '\0' ||
        view->ops->policies == NULL) {
        (void)err_set(err, RC_INVALID, "host: only for the Policies of one namespace");
        return false;
    }
    if (route_host_canonical(host, canonical, err) != RC_OK) {
        (void)err_prefix(err, RC_INVALID, "host");
        return false;
    }
    json_t *ids =
        policy_set_overlapping(view->ops->policies(view->ctx, listing->prefix), canonical);
    sort_ids(&ids);
    listing->candidates = json_array();
    for (void *at = json_object_iter(ids); at != NULL; at = json_object_iter_next(ids, at)) {
        (void)json_array_append_new(listing->candidates, problem_string(json_object_iter_key(at)));
    }
    json_decref(ids);
    return true;
}

/* Chooses the cheapest way to find the objects. */
static void narrow(struct listing *listing)
{
    const struct view *view = &listing->call->admin->view;
    const char *backend = listing->sift.backends;
    if (listing->candidates != NULL) {
        return;
    }
    char namespace_[OBJECT_ID_MAX + 1];
    (void)snprintf(namespace_, sizeof(namespace_), "%.*s", (int)strcspn(listing->prefix, "/"),
                   listing->prefix);
    if (kind_is_endpoint(listing->kind) && backend != NULL && strchr(backend, ',') == NULL &&
        strlen(backend) <= OBJECT_ID_MAX &&
        strncmp(backend, listing->prefix, strlen(listing->prefix)) == 0) {
        (void)snprintf(listing->prefix, sizeof(listing->prefix), "%s/", backend);
    } else if (listing->order != NULL && listing->sift.selector == NULL &&
               summary_cache_serves(listing->call->admin->summaries, listing->kind, namespace_)) {
        listing->scan = (struct summary_scan){.kind = listing->kind,
                                              .prefix = listing->prefix,
                                              .visit = visit_summary,
                                              .arg = listing};
    } else if (listing->sift.unadmitted && view->ops->unadmitted != NULL) {
        listing->candidates = view->ops->unadmitted(view->ctx, listing->kind);
    }
}

void handle_list(struct call *call)
{
    struct err_info err = {0};
    struct listing *listing = mem_new(sizeof(*listing));
    listing->call = call;
    listing->kind = call->match.kind;
    listing->limit = UINT64_MAX;
    const char *namespace_ = call->match.namespace_[0] != '\0'
                                 ? call->match.namespace_
                                 : query_find(&call->query, "namespace");
    const char *token = query_find(&call->query, "continue");
    bool implicit = false;
    bool good = set_namespace(listing, namespace_, &err) &&
                query_bool(&call->query, "implicit", &implicit, &err) == RC_OK &&
                query_number(&call->query, "limit", 1, LIMIT_MAX, &listing->limit, &err) == RC_OK &&
                sift_read(&call->query, &listing->sift, &err) == RC_OK &&
                select_by_host(listing, query_find(&call->query, "host"), &err) &&
                list_order_read(&call->query, &listing->order, &err) == RC_OK;
    token = listing->order == NULL ? token : NULL;
    if (good && implicit && listing->order != NULL) {
        good = false;
        (void)err_set(&err, RC_INVALID, "implicit cannot be combined with sort");
    }
    if (good && token != NULL && strlen(token) > OBJECT_ID_MAX) {
        good = false;
        (void)err_set(&err, RC_INVALID,
                      "continue: expected the value from a previous list response");
    }
    if (!good) {
        listing_free(listing);
        answer_bad(call, &err);
        return;
    }
    if (token != NULL) {
        (void)snprintf(listing->after, sizeof(listing->after), "%s", token);
    }
    listing->sift.view = &call->admin->view;
    narrow(listing);
    listing->implicit = implicit ? implicit_collect(&call->admin->view, listing->kind) : NULL;
    call_answer_stream(call, "application/json", produce, listing, listing_free);
}

/* ?format= wins over Accept. */
static bool choose_format(const struct call *call, bool *ret_yaml)
{
    const char *format = query_find(&call->query, "format");
    *ret_yaml = false;
    if (format != NULL) {
        *ret_yaml = strcmp(format, "yaml") == 0;
        return *ret_yaml || strcmp(format, "json") == 0;
    }
    if (call->accept != NULL && strcasestr(call->accept, "yaml") != NULL) {
        const char *json = strcasestr(call->accept, "json");
        *ret_yaml = json == NULL || json > strcasestr(call->accept, "yaml");
    }
    return true;
}

void handle_export(struct call *call)
{
    struct err_info err = {0};
    struct listing *listing = mem_new(sizeof(*listing));
    listing->call = call;
    listing->limit = UINT64_MAX;
    listing->export = true;
    if (!choose_format(call, &listing->yaml)) {
        (void)err_set(&err, RC_INVALID, "format: expected json or yaml");
    } else if (set_namespace(listing, query_find(&call->query, "namespace"), &err)) {
        listing->kind = kinds;
        if (listing->prefix[0] != '\0' && !kinds[0].namespaced) {
            listing->kind = next_kind(listing, kinds);
        }
        call_answer_stream(call, listing->yaml ? "application/yaml" : "application/json", produce,
                           listing, listing_free);
        return;
    }
    listing_free(listing);
    answer_bad(call, &err);
}
