/*
 * The parts that tier.c connects. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_TRAFFIC_INT_H
#define SKEIN_NODE_CONTROL_TRAFFIC_TRAFFIC_INT_H

#include "gossip/net/rpc.h"
#include "node/base/errors.h"
#include "node/control/routing/routing.h"
#include "node/control/traffic/meter.h"
#include "node/control/traffic/outage_check.h"
#include "node/control/traffic/reports.h"
#include "node/proxy/api/proxy_flows.h"

#include <jansson.h>

/*
 * Finds the routes whose traffic is failing on this node, and reports them to the cluster.
 * docs/guides/observability.md gives the thresholds.
 */

/* A table of routes with recent failures. An empty one is NULL. */
struct failing_route;
struct verdicts;

/* Shortens the reports on routes that may have been repaired. `changes` maps "ID\tKIND" of routes,
 * the ids of Backends, and "\tShard" to the last tick whose failures may precede their change. */
void failures_outdate(struct failing_route *table, const json_t *changes);

/* Call after each meter_tick. The errors of deleted endpoints do not count. */
void failures_tick(struct failing_route **table, const struct meter *meter,
                   const struct verdicts *verdicts, struct reports *reports);
void failures_free(struct failing_route **table);

#define FAILURE_UNCHECKED_TEXT "requests pass uninspected, because the WAF gives no verdict"

/* The failure of a route that this node reports. */
struct route_failure {
    char *key; /* of the flow with the most errors */
    struct flow_failure failure;
    unsigned percent;  /* of the route's requests */
    bool failed_all;   /* in the last window that had requests */
    bool is_unchecked; /* most of them did not fail, but bypassed the WAF */
    bool was_serving;  /* a request succeeded shortly before the failures began */
    struct client_sample clients;
};

void failures_each(const struct failing_route *table,
                   void (*visit)(void *arg, const struct route_failure *failure), void *arg);

struct findings;
struct sick_endpoints;

struct failure_context {
    const struct routing *routing;
    const struct sick_endpoints *sick;
    struct findings *findings;
    struct outage_check outage;
};

/* A visitor for failures_each, with a struct failure_context. */
void failure_add_problem(void *arg, const struct route_failure *failure);

/* What all nodes report of a Route, TcpRoute or Backend, as a new array of texts, or NULL. */
json_t *failures_of(const struct reports *reports, const char *kind, const char *id);

/* In the `backends` of an explanation, marks the endpoints that fail every request of the route on
 * some node. */
void failures_mark_endpoints(const struct reports *reports, const char *kind, const char *id,
                             const json_t *backends);

/* ---- Merges the responses of all nodes into one response of the API. Pure. ---- */

struct tier_responses {
    const json_t *params;
    const struct rpc_result *results; /* this node first */
    size_t count;
    uint64_t wall_ms;
};

/* Each result lists the members in "nodes", with "error" for those that did not respond. */
json_t *merge_traffic(const struct tier_responses *from);
json_t *merge_history(const struct tier_responses *from);
json_t *merge_top(const struct tier_responses *from);
/* For audit records and tailed requests: the latest `limit` of all "items", oldest first. */
json_t *merge_records(const struct tier_responses *from);

/* For explain: a list with one sentence per member about what its cache has for a URL. */
json_t *merge_cache_steps(const struct tier_responses *from);

/*
 * With Shards, only the owners of a route probe its endpoints. The owners report the results, so
 * that every node can show them. A new owner that finds no votes keeps an
 * endpoint that was reported as down out of traffic until its first probe.
 */

struct owner_health;

/* Registers with `routing`, which must be freed first. */
struct owner_health *owner_health_new(struct routing *routing, struct reports *reports);
void owner_health_free(struct owner_health *health);

/* Call once per second. Examines a bounded number of endpoints. */
void owner_health_tick(struct owner_health *health);

/*
 * The tail sessions of this node. A session starts with its first poll, buffers requests between
 * polls, and ends when it is no longer polled.
 */

struct tail_session {
    json_t *params; /* session, host, namespace; NULL: unused */
    json_t *items;
    size_t bytes;
    uint64_t dropped;
    unsigned idle_ticks;
};

/* Starts as zero. */
struct tails {
    struct tail_session sessions[PROXY_TAILS_MAX];
};

void tails_deinit(struct tails *tails);

/* Returns what was buffered since the last poll. RC_BUSY: there are too many sessions. */
MUST_CHECK int tails_poll(struct tails *tails, struct proxy *proxy, json_t *params,
                          json_t **ret_response, struct err_info *err);

/* As `request` of struct proxy_flow_visitor. */
bool tails_add(struct tails *tails, size_t tail, const char *line, size_t len);

/* Call once per second. */
void tails_tick(struct tails *tails, struct proxy *proxy);

#endif
