/*
 * The socket calls of the data plane, for code that holds a bare descriptor instead of a struct
 * sock. No call blocks or raises SIGPIPE. Sizes and errno are those of the system call.
 * Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_IO_SOCKET_H
#define SKEIN_NODE_PROXY_IO_SOCKET_H

#include "node/base/addr.h"

#include <sys/types.h>

ssize_t io_recv(int fd, void *bytes, size_t len);
/* Leaves the bytes in the socket. */
ssize_t io_peek(int fd, void *bytes, size_t len);
ssize_t io_send(int fd, const void *bytes, size_t len);
/* For bytes that a shutdown or close follows immediately: they share a segment with the FIN. */
ssize_t io_send_last(int fd, const void *bytes, size_t len);

/* These report no failure: the connection either still works or fails its next read. */
void io_shutdown_write(int fd);
void io_set_nodelay(int fd);
void io_acknowledge(int fd); /* sends a delayed ACK now */
void io_reset_on_close(int fd);

/* Returns and clears the pending errno of the socket, or 0. */
int io_socket_error(int fd);
/* Returns how many of the bytes that were sent the peer's kernel has not acknowledged. */
size_t io_unacknowledged(int fd);
/* Returns true if a reset or a timeout has ended the connection. */
bool io_is_aborted(int fd);
/* On failure returns false and leaves *ret_addr unchanged. */
bool io_local_addr(int fd, struct addr *ret_addr);
bool io_peer_addr(int fd, struct addr *ret_addr);

#endif
