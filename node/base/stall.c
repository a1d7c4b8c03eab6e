/*
 * Samples the watched threads. It allocates nothing, because a hung thread may hold any lock.
 */
#include "node/base/stall.h"

#include "node/base/crash_config.h"
#include "node/base/file_read.h"
#include "node/base/kernel_file.h"

#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <utlist.h>

enum {
    SAMPLE_MS = 250,
    HUNG_MS = 2250, /* with the first sample, about as long as gossip takes to declare a death */
    SUBJECT_MS = 3000,
    CONTROL_CPU_DIVISOR = 3, /* a very large write keeps the control thread busy for seconds */
    NS_PER_MS = 1000000,
    PROC_TEXT_MAX = 128,
};

_Atomic enum stall_order stall_current_order;

static struct {
    pthread_mutex_t lock;
    struct stall_watch *watches;
    void (*report)(uint64_t subject);
    void (*on_sample)(void *arg, const struct stall_sample *sample);
    void *arg;
    pthread_t thread;
    int stop_fd;
} monitor = {.lock = PTHREAD_MUTEX_INITIALIZER, .stop_fd = -1};

void stall_watch_begin(struct stall_watch *watch, bool is_control)
{
    pthread_mutex_lock(&monitor.lock);
    watch->thread = gettid();
    watch->thread_subject = &crash_thread_subject;
    watch->is_control = is_control;
    LL_PREPEND(monitor.watches, watch);
    pthread_mutex_unlock(&monitor.lock);
}

void stall_watch_end(struct stall_watch *watch)
{
    pthread_mutex_lock(&monitor.lock);
    LL_DELETE(monitor.watches, watch);
    pthread_mutex_unlock(&monitor.lock);
}

void stall_set_reporter(void (*report)(uint64_t subject))
{
    pthread_mutex_lock(&monitor.lock);
    monitor.report = report;
    pthread_mutex_unlock(&monitor.lock);
}

/* The text is empty if the file cannot be read. */
static void read_task_file(pid_t thread, const char *name, char text[PROC_TEXT_MAX])
{
    char path[PROC_TEXT_MAX];
    (void)snprintf(path, sizeof(path), "%s/%d/%s", kernel_file_path(KERNEL_FILE_THREADS),
                   (int)thread, name);
    memset(text, 0, PROC_TEXT_MAX);
    (void)file_read_start(path, 0, text, PROC_TEXT_MAX - 1);
}

/* The subject is one aligned word, and it only counts after many equal reads. */
__attribute__((no_sanitize("thread"))) static uint64_t read_subject(const struct stall_watch *watch)
{
    return *watch->thread_subject;
}

/* A debugger or a disk stops a thread whatever it works on. So might an unknown state. */
static bool is_stopped_from_outside(pid_t thread)
{
    char text[PROC_TEXT_MAX];
    read_task_file(thread, "stat", text);
    return text[0] == '\0' || strstr(text, ") t ") != NULL || strstr(text, ") D ") != NULL;
}

/* Moves *counted_ms toward the total, by at most one sample. The kernel adds a long wait late. */
static uint64_t take_elapsed(uint64_t *counted_ms, uint64_t total_ms)
{
    uint64_t elapsed_ms = MIN(total_ms - MIN(total_ms, *counted_ms), (uint64_t)SAMPLE_MS);
    *counted_ms += elapsed_ms;
    return elapsed_ms;
}

/* Returns false if the file cannot be read. */
static bool add_times(pid_t thread, struct stall_times *times)
{
    char text[PROC_TEXT_MAX];
    char *rest = NULL;
    read_task_file(thread, "schedstat", text);
    times->cpu_ms += strtoull(text, &rest, 10) / NS_PER_MS;
    times->queued_ms += strtoull(rest, NULL, 10) / NS_PER_MS;
    return text[0] != '\0';
}

struct stall_times stall_worker_times(void)
{
    enum { THREADS_MAX = 64 };
    pid_t threads[THREADS_MAX];
    size_t count = 0;
    pthread_mutex_lock(&monitor.lock); /* not during the reads, since the caller may hang there */
    for (const struct stall_watch *watch = monitor.watches; watch != NULL; watch = watch->next) {
        if (!watch->is_control && count < THREADS_MAX) {
            threads[count++] = watch->thread;
        }
    }
    pthread_mutex_unlock(&monitor.lock);
    struct stall_times times = {0};
    for (size_t i = 0; i < count; i++) {
        times.workers += add_times(threads[i], &times);
    }
    return times;
}

static void sample_watch(struct stall_watch *watch)
{
    if (atomic_exchange(&watch->has_responded, false) ||
        !(watch->is_control || watch->is_awaited)) {
        watch->is_overdue = false;
        watch->stalled_ms = watch->subject = watch->subject_ms = 0;
        return;
    }
    struct stall_times times = {0};
    bool is_known = add_times(watch->thread, &times);
    if (!watch->is_overdue) {
        watch->is_overdue = true;
        watch->cpu_ms = times.cpu_ms;
        watch->queued_ms = times.queued_ms;
    }
    uint64_t own_ms = SAMPLE_MS - take_elapsed(&watch->queued_ms, times.queued_ms);
    uint64_t busy_ms = take_elapsed(&watch->cpu_ms, times.cpu_ms);
    busy_ms = watch->is_control ? MIN(busy_ms, own_ms) : 0;
    if (!is_known) { /* the thread may be busy, or wait for a CPU */
        busy_ms = own_ms;
    }
    own_ms -= busy_ms - busy_ms / CONTROL_CPU_DIVISOR;
    watch->stalled_ms += own_ms;

    uint64_t subject = read_subject(watch);
    if (subject == 0 || crash_is_bulk(subject) || subject != watch->subject) {
        watch->subject = subject;
        watch->subject_ms = 0;
    } else if (watch->subject_ms < SUBJECT_MS && !is_stopped_from_outside(watch->thread)) {
        watch->subject_ms += own_ms;
        if (watch->subject_ms >= SUBJECT_MS && monitor.report != NULL) {
            monitor.report(subject);
        }
    }
}

static struct stall_sample sample_all(void)
{
    struct stall_sample sample = {0};
    bool is_attributed[2] = {false, false}; /* by is_control */
    pthread_mutex_lock(&monitor.lock);
    for (struct stall_watch *watch = monitor.watches; watch != NULL; watch = watch->next) {
        sample_watch(watch);
        bool is_hung = watch->stalled_ms >= HUNG_MS || watch->subject_ms >= SUBJECT_MS;
        watch->is_hung = is_hung;
        is_attributed[watch->is_control] |= watch->subject_ms >= SUBJECT_MS;
        sample.is_control_hung |= watch->is_control && is_hung;
        sample.hung_workers += !watch->is_control && is_hung;
        sample.workers += !watch->is_control;
    }
    pthread_mutex_unlock(&monitor.lock);
    sample.is_attributed = is_attributed[sample.is_control_hung];
    return sample;
}

static void *monitor_main(void *arg UNUSED)
{
    (void)pthread_setname_np(pthread_self(), "monitor");
    struct pollfd stop = {.fd = monitor.stop_fd, .events = POLLIN};
    for (int ready = 0; ready <= 0; ready = poll(&stop, 1, SAMPLE_MS)) {
        if (ready == 0) {
            struct stall_sample sample = sample_all();
            monitor.on_sample(monitor.arg, &sample);
        }
    }
    return NULL;
}

bool stall_monitor_start(void (*on_sample)(void *arg, const struct stall_sample *sample), void *arg)
{
    monitor.on_sample = on_sample;
    monitor.arg = arg;
    monitor.stop_fd = eventfd(0, EFD_CLOEXEC);
    if (monitor.stop_fd >= 0 && pthread_create(&monitor.thread, NULL, monitor_main, NULL) != 0) {
        (void)close(monitor.stop_fd);
        monitor.stop_fd = -1;
    }
    return monitor.stop_fd >= 0;
}

void stall_monitor_stop(void)
{
    if (monitor.stop_fd >= 0) {
        (void)eventfd_write(monitor.stop_fd, 1);
        (void)pthread_join(monitor.thread, NULL);
        (void)close(monitor.stop_fd);
        monitor.stop_fd = -1;
    }
}
