/*
 * A mailbox under one lock, which is held for moments, and the thread that serves it to the keeper.
 */
#include "node/keeper/link/beat_link.h"

#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/keeper/link/keeper_link.h"
#include "node/vip/beat_mail.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    RECEIVE_BYTES = 512 * 1024, /* what waits while the keeper stands still */
    CLASS_SELECTOR_6 = 0xc0,    /* network control, RFC 4594 3.2 */
    END_WAIT_S = 5,
};

struct beat_link {
    struct beat_link_config config;
    pthread_t thread;
    sem_t started; /* the thread has set config.is.link_thread */
    int wake_fd;
    int stream_fd;
    _Atomic uint64_t heard_ms;
    _Atomic uint64_t active_ms;
    atomic_bool is_lost;
    struct beat_legacy *legacy; /* the thread's result */

    pthread_mutex_t lock; /* of the members below */
    struct beat_mail mail;
    char *world; /* encoded, with mail.world_len bytes */
    struct beat_report *report;
};

/* ---- the socket ---- */

int beat_socket_open(const struct addr *bind_addr, int *ret_fd, struct addr *ret_addr,
                     struct err_info *err)
{
    char text[ADDR_TEXT_MAX];
    struct addr addr = {0};
    socklen_t len = sizeof(addr);
    int fd = socket(bind_addr->sa.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || bind(fd, &bind_addr->sa, addr_len(bind_addr)) != 0 ||
        getsockname(fd, &addr.sa, &len) != 0) {
        int rc = errno == EADDRINUSE ? RC_BUSY : RC_IO;
        rc = err_set(err, rc, "cluster.beatBind %s: %s", addr_format(bind_addr, text),
                     strerror(errno));
        if (fd >= 0) {
            (void)close(fd);
        }
        return rc;
    }
    int bytes = RECEIVE_BYTES;
    int class = CLASS_SELECTOR_6;
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof(bytes)); /* as large as allowed */
    if (bind_addr->sa.sa_family == AF_INET6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_TCLASS, &class, sizeof(class)); /* a hint */
    } else {
        (void)setsockopt(fd, IPPROTO_IP, IP_TOS, &class, sizeof(class));
    }
    *ret_fd = fd;
    *ret_addr = addr;
    return RC_OK;
}

/* ---- the link's thread ---- */

static bool send_mail(struct beat_link *link, enum beat_ending *ret_ending)
{
    pthread_mutex_lock(&link->lock);
    struct beat_mail mail = link->mail;
    char *world = link->world;
    link->world = NULL;
    link->mail.world_len = link->mail.move_count = 0;
    link->mail.drain_changed = false;
    crypto_wipe(&link->mail.keys, sizeof(link->mail.keys));
    pthread_mutex_unlock(&link->lock);
    mail.order = stall_current_order;
    *ret_ending = mail.ending;
    bool is_sent = beat_bytes_write(link->stream_fd, &mail, sizeof(mail)) &&
                   beat_bytes_write(link->stream_fd, world, mail.world_len);
    crypto_wipe(&mail.keys, sizeof(mail.keys));
    mem_free(world);
    return is_sent;
}

/* The events of a report that the control thread has not taken come first. */
static void keep_events(struct beat_report *report, struct beat_report *older)
{
    size_t count = MIN(report->event_count, BEAT_EVENTS_MAX - older->event_count);
    struct beat_event *events =
        mem_grow(older->events, older->event_count + count + 1, sizeof(*events));
    memcpy(events + older->event_count, report->events, count * sizeof(*events));
    older->events = report->events;
    report->events = events;
    report->events_left_out += older->events_left_out + report->event_count - count;
    report->event_count = older->event_count + count;
}

static bool receive_report(struct beat_link *link)
{
    struct beat_report *report = beat_report_read(link->stream_fd);
    if (report == NULL) {
        return false;
    }
    struct beat_report *older = beat_link_take(link);
    if (older != NULL) {
        keep_events(report, older);
        beat_report_free(older);
    }
    pthread_mutex_lock(&link->lock);
    link->report = report;
    pthread_mutex_unlock(&link->lock);
    link->config.wake_mt(link->config.ctx);
    return true;
}

static void *run(void *arg)
{
    struct beat_link *link = arg;
    struct beat_legacy *inherited = link->config.legacy;
    enum beat_ending ending = BEAT_CONTINUE;
    struct beat_frame frame = {0};
    (void)pthread_setname_np(pthread_self(), "beat-link");
    link->config.is.link_thread = gettid();
    (void)sem_post(&link->started);
    bool is_open = inherited == NULL || beat_legacy_write(link->stream_fd, inherited);
    if (inherited != NULL) {
        steer_end_all(&inherited->steers); /* the rules must end with the keeper and the guard */
    }
    while (is_open && beat_bytes_read(link->stream_fd, &frame, sizeof(frame)) &&
           frame.type != BEAT_FRAME_END) {
        link->heard_ms = frame.heard_ms;
        link->active_ms = time_mono_ms();
        if (frame.type == BEAT_FRAME_POLL) {
            is_open = send_mail(link, &ending);
        } else if (frame.type == BEAT_FRAME_REPORT) {
            is_open = receive_report(link);
        }
    }
    if (frame.type != BEAT_FRAME_END) {
        link->is_lost = true;
        link->config.wake_mt(link->config.ctx);
    } else if (ending == BEAT_DETACH) {
        link->legacy = beat_legacy_read(link->stream_fd);
    }
    return NULL;
}

/* ---- life ---- */

static void free_link(struct beat_link *link)
{
    fds_close(&link->wake_fd, 1);
    fds_close(&link->stream_fd, 1);
    crypto_wipe(&link->mail.keys, sizeof(link->mail.keys));
    mem_free(link->world);
    beat_report_free(link->report);
    (void)pthread_mutex_destroy(&link->lock);
    (void)sem_destroy(&link->started);
    mem_free(link);
}

static int start_thread(struct beat_link *link)
{
    sigset_t all, before;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before); /* signals are for the control thread */
    int error = pthread_create(&link->thread, NULL, run, link);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error == 0) {
        (void)TEMP_FAILURE_RETRY(sem_wait(&link->started));
    }
    return error;
}

int beat_link_start(const struct beat_link_config *config, struct beat_link **ret_link,
                    struct err_info *err)
{
    int pair[2] = {-1, -1};
    int error = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) == 0 ? 0 : errno;
    struct beat_link *link = mem_new(sizeof(*link));
    link->config = *config;
    link->config.is.has_legacy = config->legacy != NULL;
    link->mail.keys = *config->keys;
    link->wake_fd = -1;
    link->stream_fd = pair[0];
    (void)pthread_mutex_init(&link->lock, NULL); /* these two cannot fail on Linux */
    (void)sem_init(&link->started, 0, 0);
    error = error != 0 ? error : start_thread(link);
    if (error != 0) {
        (void)err_set(err, RC_IO, "cannot start the heartbeats: %s", strerror(error));
    } else {
        const struct keeper_request request = {.type = KEEPER_HEARTBEATS,
                                               .heartbeats = link->config.is};
        link->wake_fd = keeper_send_mt(&request, (const int[]){pair[1], config->fd}, 2, err);
    }
    fds_close(&pair[1], 1);
    if (link->wake_fd >= 0) {
        *ret_link = link;
        return RC_OK;
    }
    if (error == 0) {
        (void)pthread_join(link->thread, NULL); /* its stream has ended */
    }
    free_link(link);
    return RC_IO;
}

static void unlock_and_wake(struct beat_link *link)
{
    pthread_mutex_unlock(&link->lock);
    /* If the socket is full, the thread wakes anyway. */
    (void)send(link->wake_fd, "", 1, MSG_DONTWAIT | MSG_NOSIGNAL);
}

/* A keeper that was only frozen exits when it finds the stream closed. */
static struct beat_legacy *end(struct beat_link *link, enum beat_ending ending)
{
    struct timespec deadline = {0};
    pthread_mutex_lock(&link->lock);
    link->mail.ending = ending;
    unlock_and_wake(link);
    (void)clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += END_WAIT_S;
    if (pthread_timedjoin_np(link->thread, NULL, &deadline) != 0) {
        (void)shutdown(link->stream_fd, SHUT_RDWR);
        (void)pthread_join(link->thread, NULL);
        keeper_replace("its heartbeat thread does not end");
    }
    struct beat_legacy *legacy = link->legacy;
    free_link(link);
    return legacy;
}

void beat_link_stop(struct beat_link *link)
{
    if (link != NULL) {
        (void)end(link, BEAT_STOP);
    }
}

struct beat_legacy *beat_link_detach(struct beat_link *link, bool with_anycast,
                                     bool with_forwarding)
{
    pthread_mutex_lock(&link->lock);
    link->mail.with_anycast = with_anycast;
    link->mail.with_forwarding = with_forwarding;
    pthread_mutex_unlock(&link->lock);
    return end(link, BEAT_DETACH);
}

/* ---- mail ---- */

void beat_link_world(struct beat_link *link, const struct beat_world *world)
{
    struct buf out;
    size_t len = 0;
    buf_init(&out, BEAT_MESSAGE_BYTES_MAX);
    beat_world_encode(world, &out);
    char *bytes = buf_take(&out, &len);
    pthread_mutex_lock(&link->lock);
    char *before = link->world;
    link->world = bytes;
    link->mail.world_len = len;
    unlock_and_wake(link);
    mem_free(before);
}

void beat_link_keys(struct beat_link *link, const struct beat_keys *keys)
{
    pthread_mutex_lock(&link->lock);
    link->mail.keys = *keys;
    unlock_and_wake(link);
}

void beat_link_drain(struct beat_link *link, bool draining)
{
    pthread_mutex_lock(&link->lock);
    link->mail.drain = draining;
    link->mail.drain_changed = true;
    unlock_and_wake(link);
}

void beat_link_move(struct beat_link *link, uint64_t key, uint64_t to)
{
    pthread_mutex_lock(&link->lock);
    if (link->mail.move_count < BEAT_MOVES_MAX) {
        link->mail.moves[link->mail.move_count++] = (struct beat_move){key, to};
    }
    unlock_and_wake(link);
}

struct beat_report *beat_link_take(struct beat_link *link)
{
    pthread_mutex_lock(&link->lock);
    struct beat_report *report = link->report;
    link->report = NULL;
    pthread_mutex_unlock(&link->lock);
    return report;
}

uint64_t beat_link_heard_ms(const struct beat_link *link)
{
    return link->heard_ms;
}

uint64_t beat_link_active_ms(const struct beat_link *link)
{
    return link->active_ms;
}

bool beat_link_is_lost(const struct beat_link *link)
{
    return link->is_lost;
}
