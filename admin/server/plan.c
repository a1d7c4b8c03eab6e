/*
 * Requests and the present state to a change-set; see the header for the rules.
 */
#include "admin/server/plan.h"

#include "admin/server/endpoint_order.h"
#include "admin/server/oldest_member.h"
#include "node/base/crash_config.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/address_list.h"
#include "proto/check_secrets.h"
#include "proto/codec/diff.h"
#include "proto/codec/json.h"
#include "proto/compat/unknown.h"
#include "proto/fault.h"
#include "proto/header_secrets.h"
#include "proto/kept_trust.h"
#include "proto/managed.h"
#include "proto/route_policy.h"
#include "proto/selector.h"
#include "proto/validate/patterns.h"
#include "proto/validate/port_route.h"
#include "proto/validate/route_auth.h"

#include <stdio.h>
#include <string.h>

const char *plan_action_name(enum plan_action action)
{
    static const char *const names[PLAN_ACTION_COUNT] = {"unchanged", "created", "configured",
                                                         "deleted", "skipped"};
    return action < PLAN_ACTION_COUNT ? names[action] : "?";
}

/* ---- planning ---- */

struct planner {
    const struct view *view;
    const struct plan_requests *requests;
    struct plan *plan;
    struct problem *problem;
    bool is_mixed; /* `oldest` runs an older version than this node */
    struct member_version oldest;
};

void plan_own(struct plan *plan, char *text, ProtobufCMessage *message)
{
    if ((plan->owned_count & (plan->owned_count - 1)) == 0) {
        plan->owned = mem_grow(plan->owned, plan->owned_count * 2 + 1, sizeof(*plan->owned));
    }
    plan->owned[plan->owned_count++] = (struct plan_owned){.text = text, .message = message};
}

void plan_append(struct plan *plan, const struct kind *kind, const char *id, const void *message)
{
    if ((plan->change_count & (plan->change_count - 1)) == 0) {
        plan->changes = mem_grow(plan->changes, plan->change_count * 2 + 1, sizeof(*plan->changes));
    }
    plan->changes[plan->change_count++] =
        (struct admin_change){.kind = kind, .id = id, .message = message};
}

static void add_change(struct plan *plan, const struct kind *kind, const char *id,
                       const void *message)
{
    provenance_mark(plan->writer, message);
    plan_append(plan, kind, id, message);
}

/* The id belongs to a request. */
static void add_extra(struct plan *plan, const struct kind *kind, const char *id,
                      enum admin_role role)
{
    if ((plan->extra_count & (plan->extra_count - 1)) == 0) {
        plan->extra = mem_grow(plan->extra, plan->extra_count * 2 + 1, sizeof(*plan->extra));
    }
    plan->extra[plan->extra_count++] = (struct admin_change){.kind = kind, .id = id, .role = role};
}

static void add_unchanged(struct plan *plan, const struct kind *kind, const char *id)
{
    plan->unchanged_count++;
    if (plan->repeats) {
        add_extra(plan, kind, id, ADMIN_REPEAT);
    }
}

static void add_deletion(struct plan *plan, const struct kind *kind, const char *id)
{
    char *copy = mem_strdup(id); /* id may be the object's own */
    plan_own(plan, copy, NULL);
    add_change(plan, kind, copy, NULL);
}

/* Objects that are there, gathered to be merged with those that are wanted. */
struct found {
    const struct object **items;
    size_t count;
};

static bool gather(void *arg, const struct object *object)
{
    struct found *found = arg;
    if ((found->count & (found->count - 1)) == 0) {
        found->items = mem_grow(found->items, found->count * 2 + 1, sizeof(*found->items));
    }
    found->items[found->count++] = object;
    return true;
}

static bool same_spec(const Skein__Endpoint *a, const Skein__Endpoint *b)
{
    if (a->spec == NULL || b->spec == NULL) {
        return a->spec == b->spec;
    }
    json_t *left = show_endpoint(a->spec);
    json_t *right = show_endpoint(b->spec);
    bool same = json_equal(left, right) != 0;
    json_decref(left);
    json_decref(right);
    return same;
}

static const Skein__Endpoint *as_endpoint(const void *message)
{
    return message;
}

/* Returns the message, or a copy with the stored credentials of its health check. */
static const void *with_check_secrets(struct plan *plan, const void *message,
                                      const struct object *present)
{
    if (present == NULL || !check_secrets_exist(message)) {
        return message;
    }
    ProtobufCMessage *copy = message_copy(message);
    check_secrets_keep(copy, &present->message->base, plan->ignores_secrets);
    plan_own(plan, NULL, copy);
    return copy;
}

static bool is_registered(const Skein__Endpoint *endpoint)
{
    return endpoint != NULL && endpoint->spec != NULL && endpoint->spec->agent != NULL;
}

static bool has_later_change(const struct plan_requests *requests, const char *id,
                             const struct object *have)
{
    const json_t *version = json_object_get(requests->later_endpoints, id);
    return version != NULL &&
           (uint64_t)json_integer_value(version) != (have != NULL ? have->modified_hlc : 0);
}

/*
 * One Endpoint of a Backend: there or not (have), wanted or not (want). Appends what is shown of it
 * afterwards. An Endpoint that the request names by itself is left to that.
 */
static void plan_endpoint(struct planner *planner, const struct plan_request *backend,
                          struct plan_result *result, const struct object *have,
                          const struct plan_endpoint *want, json_t *shown)
{
    const struct kind *kind = kind_by_name("Endpoint");
    const char *id = have != NULL ? have->id : want->id;
    const struct plan_request *named = plan_requests_find(planner->requests, kind, id);
    enum plan_action action = PLAN_UNCHANGED;
    const Skein__Endpoint *after = have != NULL ? as_endpoint(have->message) : NULL;
    if (named != NULL && named->message != NULL) {
        if (want != NULL && !same_spec(as_endpoint(named->message), want->message)) {
            problem_add(planner->problem, named->label, plan_request_members(named),
                        "differs from spec.endpoints of %s in the same document",
                        backend->label != NULL ? backend->label : backend->id);
        }
    } else if (has_later_change(planner->requests, id, have)) {
        /* It stays as it would if that change had waited for this write. */
    } else if (want == NULL && backend->sets_endpoints && !is_registered(after)) {
        action = PLAN_DELETED;
        after = NULL;
        add_deletion(planner->plan, kind, id);
    } else if (have == NULL) {
        action = PLAN_CREATED;
        after = want->message;
        add_change(planner->plan, kind, id, want->message);
    } else if (want != NULL && !same_spec(as_endpoint(have->message), want->message)) {
        action = PLAN_CONFIGURED;
        after = want->message;
        /* Its labels and annotations stay; the list says nothing about them. */
        Skein__Endpoint *changed = (void *)message_copy(&have->message->base);
        message_free(changed->spec != NULL ? &changed->spec->base : NULL);
        changed->spec = (void *)message_copy(&want->message->spec->base);
        message_keep_unknown(&changed->spec->base, have->message->spec, NULL);
        add_change(planner->plan, kind, want->id, changed);
        plan_own(planner->plan, NULL, &changed->base);
    } else if (want != NULL && named == NULL) {
        add_unchanged(planner->plan, kind, want->id);
    }
    result->endpoints[action]++;
    if (shown != NULL && after != NULL && after->spec != NULL) {
        (void)json_array_append_new(shown, show_endpoint(after->spec));
    }
}

/* Version 0.2 applies a large write in batches and in order. With the deletions last, a Backend
 * whose endpoints are all replaced is never empty there. */
static void move_deletions_last(struct plan *plan, size_t first)
{
    for (size_t i = first; i < plan->change_count; i++) {
        struct admin_change change = plan->changes[i];
        if (change.message != NULL) {
            plan->changes[i] = plan->changes[first];
            plan->changes[first++] = change;
        }
    }
}

/* All Endpoints of a Backend, those that are there merged with those that are wanted. */
static void plan_endpoints(struct planner *planner, const struct plan_request *request,
                           struct plan_result *result, json_t *shown)
{
    struct found found = {0};
    view_endpoints(planner->view, request->id, gather, &found);
    size_t first = planner->plan->change_count;
    size_t have = 0, want = 0;
    while (have < found.count || want < request->endpoint_count) {
        int order = have == found.count ? 1
                    : want == request->endpoint_count
                        ? -1
                        : strcmp(found.items[have]->id, request->endpoints[want].id);
        plan_endpoint(planner, request, result, order <= 0 ? found.items[have] : NULL,
                      order >= 0 ? &request->endpoints[want] : NULL, shown);
        have += order <= 0;
        want += order >= 0;
    }
    move_deletions_last(planner->plan, first);
    mem_free(found.items);
}

static json_t *stored_form(const struct kind *kind, const struct object_message *message)
{
    json_t *form = show_stored(kind, message);
    show_hide(kind, form);
    return form;
}

/* What is to be stored: the request's message, with what it may leave out. */
static const struct object_message *
complete(struct planner *planner, const struct plan_request *request, const struct object *present)
{
    const ProtobufCMessage *stored = present != NULL ? &present->message->base : NULL;
    bool keeps_secrets = stored != NULL && request->kind->keep_secrets != NULL;
    bool keeps_order =
        stored != NULL && !request->sets_endpoints && endpoint_order_is_missing(request->message);
    bool ignores_secrets = planner->plan->ignores_secrets && request->kind->keep_secrets != NULL;
    const Skein__AddressListSpec *list = address_list_spec(request->message);
    bool keeps_networks = list != NULL && !address_list_is_whole(list);
    /* In an export or an earlier revision, a limit without a scope counts on each node. */
    bool is_stored_form = planner->requests->is_export || planner->requests->restores;
    bool sets_scopes =
        !is_stored_form && !planner->plan->keeps_scopes && plan_limits_lack_scope(request->message);
    bool keeps_trust = stored != NULL && kept_trust_is_missing(request->message, present->message);
    if (!keeps_secrets && !ignores_secrets && !keeps_order && !keeps_networks && !sets_scopes &&
        !keeps_trust && request->unknown == NULL) {
        return request->message;
    }
    ProtobufCMessage *copy = message_copy(&request->message->base);
    struct faults faults;
    faults_init(&faults);
    if (ignores_secrets) {
        plan_ignore_secrets(request, copy, stored);
    } else if (keeps_secrets) {
        request->kind->keep_secrets(copy, stored);
    }
    if (keeps_networks) {
        address_list_keep(((Skein__AddressList *)(void *)copy)->spec, address_list_spec(stored),
                          &faults);
    }
    if (sets_scopes) {
        plan_limits_set_scope(planner->view, planner->plan, request->id, (void *)copy, present);
    }
    if (keeps_trust) {
        kept_trust_copy((void *)copy, present->message);
    }
    if (keeps_order) {
        endpoint_order_keep(((Skein__Backend *)(void *)copy)->spec,
                            (const void *)present->message->spec);
    }
    if (keeps_secrets) {
        header_secrets_check_kept(copy, stored, &faults);
    }
    if (keeps_secrets && route_fields_of(copy) != NULL) {
        route_check_kept_keys(copy, stored, &faults);
    }
    if (request->unknown != NULL) {
        object_keep_unknown(copy, stored, request->unknown, &faults);
    }
    plan_report_faults(request, &faults, planner->problem);
    faults_deinit(&faults);
    plan_own(planner->plan, NULL, copy);
    return (const struct object_message *)(const void *)copy;
}

/* Do they differ in what is never shown? The entry says where, not what. */
static void add_secret_change(const struct kind *kind, const struct object_message *before,
                              const struct object_message *after, json_t *diff)
{
    if (kind->secrets == NULL && !check_secrets_exist(&after->base)) {
        return;
    }
    json_t *old = show_stored(kind, before);
    json_t *new = show_stored(kind, after);
    json_t *full = object_diff(old, new);
    diff_add_hidden(diff, full);
    json_decref(full);
    json_decref(old);
    json_decref(new);
}

/* What the node says of a message that is about to be written. */
static void check_message(struct planner *planner, const struct plan_request *request,
                          const struct object_message *message)
{
    const struct admin_ops *ops = planner->view->ops;
    if (ops->check == NULL) {
        return;
    }
    struct faults faults;
    faults_init(&faults);
    /* An export may hold a route whose Shard has lost its domain; its status says so. */
    if (ops->check_host != NULL && !planner->requests->has_shard_domain &&
        !planner->requests->is_export) {
        ops->check_host(planner->view->ctx, request->kind, &message->base, &faults);
    }
    struct effective_route *whole =
        request->inherits ? route_assume_inherited(request->kind, message) : NULL;
    bool known = ops->check(planner->view->ctx, request->kind,
                            whole != NULL ? &whole->message.base : &message->base, &faults);
    effective_route_free(whole);
    planner->plan->waits |= !known;
    plan_report_faults(request, &faults, planner->problem);
    faults_deinit(&faults);
}

/* What is stored of both is the same, to the byte. Else they may still say the same. */
static bool same_bytes(const struct kind *kind, const struct object_message *a,
                       const struct object_message *b)
{
    uint8_t *bytes[2] = {NULL, NULL};
    size_t lens[2] = {0, 0};
    bool good = object_pack(kind, &a->base, &bytes[0], &lens[0], NULL) == RC_OK &&
                object_pack(kind, &b->base, &bytes[1], &lens[1], NULL) == RC_OK;
    bool same = good && lens[0] == lens[1] && memcmp(bytes[0], bytes[1], lens[0]) == 0;
    for (size_t i = 0; i < ARRAY_LEN(bytes); i++) {
        if (bytes[i] != NULL && kind->secrets != NULL) {
            mem_wipe(bytes[i], lens[i]);
        }
        mem_free(bytes[i]);
    }
    return same;
}

/* Every field in which what is to be stored differs from what is. Without `is_shown`, only whether
 * the result is empty counts. */
static json_t *stored_diff(const struct kind *kind, const struct object *present,
                           const struct object_message *message, bool is_shown)
{
    if (present != NULL && same_bytes(kind, present->message, message)) {
        return json_array();
    }
    json_t *before = present != NULL ? stored_form(kind, present->message) : NULL;
    json_t *after = stored_form(kind, message);
    json_t *diff = object_diff(before, after);
    if (present != NULL && (is_shown || json_array_size(diff) == 0)) {
        add_secret_change(kind, present->message, message, diff);
        object_diff_unknown(&present->message->base, &message->base, diff);
    }
    json_decref(before);
    json_decref(after);
    return diff;
}

static bool lacks_private_key(const struct kind *kind, const struct object_message *message)
{
    if (kind->descriptor != &skein__certificate__descriptor || message->spec == NULL) {
        return false;
    }
    const Skein__CertificateSpec *spec = (const void *)message->spec;
    bool lacks = spec->key == NULL && (spec->request == NULL || spec->chain != NULL);
    for (size_t i = 0; i < spec->n_also; i++) {
        lacks |= spec->also[i]->key == NULL;
    }
    return lacks;
}

static const char *owner_of(const struct object_message *message)
{
    const Skein__Metadata *metadata = message != NULL ? message->metadata : NULL;
    return metadata != NULL ? labels_find(metadata->labels, metadata->n_labels, OWNER_LABEL) : NULL;
}

/* Counts a change that a controller will undo. Removing its label ends that. */
static void note_managed(struct planner *planner, const struct plan_request *request,
                         const struct object *object)
{
    if (object == NULL || owner_of(object->message) == NULL ||
        (request->message != NULL && owner_of(request->message) == NULL) ||
        planner->plan->managed_count++ != 0) {
        return;
    }
    const Skein__Metadata *metadata = object->message->metadata;
    const char *source =
        labels_find(metadata->annotations, metadata->n_annotations, SOURCE_ANNOTATION);
    if (strcmp(owner_of(object->message), DOCKER_OWNER) == 0) {
        planner->plan->managed_warning = mem_printf(
            "%s %s is managed by skeinctl docker, which may undo this change; change the "
            "labels of its container instead",
            object->kind->name, object->id);
        return;
    }
    planner->plan->managed_warning = mem_printf(
        "%s %s is managed by the Kubernetes controller, which will undo this change; change %.400s "
        "in Kubernetes instead",
        object->kind->name, object->id, source != NULL ? source : "its source");
}

static void plan_put(struct planner *planner, const struct plan_request *request,
                     struct plan_result *result)
{
    CRASH_SCOPE(request->crash_subject);
    const struct object *present = view_find_brief(planner->view, request->kind, request->id);
    const struct object_message *message =
        with_check_secrets(planner->plan, complete(planner, request, present), present);
    if (!planner->requests->restores) {
        plan_check_placeholders(request, planner->plan->ignores_secrets ? NULL : present,
                                planner->problem);
    }
    provenance_keep(planner->plan->writer, message, present != NULL ? present->message : NULL);
    if (lacks_private_key(request->kind, message) && request->label != NULL &&
        (planner->requests->is_export || strcmp(request->id, PLAN_GENERATED_CERTIFICATE) == 0)) {
        result->action = PLAN_SKIPPED;
        return;
    }
    json_t *diff = present != NULL || planner->plan->with_diff
                       ? stored_diff(request->kind, present, message, planner->plan->with_diff)
                       : NULL;
    result->action = present == NULL ? PLAN_CREATED : PLAN_UNCHANGED;
    if (present == NULL || json_array_size(diff) > 0) {
        result->action = present == NULL ? PLAN_CREATED : PLAN_CONFIGURED;
        result->lacks_key =
            planner->plan->ignores_secrets && lacks_private_key(request->kind, message);
        if (!result->lacks_key) {
            check_message(planner, request, message);
            plan_find_ineffective(planner->plan, request, present);
            add_change(planner->plan, request->kind, request->id, message);
        }
    } else {
        add_unchanged(planner->plan, request->kind, request->id);
    }
    if (kind_is_backend(request->kind)) {
        json_t *shown = planner->plan->with_diff ? json_array() : NULL;
        plan_endpoints(planner, request, result, shown);
        bool changed = result->endpoints[PLAN_CREATED] > 0 ||
                       result->endpoints[PLAN_CONFIGURED] > 0 ||
                       result->endpoints[PLAN_DELETED] > 0;
        if (result->action == PLAN_UNCHANGED && changed) {
            result->action = PLAN_CONFIGURED;
        }
        if (request->sets_endpoints &&
            (result->action != PLAN_UNCHANGED || planner->plan->repeats)) {
            add_extra(planner->plan, request->kind, request->id, ADMIN_LIST);
        }
        if (shown != NULL) {
            json_t *before = present != NULL ? show_bare(planner->view, present) : NULL;
            json_t *after = stored_form(request->kind, message);
            endpoint_order_show(after, shown);
            json_decref(diff);
            diff = object_diff(before, after);
            if (present != NULL) {
                add_secret_change(request->kind, present->message, message, diff);
            }
            json_decref(before);
            json_decref(after);
        }
    }
    if (result->action != PLAN_UNCHANGED) {
        note_managed(planner, request, present);
    }
    result->diff = planner->plan->with_diff ? json_incref(diff) : NULL;
    json_decref(diff);
}

/* One that the request names by itself is left to that. */
static bool delete_endpoint(void *arg, const struct object *object)
{
    struct planner *planner = arg;
    if (plan_requests_find(planner->requests, object->kind, object->id) != NULL) {
        return true;
    }
    struct plan_result *result = &planner->plan->results[planner->plan->result_count - 1];
    add_deletion(planner->plan, object->kind, object->id);
    result->endpoints[PLAN_DELETED]++;
    return true;
}

/* The Backends that a deleted route leads to may go with it, or stay. */
static void note_targets(struct plan *plan, const Skein__Metadata *route, Skein__Target *const *to,
                         size_t count, json_int_t step)
{
    for (size_t i = 0; i < count; i++) {
        char id[OBJECT_ID_MAX + 1];
        (void)snprintf(id, sizeof(id), "%s/%s",
                       to[i]->namespace_ != NULL ? to[i]->namespace_ : route->namespace_,
                       to[i]->backend != NULL ? to[i]->backend : "");
        plan->gone = plan->gone != NULL ? plan->gone : json_object();
        json_int_t before = json_integer_value(json_object_get(plan->gone, id));
        (void)json_object_set_new(plan->gone, id, json_integer(before + step));
    }
}

/* step: 1 for a version that goes, -1 for one that comes. */
static void note_route(struct plan *plan, const struct object_message *message, json_int_t step)
{
    if (message->base.descriptor == &skein__route__descriptor) {
        const Skein__RouteSpec *spec = (const void *)message->spec;
        struct route_services services;
        route_services(spec, &services);
        note_targets(plan, message->metadata, services.targets, services.count, step);
        note_targets(plan, message->metadata, spec->to, spec->n_to, step);
    } else if (message_is_port_route(message)) {
        const Skein__TcpRouteSpec *spec = PORT_SPEC(message->spec);
        if (spec->non_tls != NULL) {
            Skein__Target target = {.backend = spec->non_tls->backend,
                                    .namespace_ = spec->non_tls->namespace_};
            note_targets(plan, message->metadata, &(Skein__Target *){&target}, 1, step);
        }
        note_targets(plan, message->metadata, spec->to, spec->n_to, step);
    }
}

/* A write that prunes a Backend may also move routes away from it. */
static void note_moved(struct planner *planner, const struct plan_request *request)
{
    const struct object *present = view_find_brief(planner->view, request->kind, request->id);
    if (present != NULL) {
        note_route(planner->plan, present->message, 1);
    }
    note_route(planner->plan, request->message, -1);
}

/* What will be asked of it when it is gone. */
static void note_left(struct plan *plan, const struct object *object, struct plan_result *result)
{
    const void *message = object->message;
    note_route(plan, object->message, 1);
    if (object->kind->descriptor == &skein__route__descriptor) {
        const Skein__Route *route = message;
        if (route->status != NULL && route->status->heir != NULL) {
            char *heir = mem_strdup(route->status->heir);
            plan_own(plan, heir, NULL);
            result->heir = heir;
        }
    } else if (kind_is_backend(object->kind)) {
        const Skein__Backend *backend = message;
        result->routes = backend->status != NULL ? backend->status->routes : 0;
    }
}

json_t *plan_left(const struct plan *plan, const struct plan_requests *requests,
                  const struct plan_result *result)
{
    json_t *lines = json_array();
    json_int_t routes = result->routes;
    if (routes > 0) {
        routes -= json_integer_value(json_object_get(plan->gone, result->id));
    }
    if (routes > 0) {
        (void)json_array_append_new(lines,
                                    json_sprintf("routes that still refer to it: %d", (int)routes));
    }
    if (result->heir != NULL && plan_requests_find(requests, result->kind, result->heir) == NULL) {
        (void)json_array_append_new(
            lines,
            json_sprintf("the host passes to the namespace of its oldest remaining route: %s",
                         result->heir));
    }
    if (json_array_size(lines) == 0) {
        json_decref(lines);
        lines = NULL;
    }
    return lines;
}

static int plan_delete(struct planner *planner, const struct plan_request *request,
                       struct plan_result *result, struct err_info *err)
{
    const struct object *present = view_find_brief(planner->view, request->kind, request->id);
    if (kind_is_backend(request->kind) && (present != NULL || planner->plan->repeats)) {
        add_extra(planner->plan, request->kind, request->id, ADMIN_LIST);
    }
    if (present == NULL && (planner->requests->deletes || planner->requests->pruned > 0 ||
                            planner->plan->allows_absent)) {
        add_unchanged(planner->plan, request->kind, request->id);
        return RC_OK;
    }
    if (present == NULL) {
        return err_set(err, RC_NOT_FOUND, "there is no %s \"%s\"", request->kind->name,
                       request->id);
    }
    result->action = PLAN_DELETED;
    if (planner->plan->with_diff) {
        json_t *before = show_bare(planner->view, present);
        result->diff = object_diff(before, NULL);
        json_decref(before);
    }
    note_left(planner->plan, present, result);
    note_managed(planner, request, present);
    add_change(planner->plan, request->kind, request->id, NULL);
    if (kind_is_backend(request->kind)) {
        view_endpoints(planner->view, request->id, delete_endpoint, planner);
    }
    return RC_OK;
}

/* Checks the changes from `first` on, which include the Endpoints of a Backend. */
static void check_changes(struct planner *planner, const struct plan_request *request, size_t first)
{
    CRASH_SCOPE(request->crash_subject);
    struct faults faults;
    faults_init(&faults);
    for (size_t i = first; i < planner->plan->change_count; i++) {
        const struct admin_change *change = &planner->plan->changes[i];
        const struct object_message *message = (const void *)change->message;
        bool has_patterns =
            planner->requests->limits_patterns && message != NULL && patterns_cost(message) != 0;
        if (!has_patterns && !planner->is_mixed) {
            continue;
        }
        const struct object *stored = view_find_brief(planner->view, change->kind, change->id);
        size_t mark =
            faults_enter(&faults, change->kind == request->kind ? "spec" : "spec.endpoints");
        if (has_patterns) {
            patterns_check_new(message, stored != NULL ? stored->message : NULL, &faults);
        }
        if (planner->is_mixed) {
            object_check_features(change->kind, change->message,
                                  stored != NULL ? &stored->message->base : NULL, &planner->oldest,
                                  &faults);
        }
        if (planner->is_mixed && request->inherits && planner->problem->total == 0) {
            check_inheriting_feature(&planner->oldest, &faults);
        }
        faults_leave(&faults, mark);
    }
    plan_report_faults(request, &faults, planner->problem);
    faults_deinit(&faults);
}

/* A new host is the purpose of its write, but it may be a typo. */
static void note_left_host(const struct view *view, const struct plan_request *request,
                           struct plan_result *result)
{
    if (result->action != PLAN_CONFIGURED ||
        request->kind->descriptor != &skein__route__descriptor) {
        return;
    }
    const struct object *present = view_find_brief(view, request->kind, request->id);
    const char *host = ((const Skein__RouteSpec *)present->message->spec)->host;
    const Skein__RouteSpec *spec = (const void *)request->message->spec;
    bool stays = host == NULL || (spec->host != NULL && strcmp(spec->host, host) == 0);
    for (size_t i = 0; !stays && i < spec->n_aliases; i++) {
        stays = strcmp(spec->aliases[i], host) == 0;
    }
    if (stays) {
        return;
    }
    if (result->notes == NULL) {
        result->notes = json_array();
    }
    json_array_append_new(result->notes,
                          json_sprintf("requests for %s no longer reach this route", host));
}

int plan_make(const struct view *view, const struct plan_requests *requests, struct plan *plan,
              struct problem *problem, struct err_info *err)
{
    struct planner planner = {.view = view, .requests = requests, .plan = plan, .problem = problem};
    planner.is_mixed = oldest_member(view->ops, view->ctx, &planner.oldest);
    if (plan->results == NULL) {
        plan->results = mem_array(requests->count + 1, sizeof(*plan->results));
    }
    while (plan->result_count < requests->count) {
        const struct plan_request *request = &requests->items[plan->result_count];
        struct plan_result *result = &plan->results[plan->result_count++];
        *result = (struct plan_result){.kind = request->kind, .id = request->id};
        int rc = RC_OK;
        if (request->message != NULL) {
            size_t first = plan->change_count;
            plan_put(&planner, request, result);
            result->notes = plan_check_inherited(view, requests, request, plan, problem);
            note_left_host(view, request, result);
            plan_check_overrides(view, requests, request, problem);
            if (requests->pruned > 0) {
                note_moved(&planner, request);
            }
            check_changes(&planner, request, first);
        } else {
            rc = plan_delete(&planner, request, result, err);
        }
        if (rc != RC_OK) {
            return rc;
        }
        plan_check_lists(view, requests, request, problem);
        if (plan->end_ns != 0 && plan->result_count < requests->count &&
            time_mono_ns() >= plan->end_ns) {
            return RC_AGAIN;
        }
    }
    if (plan->waits) {
        return RC_BUSY;
    }
    plan_check_shared_secrets(view, plan);
    plan_drains(view, plan);
    plan->commit_count = plan->change_count + plan->extra_count;
    if (plan->extra_count > 0) {
        plan->changes = mem_grow(plan->changes, plan->commit_count, sizeof(*plan->changes));
        memcpy(plan->changes + plan->change_count, plan->extra,
               plan->extra_count * sizeof(*plan->extra));
    }
    return problem->total == 0 ? RC_OK : err_set(err, RC_INVALID, "parts of the document disagree");
}

void plan_deinit(struct plan *plan)
{
    json_decref(plan->ineffective);
    for (size_t i = 0; i < plan->owned_count; i++) {
        mem_free(plan->owned[i].text);
        message_free(plan->owned[i].message);
    }
    for (size_t i = 0; i < plan->result_count; i++) {
        json_decref(plan->results[i].diff);
        json_decref(plan->results[i].warnings);
        json_decref(plan->results[i].notes);
    }
    plan_free_policies(plan);
    json_decref(plan->node_groups);
    json_decref(plan->gone);
    MEM_FREE(plan->managed_warning);
    MEM_FREE(plan->owned);
    MEM_FREE(plan->changes);
    MEM_FREE(plan->extra);
    MEM_FREE(plan->results);
    *plan = (struct plan){0};
}
