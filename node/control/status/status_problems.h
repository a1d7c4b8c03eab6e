/*
 * Finds the Backends of a route that cannot take traffic. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_STATUS_PROBLEMS_H
#define SKEIN_NODE_CONTROL_STATUS_STATUS_PROBLEMS_H

#include "node/control/routing/routing.h"
#include "proto/object.h"

#include <jansson.h>

/*
 * Appends one text to the array `problems` for each such Backend. A missing Backend is not among
 * them. The object `cache` keeps the results for large Backends, which many routes may share; the
 * caller clears it when they may be out of date.
 */
void status_backend_problems(const struct routing *routing, const struct object *route,
                             json_t *cache, json_t *problems);

/* Adds a warning to a route of any kind for each Backend whose protocol it cannot use, and to a
 * UdpRoute if this node needs its port. */
void status_udp_warnings(const struct routing *routing, const struct object *route);

#endif
