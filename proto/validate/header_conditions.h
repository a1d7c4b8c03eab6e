/*
 * Finds the conditions of all header edits of a Route or of Settings. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_HEADER_CONDITIONS_H
#define SKEIN_PROTO_VALIDATE_HEADER_CONDITIONS_H

#include "proto/fault.h"
#include "proto/objects.pb-c.h"

enum { HEADER_CONDITIONS_MAX = 128 };

struct conditional_edits {
    size_t count; /* may exceed the size of `items` */
    const Skein__HeaderAction *items[HEADER_CONDITIONS_MAX];
};

/* Both add to a list whose count is set. `headers` may be NULL. */
void conditional_edits_add(struct conditional_edits *list, const Skein__HeaderActions *headers);
void conditional_edits_add_route(struct conditional_edits *list, const Skein__RouteSpec *route);

/* Settings cannot exceed the limit, because they have only two lists. */
void check_conditional_edits(struct faults *faults, const Skein__RouteSpec *route);

#endif
