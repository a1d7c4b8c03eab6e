/*
 * The rules for writes that change nothing on this node.
 */
#include "admin/server/write.h"

#include "node/base/mem.h"

#include <string.h>

enum { PRUNE_REPEATS_MAX = 1000 };

struct member_counts {
    size_t members; /* except those that have left */
    size_t alive;
    bool is_behind;
};

static struct member_counts count_members(const struct admin *admin)
{
    size_t count = 0;
    struct admin_member *members = view_members(&admin->view, &count);
    struct member_counts counts = {.is_behind = members[0].lag > 0};
    for (size_t i = 0; i < count; i++) {
        counts.members += strcmp(members[i].state, "left") != 0 ? 1 : 0;
        counts.alive += strcmp(members[i].state, "alive") == 0 ? 1 : 0;
    }
    mem_free(members);
    return counts;
}

bool unchanged_always_repeats(const struct write *write)
{
    if (!write->is_deliberate || write->dry_run || write->wait.ack != ADMIN_ACK_1 ||
        write->call->admin->view.ops->compare == NULL) {
        return false;
    }
    struct member_counts counts = count_members(write->call->admin);
    return counts.alive < counts.members || counts.is_behind;
}

bool unchanged_needs_comparison(const struct write *write)
{
    if (write->dry_run || write->is_compared || write->call->admin->view.ops->compare == NULL) {
        return false;
    }
    size_t unchanged = write->plan.unchanged_count;
    if (write->wait.ack != ADMIN_ACK_1) {
        return unchanged > 0 || write->prunes;
    }
    /* Otherwise each of two concurrent prunes would delete what the other one keeps. */
    return write->requests.pruned > 0 && unchanged > 0 && unchanged <= PRUNE_REPEATS_MAX;
}

bool unchanged_is_not_found(const struct write *write, struct err_info *err)
{
    const struct plan_requests *requests = &write->requests;
    if (requests->count != 1 || requests->deletes || requests->items[0].message != NULL ||
        write->plan.results[0].action != PLAN_UNCHANGED) {
        return false;
    }
    (void)err_set(err, RC_NOT_FOUND, "there is no %s \"%s\"%s", requests->items[0].kind->name,
                  requests->items[0].id,
                  write->repeats ? " on this node; the deletion is recorded for nodes that have it"
                                 : "");
    return true;
}

const char *unchanged_unconfirmed(const struct write *write)
{
    return write->prunes && write->is_compared && !write->comparison.is_up_to_date
               ? "this node was cut off or behind, so prune may have missed objects; repeat it"
               : NULL;
}

json_t *unchanged_warnings(const struct write *write)
{
    json_t *warnings = json_array();
    if (write->prunes && write->repeats) {
        (void)json_array_append_new(
            warnings, json_string("not every member is known to be in sync, and prune deletes "
                                  "only the objects that this node has"));
    }
    if (write->dry_run || write->repeats || write->is_compared ||
        write->plan.unchanged_count == 0 || write->call->admin->stopping) {
        return warnings;
    }
    struct member_counts counts = count_members(write->call->admin);
    if (counts.alive * 2 <= counts.members) {
        (void)json_array_append_new(
            warnings,
            json_sprintf("this node reaches only %d of %d members, and did not write what is "
                         "unchanged here; use --ack or ?ack= to override changes on other nodes",
                         (int)counts.alive, (int)counts.members));
    }
    return warnings;
}
