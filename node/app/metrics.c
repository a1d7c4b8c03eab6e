/*
 * What the parts count, one after the other, as Prometheus text.
 */
#include "node/app/node.h"
#include "node/base/kernel_file.h"
#include "node/base/log_output.h"
#include "node/base/metrics_text.h"
#include "node/control/status/status.h"
#include "node/proxy/api/proxy_series.h"
#include "proto/managed.h"
#include "proto/selector.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

static void metrics_objects(const struct node *node, struct buf *out)
{
    text_family(out, "skein_objects", "gauge", "Objects by kind.");
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        text_sample(out, "skein_objects", TEXT_LABELS("kind", kind->name),
                    objects_count(node->control.objects, kind));
    }
    text_counter(out, "skein_objects_damaged_total", "Replicated objects that could not be read.",
                 objects_damaged(node->control.objects));
    text_counter(out, "skein_objects_unknown_kind_total",
                 "Replicated rows of a kind that this version does not know.",
                 objects_unknown_kinds(node->control.objects));
}

static void metrics_store(const struct node *node, struct buf *out)
{
    if (node->control.writer == NULL) {
        return;
    }
    struct store_stats stats;
    struct store_health disk;
    store_writer_stats(node->control.writer, &stats);
    text_gauge(out, "skein_store_writable", "1 if the disk is writable.",
               control_disk_is_writable(&node->control, &disk));
    text_counter(out, "skein_store_commits_total", "Durable transactions.", stats.commits);
    text_counter(out, "skein_store_batches_total", "Batches handled, failed ones included.",
                 stats.jobs);
    text_counter(out, "skein_store_failed_total", "Batches that did not reach the disk.",
                 stats.failed);
    text_gauge(out, "skein_store_batches_per_commit_max", "Most batches in one transaction.",
               stats.batch_max);
    text_gauge_real(out, "skein_store_commit_seconds", "Duration of the last transaction.",
                    (double)stats.commit_us / 1e6);
    text_gauge(out, "skein_store_queue", "Batches waiting or being written.", stats.queue_jobs);
    text_gauge(out, "skein_store_queue_bytes", "Bytes waiting or being written.",
               stats.queue_bytes);
    text_gauge(out, "skein_store_frontier_held",
               "1 if a disk failure prevented storing replicated rows.", stats.frontier_held);
}

static void metrics_cluster(const struct node *node, struct buf *out)
{
    enum { STATES = MEMBER_LEFT + 1 };
    const struct gossip *core = node->control.core;
    uint64_t counts[STATES] = {0};
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        size_t state = gossip_member_at(core, i)->state;
        counts[MIN(state, (size_t)STATES - 1)]++;
    }
    text_family(out, "skein_members", "gauge", "Members by state.");
    for (size_t i = 0; i < STATES; i++) {
        text_sample(out, "skein_members",
                    TEXT_LABELS("state", status_member_state((enum member_state)i)), counts[i]);
    }
    text_gauge(out, "skein_revision", "Cluster writes that this node has applied.",
               gossip_revision(core));
    text_gauge(
        out, "skein_origins",
        "Writers that replication tracks, including former node generations. The limit is 3072.",
        gossip_origin_count(core));
    text_gauge(out, "skein_quarantined",
               "Objects in quarantine because they may have been deleted.",
               gossip_quarantined(core));
    text_gauge(out, "skein_deletions_waiting", "Deletions that await confirmation by an operator.",
               gossip_guarded(core));
    text_gauge_real(out, "skein_clock_offset_seconds", "Own clock minus the median of the peers'.",
                    (double)gossip_clock_offset_ms(core) / 1000.0);
}

/* A number of /proc/self/stat, counted as proc(5) does (from 3 on); 0: not there. */
static uint64_t proc_stat(const char *text, int field)
{
    const char *at = strrchr(text, ')'); /* the name before it may hold anything */
    for (int i = 2; at != NULL && i < field; i++) {
        at = strchr(at + 1, ' ');
    }
    return at != NULL ? strtoull(at + 1, NULL, 10) : 0;
}

static uint64_t count_open_files(void)
{
    uint64_t count = 0;
    DIR *folder = opendir(kernel_file_path(KERNEL_FILE_DESCRIPTORS));
    if (folder == NULL) {
        return 0;
    }
    while (readdir(folder) != NULL) {
        count++;
    }
    (void)closedir(folder);           /* was only read */
    return count > 3 ? count - 3 : 0; /* ".", ".." and its own */
}

/* Unix time at which the machine started. A sandbox may hide /proc/stat, which has it too. */
static uint64_t boot_time(void)
{
    struct timespec up = {0};
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_BOOTTIME, &up);
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)(now.tv_sec - up.tv_sec - (now.tv_nsec < up.tv_nsec));
}

/* The names that every client library of Prometheus has. */
static void metrics_process(struct buf *out)
{
    char text[1024];
    struct timespec used = {0};
    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used); /* cannot fail */
    text_family(out, "process_cpu_seconds_total", "counter", "User and system time.");
    text_sample_real(out, "process_cpu_seconds_total", NULL,
                     (double)used.tv_sec + (double)used.tv_nsec / 1e9);
    if (kernel_file_read(KERNEL_FILE_PROCESS, text, sizeof(text)) == KERNEL_FILE_IS_VISIBLE) {
        long hertz = sysconf(_SC_CLK_TCK);
        uint64_t ticks = hertz > 0 ? (uint64_t)hertz : 100;
        text_gauge(out, "process_resident_memory_bytes", "Memory in RAM.",
                   proc_stat(text, 24) * (uint64_t)sysconf(_SC_PAGESIZE));
        text_gauge(out, "process_virtual_memory_bytes", "Address space in use.",
                   proc_stat(text, 23));
        text_gauge(out, "process_threads", "Threads.", proc_stat(text, 20));
        text_gauge(out, "process_start_time_seconds", "Start time of the process, as Unix time.",
                   boot_time() + proc_stat(text, 22) / ticks);
    }
    uint64_t open_files = count_open_files();
    if (open_files > 0) {
        text_gauge(out, "process_open_fds", "Open file descriptors.", open_files);
    }
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        text_gauge(out, "process_max_fds", "Limit on open file descriptors.", limit.rlim_cur);
    }
}

/* ---- the Kubernetes objects that routes and backends come from ---- */

struct source_series {
    struct objects *objects;
    struct buf *out;
    const char *metric;
    const char *help; /* NULL once it is written; a family without series is left out */
};

static void put_source(struct source_series *series, const char *const *labels)
{
    if (series->help != NULL) {
        text_family(series->out, series->metric, "gauge", series->help);
        series->help = NULL;
    }
    text_sample(series->out, series->metric, labels, 1);
}

/* The result lives until objects_release. */
static const char *find_annotation(struct objects *objects, const char *kind, const char *id,
                                   const char *key)
{
    const struct object *object = objects_find(objects, kind_by_name(kind), id);
    const Skein__Metadata *metadata = object != NULL ? object->message->metadata : NULL;
    return metadata != NULL ? labels_find(metadata->annotations, metadata->n_annotations, key)
                            : NULL;
}

/* Anybody can write an annotation, so it may name only its object's own namespace. */
static void put_route_source(void *arg, const char *route)
{
    struct source_series *series = arg;
    size_t mark = objects_mark(series->objects);
    const char *space = strchr(route, ' '); /* only after "udp" */
    bool is_udp = space != NULL;
    const char *id = is_udp ? space + 1 : route;
    const char *source =
        find_annotation(series->objects, is_udp ? "UdpRoute" : "Route", id, SOURCE_ANNOTATION);
    if (source == NULL && !is_udp) {
        source = find_annotation(series->objects, "TcpRoute", id, SOURCE_ANNOTATION);
    }
    char kind[64];
    char namespace_[64];
    char name[254];
    if (source != NULL &&
        sscanf(source, "%63[A-Za-z]/%63[a-z0-9-]/%253[a-z0-9.-]", kind, namespace_, name) == 3 &&
        strncmp(id, namespace_, strlen(namespace_)) == 0 && id[strlen(namespace_)] == '/') {
        put_source(series, TEXT_LABELS("route", route, "source_kind", kind, "source_namespace",
                                       namespace_, "source_name", name));
    }
    objects_release(series->objects, mark);
}

static void put_backend_source(void *arg, const char *backend)
{
    struct source_series *series = arg;
    size_t mark = objects_mark(series->objects);
    const char *service = find_annotation(series->objects, "Backend", backend, SERVICE_ANNOTATION);
    char namespace_[64];
    char name[64];
    if (service != NULL && sscanf(backend, "%63[^/]", namespace_) == 1 &&
        sscanf(service, "%63[a-z0-9-]", name) == 1) {
        put_source(series, TEXT_LABELS("backend", backend, "source_kind", "Service",
                                       "source_namespace", namespace_, "source_name", name));
    }
    objects_release(series->objects, mark);
}

static void metrics_sources(const struct control *control, struct buf *out)
{
    struct source_series routes = {
        control->objects, out, "skein_route_source_info",
        "Always 1; names the Kubernetes object that a route comes from."};
    struct source_series backends = {
        control->objects, out, "skein_backend_source_info",
        "Always 1; names the Kubernetes Service that a backend comes from."};
    proxy_each_route_series(control->proxy, put_route_source, &routes);
    proxy_each_backend_series(control->proxy, put_backend_source, &backends);
}

void node_metrics(void *ctx, struct buf *out)
{
    struct node *node = ctx;
    char reason[256];
    text_family(out, "skein_build_info", "gauge", "Version.");
    text_sample(out, "skein_build_info", TEXT_LABELS("version", SKEIN_VERSION), 1);
    text_gauge(out, "skein_ready", "1 when this node should get traffic.",
               node_is_ready(node, reason, sizeof(reason)));
    text_counter(out, "skein_log_dropped_total", "Log lines that stderr did not accept.",
                 log_output_dropped());
    text_counter(out, "skein_upgrade_failures_total",
                 "In-place upgrades that failed and left this process serving.",
                 node->upgrade.failures);
    metrics_process(out);
    turns_format(
        &node->turns, "skein_control_turn_seconds",
        "Duration of control loop iterations, which delay gossip, health checks and the admin API.",
        out);
    metrics_objects(node, out);
    metrics_store(node, out);
    metrics_cluster(node, out);
    members_metrics(node, out);
    gossip_net_metrics(node->control.net, out);
    if (node->control.routing != NULL) {
        routing_metrics(node->control.routing, out);
        routing_unsupported_metrics(node->control.routing, out);
        text_gauge(out, "skein_endpoints_unreachable",
                   "1 while this node is drained because it cannot reach endpoints that peers can.",
                   node->drain.drained &&
                       (node->readiness.reported.faults & FITNESS_ENDPOINTS) != 0);
        text_gauge(out, "skein_node_faulty",
                   "1 while this node has a fault, even if it stays in traffic.",
                   node->readiness.reported.faults != 0);
        MODULES_CALL(&node->control, metrics, self, out);
        routing_certs_metrics(node->control.routing, out);
    }
    if (node->control.proxy != NULL) {
        proxy_metrics(node->control.proxy, out);
        metrics_sources(&node->control, out);
    }
    if (node->control.admin != NULL) {
        admin_metrics(node->control.admin, out);
    }
}
