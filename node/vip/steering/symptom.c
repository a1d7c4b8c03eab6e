/*
 * Turns samples into rates, and tests whether one node's rate stands out.
 */
#include "node/vip/steering/symptom.h"

#include <math.h>
#include <stdlib.h>

enum {
    CERTAIN_TRIALS = 50,
    RECENT_ROUNDS = 8,
    LONG_ROUNDS = 24,
    MERGE_MS = 2000, /* samples of a bucket that are this close are averaged */
    /* Bounds of the G-test, which equal nodes exceed once in 250,000 and in 1,300 tests. */
    PROOF = 20,
    REPEATED_PROOF = 10,
    /* A node stands out if its rate is this multiple of the others', plus a margin. */
    FACTOR = 3,
    MARGIN_PERCENT = 10,
    TIME_MARGIN_PERCENT = 40, /* busy machines delay threads unevenly */
};

struct symptom_measure symptom_certain(unsigned percent)
{
    const struct symptom_rate rate = {CERTAIN_TRIALS, (uint8_t)MIN(percent, 100U)};
    return (struct symptom_measure){rate, rate};
}

struct symptom_rate symptom_pool(const struct symptom_rate *rates, size_t count)
{
    uint32_t trials = 0, sum = 0;
    for (size_t i = 0; i < count; i++) {
        trials += rates[i].trials;
        sum += (uint32_t)rates[i].trials * rates[i].percent;
    }
    return (struct symptom_rate){(uint16_t)MIN(trials, (uint32_t)UINT16_MAX),
                                 (uint8_t)((sum + trials / 2) / MAX(trials, 1U))};
}

/* ---- comparing ---- */

static double log_likelihood(double trials, double percent)
{
    double part = percent / 100;
    return part > 0 && part < 1 ? trials * (part * log(part) + (1 - part) * log(1 - part)) : 0;
}

bool symptom_exceeds(struct symptom_rate own, struct symptom_rate other, bool is_repetition)
{
    if (own.trials == 0 || own.percent <= other.percent) {
        return false;
    }
    double trials = own.trials + other.trials;
    double percent = (own.trials * own.percent + other.trials * other.percent) / trials;
    double gain = log_likelihood(own.trials, own.percent) +
                  log_likelihood(other.trials, other.percent) - log_likelihood(trials, percent);
    return 2 * gain >= (is_repetition ? REPEATED_PROOF : PROOF);
}

static int compare_rates(const void *left, const void *right)
{
    return ((const struct symptom_rate *)left)->percent -
           ((const struct symptom_rate *)right)->percent;
}

static bool is_far_worse(struct symptom_rate own, struct symptom_rate other, enum symptom symptom)
{
    bool is_time = symptom == SYMPTOM_PAUSES || symptom == SYMPTOM_STARVED;
    return other.trials > 0 &&
           own.percent >= FACTOR * other.percent + (is_time ? TIME_MARGIN_PERCENT : MARGIN_PERCENT);
}

/* Pools the rates, except a minority that clearly has a fault of its own. */
static struct symptom_rate usual_rate(struct symptom_rate *rates, size_t count)
{
    qsort(rates, count, sizeof(*rates), compare_rates);
    size_t used = MIN(count / 2 + 1, count);
    while (used < count && !symptom_exceeds(rates[used], symptom_pool(rates, used), false)) {
        used++;
    }
    return symptom_pool(rates, used);
}

bool symptom_stands_out(const struct symptom_evidence *nodes, size_t count, size_t node,
                        enum symptom symptom, bool is_repetition)
{
    enum { FAILURES_MIN = 3 };
    const struct symptom_measure own = nodes[node].measures[symptom];
    struct symptom_rate recent[STEER_NODES_MAX], longer[STEER_NODES_MAX];
    size_t others = 0;
    if (own.recent.percent < MARGIN_PERCENT ||
        own.longer.trials * own.longer.percent < 100 * FAILURES_MIN) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (i != node && nodes[i].measures[symptom].longer.trials > 0) {
            recent[others] = nodes[i].measures[symptom].recent;
            longer[others++] = nodes[i].measures[symptom].longer;
        }
    }
    const struct symptom_measure usual = {usual_rate(recent, others), usual_rate(longer, others)};
    /* The longer period supplies the proof if trials are rare, but the symptom must be present. */
    return is_far_worse(own.recent, usual.recent, symptom) &&
           (symptom_exceeds(own.recent, usual.recent, is_repetition) ||
            (is_far_worse(own.longer, usual.longer, symptom) &&
             symptom_exceeds(own.longer, usual.longer, is_repetition)));
}

/* ---- rounds of probes ---- */

void symptom_history_add(struct symptom_history *history, bool has_failed)
{
    history->failures = history->failures << 1 | has_failed;
    history->count = MIN(history->count + 1, (uint32_t)LONG_ROUNDS);
}

static struct symptom_rate rate_of_rounds(const struct symptom_history *history, uint32_t rounds)
{
    rounds = MIN(rounds, history->count);
    uint32_t failures = (uint32_t)__builtin_popcount(history->failures & ((1U << rounds) - 1));
    return (struct symptom_rate){(uint16_t)rounds, (uint8_t)(100 * failures / MAX(rounds, 1U))};
}

struct symptom_measure symptom_history_measure(const struct symptom_history *history)
{
    return (struct symptom_measure){rate_of_rounds(history, RECENT_ROUNDS),
                                    rate_of_rounds(history, LONG_ROUNDS)};
}

void symptom_measure_echoes(const struct symptom_history *small,
                            const struct symptom_history *large, struct symptom_evidence *evidence)
{
    const struct symptom_measure of_large = symptom_history_measure(large);
    struct symptom_measure loss = symptom_history_measure(small);
    if (4 * loss.longer.percent >= of_large.longer.percent) { /* the size makes no difference */
        loss.recent = symptom_pool((struct symptom_rate[]){loss.recent, of_large.recent}, 2);
        loss.longer = symptom_pool((struct symptom_rate[]){loss.longer, of_large.longer}, 2);
    }
    evidence->measures[SYMPTOM_LOSS] = loss;
    evidence->measures[SYMPTOM_LARGE_LOSS] = of_large;
}

/* ---- clients' traffic ---- */

static bool is_within(uint64_t sampled_ms, uint64_t period_ms, uint64_t now_ms)
{
    return sampled_ms != 0 && now_ms < sampled_ms + period_ms;
}

struct symptom_measure symptom_tally_add(struct symptom_tally *tally,
                                         const struct symptom_sample *sample,
                                         const bool owned[STEER_BUCKETS], uint64_t now_ms)
{
    struct symptom_rate recent[STEER_BUCKETS], longer[STEER_BUCKETS];
    for (size_t i = 0; i < STEER_BUCKETS; i++) {
        if (!owned[i]) {
            tally->sampled_ms[i] = 0;
        } else if (sample->trials[i] > 0) {
            unsigned percent = 100U * sample->failures[i] / sample->trials[i];
            if (is_within(tally->sampled_ms[i], MERGE_MS, now_ms)) {
                percent = (percent + tally->percents[i]) / 2;
            }
            tally->percents[i] = (uint8_t)percent;
            tally->sampled_ms[i] = now_ms;
        }
        recent[i].percent = longer[i].percent = tally->percents[i];
        recent[i].trials = is_within(tally->sampled_ms[i], SYMPTOM_RECENT_MS, now_ms);
        longer[i].trials = is_within(tally->sampled_ms[i], SYMPTOM_LONG_MS, now_ms);
    }
    return (struct symptom_measure){symptom_pool(recent, STEER_BUCKETS),
                                    symptom_pool(longer, STEER_BUCKETS)};
}
