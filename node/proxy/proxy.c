/*
 * The facade: start and end of the data plane, and its configuration; see proxy.h.
 */
#include "node/proxy/api/proxy.h"

#include "node/base/fd_message.h"
#include "node/base/log.h"
#include "node/base/log_output.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_bans.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/api/proxy_faults.h"
#include "node/proxy/api/proxy_reserved.h"
#include "node/proxy/base/cpu_count.h"
#include "node/proxy/cache/cache_store.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/io/listen.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/shake.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/thread.h"
#include "node/proxy/trace/proxy_tracing.h"
#include "node/proxy/trace/span_export.h"
#include "node/proxy/udp/datagram_hub.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/worker/challenges.h"
#include "node/proxy/worker/datagram_group.h"
#include "node/proxy/worker/host_tally.h"
#include "node/proxy/worker/name_certs.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/wish.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_lib.h"
#include "node/tls/tls_recheck.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    FILES_RESERVED = 256,      /* for everything but traffic */
    FILES_RESERVED_MAX = 4096, /* a large cluster needs connections to all its members */
    FILES_PER_WORKER = 10,     /* its event loop and HTTP listeners */
    FILES_WANTED = 1 << 20,
    FILES_MIN = 40,
    HUNG_PINGS_MAX = 2,
};

/* Descriptors for traffic. Raises the limit to what the system allows. */
static uint64_t files_for_traffic(size_t workers)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return FILES_MIN;
    }
    if (limit.rlim_cur < limit.rlim_max) {
        struct rlimit raised = {.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
        if (raised.rlim_cur > FILES_WANTED) {
            raised.rlim_cur = MAX(limit.rlim_cur, (rlim_t)FILES_WANTED);
        }
        if (setrlimit(RLIMIT_NOFILE, &raised) == 0) {
            limit = raised;
        }
    }
    uint64_t files = MIN((uint64_t)limit.rlim_cur, (uint64_t)FILES_WANTED);
    uint64_t wanted = MAX((uint64_t)FILES_RESERVED, MIN(files / 16, (uint64_t)FILES_RESERVED_MAX));
    uint64_t reserved = MIN(wanted, files / 2) + FILES_PER_WORKER * workers;
    return files > reserved + FILES_MIN ? files - reserved : FILES_MIN;
}

static size_t worker_count_of(const struct proxy_config *config)
{
    size_t count = config->workers != 0 ? config->workers : cpu_count();
    return MIN(count, (size_t)PROXY_WORKERS_MAX);
}

/* Compiles what defaults borrow; RC_INVALID. */
static int settings_new(const struct proxy_defaults *defaults, struct catalog *catalog,
                        struct settings **ret_settings, struct err_info *err)
{
    struct policy_base *base = NULL;
    int rc = policy_base_new(defaults, catalog, &base, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct settings *settings = mem_new(sizeof(*settings));
    settings->defaults = *defaults;
    settings->base = base;
    settings->captures = captures_new(defaults->spec != NULL ? defaults->spec->captures : NULL);
    settings->defaults.spec = NULL;
    *ret_settings = settings;
    return RC_OK;
}

static void settings_free(struct settings *settings)
{
    if (settings != NULL) {
        policy_base_unref(settings->base);
        mem_free(settings->captures);
        mem_free(settings);
    }
}

static void settings_release(struct qsbr_node *node)
{
    settings_free(CONTAINER_OF(node, struct settings, retired));
}

/* What the node's settings say, and the cluster's over it. */
static void follow_access(struct proxy *proxy, const struct proxy_defaults *defaults)
{
    const struct access_options options = {
        .on = defaults->access == PROXY_ACCESS_UNSET ? proxy->access_on
                                                     : defaults->access == PROXY_ACCESS_ON,
        .combined = defaults->access_format == PROXY_ACCESS_FORMAT_UNSET
                        ? proxy->access_combined
                        : defaults->access_format == PROXY_ACCESS_COMBINED,
        .empty_requests = defaults->access_empty_requests,
    };
    access_log_set(proxy->access_log, &options);
}

static void post_to_all(const struct proxy *proxy, enum worker_mail_kind kind,
                        struct endpoint *endpoint)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        worker_post_mt(proxy->workers[i], kind, endpoint);
    }
}

static void on_endpoint_gone(void *ctx, struct endpoint *endpoint)
{
    post_to_all(ctx, WORKER_MAIL_ENDPOINT_GONE, endpoint);
}

/* One listening socket per worker and address. */
static int listen_all(struct proxy *proxy, const struct proxy_config *config, size_t workers,
                      int *fds, struct err_info *err)
{
    size_t https_end = config->http_count + config->https_count;
    size_t count = proxy->listen_count;
    for (size_t i = 0; i < count; i++) {
        struct addr addr = i < config->http_count ? config->http[i]
                           : i < https_end        ? config->https[i - config->http_count]
                                                  : config->hop->listen;
        if (addr_port(&addr) != 0 && !inherited_has(proxy->inherited, &addr)) {
            int rc = io_listen_probe(&addr, IO_BIND_LOCAL, err);
            if (rc != RC_OK) {
                return rc;
            }
        }
        for (size_t j = 0; j < workers; j++) {
            int rc = proxy_listen(proxy, &addr, IO_BIND_LOCAL, false, &fds[i * workers + j], err);
            if (rc != RC_OK) {
                return rc;
            }
        }
        proxy->listen_addrs[i] = addr;
    }
    return RC_OK;
}

/* What the handshakes of a worker seal tickets with. */
static const struct ticket_ring *ring_now(void *arg)
{
    struct worker *worker = arg;
    worker_online(worker);
    const struct tls_ring *box =
        atomic_load_explicit(&worker->proxy->tickets, memory_order_seq_cst);
    return box != NULL ? box->ring : NULL;
}

/* Also for TLS towards endpoints. */
static struct tls_lib *make_tls_lib(struct proxy *proxy, struct worker *worker)
{
    const struct tls_lib_config config = {
        .tickets = ring_now, .arg = worker, .keylog_fd = proxy->key_log};
    struct tls_lib *lib = NULL;
    struct err_info err = {0};
    if (tls_lib_new(&config, &lib, &err) != RC_OK) {
        log_error("TLS is not available", "reason=\"%s\"", err.text);
    }
    return lib;
}

static void worker_make(struct proxy *proxy, size_t idx, uint64_t idle_max, const int *fds)
{
    struct worker *worker = mem_lines(sizeof(*worker));
    worker->proxy = proxy;
    worker->catalog = &proxy->catalog;
    worker->io.idx = idx;
    worker->slots.limit = &proxy->connections;
    worker->idle_max = idle_max;
    worker->node_name = proxy->node_name;
    recorder_init(&worker->recorder);
    worker->access = access_log_ring(proxy->access_log, idx);
    worker->acceptor_count = proxy->listen_count;
    worker->acceptors = mem_array(proxy->listen_count, sizeof(struct acceptor));
    for (size_t i = 0; i < proxy->listen_count; i++) {
        worker->acceptors[i].group_fds = &fds[i * proxy->catalog.qsbr.reader_count];
        worker->acceptors[i].fd = worker->acceptors[i].group_fds[idx];
        worker->acceptors[i].port = addr_port(&proxy->listen_addrs[i]);
        worker->acceptors[i].hop = proxy->hop_keys != NULL && i + 1 == proxy->listen_count;
        worker->acceptors[i].tls = i >= proxy->http_count && !worker->acceptors[i].hop;
        worker->acceptors[i].shakes = mem_lines(sizeof(struct shake_counts));
        (void)addr_format(&proxy->listen_addrs[i], worker->acceptors[i].text);
    }
    thread_init(worker);
    worker->tls = make_tls_lib(proxy, worker);
    proxy->workers[proxy->worker_count++] = worker;
}

static void tls_settings_free(struct tls_settings *tls)
{
    if (tls != NULL) {
        tls_cert_unref(tls->how.cert);
        tls_cert_unref(tls->how.nat_cert);
        tls_policy_unref(tls->how.policy);
        for (size_t i = 0; i < tls->non_tls_count; i++) {
            tcp_rule_unref(tls->non_tls[i].rule);
        }
        mem_free(tls);
    }
}

static void tls_ring_free(struct tls_ring *box)
{
    if (box != NULL) {
        ticket_ring_unref(box->ring);
        mem_free(box);
    }
}

static void hop_ring_free(struct hop_ring *ring)
{
    if (ring != NULL) {
        crypto_wipe(ring, sizeof(*ring));
        mem_free(ring);
    }
}

static void hop_ring_release(struct qsbr_node *node)
{
    hop_ring_free(CONTAINER_OF(node, struct hop_ring, retired));
}

void proxy_set_hop_keys(struct proxy *proxy, const uint8_t *keys, size_t count)
{
    struct hop_ring *ring = mem_new(sizeof(*ring));
    ring->keys.count = MIN(count, (size_t)HOP_KEYS_MAX);
    memcpy(ring->keys.keys, keys, ring->keys.count * HOP_KEY_BYTES);
    struct hop_ring *old = atomic_exchange_explicit(&proxy->hop_keys, ring, memory_order_seq_cst);
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, hop_ring_release);
    }
    datagram_hub_update_keys(proxy);
}

static void hop_make(struct proxy *proxy, const struct proxy_hop *config)
{
    proxy_set_hop_keys(proxy, config->keys, config->key_count);
    proxy->hop_addr = config->advertise;
    proxy->wishes = mem_new(sizeof(*proxy->wishes));
    wish_box_init(proxy->wishes, config->wished, config->ctx);
    proxy->name_certs = name_certs_new();
}

static void hop_drop(struct proxy *proxy)
{
    mem_free(proxy->hop_clocks);
    struct hop_ring *ring = atomic_load_explicit(&proxy->hop_keys, memory_order_relaxed);
    if (ring != NULL) {
        hop_ring_free(ring);
        wish_box_deinit(proxy->wishes);
        mem_free(proxy->wishes);
    }
}

/* Everything but the running threads. */
static void proxy_discard(struct proxy *proxy)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        thread_deinit(proxy->workers[i]);
    }
    datagrams_deinit(proxy);
    host_tallies_free(proxy);
    for (size_t i = 0; i < proxy->worker_count; i++) {
        for (size_t j = 0; j < proxy->listen_count; j++) {
            mem_free(proxy->workers[i]->acceptors[j].shakes);
        }
        mem_free(proxy->workers[i]->acceptors);
        recorder_deinit(&proxy->workers[i]->recorder);
        mem_free(proxy->workers[i]);
    }
    tcp_ports_deinit(proxy);
    listener_ports_deinit(proxy);
    udp_ports_deinit(proxy);
    datagram_groups_deinit(proxy);
    range_budget_deinit(&proxy->ranges);
    proxy->worker_count = 0;
    settings_free(atomic_load_explicit(&proxy->settings, memory_order_relaxed));
    settings_free(proxy->next_settings);
    tls_settings_free(atomic_load_explicit(&proxy->tls, memory_order_relaxed));
    tls_settings_free(proxy->next_tls);
    challenges_free(atomic_load_explicit(&proxy->challenges, memory_order_relaxed));
    name_certs_free(proxy->name_certs);
    tls_ring_free(atomic_load_explicit(&proxy->tickets, memory_order_relaxed));
    if (proxy->key_log >= 0) {
        (void)close(proxy->key_log); /* a help for debugging */
    }
    proxy_set_bans(proxy, NULL, NULL);
    catalog_deinit(&proxy->catalog);
    cache_free(proxy->catalog.cache);
    hop_drop(proxy);
    cidr_set_free(proxy->proxy_trusted);
    mem_free(proxy->tcp_addrs);
    mem_free(proxy->public_ports);
    access_log_close(proxy->access_log);
    span_exporter_free(proxy->spans);
    mem_free(proxy->workers);
    mem_free(proxy->listen_addrs);
    mem_free(proxy->listen_fds);
    mem_free(proxy->node_name);
    mem_free(proxy->spool_folder);
    mem_free(proxy);
}

int proxy_serve(struct proxy *proxy, struct err_info *err)
{
    ASSERT(!proxy->running);
    proxy_update_datagram_ports(proxy);
    for (size_t i = 0; i < proxy->worker_count; i++) {
        if (thread_start(proxy->workers[i]) == RC_OK) {
            continue;
        }
        for (size_t j = 0; j < i; j++) {
            worker_post_mt(proxy->workers[j], WORKER_MAIL_STOP, NULL);
            thread_join(proxy->workers[j]);
        }
        return err_set(err, RC_IO, "cannot start the thread of worker %zu", i);
    }
    proxy->running = true;
    return RC_OK;
}

/* For debugging only, so it is told. */
static int open_key_log(struct proxy *proxy, const char *path, struct err_info *err)
{
    if (path == NULL || path[0] == '\0') {
        return RC_OK;
    }
    proxy->key_log = log_output_open(path, 0600);
    if (proxy->key_log < 0) {
        return err_set(err, RC_IO, "cannot open the TLS key log %s: %s", path, strerror(errno));
    }
    log_warn("TLS secrets are written to a file: anyone who can read it can decrypt the traffic",
             "path=%s", path);
    return RC_OK;
}

static void copy_port_settings(struct proxy *proxy, const struct proxy_config *config)
{
    proxy->tcp_count = config->tcp_count;
    proxy->tcp_addrs = mem_array(config->tcp_count, sizeof(*proxy->tcp_addrs));
    for (size_t i = 0; i < config->tcp_count; i++) {
        proxy->tcp_addrs[i] = config->tcp[i];
    }
    proxy->public_port_count = config->public_port_count;
    if (config->public_port_count > 0) {
        proxy->public_ports = mem_dup(config->public_ports,
                                      config->public_port_count * sizeof(*config->public_ports));
    }
}

int proxy_start(const struct proxy_config *config, struct proxy **ret_proxy, struct err_info *err)
{
    size_t workers = worker_count_of(config);
    /* Each client may need a connection to an endpoint, and half as many may be pooled. */
    uint64_t files = files_for_traffic(workers);
    struct proxy *proxy = mem_new(sizeof(*proxy));
    proxy->connections.max = MIN(config->connections_max, files);
    proxy->capacity = (struct proxy_capacity){files / 2, cpu_count()};
    range_budget_init(&proxy->ranges, files);
    proxy->connections.equal_share = (proxy->connections.max + workers - 1) / workers;
    catalog_init(&proxy->catalog, workers);
    proxy->catalog.filters = filter_table;
    proxy->catalog.on_gone = on_endpoint_gone;
    proxy->catalog.ctx = proxy;
    struct settings *settings = NULL;
    int rc = settings_new(&config->defaults, &proxy->catalog, &settings, err);
    if (rc != RC_OK) {
        catalog_deinit(&proxy->catalog);
        mem_free(proxy);
        return rc;
    }
    atomic_init(&proxy->settings, settings);
    proxy->catalog.cache = cache_new(workers);
    proxy_cache_set_size(proxy, config->defaults.spec);
    proxy->node_name = mem_strdup(config->node_name != NULL ? config->node_name : "");
    proxy->spool_folder = config->spool_folder != NULL ? mem_strdup(config->spool_folder) : NULL;
    proxy->spans = span_exporter_new(proxy->node_name, workers);
    proxy->workers = mem_array(workers, sizeof(*proxy->workers));
    proxy->listen_count = config->http_count + config->https_count + (config->hop != NULL ? 1 : 0);
    if (config->hop != NULL) {
        hop_make(proxy, config->hop);
    }
    proxy->http_count = config->http_count;
    proxy->inherited = config->inherited;
    proxy->keeper = config->keeper;
    proxy->listen_addrs = mem_array(proxy->listen_count, sizeof(*proxy->listen_addrs));
    proxy->key_log = -1;
    proxy->access_on = config->access_log != NULL && strcmp(config->access_log, "off") != 0;
    proxy->access_combined = config->access_combined;

    copy_port_settings(proxy, config);

    size_t fd_count = workers * proxy->listen_count;
    int *fds = proxy->listen_fds = mem_array(fd_count, sizeof(*fds));
    memset(fds, -1, fd_count * sizeof(*fds));
    if (config->proxy_trusted.count != 0) {
        rc = cidr_set_new(config->proxy_trusted.items, config->proxy_trusted.count,
                          &proxy->proxy_trusted, err);
    }
    rc = rc != RC_OK ? rc : open_key_log(proxy, config->tls_key_log, err);
    rc = rc != RC_OK ? rc : listen_all(proxy, config, workers, fds, err);
    if (rc == RC_OK) {
        rc = access_log_open(config->access_log, config->node_name, workers, &proxy->access_log,
                             err);
    }
    if (rc != RC_OK) {
        fds_close(fds, fd_count);
        goto out;
    }
    proxy->https_port =
        config->https_count != 0
            ? proxy_public_port(proxy, addr_port(&proxy->listen_addrs[config->http_count]))
            : 0;
    if (config->hop != NULL && addr_port(&proxy->hop_addr) == 0) {
        addr_set_port(&proxy->hop_addr, addr_port(&proxy->listen_addrs[proxy->listen_count - 1]));
    }
    follow_access(proxy, &config->defaults);
    (void)signal(SIGPIPE, SIG_IGN); /* libuv writes without MSG_NOSIGNAL; errors tell */
    for (size_t i = 0; i < workers; i++) {
        worker_make(proxy, i, files / 5 / workers, fds);
        proxy->workers[i]->io.handshakes.disabled = cpu_count_is_throttled(2 * workers);
    }
    datagrams_init(proxy);
out:
    if (rc != RC_OK) {
        proxy_discard(proxy);
        return rc;
    }
    *ret_proxy = proxy;
    return RC_OK;
}

void proxy_listen_addr(const struct proxy *proxy, size_t idx, struct addr *ret_addr)
{
    ASSERT(idx < proxy->listen_count);
    *ret_addr = proxy->listen_addrs[idx];
}

uint16_t proxy_https_port(const struct proxy *proxy)
{
    return proxy->https_port;
}

void proxy_publish_settings(struct proxy *proxy)
{
    if (proxy->next_settings != NULL) {
        struct settings *old =
            atomic_exchange_explicit(&proxy->settings, proxy->next_settings, memory_order_seq_cst);
        if (proxy->next_settings->base != NULL || atomic_load(&proxy->bans) != NULL) {
            proxy_end_blocked_clients(proxy); /* denyFrom or trustedProxies may have changed */
        }
        proxy->next_settings = NULL;
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, settings_release);
    }
}

void proxy_set_defaults(struct proxy *proxy, const struct proxy_defaults *defaults)
{
    struct settings *settings = NULL;
    struct err_info err = {0};
    const struct proxy_fault fault = {PROBLEM_SettingsNotApplied, false, "Settings", "default"};
    if (settings_new(defaults, &proxy->catalog, &settings, &err) != RC_OK) {
        log_error("the previous settings remain in effect", "reason=\"%s\"", err.text);
        proxy_fault_note(&fault, UINT32_MAX, "the previous ones remain in effect: %s", err.text);
        return;
    }
    proxy_fault_end(&fault);
    span_exporter_set(proxy->spans, defaults->spec != NULL ? defaults->spec->tracing : NULL);
    proxy_cache_set_size(proxy, defaults->spec);
    if (proxy->next_settings != NULL) {
        settings_release(&proxy->next_settings->retired); /* no worker has seen them */
    }
    proxy->next_settings = settings;
    if (!proxy->catalog.in_transaction) {
        proxy_publish_settings(proxy);
        proxy_update_datagram_ports(proxy);
    }
    follow_access(proxy, defaults);
    proxy_reclaim(proxy);
}

void proxy_each_fault(struct proxy *proxy, proxy_fault_visit *visit, void *arg)
{
    access_log_note_faults(proxy->access_log);
    span_exporter_visit_fault(proxy->spans, visit, arg);
    proxy_faults_visit(visit, arg);
}

char *proxy_tracing_problem(struct proxy *proxy)
{
    return proxy != NULL ? span_exporter_problem(proxy->spans) : NULL;
}

static void tls_settings_release(struct qsbr_node *node)
{
    tls_settings_free(CONTAINER_OF(node, struct tls_settings, retired));
}

/* Either policy may be NULL. */
static bool starts_to_require_certificate(const struct tls_policy *now,
                                          const struct tls_policy *before)
{
    return now != NULL && tls_policy_requires_certificate(now) &&
           (before == NULL || !tls_policy_requires_certificate(before));
}

void proxy_publish_tls(struct proxy *proxy)
{
    struct tls_settings *tls = proxy->next_tls;
    if (tls == NULL) {
        return;
    }
    proxy->next_tls = NULL;
    struct tls_settings *old = atomic_exchange_explicit(&proxy->tls, tls, memory_order_seq_cst);
    if (old != NULL) {
        proxy->has_new_tls_demand |=
            starts_to_require_certificate(tls->how.policy, old->how.policy);
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, tls_settings_release);
    }
}

void proxy_set_tls(struct proxy *proxy, const struct proxy_tls *how)
{
    struct tls_settings *tls =
        mem_new(sizeof(*tls) + how->non_tls_count * sizeof(struct non_tls_rule));
    tls->how = *how;
    tls->how.non_tls = NULL;
    tls->how.non_tls_count = 0;
    for (size_t i = 0; i < how->non_tls_count; i++) {
        const struct proxy_target target = {.backend = how->non_tls[i].backend, .weight = 1};
        const struct proxy_tcp tcp = {
            .route = how->non_tls[i].name, .targets = &target, .target_count = 1};
        struct non_tls_rule *to = &tls->non_tls[tls->non_tls_count];
        struct err_info err = {0};
        to->table = how->non_tls[i].table;
        tls->non_tls_count += tcp_rule_new(&proxy->catalog, &tcp, &to->rule, &err) == RC_OK;
    }
    if (how->cert != NULL) {
        tls_cert_ref(how->cert);
    }
    if (how->nat_cert != NULL) {
        tls_cert_ref(how->nat_cert);
    }
    tls_policy_ref(how->policy);
    tls_settings_free(proxy->next_tls); /* no worker has seen them */
    proxy->next_tls = tls;
    if (!proxy->catalog.in_transaction || proxy->tls == NULL) {
        proxy_publish_tls(proxy);
    }
    reconnect_after_tls_change(proxy);
    proxy_reclaim(proxy);
}

static void tls_ring_release(struct qsbr_node *node)
{
    tls_ring_free(CONTAINER_OF(node, struct tls_ring, retired));
}

void proxy_set_tickets(struct proxy *proxy, struct ticket_ring *ring)
{
    struct tls_ring *box = NULL;
    if (ring != NULL) {
        box = mem_new(sizeof(*box));
        box->ring = ring;
        ticket_ring_ref(ring);
    }
    struct tls_ring *old = atomic_exchange_explicit(&proxy->tickets, box, memory_order_seq_cst);
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, tls_ring_release);
    }
    proxy_reclaim(proxy);
}

struct backend *backend_new(struct proxy *proxy, const char *name)
{
    return backend_make(&proxy->catalog, name);
}

void backend_unref(struct proxy *proxy, struct backend *backend)
{
    backend_put(backend);
    proxy_reclaim(proxy);
}

int backend_set(struct proxy *proxy, struct backend *backend, const struct proxy_backend *policy,
                const struct proxy_endpoint *endpoints, size_t count, struct err_info *err)
{
    int rc = backend_replace(backend, policy, endpoints, count, err);
    proxy_reclaim(proxy);
    return rc;
}

void backend_health(struct proxy *proxy, struct backend *backend, const struct endpoint_addr *addr,
                    enum proxy_health health)
{
    backend_set_health(backend, addr, health, time_mono_ms());
    const struct endpoint_set *set = backend_endpoints(backend);
    const struct set_entry *entry =
        health == PROXY_HEALTH_DOWN && set->policy.close_on_down ? set_find_addr(set, addr) : NULL;
    if (entry != NULL) {
        post_to_all(proxy, WORKER_MAIL_ENDPOINT_DOWN, entry->endpoint);
    }
    proxy_reclaim(proxy);
}

/* Whether the new settings of a host may leave its open HTTPS connections without any use. */
static bool makes_tls_demand(const struct proxy *proxy, uint64_t table, const char *name,
                             const struct proxy_rule *rule, const struct proxy_host_tls *tls)
{
    const struct tls_settings *defaults = proxy->tls;
    const struct tls_policy *standard = defaults != NULL ? defaults->how.policy : NULL;
    const struct tls_policy *policy = tls != NULL && tls->policy != NULL ? tls->policy : standard;
    bool relays = rule->forward == NULL && rule->tls.termination == PROXY_PASSTHROUGH;
    if (!relays && !starts_to_require_certificate(policy, NULL)) {
        return false;
    }
    uint64_t id = table == PROXY_TABLE_HTTPS ? PROXY_TABLE_DEFAULT : table;
    const struct host *old = hosts_find_tls(&proxy->catalog.hosts, id, name);
    if (old == NULL || old->tls == NULL || old->tls->passthrough != NULL) {
        return false;
    }
    return relays || starts_to_require_certificate(
                         policy, old->tls->policy != NULL ? old->tls->policy : standard);
}

int proxy_host_set(struct proxy *proxy, uint64_t table, const char *host,
                   const struct proxy_rule *rules, size_t count, const struct proxy_host_tls *tls,
                   struct err_info *err)
{
    proxy->has_new_tls_demand |= count != 0 && makes_tls_demand(proxy, table, host, rules, tls);
    int rc = hosts_set_in(&proxy->catalog.hosts, table, host, rules, count, tls, err);
    reconnect_after_tls_change(proxy);
    proxy_reclaim(proxy);
    return rc;
}

void proxy_host_reserve(struct proxy *proxy, uint64_t table, const char *name, bool is_reserved)
{
    hosts_reserve(&proxy->catalog.hosts, table, name, is_reserved);
}

int proxy_rule_check(struct proxy *proxy, const struct proxy_rule *rule, struct err_info *err)
{
    struct rules rules;
    int rc = rules_init(&rules, &proxy->catalog, rule, 1, err);
    if (rc == RC_OK) {
        rules_deinit(&rules, &proxy->catalog);
    }
    return rc;
}

int proxy_defaults_check(struct proxy *proxy, const struct proxy_defaults *defaults,
                         struct err_info *err)
{
    struct settings *settings = NULL;
    int rc = settings_new(defaults, &proxy->catalog, &settings, err);
    if (rc == RC_OK) {
        settings_free(settings);
    }
    return rc;
}

int proxy_tcp_set(struct proxy *proxy, struct port_span ports, const struct proxy_tcp *tcp,
                  struct err_info *err)
{
    int rc = tcp_port_set(proxy, ports, tcp, err);
    proxy_reclaim(proxy);
    return rc;
}

void proxy_tcp_remove(struct proxy *proxy, struct port_span ports)
{
    tcp_port_remove(proxy, ports);
    proxy_reclaim(proxy);
}

void proxy_ping(struct proxy *proxy)
{
    listener_ports_reclaim(proxy);
    bool has_running_worker = false;
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct worker *worker = proxy->workers[i];
        worker->is_late = atomic_exchange(&worker->stall.is_awaited, true);
        has_running_worker |= !worker->is_late;
    }
    /* Clients and peers would keep sending requests into the connections of a hung worker. */
    for (size_t i = 0; has_running_worker && i < proxy->worker_count; i++) {
        struct worker *worker = proxy->workers[i];
        worker->hung_pings = worker->is_late && worker->stall.is_hung ? worker->hung_pings + 1 : 0;
        if (worker->hung_pings == HUNG_PINGS_MAX) {
            size_t count = poller_reset_connections_mt(&worker->io.poller);
            log_warn("a worker thread hangs", "worker=%zu connections_reset=%zu", i, count);
        }
    }
    post_to_all(proxy, WORKER_MAIL_PING, NULL);
}

void proxy_refuse_standby_probes(struct proxy *proxy, bool on)
{
    proxy->refuses_standby_probes = on;
}

void proxy_wind_down(struct proxy *proxy, bool on)
{
    post_to_all(proxy, on ? WORKER_MAIL_WIND_DOWN : WORKER_MAIL_WIND_UP, NULL);
}

void proxy_keep_idle_until(struct proxy *proxy, uint64_t until_ms, uint64_t readers_ms)
{
    proxy->idle_readers_ms = MIN(until_ms, readers_ms);
    proxy->idle_until_ms = until_ms;
}

void proxy_drain(struct proxy *proxy)
{
    if (proxy->draining) {
        return;
    }
    proxy->draining = true;
    post_to_all(proxy, WORKER_MAIL_DRAIN, NULL);
}

bool proxy_is_drained(const struct proxy *proxy)
{
    bool drained = atomic_load(&proxy->workers_draining) == proxy->worker_count &&
                   spread_is_settled(proxy) && udp_is_drained(proxy);
    for (size_t i = 0; drained && i < proxy->worker_count; i++) {
        drained = !atomic_load(&proxy->workers[i]->has_clients) &&
                  atomic_load(&proxy->workers[i]->quic_relaying_until_ms) <= time_mono_ms();
    }
    return drained;
}

uint64_t proxy_connections(const struct proxy *proxy)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < proxy->worker_count; i++) {
        sum += counter_read(&proxy->workers[i]->stats.clients);
    }
    return sum;
}

struct proxy_capacity proxy_capacity(const struct proxy *proxy)
{
    uint64_t max = proxy->connections.max;
    return (struct proxy_capacity){max != 0 ? max : proxy->capacity.connections,
                                   proxy->capacity.cpus};
}

static uint64_t stat_total(const struct proxy *proxy, enum stat_id id)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < proxy->worker_count; i++) {
        sum += counter_read(&proxy->workers[i]->stats.values[id]);
    }
    return sum;
}

uint64_t proxy_connect_failures(const struct proxy *proxy)
{
    return stat_total(proxy, STAT_CONNECT_FAILED) + stat_total(proxy, STAT_CONNECT_TIMEOUT);
}

void proxy_free(struct proxy *proxy)
{
    if (proxy == NULL) {
        return;
    }
    if (proxy->running) {
        post_to_all(proxy, WORKER_MAIL_STOP, NULL);
    }
    for (size_t i = 0; proxy->running && i < proxy->worker_count; i++) {
        thread_join(proxy->workers[i]);
    }
    proxy_publish_settings(proxy); /* those of an open transaction, to free them */
    proxy_discard(proxy);
}

void proxy_reclaim(struct proxy *proxy)
{
    (void)qsbr_reclaim(&proxy->catalog.qsbr);
}

/* ---- between nodes ---- */

void proxy_hop_addr(const struct proxy *proxy, struct addr *ret_addr)
{
    *ret_addr = proxy->hop_addr;
}

struct proxy_forward *proxy_forward_new(struct proxy *proxy, const char *shard)
{
    return forwarding_new(&proxy->catalog, shard);
}

void proxy_forward_unref(struct proxy_forward *forward)
{
    forwarding_unref(forward);
}

void proxy_take_traffic(struct proxy *proxy, proxy_traffic_visit visit, void *ctx)
{
    catalog_take_traffic(&proxy->catalog, visit, ctx);
}

void proxy_forward_share(const struct proxy *proxy, uint64_t *ret_forwarded, uint64_t *ret_all)
{
    *ret_forwarded = forwarding_sum_all(&proxy->catalog, FORWARD_SENT);
    *ret_all = stat_total(proxy, STAT_REQUESTS) + stat_total(proxy, STAT_TCP_ACCEPTED);
}

bool proxy_take_wish(struct proxy *proxy, struct proxy_wish *ret_wish)
{
    return proxy->wishes != NULL && wish_box_take_mt(proxy->wishes, ret_wish);
}

void proxy_answer_wish(struct proxy *proxy, const struct proxy_wish *wish, bool served)
{
    struct wish_mail message = {.served = served};
    memcpy(&message.what, wish, sizeof(*wish)); /* all its bytes are a hash key */
    workers_call_mt(proxy, wish_mail, &message, sizeof(message));
}
