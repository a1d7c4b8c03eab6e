/*
 * Connects to endpoints that are Unix sockets. Requests and health checks both use this code.
 *
 * Each connect opens the path with O_PATH, verifies that descriptor, and connects through it, so a
 * change of the path in between has no effect. Thread: any, after socket_endpoint_configure.
 */
#ifndef SKEIN_NODE_NET_SOCKET_ENDPOINT_H
#define SKEIN_NODE_NET_SOCKET_ENDPOINT_H

#include "node/base/endpoint_addr.h"

#include <errno.h>
#include <limits.h>

enum { SOCKET_FOLDERS_MAX = 16 };

/* Errors of this file's own. They are errno values that no connect to an IP address returns. */
enum {
    SOCKET_NOT_ALLOWED = ECHRNG,
    SOCKET_LEAVES_FOLDER = EXDEV,
    SOCKET_NOT_GRANTED = EKEYREJECTED,
    SOCKET_IS_OWN = EDEADLK,
    SOCKET_UNVERIFIED = ENOMEDIUM,
};

/* Sets the allowed folders, and the paths of the node's own sockets. Call it before other threads
 * start. The arrays and their texts must outlive those threads. An own path may be NULL or "". */
void socket_endpoint_configure(char *const *folders, size_t folder_count, const char *const *own,
                               size_t own_count);

/* Returns a non-blocking socket for socket_endpoint_connect, or -1 and sets errno. */
int socket_endpoint_open(void);

/* Returns 0 if `fd` is connected, or an error. After EAGAIN the endpoint's listen queue is full,
 * and the call may be repeated. After any other error, close `fd` unused. */
MUST_CHECK int socket_endpoint_connect(int fd, const struct endpoint_addr *addr);

/* Makes the checks of socket_endpoint_connect without a connect. Returns 0 or an error. */
int socket_endpoint_inspect(const struct endpoint_addr *addr);

enum { SOCKET_FILE_UNKNOWN, SOCKET_FILE_REFUSED };

/* Identifies the socket that the path leads to now. One that is missing is SOCKET_FILE_UNKNOWN. */
uint64_t socket_endpoint_file(const struct endpoint_addr *addr);

/* Predicts whether the grant covers the socket. A node that does not allow the socket's folder can
 * judge only by the written path. */
bool socket_endpoint_seems_granted(const struct endpoint_addr *addr);

/* Writes the real location of an allowed folder. False: it cannot be resolved now. */
bool socket_folder_location(const char *folder, char out[PATH_MAX]);

/* A node cannot follow the links of another machine, but /var/run leads to /run everywhere. */
const char *socket_path_without_var(const char *path);

/* Describes an error of these functions, as a static clause about the socket. */
const char *socket_endpoint_error_text(int error);

#endif
