/*
 * Names, encodes and decodes the rows of cache purges.
 */
#include "node/control/purge/purge_int.h"

#include "node/base/mem.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { WRITER_ID_LEN = 16 + 1 + 8 + 1 };

size_t purge_row_id(struct origin writer, unsigned slot, char ret_id[PURGE_ROW_ID_MAX])
{
    return (size_t)snprintf(ret_id, PURGE_ROW_ID_MAX, "%016" PRIx64 "/%08" PRIx32 "/%02x",
                            writer.node, writer.generation, (uint8_t)slot);
}

/* Whether the row is in this writer's ring. */
static bool purge_row_is_of(const struct row *row, struct origin writer)
{
    char id[PURGE_ROW_ID_MAX];
    return purge_row_id(writer, 0, id) == row->id_len && memcmp(id, row->id, WRITER_ID_LEN) == 0;
}

uint64_t purge_row_seq(const struct row *row)
{
    for (uint32_t i = 0; row != NULL && i < row->vector_len; i++) {
        if (purge_row_is_of(row, row->vector[i].origin)) {
            return row->vector[i].seq;
        }
    }
    return 0;
}

static bool is_scope(const char *name)
{
    return name == NULL || strlen(name) < PURGE_SCOPE_MAX;
}

Skein__Rows__PurgeBatch *purge_row_decode(const uint8_t *value, size_t len)
{
    Skein__Rows__PurgeBatch *batch =
        len != 0 ? skein__rows__purge_batch__unpack(NULL, len, value) : NULL;
    bool is_valid = batch != NULL && is_scope(batch->namespace_) &&
                    batch->n_overwritten <= PURGE_OVERWRITTEN_MAX;
    for (size_t i = 0; is_valid && i < batch->n_overwritten; i++) {
        is_valid = is_scope(batch->overwritten[i]->namespace_);
    }
    if (!is_valid) {
        purge_row_free(batch);
        return NULL;
    }
    return batch;
}

void purge_row_free(Skein__Rows__PurgeBatch *batch)
{
    if (batch != NULL) {
        skein__rows__purge_batch__free_unpacked(batch, NULL);
    }
}

static bool is_understood(const Skein__Rows__Purge *purge)
{
    if (purge->base.n_unknown_fields != 0 || (purge->host != NULL && purge->host[0] == '\0')) {
        return false;
    }
    size_t len = purge->value != NULL ? strlen(purge->value) : 0;
    if (purge->kind == PROXY_PURGE_URL || purge->kind == PROXY_PURGE_PREFIX) {
        return purge->host != NULL && len != 0 && len <= PROXY_CACHE_TARGET_MAX;
    }
    return purge->kind == PROXY_PURGE_ALL ||
           (purge->kind == PROXY_PURGE_TAG && len != 0 && len <= PROXY_CACHE_TAG_MAX);
}

struct proxy_purge purge_batch_at(const Skein__Rows__PurgeBatch *batch, size_t index)
{
    const Skein__Rows__Purge *item = batch->purges[index];
    struct proxy_purge purge = {.kind = PROXY_PURGE_ALL};
    if (is_understood(item)) {
        purge = (struct proxy_purge){.kind = (enum proxy_purge_kind)item->kind,
                                     .host = item->host,
                                     .value = item->value,
                                     .soft = item->soft != 0};
    }
    purge.namespace_ = purge_batch_scope(batch)[0] != '\0' ? batch->namespace_ : NULL;
    return purge;
}

/* Lists `latest` and then the earlier versions of other scopes, newest first. */
static void inherit_history(Skein__Rows__PurgeBatch *batch, const Skein__Rows__PurgeBatch *earlier,
                            Skein__Rows__OverwrittenBatch *latest)
{
    batch->unlisted_seq = earlier->unlisted_seq;
    batch->overwritten[batch->n_overwritten++] = latest;
    for (size_t i = 0; i < earlier->n_overwritten; i++) {
        Skein__Rows__OverwrittenBatch *entry = earlier->overwritten[i];
        const char *scope = entry->namespace_ != NULL ? entry->namespace_ : "";
        if (strcmp(scope, latest->namespace_ != NULL ? latest->namespace_ : "") == 0) {
            continue;
        }
        if (batch->n_overwritten < PURGE_OVERWRITTEN_MAX) {
            batch->overwritten[batch->n_overwritten++] = entry;
        } else {
            batch->unlisted_seq = MAX(batch->unlisted_seq, entry->seq);
        }
    }
}

uint8_t *purge_row_encode(const Skein__Rows__PurgeBatch *batch, const struct row *previous,
                          bool keeps_history, size_t *ret_len)
{
    Skein__Rows__OverwrittenBatch latest = SKEIN__ROWS__OVERWRITTEN_BATCH__INIT;
    Skein__Rows__OverwrittenBatch *history[PURGE_OVERWRITTEN_MAX];
    Skein__Rows__PurgeBatch whole = *batch;
    whole.overwritten = history;
    whole.n_overwritten = 0;
    whole.unlisted_seq = purge_row_seq(previous);
    Skein__Rows__PurgeBatch *earlier = previous != NULL && keeps_history
                                           ? purge_row_decode(previous->value, previous->value_len)
                                           : NULL;
    if (earlier != NULL) {
        /* A deletion may have removed purges of any namespace. */
        latest.namespace_ = earlier->deleted_row == NULL ? earlier->namespace_ : NULL;
        latest.has_seq = true;
        latest.seq = whole.unlisted_seq;
        inherit_history(&whole, earlier, &latest);
    }
    whole.has_unlisted_seq = true;
    uint8_t *value = mem_new(skein__rows__purge_batch__get_packed_size(&whole));
    *ret_len = skein__rows__purge_batch__pack(&whole, value);
    purge_row_free(earlier);
    return value;
}
