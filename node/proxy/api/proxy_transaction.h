/*
 * Publishes several changes to the workers together.
 *
 * Between the two calls, proxy_host_set, backend_set and proxy_set_defaults only prepare their
 * changes, and the workers keep serving the previous state. The commit switches all hosts with one
 * store, so a request can never match a new wildcard while an exact host is still missing. Backends
 * and defaults switch immediately before. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_TRANSACTION_H
#define SKEIN_NODE_PROXY_API_PROXY_TRANSACTION_H

struct proxy;

void proxy_begin(struct proxy *proxy);

/* Costs O(1) for one exact host. For several hosts or a wildcard it copies the table of hosts. */
void proxy_commit(struct proxy *proxy);
/* For changes that need not appear together. It copies nothing if they only replace hosts. */
void proxy_commit_independent(struct proxy *proxy);

#endif
