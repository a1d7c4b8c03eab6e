/*
 * A rise has to be large and statistically significant. Significance is the log-likelihood ratio of
 * two error rates against one (the G-test). A ratio of 12 has a chance of about one in two million,
 * which leaves room for a test every second.
 */
#include "node/control/guard/guards_int.h"

#include "node/control/traffic/series.h"

#include <math.h>
#include <stdio.h>

enum {
    SIGNIFICANT = 12,
    BAD_MIN = 5,
    BURST_VERDICTS = 2, /* whose last seconds may belong to one burst */
    CONFIRMING = 6,     /* the ratio for the requests after those */
    BASELINE_MIN = 200, /* requests; a thinner baseline is filled up at an assumed rate */
    MISSING_MIN = 10,   /* requests */
    SILENCE_MIN_S = 5,
    SILENCE_MAX_S = 30,  /* later, a drop in traffic says nothing about the change */
    LOCKOUT_MAX_S = 120, /* later, only a route without any success counts as locked out */
    ACTIVE_MIN_S = 2,    /* with traffic, for it to count as steady */
    QUIET_MIN_S = 3,     /* without traffic, for it to count as stopped */
};

#define PORT_TEXT "the traffic stopped when the address or port changed"

static const struct {
    double margin;  /* the smallest rise that counts */
    double assumed; /* the rate of a route without earlier traffic */
    const char *text;
} signals[GUARD_SIGNALS] = {
    [GUARD_ERRORS] = {0.02, 0.05, "failed"},
    [GUARD_REJECTED] = {0.25, 0.5, "got a 4xx response or were abandoned"},
    [GUARD_DENIED] = {0.25, 0, "were denied"},
};

struct evaluation {
    const json_t *scope;
    uint64_t seconds;
    double significant; /* grows with the number of routes */
    double unrouted;    /* requests that reached no route, beyond the usual ones */
    double gained;      /* requests that watched routes have beyond their usual ones */
    double gained_good; /* successes of routes that had none, and may have taken them over */
    double denied;      /* requests that watched routes deny beyond their usual ones */
    bool has_new_port;  /* a watched TcpRoute or UdpRoute has traffic, and had none before */
    enum guard_mode mode;
    const char *route; /* the key of the route that is being examined */
    struct guard_verdict *verdict;
};

static double rate(const struct guard_sample *sample, enum guard_signal signal)
{
    return sample->requests > 0 ? sample->bad[signal] / sample->requests : 0;
}

static double log_likelihood(const struct guard_sample *sample, enum guard_signal signal)
{
    double share = rate(sample, signal);
    return share > 0 && share < 1
               ? sample->requests * (share * log(share) + (1 - share) * log(1 - share))
               : 0;
}

static bool is_above(const struct guard_sample *sample, const struct guard_sample *reference,
                     enum guard_signal signal, double significant)
{
    double usual = rate(reference, signal);
    double rise = MIN(MAX(usual, signals[signal].margin), (1 - usual) / 2);
    struct guard_sample both = *sample;
    guard_sample_add(&both, reference);
    return sample->bad[signal] >= (significant < SIGNIFICANT ? 2 : BAD_MIN) &&
           rate(sample, signal) >= usual + rise &&
           log_likelihood(sample, signal) + log_likelihood(reference, signal) -
                   log_likelihood(&both, signal) >=
               significant;
}

bool guard_is_clearly_above(const struct guard_sample *sample, const struct guard_sample *reference,
                            enum guard_signal signal)
{
    return is_above(sample, reference, signal, SIGNIFICANT);
}

static struct guard_sample baseline_of(const struct guard_counts *counts)
{
    const struct guard_sample *before = &counts->windows[GUARD_BEFORE];
    double missing = MAX(BASELINE_MIN - before->requests, 0.0);
    struct guard_sample baseline = {.requests = missing};
    for (enum guard_signal i = 0; i < GUARD_SIGNALS; i++) {
        baseline.bad[i] = missing * MAX(rate(before, i), signals[i].assumed);
    }
    guard_sample_add(&baseline, before);
    return baseline;
}

/* The first evidence stands, unless a later one is ongoing and the first is not. */
static bool report(struct evaluation *evaluation, bool is_ongoing)
{
    struct guard_verdict *verdict = evaluation->verdict;
    bool replaces = !verdict->is_worse || (is_ongoing && !verdict->is_ongoing);
    verdict->route = replaces ? evaluation->route : verdict->route;
    verdict->is_worse = true;
    verdict->is_ongoing |= is_ongoing;
    return replaces;
}

struct comparison {
    const char *subject;
    const struct guard_counts *counts;
    struct guard_sample references[GUARD_WINDOWS]; /* for GUARD_AFTER and GUARD_RECENT */
    const struct guard_sample *also; /* a further reference that must be exceeded, or NULL */
    bool is_canary;
};

static void describe(const struct comparison *comparison, enum guard_window window,
                     enum guard_signal signal, char *out)
{
    const struct guard_counts *counts = comparison->counts;
    const struct guard_sample *sample = &counts->windows[window];
    const struct guard_sample *before = &counts->windows[GUARD_BEFORE];
    char reference[80] = "and there was no traffic before the change";
    if (comparison->is_canary || before->requests > 0) {
        (void)snprintf(
            reference, sizeof(reference), "against %.1f%% %s",
            100 * rate(comparison->is_canary ? &comparison->references[window] : before, signal),
            comparison->is_canary ? "for the other targets" : "before the change");
    }
    bool has_cause = signal == GUARD_ERRORS && counts->cause != NULL;
    (void)snprintf(out, GUARD_EVIDENCE_MAX, "%s: %.0f of %.0f %srequests (%.1f%%) %s, %s.%s%s%s",
                   comparison->subject, sample->bad[signal], sample->requests,
                   window == GUARD_RECENT ? "recent " : "", 100 * rate(sample, signal),
                   signals[signal].text, reference, has_cause ? " The latest error: " : "",
                   has_cause ? counts->cause : "", has_cause ? "." : "");
}

/* Whether as many requests succeed as before, so that the rejected ones are additional traffic. */
static bool keeps_its_successes(const struct guard_counts *counts)
{
    const struct guard_sample *after = &counts->windows[GUARD_AFTER];
    double share = 1 - rate(&counts->windows[GUARD_BEFORE], GUARD_REJECTED);
    return counts->expected > 0 &&
           after->requests - after->bad[GUARD_REJECTED] >= 0.9 * counts->expected * share;
}

static void compare(struct evaluation *evaluation, const struct comparison *comparison)
{
    const struct guard_counts *counts = comparison->counts;
    for (enum guard_signal signal = 0; signal < GUARD_DENIED; signal++) {
        if (signal == GUARD_REJECTED && !comparison->is_canary && keeps_its_successes(counts)) {
            continue;
        }
        for (enum guard_window window = GUARD_AFTER; window <= GUARD_RECENT; window++) {
            const struct guard_sample *sample = &counts->windows[window];
            const struct guard_sample *reference = &comparison->references[window];
            if (!is_above(sample, reference, signal, evaluation->significant) ||
                (comparison->also != NULL &&
                 !is_above(sample, comparison->also, signal, evaluation->significant))) {
                continue;
            }
            double halfway = (rate(sample, signal) + rate(reference, signal)) / 2;
            if (report(evaluation, rate(&counts->windows[GUARD_LAST_SECOND], signal) >= halfway)) {
                struct guard_verdict *verdict = evaluation->verdict;
                describe(comparison, window, signal, verdict->evidence);
                verdict->signal = signal;
                verdict->latest = counts->windows[GUARD_LAST_SECOND];
                verdict->usual = rate(reference, signal);
            }
        }
    }
}

/* Requests that no longer match, fail the handshake or hang are no errors of the route. Traffic may
 * also just end, so a drop counts only if the missing requests show up elsewhere. */
static void check_silence(struct evaluation *evaluation, const char *subject,
                          const struct guard_counts *route)
{
    double finished = route->windows[GUARD_AFTER].requests;
    double missing = route->expected - finished - evaluation->gained;
    bool is_unrouted = evaluation->mode != GUARD_MODE_ALLOW_REFUSALS &&
                       missing >= MAX(route->expected / 5, (double)MISSING_MIN) &&
                       evaluation->unrouted >= missing / 2;
    bool hangs = finished < route->expected / 5 && route->waiting > 0;
    if (evaluation->seconds >= SILENCE_MIN_S && evaluation->seconds <= SILENCE_MAX_S &&
        route->expected >= MISSING_MIN && (is_unrouted || hangs) && report(evaluation, true)) {
        evaluation->verdict->is_silence = true;
        (void)snprintf(
            evaluation->verdict->evidence, GUARD_EVIDENCE_MAX,
            "%s: %.0f requests finished where at least %.0f were expected, while %s.", subject,
            finished, route->expected,
            hangs ? "requests wait for endpoints that do not respond"
                  : "more requests than before match no route or are refused before routing");
    }
}

/* Any client can cause denials, so their share says nothing. They count only if nine tenths of the
 * usual successes are gone, and further denials have taken their place. */
static void check_lockout(struct evaluation *evaluation, const char *subject,
                          const struct guard_counts *route)
{
    double seconds = MAX((double)evaluation->seconds, 1.0);
    const double shares[] = {[GUARD_AFTER] = 1,
                             [GUARD_RECENT] = (1 - pow(GUARD_RECENT_DECAY, seconds)) /
                                              (1 - GUARD_RECENT_DECAY) / seconds};
    if (evaluation->mode != GUARD_MODE_UNDO_PROTECTION ||
        (seconds > LOCKOUT_MAX_S && guard_sample_good(&route->windows[GUARD_AFTER]) > 0)) {
        return;
    }
    for (enum guard_window window = GUARD_AFTER; window <= GUARD_RECENT; window++) {
        const struct guard_sample *sample = &route->windows[window];
        double expected = (route->expected_good - evaluation->gained_good) * shares[window];
        double usual_bad = MAX(route->expected - route->expected_good, 0.0) * shares[window];
        double good = guard_sample_good(sample);
        if (expected >= BAD_MIN && good <= MIN(expected, sample->requests) / 10 &&
            sample->bad[GUARD_DENIED] - usual_bad >= MAX(expected / 10, (double)BAD_MIN) &&
            report(evaluation, true)) {
            evaluation->verdict->is_silence = true;
            (void)snprintf(evaluation->verdict->evidence, GUARD_EVIDENCE_MAX,
                           "%s: Skein refused %.0f of %.0f requests or connections, and %.0f "
                           "succeeded where at least %.0f were expected. If that is intended, "
                           "repeat the write without --undo-protection (API: undoProtection).",
                           subject, sample->bad[GUARD_DENIED], sample->requests, good, expected);
        }
    }
}

static bool is_udp(const char *key)
{
    return strstr(key, "\tUdpRoute\t") != NULL;
}

static bool has_stopped(const struct guard_counts *route, enum guard_activity before,
                        enum guard_activity after)
{
    return route->active[before] >= ACTIVE_MIN_S && route->active[after] == 0 &&
           route->active[GUARD_WATCHED] >= QUIET_MIN_S &&
           route->windows[GUARD_AFTER].bad[GUARD_DENIED] == 0;
}

/* Some connections end after their port has closed, so a few requests are allowed at first. */
static bool has_lost_requests(const struct guard_counts *route)
{
    return (route->active[GUARD_WATCHED] < SILENCE_MAX_S || route->active[GUARD_SENT] == 0) &&
           route->expected >= MISSING_MIN &&
           route->windows[GUARD_AFTER].requests <= route->expected / 10;
}

static void report_stop(struct evaluation *evaluation, const char *subject, enum guard_move move,
                        const char *text)
{
    if (evaluation->mode == GUARD_MODE_ALLOW_REFUSALS || evaluation->seconds < SILENCE_MIN_S ||
        evaluation->seconds > LOCKOUT_MAX_S ||
        (move == GUARD_MOVE_PORT && evaluation->has_new_port)) {
        return;
    }
    evaluation->verdict->is_unreachable |= move == GUARD_MOVE_PORT;
    if (report(evaluation, true)) {
        evaluation->verdict->is_silence = true;
        (void)snprintf(
            evaluation->verdict->evidence, GUARD_EVIDENCE_MAX,
            "%s: %s. If that is intended, write with --allow-refusals (API: allowRefusals=true).",
            subject, text);
    }
}

/* The clients of a closed port leave no trace, so after an edit of that address silence is evidence
 * enough. The requests of another host or path, or for another endpoint, must still arrive. */
static void check_moves(struct evaluation *evaluation, const char *subject,
                        const struct guard_counts *route)
{
    const char *key = evaluation->route;
    if (guard_scope_moves(evaluation->scope, key, GUARD_MOVE_PORT) &&
        (is_udp(key) ? has_stopped(route, GUARD_SENT_BEFORE, GUARD_SENT)
                     : has_lost_requests(route))) {
        report_stop(evaluation, subject, GUARD_MOVE_PORT, PORT_TEXT);
    }
    if (guard_scope_moves(evaluation->scope, key, GUARD_MOVE_MATCH) && has_lost_requests(route) &&
        evaluation->denied >= route->expected / 2 &&
        route->expected_good - evaluation->gained_good >= route->expected / 2) {
        report_stop(evaluation, subject, GUARD_MOVE_MATCH,
                    "its requests no longer match, and another route refuses them");
    }
    if (guard_scope_moves(evaluation->scope, key, GUARD_MOVE_ENDPOINT) &&
        has_stopped(route, GUARD_RECEIVED_BEFORE, GUARD_RECEIVED) &&
        route->active[GUARD_SENT] >= ACTIVE_MIN_S &&
        (is_udp(key) || route->expected >= MISSING_MIN)) {
        report_stop(evaluation, subject, GUARD_MOVE_ENDPOINT,
                    "clients still arrive, but the endpoints do not respond");
    }
}

static bool same_route(const struct guard_counts *a, const struct guard_counts *b)
{
    size_t len = flow_key_prefix(a->key, 2);
    return b != NULL && strncmp(a->key, b->key, len + 1) == 0;
}

/* Compares each target that the change touched with the sum of those that it did not. */
static void check_targets(struct evaluation *evaluation, const char *route,
                          const struct guard_counts *first)
{
    struct guard_counts others = {0};
    for (const struct guard_counts *row = first; same_route(first, row); row = row->hh.next) {
        if (guard_scope_target(evaluation->scope, row->key) == GUARD_TARGET_UNTOUCHED) {
            guard_counts_add(&others, row);
        }
    }
    for (const struct guard_counts *row = first; same_route(first, row); row = row->hh.next) {
        enum guard_target role = guard_scope_target(evaluation->scope, row->key);
        if (role != GUARD_TARGET_CHANGED && role != GUARD_TARGET_GROWN) {
            continue;
        }
        char subject[GUARD_EVIDENCE_MAX / 2];
        (void)snprintf(subject, sizeof(subject), "%.280s, Backend %.280s", route,
                       row->key + flow_key_prefix(row->key, 2) + 1);
        /* Undoing the partial repair of a target that gets no more traffic would do harm. */
        const struct guard_sample own = baseline_of(row);
        struct comparison comparison = {.subject = subject,
                                        .counts = row,
                                        .also = role == GUARD_TARGET_CHANGED ? &own : NULL,
                                        .is_canary = true};
        memcpy(comparison.references, others.windows, sizeof(others.windows));
        compare(evaluation, &comparison);
    }
}

static void compare_with_baseline(struct evaluation *evaluation, const char *subject,
                                  const struct guard_counts *counts, struct guard_sample baseline)
{
    struct comparison comparison = {.subject = subject, .counts = counts};
    comparison.references[GUARD_AFTER] = comparison.references[GUARD_RECENT] = baseline;
    compare(evaluation, &comparison);
}

static double failures_of(const struct guard_sample *sample)
{
    return sample->bad[GUARD_ERRORS] + sample->bad[GUARD_REJECTED];
}

/* Cache hits would hide a broken Backend until they expire, so the requests that reach Backends are
 * also compared on their own. A longer lifetime leaves a higher share of failures among those too,
 * so the route's own spec must be unchanged, and its share of failures must have doubled. */
static void check_misses(struct evaluation *evaluation, const char *subject,
                         const struct guard_counts *first, const struct guard_counts *route)
{
    size_t len = flow_key_prefix(first->key, 2);
    const struct guard_sample *before = &route->windows[GUARD_BEFORE];
    const struct guard_sample *after = &route->windows[GUARD_AFTER];
    const struct guard_sample *local = &first->windows[GUARD_BEFORE];
    double hits = local->requests - failures_of(local) - local->bad[GUARD_DENIED];
    /* The row without a Backend sorts first. */
    if (strcmp(first->key + len, "\t") != 0 || hits <= before->requests / 2 ||
        json_is_true(
            json_object_getn(json_object_get(evaluation->scope, "routes"), first->key, len)) ||
        failures_of(after) * before->requests <= 2 * failures_of(before) * after->requests) {
        return;
    }
    struct guard_counts misses = {0};
    for (const struct guard_counts *row = first->hh.next; same_route(first, row);
         row = row->hh.next) {
        guard_counts_add(&misses, row);
    }
    char text[GUARD_EVIDENCE_MAX / 2];
    (void)snprintf(text, sizeof(text), "%.400s, at its Backends", subject);
    compare_with_baseline(evaluation, text, &misses, baseline_of(&misses));
}

static int by_key(const struct guard_counts *a, const struct guard_counts *b)
{
    return strcmp(a->key, b->key);
}

/* Sums the rows of one route, and advances *row to the next route. */
static struct guard_counts sum_route(const struct guard_counts **row)
{
    const struct guard_counts *first = *row;
    struct guard_counts route = {0};
    do {
        guard_counts_add(&route, *row);
        *row = (*row)->hh.next;
    } while (same_route(first, *row));
    return route;
}

/* Notes the traffic that a route may have taken over from another. */
static void add_gains(struct evaluation *evaluation, const char *key,
                      const struct guard_counts *route)
{
    const struct guard_sample *after = &route->windows[GUARD_AFTER];
    const json_t *routes = json_object_get(evaluation->scope, "routes");
    evaluation->gained += MAX(after->requests - 1.5 * route->expected, 0.0);
    evaluation->gained_good += route->expected_good == 0 ? guard_sample_good(after) : 0;
    evaluation->denied += MAX(after->bad[GUARD_DENIED] - 1.5 * route->expected, 0.0);
    evaluation->has_new_port |= strstr(key, "\tRoute\t") == NULL &&
                                json_object_getn(routes, key, flow_key_prefix(key, 2)) != NULL &&
                                route->windows[GUARD_BEFORE].requests == 0 &&
                                route->active[GUARD_SENT_BEFORE] < ACTIVE_MIN_S &&
                                route->active[GUARD_SENT] > 0;
}

void guard_evaluate(struct guard_counts **table, const json_t *scope, uint64_t seconds,
                    struct guard_verdict *ret_verdict)
{
    *ret_verdict = (struct guard_verdict){0};
    const struct guard_counts *unrouted = guard_counts_get(table, "", 0);
    struct evaluation evaluation = {
        .scope = scope,
        .seconds = seconds,
        .significant = SIGNIFICANT + log(HASH_COUNT(*table)),
        .unrouted = unrouted->windows[GUARD_AFTER].requests - unrouted->expected,
        .mode = guard_scope_mode(scope),
        .verdict = ret_verdict,
    };
    struct guard_counts all = {0};
    struct guard_counts moved = {0};
    struct guard_sample usual = {0}; /* weighs the routes' baselines by their present traffic */
    HASH_SORT(*table, by_key);
    for (const struct guard_counts *row = unrouted->hh.next; row != NULL;) {
        const char *key = row->key;
        const struct guard_counts route = sum_route(&row);
        add_gains(&evaluation, key, &route);
    }
    for (const struct guard_counts *row = unrouted->hh.next; row != NULL;) {
        const struct guard_counts *first = row;
        const struct guard_counts route = sum_route(&row);
        if (!guard_scope_covers(scope, first->key)) {
            continue;
        }
        char subject[GUARD_EVIDENCE_MAX / 2];
        guard_route_name(first->key, subject, sizeof(subject));
        const struct guard_sample baseline = baseline_of(&route);
        evaluation.route = first->key;
        check_targets(&evaluation, subject, first);
        compare_with_baseline(&evaluation, subject, &route, baseline);
        check_misses(&evaluation, subject, first, &route);
        check_lockout(&evaluation, subject, &route);
        check_silence(&evaluation, subject, &route);
        check_moves(&evaluation, subject, &route);
        if (guard_scope_moves(scope, first->key, GUARD_MOVE_PORT) && !is_udp(first->key)) {
            guard_counts_add(&moved, &route);
        }
        guard_counts_add(&all, &route);
        for (enum guard_signal i = 0; i < GUARD_SIGNALS; i++) {
            usual.bad[i] += route.windows[GUARD_AFTER].requests * rate(&baseline, i);
        }
    }
    ret_verdict->before = all.windows[GUARD_BEFORE];
    ret_verdict->total = all.windows[GUARD_AFTER];
    usual.requests = baseline_of(&all).requests;
    for (size_t i = 0; i < GUARD_SIGNALS; i++) {
        usual.bad[i] *= usual.requests / MAX(ret_verdict->total.requests, 1.0);
    }
    evaluation.route = "";
    compare_with_baseline(&evaluation, "All watched routes", &all, usual);
    check_lockout(&evaluation, "All watched routes", &all);
    if (has_lost_requests(&moved)) {
        report_stop(&evaluation, "All routes of the address", GUARD_MOVE_PORT, PORT_TEXT);
    }
}

bool guard_confirm(const struct guard_verdict *verdict, struct guard_suspicion *suspicion)
{
    if (!verdict->is_worse) {
        *suspicion = (struct guard_suspicion){0};
        return false;
    }
    if (++suspicion->verdicts <= BURST_VERDICTS) {
        return false;
    }
    suspicion->requests += verdict->latest.requests;
    suspicion->bad += verdict->latest.bad[verdict->signal];
    suspicion->usual_bad += verdict->latest.requests * verdict->usual;
    struct guard_sample sample = {.requests = suspicion->requests};
    struct guard_sample usual = {.requests = 100 * suspicion->requests};
    sample.bad[verdict->signal] = suspicion->bad;
    usual.bad[verdict->signal] = 100 * suspicion->usual_bad;
    return verdict->is_silence || is_above(&sample, &usual, verdict->signal, CONFIRMING);
}
