/*
 * Remembers the endpoints that left flows unanswered, so that new flows avoid them.
 *
 * Servers ignore some requests, such as malformed ones, and any client can send those. So a record
 * concerns one client address until the endpoint has ignored a second one. Any response of the
 * endpoint voids all its records. They live in a lossy hash table that all workers share.
 */
#include "node/proxy/udp/udp_flow.h"

#include "node/base/hash.h"
#include "node/proxy/sticky/affinity.h"

enum {
    TRIAL_INTERVAL_MS = 10000,
    TIME_BITS = 40, /* a record is the top of its key's hash, followed by its time */

    /* These stand in for the key of a client. */
    SOME_CLIENT = 1,
    ALL_CLIENTS = 2,
};

#define TIME_MASK ((UINT64_C(1) << TIME_BITS) - 1)

struct silence_record {
    _Atomic uint64_t *place;
    uint64_t renewed; /* its value with the present time */
};

static struct silence_record record_of(const struct udp_flow *flow, const struct endpoint *endpoint,
                                       uint64_t client)
{
    uint64_t hash = hash_mix64(hash_mix64((uintptr_t)endpoint) ^ client);
    return (struct silence_record){&flow->worker->udp->node->silences[hash % UDP_SILENCES],
                                   (hash & ~TIME_MASK) | (worker_now(flow->worker) & TIME_MASK)};
}

/* Whether `value`, which the record's place held, is this record and no response has voided it. */
static bool is_in_force(const struct udp_flow *flow, const struct backend *backend,
                        const struct endpoint *endpoint, struct silence_record record,
                        uint64_t value)
{
    return ((value ^ record.renewed) & ~TIME_MASK) == 0 &&
           backend_good_ms(flow->worker->proxy, backend, &endpoint->addr) < (value & TIME_MASK);
}

/* Returns whether the record was in force before. Of concurrent callers, only one gets false. */
static bool renew(const struct udp_flow *flow, uint64_t client)
{
    struct silence_record record = record_of(flow, flow->endpoint, client);
    return is_in_force(flow, flow->backend, flow->endpoint, record,
                       atomic_exchange(record.place, record.renewed));
}

bool udp_silence_note(const struct udp_flow *flow)
{
    struct silence_record all = record_of(flow, flow->endpoint, ALL_CLIENTS);
    bool is_new_client = !renew(flow, affinity_client_key(&flow->key.peer));
    bool concerns_all = (is_new_client && renew(flow, SOME_CLIENT)) ||
                        is_in_force(flow, flow->backend, flow->endpoint, all, *all.place);
    if (concerns_all) {
        *all.place = all.renewed;
    }
    return concerns_all;
}

enum udp_silence udp_silence_check(const struct udp_flow *flow, const struct backend *backend,
                                   const struct endpoint *endpoint)
{
    const uint64_t clients[] = {ALL_CLIENTS, affinity_client_key(&flow->key.peer)};
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        struct silence_record record = record_of(flow, endpoint, clients[i]);
        uint64_t value = *record.place;
        if (is_in_force(flow, backend, endpoint, record, value)) {
            bool is_due = record.renewed >= value + TRIAL_INTERVAL_MS;
            return is_due && atomic_compare_exchange_strong(record.place, &value, record.renewed)
                       ? UDP_SILENCE_TRIAL
                       : UDP_SILENCE_AVOID;
        }
    }
    return UDP_SILENCE_NONE;
}
