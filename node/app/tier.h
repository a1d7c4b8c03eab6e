/*
 * Connects the parts of node/control/traffic to the data plane, the other nodes and the admin API.
 */
#ifndef SKEIN_NODE_APP_TIER_H
#define SKEIN_NODE_APP_TIER_H

#include "admin/server/admin.h"

struct meter;
struct node;
struct objects_change;
struct tier;

/* Call before gossip starts. */
struct tier *tier_new(struct node *node);
void tier_free(struct tier *tier); /* accepts NULL */

const struct meter *tier_meter(const struct tier *tier);
struct reports *tier_reports(struct tier *tier);

/* Call once per second. */
void tier_tick(struct tier *tier);

void tier_object_changed(struct tier *tier, const struct objects_change *change); /* accepts NULL */

/* The `tier` operation of struct admin_ops; ctx is the node. */
MUST_CHECK int tier_query(void *ctx, enum admin_tier_query query, json_t *params,
                          admin_json_done done, void *arg, struct err_info *err);

/* Add the failures of real traffic to a filled status, and to an explanation. */
void tier_status(const struct tier *tier, const struct object *object);
void tier_explain(const struct tier *tier, json_t *explanation);

#endif
