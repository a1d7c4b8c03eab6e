/*
 * Asks the node what a planned write would do. A write that concerns many routes takes several
 * slices, and routes that change between them are examined again.
 */
#include "admin/server/write.h"

#include "admin/server/impact_warnings.h"
#include "admin/server/import_check.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"

enum { RESTARTS_MAX = 3, CHANGED_PER_SLICE = 128 };

void write_impact_reset(struct write *write)
{
    admin_slices_reset(&write->reservation.paused); /* it borrows from the slices */
    admin_slices_reset(&write->move_slices);
    admin_slices_reset(&write->impact_slices);
}

/* Whether a change makes the results of earlier slices worthless. */
static bool invalidates(const struct write *write, const struct watch_event *event)
{
    return event->kind != NULL &&
           (event->kind->descriptor == &skein__shard__descriptor ||
            event->kind->descriptor == &skein__settings__descriptor ||
            event->kind->descriptor == &skein__policy__descriptor ||
            plan_requests_find(&write->requests, event->kind, event->id) != NULL);
}

/* Events about members and endpoints, for example, are no reason to repeat a long slice. */
static bool needs_slice(const struct write *write, const struct watch_event *event)
{
    return invalidates(write, event) ||
           (event->kind != NULL && event->kind->descriptor == &skein__route__descriptor);
}

/* Adds the ids of some Routes that have changed since the last slice. */
static void take_changed_routes(struct write *write, json_t *ids)
{
    const struct watch_ring *ring = &write->call->admin->ring;
    bool has_begun = write->move_slices.state != NULL || write->impact_slices.state != NULL;
    bool is_lost = has_begun && watch_ring_is_gone(ring, write->impact_seq);
    const struct watch_event *event = NULL;
    while (has_begun && !is_lost && json_array_size(ids) < CHANGED_PER_SLICE &&
           (event = watch_ring_find(ring, write->impact_seq)) != NULL) {
        write->impact_seq++;
        is_lost = write->impact_restarts < RESTARTS_MAX && invalidates(write, event);
        if (event->kind != NULL && event->kind->descriptor == &skein__route__descriptor) {
            (void)json_array_append_new(ids, json_string(event->id));
        }
    }
    if (is_lost && write->impact_restarts++ < RESTARTS_MAX) {
        write_impact_reset(write);
    }
    if (is_lost || !has_begun) {
        write->impact_seq = ring->next_seq;
    }
}

/* Finds what a change of Shards would move, and refuses to delete one that routes need. */
static int preview_moves(struct write *write, const json_t *changed_routes)
{
    const struct view *view = &write->call->admin->view;
    const struct plan *plan = &write->plan;
    bool is_needed = false;
    for (size_t i = 0; i < plan->change_count; i++) {
        is_needed |= plan->changes[i].kind->descriptor == &skein__shard__descriptor &&
                     (write->dry_run || plan->changes[i].message == NULL);
    }
    json_decref(write->moves);
    write->moves = NULL;
    const struct admin_prediction request = {.changes = plan->changes,
                                             .count = plan->change_count,
                                             .slices = &write->move_slices,
                                             .changed_routes = changed_routes};
    return is_needed && view->ops->preview != NULL
               ? view->ops->preview(view->ctx, &request, &write->moves, &write->err)
               : RC_OK;
}

/* Finds the impact, and a dry run's warnings. */
static int predict(struct write *write, const json_t *changed_routes)
{
    const struct view *view = &write->call->admin->view;
    const char *namespace_ = write->call->who.namespace_;
    struct plan *plan = &write->plan;
    struct admin_prediction request = {
        .changes = plan->changes,
        .count = plan->change_count,
        .namespace_ = namespace_[0] != '\0' ? namespace_ : NULL,
        .subject_count = write->dry_run ? plan->result_count : 0,
        .slices = &write->impact_slices,
        .changed_routes = changed_routes,
        .paused = view->ops->reserve != NULL ? &write->reservation.paused : NULL,
        .end_ns = write_pause_ns(write),
        .previewed = &write->call->admin->count.previewed,
        .read_backends = write->reservation.read_backends,
    };
    request.subjects = mem_array(request.subject_count + 1, sizeof(*request.subjects));
    for (size_t i = 0; i < request.subject_count; i++) {
        request.subjects[i] =
            (struct admin_subject){plan->results[i].kind, plan->results[i].id, NULL};
    }
    json_decref(write->impact);
    write->impact = view->ops->predict(view->ctx, &request);
    for (size_t i = 0; i < request.subject_count; i++) {
        json_decref(plan->results[i].warnings);
        plan->results[i].warnings = request.subjects[i].warnings;
    }
    mem_free(request.subjects);
    return write->impact != NULL ? RC_OK : RC_AGAIN;
}

int write_impact_slice(struct write *write)
{
    const struct admin *admin = write->call->admin;
    int rc = RC_OK;
    if (write->reservation.paused.state == NULL) {
        write->changed_routes =
            write->changed_routes != NULL ? write->changed_routes : json_array();
        take_changed_routes(write, write->changed_routes);
        rc = preview_moves(write, write->changed_routes);
    }
    if (rc == RC_OK && admin->view.ops->predict != NULL) {
        rc = predict(write, write->changed_routes);
    }
    if (write->reservation.paused.state == NULL) {
        (void)json_array_clear(write->changed_routes);
    }
    const struct watch_event *event = NULL;
    while ((event = watch_ring_find(&admin->ring, write->impact_seq)) != NULL &&
           !needs_slice(write, event)) {
        write->impact_seq++;
    }
    return rc == RC_OK && write->impact_seq != admin->ring.next_seq ? RC_AGAIN : rc;
}

int write_read_strict(struct write *write)
{
    const char *names = query_find(&write->call->query, "accept");
    int rc = query_bool(&write->call->query, "strict", &write->strict, &write->err);
    if (rc != RC_OK || names == NULL) {
        return rc;
    }
    if (!write->strict) {
        return err_set(&write->err, RC_INVALID, "accept needs strict=true");
    }
    return warning_kinds_parse(names, &write->accepted, &write->err);
}

json_t *write_all_impact(const struct write *write)
{
    json_t *impact = json_array();
    json_t *texts = json_array();
    import_check_warn(write->imports, true, texts);
    for (size_t i = 0; i < json_array_size(texts); i++) {
        impact_warn(impact, WARNING_IMPORT, json_incref(json_array_get(texts, i)));
    }
    json_decref(texts);
    (void)json_array_extend(impact, write->impact);
    return impact;
}

int write_check_strict(struct write *write)
{
    if (!write->strict) {
        return RC_OK;
    }
    json_t *impact = write_all_impact(write);
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(impact); i++) {
        const json_t *warning = json_array_get(impact, i);
        const char *kind = text_at(warning, "kind");
        if ((write->accepted >> warning_kind_named(kind) & 1) == 0) {
            problem_add(&write->problem, "", json_pack("{s:s}", "warningKind", kind), "%s",
                        text_at(warning, "message"));
            count++;
        }
    }
    json_decref(impact);
    return count == 0
               ? RC_OK
               : err_set(&write->err, RC_EXISTS,
                         "strict mode refuses a write that stops traffic or removes protection");
}
