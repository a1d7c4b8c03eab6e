/*
 * The changes of one write, sorted by kind and id for lookups. Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_CHANGE_SET_H
#define SKEIN_NODE_CONTROL_IMPACT_CHANGE_SET_H

#include "admin/server/admin.h"

struct change_set {
    struct admin_change *items; /* release with mem_free; ids and messages are borrowed */
    size_t count;
};

struct change_set change_set_sort(const struct admin_change *changes, size_t count);

/* Returns NULL if the write leaves this object alone. */
const struct admin_change *change_set_find(const struct change_set *set, const struct kind *kind,
                                           const char *id);

/* The changes to the Endpoints of a Backend. The result points into `set`. */
struct change_set change_set_endpoints(const struct change_set *set, const char *backend);

#endif
