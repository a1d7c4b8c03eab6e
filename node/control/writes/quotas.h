/*
 * Refuses writes that would take a namespace above its quota. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_WRITES_QUOTAS_H
#define SKEIN_NODE_CONTROL_WRITES_QUOTAS_H

#include "admin/server/change.h"

struct quota_growth;
struct quotas;

/* Adds the growth by one change of a namespaced object to *growths, which starts as NULL. */
void quotas_measure(const struct quotas *quotas, const struct admin_change *change,
                    struct quota_growth **growths);
void quota_growth_free(struct quota_growth *growths);

/* RC_INVALID: the changes and the `further` growth (may be NULL) exceed a quota. RC_BUSY: that
 * depends on a write that is not durable. */
MUST_CHECK int quotas_check(struct quotas *quotas, const struct admin_change *changes, size_t count,
                            const struct quota_growth *further, struct err_info *err);

/* Counts the changes of the last check as used, until their write ends and the census has them. */
void quotas_hold(struct quotas *quotas, uint64_t token);
void quotas_release(struct quotas *quotas, uint64_t token);

/* See admin_ops.quota; ctx is the struct control. */
json_t *quotas_show(void *ctx, const char *namespace_);

#endif
