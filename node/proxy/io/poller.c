/*
 * The set of sockets that a worker waits on; see poller.h.
 */
#include "node/proxy/io/poller.h"

#include "node/base/check.h"
#include "node/base/crash_subject.h"
#include "node/base/kernel_file.h"
#include "node/base/timesrc.h"
#include "node/base/uninitialized.h"
#include "node/proxy/base/prefetch.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum {
    OWNER_BYTES = 384, /* what a handler typically reads of the object that begins with its item */
    WATCHED = EPOLLIN | EPOLLRDHUP | EPOLLPRI,
    DENSE_NS = 35 * 1000,     /* between events, on average */
    REST_NS = 80 * 1000,      /* a longer rest saves more CPU, but clients pay for it */
    BATCH_IN_FLIGHT_MIN = 20, /* with fewer, a rest lowers the request rate */
    IN_FLIGHT_WINDOW_NS = 8 * 1000 * 1000,
    BULK_REST_NS = 200 * 1000,
    BULK_BYTES = 32 * 1024, /* moved by one event */
    COUNT_NS = 1000 * 1000, /* over which time: a burst of one connection is not dense */
    SLACK_NS = 1000,        /* of the thread's sleeps; the system's 50,000 would double them */
};

static int control(struct poller *poll, int how, int fd, struct poller_item *item, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = item};
    return epoll_ctl(poll->fd, how, fd, &event);
}

void poller_init(struct poller *poll)
{
    *poll = (struct poller){.shares.clock_ns = time_mono_ns};
    poll->fd = epoll_create1(EPOLL_CLOEXEC);
    ASSERT(poll->fd >= 0); /* at start, with descriptors set aside */
}

void poller_begin(void)
{
    (void)prctl(PR_SET_TIMERSLACK, (unsigned long)SLACK_NS); /* else it sleeps a little longer */
}

void poller_deinit(struct poller *poll)
{
    time_shares_deinit(&poll->shares);
    (void)close(poll->fd);
    poll->fd = -1;
}

/*
 * A worker that is faster than its peers would fall asleep behind every event, and be woken for the
 * next one: that costs it, and those who wake it, as much as the event itself. So while events are
 * dense it lets some come together, as network cards do with their interrupts; and for longer while
 * all that it does is to move bulk, which is cheaper in large pieces.
 *
 * With few requests in flight nothing can accumulate, and a sleep only delays them.
 */
void poller_rest(struct poller *poll)
{
    if (poll->rest_ns == 0) {
        return;
    }
    uint64_t since_ns = time_mono_ns() - poll->woken_ns;
    if (since_ns < poll->rest_ns) {
        struct timespec left = {.tv_nsec = (long)(poll->rest_ns - since_ns)};
        (void)nanosleep(&left, NULL); /* a signal may cut it short */
    }
}

/* Many requests keep clients and endpoints busy during a rest. With none, endpoints push data for
 * which no request waits. */
static uint64_t rest_for(uint64_t in_flight)
{
    return in_flight == 0 || in_flight >= BATCH_IN_FLIGHT_MIN ? REST_NS : 0;
}

void poller_choose_pace(struct poller *poll, uint64_t period_ns)
{
    uint32_t peak = in_flight_take_peak(&poll->in_flight);
    bool is_bulk = poll->bulk != 0 && poll->bulk * 8 >= poll->seen * 7;
    bool is_dense = poll->seen * DENSE_NS > period_ns;
    poll->rest_ns = is_bulk ? BULK_REST_NS : is_dense ? rest_for(peak) : 0;
    poll->is_busy = is_bulk || is_dense;
    poll->seen = 0;
    poll->bulk = 0;
}

static void note_batch(struct poller *poll, unsigned count)
{
    poll->woken_ns = time_mono_ns();
    poll->seen += count;
    if (poll->woken_ns - poll->counted_ns >= COUNT_NS) {
        in_flight_advance(&poll->in_flight, poll->woken_ns / IN_FLIGHT_WINDOW_NS);
        poller_choose_pace(poll, poll->woken_ns - poll->counted_ns);
        poll->counted_ns = poll->woken_ns;
    }
}

void poller_moved(struct poller *poll, size_t bytes)
{
    poll->bulk += bytes >= BULK_BYTES ? 1 : 0;
}

/* Queueing an event is cheap, so this takes many batches. Otherwise the events of other tenants
 * would wait in the kernel behind those of the busiest one. */
static __attribute__((noinline)) bool dispatch_shared(struct poller *poll, struct epoll_event *list)
{
    uint64_t until_ns = time_mono_ns() + TIME_SHARE_NS;
    bool had_events = false;
    int count = 0;
    do {
        count = epoll_wait(poll->fd, list, POLLER_BATCH_MAX, 0);
        if (count <= 0) {
            break;
        }
        had_events = true;
        note_batch(poll, (unsigned)count);
        poll->batch = poll->next = list;
        poll->end = list + count;
        while (poll->next != poll->end) {
            const struct epoll_event *event = poll->next++;
            if (event->data.ptr != NULL) {
                time_shares_submit(&poll->shares, event->data.ptr, event->events);
            }
        }
        poll->batch = poll->next = poll->end = NULL;
    } while (count == POLLER_BATCH_MAX && time_mono_ns() < until_ns);
    poll->full_batches = count == POLLER_BATCH_MAX ? poll->full_batches + 1 : 0;
    return had_events;
}

bool poller_dispatch(struct poller *poll)
{
    struct epoll_event list[POLLER_BATCH_MAX] UNINITIALIZED;
    if (UNLIKELY(poll->shares.is_on)) {
        return dispatch_shared(poll, list);
    }
    int count = epoll_wait(poll->fd, list, POLLER_BATCH_MAX, 0);
    poll->full_batches = count == POLLER_BATCH_MAX ? poll->full_batches + 1 : 0;
    if (count <= 0) {
        return false;
    }
    note_batch(poll, (unsigned)count);
    poll->batch = poll->next = list;
    poll->end = list + count;
    while (poll->next != poll->end) {
        const struct epoll_event *event = poll->next++;
        struct poller_item *item = event->data.ptr;
        if (poll->next != poll->end && poll->next->data.ptr != NULL) {
            prefetch(poll->next->data.ptr, OWNER_BYTES);
        }
        if (LIKELY(item != NULL)) {
            item->on_events(item, event->events);
            crash_attribute(0);
        }
    }
    poll->batch = poll->next = poll->end = NULL;
    return true;
}

static uint32_t edges(bool room)
{
    return room ? WATCHED | EPOLLET | EPOLLOUT : WATCHED | EPOLLET;
}

bool poller_add(struct poller *poll, int fd, struct poller_item *item, bool room)
{
    return control(poll, EPOLL_CTL_ADD, fd, item, edges(room)) == 0;
}

void poller_change(struct poller *poll, int fd, struct poller_item *item, bool room)
{
    int rc = control(poll, EPOLL_CTL_MOD, fd, item, edges(room));
    ASSERT(rc == 0); /* it is watched */
}

bool poller_listen(struct poller *poll, int fd, struct poller_item *item)
{
    return control(poll, EPOLL_CTL_ADD, fd, item, EPOLLIN | EPOLLEXCLUSIVE) == 0;
}

void poller_remove(struct poller *poll, int fd, struct poller_item *item)
{
    (void)epoll_ctl(poll->fd, EPOLL_CTL_DEL, fd, NULL); /* fails only if it is not watched */
    if (UNLIKELY(poll->shares.is_on)) {
        time_shares_forget(&poll->shares, item);
    }
    for (struct epoll_event *event = poll->next; event != poll->end; event++) {
        if (event->data.ptr == item) {
            event->data.ptr = NULL;
        }
    }
}

/* The inode shows that the number still belongs to the watched socket. A shutdown would make an
 * incomplete body look complete, so this disconnects instead. */
static bool reset_connection(int fd, uint64_t inode)
{
    const struct sockaddr nowhere = {.sa_family = AF_UNSPEC};
    struct tcp_info info;
    socklen_t len = sizeof(info);
    struct stat status;
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
           info.tcpi_state != TCP_LISTEN && fstat(fd, &status) == 0 && status.st_ino == inode &&
           connect(fd, &nowhere, sizeof(nowhere)) == 0;
}

/* The worker's own lists may be inconsistent, so the kernel's list is used. */
size_t poller_reset_connections_mt(const struct poller *poll)
{
    char line[256];
    (void)snprintf(line, sizeof(line), "%s/%d", kernel_file_path(KERNEL_FILE_POLLED), poll->fd);
    FILE *file = fopen(line, "re");
    if (file == NULL) {
        return 0;
    }
    size_t count = 0;
    while (fgets(line, sizeof(line), file) != NULL) {
        const char *inode = strstr(line, " ino:");
        if (strncmp(line, "tfd:", strlen("tfd:")) == 0 && inode != NULL) {
            count += reset_connection((int)strtol(line + strlen("tfd:"), NULL, 10),
                                      strtoull(inode + strlen(" ino:"), NULL, 16));
        }
    }
    (void)fclose(file);
    return count;
}
