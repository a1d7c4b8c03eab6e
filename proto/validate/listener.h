/*
 * The limits of Listener objects, and the names that are reserved for the nodes' own listeners.
 */
#ifndef SKEIN_PROTO_VALIDATE_LISTENER_H
#define SKEIN_PROTO_VALIDATE_LISTENER_H

#include <string.h>

enum {
    LISTENER_OBJECTS_MAX = 256,
    LISTENER_ADDRESSES_MAX = 16,
    LISTENER_CERTIFICATES_MAX = 64,
    ROUTE_LISTENERS_MAX = 16,
};

/* A set of the nodes' own listeners: listen.http and listen.https. */
enum { BUILTIN_HTTP = 1, BUILTIN_HTTPS = 2, BUILTIN_BOTH = 3 };

/* Returns 0 for the name of a Listener object. */
static inline unsigned listener_builtin(const char *name)
{
    if (strcmp(name, "http") == 0) {
        return BUILTIN_HTTP;
    }
    return strcmp(name, "https") == 0 ? BUILTIN_HTTPS : 0;
}

#endif
