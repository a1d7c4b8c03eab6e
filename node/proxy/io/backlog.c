/*
 * The lines of connects that wait for a full Unix socket.
 */
#include "node/proxy/io/backlog.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/net/socket_endpoint.h"
#include "node/proxy/io/io_loop.h"

#include <unistd.h>
#include <utlist.h>

enum { PAUSE_MAX_MS = 8 };

struct backlog_waiter {
    UT_hash_handle hh; /* by fd */
    struct backlog_waiter *prev, *next;
    struct backlog_line *line;
    struct endpoint_addr addr; /* a copy, because each waiter has its own grant */
    int fd;
    backlog_done done;
    void *owner;
};

/* Only the timer frees a line, so a callback may cancel any waiter. */
struct backlog_line {
    UT_hash_handle hh; /* by socket */
    struct backlog_waiter *waiters;
    char socket[];
};

struct backlog {
    uv_timer_t timer;
    struct io_loop *io;
    struct backlog_line *lines;
    struct backlog_waiter *waiters;
    uint32_t pause_ms;
};

static void remove_waiter(struct backlog *backlog, struct backlog_waiter *waiter)
{
    ASSERT(backlog->waiters != NULL);
    HASH_DEL(backlog->waiters, waiter);
    DL_DELETE(waiter->line->waiters, waiter);
    endpoint_addr_deinit(&waiter->addr);
    mem_free(waiter);
}

/* Returns whether any waiter has left the line. */
static bool advance(struct backlog *backlog, struct backlog_line *line)
{
    bool has_moved = false;
    while (line->waiters != NULL) {
        struct backlog_waiter *first = line->waiters;
        int error = socket_endpoint_connect(first->fd, &first->addr);
        if (error == EAGAIN) {
            break;
        }
        backlog_done done = first->done;
        void *owner = first->owner;
        remove_waiter(backlog, first);
        done(owner, error);
        io_loop_flush(backlog->io);
        has_moved = true;
    }
    return has_moved;
}

static void on_timer(uv_timer_t *timer)
{
    struct backlog *backlog = CONTAINER_OF(timer, struct backlog, timer);
    backlog->io->now_ms = uv_now(&backlog->io->loop);
    backlog->pause_ms = MIN(2 * backlog->pause_ms, (uint32_t)PAUSE_MAX_MS);
    struct backlog_line *line, *next;
    HASH_ITER (hh, backlog->lines, line, next) {
        if (advance(backlog, line)) {
            backlog->pause_ms = 1;
        }
        if (line->waiters == NULL) {
            HASH_DEL(backlog->lines, line);
            mem_free(line);
        }
    }
    if (backlog->lines != NULL && !backlog->io->stopping) {
        (void)uv_timer_start(timer, on_timer, backlog->pause_ms, 0); /* it has a callback */
    }
}

static struct backlog_line *find_line(const struct backlog *backlog, const char *socket)
{
    struct backlog_line *line = NULL;
    if (backlog != NULL) {
        HASH_FIND_STR(backlog->lines, socket, line);
    }
    return line;
}

static struct backlog_line *use_line(struct io_loop *io, const char *socket)
{
    if (io->backlog == NULL) {
        io->backlog = mem_new(sizeof(*io->backlog));
        io->backlog->io = io;
        (void)uv_timer_init(&io->loop, &io->backlog->timer); /* cannot fail */
    }
    struct backlog *backlog = io->backlog;
    struct backlog_line *line = find_line(backlog, socket);
    if (line == NULL) {
        size_t len = strlen(socket);
        line = mem_new(sizeof(*line) + len + 1);
        memcpy(line->socket, socket, len + 1);
        HASH_ADD_KEYPTR(hh, backlog->lines, line->socket, (unsigned)len, line);
        backlog->pause_ms = 1;
    }
    if (!uv_is_active((const uv_handle_t *)&backlog->timer)) {
        (void)uv_timer_start(&backlog->timer, on_timer, 1, 0); /* it has a callback */
    }
    return line;
}

int backlog_dial(struct io_loop *io, const struct endpoint_addr *addr, backlog_done done,
                 void *owner, int *ret_fd)
{
    int fd = socket_endpoint_open();
    if (fd < 0) {
        return errno;
    }
    const struct backlog_line *line = find_line(io->backlog, addr->socket);
    int error = line != NULL && line->waiters != NULL ? EAGAIN : socket_endpoint_connect(fd, addr);
    if (error == EAGAIN && done != NULL && !io->stopping) {
        struct backlog_waiter *waiter = mem_new(sizeof(*waiter));
        *waiter = (struct backlog_waiter){.line = use_line(io, addr->socket),
                                          .addr = endpoint_addr_copy(addr),
                                          .fd = fd,
                                          .done = done,
                                          .owner = owner};
        DL_APPEND(waiter->line->waiters, waiter);
        HASH_ADD_INT(io->backlog->waiters, fd, waiter);
        error = EINPROGRESS;
    } else if (error != 0) {
        (void)close(fd); /* nothing was written to it */
        return error;
    }
    *ret_fd = fd;
    return error;
}

void backlog_cancel(struct io_loop *io, int fd)
{
    struct backlog_waiter *waiter = NULL;
    if (io->backlog != NULL) {
        HASH_FIND_INT(io->backlog->waiters, &fd, waiter);
    }
    if (waiter != NULL) {
        remove_waiter(io->backlog, waiter);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct backlog *backlog = CONTAINER_OF((uv_timer_t *)handle, struct backlog, timer);
    while (backlog->waiters != NULL) {
        remove_waiter(backlog, backlog->waiters);
    }
    HASH_FREE_ALL(backlog->lines, mem_free);
    backlog->io->backlog = NULL;
    mem_free(backlog);
}

void backlog_stop(struct io_loop *io)
{
    if (io->backlog != NULL) {
        uv_close((uv_handle_t *)&io->backlog->timer, on_closed);
    }
}
