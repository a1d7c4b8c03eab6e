/*
 * Creates the parts of the control plane and gives each one its dependencies.
 */
#include "node/app/guard_ops.h"
#include "node/app/isolation.h"
#include "node/app/node.h"
#include "node/app/peer_check.h"
#include "node/app/purge_ops.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/rng.h"

static int start_store(struct node *node, struct gossip_self *ret_self, struct err_info *err)
{
    int rc = replica_open(node, ret_self, err);
    if (rc == RC_OK && store_is_isolated(node->settings->data_dir) != node->settings->isolated) {
        rc = err_set(err, RC_BUSY, "node.dataDir: it was restored during this start; start again");
    } else if (rc == RC_OK && node->settings->isolated) {
        log_warn("this node is isolated", "folder=%s effect=\"%s\"", node->settings->data_dir,
                 "it ignores cluster.join, opens no gossip port, holds no virtual address and "
                 "orders no certificate");
    }
    if (rc == RC_OK || rc == RC_BUSY) {
        node->exit_code = rc == RC_BUSY ? NODE_EXIT_BUSY : NODE_EXIT_OK;
        return rc;
    }
    node->exit_code = NODE_EXIT_DISK;
    return rc;
}

static int start_gossip(struct node *node, const struct key_ring *keys,
                        const struct gossip_self *self, struct err_info *err)
{
    struct gossip_net_config config = {
        .bind = node->resolved->cluster_bind,
        .keys = keys,
        .self = *self,
        .join = node->resolved->cluster_join,
        .join_count = node->resolved->cluster_join_count,
        .seed = rng_secret_u64(),
        .isolated = node->settings->isolated,
    };
    (void)gossip_profile(node->settings->cluster_profile, &config.settings); /* was checked */
    config.settings.churn_kind = kind_by_name("Endpoint")->number;
    config.settings.packed_kinds = UINT64_C(1) << kind_by_name("Route")->number |
                                   UINT64_C(1) << kind_by_name("Backend")->number |
                                   UINT64_C(1) << kind_by_name("Endpoint")->number |
                                   UINT64_C(1) << LIST_ROW_KIND | UINT64_C(1) << HISTORY_ROW_KIND;
    /* Part of the protocol: the kinds 1 to 31 of objects, and the rows that come and go with them.
     */
    config.settings.object_kinds = UINT32_MAX | UINT64_C(1) << CONFLICTS_ROW_KIND |
                                   UINT64_C(1) << LIST_ROW_KIND | UINT64_C(1) << GUARD_ROW_KIND |
                                   UINT64_C(1) << ACME_ROW_KIND;
    config.settings.vector_kind = LIST_ROW_KIND;
    int rc = gossip_net_new(&node->loop, &config, &node_gossip_ops, node, &node->net, err);
    if (rc != RC_OK) {
        return rc;
    }
    tickets_free(node->tickets);
    node->tickets = tickets_new(gossip_net_core(node->net), node->objects, node->seal);
    history_free(node->history);
    node->history = history_new(gossip_net_core(node->net), node->objects, node->seal);
    conflicts_free(node->conflicts);
    node->conflicts = conflicts_new(gossip_net_core(node->net), node->objects, node->seal);
    purges_start(node);
    return RC_OK;
}

/* Loads the database. If an entry does not load, starts with an empty one for peers to fill. */
static int start_replica(struct node *node, const struct key_ring *keys, struct err_info *err)
{
    struct gossip_self self;
    int rc = start_store(node, &self, err);
    rc = rc != RC_OK ? rc : start_gossip(node, keys, &self, err);
    routing_use_objects(node->routing, node->objects);
    rc = rc != RC_OK ? rc : replica_load(node, err);
    if (rc == RC_OK || node->net == NULL || takeover_is_active(node) ||
        (rc != RC_CORRUPT && rc != RC_INVALID)) {
        return rc;
    }
    struct err_info reason = *err;
    gossip_net_free(node->net);
    node->net = NULL;
    routing_free(node->routing);
    node->routing = routing_new();
    routing_observe(node->routing, &node->loop, &resolver_system, NULL);
    objects_free(node->objects);
    census_clear(&node->census);
    node->objects = objects_new();
    objects_use_seal(node->objects, node->seal);
    routing_use_objects(node->routing, node->objects);
    rc = replica_reopen_empty(node, reason.text, &self, err);
    return rc != RC_OK ? rc : start_gossip(node, keys, &self, err);
}

static int start_ownership(struct node *node, struct err_info *err)
{
    const struct ownership_parts parts = {
        .loop = &node->loop,
        .core = gossip_net_core(node->net),
        .facts = node->facts,
        .objects = node->objects,
        .routing = node->routing,
    };
    const struct ownership_config config = {
        .name = node->settings->node_name,
        .labels = node->settings->node_labels,
        .capacity = node->settings->capacity,
        .udp_port = node->resolved->hop_udp_port,
        .join_ms = node->settings->owner_join_ms,
        .loss_ms = node->settings->owner_loss_ms,
    };
    return ownership_new(&parts, &config, &node->ownership, err);
}

/* For forwarded traffic and crash reports. */
static void use_peer_keys(struct node *node, const struct key_ring *ring)
{
    _Static_assert(sizeof(ring->keys) == (size_t)PROXY_HOP_KEYS_MAX * PROXY_HOP_KEY_BYTES,
                   "a ring");
    struct key_ring keys;
    isolation_peer_keys(node->settings, ring, &keys);
    key_ring_derive(KEY_FOR_HOP, &keys, &node->hop_keys);
    crash_guard_use_keys(node->crashes, &keys);
    key_ring_wipe(&keys);
}

static void on_keys_changed(void *ctx, const struct key_ring *ring)
{
    struct node *node = ctx;
    gossip_net_set_keys(node->net, ring);
    routing_use_keys(node->routing, ring);
    vips_use_keys(node->vips, ring);
    use_peer_keys(node, ring);
    if (node->proxy != NULL) {
        proxy_set_hop_keys(node->proxy, node->hop_keys.keys[0], node->hop_keys.count);
        oidc_update_keys(node->oidc);
    }
}

static void track_acme_write(void *node, uint64_t token, admin_done done, void *arg)
{
    node_write_track(node, token, ADMIN_ACK_RUNNING, done, arg);
}

static bool can_write(void *ctx)
{
    const struct node *node = ctx;
    struct store_health disk;
    return node->phase == NODE_SERVING && node->readiness.problem == NULL &&
           !node->settings->isolated && replica_is_writable(node, &disk);
}

static void start_acme(struct node *node)
{
    const struct acme_parts parts = {
        .loop = &node->loop,
        .core = gossip_net_core(node->net),
        .seal = node->seal,
        .objects = node->objects,
        .routing = node->routing,
        .ops = &node_admin_ops,
        .track_write = track_acme_write,
        .can_write = can_write,
        .ctx = node,
    };
    node->acme = acme_new(&parts);
}

static void on_vip_moved(void *ctx, const char *name)
{
    struct node *node = ctx;
    if (node->admin != NULL) {
        admin_notify_move(node->admin, name, ++node->change_count);
    }
}

static void start_vips(struct node *node, const struct key_ring *keys)
{
    const struct vips_parts parts = {
        .moved = on_vip_moved,
        .ctx = node,
        .loop = &node->loop,
        .core = gossip_net_core(node->net),
        .objects = node->objects,
        .settings = node->settings,
        .resolved = node->resolved,
    };
    node->vips = vips_new(&parts, keys);
    node->fact_handlers[FACT_VIP] =
        (struct node_fact_handler){.heard = vips_heard, .arg = node->vips};
}

static void start_crash_guard(struct node *node, const struct key_ring *keys)
{
    node->crashes = crash_guard_new(node->net, node->objects, node->settings->data_dir);
    node->fact_handlers[FACT_CRASHES] =
        (struct node_fact_handler){.heard = crash_guard_heard, .arg = node->crashes};
    use_peer_keys(node, keys);
}

int wiring_start(struct node *node, struct err_info *err)
{
    const struct keyring_home home = {.key_file = node->settings->cluster_key_file,
                                      .data_dir = node->settings->data_dir};
    node->default_cert = (struct default_cert){.ops = &node_admin_ops, .ctx = node};
    struct key_ring keys;
    int rc = keyring_new(&home, &node->keyring, &keys, err);
    if (rc != RC_OK) {
        node->exit_code = NODE_EXIT_KEY;
        return rc;
    }
    rc = row_seal_new(&keys, &node->seal, err);
    if (rc == RC_OK) {
        objects_use_seal(node->objects, node->seal);
        rc = start_replica(node, &keys, err);
    } else {
        node->seal = NULL;
    }
    if (rc == RC_OK) {
        routing_use_keys(node->routing, &keys);
        start_vips(node, &keys);
        start_crash_guard(node, &keys);
    }
    key_ring_wipe(&keys);
    if (rc != RC_OK) {
        return rc;
    }
    const struct keyring_parts keyring_parts = {
        .loop = &node->loop,
        .core = gossip_net_core(node->net),
        .seal = node->seal,
        .keys_changed = on_keys_changed,
        .reread = replica_reread,
        .ctx = node,
    };
    node->admin_cert = (struct admin_cert){.core = keyring_parts.core, .seal = node->seal};
    node->admin_tls.shared = node->resolved->admin_tls_shared ? &node->admin_cert : NULL;
    start_acme(node); /* before the sealed rows are read */
    keyring_loaded(node->keyring, &keyring_parts);
    crash_guard_load(node->crashes);
    rc = start_ownership(node, err);
    if (rc != RC_OK) {
        return rc;
    }
    node->votes = votes_new(gossip_net_core(node->net), node->facts);
    node->fact_handlers[FACT_HEALTH] =
        (struct node_fact_handler){.heard = votes_heard, .arg = node->votes};
    routing_share(node->routing, &node->loop, node->votes);
    node->tier = tier_new(node);
    node->oidc = oidc_new(&(struct oidc_parts){&node->loop, node->net, node->objects, node->routing,
                                               node->keyring, tier_reports(node->tier)});
    guard_ops_start(node);
    peer_check_serve(node);
    node->drain = (struct drain){
        .settings = node->settings,
        .notify = &node->notify,
        .core = gossip_net_core(node->net),
        .objects = node->objects,
        .routing = node->routing,
        .ownership = node->ownership,
        .vips = node->vips,
        .reachability = reachability_new(&node->loop, node->net, node->routing, node->ownership),
    };
    return RC_OK;
}
