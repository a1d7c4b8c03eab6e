/*
 * Decides where a client's datagram goes: to its flow, to a new flow, to an owner of its route, or
 * into the queue, where it waits for on-demand activation or for the first pong of an owner.
 */
#include "node/proxy/udp/udp.h"

#include "node/base/crash_subject.h"
#include "node/base/mem.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/sticky/affinity.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/udp_flow.h"
#include "node/proxy/worker/blocked_clients.h"
#include "node/proxy/worker/wish.h"

#include <utlist.h>

enum { PARKED_BYTES_MAX = 512 << 10 }; /* of one worker; far fewer datagrams than WISHES_MAX */
enum { OWNER_WAIT_MS = 3000 };         /* longer than the pings take to reach a result */

enum dispatch_flag {
    DISPATCH_ON_DEMAND = 1,
    DISPATCH_NO_WAIT = 2, /* for the first pong of an owner */
};

struct udp_parked {
    struct wish wish;
    struct udp_parked *prev;
    struct udp_parked *next;
    struct udp_rule *rule; /* the one that forwards; a reference */
    uint64_t until_ms;     /* how long it may wait for an owner; 0: it waits for the wish */
    struct datagram datagram;
    uint8_t bytes[];
};

static void dispatch(struct udp_worker *udp, struct udp_rule *rule, const struct datagram *datagram,
                     unsigned flags);

static void count_forward(const struct udp_worker *udp, const struct udp_rule *rule,
                          enum forward_fate fate)
{
    forwarding_count(tcp_rule_of(rule->base)->forward, udp->worker->io.idx, fate, HOP_UDP);
}

/* ---- on-demand activation ---- */

static void parked_free(struct udp_worker *udp, struct udp_parked *parked)
{
    wish_cancel(&parked->wish);
    DL_DELETE(udp->parked, parked);
    udp->parked_bytes -= sizeof(*parked) + parked->datagram.len;
    udp_rule_unref(parked->rule);
    mem_free(parked);
}

void udp_drop_parked(struct udp_worker *udp)
{
    while (udp->parked != NULL) {
        parked_free(udp, udp->parked);
    }
    wheel_clear(&udp->worker->io.wheel, &udp->parked_timer.entry);
}

static void on_activated(struct wish *wish, bool served)
{
    struct udp_parked *parked = CONTAINER_OF(wish, struct udp_parked, wish);
    struct worker *worker = wish->worker;
    worker_online(worker);
    struct udp_rule *rule = served ? udp_rule_by_key(worker->proxy, parked->rule->key) : NULL;
    if (rule != NULL && tcp_rule_of(rule->base)->forward == NULL) {
        count_forward(worker->udp, parked->rule, FORWARD_ON_DEMAND);
        dispatch(worker->udp, rule, &parked->datagram, DISPATCH_ON_DEMAND);
    } else {
        stat_add(&worker->stats, STAT_UDP_UNAVAILABLE, 1);
    }
    parked_free(worker->udp, parked);
}

/* Returns NULL if the queue is full. */
static struct udp_parked *parked_new(struct udp_worker *udp, struct udp_rule *rule,
                                     const struct datagram *datagram)
{
    size_t size = sizeof(struct udp_parked) + datagram->len;
    if (udp->parked_bytes + size > PARKED_BYTES_MAX) {
        return NULL;
    }
    struct udp_parked *parked = mem_new(size);
    refcnt_get(&rule->refs);
    parked->rule = rule;
    memcpy(parked->bytes, datagram->bytes, datagram->len);
    parked->datagram = (struct datagram){datagram->path, parked->bytes, datagram->len};
    DL_APPEND(udp->parked, parked);
    udp->parked_bytes += size;
    return parked;
}

static bool await_activation(struct udp_worker *udp, struct udp_rule *rule,
                             const struct datagram *datagram)
{
    const struct proxy_wish what = {.port = tcp_port_of_key(rule->key), .is_udp = true};
    struct udp_parked *parked = parked_new(udp, rule, datagram);
    if (parked == NULL) {
        return false;
    }
    parked->wish.on_answer = on_activated;
    if (!wish_make(udp->worker, &parked->wish, &what)) {
        parked_free(udp, parked);
        return false;
    }
    return true;
}

/* ---- relaying ---- */

/* Rendezvous hashing, with owners of this zone first. All nodes of a zone agree on a client's
 * owner, and an owner that leaves gives away only its own clients. */
static const struct endpoint *choose_owner(struct worker *worker, const struct udp_rule *rule,
                                           const struct addr *peer, bool *ret_is_pending)
{
    const struct endpoint_set *set = backend_endpoints(tcp_rule_of(rule->base)->targets[0].backend);
    uint64_t hash = hash_mix64(affinity_client_key(peer) + addr_port(peer));
    const struct endpoint *best = NULL;
    uint64_t best_score = 0;
    for (uint32_t i = 0; i < set->count; i++) {
        const struct endpoint *owner = set->entries[i].endpoint;
        uint64_t score = (uint64_t)(owner->locality == LOCALITY_SAME_ZONE) << 63 |
                         hash_mix64(owner->identity ^ hash) >> 1;
        enum datagram_reach reach =
            score >= best_score ? datagram_hop_reach(worker, &owner->addr) : REACH_NONE;
        if (reach != REACH_NONE) {
            *ret_is_pending = reach == REACH_PENDING;
            best = owner;
            best_score = score;
        }
    }
    return best;
}

static void on_parked_timer(struct wheel_timer *timer);

static void set_parked_timer(struct udp_worker *udp)
{
    if (!udp->is_parked_timer_set) {
        udp->is_parked_timer_set = true;
        udp->parked_timer.entry.kind = WHEEL_CALLBACK;
        udp->parked_timer.on_timeout = on_parked_timer;
        worker_deadline(udp->worker, &udp->parked_timer.entry, 1);
    }
}

static void on_parked_timer(struct wheel_timer *timer)
{
    struct udp_worker *udp = CONTAINER_OF(timer, struct udp_worker, parked_timer);
    struct worker *worker = udp->worker;
    struct udp_parked *parked, *next;
    udp->is_parked_timer_set = false;
    worker_online(worker);
    DL_FOREACH_SAFE (udp->parked, parked, next) {
        if (parked->until_ms == 0) {
            continue;
        }
        struct udp_rule *rule = udp_rule_by_key(worker->proxy, parked->rule->key);
        bool is_pending = false;
        if (rule != NULL && tcp_rule_of(rule->base)->forward != NULL &&
            worker_now(worker) < parked->until_ms) {
            (void)choose_owner(worker, rule, &parked->datagram.path.peer, &is_pending);
        }
        if (is_pending) {
            set_parked_timer(udp);
            continue;
        }
        if (rule != NULL) {
            dispatch(udp, rule, &parked->datagram, DISPATCH_NO_WAIT);
        } else {
            stat_add(&worker->stats, STAT_UDP_UNAVAILABLE, 1);
        }
        parked_free(udp, parked);
    }
}

/* Relaying at once would lose the datagram behind a firewall, and serving it here would activate
 * routes after every start. Returns false if the queue is full. */
static bool await_owner(struct udp_worker *udp, struct udp_rule *rule,
                        const struct datagram *datagram)
{
    /* Half of the queue stays free for the activation that may follow. */
    struct udp_parked *parked =
        udp->parked_bytes < PARKED_BYTES_MAX / 2 ? parked_new(udp, rule, datagram) : NULL;
    if (parked == NULL) {
        return false;
    }
    parked->until_ms = worker_now(udp->worker) + OWNER_WAIT_MS;
    set_parked_timer(udp);
    return true;
}

/* Returns false if this node should serve the datagram itself. */
static bool relay(struct udp_worker *udp, struct udp_rule *rule, const struct datagram *datagram,
                  unsigned flags)
{
    struct worker *worker = udp->worker;
    const struct rule *base = tcp_rule_of(rule->base);
    if (datagram->path.via.sa.sa_family != AF_UNSPEC) {
        count_forward(udp, rule, FORWARD_RECEIVED);
        return false;
    }
    if (base->forward_refuse) {
        count_forward(udp, rule, FORWARD_REFUSED);
        return true;
    }
    bool is_pending = false;
    const struct endpoint *owner = choose_owner(worker, rule, &datagram->path.peer, &is_pending);
    if (is_pending && (flags & DISPATCH_NO_WAIT) == 0 && await_owner(udp, rule, datagram)) {
        return true;
    }
    count_forward(udp, rule, FORWARD_SENT);
    const struct envelope envelope = {
        .kind = ENVELOPE_UDP, .key = rule->key, .datagram = *datagram};
    if (owner != NULL && datagram_hop_relay(worker, &owner->addr, &envelope)) {
        forwarding_count_zone(base->forward, worker->io.idx, owner, HOP_UDP);
    } else {
        count_forward(udp, rule, FORWARD_FAILED);
        stat_add(&worker->stats, STAT_UDP_UNSENT, owner != NULL); /* it is too large */
    }
    return owner != NULL;
}

/* ---- serving ---- */

/* A flow to one of the node's own ports would open another flow, without end. A forged datagram
 * from the port itself would return with every response. */
static bool is_loop(const struct udp_worker *udp, const struct udp_rule *rule,
                    const struct datagram_path *path)
{
    static _Thread_local struct log_limit limit;
    uint32_t suppressed = 0;
    if (addr_compare(&path->peer, &path->local) == 0) {
        return true;
    }
    if (LIKELY(!udp_is_own_source(udp->node, &path->peer)) ||
        (path->via.sa.sa_family != AF_UNSPEC && addr_is_loopback(&path->peer))) {
        return false;
    }
    if (log_limit_pass(&limit, 1, &suppressed)) {
        char text[ADDR_TEXT_MAX];
        log_warn("dropping datagrams: an endpoint is the port of a UdpRoute on this node",
                 "address=%s route=%s more=%u", addr_format(&path->local, text),
                 udp_route_name(rule->base->route), suppressed);
    }
    return true;
}

/* Returns false if the datagram needs a new flow. *ret_avoid is then a reference, or NULL. */
static bool continue_flow(struct udp_flow *flow, const struct udp_rule *rule,
                          const struct datagram *datagram, struct endpoint **ret_avoid)
{
    crash_attribute(flow->rule->crash_subject);
    if (UNLIKELY(flow->rule->route != rule->route)) {
        udp_flow_end(flow, EXCHANGE_END_PROXY, REASON_NONE);
        return false;
    }
    if (UNLIKELY(udp_upstream_is_unfit(flow))) {
        *ret_avoid = flow->endpoint;
        endpoint_ref(*ret_avoid);
        udp_flow_retire(flow);
        return false;
    }
    flow->via = datagram->path.via;
    udp_table_touch(flow);
    return udp_upstream_send(flow, datagram);
}

static void dispatch(struct udp_worker *udp, struct udp_rule *rule, const struct datagram *datagram,
                     unsigned flags)
{
    struct stats *stats = &udp->worker->stats;
    if (UNLIKELY(is_loop(udp, rule, &datagram->path))) {
        stat_add(stats, STAT_UDP_LOOP, 1);
        return;
    }
    struct worker *worker = udp->worker;
    if (UNLIKELY(may_block_clients(worker, worker_settings(worker))) &&
        count_block(worker, client_block_reason(worker, &datagram->path.peer)) != REASON_NONE) {
        stat_add(stats, STAT_UDP_DENIED, 1);
        return;
    }
    if (tcp_rule_of(rule->base)->forward != NULL) {
        if (!relay(udp, rule, datagram, flags) && !await_activation(udp, rule, datagram)) {
            stat_add(stats, STAT_UDP_UNAVAILABLE, 1);
        }
        return;
    }
    struct udp_flow *flow = udp_table_find(udp, &datagram->path);
    struct endpoint *avoid = NULL;
    if (flow == NULL || !continue_flow(flow, rule, datagram, &avoid)) {
        udp_flow_open(udp, rule, datagram, avoid, (flags & DISPATCH_ON_DEMAND) != 0);
        endpoint_unref(avoid);
    }
}

static void receive_for(struct worker *worker, struct udp_rule *rule,
                        const struct datagram *datagram)
{
    if (rule == NULL || worker->stopping) {
        stat_add(&worker->stats, STAT_UDP_UNAVAILABLE, 1);
    } else {
        dispatch(udp_worker_of(worker), rule, datagram, 0);
    }
}

void udp_receive(struct worker *worker, UNUSED void *ctx, const struct datagram *datagram)
{
    receive_for(worker, udp_rule_at(worker->proxy, &datagram->path.local), datagram);
}

void udp_receive_relayed(struct worker *worker, const struct envelope *envelope)
{
    worker_online(worker);
    receive_for(worker, udp_rule_by_key(worker->proxy, envelope->key), &envelope->datagram);
}

void udp_deliver_response(struct worker *worker, const struct envelope *envelope)
{
    const struct datagram *response = &envelope->datagram;
    worker_online(worker);
    const struct udp_rule *rule = udp_rule_at(worker->proxy, &response->path.local);
    if (rule != NULL && rule->key == envelope->key) {
        (void)datagram_hop_deliver(worker, udp_receive, response); /* it counts a drop */
    } else {
        stat_add(&worker->stats, STAT_UDP_UNSENT, 1);
    }
}
