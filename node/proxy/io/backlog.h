/*
 * Waits for room in the listen queue of a Unix socket.
 *
 * The kernel repeats a TCP connect by itself, but refuses one to a full Unix socket, and no event
 * tells when there is room. So a worker keeps one line for each full socket, and repeats the
 * connect of the first in each line every few milliseconds. The owner of a descriptor bounds the
 * wait with its connect timeout. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_IO_BACKLOG_H
#define SKEIN_NODE_PROXY_IO_BACKLOG_H

#include "node/base/endpoint_addr.h"

struct io_loop;

/* Runs from the loop, which flushes afterwards. `error` is 0 if the descriptor is connected. */
typedef void (*backlog_done)(void *owner, int error);

/*
 * Opens a descriptor and connects it. Returns 0 or EINPROGRESS and sets *ret_fd, or returns an
 * error of socket_endpoint_connect. After EINPROGRESS, `done` runs unless backlog_cancel comes
 * first, and the descriptor must not be used or watched until then. With `done` NULL, a full
 * listen queue gives EAGAIN.
 */
MUST_CHECK int backlog_dial(struct io_loop *io, const struct endpoint_addr *addr, backlog_done done,
                            void *owner, int *ret_fd);

/* Ends the wait of a descriptor. The caller closes it. */
void backlog_cancel(struct io_loop *io, int fd);

/* For io_loop_stop. */
void backlog_stop(struct io_loop *io);

#endif
