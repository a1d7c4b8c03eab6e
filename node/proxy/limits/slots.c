/*
 * The control plane's access to the slots of shared limits, and their metrics.
 */
#include "node/base/metrics_text.h"
#include "node/proxy/limits/shared_slots.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/worker/proxy_int.h"

enum { LEASE_SERIES_MAX = 10000 };

void proxy_slots_watch(struct proxy *proxy, void (*ring)(void *arg), void *arg)
{
    struct shared_slots *slots = shared_slots_of(&proxy->catalog);
    slots->ring = ring;
    slots->arg = arg;
}

uint64_t proxy_slots_poll(struct proxy *proxy, uint64_t now_ms, uint64_t valid_until_ms,
                          proxy_slots_visit visit, void *ctx)
{
    struct shared_slots *slots = shared_slots_of(&proxy->catalog);
    atomic_store(&slots->valid_until_ms, valid_until_ms);
    return shared_slots_poll(slots, now_ms, visit, ctx);
}

uint32_t proxy_slots_allow(struct proxy *proxy, uint64_t key, uint32_t slots)
{
    return shared_slots_allow(shared_slots_of(&proxy->catalog), key, slots);
}

void proxy_slots_metrics(const struct proxy *proxy, struct buf *out)
{
    static const char metric[] = "skein_endpoint_leased_slots";
    text_family(out, metric, "gauge",
                "This node's part of an endpoint's limit, with limits.scope: Cluster.");
    const struct shared_slots *slots = proxy->catalog.shared_slots;
    size_t count = 0;
    for (const struct shared_entry *entry = slots != NULL ? slots->entries : NULL;
         entry != NULL && count < LEASE_SERIES_MAX; entry = entry->hh.next) {
        if (entry->endpoint != NULL) {
            count++;
            text_sample(
                out, metric,
                TEXT_LABELS("backend", entry->backend->name, "endpoint", entry->endpoint->text),
                entry->allowed);
        }
    }
}

struct proxy_slots_total backend_slots_total(const struct backend *backend)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    uint32_t limit = set->policy.connections_per_endpoint_max;
    struct proxy_slots_total total = {.waiting = place_waiting(backend)};
    for (uint32_t i = 0; set->policy.shared_limit && i < set->count; i++) {
        total.limit += limit;
        total.leased += endpoint_cap(set->entries[i].endpoint, limit);
        total.used += endpoint_load(set->entries[i].endpoint);
    }
    return total;
}
