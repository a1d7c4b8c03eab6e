/*
 * Concurrent edits, for people: what lost is kept for 30 days, as rows that every node has, and may
 * be put back. conflicts_core.h says who records what.
 *
 * What a kind keeps secret stays sealed in these rows. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CONFLICTS_CONFLICTS_H
#define SKEIN_NODE_CONTROL_CONFLICTS_CONFLICTS_H

#include "admin/server/admin.h"
#include "gossip/core/row.h"
#include "node/base/buf.h"
#include "node/control/conflicts/endpoint_lists.h"

struct conflicts;
struct gossip;
struct row_seal;

/* The arguments are borrowed. */
struct conflicts *conflicts_new(struct gossip *gossip, struct objects *objects,
                                struct row_seal *seal);
void conflicts_free(struct conflicts *conflicts); /* NULL is accepted */

struct endpoint_lists *conflicts_lists(const struct conflicts *conflicts);

/* From within the core: two writers did not know of each other; a row of our kind changed. */
void conflicts_heard(struct conflicts *conflicts, const struct row *lost, const struct row *won);
void conflicts_apply(struct conflicts *conflicts, const struct row *row);

/* Every turn of the loop while the node serves: repair lists, record what is due, drop what is old.
 */
void conflicts_turn(struct conflicts *conflicts);

/* Say it in the object's status while a young conflict has its version as the winner. */
void conflicts_status(const struct conflicts *conflicts, const struct object *object);

/* As the ops of admin.h have them. */
void conflicts_each(const struct conflicts *conflicts,
                    bool (*visit)(void *arg, const struct admin_conflict *conflict), void *arg);
MUST_CHECK int conflicts_lost(const struct conflicts *conflicts, const char *id,
                              struct admin_lost *ret_lost, struct err_info *err);

void conflicts_metrics(const struct conflicts *conflicts, struct buf *out);

#endif
