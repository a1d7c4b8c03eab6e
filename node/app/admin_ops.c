/*
 * What the admin API may ask of a node.
 *
 * A write goes through three lists: writing (until the store answered), confirming (?ack=: until
 * as many members acknowledged it), finished (its answer is due at the end of the loop
 * turn, since the core must not be entered from within its own ops).
 */
#include "admin/server/oldest_member.h"
#include "node/app/members.h"
#include "node/app/node.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/changes/impact.h"
#include "node/control/compile/cert_checks.h"
#include "node/control/compile/check_tls.h"
#include "node/control/routing/load.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_limits.h"
#include "node/control/routing/tls_watch.h"
#include "node/control/status/explain.h"
#include "node/control/status/placement.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

enum {
    CONFIRM_TICK_MS = 5,
    CONFIRM_WAIT_MS = 10000,
    WRITABLE_WAIT_MS = 6000, /* the core asks its peers for up to 3 s after a start */
};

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
    conflicts_status(node->conflicts, object);
    tier_status(node->tier, object);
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

struct each_visit {
    struct node *node;
    bool (*visit)(void *arg, const struct object *object);
    void *arg;
};

static bool visit_with_status(void *arg, const struct object *object)
{
    struct each_visit *each = arg;
    bool is_asked_for = object->message->status != NULL; /* by op_find, in this turn */
    fill_status(each->node, object);
    bool goes_on = each->visit(each->arg, object);
    if (!is_asked_for) {
        objects_drop_status(each->node->objects, object);
    }
    return goes_on;
}

static void op_each_from(void *ctx, const struct kind *kind, const char *from,
                         bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct node *node = ctx;
    routing_flush(node->routing);
    struct each_visit each = {node, visit, arg};
    objects_each(node->objects, kind, from, visit_with_status, &each);
}

static void op_each(void *ctx, const struct kind *kind,
                    bool (*visit)(void *arg, const struct object *object), void *arg)
{
    op_each_from(ctx, kind, NULL, visit, arg);
}

static void op_each_stored(void *ctx, const struct kind *kind,
                           bool (*visit)(void *arg, const struct object *object), void *arg)
{
    struct node *node = ctx;
    objects_each(node->objects, kind, NULL, visit, arg);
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

static int pack_change(const struct node *node, const struct admin_change *change,
                       struct gossip_change *ret_change, uint8_t **ret_bytes, struct err_info *err)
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
        node->routing, objects_find(node->objects, change->kind, change->id), change);
    int rc = object_pack(change->kind, stamped != NULL ? stamped : change->message, ret_bytes,
                         &ret_change->value_len, err);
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

/* After a start the core takes no writes until its peers said which of its writes they know. True:
 * wait a moment; false: it takes them, or has not for so long that a person should know. */
static bool is_write_due_later(struct node *node)
{
    if (gossip_writable(gossip_net_core(node->net))) {
        node->unwritable_since_ms = 0;
        return false;
    }
    if (node->unwritable_since_ms == 0) {
        node->unwritable_since_ms = time_mono_ms();
    }
    return time_mono_ms() - node->unwritable_since_ms < WRITABLE_WAIT_MS;
}

void node_write_track(struct node *node, uint64_t token, enum admin_ack ack, admin_done done,
                      void *arg)
{
    struct node_write *write = mem_new(sizeof(*write));
    write->token = token;
    write->ack = ack;
    write->deadline_ms = time_mono_ms() + STORE_STALL_MS;
    write->done = done;
    write->arg = arg;
    DL_APPEND(node->writing, write);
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

static int op_conflict_lost(void *ctx, const char *id, const struct kind **ret_kind,
                            char ret_object[OBJECT_ID_MAX + 1], struct object_message **ret_message,
                            struct err_info *err)
{
    const struct node *node = ctx;
    return conflicts_lost(node->conflicts, id, ret_kind, ret_object, ret_message, err);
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
        node_write_track(node, token, ADMIN_ACK_ALL, done, arg);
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
    if (is_write_due_later(node)) {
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
    return rc != RC_OK ? rc : placement_check(node->routing, changes, count, err);
}

/* Check, pack and write the changes. With ret_token NULL, stop before writing. */
static int write_changes(struct node *node, const struct admin_change *changes, size_t count,
                         uint64_t *ret_token, struct err_info *err)
{
    int rc = check_write(node, changes, count, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct gossip_change *packed = mem_array(count, sizeof(*packed));
    uint8_t **bytes = mem_array(count, sizeof(*bytes));
    size_t total = 0;
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        rc = pack_change(node, &changes[i], &packed[i], &bytes[i], err);
        total += packed[i].value_len;
    }
    if (rc == RC_OK && total > CHANGE_SET_BYTES_MAX) {
        rc = err_set(err, RC_TOO_BIG,
                     "%zu bytes change at once; at most %d are accepted: split the manifest", total,
                     CHANGE_SET_BYTES_MAX);
    }
    if (rc == RC_OK && ret_token != NULL) {
        rc = history_write(node->history, changes, packed, count, ret_token, err);
    }
    for (size_t i = 0; i < count; i++) {
        if (bytes[i] != NULL && packed[i].value == bytes[i] && changes[i].kind->secrets != NULL) {
            mem_wipe(bytes[i], packed[i].value_len); /* plain, when sealing failed */
        }
        mem_free(bytes[i]);
    }
    mem_free(bytes);
    mem_free(packed);
    return rc;
}

static int op_commit(void *ctx, const struct admin_change *changes, size_t count,
                     enum admin_ack ack, admin_done done, void *arg, struct err_info *err)
{
    uint64_t token = 0;
    int rc = write_changes(ctx, changes, count, &token, err);
    if (rc == RC_OK) {
        node_write_track(ctx, token, ack, done, arg);
    }
    return rc;
}

static int op_check_changes(void *ctx, const struct admin_change *changes, size_t count,
                            struct err_info *err)
{
    int rc = write_changes(ctx, changes, count, NULL, err);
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

static int op_shard_hosts(void *ctx, const char *shard, const char *after, size_t limit,
                          json_t **ret_json, struct err_info *err)
{
    struct node *node = ctx;
    const struct placement_page page = {.after = after, .limit = limit};
    routing_flush(node->routing);
    int rc = placement_shard(node->routing, shard, &page, ret_json, err);
    if (rc == RC_OK) {
        load_show(node->routing, gossip_net_core(node->net), shard,
                  json_object_get(*ret_json, "nodes"));
    }
    return rc;
}

static int op_node_hosts(void *ctx, const char *name, const char *after, size_t limit,
                         json_t **ret_json, struct err_info *err)
{
    struct node *node = ctx;
    const struct placement_page page = {.after = after, .limit = limit};
    const struct gossip_member *member;
    int rc = status_pick_member(gossip_net_core(node->net), name, &member, err);
    if (rc != RC_OK) {
        return rc;
    }
    routing_flush(node->routing);
    return placement_node(node->routing, member->id, &page, ret_json, err);
}

static json_t *op_preview(void *ctx, const struct admin_change *changes, size_t count)
{
    struct node *node = ctx;
    routing_flush(node->routing);
    return placement_preview(node->routing, changes, count);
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
    }
    return rc;
}

static void op_settled(void *ctx, void (*callback)(void *arg), void *arg)
{
    struct node *node = ctx;
    struct node_settled *settled = mem_new(sizeof(*settled));
    settled->callback = callback;
    settled->arg = arg;
    LL_APPEND(node->settled, settled);
    if (node->writing == NULL) {
        /* Nothing will end: let the loop turn once without sleeping. */
        (void)uv_timer_start(&node->confirm, node->confirm.timer_cb, 0, CONFIRM_TICK_MS);
    }
}

void node_write_ended(struct node *node, uint64_t token, int rc, uint64_t seq)
{
    struct node_write *write = NULL;
    DL_SEARCH_SCALAR(node->writing, write, token, token);
    if (write == NULL) {
        return;
    }
    DL_DELETE(node->writing, write);
    write->rc = rc;
    write->seq = seq;
    write->generation = gossip_origin(gossip_net_core(node->net)).generation;
    if (rc == RC_OK && write->ack != ADMIN_ACK_1) {
        write->deadline_ms = time_mono_ms() + CONFIRM_WAIT_MS;
        DL_APPEND(node->confirming, write);
    } else {
        DL_APPEND(node->finished, write);
    }
}

/* Who has a write. */
struct confirmed {
    size_t have;
    size_t wanted;
    const char *missing; /* a member that runs and has not confirmed it; NULL: none */
};

/* Only members that run count as having it, so that all of them are exactly those that are wanted.
 * A suspect may well run: until it is declared dead, it is waited for. */
static struct confirmed count_confirmed(const struct gossip *core, const struct node_write *write)
{
    struct confirmed result = {0};
    size_t running = 0;
    size_t members = 0;
    bool is_told = write->generation == gossip_origin(core).generation;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        members += member->state != MEMBER_LEFT ? 1 : 0;
        if (!member->is_self && !status_is_running(member)) {
            continue;
        }
        running++;
        if (member->is_self || (is_told && member->stored_seq >= write->seq)) {
            result.have++;
        } else if (result.missing == NULL) {
            result.missing = member->name;
        }
    }
    const size_t wanted[] = {
        [ADMIN_ACK_1] = 1,
        [ADMIN_ACK_2] = 2,
        [ADMIN_ACK_MAJORITY] = members / 2 + 1,
        [ADMIN_ACK_ALL] = running,
    };
    result.wanted = wanted[write->ack];
    return result;
}

static void check_confirming(struct node *node)
{
    const struct gossip *core = gossip_net_core(node->net);
    struct node_write *write, *next;
    DL_FOREACH_SAFE (node->confirming, write, next) {
        struct confirmed confirmed = count_confirmed(core, write);
        bool enough = confirmed.have >= confirmed.wanted;
        if (enough || time_mono_ms() >= write->deadline_ms) {
            DL_DELETE(node->confirming, write);
            write->rc = enough ? RC_OK : RC_TIMEOUT;
            DL_APPEND(node->finished, write);
        }
    }
}

/* Who writes is not kept waiting for ever by a disk that does not answer. */
static void check_writing(struct node *node)
{
    struct store_health disk;
    while (node->writing != NULL && time_mono_ms() >= node->writing->deadline_ms &&
           !replica_is_writable(node, &disk) && disk.rc == RC_TIMEOUT) {
        struct node_write *write = node->writing;
        DL_DELETE(node->writing, write);
        write->rc = RC_AGAIN;
        DL_APPEND(node->finished, write);
    }
}

static void answer(struct node *node, struct node_write *write)
{
    const struct gossip *core = gossip_net_core(node->net);
    struct store_health disk;
    char text[256] = "";
    if (write->rc == RC_TIMEOUT) {
        struct confirmed confirmed = count_confirmed(core, write);
        (void)snprintf(text, sizeof(text),
                       "durable on this node; %zu of the %zu required nodes had it after %d s%s%s",
                       confirmed.have, confirmed.wanted, CONFIRM_WAIT_MS / 1000,
                       confirmed.missing != NULL ? ", not yet " : "",
                       confirmed.missing != NULL ? confirmed.missing : "");
    } else if (write->rc == RC_AGAIN) {
        (void)snprintf(text, sizeof(text),
                       "the disk of this node does not respond: this write may still become "
                       "durable; check before you retry");
    } else if (write->rc != RC_OK) {
        bool told = !replica_is_writable(node, &disk) && disk.rc == write->rc;
        (void)snprintf(text, sizeof(text), "nothing was changed: %s",
                       told ? disk.text : rc_text(write->rc));
    }
    write->done(write->arg, write->rc, gossip_revision(core), text);
    mem_free(write);
}

static void call_settled(struct node *node)
{
    struct node_settled *settled = node->settled;
    node->settled = NULL;
    while (settled != NULL) {
        struct node_settled *next = settled->next;
        settled->callback(settled->arg);
        mem_free(settled);
        settled = next;
    }
}

void node_deliver(struct node *node)
{
    check_writing(node);
    check_confirming(node);
    bool ended = node->finished != NULL || node->writing == NULL;
    bool later = node->settled != NULL && is_write_due_later(node);
    while (node->finished != NULL) {
        struct node_write *write = node->finished;
        DL_DELETE(node->finished, write);
        answer(node, write);
    }
    if (ended && !later && !cert_checks_busy(node->checks)) {
        call_settled(node);
    }
    if (node->confirming == NULL && (node->settled == NULL || node->writing != NULL)) {
        (void)uv_timer_stop(&node->confirm);
    } else if (!uv_is_active((const uv_handle_t *)&node->confirm)) {
        (void)uv_timer_start(&node->confirm, node->confirm.timer_cb, CONFIRM_TICK_MS,
                             CONFIRM_TICK_MS);
    }
}

void node_writes_abort(struct node *node)
{
    replica_copy_abort(node);
    DL_CONCAT(node->finished, node->confirming);
    node->confirming = NULL;
    DL_CONCAT(node->finished, node->writing);
    node->writing = NULL;
    while (node->finished != NULL) {
        struct node_write *write = node->finished;
        DL_DELETE(node->finished, write);
        write->done(write->arg, RC_CLOSED, 0,
                    "the node is stopping; whether this write is durable "
                    "is not known");
        mem_free(write);
    }
    call_settled(node);
}

const struct admin_ops node_admin_ops = {
    .find = op_find,
    .each = op_each,
    .each_from = op_each_from,
    .each_stored = op_each_stored,
    .commit = op_commit,
    .predict = op_predict,
    .history = op_history,
    .clear_history = op_clear_history,
    .check = op_check,
    .check_host = op_check_host,
    .check_changes = op_check_changes,
    .settled = op_settled,
    .members = op_members,
    .forget = op_forget,
    .ticket_keys = op_ticket_keys,
    .rotate_tickets = op_rotate_tickets,
    .conflicts = op_conflicts,
    .conflict_lost = op_conflict_lost,
    .backup = op_backup,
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
