/*
 * The state of the span export, for the status of Settings. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_PROXY_TRACING_H
#define SKEIN_NODE_PROXY_TRACE_PROXY_TRACING_H

struct proxy;

/* Returns why this node's spans are delayed or lost (mem_free), or NULL. proxy may be NULL. */
char *proxy_tracing_problem(struct proxy *proxy);

#endif
