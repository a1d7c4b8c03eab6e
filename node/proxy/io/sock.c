/*
 * TCP connections of a worker; see sock.h for the rules of staging and of callbacks.
 */
#include "node/proxy/io/sock.h"

#include "node/proxy/io/backlog.h"
#include "node/proxy/io/direct.h"
#include "node/proxy/io/io_loop.h"
#include "node/proxy/io/sock_tls.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/sendfile.h>
#include <sys/uio.h>
#include <unistd.h>
#include <utlist.h>

enum {
    IOV_MAX_USED = 8,
    STAGE_BYTES = 3900, /* a chunk of 4 KiB */
    READS_PER_EVENT = 8,
};

static void on_events(struct poller_item *item, uint32_t events);

void sock_init(struct sock *sock, struct worker *worker, const struct sock_ops *ops, int fd)
{
    sock->item.on_events = on_events;
    sock->ops = ops;
    sock->worker = worker;
    sock->tls = NULL;
    sock->fd = fd;
    sock->out = (struct chunkq){0};
    sock->sent = 0;
    sock->failed = 0;
    sock->delivery_mark = 0;
    sock->watched = sock->readable = sock->wary = sock->paused = false;
    sock->eof = sock->dirty = false;
    sock->late = sock->fresh = sock->ready = sock->start = sock->unread = false;
    sock->connecting = sock->writing = sock->told_room = sock->full = sock->want_drain = false;
    sock->finished = sock->corked = sock->write_dead = sock->closing = false;
}

/* EADDRNOTAVAIL means either that no port is free or that the node has no source address for this
 * destination, as when IPv6 is disabled. A UDP connect sends nothing and needs no TCP port. */
static bool lacks_source_address(const struct addr *addr)
{
    int fd = socket(addr->sa.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    bool lacks = connect(fd, &addr->sa, addr_len(addr)) != 0 && errno == EADDRNOTAVAIL;
    (void)close(fd); /* nothing was written to it */
    return lacks;
}

int sock_dial(const struct addr *addr, enum sock_dial_mode mode, int *ret_fd)
{
    int fd = socket(addr->sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    if (mode == SOCK_DIAL_NODELAY) { /* without either option the connection is only slower */
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    } else if (mode == SOCK_DIAL_WITH_DATA) {
        (void)setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &(int){0}, sizeof(int));
    }
    if (connect(fd, &addr->sa, addr_len(addr)) != 0 && errno != EINPROGRESS) {
        int error = errno;
        (void)close(fd); /* nothing was written to it */
        return error == EADDRNOTAVAIL && lacks_source_address(addr) ? ENETUNREACH : error;
    }
    *ret_fd = fd;
    return 0;
}

void sock_keepalive(int fd, int idle_max_s)
{
    int idle_s = 0;
    socklen_t len = sizeof(idle_s);
    /* If any of these calls fails, the idle timeout still ends the connection. */
    if (getsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, &len) == 0 && idle_s > idle_max_s) {
        (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_max_s, sizeof(int));
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
}

void sock_forget_after_close(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_LINGER2, &(int){1}, sizeof(int)); /* else a minute */
}

int sock_connect(struct sock *sock, struct worker *worker, const struct sock_ops *ops,
                 const struct addr *addr)
{
    int fd = -1;
    int error = sock_dial(addr, SOCK_DIAL_NODELAY, &fd);
    if (error != 0) {
        return error;
    }
    sock_init(sock, worker, ops, fd);
    sock->connecting = true;
    return 0;
}

static void on_dialed(void *owner, int error)
{
    struct sock *sock = owner;
    sock->writing = false;
    if (error != 0) {
        sock_fail(sock, error);
    }
    sock_mark_dirty(sock);
}

/* While the connect waits, `writing` holds the output back, and with it the start of watching. */
int sock_connect_unix(struct sock *sock, struct worker *worker, const struct sock_ops *ops,
                      const struct endpoint_addr *addr)
{
    int fd = -1;
    int error = backlog_dial(io_loop_of(worker), addr, on_dialed, sock, &fd);
    if (error != 0 && error != EINPROGRESS) {
        return error;
    }
    sock_init(sock, worker, ops, fd);
    sock->connecting = true;
    sock->writing = error == EINPROGRESS;
    return 0;
}

void sock_mark_dirty(struct sock *sock)
{
    if (!sock->dirty) {
        sock->dirty = true;
        sock->next_dirty = io_loop_of(sock->worker)->dirty;
        io_loop_of(sock->worker)->dirty = sock;
    }
}

/* From here on events tell what is there, at first what was there before. */
static void sock_watch(struct sock *sock)
{
    if (sock->watched) {
        return;
    }
    struct poller *poll = &io_loop_of(sock->worker)->poller;
    sock->told_room = sock->writing;
    sock->watched = poller_add(poll, sock->fd, &sock->item, sock->told_room);
    if (!sock->watched) {
        sock_fail(sock, errno);
    }
}

/* Nothing was read. */
static __attribute__((noinline)) void sock_read_failed(struct sock *sock, ssize_t n, int error)
{
    if (n < 0 && error == EINTR) {
        return;
    }
    sock->readable = false;
    if (n < 0 && error == EAGAIN) {
        return;
    }
    /* A failed write may have consumed a reset. */
    if (n == 0 && (sock->tls == NULL || (sock->tls->opened && !sock->write_dead &&
                                         tls_engine_accepts_eof(sock->tls->engine)))) {
        sock->eof = true;
        sock->ops->on_eof(sock);
    } else if (n != 0) {
        sock->ops->on_error(sock, error);
    } else if (!sock->eof) { /* without close_notify: cut off, for all that is known */
        sock->eof = true;
        sock->ops->on_error(sock, ECONNRESET);
    }
}

/* One scratch for all: what is read is handled before the next read. A short read says that nothing
 * more is there until the next event. */
static inline void sock_receive(struct sock *sock)
{
    ssize_t n = direct_recv(sock->fd, io_loop_of(sock->worker)->scratch, IO_SCRATCH_BYTES, 0);
    if (UNLIKELY(n <= 0)) {
        sock_read_failed(sock, n, errno);
        return;
    }
    if (n < IO_SCRATCH_BYTES && !sock->wary) {
        sock->readable = false;
    }
    if (UNLIKELY(sock->tls != NULL)) {
        sock_tls_input(sock, io_loop_of(sock->worker)->scratch, (size_t)n);
    } else {
        sock->ops->on_data(sock, io_loop_of(sock->worker)->scratch, (size_t)n);
    }
}

static bool wants_reading(const struct sock *sock)
{
    return sock->readable && !sock->closing && !sock->paused && !sock->eof;
}

/* Not now, but before the next poll. */
static void sock_read_later(struct sock *sock)
{
    if (!sock->ready && !sock->late) {
        sock->ready = true;
        DL_APPEND2(io_loop_of(sock->worker)->ready, sock, list_prev, list_next);
    }
}

/* Settling may end this socket, and then its memory goes. */
static void sock_read(struct sock *sock)
{
    struct io_loop *io = io_loop_of(sock->worker);
    for (int i = 0; i < READS_PER_EVENT && wants_reading(sock); i++) {
        bool by_owner = sock->unread;
        if (UNLIKELY(by_owner)) {
            sock->readable = !sock->ops->on_readable(sock);
        } else {
            sock_receive(sock);
        }
        if (LIKELY(!wants_reading(sock))) {
            return;
        }
        if (by_owner || io->poller.shares.is_on || io_loop_is_behind(io)) {
            break; /* that was a fair share already */
        }
        io->reading = sock;
        io_loop_flush(io);
        if (io->reading != sock) {
            return;
        }
        io->reading = NULL;
    }
    if (wants_reading(sock)) {
        sock_read_later(sock);
    }
}

static void on_events(struct poller_item *item, uint32_t events)
{
    struct sock *sock = CONTAINER_OF(item, struct sock, item);
    struct io_loop *io = io_loop_of(sock->worker);
    io->poller.shares.is_connection = true; /* its exchange reports the tenant */
    if (UNLIKELY(sock->writing) && (events & (EPOLLOUT | EPOLLERR | EPOLLHUP)) != 0) {
        sock->writing = false;
        sock_mark_dirty(sock);
    }
    if (LIKELY((events & ~(uint32_t)EPOLLOUT) != 0)) {
        sock->readable = true;
        if (UNLIKELY((events & ~(uint32_t)(EPOLLIN | EPOLLOUT)) != 0)) {
            sock->wary = true;
        }
        if (UNLIKELY(!sock_tls_is_open(sock)) && !sock->connecting && !sock->closing) {
            sock_read_later(sock); /* after the established connections of this batch */
        } else {
            sock_read(sock);
        }
    }
    io_loop_flush(io);
}

static void sock_unlist(struct sock *sock)
{
    struct io_loop *io = io_loop_of(sock->worker);
    if (sock->late || sock->ready) {
        struct sock **list = sock->ready ? &io->ready : sock->fresh ? &io->fresh : &io->late;
        sock->late = sock->fresh = sock->ready = false;
        DL_DELETE2(*list, sock, list_prev, list_next);
    }
}

void sock_read_ready(struct io_loop *io)
{
    size_t count = 0; /* what comes meanwhile: next turn */
    struct sock *sock;
    DL_COUNT2(io->ready, sock, count, list_next);
    for (; count != 0 && io->ready != NULL; count--) {
        sock = io->ready;
        sock_unlist(sock);
        if (UNLIKELY(io->poller.shares.is_on) && sock->watched && sock_tls_is_open(sock)) {
            time_shares_submit(&io->poller.shares, &sock->item, IO_READABLE);
            continue;
        }
        sock_read(sock);
        io_loop_flush(io);
    }
}

void sock_start_late(struct sock *sock)
{
    if (!sock->late && !sock->watched && !sock->closing) {
        sock->late = true;
        DL_APPEND2(io_loop_of(sock->worker)->late, sock, list_prev, list_next);
        io_loop_tick_soon(io_loop_of(sock->worker));
    }
}

void sock_start_waiting(struct io_loop *io)
{
    while (io->late != NULL) {
        sock_start(io->late);
    }
}

void sock_read_soon(struct sock *sock)
{
    ASSERT(!sock->late && !sock->watched && !sock->closing);
    sock->late = sock->fresh = true;
    DL_APPEND2(io_loop_of(sock->worker)->fresh, sock, list_prev, list_next);
}

struct sock *sock_take_fresh(struct worker *worker)
{
    struct sock *sock = io_loop_of(worker)->fresh;
    if (sock != NULL) {
        sock_unlist(sock);
    }
    return sock;
}

void sock_start(struct sock *sock)
{
    if (sock->late) {
        sock_unlist(sock);
    }
    if (sock->closing) {
        return;
    }
    if (sock->connecting && !sock->watched) {
        sock->start = true; /* with what is staged it will be known whether room is to be told */
        sock_mark_dirty(sock);
        return;
    }
    sock_watch(sock);
}

void sock_read_now(struct sock *sock)
{
    ASSERT(!sock->watched);
    sock_receive(sock);
}

void sock_pause(struct sock *sock)
{
    sock->paused = true;
}

void sock_resume(struct sock *sock)
{
    if (sock->paused && !sock->closing) {
        sock->paused = false;
        if (sock->readable) {
            sock_read_later(sock);
        }
    }
}

/* Several chunks, and the piece if there are not too many. */
static __attribute__((noinline)) ssize_t send_all(struct sock *sock, const char *bytes, size_t len)
{
    struct iovec iov[IOV_MAX_USED];
    size_t count = 0;
    const struct chunk *head = sock->out.head;
    for (; head != NULL && count < IOV_MAX_USED; head = head->next) {
        iov[count++] = (struct iovec){.iov_base = unconst(head->bytes + head->start),
                                      .iov_len = head->end - head->start};
    }
    if (head == NULL && len != 0 && count < IOV_MAX_USED) {
        iov[count++] = (struct iovec){.iov_base = unconst(bytes), .iov_len = len};
    }
    struct msghdr message = {.msg_iov = iov, .msg_iovlen = count};
    return sendmsg(sock->fd, &message, MSG_NOSIGNAL);
}

/* Send the queue and the piece behind it, once. Returns what the kernel took, or -1 and errno. */
static inline __attribute__((always_inline)) ssize_t sock_send(struct sock *sock, const char *bytes,
                                                               size_t len)
{
    const struct chunk *head = sock->out.head;
    int flags = MSG_NOSIGNAL | (sock->corked ? MSG_MORE : 0);
    if (head != NULL && head->next == NULL && len == 0) {
        return direct_send(sock->fd, head->bytes + head->start, head->end - head->start, flags);
    }
    return head == NULL ? direct_send(sock->fd, bytes, len, flags) : send_all(sock, bytes, len);
}

/* Account for n bytes taken from the queue and then from the piece; returns how many of the piece.
 */
static size_t sock_taken(struct sock *sock, size_t n)
{
    sock->sent += n;
    size_t queued = MIN(n, sock->out.len);
    chunkq_drop(&io_loop_of(sock->worker)->chunks, &sock->out, queued);
    return n - queued;
}

size_t sock_send_wire(struct sock *sock, const char *bytes, size_t len)
{
    size_t taken = 0;
    if (!sock->writing) {
        ssize_t n = sock_send(sock, bytes, len);
        if (n < 0 && errno != EAGAIN && errno != EINTR) {
            sock->failed = errno;
            sock->write_dead = true;
            sock_mark_dirty(sock);
            return 0;
        }
        if (n > 0) {
            size_t own = sock_taken(sock, (size_t)n);
            bytes += own;
            len -= own;
            taken = (size_t)n;
        }
    }
    if (len != 0) {
        chunkq_put(&io_loop_of(sock->worker)->chunks, &sock->out, bytes, len);
    }
    return taken;
}

void sock_stage_wire(struct sock *sock, const char *bytes, size_t len)
{
    chunkq_put(&io_loop_of(sock->worker)->chunks, &sock->out, bytes, len);
    sock_mark_dirty(sock);
}

size_t sock_tls_waiting(const struct sock *sock)
{
    return sock->out.len + sock->tls->plain.len;
}

uint64_t sock_tls_sent(const struct sock *sock)
{
    return sock->tls->sent;
}

void sock_write(struct sock *sock, const char *bytes, size_t len)
{
    if (sock->closing || sock->write_dead || len == 0) {
        return;
    }
    if (UNLIKELY(sock->tls != NULL)) {
        sock_tls_write(sock, bytes, len);
        return;
    }
    if (len >= SOCK_DIRECT_BYTES && !sock->writing && !sock->connecting) {
        ssize_t n = sock_send(sock, bytes, len);
        if (n < 0 && errno != EAGAIN && errno != EINTR) {
            sock->failed = errno;
            sock->write_dead = true;
            sock_mark_dirty(sock);
            return;
        }
        if (n > 0) {
            size_t taken = sock_taken(sock, (size_t)n);
            bytes += taken;
            len -= taken;
        }
    }
    if (len != 0 && !chunkq_put_fast(&sock->out, bytes, len)) {
        /* A head and a small body leave in one run. */
        chunkq_begin(&io_loop_of(sock->worker)->chunks, &sock->out, STAGE_BYTES);
        chunkq_put(&io_loop_of(sock->worker)->chunks, &sock->out, bytes, len);
    }
    sock_mark_dirty(sock);
}

size_t sock_send_file(struct sock *sock, int file, uint64_t offset, size_t len)
{
    if (sock->closing || sock->write_dead || sock->writing) {
        return 0;
    }
    ssize_t n = 0;
    if (sock->out.len != 0) {
        bool corked = sock->corked;
        sock->corked = true; /* the head leaves with the body */
        n = sock_send(sock, NULL, 0);
        sock->corked = corked;
        (void)sock_taken(sock, (size_t)MAX(n, 0));
    }
    if (n >= 0 && sock->out.len == 0) {
        n = sendfile(sock->fd, file, &(off_t){(off_t)offset}, len);
    }
    if (n < 0 && errno != EAGAIN && errno != EINTR) {
        sock_fail(sock, errno);
    }
    size_t sent = n > 0 && sock->out.len == 0 ? (size_t)n : 0;
    sock->sent += sent;
    poller_moved(&io_loop_of(sock->worker)->poller, sent);
    return sent;
}

/* Where the owner's bytes are staged. */
static inline struct chunkq *staging(struct sock *sock)
{
    return LIKELY(sock->tls == NULL) ? &sock->out : &sock->tls->plain;
}

bool sock_write_chunk(struct sock *sock, struct chunk *chunk)
{
    struct chunkq *queue = staging(sock);
    if (sock->closing || sock->write_dead || queue->head != NULL) {
        return false;
    }
    chunkq_take(queue, chunk_share(chunk));
    sock_mark_dirty(sock);
    return true;
}

char *sock_room(struct sock *sock, size_t len)
{
    if (sock->closing || sock->write_dead || len > STAGE_BYTES) {
        return NULL;
    }
    struct chunkq *queue = staging(sock);
    chunkq_begin(&io_loop_of(sock->worker)->chunks, queue, STAGE_BYTES);
    struct chunk *tail = queue->tail;
    return len <= tail->size - tail->end ? tail->bytes + tail->end : NULL;
}

void sock_staged(struct sock *sock, size_t len)
{
    struct chunkq *queue = staging(sock);
    queue->tail->end += (uint32_t)len;
    queue->len += len;
    sock_mark_dirty(sock);
}

void sock_fail(struct sock *sock, int error)
{
    if (!sock->closing && !sock->write_dead) {
        sock->failed = error;
        sock->write_dead = true;
        sock_mark_dirty(sock);
    }
}

void sock_push(struct sock *sock)
{
    if (sock->closing || sock->write_dead || sock->writing) {
        return;
    }
    if (sock->tls != NULL) {
        (void)sock_tls_flush(sock);
    }
    if (sock->out.len == 0) {
        return;
    }
    ssize_t n = sock_send(sock, NULL, 0);
    if (n > 0) {
        (void)sock_taken(sock, (size_t)n);
    }
}

void sock_want_drain(struct sock *sock)
{
    sock->want_drain = true;
    sock_mark_dirty(sock);
}

/* What is staged waits until an event says that there is room. */
static __attribute__((noinline)) void sock_wait_writable(struct sock *sock)
{
    if (sock->late) {
        sock_unlist(sock);
    }
    sock->writing = true;
    if (!sock->watched) {
        sock_watch(sock);
    } else if (!sock->told_room) {
        sock->told_room = true;
        poller_change(&io_loop_of(sock->worker)->poller, sock->fd, &sock->item, true);
    }
}

void sock_wait_for_room(struct sock *sock)
{
    if (!sock->closing) {
        sock->want_drain = true;
        sock->told_room = false; /* the kernel reports room only after a write or poll found none */
        sock_wait_writable(sock);
    }
}

/* Bytes left: tell who waits for that. May end the socket. */
static void sock_after_send(struct sock *sock, size_t n)
{
    if (n != 0 && sock->connecting && sock->tls == NULL) {
        sock->connecting = false;
        if (sock->ops->on_connected != NULL) {
            sock->ops->on_connected(sock);
        }
    }
    if (sock->closing || sock->writing) {
        return;
    }
    if (sock->out.len != 0) {
        sock_wait_writable(sock);
    }
    size_t waiting = sock_waiting(sock);
    if (waiting != 0) {
        if (!sock->full && waiting > SOCK_FULL_BYTES) {
            sock->full = true;
            sock->ops->on_full(sock);
        }
        return;
    }
    if (sock->full || sock->want_drain) {
        sock->full = false;
        sock->want_drain = false;
        sock->ops->on_drain(sock);
    }
}

/* After a send: all that was offered went, as far as can be seen, but it was not all there is. Room
 * is told of only when there was too little, so nobody would tell to go on. */
static bool may_take_more(const struct sock *sock)
{
    return sock->out.len != 0 ? sock->out.head->start == 0
                              : sock->tls != NULL && sock->tls->plain.len != 0;
}

static void tell_failure(struct sock *sock, int error)
{
    sock->failed = 0;
    sock->write_dead = true;
    sock->ops->on_error(sock, error);
}

/* Send what is staged, once. Returns what the kernel took, or -1 after a failure was told. */
static ssize_t settle_once(struct sock *sock)
{
    if (UNLIKELY(sock->tls != NULL)) {
        (void)sock_tls_flush(sock); /* with what waits before it */
        if (sock->failed != 0) {
            tell_failure(sock, sock->failed);
            return -1;
        }
    }
    if (sock->out.len == 0) {
        return 0;
    }
    ssize_t n = sock_send(sock, NULL, 0);
    if (n < 0 && errno != EAGAIN && errno != EINTR) {
        tell_failure(sock, errno);
        return -1;
    }
    n = MAX(n, 0);
    (void)sock_taken(sock, (size_t)n);
    return n;
}

void sock_settle(struct sock *sock)
{
    if (sock->closing) {
        return;
    }
    if (sock->failed != 0) {
        tell_failure(sock, sock->failed);
        return;
    }
    if (sock->writing) {
        if (!sock->full && sock_waiting(sock) > SOCK_FULL_BYTES) {
            sock->full = true;
            sock->ops->on_full(sock);
        }
        return;
    }
    size_t sent = 0;
    ssize_t n;
    do {
        n = settle_once(sock);
        if (UNLIKELY(n < 0)) {
            return;
        }
        sent += (size_t)n;
    } while (n != 0 && UNLIKELY(may_take_more(sock)));
    sock_after_send(sock, sent);
    if (UNLIKELY(sock->start) && !sock->closing) {
        sock->start = false;
        sock_watch(sock);
    }
}

void sock_finish(struct sock *sock)
{
    if (!sock->finished && !sock->closing) {
        sock->finished = true;
        if (sock_waiting(sock) != 0) {
            sock_fail(sock, EPIPE); /* a FIN would make the truncated output look complete */
            return;
        }
        if (sock->tls != NULL) {
            sock_end(sock);
            (void)sock_tls_flush(sock); /* a few bytes, with nothing before them */
        }
        (void)shutdown(sock->fd, SHUT_WR); /* fails when the peer is gone: reading tells */
    }
}

void sock_end(struct sock *sock)
{
    if (sock->tls != NULL) {
        sock->tls->end = true;
        sock_mark_dirty(sock);
    }
}

void sock_mark_truncated(struct sock *sock)
{
    if (sock->tls != NULL) {
        sock->tls->ended = true;
    }
}

struct delivery sock_delivery(struct sock *sock)
{
    return delivery_measure(sock->fd, sock->sent, sock_waiting(sock), &sock->delivery_mark,
                            io_loop_of(sock->worker)->now_ms);
}

bool sock_is_quiet(const struct sock *sock)
{
    char byte;
    ssize_t n = recv(sock->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
    return n < 0 && errno == EAGAIN;
}

size_t sock_peek(const struct sock *sock, char *bytes, size_t size)
{
    ssize_t n = recv(sock->fd, bytes, size, MSG_PEEK | MSG_DONTWAIT);
    return n > 0 ? (size_t)n : 0;
}

bool sock_has_input(const struct sock *sock)
{
    char byte;
    return sock_peek(sock, &byte, 1) != 0;
}

/* The end of the event: give back the memory that waited and the owner. */
static void sock_gone(struct task *task)
{
    struct sock *sock = CONTAINER_OF(task, struct sock, gone);
    chunkq_clear(&io_loop_of(sock->worker)->chunks, &sock->out);
    if (UNLIKELY(sock->tls != NULL)) {
        sock_tls_free(sock);
    }
    sock->ops->on_closed(sock);
}

void sock_close(struct sock *sock)
{
    if (sock->closing) {
        return;
    }
    struct io_loop *io = io_loop_of(sock->worker);
    sock->closing = true;
    sock_unlist(sock);
    if (sock->watched) {
        poller_remove(&io->poller, sock->fd, &sock->item);
    }
    if (UNLIKELY(sock->writing)) {
        backlog_cancel(io, sock->fd);
    }
    if (io->reading == sock) {
        io->reading = NULL;
    }
    (void)close(sock->fd); /* a socket: nothing to be told about */
    sock->fd = -1;
    io_loop_defer(io, &sock->gone, sock_gone);
}
