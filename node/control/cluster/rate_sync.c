/*
 * Reports of cluster-wide rate limits between nodes; see the header.
 */
#include "node/control/cluster/rate_sync.h"

#include "gossip/net/rpc.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "proto/features.h"

#include <sys/mman.h>
#include <unistd.h>

enum {
    BUDGET_BYTES = 400000, /* per period, for all peers together */
    TIMEOUT_MS = 2000,
    EARLY_BYTES = 1000,
    STALL_MS = 1000,
    SNAPSHOT_RETRY_MS = 500,
    HANDOFF_BYTES = 16 << 20, /* more than all buckets need */
};

static const char method[] = "rate-limits";
static const char snapshot_method[] = "rate-limit-snapshot";

struct rate_peer {
    uint64_t id;
    uint64_t incarnation;
    uint64_t snapshot_due_ms; /* 0: it has missed nothing */
};

/* ---- receiving ---- */

/* Reports wait in the sockets while this thread stands still, and then arrive all at once. */
static uint64_t report_age_ms(const struct rate_sync *sync)
{
    uint64_t idle_ms = time_mono_ms() - sync->tick_ms;
    return idle_ms >= STALL_MS ? idle_ms : sync->stalled_ms;
}

static void respond(struct rpc_reply reply, bool is_valid)
{
    if (is_valid) {
        rpc_respond(reply, "", 0);
    } else {
        rpc_fail(reply, "malformed report");
    }
}

static void on_report(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct rate_sync *sync = ctx;
    bool own = reply.caller == gossip_member_at(gossip_net_core(sync->net), 0)->id;
    uint64_t age_ms = report_age_ms(sync);
    respond(reply, own || sync->proxy == NULL ||
                       (age_ms == 0 ? proxy_rates_merge(sync->proxy, body, len)
                                    : proxy_rates_catch_up(sync->proxy, age_ms, body, len)));
}

static void on_snapshot(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct rate_sync *sync = ctx;
    respond(reply, sync->proxy == NULL ||
                       proxy_rates_catch_up(sync->proxy, report_age_ms(sync), body, len));
}

/* ---- snapshots ---- */

static void schedule_snapshot(struct rate_sync *sync, uint64_t member, uint64_t due_ms)
{
    for (size_t i = 0; i < sync->peer_count; i++) {
        if (sync->peers[i].id == member && sync->peers[i].snapshot_due_ms == 0) {
            sync->peers[i].snapshot_due_ms = due_ms;
        }
    }
}

/* Makes peers[i] describe member i + 1. A restart shows as a new incarnation. */
static void update_peers(struct rate_sync *sync, uint64_t now_ms)
{
    const struct gossip *core = gossip_net_core(sync->net);
    size_t count = gossip_member_count(core) - 1;
    struct rate_peer *peers = mem_array(count + 1, sizeof(*peers));
    bool has_buckets = proxy_rates_exist(sync->proxy);
    size_t old = 0;
    for (size_t i = 0; i < count; i++) {
        const struct gossip_member *member = gossip_member_at(core, i + 1);
        while (old < sync->peer_count && sync->peers[old].id < member->id) {
            old++;
        }
        bool unchanged = old < sync->peer_count && sync->peers[old].id == member->id &&
                         sync->peers[old].incarnation == member->incarnation &&
                         member->state <= MEMBER_SUSPECT;
        peers[i] = (struct rate_peer){member->id, member->incarnation, 0};
        if (has_buckets) {
            peers[i].snapshot_due_ms = unchanged ? sync->peers[old].snapshot_due_ms : now_ms;
        }
    }
    mem_free(sync->peers);
    sync->peers = peers;
    sync->peer_count = count;
}

static void on_snapshot_sent(void *arg, const struct rpc_result *results, size_t count)
{
    (void)count;
    if (results[0].rc != RC_OK) {
        schedule_snapshot(arg, results[0].member, time_mono_ms() + SNAPSHOT_RETRY_MS);
    }
}

/* Serves one member per period, because a snapshot scans the whole table. */
static void send_snapshot(struct rate_sync *sync, uint64_t now_ms)
{
    struct rate_peer *next = NULL;
    for (size_t i = 0; i < sync->peer_count; i++) {
        struct rate_peer *peer = &sync->peers[i];
        const struct gossip_member *member = gossip_member_at(gossip_net_core(sync->net), i + 1);
        if (peer->snapshot_due_ms != 0 && peer->snapshot_due_ms <= now_ms &&
            (next == NULL || peer->snapshot_due_ms < next->snapshot_due_ms) &&
            member->state == MEMBER_ALIVE && !version_is_older(member->version, "0.3.0")) {
            next = peer;
        }
    }
    if (next == NULL) {
        return;
    }
    struct buf snapshot;
    buf_init(&snapshot, BUDGET_BYTES);
    proxy_rates_snapshot(sync->proxy, &snapshot);
    const struct rpc_request request = {.member = next->id,
                                        .method = snapshot_method,
                                        .body = snapshot.data,
                                        .len = snapshot.len,
                                        .timeout_ms = TIMEOUT_MS,
                                        .perishable = true};
    struct err_info err = {0};
    bool failed =
        snapshot.len != 0 && rpc_call(sync->net, &request, on_snapshot_sent, sync, &err) != RC_OK;
    next->snapshot_due_ms = failed ? now_ms + SNAPSHOT_RETRY_MS : 0;
    buf_deinit(&snapshot);
}

void rate_sync_hand_over(const struct rate_sync *sync, struct handoff *channel)
{
    struct buf snapshot;
    buf_init(&snapshot, HANDOFF_BYTES);
    proxy_rates_snapshot(sync->proxy, &snapshot);
    int fd = snapshot.len != 0 ? memfd_create("rate-limits", MFD_CLOEXEC) : -1;
    if (fd >= 0) { /* after a failure, the peers send their snapshots */
        if (write(fd, snapshot.data, snapshot.len) == (ssize_t)snapshot.len) {
            handoff_send_value(channel, HANDOFF_RATES, snapshot.len, fd);
        }
        (void)close(fd);
    }
    buf_deinit(&snapshot);
}

void rate_sync_take_over(const struct rate_sync *sync, const struct handoff_message *message)
{
    size_t len = MIN(message->values[0], (uint64_t)HANDOFF_BYTES);
    void *snapshot = mem_new(len + 1);
    if (sync->proxy != NULL && pread(message->fd, snapshot, len, 0) == (ssize_t)len) {
        (void)proxy_rates_catch_up(sync->proxy, 0, snapshot, len);
    }
    mem_free(snapshot);
}

/* ---- reports ---- */

/* A failed report may still have been applied, so it is not repeated. */
static void on_sent(void *arg, const struct rpc_result *results, size_t count)
{
    struct rate_sync *sync = arg;
    for (size_t i = 1; i < count; i++) { /* the first result is this node's */
        sync->delivered += results[i].rc == RC_OK;
        if (results[i].rc != RC_OK && results[i].state <= MEMBER_SUSPECT) {
            sync->failed++;
            schedule_snapshot(sync, results[i].member, time_mono_ms() + SNAPSHOT_RETRY_MS);
        }
    }
}

static size_t count_peers(const struct rate_sync *sync)
{
    size_t peers = 0;
    for (size_t i = 0; i < gossip_member_count(gossip_net_core(sync->net)); i++) {
        const struct gossip_member *member = gossip_member_at(gossip_net_core(sync->net), i);
        peers += !member->is_self && member->state <= MEMBER_SUSPECT;
    }
    return peers;
}

static void send_report(struct rate_sync *sync, const struct buf *report)
{
    const struct rpc_request request = {.member = RPC_ALL_MEMBERS,
                                        .method = method,
                                        .body = report->data,
                                        .len = report->len,
                                        .timeout_ms = TIMEOUT_MS,
                                        .perishable = true};
    struct err_info err = {0};
    if (report->len != 0 && rpc_call(sync->net, &request, on_sent, sync, &err) != RC_OK) {
        sync->failed += count_peers(sync);
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct rate_sync *sync = timer->data;
    size_t peers = count_peers(sync);
    sync->alarm.sent -= sync->alarm.sent != 0;
    sync->alarm.peers = (uint32_t)peers;
    uint64_t now_ms = time_mono_ms();
    sync->stalled_ms = now_ms - sync->tick_ms >= STALL_MS ? now_ms - sync->tick_ms : 0;
    sync->tick_ms = now_ms;
    /* A node without peers discards its reports, or it would charge for them after a partition. */
    struct buf report;
    buf_init(&report, BUDGET_BYTES / MAX(peers, (size_t)1));
    bool is_complete = proxy_rates_report(sync->proxy, &report);
    if (peers != 0) {
        sync->truncated += !is_complete;
        send_report(sync, &report);
    }
    buf_deinit(&report);
    update_peers(sync, now_ms);
    send_snapshot(sync, now_ms);
}

static void on_urgent(uv_async_t *async)
{
    struct rate_sync *sync = async->data;
    if (sync->alarm.sent >= PROXY_RATES_EARLY_MAX) {
        return;
    }
    sync->alarm.sent++;
    struct buf report;
    buf_init(&report, EARLY_BYTES);
    proxy_rates_report_urgent(sync->proxy, &report);
    send_report(sync, &report);
    buf_deinit(&report);
}

static void ring(void *async)
{
    (void)uv_async_send(async); /* the handle stays open as long as the workers run */
}

/* Any turn of the loop may have created the node's first cluster-wide limit. */
static void on_check(uv_check_t *check)
{
    struct rate_sync *sync = check->data;
    proxy_rates_watch(sync->proxy, &sync->alarm);
}

void rate_sync_start(struct rate_sync *sync, uv_loop_t *loop, struct gossip_net *net,
                     struct proxy *proxy)
{
    sync->net = net;
    sync->proxy = proxy;
    sync->tick_ms = time_mono_ms();
    rpc_register(net, method, on_report, sync);
    rpc_register(net, snapshot_method, on_snapshot, sync);
    sync->alarm.ring = ring;
    sync->alarm.arg = &sync->urgent;
    (void)uv_timer_init(loop, &sync->timer); /* none of these calls can fail */
    (void)uv_check_init(loop, &sync->check);
    (void)uv_async_init(loop, &sync->urgent, on_urgent);
    sync->timer.data = sync->check.data = sync->urgent.data = sync;
    (void)uv_check_start(&sync->check, on_check);
    (void)uv_timer_start(&sync->timer, on_timer, PROXY_RATES_PERIOD_MS, PROXY_RATES_PERIOD_MS);
}

void rate_sync_stop(struct rate_sync *sync)
{
    if (sync->proxy != NULL) {
        sync->proxy = NULL;
        MEM_FREE(sync->peers);
        sync->peer_count = 0;
        uv_close((uv_handle_t *)&sync->timer, NULL);
        uv_close((uv_handle_t *)&sync->check, NULL);
        uv_close((uv_handle_t *)&sync->urgent, NULL);
    }
}

void rate_sync_metrics(const struct rate_sync *sync, struct buf *out)
{
    static const char reports[] = "skein_rate_limit_reports_total";
    text_family(out, reports, "counter",
                "Reports on cluster-wide rate limits, counted once per receiving node.");
    text_sample(out, reports, TEXT_LABELS("result", "delivered"), sync->delivered);
    text_sample(out, reports, TEXT_LABELS("result", "failed"), sync->failed);
    text_counter(out, "skein_rate_limit_reports_truncated_total",
                 "Reports on cluster-wide rate limits that had to postpone some keys.",
                 sync->truncated);
}
