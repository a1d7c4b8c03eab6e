/*
 * Passes flows to the next process of an upgrade in place, so that endpoints keep seeing the same
 * source ports. The old process stops reading before it exports, and the new one starts after it
 * has adopted, so the datagrams of that time wait in the sockets and keep their order.
 */
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/udp_flow.h"
#include "node/proxy/worker/datagram_group.h"
#include "node/proxy/worker/proxy_int.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>
#include <utlist.h>

enum { EXPORT_WAIT_MS = 1000, EXPORT_POLL_US = 100 };

/* ---- the old process ---- */

struct exported_flow {
    struct exported_flow *next;
    struct proxy_udp_flow flow;
};

/* The control thread and each worker hold a reference, because a hung worker may never respond. */
struct flow_export {
    struct refcnt refs;
    _Atomic size_t workers_done;
    _Atomic(struct exported_flow *) lists[]; /* by worker */
};

static void free_exported(struct exported_flow *list)
{
    for (struct exported_flow *next = NULL; list != NULL; list = next) {
        next = list->next;
        (void)close(list->flow.fd);
        mem_free(list);
    }
}

static void export_unref(struct flow_export *export, size_t worker_count)
{
    if (refcnt_put(&export->refs)) {
        for (size_t i = 0; i < worker_count; i++) {
            free_exported(export->lists[i]);
        }
        mem_free(export);
    }
}

/* A flow that counts its responses ends with them, so this process finishes it. */
static void export_flow(struct udp_flow *flow)
{
    const struct proxy_udp *config = &flow->rule->config;
    if (flow->is_retired || flow->fd < 0 || (config->has_responses && config->responses != 0)) {
        return;
    }
    int fd = fcntl(flow->fd, F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    struct exported_flow *item = mem_new(sizeof(*item));
    item->flow = (struct proxy_udp_flow){.peer = flow->key.peer,
                                         .local = flow->key.local,
                                         .via = flow->via,
                                         .endpoint = flow->endpoint->addr,
                                         .rule_key = flow->rule->key,
                                         .socket_id = flow->socket_id,
                                         .is_established = flow->is_established,
                                         .has_response = flow->response_ms != 0,
                                         .fd = fd};
    (void)snprintf(item->flow.backend, sizeof(item->flow.backend), "%s", flow->backend->name);
    LL_PREPEND(flow->worker->udp->exported, item);
    udp_flow_end(flow, EXCHANGE_END_PROXY, REASON_NONE);
}

static void on_export_mail(struct worker *worker, const void *arg)
{
    struct flow_export *export = *(struct flow_export *const *)arg;
    if (worker->udp != NULL) {
        worker_online(worker);
        udp_table_each(worker->udp, ALL_PORTS, export_flow);
        io_loop_catch_up(&worker->io); /* the last responses leave before those of the successor */
        export->lists[worker->io.idx] = worker->udp->exported;
        worker->udp->exported = NULL;
    }
    export->workers_done++;
    export_unref(export, worker->proxy->worker_count);
}

static void on_settle_mail(struct worker *worker, const void *arg)
{
    struct flow_export *export = *(struct flow_export *const *)arg;
    io_loop_catch_up(&worker->io); /* posts its outbox */
    export->workers_done++;
    export_unref(export, worker->proxy->worker_count);
}

/* Runs the function on every worker, and waits for those that respond in time. */
static struct flow_export *run_on_workers(struct proxy *proxy, worker_call_fn *run)
{
    size_t workers = proxy->worker_count;
    struct flow_export *export = mem_new(sizeof(*export) + workers * sizeof(export->lists[0]));
    refcnt_init(&export->refs);
    for (size_t i = 0; i < workers; i++) {
        refcnt_get(&export->refs);
        if (!worker_call_mt(proxy->workers[i], run, &export, sizeof(void *))) {
            export->workers_done++;
            (void)refcnt_put(&export->refs); /* this thread has another */
        }
    }
    for (uint64_t end_ms = time_mono_ms() + EXPORT_WAIT_MS;
         export->workers_done < workers && time_mono_ms() < end_ms;) {
        (void)usleep(EXPORT_POLL_US);
    }
    return export;
}

size_t proxy_udp_export(struct proxy *proxy, proxy_udp_flow_visit *visit, void *ctx)
{
    if (udp_node_of(proxy) == NULL) {
        return 0;
    }
    size_t workers = proxy->worker_count, count = 0;
    /* Workers pass relayed datagrams to each other. One that arrived after the export would open a
     * new flow, so all workers must have stopped reading first. */
    export_unref(run_on_workers(proxy, on_settle_mail), workers);
    struct flow_export *export = run_on_workers(proxy, on_export_mail);
    for (size_t i = 0; i < workers; i++) {
        struct exported_flow *list = atomic_exchange(&export->lists[i], NULL);
        for (const struct exported_flow *item = list; item != NULL; item = item->next) {
            visit(ctx, &item->flow);
            count++;
        }
        free_exported(list);
    }
    export_unref(export, workers);
    return count;
}

/* ---- the new process ---- */

static struct backend *find_target(const struct udp_rule *rule, const char *name)
{
    const struct rule *base = tcp_rule_of(rule->base);
    for (uint32_t i = 0; base->forward == NULL && i < base->target_count; i++) {
        if (strcmp(base->targets[i].backend->name, name) == 0) {
            return base->targets[i].backend;
        }
    }
    return NULL;
}

/* This process may know a later configuration, so the flow must be one that it would open. */
static void on_adopt_mail(struct worker *worker, const void *arg)
{
    const struct proxy_udp_flow *from = arg;
    worker_online(worker);
    struct udp_rule *rule = from->via.sa.sa_family != AF_UNSPEC
                                ? udp_rule_by_key(worker->proxy, from->rule_key)
                                : udp_rule_at(worker->proxy, &from->local);
    struct backend *backend = rule != NULL ? find_target(rule, from->backend) : NULL;
    const struct set_entry *entry =
        backend != NULL ? set_find_addr(backend_endpoints(backend), ENDPOINT_IP(from->endpoint))
                        : NULL;
    if (entry == NULL || worker->stopping) {
        (void)close(from->fd);
        return;
    }
    udp_flow_adopt(udp_worker_of(worker), rule, backend, entry->endpoint, from);
}

void proxy_udp_adopt(struct proxy *proxy, const struct proxy_udp_flow *flow)
{
    size_t idx = flow->via.sa.sa_family != AF_UNSPEC
                     ? datagram_hop_worker_of(proxy, &flow->peer)
                     : datagram_group_reader_of(proxy, &flow->local, flow->socket_id);
    if (!worker_call_mt(proxy->workers[idx], on_adopt_mail, flow, sizeof(*flow))) {
        (void)close(flow->fd);
    }
}
