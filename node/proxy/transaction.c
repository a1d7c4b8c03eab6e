/*
 * Publishes prepared hosts, backends and defaults together; see api/proxy_transaction.h.
 */
#include "node/proxy/api/proxy_transaction.h"

#include "node/proxy/route/backend.h"
#include "node/proxy/worker/proxy_int.h"

void proxy_begin(struct proxy *proxy)
{
    proxy->catalog.in_transaction = true;
}

static void commit(struct proxy *proxy, bool is_atomic)
{
    struct catalog *catalog = &proxy->catalog;
    catalog->in_transaction = false;
    if (catalog->changed_backends == NULL && catalog->hosts.change_count == 0 &&
        proxy->next_settings == NULL) {
        return;
    }
    struct host_table *table = hosts_prepare(&catalog->hosts, is_atomic);
    backends_publish(catalog);
    proxy_publish_settings(proxy);
    hosts_publish(&catalog->hosts, table);
    backends_retire(catalog);
    proxy_reclaim(proxy);
}

void proxy_commit(struct proxy *proxy)
{
    commit(proxy, true);
}

void proxy_commit_independent(struct proxy *proxy)
{
    commit(proxy, false);
}
