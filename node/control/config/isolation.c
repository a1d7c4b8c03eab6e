/*
 * Removes the settings and keys with which an isolated node could reach a cluster.
 */
#include "node/control/config/isolation.h"

#include "node/base/mem.h"
#include "store/store.h"

void isolation_apply(struct settings *settings)
{
    settings->isolated = store_is_isolated(settings->data_dir);
    if (!settings->isolated) {
        return;
    }
    while (settings->cluster_join.count > 0) {
        mem_free(settings->cluster_join.items[--settings->cluster_join.count]);
    }
    settings->cluster_bootstrap_node[0] = '\0';
    mem_free(settings->listen_cluster);
    settings->listen_cluster = mem_strdup("127.0.0.1:0");
}

void isolation_peer_keys(const struct settings *settings, const struct key_ring *keys,
                         struct key_ring *ret_keys)
{
    if (settings->isolated) {
        *ret_keys = (struct key_ring){.count = 1};
        key_generate(ret_keys->keys[0]);
    } else {
        *ret_keys = *keys;
    }
}
