/*
 * Counts the traffic that a guard watches. It reads the flows of the node's meter, so a guard costs
 * the data plane nothing.
 */
#include "node/control/guard/guards_int.h"

#include "node/base/mem.h"
#include "node/control/routing/routing_int.h"
#include "proto/codec/json_path.h"

/*
 * Tables of guard counts. Between nodes, a row is [expected, waiting, cause, WINDOW...,
 * expected_good, ACTIVITY...], and a window is [requests, SIGNAL...].
 */

enum {
    ROW_EXPECTED,
    ROW_WAITING,
    ROW_CAUSE,
    ROW_WINDOWS,
    ROW_GOOD = ROW_WINDOWS + GUARD_WINDOWS,
    ROW_ACTIVE
};

struct guard_counts *guard_counts_get(struct guard_counts **table, const char *key, size_t len)
{
    struct guard_counts *row = NULL;
    HASH_FIND(hh, *table, key, (unsigned)len, row);
    if (row == NULL) {
        row = mem_new(sizeof(*row));
        row->key = mem_strndup(key, len);
        HASH_ADD_KEYPTR(hh, *table, row->key, (unsigned)len, row);
    }
    return row;
}

void guard_counts_free(struct guard_counts **table)
{
    struct guard_counts *row = *table;
    HASH_CLEAR(hh, *table);
    while (row != NULL) {
        struct guard_counts *next = row->hh.next;
        mem_free(row->cause);
        mem_free(row->key);
        mem_free(row);
        row = next;
    }
}

double guard_sample_good(const struct guard_sample *sample)
{
    return MAX(sample->requests - sample->bad[GUARD_ERRORS] - sample->bad[GUARD_REJECTED] -
                   sample->bad[GUARD_DENIED],
               0.0);
}

void guard_sample_add(struct guard_sample *sum, const struct guard_sample *part)
{
    sum->requests += part->requests;
    for (size_t i = 0; i < GUARD_SIGNALS; i++) {
        sum->bad[i] += part->bad[i];
    }
}

void guard_counts_add(struct guard_counts *sum, const struct guard_counts *part)
{
    for (size_t i = 0; i < GUARD_WINDOWS; i++) {
        guard_sample_add(&sum->windows[i], &part->windows[i]);
    }
    for (size_t i = 0; i < GUARD_ACTIVITIES; i++) {
        sum->active[i] = MAX(sum->active[i], part->active[i]);
    }
    sum->expected += part->expected;
    sum->expected_good += part->expected_good;
    sum->waiting += part->waiting;
    sum->cause = sum->cause != NULL ? sum->cause : part->cause;
}

static double importance(const struct guard_counts *row)
{
    struct guard_sample sum = row->windows[GUARD_BEFORE];
    guard_sample_add(&sum, &row->windows[GUARD_AFTER]);
    return sum.requests + 1000 * (sum.bad[GUARD_ERRORS] + sum.bad[GUARD_REJECTED]);
}

static int most_important_first(const struct guard_counts *a, const struct guard_counts *b)
{
    return (importance(a) < importance(b)) - (importance(a) > importance(b));
}

static json_int_t rounded(double value)
{
    return (json_int_t)(value + 0.5);
}

json_t *guard_counts_encode(struct guard_counts **table, size_t bytes)
{
    json_t *rows = json_object();
    size_t used = 0;
    HASH_SORT(*table, most_important_first);
    for (const struct guard_counts *row = *table; row != NULL; row = row->hh.next) {
        json_t *cause = row->cause != NULL ? json_string(row->cause) : NULL;
        json_t *item = json_pack("[I,I,o?]", rounded(row->expected), rounded(row->waiting), cause);
        for (size_t i = 0; i < GUARD_WINDOWS; i++) {
            const struct guard_sample *sample = &row->windows[i];
            (void)json_array_append_new(item, json_pack("[I,I,I,I]", rounded(sample->requests),
                                                        rounded(sample->bad[GUARD_ERRORS]),
                                                        rounded(sample->bad[GUARD_REJECTED]),
                                                        rounded(sample->bad[GUARD_DENIED])));
        }
        (void)json_array_append_new(item, json_integer(rounded(row->expected_good)));
        for (size_t i = 0; i < GUARD_ACTIVITIES; i++) {
            (void)json_array_append_new(item, json_integer(rounded(row->active[i])));
        }
        used += strlen(row->key) + 6 + json_dumpb(item, NULL, 0, JSON_COMPACT);
        if (used > bytes) {
            json_decref(item);
            break;
        }
        (void)json_object_set_new(rows, row->key, item);
    }
    return rows;
}

static double count_at(const json_t *array, size_t index)
{
    return (double)MAX(json_integer_value(json_array_get(array, index)), (json_int_t)0);
}

void guard_counts_merge(struct guard_counts **table, json_t *rows, enum guard_window first,
                        enum guard_window last)
{
    for (void *at = json_object_iter(rows); at != NULL; at = json_object_iter_next(rows, at)) {
        const char *key = json_object_iter_key(at);
        const json_t *item = json_object_iter_value(at);
        struct guard_counts *row = guard_counts_get(table, key, strlen(key));
        for (size_t i = first; i <= last; i++) {
            const json_t *window = json_array_get(item, ROW_WINDOWS + i);
            struct guard_sample sample = {.requests = count_at(window, 0)};
            for (size_t signal = 0; signal < GUARD_SIGNALS; signal++) {
                sample.bad[signal] = MIN(count_at(window, 1 + signal), sample.requests);
            }
            guard_sample_add(&row->windows[i], &sample);
        }
        if (last == GUARD_BEFORE) {
            continue;
        }
        const char *cause = text_of(json_array_get(item, ROW_CAUSE));
        row->expected += count_at(item, ROW_EXPECTED);
        row->expected_good += count_at(item, ROW_GOOD);
        row->waiting += count_at(item, ROW_WAITING);
        for (size_t i = 0; i < GUARD_ACTIVITIES; i++) {
            row->active[i] = MAX(row->active[i], count_at(item, ROW_ACTIVE + i));
        }
        if (row->cause == NULL && cause[0] != '\0') {
            row->cause = mem_strdup(cause);
        }
    }
}

/* ---- the meter ---- */

enum {
    ROWS_MAX = 2048, /* failing targets may exceed this by a quarter */
    BASELINE_TICKS = 60,
    JUST_BEFORE_TICKS = 5,
    IDLE_TICKS = 3,
    WAITING_TICKS = 35,
    SETTLING_TICKS = 3, /* a UDP flow reports its bytes up to two seconds late */
};

void guard_unrouted_tick(struct guard_unrouted *unrouted, const struct meter *meter, uint64_t total)
{
    unrouted->seconds[(meter->tick - 1) % METER_SECONDS] = (double)total - (double)unrouted->total;
    unrouted->total = total;
}

/* The flow's requests in the ticks from `first` to before `end`. */
static struct guard_sample sample_of(const struct series *flow, const json_t *scope, uint64_t first,
                                     uint64_t end)
{
    struct flow_counts sum = meter_sum_recent(flow->slots, first, end);
    size_t len = flow_key_prefix(flow->key, 3);
    bool has_endpoint = flow->key[len] != '\0' && flow->key[len + 1] != '\0';
    double errors = (double)sum.values[FLOW_ERRORS];
    double aborted = MAX(errors - (double)sum.values[FLOW_CLASS + 5], 0.0);
    double abandoned = MAX((double)sum.values[FLOW_CLASS] - aborted, 0.0);
    double client_errors = (double)sum.values[FLOW_CLASS + 4];
    double unserved = guard_scope_mode(scope) == GUARD_MODE_ALLOW_REFUSALS
                          ? 0
                          : (double)sum.values[FLOW_UNSERVED];
    double rejected = has_endpoint ? client_errors : unserved;
    double dropped = (double)sum.values[FLOW_DROPPED];
    /* Connections have no class. One that ends without a Backend or an error was refused. */
    bool has_backend = len > flow_key_prefix(flow->key, 2) + 1;
    double closed = has_backend ? 0 : (double)sum.values[FLOW_REQUESTS] - errors;
    for (size_t i = 0; i < FLOW_CLASSES; i++) {
        closed -= (double)sum.values[FLOW_CLASS + i];
    }
    return (struct guard_sample){
        (double)sum.values[FLOW_REQUESTS] + dropped,
        {[GUARD_ERRORS] = errors + (double)sum.values[FLOW_GRPC_FAILED],
         [GUARD_REJECTED] = abandoned + rejected + (double)sum.values[FLOW_GRPC_REJECTED],
         [GUARD_DENIED] = client_errors - rejected + MAX(closed, 0.0) + dropped}};
}

static bool is_of_kind(const char *key, const char *kind)
{
    return strncmp(key + flow_key_prefix(key, 1), kind, strlen(kind)) == 0;
}

/* Counts one tick in the activity `sent`, and in the one that follows it. */
static void count_activity(struct guard_counts *row, const struct series *flow, uint64_t tick,
                           enum guard_activity sent)
{
    const struct flow_counts sum = meter_sum_recent(flow->slots, tick, tick + 1);
    uint64_t in = sum.values[FLOW_BYTES_IN];
    uint64_t out = sum.values[FLOW_BYTES_OUT];
    if (!is_of_kind(flow->key, "\tUdpRoute\t")) { /* a UDP flow ends long after its last datagram */
        in += sum.values[FLOW_REQUESTS];
    }
    for (size_t i = 1; i < FLOW_CLASSES; i++) {
        out += sum.values[FLOW_CLASS + i];
    }
    row->active[sent] += in > 0;
    row->active[sent + 1] += out > 0;
}

static bool has_settled(const struct guard_meter *counts, const struct guard_counts *row,
                        uint64_t tick)
{
    return tick > MAX(counts->change_tick, row->first_tick) + SETTLING_TICKS;
}

/* NULL: the table has no room for the flow's target. */
static struct guard_counts *row_of(struct guard_meter *counts, const struct series *flow)
{
    size_t len = flow_key_prefix(flow->key, 3);
    struct guard_counts *row = NULL;
    HASH_FIND(hh, counts->table, flow->key, (unsigned)len, row);
    size_t limit = ROWS_MAX + (flow->failure_tick != 0 ? ROWS_MAX / 4 : 0);
    return row != NULL || HASH_COUNT(counts->table) >= limit
               ? row
               : guard_counts_get(&counts->table, flow->key, len);
}

static void take_baseline(struct guard_meter *counts, const struct meter *meter,
                          const struct guard_unrouted *unrouted, const json_t *scope)
{
    uint64_t end = counts->change_tick;
    uint64_t first = end - BASELINE_TICKS + METER_BLOCK_TICKS - end % METER_BLOCK_TICKS;
    for (const struct series *flow = meter->flows.items; flow != NULL; flow = flow->hh.next) {
        struct guard_counts *row =
            guard_scope_covers(scope, flow->key) ? row_of(counts, flow) : NULL;
        if (row == NULL) {
            continue;
        }
        struct guard_sample minute = sample_of(flow, scope, first, end);
        struct guard_sample latest = sample_of(flow, scope, end - JUST_BEFORE_TICKS, end);
        /* An outage that is over must not hide the next one. */
        bool has_recovered = guard_is_clearly_above(&minute, &latest, GUARD_ERRORS) &&
                             minute.bad[GUARD_ERRORS] > minute.requests / 4;
        guard_sample_add(&row->windows[GUARD_BEFORE], has_recovered ? &latest : &minute);
        for (uint64_t i = 0; i < GUARD_STEADY_S; i++) {
            const struct guard_sample second = sample_of(flow, scope, end - i - 1, end - i);
            row->steady[i] += second.requests;
            row->steady_good[i] += guard_sample_good(&second);
        }
        for (uint64_t tick = end - JUST_BEFORE_TICKS; tick <= end; tick++) {
            count_activity(row, flow, tick, GUARD_SENT_BEFORE);
        }
    }
    struct guard_counts *row = guard_counts_get(&counts->table, "", 0);
    double usual = 0;
    for (uint64_t tick = end - JUST_BEFORE_TICKS; tick < end; tick++) {
        usual += unrouted->seconds[tick % METER_SECONDS] / JUST_BEFORE_TICKS;
    }
    for (size_t i = 0; i < GUARD_STEADY_S; i++) {
        row->steady[i] = usual;
    }
}

static void count_flow(struct guard_counts *row, const struct series *flow, const json_t *scope,
                       uint64_t tick)
{
    struct guard_sample sample = sample_of(flow, scope, tick, tick + 1);
    for (size_t i = GUARD_AFTER; i < GUARD_WINDOWS; i++) {
        guard_sample_add(&row->windows[i], &sample);
    }
    if (flow->failure_tick >= tick) {
        char cause[GUARD_CAUSE_MAX];
        size_t len = flow_key_prefix(flow->key, 3);
        flow_failure_text(&flow->failure, flow->key + len + (flow->key[len] != '\0'), cause,
                          sizeof(cause));
        mem_free(row->cause);
        row->cause = mem_strdup(cause);
    }
}

/* A cautious estimate. Sparse traffic has seconds without a request, so it takes the minute. */
static double usual_per_second(const double steady[GUARD_STEADY_S], double minute)
{
    double lowest = steady[0];
    double mean = 0;
    for (size_t i = 0; i < GUARD_STEADY_S; i++) {
        lowest = MIN(lowest, steady[i]);
        mean += steady[i] / GUARD_STEADY_S;
    }
    return MAX(lowest, 0.7 * MIN(mean, minute / BASELINE_TICKS));
}

static void begin_second(struct guard_counts *row)
{
    struct guard_sample *recent = &row->windows[GUARD_RECENT];
    recent->requests *= GUARD_RECENT_DECAY;
    for (size_t i = 0; i < GUARD_SIGNALS; i++) {
        recent->bad[i] *= GUARD_RECENT_DECAY;
    }
    row->windows[GUARD_LAST_SECOND] = (struct guard_sample){0};
    const struct guard_sample *before = &row->windows[GUARD_BEFORE];
    row->expected += usual_per_second(row->steady, before->requests);
    /* Refused clients show that the traffic goes on, so a pause before the change does not matter.
     */
    double good = guard_sample_good(before);
    row->expected_good +=
        MAX(usual_per_second(row->steady_good, good), MIN(0.7 * good / BASELINE_TICKS, 1.0));
}

void guard_meter_tick(struct guard_meter *counts, const struct meter *meter,
                      const struct guard_unrouted *unrouted, const json_t *scope)
{
    if (counts->next_tick == 0) {
        take_baseline(counts, meter, unrouted, scope);
        counts->next_tick = MAX(counts->change_tick + 1, meter->tick - 1);
    }
    for (; counts->next_tick < meter->tick; counts->next_tick++) {
        uint64_t tick = counts->next_tick;
        for (struct guard_counts *row = counts->table; row != NULL; row = row->hh.next) {
            if (tick >= row->first_tick) {
                begin_second(row);
                row->active[GUARD_WATCHED] += has_settled(counts, row, tick);
            }
        }
        for (const struct series *flow = meter->flows.items; flow != NULL; flow = flow->hh.next) {
            bool counts_here = flow->used_tick >= tick && guard_scope_covers(scope, flow->key);
            struct guard_counts *row = counts_here ? row_of(counts, flow) : NULL;
            if (row != NULL && tick >= row->first_tick) {
                count_flow(row, flow, scope, tick);
            }
            if (row != NULL && has_settled(counts, row, tick)) {
                count_activity(row, flow, tick, GUARD_SENT);
            }
        }
        guard_counts_get(&counts->table, "", 0)->windows[GUARD_AFTER].requests +=
            unrouted->seconds[tick % METER_SECONDS];
    }
}

void guard_meter_restart(struct guard_meter *counts, const struct meter *meter, const json_t *scope)
{
    for (struct guard_counts *row = counts->table; row != NULL; row = row->hh.next) {
        if (!guard_scope_covers(scope, row->key)) {
            continue;
        }
        for (size_t i = GUARD_AFTER; i < GUARD_WINDOWS; i++) {
            row->windows[i] = (struct guard_sample){0};
        }
        row->expected = 0;
        row->expected_good = 0;
        row->active[GUARD_SENT] = row->active[GUARD_RECEIVED] = row->active[GUARD_WATCHED] = 0;
        row->first_tick = meter->tick + 1;
    }
}

/* The ids of the Backends that have finished a request lately, for any route. */
static json_t *responding_backends(const struct meter *meter)
{
    json_t *backends = json_object();
    for (const struct series *flow = meter->flows.items; flow != NULL; flow = flow->hh.next) {
        const char *rest = flow->key + flow_key_prefix(flow->key, 2);
        if (flow->used_tick + IDLE_TICKS >= meter->tick && rest[0] != '\0') {
            (void)json_object_setn_new_nocheck(backends, rest + 1, flow_key_prefix(rest + 1, 1),
                                               json_true());
        }
    }
    return backends;
}

static bool has_connections(const struct routing *routing, const char *key)
{
    char *id = mem_strndup(key, flow_key_prefix(key, 1));
    const struct tcp_route *route = tcp_route_find(routing, kind_by_name("TcpRoute"), id);
    mem_free(id);
    for (size_t i = 0; route != NULL && i < route->target_count; i++) {
        const struct pool *pool = route->pools[i];
        if (pool != NULL && pool->backend != NULL && backend_in_flight(pool->backend) > 0) {
            return true;
        }
    }
    return false;
}

void guard_meter_find_waiting(struct guard_meter *counts, const struct meter *meter,
                              const struct routing *routing)
{
    json_t *responding = NULL;
    for (struct guard_counts *row = counts->table; row != NULL; row = row->hh.next) {
        size_t len = flow_key_prefix(row->key, 1);
        const struct route *route = NULL;
        row->waiting = 0;
        /* An open connection reports its bytes late, so it counts only if few others have ended. */
        if (row->windows[GUARD_AFTER].requests * 2 < row->expected &&
            row->active[GUARD_WATCHED] > 0 && row->active[GUARD_RECEIVED] == 0 &&
            is_of_kind(row->key, "\tTcpRoute\t")) {
            row->active[GUARD_SENT] += has_connections(routing, row->key);
        }
        /* A TCP connection is in flight for as long as it lasts. */
        if (row->windows[GUARD_AFTER].requests * 2 < row->expected &&
            meter->tick < counts->change_tick + WAITING_TICKS &&
            is_of_kind(row->key, "\tRoute\t")) {
            HASH_FIND(hh, routing->routes, row->key, (unsigned)len, route);
        }
        for (size_t i = 0; route != NULL && i < route->target_count; i++) {
            const struct pool *pool = route->pools[i];
            responding = responding != NULL ? responding : responding_backends(meter);
            if (pool != NULL && pool->backend != NULL &&
                json_object_get(responding, pool->name) == NULL) {
                row->waiting += (double)backend_in_flight(pool->backend);
            }
        }
    }
    json_decref(responding);
}
