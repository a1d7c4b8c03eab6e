/*
 * Balancing policies: one function each, in a table, over one notion of load; see balance.h.
 */
#include "node/proxy/route/balance.h"

#include "node/base/hash.h"
#include "node/proxy/route/outcomes.h"
#include "node/proxy/route/verdict.h"

#include <math.h>

/*
 * Weighted rendezvous hashing: key and endpoint give a number u in (0, 1), and weight / -ln(u) is
 * the score; the highest wins with a probability of its share of the weights.
 *
 * Costs a multiplication for each endpoint: since -ln(u) > 1 - u, a logarithm is needed only for
 * those that might beat the best so far, and none at all where all weigh the same. 64 endpoints
 * cost 0.2 us, or 1 us with weights; the largest sets 10 to 20 us, which a ring would save at the
 * price of memory for each backend, a rebuild on each change and an uneven split.
 */

/* 53 bits of the hash as a number in (0, 1). */
static double to_unit(uint64_t hash)
{
    return ((double)(hash >> 11) + 0.5) * 0x1p-53;
}

static const struct set_entry *highest_even(const struct endpoint_set *set,
                                            const struct balance_ask *ask, bool *ret_ramping)
{
    const struct set_entry *best = NULL;
    uint64_t best_hash = 0;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        uint64_t hash = hash_mix64(set->identities[i] ^ ask->hash);
        if (best != NULL && hash <= best_hash) {
            continue;
        }
        uint32_t share = balance_share(set, ask, set->entries[i].endpoint);
        if (share == 0) {
            continue;
        }
        *ret_ramping = *ret_ramping || share != ENDPOINT_SHARE_FULL;
        best = &set->entries[i];
        best_hash = hash;
    }
    return best;
}

static const struct set_entry *highest_weighted(const struct endpoint_set *set,
                                                const struct balance_ask *ask)
{
    const struct set_entry *best = NULL;
    double best_cost = 0; /* -ln(u) / weight: the lowest wins */
    for (uint32_t i = 0; i < set->usable_count; i++) {
        const struct set_entry *entry = &set->entries[i];
        double unit = to_unit(hash_mix64(set->identities[i] ^ ask->hash));
        if (best != NULL && 1 - unit >= best_cost * entry->weight) {
            continue;
        }
        uint32_t share = balance_share(set, ask, entry->endpoint);
        if (share == 0) {
            continue;
        }
        double cost = -log(unit) / ((double)entry->weight * share / ENDPOINT_SHARE_FULL);
        if (best == NULL || cost < best_cost) {
            best = entry;
            best_cost = cost;
        }
    }
    return best;
}

const struct set_entry *balance_by_hash(const struct endpoint_set *set,
                                        const struct balance_ask *ask)
{
    if (!set->even) {
        return highest_weighted(set, ask);
    }
    bool ramping = false;
    const struct set_entry *best = highest_even(set, ask, &ramping);
    return ramping ? highest_weighted(set, ask) : best;
}

/* ---- policies ---- */

enum {
    SCAN_ALL_MAX = 256, /* least connections above it: the best of SAMPLE draws */
    SAMPLE = 64,
    RESPONDED_LATELY_MS = 1000,
};

static bool was_tried(const struct balance_ask *ask, const struct endpoint *endpoint)
{
    for (size_t i = 0; i < ask->tried_count; i++) {
        if (ask->tried[i] == endpoint) {
            return true;
        }
    }
    return false;
}

/* Whether each request has its own endpoint, which it leaves only if that is down or ejected. */
static bool pins_requests(const struct endpoint_set *set)
{
    return set->policy.waits_for_restart &&
           (set->policy.balance == BALANCE_HASH || set->policy.balance == BALANCE_FIRST);
}

bool balance_stays(const struct endpoint_set *set, bool is_sticky)
{
    bool may_use_backup = set->backups != NULL && !set->policy.backup_only_when_down;
    return pins_requests(set) || (set->policy.waits_for_restart && (is_sticky || may_use_backup));
}

/* Whether waitForRestart keeps the endpoint eligible, although a connect may have failed. */
static bool is_awaited(const struct endpoint_set *set, struct endpoint *endpoint,
                       const struct balance_ask *ask)
{
    return set->policy.waits_for_restart && !was_tried(ask, endpoint) &&
           verdict_allows(verdict_of(set, endpoint, ask->now_ms),
                          VERDICTS_HEALTHY | VERDICTS_BRIEF);
}

/* The reasons with which an endpoint of this set counts as available. */
static uint32_t available_with(const struct endpoint_set *set)
{
    return VERDICTS_AVAILABLE | (pins_requests(set) ? VERDICTS_BRIEF : 0);
}

/* A worker may still read a set that has just been replaced, so a removed endpoint is accepted. */
static __attribute__((noinline)) uint32_t share_despite(const struct endpoint_set *set,
                                                        const struct balance_ask *ask,
                                                        const struct endpoint *endpoint,
                                                        struct verdict verdict)
{
    uint32_t busy = VERDICT_BIT(FULL) | VERDICT_BIT(AVOIDED);
    if (!verdict_allows(verdict, (available_with(set) | VERDICT_BIT(DRAINING)) & ~busy)) {
        return 0;
    }
    bool is_in_scope =
        ask->scope == BALANCE_ALL || !verdict_has(verdict, VERDICTS_OUT) ||
        (ask->scope == BALANCE_SERVING && outcomes_show_service(endpoint, ask->now_ms));
    return is_in_scope ? verdict.share : 0;
}

uint32_t balance_healthy_share(const struct endpoint_set *set, struct endpoint *endpoint,
                               uint64_t now_ms)
{
    struct verdict verdict = verdict_of(set, endpoint, now_ms);
    return verdict_allows(verdict, available_with(set) | VERDICT_BIT(DRAINING)) ? verdict.share : 0;
}

uint32_t balance_share(const struct endpoint_set *set, const struct balance_ask *ask,
                       struct endpoint *endpoint)
{
    if (was_tried(ask, endpoint)) {
        return 0;
    }
    struct verdict verdict = verdict_of(set, endpoint, ask->now_ms);
    return LIKELY(verdict.reasons == 0) ? verdict.share
                                        : share_despite(set, ask, endpoint, verdict);
}

static bool is_available(const struct endpoint_set *set, struct endpoint *endpoint,
                         const struct balance_ask *ask)
{
    return !was_tried(ask, endpoint) &&
           verdict_allows(verdict_of(set, endpoint, ask->now_ms), available_with(set));
}

/* Whether a request may go to the endpoint if nothing else is left. */
static bool is_last_resort(struct verdict verdict)
{
    return verdict_allows(verdict, ~VERDICT_BIT(DOWN));
}

static bool any_available(const struct endpoint_set *set, const struct balance_ask *ask)
{
    for (uint32_t i = 0; i < set->usable_count; i++) {
        if (is_available(set, set->entries[i].endpoint, ask)) {
            return true;
        }
    }
    return false;
}

const struct set_entry *balance_first(const struct endpoint_set *set, const struct balance_ask *ask)
{
    const struct set_entry *best = NULL;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        const struct set_entry *entry = &set->entries[i];
        bool better = best == NULL || entry->weight > best->weight ||
                      (entry->weight == best->weight &&
                       endpoint_compare(entry->endpoint, best->endpoint) < 0);
        bool keeps_turn = set->policy.backup_only_when_down &&
                          !verdict_has(verdict_of(set, entry->endpoint, ask->now_ms),
                                       VERDICT_BIT(DOWN) | VERDICT_BIT(DRAINING));
        if (better && (keeps_turn || is_available(set, entry->endpoint, ask))) {
            best = entry;
        }
    }
    return best;
}

static bool needs_backups(const struct endpoint_set *set, const struct balance_ask *ask)
{
    for (uint32_t i = 0; set->policy.backup_only_when_down && i < set->usable_count; i++) {
        struct endpoint *endpoint = set->entries[i].endpoint;
        if (!verdict_has(verdict_of(set, endpoint, ask->now_ms), VERDICT_BIT(DOWN)) ||
            atomic_load(&endpoint->is_pending)) {
            return false;
        }
    }
    for (uint32_t i = 0; set->policy.waits_for_restart && i < set->usable_count; i++) {
        if (is_awaited(set, set->entries[i].endpoint, ask)) {
            return false;
        }
    }
    return !any_available(set, ask);
}

static bool has_free_slot(const struct endpoint_set *set, const struct balance_ask *ask)
{
    for (uint32_t i = 0; i < set->usable_count; i++) {
        struct endpoint *endpoint = set->entries[i].endpoint;
        if (is_available(set, endpoint, ask) &&
            !endpoint_is_full(endpoint, set->policy.connections_per_endpoint_max)) {
            return true;
        }
    }
    return false;
}

const struct endpoint_set *balance_tier(const struct endpoint_set *set,
                                        const struct balance_ask *ask)
{
    if (set->backups != NULL && set->policy.overflow_to_backups && !has_free_slot(set, ask) &&
        has_free_slot(set->backups, ask)) {
        return set->backups;
    }
    if (set->backups == NULL || !needs_backups(set, ask)) {
        return set;
    }
    if (any_available(set->backups, ask)) {
        return set->backups;
    }
    /* What remains are endpoints that failed recently; see scan_desperate. */
    for (uint32_t i = 0; i < set->usable_count; i++) {
        struct endpoint *endpoint = set->entries[i].endpoint;
        if (!was_tried(ask, endpoint) && is_last_resort(verdict_of(set, endpoint, ask->now_ms))) {
            return set;
        }
    }
    return set->backups;
}

bool balance_has_available(const struct endpoint_set *set, uint64_t now_ms)
{
    const struct balance_ask ask = {.now_ms = now_ms};
    return any_available(balance_tier(set, &ask), &ask);
}

bool balance_can_hold(const struct endpoint_set *set, struct endpoint *endpoint,
                      const struct balance_ask *ask)
{
    if (verdict_has(verdict_of(set, endpoint, ask->now_ms), VERDICT_BIT(PANIC)) &&
        set->backend->available != 0 && !outcomes_show_service(endpoint, ask->now_ms)) {
        return false;
    }
    const struct set_entry *entry = set->backups != NULL ? set_find_endpoint(set, endpoint) : NULL;
    return (is_available(set, endpoint, ask) || is_awaited(set, endpoint, ask)) &&
           (entry == NULL || !entry->standby || needs_backups(set, ask));
}

/* The least loaded endpoint so far. */
struct candidate {
    const struct set_entry *entry; /* NULL: none yet */
    double load;                   /* with one more request, over its weight and share */
};

static void take_if_better(struct candidate *best, const struct endpoint_set *set,
                           const struct set_entry *entry, uint32_t share, uint64_t now_ms)
{
    double load = set->counts_debt ? outcomes_load(entry->endpoint, now_ms)
                                   : (double)endpoint_load(entry->endpoint);
    load = (load + 1) / ((double)entry->weight * share);
    if (best->entry == NULL || load < best->load) {
        *best = (struct candidate){entry, load};
    }
}

/* The least loaded of all that are fit; a random start breaks ties evenly. */
static const struct set_entry *scan(const struct endpoint_set *set, const struct balance_ask *ask)
{
    uint32_t start = (uint32_t)rng_below(ask->rng, set->usable_count);
    struct candidate best = {0};
    for (uint32_t i = 0; i < set->usable_count; i++) {
        uint32_t at = start + i < set->usable_count ? start + i : start + i - set->usable_count;
        uint32_t share = balance_share(set, ask, set->entries[at].endpoint);
        if (share != 0) {
            take_if_better(&best, set, &set->entries[at], share, ask->now_ms);
        }
    }
    return best.entry;
}

/* Whether a full endpoint is likely to serve a waiting request soon. A long request leaves it
 * without recent responses, and errors that all endpoints share leave it with debt. */
static bool is_worth_waiting_for(const struct endpoint *endpoint, uint64_t now_ms)
{
    return outcomes_debt(endpoint, now_ms) < 1 &&
           now_ms < endpoint_good_ms(endpoint) + RESPONDED_LATELY_MS;
}

/* Nothing is fit: is that because of limits? If not, what failed a moment ago or is ejected may
 * still work. An endpoint whose debt fills its limit comes after a short wait for a working one. */
static const struct set_entry *scan_desperate(const struct endpoint_set *set,
                                              const struct balance_ask *ask, bool *ret_full)
{
    struct candidate healthy = {0};
    struct candidate other = {0};
    bool should_wait = false;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        const struct set_entry *entry = &set->entries[i];
        struct verdict verdict = verdict_of(set, entry->endpoint, ask->now_ms);
        if (was_tried(ask, entry->endpoint) || !is_last_resort(verdict)) {
            continue;
        }
        if (verdict_has(verdict, VERDICT_BIT(FULL))) {
            *ret_full |= backend_panics(set->backend) ||
                         !verdict_has(verdict, VERDICT_BIT(CONNECT_FAILED) | VERDICT_BIT(EJECTED));
            should_wait = should_wait || (set->counts_debt && !ask->has_waited &&
                                          verdict_allows(verdict, VERDICTS_AVAILABLE) &&
                                          is_worth_waiting_for(entry->endpoint, ask->now_ms));
        } else if (verdict_allows(verdict, VERDICTS_HEALTHY)) {
            take_if_better(&healthy, set, entry, ENDPOINT_SHARE_FULL, ask->now_ms);
        } else if (other.entry == NULL || set->policy.balance != BALANCE_FIRST) {
            take_if_better(&other, set, entry, ENDPOINT_SHARE_FULL, ask->now_ms);
        }
    }
    if (healthy.entry != NULL && !should_wait) {
        *ret_full = false;
        return healthy.entry;
    }
    return *ret_full ? NULL : other.entry;
}

static const struct set_entry *pick_least(const struct endpoint_set *set,
                                          const struct balance_ask *ask)
{
    if (set->usable_count <= SCAN_ALL_MAX) {
        return scan(set, ask);
    }
    struct candidate best = {0};
    for (int i = 0; i < SAMPLE; i++) {
        const struct set_entry *entry = balance_draw(set, ask->rng);
        uint32_t share = balance_share(set, ask, entry->endpoint);
        if (share != 0) {
            take_if_better(&best, set, entry, share, ask->now_ms);
        }
    }
    return best.entry;
}

static const struct set_entry *pick_turn(const struct endpoint_set *set,
                                         const struct balance_ask *ask)
{
    for (uint32_t i = 0; i < set->schedule_len; i++) {
        uint64_t turn = (*ask->turn)++;
        const struct set_entry *entry = &set->entries[set->schedule[turn % set->schedule_len]];
        if (balance_takes_part(ask, balance_share(set, ask, entry->endpoint))) {
            return entry;
        }
    }
    return NULL;
}

static const struct set_entry *pick_in_order(const struct endpoint_set *set,
                                             const struct balance_ask *ask)
{
    const struct set_entry *ramping = NULL;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        const struct set_entry *entry = &set->entries[i];
        uint32_t share = balance_share(set, ask, entry->endpoint);
        if (share != 0 && (ask->rng == NULL || balance_takes_part(ask, share))) {
            return entry;
        }
        if (share != 0 && ramping == NULL) {
            ramping = entry;
        }
    }
    return ramping;
}

static const struct set_entry *(*const policies[])(const struct endpoint_set *,
                                                   const struct balance_ask *) = {
    [BALANCE_RANDOM] = balance_by_default, [BALANCE_LEAST_CONN] = pick_least,
    [BALANCE_ROUND_ROBIN] = pick_turn,     [BALANCE_HASH] = balance_by_hash,
    [BALANCE_FIRST] = pick_in_order,       [BALANCE_ZONE] = balance_by_zone,
};

const struct set_entry *balance_within(const struct endpoint_set *set, enum balance balance,
                                       const struct balance_ask *ask)
{
    const struct set_entry *entry = policies[balance](set, ask);
    bool has_seen_all = balance == BALANCE_HASH || balance == BALANCE_FIRST;
    return entry != NULL || has_seen_all ? entry : scan(set, ask);
}

struct endpoint *balance_pick(const struct endpoint_set *set, const struct balance_ask *ask,
                              bool *ret_full)
{
    *ret_full = false;
    if (set->usable_count == 0) {
        return NULL;
    }
    if (set->usable_count == 1 &&
        balance_share(set, ask, set->entries[0].endpoint) == (uint32_t)ENDPOINT_SHARE_FULL) {
        return set->entries[0].endpoint; /* whatever the policy */
    }
    if (UNLIKELY(set->backups != NULL)) {
        set = balance_tier(set, ask);
    }
    const struct set_entry *entry = UNLIKELY(set->ordered) ? balance_first(set, ask) : NULL;
    if (entry != NULL) {
        if (was_tried(ask, entry->endpoint)) {
            return NULL; /* with backupOnlyWhenDown, the next backup must wait for a verdict */
        }
        *ret_full = endpoint_is_full(entry->endpoint, set->policy.connections_per_endpoint_max);
        return *ret_full ? NULL : entry->endpoint;
    }
    entry = UNLIKELY(backend_panics(set->backend)) && set->backend->available != 0
                ? balance_in_panic(set, ask)
                : balance_within(set, set->policy.balance, ask);
    if (entry == NULL) {
        entry = scan_desperate(set, ask, ret_full);
    }
    return entry != NULL ? entry->endpoint : NULL;
}
