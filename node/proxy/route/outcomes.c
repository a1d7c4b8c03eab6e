/*
 * Keeps the debt of an endpoint, and its count of outcomes without a success; see outcomes.h.
 */
#include "node/proxy/route/outcomes.h"

#include "node/base/mem.h"

#include <math.h>

#define LOAD(field)         atomic_load_explicit(&(field), memory_order_relaxed)
#define STORE(field, value) atomic_store_explicit(&(field), value, memory_order_relaxed)

enum {
    DECAY_MS = 2000,
    FORGOTTEN_MS = 20 * DECAY_MS,
    MISSES_TO_LACK = 4,
    MISSES_TO_LAPSE = 8,
    LAPSE_MS = 1000,
    LONG_WAIT_MS = 500,
    OVERLOAD_MS = 10000,
    RECENT_OUTCOMES = 16,
    USUAL_OUTCOMES = 256,
    PROOF_WAIT_MS = 2000, /* for the first response of an endpoint that is down */
};

/* A smaller debt counts as none, so that it breaks no ties. */
static const double debt_min = 1.0 / 64;

static __attribute__((cold, noinline)) struct outcomes *add_outcomes(struct endpoint *endpoint)
{
    struct outcomes *outcomes = mem_new(sizeof(*outcomes));
    struct outcomes *other = NULL;
    if (atomic_compare_exchange_strong(&endpoint->outcomes, &other, outcomes)) {
        return outcomes;
    }
    mem_free(outcomes);
    return other;
}

static struct outcomes *outcomes_of(struct endpoint *endpoint)
{
    struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL ? outcomes : add_outcomes(endpoint);
}

/* ---- debt ---- */

static double decay_over(uint64_t ms)
{
    return ms < FORGOTTEN_MS ? exp(-(double)ms / DECAY_MS) : 0;
}

static double debt_at(const struct outcomes *outcomes, uint64_t now_ms)
{
    double debt = LOAD(outcomes->debt);
    uint64_t then_ms = LOAD(outcomes->debt_ms);
    if (debt > 0 && now_ms > then_ms) { /* the clocks of the workers differ slightly */
        debt *= decay_over(now_ms - then_ms);
    }
    return debt >= debt_min ? debt : 0;
}

static void set_debt(struct outcomes *outcomes, double debt, uint64_t now_ms)
{
    STORE(outcomes->debt, (float)debt);
    STORE(outcomes->debt_ms, MAX(now_ms, LOAD(outcomes->debt_ms)));
}

double outcomes_debt(const struct endpoint *endpoint, uint64_t now_ms)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL ? debt_at(outcomes, now_ms) : 0;
}

/* ---- events ---- */

bool outcomes_first_trial(struct endpoint *endpoint, bool takes)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    if (outcomes != NULL && LOAD(outcomes->proof) != PROOF_UNTRIED) {
        return false;
    }
    enum outcomes_proof untried = PROOF_UNTRIED;
    return !takes ||
           atomic_compare_exchange_strong(&outcomes_of(endpoint)->proof, &untried, PROOF_PENDING);
}

void outcomes_note_trial(struct endpoint *endpoint, uint64_t now_ms)
{
    struct outcomes *outcomes = outcomes_of(endpoint);
    bool is_out = (endpoint_flags(endpoint) & ENDPOINT_OUT) != 0;
    if (is_out) {
        (void)outcomes_first_trial(endpoint, true);
    }
    if (!is_out || LOAD(outcomes->awaited_ms) == 0) {
        STORE(outcomes->awaited_ms, now_ms);
    }
}

/* A response to a request from before the endpoint went down proves nothing. */
static void note_response(struct outcomes *outcomes, bool is_success)
{
    enum outcomes_proof proof = LOAD(outcomes->proof);
    if (proof == PROOF_PENDING || (proof == PROOF_FAILED && is_success)) {
        STORE(outcomes->proof, is_success ? PROOF_GIVEN : PROOF_FAILED);
    }
    if (LOAD(outcomes->awaited_ms) != 0) {
        STORE(outcomes->awaited_ms, 0);
    }
}

void outcomes_note_head(struct endpoint *endpoint)
{
    struct outcomes *outcomes = outcomes_peek(endpoint);
    if (outcomes != NULL) {
        note_response(outcomes, true);
    }
}

static void update_rates(const struct endpoint *endpoint, struct outcomes *outcomes,
                         bool has_failed)
{
    float usual = LOAD(outcomes->usual_rate);
    if (usual == 0 && !has_failed) {
        return;
    }
    float value = has_failed ? 1.0F : 0.0F;
    float recent = LOAD(outcomes->recent_rate);
    uint32_t count = MIN(MAX(LOAD(endpoint->sent), 1U), (uint32_t)USUAL_OUTCOMES);
    usual += (value - usual) / (float)count;
    bool is_clean = usual * USUAL_OUTCOMES < 0.1F;
    STORE(outcomes->usual_rate, is_clean ? 0 : usual);
    STORE(outcomes->recent_rate, is_clean ? 0 : recent + (value - recent) / RECENT_OUTCOMES);
}

/* Writes nothing to a clean record, so that busy workers only read it. */
static void note_success(struct outcomes *outcomes, uint64_t now_ms)
{
    note_response(outcomes, true);
    if (LOAD(outcomes->misses) != 0) {
        STORE(outcomes->misses, 0);
        STORE(outcomes->failures, 0);
    }
    if (LOAD(outcomes->debt) > 0) {
        set_debt(outcomes, debt_at(outcomes, now_ms) / 2, now_ms);
    }
}

void outcomes_note(struct endpoint *endpoint, enum outcome outcome, uint64_t took_ms,
                   uint64_t now_ms)
{
    struct outcomes *outcomes = outcomes_peek(endpoint);
    if (outcome == OUTCOME_SUCCESS && outcomes != NULL) {
        note_success(outcomes, now_ms);
        update_rates(endpoint, outcomes, false);
    }
    if (outcome == OUTCOME_SUCCESS || outcome == OUTCOME_NONE) {
        return;
    }
    outcomes = outcomes_of(endpoint);
    note_response(outcomes, false);
    uint32_t misses = LOAD(outcomes->misses);
    if (misses == 0) {
        STORE(outcomes->missed_ms, now_ms);
    }
    STORE(outcomes->misses, MIN(misses, UINT32_MAX - 1) + 1);
    update_rates(endpoint, outcomes, outcome != OUTCOME_NEUTRAL);
    if (outcome != OUTCOME_NEUTRAL) {
        STORE(outcomes->has_hung, took_ms >= LONG_WAIT_MS);
        STORE(outcomes->failed_ms, now_ms);
        STORE(outcomes->failures, MIN(LOAD(outcomes->failures), UINT32_MAX - 1) + 1);
    }
    if (outcome != OUTCOME_NEUTRAL && took_ms >= LONG_WAIT_MS &&
        LOAD(outcomes->failures) >= MISSES_TO_LACK) {
        STORE(outcomes->overloaded_ms, now_ms);
    }
    /* A request that took long has already counted as load. An abandoned one has counted for as
     * long as clients wait, and more would push the queues of the peers beyond that time. */
    if (outcome == OUTCOME_FAILURE) {
        set_debt(outcomes, debt_at(outcomes, now_ms) + decay_over(took_ms), now_ms);
    }
}

void outcomes_note_health(struct endpoint *endpoint, bool is_out)
{
    struct outcomes *outcomes = outcomes_peek(endpoint);
    if (outcomes == NULL) {
        return;
    }
    STORE(outcomes->proof, PROOF_UNTRIED);
    STORE(outcomes->awaited_ms, 0);
    if (!is_out) {
        STORE(outcomes->debt, 0.0F);
        STORE(outcomes->recent_rate, 0.0F);
        STORE(outcomes->misses, 0);
        STORE(outcomes->failures, 0);
    }
}

/* ---- questions ---- */

uint32_t outcomes_overtaken(const struct endpoint *endpoint)
{
    uint32_t answered = LOAD(endpoint->answered);
    uint32_t later = LOAD(endpoint->sent) - answered;
    uint32_t load = endpoint_load(endpoint);
    return answered != 0 && later < load ? load - later : 0;
}

uint32_t outcomes_failures(const struct endpoint *endpoint)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL ? LOAD(outcomes->failures) : 0;
}

uint64_t outcomes_failed_ms(const struct endpoint *endpoint)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL ? LOAD(outcomes->failed_ms) : 0;
}

bool outcomes_lack_success(const struct endpoint *endpoint)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL && LOAD(outcomes->misses) >= MISSES_TO_LACK;
}

bool outcomes_show_overload(const struct endpoint *endpoint, uint64_t now_ms)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    uint64_t overloaded_ms = outcomes != NULL ? LOAD(outcomes->overloaded_ms) : 0;
    return overloaded_ms != 0 && now_ms < overloaded_ms + OVERLOAD_MS;
}

bool outcomes_have_lapsed(const struct endpoint *endpoint, uint64_t now_ms)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL && LOAD(outcomes->misses) >= MISSES_TO_LAPSE &&
           now_ms >= LOAD(outcomes->missed_ms) + LAPSE_MS;
}

bool outcomes_show_service(const struct endpoint *endpoint, uint64_t now_ms)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    enum outcomes_proof proof = outcomes != NULL ? LOAD(outcomes->proof) : PROOF_UNTRIED;
    if (proof == PROOF_PENDING) {
        uint64_t awaited_ms = LOAD(outcomes->awaited_ms);
        return awaited_ms == 0 || now_ms < awaited_ms + PROOF_WAIT_MS;
    }
    return proof == PROOF_UNTRIED ||
           (proof == PROOF_GIVEN && !outcomes_have_lapsed(endpoint, now_ms));
}

uint64_t outcomes_awaited_since(const struct endpoint *endpoint)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL ? LOAD(outcomes->awaited_ms) : 0;
}
