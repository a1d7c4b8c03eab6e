/*
 * Sends and receives bytes together with descriptors over a Unix socket. Thread: any.
 */
#ifndef SKEIN_NODE_BASE_FD_MESSAGE_H
#define SKEIN_NODE_BASE_FD_MESSAGE_H

#include "node/base/defs.h"

#include <sys/types.h>

enum { FD_MESSAGE_FDS_MAX = 3 };

/* As send(2), without SIGPIPE or EINTR. It passes copies of the descriptors that are not -1. */
ssize_t fd_message_send(int socket_fd, const void *bytes, size_t len, const int *fds, size_t count,
                        int flags);

/*
 * As recv(2), without EINTR. The caller owns ret_fds, whose unused elements are -1. A message with
 * more descriptors than fit there, or than the process may open, fails with EMSGSIZE.
 */
ssize_t fd_message_receive(int socket_fd, void *bytes, size_t size, int *ret_fds, size_t count,
                           int flags);

/* Closes those that are not -1, and sets them to -1. */
void fds_close(int *fds, size_t count);

/* Whether the descriptor is a socket with these arguments of socket(2). AF_INET includes IPv6. */
bool fd_is_socket(int fd, int family, int type, int protocol);

#endif
