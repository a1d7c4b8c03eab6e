/*
 * What other threads do to the beat thread: start, mail, reports, stop. See the header.
 */
#include "node/vip/beat_thread.h"

#include "node/base/mem.h"
#include "node/vip/beat_int.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    STACK_BYTES = 2 * 1024 * 1024, /* thread sanitizers put more than 1 MiB of their own there */
    STACK_GUARD_BYTES = 64 * 1024, /* below it; a multiple of every page size */
    RECEIVE_BYTES = 512 * 1024,    /* what waits while we stand still */
    CLASS_SELECTOR_6 = 0xc0,       /* network control, RFC 4594 3.2 */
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

/* ---- life ---- */

void beat_world_free(struct beat_world *world)
{
    if (world == NULL) {
        return;
    }
    mem_free(unconst(world->claim.members));
    mem_free(unconst(world->claim.vips));
    mem_free(world->members);
    mem_free(world->addresses);
    mem_free(world->offers);
    mem_free(world->anycast);
    for (size_t i = 0; i < ARRAY_LEN(world->storage); i++) {
        mem_free(world->storage[i]);
    }
    mem_free(world);
}

struct beat_inherited *beat_legacy_add(struct beat_legacy *legacy)
{
    size_t size = sizeof(*legacy->inherited);
    legacy->inherited = mem_grow(legacy->inherited, legacy->inherited_count + 1, size);
    return memset(&legacy->inherited[legacy->inherited_count++], 0, size);
}

void beat_legacy_free(struct beat_legacy *legacy)
{
    if (legacy != NULL) {
        mem_free(legacy->inherited);
        mem_free(legacy);
    }
}

/* A stack of our own, so that it can be locked. */
static int start(struct beat_thread *thread)
{
    pthread_attr_t attr;
    sigset_t all;
    sigset_t before;
    thread->stack = mmap(NULL, STACK_GUARD_BYTES + STACK_BYTES, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (thread->stack == MAP_FAILED) {
        return RC_NO_MEMORY;
    }
    uint8_t *bottom = (uint8_t *)thread->stack + STACK_GUARD_BYTES;
    (void)mprotect(thread->stack, STACK_GUARD_BYTES, PROT_NONE); /* only a fence */
    thread->locked = mlock(bottom, STACK_BYTES) == 0 && mlock(thread, sizeof(*thread)) == 0;
    (void)pthread_attr_init(&attr); /* cannot fail here, nor the next */
    (void)pthread_attr_setstack(&attr, bottom, STACK_BYTES);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before); /* signals are for the control thread */
    int status = pthread_create(&thread->thread, &attr, beat_loop_run, thread);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)pthread_attr_destroy(&attr);
    if (status != 0) {
        (void)munmap(thread->stack, STACK_GUARD_BYTES + STACK_BYTES);
        return RC_IO;
    }
    return RC_OK;
}

int beat_thread_start(const struct beat_config *config, struct beat_thread **ret_thread,
                      struct err_info *err)
{
    struct beat_thread *thread = mem_new(sizeof(*thread));
    thread->config = *config;
    thread->config.keys = NULL; /* the caller's */
    thread->keys = beat_keys_copy(config->keys);
    (void)pthread_mutex_init(&thread->lock, NULL); /* cannot fail on Linux */
    thread->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (thread->wake_fd < 0 || start(thread) != RC_OK) {
        int number = errno;
        if (thread->wake_fd >= 0) {
            (void)close(thread->wake_fd);
        }
        (void)pthread_mutex_destroy(&thread->lock);
        beat_keys_free(thread->keys);
        mem_free(thread);
        return err_set(err, RC_IO, "the beat thread cannot be started: %s", strerror(number));
    }
    *ret_thread = thread;
    return RC_OK;
}

static void wake(struct beat_thread *thread)
{
    uint64_t one = 1;
    (void)!write(thread->wake_fd, &one, sizeof(one)); /* full means that it will wake anyway */
}

void beat_thread_stop(struct beat_thread *thread)
{
    if (thread == NULL) {
        return;
    }
    pthread_mutex_lock(&thread->lock);
    thread->stop = true;
    pthread_mutex_unlock(&thread->lock);
    wake(thread);
    (void)pthread_join(thread->thread, NULL); /* it is joinable, once */
    (void)munmap(thread->stack, STACK_GUARD_BYTES + STACK_BYTES);
    (void)close(thread->wake_fd);
    (void)close(thread->config.fd);
    beat_world_free(thread->next);
    beat_keys_free(thread->next_keys);
    beat_keys_free(thread->keys);
    beat_report_free(thread->report);
    (void)pthread_mutex_destroy(&thread->lock);
    (void)munlock(thread, sizeof(*thread));
    mem_free(thread);
}

void beat_thread_detach(struct beat_thread *thread, struct beat_legacy *ret_legacy)
{
    thread->ret_legacy = ret_legacy;
    beat_thread_stop(thread);
}

/* ---- mail ---- */

void beat_thread_world_mt(struct beat_thread *thread, struct beat_world *world)
{
    pthread_mutex_lock(&thread->lock);
    struct beat_world *before = thread->next;
    thread->next = world;
    pthread_mutex_unlock(&thread->lock);
    beat_world_free(before);
    wake(thread);
}

void beat_thread_keys_mt(struct beat_thread *thread, const struct beat_keys *keys)
{
    struct beat_keys *copy = beat_keys_copy(keys);
    pthread_mutex_lock(&thread->lock);
    struct beat_keys *before = thread->next_keys;
    thread->next_keys = copy;
    pthread_mutex_unlock(&thread->lock);
    beat_keys_free(before);
    wake(thread);
}

void beat_thread_drain_mt(struct beat_thread *thread, bool draining)
{
    pthread_mutex_lock(&thread->lock);
    thread->drain = draining;
    thread->drain_changed = true;
    pthread_mutex_unlock(&thread->lock);
    wake(thread);
}

void beat_thread_move_mt(struct beat_thread *thread, uint64_t key, uint64_t to)
{
    pthread_mutex_lock(&thread->lock);
    if (thread->move_count < BEAT_MOVES_MAX) {
        thread->moves[thread->move_count++] = (struct beat_move){key, to};
    }
    pthread_mutex_unlock(&thread->lock);
    wake(thread);
}

uint64_t beat_thread_heard_ms_mt(const struct beat_thread *thread)
{
    return thread->heard_ms;
}

struct beat_report *beat_thread_take_mt(struct beat_thread *thread)
{
    pthread_mutex_lock(&thread->lock);
    struct beat_report *report = thread->report;
    thread->report = NULL;
    pthread_mutex_unlock(&thread->lock);
    return report;
}

void beat_report_free(struct beat_report *report)
{
    if (report != NULL) {
        mem_free(report->shares);
        mem_free(report->views);
        mem_free(report->anycast);
        mem_free(report->events);
        footprint_deinit(&report->footprint);
        mem_free(report);
    }
}
