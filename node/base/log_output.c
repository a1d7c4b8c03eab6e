/*
 * The queue and the writer thread behind stderr. The lock is never held during a write.
 */
#include "node/base/log_output.h"

#include "node/base/path_refusal.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <unistd.h>

enum { QUEUE_BYTES = 64 << 10, FLUSH_WAIT_MS = 1000, FLUSH_POLL_MS = 5 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t filled = PTHREAD_COND_INITIALIZER;

static struct {
    atomic_bool threaded;
    atomic_bool failing;
    _Atomic uint64_t dropped;
    _Atomic uint64_t pending; /* lines that are queued or being written */
    size_t head;              /* under the lock, like tail and bytes */
    size_t tail;
    char bytes[QUEUE_BYTES];
} queue;

static void write_line(const char *line, size_t len)
{
    while (len > 0) {
        ssize_t done = write(STDERR_FILENO, line, len);
        if (done > 0) {
            line += done;
            len -= (size_t)done;
        } else if (done < 0 && errno == EAGAIN && queue.threaded) {
            struct pollfd output = {.fd = STDERR_FILENO, .events = POLLOUT};
            (void)poll(&output, 1, -1); /* the next write reports any error */
        } else if (done == 0 || errno != EINTR) {
            queue.dropped++;
            break;
        }
    }
    queue.failing = len > 0;
}

/* One write per line keeps lines whole on a pipe that has other writers. */
static size_t take_line(char line[PIPE_BUF])
{
    size_t len = 0;
    (void)pthread_mutex_lock(&lock);
    while (queue.head == queue.tail) {
        (void)pthread_cond_wait(&filled, &lock);
    }
    do {
        line[len++] = queue.bytes[queue.tail++ % QUEUE_BYTES];
    } while (line[len - 1] != '\n' && len < PIPE_BUF && queue.tail != queue.head);
    (void)pthread_mutex_unlock(&lock);
    return len;
}

static void *writer_main(void *arg)
{
    char line[PIPE_BUF];
    for (;;) {
        size_t len = take_line(line);
        write_line(line, len);
        queue.pending--;
    }
    return arg;
}

void log_output_start(void)
{
    struct stat info;
    if (fstat(STDERR_FILENO, &info) != 0 || S_ISREG(info.st_mode)) {
        return;
    }
    sigset_t all;
    sigset_t before;
    pthread_t thread;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    if (pthread_create(&thread, NULL, writer_main, NULL) == 0) {
        (void)pthread_detach(thread); /* it may be blocked in a write when the process ends */
        queue.threaded = true;
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
}

void log_output_flush(void)
{
    for (int waited = 0; queue.pending > 0 && waited < FLUSH_WAIT_MS; waited += FLUSH_POLL_MS) {
        (void)poll(NULL, 0, FLUSH_POLL_MS);
    }
}

void log_output_write(const char *line, size_t len)
{
    if (!queue.threaded) {
        write_line(line, len);
        return;
    }
    (void)pthread_mutex_lock(&lock);
    if (len > QUEUE_BYTES - (queue.head - queue.tail)) {
        queue.dropped++;
    } else {
        for (size_t i = 0; i < len; i++) {
            queue.bytes[queue.head++ % QUEUE_BYTES] = line[i];
        }
        queue.pending++;
        (void)pthread_cond_signal(&filled);
    }
    (void)pthread_mutex_unlock(&lock);
}

uint64_t log_output_dropped(void)
{
    return queue.dropped;
}

bool log_output_is_idle(void)
{
    return queue.pending == 0 && !queue.failing;
}

int log_output_open(const char *path, unsigned mode)
{
    const int flags = O_CREAT | O_APPEND | O_CLOEXEC | O_NONBLOCK;
    int fd = open(path, O_WRONLY | flags, mode);
    if (fd < 0) {
        path_refusal_check(path, W_OK);
    }
    /* Linux opens a FIFO without a reader only in read-write mode; see fifo(7). */
    return fd < 0 && errno == ENXIO ? open(path, O_RDWR | flags, mode) : fd;
}
