/*
 * Starts, lists and cancels guards for the admin API.
 */
#include "node/control/guard/guards.h"

#include "admin/server/oldest_member.h"
#include "node/base/capability.h"
#include "node/control/routing/routing.h"
#include "node/control/writes/writes.h"

int guard_ops_commit(void *ctx, const struct admin_change *changes, size_t count,
                     struct admin_guard *guard, enum admin_ack ack, admin_done done, void *arg,
                     struct err_info *err)
{
    struct control *control = ctx;
    struct member_version oldest;
    if (oldest_member(control->ops, control, &oldest) &&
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
    routing_flush(control->routing);
    int rc = guards_start(control->guards, changes, changed, guard, &rows, err);
    if (rc == RC_OK && done != NULL) {
        rc = write_changes(control, changes, count, &rows, &token, err);
    }
    if (rc == RC_OK && done != NULL) {
        write_track(control, token, ack, done, arg);
    }
    row_batch_deinit(&rows);
    return rc;
}

json_t *guard_ops_list(void *ctx, const char *namespace_, const char *id)
{
    const struct control *control = ctx;
    routing_flush(control->routing); /* so that a rollback which is reported is in effect */
    return guards_list(control->guards, namespace_, id);
}

int guard_ops_cancel(void *ctx, const char *id, const char *user, admin_done done, void *arg,
                     struct err_info *err)
{
    struct control *control = ctx;
    uint64_t token = 0;
    int rc = guards_cancel(control->guards, id, user, &token, err);
    if (rc == RC_OK) {
        write_track(control, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}
