/*
 * Records when named things last changed, so that a cached result can tell whether its inputs are
 * still the same. Each name is hashed into two slots, as in a Bloom filter, so a collision is rare
 * and can only cause needless work.
 *
 * The table is process-wide, and it records nothing before the first call of change_marks_now.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_CHANGE_MARKS_H
#define SKEIN_NODE_CONTROL_CLUSTER_CHANGE_MARKS_H

#include "node/base/defs.h"

struct object;

/* Besides hosts, Backends and namespaces, these names are marked. */
#define CHANGE_ACME     "ACME state"
#define CHANGE_PROBLEMS "any problem"
#define CHANGE_REPORTS  "any report"

/* Each half of the result is a slot. */
uint32_t change_slot(const char *name);

void change_mark(const char *name);
void change_mark_slot(uint32_t slot);
void change_mark_all(void);

/* Marks what a cluster-wide object affects. The routing index marks hosts and Backends. */
void change_mark_object(const struct object *object);

/* A logical time above 0 that lies between all earlier and all later marks. */
uint64_t change_marks_now(void);

/* `slots` has both halves of each name, and `count` counts halves. */
bool change_marked_since(const uint16_t *slots, size_t count, uint64_t time);

#endif
