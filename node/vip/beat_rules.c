/*
 * Turns a bucket table into the kernel's rules, and probes the paths that they use.
 */
#include "node/vip/beat_int.h"

#include "node/vip/steering/steer_probe.h"

enum {
    RETRY_MS = 1000,
    ROUND_MS = 100,
    ROUNDS = 7,       /* in which each node is probed once; a new node more often */
    ROUND_PORTS = 64, /* of all its nodes together, if there are enough rounds */
};

bool beat_rules_reach(struct beat_thread *thread, const struct beat_place *place,
                      const struct share_row *row, struct steer_node *ret_node)
{
    const struct beat_route *route = beat_route_find(thread, row->id);
    sa_family_t family = place->at.addr.sa.sa_family;
    if (row->addr.sa.sa_family == family && place->at.ifindex != 0) {
        *ret_node = (struct steer_node){.addr = row->addr, .ifindex = place->at.ifindex};
        return true;
    }
    if (route == NULL || route->addr.sa.sa_family != family ||
        !vip_net_is_near(thread->net, &route->addr)) {
        return false;
    }
    *ret_node = (struct steer_node){.addr = route->addr};
    return true;
}

static bool is_dead_end(const struct share_row *row)
{
    return row->state == SHARE_OLD_RELEASE || row->state == SHARE_NO_RULES;
}

static void add_node(struct beat_thread *thread, const struct beat_place *place,
                     const struct share_row *row, struct beat_layout *layout)
{
    struct steer_plan *plan = &layout->plan;
    uint8_t at = plan->node_count;
    bool is_self = row->id == thread->config.is.self;
    if (!beat_rules_reach(thread, place, row, &plan->nodes[at]) && !is_self) {
        return;
    }
    if (is_dead_end(row)) {
        plan->nodes[at].role = row->state == SHARE_OLD_RELEASE ? STEER_OLD_RELEASE : STEER_DEAD_END;
    } else if (row->state == SHARE_SILENT) {
        plan->nodes[at].role = row->is_absent ? STEER_ABSENT : STEER_SILENT;
    } else if (row->state == SHARE_NO_PASSING && row->is_filtered) {
        plan->nodes[at].role = STEER_ABSENT;
    }
    plan->self = is_self ? at : plan->self;
    layout->ids[plan->node_count++] = row->id;
    for (size_t bucket = 0; bucket <= STEER_REST; bucket++) {
        plan->buckets[bucket].keepers |= (uint32_t)bucket_set_has(&row->keeps, bucket) << at;
        if (bucket_set_has(&row->owns, bucket)) {
            plan->buckets[bucket].owner = at;
        }
    }
}

static void lay_out(struct beat_thread *thread, const struct beat_place *place,
                    const struct share_table *table, struct beat_layout *layout)
{
    const struct share_row self = {.id = thread->config.is.self};
    struct steer_plan *plan = &layout->plan;
    bool has_self = share_table_find(table, self.id) != NULL;
    *layout = (struct beat_layout){.plan = {.address = place->at.addr,
                                            .ifindex = place->at.ifindex,
                                            .spread = table->spread,
                                            .is_multipath = table->is_multipath,
                                            .udp_routes = place->offer.udp_routes}};
    vip_net_siblings(thread->net, &plan->address, plan->ifindex, plan->siblings,
                     STEER_SIBLINGS_MAX);
    for (size_t bucket = 0; bucket <= STEER_REST; bucket++) {
        plan->buckets[bucket].owner = STEER_NODES_MAX;
    }
    for (size_t i = 0; i <= table->count; i++) {
        if (!has_self && (i == table->count || table->rows[i].id > self.id)) {
            add_node(thread, place, &self, layout);
            has_self = true;
        }
        if (i < table->count && (!is_dead_end(&table->rows[i]) || table->rows[i].id == self.id)) {
            add_node(thread, place, &table->rows[i], layout);
        }
    }
    for (size_t i = 0; i < table->count; i++) {
        if (is_dead_end(&table->rows[i]) && table->rows[i].id != self.id) {
            add_node(thread, place, &table->rows[i], layout);
        }
    }
    for (size_t bucket = 0; bucket <= STEER_REST; bucket++) {
        if (plan->buckets[bucket].owner == STEER_NODES_MAX) { /* it is out of reach */
            plan->buckets[bucket].owner = plan->self;
        }
    }
}

/*
 * The holder has given this node's buckets away, so new UDP flows return to the holder. A router
 * may still send clients here. They follow the last table, as far as its nodes answer.
 */
static void adapt_to_stale_table(const struct beat_forwarding *item, struct beat_layout *layout)
{
    const struct share_table *table = &item->share->table;
    struct steer_plan *plan = &layout->plan;
    uint8_t holder = plan->self;
    for (uint8_t i = 0; i < plan->node_count; i++) {
        if (layout->ids[i] == table->version.author) {
            holder = i;
        }
        if (table->is_multipath && i != plan->self && plan->nodes[i].role != STEER_ABSENT) {
            bool is_lost = (item->checkup.lost_nodes >> i & 1) != 0;
            plan->nodes[i].role = is_lost ? STEER_ABSENT : STEER_SILENT;
        }
    }
    for (size_t i = 0; i <= STEER_REST; i++) {
        uint8_t *owner = &plan->buckets[i].owner;
        if (!table->is_multipath) {
            *owner = holder; /* the listed owner may be silent too */
        } else if (plan->nodes[*owner].role == STEER_ABSENT) {
            *owner = plan->self;
        }
    }
}

void beat_rules_lay_out(struct beat_thread *thread, const struct beat_place *place,
                        const struct beat_forwarding *item, struct beat_layout *layout)
{
    lay_out(thread, place, &item->share->table, layout);
    if (share_is_stale(item->share, thread->now_ms)) {
        adapt_to_stale_table(item, layout);
    }
}

void beat_rules_apply(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item)
{
    struct sharing *share = item->share;
    struct beat_layout layout;
    if (thread->now_ms < item->retry_ms) {
        return;
    }
    beat_rules_lay_out(thread, place, item, &layout);
    share->local.has_rules =
        vip_net_permits(thread->net, &place->at.addr, place->at.ifindex, NULL) == RC_OK &&
        steer_apply(&thread->steers, &layout.plan, NULL) == RC_OK;
    if (!share->local.has_rules && item->retry_ms == 0 && !share->local.offer.is_shared) {
        beat_event(thread, CLAIM_EVENT_RESETS, item->key, 0, CLAIM_NO_RULE);
    }
    /* A kernel that has the address without the rules resets the connections of other nodes. */
    for (size_t i = 0; thread->steers.is_open && i < STEER_FDS; i++) {
        vip_net_lend(thread->net, thread->steers.fds[i]);
    }
    item->retry_ms = share->local.has_rules ? 0 : thread->now_ms + RETRY_MS;
}

static bool is_lossy(const struct share_health *health)
{
    uint8_t percent = health->evidence.measures[SYMPTOM_LARGE_LOSS].longer.percent;
    return percent > 0 && percent < 100;
}

void beat_rules_probe(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item)
{
    struct sharing *share = item->share;
    struct steer_verdict verdicts[STEER_NODES_MAX];
    struct beat_layout layout;
    uint32_t targets = 0, silent = 0;
    if (!share_is_author(share) || !share->local.has_rules || share->table.spread.port_count == 0 ||
        thread->now_ms < item->probe_ms) {
        return;
    }
    size_t round = item->probe_round++;
    size_t groups = share->table.count * share->table.port_count / ROUND_PORTS + 1;
    groups = MIN(groups, (size_t)ROUNDS);
    item->probe_ms = thread->now_ms + ROUND_MS;
    lay_out(thread, place, &share->table, &layout);
    layout.plan.spread.port_count = (uint32_t)share->table.port_count;
    for (size_t i = 0; i < share->table.port_count; i++) {
        layout.plan.spread.ports[i] = share->table.ports[i].port;
    }
    for (size_t i = 0; i < layout.plan.node_count; i++) {
        const struct share_row *row = share_table_find(&share->table, layout.ids[i]);
        enum share_state state = row->state;
        /* A lossy path needs more probes, so that it is not taken for a blocked one. */
        const struct share_peer *peer = share_peer_of(share, row->id, thread->now_ms);
        bool is_unsure = state == SHARE_PROBING || is_lossy(&share->local.health) ||
                         is_lossy(&peer->report.health) ||
                         (state == SHARE_NO_PASSING && bucket_set_count(&row->keeps) > 0);
        silent |= (uint32_t)(state == SHARE_SILENT) << i;
        if (i != layout.plan.self && state <= SHARE_NO_REPLY &&
            round % (is_unsure ? groups : ROUNDS) == i % groups) {
            targets |= UINT32_C(1) << i;
        }
    }
    if ((targets | silent) == 0) {
        return;
    }
    if (steer_probe(&thread->steers, &layout.plan, targets, silent, verdicts, NULL) != RC_OK) {
        share_probes_missed(share, thread->now_ms);
        return;
    }
    for (size_t i = 0; i < layout.plan.node_count; i++) {
        if (((targets | silent) >> i & 1) != 0) {
            share_probed(share, layout.ids[i], &verdicts[i], thread->now_ms);
        }
    }
}
