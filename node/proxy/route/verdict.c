/*
 * Derives the verdict on an endpoint from its flags, its load and its outcomes; see verdict.h.
 */
#include "node/proxy/route/verdict.h"

#include "node/base/timesrc.h"
#include "node/proxy/route/outcomes.h"
#include "node/proxy/route/queue.h"

#include <math.h>

#define LOAD(field)         atomic_load_explicit(&(field), memory_order_relaxed)
#define STORE(field, value) atomic_store_explicit(&(field), value, memory_order_relaxed)

enum {
    TURNS_HALF_LIFE_MS = 4096,
    TURNS_LOST_MIN = 3,
    TURNS_SIGNIFICANCE = 6, /* the square of the lost turns over all turns */
    PEERS_MAX = 8,
    PEER_REQUESTS_MIN = 8,
    FAILURE_SHOWN_MS = 5000,
    CONNECT_FAILURE_SHOWN_MS = 30000,
    TLS_FAILURE_SHOWN_MS = 60000, /* no probe confirms it, and it rarely ends by itself */
};

/* ---- for requests ---- */

/* A full endpoint with its part of the queue would win the request from this one. */
static bool debt_fills_limit(const struct endpoint_set *set, const struct endpoint *endpoint,
                             uint64_t now_ms)
{
    double queued = (double)place_waiting(set->backend) / MAX(set->usable_count, 1U);
    return outcomes_load(endpoint, now_ms) >= set->policy.connections_per_endpoint_max + queued + 1;
}

struct verdict verdict_evaluate(const struct endpoint_set *set, struct endpoint *endpoint,
                                uint64_t now_ms)
{
    struct verdict verdict = {.share = ENDPOINT_SHARE_FULL};
    uint32_t limit = set->policy.connections_per_endpoint_max;
    if (endpoint_is_full(endpoint, limit)) {
        verdict.reasons |= VERDICT_BIT(FULL);
    } else if (limit != 0 && set->counts_debt && debt_fills_limit(set, endpoint, now_ms)) {
        verdict.reasons |= VERDICT_BIT(AVOIDED);
    }
    if (endpoint_flags(endpoint) == 0) {
        return verdict;
    }
    uint32_t flags = backend_check_flags(set->backend, endpoint, now_ms);
    if ((flags & ENDPOINT_RAMPING) != 0) {
        verdict.share = endpoint_share(endpoint, set->policy.slow_start_ms, now_ms);
    }
    bool is_out = (flags & ENDPOINT_OUT) != 0;
    bool awaits_trial = (flags & ENDPOINT_ON_PROBATION) != 0 && !is_out &&
                        backend_awaits_trial(set->backend, endpoint, now_ms);
    verdict.reasons |= verdict.share != ENDPOINT_SHARE_FULL ? VERDICT_BIT(RAMPING) : 0;
    verdict.reasons |= awaits_trial ? VERDICT_BIT(PROBATION) : 0;
    verdict.reasons |= (flags & ENDPOINT_SKIPPED) != 0 ? VERDICT_BIT(CONNECT_FAILED) : 0;
    verdict.reasons |= (flags & ENDPOINT_EJECTED) != 0 ? VERDICT_BIT(EJECTED) : 0;
    verdict.reasons |= (flags & ENDPOINT_DOWN) != 0 ? VERDICT_BIT(DOWN) : 0;
    verdict.reasons |= is_out && backend_panics(set->backend) ? VERDICT_BIT(PANIC) : 0;
    verdict.reasons |= (flags & ENDPOINT_REMOVED) != 0 ? VERDICT_BIT(DRAINING) : 0;
    return verdict;
}

/* ---- turns ---- */

/* What the counts of turns have to be divided by, because they have aged. */
static int32_t turns_divisor(const struct endpoint_turns *turns, uint64_t now_ms)
{
    int32_t periods = (int32_t)((uint32_t)(now_ms / TURNS_HALF_LIFE_MS) - LOAD(turns->period));
    return periods > 0 ? INT32_C(1) << MIN(periods, 30) : 1;
}

static struct endpoint_turns *current_turns(struct endpoint *endpoint, uint64_t now_ms)
{
    struct endpoint_turns *turns = &endpoint->turns;
    int32_t divisor = turns_divisor(turns, now_ms);
    if (UNLIKELY(divisor != 1)) {
        STORE(turns->period, (uint32_t)(now_ms / TURNS_HALF_LIFE_MS));
        STORE(turns->all, LOAD(turns->all) / divisor);
        STORE(turns->lost, LOAD(turns->lost) / divisor);
    }
    return turns;
}

void verdict_note_turn(struct endpoint *endpoint, uint64_t now_ms)
{
    struct endpoint_turns *turns = current_turns(endpoint, now_ms);
    STORE(turns->all, LOAD(turns->all) + 1);
}

void verdict_note_taken(struct endpoint *loser, struct endpoint *rival, uint64_t now_ms)
{
    struct endpoint_turns *turns = current_turns(loser, now_ms);
    STORE(turns->lost, LOAD(turns->lost) + 1);
    turns = current_turns(rival, now_ms);
    STORE(turns->lost, LOAD(turns->lost) - 1);
}

int32_t verdict_turns_lost(const struct endpoint *endpoint, uint64_t now_ms)
{
    return LOAD(endpoint->turns.lost) / turns_divisor(&endpoint->turns, now_ms);
}

/* ---- for people ---- */

struct failure_rates {
    double recent;
    double usual;
};

static struct failure_rates rates_of(const struct endpoint *endpoint)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL
               ? (struct failure_rates){LOAD(outcomes->recent_rate), LOAD(outcomes->usual_rate)}
               : (struct failure_rates){0};
}

/* The mean of the better half of some peers, since others may be broken too. Without peers that
 * have had requests, the rates are 1. */
static struct failure_rates rates_of_peers(const struct endpoint_set *set,
                                           const struct endpoint *endpoint)
{
    struct failure_rates sorted[PEERS_MAX];
    size_t found = 0;
    uint64_t count = MIN(set->usable_count, (uint32_t)PEERS_MAX);
    for (uint64_t i = 0; i < count; i++) {
        uint64_t position = (uint32_t)endpoint->identity + i * set->usable_count / count;
        const struct endpoint *peer = set->entries[position % set->usable_count].endpoint;
        uint32_t sent = LOAD(peer->sent);
        if (peer == endpoint || sent < PEER_REQUESTS_MIN) {
            continue;
        }
        struct failure_rates rates = rates_of(peer);
        rates.usual = fmin(rates.usual + 1.0 / sent, 1); /* a short history is not yet perfect */
        size_t at = found++;
        for (; at > 0 && sorted[at - 1].usual > rates.usual; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = rates;
    }
    size_t half = (found + 1) / 2;
    struct failure_rates mean = {half == 0, half == 0};
    for (size_t i = 0; i < half; i++) {
        mean.recent += sorted[i].recent / (double)half;
        mean.usual += sorted[i].usual / (double)half;
    }
    return mean;
}

/* Whether the endpoint fails clearly more often than its peers. A page that fails everywhere, or a
 * client that cancels its requests, therefore singles out no endpoint. */
static bool fails_alone(const struct endpoint_set *set, const struct endpoint *endpoint,
                        uint64_t now_ms)
{
    static const double margin_min = 0.15;
    double own = rates_of(endpoint).recent;
    if (own < margin_min || now_ms >= outcomes_failed_ms(endpoint) + FAILURE_SHOWN_MS) {
        return false;
    }
    struct failure_rates peers = rates_of_peers(set, endpoint);
    double deviation = sqrt(fmax(peers.usual * (1 - peers.usual), 0) / 31); /* of a recent rate */
    return own >= peers.recent + margin_min && own >= peers.usual + fmax(margin_min, 4 * deviation);
}

/* Healthy endpoints also take turns from each other, so without failures the loss has to be too
 * large for chance. */
static bool loses_its_turns(const struct endpoint *endpoint, bool has_failures, uint64_t now_ms)
{
    int64_t all = LOAD(endpoint->turns.all) / turns_divisor(&endpoint->turns, now_ms);
    int64_t lost = verdict_turns_lost(endpoint, now_ms);
    if (has_failures) {
        return lost >= TURNS_LOST_MIN && 8 * lost >= all;
    }
    return endpoint_load(endpoint) != 0 && 2 * lost >= all &&
           lost * lost >= TURNS_SIGNIFICANCE * MAX(all, (int64_t)TURNS_LOST_MIN);
}

static enum verdict_symptom failure_symptom(const struct endpoint *endpoint)
{
    const struct outcomes *outcomes = outcomes_peek(endpoint);
    return outcomes != NULL && LOAD(outcomes->has_hung) ? SYMPTOM_HANGS : SYMPTOM_FAILS;
}

/* The skip after a failed connect lasts a second, but only a success shows that it is over. */
static enum connect_fault connect_fault_of(const struct endpoint *endpoint, uint64_t now_ms)
{
    uint8_t state = LOAD(endpoint->connect_fault);
    enum connect_fault fault = (enum connect_fault)(state & ~CONNECT_FAULT_CONFIRMED);
    uint64_t failed_ms = endpoint_connect_failed_ms(endpoint);
    uint64_t shown_ms =
        fault >= CONNECT_FAULT_TLS ? TLS_FAILURE_SHOWN_MS : CONNECT_FAILURE_SHOWN_MS;
    bool lasts = state != fault || now_ms < failed_ms + shown_ms;
    return fault != CONNECT_FAULT_NONE && lasts && endpoint_good_ms(endpoint) <= failed_ms
               ? fault
               : CONNECT_FAULT_NONE;
}

enum connect_fault backend_connect_fault(const struct backend *backend,
                                         const struct endpoint_addr *addr)
{
    const struct set_entry *entry = set_find_addr(backend_endpoints(backend), addr);
    return entry != NULL ? connect_fault_of(entry->endpoint, time_mono_ms()) : CONNECT_FAULT_NONE;
}

bool backend_socket_is_replaced(const struct backend *backend, const struct endpoint_addr *addr)
{
    const struct set_entry *entry = set_find_addr(backend_endpoints(backend), addr);
    return entry != NULL && endpoint_socket_is_replaced(entry->endpoint, true);
}

bool backend_confirm_connect_fault(const struct backend *backend, const struct endpoint_addr *addr,
                                   bool lasts)
{
    const struct set_entry *entry = set_find_addr(backend_endpoints(backend), addr);
    uint8_t state = entry != NULL ? LOAD(entry->endpoint->connect_fault) : 0;
    if (state == CONNECT_FAULT_NONE || (state & ~CONNECT_FAULT_CONFIRMED) >= CONNECT_FAULT_TLS) {
        return false;
    }
    uint8_t next = lasts ? state | CONNECT_FAULT_CONFIRMED : CONNECT_FAULT_NONE;
    /* If a worker has written meanwhile, its result is the newer one. */
    (void)atomic_compare_exchange_strong(&entry->endpoint->connect_fault, &state, next);
    return lasts;
}

struct proxy_verdict verdict_report(const struct endpoint_set *set, const struct set_entry *entry,
                                    uint64_t now_ms)
{
    struct endpoint *endpoint = entry->endpoint;
    uint32_t reasons = verdict_of(set, endpoint, now_ms).reasons;
    bool has_failures = fails_alone(set, endpoint, now_ms);
    enum verdict_symptom symptom = has_failures ? failure_symptom(endpoint) : SYMPTOM_NONE;
    if (set->counts_debt && loses_its_turns(endpoint, has_failures, now_ms)) {
        reasons |= VERDICT_BIT(AVOIDED);
        if (!has_failures) {
            bool is_silent = outcomes_are_watched(endpoint) && endpoint_good_ms(endpoint) == 0;
            symptom = is_silent ? SYMPTOM_HANGS : SYMPTOM_SLOW;
        }
    }
    if (connect_fault_of(endpoint, now_ms) != CONNECT_FAULT_NONE) {
        reasons |= VERDICT_BIT(CONNECT_FAILED);
    }
    if (entry->standby && set->backend->available != 0 && endpoint_load(endpoint) == 0) {
        reasons |= VERDICT_BIT(BACKUP);
    } else if (!entry->usable && !entry->standby) {
        reasons |= VERDICT_BIT(DRAINING);
    }
    struct proxy_verdict verdict = {(enum verdict_reason)(31 - __builtin_clz(reasons | 1U)),
                                    SYMPTOM_NONE};
    if (verdict.reason <= VERDICT_AVOIDED) {
        verdict.symptom = symptom;
    } else if (verdict.reason == VERDICT_PANIC && set->backend->available != 0 &&
               !outcomes_show_service(endpoint, now_ms)) {
        verdict.symptom =
            outcomes_awaited_since(endpoint) != 0 ? SYMPTOM_HANGS : failure_symptom(endpoint);
    }
    return verdict;
}

bool backend_verdict(const struct backend *backend, const struct endpoint_addr *addr,
                     struct proxy_verdict *ret_verdict)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    const struct set_entry *entry = set_find_addr(set, addr);
    if (entry != NULL) {
        *ret_verdict = verdict_report(set, entry, time_mono_ms());
    }
    return entry != NULL;
}

bool backend_has_trouble(const struct backend *backend)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    uint64_t now_ms = time_mono_ms();
    for (uint32_t i = 0; i < set->count; i++) {
        struct proxy_verdict verdict = verdict_report(set, &set->entries[i], now_ms);
        if (verdict.symptom != SYMPTOM_NONE ||
            (verdict.reason >= VERDICT_AVOIDED && verdict.reason <= VERDICT_PANIC)) {
            return true;
        }
    }
    return false;
}

const char *verdict_reason_name(enum verdict_reason reason)
{
    static const char *const names[VERDICT_REASONS] = {
        [VERDICT_SERVING] = "serving",
        [VERDICT_BACKUP] = "backup",
        [VERDICT_RAMPING] = "ramping",
        [VERDICT_FULL] = "full",
        [VERDICT_AVOIDED] = "avoided",
        [VERDICT_PROBATION] = "probation",
        [VERDICT_CONNECT_FAILED] = "connect_failed",
        [VERDICT_EJECTED] = "ejected",
        [VERDICT_DOWN] = "down",
        [VERDICT_PANIC] = "panic",
        [VERDICT_DRAINING] = "draining",
    };
    return names[reason];
}
