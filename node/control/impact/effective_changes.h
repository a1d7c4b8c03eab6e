/*
 * Translates a write into its effect on the table of objects, which holds effective Routes. Limits,
 * quotas, claims and predictions then need no knowledge of Policies. Thread: the control thread,
 * after routing_flush; the objects must not change while the work is paused.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_EFFECTIVE_CHANGES_H
#define SKEIN_NODE_CONTROL_IMPACT_EFFECTIVE_CHANGES_H

#include "admin/server/admin.h"
#include "proto/policy_set.h"

struct objects;

struct effective_changes {
    /*
     * Valid when effective_changes_next has returned false: the changes of the write with effective
     * Routes, and then the other Routes whose effective form changes, with the role ADMIN_REPEAT.
     */
    const struct admin_change *changes;
    size_t count;

    struct objects *objects;
    const struct admin_change *written;
    size_t written_count;
    struct admin_change *items;    /* NULL if no Policy is involved */
    struct derived_route *derived; /* parallel to `items` */
    size_t size;
    struct changed_policies *namespaces;
    struct changed_policies *scanned;
    json_t *written_routes;
    json_t *growth;  /* of the number of Routes, by the id of a Policy */
    size_t position; /* runs through the write twice */
    char scan_id[OBJECT_ID_MAX + 1];
};

/* The changes are borrowed. */
void effective_changes_init(struct effective_changes *effect, struct objects *objects,
                            const struct admin_change *changes, size_t count);
/* Does one item of work. Returns false if none is left. */
bool effective_changes_next(struct effective_changes *effect);
void effective_changes_deinit(struct effective_changes *effect);

/* The Route of one change, or NULL if it has no Policy or the change is of another kind. */
const struct effective_route *effective_changes_route(const struct effective_changes *effect,
                                                      size_t index);

/* Whether the change gives its Route more Policies by host than the limit, and more than it had.
 * Its effective form then lacks some of them, and the write must be refused. */
bool effective_changes_is_crowded(const struct effective_changes *effect, size_t index);

/* The Policies that the namespace of an object has after the write. */
const struct policy_set *effective_changes_policies(const struct effective_changes *effect,
                                                    const char *id);

/* The number of Routes that the Policy with this id covers after the write. */
size_t effective_changes_route_count(const struct effective_changes *effect, const char *id);

#endif
