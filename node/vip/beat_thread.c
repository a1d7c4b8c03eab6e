/*
 * Starts and joins the beat thread, and frees what passes through it. See the header.
 */
#include "node/vip/beat_thread.h"

#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/vip/beat_int.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>

enum {
    STACK_BYTES = 2 * 1024 * 1024, /* thread sanitizers put more than 1 MiB of their own there */
    STACK_GUARD_BYTES = 64 * 1024, /* below it; a multiple of every page size */
};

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
    if (start(thread) != RC_OK) {
        int number = errno;
        mem_free(thread);
        return err_set(err, RC_IO, "the beat thread cannot be started: %s", strerror(number));
    }
    *ret_thread = thread;
    return RC_OK;
}

bool beat_thread_has_ended(const struct beat_thread *thread)
{
    return thread == NULL || thread->has_ended;
}

void beat_thread_join(struct beat_thread *thread)
{
    if (thread == NULL) {
        return;
    }
    int *stream_fd = &thread->config.fds[BEAT_FD_STREAM];
    if (thread->has_ended) { /* its last writes may be waiting for a node that does not read */
        (void)shutdown(*stream_fd, SHUT_RDWR);
    }
    (void)pthread_join(thread->thread, NULL); /* it is joinable, once */
    fds_close(stream_fd, 1);
    (void)munmap(thread->stack, STACK_GUARD_BYTES + STACK_BYTES);
    (void)munlock(thread, sizeof(*thread));
    mem_free(thread);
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
