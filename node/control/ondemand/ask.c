/*
 * Sends `GET PATH?domain=NAME` to the `ask` Backend of a route, with the client of health checks.
 * Each route has a bounded queue, so a slow Backend delays only its own names.
 */
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile.h"
#include "node/control/ondemand/on_demand_int.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/health/look.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    RUNNING_PER_ROUTE = 128, /* more than a few clients can occupy with slow names */
    RUNNING_MAX = 256,       /* beyond that, a route may have only one */
    ATTEMPTS_MAX = 3,
    ATTEMPT_MS = 2500, /* unless it is the last attempt */
    ASK_MS = 8000,     /* in all, with the time in the queue */
    PROBE_MS = 5 * 60 * 1000,
    PROBE_TROUBLE_MS = 5000,
    PROBE_SUSPECT_MS = 1000, /* after a failure for a handshake */
};

static const size_t pending_max[ASK_PURPOSES] = {
    [ASK_FOR_HANDSHAKE] = 512, [ASK_FOR_ORDER] = 16, [ASK_AS_PROBE] = 1};

struct ask {
    UT_hash_handle hh;
    struct ask *prev, *next; /* in a list of the route */
    enum ask_purpose purpose;
    struct look *look; /* NULL while it is queued, and after an attempt */
    size_t endpoint;   /* route->endpoint at the start of the attempt */
    unsigned attempts;
    bool may_retry;
    uint64_t attempt_end_ms;
    uint64_t end_ms;
    enum ask_result result;
    char *error;     /* with ASK_FAILED */
    char *detail;    /* what `error` leaves out, for the log; may be NULL */
    bool is_foreign; /* the Backend is of another namespace */
    char name[];
};

bool ask_begin(struct demand_route *route, const char *name, enum ask_purpose purpose)
{
    struct ask *ask = NULL;
    HASH_FIND_STR(route->asks, name, ask);
    if (ask != NULL || route->counts[purpose] >= pending_max[purpose]) {
        return ask != NULL;
    }
    ask = mem_new(sizeof(*ask) + strlen(name) + 1);
    memcpy(ask->name, name, strlen(name) + 1);
    ask->purpose = purpose;
    ask->end_ms = time_mono_ms() + ASK_MS;
    HASH_ADD_STR(route->asks, name, ask);
    route->counts[purpose]++;
    if (purpose == ASK_FOR_HANDSHAKE) {
        DL_APPEND(route->queued, ask);
    } else {
        DL_PREPEND(route->queued, ask); /* strangers must not delay it */
    }
    return true;
}

static void free_ask(struct demand_route *route, struct ask *ask)
{
    HASH_DEL(route->asks, ask);
    route->counts[ask->purpose]--;
    mem_free(ask->error);
    mem_free(ask->detail);
    mem_free(ask);
}

static void leave_running(struct on_demand *self, struct demand_route *route, struct ask *ask)
{
    if (ask->look != NULL) {
        look_cancel(ask->look);
    }
    DL_DELETE(route->running, ask);
    route->running_count--;
    self->running_count--;
}

void asks_cancel(struct on_demand *self, struct demand_route *route)
{
    while (route->running != NULL) {
        leave_running(self, route, route->running);
    }
    route->queued = NULL;
    while (route->asks != NULL) {
        free_ask(route, route->asks);
    }
    self->has_ticked = true; /* paused names start again */
}

/* ---- attempts ---- */

/* Takes the text. */
static void fail(struct ask *ask, char *error)
{
    mem_free(ask->error);
    ask->error = error;
    MEM_FREE(ask->detail);
    ask->result = ASK_FAILED;
}

/* Tenants see the error, and `why` may have the addresses and names of another namespace. */
static void fail_look(struct ask *ask, enum look_result result, const char *why)
{
    if (!ask->is_foreign) {
        fail(ask, mem_strdup(why));
        return;
    }
    if (result == LOOK_STATUS && ask->look != NULL) {
        fail(ask, mem_printf("status %u", look_status(ask->look)));
        return;
    }
    const char *text = "no valid response";
    if (result == LOOK_CONNECT || result == LOOK_LOCAL) {
        text = "the connection failed";
    } else if (result == LOOK_TLS) {
        text = "TLS failed";
    }
    fail(ask, mem_printf("%s; the node's log has the cause", text));
    ask->detail = mem_strdup(why);
}

/* Other statuses of 4xx concern the request or the service's load, and not the name. */
static bool is_refusal(uint16_t status)
{
    return status >= 400 && status < 500 && status != 401 && status != 405 && status != 407 &&
           status != 408 && status != 421 && status != 425 && status != 429;
}

/* The result is used in the next turn, when routing can be read. */
static void on_done(void *arg, enum look_result result, const char *why)
{
    struct ask *ask = arg;
    if (result == LOOK_GOOD) {
        ask->result = ASK_APPROVED;
    } else if (result == LOOK_STATUS && is_refusal(look_status(ask->look))) {
        ask->result = ASK_REFUSED;
    } else {
        fail_look(ask, result, why);
    }
    ask->look = NULL;
}

static const struct route *entry_of(const struct on_demand *self, const struct demand_route *route)
{
    return route_entry(self->control->routing, route->id, route->host);
}

static const struct pool *pool_of(const struct route *entry)
{
    return entry->pools[entry->pool_count - 1];
}

bool ask_is_local(const struct on_demand *self, const struct demand_route *route)
{
    const struct pool *pool = pool_of(entry_of(self, route));
    return !pool_is_idle(pool) && !pool->marked && !pool_is_resolving(pool);
}

/* Lower is better. */
static unsigned rank_of(const struct pool *pool, const struct proxy_endpoint *endpoint)
{
    const struct watched *watched = pool_find_watched(pool, &endpoint->addr);
    if (endpoint->weight == 0 || endpoint->draining) {
        return UINT_MAX;
    }
    return (watched != NULL && pool_counts_down(pool, watched->told) ? 2U : 0U) + endpoint->backup;
}

/* Returns the number of the best usable endpoints, and sets the one that `turn` selects. */
static size_t choose_endpoint(const struct pool *pool, size_t turn, struct endpoint_addr *ret_addr)
{
    struct pool_expansion all;
    pool_expand(pool, &all);
    unsigned best = UINT_MAX - 1;
    size_t count = 0;
    for (size_t i = 0; i < all.count; i++) {
        unsigned rank = rank_of(pool, &all.endpoints[i]);
        if (rank < best) {
            best = rank;
            count = 0;
        }
        if (rank == best) {
            all.endpoints[count++] = all.endpoints[i];
        }
    }
    if (count != 0) {
        *ret_addr = all.endpoints[turn % count].addr;
    }
    mem_free(all.endpoints);
    mem_free(all.nodes);
    return count;
}

/* Returns NULL if the request cannot be made. */
static struct check_spec *make_request(const struct route *entry, const char *name)
{
    const struct pool *pool = pool_of(entry);
    const Skein__BackendSpec *backend = pool_spec(pool);
    const Skein__OnDemandAsk *to = route_spec(route_object(entry))->tls->on_demand->ask;
    const char *path = to->path != NULL ? to->path : "/";
    char *target = mem_printf("%s%cdomain=%s", path, strchr(path, '?') != NULL ? '&' : '?', name);
    const struct check_config config = {
        .type = CHECK_HTTP,
        .pace = {.interval_ms = 1, .interval_down_ms = 1, .timeout_ms = 1, .rise = 1, .fall = 1},
        .path = target,
        .host = to->host != NULL ? to->host : to->backend,
        .statuses = {{200, 299}},
        .status_count = 1,
        .tls = compile_target_enabled(backend->tls) ? pool->extra->target : NULL,
        .proxy_version = (uint8_t)backend->proxy_protocol,
        .http2 = backend->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Http2,
        .lenient_responses = backend->lenient_responses,
    };
    struct check_spec *spec = NULL;
    if (check_spec_new(&config, &spec) == RC_OK) {
        spec->crash_subject = object_crash_subject(pool_object(pool));
    }
    mem_free(target);
    return spec;
}

/* Sets either `look` or an error. */
static void attempt(struct on_demand *self, struct demand_route *route, struct ask *ask)
{
    const struct route *entry = entry_of(self, route);
    struct endpoint_addr addr;
    size_t count = choose_endpoint(pool_of(entry), route->endpoint, &addr);
    ask->endpoint = route->endpoint;
    ask->is_foreign = !admission_same_namespace(pool_of(entry)->name, route->id);
    ask->may_retry = ++ask->attempts < MIN(count, (size_t)ATTEMPTS_MAX);
    ask->attempt_end_ms =
        ask->may_retry ? MIN(time_mono_ms() + ATTEMPT_MS, ask->end_ms) : ask->end_ms;
    if (count == 0) {
        fail(ask, mem_strdup(pool_of(entry)->exists
                                 ? "the Backend has no usable endpoint"
                                 : "the Backend is missing, or does not allow this namespace"));
        return;
    }
    struct check_spec *spec = make_request(entry, ask->name);
    struct err_info err = {.text = "the request is not valid"};
    if (spec == NULL ||
        (spec->tls != NULL && self->tls == NULL &&
         tls_lib_new(&(const struct tls_lib_config){.keylog_fd = -1}, &self->tls, &err) != RC_OK)) {
        fail(ask, mem_strdup(err.text));
    } else {
        const struct look_ask request = {.loop = &self->control->loop,
                                         .spec = spec,
                                         .addr = &addr,
                                         .host = "",
                                         .tls = self->tls,
                                         .done = on_done,
                                         .arg = ask};
        char why[LOOK_TEXT_MAX];
        enum look_result result = look_start(&request, &ask->look, why);
        if (result != LOOK_PENDING) {
            fail_look(ask, result, why);
        }
    }
    check_spec_unref(spec);
}

/* ---- results ---- */

static void note_health(struct demand_route *route, struct ask *ask)
{
    /* A stranger chooses the name of a handshake, so only a probe can confirm such a failure. */
    if (ask->purpose == ASK_FOR_HANDSHAKE && ask->result == ASK_FAILED) {
        route->probe_ms = MIN(route->probe_ms, time_mono_ms() + PROBE_SUSPECT_MS);
        return;
    }
    bool was_unrestricted = route->is_unrestricted;
    bool had_error = route->error != NULL;
    if (ask->result == ASK_FAILED && ask->detail != NULL &&
        (!had_error || strcmp(route->error, ask->error) != 0)) {
        log_warn("on-demand TLS: ask fails", "route=%s reason=\"%s\"", route->id, ask->detail);
    }
    MEM_FREE(route->error);
    if (ask->result == ASK_FAILED) {
        route->error = mem_strdup(ask->error);
    } else if (ask->purpose == ASK_AS_PROBE) {
        route->is_unrestricted = ask->result == ASK_APPROVED;
    }
    if (ask->purpose == ASK_AS_PROBE) {
        route->probe_ms = time_mono_ms() + PROBE_MS;
    }
    if (route->error != NULL || route->is_unrestricted) {
        route->probe_ms = MIN(route->probe_ms, time_mono_ms() + PROBE_TROUBLE_MS);
    }
    if (had_error || route->error != NULL || was_unrestricted != route->is_unrestricted) {
        change_mark(route->host);
    }
}

/* The request is in neither list. */
static void finish(struct on_demand *self, struct demand_route *route, struct ask *ask)
{
    note_health(route, ask);
    if (ask->purpose != ASK_AS_PROBE) {
        self->results[ask->result]++;
        if (demand_route_for(self, ask->name) == route) {
            approval_take_result(self, route, ask->name, ask->result);
            paused_name_take_result(self, ask->name, ask->result);
        }
    }
    free_ask(route, ask);
}

/* Finishes a running request, unless it goes on. */
static void follow(struct on_demand *self, struct demand_route *route, struct ask *ask)
{
    if (ask->look != NULL && time_mono_ms() >= ask->attempt_end_ms) {
        fail(ask, mem_printf("timed out waiting for the %s", look_waits_for(ask->look)));
        look_cancel(ask->look);
        ask->look = NULL;
    }
    while (ask->look == NULL && ask->result == ASK_FAILED) {
        route->endpoint += route->endpoint == ask->endpoint;
        if (!ask->may_retry || time_mono_ms() >= ask->end_ms) {
            break;
        }
        attempt(self, route, ask);
    }
    if (ask->look == NULL) {
        leave_running(self, route, ask);
        finish(self, route, ask);
    }
}

static void probe(struct demand_route *route)
{
    const char *domain = strchr(route->host, '.');
    char name[PROXY_HOST_MAX + 1];
    (void)snprintf(name, sizeof(name), "skein-probe-%016" PRIx64 "%s", rng_secret_u64(),
                   domain != NULL ? domain : ".com");
    (void)ask_begin(route, name, ASK_AS_PROBE);
}

static bool has_slot(const struct on_demand *self, const struct demand_route *route)
{
    return route->running_count == 0 ||
           (route->running_count < RUNNING_PER_ROUTE && self->running_count < RUNNING_MAX);
}

void asks_turn(struct on_demand *self, struct demand_route *route)
{
    uint64_t now_ms = time_mono_ms();
    if (route->host == NULL || (route->asks == NULL && now_ms < route->probe_ms)) {
        return;
    }
    struct routing_mark mark = routing_mark(self->control->routing);
    bool is_local = ask_is_local(self, route);
    if (is_local && now_ms >= route->probe_ms && route->counts[ASK_AS_PROBE] == 0) {
        probe(route);
    } else if (pool_is_idle(pool_of(entry_of(self, route)))) {
        MEM_FREE(route->error); /* the owners report */
        route->is_unrestricted = false;
    }
    struct ask *ask, *next;
    DL_FOREACH_SAFE (route->running, ask, next) {
        follow(self, route, ask);
    }
    while ((ask = route->queued) != NULL &&
           (now_ms >= ask->end_ms || (is_local && has_slot(self, route)))) {
        DL_DELETE(route->queued, ask);
        DL_APPEND(route->running, ask);
        route->running_count++;
        self->running_count++;
        if (now_ms < ask->end_ms) {
            attempt(self, route, ask);
        } else {
            fail(ask, mem_strdup("timed out waiting for earlier requests, or for an address"));
        }
        follow(self, route, ask);
    }
    for (ask = route->running; ask != NULL; ask = ask->next) {
        control_wake(self->control, ask->attempt_end_ms - MIN(ask->attempt_end_ms, now_ms));
    }
    routing_release(self->control->routing, mark);
}
