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

/* Returns REASON_BANNED, REASON_DENIED or REASON_NONE. No ban applies with `is_proxy`. */
enum reason address_block_reason(struct worker *worker, const struct addr *address, bool is_proxy);

/* The same for a peer's own traffic. No ban applies to a proxy that the whole node trusts by a
 * narrow entry. */
enum reason client_block_reason(struct worker *worker, const struct addr *client);

/* The same for a whole HTTP connection, which may also carry the requests of a proxy's clients.
 * `tls_name` is the server name, or NULL if it is unknown; `table` has its host. Each request is
 * checked later, so the connection passes if it may be for a route that trusts the peer. */
enum reason peer_block_reason(struct worker *worker, const struct addr *peer, uint64_t table,
                              const char *tls_name);

/* Whether the clientAddress of any of the host's routes trusts the address. */
bool host_trusts_proxy(const struct host *host, const struct addr *address);

enum { PROXY_BITS_MIN = 7 };

/* Whether a route's entry spares the requests that a banned peer forwards for others. One that is
 * wider than any private network, such as 0.0.0.0/0, names no proxy. Any banned client could
 * otherwise pass as one by sending a header. */
static inline bool is_listed_proxy(const struct cidr_set *trusted, const struct addr *address)
{
    return trusted != NULL && cidr_set_longest(trusted, address) >= PROXY_BITS_MIN;
}

/* The shortest prefix of a narrow entry, for addresses of 4 or 16 bytes. */
static inline int narrow_bits_min(size_t address_len)
{
    return address_len == 4 ? 24 : 64;
}

/* Whether an entry of trusted proxies or PROXY senders also spares the peer's own traffic. A wide
 * network usually contains clients too, so only a narrow one counts. */
bool is_listed_sender(const struct cidr_set *senders, const struct addr *address);

/* The same for the senders of the node's setting and of all Listeners; in node/proxy/bans.c. */
bool proxy_lists_sender(const struct proxy *proxy, const struct addr *address);

/* Counts a result of the functions above, and returns it. */
enum reason count_block(struct worker *worker, enum reason reason);

#endif
