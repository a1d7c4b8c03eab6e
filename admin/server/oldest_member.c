/*
 * Compares the versions that members report through gossip; see the header.
 */
#include "admin/server/oldest_member.h"

#include "admin/server/show.h"
#include "node/base/mem.h"

#include <stdio.h>

bool oldest_member(const struct admin_ops *ops, void *ctx, struct member_version *ret_oldest)
{
    size_t count = 0;
    struct admin_member *members = view_members(&(struct view){ops, ctx}, &count);
    *ret_oldest = (struct member_version){.version = SKEIN_VERSION};
    bool found = false;
    for (size_t i = 0; i < count; i++) {
        const struct admin_member *member = &members[i];
        if (admin_member_is_running(member) && !member->is_self && member->version[0] != '\0' &&
            version_is_older(member->version, ret_oldest->version)) {
            (void)snprintf(ret_oldest->name, sizeof(ret_oldest->name), "%s", member->name);
            (void)snprintf(ret_oldest->version, sizeof(ret_oldest->version), "%s", member->version);
            found = true;
        }
    }
    mem_free(members);
    return found;
}
