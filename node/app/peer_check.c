/*
 * Compares frontiers in rounds, because writes that are in transit make them differ for a moment.
 */
#include "node/app/node.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/writes/writes.h"

enum { CHECK_MS = 1000, FIRST_PAUSE_MS = 5, ROUND_MIN_MS = 100 };

static const char method[] = "frontier";

struct peer_check {
    uv_timer_t timer;
    struct node *node;
    enum admin_ack ack;
    admin_compared done;
    void *arg;
    uint64_t deadline_ms;
    uint64_t pause_ms;
    uint64_t sent_hash; /* this node's frontier when the round began */
    struct admin_comparison result;
    size_t equal_count;
    uint64_t equal[GOSSIP_MEMBERS_MAX]; /* members that were equal in some round */
};

static void serve_frontier(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    (void)body;
    (void)len;
    const struct node *node = ctx;
    const struct gossip *core = node->control.core;
    struct store_health disk;
    if (!control_disk_is_writable(&node->control, &disk)) {
        rpc_fail(reply, disk.text); /* its frontier may be in memory only */
        return;
    }
    rpc_json_respond(reply,
                     json_pack("{s:I, s:I}", "hash", (json_int_t)(gossip_frontier_hash(core) >> 1),
                               "revision", (json_int_t)gossip_revision(core)));
}

void peer_check_serve(struct node *node)
{
    rpc_register(node->control.net, method, serve_frontier, node);
}

static void on_closed(uv_handle_t *timer)
{
    struct peer_check *check = timer->data;
    check->done(check->arg, check->result);
    mem_free(check);
}

struct peer_tally {
    size_t equal;
    size_t different;
    size_t unknown;
    size_t not_ahead;
};

static void count_member(struct peer_check *check, const struct rpc_result *result,
                         struct peer_tally *tally)
{
    const struct gossip *core = check->node->control.core;
    json_t *response = rpc_json_response(result);
    uint64_t hash = rpc_json_number(response, "hash");
    bool is_equal = member_ids_contain(check->equal, check->equal_count, result->member);
    if (!is_equal && response != NULL && check->equal_count < GOSSIP_MEMBERS_MAX &&
        (hash == check->sent_hash >> 1 || hash == gossip_frontier_hash(core) >> 1)) {
        check->equal[check->equal_count++] = result->member;
        is_equal = true;
    }
    /* Version 0.2 is reachable, but does not know the method. */
    bool is_older = result->rc == RC_PEER || result->rc == RC_UNSUPPORTED;
    bool is_behind =
        response != NULL && rpc_json_number(response, "revision") <= gossip_revision(core);
    tally->equal += is_equal ? 1 : 0;
    tally->different += !is_equal && response != NULL ? 1 : 0;
    tally->unknown += !is_equal && response == NULL ? 1 : 0;
    tally->not_ahead += is_equal || is_older || is_behind ? 1 : 0;
    json_decref(response);
}

static void begin_round(uv_timer_t *timer);

static void on_responses(void *arg, const struct rpc_result *results, size_t count)
{
    struct peer_check *check = arg;
    struct peer_tally tally = {0};
    if (check->node->control.phase != NODE_STOPPING) {
        for (size_t i = 0; i < count; i++) {
            if (results[i].state != MEMBER_LEFT) {
                count_member(check, &results[i], &tally);
            }
        }
        size_t required = write_track_required(&check->node->control, check->ack);
        check->result.is_equal = tally.different + tally.unknown == 0 && tally.equal >= required;
        check->result.is_up_to_date |= tally.not_ahead >= required;
    }
    bool may_improve = tally.different > 0 && (tally.unknown == 0 || !check->result.is_up_to_date);
    if (may_improve && time_mono_ms() + check->pause_ms < check->deadline_ms) {
        (void)uv_timer_start(&check->timer, begin_round, check->pause_ms, 0);
        check->pause_ms += check->pause_ms / 2;
    } else {
        uv_close((uv_handle_t *)&check->timer, on_closed);
    }
}

static void begin_round(uv_timer_t *timer)
{
    struct peer_check *check = timer->data;
    uint64_t now_ms = time_mono_ms();
    const struct rpc_request request = {
        .member = RPC_ALL_MEMBERS,
        .method = method,
        .body = "",
        .timeout_ms = (uint32_t)(MAX(check->deadline_ms, now_ms + ROUND_MIN_MS) - now_ms),
    };
    struct err_info err = {0};
    int rc = RC_CLOSED;
    if (check->node->control.phase != NODE_STOPPING) {
        check->sent_hash = gossip_frontier_hash(check->node->control.core);
        rc = rpc_call(check->node->control.net, &request, on_responses, check, &err);
    }
    if (rc != RC_OK) {
        uv_close((uv_handle_t *)timer, on_closed);
    }
}

void peer_check_start(void *ctx, enum admin_ack ack, admin_compared done, void *arg)
{
    struct peer_check *check = mem_new(sizeof(*check));
    check->node = ctx;
    check->ack = ack;
    check->done = done;
    check->arg = arg;
    check->deadline_ms = time_mono_ms() + CHECK_MS;
    check->pause_ms = FIRST_PAUSE_MS;
    (void)uv_timer_init(&check->node->control.loop, &check->timer);
    check->timer.data = check;
    begin_round(&check->timer);
}
