/*
 * GET /v1/problems: the cluster's list, followed by the notices that the statuses of objects give.
 */
#include "admin/server/handlers/notices.h"
#include "admin/server/server.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"
#include "proto/validate/validate.h"

#include <string.h>

enum { PROBLEMS_DEFAULT = 1000, PROBLEMS_MAX = 10000 };

struct problem_request {
    struct problem_filter filter;
    enum problem_severity severity;
    uint64_t limit;
    json_t *items;
    size_t counts[SEVERITY_CRITICAL + 1];
    struct notices *notices; /* NULL: the filter excludes them */
};

static void request_free(void *state)
{
    struct problem_request *request = state;
    notices_free(request->notices);
    json_decref(request->items);
    mem_free(request);
}

static int read_request(const struct query *query, struct problem_request *request,
                        struct err_info *err)
{
    struct problem_filter *filter = &request->filter;
    const char *severity = query_find(query, "severity");
    const char *code = query_find(query, "code");
    const char *age = query_find(query, "minAge");
    size_t len = strlen(filter->namespace_);
    if (len > 0 && !name_is_label(filter->namespace_, len)) {
        return err_set(err, RC_INVALID, "namespace: \"%.80s\" is not a valid name",
                       filter->namespace_);
    }
    request->severity = severity != NULL ? problem_severity_named(severity) : SEVERITY_NOTICE;
    if (request->severity == SEVERITY_NONE) {
        return err_set(err, RC_INVALID, "severity: expected Notice, Warning or Critical");
    }
    filter->code = code != NULL ? problem_code_named(code) : PROBLEM_NONE;
    if (code != NULL && filter->code == PROBLEM_NONE) {
        return err_set(err, RC_INVALID,
                       "code: \"%.80s\" is unknown; skeinctl problems --codes lists them", code);
    }
    const char *kind = query_find(query, "kind");
    filter->kind = kind != NULL ? kind_by_name(kind) : NULL;
    if (kind != NULL && filter->kind == NULL) {
        return err_set(err, RC_INVALID, "kind: \"%.80s\" is unknown; GET /v1 lists the kinds",
                       kind);
    }
    uint64_t age_ms = 0, now_ms = time_wall_ms();
    if (age != NULL && duration_parse(age, &age_ms, err) != RC_OK) {
        return err_set(err, RC_INVALID, "minAge: expected a duration such as 5m");
    }
    filter->latest_ms = age_ms != 0 ? now_ms - MIN(age_ms, now_ms) : UINT64_MAX;
    request->limit = PROBLEMS_DEFAULT;
    return query_number(query, "limit", 1, PROBLEMS_MAX, &request->limit, err);
}

static void add_if_wanted(struct problem_request *request, json_t *item)
{
    const struct problem_filter *filter = &request->filter;
    enum problem_severity severity = problem_severity_named(text_at(item, "severity"));
    struct err_info err;
    uint64_t since_ms = 0;
    if (severity >= request->severity &&
        (filter->kind == NULL || text_at_is(item, "subject.kind", filter->kind->name)) &&
        (filter->code == PROBLEM_NONE ||
         text_at_is(item, "code", problem_definition(filter->code)->name)) &&
        (wall_parse(text_at(item, "since"), &since_ms, &err) != RC_OK ||
         since_ms <= filter->latest_ms)) {
        request->counts[severity]++;
        (void)json_array_append(request->items, item);
    }
}

static bool is_empty_namespace(const struct view *view, const char *namespace_)
{
    bool is_empty = namespace_[0] != '\0' && view->ops->count != NULL;
    for (const struct kind *kind = kinds; is_empty && kind->name != NULL; kind++) {
        is_empty = !kind->namespaced || view->ops->count(view->ctx, kind, namespace_) == 0;
    }
    return is_empty;
}

static enum part produce(struct call *call, struct buf *out)
{
    struct problem_request *request = call->state;
    size_t *counts = request->counts;
    if (request->notices != NULL) {
        if (!notices_scan(request->notices, time_mono_ns() + call->admin->turn_ns)) {
            admin_kick(call->admin);
            return PART_MORE;
        }
        counts[SEVERITY_NOTICE] += notices_put(request->notices, request->items);
    }
    while (json_array_size(request->items) > request->limit) {
        (void)json_array_remove(request->items, json_array_size(request->items) - 1);
    }
    json_t *by_severity = json_object();
    size_t total = 0, len = 0;
    for (enum problem_severity at = SEVERITY_CRITICAL; at >= SEVERITY_NOTICE; at--) {
        (void)json_object_set_new(by_severity, problem_severity_name(at),
                                  json_integer((json_int_t)counts[at]));
        total += counts[at];
    }
    json_t *json =
        json_pack("{s:O,s:o,s:I,s:b}", "items", request->items, "counts", by_severity, "total",
                  (json_int_t)total, "truncated", total > json_array_size(request->items));
    const struct view *view = &call->admin->view;
    if (view->ops->is_joining != NULL && view->ops->is_joining(view->ctx)) {
        (void)json_object_set_new(json, "joining", json_true());
    }
    if (total == 0 && is_empty_namespace(view, request->filter.namespace_)) {
        (void)json_object_set_new(json, "emptyNamespace", json_true());
    }
    char *text = call_json_text(call, json, &len);
    (void)buf_put(out, text, len);
    mem_free(text);
    json_decref(json);
    return PART_LAST;
}

void handle_problems(struct call *call)
{
    const struct view *view = &call->admin->view;
    struct err_info err = {0};
    const char *namespace_ = NULL;
    int rc = access_namespace(&call->who, query_find(&call->query, "namespace"), &namespace_, &err);
    if (rc != RC_OK) {
        call_answer_error(call, rc, &err);
        return;
    }
    struct problem_request *request = mem_new(sizeof(*request));
    const struct problem_filter *filter = &request->filter;
    request->filter.namespace_ = namespace_ != NULL ? namespace_ : "";
    if (read_request(&call->query, request, &err) != RC_OK) {
        request_free(request);
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    json_t *listed =
        view->ops->problems != NULL ? view->ops->problems(view->ctx, filter->namespace_) : NULL;
    request->items = json_array();
    for (size_t i = 0; i < json_array_size(listed); i++) {
        add_if_wanted(request, json_array_get(listed, i));
    }
    if (request->severity == SEVERITY_NOTICE &&
        (filter->code == PROBLEM_NONE ||
         (problem_definition(filter->code)->traits & PROBLEM_ON_REQUEST) != 0)) {
        request->notices = notices_new(view, call->admin->summaries, filter, listed);
    }
    json_decref(listed);
    call_answer_stream(call, "application/json", produce, request, request_free);
}
