/*
 * Starts, ticks and cancels guards on behalf of the node.
 */
#include "node/app/guard_ops.h"

#include "admin/server/oldest_member.h"
#include "node/app/write_track.h"
#include "node/base/capability.h"
#include "node/proxy/api/proxy_flows.h"

static int commit_rollback(void *node, const struct admin_change *changes, size_t count,
                           const struct row_batch *rows, struct err_info *err)
{
    uint64_t token = 0;
    return node_write_changes(node, changes, count, rows, &token, err);
}

void guard_ops_start(struct node *node)
{
    node->guards = guards_new(&(struct guard_parts){.net = node->net,
                                                    .objects = node->objects,
                                                    .seal = node->seal,
                                                    .routing = node->routing,
                                                    .meter = tier_meter(node->tier),
                                                    .commit = commit_rollback,
                                                    .predict = node_admin_ops.predict,
                                                    .ctx = node});
}

void guard_ops_tick(struct node *node)
{
    if (node->proxy == NULL) {
        return;
    }
    const struct gossip *core = gossip_net_core(node->net);
    struct store_health disk;
    struct err_info err = {0};
    guards_tick(node->guards, proxy_unrouted(node->proxy),
                node->phase == NODE_SERVING && replica_is_writable(node, &disk) &&
                    gossip_writable(core) && gossip_check_writes(core, &err) == RC_OK);
}

int guard_ops_commit(void *ctx, const struct admin_change *changes, size_t count,
                     struct admin_guard *guard, enum admin_ack ack, admin_done done, void *arg,
                     struct err_info *err)
{
    struct node *node = ctx;
    struct member_version oldest;
    if (oldest_member(&node_admin_ops, node, &oldest) &&
        !version_supports(oldest.version, CAPABILITY_GUARDS)) {
        return err_set(err, RC_INVALID,
                       "guard: node %s runs version %s, which cannot report its traffic to a "
                       "guard; upgrade it first",
                       oldest.name, oldest.version);
    }
    size_t changed = 0;
    while (changed < count && changes[changed].role == ADMIN_WRITE) {
        changed++;
    }
    struct row_batch rows = {0};
    uint64_t token = 0;
    routing_flush(node->routing);
    int rc = guards_start(node->guards, changes, changed, guard, &rows, err);
    if (rc == RC_OK && done != NULL) {
        rc = node_write_changes(node, changes, count, &rows, &token, err);
    }
    if (rc == RC_OK && done != NULL) {
        node_write_track(node, token, ack, done, arg);
    }
    row_batch_deinit(&rows);
    return rc;
}

json_t *guard_ops_list(void *ctx, const char *namespace_, const char *id)
{
    const struct node *node = ctx;
    routing_flush(node->routing); /* so that a rollback which is reported is in effect */
    return guards_list(node->guards, namespace_, id);
}

int guard_ops_cancel(void *ctx, const char *id, const char *user, admin_done done, void *arg,
                     struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = guards_cancel(node->guards, id, user, &token, err);
    if (rc == RC_OK) {
        node_write_track(node, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}
