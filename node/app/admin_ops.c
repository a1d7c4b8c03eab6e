/*
 * What the admin API may ask of a node.
 */
#include "admin/server/oldest_member.h"
#include "admin/server/show.h"
#include "node/app/cluster_warnings.h"
#include "node/app/guard_ops.h"
#include "node/app/members.h"
#include "node/app/node.h"
#include "node/app/peer_check.h"
#include "node/app/purge_ops.h"
#include "node/app/write_track.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/compile/cert_checks.h"
#include "node/control/compile/check_tls.h"
#include "node/control/explain/explain.h"
#include "node/control/impact/impact.h"
#include "node/control/impact/routing_limits.h"
#include "node/control/ownership/load.h"
#include "node/control/routing/claim_write.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_tcp.h"
#include "node/control/routing/tls_watch.h"
#include "node/control/status/placement.h"
#include "node/control/status/status.h"
#include "node/control/status/status_inputs.h"
#include "node/control/traffic/reports.h"
#include "node/proxy/api/proxy_tracing.h"
#include "proto/compat/endpoint_drain.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RELEASED_MAX = 16 }; /* decoded objects after one visit of a list */

/* ---- reading ---- */

static void fill_status(struct node *node, const struct object *object)
{
    if (object->message->status == NULL) {
        objects_hold_status(node->objects, object);
    }
    if (strcmp(object->kind->name, "VirtualAddress") == 0) {
        vips_status(node->vips, object);
    } else {
        status_fill(node->routing, gossip_net_core(node->net), object);
    }
    tls_watch_status(node->routing, object, status_warn);
    acme_status(node->acme, object);
    if (object->kind->descriptor == &skein__settings__descriptor) {
        status_warn(object, proxy_tracing_problem(node->proxy));
    }
    conflicts_status(node->conflicts, object);
    tier_status(node->tier, object);
    oidc_status(node->oidc, object);
    crash_guard_status(node->crashes, object);
}

static const struct object *op_find(void *ctx, const struct kind *kind, const char *id)
{
    struct node *node = ctx;
    routing_flush(node->routing);
    const struct object *object = objects_find(node->objects, kind, id);
    if (object != NULL) {
        fill_status(node, object);
    }
    return object;
}

static bool visit_with_status(struct node *node, const struct object *object, object_visit visit,
                              void *arg)
{
    bool is_asked_for = object->message->status != NULL; /* by op_find, in this turn */
    fill_status(node, object);
    bool goes_on = visit(arg, object);
    if (!is_asked_for) {
        objects_drop_status(node->objects, object);
    }
    return goes_on;
}

static void op_each_from(void *ctx, const struct kind *kind, const char *from,
                         bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct node *node = ctx;
    routing_flush(node->routing);
    char id[OBJECT_ID_MAX + 1];
    bool is_after = snprintf(id, sizeof(id), "%s", from != NULL ? from : "") >= (int)sizeof(id);
    for (; objects_next_id(node->objects, kind, is_after, id); is_after = true) {
        struct routing_mark mark = routing_mark(node->routing);
        if (!visit_with_status(node, objects_find(node->objects, kind, id), visit, arg)) {
            return;
        }
        /* A plan keeps the Endpoints that it visits. The endpoints of a large Backend also stay
         * until the turn ends, because the next route may need them again. */
        if (!kind_is_endpoint(kind) && objects_mark(node->objects) <= mark.objects + RELEASED_MAX) {
            routing_release(node->routing, mark);
        }
    }
}

static void op_each(void *ctx, const struct kind *kind,
                    bool (*visit)(void *arg, const struct object *object), void *arg)
{
    op_each_from(ctx, kind, NULL, visit, arg);
}

static void op_each_stored(void *ctx, const struct kind *kind, const char *from,
                           bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct node *node = ctx;
    objects_scan(node->objects, kind, from, visit, arg);
}

static size_t op_count(void *ctx, const struct kind *kind, const char *namespace_)
{
    const struct node *node = ctx;
    return namespace_[0] != '\0' ? census_count(node->census, kind, namespace_)
                                 : objects_count(node->objects, kind);
}

static void op_namespaces(void *ctx, bool (*visit)(void *arg, const char *name), void *arg)
{
    const struct node *node = ctx;
    census_each(node->census, visit, arg);
}

static struct status_sources sources_of(struct node *node)
{
    return (struct status_sources){node->routing, &node->shared_pools, reports_slot};
}

static uint64_t op_status_time(void *ctx, bool begins_scan)
{
    const struct status_sources sources = sources_of(ctx);
    routing_flush(((struct node *)ctx)->routing);
    if (begins_scan) {
        status_inputs_update(&sources);
    }
    return change_marks_now();
}

static void op_status_inputs(void *ctx, const struct object *object,
                             struct admin_status_inputs *ret_inputs)
{
    const struct status_sources sources = sources_of(ctx);
    status_inputs(&sources, object, ret_inputs);
}

static uint64_t op_revision(void *ctx)
{
    const struct node *node = ctx;
    return node->change_count;
}

static const char *op_node_name(void *ctx)
{
    const struct node *node = ctx;
    return node->settings->node_name;
}

static bool op_ready(void *ctx, char *reason, size_t size)
{
    return node_is_ready(ctx, reason, size);
}

static void op_metrics(void *ctx, struct buf *out)
{
    node_metrics(ctx, out);
}

/* ---- members ---- */

static size_t op_members(void *ctx, struct admin_member *ret_members, size_t cap)
{
    return members_list(ctx, ret_members, cap);
}

/* Of several with one name only those count that can be forgotten: a node that came back without
 * its disk stands beside its former self. */
static int op_forget(void *ctx, const char *text, struct err_info *err)
{
    struct node *node = ctx;
    struct gossip *core = gossip_net_core(node->net);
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

/* Replace the packed form by the sealed one. */
static int seal_change(struct row_seal *seal, struct gossip_change *change, uint8_t **bytes,
                       struct err_info *err)
{
    size_t len = change->value_len + SEAL_OVERHEAD;
    if (len > ROW_VALUE_MAX) {
        return err_set(err, RC_TOO_BIG, "%s is %zu bytes; at most %d are accepted", change->id, len,
                       ROW_VALUE_MAX);
    }
    uint8_t *sealed = mem_new(len);
    const struct seal_row row = {.kind = change->kind, .id = change->id, .id_len = change->id_len};
    row_seal_close(seal, &row, *bytes, change->value_len, sealed);
    crypto_wipe(*bytes, change->value_len);
    mem_free(*bytes);
    *bytes = sealed;
    change->value = sealed;
    change->value_len = len;
    change->flags = ROW_SECRET;
    return RC_OK;
}

/* Adds the object without its secrets to the sealed value. */
static int add_public_part(const struct kind *kind, const ProtobufCMessage *message,
                           struct gossip_change *change, uint8_t **bytes, struct err_info *err)
{
    struct sealed_parts parts = {.sealed = *bytes, .sealed_len = change->value_len};
    uint8_t *packed = NULL;
    int rc = object_pack(kind, message, &packed, &parts.public_len, err);
    if (rc != RC_OK) {
        return rc;
    }
    parts.public_part = packed;
    uint8_t *joined = row_seal_join(&parts, &change->value_len);
    mem_free(packed);
    mem_free(*bytes);
    change->value = *bytes = joined;
    return change->value_len <= ROW_VALUE_MAX
               ? RC_OK
               : err_set(err, RC_TOO_BIG, "%s is %zu bytes; at most %d are accepted", change->id,
                         change->value_len, ROW_VALUE_MAX);
}

static int pack_change(const struct node *node, const struct claim_write *write,
                       const struct admin_change *change, struct gossip_change *ret_change,
                       uint8_t **ret_bytes, struct err_info *err)
{
    *ret_change = (struct gossip_change){
        .kind = change->kind->number,
        .id = change->id,
        .id_len = strlen(change->id),
    };
    if (change->message == NULL) {
        ret_change->flags = ROW_TOMBSTONE;
        return RC_OK;
    }
    ProtobufCMessage *stamped = routing_stamp_claims(
        node->routing, write, objects_find(node->objects, change->kind, change->id), change);
    int rc = object_pack(change->kind, stamped != NULL ? stamped : change->message, ret_bytes,
                         &ret_change->value_len, err);
    if (rc == RC_OK && change->is_drained) {
        drain_mark_append((const void *)change->message, ret_bytes, &ret_change->value_len);
    }
    const struct kind *kind = change->kind;
    ProtobufCMessage *public_part =
        kind->without_secrets != NULL
            ? kind->without_secrets(stamped != NULL ? stamped : change->message)
            : NULL;
    message_free(stamped);
    ret_change->value = *ret_bytes;
    if (rc == RC_OK && kind->secrets != NULL &&
        (kind->without_secrets == NULL || public_part != NULL)) {
        rc = seal_change(node->seal, ret_change, ret_bytes, err);
    }
    if (rc == RC_OK && public_part != NULL) {
        rc = add_public_part(kind, public_part, ret_change, ret_bytes, err);
    }
    message_free(public_part);
    return rc;
}

static size_t op_ticket_keys(void *ctx, struct admin_ticket_key *ret_keys, size_t cap)
{
    struct node *node = ctx;
    return tickets_list(node->tickets, ret_keys, cap);
}

static int op_rotate_tickets(void *ctx, bool revoke, enum admin_ack ack, admin_done done, void *arg,
                             struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = tickets_rotate(node->tickets, revoke, &token, err);
    if (rc == RC_OK) {
        node_write_track(node, token, ack, done, arg);
    }
    return rc;
}

static void op_conflicts(void *ctx, bool (*visit)(void *arg, const struct admin_conflict *conflict),
                         void *arg)
{
    const struct node *node = ctx;
    conflicts_each(node->conflicts, visit, arg);
}

static int op_conflict_lost(void *ctx, const char *id, struct admin_lost *ret_lost,
                            struct err_info *err)
{
    const struct node *node = ctx;
    return conflicts_lost(node->conflicts, id, ret_lost, err);
}

static int op_backup(void *ctx, admin_copied done, void *arg)
{
    return replica_copy(ctx, done, arg);
}

static json_t *op_keys(void *ctx)
{
    const struct node *node = ctx;
    return keyring_show(node->keyring);
}

static int op_rotate_key(void *ctx, uint64_t keep_ms, admin_done done, void *arg,
                         struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = keyring_rotate(node->keyring, (uint32_t)(keep_ms / 1000), &token, err);
    if (rc == RC_OK) {
        node_write_track(node, token, ADMIN_ACK_RUNNING, done, arg);
    }
    return rc;
}

static json_t *op_certificate(void *ctx)
{
    const struct node *node = ctx;
    return node->resolved->admin_tls_shared ? admin_cert_show(&node->admin_cert) : NULL;
}

static int op_rotate_certificate(void *ctx, admin_done done, void *arg, struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = admin_cert_rotate(&node->admin_cert, &token, err);
    if (rc == RC_OK) {
        node_write_track(node, token, ADMIN_ACK_RUNNING, done, arg);
    }
    return rc;
}

static int op_move_vip(void *ctx, const char *name, const char *to, admin_done done, void *arg,
                       struct err_info *err)
{
    struct node *node = ctx;
    return vips_move(node->vips, name, to, done, arg, err);
}

/* The reasons to refuse a write, shared by the write and its dry run. */
static int check_write(struct node *node, const struct admin_change *changes, size_t count,
                       struct err_info *err)
{
    if (count > CHANGE_SET_ROWS_MAX) {
        return err_set(err, RC_TOO_BIG,
                       "%zu objects change at once; at most %d are accepted: split "
                       "the manifest",
                       count, CHANGE_SET_ROWS_MAX);
    }
    struct store_health disk;
    if (!replica_is_writable(node, &disk) && disk.rc == RC_TIMEOUT) {
        return err_set(err, RC_IO, "nothing was changed: %s", disk.text);
    }
    int rc = gossip_check_writes(gossip_net_core(node->net), err);
    if (rc != RC_OK) {
        return rc;
    }
    if (write_track_must_wait(node)) {
        return RC_BUSY;
    }
    if (node->unwritable_since_ms != 0 && disk.rc != RC_OK) {
        return err_set(err, RC_AGAIN, "nothing was changed: %s", disk.text);
    }
    if (node->unwritable_since_ms != 0) {
        return err_set(err, RC_AGAIN,
                       "this node does not accept writes yet: it cannot determine from its peers "
                       "or its disk whether any of its writes were lost");
    }
    routing_flush(node->routing);
    struct member_version oldest;
    bool is_mixed = oldest_member(&node_admin_ops, node, &oldest);
    rc = routing_check_limits(node->routing, node->objects, changes, count,
                              is_mixed ? &oldest : NULL, err);
    rc = rc != RC_OK ? rc : vips_check_changes(node->vips, changes, count, err);
    return rc != RC_OK ? rc : placement_check(node->routing, changes, count, err);
}

static int add_row(const struct node *node, const struct claim_write *write,
                   const struct admin_change *change, struct row_batch *batch, struct err_info *err)
{
    struct gossip_change row;
    if (change->role == ADMIN_REPEAT) {
        row = endpoint_lists_served(conflicts_lists(node->conflicts), change->kind->number,
                                    change->id);
        row_batch_add(batch, &row);
        return RC_OK;
    }
    uint8_t *bytes = NULL;
    int rc = tcp_route_check_edit(node->routing, write, change, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = pack_change(node, write, change, &row, &bytes, err);
    if (rc == RC_OK) {
        row.flags |= change->is_generated ? ROW_GENERATED : 0;
        row.flags |= change->is_backdated ? ROW_BACKDATED : 0;
        row_batch_add(batch, &row);
    } else if (bytes != NULL && row.value == bytes) {
        mem_wipe(bytes, row.value_len); /* plain, when sealing failed */
    }
    mem_free(bytes);
    return rc;
}

static void add_lists(const struct node *node, const struct admin_change *changes, size_t count,
                      struct row_batch *batch)
{
    const char **backends = mem_array(count + 1, sizeof(*backends));
    size_t backend_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (changes[i].role == ADMIN_LIST) {
            backends[backend_count++] = changes[i].id;
        }
    }
    size_t left_out =
        endpoint_lists_write(conflicts_lists(node->conflicts), backends, backend_count, batch);
    if (left_out > 0) {
        log_warn("endpoint lists are too large to win whole against concurrent writes",
                 "backends=%zu", left_out);
    }
    mem_free(backends);
}

int node_write_changes(struct node *node, const struct admin_change *changes, size_t count,
                       const struct row_batch *further, uint64_t *ret_token, struct err_info *err)
{
    size_t changed = 0;
    while (changed < count && changes[changed].role == ADMIN_WRITE) {
        changed++;
    }
    struct row_batch batch = {0};
    int rc = check_write(node, changes, changed, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct claim_write write = claim_write_make(node->routing, changes, changed);
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        rc =
            changes[i].role != ADMIN_LIST ? add_row(node, &write, &changes[i], &batch, err) : RC_OK;
    }
    claim_write_deinit(&write);
    if (rc == RC_OK && batch.bytes > CHANGE_SET_BYTES_MAX) {
        rc = err_set(err, RC_TOO_BIG,
                     "%zu bytes change at once; at most %d are accepted: split the manifest",
                     batch.bytes, CHANGE_SET_BYTES_MAX);
    }
    if (rc == RC_OK && ret_token != NULL) {
        add_lists(node, changes, count, &batch);
        for (size_t i = 0; further != NULL && i < further->count; i++) {
            row_batch_add(&batch, &further->rows[i]);
        }
        rc =
            history_write(node->history, changes, changed, batch.rows, batch.count, ret_token, err);
    }
    row_batch_deinit(&batch);
    return rc;
}

static int op_commit(void *ctx, const struct admin_change *changes, size_t count,
                     enum admin_ack ack, admin_done done, void *arg, struct err_info *err)
{
    uint64_t token = 0;
    int rc = node_write_changes(ctx, changes, count, NULL, &token, err);
    if (rc == RC_OK) {
        node_write_track(ctx, token, ack, done, arg);
    }
    return rc;
}

static int op_check_changes(void *ctx, const struct admin_change *changes, size_t count,
                            struct err_info *err)
{
    int rc = node_write_changes(ctx, changes, count, NULL, NULL, err);
    struct store_health disk;
    if (rc == RC_OK && !replica_is_writable(ctx, &disk)) {
        return err_set(err, disk.rc, "nothing was changed: %s", disk.text);
    }
    return rc;
}

static json_t *op_predict(void *ctx, const struct admin_prediction *request)
{
    struct node *node = ctx;
    const struct impact_parts parts = {node->routing, node->objects, node->ownership,
                                       gossip_net_core(node->net)};
    routing_flush(node->routing);
    return impact_predict(&parts, request);
}

static json_t *op_history(void *ctx, const struct admin_history_query *query)
{
    const struct node *node = ctx;
    return history_list(node->history, query);
}

static int op_clear_history(void *ctx, const struct kind *kind, const char *id, admin_done done,
                            void *arg, struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = history_clear(node->history, kind, id, &token, err);
    if (rc == RC_OK) {
        node_write_track(node, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}

static void op_check_host(void *ctx, const struct kind *kind, const ProtobufCMessage *message,
                          struct faults *faults)
{
    const struct node *node = ctx;
    placement_check_host(node->routing, kind, message, faults);
}

static bool op_check(void *ctx, const struct kind *kind, const ProtobufCMessage *message,
                     struct faults *faults)
{
    struct node *node = ctx;
    return check_tls(node->checks, kind, message, faults);
}

static int op_shard_hosts(void *ctx, const char *shard, const struct admin_host_page *page,
                          json_t **ret_json, struct err_info *err)
{
    struct node *node = ctx;
    routing_flush(node->routing);
    int rc = placement_shard(node->routing, shard, page, ret_json, err);
    if (rc == RC_OK) {
        load_show(node->routing, gossip_net_core(node->net), shard,
                  json_object_get(*ret_json, "nodes"));
    }
    return rc;
}

static int op_node_hosts(void *ctx, const char *name, const struct admin_host_page *page,
                         json_t **ret_json, struct err_info *err)
{
    struct node *node = ctx;
    const struct gossip_member *member;
    int rc = status_pick_member(gossip_net_core(node->net), name, &member, err);
    if (rc != RC_OK) {
        return rc;
    }
    routing_flush(node->routing);
    return placement_node(node->routing, member->id, page, ret_json, err);
}

static int op_preview(void *ctx, const struct admin_prediction *request, json_t **ret_json,
                      struct err_info *err)
{
    struct node *node = ctx;
    routing_flush(node->routing);
    return placement_preview(node->routing, request, ret_json, err);
}

static int op_explain(void *ctx, const json_t *question, const char *scope, json_t **ret_json,
                      struct err_info *err)
{
    struct node *node = ctx;
    const struct gossip *core = gossip_net_core(node->net);
    const struct gossip_member *asked = gossip_member_at(core, 0); /* this node */
    const char *name = json_string_value(json_object_get(question, "node"));
    int rc = name != NULL ? status_pick_member(core, name, &asked, err) : RC_OK;
    if (rc != RC_OK) {
        return rc;
    }
    routing_flush(node->routing);
    rc = explain(node->routing, asked->id, question, scope, ret_json, err);
    if (rc == RC_OK) {
        tier_explain(node->tier, *ret_json);
        crash_guard_explain(node->crashes, *ret_json);
        acme_explain(node->acme, *ret_json);
    }
    return rc;
}

const struct admin_ops node_admin_ops = {
    .find = op_find,
    .each = op_each,
    .each_from = op_each_from,
    .each_stored = op_each_stored,
    .count = op_count,
    .namespaces = op_namespaces,
    .status_time = op_status_time,
    .status_inputs = op_status_inputs,
    .status_changed = change_marked_since,
    .commit = op_commit,
    .commit_guarded = guard_ops_commit,
    .guards = guard_ops_list,
    .cancel_guard = guard_ops_cancel,
    .compare = peer_check_start,
    .predict = op_predict,
    .history = op_history,
    .clear_history = op_clear_history,
    .check = op_check,
    .check_host = op_check_host,
    .check_changes = op_check_changes,
    .settled = write_track_settled,
    .members = op_members,
    .cluster_warnings = cluster_warnings_op,
    .forget = op_forget,
    .ticket_keys = op_ticket_keys,
    .rotate_tickets = op_rotate_tickets,
    .conflicts = op_conflicts,
    .conflict_lost = op_conflict_lost,
    .backup = op_backup,
    .purge = purges_submit,
    .certificate = op_certificate,
    .rotate_certificate = op_rotate_certificate,
    .keys = op_keys,
    .rotate_key = op_rotate_key,
    .quarantine = replica_quarantine_list,
    .settle = replica_quarantine_settle,
    .let_go = replica_quarantine_let_go,
    .drain_check = members_drain_check,
    .move_vip = op_move_vip,
    .shard_hosts = op_shard_hosts,
    .node_hosts = op_node_hosts,
    .preview = op_preview,
    .explain = op_explain,
    .tier = tier_query,
    .ready = op_ready,
    .revision = op_revision,
    .node_name = op_node_name,
    .metrics = op_metrics,
};
