/*
 * Access log: rings of records and the thread that writes them; see access_log.h.
 *
 * Sleep and wake: the writer sets `sleeping`, looks at all rings once more, then waits for the
 * eventfd. A worker that put something looks at `sleeping` afterwards. Both are sequentially
 * consistent, so one of them sees the other.
 */
#include "node/proxy/log/access_log.h"

#include "node/base/log.h"
#include "node/base/log_output.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_faults.h"
#include "node/proxy/base/stats.h"
#include "node/proxy/log/record_ring.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    OUT_BYTES = 1 << 17, /* a line at its longest: six times a record, and what is before it */
    OUT_FULL_BYTES = 1 << 15,
    CHECK_FILE_MS = 1000,
    GATHER_MS = 20, /* between two writes, unless a worker logs GATHER_BYTES sooner */
    GATHER_BYTES = RECORD_RING_BYTES / 16,
    RECEIVER_WAIT_MS = 200,
    REPORT_EVERY_MS = 10000,
    LOSS_SHOWN_MS = 10 * 60000, /* unless a line is written sooner */
    LAST_WORDS_MS = 2000,       /* at the end, for a reader that does not read */
};

struct ring {
    _Alignas(CACHE_LINE) struct access_ring wants;
    struct access_log *log;
    bool fresh;      /* the producer put something since the last wake */
    size_t gathered; /* the producer's: bytes since it last reached GATHER_BYTES */
    struct record_ring records;
};

struct access_log {
    struct ring *rings;
    size_t ring_count;
    char *path;                /* NULL: stdout */
    struct log_socket *socket; /* syslog or journald, instead of fd; may be NULL */
    char *node;
    int fd;
    int wake_fd;
    bool patient;   /* a pipe, socket or terminal: its reader may keep us waiting */
    bool was_woken; /* while the writer waited for that reader */
    _Atomic bool combined;
    _Atomic bool sleeping;
    _Atomic bool stopping;
    pthread_t thread;
    struct counter written; /* lines */
    struct counter failed;
    _Atomic int last_error; /* of a failed write */
    _Atomic int open_error; /* of the file after a rotation; 0: it is open */
    struct {
        uint64_t written, failed, dropped;
    } noted; /* by the control thread */
    uint64_t dropped_told;
    uint64_t failed_told;
    uint64_t report_at_ms; /* the earliest time for the next warning of send_record */
    uint64_t checked_ms;
    uint64_t stop_ms; /* when stopping was seen */
    struct log_limit complaints;
    struct access_style style;
    struct buf out;
};

/* ---- workers ---- */

static struct ring *ring_of(struct access_ring *wants)
{
    return CONTAINER_OF(wants, struct ring, wants);
}

void access_log_put(struct worker *worker, uint64_t tenant, struct access_record *record,
                    const struct access_items *items)
{
    struct ring *ring = ring_of(worker->access);
    ASSERT(sizeof(*record) + items->len <= ACCESS_RECORD_MAX);
    size_t size = record_ring_round(sizeof(*record) + items->len);
    char *at = record_ring_reserve(&ring->records, size, tenant);
    if (at == NULL) {
        return;
    }
    record->size = (uint32_t)size;
    record->items_len = (uint32_t)items->len;
    record->wall_ms = time_wall_ms();
    memcpy(at, record, sizeof(*record));
    if (items->len != 0) {
        memcpy(at + sizeof(*record), items->bytes, items->len);
    }
    record_ring_commit(&ring->records, size);
    ring->fresh = true;
    ring->gathered += size;
    if (ring->gathered >= GATHER_BYTES) {
        ring->gathered = 0;
        (void)eventfd_write(ring->log->wake_fd, 1); /* its 64-bit count cannot fill up */
    }
}

void access_log_wake(struct access_ring *wants)
{
    struct ring *ring = ring_of(wants);
    if (!ring->fresh) {
        return;
    }
    ring->fresh = false;
    struct access_log *log = ring->log;
    if (atomic_load_explicit(&log->sleeping, memory_order_seq_cst) &&
        atomic_exchange_explicit(&log->sleeping, false, memory_order_seq_cst)) {
        (void)eventfd_write(log->wake_fd, 1); /* cannot overflow: one write for each sleep */
    }
}

static uint64_t dropped_of(const struct access_log *log)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < log->ring_count; i++) {
        sum += counter_read(&log->rings[i].records.dropped);
    }
    return sum;
}

void access_log_metrics(const struct access_log *log, struct buf *out)
{
    static const struct buf no_labels;
    text_family(out, "skein_access_log_lines_total", "counter", "Access log lines written");
    text_series(out, "skein_access_log_lines_total", &no_labels, "", counter_read(&log->written));
    text_family(out, "skein_access_log_dropped_total", "counter",
                "Access log records lost to a full buffer (full) or a write error (write)");
    text_series(out, "skein_access_log_dropped_total", &no_labels, "reason=\"full\"",
                dropped_of(log));
    text_series(out, "skein_access_log_dropped_total", &no_labels, "reason=\"write\"",
                counter_read(&log->failed));
}

static const char *error_text(int error)
{
    return error == ENXIO ? "the name does not resolve" : strerror(error);
}

void access_log_note_faults(struct access_log *log)
{
    struct proxy_fault fault = {.code = PROBLEM_AccessLogLost};
    uint64_t written = counter_read(&log->written), failed = counter_read(&log->failed);
    uint64_t dropped = dropped_of(log);
    if (failed != log->noted.failed) {
        proxy_fault_note(&fault, LOSS_SHOWN_MS, "it cannot write its access log: %s",
                         error_text(log->last_error));
    } else if (log->open_error != 0) {
        proxy_fault_note(&fault, LOSS_SHOWN_MS,
                         "it cannot open its access log after a rotation, and writes to the "
                         "previous file: %s",
                         error_text(log->open_error));
    } else if (written != log->noted.written) {
        proxy_fault_end(&fault);
    } else if (dropped != log->noted.dropped) {
        proxy_fault_note(&fault, LOSS_SHOWN_MS, "the reader of its access log accepts no lines");
    }
    if (dropped != log->noted.dropped) {
        fault.is_notice = true;
        proxy_fault_note(&fault, REPORT_EVERY_MS, "its access log cannot keep up");
    }
    log->noted.written = written;
    log->noted.failed = failed;
    log->noted.dropped = dropped;
}

/* ---- the writer ---- */

static void count_failed(struct access_log *log, uint64_t lines, int error)
{
    if (lines != 0) {
        log->last_error = error;
        counter_add(&log->failed, lines);
    }
}

static uint64_t count_lines(const char *text, size_t len)
{
    uint64_t count = 0;
    for (size_t i = 0; i < len; i++) {
        count += text[i] == '\n';
    }
    return count;
}

/*
 * May some bytes be written without waiting for the reader? True, as soon as they may. False: the
 * node stops, and the reader has had its time. A pipe that is ready takes PIPE_BUF bytes at once.
 */
static bool wait_writable(struct access_log *log)
{
    for (;;) {
        bool stopping = atomic_load_explicit(&log->stopping, memory_order_acquire);
        if (stopping && log->stop_ms == 0) {
            log->stop_ms = time_mono_ms();
        }
        struct pollfd fds[2] = {{.fd = log->fd, .events = POLLOUT},
                                {.fd = stopping ? -1 : log->wake_fd, .events = POLLIN}};
        uint64_t waited_ms = stopping ? time_mono_ms() - log->stop_ms : 0;
        int left_ms = waited_ms < LAST_WORDS_MS ? (int)(LAST_WORDS_MS - waited_ms) : 0;
        int n = poll(fds, 2, stopping ? left_ms : -1);
        if (fds[0].revents != 0) {
            return true; /* or an error, which the write tells */
        }
        if (n == 0 || (n < 0 && errno != EINTR)) {
            return false;
        }
        eventfd_t count;
        (void)eventfd_read(log->wake_fd, &count); /* the rings are looked at anyway */
        log->was_woken = true;
    }
}

/* How much to write at once: where a reader may be slow, whole lines that a pipe takes at once. */
static size_t piece_len(const struct access_log *log, const char *text, size_t len)
{
    if (!log->patient || len <= PIPE_BUF) {
        return len;
    }
    const char *end = memrchr(text, '\n', PIPE_BUF);
    return end != NULL ? (size_t)(end - text) + 1 : PIPE_BUF;
}

static void write_out(struct access_log *log)
{
    size_t done = 0;
    int error = 0;
    while (done < log->out.len) {
        if (log->patient && !wait_writable(log)) {
            error = ETIMEDOUT;
            break;
        }
        ssize_t n = write(log->fd, log->out.data + done,
                          piece_len(log, log->out.data + done, log->out.len - done));
        if (n < 0 && (errno == EINTR || errno == EAGAIN)) {
            continue;
        }
        if (n <= 0) {
            error = n < 0 ? errno : EIO;
            break;
        }
        done += (size_t)n;
    }
    uint64_t lost = count_lines(log->out.data + done, log->out.len - done);
    counter_add(&log->written, count_lines(log->out.data, done));
    count_failed(log, lost, error);
    uint32_t suppressed;
    if (lost != 0 && log_limit_pass(&log->complaints, 1, &suppressed)) {
        /* Disk full, pipe closed: these lines are lost, traffic goes on. */
        log_warn("access log lines are lost", "lines=%llu reason=\"%s\"", (unsigned long long)lost,
                 strerror(error));
    }
    buf_reset(&log->out);
}

/* Waits for a slow receiver while the rings fill, but only briefly once the node stops. */
static void send_record(struct access_log *log, const struct access_record *record)
{
    access_message(&log->out, &log->socket->target, record, &log->style);
    int error = EAGAIN;
    while (error == EAGAIN) {
        if (log->stop_ms == 0 && atomic_load_explicit(&log->stopping, memory_order_acquire)) {
            log->stop_ms = time_mono_ms();
        }
        bool is_over = log->stop_ms != 0 && time_mono_ms() - log->stop_ms >= LAST_WORDS_MS;
        error = is_over
                    ? ETIMEDOUT
                    : log_socket_send(log->socket, log->out.data, log->out.len, RECEIVER_WAIT_MS);
    }
    buf_reset(&log->out);
    counter_add(&log->written, error == 0);
    count_failed(log, error != 0, error);
    uint64_t now_ms = time_mono_ms();
    if (error != 0 && now_ms >= log->report_at_ms) {
        uint64_t lost = counter_read(&log->failed) - log->failed_told;
        log->failed_told += lost;
        log->report_at_ms = now_ms + REPORT_EVERY_MS;
        log_warn("access log lines are lost", "lines=%llu reason=\"%s\" server=%s",
                 (unsigned long long)lost, error_text(error), log->socket->target.server);
    }
}

/* Format what is in the ring; true: there was something. */
static bool ring_take(struct access_log *log, struct ring *ring)
{
    log->style.combined = atomic_load_explicit(&log->combined, memory_order_relaxed);
    if (!record_ring_refresh(&ring->records)) {
        return false;
    }
    for (const struct access_record *record; (record = record_ring_peek(&ring->records)) != NULL;) {
        if (log->socket != NULL) {
            send_record(log, record);
        } else {
            access_format(&log->out, record, (const char *)(record + 1), &log->style);
        }
        record_ring_release(&ring->records, record->size);
        if (log->out.len > OUT_FULL_BYTES) {
            write_out(log);
        }
    }
    return true;
}

static int open_file(const char *path)
{
    return log_output_open(path, 0640);
}

/* Was the file moved away by a rotation? Then begin a new one. */
static void check_file(struct access_log *log)
{
    uint64_t now_ms = time_mono_ms();
    if (log->path == NULL || now_ms - log->checked_ms < CHECK_FILE_MS) {
        return;
    }
    log->checked_ms = now_ms;
    struct stat ours;
    struct stat named;
    if (fstat(log->fd, &ours) == 0 && stat(log->path, &named) == 0 && ours.st_ino == named.st_ino &&
        ours.st_dev == named.st_dev) {
        log->open_error = 0;
        return;
    }
    int fd = open_file(log->path);
    int error = fd >= 0 ? 0 : errno;
    if (error != 0 && error != log->open_error) {
        log_warn("cannot open the access log after a rotation", "file=%s reason=\"%s\" next=\"%s\"",
                 log->path, strerror(error), "create the file with the node's user as its owner");
    }
    log->open_error = error;
    if (fd >= 0) {
        (void)close(log->fd); /* every line was written */
        log->fd = fd;
    }
}

/* Returns the timeout for poll. An idle writer must also release a rotated or deleted file. */
static int time_to_check_ms(const struct access_log *log)
{
    uint64_t passed_ms = MIN(time_mono_ms() - log->checked_ms, (uint64_t)CHECK_FILE_MS);
    return log->path != NULL ? CHECK_FILE_MS - (int)passed_ms : -1;
}

/* A node that cannot keep up says how much is missing, in the format of the log. */
static void tell_dropped(struct access_log *log)
{
    uint64_t dropped = dropped_of(log);
    if (dropped == log->dropped_told) {
        return;
    }
    unsigned long long count = dropped - log->dropped_told;
    log->dropped_told = dropped;
    if (log->socket == NULL && !atomic_load_explicit(&log->combined, memory_order_relaxed)) {
        (void)buf_printf(&log->out, "{\"event\":\"access log records dropped\",\"count\":%llu}\n",
                         count);
        return;
    }
    uint32_t suppressed;
    if (log_limit_pass(&log->complaints, 1, &suppressed)) { /* its lines are all of one kind */
        log_warn("access log records dropped", "count=%llu", count);
    }
}

static bool take_all(struct access_log *log)
{
    bool any = false;
    for (size_t i = 0; i < log->ring_count; i++) {
        any = ring_take(log, &log->rings[i]) || any;
    }
    tell_dropped(log);
    check_file(log);
    if (log->out.len != 0) {
        write_out(log);
    }
    return any;
}

static void wait_for_wake(const struct access_log *log, int timeout_ms)
{
    struct pollfd poll_fd = {.fd = log->wake_fd, .events = POLLIN};
    if (poll(&poll_fd, 1, timeout_ms) > 0) {
        eventfd_t count;
        (void)eventfd_read(log->wake_fd, &count); /* the rings are read in any case */
    }
}

static void *writer_main(void *arg)
{
    struct access_log *log = arg;
    for (;;) {
        bool stopping = atomic_load_explicit(&log->stopping, memory_order_acquire);
        if (take_all(log)) {
            /* Let some gather: fewer, larger writes while there is traffic. */
            wait_for_wake(log, log->was_woken || stopping ? 0 : GATHER_MS);
            log->was_woken = false;
            continue;
        }
        if (stopping) {
            return NULL;
        }
        atomic_store_explicit(&log->sleeping, true, memory_order_seq_cst);
        if (!take_all(log) && !atomic_load_explicit(&log->stopping, memory_order_acquire)) {
            wait_for_wake(log, time_to_check_ms(log));
        }
        atomic_store_explicit(&log->sleeping, false, memory_order_seq_cst);
    }
}

static void log_free(struct access_log *log)
{
    if (log->path != NULL && log->fd >= 0) {
        (void)close(log->fd); /* every line was written */
    }
    if (log->wake_fd >= 0) {
        (void)close(log->wake_fd);
    }
    for (size_t i = 0; i < log->ring_count; i++) {
        mem_free(log->rings[i].records.bytes);
    }
    if (log->socket != NULL) {
        log_socket_close(log->socket);
    }
    mem_free(log->socket);
    mem_free(log->rings);
    mem_free(log->path);
    mem_free(log->node);
    buf_deinit(&log->out);
    mem_free(log);
}

static bool is_patient(int fd)
{
    struct stat info;
    return fstat(fd, &info) == 0 && !S_ISREG(info.st_mode);
}

static bool is_path(const char *where)
{
    return where != NULL && strcmp(where, "off") != 0 && strcmp(where, "stdout") != 0 &&
           strcmp(where, "stderr") != 0;
}

int access_log_open(const char *where, const char *node, size_t workers,
                    struct access_log **ret_log, struct err_info *err)
{
    struct access_log *log = mem_new(sizeof(*log));
    log->fd = where != NULL && strcmp(where, "stderr") == 0 ? STDERR_FILENO : STDOUT_FILENO;
    log->node = mem_strdup(node != NULL ? node : "");
    log->style = (struct access_style){.node = log->node, .node_len = strlen(log->node)};
    log->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    buf_init(&log->out, OUT_BYTES);
    if (is_path(where) && log_target_is_socket(where)) {
        struct log_target target;
        if (log_target_parse(where, &target, err) != RC_OK) {
            log_free(log);
            return err_prefix(err, RC_INVALID, "log.access");
        }
        log->socket = mem_new(sizeof(*log->socket));
        log_socket_init(log->socket, &target);
    } else if (is_path(where)) {
        log->path = mem_strdup(where);
        log->fd = open_file(where);
    }
    if (log->fd < 0 || log->wake_fd < 0) {
        int rc =
            err_set(err, RC_IO, "cannot write the access log to %s: %s", where, strerror(errno));
        log_free(log);
        return rc;
    }
    log->patient = is_patient(log->fd);
    log->rings = mem_lines(workers * sizeof(*log->rings));
    log->ring_count = workers;
    for (size_t i = 0; i < workers; i++) {
        log->rings[i].log = log;
        log->rings[i].records.bytes = mem_new(RECORD_RING_BYTES); /* real pages once used */
    }
    if (pthread_create(&log->thread, NULL, writer_main, log) != 0) {
        log_free(log);
        return err_set(err, RC_IO, "cannot start the access log thread");
    }
    *ret_log = log;
    return RC_OK;
}

struct access_ring *access_log_ring(struct access_log *log, size_t idx)
{
    return &log->rings[idx].wants;
}

void access_log_set(struct access_log *log, const struct access_options *options)
{
    atomic_store_explicit(&log->combined, options->combined, memory_order_relaxed);
    for (size_t i = 0; i < log->ring_count; i++) {
        struct access_ring *wants = &log->rings[i].wants;
        atomic_store_explicit(&wants->empty_requests, options->empty_requests,
                              memory_order_relaxed);
        atomic_store_explicit(&wants->on, options->on, memory_order_relaxed);
    }
}

void access_log_close(struct access_log *log)
{
    if (log == NULL) {
        return;
    }
    atomic_store_explicit(&log->stopping, true, memory_order_release);
    (void)eventfd_write(log->wake_fd, 1); /* cannot overflow */
    (void)pthread_join(log->thread, NULL);
    log_free(log);
}
