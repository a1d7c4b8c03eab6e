/*
 * The verdict on each endpoint, for its status, explain and guards. A node reports the verdicts
 * that last, so that nodes without the traffic, such as non-owners, show them too.
 *
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_VERDICTS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_VERDICTS_H

#include "node/base/endpoint_addr.h"
#include "node/control/traffic/outliers.h"
#include "node/control/traffic/reports.h"
#include "node/proxy/api/proxy_verdicts.h"

struct endpoint_node;
struct object;
struct pool;
struct routing;
struct verdicts;

/* Both arguments must outlive the result. */
struct verdicts *verdicts_new(struct routing *routing, struct reports *reports);
void verdicts_free(struct verdicts *verdicts);

/* The next tick examines the Backend of this flow. */
void verdicts_note_flow(struct verdicts *verdicts, const struct proxy_flow *flow);
/* The same for a Backend with a failed connect, which no flow may show: the Backends of
 * subrequests have none, and a TCP connection counts late. */
void verdicts_note_backend(struct verdicts *verdicts, const char *backend);
/* Call once per second. It examines only Backends that have traffic or a report. */
void verdicts_tick(struct verdicts *verdicts);

/* This node's present verdict on an address of a pool that has a backend. False: there is none. */
bool verdicts_local(const struct verdicts *verdicts, const struct pool *pool,
                    const struct endpoint_addr *addr, struct proxy_verdict *ret_verdict);
struct outlier verdicts_outlier(const struct verdicts *verdicts, const struct pool *pool,
                                const struct endpoint_addr *addr);
/* As outliers_note_avoided. */
void verdicts_note_avoided(struct verdicts *verdicts, const struct pool *pool,
                           const struct endpoint_addr *addr);
/* Call when an endpoint of this Backend is deleted. */
void verdicts_note_deletion(struct verdicts *verdicts, const char *backend);
/* Whether the key of a flow names an endpoint that its Backend no longer has. A former address of a
 * DNS name counts as such only for a minute after a deletion. */
bool verdicts_endpoint_is_gone(const struct verdicts *verdicts, const char *key);
/* Whether this node reports a lasting verdict on the endpoint. */
bool verdicts_is_reported(const struct verdicts *verdicts, const char *id);

/* The worst verdict that has lasted for some seconds on any node, or that of the health check. */
struct proxy_verdict verdicts_lasting(const struct verdicts *verdicts,
                                      const struct endpoint_node *node);

/* The worst lasting verdict that traffic gives an endpoint that is in use and not down. Any other
 * endpoint has VERDICT_SERVING here. */
struct proxy_verdict verdicts_of_traffic(const struct verdicts *verdicts, const char *id);

/* A clause such as "it fails", or "" for an endpoint that serves. */
const char *verdict_cause(struct proxy_verdict verdict);

/* Adds the verdicts to the status of an Endpoint. */
void verdicts_fill_status(const struct verdicts *verdicts, const struct object *endpoint);
/* Adds them to the endpoints of an explanation, and a step for each one that is avoided. */
void verdicts_explain(const struct verdicts *verdicts, json_t *explanation);

#endif
