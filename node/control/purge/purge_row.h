/*
 * The replicated rows that carry cache purges; see docs/design/purges.md. Pure, any thread.
 *
 * A scope is a namespace, or "" for all namespaces.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_PURGE_ROW_H
#define SKEIN_NODE_CONTROL_PURGE_PURGE_ROW_H

#include "gossip/core/row.h"
#include "node/control/module/row_kinds.h"
#include "node/proxy/cache/proxy_cache.h"
#include "proto/rows.pb-c.h"

enum {
    PURGE_ROW_ID_MAX = 32,
    PURGE_SCOPE_MAX = 64,
    PURGE_OVERWRITTEN_MAX = 64,
};

/* Returns the length. */
size_t purge_row_id(struct origin writer, unsigned slot, char ret_id[PURGE_ROW_ID_MAX]);

/* Whether the row is in this writer's ring. */
bool purge_row_is_of(const struct row *row, struct origin writer);

/* The last write to this row by the ring's writer, also for a tombstone. 0 for NULL. */
uint64_t purge_row_seq(const struct row *row);

/* Returns NULL if the value is malformed. */
Skein__Rows__PurgeBatch *purge_row_decode(const uint8_t *value, size_t len);
void purge_row_free(Skein__Rows__PurgeBatch *batch);

static inline const char *purge_batch_scope(const Skein__Rows__PurgeBatch *batch)
{
    return batch->namespace_ != NULL ? batch->namespace_ : "";
}

/* One purge of a batch, whose strings it borrows. What this version does not understand becomes a
 * purge of the batch's whole scope. */
struct proxy_purge purge_batch_at(const Skein__Rows__PurgeBatch *batch, size_t index);

/* Encodes a batch that overwrites `previous` (NULL: nothing). With keeps_history the value names
 * the scopes of the earlier versions. The caller frees the result. */
uint8_t *purge_row_encode(const Skein__Rows__PurgeBatch *batch, const struct row *previous,
                          bool keeps_history, size_t *ret_len);

#endif
