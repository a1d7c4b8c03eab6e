/*
 * Reports faults between nodes that do not stop this node: silent join addresses, lost transports
 * and syncs that do not succeed. The log, /readyz, the API and the metrics use the same findings.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_CLUSTER_WARNINGS_H
#define SKEIN_NODE_APP_CLUSTER_WARNINGS_H

#include "node/base/buf.h"

#include <jansson.h>

struct node;

/* A new array of sentences, the most serious one first. */
json_t *cluster_warnings(const struct node *node);

/* As admin_ops.cluster_warnings; ctx is the node. */
json_t *cluster_warnings_op(void *ctx, bool refresh);

/* Call every second. Logs each warning that two calls in a row have seen, and its end. */
void cluster_warnings_tick(struct node *node);

void cluster_warnings_metrics(const struct node *node, struct buf *out);

#endif
