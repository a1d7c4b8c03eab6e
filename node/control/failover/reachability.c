/*
 * The connections and peer requests of a reachability survey.
 *
 * A request is {"addresses": [text]}. The peer connects to each address once a second for as long
 * as requests keep coming, and responds immediately with its latest results:
 * {"reached": [boolean], "vouches": boolean}.
 */
#include "node/control/failover/reachability.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/condition.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/failover/endpoint_sample.h"
#include "node/control/module/module.h"
#include "node/health/prober.h"

#include <stdio.h>
#include <string.h>

static const char METHOD[] = "reachability";

enum {
    TICK_MS = 100,
    CONNECT_MS = 1000,  /* the interval and the timeout of connects */
    RESULT_MS = 2500,   /* how long the result of a connect counts */
    LINGER_MS = 2000,   /* connects continue for this long after a peer's request */
    TARGETS_MAX = 1024, /* for this node and all peers */
    REQUEST_MS = 400,
    SCAN_MS = 1000,
    SCAN_ENDPOINTS_PER_MS = 20, /* large configurations are scanned less often */
    SUBSTITUTE_MS = 5000,
    RESAMPLE_MS = 5000,
    PAUSE_MS = 10000, /* between surveys, while the same failures continue */
};

enum connect_result { CONNECT_PENDING = 0, CONNECT_REACHED, CONNECT_FAILED };

struct connect_target {
    struct addr addr;
    struct prober_target *target;
    uint64_t until_ms;
    UT_hash_handle hh;
};

struct reachability {
    struct control *control;
    uv_timer_t timer; /* wakes the loop while there are targets */
    unsigned refs;    /* the timer, and each pending request */
    struct prober *prober;
    struct check_spec *connect;
    struct connect_target *targets;

    struct reach reach;
    struct endpoint_sample sample;
    struct addr substitute; /* connected to in place of a health check; unset: none is pending */
    uint64_t connect_failures;
    size_t first_peer; /* each survey of a large cluster asks other peers */
    uint64_t tick_due_ms;
    uint64_t scan_due_ms;
    uint64_t survey_due_ms;
    uint64_t request_due_ms;
    uint64_t sample_due_ms;
    uint64_t substituted_ms;
    char reason[200];
};

struct peer_request {
    struct reachability *reachability;
    uint64_t round;
};

static void unref(struct reachability *self)
{
    if (--self->refs == 0) {
        mem_free(self);
    }
}

/* ---- connects ---- */

/* Results are polled. */
static void on_vote(void *owner, enum check_vote vote, const char *why)
{
    (void)owner;
    (void)vote;
    (void)why;
}

/* Returns the latest result for an address, and keeps connecting to it for linger_ms. */
static enum connect_result poll_address(struct reachability *self, const struct addr *addr,
                                        uint64_t now_ms, uint64_t linger_ms)
{
    struct connect_target *one = NULL;
    HASH_FIND(hh, self->targets, addr, sizeof(*addr), one);
    if (one == NULL) {
        if (HASH_COUNT(self->targets) >= TARGETS_MAX) {
            return CONNECT_PENDING;
        }
        if (self->targets == NULL) {
            /* This cannot fail. */
            (void)uv_timer_start(&self->timer, control_on_wakeup, TICK_MS, TICK_MS);
        }
        one = mem_new(sizeof(*one));
        one->addr = *addr;
        one->target = prober_add(self->prober, ENDPOINT_IP(*addr), NULL, self->connect, NULL);
        prober_seed(self->prober, one->target, CHECK_UNKNOWN, 0, CONNECT_MS);
        HASH_ADD(hh, self->targets, addr, sizeof(one->addr), one);
    }
    one->until_ms = MAX(one->until_ms, now_ms + linger_ms);
    struct prober_view view;
    prober_view(one->target, &view);
    if (view.observed_ms == 0 || now_ms >= view.observed_ms + RESULT_MS) {
        return CONNECT_PENDING;
    }
    return view.failing_ms == 0 ? CONNECT_REACHED : CONNECT_FAILED;
}

static void drop_target(struct reachability *self, struct connect_target *one)
{
    prober_remove(self->prober, one->target);
    HASH_DEL(self->targets, one);
    mem_free(one);
    if (self->targets == NULL) {
        (void)uv_timer_stop(&self->timer); /* cannot fail */
    }
}

static void drop_unused_targets(struct reachability *self, uint64_t now_ms)
{
    struct connect_target *one, *next;
    HASH_ITER (hh, self->targets, one, next) {
        if (now_ms > one->until_ms) {
            drop_target(self, one);
        }
    }
}

/* ---- peers ---- */

static void on_request(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct reachability *self = ctx;
    bool serves =
        condition_can_serve(self->control->core, gossip_member_at(self->control->core, 0));
    json_t *request = json_loadb(body, len, 0, NULL);
    const json_t *addresses = json_object_get(request, "addresses");
    json_t *reached = json_array();
    for (size_t i = 0; i < MIN(json_array_size(addresses), (size_t)REACH_ADDRESSES_MAX); i++) {
        const char *text = json_string_value(json_array_get(addresses, i));
        struct addr addr = {0};
        bool works = serves && text != NULL && addr_parse(text, &addr, NULL) == RC_OK &&
                     poll_address(self, &addr, time_mono_ms(), LINGER_MS) == CONNECT_REACHED;
        (void)json_array_append_new(reached, json_boolean(works));
    }
    json_decref(request);
    rpc_json_respond(reply, json_pack("{s:o,s:b}", "reached", reached, "vouches",
                                      serves && reach_vouches(&self->reach)));
}

static void on_response(void *arg, const struct rpc_result *results, size_t count)
{
    struct peer_request *request = arg;
    json_t *body = count == 1 ? rpc_json_response(&results[0]) : NULL;
    if (body != NULL) {
        struct reach_response response = {
            .member = results[0].member,
            .round = request->round,
            .vouches = json_is_true(json_object_get(body, "vouches")),
        };
        const json_t *reached = json_object_get(body, "reached");
        for (size_t i = 0; i < REACH_ADDRESSES_MAX; i++) {
            response.reached |= (uint64_t)json_is_true(json_array_get(reached, i)) << i;
        }
        reach_hear(&request->reachability->reach, &response, time_mono_ms());
        json_decref(body);
    }
    unref(request->reachability);
    mem_free(request);
}

static void ask_peers(struct reachability *self)
{
    json_t *addresses = json_array();
    for (size_t i = 0; i < self->sample.reach.count; i++) {
        char text[ADDR_TEXT_MAX];
        (void)json_array_append_new(addresses,
                                    json_string(addr_format(&self->sample.addresses[i], text)));
    }
    json_t *body = json_pack("{s:o}", "addresses", addresses);
    for (size_t i = 0; i < self->reach.peer_count; i++) {
        const struct rpc_request call = {
            .member = self->reach.peers[i].member.id, .method = METHOD, .timeout_ms = CONNECT_MS};
        struct peer_request *request = mem_new(sizeof(*request));
        struct err_info err = {0};
        *request = (struct peer_request){.reachability = self, .round = self->reach.round};
        if (rpc_json_call(self->control->net, call, body, on_response, request, &err) == RC_OK) {
            self->refs++;
        } else {
            mem_free(request); /* the next round tries again */
        }
    }
    json_decref(body);
}

static void update_members(struct reachability *self)
{
    const struct gossip *core = gossip_net_core(self->control->net);
    size_t others = gossip_member_count(core) - 1;
    struct reach_member *members = mem_array(others + 1, sizeof(*members));
    size_t count = 0;
    for (size_t i = 0; i < others; i++) {
        const struct gossip_member *member =
            gossip_member_at(core, 1 + (self->first_peer + i) % others);
        const struct owner_member *owner =
            owner_view_find(ownership_view(self->control->ownership), member->id);
        if (owner != NULL && condition_can_serve(core, member)) {
            members[count++] = (struct reach_member){
                .id = member->id, .shards = endpoint_sample_shards(self->control->routing, owner)};
        }
    }
    reach_set_members(&self->reach, members, count);
    mem_free(members);
}

/* ---- surveys ---- */

static void take_sample(struct reachability *self, uint64_t now_ms)
{
    const struct owner_view *view = ownership_view(self->control->ownership);
    struct endpoint_sample sample;
    endpoint_sample_take(self->control->routing, owner_view_find(view, view->self), &self->sample,
                         &sample);
    bool moved = sample.reach.count != self->sample.reach.count;
    for (size_t i = 0; i < sample.reach.count && !moved; i++) {
        moved = addr_compare(&sample.addresses[i], &self->sample.addresses[i]) != 0;
    }
    self->sample = sample;
    self->sample_due_ms = now_ms + RESAMPLE_MS;
    if (moved || self->reach.state == REACH_IDLE) {
        reach_begin(&self->reach, &sample.reach, now_ms);
    } else {
        self->reach.sample = sample.reach;
    }
}

static bool has_substitute_failed(struct reachability *self, uint64_t now_ms)
{
    if (self->substitute.sa.sa_family == AF_UNSPEC) {
        return false;
    }
    enum connect_result result = poll_address(self, &self->substitute, now_ms, 0);
    if (result != CONNECT_PENDING || now_ms >= self->substituted_ms + RESULT_MS) {
        self->substitute = (struct addr){0};
    }
    return result == CONNECT_FAILED;
}

static bool is_suspicious(struct reachability *self, const struct proxy *proxy, uint64_t now_ms)
{
    if (has_substitute_failed(self, now_ms)) {
        return true;
    }
    if (now_ms < self->scan_due_ms) {
        return false;
    }
    self->scan_due_ms =
        now_ms + SCAN_MS + endpoints_in_index(self->control->routing) / SCAN_ENDPOINTS_PER_MS;
    struct probe_coverage coverage;
    endpoint_probe_coverage(self->control->routing, now_ms, &coverage);
    uint64_t interval_ms = MAX(coverage.substitute_interval_ms, (uint32_t)SUBSTITUTE_MS);
    if (coverage.substitute_interval_ms == 0) {
        self->substituted_ms = now_ms;
    } else if (now_ms >= self->substituted_ms + interval_ms) {
        self->substitute = coverage.substitute;
        self->substituted_ms = now_ms;
    }
    uint64_t failures = proxy_connect_failures(proxy);
    bool fails = (coverage.is_failing || failures != self->connect_failures) &&
                 endpoints_mostly_fail(self->control->routing, now_ms);
    self->connect_failures = failures;
    if (!fails && coverage.substitute_interval_ms == 0) {
        self->survey_due_ms = 0;
    }
    return fails;
}

static void describe(struct reachability *self)
{
    const struct reach *reach = &self->reach;
    const struct owner_member *witness = NULL;
    for (size_t i = 0; i < reach->peer_count && witness == NULL; i++) {
        if (reach->peers[i].is_witness) {
            witness = owner_view_find(ownership_view(self->control->ownership),
                                      reach->peers[i].member.id);
        }
    }
    (void)snprintf(self->reason, sizeof(self->reason),
                   "endpoints are unreachable from this node: it cannot connect to %zu of %zu "
                   "sampled addresses that %s can reach",
                   reach->missing, reach->sample.count, witness != NULL ? witness->name : "a peer");
}

static void continue_survey(struct reachability *self, uint64_t now_ms)
{
    bool was_drained = self->reach.state == REACH_DRAINED;
    if (was_drained && now_ms >= self->sample_due_ms) {
        take_sample(self, now_ms);
    }
    uint64_t reached = 0, failed = 0;
    for (size_t i = 0; i < self->sample.reach.count; i++) {
        enum connect_result result = poll_address(self, &self->sample.addresses[i], now_ms, 0);
        reached |= (uint64_t)(result == CONNECT_REACHED) << i;
        failed |= (uint64_t)(result == CONNECT_FAILED) << i;
    }
    update_members(self);
    uint64_t round = self->reach.round;
    reach_step(&self->reach, reached, failed, now_ms);
    if (self->reach.needs_peers && (now_ms >= self->request_due_ms || round != self->reach.round)) {
        self->request_due_ms = now_ms + REQUEST_MS;
        ask_peers(self);
    }
    if (self->reach.state == REACH_DRAINED && self->reach.worse_ms == now_ms) {
        describe(self);
    } else if (self->reach.state == REACH_IDLE) {
        self->survey_due_ms = was_drained ? 0 : now_ms + PAUSE_MS;
    }
}

const char *reachability_turn(struct reachability *self, const struct proxy *proxy)
{
    uint64_t now_ms = time_mono_ms();
    /* A drained node returns in the turn in which it learns that its last witness is gone. */
    if (now_ms < self->tick_due_ms && self->reach.state != REACH_DRAINED) {
        return NULL;
    }
    self->tick_due_ms = now_ms + TICK_MS / 2;
    if (self->reach.state == REACH_IDLE &&
        gossip_member_count(gossip_net_core(self->control->net)) > 1 &&
        is_suspicious(self, proxy, now_ms) && now_ms >= self->survey_due_ms) {
        self->first_peer += REACH_PEERS_PER_SHARD;
        self->sample.reach.count = 0; /* addresses of an earlier survey may be outdated */
        take_sample(self, now_ms);
    }
    if (self->reach.state != REACH_IDLE) {
        continue_survey(self, now_ms);
    }
    drop_unused_targets(self, now_ms);
    return self->reach.state == REACH_DRAINED ? self->reason : NULL;
}

bool reachability_is_stranded(const struct reachability *self)
{
    const struct gossip *core = self->control->core;
    for (size_t i = 1; self->reach.needs_peers && i < gossip_member_count(core); i++) {
        enum member_state state = gossip_member_at(core, i)->state;
        if (state == MEMBER_SUSPECT || state == MEMBER_DEAD) {
            return true;
        }
    }
    return false;
}

/* ---- life ---- */

static int reachability_new(struct control *control, struct err_info *err UNUSED)
{
    static const struct prober_ops ops = {.on_vote = on_vote};
    static const struct check_config connect = {
        .type = CHECK_TCP,
        .pace = {.interval_ms = CONNECT_MS,
                 .interval_down_ms = CONNECT_MS,
                 .timeout_ms = CONNECT_MS,
                 .rise = 1,
                 .fall = 1},
    };
    struct reachability *self = mem_new(sizeof(*self));
    self->refs = 1;
    self->control = control;
    self->prober = prober_new(&control->loop, &ops);
    int rc = check_spec_new(&connect, &self->connect);
    ASSERT(rc == RC_OK);
    (void)uv_timer_init(&control->loop, &self->timer); /* cannot fail */
    self->timer.data = self;
    rpc_register(control->net, METHOD, on_request, self);
    control->reachability = self;
    return RC_OK;
}

static void on_closed(uv_handle_t *timer)
{
    unref(timer->data);
}

static void reachability_stop(void *self)
{
    struct reachability *reachability = self;
    while (reachability->targets != NULL) {
        drop_target(reachability, reachability->targets);
    }
    prober_free(reachability->prober);
    check_spec_unref(reachability->connect);
    reachability->control->reachability = NULL;
    uv_close((uv_handle_t *)&reachability->timer, on_closed);
}

MODULE(reachability) = {
    .start = reachability_new,
    .stop = reachability_stop,
};
