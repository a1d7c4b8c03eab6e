/*
 * Guarded writes: the cluster watches the routes that a write touched, and rolls the write back if
 * their traffic gets clearly worse. docs/design/guards.md explains how. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_GUARD_GUARDS_H
#define SKEIN_NODE_CONTROL_GUARD_GUARDS_H

#include "admin/server/admin.h"
#include "admin/server/change.h"
#include "gossip/net/gossip_net.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/history/history.h"
#include "node/control/module/control.h"

struct guards;
struct meter;
struct routing;

/* The operations of struct admin_ops; ctx is the struct control. */
MUST_CHECK int guard_ops_commit(void *ctx, const struct admin_change *changes, size_t count,
                                struct admin_guard *guard, struct admin_wait wait, admin_done done,
                                void *arg, struct err_info *err);
json_t *guard_ops_list(void *ctx, const char *namespace_, const char *id);
MUST_CHECK int guard_ops_cancel(void *ctx, const char *id, const char *user, admin_done done,
                                void *arg, struct err_info *err);

#endif
