/*
 * Listening sockets of a worker; see acceptor.h.
 */
#include "node/proxy/worker/acceptor.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/proxy/api/proxy_faults.h"
#include "node/proxy/io/listen.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/worker.h"

#include <errno.h>
#include <unistd.h>
#include <utlist.h>

enum {
    ACCEPTS_PER_EVENT = 4,
    ACCEPTS_INTO_QUEUE = 32, /* faster than handshakes end, so that the kernel's queue empties */
    BEHIND_TURNS = 32,       /* without an empty kernel's queue */
    HELLOS_WAITING_MAX = 4096,
    HELLOS_WAITING_MIN = 8,
    SHORTAGE_SHOWN_MS = 5000,
    PATIENCE = 16, /* an accept in vain costs as much as several events */
};

/* A copy of another worker's listening socket. */
struct borrowed_socket {
    struct poller_item item;
    struct acceptor *acceptor;
    struct borrowed_socket *next;
    int fd;
};

int proxy_listen(struct proxy *proxy, struct addr *addr, enum io_bind where, bool is_of_range,
                 int *ret_fd, struct err_info *err)
{
    int rc = inherited_has(proxy->inherited, addr)
                 ? io_listen_inherit(proxy->inherited, addr, ret_fd, err)
                 : io_listen(addr, where, ret_fd, addr, err);
    if (rc == RC_OK && proxy->keeper.opened != NULL) {
        proxy->keeper.opened(proxy->keeper.arg, addr, SOCK_STREAM, *ret_fd, is_of_range);
    }
    return rc;
}

void proxy_forget_addr(const struct proxy *proxy, const struct addr *addr)
{
    inherited_drop(proxy->inherited, addr);
    if (proxy->keeper.closed != NULL) {
        proxy->keeper.closed(proxy->keeper.arg, addr, SOCK_STREAM);
    }
}

static enum overload_resource scarce_resource(const struct worker *worker)
{
    return worker_files(worker) >= worker->files_max ? OVERLOAD_DESCRIPTORS : OVERLOAD_CONNECTIONS;
}

bool acceptor_reserve(struct worker *worker)
{
    return worker_files(worker) < worker->files_max &&
           conn_slots_reserve(&worker->slots, worker->client_count);
}

/* A connection waits at a full worker. It is accepted if there is room after shedding, or if a hog
 * would otherwise block the queue: then the newcomer's address decides who has to go. */
static bool may_accept_when_full(struct worker *worker)
{
    enum overload_resource resource = scarce_resource(worker);
    while (worker_shed(worker, resource, NULL)) {
        if (acceptor_reserve(worker)) {
            return true;
        }
    }
    return overload_is_hogged(&worker->overload, resource, worker_now(worker));
}

bool acceptor_make_room(struct worker *worker, const struct addr *peer)
{
    while (!acceptor_reserve(worker)) {
        if (!worker_shed(worker, scarce_resource(worker), peer)) {
            return false;
        }
    }
    return true;
}

/* One connection; false: none waits, or accepting was paused. */
static bool accept_one(struct acceptor *acceptor, int listener)
{
    struct worker *worker = acceptor->worker;
    if (acceptor->tls && worker->acceptor_ops->at_handshake_limit(worker) &&
        !worker_shed(worker, OVERLOAD_HANDSHAKES, NULL)) {
        stat_add(&worker->stats, STAT_TLS_PAUSED, 1);
        acceptor_pause(acceptor); /* more handshakes at once would only make all of them late */
        return false;
    }
    struct addr peer;
    int fd = io_accept(listener, &peer);
    if (fd < 0) {
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            static _Thread_local struct log_limit limit;
            uint32_t suppressed;
            if (log_limit_pass(&limit, 1, &suppressed)) {
                const char *reason = strerror(errno);
                log_warn("accepting is paused", "reason=\"%s\"", reason);
                proxy_fault_note(&(struct proxy_fault){.code = PROBLEM_NodeOverloaded},
                                 SHORTAGE_SHOWN_MS, "it cannot accept connections: %s", reason);
            }
            stat_add(&worker->stats, STAT_CLIENT_REFUSED, 1);
            acceptor_pause(acceptor);
        }
        return false;
    }
    counter_add(&acceptor->accepted, 1);
    if (UNLIKELY(!acceptor_make_room(worker, &peer))) {
        stat_add(&worker->stats, STAT_CLIENT_SHED, 1);
        (void)close(fd); /* nothing was written to it */
    } else if (!spread_offer(acceptor, fd, &peer)) {
        worker->acceptor_ops->on_accept(acceptor, fd, &peer);
    }
    return true;
}

static void unwatch(struct acceptor *acceptor)
{
    struct poller *poller = &acceptor->worker->io.poller;
    poller_remove(poller, acceptor->fd, &acceptor->item);
    for (struct borrowed_socket *at = acceptor->borrowed; at != NULL; at = at->next) {
        poller_remove(poller, at->fd, &at->item);
    }
}

/* A level-triggered listener would keep the worker busy, which starves the handshake thread. */
static void hold(struct acceptor *acceptor)
{
    acceptor->held = true;
    LL_PREPEND2(acceptor->worker->held, acceptor, next_held);
    unwatch(acceptor);
}

size_t acceptor_hellos_max(const struct worker *worker)
{
    uint64_t connections = worker->files_max / 2;
    if (worker->slots.limit->max != 0) {
        connections = MIN(connections, worker->slots.limit->equal_share);
    }
    return (size_t)MAX(MIN(connections / 4, (uint64_t)HELLOS_WAITING_MAX),
                       (uint64_t)HELLOS_WAITING_MIN);
}

/* The kernel's queue serves in the order of arrival, so a node with several tenants has its own. */
static bool waits_for_handshakes(const struct acceptor *acceptor)
{
    struct worker *worker = acceptor->worker;
    if (worker->io.is_shared) {
        return handshake_queue_pauses_accepting(&worker->tls_hellos, acceptor_hellos_max(worker),
                                                worker_now(worker));
    }
    return handshake_thread_is_full(&worker->io.handshakes, acceptor->hop);
}

uint32_t acceptor_tls_budget(const struct worker *worker)
{
    size_t other_events = MAX(poller_batch_size(&worker->io.poller), (size_t)1) - 1;
    return 1 + (uint32_t)(other_events * ACCEPTS_PER_EVENT / POLLER_BATCH_MAX);
}

/* Whether new connections wait in the queues of their tenants instead of the kernel's. A backlog
 * in the kernel turns that on. */
static bool shares_requests(struct acceptor *acceptor, bool follows)
{
    struct io_loop *io = &acceptor->worker->io;
    if (LIKELY(!io->is_shared)) {
        return false;
    }
    acceptor->busy_turns = follows ? acceptor->busy_turns + 1 : 0;
    if (acceptor->busy_turns >= BEHIND_TURNS) {
        time_shares_engage(&io->poller.shares);
    }
    return io->poller.shares.is_on;
}

static void accept_some(struct acceptor *acceptor, int listener)
{
    struct worker *worker = acceptor->worker;
    bool follows = acceptor->last_turn + 1 >= worker->io.turn;
    if (acceptor->patience != 0) {
        acceptor->patience--;
        follows = false;
    }
    bool has_handshakes = acceptor->tls || acceptor->hop;
    worker->io.is_shared = catalog_is_shared(worker->catalog);
    bool is_queued = has_handshakes && worker->io.is_shared;
    uint32_t budget_max =
        is_queued || shares_requests(acceptor, follows) ? ACCEPTS_INTO_QUEUE : ACCEPTS_PER_EVENT;
    acceptor->budget = follows ? MIN(acceptor->budget * 2, budget_max) : 1;
    acceptor->last_turn = worker->io.turn;
    if (has_handshakes && waits_for_handshakes(acceptor)) {
        hold(acceptor);
        return;
    }
    if (is_queued) { /* one batch must not reach the length at which a tenant is refused */
        acceptor->budget = (uint32_t)MIN(acceptor->budget, acceptor_hellos_max(worker) / 8);
    } else if (acceptor->tls || worker->tcp_hellos.count != 0) {
        acceptor->budget = MIN(acceptor->budget, acceptor_tls_budget(worker));
    }
    if (UNLIKELY(!acceptor_reserve(worker)) && !may_accept_when_full(worker)) {
        if (scarce_resource(worker) == OVERLOAD_CONNECTIONS) {
            conn_slots_set_waiting(&worker->slots, true);
            worker_shed_elsewhere(worker);
        }
        stat_add(&worker->stats, STAT_CLIENT_REFUSED, 1);
        acceptor_pause(acceptor);
    }
    for (uint32_t i = 0; i < acceptor->budget && !acceptor->paused && !acceptor->closed; i++) {
        if (!accept_one(acceptor, listener)) {
            acceptor->budget = 1;
            acceptor->patience = PATIENCE;
            break;
        }
        if (i + 1 < acceptor->budget && !acceptor_reserve(worker)) {
            break; /* the next event shows whether another connection waits */
        }
    }
    worker_settle(worker);
}

static void on_events(struct poller_item *item, uint32_t events)
{
    (void)events; /* an error shows in accept */
    struct acceptor *acceptor = CONTAINER_OF(item, struct acceptor, item);
    accept_some(acceptor, acceptor->fd);
}

static void on_borrowed_events(struct poller_item *item, uint32_t events UNUSED)
{
    const struct borrowed_socket *borrowed = CONTAINER_OF(item, struct borrowed_socket, item);
    accept_some(borrowed->acceptor, borrowed->fd);
}

/* Without memory for it the next tick tries again. */
static void acceptor_watch(struct acceptor *acceptor)
{
    struct poller *poller = &acceptor->worker->io.poller;
    bool is_watched = poller_listen(poller, acceptor->fd, &acceptor->item);
    for (struct borrowed_socket *at = acceptor->borrowed; at != NULL; at = at->next) {
        is_watched = is_watched && poller_listen(poller, at->fd, &at->item);
    }
    if (!is_watched) {
        acceptor_pause(acceptor);
    }
}

static void return_borrowed(struct acceptor *acceptor)
{
    while (acceptor->borrowed != NULL) {
        struct borrowed_socket *borrowed = acceptor->borrowed;
        acceptor->borrowed = borrowed->next;
        poller_remove(&acceptor->worker->io.poller, borrowed->fd, &borrowed->item);
        (void)close(borrowed->fd);
        mem_free(borrowed);
    }
}

static void borrow(struct acceptor *acceptor, int original)
{
    int fd = io_listen_copy(original, acceptor->fd);
    if (fd < 0) {
        return;
    }
    struct borrowed_socket *borrowed = mem_new(sizeof(*borrowed));
    *borrowed = (struct borrowed_socket){{on_borrowed_events}, acceptor, acceptor->borrowed, fd};
    acceptor->borrowed = borrowed;
    if (!acceptor->paused && !acceptor->held &&
        !poller_listen(&acceptor->worker->io.poller, fd, &borrowed->item)) {
        return_borrowed(acceptor); /* the next ping tries again */
    }
}

void acceptor_relieve_late_workers(struct worker *worker)
{
    const struct proxy *proxy = worker->proxy;
    for (struct acceptor *acceptor = worker->listening; acceptor != NULL;
         acceptor = acceptor->next) {
        if (acceptor->shared != NULL) {
            continue;
        }
        return_borrowed(acceptor);
        size_t idx = (worker->io.idx + 1) % proxy->worker_count;
        for (; idx != worker->io.idx && proxy->workers[idx]->is_late;
             idx = (idx + 1) % proxy->worker_count) {
            borrow(acceptor, acceptor->group_fds[idx]);
        }
    }
}

/* Of the workers that share a socket, one does what has to be done only once. */
static bool is_responsible(const struct acceptor *acceptor)
{
    return acceptor->shared == NULL || acceptor->shared->first_worker == acceptor->worker->io.idx;
}

void acceptor_defer(struct acceptor *acceptor, bool on)
{
    /* Behind TcpRoutes the server may begin. */
    if (is_responsible(acceptor)) {
        io_listen_defer(acceptor->fd, on && acceptor->tcp == NULL);
    }
}

static bool counts_as_file(const struct acceptor *acceptor)
{
    return is_responsible(acceptor) &&
           (acceptor->tcp != NULL || acceptor->table != PROXY_TABLE_DEFAULT);
}

void acceptor_start(struct acceptor *acceptor, struct worker *worker)
{
    acceptor->worker = worker;
    acceptor->item.on_events = on_events;
    acceptor->budget = 1;
    DL_APPEND(worker->listening, acceptor);
    worker->tcp_listeners += counts_as_file(acceptor);
    acceptor_defer(acceptor, true);
    acceptor_watch(acceptor);
}

void acceptor_pause(struct acceptor *acceptor)
{
    if (!acceptor->paused && !acceptor->closed) {
        acceptor->paused = true;
        counter_add(&acceptor->paused_count, 1);
        acceptor->worker->accepting_paused = true;
        unwatch(acceptor);
        io_loop_tick_soon(&acceptor->worker->io); /* which resumes it */
    }
}

void acceptor_resume(struct acceptor *acceptor)
{
    if (acceptor->paused && !acceptor->closed) {
        acceptor->paused = false;
        acceptor_watch(acceptor);
    }
}

void acceptor_release_held(struct worker *worker)
{
    for (struct acceptor **link = &worker->held; *link != NULL;) {
        struct acceptor *acceptor = *link;
        if (waits_for_handshakes(acceptor)) {
            link = &acceptor->next_held;
        } else {
            *link = acceptor->next_held;
            acceptor->held = false;
            acceptor_watch(acceptor);
        }
    }
}

void acceptor_release_socket(struct acceptor *acceptor)
{
    if (acceptor->shared == NULL || atomic_fetch_sub(&acceptor->shared->users, 1) == 1) {
        (void)close(acceptor->fd); /* a listening socket has nothing to tell */
    }
    acceptor->fd = -1;
}

void acceptor_abandon(struct acceptor *acceptor)
{
    if (acceptor->closed) {
        return;
    }
    acceptor->closed = true;
    acceptor->worker->tcp_listeners -= counts_as_file(acceptor);
    DL_DELETE(acceptor->worker->listening, acceptor);
    if (acceptor->held) {
        LL_DELETE2(acceptor->worker->held, acceptor, next_held);
    }
    unwatch(acceptor);
    return_borrowed(acceptor);
    /* At once: what is queued from here on would be reset by the close. */
    acceptor_release_socket(acceptor);
}

void acceptor_close(struct acceptor *acceptor)
{
    struct worker *worker = acceptor->worker;
    /* What the kernel already queued would be reset (tcp_migrate_req is off by default). */
    while (!acceptor->closed && is_responsible(acceptor) && acceptor_reserve(worker) &&
           accept_one(acceptor, acceptor->fd)) {
    }
    acceptor_abandon(acceptor);
}
