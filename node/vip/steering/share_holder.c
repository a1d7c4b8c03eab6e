/*
 * The holder's part of the protocol. Each event edits a copy of the table, which becomes the next
 * version if it differs.
 */
#include "node/vip/steering/share.h"

#include "node/base/check.h"
#include "node/vip/claims/claim_timing.h"
#include "node/vip/steering/steer_probe.h"

#include <string.h>

enum {
    OUTAGE_MS = 30000,   /* of all paths together, which open connections can survive */
    KEEPER_MIN_MS = 700, /* a shorter freeze moves no UDP flow */
    ABSENCE_MS = 4000,   /* for which TCP connections then still wait for their node */
    /* Nodes are probed in turns, so a failure of all paths shows up to two cycles later for some.
     */
    KEEPER_FAILED_PROBES = 3,
};

static void publish(struct sharing *share, struct share_table *next, uint64_t now_ms)
{
    uint8_t before[SHARE_TABLE_BYTES_MAX];
    uint8_t after[SHARE_TABLE_BYTES_MAX];
    share_table_assign_vacant(next);
    size_t len = share_table_encode(next, after);
    if (len != share_table_encode(&share->table, before) || memcmp(before, after, len) != 0) {
        /* The clock orders this table after an earlier one of the term that has been freed. */
        next->version.counter = MAX(next->version.counter + 1, now_ms << 10);
        share_adopt(share, next, now_ms);
    }
}

struct share_peer *share_peer_of(struct sharing *share, uint64_t id, uint64_t now_ms)
{
    for (size_t i = 0; i < SHARE_ROWS_MAX; i++) {
        if (share->peers[i].id == id) {
            return &share->peers[i];
        }
    }
    struct share_peer *peer = share->peers;
    while (share_table_find(&share->table, peer->id) != NULL) {
        peer++;
        ASSERT(peer < share->peers + SHARE_ROWS_MAX);
    }
    *peer = (struct share_peer){
        .id = id, .heard_ms = now_ms, .open_ms = now_ms, .probed_ms = now_ms, .passed_ms = now_ms};
    return peer;
}

static bool is_reporter(const struct sharing *share, const struct share_row *row)
{
    return row->id != share->self && row->state != SHARE_OLD_RELEASE;
}

/* ---- events ---- */

static struct share_row *force_row(struct share_table *table, uint64_t id, uint64_t spared)
{
    struct share_row *row = share_table_find(table, id);
    if (row == NULL && table->count == SHARE_ROWS_MAX) {
        share_table_remove(table, &table->rows[table->rows[0].id == spared]);
    }
    return row != NULL ? row : share_table_add(table, id);
}

static void silence(struct share_row *row, bool is_absent)
{
    row->state = SHARE_SILENT;
    row->owns = (struct bucket_set){0};
    row->is_absent |= is_absent;
}

void share_take(struct sharing *share, uint64_t from, enum share_handover how, uint64_t now_ms)
{
    struct share_table next = share->table;
    from = from != 0 ? from : next.version.author;
    for (size_t i = next.count; i-- > 0;) {
        struct share_row *row = &next.rows[i];
        if (row->state == SHARE_NO_PASSING) { /* the fault may have been the former holder's */
            row->state = SHARE_PROBING;
        }
        bool has_failed = how == SHARE_FROM_FAILED && row->id == from && from != share->self;
        /* A silent node would return new UDP flows to the former holder. */
        if (has_failed || (row->state == SHARE_SILENT && next.version.author != share->self)) {
            silence(row, true);
        }
        /* An old release passes nothing on, so only one such node can be reached. */
        if ((has_failed && next.spread.port_count == 0) ||
            (how == SHARE_FROM_OLD_RELEASE && row->state == SHARE_OLD_RELEASE)) {
            share_table_remove(&next, row);
        }
    }
    struct share_row *own = force_row(&next, share->self, from);
    own->is_absent = false;
    if (how != SHARE_FROM_FAILED) {
        struct share_row *row = force_row(&next, from, share->self);
        bucket_set_add(&row->keeps, STEER_REST);
        if (how == SHARE_FROM_OLD_RELEASE) {
            row->state = SHARE_OLD_RELEASE;
            bucket_set_fill(&row->keeps);
        }
    }
    if (next.version.author != share->self) {
        next.version = (struct share_version){.author = share->self};
    }
    next.spread.seed = (uint32_t)share->key;
    next.epoch++;
    memset(share->peers, 0, sizeof(share->peers));
    share_review_begin(share, share_table_find(&next, from), now_ms);
    share->tick_ms = now_ms;
    publish(share, &next, now_ms);
}

void share_remove_node(struct sharing *share, uint64_t id, uint64_t now_ms)
{
    struct share_table next = share->table;
    struct share_row *row = share_table_find(&next, id);
    if (share_is_author(share) && row != NULL && id != share->self) {
        share_table_remove(&next, row);
        publish(share, &next, now_ms);
    }
}

/* Behind a long queue, reports can stay a version behind for as long as the table changes. */
static void note_progress(const struct sharing *share, struct share_peer *peer,
                          const struct share_report *report, uint64_t now_ms)
{
    const struct share_version *version = &report->version;
    if (report->is_pausing) {
        peer->pause_ms = now_ms + share_interval_ms(share);
    }
    if (version->author == share->self && version->term == share->table.version.term &&
        version->counter > peer->counter) {
        peer->counter = version->counter;
        peer->heard_ms = now_ms;
        peer->report.health = report->health;
    }
}

void share_take_report(struct sharing *share, uint64_t from, const struct share_report *report,
                       uint64_t now_ms)
{
    if (!share_is_author(share)) {
        return;
    }
    const struct share_row *row = share_table_find(&share->table, from);
    if (row != NULL) {
        note_progress(share, share_peer_of(share, from, now_ms), report, now_ms);
    }
    if (!share_version_equal(&report->version, &share->table.version)) {
        if (row == NULL) {
            share_send_table(share, from);
        }
        return;
    }
    if (!report->has_address) {
        share_remove_node(share, from, now_ms);
        return;
    }
    if (row == NULL || row->state == SHARE_OLD_RELEASE) {
        if (share->table.count >= SHARE_NODES_MAX ||
            (report->weight == 0 && bucket_set_count(&report->used) == 0)) {
            return;
        }
        struct share_table next = share->table;
        struct share_row *added = force_row(&next, from, share->self);
        added->state = SHARE_UNWILLING;
        added->addr = report->addr;
        bucket_set_merge(&added->keeps, &report->used);
        publish(share, &next, now_ms);
    }
    struct share_peer *peer = share_peer_of(share, from, now_ms);
    if (!share_version_equal(&peer->report.version, &report->version)) {
        share->due_ms = 0;
    }
    peer->report = *report;
    peer->heard_ms = now_ms;
}

static enum share_state judge_path(const struct sharing *share, const struct steer_verdict *verdict)
{
    if (verdict->path == STEER_PATH_NO_PASSING) {
        return SHARE_NO_PASSING;
    }
    for (size_t i = 0; i < share->local.offer.required_ports; i++) {
        if (!verdict->works[i]) {
            return verdict->path == STEER_PATH_NO_REPLY ? SHARE_NO_REPLY : SHARE_PORT_BLOCKED;
        }
    }
    return SHARE_ACTIVE;
}

void share_probed(struct sharing *share, uint64_t id, const struct steer_verdict *verdict,
                  uint64_t now_ms)
{
    struct share_table next = share->table;
    struct share_row *row = share_table_find(&next, id);
    if (!share_is_author(share) || row == NULL) {
        return;
    }
    struct share_peer *peer = share_peer_of(share, id, now_ms);
    if (verdict->path != STEER_PATH_NO_PASSING && verdict->silent_ms < STEER_PROBE_VALID_MS) {
        peer->answered_ms = now_ms - verdict->silent_ms;
    }
    if (row->state > SHARE_NO_REPLY) {
        return;
    }
    share->filtered = (struct bucket_set){0};
    for (size_t i = 0; i < next.port_count; i++) {
        if (verdict->is_filtered[i]) {
            bucket_set_add(&share->filtered, i);
        }
    }
    enum share_state path = judge_path(share, verdict);
    if (path == SHARE_ACTIVE && row->state > SHARE_PROBING) {
        row->state = SHARE_PROBING;
        peer->probed_ms = now_ms;
    }
    bool is_final = now_ms >= peer->probed_ms + STEER_PROBE_VALID_MS;
    peer->passed = peer->failed = (struct bucket_set){0};
    for (size_t i = 0; path == SHARE_ACTIVE && i < next.port_count; i++) {
        if (verdict->works[i] || is_final) {
            bucket_set_add(verdict->works[i] ? &peer->passed : &peer->failed, i);
        }
    }
    if (path != SHARE_ACTIVE && is_final) {
        row->state = path;
        row->port = verdict->port;
    } else if (path == SHARE_ACTIVE && share_ports_cover(&next, &peer->passed) &&
               share_ports_cover(&next, &peer->report.open)) {
        row->state = SHARE_ACTIVE;
    }
    peer->failed_probes += row->state == SHARE_NO_PASSING;
    publish(share, &next, now_ms);
}

void share_probes_missed(struct sharing *share, uint64_t now_ms)
{
    for (size_t i = 0; i < SHARE_ROWS_MAX; i++) {
        share->peers[i].probed_ms = now_ms;
    }
}

void share_poll(struct sharing *share, uint64_t now_ms)
{
    for (size_t i = 0; i < share->table.count; i++) {
        const struct share_row *row = &share->table.rows[i];
        const struct share_peer *peer = share_peer_of(share, row->id, now_ms);
        if (is_reporter(share, row) &&
            (!share_version_equal(&peer->report.version, &share->table.version) ||
             now_ms > peer->heard_ms + share_interval_ms(share) * 5 / 4)) {
            share_send_table(share, row->id);
        }
    }
}

/* ---- the states of the nodes ---- */

static enum share_state judge_report(const struct sharing *share, const struct share_row *row,
                                     struct share_peer *peer, uint64_t now_ms)
{
    const struct share_offer *own = &share->local.offer;
    if (!peer->report.has_rules) {
        return SHARE_NO_RULES;
    }
    if (peer->report.weight == 0 || !own->is_shared) {
        return SHARE_UNWILLING;
    }
    if (peer->report.shards != own->shards) {
        return SHARE_OTHER_SHARDS;
    }
    if (peer->report.ports != share_required_digest(own)) {
        return SHARE_OTHER_PORTS;
    }
    if (share_ports_cover(&share->table, &peer->report.open)) {
        peer->open_ms = now_ms;
    }
    if (row->state > SHARE_NO_REPLY) {
        peer->probed_ms = peer->open_ms = now_ms;
        peer->passed = peer->failed = (struct bucket_set){0};
        return SHARE_PROBING;
    }
    return row->state;
}

static void follow_report(const struct sharing *share, struct share_row *row,
                          struct share_peer *peer, uint64_t now_ms)
{
    row->state = judge_report(share, row, peer, now_ms);
    row->weight = peer->report.weight;
    row->is_absent = false;
    row->is_filtered = peer->report.health.is_filtered;
    row->mtu = peer->report.health.mtu;
    if (addr_compare(&row->addr, &peer->report.addr) != 0) {
        row->addr = peer->report.addr;
        peer->probed_ms = now_ms; /* no probe of this address can have succeeded yet */
    }
    bucket_set_merge(&row->keeps, &peer->report.used);
    if (row->state == SHARE_NO_PASSING) {
        row->owns = (struct bucket_set){0};
    }
    /* A node that filters outgoing packets still receives, and no search depends on it. */
    if (row->state != SHARE_NO_PASSING || (row->is_filtered && !share->local.health.is_filtered)) {
        peer->passed_ms = now_ms;
        peer->failed_probes = 0;
        return;
    }
    /* It swallows the packets of other keepers too, unless this node's own link is at fault. */
    bool do_others_work = peer->failed_probes >= KEEPER_FAILED_PROBES &&
                          now_ms >= share->alone_ms + STEER_PROBE_VALID_MS;
    if (do_others_work || now_ms >= peer->passed_ms + OUTAGE_MS) {
        row->keeps = row->owns;
    }
}

static bool has_working_path(const struct sharing *share)
{
    for (size_t i = 0; i < share->table.count; i++) {
        if (share->table.rows[i].id != share->self && share->table.rows[i].state == SHARE_ACTIVE) {
            return true;
        }
    }
    return false;
}

/* If several nodes fall silent and none remains, the fault is probably this node's. */
static bool seems_isolated(struct sharing *share, uint64_t detection_ms, uint64_t now_ms)
{
    for (size_t i = 0; i < share->table.count; i++) {
        const struct share_row *row = &share->table.rows[i];
        if (is_reporter(share, row) &&
            now_ms < share_peer_of(share, row->id, now_ms)->heard_ms + detection_ms) {
            return false;
        }
    }
    return share->table.count > 2;
}

/* Returns whether all rows have the current table, except the silent ones. */
static bool follow_peers(struct sharing *share, struct share_table *next, uint64_t now_ms)
{
    struct claim_timing timing = claim_timing_of(share->local.detection_ms);
    uint64_t detection_ms = timing.silence_ms + timing.check_ms;
    uint64_t keeper_ms = MAX(detection_ms * 3 / 2, (uint64_t)KEEPER_MIN_MS);
    keeper_ms += seems_isolated(share, detection_ms, now_ms) ? SHARE_PATIENCE_MS : 0;
    uint64_t absence_ms = next->spread.port_count > 0 ? ABSENCE_MS : 0;
    bool is_confirmed = true;
    for (size_t i = next->count; i-- > 0;) {
        struct share_row *row = &next->rows[i];
        if (row->id == share->self) {
            continue;
        }
        struct share_peer *peer = share_peer_of(share, row->id, now_ms);
        uint64_t since_ms = peer->heard_ms;
        if (row->state == SHARE_OLD_RELEASE) {
            since_ms += SHARE_MEMORY_MS;
        } else if (peer->heard_ms < peer->pause_ms || next->spread.port_count == 0) {
            since_ms += SHARE_PATIENCE_MS;
        }
        uint64_t absent_ms = MAX(since_ms, peer->answered_ms) + keeper_ms;
        if (now_ms >= absent_ms + absence_ms) {
            share_table_remove(next, row);
            is_confirmed = false;
        } else if (row->state == SHARE_OLD_RELEASE) {
            continue;
        } else if (now_ms >= since_ms + detection_ms) {
            silence(row, now_ms >= absent_ms);
        } else if (share_version_equal(&peer->report.version, &next->version)) {
            follow_report(share, row, peer, now_ms);
        } else if (row->state != SHARE_SILENT) {
            is_confirmed = false;
        }
    }
    return is_confirmed;
}

/* ---- planned changes ---- */

/* Returns whether the ports need this step. */
static bool change_ports(struct sharing *share, struct share_table *next, uint64_t now_ms)
{
    if (share_ports_update(share, next, now_ms)) {
        return true;
    }
    const struct steer_spread wanted = share_ports_judge(share, next, now_ms);
    if (share_ports_digest(&wanted) == share_ports_digest(&next->spread)) {
        return false;
    }
    /* The connections of a port change their bucket, so every keeper first keeps all buckets. */
    bool is_prepared = true;
    for (size_t i = 0; i < next->count; i++) {
        size_t kept = bucket_set_count(&next->rows[i].keeps);
        if (kept > 0 && kept <= STEER_BUCKETS) {
            bucket_set_fill(&next->rows[i].keeps);
            is_prepared = false;
        }
        struct share_peer *peer = share_peer_of(share, next->rows[i].id, now_ms);
        if (next->spread.port_count == 0) { /* so far, it has reported less often, unprobed */
            peer->heard_ms = peer->probed_ms = now_ms;
        }
    }
    if (is_prepared) {
        next->spread = wanted;
        next->epoch++;
    }
    return true;
}

static void take_step(struct sharing *share, struct share_table *next, uint64_t now_ms)
{
    if (share->local.offer.is_shared && change_ports(share, next, now_ms)) {
        return;
    }
    share_table_commit_moves(next);
    if (next->epoch != share->table.epoch) {
        return;
    }
    for (size_t i = next->count; i-- > 0;) {
        struct share_row *row = &next->rows[i];
        bool is_self = row->id == share->self;
        if (row->state == SHARE_OLD_RELEASE || row->state == SHARE_SILENT ||
            (row->state == SHARE_NO_PASSING && bucket_set_count(&row->keeps) == 0)) {
            continue;
        }
        row->keeps = is_self ? share->used : share_peer_of(share, row->id, now_ms)->report.used;
        bucket_set_merge(&row->keeps, &row->owns);
        if (!is_self && row->weight == 0 && bucket_set_count(&row->keeps) == 0) {
            share_table_remove(next, row);
        }
    }
    share_table_prepare_moves(next);
}

void share_tick(struct sharing *share, uint64_t now_ms)
{
    const struct share_local *local = &share->local;
    if (local->holder != share->self) {
        return;
    }
    if (!share_is_author(share)) {
        share_take(share, 0, SHARE_FROM_FAILED, now_ms);
    }
    /* While this node was late, it polled no one, and the others may have been paused with it. */
    uint64_t late_ms = now_ms - MIN(now_ms, share->tick_ms + share_interval_ms(share));
    for (size_t i = 0; i < SHARE_ROWS_MAX; i++) {
        share->peers[i].heard_ms = MIN(share->peers[i].heard_ms + late_ms, now_ms);
    }
    if (late_ms > KEEPER_MIN_MS || !local->has_rules) {
        share_probes_missed(share, now_ms);
    }
    share->tick_ms = now_ms;
    share->alone_ms = has_working_path(share) ? share->alone_ms : now_ms;

    struct share_table next = share->table;
    uint64_t counter = next.version.counter;
    struct share_row *own = share_table_find(&next, share->self);
    next.version.term = local->term;
    own->addr = local->offer.addr;
    own->weight = local->offer.weight;
    own->is_filtered = local->health.is_filtered;
    for (size_t i = 0; next.count > 1 && i < local->offer.required_ports; i++) {
        own->is_filtered |= bucket_set_has(&share->filtered, i);
    }
    own->mtu = local->health.mtu;
    next.is_multipath = local->offer.is_multipath;
    own->state = local->has_rules ? SHARE_ACTIVE : SHARE_NO_RULES;
    bool is_confirmed = follow_peers(share, &next, now_ms) && local->has_rules;
    share_review(share, &next, now_ms);
    publish(share, &next, now_ms);
    if (is_confirmed && next.version.counter == counter) {
        take_step(share, &next, now_ms);
        publish(share, &next, now_ms);
    }
}
