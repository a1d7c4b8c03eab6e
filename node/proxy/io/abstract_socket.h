/*
 * Non-blocking SOCK_SEQPACKET sockets in the abstract Unix namespace. Unlike a datagram socket,
 * which may queue as few as ten messages, they queue what the send buffer holds.
 * Every function returns -1 with errno set on failure. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_IO_ABSTRACT_SOCKET_H
#define SKEIN_NODE_PROXY_IO_ABSTRACT_SOCKET_H

#include "node/base/defs.h"

#include <sys/types.h>

enum { ABSTRACT_NAME_MAX = 64 }; /* including the NUL */

int abstract_socket_listen(const char *name);
int abstract_socket_accept(int listener);

/* Completes immediately. ECONNREFUSED means that no socket has the name. */
int abstract_socket_connect(const char *name);

/* Each transfers one message. Receiving returns 0 at the end of the connection. */
ssize_t abstract_socket_send(int fd, const void *bytes, size_t len);
ssize_t abstract_socket_receive(int fd, void *buffer, size_t size);

#endif
