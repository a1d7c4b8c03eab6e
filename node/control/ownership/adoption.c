/*
 * The module that adopts the busy hosts of Adaptive Shards, and gives the quiet ones back.
 */
#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/config/settings.h"
#include "node/control/module/module.h"
#include "node/control/ownership/adoption_plan.h"
#include "node/control/ownership/relayed_traffic.h"
#include "node/control/routing/routing_adopt.h"

#include <string.h>

enum { CANDIDATES_MAX = 32768, WINDOW_MIN_MS = 1000, DECODED_PER_TICK = 500 };

struct adoption_candidate {
    struct adoption_bid bid;
    uint64_t hash;
    struct host_clients clients;
    struct host *host;         /* valid during a tick */
    uint64_t route_bytes;      /* 0: not measured yet */
    uint64_t serving_since_ms; /* 0: the owners serve it */
    UT_hash_handle hh;
    char name[];
};

struct adoption {
    struct control *control;
    struct relayed_traffic relayed;
    struct adoption_candidate *candidates;
    uint64_t planned_ms;
    bool is_counting;
    bool has_uncounted_clients; /* the node forwarded traffic before it could adopt hosts */
    uint64_t bytes;
    size_t busy_counts[ADOPTION_SERVING + 1]; /* by stage */
    uint64_t adopted_total;
    uint64_t returned_total;
};

/* The fuller the table is, the more traffic a new host needs, so that a busy one finds room. */
static bool has_room(const struct adoption *adoption, uint32_t count)
{
    return HASH_COUNT(adoption->candidates) < CANDIDATES_MAX - CANDIDATES_MAX / (count + 1ULL);
}

/* Returns NULL if the traffic does not count. */
static struct adoption_candidate *
add_traffic(struct adoption *adoption, struct host_clients clients, uint32_t count, bool is_certain)
{
    const struct host *host =
        routing_find_adoptable(adoption->control->routing, clients.table, clients.host);
    if (host == NULL) {
        return NULL;
    }
    host_place_of(host)->had_clients |= is_certain;
    if (!host_place_of(host)->had_clients && !adoption->has_uncounted_clients) {
        return NULL;
    }
    clients.relay = 0;
    uint64_t hash = host_clients_hash(&clients);
    struct adoption_candidate *candidate = NULL;
    HASH_FIND(hh, adoption->candidates, &hash, sizeof(hash), candidate);
    if (candidate == NULL) {
        if (!has_room(adoption, count)) {
            return NULL;
        }
        size_t size = strlen(clients.host) + 1;
        candidate = mem_new(sizeof(*candidate) + size);
        clients.host = memcpy(candidate->name, clients.host, size);
        candidate->clients = clients;
        candidate->hash = hash;
        HASH_ADD(hh, adoption->candidates, hash, sizeof(hash), candidate);
    }
    candidate->bid.count += count;
    return candidate;
}

static void on_count(void *ctx, const struct host_clients *clients, uint32_t count)
{
    struct adoption *adoption = ctx;
    if (clients->relay != 0) {
        relayed_traffic_add(&adoption->relayed, clients, count);
    } else {
        (void)add_traffic(adoption, *clients, count, true);
    }
}

static uint64_t on_report(struct relayed_traffic *traffic, const struct host_clients *clients,
                          uint32_t count, bool is_certain)
{
    const struct adoption_candidate *candidate =
        add_traffic(CONTAINER_OF(traffic, struct adoption, relayed), *clients, count, is_certain);
    if (candidate == NULL || candidate->serving_since_ms == 0) {
        return 0;
    }
    return time_mono_ms() - candidate->serving_since_ms;
}

/* A node that is out of traffic may be unable to reach the endpoints, so it forwards. */
static enum adoption_stage next_stage(const struct control *control,
                                      const struct adoption_candidate *candidate)
{
    if (!candidate->bid.is_adopted) {
        return ADOPTION_NONE;
    }
    bool can_serve = host_place_of(candidate->host)->adoption == ADOPTION_SERVING ||
                     host_copy_is_ready(control->routing, candidate->host);
    return can_serve && control->is_ready ? ADOPTION_SERVING : ADOPTION_LOADING;
}

static void set_stage(struct adoption *adoption, struct adoption_candidate *candidate,
                      enum adoption_stage stage)
{
    struct routing *routing = adoption->control->routing;
    if (candidate->host != NULL) {
        host_set_adoption(routing, candidate->host, stage);
    }
    if (stage == ADOPTION_SERVING && candidate->serving_since_ms == 0) {
        candidate->serving_since_ms = time_mono_ms();
        adoption->adopted_total++;
        log_debug("adopted a busy host", "host=%s", candidate->name);
    } else if (stage != ADOPTION_SERVING && candidate->serving_since_ms != 0) {
        candidate->serving_since_ms = 0;
        adoption->returned_total++;
        log_debug("gave a host back to its owners", "host=%s", candidate->name);
        /* Its open connections would load it again on demand. */
        relayed_traffic_move(&adoption->relayed, &candidate->clients, 0);
    }
}

/* Completes the bid. Returns false if that has to wait for a later tick. */
static bool measure(const struct routing *routing, struct adoption_candidate *candidate,
                    size_t *decoded)
{
    const struct host *host = candidate->host;
    if ((candidate->route_bytes == 0 || !host_place_of(host)->is_measured) &&
        *decoded < DECODED_PER_TICK) {
        candidate->route_bytes = host_route_bytes(routing, host, decoded);
    }
    candidate->bid.tenant = host_tenant(host);
    candidate->bid.bytes = candidate->route_bytes + host_endpoint_bytes(host);
    return candidate->route_bytes != 0;
}

static void plan(struct adoption *adoption, uint64_t elapsed_ms)
{
    const struct control *control = adoption->control;
    uint64_t window_ms = MAX(control->settings->adaptive_window_ms, (uint32_t)WINDOW_MIN_MS);
    struct adoption_bid **busy = mem_array(HASH_COUNT(adoption->candidates) + 1, sizeof(*busy));
    size_t count = 0;
    size_t decoded = 0;
    struct adoption_candidate *at, *next;
    HASH_ITER (hh, adoption->candidates, at, next) {
        at->host = routing_find_adoptable(control->routing, at->clients.table, at->name);
        if (at->host == NULL || !adoption_bid_update(&at->bid, elapsed_ms, window_ms)) {
            set_stage(adoption, at, ADOPTION_NONE);
            ASSERT(adoption->candidates != NULL &&
                   (at->hh.prev == NULL) == (at == adoption->candidates));
            /* NOLINTNEXTLINE(clang-analyzer-core.NullPointerArithm): it has a predecessor */
            HASH_DEL(adoption->candidates, at);
            mem_free(at);
        } else if (at->bid.is_busy && measure(control->routing, at, &decoded)) {
            busy[count++] = &at->bid;
        }
    }
    adoption->bytes = adoption_plan(busy, count, control->settings->adaptive_bytes, window_ms);
    memset(adoption->busy_counts, 0, sizeof(adoption->busy_counts));
    for (size_t i = 0; i < count; i++) {
        at = CONTAINER_OF(busy[i], struct adoption_candidate, bid);
        enum adoption_stage stage = next_stage(control, at);
        set_stage(adoption, at, stage);
        adoption->busy_counts[stage]++;
    }
    mem_free((void *)busy);
}

static void adoption_tick(void *self, struct control *control)
{
    struct adoption *adoption = self;
    if (control->proxy == NULL || control->phase == NODE_STOPPING ||
        !routing_is_placed(control->routing)) {
        return;
    }
    proxy_take_host_counts(control->proxy, on_count, adoption);
    /* This comes first, so that clients reconnect a tick after their host was given back. */
    relayed_traffic_flush(&adoption->relayed);
    uint64_t now_ms = time_mono_ms();
    plan(adoption, now_ms - adoption->planned_ms);
    adoption->planned_ms = now_ms;
}

static void adoption_turn(void *self, struct control *control)
{
    struct adoption *adoption = self;
    bool is_counting = routing_has_adaptive_shard(control->routing);
    if (control->proxy != NULL && is_counting != adoption->is_counting) {
        uint64_t forwarded = 0, all = 0;
        proxy_count_hosts(control->proxy, is_counting);
        proxy_forward_share(control->proxy, &forwarded, &all);
        adoption->is_counting = is_counting;
        adoption->has_uncounted_clients = forwarded != 0;
    }
}

static void adoption_metrics(const void *self, struct buf *out)
{
    static const char *const states[] = {[ADOPTION_NONE] = "over_budget",
                                         [ADOPTION_LOADING] = "loading",
                                         [ADOPTION_SERVING] = "adopted"};
    const struct adoption *adoption = self;
    text_family(out, "skein_adaptive_hosts", "gauge",
                "Hosts of Adaptive Shards that are busy on this node and that others own.");
    for (size_t i = 0; i < ARRAY_LEN(states); i++) {
        text_sample(out, "skein_adaptive_hosts", TEXT_LABELS("state", states[i]),
                    adoption->busy_counts[i]);
    }
    text_gauge(out, "skein_adaptive_bytes", "Estimated memory of the adopted and loading hosts.",
               adoption->bytes);
    text_counter(out, "skein_adaptive_adopted_total", "Hosts that this node adopted.",
                 adoption->adopted_total);
    text_counter(out, "skein_adaptive_returned_total", "Adopted hosts that this node gave back.",
                 adoption->returned_total);
}

static int adoption_start(struct control *control, struct err_info *err UNUSED)
{
    struct adoption *adoption = mem_new(sizeof(*adoption));
    adoption->control = control;
    adoption->relayed = (struct relayed_traffic){.control = control, .on_report = on_report};
    relayed_traffic_start(&adoption->relayed);
    control->adoption = adoption;
    return RC_OK;
}

static void adoption_free(void *self)
{
    struct adoption *adoption = self;
    struct adoption_candidate *candidate = adoption->candidates;
    HASH_CLEAR(hh, adoption->candidates);
    for (struct adoption_candidate *next = NULL; candidate != NULL; candidate = next) {
        next = candidate->hh.next;
        mem_free(candidate);
    }
    relayed_traffic_clear(&adoption->relayed);
    mem_free(adoption);
}

MODULE(adoption) = {
    .start = adoption_start,
    .turn = adoption_turn,
    .tick = adoption_tick,
    .metrics = adoption_metrics,
    .free = adoption_free,
};
