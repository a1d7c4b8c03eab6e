/*
 * Beats: sent by owners, heard by standbys, missed; and the owner that nobody hears any more.
 *
 * An owner tells each standby which rank it has, so that both count alike whatever facts are on
 * their way. Every beat is echoed: that is how an owner hears members. Besides its standbys an
 * owner beats a few others in turn, dead ones too, so that the end of a partition shows at once:
 * rivals meet, and what is held is announced to caches that may have learned something else.
 *
 * Addresses with a short detection time get further heartbeats in between, only to their standbys.
 * A heartbeat states the owner's detection time, and a standby never applies a shorter one. It
 * therefore does not matter which node sees a changed object first, or which version the owner has.
 */
#include "node/vip/claims/claim_int.h"

enum {
    DISMISSALS = 3,       /* beats that tell a former standby so */
    VACANT_NEW_MS = 1000, /* never owned by anybody, as far as we know */
    VACANT_DEAD_MS = 300, /* its owner is dead, or let go */
    VACANT_STEP_MS = 300, /* for each better candidate */
    VACANT_PLACES_MAX = 20,
    SILENT_MS = 400, /* nobody heard: the gateway is asked */
    REACH_MS = 300,
    NOES_MIN = 2,
    FORMER_INTERVAL_MS = 1000, /* how long an owner keeps a shorter interval after a change */
    ECHO_GAP_MS = 80,          /* between echoes of heartbeats that come faster than the default */
    SUSPEND_REPEATS = 3,
    /* Rounds and not time, so that a pause of this node proves nothing. */
    DEAF_ROUNDS = 20,
    FIRST_ECHO_ROUNDS = 4,
};

/* ---- sending ---- */

bool peer_hears(const struct peer *peer)
{
    return peer != NULL && peer->is.start != 0 &&
           peer->unacknowledged < (peer->has_acknowledged ? DEAF_ROUNDS : FIRST_ECHO_ROUNDS);
}

static void count_deaf(struct claim_core *core)
{
    struct claim_deaf deaf = {0};
    for (size_t i = 0; i < core->peer_count; i++) {
        struct peer *peer = &core->peers[i];
        peer->unacknowledged += peer->beaten && peer->unacknowledged < DEAF_ROUNDS;
        if (peer->is.is_up && peer->is.counts && (!peer_hears(peer) || peer->lacks_votes)) {
            deaf.count++;
            if (deaf.member == 0 || !peer_hears(peer)) {
                deaf.member = peer->is.id;
            }
        }
    }
    bool has_changed = deaf.count != core->deaf.count || deaf.member != core->deaf.member;
    core->deaf = deaf;
    for (size_t i = 0; has_changed && i < core->vip_count; i++) {
        vip_changed(core, &core->vips[i]);
    }
}

static void renew_standbys(struct claim_core *core, struct vip *vip)
{
    uint64_t now[2];
    rank_standbys(core, vip, now);
    if (now[0] == vip->standbys[0] && now[1] == vip->standbys[1]) {
        return;
    }
    for (size_t i = 0; i < 2; i++) {
        uint64_t id = vip->standbys[i];
        vip->dismissed[i] = id != now[0] && id != now[1] ? id : 0;
    }
    vip->dismissals = DISMISSALS;
    vip->standbys[0] = now[0];
    vip->standbys[1] = now[1];
    core->wills_changed = true;
    vip_changed(core, vip);
}

/* What `id` is to be told of an address of ours; false: nothing. */
static bool entry_for(const struct vip *vip, uint64_t id, struct claim_entry *ret_entry)
{
    *ret_entry = (struct claim_entry){.key = vip->key, .term = vip->term};
    if (vip->standbys[0] == id) {
        ret_entry->rank = CLAIM_RANK_FIRST;
        return true;
    }
    if (vip->standbys[1] == id) {
        ret_entry->rank = CLAIM_RANK_SECOND;
        return true;
    }
    return vip->dismissals > 0 && (vip->dismissed[0] == id || vip->dismissed[1] == id);
}

static uint32_t heartbeat_interval_ms(const struct vip *vip, uint64_t now_ms)
{
    return now_ms < vip->former_until_ms ? MIN(vip->former_interval_ms, vip->timing.interval_ms)
                                         : vip->timing.interval_ms;
}

void beat_set_detection(struct vip *vip, uint64_t detection_ms, uint64_t now_ms)
{
    struct claim_timing timing = claim_timing_of(detection_ms);
    if (timing.interval_ms > vip->timing.interval_ms) {
        vip->former_interval_ms = heartbeat_interval_ms(vip, now_ms);
        vip->former_until_ms = now_ms + FORMER_INTERVAL_MS;
    }
    vip->timing = timing;
}

enum heartbeat_scope {
    HEARTBEAT_STANDBY, /* the addresses for which the peer is or just was a standby */
    HEARTBEAT_FAST,    /* those of them that have a shorter interval than the default */
    HEARTBEAT_SUSPEND, /* the same, but none states less than the default detection time */
    HEARTBEAT_ALL,     /* every held address */
};

static bool is_fast(const struct vip *vip, uint64_t now_ms)
{
    return vip->holds && heartbeat_interval_ms(vip, now_ms) < CLAIM_BEAT_MS;
}

static void flush_heartbeat(struct claim_core *core, struct peer *peer, struct claim_msg *msg)
{
    if (msg->count > 0) {
        core->ops->send(core->ctx, peer->is.id, msg);
        core->counters.beats_sent++;
        peer->beaten = true;
        msg->count = 0;
    }
}

static void beat_peer(struct claim_core *core, struct peer *peer, enum heartbeat_scope scope,
                      uint64_t now_ms)
{
    struct claim_msg msg = {.type = CLAIM_BEAT};
    bool only_fast = scope == HEARTBEAT_FAST || scope == HEARTBEAT_SUSPEND;
    uint32_t stated_ms = 0;
    for (size_t i = 0; i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        struct claim_entry entry;
        if (!vip->holds || (only_fast && !is_fast(vip, now_ms)) ||
            (!entry_for(vip, peer->is.id, &entry) && scope != HEARTBEAT_ALL)) {
            continue;
        }
        uint32_t detection_ms = vip->timing.detection_ms;
        if (scope == HEARTBEAT_SUSPEND) {
            detection_ms = claim_timing_slower(0, detection_ms).detection_ms;
        }
        if (msg.count + (detection_ms != stated_ms) >= CLAIM_ENTRIES_MAX) {
            flush_heartbeat(core, peer, &msg);
            stated_ms = 0;
        }
        if (detection_ms != stated_ms) {
            msg.entries[msg.count++] =
                (struct claim_entry){.key = CLAIM_KEY_DETECTION, .term = detection_ms};
            stated_ms = detection_ms;
        }
        msg.entries[msg.count++] = entry;
    }
    flush_heartbeat(core, peer, &msg);
}

static void beat_standbys(struct claim_core *core, enum heartbeat_scope scope, uint64_t now_ms)
{
    for (size_t i = 0; i < core->peer_count; i++) {
        core->peers[i].beaten = false;
        if (core->peers[i].is.start != 0) {
            beat_peer(core, &core->peers[i], scope, now_ms);
        }
    }
}

/* All fast addresses share the shortest interval, so that they also share datagrams. */
static void schedule_fast(struct claim_core *core, uint64_t now_ms)
{
    uint32_t shortest_ms = CLAIM_BEAT_MS;
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].holds) {
            shortest_ms = MIN(shortest_ms, heartbeat_interval_ms(&core->vips[i], now_ms));
        }
    }
    core->fast_at_ms = shortest_ms < CLAIM_BEAT_MS ? now_ms + shortest_ms : 0;
}

void claim_suspend(struct claim_core *core, uint64_t now_ms)
{
    for (int i = 0; i < SUSPEND_REPEATS; i++) {
        beat_standbys(core, HEARTBEAT_SUSPEND, now_ms);
    }
}

static void beat_others(struct claim_core *core, uint64_t now_ms)
{
    size_t left = ROUND_PEERS;
    for (size_t i = 0; i < core->peer_count && left > 0; i++) {
        struct peer *peer = &core->peers[core->round++ % core->peer_count];
        if (!peer->beaten && peer->is.start != 0) {
            beat_peer(core, peer, HEARTBEAT_ALL, now_ms);
            left--;
        }
    }
}

void beat_send(struct claim_core *core, uint64_t now_ms)
{
    if (core->held == 0) {
        return;
    }
    if (now_ms < core->beat_at_ms) {
        if (core->fast_at_ms != 0 && now_ms >= core->fast_at_ms) {
            schedule_fast(core, now_ms);
            beat_standbys(core, HEARTBEAT_FAST, now_ms);
        }
        return;
    }
    core->beat_at_ms = now_ms + CLAIM_BEAT_MS;
    schedule_fast(core, now_ms);
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].holds) {
            renew_standbys(core, &core->vips[i]);
        }
    }
    beat_standbys(core, HEARTBEAT_STANDBY, now_ms);
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].dismissals > 0) {
            core->vips[i].dismissals--;
        }
    }
    if (core->peer_count > 0) {
        beat_others(core, now_ms);
    }
    count_deaf(core);
}

/* ---- hearing ---- */

static void owner_lives(struct claim_core *core, struct vip *vip, struct peer *from, uint8_t rank,
                        uint64_t detection_ms, uint64_t now_ms)
{
    bool stands = rank == CLAIM_RANK_FIRST || rank == CLAIM_RANK_SECOND;
    if (stands && now_ms - core->ready_ms < SETTLE_MS) {
        core->ready_ms = now_ms - SETTLE_MS; /* the holder relies on this node from now on */
    }
    vip->owner_start = from->is.start;
    vip->rank = stands ? rank : CLAIM_RANK_NONE;
    vip->beat_ms = stands ? now_ms : 0;
    vip->alive_ms = now_ms;
    vip->watch = claim_timing_slower(detection_ms, vip->timing.detection_ms);
    vip->vacant_ms = 0;
    if (vip->check.why != CHECK_NONE) {
        check_end(vip);
        vip_changed(core, vip);
    }
    if (vip->problem != CLAIM_FINE) {
        if (vip->problem != CLAIM_NOT_ADDED) {
            vip->blocked_ms = 0; /* an earlier refusal must not delay the next takeover */
        }
        vip_problem(core, vip, CLAIM_FINE, 0);
    }
}

static void entry_heard(struct claim_core *core, struct peer *from, enum claim_type type,
                        const struct claim_entry *entry, uint64_t detection_ms, uint64_t now_ms)
{
    struct vip *vip = vip_find(core, entry->key);
    if (vip == NULL) {
        return;
    }
    if (type == CLAIM_RELEASE || type == CLAIM_WILL) {
        know_release(core, vip, from->is.id, entry->term, entry->rank == CLAIM_RANK_GONE, now_ms);
    } else if (!know_claim(core, vip, from->is.id, entry->term, now_ms)) {
        know_correct(core, vip, from->is.id, now_ms);
    } else if (type == CLAIM_BEAT) {
        owner_lives(core, vip, from, entry->rank, detection_ms, now_ms);
    }
}

void beat_heard(struct claim_core *core, struct peer *from, const struct claim_msg *msg,
                uint64_t now_ms)
{
    uint64_t detection_ms = 0;
    bool has_detection = false;
    for (size_t i = 0; i < msg->count; i++) {
        if (msg->entries[i].key == CLAIM_KEY_DETECTION) {
            detection_ms = msg->entries[i].term;
            has_detection = true;
        } else {
            entry_heard(core, from, msg->type, &msg->entries[i], detection_ms, now_ms);
        }
    }
    if (msg->type != CLAIM_BEAT) {
        return;
    }
    core->counters.beats_received++;
    if (!has_detection || now_ms - from->echoed_ms >= ECHO_GAP_MS) {
        from->echoed_ms = now_ms;
        struct claim_msg echo = {.type = CLAIM_ECHO};
        core->ops->send(core->ctx, from->is.id, &echo);
    }
}

/* ---- missing ---- */

/* When a node that may claim begins to check whether it can take what nobody has. */
static uint64_t vacant_due(const struct claim_core *core, const struct vip *vip)
{
    if (core->tick_ms < vip->reclaim_until_ms) {
        return vip->vacant_ms;
    }
    size_t place = rank_of_self(core, vip, vip->owner);
    uint64_t places = MIN(place, (size_t)VACANT_PLACES_MAX);
    if (vip->owner == 0 && vip->willing && vip->rank != CLAIM_RANK_NONE) {
        /* Its owner told us what we are, and that it is gone. */
        return vip->vacant_ms + (vip->rank == CLAIM_RANK_FIRST ? 0 : VACANT_STEP_MS);
    }
    uint64_t wait = vip->term_max == 0 ? VACANT_NEW_MS : VACANT_DEAD_MS;
    uint64_t due = vip->vacant_ms + wait + places * VACANT_STEP_MS;
    const struct peer *owner = peer_find(core, vip->owner);
    if (vip->timing.detection_ms != 0 && owner != NULL && owner->is.counts &&
        owner->is.start == vip->owner_start) {
        /* Gossip may declare the owner dead before a long detection time has passed. */
        due = MAX(due, vip->alive_ms + vip->timing.silence_ms + places * vip->timing.step_ms);
    }
    return due;
}

static uint64_t missed_due(const struct vip *vip)
{
    return vip->beat_ms + vip->watch.silence_ms +
           (vip->rank == CLAIM_RANK_FIRST ? 0 : vip->watch.step_ms);
}

uint64_t beat_due(const struct claim_core *core, const struct vip *vip)
{
    if (vip->holds || vip->check.why != CHECK_NONE || !vip->able ||
        !core_may_claim(core, core->tick_ms)) {
        return UINT64_MAX;
    }
    uint64_t due = UINT64_MAX;
    if (vip->vacant_ms != 0) {
        due = vacant_due(core, vip);
    } else if (vip->beat_ms != 0) {
        due = missed_due(vip);
    }
    return MAX(due, vip->blocked_ms);
}

void beat_watch(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    if (vip->holds || vip->check.why != CHECK_NONE) {
        return;
    }
    if (!vip->able || !core_may_claim(core, now_ms)) {
        vip->vacant_ms = 0;
        return;
    }
    if (!know_is_vacant(core, vip)) {
        vip->vacant_ms = 0;
        if (vip->beat_ms != 0 && now_ms >= missed_due(vip) && now_ms >= vip->blocked_ms) {
            core->counters.beats_missed++;
            if (vip->problem == CLAIM_FINE) { /* else that was told before */
                claim_report(core, CLAIM_EVENT_MISSED, vip, vip->owner, CLAIM_FINE);
            }
            check_begin(core, vip, CHECK_MISSED, now_ms);
        }
        return;
    }
    if (vip->vacant_ms == 0) {
        vip->vacant_ms = now_ms;
    }
    if (now_ms >= vacant_due(core, vip) && now_ms >= vip->blocked_ms) {
        check_begin(core, vip, CHECK_VACANT, now_ms);
    }
}

/* A long detection time only pauses, or a standby that stalls regularly would never take over. */
static uint64_t after_own_stall(const struct vip *vip, uint64_t since_ms, uint64_t stalled_ms,
                                uint64_t now_ms)
{
    if (since_ms == 0) {
        return 0;
    }
    return vip->timing.silence_ms > CLAIM_RANK2_MS ? MIN(since_ms + stalled_ms, now_ms) : now_ms;
}

void beat_restart(struct claim_core *core, uint64_t stalled_ms, uint64_t now_ms)
{
    for (size_t i = 0; i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        vip->beat_ms = after_own_stall(vip, vip->beat_ms, stalled_ms, now_ms);
        vip->alive_ms = after_own_stall(vip, vip->alive_ms, stalled_ms, now_ms);
        vip->vacant_ms = vip->vacant_ms != 0 ? now_ms : 0;
        if (vip->check.why != CHECK_NONE) {
            check_end(vip);
            vip_changed(core, vip);
        }
    }
}

/* ---- isolation ---- */

static struct link_watch *link_find(struct claim_core *core, int link, uint64_t now_ms)
{
    for (size_t i = 0; i < core->link_count; i++) {
        if (core->links[i].link == link) {
            return &core->links[i];
        }
    }
    if (core->link_count == LINKS_MAX) {
        return NULL;
    }
    struct link_watch *watch = &core->links[core->link_count++];
    *watch = (struct link_watch){.link = link, .yes_ms = now_ms};
    return watch;
}

static bool has_others(const struct claim_core *core)
{
    for (size_t i = 0; i < core->peer_count; i++) {
        if (core->peers[i].is.counts) {
            return true;
        }
    }
    return false;
}

void beat_isolation(struct claim_core *core, uint64_t now_ms)
{
    uint64_t silent_ms = now_ms - core->heard_ms;
    if (silent_ms < SILENT_MS || (core->held == 0 && !core->cut_off) || !has_others(core)) {
        core->cut_off = core->cut_off && silent_ms >= SILENT_MS && has_others(core);
        core->link_count = silent_ms < SILENT_MS ? 0 : core->link_count;
        return;
    }
    bool lets_go = false;
    for (size_t i = 0; i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        struct link_watch *watch =
            vip->holds || core->cut_off ? link_find(core, vip->link, now_ms) : NULL;
        if (watch == NULL || vip->link == 0) {
            continue;
        }
        if (now_ms - watch->asked_ms >= REACH_MS) {
            watch->asked_ms = now_ms;
            watch->check = rng_next(&core->rng) | 1;
            core->ops->reach(core->ctx, vip->key, watch->check);
        }
        if (vip->holds && silent_ms >= vip->timing.isolated_ms && watch->noes >= NOES_MIN &&
            now_ms - watch->yes_ms >= SILENT_MS) {
            lets_go = true;
            know_let_go(core, vip, CLAIM_CUT_OFF, CLAIM_RANK_NONE, now_ms);
            vip->reclaim_until_ms = UINT64_MAX;
        }
    }
    core->cut_off = core->cut_off || lets_go;
    core->was_isolated |= lets_go;
}

void beat_reached(struct claim_core *core, uint64_t check, enum claim_reach reach, uint64_t now_ms)
{
    for (size_t i = 0; i < core->link_count; i++) {
        struct link_watch *watch = &core->links[i];
        if (watch->check != check || check == 0) {
            continue;
        }
        watch->check = 0;
        if (reach == CLAIM_REACH_NO) {
            watch->noes++;
            return;
        }
        if (reach == CLAIM_REACH_YES) {
            watch->noes = 0;
            watch->yes_ms = now_ms;
            core->cut_off = false;
        }
        return;
    }
}
