/*
 * The probes that every node of a shared address sends: echoes that test its own link, and port
 * probes for the holder, which no other node would test. Their timing also reveals pauses.
 */
#include "node/vip/beat_int.h"

#include "node/base/hash.h"

enum {
    ROUND_MS = 200, /* on average, for up to ROUND_ADDRESSES addresses */
    ROUND_ADDRESSES = 4,
    LATE_MS = 20,
    PAUSE_ROUNDS_MAX = 6, /* so that one long pause is no symptom */
    HOLDER_ROUNDS = 3,
    EVIDENCE_AGE_MS = 2500,
    LOST_ROUNDS = 5,
    GATEWAY_WAIT_MS = 30,
    GATEWAY_LOSSES = 3,
};

static uint64_t round_ms(const struct beat_thread *thread)
{
    uint64_t shared = 0;
    for (size_t i = 0; i < thread->place_count; i++) {
        shared += thread->places[i].offer.is_shared;
    }
    /* An answer must still be valid in the next rounds. */
    return MIN(MAX(ROUND_MS * shared / ROUND_ADDRESSES, (uint64_t)ROUND_MS), 3UL * ROUND_MS);
}

/* Rounds begin at random times, so the late ones estimate the time in which nothing runs. */
static void count_pauses(struct beat_checkup *checkup, uint64_t now_ms)
{
    uint64_t late_ms = checkup->due_ms != 0 ? now_ms - checkup->due_ms : 0;
    for (uint64_t i = 0; i <= late_ms / ROUND_MS && i < PAUSE_ROUNDS_MAX; i++) {
        symptom_history_add(&checkup->pauses, late_ms >= LATE_MS);
    }
    if (late_ms >= ROUND_MS) { /* answers may have expired */
        checkup->partner = checkup->holder = checkup->stale_ms = 0;
    }
}

static bool can_echo(const struct share_row *row)
{
    return row->state != SHARE_SILENT && row->state < SHARE_NO_RULES;
}

/* A node keeps its partner until an echo is lost, so only its own faults cause lasting loss. */
static size_t choose_partner(const struct beat_forwarding *item, const struct beat_layout *layout)
{
    const struct beat_checkup *checkup = &item->checkup;
    const struct steer_plan *plan = &layout->plan;
    bool has_lost = ((checkup->small.failures | checkup->large.failures) & 1) != 0;
    size_t first = plan->self;
    for (size_t i = 0; i < plan->node_count; i++) {
        if (layout->ids[i] == checkup->partner) {
            first = i + (has_lost && checkup->has_same_partner);
        }
    }
    for (size_t i = first; i < first + plan->node_count; i++) {
        size_t at = i % plan->node_count;
        if (at != plan->self && can_echo(share_table_find(&item->share->table, layout->ids[at]))) {
            return at;
        }
    }
    return plan->self;
}

static void test_link(struct beat_thread *thread, struct beat_forwarding *item,
                      const struct beat_layout *layout)
{
    struct beat_checkup *checkup = &item->checkup;
    struct share_health *health = &item->share->local.health;
    size_t at = choose_partner(item, layout);
    const struct share_row *row = share_table_find(&item->share->table, layout->ids[at]);
    struct steer_echoes echoes = {0};
    if (at == layout->plan.self ||
        steer_echo(&thread->steers, &layout->plan, at, MIN(health->mtu, row->mtu), checkup->serial,
                   &echoes) != RC_OK) {
        checkup->small = checkup->large = (struct symptom_history){0};
        checkup->partner = 0;
    } else {
        if (checkup->partner != 0) {
            symptom_history_add(&checkup->small, !echoes.has_small);
            symptom_history_add(&checkup->large, !echoes.has_large);
        }
        checkup->has_same_partner = checkup->partner == row->id;
        checkup->partner = row->id;
    }
    health->is_filtered = echoes.is_filtered;
}

/* Both nodes of a pair lose the same echoes. The gateway shows whose link is at fault. */
static bool needs_gateway(const struct beat_forwarding *item)
{
    size_t partners = 0;
    for (size_t i = 0; i < item->share->table.count; i++) {
        const struct share_row *row = &item->share->table.rows[i];
        partners += row->id != item->share->self && can_echo(row);
    }
    uint8_t percent = symptom_history_measure(&item->checkup.small).longer.percent;
    return partners == 1 && percent > 0 && percent < 100;
}

static void probe_gateway(struct beat_thread *thread, int ifindex, struct beat_forwarding *item)
{
    static const struct addr families[] = {{.sa.sa_family = AF_INET}, {.sa.sa_family = AF_INET6}};
    for (size_t i = 0; i < ARRAY_LEN(families) && needs_gateway(item); i++) {
        if (vip_net_probe_gateway(thread->net, &families[i], ifindex, item->key, GATEWAY_WAIT_MS,
                                  thread->now_ms) == RC_OK) {
            vip_net_repeat_probe(thread->net, item->key, UINT32_MAX, thread->now_ms); /* never */
            return;
        }
    }
    item->checkup.gateway = (struct symptom_history){0};
}

bool beat_checkup_probed(struct beat_thread *thread, uint64_t id, bool has_responded)
{
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        if (thread->forwardings[i].key == id) {
            symptom_history_add(&thread->forwardings[i].checkup.gateway, !has_responded);
            return true;
        }
    }
    return false;
}

static void measure_link(const struct beat_forwarding *item, struct share_health *health)
{
    const struct beat_checkup *checkup = &item->checkup;
    struct symptom_measure *loss = &health->evidence.measures[SYMPTOM_LOSS];
    int losses = __builtin_popcount(checkup->gateway.failures);
    symptom_measure_echoes(&checkup->small, &checkup->large, &health->evidence);
    health->loses_small_echoes = loss->longer.percent > 0;
    if (checkup->gateway.count > 0 && losses == 0) {
        loss->recent.percent = loss->longer.percent = 0;
    } else if (needs_gateway(item) && losses < GATEWAY_LOSSES) {
        *loss = (struct symptom_measure){0};
    }
}

/* While a port is blocked elsewhere, a handover for another port could only lead to the next. */
static bool has_blocked_port(const struct share_table *table)
{
    bool found = false;
    for (size_t i = 0; i < table->port_count; i++) {
        found |= table->ports[i].state == SHARE_PORT_BLOCKED;
    }
    return found;
}

static void probe_holder(struct beat_thread *thread, struct beat_forwarding *item,
                         struct beat_layout *layout)
{
    struct beat_checkup *checkup = &item->checkup;
    struct share_local *local = &item->share->local;
    struct steer_verdict verdicts[STEER_NODES_MAX];
    uint32_t holder = 0;
    for (size_t i = 0; i < layout->plan.node_count; i++) {
        holder |= (uint32_t)(layout->ids[i] == local->holder && i != layout->plan.self) << i;
    }
    struct steer_spread *spread = &layout->plan.spread;
    uint32_t required = MIN(local->offer.required_ports, spread->port_count);
    if (has_blocked_port(&item->share->table)) {
        spread->port_count = required;
    }
    if (holder == 0 ||
        steer_probe(&thread->steers, &layout->plan, holder, 0, verdicts, NULL) != RC_OK) {
        checkup->holder = 0;
        return;
    }
    const struct steer_verdict *verdict = &verdicts[__builtin_ctz(holder)];
    uint64_t ports = share_ports_digest(spread);
    if (checkup->holder != local->holder || checkup->ports != ports ||
        verdict->path == STEER_PATH_NO_PASSING) {
        checkup->ports = ports;
        checkup->holder = local->holder;
        checkup->holder_ms = thread->now_ms;
    }
    bool is_final = thread->now_ms >= checkup->holder_ms + STEER_PROBE_VALID_MS;
    /* A route's listener may be too busy to reply, which is no fault of the node. */
    bool works = verdict->path >= STEER_PATH_NO_REPLY;
    for (size_t i = 0; i < required; i++) {
        works &= verdict->works[i];
    }
    local->health.reaches_holder = works;
    local->health.holder_port = is_final && !works ? verdict->port : (struct steer_port){0};
}

/* Without a holder, a node that gets packets from a router must find the dead nodes itself. */
static void probe_all(struct beat_thread *thread, struct beat_checkup *checkup,
                      const struct steer_plan *plan)
{
    struct steer_verdict verdicts[STEER_NODES_MAX];
    uint64_t lost_ms = LOST_ROUNDS * round_ms(thread);
    if (steer_probe(&thread->steers, plan, 0, UINT32_MAX, verdicts, NULL) != RC_OK ||
        checkup->stale_ms == 0) {
        checkup->stale_ms = thread->now_ms;
    }
    if (thread->now_ms >= checkup->stale_ms + lost_ms) {
        checkup->lost_nodes = 0;
        for (size_t i = 0; i < plan->node_count; i++) {
            checkup->lost_nodes |= (uint32_t)(verdicts[i].silent_ms >= lost_ms) << i;
        }
    }
}

static void run_round(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item)
{
    struct beat_checkup *checkup = &item->checkup;
    struct beat_layout layout;
    uint64_t period_ms = round_ms(thread);
    count_pauses(checkup, thread->now_ms);
    checkup->serial++;
    checkup->due_ms = thread->now_ms + period_ms / 2 +
                      hash_mix64(thread->config.is.seed + checkup->serial) % period_ms;
    beat_rules_lay_out(thread, place, item, &layout);
    item->share->local.health.mtu = steer_link_mtu(&thread->steers, place->at.ifindex);
    test_link(thread, item, &layout);
    probe_gateway(thread, place->at.ifindex, item);
    if (item->share->table.is_multipath && share_is_stale(item->share, thread->now_ms)) {
        probe_all(thread, checkup, &layout.plan);
        checkup->holder = 0;
        return;
    }
    checkup->stale_ms = checkup->lost_nodes = 0;
    if (checkup->serial % (HOLDER_ROUNDS * (uint64_t)ROUND_MS / period_ms) == 0) {
        probe_holder(thread, item, &layout);
    }
}

void beat_checkup_run(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item)
{
    struct beat_checkup *checkup = &item->checkup;
    struct sharing *share = item->share;
    struct share_health *health = &share->local.health;
    /* Other nodes answer only the probes of a node that has a row. */
    bool is_known = share_table_find(&share->table, share->self) != NULL;
    if (!place->offer.is_shared || !is_known || !share->local.has_rules ||
        share->table.spread.port_count == 0) {
        *checkup = (struct beat_checkup){.serial = checkup->serial};
        *health = (struct share_health){0};
        return;
    }
    if (thread->now_ms >= checkup->due_ms) {
        run_round(thread, place, item);
    }
    if (checkup->holder != share->local.holder) {
        health->reaches_holder = false;
        health->holder_port.number = 0;
    }
    health->evidence = place->offer.evidence;
    if (thread->now_ms >= place->offer.evidence_ms + EVIDENCE_AGE_MS) {
        health->evidence = (struct symptom_evidence){.load = place->offer.evidence.load};
    }
    health->evidence.measures[SYMPTOM_PAUSES] = symptom_history_measure(&checkup->pauses);
    measure_link(item, health);
}
