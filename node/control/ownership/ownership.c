/*
 * Wiring of membership, facts, placement and forwarding; see the header.
 */
#include "node/control/ownership/ownership.h"

#include "gossip/core/clock.h"
#include "gossip/net/gossip_net.h"
#include "node/base/capability.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/data_probe.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/owner_roll.h"
#include "node/control/config/settings.h"
#include "node/control/module/module.h"
#include "node/control/ownership/blocked_ports.h"
#include "node/control/ownership/load.h"
#include "node/control/ownership/relay_watch.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/ownership/zone_load.h"
#include "node/control/routing/reservation.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_prompts.h"
#include "node/control/routing/routing_share.h"
#include "node/proxy/api/proxy_clocks.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/api/proxy_relays.h"

#include <inttypes.h>
#include <string.h>

enum {
    MOVE_TICK_MS = 50,
    AVOID_MS = 60000, /* in a large cluster, a running member may not be heard for long */
    LEAVE_MS = 5000,  /* a new owner needs a moment; no longer than a joiner waits */
    DISAGREEMENT_LOG_MS = 30000,
};

struct ownership {
    struct control *control;
    Skein__Pair **labels;
    size_t label_count;
    struct addr data_addr;
    uint64_t self;

    bool ready;
    bool draining;
    bool settled;
    uint64_t ready_ms;
    uint64_t ready_wall_ms;
    struct owner_roll roll;

    uint64_t avoided; /* see ownership_avoid; 0: none */
    uint64_t avoided_ms;

    bool touched;
    uint64_t facts_version; /* that was looked at */
    struct owner_view *view;
    uint64_t view_hash; /* that was told */
    bool view_told;
    bool fact_refused;     /* the log says so */
    uint64_t disagreed_ms; /* since when; 0: all agree */
    bool disagreement_logged;

    struct forward *forward;
    struct proxy *proxy;        /* NULL before ownership_attach */
    struct data_probes *probes; /* NULL until there is a Shard */
    struct relay_watch relays;
    struct load load;
    struct zone_loads zone_loads;
    uv_timer_t moves; /* runs while hosts wait for their turn */
    bool stopped;
};

/* ---- looking ---- */

static const struct object *node_object(const struct ownership *ownership, const char *name)
{
    return objects_find(ownership->control->objects, kind_by_name("Node"), name);
}

static void look_at(const struct ownership *ownership, const struct gossip_member *member,
                    uint64_t now_ms, struct owner_candidate *ret_candidate)
{
    *ret_candidate = (struct owner_candidate){
        .id = member->id,
        .name = member->name,
        .state = member->state,
        .state_ms = now_ms - MIN(now_ms, member->state_since_ms),
        .serves = member->ready,
        .version = member->version,
        /* A member that stays ready is being upgraded in place, and keeps its hosts meanwhile. */
        .fact =
            (member->ready ? facts_last_node : facts_node)(ownership->control->facts, member->id),
    };
    const struct object *object = node_object(ownership, member->name);
    const Skein__NodeSpec *spec =
        object != NULL ? (const Skein__NodeSpec *)object->message->spec : NULL;
    if (spec != NULL) {
        ret_candidate->labels = spec->labels;
        ret_candidate->label_count = spec->n_labels;
    }
}

/* mem_free. */
static struct owner_candidate *look(const struct ownership *ownership, size_t *ret_count)
{
    const struct gossip *core = ownership->control->core;
    uint64_t now_ms = time_mono_ms();
    size_t count = gossip_member_count(core);
    struct owner_candidate *candidates = mem_array(count + 1, sizeof(*candidates));
    for (size_t i = 0; i < count; i++) {
        look_at(ownership, gossip_member_at(core, i), now_ms, &candidates[i]);
    }
    *ret_count = count;
    return candidates;
}

struct owner_view *ownership_preview(const struct ownership *ownership,
                                     const struct object *(*find)(void *arg, const char *name),
                                     void *arg)
{
    size_t count = 0;
    struct owner_candidate *candidates = look(ownership, &count);
    for (size_t i = 0; i < count; i++) {
        const struct object *object = find(arg, candidates[i].name);
        const Skein__NodeSpec *spec = object != NULL ? (const void *)object->message->spec : NULL;
        candidates[i].labels = spec != NULL ? spec->labels : NULL;
        candidates[i].label_count = spec != NULL ? spec->n_labels : 0;
    }
    struct owner_view *view = owner_view_new(candidates, count, ownership->self,
                                             ownership->control->settings->owner_loss_ms);
    mem_free(candidates);
    return view;
}

/* ---- saying ---- */

static void settle(struct ownership *ownership, const struct owner_candidate *candidates,
                   size_t count)
{
    uint32_t join_ms = ownership->control->settings->owner_join_ms;
    uint64_t ready_ms = time_mono_ms() - ownership->ready_ms;
    const struct owner_roll_self self = {
        .id = ownership->self,
        .is_new = !ownership->draining && (!ownership->ready || ready_ms < join_ms),
        .join_ms = join_ms,
        .now_wall_ms = time_wall_ms(),
    };
    owner_roll_observe(&ownership->roll, &self, candidates, count);
    const struct settling settling = {
        .ready_wall_ms = ownership->ready_wall_ms,
        .ready_ms = ready_ms,
        .join_ms = join_ms,
        .self = ownership->self,
        .relieves = ownership->roll.relieves,
    };
    if (ownership->ready && !ownership->draining && !ownership->settled &&
        owner_is_settled(&settling, candidates, count)) {
        ownership->settled = true;
        log_info("this node counts as an owner", "ready_for_ms=%" PRIu64, settling.ready_ms);
    }
}

/* The port is published before it opens, so that peers can use it as soon as they need it. */
static uint16_t published_udp_port(const struct ownership *ownership)
{
    if (ownership->proxy != NULL && !ownership->stopped &&
        proxy_hop_udp_problem(ownership->proxy) != NULL) {
        return 0;
    }
    uint16_t port = ownership->control->resolved->hop_udp_port;
    return port != 0 ? port : addr_port(&ownership->data_addr);
}

static void say(struct ownership *ownership)
{
    const struct node_fact self = {
        .name = ownership->control->settings->node_name,
        .labels = ownership->labels,
        .label_count = ownership->label_count,
        .capacity = ownership->control->settings->capacity,
        .data_addr = ownership->data_addr,
        .udp_port = published_udp_port(ownership),
        .ready = ownership->ready && !ownership->draining,
        .draining = ownership->draining,
        .settled = ownership->settled && !ownership->draining,
        .ready_wall_ms = ownership->ready_wall_ms,
        .awaited = ownership->roll.awaited,
        .awaited_count = ownership->roll.awaited_count,
    };
    int rc =
        facts_publish(ownership->control->facts, ownership->control->core, &self, gossip_net_now());
    if (rc != RC_OK && !ownership->fact_refused) {
        log_error("cannot publish this node's state to its peers", "reason=\"%s\"", rc_text(rc));
    }
    ownership->fact_refused = rc != RC_OK;
}

/* ---- the view ---- */

static enum proxy_locality locality_of(const struct owner_member *member,
                                       const struct owner_member *self)
{
    if (self == NULL || self->zone == NULL || member->zone == NULL) {
        return LOCALITY_UNKNOWN;
    }
    return strcmp(self->zone, member->zone) == 0 ? LOCALITY_SAME_ZONE : LOCALITY_OTHER_ZONE;
}

static void tell_forward(struct ownership *ownership, const struct owner_view *view)
{
    const struct owner_member *self = owner_view_find(view, view->self);
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = &view->members[i];
        bool known = member->data_addr.sa.sa_family != AF_UNSPEC && !member->is_self;
        if (!member->is_self) {
            forward_member(ownership->forward, member->id, known ? &member->data_addr : NULL,
                           member->usable && member->id != ownership->avoided);
            forward_member_locality(ownership->forward, member->id, locality_of(member, self));
        }
    }
    const struct owner_view *old = ownership->view;
    for (size_t i = 0; old != NULL && i < old->count; i++) {
        if (owner_view_find(view, old->members[i].id) == NULL) {
            forward_member(ownership->forward, old->members[i].id, NULL, false);
        }
    }
}

void ownership_avoid(struct ownership *ownership, uint64_t member, uint64_t since_ms)
{
    const struct gossip_member *known = member_with_id(ownership->control->core, member);
    bool is_silent =
        known != NULL && known->heard_ms <= since_ms && time_mono_ms() - since_ms < AVOID_MS;
    uint64_t avoided = is_silent ? member : 0;
    ownership->avoided_ms = since_ms;
    if (avoided != ownership->avoided && !ownership->stopped) {
        ownership->avoided = avoided;
        tell_forward(ownership, ownership->view);
    }
}

static void take_view(struct ownership *ownership, struct owner_view *view)
{
    struct owner_view *old = ownership->view;
    if (old != NULL && old->hash != view->hash) {
        log_info("owners of hosts have changed", "counting=%zu before=%zu members=%zu",
                 view->counting, old->counting, view->count);
    }
    tell_forward(ownership, view);
    ownership->view = view;
    zone_loads_assume(ownership->proxy, view);
    routing_set_owners(ownership->control->routing, view);
    owner_view_free(old);
}

/* Forwarded connections name no sender, so only their source address identifies them. */
static bool shares_ip(const struct owner_view *view, uint64_t id, const struct addr *data_addr)
{
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = &view->members[i];
        struct addr other = member->data_addr;
        if (member->id == id || member->is_dead || other.sa.sa_family == AF_UNSPEC) {
            continue;
        }
        addr_set_port(&other, addr_port(data_addr));
        if (addr_compare(&other, data_addr) == 0) {
            return true;
        }
    }
    return false;
}

static void on_member_lost(void *arg, uint64_t id, const struct addr *data_addr)
{
    const struct ownership *ownership = arg;
    char text[ADDR_TEXT_MAX];
    log_info("aborting forwarded connections with a dead member", "id=%016" PRIx64 " address=%s",
             id, addr_format(data_addr, text));
    proxy_abort_node(ownership->proxy, data_addr, !shares_ip(ownership->view, id, data_addr));
}

/* A firewall may separate the nodes of a Shard whose traffic is never forwarded. */
static bool may_forward_to(void *arg, uint64_t id)
{
    const struct ownership *ownership = arg;
    const struct shards *shards = routing_shards(ownership->control->routing);
    const struct owner_member *member = owner_view_find(ownership->view, id);
    if (member == NULL || member->is_self || !member->usable) {
        return false;
    }
    for (size_t i = 0; i < shards->count; i++) {
        if (((shards->isolating | shards->owners_only) >> i & 1) == 0 &&
            shard_selects_member(shards->list[i], member)) {
            return true;
        }
    }
    return false;
}

/* Runs once a second, and when a probe has a new result. */
static void avoid_unreachable(void *arg)
{
    const struct ownership *ownership = arg;
    struct gossip *core = ownership->control->core;
    if (ownership->proxy == NULL || ownership->stopped) {
        return;
    }
    blocked_ports_publish(core, ownership->probes, ownership->proxy);
    for (size_t i = 0; ownership->probes != NULL && i < ownership->view->count; i++) {
        const struct owner_member *member = &ownership->view->members[i];
        bool outbound = data_probes_is_unreachable(ownership->probes, member->id);
        bool inbound = member->is_running &&
                       blocked_ports_has(core, FORWARDING_TCP, member->id, ownership->self);
        /* A suspect keeps its open connections, but a new one would only wait for its timeout. */
        forward_member_reachable(ownership->forward, member->id,
                                 !data_probes_cannot_connect(ownership->probes, member->id));
        if ((outbound || inbound) && member->data_addr.sa.sa_family != AF_UNSPEC) {
            proxy_abort_silent(ownership->proxy, &member->data_addr, inbound);
        }
    }
}

static const struct data_probe_ops probe_ops = {
    .on_lost = on_member_lost,
    .on_change = avoid_unreachable,
    .is_needed = may_forward_to,
};

/* Forwarded connections can outlast the last Shard, so probing stays on. */
static void probe_members(struct ownership *ownership, const struct owner_candidate *candidates,
                          size_t count)
{
    if (ownership->probes == NULL && ownership->proxy != NULL && !ownership->stopped &&
        routing_shards(ownership->control->routing)->count > 0) {
        ownership->probes = data_probes_new(&ownership->control->loop, &probe_ops, ownership);
    }
    if (ownership->probes != NULL) {
        data_probes_update(ownership->probes, candidates, count);
    }
}

/* For datagrams that belong to other nodes. */
static void publish_members(const struct ownership *ownership,
                            const struct owner_candidate *candidates, size_t count)
{
    static const struct node_fact no_fact;
    struct proxy_member *members = mem_array(count + 1, sizeof(*members));
    size_t used = 0;
    for (const struct owner_candidate *at = candidates; at < candidates + count; at++) {
        if (at->id != ownership->self) {
            const struct node_fact *fact = at->fact != NULL ? at->fact : &no_fact;
            members[used++] = (struct proxy_member){
                .name = at->name,
                .hop_addr = fact->data_addr,
                .udp_port = fact->udp_port,
                .reads_siv =
                    at->version != NULL && version_supports(at->version, CAPABILITY_SIV_ENVELOPES),
                .is_running = at->state == MEMBER_ALIVE || at->state == MEMBER_SUSPECT,
            };
        }
    }
    proxy_set_members(ownership->proxy, members, used);
    mem_free(members);
}

static void refresh(struct ownership *ownership)
{
    size_t count = 0;
    struct owner_candidate *candidates = look(ownership, &count);
    settle(ownership, candidates, count);
    mem_free(candidates);
    say(ownership); /* our own fact is heard like all others */
    candidates = look(ownership, &count);
    struct owner_view *view = owner_view_new(candidates, count, ownership->self,
                                             ownership->control->settings->owner_loss_ms);
    probe_members(ownership, candidates, count);
    if (ownership->proxy != NULL && !ownership->stopped) {
        publish_members(ownership, candidates, count);
    }
    mem_free(candidates);
    ownership->touched = false;
    ownership->facts_version = facts_version(ownership->control->facts);
    if (owner_view_equal(view, ownership->view)) {
        owner_view_free(view);
    } else {
        reservation_outdate(ownership->control); /* a preview borrows the view */
        take_view(ownership, view);
    }
    if (ownership->probes != NULL && ownership->proxy != NULL) { /* there has been a Shard */
        relay_watch_update(&ownership->relays, ownership->control, ownership->view);
    }
}

/* Peers that place from something else: for a moment that is the way of news. */
static bool is_alone(const struct ownership *ownership)
{
    const struct owner_view *view = ownership->view;
    for (size_t i = 0; ownership->view_told && i < view->count; i++) {
        const struct node_fact *fact = facts_node(ownership->control->facts, view->members[i].id);
        if (view->members[i].usable && !view->members[i].is_self && fact != NULL &&
            fact->has_view && fact->view_hash != ownership->view_hash) {
            return true;
        }
    }
    return false;
}

static void watch_agreement(struct ownership *ownership)
{
    uint64_t now_ms = time_mono_ms();
    if (!is_alone(ownership)) {
        ownership->disagreed_ms = 0;
        ownership->disagreement_logged = false;
    } else if (ownership->disagreed_ms == 0) {
        ownership->disagreed_ms = now_ms;
    } else if (now_ms - ownership->disagreed_ms > DISAGREEMENT_LOG_MS &&
               !ownership->disagreement_logged) {
        ownership->disagreement_logged = true;
        log_warn("nodes do not agree on who owns which hosts", "for_ms=%" PRIu64,
                 now_ms - ownership->disagreed_ms);
    }
}

static void tell_view(struct ownership *ownership)
{
    uint64_t hash = routing_owners_hash(ownership->control->routing);
    if (ownership->view_told && hash == ownership->view_hash) {
        return;
    }
    if (facts_publish_view(ownership->control->core, hash, gossip_net_now()) == RC_OK) {
        ownership->view_hash = hash;
        ownership->view_told = true;
    }
}

/* ---- turns ---- */

/* Only makes the loop turn: ownership_turn has the work. */
static void on_move(uv_timer_t *timer)
{
    struct ownership *ownership = timer->data;
    if (!routing_shards_turn(ownership->control->routing, time_mono_ms())) {
        (void)uv_timer_stop(timer);
    }
}

static void ownership_touch(void *self)
{
    struct ownership *ownership = self;
    ownership->touched = true;
}

/* Labels decide exposure, so they take effect with the write. */
static void ownership_object_changed(void *self, const struct objects_change *change)
{
    const struct object *object = change->now != NULL ? change->now : change->before;
    if (object->kind->descriptor == &skein__node__descriptor) {
        ownership_touch(self);
    }
}

/* Lists only the members whose clocks differ from this node's, which normally are none. */
static void member_clocks_publish(const struct gossip *core, struct facts *facts,
                                  struct proxy *proxy)
{
    if (proxy == NULL) {
        return;
    }
    int64_t base_ms = gossip_clock_base_ms(core);
    struct proxy_clock *clocks = NULL;
    size_t count = 0;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        const struct node_fact *fact =
            gossip_clock_differs(core, member) ? facts_node(facts, member->id) : NULL;
        if (fact == NULL || addr_port(&fact->data_addr) == 0) {
            continue;
        }
        struct proxy_clock clock = {fact->data_addr, base_ms + member->clock_offset_ms};
        clocks = mem_grow(clocks, count + 2, sizeof(*clocks));
        clocks[count++] = clock;
        addr_set_port(&clock.addr, fact->udp_port);
        clocks[count++] = clock;
    }
    proxy_set_clocks(proxy, base_ms, clocks, count);
    mem_free(clocks);
}

static void ownership_turn(void *self, struct control *control)
{
    struct ownership *ownership = self;
    member_clocks_publish(control->core, control->facts, control->proxy);
    if (ownership->touched || ownership->facts_version != facts_version(control->facts)) {
        refresh(ownership);
    }
    egress_turn(control->routing, control->core, facts_version(control->facts), gossip_net_now());
    routing_flush_early(control->routing);
    if (routing_is_flushing(control->routing)) {
        control_wake(control, 0);
        return;
    }
    tell_view(ownership);
    if (routing_shards_moving(control->routing) &&
        !uv_is_active((const uv_handle_t *)&ownership->moves)) {
        (void)uv_timer_start(&ownership->moves, on_move, MOVE_TICK_MS, MOVE_TICK_MS);
    }
}

static void ownership_tick(void *self, struct control *control)
{
    struct ownership *ownership = self;
    facts_expire(control->facts, time_mono_ms());
    refresh(ownership);
    ownership_avoid(ownership, ownership->avoided, ownership->avoided_ms);
    avoid_unreachable(ownership);
    watch_agreement(ownership);
    routing_shards_tick(control->routing);
    routing_prompt_lookups(control->routing);
    forward_tick(ownership->forward);
    load_tick(&ownership->load, control->routing, control->core);
    zone_loads_tick(&ownership->zone_loads, ownership->proxy, control->core, ownership->view);
}

const struct owner_view *ownership_view(const struct ownership *ownership)
{
    return ownership->view;
}

/* ---- states of this node ---- */

static void become_ready(struct ownership *ownership)
{
    ownership->ready = true;
    ownership->ready_ms = time_mono_ms();
    ownership->ready_wall_ms = time_wall_ms();
    ownership->touched = true;
}

void ownership_drain(struct ownership *ownership)
{
    ownership->draining = true;
    ownership->settled = false;
    routing_shards_keep(ownership->control->routing, true);
    refresh(ownership); /* at once: peers are to take over */
}

void ownership_undrain(struct ownership *ownership)
{
    ownership->draining = false;
    routing_shards_keep(ownership->control->routing, false);
    become_ready(ownership);
}

void ownership_join_now(struct ownership *ownership)
{
    if (!ownership->settled) {
        ownership->settled = ownership->touched = true;
        log_info("this node counts as an owner", "reason=\"%s\"", "a Shard has no owner as fit");
    }
}

struct forward *ownership_forward(struct ownership *ownership)
{
    return ownership->forward;
}

static void ownership_attach(void *self, struct control *control)
{
    struct ownership *ownership = self;
    member_clocks_publish(control->core, control->facts, control->proxy);
    proxy_hop_addr(control->proxy, &ownership->data_addr);
    ownership->proxy = control->proxy;
    forward_attach(ownership->forward, control->proxy);
    zone_loads_assume(control->proxy, ownership->view);
    become_ready(ownership); /* what is its own when a cluster starts is there from the start */
    refresh(ownership);
    /* A successor serves in this turn. Otherwise share_awaits_verdicts waits for the slices. */
    (control->is_successor ? routing_attach : routing_begin_attach)(control->routing,
                                                                    control->proxy);
}

void ownership_resume(struct ownership *ownership, const struct addr *data_addr)
{
    ownership->data_addr = *data_addr;
    ownership->settled = true;
    become_ready(ownership);
    refresh(ownership);
}

/* ---- life ---- */

static int on_activate_host(void *ctx, const char *host)
{
    struct ownership *ownership = ctx;
    return routing_demand_host(ownership->control->routing, host);
}

static int on_activate_tcp(void *ctx, uint32_t port_key)
{
    struct ownership *ownership = ctx;
    return routing_demand_tcp(ownership->control->routing, port_key);
}

static const struct forward_ops forward_ops = {
    .activate_host = on_activate_host,
    .activate_tcp = on_activate_tcp,
};

static int ownership_new(struct control *control, struct err_info *err)
{
    Skein__Pair **labels = NULL;
    size_t label_count = 0;
    int rc = labels_parse(control->settings->node_labels, &labels, &label_count, err);
    if (rc != RC_OK) {
        return err_prefix(err, rc, "node.labels");
    }
    struct ownership *ownership = mem_new(sizeof(*ownership));
    ownership->control = control;
    ownership->labels = labels;
    ownership->label_count = label_count;
    ownership->self = gossip_origin(control->core).node;
    (void)uv_timer_init(&control->loop, &ownership->moves); /* cannot fail */
    ownership->moves.data = ownership;
    ownership->forward = forward_new(&control->loop, &forward_ops, ownership);
    routing_use_forward(control->routing, ownership->forward);
    routing_shards_leave(control->routing,
                         MIN((uint64_t)control->settings->owner_join_ms + 1, (uint64_t)LEAVE_MS));
    refresh(ownership);
    control->ownership = ownership;
    return RC_OK;
}

static void ownership_stop(void *self)
{
    struct ownership *ownership = self;
    if (!ownership->stopped) {
        ownership->stopped = true;
        uv_close((uv_handle_t *)&ownership->moves, NULL); /* freed after the loop has run out */
        data_probes_free(ownership->probes);
        ownership->probes = NULL;
    }
}

void ownership_stop_forward(struct ownership *ownership)
{
    if (ownership != NULL) {
        forward_free(ownership->forward);
        ownership->forward = NULL;
        ownership->proxy = NULL;
    }
}

static void ownership_free(void *self)
{
    struct ownership *ownership = self;
    owner_view_free(ownership->view);
    owner_roll_deinit(&ownership->roll);
    relay_watch_deinit(&ownership->relays);
    zone_loads_deinit(&ownership->zone_loads);
    labels_free(ownership->labels, ownership->label_count);
    mem_free(ownership);
}

/* ---- what is counted ---- */

static void ownership_metrics(const void *self, struct buf *out)
{
    const struct ownership *ownership = self;
    uint64_t for_ms = ownership->disagreed_ms != 0 ? time_mono_ms() - ownership->disagreed_ms : 0;
    text_gauge_real(out, "skein_owner_view_disagreement_seconds",
                    "Time for which a live peer has disagreed with this node about host ownership.",
                    (double)for_ms / 1000.0);
    text_gauge(out, "skein_owner_members", "Members that count as owners, as this node sees it.",
               ownership->view->counting);
    text_gauge(out, "skein_owner_settled", "1 while this node counts as an owner.",
               ownership->settled && !ownership->draining);
    routing_shards_metrics(ownership->control->routing, out);
    forward_metrics(ownership->forward, out);
}

MODULE(ownership) = {
    .start = ownership_new,
    .attach = ownership_attach,
    .members_changed = ownership_touch,
    .object_changed = ownership_object_changed,
    .turn = ownership_turn,
    .tick = ownership_tick,
    .metrics = ownership_metrics,
    .stop = ownership_stop,
    .free = ownership_free,
};
