/*
 * Turns the changes of a write into rows: limits, claims, sealing, endpoint lists and history.
 */
#include "admin/server/oldest_member.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/conflicts/conflicts.h"
#include "node/control/failover/vips.h"
#include "node/control/history/history.h"
#include "node/control/impact/impact.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_tcp.h"
#include "node/control/status/placement.h"
#include "node/control/writes/quotas.h"
#include "node/control/writes/writes.h"
#include "proto/compat/lockout.h"
#include "store/writer.h"

#include <string.h>

/* Replace the packed form by the sealed one. */
static int seal_change(struct row_seal *seal, struct gossip_change *change, uint8_t **bytes,
                       struct err_info *err)
{
    size_t len = change->value_len + SEAL_OVERHEAD;
    if (len > ROW_VALUE_MAX) {
        return err_set(err, RC_TOO_BIG, "%s is %zu bytes; at most %d are accepted", change->id, len,
                       ROW_VALUE_MAX);
    }
    const struct seal_row row = {.kind = change->kind, .id = change->id, .id_len = change->id_len};
    *bytes = row_seal_take(seal, &row, *bytes, &change->value_len);
    change->value = *bytes;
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

static int pack_change(const struct control *control, const struct claim_write *write,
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
        control->routing, write, objects_find(control->objects, change->kind, change->id), change);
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
        rc = seal_change(control->seal, ret_change, ret_bytes, err);
    }
    if (rc == RC_OK && public_part != NULL) {
        rc = add_public_part(kind, public_part, ret_change, ret_bytes, err);
    }
    message_free(public_part);
    return rc;
}

/* The reasons to refuse a write, shared by the write and its dry run. */
static int check_write(struct control *control, const struct admin_change *changes, size_t count,
                       struct err_info *err)
{
    if (count > CHANGE_SET_ROWS_MAX) {
        return err_set(err, RC_TOO_BIG,
                       "%zu objects change at once; at most %d are accepted: split "
                       "the manifest",
                       count, CHANGE_SET_ROWS_MAX);
    }
    struct store_health disk;
    if (!control_disk_is_writable(control, &disk) && disk.rc == RC_TIMEOUT) {
        return err_set(err, RC_IO, "nothing was changed: %s", disk.text);
    }
    int rc = gossip_check_writes(control->core, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (write_track_must_wait(control)) {
        return RC_BUSY;
    }
    if (!gossip_writable(control->core) && disk.rc != RC_OK) {
        return err_set(err, RC_AGAIN, "nothing was changed: %s", disk.text);
    }
    if (!gossip_writable(control->core)) {
        return err_set(err, RC_AGAIN,
                       "this node does not accept writes yet: it cannot determine from its peers "
                       "or its disk whether any of its writes were lost");
    }
    routing_flush(control->routing);
    struct member_version oldest;
    bool is_mixed = oldest_member(control->ops, control, &oldest);
    rc = routing_check_limits(control->routing, control->objects, changes, count,
                              is_mixed ? &oldest : NULL, err);
    rc = rc != RC_OK ? rc : quotas_check(control->quotas, changes, count, err);
    rc = rc != RC_OK ? rc : vips_check_changes(control->vips, changes, count, err);
    return rc != RC_OK ? rc : placement_check(control->routing, changes, count, err);
}

static int add_row(const struct control *control, const struct claim_write *write,
                   const struct admin_change *change, struct row_batch *batch, struct err_info *err)
{
    struct gossip_change row;
    if (change->role == ADMIN_REPEAT) {
        row = endpoint_lists_served(conflicts_lists(control->conflicts), change->kind->number,
                                    change->id);
        row_batch_add(batch, &row);
        return RC_OK;
    }
    uint8_t *bytes = NULL;
    int rc = tcp_route_check_edit(control->routing, write, change, err);
    if (rc != RC_OK) {
        return rc;
    }
    rc = pack_change(control, write, change, &row, &bytes, err);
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

static void add_lists(const struct control *control, const struct admin_change *changes,
                      size_t count, struct row_batch *batch)
{
    const char **backends = mem_array(count + 1, sizeof(*backends));
    size_t backend_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (changes[i].role == ADMIN_LIST) {
            backends[backend_count++] = changes[i].id;
        }
    }
    size_t left_out =
        endpoint_lists_write(conflicts_lists(control->conflicts), backends, backend_count, batch);
    if (left_out > 0) {
        log_warn("endpoint lists are too large to win whole against concurrent writes",
                 "backends=%zu", left_out);
    }
    mem_free(backends);
}

/* The history of a deletion would take as much space as the deletion frees. */
static bool must_free_space(const struct control *control, const struct admin_change *changes,
                            size_t count)
{
    struct store_health disk;
    (void)control_disk_is_writable(control, &disk);
    return disk.uses_reserve && admin_changes_only_delete(changes, count);
}

int write_changes(struct control *control, const struct admin_change *changes, size_t count,
                  const struct row_batch *further, uint64_t *ret_token, struct err_info *err)
{
    size_t changed = 0;
    while (changed < count && changes[changed].role == ADMIN_WRITE) {
        changed++;
    }
    struct row_batch batch = {0};
    int rc = check_write(control, changes, changed, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct claim_write write = claim_write_make(control->routing, changes, changed);
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        rc = changes[i].role != ADMIN_LIST ? add_row(control, &write, &changes[i], &batch, err)
                                           : RC_OK;
    }
    claim_write_deinit(&write);
    if (rc == RC_OK && batch.bytes > CHANGE_SET_BYTES_MAX) {
        rc = err_set(err, RC_TOO_BIG,
                     "%zu bytes change at once; at most %d are accepted: split the manifest",
                     batch.bytes, CHANGE_SET_BYTES_MAX);
    }
    if (rc == RC_OK && ret_token != NULL) {
        add_lists(control, changes, count, &batch);
        for (size_t i = 0; further != NULL && i < further->count; i++) {
            row_batch_add(&batch, &further->rows[i]);
        }
        size_t recorded = must_free_space(control, changes, changed) ? 0 : changed;
        rc = history_write(control->history, changes, recorded, batch.rows, batch.count, ret_token,
                           err);
        if (rc == RC_OK) {
            quotas_hold(control->quotas, *ret_token);
        }
    }
    row_batch_deinit(&batch);
    return rc;
}
