/*
 * The warnings about auth.oidc that follow from the objects alone. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_STATUS_OIDC_H
#define SKEIN_NODE_CONTROL_STATUS_STATUS_OIDC_H

#include "node/control/routing/routing.h"

/* Adds to the filled status of a Route. */
void status_oidc(const struct routing *routing, const struct object *object);

#endif
