/*
 * Refuses writes that would take a namespace above its quota. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_WRITES_QUOTAS_H
#define SKEIN_NODE_CONTROL_WRITES_QUOTAS_H

#include "admin/server/change.h"

struct quotas;

/* RC_INVALID: the changes exceed a quota. RC_BUSY: that depends on a write that is not durable. */
MUST_CHECK int quotas_check(struct quotas *quotas, const struct admin_change *changes, size_t count,
                            struct err_info *err);

/* Counts the changes of the last check as used, until their write ends and the census has them. */
void quotas_hold(struct quotas *quotas, uint64_t token);
void quotas_release(struct quotas *quotas, uint64_t token);

/* See admin_ops.quota; ctx is the struct control. */
json_t *quotas_show(void *ctx, const char *namespace_);

#endif
