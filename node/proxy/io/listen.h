/*
 * Listening sockets of the data plane. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_IO_LISTEN_H
#define SKEIN_NODE_PROXY_IO_LISTEN_H

#include "node/base/addr.h"
#include "node/base/errors.h"
#include "node/net/inherited.h"

/* Whether the machine must already have the address. */
enum io_bind { IO_BIND_LOCAL, IO_BIND_ANYWHERE };

/* Checks that the address is free, since SO_REUSEPORT would silently share it with another process.
 * Returns RC_BUSY if it is in use and RC_IO for other errors. */
MUST_CHECK int io_listen_probe(const struct addr *addr, enum io_bind where, struct err_info *err);

/* Opens a listening socket with SO_REUSEPORT and reports the bound address. Errors as above. */
MUST_CHECK int io_listen(const struct addr *addr, enum io_bind where, int *ret_fd,
                         struct addr *ret_addr, struct err_info *err);

/* Takes an inherited socket instead; inherited_has must be true for the address. */
MUST_CHECK int io_listen_inherit(struct inherited *inherited, const struct addr *addr, int *ret_fd,
                                 struct err_info *err);

/* While on, a connection is reported only when it has sent data or is a second old. */
void io_listen_defer(int fd, bool on);

/* Stops listening for every holder of the socket and resets the queued connections. */
void io_listen_shutdown(int fd);

/* Returns a non-blocking descriptor, or -1 with errno set. */
int io_accept(int listener, struct addr *ret_peer);

/* Duplicates a descriptor that another thread may have closed. Returns -1 unless it listens on the
 * address of `model`. */
int io_listen_copy(int fd, int model);

#endif
