/*
 * Looks up an address in the bans and in Settings.denyFrom; see the header.
 */
#include "node/proxy/worker/blocked_clients.h"

enum reason client_block_reason(struct worker *worker, const struct addr *client)
{
    const struct policy_base *base = worker_settings(worker)->base;
    const struct ban_set *bans = atomic_load(&worker->proxy->bans);
    if (bans != NULL && cidr_set_has(bans->networks, client)) {
        return REASON_BANNED;
    }
    bool is_denied = (base != NULL && cidr_set_has(base->deny, client)) ||
                     (bans != NULL && cidr_set_has(bans->denied, client));
    return is_denied ? REASON_DENIED : REASON_NONE;
}

enum reason peer_block_reason(struct worker *worker, const struct addr *peer)
{
    enum reason reason = client_block_reason(worker, peer);
    const struct policy_base *base = reason != REASON_NONE ? worker_settings(worker)->base : NULL;
    return base != NULL && cidr_set_has(base->trusted, peer) ? REASON_NONE : reason;
}

enum reason count_block(struct worker *worker, enum reason reason)
{
    if (reason != REASON_NONE) {
        stat_add(&worker->stats, reason == REASON_BANNED ? STAT_CLIENT_BANNED : STAT_CLIENT_DENIED,
                 1);
    }
    return reason;
}
