/*
 * The default policy and panic mode. In both, a request has an endpoint whose turn it is, and a
 * less loaded rival may take it. docs/design/balancing.md has the rules and their reasons.
 */
#include "node/proxy/route/balance.h"

#include "node/proxy/route/outcomes.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/route/verdict.h"

enum {
    DRAWS_MAX = 16,        /* to find an endpoint that is fit */
    RIVALS_OF_FAILING = 3, /* the first rival may be failing too */
    FAILURES_IN_A_ROW = 2, /* after which an endpoint counts as failing */
    TRIAL_PERIOD_MS = 30000,
    URGENT_TRIAL_PERIOD_MS = 3000,
    STRAIN_MS = 30000,
};

/* Spaces out the requests to a failing endpoint while its rivals are idle. It counts as less
 * than one request of either endpoint, so that the next turn comes when the debt has decayed. */
static const double failing_load = 0.75;

/* One that takes part, with the part of its weight that counts now. */
struct contender {
    const struct set_entry *entry; /* NULL: none */
    uint32_t share;
};

static bool is_failing(const struct endpoint *endpoint)
{
    return outcomes_failures(endpoint) >= FAILURES_IN_A_ROW;
}

enum counting { COUNT_ALL = 0, COUNT_QUEUED /* without requests that were overtaken */ };

static double load_of(const struct endpoint *endpoint, enum counting counting, uint64_t now_ms)
{
    double load = outcomes_load(endpoint, now_ms);
    return counting == COUNT_QUEUED ? load - outcomes_overtaken(endpoint) : load;
}

static bool is_less_loaded(struct contender rival, struct contender holder, enum counting counting,
                           uint64_t now_ms)
{
    bool holder_fails = is_failing(holder.entry->endpoint);
    double rival_load = load_of(rival.entry->endpoint, counting, now_ms) + 1;
    double holder_load =
        load_of(holder.entry->endpoint, holder_fails ? COUNT_QUEUED : counting, now_ms);
    double holder_weight = (double)holder.entry->weight * holder.share;
    double rival_weight = (double)rival.entry->weight * rival.share;
    double margin = 0;
    if (holder_fails && !is_failing(rival.entry->endpoint)) {
        margin = failing_load * MIN(holder_weight, rival_weight);
    }
    return rival_load * holder_weight <= holder_load * rival_weight + margin;
}

/* ---- the default policy ---- */

/* Multiples of the golden ratio spread unequal weights almost as evenly as a schedule would, and
 * need no memory. A retry takes no turn, or it would send the next request where it has failed. */
static const struct set_entry *next_turn(const struct endpoint_set *set,
                                         const struct balance_ask *ask)
{
    if (ask->tried_count != 0) {
        return balance_draw(set, ask->rng);
    }
    uint64_t turn = (*ask->turn)++;
    if (set->even) {
        return &set->entries[turn % set->usable_count];
    }
    uint64_t fraction = turn * UINT64_C(0x9e3779b97f4a7c15) >> 32;
    return set_entry_at(set, (uint32_t)(fraction * set->weight_total >> 32));
}

/* Draws by weight among the fit endpoints. `own` is an entry of the set to leave out, or NULL. */
static struct contender draw_rival(const struct endpoint_set *set, const struct balance_ask *ask,
                                   const struct set_entry *own)
{
    uint32_t gap = own != NULL ? own->weight : 0;
    uint32_t gap_start = own != NULL ? own->weight_end - gap : 0;
    uint32_t draws = set->usable_count > 2 || own == NULL ? DRAWS_MAX : set->usable_count - 1;
    for (uint32_t i = 0; i < draws; i++) {
        uint32_t point = (uint32_t)rng_below(ask->rng, set->weight_total - gap);
        const struct set_entry *entry = set_entry_at(set, point < gap_start ? point : point + gap);
        uint32_t share = balance_share(set, ask, entry->endpoint);
        if (balance_takes_part(ask, share)) {
            return (struct contender){entry, share};
        }
    }
    return (struct contender){0};
}

/* A rival has to win by both counts. All requests alone would flood a new endpoint while the others
 * hold long polls, and the queued ones alone would let cheap requests hide expensive ones. Those
 * suffice to win back lost turns, or an endpoint with long polls could only ever lose. */
static bool takes_turn(struct contender rival, struct contender holder, uint64_t now_ms)
{
    /* An endpoint that gives no successes may look idle for that very reason. */
    if (outcomes_lack_success(rival.entry->endpoint) &&
        !outcomes_lack_success(holder.entry->endpoint)) {
        return false;
    }
    /* If clients wait less than a debt lasts, the rival's queue reaches their limit first. */
    if (outcomes_show_overload(rival.entry->endpoint, now_ms)) {
        return false;
    }
    return is_less_loaded(rival, holder, COUNT_QUEUED, now_ms) &&
           (verdict_turns_lost(rival.entry->endpoint, now_ms) > 0 ||
            is_less_loaded(rival, holder, COUNT_ALL, now_ms));
}

static const struct set_entry *challenge(const struct endpoint_set *set,
                                         const struct balance_ask *ask, struct contender holder)
{
    struct endpoint *endpoint = holder.entry->endpoint;
    int rivals = is_failing(endpoint) ? RIVALS_OF_FAILING : 1;
    /* Without outcomes, as for UDP and for owners, a stream cannot be told from a queue. The holder
     * may then draw itself, and so keeps a part of its turns. */
    const struct set_entry *left_out = outcomes_are_watched(endpoint) ? holder.entry : NULL;
    for (int i = 0; i < rivals; i++) {
        struct contender rival = draw_rival(set, ask, left_out);
        if (rival.entry == NULL) {
            break;
        }
        if (takes_turn(rival, holder, ask->now_ms)) {
            if (!ask->is_probe) {
                verdict_note_taken(endpoint, rival.entry->endpoint, ask->now_ms);
            }
            return rival.entry;
        }
    }
    return holder.entry;
}

const struct set_entry *balance_by_default(const struct endpoint_set *set,
                                           const struct balance_ask *ask)
{
    for (uint32_t i = 0; i < set->usable_count + DRAWS_MAX; i++) {
        const struct set_entry *entry = next_turn(set, ask);
        uint32_t share = balance_share(set, ask, entry->endpoint);
        if (!balance_takes_part(ask, share)) {
            continue;
        }
        if (!ask->is_probe) {
            verdict_note_turn(entry->endpoint, ask->now_ms);
        }
        if (outcomes_load(entry->endpoint, ask->now_ms) == 0) {
            return entry;
        }
        return challenge(set, ask, (struct contender){entry, share});
    }
    return NULL;
}

const struct set_entry *balance_across_zones(const struct endpoint_set *set,
                                             const struct balance_ask *ask,
                                             const struct set_entry *entry)
{
    if (entry == NULL || !set->counts_debt || !is_failing(entry->endpoint)) {
        return entry;
    }
    entry = set_find_endpoint(set, entry->endpoint); /* it was an entry of its zone's set */
    return challenge(set, ask, (struct contender){entry, ENDPOINT_SHARE_FULL});
}

/* ---- panic mode ---- */

static bool is_out(const struct endpoint_set *set, struct endpoint *endpoint, uint64_t now_ms)
{
    return verdict_has(verdict_of(set, endpoint, now_ms), VERDICTS_OUT);
}

static const struct set_entry *pick_among(const struct endpoint_set *set,
                                          const struct balance_ask *ask, enum balance_scope scope)
{
    struct balance_ask narrower = *ask;
    narrower.scope = scope;
    return balance_within(set, set->policy.balance, &narrower);
}

static const struct set_entry *draw_out(const struct endpoint_set *set,
                                        const struct balance_ask *ask)
{
    for (int i = 0; i < DRAWS_MAX; i++) {
        const struct set_entry *entry = draw_rival(set, ask, NULL).entry;
        if (entry == NULL || is_out(set, entry->endpoint, ask->now_ms)) {
            return entry;
        }
    }
    return NULL;
}

/* Each endpoint gets one request after it has gone down. Later trials are counted for the whole
 * Backend, and come more often the more the holder needs relief. NULL: no holder is fit. */
static bool take_trial(const struct endpoint_set *set, const struct balance_ask *ask,
                       struct endpoint *endpoint, const struct set_entry *holder)
{
    double load = holder != NULL ? outcomes_load(holder->endpoint, ask->now_ms)
                                 : (double)place_waiting(set->backend);
    double period_ms =
        holder == NULL || is_failing(holder->endpoint) ? URGENT_TRIAL_PERIOD_MS : TRIAL_PERIOD_MS;
    _Atomic uint64_t *latest = &set->backend->trial_ms;
    uint64_t due_ms =
        atomic_load_explicit(latest, memory_order_relaxed) + (uint64_t)(period_ms / (1 + load));
    bool is_due = outcomes_first_trial(endpoint, !ask->is_probe) ||
                  (ask->now_ms > due_ms && !outcomes_show_service(endpoint, ask->now_ms));
    if (is_due && !ask->is_probe) {
        atomic_store_explicit(latest, ask->now_ms, memory_order_relaxed);
    }
    return is_due;
}

/* A node sees only its own part of the load, so a failure may be its only sign of an overload. */
static bool is_strained(const struct endpoint *endpoint, uint64_t now_ms)
{
    uint64_t failed_ms = outcomes_failed_ms(endpoint);
    return failed_ms != 0 && now_ms < failed_ms + STRAIN_MS;
}

/* If the holder gives no successes either, their absence says nothing about the rival. */
static bool relieves(const struct endpoint_set *set, const struct set_entry *rival,
                     const struct set_entry *holder, uint64_t now_ms)
{
    if (!outcomes_show_service(rival->endpoint, now_ms) &&
        !outcomes_have_lapsed(holder->endpoint, now_ms)) {
        return false;
    }
    return set->policy.balance == BALANCE_HASH ||
           is_less_loaded((struct contender){rival, ENDPOINT_SHARE_FULL},
                          (struct contender){holder, ENDPOINT_SHARE_FULL}, COUNT_QUEUED, now_ms);
}

const struct set_entry *balance_in_panic(const struct endpoint_set *set,
                                         const struct balance_ask *ask)
{
    /* After a failure at one endpoint that is down, a request does not risk another. */
    struct endpoint *failed = ask->tried_count != 0 ? ask->tried[ask->tried_count - 1] : NULL;
    if (failed != NULL && is_out(set, failed, ask->now_ms)) {
        return pick_among(set, ask, BALANCE_UP);
    }
    /* A key stays with its endpoint while that serves, because moving it has a cost of its own. */
    bool is_hashed = set->policy.balance == BALANCE_HASH;
    uint64_t turn = *ask->turn;
    const struct set_entry *holder = is_hashed ? NULL : pick_among(set, ask, BALANCE_UP);
    bool is_ordered = set->policy.balance == BALANCE_FIRST;
    if (holder == NULL || (!is_ordered && is_strained(holder->endpoint, ask->now_ms))) {
        *ask->turn = turn;
        holder = pick_among(set, ask, BALANCE_SERVING);
    }
    if (is_ordered ||
        (holder != NULL && !is_hashed && is_out(set, holder->endpoint, ask->now_ms))) {
        return holder;
    }
    const struct set_entry *rival = is_hashed ? balance_by_hash(set, ask) : draw_out(set, ask);
    if (rival == NULL || rival == holder) {
        return holder;
    }
    if (holder != NULL && relieves(set, rival, holder, ask->now_ms)) {
        (void)outcomes_first_trial(rival->endpoint, !ask->is_probe);
        return rival;
    }
    return take_trial(set, ask, rival->endpoint, holder) ? rival : holder;
}
