/*
 * A small world for the claims: nodes on one link, virtual time, loss, delay, partitions, kills,
 * stalls, guards, membership that notices late; all from one seed.
 *
 * What a node's kernel has on its link is kept apart from what its process thinks: a killed process
 * without a guard leaves the address, and the link answers for it. Every message passes the real
 * codec. A node that stands still gets everything that came meanwhile before its next tick, as the
 * beat thread does it.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_VIP_RIG_H
#define SKEIN_TESTS_UNIT_NODE_VIP_RIG_H

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/vip/claims/claim.h"
#include "node/vip/claims/claim_wire.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/base/rng.h"

enum {
    RIG_NODES_MAX = 7,
    RIG_VIPS_MAX = 40,
    RIG_QUEUE_MAX = 1 << 14,
    RIG_SWIM_DEAD_MS = 5000, /* until membership believes a death */
    RIG_SWIM_BACK_MS = 700,
    RIG_FACT_MS = 400,
};

enum rig_kind { RIG_MSG = 1, RIG_PROBED, RIG_SERVED, RIG_REACHED };

struct rig_event {
    uint64_t at;
    uint64_t no;
    enum rig_kind kind;
    size_t node;
    unsigned life; /* of the node; another life ignores it */
    uint64_t from;
    unsigned from_life;
    uint64_t check;
    bool yes;
    uint8_t type;
    size_t len;
    uint8_t bytes[CLAIM_WIRE_MAX];
};

struct rig_fact {
    bool known;
    bool holds;
    uint64_t term;
};

struct rig_node {
    struct rig *rig;
    uint64_t id;
    struct claim_core *core; /* NULL: not running */
    unsigned life;
    uint64_t ready_from;
    bool draining;
    bool unable; /* says that it can hold nothing */
    bool has_guard;
    bool cannot_forward;
    bool ignores_detection; /* its objects have no detection time, as on version 0.2 */
    bool fenced;
    uint64_t stalled_from;
    uint64_t stalled_until;
    bool kernel[RIG_VIPS_MAX]; /* the address is on its link, and answers */
    uint64_t announced[RIG_VIPS_MAX];
    struct claim_msg wills[RIG_NODES_MAX];
    /* What the others believe of it, as of the last look: by observer. */
    uint64_t unreachable_since[RIG_NODES_MAX];
    uint64_t reachable_since[RIG_NODES_MAX];
    bool believed_up[RIG_NODES_MAX];
    uint64_t up_since[RIG_NODES_MAX];
    struct rig_fact facts[RIG_VIPS_MAX];     /* its own, now */
    uint64_t fact_at[RIG_VIPS_MAX];          /* when it changed */
    struct rig_fact old_facts[RIG_VIPS_MAX]; /* and what it was before */
    uint64_t world_at;
};

struct rig {
    struct rng rng;
    uint64_t now;
    uint64_t last_no;
    struct rig_event **queue;
    size_t queue_count;
    size_t nodes_count;
    size_t vips;
    struct rig_node nodes[RIG_NODES_MAX];
    int segment[RIG_NODES_MAX]; /* nodes of one number hear each other */
    int gateway_segment;        /* -1: there is no gateway */
    uint64_t hub;  /* datagrams pass only to and from the node with this id; 0: all pass */
    bool talk_cut; /* gossip and beats are cut, the link works */
    double loss;
    uint64_t delay_ms;
    uint64_t jitter_ms;
    enum claim_quorum quorum;
    bool is_routed;
    enum claim_cost cost;
    uint64_t preferred[RIG_VIPS_MAX]; /* a node's id; 0: none */
    uint64_t detection_ms[RIG_VIPS_MAX];
    bool host_answers; /* a foreign host has all addresses */
    /* measured */
    uint64_t moves; /* addresses that a node took, the first time of each left out */
    uint64_t takes[RIG_VIPS_MAX];
    uint64_t double_ms[RIG_VIPS_MAX]; /* two in one segment, the present run of ms */
    uint64_t double_max;
    uint64_t none_ms[RIG_VIPS_MAX];
    uint64_t none_max;
    uint64_t trace;
    uint64_t events[CLAIM_EVENT_STALLED + 1];
};

static uint64_t rig_key(size_t vip)
{
    return 1000 + vip;
}

static void rig_trace(struct rig *rig, uint64_t what)
{
    rig->trace = hash_mix64(rig->trace ^ hash_mix64(what + rig->now));
}

static bool rig_runs(const struct rig_node *node)
{
    return node->core != NULL && node->rig->now >= node->stalled_until;
}

static struct rig_event *rig_push(struct rig *rig, uint64_t at, enum rig_kind kind, size_t node)
{
    struct rig_event *event = mem_new(sizeof(*event));
    *event = (struct rig_event){
        .at = at, .no = ++rig->last_no, .kind = kind, .node = node, .life = rig->nodes[node].life};
    if (rig->queue_count == RIG_QUEUE_MAX) {
        abort(); /* the claims flood the link */
    }
    rig->queue[rig->queue_count++] = event;
    return event;
}

static bool rig_reaches(const struct rig *rig, size_t a, size_t b)
{
    return rig->segment[a] == rig->segment[b];
}

/* ---- ops ---- */

static size_t rig_index(const struct rig_node *node)
{
    return (size_t)(node - node->rig->nodes);
}

static void rig_post(struct rig_node *from, size_t to, const struct claim_msg *msg)
{
    struct rig *rig = from->rig;
    bool is_blocked = rig->hub != 0 && from->id != rig->hub && rig->nodes[to].id != rig->hub;
    if (rig->talk_cut || is_blocked || !rig_reaches(rig, rig_index(from), to) ||
        rng_chance(&rig->rng, rig->loss)) {
        return;
    }
    uint64_t delay =
        rig->delay_ms + (rig->jitter_ms > 0 ? rng_below(&rig->rng, rig->jitter_ms) : 0);
    struct rig_event *event = rig_push(rig, rig->now + delay, RIG_MSG, to);
    event->from = from->id;
    event->from_life = from->life;
    event->type = (uint8_t)msg->type;
    event->len = claim_wire_encode(msg, event->bytes);
}

static void rig_send(void *ctx, uint64_t to, const struct claim_msg *msg)
{
    rig_post(ctx, (size_t)(to - 1), msg);
}

static int rig_hold(void *ctx, uint64_t key, uint64_t from)
{
    (void)from;
    struct rig_node *node = ctx;
    size_t vip = (size_t)(key - 1000);
    node->kernel[vip] = true;
    node->announced[vip] = node->rig->now;
    node->rig->takes[vip]++;
    node->rig->moves += node->rig->takes[vip] > 1;
    rig_trace(node->rig, key * 31 + node->id);
    return RC_OK;
}

static void rig_drop(void *ctx, uint64_t key, bool quiet)
{
    struct rig_node *node = ctx;
    (void)quiet; /* it answers no more either way */
    node->kernel[key - 1000] = false;
    rig_trace(node->rig, key * 37 + node->id);
}

static void rig_announce(void *ctx, uint64_t key)
{
    struct rig_node *node = ctx;
    node->announced[key - 1000] = node->rig->now;
}

/* Who else on the link has it: SIZE_MAX nobody. */
static size_t rig_answerer(const struct rig *rig, size_t asker, size_t vip)
{
    for (size_t i = 0; i < rig->nodes_count; i++) {
        if (i != asker && rig_reaches(rig, i, asker) && rig->nodes[i].kernel[vip]) {
            return i;
        }
    }
    return SIZE_MAX;
}

static void rig_probe(void *ctx, uint64_t key, uint64_t check)
{
    struct rig_node *node = ctx;
    struct rig *rig = node->rig;
    size_t self = rig_index(node);
    size_t other = rig_answerer(rig, self, (size_t)(key - 1000));
    /* Asked twice or more; either way of each time may be lost. */
    struct claim_timing timing = claim_probe_timing(node->core, key);
    double lost = 1;
    for (uint32_t i = 0; i < (timing.probe_ms != 0 ? timing.check_ms / timing.probe_ms : 2); i++) {
        lost *= 1 - (1 - rig->loss) * (1 - rig->loss);
    }
    bool answered = (rig->host_answers || other != SIZE_MAX) && !rng_chance(&rig->rng, lost);
    struct rig_event *event = rig_push(
        rig, rig->now + (answered ? 2 * rig->delay_ms + 1 : timing.check_ms), RIG_PROBED, self);
    event->check = check;
    event->yes = answered;
    if (other == SIZE_MAX || rig->nodes[other].core == NULL ||
        rng_chance(&rig->rng, 4 * rig->loss)) {
        return; /* a lost segment of TCP comes again too late */
    }
    uint64_t at = rig->now + 4 * rig->delay_ms + 2;
    at = rig->nodes[other].stalled_until > at ? rig->nodes[other].stalled_until + 1 : at;
    if (at < rig->now + timing.check_ms) {
        rig_push(rig, at, RIG_SERVED, self)->check = check;
    }
}

static void rig_reach(void *ctx, uint64_t key, uint64_t check)
{
    struct rig_node *node = ctx;
    struct rig *rig = node->rig;
    uint32_t wait_ms = claim_probe_timing(node->core, key).check_ms;
    bool yes = rig->segment[rig_index(node)] == rig->gateway_segment &&
               !rng_chance(&rig->rng, rig->loss * rig->loss);
    struct rig_event *event = rig_push(rig, rig->now + (yes ? 2 * rig->delay_ms + 1 : wait_ms),
                                       RIG_REACHED, rig_index(node));
    event->check = check;
    event->yes = yes;
}

static void rig_changed(void *ctx, uint64_t key)
{
    struct rig_node *node = ctx;
    struct claim_view view;
    size_t vip = (size_t)(key - 1000);
    if (node->core == NULL || !claim_find(node->core, key, &view)) {
        return;
    }
    struct rig_fact now = {true, view.holds, view.term};
    if (memcmp(&now, &node->facts[vip], sizeof(now)) != 0) {
        if (node->rig->now >= node->fact_at[vip] + RIG_FACT_MS) {
            node->old_facts[vip] = node->facts[vip];
        }
        node->facts[vip] = now;
        node->fact_at[vip] = node->rig->now;
    }
}

static void rig_wills(void *ctx)
{
    struct rig_node *node = ctx;
    for (size_t i = 0; i < node->rig->nodes_count; i++) {
        claim_will(node->core, node->rig->nodes[i].id, 0, CLAIM_ENTRIES_MAX, &node->wills[i]);
    }
}

static void rig_event(void *ctx, enum claim_event event, uint64_t key, uint64_t other,
                      enum claim_problem problem)
{
    struct rig_node *node = ctx;
    node->rig->events[event]++;
    if (getenv("RIG_VERBOSE") != NULL) {
        printf("%8llu node %llu: event %d vip %llu other %llu problem %d\n",
               (unsigned long long)node->rig->now, (unsigned long long)node->id, (int)event,
               (unsigned long long)key, (unsigned long long)other, (int)problem);
    }
}

static enum claim_cost rig_cost(void *ctx, uint64_t key UNUSED, uint64_t to UNUSED)
{
    const struct rig_node *node = ctx;
    return node->rig->cost;
}

static bool rig_forward(void *ctx, uint64_t key UNUSED, uint64_t from UNUSED)
{
    const struct rig_node *node = ctx;
    return !node->cannot_forward;
}

static const struct claim_ops rig_ops = {
    .cost = rig_cost,
    .forward = rig_forward,
    .send = rig_send,
    .hold = rig_hold,
    .drop = rig_drop,
    .announce = rig_announce,
    .probe = rig_probe,
    .reach = rig_reach,
    .changed = rig_changed,
    .wills = rig_wills,
    .event = rig_event,
};

/* ---- life of nodes ---- */

static void rig_boot(struct rig_node *node)
{
    node->life++;
    node->core = claim_new(node->id, rng_next(&node->rig->rng), &rig_ops, node);
    node->ready_from = node->rig->now + 500;
    node->stalled_until = 0;
    node->draining = false;
    node->fenced = false;
    memset(node->facts, 0, sizeof(node->facts));
    memset(node->old_facts, 0, sizeof(node->old_facts));
    memset(node->fact_at, 0, sizeof(node->fact_at));
    node->world_at = 0;
}

/* What the guard does when the process is gone or stands still. */
static void rig_guard(struct rig_node *node)
{
    for (size_t vip = 0; vip < node->rig->vips; vip++) {
        node->kernel[vip] = false;
    }
    for (size_t i = 0; i < node->rig->nodes_count; i++) {
        if (node->wills[i].count > 0) {
            rig_post(node, i, &node->wills[i]);
        }
    }
}

/* The shortest fence of the addresses that the node holds. */
static uint64_t rig_fence_ms(const struct rig_node *node)
{
    uint64_t shortest = CLAIM_DETECTION_MAX_MS;
    for (size_t vip = 0; vip < node->rig->vips; vip++) {
        if (node->kernel[vip]) {
            shortest = MIN(shortest, claim_object_timing(node->core, rig_key(vip)).fence_ms);
        }
    }
    return shortest;
}

static void rig_kill(struct rig_node *node)
{
    claim_free(node->core);
    node->core = NULL;
    if (node->has_guard) {
        rig_guard(node);
    }
    memset(node->wills, 0, sizeof(node->wills));
}

static void rig_stall(struct rig_node *node, uint64_t ms)
{
    node->stalled_from = node->rig->now;
    node->stalled_until = node->rig->now + ms;
}

static void rig_init(struct rig *rig, uint64_t seed, size_t nodes, size_t vips)
{
    memset(rig, 0, sizeof(*rig));
    rng_init(&rig->rng, seed);
    rig->queue = mem_array(RIG_QUEUE_MAX, sizeof(struct rig_event *));
    rig->now = 100000;
    rig->nodes_count = nodes;
    rig->vips = vips;
    rig->delay_ms = 1;
    for (size_t i = 0; i < nodes; i++) {
        rig->nodes[i].rig = rig;
        rig->nodes[i].id = i + 1;
        rig->nodes[i].has_guard = true;
        for (size_t j = 0; j < nodes; j++) {
            rig->nodes[i].believed_up[j] = true;
            rig->nodes[i].up_since[j] = rig->now;
        }
        rig_boot(&rig->nodes[i]);
    }
}

static void rig_deinit(struct rig *rig)
{
    for (size_t i = 0; i < rig->queue_count; i++) {
        mem_free(rig->queue[i]);
    }
    mem_free(rig->queue);
    for (size_t i = 0; i < rig->nodes_count; i++) {
        claim_free(rig->nodes[i].core);
    }
}

/* ---- membership and facts, as gossip would have them ---- */

static bool rig_gossips(const struct rig *rig, const struct rig_node *a, const struct rig_node *b)
{
    return a->core != NULL && !rig->talk_cut && rig_reaches(rig, rig_index(a), rig_index(b));
}

/* What `observer` believes of `node`. */
static void rig_believe(struct rig_node *node, const struct rig_node *observer)
{
    struct rig *rig = node->rig;
    size_t at = rig_index(observer);
    bool before = node->believed_up[at];
    if (rig_gossips(rig, node, observer)) {
        node->unreachable_since[at] = 0;
        if (node->reachable_since[at] == 0) {
            node->reachable_since[at] = rig->now;
        }
        node->believed_up[at] = before || rig->now - node->reachable_since[at] >= RIG_SWIM_BACK_MS;
    } else {
        node->reachable_since[at] = 0;
        if (node->unreachable_since[at] == 0) {
            node->unreachable_since[at] = rig->now;
        }
        node->believed_up[at] = before && rig->now - node->unreachable_since[at] < RIG_SWIM_DEAD_MS;
    }
    if (!before && node->believed_up[at]) {
        node->up_since[at] = rig->now;
    }
}

static void rig_world(struct rig *rig, struct rig_node *node)
{
    struct claim_member members[RIG_NODES_MAX];
    struct claim_candidate candidates[RIG_VIPS_MAX][RIG_NODES_MAX];
    struct claim_told told[RIG_VIPS_MAX][RIG_NODES_MAX];
    struct claim_vip vips[RIG_VIPS_MAX];
    size_t member_count = 0;
    size_t candidate_count = 0;
    for (size_t i = 0; i < rig->nodes_count; i++) {
        struct rig_node *other = &rig->nodes[i];
        if (!other->unable) {
            for (size_t vip = 0; vip < rig->vips; vip++) {
                candidates[vip][candidate_count] =
                    (struct claim_candidate){other->id, rig->preferred[vip] == other->id};
            }
            candidate_count++;
        }
        if (other == node) {
            continue;
        }
        rig_believe(other, node);
        members[member_count++] = (struct claim_member){
            .id = other->id,
            .start = other->life,
            .is_up = other->believed_up[rig_index(node)],
            .counts = true,
            .ready = !other->draining && rig->now >= other->ready_from + RIG_FACT_MS,
            .in_step = true,
            .up_since_ms = other->up_since[rig_index(node)],
        };
    }
    for (size_t vip = 0; vip < rig->vips; vip++) {
        vips[vip] = (struct claim_vip){.key = rig_key(vip),
                                       .link = 2,
                                       .quorum = rig->quorum,
                                       .is_routed = rig->is_routed,
                                       .candidates = candidates[vip],
                                       .candidate_count = candidate_count,
                                       .told = told[vip]};
        vips[vip].detection_ms = node->ignores_detection ? 0 : rig->detection_ms[vip];
        for (size_t i = 0; i < rig->nodes_count; i++) {
            struct rig_node *other = &rig->nodes[i];
            const struct rig_fact *fact = rig->now >= other->fact_at[vip] + RIG_FACT_MS
                                              ? &other->facts[vip]
                                              : &other->old_facts[vip];
            if (other != node && fact->known && rig_gossips(rig, other, node)) {
                told[vip][vips[vip].told_count++] =
                    (struct claim_told){fact->holds ? other->id : 0, fact->term, other->id};
            }
        }
    }
    const struct claim_world world = {.ready = rig->now >= node->ready_from && !node->draining,
                                      .members = members,
                                      .member_count = member_count,
                                      .vips = vips,
                                      .vip_count = rig->vips};
    claim_set_world(node->core, &world, rig->now);
}

/* ---- time ---- */

static void rig_deliver(struct rig *rig, const struct rig_event *event)
{
    struct rig_node *node = &rig->nodes[event->node];
    struct claim_msg msg;
    if (node->core == NULL || node->life != event->life) {
        return;
    }
    switch (event->kind) {
    case RIG_MSG:
        /* Of another start than facts tell: refused by the seal. */
        if (rig->nodes[event->from - 1].life == event->from_life &&
            claim_wire_decode(event->type, event->bytes, event->len, &msg) == RC_OK) {
            rig_trace(rig, event->type * 1000 + event->from * 10 + node->id);
            claim_message(node->core, event->from, &msg, rig->now);
        }
        break;
    case RIG_PROBED:
        claim_probed(node->core, event->check, event->yes, rig->now);
        break;
    case RIG_SERVED:
        claim_served(node->core, event->check, rig->now);
        break;
    case RIG_REACHED:
        claim_reached(node->core, event->check,
                      rig->gateway_segment < 0 ? CLAIM_REACH_UNKNOWN
                      : event->yes             ? CLAIM_REACH_YES
                                               : CLAIM_REACH_NO,
                      rig->now);
        break;
    }
}

/* Everything due, in order; what is for a node that stands still waits. */
static void rig_events(struct rig *rig)
{
    size_t kept = 0;
    size_t count = rig->queue_count;
    static struct rig_event *due[RIG_QUEUE_MAX];
    size_t due_count = 0;
    for (size_t i = 0; i < count; i++) {
        struct rig_event *event = rig->queue[i];
        const struct rig_node *node = &rig->nodes[event->node];
        bool waits = node->core != NULL && node->life == event->life && !rig_runs(node);
        if (event->at <= rig->now && !waits) {
            due[due_count++] = event;
        } else {
            rig->queue[kept++] = event;
        }
    }
    rig->queue_count = kept;
    for (size_t i = 1; i < due_count; i++) { /* nearly in order already */
        for (size_t j = i; j > 0 && (due[j - 1]->at > due[j]->at ||
                                     (due[j - 1]->at == due[j]->at && due[j - 1]->no > due[j]->no));
             j--) {
            struct rig_event *swap = due[j];
            due[j] = due[j - 1];
            due[j - 1] = swap;
        }
    }
    for (size_t i = 0; i < due_count; i++) {
        rig_deliver(rig, due[i]);
        mem_free(due[i]);
    }
}

static size_t rig_owners(const struct rig *rig, size_t vip, int segment)
{
    size_t count = 0;
    for (size_t i = 0; i < rig->nodes_count; i++) {
        count += rig->nodes[i].kernel[vip] && rig->segment[i] == segment;
    }
    return count;
}

/* Between two steps nothing changed for `ms`. */
static void rig_measure(struct rig *rig, uint64_t ms)
{
    for (size_t vip = 0; vip < rig->vips; vip++) {
        size_t most = 0;
        for (size_t i = 0; i < rig->nodes_count; i++) {
            size_t owners = rig_owners(rig, vip, rig->segment[i]);
            most = owners > most ? owners : most;
        }
        rig->double_ms[vip] = most > 1 ? rig->double_ms[vip] + ms : 0;
        rig->none_ms[vip] = most == 0 ? rig->none_ms[vip] + ms : 0;
        rig->double_max = MAX(rig->double_ms[vip], rig->double_max);
        rig->none_max = MAX(rig->none_ms[vip], rig->none_max);
    }
}

/* When something can happen next; later than now. */
static uint64_t rig_next(const struct rig *rig, uint64_t end)
{
    uint64_t next = end;
    for (size_t i = 0; i < rig->queue_count; i++) {
        next = MIN(next, rig->queue[i]->at);
    }
    for (size_t i = 0; i < rig->nodes_count; i++) {
        const struct rig_node *node = &rig->nodes[i];
        if (node->core == NULL) {
            continue;
        }
        if (rig_runs(node)) {
            next = MIN(next, MIN(claim_due(node->core), node->world_at));
            continue;
        }
        uint64_t fence = node->stalled_from + rig_fence_ms(node);
        next = MIN(next, node->stalled_until);
        next = !node->fenced && fence > rig->now ? MIN(next, fence) : next;
    }
    return MAX(next, rig->now + 1);
}

static void rig_node_step(struct rig *rig, struct rig_node *node)
{
    if (node->core == NULL) {
        return;
    }
    if (!rig_runs(node)) {
        if (node->has_guard && !node->fenced &&
            rig->now - node->stalled_from >= rig_fence_ms(node) && claim_held(node->core) > 0) {
            node->fenced = true;
            rig_guard(node);
        }
        return;
    }
    if (node->fenced) {
        node->fenced = false;
        for (size_t vip = 0; vip < rig->vips; vip++) {
            if (!node->kernel[vip]) {
                claim_lost(node->core, rig_key(vip), rig->now);
            }
        }
    }
    if (rig->now >= node->world_at) {
        node->world_at = rig->now + 200;
        rig_world(rig, node);
    }
    if (rig->now >= claim_due(node->core)) {
        claim_tick(node->core, rig->now);
    }
}

static void rig_run(struct rig *rig, uint64_t ms)
{
    for (uint64_t end = rig->now + ms; rig->now < end;) {
        uint64_t before = rig->now;
        rig->now = MIN(rig_next(rig, end), end);
        rig_measure(rig, rig->now - before);
        rig_events(rig);
        for (size_t i = 0; i < rig->nodes_count; i++) {
            rig_node_step(rig, &rig->nodes[i]);
        }
    }
}

static void rig_reset_measures(struct rig *rig)
{
    rig->moves = rig->double_max = rig->none_max = 0;
    memset(rig->double_ms, 0, sizeof(rig->double_ms));
    memset(rig->none_ms, 0, sizeof(rig->none_ms));
}

/* The node whose kernel has it in that segment; SIZE_MAX: none or several. */
static size_t rig_owner(const struct rig *rig, size_t vip, int segment)
{
    size_t owner = SIZE_MAX;
    for (size_t i = 0; i < rig->nodes_count; i++) {
        if (rig->nodes[i].kernel[vip] && rig->segment[i] == segment) {
            if (owner != SIZE_MAX) {
                return SIZE_MAX;
            }
            owner = i;
        }
    }
    return owner;
}

#endif
