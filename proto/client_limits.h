/*
 * Finds the limits on one client that each node counts by itself. Thread: pure.
 */
#ifndef SKEIN_PROTO_CLIENT_LIMITS_H
#define SKEIN_PROTO_CLIENT_LIMITS_H

#include "proto/object.h"

enum client_limit {
    CLIENT_LIMIT_ADDRESS_RATE,
    CLIENT_LIMIT_ADDRESS_CONNECTIONS,
    CLIENT_LIMIT_KEY_RATE, /* by a header, user or claim */
    CLIENT_LIMIT_KEY_CONNECTIONS,
    CLIENT_LIMIT_FLOWS,
    CLIENT_LIMIT_SETTINGS,
    CLIENT_LIMIT_KINDS,
};

/* Returns a bit for each kind that a route of any kind, or Settings, has. Others have none. */
unsigned client_limits_of(const struct object *object);

#endif
