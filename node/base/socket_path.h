/*
 * The paths of Unix sockets that are endpoints, and of the folders that hold them. Pure.
 */
#ifndef SKEIN_NODE_BASE_SOCKET_PATH_H
#define SKEIN_NODE_BASE_SOCKET_PATH_H

#include "node/base/defs.h"
#include "node/base/errors.h"

#include <string.h>

#define SOCKET_SCHEME "unix:"

enum { SOCKET_PATH_MAX = 107 }; /* bytes: sun_path without its NUL */

/* Accepts an absolute path without empty, "." or ".." segments. Its characters need no escape in an
 * API path, a log line or a metric's label. */
MUST_CHECK int socket_path_check(const char *path, struct err_info *err);

/* Whether `path` is the first `len` bytes of `place`, or lies below them. */
bool socket_path_is_within(const char *path, const char *place, size_t len);

/* The path in a canonical endpoint address such as "unix:/run/app.sock". NULL if the address is
 * NULL or of another kind. */
static inline const char *socket_path_of(const char *address)
{
    if (address == NULL || strncmp(address, SOCKET_SCHEME "/", strlen(SOCKET_SCHEME "/")) != 0) {
        return NULL;
    }
    return address + strlen(SOCKET_SCHEME);
}

/* The slash before the address in an Endpoint's name or id, or NULL. Only the address of a socket
 * has slashes itself, and no name before it has a colon. */
static inline const char *endpoint_address_slash(const char *id)
{
    const char *socket = strstr(id, "/" SOCKET_SCHEME "/");
    return socket != NULL ? socket : strrchr(id, '/');
}

#endif
