/*
 * Opens, finds and closes the groups of UDP sockets, and reads them on the workers.
 *
 * Workers find groups by port without a lock, and keep no pointer to one between events. A group
 * that has left the table is therefore unused once every worker has handled its close message.
 */
#include "node/proxy/worker/datagram_group.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/proxy/udp/proxy_udp.h"
#include "node/proxy/worker/proxy_int.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>
#include <utlist.h>

enum { PORTS_PER_PAGE = 256 };

/* One socket. The workers get the sockets of a group in turn, beginning with first_worker. */
struct datagram_reader {
    struct poller_item item;
    struct datagram_socket sock;
    struct datagram_group *group;
    uint64_t id;           /* the inode */
    struct worker *worker; /* NULL: it is in no worker's list */
    bool is_watched;
    struct datagram_reader *prev; /* utlist: the worker's own, or its borrowed ones */
    struct datagram_reader *next;
};

struct datagram_group {
    struct qsbr_node retired;
    _Atomic(struct datagram_group *) next; /* on the same port */
    struct proxy *proxy;
    struct datagram_group_config config;
    bool is_inherited;
    size_t first_worker;
    _Atomic size_t holders; /* workers that have not handled the close message */
    size_t count;
    struct datagram_reader readers[];
};

struct datagram_ports {
    _Atomic(_Atomic(struct datagram_group *) *) pages[(UINT16_MAX + 1) / PORTS_PER_PAGE];
};

struct datagram_worker {
    struct worker *worker;
    struct datagram_batch *batch;
    struct datagram_queue *queue;
    struct datagram_reader *readers;
    struct datagram_reader *borrowed; /* copies of the readers of hung workers */
    uint64_t socket_id;               /* of the last read */
    bool is_paused;
    struct task flush;
    bool is_flush_due;
};

static size_t first_socket_of(const struct datagram_group *group, size_t worker)
{
    return (worker + group->proxy->worker_count - group->first_worker) % group->proxy->worker_count;
}

/* ---- the table ---- */

static struct datagram_group *first_on_port(const struct proxy *proxy, uint16_t port)
{
    struct datagram_ports *ports = proxy->datagram_ports;
    _Atomic(struct datagram_group *) *page =
        ports != NULL ? ports->pages[port / PORTS_PER_PAGE] : NULL;
    return page != NULL ? page[port % PORTS_PER_PAGE] : NULL;
}

static _Atomic(struct datagram_group *) *port_list(struct proxy *proxy, uint16_t port)
{
    if (proxy->datagram_ports == NULL) {
        proxy->datagram_ports = mem_new(sizeof(struct datagram_ports));
    }
    struct datagram_ports *ports = proxy->datagram_ports;
    if (ports->pages[port / PORTS_PER_PAGE] == NULL) {
        ports->pages[port / PORTS_PER_PAGE] = mem_array(PORTS_PER_PAGE, sizeof(void *));
    }
    return &ports->pages[port / PORTS_PER_PAGE][port % PORTS_PER_PAGE];
}

static const struct datagram_group *find_group(const struct proxy *proxy, const struct addr *local)
{
    const struct datagram_group *wildcard = NULL;
    for (const struct datagram_group *group = first_on_port(proxy, addr_port(local)); group != NULL;
         group = group->next) {
        const struct addr *addr = &group->config.addr;
        if (addr_compare(addr, local) == 0) {
            return group;
        }
        if (group->readers[0].sock.is_dual_stack ||
            (addr->sa.sa_family == local->sa.sa_family && addr_is_any(addr))) {
            wildcard = group;
        }
    }
    return wildcard;
}

const struct datagram_group_config *datagram_group_find(struct worker *worker,
                                                        const struct addr *local)
{
    const struct datagram_group *group = find_group(worker->proxy, local);
    return group != NULL ? &group->config : NULL;
}

size_t datagram_group_reader_of(const struct proxy *proxy, const struct addr *local,
                                uint64_t socket_id)
{
    const struct datagram_group *group = find_group(proxy, local);
    for (size_t i = 0; group != NULL && i < group->count; i++) {
        if (group->readers[i].id == socket_id) {
            return (group->first_worker + i) % proxy->worker_count;
        }
    }
    return 0;
}

/* ---- a worker's buffers ---- */

static struct datagram_worker *state_of(struct worker *worker)
{
    if (UNLIKELY(worker->datagrams == NULL)) {
        worker->datagrams = mem_new(sizeof(*worker->datagrams));
        worker->datagrams->worker = worker;
        worker->datagrams->queue = datagram_queue_new();
    }
    return worker->datagrams;
}

struct datagram_batch *datagram_worker_batch(struct worker *worker)
{
    struct datagram_worker *state = state_of(worker);
    if (UNLIKELY(state->batch == NULL)) {
        state->batch = datagram_batch_new();
    }
    return state->batch;
}

uint64_t datagram_worker_socket_id(struct worker *worker)
{
    return state_of(worker)->socket_id;
}

void datagram_worker_deinit(struct worker *worker)
{
    if (worker->datagrams != NULL) {
        for (struct datagram_reader *at = worker->datagrams->borrowed, *next; at != NULL;
             at = next) {
            next = at->next;
            mem_free(at);
        }
        datagram_batch_free(worker->datagrams->batch);
        datagram_queue_free(worker->datagrams->queue);
        MEM_FREE(worker->datagrams);
    }
}

/* ---- sending and receiving ---- */

static void flush_queue(struct datagram_worker *state)
{
    stat_add(&state->worker->stats, STAT_DATAGRAM_REFUSED, datagram_queue_flush(state->queue));
}

static void on_flush(struct task *task)
{
    struct datagram_worker *state = CONTAINER_OF(task, struct datagram_worker, flush);
    state->is_flush_due = false;
    flush_queue(state);
}

bool datagram_send(struct worker *worker, const struct datagram_path *path, const uint8_t *bytes,
                   size_t len, size_t segment)
{
    const struct datagram_group *group = find_group(worker->proxy, &path->local);
    if (group == NULL) {
        return false;
    }
    struct datagram_worker *state = state_of(worker);
    const struct datagram_socket *sock = &group->readers[worker->io.idx % group->count].sock;
    datagram_queue_add(state->queue, sock, path, bytes, len, segment);
    if (!state->is_flush_due) {
        state->is_flush_due = true;
        worker_defer_last(worker, &state->flush, on_flush);
    }
    return true;
}

/* Reads one batch. The poller reports the socket again in the next turn if more is left. */
static void on_readable(struct poller_item *item, UNUSED uint32_t events)
{
    const struct datagram_reader *reader = CONTAINER_OF(item, struct datagram_reader, item);
    const struct datagram_group_config *config = &reader->group->config;
    struct worker *worker = reader->worker;
    struct datagram_batch *batch = datagram_worker_batch(worker);
    worker->datagrams->socket_id = reader->id;
    /* A socket that is not connected has no lasting errors. */
    (void)datagram_batch_read(batch, reader->sock.fd, addr_port(&config->addr));
    worker_online(worker);
    for (const struct datagram *datagram; (datagram = datagram_batch_next(batch)) != NULL;) {
        config->on_datagram(worker, config->ctx, datagram);
        worker_settle(worker);
    }
}

/* ---- messages to the workers ---- */

static void watch(struct datagram_reader *reader, bool is_watched)
{
    struct poller *poller = &reader->worker->io.poller;
    if (reader->is_watched == is_watched) {
        return;
    }
    if (!is_watched) {
        poller_remove(poller, reader->sock.fd, &reader->item);
    } else if (!poller_listen(poller, reader->sock.fd, &reader->item)) {
        char text[ADDR_TEXT_MAX];
        log_error("cannot watch a UDP socket", "reason=\"%s\" address=%s", strerror(errno),
                  addr_format(&reader->group->config.addr, text));
        return;
    }
    reader->is_watched = is_watched;
}

static void on_open_mail(struct worker *worker, const void *arg)
{
    struct datagram_group *group = *(struct datagram_group *const *)arg;
    for (size_t i = first_socket_of(group, worker->io.idx); i < group->count;
         i += worker->proxy->worker_count) {
        struct datagram_reader *reader = &group->readers[i];
        reader->worker = worker;
        worker->tcp_listeners++;
        DL_APPEND(state_of(worker)->readers, reader);
        watch(reader, !worker->datagrams->is_paused);
    }
}

static void stop_reading(struct datagram_reader *reader)
{
    struct worker *worker = reader->worker;
    if (worker != NULL) {
        watch(reader, false);
        DL_DELETE(worker->datagrams->readers, reader);
        worker->tcp_listeners--;
        reader->worker = NULL;
    }
}

static void return_borrowed(struct datagram_worker *state)
{
    while (state->borrowed != NULL) {
        struct datagram_reader *reader = state->borrowed;
        watch(reader, false);
        DL_DELETE(state->borrowed, reader);
        mem_free(reader);
    }
}

static void on_pause_mail(struct worker *worker, const void *arg)
{
    struct datagram_worker *state = state_of(worker);
    state->is_paused = *(const bool *)arg;
    return_borrowed(state);
    for (struct datagram_reader *reader = state->readers; reader != NULL; reader = reader->next) {
        watch(reader, !state->is_paused);
    }
}

void proxy_pause_datagrams(struct proxy *proxy, bool is_paused)
{
    /* A worker that starts with much mail would read its first sockets before this message. */
    for (size_t i = 0; is_paused && !proxy->running && i < proxy->worker_count; i++) {
        state_of(proxy->workers[i])->is_paused = true;
    }
    workers_call_mt(proxy, on_pause_mail, &is_paused, sizeof(is_paused));
}

void proxy_hand_over(struct proxy *proxy)
{
    proxy->is_handed_over = true;
    proxy_pause_datagrams(proxy, true);
}

/* ---- hung workers ---- */

static void borrow_from_group(struct worker *worker, struct datagram_group *group, size_t owner)
{
    for (size_t i = first_socket_of(group, owner); i < group->count;
         i += worker->proxy->worker_count) {
        struct datagram_reader *copy = mem_new(sizeof(*copy));
        *copy = (struct datagram_reader){.item = {on_readable},
                                         .sock = group->readers[i].sock,
                                         .group = group,
                                         .id = group->readers[i].id,
                                         .worker = worker};
        DL_APPEND(state_of(worker)->borrowed, copy);
        watch(copy, true);
    }
}

static void borrow_from(struct worker *worker, size_t owner)
{
    struct datagram_ports *ports = worker->proxy->datagram_ports;
    for (size_t i = 0; ports != NULL && i < ARRAY_LEN(ports->pages); i++) {
        _Atomic(struct datagram_group *) *page = ports->pages[i];
        for (size_t j = 0; page != NULL && j < PORTS_PER_PAGE; j++) {
            for (struct datagram_group *group = page[j]; group != NULL; group = group->next) {
                borrow_from_group(worker, group, owner);
            }
        }
    }
}

/* Flows change their source port when they move, so a worker that is only slow keeps them. */
void datagram_relieve_hung_workers(struct worker *worker)
{
    const struct proxy *proxy = worker->proxy;
    if (worker->datagrams != NULL) {
        return_borrowed(worker->datagrams);
        if (worker->datagrams->is_paused) {
            return;
        }
    }
    for (size_t idx = (worker->io.idx + 1) % proxy->worker_count;
         idx != worker->io.idx && proxy->workers[idx]->stall.is_hung;
         idx = (idx + 1) % proxy->worker_count) {
        borrow_from(worker, idx);
    }
}

/* ---- closing ---- */

static void close_sockets(const struct datagram_group *group)
{
    for (size_t i = 0; i < group->count; i++) {
        (void)close(group->readers[i].sock.fd);
    }
}

static void group_free(struct qsbr_node *node)
{
    struct datagram_group *group = CONTAINER_OF(node, struct datagram_group, retired);
    if (group->config.on_closed != NULL) {
        group->config.on_closed(group->config.ctx);
    }
    mem_free(group);
}

static void group_release(struct datagram_group *group)
{
    if (atomic_fetch_sub(&group->holders, 1) == 1) {
        close_sockets(group);
        qsbr_post_mt(&group->proxy->catalog.qsbr, &group->retired, group_free);
    }
}

static void on_close_mail(struct worker *worker, const void *arg)
{
    struct datagram_group *group = *(struct datagram_group *const *)arg;
    for (size_t i = first_socket_of(group, worker->io.idx); i < group->count;
         i += worker->proxy->worker_count) {
        stop_reading(&group->readers[i]);
    }
    return_borrowed(state_of(worker)); /* until the next ping */
    flush_queue(state_of(worker));
    group_release(group);
}

static void return_budget(const struct datagram_group *group)
{
    if (group->config.is_of_range) {
        range_budget_return(&group->proxy->ranges, &group->config.addr, SOCK_DGRAM);
    }
}

void datagram_group_close(struct datagram_group *group)
{
    struct proxy *proxy = group->proxy;
    _Atomic(struct datagram_group *) *link = port_list(proxy, addr_port(&group->config.addr));
    for (struct datagram_group *at = *link; at != group; at = *link) {
        link = &at->next;
    }
    *link = group->next;
    return_budget(group);
    /* Other holders keep the sockets bound for a while, so they are detached. But the previous
     * process may still need inherited sockets, and the next one may be using them. */
    if (!proxy->draining && (proxy->running || !group->is_inherited)) {
        for (size_t i = 0; i < group->count; i++) {
            inherited_refuse_new(group->readers[i].sock.fd);
        }
    }
    if (proxy->keeper.closed != NULL && !proxy->draining) {
        proxy->keeper.closed(proxy->keeper.arg, &group->config.addr, SOCK_DGRAM);
    }
    for (size_t i = 0; i < proxy->worker_count; i++) {
        if (!worker_call_mt(proxy->workers[i], on_close_mail, &group,
                            sizeof(struct datagram_group *))) {
            group_release(group);
        }
    }
}

void datagram_groups_deinit(struct proxy *proxy)
{
    struct datagram_ports *ports = atomic_exchange(&proxy->datagram_ports, NULL);
    for (size_t i = 0; ports != NULL && i < ARRAY_LEN(ports->pages); i++) {
        _Atomic(struct datagram_group *) *page = ports->pages[i];
        for (size_t j = 0; page != NULL && j < PORTS_PER_PAGE; j++) {
            for (struct datagram_group *group = page[j], *next = NULL; group != NULL;
                 group = next) {
                next = group->next;
                close_sockets(group);
                group_free(&group->retired);
            }
        }
        mem_free(page);
    }
    mem_free(ports);
}

/* ---- opening ---- */

/* SO_REUSEPORT would let a group take the datagrams of another, and a probe cannot tell this node's
 * sockets from those of another process. */
static int check_address(const struct proxy *proxy, struct datagram_group_config *config,
                         bool is_inherited, struct err_info *err)
{
    bool needs_probe = !is_inherited;
    for (const struct datagram_group *other = first_on_port(proxy, addr_port(&config->addr));
         other != NULL; other = other->next) {
        if (!addrs_overlap(&other->config.addr, &config->addr)) {
            continue;
        }
        if (other->config.on_datagram != config->on_datagram ||
            addr_compare(&other->config.addr, &config->addr) == 0) {
            char text[ADDR_TEXT_MAX];
            return err_set(err, RC_BUSY, "this node already listens on %s (UDP)",
                           addr_format(&other->config.addr, text));
        }
        needs_probe = false;
    }
    return needs_probe ? datagram_probe(&config->addr, config->where, err) : RC_OK;
}

static int add_socket(struct datagram_group *group, struct err_info *err)
{
    const struct datagram_group_config *config = &group->config;
    int fd = -1;
    if (!group->is_inherited) {
        int rc = datagram_bind(&config->addr, config->where, &fd, err);
        if (rc != RC_OK) {
            return rc;
        }
    } else if ((fd = inherited_take_datagram(group->proxy->inherited, &config->addr)) < 0) {
        return err_set(err, RC_IO, "cannot take an inherited UDP socket: %s", strerror(errno));
    }
    struct stat info = {0};
    (void)fstat(fd, &info); /* without it, flows may change their source port in an upgrade */
    group->readers[group->count++] = (struct datagram_reader){
        .id = info.st_ino,
        .item = {on_readable},
        .sock = datagram_configure(fd, config->dont_fragment),
        .group = group,
    };
    return RC_OK;
}

static void publish_group(struct datagram_group *group)
{
    struct proxy *proxy = group->proxy;
    _Atomic(struct datagram_group *) *list = port_list(proxy, addr_port(&group->config.addr));
    group->holders = proxy->worker_count;
    group->next = *list;
    *list = group;
    for (size_t i = 0; proxy->keeper.opened != NULL && i < group->count; i++) {
        proxy->keeper.opened(proxy->keeper.arg, &group->config.addr, SOCK_DGRAM,
                             group->readers[i].sock.fd,
                             group->config.is_of_range && group->count == 1);
    }
    workers_call_mt(proxy, on_open_mail, &group, sizeof(struct datagram_group *));
}

int datagram_group_open(struct proxy *proxy, const struct datagram_group_config *config,
                        struct datagram_group **ret_group, struct err_info *err)
{
    if (proxy->draining) {
        return err_set(err, RC_BUSY, "this node is draining");
    }
    /* A further socket would change the kernel's hash, and so move the clients of the previous
     * process, which goes on if the upgrade fails. */
    size_t inherited = inherited_count(proxy->inherited, &config->addr, SOCK_DGRAM);
    size_t wanted = config->is_of_range ? 1 : proxy->worker_count;
    size_t count = inherited != 0 ? inherited : wanted;
    if (config->is_of_range && range_budget_take(&proxy->ranges, proxy->inherited, &config->addr,
                                                 SOCK_DGRAM, err) != RC_OK) {
        return RC_FULL;
    }
    struct datagram_group *group = mem_new(sizeof(*group) + count * sizeof(struct datagram_reader));
    group->proxy = proxy;
    group->config = *config;
    group->is_inherited = inherited != 0;
    if (config->is_of_range) {
        group->first_worker = range_first_worker(addr_port(&config->addr), proxy->worker_count);
    }
    int rc = check_address(proxy, &group->config, group->is_inherited, err);
    while (rc == RC_OK && group->count < count) {
        rc = add_socket(group, err);
    }
    if (rc != RC_OK) {
        return_budget(group);
        close_sockets(group);
        mem_free(group);
        return rc;
    }
    publish_group(group);
    *ret_group = group;
    return RC_OK;
}

const struct addr *datagram_group_addr(const struct datagram_group *group)
{
    return &group->config.addr;
}
