/*
 * Guarded writes: the cluster watches the routes that a write touched, and rolls the write back if
 * their traffic gets clearly worse. docs/design/guards.md explains how. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_GUARD_GUARDS_H
#define SKEIN_NODE_CONTROL_GUARD_GUARDS_H

#include "admin/server/change.h"
#include "gossip/net/gossip_net.h"
#include "node/control/conflicts/endpoint_lists.h"
#include "node/control/history/history.h"

struct guards;
struct meter;
struct routing;

/* All are borrowed. */
struct guard_parts {
    struct gossip_net *net;
    struct objects *objects;
    struct row_seal *seal;
    struct routing *routing;
    const struct meter *meter;
    /* Writes the changes and the further rows atomically, as admin_ops.commit does. */
    int (*commit)(void *ctx, const struct admin_change *changes, size_t count,
                  const struct row_batch *rows, struct err_info *err);
    json_t *(*predict)(void *ctx, const struct admin_prediction *request); /* as in admin_ops */
    void *ctx;
};

/* Call after the rows are loaded, and before gossip starts. */
struct guards *guards_new(const struct guard_parts *parts);
/* Ignores the polls that are under way. Call before the routing index is freed. Accepts NULL. */
void guards_stop(struct guards *guards);
void guards_free(struct guards *guards); /* after gossip_net_stop; accepts NULL */

/* A row of GUARD_ROW_KIND has changed. Accepts NULL for `guards`. */
void guards_apply(struct guards *guards, const struct row *row);

/* Call after each meter_tick. `unrouted` is that of proxy_unrouted. A node that does not serve, or
 * cannot write, passes false for `may_decide` and only counts. */
void guards_tick(struct guards *guards, uint64_t unrouted, bool may_decide);

/* Adds the rows that start a guard, which must be the last ones of the write, and sets
 * request->result. Does neither if only Tokens change. */
MUST_CHECK int guards_start(struct guards *guards, const struct admin_change *changes, size_t count,
                            struct admin_guard *request, struct row_batch *rows,
                            struct err_info *err);

/* See admin_ops.guards. */
json_t *guards_list(const struct guards *guards, const char *namespace_, const char *id);

/* Ends a guard and keeps its change. RC_EXISTS if it has ended, otherwise as gossip_write. */
MUST_CHECK int guards_cancel(struct guards *guards, const char *id, const char *user,
                             uint64_t *ret_token, struct err_info *err);

#endif
