/*
 * What the API says of placement, as JSON: the hosts of a shard and their owners, the hosts of a
 * node, what a change of Shards would move. Thread: the control thread; routing_flush first.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_PLACEMENT_H
#define SKEIN_NODE_CONTROL_STATUS_PLACEMENT_H

#include "admin/server/admin.h"
#include "node/control/routing/routing.h"

#include <jansson.h>

/* The next three do one slice of their work, and return RC_AGAIN while more remain. */

/* RC_NOT_FOUND: there is no such Shard. */
MUST_CHECK int placement_shard(struct routing *routing, const char *id,
                               const struct admin_host_page *page, json_t **ret_json,
                               struct err_info *err);

/* RC_NOT_FOUND: the member is not placed yet. */
MUST_CHECK int placement_node(struct routing *routing, uint64_t id,
                              const struct admin_host_page *page, json_t **ret_json,
                              struct err_info *err);

/* *ret_json is NULL if no Shard is among the changes. RC_EXISTS as for placement_check. */
MUST_CHECK int placement_preview(struct routing *routing, const struct admin_prediction *request,
                                 json_t **ret_json, struct err_info *err);

/* A Route without a host needs a Shard with a domain: adds to faults. */
struct faults;
void placement_check_host(const struct routing *routing, const struct kind *kind,
                          const ProtobufCMessage *message, struct faults *faults);

/* RC_EXISTS: Shards are deleted that alone select routes, which would be served nowhere. It
 * runs all slices, unless the changes have been previewed. */
MUST_CHECK int placement_check(struct routing *routing, const struct admin_change *changes,
                               size_t count, struct err_info *err);

#endif
