/*
 * Publishes the bans, and ends the open traffic of blocked clients.
 */
#include "node/base/mem.h"
#include "node/proxy/api/proxy_bans.h"
#include "node/proxy/client/client_conn.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/worker/blocked_clients.h"

static void ban_set_release(struct qsbr_node *node)
{
    struct ban_set *bans = CONTAINER_OF(node, struct ban_set, retired);
    cidr_set_free(bans->networks);
    cidr_set_free(bans->denied);
    mem_free(bans);
}

void proxy_set_bans(struct proxy *proxy, struct cidr_set *networks, struct cidr_set *denied)
{
    const struct ban_set next = {.networks = networks, .denied = denied};
    struct ban_set *old = atomic_exchange(
        &proxy->bans, networks != NULL || denied != NULL ? mem_dup(&next, sizeof(next)) : NULL);
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, ban_set_release);
        proxy_reclaim(proxy);
    }
}

struct proxy_blocked proxy_blocked_networks(const struct proxy *proxy)
{
    const struct ban_set *bans = atomic_load(&proxy->bans);
    const struct policy_base *base = atomic_load(&proxy->settings)->base;
    return (struct proxy_blocked){.banned = bans != NULL ? bans->networks : NULL,
                                  .denied = base != NULL ? base->deny : NULL,
                                  .version = proxy->blocked_version};
}

static void end_blocked_clients(struct worker *worker, const void *arg UNUSED)
{
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        next = conn->next;
        conn->ops->end_blocked(conn);
    }
    for (struct tcp *tcp = worker->tcps, *next = NULL; tcp != NULL; tcp = next) {
        next = tcp->next;
        enum reason reason = count_block(worker, client_block_reason(worker, &tcp->peer));
        if (reason != REASON_NONE) {
            tcp->failure = reason;
            tcp->reset = true;
            tcp_end(tcp, EXCHANGE_END_PROXY);
        }
    }
    udp_end_blocked(worker);
}

void proxy_end_blocked_clients(struct proxy *proxy)
{
    proxy->blocked_version++;
    if (proxy->running) {
        workers_call_mt(proxy, end_blocked_clients, NULL, 0);
    }
}
