/*
 * Readiness of a worker's sockets: one edge-triggered epoll set, which libuv watches as a single
 * descriptor (io_loop.h).
 *
 * A socket costs one system call to register, one when it is full for the first time, and one to
 * remove. Back-pressure needs none. Events report only changes, so a handler remembers them and
 * reads until nothing is left.
 *
 * The poller paces its batches by load; see docs/design/io.md.
 *
 * The owner of a watched socket must call poller_remove before it closes the socket or passes it
 * on. close() is not enough: the kernel keeps reporting events while any copy of the descriptor
 * exists, and a child process holds copies of all descriptors until its exec.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_IO_POLLER_H
#define SKEIN_NODE_PROXY_IO_POLLER_H

#include "node/base/defs.h"
#include "node/proxy/io/in_flight.h"
#include "node/proxy/io/time_shares.h"

#include <sys/epoll.h>

enum {
    IO_READABLE = EPOLLIN,
    IO_WRITABLE = EPOLLOUT,
    IO_URGENT = EPOLLPRI,
    IO_PEER_CLOSED = EPOLLRDHUP, /* the peer sent FIN */
    IO_HANGUP = EPOLLHUP,        /* both directions have ended */
    IO_ERROR = EPOLLERR,
};

enum { POLLER_BATCH_MAX = 128 }; /* more events come in the next batch */

/* Embedded in what a socket belongs to. */
struct poller_item {
    /* events: IO_* bits. May do everything but free the item's memory. */
    void (*on_events)(struct poller_item *item, uint32_t events);
};

struct poller {
    int fd;
    const struct epoll_event *batch;
    struct epoll_event *next; /* of the batch, those to come */
    struct epoll_event *end;
    uint64_t woken_ns;   /* when the last batch came */
    uint64_t counted_ns; /* when events were counted last, and began to be counted anew */
    uint64_t seen;       /* events since */
    uint64_t bulk;       /* of these, those that moved much */
    uint64_t rest_ns;    /* at least so much from one batch to the next */
    struct in_flight in_flight;
    struct time_shares shares;
    uint32_t full_batches; /* in a row */
    bool is_busy;          /* the next batch is probably ready when a turn ends */
};

void poller_init(struct poller *poll);
/* First thing in the thread that is to wait. */
void poller_begin(void);
/* Every item is closed by then. */
void poller_deinit(struct poller *poll);

/* Handles one batch of events, without blocking. Returns false if there was none. */
bool poller_dispatch(struct poller *poll);

/* Runs between batches. While events are dense, it may sleep until the next batch is due. */
void poller_rest(struct poller *poll);

/* Sets rest_ns and is_busy from the counts of the last period, and resets the counts. */
void poller_choose_pace(struct poller *poll, uint64_t period_ns);

/* For handlers: the number of events in the current batch. */
static inline size_t poller_batch_size(const struct poller *poll)
{
    return (size_t)(poll->end - poll->batch);
}

/* For the handler of one client's socket: its current event works for this tenant. */
static inline void poller_attribute(struct poller *poll, uint64_t tenant)
{
    poll->shares.tenant = tenant;
    poll->shares.is_connection = true;
}

/* The event of now took so many bytes from one socket to another. */
void poller_moved(struct poller *poll, size_t bytes);

/* Watch the socket for input and ends, and for room when asked for; what is true already is told as
 * well. False: no memory, or too many are watched (errno). */
MUST_CHECK bool poller_add(struct poller *poll, int fd, struct poller_item *item, bool room);

/* The same of one that is watched: tells anew what is true, in the next turn of the loop. */
void poller_change(struct poller *poll, int fd, struct poller_item *item, bool room);

/* A listening socket, which workers may share: told as long as something waits. */
MUST_CHECK bool poller_listen(struct poller *poll, int fd, struct poller_item *item);

/* Stops watching, and drops the item's events from the current batch, so the item can be freed. */
void poller_remove(struct poller *poll, int fd, struct poller_item *item);

/* Resets all watched TCP connections while the worker hangs, and returns their number. If the
 * worker continues, it sees each as reset by its peer. Thread: any. */
size_t poller_reset_connections_mt(const struct poller *poll);

#endif
