/*
 * UDP sockets: opening them, and receiving and sending in batches. No call blocks.
 * docs/design/io.md describes the design. Thread: any, but a batch or a queue belongs to one.
 */
#ifndef SKEIN_NODE_PROXY_IO_DATAGRAM_SOCKET_H
#define SKEIN_NODE_PROXY_IO_DATAGRAM_SOCKET_H

#include "node/proxy/io/datagram_path.h"
#include "node/proxy/io/listen.h"

enum { DATAGRAM_MAX = 65535 };

struct datagram_socket {
    int fd;
    bool has_gso;
    bool is_dual_stack; /* a socket unit's [::], which receives IPv4 too */
};

/* Checks that the address is free, and replaces port 0 by a free one. Returns RC_BUSY if it is in
 * use and RC_IO for other errors. Sockets that inherited_refuse_new has detached do not count. */
MUST_CHECK int datagram_probe(struct addr *addr, enum io_bind where, struct err_info *err);

/* Opens a socket with SO_REUSEPORT. Errors as above. */
MUST_CHECK int datagram_bind(const struct addr *addr, enum io_bind where, int *ret_fd,
                             struct err_info *err);

/* A buffer above the system's limit needs CAP_NET_ADMIN, which only another process has. */
struct datagram_enlarger {
    void (*listener)(int fd, int bytes); /* both buffers; runs on the control thread */
    void (*flow_mt)(int fd, int bytes);  /* the receive buffer; must not block */
};

/* Call it before any thread starts. Without it, the system's limits apply. */
void datagram_set_enlarger(struct datagram_enlarger functions);

/* Sets the options of a bound socket, whether it is new or inherited. */
struct datagram_socket datagram_configure(int fd, bool dont_fragment);

/* Opens a socket that is connected to an endpoint. Returns 0 or an errno. The socket reports every
 * ICMP error, and IO_ERROR until datagram_clear_errors. */
MUST_CHECK int datagram_dial(const struct addr *addr, int *ret_fd);

/* Enlarges the receive buffer of such a socket. It takes memory only while datagrams wait. */
void datagram_expect_bursts(int fd);
void datagram_clear_errors(int fd);

/* ---- receiving ---- */

struct datagram_batch;

struct datagram_batch *datagram_batch_new(void);
void datagram_batch_free(struct datagram_batch *batch);

/* Replaces the batch by what one system call reads from a configured socket with this port, or
 * from a connected one if the port is 0. Returns 0, also if nothing was there, or an errno. */
int datagram_batch_read(struct datagram_batch *batch, int fd, uint16_t port);

/* Returns the batch's next datagram, which is valid until the next call, or NULL. It skips those
 * to which no response is possible: broadcasts, multicasts and those from port 0. Datagrams of a
 * connected socket have no path. */
const struct datagram *datagram_batch_next(struct datagram_batch *batch);

/* ---- sending ---- */

struct datagram_queue;

struct datagram_queue *datagram_queue_new(void);
void datagram_queue_free(struct datagram_queue *queue);

/* Sends the bytes from path->local to path->peer, as datagrams of `segment` bytes (the last may be
 * shorter), or as one if `segment` is 0. Small ones are copied and wait for the next flush. */
void datagram_queue_add(struct datagram_queue *queue, const struct datagram_socket *sock,
                        const struct datagram_path *path, const uint8_t *bytes, size_t len,
                        size_t segment);

/* Sends what waits. Returns how many datagrams the kernel has refused since the last call. Call it
 * before closing a socket that was given to the queue. */
size_t datagram_queue_flush(struct datagram_queue *queue);

#endif
