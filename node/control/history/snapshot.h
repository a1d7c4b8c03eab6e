/*
 * One version of an object as the history stores it: the packed object, followed by the Endpoints
 * of a Backend. Claim ages are left out, and secrets are sealed. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_HISTORY_SNAPSHOT_H
#define SKEIN_NODE_CONTROL_HISTORY_SNAPSHOT_H

#include "node/control/cluster/objects.h"
#include "node/control/impact/change_set.h"
#include "proto/rows.pb-c.h"

/* The object with `changes` applied, or NULL if it does not exist then. Use message_free. */
Skein__Rows__Snapshot *snapshot_take(struct objects *objects, struct row_seal *seal,
                                     const struct change_set *changes, const struct kind *kind,
                                     const char *id);

/* Frees the content, so that the snapshot only says that the object existed. Accepts NULL. */
void snapshot_empty(Skein__Rows__Snapshot *snapshot);

/* A new array of documents, including secrets. It is empty if the content is missing or unreadable,
 * and NULL if the snapshot is NULL. */
json_t *snapshot_documents(const Skein__Rows__Snapshot *snapshot, struct row_seal *seal,
                           const struct kind *kind, const char *id);

#endif
