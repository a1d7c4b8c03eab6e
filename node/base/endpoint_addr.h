/*
 * The address of an endpoint: an IP address with a port, or a Unix socket. Pure.
 */
#ifndef SKEIN_NODE_BASE_ENDPOINT_ADDR_H
#define SKEIN_NODE_BASE_ENDPOINT_ADDR_H

#include "node/base/addr.h"
#include "node/base/socket_path.h"

enum { ENDPOINT_TEXT_MAX = sizeof(SOCKET_SCHEME) + SOCKET_PATH_MAX }; /* with the NUL */

#define SOCKET_GRANT_ALL "*"
#define SOCKET_HOST      "localhost" /* what a request calls a socket that it has no name for */

/* The texts are borrowed, except in a result of endpoint_addr_copy. */
struct endpoint_addr {
    struct addr ip;     /* unset for a socket */
    const char *socket; /* "unix:/run/app.sock"; NULL for an IP address */
    /* With `socket`: where its real location may be, as paths that each end with a newline, or
     * SOCKET_GRANT_ALL. It is no part of the endpoint's identity. */
    const char *grant;
};

/* A pointer that is valid until the end of the enclosing block. */
#define ENDPOINT_IP(address) (&(const struct endpoint_addr){.ip = (address)})

struct endpoint_addr endpoint_addr_copy(const struct endpoint_addr *addr);
/* Frees the texts of a copy. */
void endpoint_addr_deinit(struct endpoint_addr *addr);

/* Writes "10.0.0.1:80" or "unix:/run/app.sock", and returns `out`. */
const char *endpoint_addr_format(const struct endpoint_addr *addr, char out[ENDPOINT_TEXT_MAX]);

/* Sockets come first, in the order of their paths. */
int endpoint_addr_compare(const struct endpoint_addr *a, const struct endpoint_addr *b);

#endif
