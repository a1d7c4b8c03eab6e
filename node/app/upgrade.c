/*
 * The old process of an in-place upgrade; see upgrade.h.
 */
#include "node/app/upgrade.h"

#include "node/app/node.h"
#include "node/base/fd_message.h"
#include "node/base/log.h"
#include "node/base/timesrc.h"
#include "node/control/dns/dns_zones.h"
#include "node/control/failover/endpoint_sample.h"
#include "node/control/failover/vips.h"
#include "node/control/limits/lease_sync.h"
#include "node/control/purge/purge_ops.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/keeper/link/keeper_link.h"
#include "node/net/handoff_socket.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* ---- The old process compares what the new one announces with its own state ---- */

static int check_folder(const struct node *node, const struct handoff_message *message,
                        struct err_info *err)
{
    struct stat info;
    if (stat(node->control.settings->data_dir, &info) == 0 && info.st_dev == message->values[0] &&
        info.st_ino == message->values[1]) {
        return RC_OK;
    }
    return err_set(err, RC_CONFLICT, "node.dataDir: a change from %.150s to %.150s needs a restart",
                   node->control.settings->data_dir, message->text);
}

static int check_name(const struct node *node, const char *name, struct err_info *err)
{
    const struct gossip *core = node->control.core;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        char text[ADDR_TEXT_MAX];
        if (status_is_running(member) && strcmp(member->name, name) == 0 &&
            addr_compare(&member->addr, &gossip_member_at(core, 0)->addr) != 0) {
            return err_set(err, RC_CONFLICT,
                           "node.name: the member at %s is already named %s; choose another name",
                           addr_format(&member->addr, text), member->name);
        }
    }
    return RC_OK;
}

static bool has_first_key(const char *ids, const char *other_ids)
{
    return memmem(ids, strlen(ids), other_ids, strcspn(other_ids, " ")) != NULL;
}

/* Each process must accept the key that the other encrypts with, as in every step of a rotation. */
static int check_keys(const struct node *node, const char *theirs, struct err_info *err)
{
    char ours[KEYRING_IDS_TEXT_MAX];
    keyring_format_ids(node->control.keyring, ours);
    if (has_first_key(ours, theirs) && has_first_key(theirs, ours)) {
        return RC_OK;
    }
    return err_set(err, RC_CONFLICT,
                   "cluster.keyFile: the file starts with key %.8s, but this node uses key %.8s; "
                   "restore the file, or send SIGHUP first if the change is intended",
                   theirs, ours);
}

/* Finds the listener with this address or, failing that, one that overlaps it. */
static bool find_listener(const struct node *node, const struct addr *wanted, struct addr *ret_own)
{
    struct addr admin[2] = {0};
    if (node->control.admin != NULL) {
        admin_listen_addr(node->control.admin, &admin[0]);
        admin_monitoring_addr(node->control.admin, &admin[1]);
    }
    bool found = false;
    size_t count = node->sockets.count;
    for (size_t i = 0; i < count + ARRAY_LEN(admin); i++) {
        const struct addr *own = i < count ? &node->sockets.items[i].addr : &admin[i - count];
        if (addr_compare(own, wanted) == 0) {
            *ret_own = *own;
            return true;
        }
        if (own->sa.sa_family == wanted->sa.sa_family && addr_port(own) == addr_port(wanted) &&
            (addr_is_any(own) || addr_is_any(wanted))) {
            *ret_own = *own;
            found = true;
        }
    }
    return found;
}

bool upgrade_overlaps(const struct node *node, const struct addr *wanted)
{
    struct addr own;
    return find_listener(node, wanted, &own) && addr_compare(&own, wanted) != 0;
}

/* An address in use is acceptable only if this process will hand it over or close it. */
static int check_address(const struct node *node, const struct handoff_message *message,
                         struct err_info *err)
{
    struct addr wanted;
    struct addr own;
    int rc = addr_parse(message->address, &wanted, err);
    if (rc != RC_OK || addr_port(&wanted) == addr_port(&node->control.resolved->cluster_bind)) {
        return rc;
    }
    bool is_own = find_listener(node, &wanted, &own);
    if (is_own && addr_compare(&own, &wanted) == 0) {
        return RC_OK;
    }
    if (is_own) {
        char text[ADDR_TEXT_MAX];
        return err_set(err, RC_BUSY, "%.40s: a change from %s to %s needs a restart", message->text,
                       addr_format(&own, text), message->address);
    }
    return err_set(err, RC_BUSY,
                   "%.40s: %s is already in use; stop the program that uses it (see ss -tulpn), or "
                   "choose another address",
                   message->text, message->address);
}

/* Fails if the message is an announcement that rules out the upgrade. */
static MUST_CHECK int upgrade_check(const struct node *node, const struct handoff_message *message,
                                    struct err_info *err)
{
    switch (message->type) {
    case HANDOFF_FOLDER:
        return check_folder(node, message, err);
    case HANDOFF_NAME:
        return check_name(node, message->text, err);
    case HANDOFF_KEYS:
        return check_keys(node, message->text, err);
    case HANDOFF_BUSY_ADDRESS:
        return check_address(node, message, err);
    case HANDOFF_UNRESOLVED:
        return name_has_address(node->control.routing, message->text)
                   ? err_set(err, RC_CONFLICT,
                             "DNS fails for Endpoint %.200s, so the new process would lose its "
                             "addresses; repair DNS, or restart the node",
                             message->text)
                   : RC_OK;
    case HANDOFF_NOT_READY:
        return node->readiness.problem != NULL
                   ? RC_OK
                   : err_set(err, RC_CONFLICT, "the new process is not ready: %.300s",
                             message->text);
    default:
        return RC_OK;
    }
}

/* ---- Health verdicts during an in-place upgrade ---- */

/* Sends HANDOFF_UNHEALTHY for each endpoint that is down, and with startDown each that is up.
 * For a Unix socket, the text is the Endpoint's id. */
static void health_handoff_send(const struct routing *routing, struct handoff *channel)
{
    for (const struct pool *pool = routing->checked_pools; pool != NULL;
         pool = pool->extra->checked_next) {
        for (const struct watched *one = pool->extra->watched; one != NULL; one = one->hh.next) {
            bool is_up = one->told == PROXY_HEALTH_UP;
            if (one->told == PROXY_HEALTH_DOWN || (is_up && pool->starts_down)) {
                struct handoff_message message = {.type = HANDOFF_UNHEALTHY, .values = {is_up}};
                const char *socket = one->addr.socket;
                (void)addr_format(&one->addr.ip, message.address);
                (void)snprintf(message.text, sizeof(message.text), "%s%s%s", pool->name,
                               socket != NULL ? "/" : "", socket != NULL ? socket : "");
                handoff_send(channel, &message, -1);
            }
        }
    }
}

void health_handoff_receive(struct routing *routing, const struct handoff_message *message)
{
    const struct pool *pool = pool_named(routing, message->text);
    const struct endpoint_node *socket = endpoint_find_loaded(routing, message->text);
    struct endpoint_addr addr = {0};
    if (socket != NULL) {
        pool = socket->pool;
        addr = node_addr(socket);
    } else if (pool == NULL || addr_parse(message->address, &addr.ip, NULL) != RC_OK) {
        return;
    }
    struct watched *watched = pool_find_watched(pool, &addr);
    if (watched != NULL) {
        watched_inherit(watched, message->values[0] != 0 ? VOTES_HINT_UP : VOTES_HINT_WAS_DOWN);
    }
}

/* ---- the stages of an upgrade ---- */

enum {
    TICK_MS = 5,
    RETIRED_TICK_MS = 100,
    START_TIMEOUT_MS = 60000,
    ADMIN_GRACE_MS = 50,   /* for the request of a connection that was just accepted */
    ADMIN_WAIT_MS = 2000,  /* for admin requests in progress */
    ADMIN_PAUSE_MS = 3000, /* longer, and a load balancer's /readyz checks would fail */
    STOP_GRACE_MS = 1000,  /* systemd starts no new process while a retired one runs */
};

static void enter(struct upgrade *upgrade, enum upgrade_stage stage)
{
    upgrade->stage = stage;
    upgrade->stage_ms = time_mono_ms();
}

static bool is_under_way(const struct upgrade *upgrade)
{
    return upgrade->stage >= UPGRADE_REQUESTED && upgrade->stage <= UPGRADE_JOINING;
}

bool upgrade_shares_folder(const struct node *node)
{
    return node->upgrade.stage >= UPGRADE_PAUSING || takeover_is_active(node);
}

static bool keep_none(void *arg, const struct inherited_socket *item)
{
    (void)arg;
    (void)item;
    return false;
}

/* ---- failure ---- */

static void fail(struct node *node, const char *reason)
{
    struct upgrade *upgrade = &node->upgrade;
    log_error("upgrade failed; this process keeps serving", "reason=\"%s\"", reason);
    (void)err_set(&upgrade->failure, RC_IO, "%s", reason);
    upgrade->failed_ms = time_mono_ms();
    fds_close(&upgrade->launcher_fd, 1); /* the keeper then kills that process */
    if (upgrade->successor > 0) {
        (void)kill(upgrade->successor, SIGKILL);
    }
    upgrade->successor = 0;
    upgrade->passes_anycast = upgrade->passes_forwarding = upgrade->passes_udp_flows = false;
    if (upgrade->channel.is_external) {
        struct handoff_message message = {.type = HANDOFF_FAILED};
        (void)snprintf(message.text, sizeof(message.text), "%s", reason);
        handoff_send(&upgrade->channel, &message, -1);
    }
    handoff_close(&upgrade->channel);
    enter(upgrade, UPGRADE_RESUMING);
}

/* The exit status is known only until the new process forks (handoff_init). */
static void fail_after_exit(struct node *node)
{
    int status = node->upgrade.launcher_status;
    char reason[200] = "the new process exited without reporting a reason; read that node's log, "
                       "or run skeind --check there with the same settings";
    if (node->upgrade.channel.is_external) {
        (void)snprintf(reason, sizeof(reason), "the new process exited; see its log");
    } else if (node->upgrade.successor == 0 && WIFSIGNALED(status)) {
        (void)snprintf(reason, sizeof(reason),
                       "the new program was killed by signal %d (%s); check the installed binary",
                       WTERMSIG(status), strsignal(WTERMSIG(status)));
    } else if (node->upgrade.successor == 0) {
        (void)snprintf(reason, sizeof(reason),
                       "the new program exited with status %d; check the installed binary",
                       WEXITSTATUS(status));
    }
    node->upgrade.successor = 0;
    fail(node, reason);
}

static int resume_admin(struct node *node, struct err_info *err)
{
    node->upgrade.paused_ms = 0;
    return admin_resume(node->control.admin, node->inherited, node->control.settings->admin_unix,
                        err);
}

static void resume(struct node *node)
{
    static struct log_limit limit;
    struct upgrade *upgrade = &node->upgrade;
    struct err_info err = {0};
    uint32_t suppressed = 0;
    (void)store_writer_pause(node->control.writer, false);
    lease_sync_resume(node->control.lease_sync);
    int rc = gossip_net_resume(node->control.net, &err);
    if (resume_admin(node, &err) != RC_OK || rc != RC_OK) {
        if (log_limit_pass(&limit, 1, &suppressed)) {
            log_warn("cannot listen again yet; retrying", "reason=\"%s\"", err.text);
        }
    } else {
        inherited_filter(node->inherited, keep_none, NULL);
        upgrade->failures++;
        enter(upgrade, UPGRADE_NONE);
        (void)uv_timer_stop(&upgrade->tick);
    }
}

/* ---- stages ---- */

static int launch(struct upgrade *upgrade, struct err_info *err)
{
    const struct keeper_request request = {.type = KEEPER_SUCCESSOR};
    int fd = -1;
    if (handoff_open(&upgrade->channel, &fd, err) != RC_OK) {
        return RC_IO;
    }
    upgrade->launcher_fd = keeper_send_mt(&request, &fd, 1, err);
    fds_close(&fd, 1);
    return upgrade->launcher_fd >= 0 ? RC_OK : RC_IO;
}

/* In a pod that shares its PID namespace, a container's first process has no visible parent. */
bool upgrade_would_end_container(void)
{
    return getpid() == 1 || (getppid() == 0 && getenv("KUBERNETES_SERVICE_HOST") != NULL);
}

static void start_successor(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    struct err_info err = {0};
    if (upgrade_would_end_container()) {
        fail(node, "the exit of PID 1 would end the container; replace the container instead");
    } else if (launch(upgrade, &err) != RC_OK) {
        fail(node, err.text);
    } else {
        upgrade->deadline_ms = time_mono_ms() + START_TIMEOUT_MS;
        enter(upgrade, UPGRADE_STARTING);
    }
}

/* Once the successor has reported its ID, it no longer depends on the keeper. */
static void follow_launcher(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    struct keeper_response response;
    int rc = keeper_receive_mt(upgrade->launcher_fd, 0, &response);
    if (rc == RC_TIMEOUT) {
        return;
    }
    fds_close(&upgrade->launcher_fd, 1);
    if (rc == RC_OK) {
        upgrade->launcher_status = response.wait_status;
    } else if (upgrade->stage == UPGRADE_STARTING && upgrade->successor == 0) {
        fail(node, response.err.text);
    }
}

static void share_store(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    struct store_health disk;
    struct store_stats stats;
    store_writer_stats(node->control.writer, &stats);
    bool idle = admin_is_idle(node->control.admin) && stats.queue_jobs == 0;
    if (!control_disk_is_writable(&node->control, &disk)) {
        fail(node, "the data folder is not writable, so it may lack recent changes");
    } else if (time_mono_ms() - upgrade->stage_ms >= (idle ? ADMIN_GRACE_MS : ADMIN_WAIT_MS) &&
               store_writer_pause(node->control.writer, true)) {
        handoff_send_value(&upgrade->channel, HANDOFF_LOCK, 0, store_lock_fd(node->store));
        handoff_send_value(&upgrade->channel, HANDOFF_END, 0, -1);
        enter(upgrade, UPGRADE_LOADING);
    }
}

static void share_network(struct node *node)
{
    struct handoff *channel = &node->upgrade.channel;
    const struct gossip *core = node->control.core;
    const struct owner_view *view = ownership_view(node->control.ownership);
    const struct owner_member *self = owner_view_find(view, view->self);
    bool has_peers = false;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        has_peers = has_peers || gossip_member_at(core, i)->state == MEMBER_ALIVE;
    }
    struct handoff_message member = {.type = HANDOFF_MEMBER,
                                     .values = {!node->drain.drained, self->counts, has_peers}};
    (void)addr_format(&self->data_addr, member.address);
    gossip_net_pause(node->control.net);
    sockets_send(node, channel);
    lease_sync_hand_over(node->control.lease_sync, channel);
    blocked_handoff_send(&node->upgrade.blocked, channel);
    if (channel->is_external) {
        handoff_send_value(channel, HANDOFF_SOCKET, 0, node->upgrade.socket_fd);
    }
    vips_send_socket(node->control.vips, channel);
    handoff_send(channel, &member, -1);
    handoff_send_value(channel, HANDOFF_END, 0, -1);
    enter(&node->upgrade, UPGRADE_JOINING);
}

/* The time by which a stop that began at since_ms must have finished. */
static uint64_t stop_deadline(const struct node *node, uint64_t since_ms)
{
    return since_ms + node->control.settings->drain_delay_ms +
           node->control.settings->drain_timeout_ms;
}

static uint64_t retirement_deadline(const struct node *node)
{
    if (!node->upgrade.channel.is_external) {
        return time_mono_ms() + node->control.settings->upgrade_timeout_ms;
    }
    return node->control.phase == NODE_DRAINING ? stop_deadline(node, node->drain_started_ms)
                                                : UINT64_MAX;
}

/* A request on an idle connection gets this process's routes, so these must not be outdated. */
static void keep_idle_connections(const struct node *node)
{
    enum { CLOSING_MS = 1000 };
    const struct upgrade *upgrade = &node->upgrade;
    uint64_t until_ms =
        blocked_handoff_is_outdated(&upgrade->blocked) ? 0 : upgrade->deadline_ms - CLOSING_MS;
    proxy_keep_idle_until(node->control.proxy, until_ms, until_ms);
}

static void commit(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    proxy_hand_over(node->control.proxy);
    if (upgrade->passes_udp_flows) {
        flow_handoff_send(node->control.proxy, &upgrade->channel);
    }
    if (!upgrade->channel.is_external) {
        sockets_unstore_datagram(node);
        char line[32];
        (void)snprintf(line, sizeof(line), "MAINPID=%d", upgrade->successor);
        notify_say(&node->notify, line);
    }
    notify_close(&node->notify);
    if (upgrade->socket_fd >= 0) {
        (void)close(upgrade->socket_fd);
        upgrade->socket_fd = -1;
    }
    upgrade->deadline_ms = retirement_deadline(node);
    (void)uv_timer_stop(&node->drain_tick); /* cannot fail */
    node->control.phase = NODE_DRAINING;
    blocked_handoff_outdate(&upgrade->blocked, blocked_handoff_withdrawals(&node->control));
    blocked_handoff_retire(&upgrade->blocked);
    old_load_report(&upgrade->blocked, node->control.proxy);
    keep_idle_connections(node);
    proxy_drain(node->control.proxy);
    purges_retire(node->control.purges);
    lease_sync_retire(node->control.lease_sync);
    share_retire(node->control.routing);
    admin_stop(node->control.admin, NULL, NULL);
    node->control.admin = NULL;
    replica_copy_abort(node);
    write_track_abort(&node->control);
    purges_abort(node->control.purges);
    dns_zones_retire(node->control.dns_zones);
    inherited_filter(node->inherited, keep_none, NULL);
    replica_stop(node);
    vips_send_claims(node->control.vips, &upgrade->channel, upgrade->passes_anycast,
                     upgrade->passes_forwarding);
    handoff_send_value(&upgrade->channel, HANDOFF_END, 0, -1);
    handoff_close(&upgrade->channel);
    log_info("upgraded; finishing open connections", "pid=%d new_pid=%d connections=%llu", getpid(),
             upgrade->successor, (unsigned long long)proxy_connections(node->control.proxy));
    upgrade->paused_ms = 0;
    uv_timer_set_repeat(&upgrade->tick, RETIRED_TICK_MS);
    enter(upgrade, UPGRADE_RETIRED);
}

static void exit_when_finished(struct node *node)
{
    bool finished = node->upgrade.deadline_ms == UINT64_MAX
                        ? handoff_socket_is_abandoned(node->control.settings->upgrade_socket)
                        : proxy_is_drained(node->control.proxy);
    uint64_t left = proxy_connections(node->control.proxy);
    if (finished || time_mono_ms() >= node->upgrade.deadline_ms) {
        log_info("old process finished", "pid=%d connections_cut=%llu", getpid(),
                 (unsigned long long)left);
        node_stop(node, NODE_EXIT_OK);
    }
}

/* ---- events ---- */

static void on_message(struct node *node, const struct handoff_message *message)
{
    struct upgrade *upgrade = &node->upgrade;
    struct err_info err = {0};
    if (upgrade_check(node, message, &err) != RC_OK) {
        fail(node, err.text);
    } else if (message->type == HANDOFF_STARTED) {
        handoff_send_value(&upgrade->channel, HANDOFF_END, 0, -1);
    } else if (message->type == HANDOFF_PID && !upgrade->channel.is_external) {
        upgrade->successor = (pid_t)message->values[0];
    } else if (message->type == HANDOFF_ADOPTS_ANYCAST) {
        upgrade->passes_anycast = true;
    } else if (message->type == HANDOFF_ADOPTS_FORWARDING) {
        upgrade->passes_forwarding = true;
    } else if (message->type == HANDOFF_ADOPTS_UDP_FLOWS) {
        upgrade->passes_udp_flows = true;
    } else if (message->type == HANDOFF_FAILED) {
        fail(node, message->text);
    } else if (message->type == HANDOFF_CHECKED && upgrade->stage == UPGRADE_STARTING) {
        admin_pause(node->control.admin, node->inherited);
        upgrade->paused_ms = time_mono_ms();
        enter(upgrade, UPGRADE_PAUSING);
    } else if (message->type == HANDOFF_LOADED && upgrade->stage == UPGRADE_LOADING) {
        share_network(node);
    } else if (message->type == HANDOFF_SYNCED && upgrade->stage == UPGRADE_JOINING) {
        health_handoff_send(node->control.routing, &upgrade->channel);
        rate_sync_hand_over(node->control.rate_sync, &upgrade->channel);
        if (upgrade->passes_udp_flows) {
            handoff_send_value(&upgrade->channel, HANDOFF_UDP_FLOWS_FOLLOW, 0, -1);
        }
        handoff_send_value(&upgrade->channel, HANDOFF_END, 0, -1);
    } else if (message->type == HANDOFF_SERVING && upgrade->stage == UPGRADE_JOINING) {
        commit(node);
    }
}

static void follow_successor(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    struct handoff_message message;
    int rc = handoff_receive(&upgrade->channel, false, &message);
    if (rc == RC_OK) {
        on_message(node, &message);
    } else if (rc == RC_CLOSED && (upgrade->successor != 0 || upgrade->launcher_fd < 0)) {
        fail_after_exit(node);
    } else if (upgrade->channel.broken || time_mono_ms() >= upgrade->deadline_ms) {
        fail(node, "the new process timed out");
    } else if (upgrade->stage == UPGRADE_PAUSING) {
        share_store(node);
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct node *node = timer->data;
    struct upgrade *upgrade = &node->upgrade;
    if (node->control.phase == NODE_STOPPING) {
        return;
    }
    if (upgrade->launcher_fd >= 0) {
        follow_launcher(node);
    }
    if (upgrade->paused_ms != 0 && time_mono_ms() - upgrade->paused_ms >= ADMIN_PAUSE_MS) {
        (void)resume_admin(node, NULL); /* on an error, clients keep waiting for the outcome */
    }
    if (upgrade->stage == UPGRADE_REQUESTED) {
        start_successor(node);
    } else if (upgrade->stage == UPGRADE_RESUMING) {
        resume(node);
    } else if (upgrade->stage == UPGRADE_RETIRED) {
        blocked_handoff_read(&upgrade->blocked, node->control.proxy);
        keep_idle_connections(node);
        old_load_report(&upgrade->blocked, node->control.proxy);
        exit_when_finished(node);
    } else {
        follow_successor(node);
    }
}

void upgrade_begin(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    if (node->control.phase != NODE_SERVING || upgrade->stage != UPGRADE_NONE) {
        log_warn("SIGUSR2 ignored", "pid=%d reason=\"%s\"", getpid(),
                 node->control.phase == NODE_SERVING
                     ? "an upgrade is in progress"
                     : "this process is starting, stopping or already replaced");
        return;
    }
    log_info("upgrading", "pid=%d", getpid());
    upgrade->channel = (struct handoff){.fd = -1};
    enter(upgrade, UPGRADE_REQUESTED);
    (void)uv_timer_start(&upgrade->tick, on_tick, 0, TICK_MS); /* cannot fail */
}

int upgrade_listen(struct node *node, struct err_info *err)
{
    const char *path = node->control.settings->upgrade_socket;
    if (node->upgrade.socket_fd >= 0) { /* the time tells a startup probe that this is the node */
        return utimensat(AT_FDCWD, path, NULL, 0) == 0
                   ? RC_OK
                   : err_set(err, RC_IO, "node.upgradeSocket: cannot set the time of %.260s", path);
    }
    return *path == '\0' ? RC_OK : handoff_socket_listen(path, &node->upgrade.socket_fd, err);
}

void upgrade_accept(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    if (upgrade->socket_fd < 0 || upgrade->stage != UPGRADE_NONE ||
        !handoff_socket_accept(upgrade->socket_fd, &upgrade->channel)) {
        return;
    }
    log_info("upgrading", "pid=%d socket=%s", getpid(), node->control.settings->upgrade_socket);
    upgrade->deadline_ms = time_mono_ms() + START_TIMEOUT_MS;
    enter(upgrade, UPGRADE_STARTING);
    (void)uv_timer_start(&upgrade->tick, on_tick, 0, TICK_MS); /* cannot fail */
}

void upgrade_cancel(struct node *node)
{
    if (is_under_way(&node->upgrade)) {
        fail(node, "the node is stopping");
    }
}

void upgrade_on_stop(struct node *node)
{
    struct upgrade *upgrade = &node->upgrade;
    uint64_t now = time_mono_ms();
    if (upgrade->stage == UPGRADE_RETIRED) {
        uint64_t end_ms =
            upgrade->channel.is_external ? stop_deadline(node, now) : now + STOP_GRACE_MS;
        upgrade->deadline_ms = MIN(upgrade->deadline_ms, end_ms);
    } else if (!upgrade->channel.is_external || node->control.phase == NODE_DRAINING) {
        upgrade_cancel(node);
    }
}
