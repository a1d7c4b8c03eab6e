/*
 * Ends the connections with a node that has vanished without closing them. Thread: the worker.
 */
#ifndef SKEIN_NODE_PROXY_LOST_NODE_H
#define SKEIN_NODE_PROXY_LOST_NODE_H

#include "node/proxy/worker/worker.h"

/* Handles and frees a message of proxy_abort_node. */
void lost_node_on_mail(struct worker *worker, struct worker_mail *message);

#endif
