/*
 * Counts the objects of each kind in each namespace as they change. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_CENSUS_H
#define SKEIN_NODE_CONTROL_STATUS_CENSUS_H

#include "proto/object.h"

/* NULL is an empty census. */
struct census;

/* `now` is NULL for a deletion, and `before` for a creation. */
void census_change(struct census **census, const struct object *now, const struct object *before);
void census_clear(struct census **census);

size_t census_count(const struct census *census, const struct kind *kind, const char *namespace_);

/* Visits the namespaces that have objects, in no particular order, until `visit` returns false. */
void census_each(const struct census *census, bool (*visit)(void *arg, const char *namespace_),
                 void *arg);

#endif
