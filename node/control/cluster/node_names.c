/*
 * Builds a list of node names that ends with a count when it is full.
 */
#include "node/control/cluster/node_names.h"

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
