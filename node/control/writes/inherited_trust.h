/*
 * Migrates the data of 0.6, in which an unset `forwarded` meant Append and tenants needed no grant.
 *
 * One replicated row says that the objects mean what they do today. A new cluster gets it with its
 * first write. Without it, nodes keep the old meaning until no older member is left. One of them
 * then writes that meaning into Settings and Namespaces, together with the row.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_WRITES_INHERITED_TRUST_H
#define SKEIN_NODE_CONTROL_WRITES_INHERITED_TRUST_H

#include "admin/server/change.h"
#include "node/control/module/control.h"

struct row_batch;

/* Adds that row to a user's write if the cluster has nothing to migrate. */
void inherited_trust_mark(struct control *control, const struct admin_change *changes, size_t count,
                          struct row_batch *batch);

#endif
