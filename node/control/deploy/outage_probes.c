/*
 * Keeps the Backends with a suspected outage in a queue, and starts their rounds of probes.
 */
#include "node/control/deploy/outage_probes.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/objects.h"
#include "node/control/deploy/probes.h"
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_pool.h"
#include "node/control/traffic/outage_check.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

enum {
    ROUND_INTERVAL_MS = 10000,
    ROUNDS_MAX = 8, /* concurrent ones */
    FAILED_ROUNDS_NEEDED = 2,
    KEEP_MS = 2 * ROUND_INTERVAL_MS, /* a Route with several Backends names them in turns */
};

struct outage {
    UT_hash_handle hh;
    struct outage *prev, *next;
    uint64_t tenant;
    uint64_t wanted_ms;
    uint64_t due_ms;
    enum outage_state state;
    unsigned failed_rounds; /* since the last one that passed */
    bool is_wanted;         /* since the last tick */
    bool is_running;
    char route[OBJECT_ID_MAX + 1]; /* the first by id of those that fail */
    char address[ENDPOINT_TEXT_MAX];
    char backend[];
};

struct outage_probes {
    struct control *control;
    struct outage *table;
    struct outage *queue; /* the same entries, in the order of their turns */
};

static bool may_probe(const struct control *control, const char *backend)
{
    const Skein__SettingsSpec *settings = objects_settings(control->objects);
    const struct pool *pool = pool_named(control->routing, backend);
    Skein__HealthCheck check;
    return settings != NULL && settings->alerts != NULL && settings->alerts->n_webhooks > 0 &&
           pool != NULL && pool_serves(pool) && !pool_merged_check(pool, &check);
}

/* outage_check.want */
static enum outage_state want(void *ctx, const char *route, const char *backend,
                              const char *address)
{
    struct outage_probes *outages = ctx;
    if (!may_probe(outages->control, backend)) {
        return OUTAGE_UNCHECKED;
    }
    struct outage *outage = NULL;
    size_t len = strlen(backend);
    HASH_FIND(hh, outages->table, backend, (unsigned)len, outage);
    if (outage == NULL) {
        outage = mem_new(sizeof(*outage) + len + 1);
        memcpy(outage->backend, backend, len);
        outage->tenant = tenant_of(backend);
        outage->state = OUTAGE_PENDING;
        HASH_ADD_KEYPTR(hh, outages->table, outage->backend, (unsigned)len, outage);
        DL_APPEND(outages->queue, outage);
    }
    if (!outage->is_wanted || strcmp(route, outage->route) < 0) {
        (void)snprintf(outage->route, sizeof(outage->route), "%s", route);
        (void)snprintf(outage->address, sizeof(outage->address), "%s", address);
    }
    outage->is_wanted = true;
    outage->wanted_ms = time_mono_ms();
    return outage->state;
}

static void on_round_ended(void *arg, enum own_probe_result result)
{
    struct outage *outage = arg;
    outage->is_running = false;
    if (result == OWN_PROBE_UNKNOWN) {
        outage->state = OUTAGE_UNCHECKED;
    } else if (result == OWN_PROBE_PASSED) {
        outage->failed_rounds = 0;
        outage->state = OUTAGE_REFUTED;
    } else if (++outage->failed_rounds >= FAILED_ROUNDS_NEEDED) {
        outage->state = OUTAGE_CONFIRMED;
    } else {
        outage->state = OUTAGE_PENDING;
    }
}

/* Moves the whole namespace to the end of the queue, with this entry last. */
static void end_turn(struct outage_probes *outages, struct outage *served)
{
    struct outage *moved = NULL, *outage, *next;
    DL_DELETE(outages->queue, served);
    DL_FOREACH_SAFE (outages->queue, outage, next) {
        if (outage->tenant == served->tenant) {
            DL_DELETE(outages->queue, outage);
            DL_APPEND(moved, outage);
        }
    }
    DL_APPEND(moved, served);
    DL_CONCAT(outages->queue, moved);
}

static void start_next_round(struct outage_probes *outages, uint64_t now_ms)
{
    struct outage *outage = outages->queue;
    while (outage != NULL &&
           (!outage->is_wanted || outage->is_running || now_ms < outage->due_ms)) {
        outage = outage->next;
    }
    if (outage == NULL) {
        return;
    }
    end_turn(outages, outage);
    outage->due_ms = now_ms + ROUND_INTERVAL_MS;
    outage->is_running = may_probe(outages->control, outage->backend) &&
                         probes_run_own(outages->control->probes, outage->route, outage->backend,
                                        outage->address, on_round_ended, outage);
    if (!outage->is_running) {
        on_round_ended(outage, OWN_PROBE_UNKNOWN);
    }
}

void outage_probes_tick(struct outage_probes *outages)
{
    uint64_t now_ms = time_mono_ms();
    size_t running = 0;
    struct outage *outage, *next;
    DL_FOREACH (outages->queue, outage) {
        running += outage->is_running;
    }
    for (size_t i = running; i < ROUNDS_MAX; i++) {
        start_next_round(outages, now_ms);
    }
    HASH_ITER (hh, outages->table, outage, next) {
        if (!outage->is_wanted && now_ms >= outage->due_ms && outage->state == OUTAGE_CONFIRMED) {
            outage->state = OUTAGE_PENDING; /* the application may have been repaired */
        }
        outage->is_wanted = false;
        if (!outage->is_running && now_ms >= outage->wanted_ms + KEEP_MS) {
            HASH_DEL(outages->table, outage);
            DL_DELETE(outages->queue, outage);
            mem_free(outage);
        }
    }
}

struct outage_probes *outage_probes_new(struct control *control)
{
    struct outage_probes *outages = mem_new(sizeof(*outages));
    outages->control = control;
    tier_set_outage_check(control->tier, (struct outage_check){want, outages});
    return outages;
}

void outage_probes_free(struct outage_probes *outages)
{
    tier_set_outage_check(outages->control->tier, (struct outage_check){0});
    HASH_FREE_ALL(outages->table, mem_free);
    mem_free(outages);
}
