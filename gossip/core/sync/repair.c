/*
 * When to open a session, and with whom.
 *
 * Frontiers that differ are normal for as long as news travels. A difference is evidence of
 * something lost only if we have learnt nothing for a while, before and after the peer said what it
 * has; then a stream is opened. Holding a write above an origin's frontier is better evidence: what
 * lies between got lost if it does not come soon. While news never rests, a session every few
 * seconds makes up for what is lost; afterwards what was said meanwhile is no evidence, and in a
 * large cluster most have not spoken since. At once: when the peer says that no rumour will come
 * (`pull`), and while we have not been in step with anybody yet. Among several candidates one is
 * picked at random, so that the sessions of a cluster spread over its members instead of meeting at
 * one.
 */
#include "gossip/core/core.h"

enum {
    SESSION_GAP_MS = 300,      /* between two sessions that we open */
    QUIET_MS = 300,            /* without news, before and after a peer's summary */
    GAP_MS = 500,              /* a missing change-set may be on another way */
    GAP_TRIES = 5,             /* then it is lost for good, with its origin */
    BUSY_MS = 3000,            /* between two sessions while news keeps moving */
    MEMBERS_DIFFER_MS = 10000, /* member tables may differ for so long */
    MEMBERS_QUIET_MS = 3000,   /* without news of members, before a peer says that they differ */
    CUT_WAIT_MS = 500,         /* after a session that did not complete, and up to twice more */
};

/* Keep track of when we last learnt something. */
static void look_at_self(struct gossip *core)
{
    if (core->seen_hash != core->kv.frontier_hash) {
        core->seen_hash = core->kv.frontier_hash;
        core->quiet_ms = core->now.mono_ms;
    }
}

/* Draw the next look at the candidates nearer. */
static void look_at(struct gossip *core, uint64_t at_ms)
{
    at_ms = MAX(at_ms, core->sync_last_ms + SESSION_GAP_MS);
    if (at_ms < core->sync_next_ms) {
        core->sync_next_ms = at_ms;
        core_wake(core, at_ms);
    }
}

/* What a member said while news of members was moving is no evidence, and in a large cluster most
 * have not spoken since. */
static bool members_differ(const struct gossip *core, const struct member *member)
{
    return member->members_differ_since_ms != 0 &&
           member->differ_at_ms >= core->member_news_ms + MEMBERS_QUIET_MS;
}

/* Without it, nothing but its next word makes a session with it worth while. */
static bool is_in_doubt(const struct gossip *core, const struct member *member)
{
    return member->pull || member->differ_since_ms != 0 || member->audit_since_ms != 0 ||
           member->damage.diverged_ms != 0 || members_differ(core, member);
}

uint64_t sync_difference(const struct gossip *core, const struct member *member)
{
    return core->kv.frontier_hash ^ member->pub.frontier_hash;
}

void sync_consider(struct gossip *core, struct member *member, const struct gossip_summary *summary)
{
    uint64_t now = core->now.mono_ms;
    if (!member_is_up(member) || core->leaving) {
        return;
    }
    look_at_self(core);
    bool differs = summary->frontier_hash != core->kv.frontier_hash;
    member->differ_at_ms = now;
    core_set_since(core, &member->differ_since_ms, differs);
    bool settled = !differs || sync_difference(core, member) == member->left_hash;
    core_set_since(core, &member->audit_since_ms,
                   settled && summary->audit_root != core->kv.audit_root);
    core_set_since(core, &member->members_differ_since_ms,
                   summary->member_hash != member_table_hash(core));
    member->pull = differs && (member->pull || summary->pull);
    if (summary->pull && !differs) { /* the member may have missed the acknowledgement */
        rumour_ack(core, (struct origin){member->pub.id, member->pub.generation});
    }
    core->doubts = core->doubts || is_in_doubt(core, member);
    if (member->sync_stream != 0) {
        return;
    }
    if (member->pull || (!core->in_step && core->syncs_out == 0)) {
        (void)sync_start(core, member, STREAM_SYNC); /* if not, a later tick tries again */
    }
    if (member->sync_stream != 0 || !differs) {
        return;
    }
    if (member->pull) {
        look_at(core, now);
    } else if (now >= core->quiet_ms + QUIET_MS) {
        look_at(core, now + QUIET_MS);
    }
}

/* The origins, few as they are, are looked through once a second. */
static bool find_gap(struct gossip *core)
{
    uint64_t now = core->now.mono_ms;
    bool found = false;
    struct kv_origin *origin = NULL;
    for (origin = core->kv.origins; origin != NULL; origin = origin->hh.next) {
        if (!kv_is_ahead(origin, origin->frontier)) {
            origin->gap_since_ms = 0;
        } else if (origin->gap_since_ms == 0 || origin->gap_frontier != origin->frontier) {
            origin->gap_since_ms = MAX(now, (uint64_t)1);
            origin->gap_frontier = origin->frontier;
            origin->gap_tries = 0;
            look_at(core, now + GAP_MS + 1);
        } else if (now >= origin->gap_since_ms + GAP_MS && origin->gap_tries < GAP_TRIES) {
            origin->gap_tries++;
            found = true;
        }
    }
    return found;
}

static bool is_behind(const struct gossip *core, const struct member *member)
{
    uint64_t now = core->now.mono_ms;
    if (member->differ_since_ms == 0 || member->pub.frontier_hash == core->kv.frontier_hash) {
        return false;
    }
    bool evidence =
        member->differ_at_ms >= core->quiet_ms + QUIET_MS && now >= member->differ_at_ms + QUIET_MS;
    bool busy = now < core->quiet_ms + BUSY_MS && now >= member->differ_since_ms + BUSY_MS &&
                now >= core->busy_ms + BUSY_MS;
    return evidence || busy || core->gap_found;
}

static enum stream_use wanted_use(const struct gossip *core, const struct member *member)
{
    uint64_t now = core->now.mono_ms;
    if (!member_is_up(member) || member->sync_stream != 0 || now < member->sync_after_ms) {
        return STREAM_UNKNOWN;
    }
    bool is_stuck = member->audit_since_ms != 0 && now >= member->audit_since_ms + AUDIT_MS;
    if (core->in_step && (is_stuck || damage_needs_audit(core, member))) {
        return STREAM_AUDIT;
    }
    bool wanted = !core->in_step || member->pull || is_behind(core, member) ||
                  (members_differ(core, member) &&
                   now >= member->members_differ_since_ms + MEMBERS_DIFFER_MS);
    return wanted ? STREAM_SYNC : STREAM_UNKNOWN;
}

/* NULL: nobody. */
static struct member *choose_member(struct gossip *core)
{
    struct member *chosen = NULL;
    struct member *resumable = NULL;
    uint64_t candidates = 0;
    size_t count = core->doubts || !core->in_step ? core->member_count : 0;
    core->doubts = false;
    for (size_t i = 1; i < count; i++) {
        struct member *member = core->members[i];
        core->doubts = core->doubts || is_in_doubt(core, member);
        if (wanted_use(core, member) != STREAM_UNKNOWN) {
            candidates++;
            chosen = rng_below(&core->rng, candidates) == 0 ? member : chosen;
            size_t most = resumable != NULL ? resumable->stage.row_count : MSG_CHUNK_ROWS;
            resumable = member->stage.row_count > most ? member : resumable;
        }
    }
    /* Not every time, because the path to that member may be what cut the session. */
    return resumable != NULL && rng_below(&core->rng, 4) != 0 ? resumable : chosen;
}

void sync_tick(struct gossip *core)
{
    uint64_t now = core->now.mono_ms;
    if (now < core->sync_next_ms) {
        core_wake(core, core->sync_next_ms);
        return;
    }
    look_at_self(core);
    core->sync_next_ms = now + core->settings.sync_interval_ms;
    stage_expire(core);
    core->gap_found = find_gap(core);
    struct member *chosen = choose_member(core);
    core_wake(core, core->sync_next_ms);
    if (chosen != NULL) {
        enum stream_use use = wanted_use(core, chosen);
        (void)sync_start(core, chosen, use); /* if not, a later tick tries again */
        core->busy_ms = now;
        if (use == STREAM_AUDIT) {
            chosen->audit_since_ms = now; /* not again before it had time to help */
            chosen->damage.diverged_ms = chosen->damage.diverged_ms != 0 ? now : 0;
        }
    }
}

void sync_cut(struct gossip *core, struct stream *stream)
{
    if (stream->inbound) {
        core->syncs_in--;
    } else {
        core->syncs_out--;
    }
    struct member *member = member_find(core, stream->peer);
    if (member != NULL && member->sync_stream == stream->no) {
        member->sync_stream = 0;
        stage_suspend(core, member);
        if (!stream->complete) {
            member->sync_after_ms =
                core->now.mono_ms + CUT_WAIT_MS + rng_below(&core->rng, 2 * (uint64_t)CUT_WAIT_MS);
        }
    }
    if (!stream->complete) {
        core_count(core, COUNT_syncs_cut);
    }
}
