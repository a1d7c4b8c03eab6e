/*
 * Looks up an address in the bans and in Settings.denyFrom; see the header.
 */
#include "node/proxy/worker/blocked_clients.h"

#include "node/proxy/route/matchers.h"

enum reason address_block_reason(struct worker *worker, const struct addr *address, bool is_proxy)
{
    const struct policy_base *base = worker_settings(worker)->base;
    const struct ban_set *bans = atomic_load(&worker->proxy->bans);
    if (bans != NULL && !is_proxy && cidr_set_has(bans->networks, address)) {
        return REASON_BANNED;
    }
    bool is_denied = (base != NULL && cidr_set_has(base->deny, address)) ||
                     (bans != NULL && cidr_set_has(bans->denied, address));
    return is_denied ? REASON_DENIED : REASON_NONE;
}

bool is_listed_sender(const struct cidr_set *senders, const struct addr *address)
{
    return senders != NULL &&
           cidr_set_longest(senders, address) >= narrow_bits_min(cidr_of_addr(address).len);
}

static bool node_trusts_proxy(struct worker *worker, const struct addr *address)
{
    const struct policy_base *base = worker_settings(worker)->base;
    return (base != NULL && is_listed_sender(base->trusted, address)) ||
           proxy_lists_sender(worker->proxy, address);
}

enum reason client_block_reason(struct worker *worker, const struct addr *client)
{
    enum reason reason = address_block_reason(worker, client, false);
    if (reason == REASON_BANNED && node_trusts_proxy(worker, client)) {
        return address_block_reason(worker, client, true);
    }
    return reason;
}

bool host_trusts_proxy(const struct host *host, const struct addr *address)
{
    const struct matchers *matchers = matchers_with_client_source(&host->rules);
    for (size_t i = 0; matchers != NULL && i < matchers->count; i++) {
        const struct fwd_source *source = matchers->items[i].client_source;
        if (source != NULL && is_listed_proxy(source->trusted, address)) {
            return true;
        }
    }
    return false;
}

enum reason peer_block_reason(struct worker *worker, const struct addr *peer, uint64_t table,
                              const char *tls_name)
{
    enum reason reason = client_block_reason(worker, peer);
    const struct policy_base *base = reason != REASON_NONE ? worker_settings(worker)->base : NULL;
    if (base != NULL && cidr_set_has(base->trusted, peer)) {
        return REASON_NONE;
    }
    if (reason != REASON_BANNED || !client_sources_exist()) {
        return reason;
    }
    const struct host *host = NULL;
    if (tls_name != NULL && tls_name[0] != '\0') {
        host = hosts_find_tls(&worker->catalog->hosts, table, tls_name);
    }
    return address_block_reason(worker, peer, host == NULL || host_trusts_proxy(host, peer));
}

enum reason count_block(struct worker *worker, enum reason reason)
{
    if (reason != REASON_NONE) {
        stat_add(&worker->stats, reason == REASON_BANNED ? STAT_CLIENT_BANNED : STAT_CLIENT_DENIED,
                 1);
    }
    return reason;
}
