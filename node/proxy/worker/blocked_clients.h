/*
 * Bans and Settings.denyFrom, which refuse a client on every route and port. The address is always
 * that of a client, never that of a node that forwards its traffic. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_BLOCKED_CLIENTS_H
#define SKEIN_NODE_PROXY_WORKER_BLOCKED_CLIENTS_H

#include "node/proxy/worker/proxy_int.h"

/* Immutable once published. */
struct ban_set {
    struct qsbr_node retired;
    struct cidr_set *networks;
    struct cidr_set *denied; /* see proxy_set_bans */
};

/* False if no client can be blocked. `settings` is the result of worker_settings. */
static inline bool may_block_clients(const struct worker *worker, const struct settings *settings)
{
    return settings->base != NULL || atomic_load(&worker->proxy->bans) != NULL;
}

/* Returns REASON_BANNED, REASON_DENIED or REASON_NONE. */
enum reason client_block_reason(struct worker *worker, const struct addr *client);

/* The same for the peer of an HTTP connection. A trusted proxy is not blocked, because it also
 * carries the requests of other clients. */
enum reason peer_block_reason(struct worker *worker, const struct addr *peer);

/* Counts a result of these two functions, and returns it. */
enum reason count_block(struct worker *worker, enum reason reason);

#endif
