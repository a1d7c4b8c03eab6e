/*
 * Connects the response cache to the cluster: purges and the quotas of namespaces.
 * See docs/design/purges.md. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_PURGE_OPS_H
#define SKEIN_NODE_CONTROL_PURGE_PURGE_OPS_H

#include "admin/server/admin.h"

#include <jansson.h>

struct purges;

/* Turns the cache off, because this process keeps serving but learns of no further purge. */
void purges_retire(struct purges *purges);
/* Fails the requests that wait. Call it after write_track_abort. */
void purges_abort(struct purges *purges);

/* admin_ops.purge. With ADMIN_ACK_1, `warnings` may be NULL. */
MUST_CHECK int purges_submit(void *ctx, struct purge_request *request, struct admin_wait wait,
                             json_t *warnings, admin_done done, void *arg, struct err_info *err);

/*
 * What a node reports about its response cache to the node that asks. merge.c combines the reports.
 * `proxy` may be NULL.
 */

struct proxy;

/* Adds "cache" to a traffic response: the usage of the node, or of the namespace in `params`. */
void cache_usage_report(struct proxy *proxy, const json_t *params, json_t *response);

/* Returns an object whose "text" says what the cache has for a URL. params: namespace, host and
 * target. */
json_t *cache_url_report(struct proxy *proxy, const json_t *params);

#endif
