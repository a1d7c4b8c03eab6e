/*
 * Every node produces the same bytes for a row, so concurrent rewrites record no conflict.
 */
#include "node/app/node.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/pem.h"
#include "node/control/conflicts/conflicts_row.h"
#include "node/control/history/history.h"

enum { BATCH_ROWS = 256 };

struct purge_batch {
    const struct gossip *core;
    struct gossip_change changes[BATCH_ROWS];
    size_t count;
    size_t bytes;
};

bool key_purge_is_needed(const struct row *row)
{
    struct pem_span span;
    return row_is_live(row) && (row->flags & ROW_SECRET) == 0 &&
           pem_find_key((const char *)row->value, row->value_len, &span);
}

/* Returns NULL if the object is unreadable or if unpacking it removes nothing. */
static uint8_t *purge_object(const struct kind *kind, const uint8_t *packed, size_t len,
                             size_t *ret_len)
{
    struct object_message *message = NULL;
    uint8_t *bytes = NULL;
    if (kind == NULL || packed == NULL ||
        object_unpack(kind, packed, len, &message, NULL) != RC_OK) {
        return NULL;
    }
    if (object_pack(kind, &message->base, &bytes, ret_len, NULL) == RC_OK && *ret_len >= len) {
        MEM_FREE(bytes);
    }
    message_free(&message->base);
    return bytes;
}

static uint8_t *purge_conflict(const struct row *row, size_t *ret_len)
{
    struct conflict conflict;
    uint8_t *lost = NULL;
    size_t len = 0;
    if (conflict_row_decode(row->value, row->value_len, &conflict, &lost, &len, NULL) != RC_OK) {
        return NULL;
    }
    uint8_t *purged = purge_object(conflict.kind, lost, len, &len);
    uint8_t *bytes = purged != NULL ? conflict_row_encode(&conflict, purged, len, ret_len) : NULL;
    mem_free(purged);
    mem_free(lost);
    mem_free(conflict.object);
    return bytes;
}

static bool collect(void *arg, const struct row *row)
{
    struct purge_batch *batch = arg;
    if (!key_purge_is_needed(row)) {
        return true;
    }
    row = gossip_find(batch->core, row->kind, row->id, row->id_len); /* its id outlasts the visit */
    struct gossip_change change = {.kind = row->kind, .id = row->id, .id_len = row->id_len};
    change.value = row->kind == CONFLICTS_ROW_KIND
                       ? purge_conflict(row, &change.value_len)
                       : purge_object(kind_by_number(row->kind), row->value, row->value_len,
                                      &change.value_len);
    change.flags = row->kind == HISTORY_ROW_KIND ? ROW_TOMBSTONE : 0;
    if (change.value != NULL || change.flags != 0) {
        change.flags |= ROW_GENERATED;
        batch->changes[batch->count++] = change;
        batch->bytes += change.value_len;
    }
    return batch->count < BATCH_ROWS && batch->bytes + ROW_VALUE_MAX <= CHANGE_SET_BYTES_MAX;
}

/* A rewrite would win against an edit or a deletion that this node has not received yet. */
static bool has_all_writes(const struct gossip *core)
{
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state != MEMBER_LEFT &&
            (member->state != MEMBER_ALIVE || !gossip_in_step(core) ||
             member->revision > gossip_revision(core))) {
            return false;
        }
    }
    return true;
}

bool key_purge_run(struct gossip *core, struct gossip_now now)
{
    if (!gossip_writable(core) || !has_all_writes(core)) {
        return true;
    }
    struct purge_batch batch = {.core = core};
    struct err_info err = {0};
    uint64_t write = 0;
    gossip_each_row(core, collect, &batch);
    if (batch.count > 0 &&
        gossip_write(core, batch.changes, batch.count, now, &write, &err) == RC_OK) {
        log_warn("removing private keys from stored public fields", "rows=%zu", batch.count);
    }
    for (size_t i = 0; i < batch.count; i++) {
        mem_free(unconst(batch.changes[i].value));
    }
    return batch.count > 0; /* the next run finds whatever this one failed to write */
}
