/*
 * Detached threads, made when there is work for them. A fair queue bounds their number.
 *
 * The lock protects everything but `async`, `done` and `arg`, which belong to the loop's thread;
 * it is a leaf, and nobody calls back under it. refs counts the threads and, until the handle is
 * closed, the loop: the last one frees the pool.
 */
#include "node/net/dns/resolver_pool.h"

#include "node/base/check.h"
#include "node/base/mem.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

enum {
    STACK_BYTES = 512 * 1024, /* name services are modules with ways of their own */
    FOUND_MAX = 1024,         /* addresses of one answer, before duplicates go */
};

struct resolver_pool {
    uv_async_t async;
    void (*done)(void *arg, struct resolver_job *job);
    void *arg;
    void (*closed)(void *arg);
    void *closed_arg;
    const struct resolver_ops *ops;
    void *ctx;

    pthread_mutex_t lock;
    pthread_cond_t wake;
    struct fair_queue queue;
    struct resolver_job *admitted; /* these have a slot, and the next idle thread takes them */
    struct resolver_job *ended;
    unsigned refs;
    unsigned threads;
    bool stopped;
};

static struct resolver_job *queue_take(struct resolver_job **queue)
{
    struct resolver_job *job = *queue;
    if (job != NULL) {
        DL_DELETE(*queue, job);
    }
    return job;
}

static void queue_drop(struct resolver_pool *pool, struct resolver_job **queue)
{
    struct resolver_job *job;
    while ((job = queue_take(queue)) != NULL) {
        fair_remove(&pool->queue, &job->slot);
        resolver_job_free(job);
    }
}

void resolver_job_free(struct resolver_job *job)
{
    if (job != NULL) {
        mem_free(job->host);
        mem_free(job);
    }
}

/* ---- threads ---- */

/* Gives the lock back. */
static void pool_unref_locked(struct resolver_pool *pool)
{
    bool last = --pool->refs == 0;
    ASSERT(pthread_mutex_unlock(&pool->lock) == 0);
    if (last) {
        (void)pthread_cond_destroy(&pool->wake);  /* nobody waits */
        (void)pthread_mutex_destroy(&pool->lock); /* nobody holds it */
        mem_free(pool);
    }
}

static int compare(const void *a, const void *b)
{
    return addr_compare(a, b);
}

/* Sort, drop duplicates and ports, keep what fits. */
void resolver_job_settle(struct resolver_job *job, struct addr *found, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        addr_set_port(&found[i], 0);
    }
    qsort(found, count, sizeof(*found), compare);
    for (size_t i = 0; i < count && job->count < RESOLVER_ADDRS_MAX; i++) {
        if (job->count == 0 || addr_compare(&job->addrs[job->count - 1], &found[i]) != 0) {
            job->addrs[job->count++] = found[i];
        }
    }
}

static void run(const struct resolver_pool *pool, struct resolver_job *job)
{
    struct addr *found = mem_array(FOUND_MAX, sizeof(*found));
    size_t count = 0;
    job->rc = pool->ops->lookup(pool->ctx, job->host, found, FOUND_MAX, &count, &job->err);
    if (job->rc == RC_OK && count == 0) {
        job->rc = err_set(&job->err, RC_NOT_FOUND, "the name has no addresses");
    }
    if (job->rc == RC_OK) {
        resolver_job_settle(job, found, count);
    }
    mem_free(found);
}

static void admit_locked(struct resolver_pool *pool);

static void *thread_main(void *arg)
{
    struct resolver_pool *pool = arg;
    ASSERT(pthread_mutex_lock(&pool->lock) == 0);
    while (!pool->stopped) {
        struct resolver_job *job = queue_take(&pool->admitted);
        if (job == NULL) {
            ASSERT(pthread_cond_wait(&pool->wake, &pool->lock) == 0);
            continue;
        }
        ASSERT(pthread_mutex_unlock(&pool->lock) == 0);
        run(pool, job);
        ASSERT(pthread_mutex_lock(&pool->lock) == 0);
        fair_remove(&pool->queue, &job->slot);
        if (pool->stopped) {
            resolver_job_free(job);
        } else {
            DL_APPEND(pool->ended, job);
            (void)uv_async_send(&pool->async); /* the handle is open: stopped says so */
            admit_locked(pool);
        }
    }
    pool_unref_locked(pool);
    return NULL;
}

/* All signals go to other threads. False: the machine gives no more threads. */
static bool add_thread_locked(struct resolver_pool *pool)
{
    pthread_attr_t attr;
    sigset_t all;
    sigset_t before;
    pthread_t thread;
    ASSERT(pthread_attr_init(&attr) == 0);
    (void)pthread_attr_setstacksize(&attr, STACK_BYTES); /* else the default */
    ASSERT(pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED) == 0);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    bool made = pthread_create(&thread, &attr, thread_main, pool) == 0;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)pthread_attr_destroy(&attr);
    if (made) {
        pool->threads++;
        pool->refs++;
    }
    return made;
}

static void admit_locked(struct resolver_pool *pool)
{
    struct fair_queue *queue = &pool->queue;
    struct fair_job *slot;
    while ((slot = fair_next(queue, RESOLVER_THREADS_MAX, RESOLVER_SPARE_THREADS, NULL)) != NULL) {
        struct resolver_job *job = CONTAINER_OF(slot, struct resolver_job, slot);
        if (pool->threads <= queue->running[false] + queue->running[true] &&
            !add_thread_locked(pool) && pool->threads == 0) {
            fair_remove(queue, slot);
            job->rc = err_set(&job->err, RC_NO_MEMORY, "cannot start a thread for name lookups");
            DL_APPEND(pool->ended, job);
            (void)uv_async_send(&pool->async); /* the handle is open */
            continue;
        }
        fair_start(queue, slot);
        DL_APPEND(pool->admitted, job);
        ASSERT(pthread_cond_signal(&pool->wake) == 0);
    }
}

/* ---- the loop's side ---- */

static void on_async(uv_async_t *async)
{
    struct resolver_pool *pool = async->data;
    ASSERT(pthread_mutex_lock(&pool->lock) == 0);
    struct resolver_job *job = pool->ended;
    pool->ended = NULL;
    ASSERT(pthread_mutex_unlock(&pool->lock) == 0);
    while (job != NULL) {
        struct resolver_job *next = job->next;
        pool->done(pool->arg, job);
        job = next;
    }
}

struct resolver_pool *resolver_pool_new(uv_loop_t *loop, const struct resolver_ops *ops, void *ctx,
                                        void (*done)(void *arg, struct resolver_job *job),
                                        void *arg)
{
    struct resolver_pool *pool = mem_new(sizeof(*pool));
    pool->ops = ops;
    pool->ctx = ctx;
    pool->done = done;
    pool->arg = arg;
    pool->refs = 1;
    ASSERT(pthread_mutex_init(&pool->lock, NULL) == 0);
    ASSERT(pthread_cond_init(&pool->wake, NULL) == 0);
    ASSERT(uv_async_init(loop, &pool->async, on_async) == 0);
    pool->async.data = pool;
    return pool;
}

void resolver_pool_start(struct resolver_pool *pool, struct resolver_job *job)
{
    ASSERT(pthread_mutex_lock(&pool->lock) == 0);
    fair_add(&pool->queue, &job->slot, job->tenant, job->failing);
    admit_locked(pool);
    ASSERT(pthread_mutex_unlock(&pool->lock) == 0);
}

static void on_async_closed(uv_handle_t *handle)
{
    struct resolver_pool *pool = handle->data;
    void (*closed)(void *arg) = pool->closed;
    void *arg = pool->closed_arg;
    ASSERT(pthread_mutex_lock(&pool->lock) == 0);
    pool_unref_locked(pool);
    closed(arg);
}

void resolver_pool_stop(struct resolver_pool *pool, void (*closed)(void *arg), void *arg)
{
    pool->closed = closed;
    pool->closed_arg = arg;
    ASSERT(pthread_mutex_lock(&pool->lock) == 0);
    pool->stopped = true;
    struct fair_job *slot;
    while ((slot = fair_next(&pool->queue, UINT32_MAX, 0, NULL)) != NULL) {
        fair_remove(&pool->queue, slot);
        resolver_job_free(CONTAINER_OF(slot, struct resolver_job, slot));
    }
    queue_drop(pool, &pool->admitted);
    queue_drop(pool, &pool->ended);
    ASSERT(pthread_cond_broadcast(&pool->wake) == 0);
    ASSERT(pthread_mutex_unlock(&pool->lock) == 0);
    uv_close((uv_handle_t *)&pool->async, on_async_closed);
}
