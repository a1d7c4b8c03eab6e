/*
 * Problems are recorded when a Route changes, so the status of a Policy costs no scan.
 */
#include "node/control/policy/policies.h"

#include "gossip/core/gossip.h"
#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/policy_table.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/impact/policy_findings.h"
#include "node/control/module/module.h"
#include "node/control/routing/reservation.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/control/writes/write_policies.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { MARKS_PER_TICK = 512, ROUTES_PER_TURN = 16 };

struct policies {
    struct control *control;
    struct policy_census census;
    json_t *unchecked; /* the namespaces whose mark may be wrong */
    json_t *rescans;   /* by "NAMESPACE/": the last Route whose problems follow the current lists */
};

/* ---- problems ---- */

static void forget_problems(struct policies *policies, const struct object *route)
{
    if (route != NULL) {
        policy_census_remove(&policies->census, route->id, objects_effective(route));
    }
}

static void record_problems(struct policies *policies, const struct object *route)
{
    const struct control *control = policies->control;
    if (route != NULL && objects_effective(route) != NULL) {
        policy_census_add(&policies->census, route->id, objects_effective(route), control->routing,
                          objects_settings(control->objects));
    }
}

const struct policy_census *policies_census(const struct policies *policies)
{
    return &policies->census;
}

static bool schedule_rescan(void *self, const struct kind *kind, const char *id,
                            unsigned roles UNUSED)
{
    struct policies *policies = self;
    const struct policy_table *table = objects_policies(policies->control->objects);
    if (kind->namespaced && policy_table_of_namespace(table, id)->count != 0) {
        size_t len = strcspn(id, "/") + 1;
        (void)json_object_setn_new(policies->rescans, id, len, json_stringn(id, len));
    }
    return true;
}

static void policies_object_changed(void *self, const struct objects_change *change)
{
    struct policies *policies = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    forget_problems(policies, change->before);
    record_problems(policies, change->now);
    if (object->kind->descriptor == &skein__address_list__descriptor) {
        lists_each_user(policies->control->routing, object->id, schedule_rescan, policies);
    }
}

/* Whether a Route protects less than its Policy also depends on the lists that either names. */
static void rescan_next_route(struct policies *policies, struct objects *objects)
{
    const struct kind *kind = kind_by_name("Route");
    void *scan = json_object_iter(policies->rescans);
    const char *prefix = json_object_iter_key(scan);
    char id[OBJECT_ID_MAX + 1];
    (void)snprintf(id, sizeof(id), "%s", text_of(json_object_iter_value(scan)));
    if (!objects_next_id(objects, kind, true, id) || strncmp(id, prefix, strlen(prefix)) != 0) {
        (void)json_object_del(policies->rescans, prefix);
        return;
    }
    (void)json_string_set(json_object_iter_value(scan), id);
    const struct object *route = objects_find(objects, kind, id);
    const struct effective_route *effective = objects_effective(route);
    forget_problems(policies, route);
    record_problems(policies, route);
    for (size_t i = 0; effective != NULL && i < effective->policies.count; i++) {
        change_mark(effective->policies.items[i]->id);
        change_mark(id);
    }
}

static void policies_turn(void *self, struct control *control)
{
    struct policies *policies = self;
    if (json_object_size(policies->rescans) == 0 || routing_is_flushing(control->routing)) {
        return;
    }
    for (size_t i = 0; i < ROUTES_PER_TURN && json_object_size(policies->rescans) != 0; i++) {
        rescan_next_route(policies, control->objects);
    }
    control_wake(control, 0);
}

/* ---- status and explain ---- */

/* Maps the path of each inherited field to the Policies that supply it. */
static json_t *find_sources(const struct object *route, const struct effective_route *effective)
{
    json_t *sources = json_object();
    effective_route_free(
        effective_route_new(objects_stored(route)->message, &effective->policies, sources));
    return sources;
}

static Skein__RouteSpec *public_spec(const struct effective_route *effective)
{
    struct object_message bare = effective->message;
    bare.status = NULL;
    struct object_message *copy = (void *)route_without_secrets(&bare.base);
    void *spec = message_copy(copy != NULL ? copy->spec : bare.spec);
    message_free((ProtobufCMessage *)copy);
    return spec;
}

void policies_show_effective(const struct object *object)
{
    if (objects_effective(object) != NULL && object->message->status != NULL) {
        Skein__RouteStatus *status = (void *)object->message->status;
        status->effective = public_spec(objects_effective(object));
    }
}

static void fill_route_status(const struct policies *policies, const struct object *route,
                              const struct effective_route *effective)
{
    Skein__RouteStatus *status = (void *)route->message->status;
    for (size_t i = 0; i < effective->policies.count; i++) {
        const char *id = effective->policies.items[i]->id;
        status_append(&status->policies, &status->n_policies, mem_strdup(id));
        const char *text = policy_census_problem(&policies->census, id, route->id);
        if (text != NULL && status->admitted) { /* otherwise a warning has the cause */
            status_append(&status->problems, &status->n_problems, mem_printf("the route %s", text));
        }
    }
    json_t *sources = find_sources(route, effective);
    status->inherited = mem_array(json_object_size(sources) + 1, sizeof(Skein__Pair *));
    for (void *at = json_object_iter(sources); at != NULL;
         at = json_object_iter_next(sources, at)) {
        Skein__Pair *pair = status->inherited[status->n_inherited++] = mem_new(sizeof(*pair));
        skein__pair__init(pair);
        pair->key = mem_strdup(json_object_iter_key(at));
        pair->value = mem_strdup(text_of(json_object_iter_value(at)));
    }
    json_decref(sources);
}

static const struct object *find_route(void *arg, const char *id)
{
    return objects_find(((struct control *)arg)->objects, kind_by_name("Route"), id);
}

static void fill_route_warnings(void *arg, const struct object *route)
{
    const struct control *control = arg;
    status_fill(control->routing, control->core, route);
    tls_watch_status(control->routing, route, status_warn);
    static const enum module_id sources[] = {MODULE_acme, MODULE_crls};
    for (size_t i = 0; i < ARRAY_LEN(sources); i++) {
        if (module_state(control, sources[i]) != NULL) {
            module_table[sources[i]]->status(module_state(control, sources[i]), route);
        }
    }
}

static void fill_policy_status(const struct policies *policies, const struct object *object)
{
    const struct route_policy *policy = policy_set_find(
        policy_table_of_namespace(objects_policies(policies->control->objects), object->id),
        object->id);
    Skein__PolicyStatus *status = (void *)object->message->status;
    status->has_routes = true;
    status->routes = (uint32_t)policy->route_count;
    policy_census_warn(&policies->census, policy, policy->route_count, object);
    policy_show_route_warnings(&policies->census, object, find_route, fill_route_warnings,
                               policies->control);
}

static void policies_status(const void *self, const struct object *object)
{
    if (object->kind->descriptor == &skein__route__descriptor) {
        const struct policies *policies = self;
        policy_warn_route(object, objects_effective(object),
                          objects_settings(policies->control->objects));
    }
    if (objects_effective(object) != NULL) {
        fill_route_status(self, object, objects_effective(object));
    } else if (object->kind->descriptor == &skein__policy__descriptor) {
        fill_policy_status(self, object);
    }
}

static void policies_explain(const void *self, json_t *explanation)
{
    const struct policies *policies = self;
    if (strncmp(text_at(explanation, "scheme"), "http", strlen("http")) != 0) {
        return;
    }
    const struct object *route = objects_find(policies->control->objects, kind_by_name("Route"),
                                              text_at(explanation, "route"));
    const struct effective_route *effective = objects_effective(route);
    if (effective == NULL) {
        return;
    }
    json_t *ids = json_array();
    for (size_t i = 0; i < effective->policies.count; i++) {
        (void)json_array_append_new(ids, json_string(effective->policies.items[i]->id));
    }
    Skein__RouteSpec *spec = public_spec(effective);
    (void)json_object_set_new(explanation, "policies", ids);
    (void)json_object_set_new(explanation, "effective", message_to_json(&spec->base));
    (void)json_object_set_new(explanation, "inherited", find_sources(route, effective));
    message_free(&spec->base);
}

/* ---- marks ---- */

void policies_row_applied(struct policies *policies, const struct row *row)
{
    const struct kind *kind = kind_by_number(row->kind);
    if (kind != NULL && (kind->descriptor == &skein__policy__descriptor ||
                         kind->descriptor == &skein__namespace__descriptor)) {
        const char *id = (const char *)row->id;
        const char *slash = memchr(id, '/', row->id_len);
        size_t len = slash != NULL ? (size_t)(slash - id) : row->id_len;
        if (name_is_label(id, len)) {
            (void)json_object_setn_new(policies->unchecked, id, len, json_true());
        }
    }
}

/* Concurrent writes, or a write on an older node, can leave a mark wrong. Every node that sees
 * this writes the same repair. */
static void policies_tick(void *self, struct control *control)
{
    struct policies *policies = self;
    if (json_object_size(policies->unchecked) == 0 || !control->may_generate ||
        !gossip_writable(control->core) || gossip_is_paused(control->core) ||
        reservation_blocks(control)) {
        return;
    }
    struct row_batch batch = {0};
    for (size_t i = 0; i < MARKS_PER_TICK && json_object_size(policies->unchecked) != 0; i++) {
        const char *name = json_object_iter_key(json_object_iter(policies->unchecked));
        size_t count = policy_table_of_namespace(objects_policies(control->objects), name)->count;
        write_policies_mark_stored(control, name, count != 0, &batch);
        (void)json_object_del(policies->unchecked, name);
    }
    for (size_t i = 0; i < batch.count; i++) { /* until a check finds the repair */
        (void)json_object_set_new(policies->unchecked, batch.rows[i].id, json_true());
    }
    struct err_info err = {0};
    if (batch.count != 0 && gossip_write(control->core, batch.rows, batch.count, gossip_net_now(),
                                         &(uint64_t){0}, &err) != RC_OK) {
        log_warn("namespaces with Policies cannot be marked for older nodes", "reason=\"%s\"",
                 err.text);
    }
    row_batch_deinit(&batch);
}

/* ---- the module ---- */

static int policies_start(struct control *control, struct err_info *err UNUSED)
{
    control->policies = mem_new(sizeof(struct policies));
    *control->policies = (struct policies){control, {0}, json_object(), json_object()};
    return RC_OK;
}

static void policies_free(void *self)
{
    struct policies *policies = self;
    policy_census_deinit(&policies->census);
    json_decref(policies->unchecked);
    json_decref(policies->rescans);
    mem_free(policies);
}

MODULE(policies) = {
    .start = policies_start,
    .stage = MODULE_BEFORE_LOAD,
    .object_changed = policies_object_changed,
    .turn = policies_turn,
    .tick = policies_tick,
    .status = policies_status,
    .explain = policies_explain,
    .free = policies_free,
};
