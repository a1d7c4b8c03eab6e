/*
 * Publishes AddressLists (cidr_list_publish), and indexes the objects that name them, so that a
 * change of a list compiles its users again in the same transaction. A preview tracks nothing.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_LISTS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_LISTS_H

#include "proto/compat/features.h"

struct routing;

/* Starts zeroed. */
struct routing_lists {
    struct indexed_list *by_id;
    struct list_user *users;
    struct list_user *outdated; /* a queue of the users of changed lists */
    unsigned changed_roles;     /* during routing_change: of the object's lists that have changed */
};

/* Reports a change of an AddressList. Either object may be NULL. */
void lists_change(struct routing *routing, const struct object *now, const struct object *before);

/* Records the references of an object. A Route is passed as it is served. */
void lists_add_user(struct routing *routing, const struct object *object);
/* Forgets them. Returns the roles of those lists that have changed since they were recorded. */
unsigned lists_remove_user(struct routing *routing, const struct object *object);

/* Indexes one outdated user again. The queue must be empty before a flush compiles anything. */
void lists_update_next(struct routing *routing);

/* Returns why the object cannot use one of its lists (mem_free), or NULL. If that list decides
 * which requests a Route matches, *extent is widened. `extent` may be NULL. */
char *lists_refusal(const struct routing *routing, const struct object *object,
                    enum match_extent *extent);

/* Visits the kind, id and roles (enum list_role) of each user, until visit returns false. */
typedef bool (*list_user_visit)(void *arg, const struct kind *kind, const char *id, unsigned roles);
void lists_each_user(const struct routing *routing, const char *id, list_user_visit visit,
                     void *arg);
size_t lists_count_users(const struct routing *routing, const char *id);

void lists_clear(struct routing *routing);

#endif
