/*
 * Tells the control thread which backends have an endpoint that cannot be reached.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_FAILURES_H
#define SKEIN_NODE_PROXY_API_PROXY_FAILURES_H

struct backend;
struct proxy;

/* Lists the backend for proxy_take_failures. The caller keeps the backend
 * alive during the call. Thread: the control thread, or a worker that is online. */
void backend_report_failure(struct backend *backend);

/* Visits the name of each backend that was reported since the last call. `visit` may report it
 * again for the next call. */
void proxy_take_failures(struct proxy *proxy, void (*visit)(void *ctx, const char *name),
                         void *ctx);

#endif
