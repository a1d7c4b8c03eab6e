/*
 * Reads the member table of the gossip core; see the header.
 */
#include "node/control/cluster/membership.h"

#include <stdio.h>
#include <string.h>

void node_names_add(struct node_names *names, const char *name)
{
    char *end = names->text + names->named_len;
    size_t room = sizeof(names->text) - names->named_len;
    if (names->count++ == names->named && strlen(name) + sizeof(",  and 1024 more") <= room) {
        names->named_len += (size_t)snprintf(end, room, "%s%s", names->named > 0 ? ", " : "", name);
        names->named++;
    } else {
        (void)snprintf(end, room, " and %zu more", names->count - names->named);
    }
}

size_t member_rank_of_self(const struct gossip *core)
{
    size_t rank = 0;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        rank += member->state == MEMBER_ALIVE && member->id < gossip_origin(core).node ? 1 : 0;
    }
    return rank;
}
