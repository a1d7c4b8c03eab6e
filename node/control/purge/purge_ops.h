/*
 * Connects the response cache to the cluster: purges and the quotas of namespaces.
 * See docs/design/purges.md. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_PURGE_OPS_H
#define SKEIN_NODE_CONTROL_PURGE_PURGE_OPS_H

#include "admin/server/admin.h"

struct purges;

/* Turns the cache off, because this process keeps serving but learns of no further purge. */
void purges_retire(struct purges *purges);
/* Fails the requests that wait. Call it after write_track_abort. */
void purges_abort(struct purges *purges);

/* admin_ops.purge. With ADMIN_ACK_1, `warnings` may be NULL. */
MUST_CHECK int purges_submit(void *ctx, struct purge_request *request, enum admin_ack ack,
                             json_t *warnings, admin_done done, void *arg, struct err_info *err);

#endif
