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

struct endpoint_lists *conflicts_lists(const struct conflicts *conflicts);

/* As the ops of admin.h have them; ctx is the struct control. */
void conflicts_each(void *ctx, bool (*visit)(void *arg, const struct admin_conflict *conflict),
                    void *arg);
MUST_CHECK int conflicts_lost(void *ctx, const char *id, struct admin_lost *ret_lost,
                              struct err_info *err);

#endif
