/*
 * Runs the bucket tables (share.h) of shared addresses, and of addresses that have moved.
 *
 * A node that may have connections of an address that it does not hold has that address on `lo`.
 * For a multipath address it has a local route instead, and the address only to have it announced.
 */
#include "node/vip/beat_int.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"

enum {
    CHECK_MS = 250,
    ADD_RETRY_MS = 1000,
    TURN_MS = 5,      /* after which heartbeats come before further addresses */
    DELETED_MS = 500, /* lets an address that has become anycast take over the connections */
    FAILOVER_TABLES_MAX = 256,
    REBALANCE_ROWS_MAX = 8,
};

static struct beat_forwarding *find_item(const struct beat_thread *thread, uint64_t key)
{
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        if (thread->forwardings[i].key == key) {
            return unconst(&thread->forwardings[i]);
        }
    }
    return NULL;
}

static struct sharing *find_share(const struct beat_thread *thread, uint64_t key)
{
    const struct beat_forwarding *item = find_item(thread, key);
    return item != NULL ? item->share : NULL;
}

static void end_share(struct beat_thread *thread, struct beat_forwarding *item)
{
    steer_end(&thread->steers, &item->addr);
    thread->share_count -= item->share != NULL;
    thread->dirty = true;
    item->checkup = (struct beat_checkup){0};
    MEM_FREE(item->share);
}

static void drop_quiet(struct beat_thread *thread, const struct beat_forwarding *item)
{
    if (vip_net_is_quiet(thread->net, &item->addr)) {
        (void)vip_net_drop(thread->net, &item->addr, NULL); /* it may be gone already */
    }
}

/* Returns NULL if this node cannot take part. */
static struct beat_forwarding *open_item(struct beat_thread *thread, const struct beat_place *place)
{
    if (place == NULL || thread->net == NULL) {
        return NULL;
    }
    struct beat_forwarding *item = thread->forwardings;
    const struct beat_forwarding *end = item + thread->forwarding_count;
    while (item < end && addr_compare(&item->addr, &place->at.addr) != 0) {
        item++;
    }
    if (item == thread->forwardings + ARRAY_LEN(thread->forwardings)) {
        return NULL;
    }
    if (item == end) {
        thread->forwarding_count++;
        *item = (struct beat_forwarding){.addr = place->at.addr};
    } else if (item->key != place->key) {
        end_share(thread, item); /* another object has the address now */
    }
    item->key = place->key;
    thread->forward_due_ms = item->due_ms = 0;
    return item;
}

static void send_message(void *ctx, uint64_t to, const uint8_t *bytes, size_t len)
{
    struct beat_thread *thread = ctx;
    for (size_t i = 0; i < thread->route_count; i++) {
        const struct beat_route *route = &thread->routes[i];
        if (route->has_reports && (route->id == to || (to == 0 && route->is_up))) {
            beat_send_bytes(thread, route->id, BEAT_TYPE_SHARE, bytes, len);
        }
    }
}

static void refresh_local(const struct beat_thread *thread, const struct beat_place *place,
                          struct sharing *share)
{
    struct claim_view view = {0};
    (void)claim_find(thread->core, place->key, &view);
    share->local.offer = place->offer;
    /* Giving up a share cuts nothing, so it need not wait for the fitness verdict. */
    const struct gateway_watch *watch = gateway_watch_find(&thread->gateways, place->at.ifindex);
    if (thread->is_draining || (watch != NULL && (watch->pings.is_own || watch->probes.is_own))) {
        share->local.offer.weight = 0;
    }
    share->local.holder = view.holds || view.owner != share->self ? view.owner : 0;
    share->local.term = view.term;
    share->local.detection_ms = claim_object_timing(thread->core, place->key).detection_ms;
}

/* `item` may be NULL, and so may the result. */
static struct sharing *open_share(struct beat_thread *thread, const struct beat_place *place,
                                  struct beat_forwarding *item)
{
    if (item == NULL) {
        return NULL;
    }
    bool has_room = thread->share_count < FAILOVER_TABLES_MAX &&
                    thread->steers.count < STEERS_MAX - BEAT_SHARED_MAX;
    if (item->share == NULL && (has_room || place->offer.is_shared)) {
        item->share = mem_new(sizeof(*item->share));
        *item->share = (struct sharing){.self = thread->config.is.self,
                                        .key = place->key,
                                        .send = send_message,
                                        .ctx = thread,
                                        .local.has_rules = true,
                                        .table_ms = thread->now_ms};
        thread->share_count++;
    }
    if (item->share != NULL) {
        refresh_local(thread, place, item->share);
    }
    return item->share;
}

/* ---- events of the claims ---- */

bool beat_forward_begin(void *ctx, uint64_t key, uint64_t from)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    const struct beat_route *route = beat_route_find(thread, from);
    if (place == NULL || (route == NULL && find_share(thread, key) == NULL)) {
        return false;
    }
    struct beat_forwarding *item = open_item(thread, place);
    struct sharing *share = open_share(thread, place, item);
    if (share == NULL) {
        beat_event(thread, CLAIM_EVENT_RESETS, key, from, CLAIM_NO_RULE);
        return false;
    }
    /* A node that has rules already passes packets correctly, and must not delay a takeover. */
    bool has_rules = share->local.has_address && share->table.spread.port_count > 0;
    if (route == NULL) {
        share_take(share, share->local.holder, SHARE_FROM_FAILED, thread->now_ms);
    } else {
        share_take(share, from, route->has_reports ? SHARE_FROM_PEER : SHARE_FROM_OLD_RELEASE,
                   thread->now_ms);
    }
    if (route != NULL || (!has_rules && share->table.count > 1)) {
        beat_rules_apply(thread, place, item);
    }
    struct steer_node node;
    if (route != NULL &&
        !beat_rules_reach(thread, place, share_table_find(&share->table, from), &node)) {
        if (route->addr.sa.sa_family != place->at.addr.sa.sa_family) {
            beat_event(thread, CLAIM_EVENT_RESETS, key, from, CLAIM_OTHER_FAMILY);
        }
        return false;
    }
    return share->local.has_rules;
}

enum claim_cost beat_forward_cost(void *ctx, uint64_t key, uint64_t to)
{
    struct beat_thread *thread = ctx;
    const struct beat_place *place = beat_place_find(thread, key);
    const struct beat_route *route = beat_route_find(thread, to);
    const struct sharing *share = find_share(thread, key);
    if (place == NULL || route == NULL) {
        return CLAIM_COST_RESETS;
    }
    if (place->offer.is_shared && share != NULL) {
        const struct share_row *row = share_table_find(&share->table, to);
        return row != NULL && row->state == SHARE_ACTIVE && row->diagnosis.symptom == SYMPTOM_NONE
                   ? CLAIM_COST_FORWARDING
                   : CLAIM_COST_RESETS;
    }
    size_t rows = share != NULL ? share->table.count : 0;
    if (place->at.use == ADDRESS_IDLE && rows <= 1) {
        return CLAIM_COST_NONE;
    }
    struct steer_node node;
    bool works = place->at.use != ADDRESS_USE_UNKNOWN && route->has_reports &&
                 rows <= REBALANCE_ROWS_MAX && thread->share_count < FAILOVER_TABLES_MAX &&
                 beat_rules_reach(thread, place, &(struct share_row){.id = to}, &node);
    return works ? CLAIM_COST_FORWARDING : CLAIM_COST_RESETS;
}

void beat_forward_offer(struct beat_thread *thread, uint64_t key, uint64_t to)
{
    struct sharing *share = find_share(thread, key);
    if (share != NULL && share_is_author(share)) {
        share_send_table(share, to);
    }
}

bool beat_forward_keep(struct beat_thread *thread, const struct beat_place *place)
{
    struct beat_forwarding *item = open_item(thread, place);
    if (item == NULL) {
        return false;
    }
    if (anycast_steer(thread->net, &item->addr, ANYCAST_CONTINUE, thread->now_ms)) {
        (void)vip_net_drop(thread->net, &item->addr, NULL); /* it may be gone already */
    } else if (vip_net_quiet(thread->net, &item->addr, NULL) != RC_OK) {
        return false;
    }
    item->quiet_until_ms = thread->now_ms + BEAT_QUIET_MS;
    struct sharing *share = open_share(thread, place, item);
    if (share != NULL) {
        share_release(share, thread->now_ms);
    }
    return true;
}

void beat_forward_forget(struct beat_thread *thread, uint64_t key)
{
    struct beat_forwarding *item = find_item(thread, key);
    if (item != NULL) {
        thread->forward_due_ms = item->due_ms = item->quiet_until_ms = 0;
    }
    if (item != NULL && item->share != NULL && item->share->table.spread.port_count > 0) {
        item->quiet_until_ms = thread->now_ms + ADD_RETRY_MS;
    }
}

bool beat_forward_holder(const struct beat_thread *thread, const struct beat_place *place,
                         struct addr *ret_addr)
{
    const struct sharing *share = find_share(thread, place->key);
    if (share == NULL || share->table.spread.port_count == 0) {
        return false;
    }
    const struct share_row *row = share_table_find(&share->table, share->local.holder);
    *ret_addr = row != NULL ? row->addr : (struct addr){0};
    if (ret_addr->sa.sa_family == AF_INET6) {
        ret_addr->in6.sin6_scope_id = (uint32_t)place->at.ifindex;
    }
    return true;
}

void beat_forward_heard(struct beat_thread *thread, uint64_t from, const uint8_t *bytes, size_t len)
{
    const struct beat_place *place = beat_place_find(thread, share_message_key(bytes, len));
    struct beat_forwarding *item = open_item(thread, place);
    struct sharing *share = open_share(thread, place, item);
    if (share != NULL) {
        share_message(share, from, bytes, len, thread->now_ms);
        item->due_ms = MIN(share->due_ms, beat_checkup_due(item));
    }
}

void beat_forward_world(struct beat_thread *thread)
{
    for (size_t i = 0; i < thread->place_count; i++) {
        const struct beat_place *place = &thread->places[i];
        if (place->offer.is_shared) {
            (void)open_share(thread, place, open_item(thread, place));
        } else if (place->offer.is_multipath) { /* beyond the limit, only the holder announces it */
            (void)open_item(thread, place);
        }
    }
}

/* ---- turns ---- */

/* A router should send packets only to nodes that serve clients, and pass packets well. */
static enum anycast_order find_order(const struct beat_thread *thread, const struct sharing *share)
{
    const struct share_row *row = share_table_find(&share->table, share->self);
    size_t buckets = row != NULL ? share_row_buckets(row) : 0;
    if (buckets == STEER_BUCKETS && share_is_author(share)) {
        return ANYCAST_ANNOUNCE; /* no other node serves */
    }
    if (!share->local.has_rules || thread->order == STALL_REFUSE_TRAFFIC ||
        (share->local.offer.weight == 0 &&
         (buckets == 0 || share_is_stale(share, thread->now_ms)))) {
        return ANYCAST_WITHDRAW;
    }
    if (row == NULL || row->state == SHARE_UNWILLING) {
        return ANYCAST_CONTINUE; /* it is joining */
    }
    bool is_avoided = share_row_is_bad_entry(row) && row->diagnosis.reduction > 0 &&
                      share_table_has_good_entry(&share->table);
    if (row->state > SHARE_PROBING || is_avoided) {
        return ANYCAST_WITHDRAW;
    }
    return buckets > 0 && share->local.offer.weight > 0 ? ANYCAST_ANNOUNCE : ANYCAST_CONTINUE;
}

/* Adds or removes the local route and the address. Returns whether the node has the route. */
static bool follow_multipath(struct beat_thread *thread, const struct beat_place *place,
                             struct beat_forwarding *item, bool holds)
{
    bool has_table = item->share != NULL && item->share->table.count > 0;
    enum anycast_order order = holds ? ANYCAST_ANNOUNCE : ANYCAST_REMOVE;
    if (has_table && (holds || thread->now_ms < item->quiet_until_ms)) {
        beat_rules_apply(thread, place, item); /* packets must not arrive before the rules */
        order = find_order(thread, item->share);
    } else if (!holds && place->offer.weight > 0) {
        /* A former anycast address stays until there is a table, and has clients in any bucket. */
        if (!has_table && item->share != NULL && anycast_is_announced(thread->net, &item->addr)) {
            share_release(item->share, thread->now_ms);
            bucket_set_fill(&item->share->used);
        }
        return false;
    }
    return anycast_steer(thread->net, &item->addr, order, thread->now_ms);
}

/* Adds or removes the address on `lo`. Returns whether this node can have connections. */
static bool follow_address(struct beat_thread *thread, const struct beat_place *place,
                           struct beat_forwarding *item, bool is_needed)
{
    struct claim_timing timing = claim_object_timing(thread->core, item->key);
    struct claim_view view;
    bool holds = !claim_find(thread->core, item->key, &view) || view.holds;
    if (is_needed && !holds) { /* it must stay until all peers have stopped passing packets here */
        uint64_t linger_ms = 2 * ((uint64_t)SHARE_PATIENCE_MS + timing.detection_ms);
        item->quiet_until_ms = MAX(item->quiet_until_ms, thread->now_ms + linger_ms);
    }
    if (place->offer.is_multipath) {
        anycast_extend_fence(thread->net, &item->addr, timing.fence_ms);
        return follow_multipath(thread, place, item, holds) || holds;
    }
    if (holds) {
        return true;
    }
    if (thread->now_ms >= item->quiet_until_ms) {
        drop_quiet(thread, item);
        return false;
    }
    if (!view.checking && !vip_net_holds(thread->net, &item->addr)) {
        if (thread->now_ms >= item->add_retry_ms) {
            if (item->share != NULL && item->share->table.count > 0) {
                beat_rules_apply(thread, place, item); /* peers may be passing packets already */
            }
            int rc = vip_net_hold_quietly(thread->net, &item->addr, place->at.ifindex, NULL);
            item->add_retry_ms = rc == RC_OK ? 0 : thread->now_ms + ADD_RETRY_MS;
        }
        if (item->add_retry_ms != 0) {
            item->quiet_until_ms = 0;
            return false;
        }
    }
    vip_net_follow_link(thread->net, &item->addr, place->at.ifindex);
    vip_net_extend_fence(thread->net, &item->addr, timing.fence_ms);
    return true;
}

static void remove_dead_old_releases(struct beat_thread *thread, struct sharing *share)
{
    for (size_t i = share->table.count; i-- > 0;) {
        const struct share_row *row = &share->table.rows[i];
        const struct beat_route *route = beat_route_find(thread, row->id);
        if (row->state == SHARE_OLD_RELEASE && route != NULL && !route->is_up) {
            share_remove_node(share, row->id, thread->now_ms);
        }
    }
}

static void run_share(struct beat_thread *thread, const struct beat_place *place,
                      struct beat_forwarding *item)
{
    struct sharing *share = item->share;
    struct share_local *local = &share->local;
    uint64_t now_ms = thread->now_ms;
    refresh_local(thread, place, share);
    local->has_address = now_ms < item->quiet_until_ms;
    local->has_address = follow_address(thread, place, item, share_is_involved(share, now_ms));
    share_scanned(share, &place->at.scan);
    remove_dead_old_releases(thread, share);
    /* Probes use a raw socket, and the node may have named another interface since the rules. */
    local->has_rules &=
        vip_net_permits(thread->net, &place->at.addr, place->at.ifindex, NULL) == RC_OK;
    beat_checkup_run(thread, place, item);
    beat_rules_probe(thread, place, item);
    share_tick(share, now_ms);
    bool is_alone = share_is_author(share) && share->table.count == 1 && !local->offer.is_shared &&
                    !local->offer.is_multipath;
    if (local->has_address && share->table.count > 0 && !is_alone) {
        beat_rules_apply(thread, place, item);
    } else {
        steer_end(&thread->steers, &item->addr);
        local->has_rules = true; /* all that it needs */
        item->retry_ms = 0;
    }
    share_flush(share, now_ms);
    item->due_ms = MIN(share->due_ms, beat_checkup_due(item));
    thread->dirty |= !share_version_equal(&item->reported, &share->table.version);
    item->reported = share->table.version;
    if (share_is_over(share, now_ms)) {
        end_share(thread, item);
    }
}

/* Returns false if nothing is left of the item. */
static bool run_item(struct beat_thread *thread, struct beat_forwarding *item)
{
    const struct beat_place *place = beat_place_find(thread, item->key);
    item->due_ms = thread->now_ms + CHECK_MS;
    if (place == NULL) {
        end_share(thread, item);
        item->quiet_until_ms = MIN(item->quiet_until_ms, thread->now_ms + DELETED_MS);
    } else {
        bool is_used = thread->now_ms < item->quiet_until_ms && place->at.use == ADDRESS_CONNECTED;
        if (item->share != NULL || (is_used && open_share(thread, place, item) != NULL)) {
            run_share(thread, place, item);
        } else {
            (void)follow_address(thread, place, item, is_used);
        }
    }
    return item->share != NULL || thread->now_ms < item->quiet_until_ms;
}

void beat_forward_turn(struct beat_thread *thread)
{
    if (thread->now_ms < thread->forward_due_ms) {
        return;
    }
    uint64_t until_ms = time_mono_ms() + TURN_MS;
    for (size_t left = thread->forwarding_count; left > 0 && time_mono_ms() < until_ms; left--) {
        struct beat_forwarding *item =
            &thread->forwardings[thread->next_forwarding++ % thread->forwarding_count];
        if (thread->now_ms >= item->due_ms && !run_item(thread, item)) {
            drop_quiet(thread, item);
            *item = thread->forwardings[--thread->forwarding_count];
        }
    }
    thread->forward_due_ms = UINT64_MAX;
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        thread->forward_due_ms = MIN(thread->forward_due_ms, thread->forwardings[i].due_ms);
    }
}

void beat_forward_report(const struct beat_thread *thread, struct beat_report *report)
{
    report->share_count = 0;
    report->has_quiet_address = false;
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        report->has_quiet_address |= thread->now_ms < thread->forwardings[i].quiet_until_ms;
        const struct sharing *share = thread->forwardings[i].share;
        if (share != NULL && (share->local.offer.is_shared || share->table.spread.port_count > 0 ||
                              (!share_is_author(share) && bucket_set_count(&share->used) > 0))) {
            report->shares =
                mem_grow(report->shares, report->share_count + 1, sizeof(*report->shares));
            report->shares[report->share_count++] = (struct beat_share_view){
                share->key,
                share->table,
                share->used,
                !share->local.has_address && thread->forwardings[i].add_retry_ms != 0,
                share_is_stale(share, thread->now_ms),
                share->local.health};
        }
    }
}

/* ---- the end of the process, and upgrades in place ---- */

static void save_item(struct beat_thread *thread, const struct beat_forwarding *item,
                      struct beat_legacy *legacy)
{
    struct beat_inherited *saved = beat_legacy_add(legacy);
    saved->key = item->key;
    saved->addr = item->addr;
    vip_net_disown_quiet(thread->net, &item->addr, &saved->link);
    if (item->share != NULL && item->share->table.count > 0) {
        saved->table_len = share_table_encode(&item->share->table, saved->table);
    }
}

void beat_forward_stop(struct beat_thread *thread, struct beat_legacy *legacy)
{
    bool returns = legacy != NULL && legacy->has_forwarding;
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        struct beat_forwarding *item = &thread->forwardings[i];
        if (returns) {
            save_item(thread, item, legacy);
        }
        if (item->share != NULL) {
            share_leave(item->share, returns);
            MEM_FREE(item->share);
        }
    }
    thread->forwarding_count = thread->share_count = 0;
    if (returns && thread->steers.count > 0) {
        legacy->steers = thread->steers;
        thread->steers = (struct steers){0};
    }
}

void beat_forward_resume(struct beat_thread *thread, const struct beat_legacy *legacy)
{
    for (size_t i = 0; i < legacy->inherited_count; i++) {
        const struct beat_inherited *saved = &legacy->inherited[i];
        const struct beat_place *place = beat_place_find(thread, saved->key);
        struct beat_forwarding *item =
            open_item(thread, &(struct beat_place){.key = saved->key, .at.addr = saved->addr});
        struct share_table table;
        if (item == NULL) {
            continue;
        }
        bool is_quiet = saved->link.ifindex != 0;
        if (is_quiet) {
            vip_net_adopt_quiet(thread->net, &saved->addr, &saved->link);
        }
        if (is_quiet || (place != NULL && place->offer.is_multipath && saved->table_len > 0)) {
            item->quiet_until_ms = thread->now_ms + BEAT_QUIET_MS;
        }
        if (place != NULL && share_table_decode(saved->table, saved->table_len, &table) == RC_OK &&
            open_share(thread, place, item) != NULL) {
            share_adopt(item->share, &table, thread->now_ms);
        }
    }
    thread->steers = legacy->steers;
    for (size_t i = 0; i < thread->forwarding_count; i++) {
        if (thread->forwardings[i].share == NULL) {
            steer_end(&thread->steers, &thread->forwardings[i].addr);
        }
    }
}
