/*
 * Takes weight from the nodes whose symptoms stand out, and gives it back.
 *
 * A diagnosis may be wrong, so the reaction has three bounds: half of all weight, the room that the
 * other nodes' loads show, and a retreat to fixed shares if their clients begin to fail.
 */
#include "node/vip/steering/share.h"

#include <string.h>

enum {
    REVIEW_MS = 500,
    REPORT_AGE_MS = 3000,
    CONFIRMATIONS = 5, /* reviews; nodes notice a common fault at different times */
    STEPS_PER_REVIEW = 2,
    /* A symptom that needs traffic can be tested only on clients, so that happens more rarely. */
    HOLD_MS = 5000,
    RAISE_MS = 1000,
    TRAFFIC_FACTOR = 3,
    DOUBLINGS_MAX = 2,
    MEMORY_MS = 300000,
    INHERITED_MS = 15000,
    LOAD_TARGET = 85,
    LOAD_MAX = 95,
    HARM_PERCENT = 5,
    HARMFUL_REVIEWS = 3,
    RETREAT_MS = 60000,
    RETREAT_DOUBLINGS_MAX = 4,
};

struct review {
    struct sharing *share;
    struct share_reviews *state;
    struct share_table *table;
    uint64_t now_ms;
    struct symptom_evidence evidence[SHARE_ROWS_MAX];
    struct steer_port holder_port; /* that is blocked */
};

static struct share_case *case_of(const struct review *review, size_t at)
{
    return &share_peer_of(review->share, review->table->rows[at].id, review->now_ms)->course;
}

/* Whether the load of receiving all packets could cause it. */
static bool can_follow_address(enum symptom symptom)
{
    return symptom >= SYMPTOM_LOSS && symptom != SYMPTOM_BLOCKED;
}

void share_review_begin(struct sharing *share, const struct share_row *former, uint64_t now_ms)
{
    share->reviews = (struct share_reviews){.former = former != NULL ? former->id : 0};
    if (former != NULL && can_follow_address(former->diagnosis.symptom) &&
        !share->table.is_multipath &&
        (former->id != share->self || former->diagnosis.restraint == SHARE_OF_HOLDER)) {
        share->reviews.inherited_until_ms = now_ms + INHERITED_MS;
    }
}

/* ---- diagnoses ---- */

static void gather(struct review *review)
{
    struct sharing *share = review->share;
    const struct share_table *table = review->table;
    uint16_t mtu = 0;
    bool is_holder_reached = false;
    for (size_t i = 0; i < table->count; i++) {
        const struct share_row *row = &table->rows[i];
        struct share_peer *peer = share_peer_of(share, row->id, review->now_ms);
        const struct share_health *health = &peer->report.health;
        if (row->id == share->self) {
            health = &share->local.health;
        } else if (review->now_ms >= peer->heard_ms + REPORT_AGE_MS) {
            continue;
        } else if (row->state == SHARE_ACTIVE) {
            is_holder_reached |= health->reaches_holder;
            if (health->holder_port.number != 0) {
                review->holder_port = health->holder_port;
            }
        }
        review->evidence[i] = health->evidence;
        mtu = MAX(mtu, row->mtu);
    }
    for (size_t i = 0; i < table->count; i++) {
        const struct share_row *row = &table->rows[i];
        struct symptom_measure *measures = review->evidence[i].measures;
        bool is_blocked =
            row->id == share->self && review->holder_port.number != 0 && !is_holder_reached;
        measures[SYMPTOM_BLOCKED] = symptom_certain(100U * is_blocked);
        if (row->mtu != 0) {
            measures[SYMPTOM_SMALL_MTU] = symptom_certain(100U * (row->mtu < mtu));
        }
    }
}

static struct share_diagnosis find_symptom(const struct review *review, size_t at)
{
    const struct share_row *row = &review->table->rows[at];
    const struct symptom_measure *measures = review->evidence[at].measures;
    /* A node that fails the holder's probes has no share, and returns as soon as they pass. */
    bool fails_probes = row->state > SHARE_PROBING && row->state <= SHARE_NO_REPLY;
    enum symptom last = fails_probes ? SYMPTOM_PAUSES : SYMPTOM_COUNT - 1;
    for (enum symptom symptom = SYMPTOM_NONE + 1; symptom <= last; symptom++) {
        if (symptom_stands_out(review->evidence, review->table->count, at, symptom,
                               symptom == row->diagnosis.symptom)) {
            return (struct share_diagnosis){.symptom = symptom,
                                            .percent = measures[symptom].recent.percent};
        }
    }
    if (measures[SYMPTOM_SMALL_MTU].recent.percent > 0 && row->diagnosis.reduction == 0) {
        return (struct share_diagnosis){.symptom = SYMPTOM_SMALL_MTU, .restraint = SHARE_COMMON};
    }
    return (struct share_diagnosis){0};
}

static uint64_t pace_of(enum symptom symptom)
{
    return symptom >= SYMPTOM_STARVED ? TRAFFIC_FACTOR : 1;
}

static void confirm(struct review *review, size_t at, struct share_diagnosis found)
{
    struct share_row *row = &review->table->rows[at];
    struct share_diagnosis *diagnosis = &row->diagnosis;
    struct share_case *course = case_of(review, at);
    uint64_t now_ms = review->now_ms;
    bool is_new = now_ms >= course->until_ms;
    if (is_new) {
        bool is_relapse = course->until_ms != 0 && now_ms < course->until_ms + MEMORY_MS;
        course->relapses = is_relapse ? MIN(course->relapses + 1, (unsigned)DOUBLINGS_MAX) : 0;
    }
    if (is_new || found.symptom < diagnosis->symptom || diagnosis->symptom == SYMPTOM_NONE ||
        diagnosis->restraint == SHARE_COMMON) {
        found.reduction = diagnosis->reduction;
        *diagnosis = found;
    }
    if (found.symptom == diagnosis->symptom) {
        course->until_ms = now_ms + (HOLD_MS * pace_of(found.symptom) << course->relapses);
    }
    if (found.symptom == SYMPTOM_BLOCKED) {
        row->port = review->holder_port;
    }
    if (row->id == review->table->version.author && can_follow_address(diagnosis->symptom) &&
        now_ms < review->state->inherited_until_ms) {
        diagnosis->restraint = SHARE_OF_HOLDER;
        review->state->inherited_until_ms = now_ms + MEMORY_MS;
    }
}

static bool should_fall(const struct review *review, size_t at)
{
    const struct share_diagnosis *diagnosis = &review->table->rows[at].diagnosis;
    return diagnosis->symptom != SYMPTOM_NONE && diagnosis->restraint <= SHARE_NO_ROOM &&
           review->now_ms < case_of(review, at)->until_ms;
}

static bool is_room_needed(const struct review *review)
{
    bool is_needed = false;
    for (size_t i = 0; i < review->table->count; i++) {
        is_needed |= review->table->rows[i].diagnosis.restraint == SHARE_NO_ROOM &&
                     case_of(review, i)->suspicion > 0;
    }
    return is_needed;
}

static void diagnose(struct review *review, size_t at)
{
    struct share_row *row = &review->table->rows[at];
    struct share_diagnosis *diagnosis = &row->diagnosis;
    struct share_case *course = case_of(review, at);
    if (diagnosis->restraint == SHARE_OF_HOLDER && row->id != review->table->version.author) {
        *diagnosis = (struct share_diagnosis){0};
    }
    /* The previous holder's times are unknown. A node that was regaining its weight continues. */
    bool was_falling = diagnosis->reduction == SHARE_STEPS || row->id == review->state->former;
    if (was_falling && diagnosis->reduction > 0 && course->until_ms == 0) {
        course->until_ms = review->now_ms + HOLD_MS * pace_of(diagnosis->symptom);
    }
    const struct share_diagnosis found = find_symptom(review, at);
    if (found.symptom == SYMPTOM_NONE) {
        course->suspicion -= course->suspicion > 0;
    } else if (++course->suspicion >= CONFIRMATIONS || found.symptom == diagnosis->symptom) {
        course->suspicion = CONFIRMATIONS;
        confirm(review, at, found);
    }
    /* A node that may have been repaired gets its trial early if another is failing now. */
    if (course->suspicion == 0 && should_fall(review, at) && is_room_needed(review)) {
        course->until_ms = review->now_ms;
    }
    if (should_fall(review, at) ||
        review->now_ms < course->raised_ms + RAISE_MS * pace_of(diagnosis->symptom)) {
        return;
    }
    if (diagnosis->reduction > 0) {
        diagnosis->reduction--;
        course->raised_ms = review->now_ms;
    } else if (review->now_ms >= course->until_ms) {
        *diagnosis = (struct share_diagnosis){0};
    }
}

/* ---- bounds ---- */

static uint64_t step_of(const struct share_row *row)
{
    return row->state == SHARE_ACTIVE ? row->weight : 0;
}

static uint64_t removed_weight(const struct share_table *table)
{
    uint64_t removed = 0;
    for (size_t i = 0; i < table->count; i++) {
        removed += step_of(&table->rows[i]) * table->rows[i].diagnosis.reduction;
    }
    return removed;
}

static bool is_sound(const struct review *review, size_t at)
{
    return review->table->rows[at].diagnosis.symptom == SYMPTOM_NONE &&
           case_of(review, at)->suspicion == 0;
}

static bool is_weight_returning(const struct review *review)
{
    bool found = false;
    for (size_t i = 0; i < review->table->count; i++) {
        found |= review->table->rows[i].diagnosis.reduction > 0 && !should_fall(review, i);
    }
    return found;
}

/* The rate of the nodes that were sound, without those that are losing their own clients. */
static struct symptom_measure measure_the_rest(const struct review *review, size_t symptom)
{
    struct symptom_rate recent[SHARE_ROWS_MAX], longer[SHARE_ROWS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < review->table->count; i++) {
        bool is_stuck = review->table->rows[i].diagnosis.restraint != SHARE_UNRESTRAINED &&
                        !is_weight_returning(review);
        if (case_of(review, i)->was_sound && (is_sound(review, i) || is_stuck)) {
            recent[count] = review->evidence[i].measures[symptom].recent;
            longer[count++] = review->evidence[i].measures[symptom].longer;
        }
    }
    return (struct symptom_measure){symptom_pool(recent, count), symptom_pool(longer, count)};
}

/* A limit that the loads do not show, such as a cloud's, appears as failures at the other nodes. */
static void watch_for_harm(struct review *review)
{
    struct share_reviews *state = review->state;
    bool is_untouched = state->removed[0] == 0 || !state->has_baseline;
    state->has_baseline = true;
    bool is_harmful = false, has_bad_link = false;
    for (size_t i = 0; is_untouched && i < review->table->count; i++) {
        case_of(review, i)->was_sound = is_sound(review, i);
        enum symptom symptom = review->table->rows[i].diagnosis.symptom;
        has_bad_link |= symptom >= SYMPTOM_SMALL_MTU && symptom <= SYMPTOM_LARGE_LOSS;
    }
    for (size_t symptom = SYMPTOM_HANDSHAKES; symptom < SYMPTOM_COUNT; symptom++) {
        const struct symptom_measure rest = measure_the_rest(review, symptom);
        struct symptom_rate *baseline = &state->baseline[symptom];
        if (is_untouched || baseline->trials == 0) {
            *baseline = rest.longer;
        }
        if (has_bad_link && rest.recent.percent >= HARM_PERCENT) { /* it passed their packets */
            state->cleared_ms = review->now_ms + SYMPTOM_RECENT_MS + REPORT_AGE_MS;
        }
        is_harmful |= !is_untouched && rest.recent.percent >= baseline->percent + HARM_PERCENT &&
                      (symptom_exceeds(rest.recent, *baseline, true) ||
                       symptom_exceeds(rest.longer, *baseline, true));
    }
    state->harmful = is_harmful && review->now_ms >= state->cleared_ms ? state->harmful + 1 : 0;
    if (review->now_ms >= state->retreat_until_ms + MEMORY_MS) {
        state->retreats = 0;
    }
    if (state->harmful >= HARMFUL_REVIEWS) {
        state->retreat_until_ms = review->now_ms + ((uint64_t)RETREAT_MS << state->retreats);
        state->retreats = MIN(state->retreats + 1, (unsigned)RETREAT_DOUBLINGS_MAX);
    }
}

/* How much weight may be out after this review. */
static uint64_t find_budget(const struct review *review)
{
    uint64_t total = 0, load = 1;
    uint64_t removed = removed_weight(review->table), earlier = removed;
    for (size_t i = 0; i < review->table->count; i++) {
        uint64_t step = step_of(&review->table->rows[i]);
        total += step * SHARE_STEPS;
        if (step > 0 && !should_fall(review, i)) {
            load = MAX(load, (uint64_t)review->evidence[i].load);
        }
    }
    for (size_t i = 0; i < SHARE_LOAD_REVIEWS; i++) {
        earlier = MIN(earlier, review->state->removed[i]);
    }
    if (load >= LOAD_MAX) {
        return MIN(removed * 3 / 4, total / 2);
    }
    uint64_t needed = ((total - earlier) * load + LOAD_TARGET - 1) / LOAD_TARGET;
    return MIN(MAX(total - MIN(needed, total), removed), total / 2);
}

static void move_weights(struct review *review)
{
    struct share_table *table = review->table;
    bool is_retreating = review->now_ms < review->state->retreat_until_ms;
    uint64_t budget = is_retreating ? 0 : find_budget(review);
    for (size_t i = 0; removed_weight(table) > budget; i = (i + 1) % table->count) {
        struct share_row *row = &table->rows[i];
        if (step_of(row) > 0 && row->diagnosis.reduction > 0) {
            row->diagnosis.reduction--;
        }
    }
    for (size_t i = 0; i < table->count; i++) {
        struct share_diagnosis *diagnosis = &table->rows[i].diagnosis;
        if (diagnosis->restraint <= SHARE_NO_ROOM) {
            diagnosis->restraint = SHARE_UNRESTRAINED;
        }
        for (int k = 0;
             k < STEPS_PER_REVIEW && should_fall(review, i) && diagnosis->reduction < SHARE_STEPS;
             k++) {
            if (removed_weight(table) + step_of(&table->rows[i]) <= budget) {
                diagnosis->reduction++;
            } else {
                diagnosis->restraint = is_retreating ? SHARE_HARMFUL : SHARE_NO_ROOM;
            }
        }
    }
}

void share_review(struct sharing *share, struct share_table *next, uint64_t now_ms)
{
    struct share_reviews *state = &share->reviews;
    if (now_ms < state->due_ms) {
        return;
    }
    state->due_ms = now_ms + REVIEW_MS;
    struct review review = {.share = share, .state = state, .table = next, .now_ms = now_ms};
    gather(&review);
    for (size_t i = 0; i < next->count; i++) {
        diagnose(&review, i);
    }
    watch_for_harm(&review);
    move_weights(&review);
    memmove(state->removed + 1, state->removed, sizeof(state->removed) - sizeof(*state->removed));
    state->removed[0] = removed_weight(next);
}
