/*
 * Connects the parts of node/control/traffic to the data plane, the other nodes and the admin API.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_TIER_H
#define SKEIN_NODE_CONTROL_TRAFFIC_TIER_H

#include "admin/server/admin.h"

struct meter;
struct tier;
struct verdicts;

const struct meter *tier_meter(const struct tier *tier);
struct reports *tier_reports(struct tier *tier);
const struct verdicts *tier_verdicts(const struct tier *tier);

/* The `tier` operation of struct admin_ops; ctx is the struct control. */
MUST_CHECK int tier_query(void *ctx, enum admin_tier_query query, json_t *params,
                          admin_json_done done, void *arg, struct err_info *err);

#endif
