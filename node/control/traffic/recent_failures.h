/*
 * The latest failed requests of each Route on this node. If no request succeeds after the last one,
 * the node reports it to the cluster until one does, on any node. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_RECENT_FAILURES_H
#define SKEIN_NODE_CONTROL_TRAFFIC_RECENT_FAILURES_H

#include "node/control/traffic/meter.h"
#include "node/control/traffic/reports.h"

enum { RECENT_FAILURES_PER_ROUTE = 20, RECENT_FAILURES_ROUTES_MAX = 1024 };

struct recent_failures;
struct verdicts;

struct recent_failures *recent_failures_new(struct reports *reports);
void recent_failures_free(struct recent_failures *recent);

/* These two take what proxy_collect_flows finds, in this order. */
void recent_failures_add_flow(struct recent_failures *recent, const struct proxy_flow *flow,
                              const struct verdicts *verdicts);
void recent_failures_add(struct recent_failures *recent, const char *key,
                         const struct failed_request *request);

/* A change may be the repair, so it ends the reports of earlier failures. `subject` is the id of a
 * Backend, "ID\tRoute", or "\tShard" for all routes. */
void recent_failures_outdate(struct recent_failures *recent, const char *subject, uint64_t wall_ms);
/* The Route with this subject was deleted. */
void recent_failures_forget(struct recent_failures *recent, const char *subject);

/* Call after each meter_tick. */
void recent_failures_tick(struct recent_failures *recent, const struct meter *meter);

/* This node's failed requests of a Route, as a new array. */
json_t *recent_failures_json(const struct recent_failures *recent, const char *id);

/* The latest error that any node reports for a Route, as a new array with one text, or NULL. */
json_t *last_error_of(const struct reports *reports, const char *id);

#endif
