/*
 * Counts each endpoint's runs of slow and of fast responses, on a few scales. An endpoint is slow
 * if it has a run of slow ones while at least half of its peers have a run of fast ones, which a
 * mix of slow and fast pages rarely produces.
 */
#include "node/control/traffic/latencies.h"

#include "node/control/traffic/series.h"

#include <string.h>

enum {
    SCALES = 3,
    RUN_MIN = 6,
    FRESH_TICKS = 20, /* below the time that makes an incident */
    IDLE_TICKS = 120,
    BACKENDS_MAX = 512,
    ENDPOINTS_MAX = 64, /* of one Backend */
};

static const struct {
    double fast_ms, slow_ms;
} scales[SCALES] = {{50, 250}, {250, 1000}, {1000, 5000}};

struct response_runs {
    uint64_t fast, slow;         /* in this tick */
    uint64_t fast_run, slow_run; /* responses in consecutive ticks that had mostly such ones */
};

struct timed_endpoint {
    UT_hash_handle hh;
    uint64_t count; /* in this tick */
    struct response_runs scales[SCALES];
    unsigned idle_ticks;
    bool is_slow;
    char address[ADDR_TEXT_MAX];
};

struct timed_backend {
    UT_hash_handle hh;
    struct timed_endpoint *endpoints;
    unsigned idle_ticks; /* since its last slow response */
    char name[];
};

/* The responses that began within the time. */
static uint64_t count_within(const struct flow_counts *counts, double limit_ms)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < FLOW_BUCKETS - 1 && flow_bucket_ms(i) <= limit_ms; i++) {
        sum += counts->values[FLOW_BUCKET + i] + counts->values[FLOW_FIRST_BYTE + i];
    }
    return sum;
}

static uint64_t count_all(const struct flow_counts *counts)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < FLOW_BUCKETS; i++) {
        sum += counts->values[FLOW_BUCKET + i];
    }
    return sum;
}

static struct timed_endpoint *use_endpoint(struct timed_backend *backend, const char *address)
{
    struct timed_endpoint *endpoint = NULL;
    size_t len = strnlen(address, ADDR_TEXT_MAX - 1);
    HASH_FIND(hh, backend->endpoints, address, (unsigned)len, endpoint);
    if (endpoint == NULL && HASH_COUNT(backend->endpoints) < ENDPOINTS_MAX) {
        endpoint = mem_new(sizeof(*endpoint));
        memcpy(endpoint->address, address, len);
        HASH_ADD_KEYPTR(hh, backend->endpoints, endpoint->address, (unsigned)len, endpoint);
    }
    return endpoint;
}

void latencies_add(struct timed_backend **table, const struct proxy_flow *flow)
{
    uint64_t count = count_all(&flow->counts);
    bool has_slow = count_within(&flow->counts, scales[0].slow_ms) < count;
    if (flow->key == NULL || count == 0 || (*table == NULL && !has_slow)) {
        return;
    }
    const char *name = flow->key + flow_key_prefix(flow->key, 2) + 1;
    size_t len = flow_key_prefix(name, 1);
    if (name[len + 1] == '\0') {
        return; /* no endpoint has responded */
    }
    struct timed_backend *backend = NULL;
    HASH_FIND(hh, *table, name, (unsigned)len, backend);
    if (backend == NULL) {
        if (!has_slow || HASH_COUNT(*table) >= BACKENDS_MAX) {
            return;
        }
        backend = mem_new(sizeof(*backend) + len + 1);
        memcpy(backend->name, name, len);
        HASH_ADD_KEYPTR(hh, *table, backend->name, (unsigned)len, backend);
    }
    if (has_slow) {
        backend->idle_ticks = 0;
    }
    struct timed_endpoint *endpoint = use_endpoint(backend, name + len + 1);
    for (size_t i = 0; endpoint != NULL && i < SCALES; i++) {
        endpoint->scales[i].fast += count_within(&flow->counts, scales[i].fast_ms);
        endpoint->scales[i].slow += count - count_within(&flow->counts, scales[i].slow_ms);
    }
    if (endpoint != NULL) {
        endpoint->count += count;
    }
}

static void end_tick(struct timed_endpoint *endpoint)
{
    uint64_t count = endpoint->count;
    endpoint->idle_ticks = count != 0 ? 0 : endpoint->idle_ticks + 1;
    endpoint->count = 0;
    endpoint->is_slow = false;
    for (size_t i = 0; count != 0 && i < SCALES; i++) {
        struct response_runs *runs = &endpoint->scales[i];
        *runs = (struct response_runs){
            .fast_run = runs->fast * 4 >= count * 3 ? runs->fast_run + count : 0,
            .slow_run = runs->slow * 4 >= count * 3 ? runs->slow_run + count : 0};
    }
}

/* Returns whether an endpoint is slow. */
static bool compare_endpoints(struct timed_backend *backend)
{
    size_t fast[SCALES] = {0}, fresh = 0;
    struct timed_endpoint *at = backend->endpoints;
    HASH_CLEAR(hh, backend->endpoints);
    while (at != NULL) {
        struct timed_endpoint *next = at->hh.next;
        end_tick(at);
        for (size_t i = 0; at->idle_ticks < FRESH_TICKS && i < SCALES; i++) {
            fast[i] += at->scales[i].fast_run >= RUN_MIN;
        }
        fresh += at->idle_ticks < FRESH_TICKS;
        if (at->idle_ticks < IDLE_TICKS) {
            HASH_ADD_KEYPTR(hh, backend->endpoints, at->address, (unsigned)strlen(at->address), at);
        } else {
            mem_free(at);
        }
        at = next;
    }
    bool has_slow = false;
    for (at = backend->endpoints; at != NULL; at = at->hh.next) {
        for (size_t i = 0; at->idle_ticks < FRESH_TICKS && i < SCALES; i++) {
            at->is_slow |=
                at->scales[i].slow_run >= RUN_MIN && fast[i] * 2 >= MAX(fresh - 1, (size_t)1);
        }
        has_slow |= at->is_slow;
    }
    return has_slow;
}

static void backend_free(struct timed_backend *backend)
{
    HASH_FREE_ALL(backend->endpoints, mem_free);
    mem_free(backend);
}

void latencies_tick(struct timed_backend **table, void (*visit)(void *arg, const char *backend),
                    void *arg)
{
    struct timed_backend *backend = *table;
    HASH_CLEAR(hh, *table);
    while (backend != NULL) {
        struct timed_backend *next = backend->hh.next;
        if (++backend->idle_ticks >= IDLE_TICKS) {
            backend_free(backend);
        } else {
            HASH_ADD_KEYPTR(hh, *table, backend->name, (unsigned)strlen(backend->name), backend);
            if (compare_endpoints(backend)) {
                visit(arg, backend->name);
            }
        }
        backend = next;
    }
}

bool latencies_is_slow(const struct timed_backend *table, const char *backend,
                       const struct addr *addr)
{
    const struct timed_backend *found = NULL;
    const struct timed_endpoint *endpoint = NULL;
    HASH_FIND_STR(table, backend, found);
    if (found != NULL) {
        char address[ADDR_TEXT_MAX];
        (void)addr_format(addr, address);
        HASH_FIND_STR(found->endpoints, address, endpoint);
    }
    return endpoint != NULL && endpoint->is_slow;
}

void latencies_free(struct timed_backend **table)
{
    HASH_FREE_ALL(*table, backend_free);
}
