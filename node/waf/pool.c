/*
 * The server's side of the loader and the workers. Workers are forked when a check needs one, so a
 * worker that dies costs one check and cannot cause a loop of restarts.
 */
#include "node/waf/server.h"

#include "node/base/check.h"
#include "node/base/kernel_file.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/waf/request.h"

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <utlist.h>

/*
 * Fair queuing by worker time. The memory budget bounds the number of tenants, so lists suffice.
 */

struct waf_tenant {
    char name[WAF_TENANT_MAX + 1];
    struct waf_check *checks;
    size_t charge;
    uint32_t running;
    uint64_t used_ns;
    struct waf_tenant *prev, *next;
};

static void forget_if_idle(struct waf_queue *queue, struct waf_tenant *tenant)
{
    if (tenant->checks == NULL && tenant->running == 0) {
        DL_DELETE(queue->tenants, tenant);
        mem_free(tenant);
    }
}

static void waf_queue_add(struct waf_queue *queue, struct waf_check *check, const char *tenant)
{
    struct waf_tenant *owner = queue->tenants;
    while (owner != NULL && strncmp(owner->name, tenant, WAF_TENANT_MAX) != 0) {
        owner = owner->next;
    }
    if (owner == NULL) {
        owner = mem_new(sizeof(*owner));
        (void)snprintf(owner->name, sizeof(owner->name), "%s", tenant);
        owner->used_ns = queue->clock_ns;
        DL_APPEND(queue->tenants, owner);
    }
    DL_APPEND(owner->checks, check);
    owner->charge += check->charge;
    check->tenant = owner;
}

static void waf_queue_remove(struct waf_queue *queue, struct waf_check *check)
{
    struct waf_tenant *tenant = check->tenant;
    DL_DELETE(tenant->checks, check);
    tenant->charge -= check->charge;
    check->tenant = NULL;
    forget_if_idle(queue, tenant);
}

/* Removes the next check that may run, or returns NULL. Pass the tenant to waf_queue_finish. */
static struct waf_check *waf_queue_take(struct waf_queue *queue, struct waf_tenant **ret_tenant)
{
    struct waf_tenant *best = NULL;
    for (struct waf_tenant *tenant = queue->tenants; tenant != NULL; tenant = tenant->next) {
        if (tenant->checks != NULL && tenant->running < queue->running_max &&
            (best == NULL || tenant->used_ns < best->used_ns)) {
            best = tenant;
        }
    }
    if (best == NULL) {
        return NULL;
    }
    struct waf_check *check = best->checks;
    queue->clock_ns = best->used_ns;
    best->running++;
    *ret_tenant = best;
    waf_queue_remove(queue, check);
    return check;
}

static void waf_queue_finish(struct waf_queue *queue, struct waf_tenant *tenant, uint64_t used_ns)
{
    tenant->running--;
    tenant->used_ns += used_ns;
    forget_if_idle(queue, tenant);
}

struct waf_check *waf_queue_victim(const struct waf_queue *queue, size_t charge)
{
    struct waf_check *victim = NULL;
    for (const struct waf_tenant *tenant = queue->tenants; tenant != NULL; tenant = tenant->next) {
        if (tenant->charge > charge) {
            charge = tenant->charge;
            victim = tenant->checks->prev;
        }
    }
    return victim;
}

/* ---- workers ---- */

/* A check whose caller has left may run this long, since most end sooner and keep their worker. */
enum { ABANDONED_MS = 50 };

struct waf_loader {
    struct waf_pool *pool;
    uv_process_t process;
    uv_poll_t poll;
    int fd; /* -1 once it is retired */
    int handles;
};

struct waf_worker {
    struct waf_pool *pool;
    uv_pipe_t pipe;
    uv_timer_t timer;
    int handles;
    uint32_t generation;
    struct waf_tenant *tenant; /* NULL: idle */
    struct waf_check *check;   /* NULL: idle, or the caller has left */
    uint64_t started_ns;
    size_t received;
    struct waf_reply reply;
    struct waf_worker *prev, *next;
};

struct waf_write {
    uv_write_t request;
    uint32_t len;
    char *message;
};

static void dispatch(struct waf_pool *pool);

static void on_worker_closed(uv_handle_t *handle)
{
    struct waf_worker *worker = handle->data;
    if (--worker->handles == 0) {
        mem_free(worker);
    }
}

static void close_worker(struct waf_worker *worker)
{
    DL_DELETE(worker->pool->workers, worker);
    uv_close((uv_handle_t *)&worker->pipe, on_worker_closed);
    uv_close((uv_handle_t *)&worker->timer, on_worker_closed);
}

/* Ends the worker's check, if any. With a reason, the worker has failed and is closed. */
static void finish(struct waf_worker *worker, int status, const char *reason)
{
    struct waf_pool *pool = worker->pool;
    struct waf_check *check = worker->check;
    if (worker->tenant != NULL) {
        waf_queue_finish(&pool->queue, worker->tenant, time_mono_ns() - worker->started_ns);
        pool->busy--;
    }
    worker->tenant = NULL;
    worker->check = NULL;
    worker->received = 0;
    uv_timer_stop(&worker->timer);
    if (reason != NULL || worker->reply.is_last || worker->generation != pool->generation) {
        close_worker(worker);
    } else {
        DL_DELETE(pool->workers, worker);
        DL_PREPEND(pool->workers, worker);
    }
    if (check != NULL) {
        check->worker = NULL;
        check->on_done(check, reason == NULL ? &worker->reply.result : NULL, status, reason);
    }
    dispatch(pool);
}

static void on_timeout(uv_timer_t *timer)
{
    finish(timer->data, 503, "the check timed out while it ran");
}

static void on_allocate(uv_handle_t *handle, UNUSED size_t suggested, uv_buf_t *ret_buffer)
{
    struct waf_worker *worker = handle->data;
    ret_buffer->base = (char *)&worker->reply + worker->received;
    ret_buffer->len = sizeof(worker->reply) - worker->received;
}

static void on_read(uv_stream_t *stream, ssize_t len, UNUSED const uv_buf_t *buffer)
{
    struct waf_worker *worker = stream->data;
    if (len < 0) {
        finish(worker, 500, "the worker crashed, ran out of memory or could not start");
        return;
    }
    worker->received += (size_t)len;
    if (worker->received >= waf_reply_size(0) &&
        worker->received >= waf_reply_size(worker->reply.result.count)) {
        finish(worker, 200, NULL);
    }
}

static struct waf_worker *find_worker(struct waf_pool *pool)
{
    struct waf_worker *worker;
    DL_FOREACH (pool->workers, worker) {
        if (worker->tenant == NULL) {
            return worker;
        }
    }
    int fd = pool->current != NULL ? waf_loader_fork(pool->current->fd) : -1;
    if (fd < 0) {
        return NULL;
    }
    worker = mem_new(sizeof(*worker));
    worker->pool = pool;
    worker->generation = pool->generation;
    worker->handles = 2;
    uv_timer_init(pool->loop, &worker->timer);
    uv_pipe_init(pool->loop, &worker->pipe, 0);
    worker->pipe.data = worker->timer.data = worker;
    ASSERT(uv_pipe_open(&worker->pipe, fd) == 0);
    uv_read_start((uv_stream_t *)&worker->pipe, on_allocate, on_read);
    DL_APPEND(pool->workers, worker);
    return worker;
}

/* A failed write shows as the end of the worker's output. */
static void on_written(uv_write_t *request, UNUSED int status)
{
    struct waf_write *write = CONTAINER_OF(request, struct waf_write, request);
    mem_free(write->message);
    mem_free(write);
}

static void start(struct waf_worker *worker, struct waf_check *check, uint64_t timeout_ms)
{
    struct waf_write *write = mem_new(sizeof(*write));
    write->len = check->len;
    write->message = check->message;
    check->message = NULL;
    check->worker = worker;
    worker->check = check;
    worker->started_ns = time_mono_ns();
    worker->pool->busy++;
    uv_timer_start(&worker->timer, on_timeout, timeout_ms, 0);
    uv_buf_t parts[] = {{(char *)&write->len, sizeof(write->len)}, {write->message, write->len}};
    if (uv_write(&write->request, (uv_stream_t *)&worker->pipe, parts, 2, on_written) != 0) {
        on_written(&write->request, 0);
    }
}

static void dispatch(struct waf_pool *pool)
{
    struct waf_tenant *tenant;
    struct waf_check *check;
    while (pool->busy < pool->options->workers &&
           (check = waf_queue_take(&pool->queue, &tenant)) != NULL) {
        uint64_t now_ms = time_mono_ms();
        bool in_time = now_ms < check->deadline_ms;
        struct waf_worker *worker = in_time ? find_worker(pool) : NULL;
        if (worker != NULL) {
            worker->tenant = tenant;
            start(worker, check, check->deadline_ms - now_ms);
        } else {
            waf_queue_finish(&pool->queue, tenant, 0);
            check->on_done(check, NULL, 503,
                           in_time ? "no worker could start" : "the check timed out in the queue");
        }
    }
}

void waf_pool_submit(struct waf_pool *pool, struct waf_check *check, const char *tenant)
{
    waf_queue_add(&pool->queue, check, tenant);
    dispatch(pool);
}

void waf_pool_cancel(struct waf_pool *pool, struct waf_check *check)
{
    if (check->tenant != NULL) {
        waf_queue_remove(&pool->queue, check);
    } else if (check->worker != NULL) {
        check->worker->check = NULL;
        uv_timer_start(&check->worker->timer, on_timeout, ABANDONED_MS, 0);
        check->worker = NULL;
    }
}

static void on_loader_closed(uv_handle_t *handle)
{
    struct waf_loader *loader = handle->data;
    if (--loader->handles == 0) {
        mem_free(loader);
    }
}

/* The loader exits after its last worker. */
static void retire(struct waf_loader *loader)
{
    if (loader != NULL && loader->fd >= 0) {
        uv_close((uv_handle_t *)&loader->poll, on_loader_closed);
        close(loader->fd);
        loader->fd = -1;
    }
}

static void end_loading(struct waf_pool *pool, enum waf_pool_event event)
{
    pool->loading = NULL;
    pool->on_event(pool, event);
    if (pool->load_again) {
        waf_pool_load(pool);
    }
}

static void on_loader_exit(uv_process_t *process, UNUSED int64_t code, int signal)
{
    struct waf_loader *loader = process->data;
    struct waf_pool *pool = loader->pool;
    retire(loader);
    uv_close((uv_handle_t *)process, on_loader_closed);
    if (loader == pool->loading) {
        if (signal != 0) {
            log_error("cannot load the rules", "error=\"the loader died of signal %d\"", signal);
        }
        end_loading(pool, WAF_RULES_REFUSED);
    } else if (loader == pool->current) {
        pool->current = NULL;
        pool->on_event(pool, WAF_RULES_LOST);
    }
}

static void on_loader_readable(uv_poll_t *poll, UNUSED int status, UNUSED int events)
{
    struct waf_loader *loader = poll->data;
    struct waf_pool *pool = loader->pool;
    size_t count;
    uv_poll_stop(poll);
    if (recv(loader->fd, &count, sizeof(count), 0) != (ssize_t)sizeof(count)) {
        return; /* on_loader_exit follows */
    }
    retire(pool->current);
    pool->current = loader;
    pool->generation++;
    struct waf_worker *worker, *next;
    DL_FOREACH_SAFE (pool->workers, worker, next) {
        if (worker->tenant == NULL) {
            close_worker(worker);
        }
    }
    log_info("rules loaded", "rules=%zu", count);
    end_loading(pool, WAF_RULES_LOADED);
}

/* The loader is a new image of this program, so it inherits no connection and no thread. */
static int spawn_loader(struct waf_loader *loader, int fd)
{
    const struct waf_options *options = loader->pool->options;
    const char *args[] = {"skein-waf", WAF_LOADER_FLAG, options->log_json ? "json" : "text",
                          options->rules, NULL};
    uv_stdio_container_t files[] = {
        {.flags = UV_IGNORE},
        {.flags = UV_IGNORE},
        {.flags = UV_INHERIT_FD, .data.fd = STDERR_FILENO},
        [WAF_LOADER_FD] = {.flags = UV_INHERIT_FD, .data.fd = fd},
    };
    uv_process_options_t process = {.exit_cb = on_loader_exit,
                                    .file = kernel_file_path(KERNEL_FILE_PROGRAM),
                                    .args = unconst(args),
                                    .stdio_count = ARRAY_LEN(files),
                                    .stdio = files};
    return uv_spawn(loader->pool->loop, &loader->process, &process);
}

void waf_pool_load(struct waf_pool *pool)
{
    /* Half of the workers stay available to other tenants, however long one tenant's checks run. */
    pool->queue.running_max = (pool->options->workers + 1) / 2;
    pool->load_again = pool->loading != NULL;
    if (pool->load_again) {
        return;
    }
    int pair[2];
    int code = uv_socketpair(SOCK_SEQPACKET, 0, pair, 0, 0);
    if (code == 0) {
        struct waf_loader *loader = mem_new(sizeof(*loader));
        *loader = (struct waf_loader){.pool = pool, .fd = pair[0], .handles = 2};
        code = spawn_loader(loader, pair[1]);
        close(pair[1]);
        ASSERT(uv_poll_init(pool->loop, &loader->poll, loader->fd) == 0);
        loader->process.data = loader->poll.data = loader;
        if (code == 0) {
            uv_poll_start(&loader->poll, UV_READABLE, on_loader_readable);
            pool->loading = loader;
            return;
        }
        retire(loader);
        uv_close((uv_handle_t *)&loader->process, on_loader_closed);
    }
    log_error("cannot load the rules", "error=\"cannot start a process: %s\"", uv_strerror(code));
    pool->on_event(pool, WAF_RULES_REFUSED);
}

void waf_pool_close(struct waf_pool *pool)
{
    while (pool->workers != NULL) {
        if (pool->workers->tenant != NULL) {
            waf_queue_finish(&pool->queue, pool->workers->tenant, 0);
        }
        close_worker(pool->workers);
    }
    if (pool->loading != NULL) {
        uv_process_kill(&pool->loading->process, SIGKILL);
    }
    retire(pool->loading);
    retire(pool->current);
    pool->loading = pool->current = NULL;
    pool->load_again = false;
}
