/*
 * Turns the changes of a write into rows: limits, claims, sealing, endpoint lists and history.
 */
#include "admin/server/oldest_member.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/list_parts.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/conflicts/conflicts.h"
#include "node/control/failover/vips.h"
#include "node/control/history/history.h"
#include "node/control/impact/impact.h"
#include "node/control/routing/reservation.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_tcp.h"
#include "node/control/status/placement.h"
#include "node/control/writes/inherited_trust.h"
#include "node/control/writes/overtaking.h"
#include "node/control/writes/quotas.h"
#include "node/control/writes/write_policies.h"
#include "node/control/writes/write_tenants.h"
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

/* Returns a copy of the message with the ages of its claims, or NULL if it needs none. What a Route
 * claims depends on its effective form. */
static ProtobufCMessage *stamp_claims(const struct control *control,
                                      const struct claim_write *write,
                                      const struct admin_change *change,
                                      const struct admin_change *effective)
{
    struct object_message *stamped = (void *)routing_stamp_claims(
        control->routing, write, objects_find(control->objects, change->kind, change->id),
        effective);
    if (stamped == NULL || effective->message == change->message) {
        return (ProtobufCMessage *)stamped;
    }
    struct object_message *written = (void *)message_copy(change->message);
    mem_free(written->metadata->claims);
    written->metadata->claims = stamped->metadata->claims;
    stamped->metadata->claims = NULL;
    message_free(&stamped->base);
    return &written->base;
}

static int pack_change(const struct control *control, const struct claim_write *write,
                       const struct admin_change *change, const struct admin_change *effective,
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
    ProtobufCMessage *stamped = stamp_claims(control, write, change, effective);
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

/* The reasons to refuse any write of this size, shared by the write and its dry run. */
static int check_node(struct control *control, size_t count, struct err_info *err)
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
    if (gossip_is_paused(control->core) || write_track_must_wait(control)) {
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
    return RC_OK;
}

static void add_part(void *batch, const struct gossip_change *part)
{
    row_batch_add(batch, part);
}

/* Returns the AddressList that the change stores in parts, or NULL. A repetition needs new parts,
 * because a concurrent write may make nodes delete the stored ones. */
static const ProtobufCMessage *list_to_split(const struct control *control,
                                             const struct admin_change *change)
{
    const ProtobufCMessage *message = change->message;
    if (change->role == ADMIN_REPEAT &&
        change->kind->descriptor == &skein__address_list__descriptor) {
        const struct object *stored =
            objects_stored(objects_find(control->objects, change->kind, change->id));
        message = stored != NULL ? &stored->message->base : NULL;
    }
    return list_needs_parts(message) ? message : NULL;
}

static int add_row(const struct control *control, const struct claim_write *write,
                   const struct admin_change *change, const struct admin_change *effective,
                   struct row_batch *batch, struct err_info *err)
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
    rc = pack_change(control, write, change, effective, &row, &bytes, err);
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

/* The history of a deletion would take as much space as the deletion frees. */
static bool must_free_space(const struct control *control, const struct admin_change *changes,
                            size_t count)
{
    struct store_health disk;
    (void)control_disk_is_writable(control, &disk);
    return disk.uses_reserve && admin_changes_only_delete(changes, count);
}

/* ---- staging: the work that depends only on objects, so that it can take several turns ---- */

enum staging_phase {
    STAGE_POLICIES,
    STAGE_LIMITS,
    STAGE_ROWS,
    STAGE_LISTS,
    STAGE_HISTORY,
    STAGE_DONE
};

struct staging_state {
    struct control *control;
    const struct admin_change *changes;
    size_t count;
    size_t changed; /* the first ones, with ADMIN_WRITE */
    const struct row_batch *further;
    bool is_dry_run;
    enum staging_phase phase;
    size_t position;
    int rc; /* an error ends the staging in its phase */
    struct err_info err;
    struct effective_changes effect;
    struct quota_growth *inherited; /* of the Routes that change only through their Policies */
    struct limited_set *sets;
    struct claim_write claims;
    struct row_batch batch;
    struct list_changes lists;
    size_t lists_left_out;
    struct recorder *recorder;
};

static size_t count_written(const struct admin_change *changes, size_t count)
{
    size_t changed = 0;
    while (changed < count && changes[changed].role == ADMIN_WRITE) {
        changed++;
    }
    return changed;
}

static void staging_free(void *state)
{
    struct staging_state *staging = state;
    history_recorder_free(staging->recorder);
    mem_free(staging->lists.rows);
    row_batch_deinit(&staging->batch);
    claim_write_deinit(&staging->claims);
    routing_limits_free(staging->sets);
    effective_changes_deinit(&staging->effect);
    quota_growth_free(staging->inherited);
    mem_free(staging);
}

static struct admin_slices staging_new(struct control *control, const struct admin_change *changes,
                                       size_t count, bool is_dry_run)
{
    struct staging_state *staging = mem_new(sizeof(*staging));
    staging->control = control;
    staging->changes = changes;
    staging->count = count;
    staging->changed = count_written(changes, count);
    staging->is_dry_run = is_dry_run;
    staging->claims = claim_write_make(control->routing, changes, 0);
    effective_changes_init(&staging->effect, control->objects, changes, staging->changed);
    return (struct admin_slices){staging, staging_free};
}

static int check_limits(struct staging_state *staging, size_t index)
{
    const struct control *control = staging->control;
    const struct admin_change *change = &staging->effect.changes[index];
    size_t mark = objects_mark(control->objects);
    int rc = write_policies_check(control, &staging->effect, index, &staging->err);
    if (rc == RC_OK && index < staging->changed) {
        rc = write_tenants_check(control, &staging->changes[index], &staging->err);
    }
    if (rc == RC_OK) {
        rc = routing_limits_add(&staging->sets, control->routing, control->objects, change,
                                &staging->err);
    }
    if (index < staging->changed) {
        claim_write_add(&staging->claims, control->routing, index);
    } else {
        quotas_measure(control->quotas, change, &staging->inherited);
        objects_release(control->objects, mark);
    }
    return rc;
}

static int add_rows(struct staging_state *staging, const struct admin_change *change,
                    const struct admin_change *effective)
{
    struct admin_change own = *change;
    const ProtobufCMessage *list = list_to_split(staging->control, change);
    ProtobufCMessage *rest = NULL;
    if (list != NULL) {
        own.message = rest = list_parts_split(list, change->id, add_part, &staging->batch);
        own.role = ADMIN_WRITE;
    }
    int rc = add_row(staging->control, &staging->claims, list != NULL ? &own : change,
                     list != NULL ? &own : effective, &staging->batch, &staging->err);
    message_free(rest);
    return rc;
}

static int stage_change(struct staging_state *staging, size_t index)
{
    const struct control *control = staging->control;
    const struct admin_change *change = &staging->changes[index];
    if (staging->phase == STAGE_ROWS && change->role != ADMIN_LIST) {
        const struct admin_change *effective =
            index < staging->changed ? &staging->effect.changes[index] : change;
        return add_rows(staging, change, effective);
    }
    if (staging->phase == STAGE_LISTS && change->role == ADMIN_LIST) {
        const struct endpoint_lists *lists = conflicts_lists(control->conflicts);
        if (staging->lists.rows == NULL) {
            staging->lists = endpoint_lists_changes(lists, &staging->batch);
        }
        staging->lists_left_out +=
            !endpoint_lists_write(lists, change->id, &staging->lists, &staging->batch);
    }
    return RC_OK;
}

static void end_phase(struct staging_state *staging)
{
    struct control *control = staging->control;
    struct row_batch *batch = &staging->batch;
    if (staging->phase == STAGE_ROWS) {
        write_policies_mark(control, &staging->effect, batch);
    }
    if (staging->phase == STAGE_LIMITS) {
        struct member_version oldest;
        bool is_mixed = oldest_member(control->ops, control, &oldest);
        staging->rc = routing_limits_check(staging->sets, is_mixed ? &oldest : NULL, &staging->err);
    } else if (staging->phase == STAGE_ROWS && batch->bytes > CHANGE_SET_BYTES_MAX) {
        staging->rc =
            err_set(&staging->err, RC_TOO_BIG,
                    "%zu bytes change at once; at most %d are accepted: split the manifest",
                    batch->bytes, CHANGE_SET_BYTES_MAX);
    } else if (staging->phase == STAGE_LISTS) {
        for (size_t i = 0; staging->further != NULL && i < staging->further->count; i++) {
            row_batch_add(batch, &staging->further->rows[i]);
        }
        inherited_trust_mark(control, staging->changes, staging->changed, batch);
        bool is_recorded = !must_free_space(control, staging->changes, staging->changed);
        staging->recorder =
            history_recorder_new(control->history, staging->changes,
                                 is_recorded ? staging->changed : 0, batch->rows, batch->count);
    }
    if (staging->rc == RC_OK) {
        bool ends = staging->is_dry_run && staging->phase == STAGE_ROWS;
        staging->phase = ends ? STAGE_DONE : staging->phase + 1;
        staging->position = 0;
    }
}

/* Works up to the start of the phase `until`. Returns false if end_ns (0: never) came first. */
static bool staging_run(struct staging_state *staging, enum staging_phase until, uint64_t end_ns)
{
    while (staging->rc == RC_OK && staging->phase < until) {
        if (staging->phase == STAGE_HISTORY) {
            staging->phase = history_record_next(staging->recorder) ? STAGE_HISTORY : STAGE_DONE;
        } else if (staging->phase == STAGE_POLICIES) {
            staging->phase =
                effective_changes_next(&staging->effect) ? STAGE_POLICIES : STAGE_LIMITS;
        } else if (staging->phase == STAGE_LIMITS && staging->position < staging->effect.count) {
            staging->rc = check_limits(staging, staging->position++);
        } else if (staging->phase != STAGE_LIMITS && staging->position < staging->count) {
            staging->rc = stage_change(staging, staging->position++);
        } else {
            end_phase(staging);
        }
        if (end_ns != 0 && time_mono_ns() >= end_ns) {
            return false;
        }
    }
    return true;
}

bool write_stage(void *ctx, const struct admin_staging *request)
{
    struct control *control = ctx;
    if (count_written(request->changes, request->count) > CHANGE_SET_ROWS_MAX) {
        return true; /* check_node refuses it */
    }
    routing_flush(control->routing);
    if (request->paused->state == NULL) {
        *request->paused =
            staging_new(control, request->changes, request->count, request->is_dry_run);
    }
    return staging_run(request->paused->state, STAGE_DONE, request->end_ns);
}

/* ---- committing ---- */

/* Returns what write_stage has done for these changes, or NULL. */
static struct admin_slices *find_staged(const struct control *control,
                                        const struct admin_change *changes)
{
    struct admin_reservation *holder = control->reservation.holder;
    struct admin_slices *paused = holder != NULL ? &holder->paused : NULL;
    const struct staging_state *staging =
        paused != NULL && paused->release == staging_free ? paused->state : NULL;
    return staging != NULL && staging->changes == changes ? paused : NULL;
}

/* These checks depend on more than the objects, so they run in the turn of the commit. */
static int commit_staged(struct staging_state *staging, uint64_t *ret_token, struct err_info *err)
{
    struct control *control = staging->control;
    const struct admin_change *changes = staging->changes;
    int rc = RC_OK;
    (void)staging_run(staging, STAGE_ROWS, 0);
    if (staging->phase != STAGE_LIMITS) {
        rc = quotas_check(control->quotas, staging->effect.changes, staging->changed,
                          staging->inherited, err);
        rc = rc != RC_OK ? rc : vips_check_changes(control->vips, changes, staging->changed, err);
        rc = rc != RC_OK ? rc : placement_check(control->routing, changes, staging->changed, err);
    }
    if (rc != RC_OK) {
        return rc;
    }
    (void)staging_run(staging, STAGE_DONE, 0);
    if (staging->rc != RC_OK) {
        return err_set(err, staging->rc, "%s", staging->err.text);
    }
    if (ret_token == NULL) {
        return RC_OK;
    }
    if (staging->lists_left_out > 0) {
        log_warn("endpoint lists are too large to win whole against concurrent writes",
                 "backends=%zu", staging->lists_left_out);
    }
    rc = history_write(staging->recorder, ret_token, err);
    if (rc == RC_OK) {
        quotas_hold(control->quotas, *ret_token);
    }
    return rc;
}

int write_changes(struct control *control, const struct admin_change *changes, size_t count,
                  const struct row_batch *further, uint64_t *ret_token, struct err_info *err)
{
    int rc = check_node(control, count_written(changes, count), err);
    if (rc != RC_OK) {
        return rc;
    }
    routing_flush(control->routing);
    const struct admin_slices *staged = further == NULL ? find_staged(control, changes) : NULL;
    if (staged != NULL) {
        return commit_staged(staged->state, ret_token, err);
    }
    enum overtaking overtaking =
        ret_token != NULL ? overtaking_admit_write(control, changes, count) : OVERTAKING_NEVER;
    if (ret_token != NULL && overtaking == OVERTAKING_NEVER) {
        if (reservation_blocks(control)) {
            return RC_BUSY;
        }
        reservation_outdate(control); /* staged rows may have the keys of this write */
    }
    rc = RC_BUSY;
    if (overtaking != OVERTAKING_LATER) {
        struct admin_slices own = staging_new(control, changes, count, ret_token == NULL);
        ((struct staging_state *)own.state)->further = further;
        rc = commit_staged(own.state, ret_token, err);
        admin_slices_reset(&own);
    }
    write_track_note_overtaking(control, rc == RC_BUSY && overtaking != OVERTAKING_NEVER);
    return rc;
}
