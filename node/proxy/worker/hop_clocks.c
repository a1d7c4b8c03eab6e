/*
 * Publishes the clocks of other nodes to the workers.
 */
#include "node/proxy/worker/hop_clocks.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_clocks.h"
#include "node/proxy/worker/proxy_int.h"

#include <stdlib.h>

enum { PRECISION_MS = 1000 };

struct hop_clocks {
    struct qsbr_node retired;
    int64_t own_base_ms;
    int64_t former_base_ms;
    uint64_t former_until_ms;
    size_t count;
    struct proxy_clock items[];
};

static bool is_near(int64_t one_ms, int64_t other_ms)
{
    return llabs(one_ms - other_ms) <= PRECISION_MS;
}

static void release_clocks(struct qsbr_node *node)
{
    mem_free(CONTAINER_OF(node, struct hop_clocks, retired));
}

void proxy_set_clocks(struct proxy *proxy, int64_t own_base_ms, const struct proxy_clock *clocks,
                      size_t count)
{
    struct hop_clocks *old = proxy->hop_clocks;
    bool is_same = old != NULL && old->count == count && is_near(old->own_base_ms, own_base_ms);
    for (size_t i = 0; is_same && i < count; i++) {
        is_same = addr_compare(&old->items[i].addr, &clocks[i].addr) == 0 &&
                  is_near(old->items[i].base_ms, clocks[i].base_ms);
    }
    if (is_same) {
        return;
    }
    struct hop_clocks *fresh = mem_new(sizeof(*fresh) + count * sizeof(*clocks));
    fresh->own_base_ms = own_base_ms;
    fresh->count = count;
    for (size_t i = 0; i < count; i++) {
        fresh->items[i] = clocks[i];
    }
    if (old != NULL) {
        bool has_stepped = !is_near(old->own_base_ms, own_base_ms);
        fresh->former_base_ms = has_stepped ? old->own_base_ms : old->former_base_ms;
        fresh->former_until_ms =
            has_stepped ? time_mono_ms() + HOP_WINDOW_MS : old->former_until_ms;
    }
    proxy->hop_clocks = fresh;
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, release_clocks);
    }
}

uint64_t hop_clock_of(struct worker *worker, const struct addr *to)
{
    worker_online(worker);
    const struct hop_clocks *clocks = worker->proxy->hop_clocks;
    if (clocks == NULL) {
        return time_wall_ms();
    }
    for (size_t i = 0; i < clocks->count; i++) {
        if (addr_compare(&clocks->items[i].addr, to) == 0) {
            return time_mono_ms() + (uint64_t)clocks->items[i].base_ms;
        }
    }
    return time_mono_ms() + (uint64_t)clocks->own_base_ms;
}

uint64_t hop_clock_before_step(struct worker *worker)
{
    worker_online(worker);
    const struct hop_clocks *clocks = worker->proxy->hop_clocks;
    if (clocks == NULL) {
        return time_wall_ms();
    }
    uint64_t now_ms = time_mono_ms();
    bool is_published = is_near((int64_t)(time_wall_ms() - now_ms), clocks->own_base_ms);
    return now_ms + (uint64_t)(is_published && now_ms < clocks->former_until_ms
                                   ? clocks->former_base_ms
                                   : clocks->own_base_ms);
}
