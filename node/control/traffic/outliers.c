/*
 * Counts each endpoint's runs of bad and of good responses, by several measures. An endpoint is an
 * outlier if it has a run of bad ones while at least half of its peers have a run of good ones,
 * which a mix of good and bad pages rarely produces.
 */
#include "node/control/traffic/outliers.h"

#include "node/control/traffic/series.h"

#include <string.h>

enum {
    GOOD_RUN_MIN = 6,
    IDLE_TICKS = 120,
    AVOIDED_TICKS = 60,
    CLIENT_TICKS = 300,
    BACKENDS_MAX = 512,
    ENDPOINTS_MAX = 64, /* of one Backend */
    PEERS_BAD_DIVISOR = 20,
};

enum measure { BY_TIMEOUTS, BY_ERRORS, BY_ABANDONS, BY_5_S, BY_1_S, BY_250_MS, MEASURES };

/* The first one that applies gives the symptom. Without further responses, all but a hang end
 * before they make an incident. */
static const struct {
    enum verdict_symptom symptom;
    unsigned bad_run_min;
    unsigned fresh_ticks;
    unsigned good_ms, bad_ms;
} measures[MEASURES] = {
    [BY_TIMEOUTS] = {SYMPTOM_HANGS, 2, 75, 0, 0}, [BY_ERRORS] = {SYMPTOM_FAILS, 6, 20, 0, 0},
    [BY_ABANDONS] = {SYMPTOM_HANGS, 6, 75, 0, 0}, [BY_5_S] = {SYMPTOM_SLOW, 6, 20, 1000, 5000},
    [BY_1_S] = {SYMPTOM_SLOW, 6, 20, 250, 1000},  [BY_250_MS] = {SYMPTOM_SLOW, 6, 20, 50, 250},
};

static const double decay = 31.0 / 32; /* in each tick */

struct response_runs {
    uint64_t good, bad;         /* in this tick */
    uint64_t good_run, bad_run; /* responses in consecutive ticks that had mostly such ones */
    double recent_bad;
};

struct compared_endpoint {
    UT_hash_handle hh;
    uint64_t count; /* in this tick */
    struct response_runs runs[MEASURES];
    unsigned idle_ticks;
    unsigned avoided_ticks; /* left */
    unsigned status;
    enum measure found; /* MEASURES: it is no outlier */
    char address[ENDPOINT_TEXT_MAX];
};

struct compared_backend {
    UT_hash_handle hh;
    struct compared_endpoint *endpoints;
    struct recent_clients failed_clients, slow_clients;
    double recent_bad[MEASURES]; /* of all endpoints */
    uint64_t tick;
    unsigned idle_ticks; /* since its last bad response */
    char name[];
};

/* ---- counting ---- */

/* The responses that began within the time. 0 stands for any time. */
static uint64_t count_within(const struct flow_counts *counts, unsigned limit_ms)
{
    size_t end = limit_ms != 0 ? FLOW_BUCKETS - 1 : FLOW_BUCKETS;
    uint64_t sum = 0;
    for (size_t i = 0; i < end && (limit_ms == 0 || flow_bucket_ms(i) <= limit_ms); i++) {
        sum += counts->values[FLOW_BUCKET + i] + counts->values[FLOW_FIRST_BYTE + i];
    }
    return sum;
}

static struct compared_backend *use_backend(struct compared_backend **table, const char *name,
                                            size_t len, bool may_add)
{
    struct compared_backend *backend = NULL;
    HASH_FIND(hh, *table, name, (unsigned)len, backend);
    if (backend == NULL && may_add && HASH_COUNT(*table) < BACKENDS_MAX) {
        backend = mem_new(sizeof(*backend) + len + 1);
        backend->tick = 1;
        memcpy(backend->name, name, len);
        HASH_ADD_KEYPTR(hh, *table, backend->name, (unsigned)len, backend);
    }
    return backend;
}

static struct compared_endpoint *use_endpoint(struct compared_backend *backend, const char *address)
{
    struct compared_endpoint *endpoint = NULL;
    size_t len = strnlen(address, ENDPOINT_TEXT_MAX - 1);
    HASH_FIND(hh, backend->endpoints, address, (unsigned)len, endpoint);
    if (endpoint == NULL && HASH_COUNT(backend->endpoints) < ENDPOINTS_MAX) {
        endpoint = mem_new(sizeof(*endpoint));
        endpoint->found = MEASURES;
        memcpy(endpoint->address, address, len);
        HASH_ADD_KEYPTR(hh, backend->endpoints, endpoint->address, (unsigned)len, endpoint);
    }
    return endpoint;
}

static void count_responses(struct compared_endpoint *endpoint, const struct proxy_flow *flow,
                            uint64_t count, uint64_t errors)
{
    bool has_timeout = flow_failure_cause(&flow->failure) == FLOW_CAUSE_TIMEOUT;
    uint64_t unfinished = MIN(flow->counts.values[FLOW_CLASS] + errors, count);
    endpoint->count += count;
    if (errors != 0) {
        endpoint->status = flow->failure.status;
    }
    for (enum measure at = 0; at < MEASURES; at++) {
        struct response_runs *runs = &endpoint->runs[at];
        if (measures[at].symptom == SYMPTOM_SLOW) {
            runs->good += count_within(&flow->counts, measures[at].good_ms);
            runs->bad += count - count_within(&flow->counts, measures[at].bad_ms);
        } else if (at == BY_ABANDONS) {
            runs->good += count - unfinished;
            runs->bad += flow->abandoned + (has_timeout ? errors : 0);
        } else {
            runs->good += count - errors;
            runs->bad += at == BY_ERRORS || has_timeout ? errors : 0;
        }
    }
}

void outliers_add(struct compared_backend **table, const struct proxy_flow *flow)
{
    uint64_t count = count_within(&flow->counts, 0);
    enum flow_cause cause = flow_failure_cause(&flow->failure);
    uint64_t errors = MIN(flow->counts.values[FLOW_ERRORS], count);
    if (flow->key == NULL || count == 0 ||
        (errors != 0 && cause != FLOW_CAUSE_ENDPOINT && cause != FLOW_CAUSE_TIMEOUT)) {
        return;
    }
    bool has_bad = errors != 0 || count_within(&flow->counts, FLOW_SLOW_MS) < count;
    const char *name = flow->key + flow_key_prefix(flow->key, 2) + 1;
    size_t len = flow_key_prefix(name, 1);
    const char *address = name + len + 1; /* "": no endpoint has responded */
    struct compared_backend *backend =
        address[0] != '\0' ? use_backend(table, name, len, has_bad) : NULL;
    struct compared_endpoint *endpoint = backend != NULL ? use_endpoint(backend, address) : NULL;
    if (endpoint != NULL) {
        count_responses(endpoint, flow, count, errors);
    }
    if (backend != NULL && has_bad) {
        backend->idle_ticks = 0;
        recent_clients_add(&backend->failed_clients, &flow->clients, backend->tick);
        recent_clients_add(&backend->slow_clients, &flow->slow_clients, backend->tick);
    }
}

void outliers_note_avoided(struct compared_backend **table, const char *backend,
                           const struct endpoint_addr *addr)
{
    char address[ENDPOINT_TEXT_MAX];
    struct compared_backend *found = use_backend(table, backend, strlen(backend), true);
    struct compared_endpoint *endpoint =
        found != NULL ? use_endpoint(found, endpoint_addr_format(addr, address)) : NULL;
    if (endpoint != NULL) {
        found->idle_ticks = 0;
        endpoint->avoided_ticks = AVOIDED_TICKS;
    }
}

/* ---- comparing ---- */

static void end_tick(struct compared_endpoint *endpoint)
{
    endpoint->idle_ticks = endpoint->count != 0 ? 0 : endpoint->idle_ticks + 1;
    endpoint->avoided_ticks -= MIN(endpoint->avoided_ticks, 1U);
    endpoint->found = MEASURES;
    for (enum measure at = 0; at < MEASURES; at++) {
        struct response_runs *runs = &endpoint->runs[at];
        runs->recent_bad = runs->recent_bad * decay + (double)runs->bad;
        /* A client that leaves early shows neither that the endpoint hangs nor that it works. */
        uint64_t count = at == BY_ABANDONS ? runs->good + runs->bad : endpoint->count;
        if (count != 0) {
            runs->good_run = runs->good * 4 >= count * 3 ? runs->good_run + count : 0;
            runs->bad_run = runs->bad * 4 >= count * 3 ? runs->bad_run + count : 0;
        }
        runs->good = runs->bad = 0;
    }
    endpoint->count = 0;
}

static void age_endpoints(struct compared_backend *backend)
{
    struct compared_endpoint *at = backend->endpoints;
    HASH_CLEAR(hh, backend->endpoints);
    while (at != NULL) {
        struct compared_endpoint *next = at->hh.next;
        end_tick(at);
        if (at->idle_ticks < IDLE_TICKS || at->avoided_ticks != 0) {
            HASH_ADD_KEYPTR(hh, backend->endpoints, at->address, (unsigned)strlen(at->address), at);
        } else {
            mem_free(at);
        }
        at = next;
    }
}

/* Clients also leave long polls, so a short run of those counts only if the balancer agrees. An
 * endpoint that it avoids gets too few requests for a long one. */
static bool has_bad_run(const struct compared_endpoint *endpoint, enum measure measure)
{
    bool is_like_timeouts = measure == BY_ABANDONS && endpoint->avoided_ticks != 0;
    return endpoint->runs[measure].bad_run >=
           measures[is_like_timeouts ? BY_TIMEOUTS : measure].bad_run_min;
}

/* Returns whether the measure finds an outlier. */
static bool compare_by(struct compared_backend *backend, enum measure measure)
{
    size_t good = 0, fresh = 0;
    backend->recent_bad[measure] = 0;
    for (const struct compared_endpoint *at = backend->endpoints; at != NULL; at = at->hh.next) {
        backend->recent_bad[measure] += at->runs[measure].recent_bad;
        if (at->idle_ticks < measures[measure].fresh_ticks) {
            good += at->runs[measure].good_run >= GOOD_RUN_MIN;
            fresh++;
        }
    }
    bool has_outlier = false;
    for (struct compared_endpoint *at = backend->endpoints; at != NULL; at = at->hh.next) {
        if (at->found == MEASURES && at->idle_ticks < measures[measure].fresh_ticks &&
            has_bad_run(at, measure) && good != 0 && good * 2 + 1 >= fresh) {
            at->found = measure;
            has_outlier = true;
        }
    }
    return has_outlier;
}

static void backend_free(struct compared_backend *backend)
{
    HASH_FREE_ALL(backend->endpoints, mem_free);
    mem_free(backend);
}

void outliers_tick(struct compared_backend **table, void (*visit)(void *arg, const char *backend),
                   void *arg)
{
    struct compared_backend *backend = *table;
    HASH_CLEAR(hh, *table);
    while (backend != NULL) {
        struct compared_backend *next = backend->hh.next;
        if (++backend->idle_ticks >= IDLE_TICKS) {
            backend_free(backend);
        } else {
            HASH_ADD_KEYPTR(hh, *table, backend->name, (unsigned)strlen(backend->name), backend);
            backend->tick++;
            age_endpoints(backend);
            bool has_outlier = false;
            for (enum measure at = 0; at < MEASURES; at++) {
                has_outlier |= compare_by(backend, at);
            }
            if (has_outlier) {
                visit(arg, backend->name);
            }
        }
        backend = next;
    }
}

struct outlier outliers_find(const struct compared_backend *table, const char *backend,
                             const struct endpoint_addr *addr)
{
    const struct compared_backend *found = NULL;
    const struct compared_endpoint *endpoint = NULL;
    struct outlier outlier = {0};
    char address[ENDPOINT_TEXT_MAX];
    HASH_FIND_STR(table, backend, found);
    if (found == NULL) {
        return outlier;
    }
    outlier.clients = recent_clients_within(&found->failed_clients, found->tick, CLIENT_TICKS);
    (void)endpoint_addr_format(addr, address);
    HASH_FIND_STR(found->endpoints, address, endpoint);
    if (endpoint == NULL) {
        return outlier;
    }
    enum measure measure = BY_ERRORS; /* for a symptom that only the balancer has */
    if (endpoint->found != MEASURES) {
        measure = endpoint->found;
        outlier.symptom = measures[measure].symptom;
        outlier.slow_ms = measures[measure].bad_ms;
    }
    if (outlier.symptom == SYMPTOM_SLOW || measure == BY_ABANDONS) {
        outlier.clients = recent_clients_within(&found->slow_clients, found->tick, CLIENT_TICKS);
    }
    double own = endpoint->runs[measure].recent_bad;
    outlier.status = endpoint->status;
    outlier.is_proven = endpoint->avoided_ticks != 0 &&
                        found->recent_bad[measure] - own <= own / PEERS_BAD_DIVISOR + 0.1;
    return outlier;
}

void outliers_free(struct compared_backend **table)
{
    HASH_FREE_ALL(*table, backend_free);
}
