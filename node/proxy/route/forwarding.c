/*
 * Counters of forwarded traffic; see forwarding.h.
 */
#include "node/proxy/route/forwarding.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/proxy/base/stats.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/endpoint.h"

#include <utlist.h>

struct proxy_forward *forwarding_new(struct catalog *catalog, const char *shard)
{
    size_t slots = catalog->slot_count;
    struct proxy_forward *forward =
        mem_lines(sizeof(*forward) + slots * sizeof(struct forward_slot));
    forward->catalog = catalog;
    forward->shard = mem_strdup(shard);
    forward->users = 1;
    forward->slot_count = slots;
    DL_APPEND(catalog->forwards, forward);
    catalog->forward_count++;
    return forward;
}

void forwarding_ref(struct proxy_forward *forward)
{
    if (forward != NULL) {
        forward->users++;
    }
}

void forwarding_unref(struct proxy_forward *forward)
{
    if (forward != NULL && --forward->users == 0) {
        DL_DELETE(forward->catalog->forwards, forward);
        forward->catalog->forward_count--;
        mem_free(forward->shard);
        mem_free(forward);
    }
}

void forwarding_count_zone(struct proxy_forward *forward, size_t idx, const struct endpoint *owner,
                           enum hop_kind kind)
{
    unsigned locality = atomic_load_explicit(&owner->locality, memory_order_relaxed);
    if (locality != LOCALITY_UNKNOWN) {
        forwarding_count(forward, idx,
                         locality == LOCALITY_SAME_ZONE ? FORWARD_SAME_ZONE : FORWARD_OTHER_ZONE,
                         kind);
    }
}

void forwarding_drop_all(struct catalog *catalog)
{
    while (catalog->forwards != NULL) {
        catalog->forwards->users = 1;
        forwarding_unref(catalog->forwards);
    }
}

static uint64_t sum_kind(const struct proxy_forward *forward, enum forward_fate fate, size_t kind)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < forward->slot_count; i++) {
        sum += counter_read(&forward->slots[i].counts[fate][kind]);
    }
    return sum;
}

uint64_t forwarding_sum_all(const struct catalog *catalog, enum forward_fate fate)
{
    uint64_t sum = 0;
    const struct proxy_forward *forward;
    DL_FOREACH (catalog->forwards, forward) {
        for (size_t kind = 0; kind <= HOP_TCP - HOP_HTTP; kind++) {
            sum += sum_kind(forward, fate, kind);
        }
    }
    return sum;
}

void forwarding_metrics(const struct catalog *catalog, struct buf *out)
{
    static const struct {
        const char *metric;
        const char *help;
    } rows[FORWARD_FATE_COUNT] = {
        [FORWARD_SENT] = {"skein_forward_sent_total",
                          "Requests and connections forwarded to the node that owns their host"},
        [FORWARD_FAILED] = {"skein_forward_failures_total",
                            "Forwarded requests and connections that failed"},
        [FORWARD_ON_DEMAND] =
            {"skein_forward_on_demand_total",
             "Requests and connections served on demand after waiting for their route to load"},
        [FORWARD_RECEIVED] =
            {"skein_forward_disowned_total",
             "Requests and connections forwarded to this node for a host that it does not own"},
        [FORWARD_REFUSED] = {"skein_forward_refused_total",
                             "Requests and connections rejected by a Shard in mode Refuse"},
        [FORWARD_SAME_ZONE] =
            {"skein_forward_same_zone_total",
             "Requests and connections forwarded to an owner in this node's zone"},
        [FORWARD_OTHER_ZONE] = {"skein_forward_other_zone_total",
                                "Requests and connections forwarded to an owner in another zone"},
    };
    static const char *const labels[FORWARD_KINDS] = {"kind=\"http\"", "kind=\"tls\"",
                                                      "kind=\"tcp\"", "kind=\"udp\""};
    if (catalog->forwards == NULL) {
        return;
    }
    struct buf label;
    buf_init(&label, 1024);
    for (size_t fate = 0; fate < FORWARD_FATE_COUNT; fate++) {
        text_family(out, rows[fate].metric, "counter", rows[fate].help);
        const struct proxy_forward *forward;
        DL_FOREACH (catalog->forwards, forward) {
            buf_reset(&label);
            text_label(&label, "shard", forward->shard);
            for (size_t kind = 0; kind < FORWARD_KINDS; kind++) {
                text_series(out, rows[fate].metric, &label, labels[kind],
                            sum_kind(forward, (enum forward_fate)fate, kind));
            }
        }
    }
    buf_deinit(&label);
}
