/*
 * What the admin API may ask of a node.
 */
#include "admin/server/show.h"
#include "node/app/node.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/bans/bans.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/policy_table.h"
#include "node/control/compile/cert_checks.h"
#include "node/control/conflicts/quarantine.h"
#include "node/control/deploy/agents.h"
#include "node/control/deploy/probes.h"
#include "node/control/explain/explain.h"
#include "node/control/guard/guards.h"
#include "node/control/impact/impact.h"
#include "node/control/incidents/incidents.h"
#include "node/control/oidc/admin_keys.h"
#include "node/control/oidc/sign_out_rows.h"
#include "node/control/ownership/load.h"
#include "node/control/policy/policies.h"
#include "node/control/problems/problems.h"
#include "node/control/purge/purge_ops.h"
#include "node/control/routing/reservation.h"
#include "node/control/routing/routing_lists.h"
#include "node/control/routing/routing_unadmitted.h"
#include "node/control/routing/tls_watch.h"
#include "node/control/status/census.h"
#include "node/control/status/placement.h"
#include "node/control/status/status.h"
#include "node/control/status/status_inputs.h"
#include "node/control/traffic/reports.h"
#include "node/control/writes/quotas.h"
#include "node/control/writes/writes.h"
#include "node/proxy/trace/proxy_tracing.h"
#include "proto/address_list.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RELEASED_MAX = 16 }; /* decoded objects after one visit of a list */

/* ---- reading ---- */

static void fill_status(struct node *node, const struct object *object)
{
    if (settings_api_only(node->control.settings)) {
        return;
    }
    CRASH_SCOPE(object_crash_subject(object));
    if (object->message->status == NULL) {
        objects_hold_status(node->control.objects, object);
    }
    if (strcmp(object->kind->name, "VirtualAddress") == 0) {
        vips_status(node->control.vips, object);
        status_address_exposure(node->control.routing, object);
        status_client_limits(node->control.routing, object);
    } else {
        status_fill(node->control.routing, node->control.core, object);
    }
    tls_watch_status(node->control.routing, object, status_warn);
    if (object->kind->descriptor == &skein__settings__descriptor) {
        status_warn(object, proxy_tracing_problem(node->control.proxy));
    }
    MODULES_CALL(&node->control, status, self, object);
}

static bool op_is_compiling(void *ctx)
{
    struct control *control = ctx;
    if (!routing_is_flushing(control->routing)) {
        routing_flush_slice(control->routing);
    }
    return routing_is_flushing(control->routing);
}

/* Authentication reads the Tokens before its call waits for op_is_compiling. */
static void flush_for_status(struct node *node, const struct kind *kind)
{
    if (kind->descriptor != &skein__token__descriptor) {
        routing_flush(node->control.routing);
    }
}

static const struct object *op_find_brief(void *ctx, const struct kind *kind, const char *id)
{
    struct node *node = ctx;
    flush_for_status(node, kind);
    const struct object *object = objects_find(node->control.objects, kind, id);
    if (object != NULL) {
        fill_status(node, object);
    }
    return objects_stored(object);
}

static const struct object *op_find(void *ctx, const struct kind *kind, const char *id)
{
    const struct node *node = ctx;
    const struct object *stored = op_find_brief(ctx, kind, id);
    if (stored != NULL) {
        policies_show_effective(objects_find(node->control.objects, kind, id));
    }
    return stored;
}

static bool visit_with_status(struct node *node, const struct object *object, object_visit visit,
                              void *arg)
{
    bool is_asked_for = object->message->status != NULL; /* by op_find, in this turn */
    fill_status(node, object);
    policies_show_effective(object);
    bool goes_on = visit(arg, objects_stored(object));
    if (!is_asked_for) {
        objects_drop_status(node->control.objects, object);
    }
    return goes_on;
}

static void op_each_from(void *ctx, const struct kind *kind, const char *from,
                         bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct node *node = ctx;
    flush_for_status(node, kind);
    char id[OBJECT_ID_MAX + 1];
    bool is_after = snprintf(id, sizeof(id), "%s", from != NULL ? from : "") >= (int)sizeof(id);
    for (; objects_next_id(node->control.objects, kind, is_after, id); is_after = true) {
        struct routing_mark mark = routing_mark(node->control.routing);
        if (!visit_with_status(node, objects_find(node->control.objects, kind, id), visit, arg)) {
            return;
        }
        /* A plan keeps the Endpoints that it visits. The endpoints of a large Backend also stay
         * until the turn ends, because the next route may need them again. */
        if (!kind_is_endpoint(kind) &&
            objects_mark(node->control.objects) <= mark.objects + RELEASED_MAX) {
            routing_release(node->control.routing, mark);
        }
    }
}

struct stored_visit {
    object_visit visit;
    void *arg;
};

static bool visit_stored(void *arg, const struct object *object)
{
    const struct stored_visit *outer = arg;
    return outer->visit(outer->arg, objects_stored(object));
}

static void op_each_stored(void *ctx, const struct kind *kind, const char *from,
                           bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct node *node = ctx;
    objects_scan(node->control.objects, kind, from, visit_stored,
                 &(struct stored_visit){visit, arg});
}

struct list_user_walk {
    struct objects *objects;
    const char *list;
    struct stored_visit outer;
};

/* The index also has the Routes that only inherit a reference. */
static bool visit_list_user(void *arg, const struct kind *kind, const char *id,
                            unsigned roles UNUSED)
{
    struct list_user_walk *walk = arg;
    size_t mark = objects_mark(walk->objects);
    const struct object *user = objects_find(walk->objects, kind, id);
    bool goes_on = user == NULL ||
                   !spec_names_list(objects_stored(user)->message->spec, id, walk->list) ||
                   visit_stored(&walk->outer, user);
    objects_release(walk->objects, mark);
    return goes_on;
}

static void op_each_list_user(void *ctx, const char *id, object_visit visit, void *arg)
{
    struct node *node = ctx;
    lists_each_user(node->control.routing, id, visit_list_user,
                    &(struct list_user_walk){node->control.objects, id, {visit, arg}});
}

static size_t op_count(void *ctx, const struct kind *kind, const char *namespace_)
{
    const struct node *node = ctx;
    return namespace_[0] != '\0' ? census_count(node->control.census, kind, namespace_)
                                 : objects_count(node->control.objects, kind);
}

static void op_namespaces(void *ctx, bool (*visit)(void *arg, const char *name), void *arg)
{
    const struct node *node = ctx;
    census_each(node->control.census, visit, arg);
}

static struct status_sources sources_of(struct node *node)
{
    return (struct status_sources){node->control.routing, &node->shared_pools, reports_slot,
                                   problems_explain_object, &node->control};
}

static uint64_t op_status_time(void *ctx, bool begins_scan)
{
    const struct status_sources sources = sources_of(ctx);
    routing_flush(((struct node *)ctx)->control.routing);
    if (begins_scan) {
        status_inputs_update(&sources);
    }
    return change_marks_now();
}

static void op_status_inputs(void *ctx, const struct object *object,
                             struct admin_status_inputs *ret_inputs)
{
    const struct status_sources sources = sources_of(ctx);
    const struct object *served =
        objects_find(((struct node *)ctx)->control.objects, object->kind, object->id);
    status_inputs(&sources, served != NULL ? served : object, ret_inputs);
}

static const struct policy_set *op_policies(void *ctx, const char *id)
{
    const struct node *node = ctx;
    return policy_table_of_namespace(objects_policies(node->control.objects), id);
}

static json_t *op_unadmitted(void *ctx, const struct kind *kind)
{
    struct node *node = ctx;
    routing_flush(node->control.routing);
    return routing_unadmitted(node->control.routing, kind);
}

static uint64_t op_revision(void *ctx)
{
    const struct node *node = ctx;
    return node->control.change_count;
}

static const char *op_node_name(void *ctx)
{
    const struct node *node = ctx;
    return node->control.settings->node_name;
}

static bool op_is_joining(void *ctx)
{
    return ((const struct node *)ctx)->control.phase == NODE_JOINING;
}

static bool op_ready(void *ctx, char *reason, size_t size)
{
    return node_is_ready(ctx, reason, size);
}

/* ---- members ---- */

/* Of several with one name only those count that can be forgotten: a node that came back without
 * its disk stands beside its former self. */
static int op_forget(void *ctx, const char *text, struct err_info *err)
{
    struct node *node = ctx;
    struct gossip *core = node->control.core;
    uint64_t found = 0;
    size_t gone = 0;
    size_t there = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (!status_is_member(member, text)) {
            continue;
        }
        if (!status_is_running(member)) {
            found = member->id;
            gone++;
        } else {
            there++;
        }
    }
    if (gone > 1) {
        return err_set(err, RC_INVALID, "%zu dead members are named %.64s: give an id", gone, text);
    }
    if (gone == 0 && there > 0) {
        return err_set(err, RC_BUSY, "%.64s is not dead; stop it first", text);
    }
    if (gone == 0) {
        return err_set(err, RC_NOT_FOUND, "no member is named %.64s", text);
    }
    int rc = gossip_forget(core, found, gossip_net_now());
    if (rc != RC_OK) {
        return err_set(err, rc, "%.64s cannot be forgotten now: %s", text, rc_text(rc));
    }
    log_info("member forgotten", "member=%s", text);
    return RC_OK;
}

/* ---- writing ---- */

static int op_rotate_tickets(void *ctx, bool revoke, struct admin_wait wait, admin_done done,
                             void *arg, struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = tickets_rotate(node->control.tickets, revoke, &token, err);
    if (rc == RC_OK) {
        write_track_for(&node->control, token, wait, done, arg);
    }
    return rc;
}

static int op_rotate_key(void *ctx, uint64_t keep_ms, admin_done done, void *arg,
                         struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = keyring_rotate(node->control.keyring, (uint32_t)(keep_ms / 1000), &token, err);
    if (rc == RC_OK) {
        write_track(&node->control, token, ADMIN_ACK_RUNNING, done, arg);
    }
    return rc;
}

static json_t *op_certificate(void *ctx)
{
    const struct node *node = ctx;
    return node->control.resolved->admin_tls_shared ? admin_cert_show(node->control.admin_cert)
                                                    : NULL;
}

static int op_rotate_certificate(void *ctx, admin_done done, void *arg, struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = admin_cert_rotate(node->control.admin_cert, &token, err);
    if (rc == RC_OK) {
        write_track(&node->control, token, ADMIN_ACK_RUNNING, done, arg);
    }
    return rc;
}

static int op_move_vip(void *ctx, const char *name, const char *to, admin_done done, void *arg,
                       struct err_info *err)
{
    struct node *node = ctx;
    return vips_move(node->control.vips, name, to, done, arg, err);
}

static int op_settle(void *ctx, bool accept, const json_t *names, admin_done done, void *arg,
                     struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = quarantine_settle(node->control.core, accept, names, &token, err);
    if (rc == RC_OK) {
        write_track(&node->control, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}

static int op_commit(void *ctx, const struct admin_change *changes, size_t count,
                     struct admin_wait wait, admin_done done, void *arg, struct err_info *err)
{
    uint64_t token = 0;
    int rc = write_changes(ctx, changes, count, NULL, &token, err);
    if (rc == RC_OK) {
        write_track_for(ctx, token, wait, done, arg);
    }
    return rc;
}

static int op_check_changes(void *ctx, const struct admin_change *changes, size_t count,
                            struct err_info *err)
{
    int rc = write_changes(ctx, changes, count, NULL, NULL, err);
    struct store_health disk;
    if (rc == RC_OK && !control_disk_is_writable(ctx, &disk) &&
        (disk.rc != RC_NO_SPACE || !admin_changes_only_delete(changes, count))) {
        return err_set(err, disk.rc, "nothing was changed: %s", disk.text);
    }
    return rc;
}

static json_t *op_predict(void *ctx, const struct admin_prediction *request)
{
    struct node *node = ctx;
    if (settings_api_only(node->control.settings)) {
        return json_pack("[s]", "this node runs only the API, so it has not checked whether the "
                                "write stops traffic or removes protection");
    }
    const struct impact_parts parts = {node->control.routing, node->control.objects,
                                       node->control.ownership, node->control.core,
                                       policies_census(node->control.policies)};
    routing_flush(node->control.routing);
    return impact_predict(&parts, request);
}

static int op_clear_history(void *ctx, const struct kind *kind, const char *id, admin_done done,
                            void *arg, struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = history_clear(node->control.history, kind, id, &token, err);
    if (rc == RC_OK) {
        write_track(&node->control, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}

static void op_check_host(void *ctx, const struct kind *kind, const ProtobufCMessage *message,
                          struct faults *faults)
{
    const struct node *node = ctx;
    placement_check_host(node->control.routing, kind, message, faults);
}

static bool op_check(void *ctx, const struct kind *kind, const ProtobufCMessage *message,
                     struct faults *faults)
{
    struct node *node = ctx;
    return check_tls(node->control.cert_checks, kind, message, faults);
}

static int op_shard_hosts(void *ctx, const char *shard, const struct admin_host_page *page,
                          json_t **ret_json, struct err_info *err)
{
    struct node *node = ctx;
    routing_flush(node->control.routing);
    int rc = placement_shard(node->control.routing, shard, page, ret_json, err);
    if (rc == RC_OK) {
        load_show(node->control.routing, node->control.core, shard,
                  json_object_get(*ret_json, "nodes"));
    }
    return rc;
}

static int op_node_hosts(void *ctx, const char *name, const struct admin_host_page *page,
                         json_t **ret_json, struct err_info *err)
{
    struct node *node = ctx;
    const struct gossip_member *member;
    int rc = status_pick_member(node->control.core, name, &member, err);
    if (rc != RC_OK) {
        return rc;
    }
    routing_flush(node->control.routing);
    return placement_node(node->control.routing, member->id, page, ret_json, err);
}

static int op_preview(void *ctx, const struct admin_prediction *request, json_t **ret_json,
                      struct err_info *err)
{
    struct node *node = ctx;
    routing_flush(node->control.routing);
    return placement_preview(node->control.routing, request, ret_json, err);
}

static int op_explain(void *ctx, const json_t *question, const char *scope, json_t **ret_json,
                      struct err_info *err)
{
    struct node *node = ctx;
    if (settings_api_only(node->control.settings)) {
        return err_set(err, RC_AGAIN, "this node runs only the API; ask a node that serves");
    }
    const struct gossip *core = node->control.core;
    const struct gossip_member *asked = gossip_member_at(core, 0); /* this node */
    const char *name = json_string_value(json_object_get(question, "node"));
    int rc = name != NULL ? status_pick_member(core, name, &asked, err) : RC_OK;
    if (rc != RC_OK) {
        return rc;
    }
    routing_flush(node->control.routing);
    rc = explain(node->control.routing, asked->id, question, scope, ret_json, err);
    if (rc == RC_OK) {
        MODULES_CALL(&node->control, explain, self, *ret_json);
    }
    return rc;
}

const struct admin_ops node_admin_ops = {
    .is_compiling = op_is_compiling,
    .find = op_find,
    .find_brief = op_find_brief,
    .each_from = op_each_from,
    .each_stored = op_each_stored,
    .count = op_count,
    .namespaces = op_namespaces,
    .quota = quotas_show,
    .policies = op_policies,
    .status_time = op_status_time,
    .unadmitted = op_unadmitted,
    .status_inputs = op_status_inputs,
    .status_changed = change_marked_since,
    .commit = op_commit,
    .reserve = reservation_take,
    .unreserve = reservation_end,
    .stage = write_stage,
    .commit_guarded = guard_ops_commit,
    .guards = guard_ops_list,
    .cancel_guard = guard_ops_cancel,
    .await_second_disk = write_track_second_disk,
    .compare = peer_check_start,
    .predict = op_predict,
    .history = history_list,
    .clear_history = op_clear_history,
    .check = op_check,
    .check_host = op_check_host,
    .check_changes = op_check_changes,
    .settled = write_track_settled,
    .is_writing = write_track_is_writing,
    .members = members_list,
    .cluster_warnings = cluster_warnings_op,
    .forget = op_forget,
    .ticket_keys = tickets_list,
    .rotate_tickets = op_rotate_tickets,
    .conflicts = conflicts_each,
    .conflict_lost = conflicts_lost,
    .backup = replica_copy,
    .purge = purges_submit,
    .ban = bans_write,
    .bans = bans_list,
    .probe = probes_survey,
    .renew_agent = agents_renew,
    .each_list_user = op_each_list_user,
    .certificate = op_certificate,
    .rotate_certificate = op_rotate_certificate,
    .keys = keyring_show,
    .rotate_key = op_rotate_key,
    .quarantine = quarantine_list,
    .check_token = quarantine_check_token,
    .admin_auth = admin_keys_settings,
    .issuer_keys = admin_keys_find,
    .is_signed_out = sign_out_rows_have_token,
    .settle = op_settle,
    .let_go = quarantine_let_go,
    .drain_check = members_drain_check,
    .move_vip = op_move_vip,
    .shard_hosts = op_shard_hosts,
    .node_hosts = op_node_hosts,
    .preview = op_preview,
    .explain = op_explain,
    .problems = problems_list,
    .has_problem = problems_explain_object,
    .incidents = incidents_list,
    .test_alerts = incidents_test_alerts,
    .tier = tier_query,
    .ready = op_ready,
    .is_joining = op_is_joining,
    .restart_reason = node_restart_reason,
    .revision = op_revision,
    .node_name = op_node_name,
    .metrics = node_metrics,
};
