/*
 * Reports of cluster-wide rate limits between nodes; see the header.
 */
#include "node/control/limits/rate_sync.h"

#include "gossip/net/rpc.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/module/module.h"

#include <sys/mman.h>
#include <unistd.h>

enum {
    BUDGET_BYTES = 400000, /* per period, for all peers together */
    TIMEOUT_MS = 2000,
    EARLY_BYTES = 1000,
    STALL_MS = 1000,
    IDLE_PERIOD_MS = STALL_MS / 2, /* until the node has a cluster-wide limit */
    QUIET_REPORTS = 1,        /* per period; a relay that gets no more has nothing to wait for */
    HANDOFF_BYTES = 16 << 20, /* more than all buckets need */
};

static const char method[] = "rate-limits";
static const char relay_method[] = "rate-limit-relay";
static const char snapshot_method[] = "rate-limit-snapshot";

/* A report for a relay follows these two bytes. */
enum { RELAY_GROUP_BITS, RELAY_IS_URGENT, RELAY_HEAD_BYTES };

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
    uint64_t age_ms = report_age_ms(sync);
    respond(reply, sync->proxy == NULL ||
                       (age_ms == 0 ? proxy_rates_merge(sync->proxy, body, len)
                                    : proxy_rates_catch_up(sync->proxy, age_ms, body, len)));
}

/* After an error the sender uses another relay, and sends snapshots to this node's group. */
static void on_relay(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct rate_sync *sync = ctx;
    const uint8_t *head = body;
    if (len < RELAY_HEAD_BYTES || head[RELAY_GROUP_BITS] > RATE_GROUP_BITS_MAX) {
        respond(reply, false);
        return;
    }
    struct buf *pending = &sync->pending[head[RELAY_GROUP_BITS]];
    const uint8_t *report = head + RELAY_HEAD_BYTES;
    len -= RELAY_HEAD_BYTES;
    if (sync->proxy == NULL || report_age_ms(sync) != 0 ||
        pending->len + len > RPC_BODY_MAX - BUDGET_BYTES) { /* the rest is for its own report */
        rpc_fail(reply, "it cannot relay reports now");
        return;
    }
    bool is_valid = proxy_rates_merge(sync->proxy, report, len);
    bool is_quiet = ++sync->relayed <= QUIET_REPORTS && sync->relayed_before <= QUIET_REPORTS;
    if (is_valid && buf_put(pending, report, len) == RC_OK &&
        (head[RELAY_IS_URGENT] != 0 || is_quiet)) {
        sync->has_urgent = true;
        (void)uv_async_send(&sync->urgent);
    }
    respond(reply, is_valid);
}

static void on_snapshot(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct rate_sync *sync = ctx;
    respond(reply, sync->proxy == NULL ||
                       proxy_rates_catch_up(sync->proxy, report_age_ms(sync), body, len));
}

/* ---- snapshots ---- */

static void on_snapshot_sent(void *arg, const struct rpc_result *results, size_t count)
{
    (void)count;
    if (results[0].rc != RC_OK) {
        rate_peers_missed(&((struct rate_sync *)arg)->peers, results[0].member, time_mono_ms());
    }
}

/* Serves one member per period, because a snapshot scans the whole table. */
static void send_snapshot(struct rate_sync *sync, uint64_t now_ms)
{
    uint64_t next = rate_peers_take_snapshot(&sync->peers, now_ms);
    if (next == 0) {
        return;
    }
    struct buf snapshot;
    buf_init(&snapshot, BUDGET_BYTES);
    proxy_rates_snapshot(sync->proxy, &snapshot);
    const struct rpc_request request = {.member = next,
                                        .method = snapshot_method,
                                        .body = snapshot.data,
                                        .len = snapshot.len,
                                        .timeout_ms = TIMEOUT_MS,
                                        .perishable = true};
    struct err_info err = {0};
    if (snapshot.len != 0 && rpc_call(sync->net, &request, on_snapshot_sent, sync, &err) != RC_OK) {
        rate_peers_missed(&sync->peers, next, now_ms);
    }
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
    for (size_t i = 0; i < count; i++) {
        sync->delivered += results[i].rc == RC_OK;
        if (results[i].rc != RC_OK && results[i].state <= MEMBER_SUSPECT) {
            sync->failed++;
            rate_peers_missed(&sync->peers, results[i].member, time_mono_ms());
        }
    }
}

static void send_to(struct rate_sync *sync, const struct rate_targets *targets, const char *name,
                    const struct buf *body)
{
    const struct rpc_request request = {.members = targets->ids,
                                        .member_count = targets->count,
                                        .method = name,
                                        .body = body->data,
                                        .len = body->len,
                                        .timeout_ms = TIMEOUT_MS,
                                        .perishable = true,
                                        .is_useless_when_late = true};
    struct err_info err = {0};
    if (targets->count != 0 && rpc_call(sync->net, &request, on_sent, sync, &err) != RC_OK) {
        sync->failed += targets->count;
        for (size_t i = 0; i < targets->count; i++) {
            rate_peers_missed(&sync->peers, targets->ids[i], time_mono_ms());
        }
    }
}

/* Sends this node's report to the other groups, and queues it for its own. */
static void send_report(struct rate_sync *sync, const struct buf *report, bool is_urgent)
{
    if (report->len == 0) {
        return;
    }
    const uint8_t head[RELAY_HEAD_BYTES] = {(uint8_t)sync->peers.group_bits, is_urgent};
    struct buf message;
    buf_init(&message, RPC_BODY_MAX);
    (void)buf_put(&message, head, sizeof(head)); /* a report has at most BUDGET_BYTES */
    (void)buf_put(&message, report->data, report->len);
    (void)buf_put(&sync->pending[sync->peers.group_bits], report->data, report->len);
    struct rate_targets relays, direct;
    rate_peers_other_groups(&sync->peers, time_mono_ms(), &relays, &direct);
    send_to(sync, &relays, relay_method, &message);
    send_to(sync, &direct, method, report);
    buf_deinit(&message);
}

static void flush_pending(struct rate_sync *sync)
{
    sync->has_urgent = false;
    for (unsigned bits = 0; bits <= RATE_GROUP_BITS_MAX; bits++) {
        struct buf *pending = &sync->pending[bits];
        if (pending->len != 0) {
            struct rate_targets group;
            rate_peers_own_group(&sync->peers, bits, &group);
            if (bits != 0) {
                proxy_rates_combine(sync->proxy, pending);
            }
            send_to(sync, &group, method, pending);
        }
        buf_deinit(pending);
    }
}

static void on_timer(uv_timer_t *timer)
{
    struct rate_sync *sync = timer->data;
    uint64_t now_ms = time_mono_ms();
    rate_peers_update(&sync->peers, sync->net, proxy_rates_exist(sync->proxy), now_ms);
    size_t peers = sync->peers.count;
    sync->alarm.sent -= sync->alarm.sent != 0;
    sync->alarm.peers = (uint32_t)peers;
    sync->early_flushes -= sync->early_flushes != 0;
    sync->relayed_before = sync->relayed;
    sync->relayed = 0;
    sync->stalled_ms = now_ms - sync->tick_ms >= STALL_MS ? now_ms - sync->tick_ms : 0;
    sync->tick_ms = now_ms;
    /* A node without peers discards its reports, or it would charge for them after a partition. */
    struct buf report;
    buf_init(&report, BUDGET_BYTES / MAX(peers, (size_t)1));
    bool is_complete = proxy_rates_report(sync->proxy, &report);
    sync->truncated += peers != 0 && !is_complete;
    send_report(sync, &report, false);
    buf_deinit(&report);
    flush_pending(sync);
    send_snapshot(sync, now_ms);
    if (!proxy_rates_exist(sync->proxy)) {
        (void)uv_timer_start(timer, on_timer, IDLE_PERIOD_MS, PROXY_RATES_PERIOD_MS);
    }
}

/* Runs when a worker rings the alarm, and when an urgent report has arrived for relaying. */
static void on_urgent(uv_async_t *async)
{
    struct rate_sync *sync = async->data;
    struct buf report;
    buf_init(&report, EARLY_BYTES);
    if (sync->alarm.sent < PROXY_RATES_EARLY_MAX) {
        proxy_rates_report_urgent(sync->proxy, &report);
    }
    if (report.len != 0) {
        sync->alarm.sent++;
        send_report(sync, &report, true);
        flush_pending(sync);
    } else if (sync->has_urgent && sync->early_flushes < PROXY_RATES_EARLY_MAX) {
        sync->early_flushes++;
        flush_pending(sync);
    }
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
    if (proxy_rates_exist(sync->proxy) &&
        uv_timer_get_due_in(&sync->timer) > PROXY_RATES_PERIOD_MS) {
        (void)uv_timer_start(&sync->timer, on_timer, 0, PROXY_RATES_PERIOD_MS);
    }
}

void rate_sync_start(struct rate_sync *sync, uv_loop_t *loop, struct gossip_net *net,
                     struct proxy *proxy)
{
    sync->net = net;
    sync->proxy = proxy;
    sync->tick_ms = time_mono_ms();
    for (size_t i = 0; i < ARRAY_LEN(sync->pending); i++) {
        buf_init(&sync->pending[i], RPC_BODY_MAX);
    }
    rate_peers_update(&sync->peers, net, false, sync->tick_ms);
    rpc_register(net, method, on_report, sync);
    rpc_register(net, relay_method, on_relay, sync);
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
        rate_peers_deinit(&sync->peers);
        for (size_t i = 0; i < ARRAY_LEN(sync->pending); i++) {
            buf_deinit(&sync->pending[i]);
        }
        uv_close((uv_handle_t *)&sync->timer, NULL);
        uv_close((uv_handle_t *)&sync->check, NULL);
        uv_close((uv_handle_t *)&sync->urgent, NULL);
    }
}

static void rate_sync_metrics(const void *self, struct buf *out)
{
    const struct rate_sync *sync = self;
    static const char reports[] = "skein_rate_limit_reports_total";
    text_family(out, reports, "counter",
                "Reports on cluster-wide rate limits, counted once per receiving node.");
    text_sample(out, reports, TEXT_LABELS("result", "delivered"), sync->delivered);
    text_sample(out, reports, TEXT_LABELS("result", "failed"), sync->failed);
    text_counter(out, "skein_rate_limit_reports_truncated_total",
                 "Reports on cluster-wide rate limits that had to postpone some keys.",
                 sync->truncated);
}

static int rate_sync_on_start(struct control *control, struct err_info *err UNUSED)
{
    control->rate_sync = mem_new(sizeof(struct rate_sync));
    return RC_OK;
}

static void rate_sync_on_attach(void *self, struct control *control)
{
    rate_sync_start(self, &control->loop, control->net, control->proxy);
}

static void rate_sync_on_detach(void *self)
{
    rate_sync_stop(self);
}

MODULE(rate_sync) = {
    .start = rate_sync_on_start,
    .attach = rate_sync_on_attach,
    .metrics = rate_sync_metrics,
    .detach = rate_sync_on_detach,
    .free = mem_free,
};
