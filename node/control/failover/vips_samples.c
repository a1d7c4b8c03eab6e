/*
 * Measures this node's load, and how its clients fare at each shared address.
 */
#include "node/base/mem.h"
#include "node/base/stall.h"
#include "node/control/failover/vips_int.h"
#include "node/keeper/link/keeper_link.h"
#include "node/proxy/api/proxy.h"
#include "node/vip/links/link_load.h"
#include "node/vip/steering/address_use.h"

#include <time.h>

enum {
    SAMPLE_MS = 500,    /* at least; a world is due every second */
    SOCKETS_MAX = 2048, /* in one sample of all addresses */
    FAIR_WAIT = 2,      /* workers may wait this many times as long as they run */
};

struct address_samples {
    uint64_t key;
    uint64_t sampled_ms;
    struct link_load link;
    struct symptom_tally handshakes, transfers;
    struct symptom_evidence evidence;
};

struct vips_samples {
    uint64_t sampled_ms;
    struct stall_times times;
    uint64_t cpu_ms; /* of the process, whose other threads run the TLS handshakes */
    struct symptom_evidence workers;
    struct address_samples addresses[BEAT_SHARED_MAX];
};

static void sample_workers(struct vips_samples *samples, const struct proxy *proxy, uint64_t now_ms)
{
    const struct stall_times times = stall_worker_times();
    uint64_t available_ms = MAX((now_ms - samples->sampled_ms) * times.workers, UINT64_C(1));
    uint64_t running =
        100 * (times.cpu_ms - MIN(times.cpu_ms, samples->times.cpu_ms)) / available_ms;
    uint64_t waiting =
        100 * (times.queued_ms - MIN(times.queued_ms, samples->times.queued_ms)) / available_ms;
    const struct proxy_capacity capacity = proxy_capacity(proxy);
    uint64_t cpu_ms = (uint64_t)clock() / (CLOCKS_PER_SEC / 1000);
    uint64_t load =
        /* NOLINTNEXTLINE(clang-analyzer-core.DivideZero): at least SAMPLE_MS have passed */
        100 * (cpu_ms - samples->cpu_ms) / (now_ms - samples->sampled_ms) / capacity.cpus;
    load = MAX(load, running + waiting);
    load = MAX(load, 100 * proxy_connections(proxy) / capacity.connections);
    samples->cpu_ms = cpu_ms;
    samples->workers.load = (uint8_t)MIN(load, UINT64_C(100));
    samples->workers.measures[SYMPTOM_STARVED] =
        symptom_certain((unsigned)(waiting - MIN(waiting, FAIR_WAIT * running)));
    samples->times = times;
    samples->sampled_ms = now_ms;
}

/* A query that fails adds no trials. */
static void sample_address(const struct vips *vips, const struct addr *address,
                           const struct share_table *table, struct address_samples *samples,
                           uint64_t now_ms)
{
    const struct share_row *row = share_table_find(table, vips->self);
    struct symptom_sample handshakes = {0}, transfers = {0};
    bool owned[STEER_BUCKETS];
    for (size_t i = 0; i < STEER_BUCKETS; i++) {
        owned[i] = row != NULL && bucket_set_has(&row->owns, i);
    }
    struct symptom_measure *measures = samples->evidence.measures;
    samples->evidence = vips->samples->workers;
    const struct keeper_request request = {
        .type = KEEPER_HANDSHAKES,
        .handshakes = {*address, table->spread, now_ms - samples->sampled_ms}};
    struct keeper_response response;
    if (keeper_call(&request, -1, &response) == RC_OK) {
        handshakes = response.handshakes;
    }
    measures[SYMPTOM_HANDSHAKES] =
        symptom_tally_add(&samples->handshakes, &handshakes, owned, now_ms);
    if (measures[SYMPTOM_HANDSHAKES].recent.trials > 0 &&
        address_use_transfers(address, &table->spread, SOCKETS_MAX / vips->report->share_count,
                              &transfers) == RC_OK) {
        for (size_t i = 0; i < STEER_BUCKETS; i++) { /* a connection that has ended was not stuck */
            transfers.trials[i] +=
                transfers.trials[i] == 0 && handshakes.trials[i] > handshakes.failures[i];
        }
    }
    measures[SYMPTOM_RETRANSMITS] =
        symptom_tally_add(&samples->transfers, &transfers, owned, now_ms);
    samples->sampled_ms = now_ms;
}

/* A new address replaces the one that was sampled least recently. */
static struct address_samples *samples_of(struct vips_samples *all, uint64_t key)
{
    struct address_samples *oldest = all->addresses;
    for (size_t i = 0; i < ARRAY_LEN(all->addresses); i++) {
        if (all->addresses[i].key == key) {
            return &all->addresses[i];
        }
        if (all->addresses[i].sampled_ms < oldest->sampled_ms) {
            oldest = &all->addresses[i];
        }
    }
    *oldest = (struct address_samples){.key = key};
    return oldest;
}

static void add_evidence(struct vips *vips, const struct vip_entry *entry,
                         struct share_offer *offer, uint64_t now_ms)
{
    const struct beat_share_view *view = vips_share_view(vips, entry->key);
    if (!offer->is_shared || view == NULL || view->table.count < 2) {
        return;
    }
    if (vips->samples == NULL) {
        vips->samples = mem_new(sizeof(*vips->samples));
    }
    if (now_ms >= vips->samples->sampled_ms + SAMPLE_MS) {
        sample_workers(vips->samples, vips->control->proxy, now_ms);
    }
    struct address_samples *samples = samples_of(vips->samples, entry->key);
    if (now_ms >= samples->sampled_ms + SAMPLE_MS) {
        sample_address(vips, &entry->addr, &view->table, samples, now_ms);
        uint8_t link_load = link_load_sample(&samples->link, entry->ifindex, now_ms);
        samples->evidence.load = MAX(samples->evidence.load, link_load);
    }
    offer->evidence = samples->evidence;
    offer->evidence_ms = samples->sampled_ms;
}

void vips_add_evidence(struct vips *vips, struct beat_world *world, uint64_t now_ms)
{
    for (size_t i = 0; i < world->claim.vip_count; i++) {
        add_evidence(vips, vips_set_find(&vips->set, world->claim.vips[i].key), &world->offers[i],
                     now_ms);
    }
}
