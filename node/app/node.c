/*
 * Life of a node: start order, readiness, draining, and an end that leaves nothing on the loop.
 *
 *   phase     event                                   next      what happens
 *   JOINING   it has caught up (node.h)            SERVING   the data plane opens its listeners
 *   JOINING   another node has our name               STOPPING  exit code 75
 *   SERVING   SIGTERM, SIGINT                         DRAINING  not ready at once, refuses later
 *   SERVING   SIGUSR2, and the new process serves     DRAINING  retired; see upgrade.h
 *   DRAINING  nothing in flight, or drainTimeout      STOPPING  everything is closed
 *   any       a second signal                         STOPPING
 */
#include "node/app/node.h"

#include "node/app/heap.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/log_output.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/compile/compile.h"
#include "node/control/config/peers.h"
#include "node/control/crash/crash_handler.h"
#include "node/control/dns/dns_zones.h"
#include "node/control/failover/drain.h"
#include "node/control/failover/hangs.h"
#include "node/control/failover/name_survey.h"
#include "node/control/purge/purge_ops.h"
#include "node/control/routing/reservation.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_share.h"
#include "node/control/status/status.h"
#include "node/control/status/status_inputs.h"
#include "node/keeper/link/keeper_link.h"
#include "node/net/loop.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/cache/proxy_cache.h"
#include "node/tls/crypto.h"
#include "proto/codec/json.h"
#include "proto/validate/acme_dns.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

enum {
    SECOND_MS = 1000,
    DRAIN_TICK_MS = 20,
    HAND_OVER_MS = 3000,     /* for virtual addresses to be taken by others, before we refuse */
    LAST_REQUESTS_MS = 2000, /* before drainTimeout, for the clients accepted last */
    IDLE_WAIT_MS = 8000,     /* for requests on idle connections */
    IDLE_READER_MS = 1500,   /* the same after only GET and HEAD, which clients repeat */
    TCP_HANDSHAKE_MS = 200,  /* between refusing new clients and closing the listeners */
    LEAVE_LINGER_MS = 1500,  /* time to answer probes after having announced that we leave */
};

/* ---- readiness ---- */

/* For who wants one of them for a TcpRoute, or leads one back here. */
static void own_ports(struct node *node)
{
    for (size_t i = 0; i < node->control.settings->listen_tcp.count; i++) {
        egress_listen(node->control.routing, LISTEN_TCP_ROUTES, &node->control.resolved->tcp[i]);
    }
    size_t plain = node->control.settings->listen_http.count;
    for (size_t i = 0; i < plain + node->control.settings->listen_https.count; i++) {
        struct addr addr;
        proxy_listen_addr(node->control.proxy, i, &addr);
        routing_tcp_own_port(node->control.routing, addr_port(&addr),
                             i < plain ? "listen.http" : "listen.https");
        egress_listen(node->control.routing, i < plain ? LISTEN_HTTP : LISTEN_HTTPS, &addr);
    }
    routing_tcp_own_port(node->control.routing, addr_port(&node->control.resolved->cluster_bind),
                         "cluster.bind");
    struct addr hop;
    proxy_hop_addr(node->control.proxy, &hop);
    routing_tcp_own_port(node->control.routing, addr_port(&hop), "listen.cluster");
    struct addr hop_udp = node->control.resolved->hop;
    uint16_t udp_port = node->control.resolved->hop_udp_port;
    addr_set_port(&hop_udp, udp_port != 0 ? udp_port : addr_port(&hop));
    egress_own_udp(node->control.routing, &node->control.resolved->cluster_bind, "cluster.bind");
    egress_own_udp(node->control.routing, &node->control.resolved->cluster_beat,
                   "cluster.beatBind");
    egress_own_udp(node->control.routing, &hop_udp, "listen.clusterUdpPort");
    if (node->control.resolved->admin_listen.sa.sa_family != AF_UNSPEC) {
        routing_tcp_own_port(node->control.routing,
                             addr_port(&node->control.resolved->admin_listen), "admin.listen");
    }
    if (node->control.resolved->is_dns_automatic) {
        routing_dns_own_port(node->control.routing, ACME_DNS_PORT);
    }
    for (size_t i = 0; i < node->control.resolved->dns_count; i++) {
        routing_dns_own_port(node->control.routing, addr_port(&node->control.resolved->dns[i]));
    }
    struct addr bound = node->control.resolved->hop;
    addr_set_port(&bound, addr_port(&hop));
    egress_listen(node->control.routing, LISTEN_CLUSTER, &bound);
    egress_listen(node->control.routing, LISTEN_CLUSTER, &node->control.resolved->cluster_bind);
    admin_listen_addr(node->control.admin, &bound);
    egress_listen(node->control.routing, LISTEN_ADMIN, &bound);
    if (!admin_has_tls(node->control.admin)) {
        egress_open_admin_port(node->control.routing, addr_port(&bound));
    }
    admin_monitoring_addr(node->control.admin, &bound);
    if (bound.sa.sa_family != AF_UNSPEC) {
        routing_tcp_own_port(node->control.routing, addr_port(&bound), "monitoring.listen");
        egress_listen(node->control.routing, LISTEN_ADMIN,
                      &bound); /* its metrics cover all namespaces */
    }
    egress_turn(node->control.routing, node->control.core, facts_version(node->control.facts),
                gossip_net_now());
}

/* Peers keep using the port that the system chose for the previous process. */
static struct addr hop_listen_addr(const struct node *node)
{
    struct addr previous = node->control.resolved->hop;
    addr_set_port(&previous, node->takeover.hop_port);
    bool keep =
        addr_port(&node->control.resolved->hop) == 0 && inherited_has(node->inherited, &previous);
    return keep ? previous : node->control.resolved->hop;
}

static int start_admin(struct node *node, struct err_info *err)
{
    const struct addr *listen = &node->control.resolved->admin_listen;
    const struct addr *monitoring = &node->control.resolved->monitoring_listen;
    struct admin_tls tls = {0};
    (void)admin_cert_refresh(node->control.admin_cert);
    int rc = node->control.resolved->admin_tls
                 ? admin_tls_load(node->control.settings, &node->admin_tls, &tls, err)
                 : RC_OK;
    if (rc != RC_OK) {
        node->exit_code = NODE_EXIT_KEY;
        return rc;
    }
    char *audit = mem_printf("%s/audit.log", node->control.settings->data_dir);
    struct admin_config config = {
        .unix_path = node->control.settings->admin_unix,
        .listen = listen->sa.sa_family != AF_UNSPEC ? listen : NULL,
        .monitoring = monitoring->sa.sa_family != AF_UNSPEC ? monitoring : NULL,
        .tls = node->control.resolved->admin_tls ? &tls : NULL,
        .audit_path = audit,
        .reads_proxy_protocol = node->control.settings->proxy_trusted.count > 0,
        .inherited = node->inherited,
    };
    rc =
        admin_start(&node->control.loop, &config, &node_admin_ops, node, &node->control.admin, err);
    admin_tls_deinit(&tls);
    mem_free(audit);
    if (rc != RC_OK) {
        node->control.admin = NULL;
        return rc;
    }
    char text[ADDR_TEXT_MAX];
    struct addr bound;
    admin_listen_addr(node->control.admin, &bound);
    log_info("admin API", "unix=%s address=%s tls=%s", node->control.settings->admin_unix,
             addr_format(&bound, text), node->control.resolved->admin_tls ? "yes" : "no");
    if (config.monitoring != NULL) {
        admin_monitoring_addr(node->control.admin, &bound);
        log_info("monitoring port", "address=%s", addr_format(&bound, text));
    }
    return RC_OK;
}

static int open_data_plane(struct node *node, struct err_info *err)
{
    const struct proxy_hop hop = {
        .listen = hop_listen_addr(node),
        .advertise = node->control.resolved->hop_advertise,
        .keys = node->hop_keys.keys[0],
        .key_count = node->hop_keys.count,
        .wished = forward_wished_mt,
        .ctx = ownership_forward(node->control.ownership),
    };
    struct proxy_config config = {
        .http = node->control.resolved->http,
        .http_count = node->control.settings->listen_http.count,
        .https = node->control.resolved->https,
        .https_count = node->control.settings->listen_https.count,
        .tls_key_log = *node->control.settings->tls_key_log != '\0'
                           ? node->control.settings->tls_key_log
                           : NULL,
        .tcp = node->control.resolved->tcp,
        .tcp_count = node->control.settings->listen_tcp.count,
        .hop = &hop,
        .inherited = node->inherited,
        .keeper = sockets_keeper(node),
        .proxy_trusted = {.items = (const char *const *)node->control.settings->proxy_trusted.items,
                          .count = node->control.settings->proxy_trusted.count},
        .public_ports = node->control.resolved->public_ports,
        .public_port_count = node->control.settings->public_ports.count,
        .workers = node->control.settings->workers,
        .connections_max = node->control.settings->connections_max,
        .node_name = node->control.settings->node_name,
        .spool_folder = node->control.settings->data_dir,
        .access_log = node->control.settings->log_access,
        .access_combined = node->control.resolved->access_combined,
        .defaults = compile_defaults(NULL),
    };
    int rc = proxy_start(&config, &node->control.proxy, err);
    if (rc != RC_OK) {
        node->control.proxy = NULL;
        return rc;
    }
    proxy_set_hop_udp_port(node->control.proxy, node->control.resolved->hop_udp_port);
    takeover_report_names(node); /* before attach begins further lookups */
    own_ports(node);
    MODULES_CALL(&node->control, attach, self, &node->control);
    takeover_report_readiness(node);
    crash_guard_turn(node->control.crash_guard, true); /* the first request may be fatal */
    return takeover_step(node, HANDOFF_SYNCED, err);
}

/* While health verdicts are missing, the phase stays JOINING and each turn calls this again. */
static void serve(struct node *node, const char *why)
{
    struct err_info err = {0};
    int rc = takeover_is_active(node) ? start_admin(node, &err) : RC_OK;
    rc = rc != RC_OK || node->control.proxy != NULL ? rc : open_data_plane(node, &err);
    if (rc == RC_OK && !takeover_is_active(node) &&
        (name_survey_delays_start(node->control.name_survey) ||
         share_awaits_verdicts(node->control.routing))) {
        node->serve_reason = why;
        (void)snprintf(node->startup.reason, sizeof(node->startup.reason),
                       "joining: waiting for the health of the endpoints");
        return;
    }
    rc = rc != RC_OK ? rc : proxy_serve(node->control.proxy, &err);
    if (rc != RC_OK) {
        takeover_report_failure(node, err.text);
        log_error("cannot serve", "reason=\"%s\"", err.text);
        node_stop(node, rc == RC_BUSY ? NODE_EXIT_BUSY : NODE_EXIT_SOFTWARE);
        return;
    }
    takeover_commit(node);
    node->control.is_successor = false;
    node->control.phase = NODE_SERVING;
    readiness_update(node);
    readiness_turn(node);
    gossip_set_ready(node->control.core, !node->drain.drained, gossip_net_now());
    size_t plain = node->control.settings->listen_http.count;
    uint16_t first_port = 0;
    for (size_t i = 0; i < plain + node->control.settings->listen_https.count; i++) {
        struct addr addr;
        char text[ADDR_TEXT_MAX];
        proxy_listen_addr(node->control.proxy, i, &addr);
        first_port = i == 0 ? addr_port(&addr) : first_port;
        log_info("listening", "protocol=%s address=%s", i < plain ? "http" : "https",
                 addr_format(&addr, text));
    }
    vips_attach(node->control.vips, first_port, &node->sockets);
    vips_turn(node->control.vips,
              true); /* after an upgrade, heartbeats must not wait for the manager */
    sockets_store(node);
    notify_say(&node->notify,
               node->drain.drained ? "READY=1\nSTATUS=drained" : "READY=1\nSTATUS=serving");
    if (*node->control.settings->tls_key_log != '\0') {
        log_warn("tls.keyLog: secrets of TLS sessions are written to a file", "file=%s",
                 node->control.settings->tls_key_log);
    }
    log_info("ready", "why=\"%s\" revision=%llu", why,
             (unsigned long long)gossip_revision(node->control.core));
}

/* ---- loop callbacks ---- */

static void update_admin_cert(struct node *node, bool may_write)
{
    if (!node->control.resolved->admin_tls_shared) {
        return;
    }
    if (admin_cert_refresh(node->control.admin_cert) && node->control.admin != NULL) {
        admin_tls_reload(node->control.settings, &node->admin_tls, node->control.admin);
    }
    if (may_write) {
        admin_cert_ensure(node->control.admin_cert);
    }
}

static size_t release_target(size_t count, size_t kept, size_t limit)
{
    return count > kept + limit ? count - limit : kept;
}

/* Frees what was decoded in this turn of the loop. After a large write, that takes several turns.
 */
static void unload(struct node *node)
{
    enum { OBJECTS_MAX = 4096, POOLS_MAX = 1024 };
    struct routing_mark kept = {node->control.reservation.kept_objects,
                                node->control.reservation.kept_pools};
    struct routing_mark now = routing_mark(node->control.routing);
    struct routing_mark target = {release_target(now.objects, kept.objects, OBJECTS_MAX),
                                  release_target(now.pools, kept.pools, POOLS_MAX)};
    routing_release(node->control.routing, target);
    if (target.objects != kept.objects || target.pools != kept.pools) {
        control_wake(&node->control, 0);
    }
    gossip_unload_rows(node->control.core);
}

static void on_second(uv_timer_t *timer);
static void on_drain(uv_timer_t *timer);

static void begin_draining(struct node *node)
{
    node->control.phase = NODE_DRAINING;
    notify_say(&node->notify, "STOPPING=1\nSTATUS=draining");
    node->drain_started_ms = time_mono_ms();
    uint64_t dns_delay_ms = dns_zones_begin_stop(node->control.dns_zones);
    node->drain_delay_ms = MAX(dns_delay_ms, (uint64_t)node->control.settings->drain_delay_ms);
    if (dns_delay_ms > 0) {
        log_info("serving until DNS answers with this node have expired", "wait_ms=%llu",
                 (unsigned long long)dns_delay_ms);
    }
    if (node->control.proxy != NULL) {
        uint64_t limit_ms =
            node->drain_delay_ms + node->control.settings->drain_timeout_ms - SECOND_MS;
        proxy_keep_idle_until(node->control.proxy,
                              node->drain_started_ms + MIN(limit_ms, (uint64_t)IDLE_WAIT_MS),
                              node->drain_started_ms + IDLE_READER_MS);
    }
    drain_begin(&node->drain);
    (void)uv_timer_start(&node->drain_tick, on_drain, 0, DRAIN_TICK_MS);
}

static void stop_clone(struct node *node)
{
    if (node->control.phase == NODE_SERVING) {
        begin_draining(node);
    } else {
        node_stop(node, NODE_EXIT_OK);
    }
}

static void on_before_poll(uv_prepare_t *handle)
{
    struct node *node = handle->data;
    hangs_respond();
    replica_deliver(node);
    if (node->control.phase == NODE_STOPPING) {
        return;
    }
    crash_guard_turn(node->control.crash_guard, node->control.phase == NODE_SERVING);
    if (node->upgrade.stage == UPGRADE_RETIRED) {
        (void)hangs_faults(node->control.core); /* ends a refusal of requests after a hang */
        routing_flush(node->control.routing);
        routing_share_turn(node->control.routing);
        unload(node);
        return;
    }
    struct gossip *core = node->control.core;
    if (cloned_turn(node)) {
        stop_clone(node);
    }
    reservation_turn(&node->control);
    if (gossip_is_applying(core)) {
        routing_flush_early(node->control.routing); /* spreads the work of a node that starts */
        objects_drop_statuses(node->control.objects);
        unload(node);
        turns_end(&node->turns, &node->control.loop);
        return;
    }
    update_admin_cert(node, false); /* startup_decide waits for it */
    const char *why = node->serve_reason;
    if (why == NULL && node->control.phase == NODE_JOINING && node->cloned.problem == NULL) {
        why = startup_decide(node);
    }
    if (why != NULL && node->control.phase == NODE_JOINING && node->cloned.problem == NULL) {
        serve(node, why);
    }
    gossip_allow_slices(core, node->control.proxy == NULL);
    startup_turn(node);
    bool serving = node->control.phase == NODE_SERVING;
    bool may_write = (serving && node->readiness.problem == NULL) || node->startup.may_write;
    if (serving) {
        readiness_turn(node);
    }
    node->control.may_generate = may_write;
    node->control.is_ready = serving && node->readiness.problem == NULL;
    node->control.shares_folder = upgrade_shares_folder(node);
    update_admin_cert(node, may_write);
    MODULES_CALL(&node->control, turn, self, &node->control);
    if (node->control.admin != NULL && (node->members_touched || node->members_seen == NULL)) {
        members_turn(node);
    }
    if (node->is_tick_due && !routing_is_flushing(node->control.routing)) {
        on_second(&node->second);
    }
    objects_drop_statuses(node->control.objects);
    unload(node);
    turns_end(&node->turns, &node->control.loop);
}

static void report_log_drops(struct node *node)
{
    uint64_t count = log_output_dropped() - node->log_drops_reported;
    if (count > 0 && log_output_is_idle()) {
        node->log_drops_reported += count;
        log_warn("log lines dropped", "count=%llu", (unsigned long long)count);
    }
}

static void on_second(uv_timer_t *timer)
{
    struct node *node = timer->data;
    node->is_tick_due = gossip_is_paused(node->control.core);
    if (node->is_tick_due) {
        return;
    }
    keeper_tick(vips_has_heartbeats(node->control.vips));
    report_log_drops(node);
    takeover_tick(node);
    if (node->control.admin != NULL && node->control.resolved->admin_tls &&
        admin_tls_is_due(node->control.settings, &node->admin_tls)) {
        admin_tls_reload(node->control.settings, &node->admin_tls, node->control.admin);
    }
    bool is_retired =
        node->control.phase == NODE_STOPPING || node->upgrade.stage == UPGRADE_RETIRED;
    if (!is_retired) {
        readiness_tick(node);
        startup_tick(node);
        cluster_warnings_tick(node);
        node->members_touched = true; /* readiness, clocks and disks change without an event */
    }
    if (!is_retired && node->control.phase != NODE_JOINING) { /* before short bans expire */
        blocked_handoff_write(&node->upgrade.blocked, node->control.proxy);
        blocked_handoff_outdate(&node->upgrade.blocked,
                                blocked_handoff_withdrawals(&node->control));
    }
    modules_tick(&node->control, is_retired);
    if (node->control.proxy != NULL) {
        proxy_reclaim(node->control.proxy);
        proxy_cache_maintain(node->control.proxy);
        proxy_datagrams_tick(node->control.proxy);
        routing_tcp_tick(node->control.routing);
        routing_certs_tick(node->control.routing);
    }
    if (node->control.phase == NODE_SERVING) {
        (void)gossip_mark_collection(node->control.core, gossip_net_now());
        join_list_record(node);
        upgrade_accept(node);
    }
    if (node->key_purge_due && node->control.phase == NODE_SERVING) {
        node->key_purge_due = key_purge_run(node->control.core, gossip_net_now());
    }
    heap_trim_if_due(&node->heap_trim_due_ms);
}

static bool drained(const struct node *node, uint64_t waited_ms)
{
    uint64_t refusing_ms = waited_ms - MIN(waited_ms, node->drain_delay_ms);
    if (refusing_ms < LEAVE_LINGER_MS) {
        return false;
    }
    return node->control.proxy == NULL || proxy_is_drained(node->control.proxy) ||
           refusing_ms >= node->control.settings->drain_timeout_ms;
}

/*
 * A WebSocket can delay the exit for all of drainTimeout. Closing the listeners meanwhile only
 * helps if new clients are refused and another node can serve them. Otherwise the node keeps
 * accepting.
 */
static bool keeps_accepting(const struct node *node, uint64_t waited_ms)
{
    const struct gossip *core = node->control.core;
    bool has_substitute = false;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        has_substitute = has_substitute || (member->ready && member->state == MEMBER_ALIVE);
    }
    uint64_t end_ms = node->drain_delay_ms + node->control.settings->drain_timeout_ms;
    return node->sockets.stored && node->cloned.problem == NULL &&
           (node->notify.enabled || !has_substitute) && waited_ms + LAST_REQUESTS_MS < end_ms &&
           proxy_has_stream_since(node->control.proxy, node->drain_started_ms);
}

/* Peers hear at drainDelay that we leave; clients are let in until the silent ones are, too. */
static void on_drain(uv_timer_t *timer)
{
    struct node *node = timer->data;
    uint64_t waited_ms = time_mono_ms() - node->drain_started_ms;
    drain_hand_over(&node->drain);
    bool handing = !vips_are_released(node->control.vips) &&
                   time_mono_ms() < node->drain.hand_over_ms + HAND_OVER_MS;
    uint64_t end_ms = node->drain_delay_ms + node->control.settings->drain_timeout_ms;
    handing = handing || (node->drain_close_ms == 0 && waited_ms + LAST_REQUESTS_MS < end_ms &&
                          vips_awaits_commands(node->control.vips));
    if (node->drain_refusing && drained(node, waited_ms)) {
        uint64_t left = node->control.proxy != NULL ? proxy_connections(node->control.proxy) : 0;
        log_info("drained", "connections_cut=%llu", (unsigned long long)left);
        node_stop(node, NODE_EXIT_OK);
        return;
    }
    if (handing || waited_ms < node->drain_delay_ms) {
        upgrade_accept(node); /* the replacement of a deleted pod starts meanwhile */
        return;
    }
    upgrade_cancel(node);
    purges_retire(node->control.purges);
    if (gossip_member_at(node->control.core, 0)->state != MEMBER_LEFT) {
        share_retire(node->control.routing);
    }
    gossip_leave(node->control.core, gossip_net_now());
    if (waited_ms >= PROXY_SILENT_MS && node->drain_close_ms == 0 &&
        !vips_awaits_routers(node->control.vips) && !keeps_accepting(node, waited_ms)) {
        sockets_refuse_new(node);
        node->drain_close_ms = time_mono_ms() + TCP_HANDSHAKE_MS;
    }
    if (node->drain_close_ms != 0 && time_mono_ms() >= node->drain_close_ms &&
        !node->drain_refusing) {
        node->drain_refusing = true;
        if (node->control.proxy != NULL) {
            proxy_drain(node->control.proxy);
        }
    }
}

static void on_signal(uv_signal_t *handle, int number)
{
    struct node *node = handle->data;
    if (number == SIGUSR2) {
        upgrade_begin(node);
        return;
    }
    if (number == SIGHUP) {
        if (node->control.admin != NULL && node->control.resolved->admin_tls) {
            admin_tls_reload(node->control.settings, &node->admin_tls, node->control.admin);
        }
        if (node->control.phase != NODE_STOPPING && node->upgrade.stage != UPGRADE_RETIRED) {
            keyring_reload(node->control.keyring);
            reload_report_settings(node);
        }
        return;
    }
    node->cloned.restarts = false;
    upgrade_on_stop(node);
    if (node->upgrade.stage == UPGRADE_RETIRED) {
        return;
    }
    if (number == SIGINT) {
        sockets_unstore(node); /* the unit's signal for a stop that no start follows */
    }
    const char *name = number == SIGTERM ? "SIGTERM" : "SIGINT";
    if (node->control.phase == NODE_DRAINING || node->control.phase == NODE_JOINING) {
        log_info("stopping at once", "signal=%s", name);
        node_stop(node, NODE_EXIT_OK);
        return;
    }
    if (node->control.phase == NODE_SERVING) {
        log_info("draining", "signal=%s", name);
        begin_draining(node);
    }
}

/* ---- stopping ---- */

/* The mailbox is embedded in node, which outlives the loop. */
static void on_mailbox_closed(void *owner)
{
    struct node *node = owner;
    node->mailbox_open = false;
}

/* What is left on the loop after the parts that have a stop of their own; ends the loop. */
static void close_handles(struct node *node)
{
    uv_handle_t *handles[] = {
        (uv_handle_t *)&node->before_poll,    (uv_handle_t *)&node->second,
        (uv_handle_t *)&node->control.wakeup, (uv_handle_t *)&node->drain_tick,
        (uv_handle_t *)&node->signals[0],     (uv_handle_t *)&node->signals[1],
        (uv_handle_t *)&node->signals[2],     (uv_handle_t *)&node->signals[3],
        (uv_handle_t *)&node->upgrade.tick,
    };
    for (size_t i = 0; i < ARRAY_LEN(handles); i++) {
        uv_close(handles[i], NULL); /* embedded in node, which outlives the loop */
    }
    replica_stop(node); /* before the mailbox: its thread posts there */
    if (node->mailbox_open) {
        mailbox_close(&node->persisted, on_mailbox_closed);
    }
}

static void on_part_stopped(void *arg)
{
    struct node *node = arg;
    ASSERT(node->handles_open > 0);
    if (--node->handles_open == 0) {
        close_handles(node);
    }
}

void node_stop(struct node *node, int exit_code)
{
    if (node->control.phase == NODE_STOPPING) {
        return;
    }
    node->control.phase = NODE_STOPPING;
    notify_say(&node->notify, "STOPPING=1\nSTATUS=stopping");
    node->exit_code = exit_code;
}

/* Called once, from the loop's own level, so that no part is stopped from within its own callback.
 */
static void begin_stop(struct node *node)
{
    /* The loop keeps running while the parts close, and these callbacks use the parts. */
    uv_timer_t *timers[] = {&node->second, &node->drain_tick, &node->upgrade.tick};
    for (size_t i = 0; i < ARRAY_LEN(timers); i++) {
        (void)uv_timer_stop(timers[i]); /* cannot fail */
    }
    node->handles_open = 1;
    if (node->control.admin != NULL) { /* first: it asks the others */
        node->handles_open++;
        admin_stop(node->control.admin, on_part_stopped, node);
        node->control.admin = NULL;
    }
    replica_copy_abort(node);
    replica_deliver(node); /* only frees them now */
    write_track_abort(&node->control);
    modules_stop(&node->control);
    peers_free(node->peers);
    node->peers = NULL;
    routing_share_stop(node->control.routing);
    reservation_outdate(&node->control);
    routing_free(node->control.routing);
    node->control.routing = NULL;
    ownership_stop_forward(node->control.ownership);
    proxy_free(node->control.proxy);
    node->control.proxy = NULL;
    MODULES_CALL(&node->control, detach, self);
    if (node->net_started) {
        node->handles_open++;
        gossip_net_stop(node->control.net, on_part_stopped, node);
    }
    on_part_stopped(node);
}

/* ---- starting ---- */

static int exit_code_of_error(int rc)
{
    if (rc == RC_BUSY) {
        return NODE_EXIT_BUSY;
    }
    return rc == RC_INVALID ? NODE_EXIT_USAGE : NODE_EXIT_SOFTWARE;
}

static void init_handles(struct node *node)
{
    loop_init(&node->control.loop);
    turns_init(&node->turns, &node->control.loop);
    uv_timer_t *timers[] = {&node->second, &node->control.wakeup, &node->drain_tick,
                            &node->upgrade.tick};
    for (size_t i = 0; i < ARRAY_LEN(timers); i++) {
        (void)uv_timer_init(&node->control.loop, timers[i]); /* cannot fail */
        timers[i]->data = node;
    }
    (void)uv_prepare_init(&node->control.loop, &node->before_poll); /* cannot fail */
    node->before_poll.data = node;
    static const int numbers[] = {SIGTERM, SIGINT, SIGHUP, SIGUSR2};
    for (size_t i = 0; i < ARRAY_LEN(node->signals); i++) {
        int status = uv_signal_init(&node->control.loop, &node->signals[i]);
        ASSERT(status == 0);
        node->signals[i].data = node;
        (void)uv_signal_start(&node->signals[i], on_signal, numbers[i]); /* valid numbers */
    }
}

static int start_all(struct node *node, struct err_info *err)
{
    int rc = takeover_begin(node, err);
    if (rc != RC_OK) {
        return rc;
    }
    node->control.is_successor = takeover_is_active(node);
    sockets_drop_stale(node);
    node->exit_code =
        preflight_run(node->control.settings, node->control.resolved, node->inherited, err);
    rc = node->exit_code != NODE_EXIT_OK ? RC_INVALID : takeover_step(node, HANDOFF_CHECKED, err);
    rc = rc != RC_OK ? rc : wiring_start(node, err);
    rc = rc != RC_OK || takeover_is_active(node) ? rc : upgrade_listen(node, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (!takeover_is_active(node)) {
        kills_begin_run(node);
    } else if (kills_check_predecessor(node, err) != RC_OK) {
        return RC_UNSUPPORTED;
    }
    readiness_load(node);
    startup_load(node);
    replica_start(node);
    rc = takeover_step(node, HANDOFF_LOADED, err);
    rc = rc != RC_OK ? rc : gossip_net_start(node->control.net, err);
    node->net_started = rc == RC_OK;
    rc = rc != RC_OK || takeover_is_active(node) ? rc : start_admin(node, err);
    if (rc != RC_OK) {
        return rc;
    }
    uint32_t wait_ms = startup_begin(node);
    cloned_rejoin(node);
    (void)uv_prepare_start(&node->before_poll, on_before_poll); /* cannot fail */
    /* The first tick also wakes the loop for a join deadline of less than a second. */
    uv_update_time(&node->control.loop);
    (void)uv_timer_start(&node->second, on_second, MIN(wait_ms + 2, (uint32_t)SECOND_MS),
                         SECOND_MS);
    return RC_OK;
}

static void cleanup(struct node *node)
{
    loop_close_clean(&node->control.loop);
    gossip_net_free(node->control.net);
    MODULES_CALL(&node->control, free, self);
    MEM_FREE(node->members_seen);
    json_decref(node->warnings);
    MEM_FREE(node->sockets.items);
    objects_free(node->control.objects);
    shared_pools_clear(&node->shared_pools);
    facts_free(node->control.facts);
    row_seal_free(node->control.seal);
    key_ring_wipe(&node->hop_keys);
}

int node_run(const struct settings *settings, const struct settings_resolved *resolved,
             void (*started)(struct node *node))
{
    struct node node = {
        .control = {.settings = settings,
                    .ops = &node_admin_ops,
                    .find_problems = node_find_problems,
                    .read_old_load = old_load_read,
                    .resolved = resolved,
                    .objects = objects_new(),
                    .routing = routing_new(),
                    .facts = facts_new(),
                    .change_count = time_wall_ms()},
        .upgrade = {.launcher_fd = -1, .socket_fd = -1, .blocked = {.fd = -1}},
        .takeover = {.channel = handoff_from_parent(), .lock_fd = -1},
    };
    void *signal_stack = crash_stack_begin();
    crash_handler_install(settings->data_dir);
    init_handles(&node);
    if (!takeover_is_active(&node)) {
        notify_open(&node.notify);
    }
    notify_say(&node.notify, "STATUS=starting");
    node.inherited = inherited_read();
    routing_observe(node.control.routing, &node.control.loop, &resolver_system, NULL);
    json_wipe_freed();
    (void)signal(SIGPIPE, SIG_IGN); /* a write to a closed peer is an error code, not an end */
    (void)signal(SIGXFSZ, SIG_IGN); /* likewise for a request body above the limit for files */
    log_info("starting", "version=%s folder=%s", SKEIN_VERSION, settings->data_dir);
    struct err_info err = {0};
    int rc = hangs_start() ? start_all(&node, &err) : err_set(&err, RC_IO, "cannot start a thread");
    if (rc != RC_OK) {
        takeover_report_failure(&node, err.text);
        log_error("cannot start", "reason=\"%s\"", err.text);
        node_stop(&node, node.exit_code != NODE_EXIT_OK ? node.exit_code : exit_code_of_error(rc));
    } else if (started != NULL) {
        started(&node);
    }
    while (node.control.phase != NODE_STOPPING) {
        (void)uv_run(&node.control.loop,
                     UV_RUN_ONCE); /* the return value tells of handles, not of errors */
    }
    takeover_exit_if_external(&node, node.exit_code);
    hangs_prepare(&(struct fitness_input){.is_stopping = true}, NULL);
    begin_stop(&node);
    loop_run(&node.control.loop);
    hangs_stop();
    cleanup(&node);
    bool is_supervised = node.notify.enabled;
    notify_close(&node.notify);
    inherited_free(node.inherited);
    mem_free(node.upgrade.blocked.locks);
    crash_stack_end(signal_stack);
    if (node.cloned.restarts && !is_supervised) {
        return NODE_RUN_AGAIN;
    }
    if (node.cloned.restarts) {
        node.exit_code = NODE_EXIT_BUSY; /* systemd restarts the node, with its stored sockets */
    }
    log_info("stopped", "exit=%d", node.exit_code);
    return node.exit_code;
}
