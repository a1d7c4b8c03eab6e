/*
 * Route fallback: sends a request to another Backend if no endpoint of its target accepts it.
 */
#include "node/base/mem.h"
#include "node/proxy/cache/cache.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/filter/headers.h"
#include "node/proxy/route/verdict.h"

struct fallback_state {
    struct request_copy *copy; /* as it was before the edits for the target */
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__Fallback *spec = from->route->fallback;
    *ret_config = spec != NULL ? filter_backend(from, spec->backend) : NULL;
    return RC_OK;
}

static bool covers_connect_failures(const struct filter *filter)
{
    const Skein__Fallback *spec = filter->exchange->policy->spec->fallback;
    return !spec->has_on_connect_failure || spec->on_connect_failure;
}

static enum reason on_request(struct filter *filter)
{
    const struct backend *backend = filter->config;
    const struct fallback_state state = {.copy = request_copy_new(filter)};
    (void)filter_save(filter, &state, sizeof(state));
    FILTER_STEP(filter->exchange, "Backend %s is the fallback if no endpoint %s", backend->name,
                covers_connect_failures(filter) ? "accepts the request" : "is available");
    return REASON_NONE;
}

/* An ejected endpoint counts as up, because only a request ends its ejection. */
static bool has_endpoint_up(const struct backend *backend, uint64_t now_ms)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    bool found = set->usable_count != 0 && !backend_panics(backend);
    for (uint32_t i = 0; i < set->usable_count && !found; i++) {
        found = !verdict_has(verdict_of(set, set->entries[i].endpoint, now_ms), VERDICT_BIT(DOWN));
    }
    return found;
}

/* Panic mode would send the request to an endpoint that is down. */
static enum reason on_forward(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    uint64_t now_ms = worker_now(exchange->worker);
    exchange->skips_backend = !exchange->fell_back && backend_panics(exchange->backend) &&
                              !has_endpoint_up(exchange->backend, now_ms) &&
                              has_endpoint_up(filter->config, now_ms);
    return REASON_NONE;
}

static enum reason on_unavailable(struct filter *filter)
{
    const struct fallback_state *state = filter_state(filter, NULL);
    struct exchange *exchange = filter->exchange;
    if (exchange->backend != filter->config &&
        (exchange->attempt.failure == REASON_NONE || covers_connect_failures(filter)) &&
        !cache_precedes_fallback(exchange)) {
        stat_add(&exchange->worker->stats, STAT_FALLBACKS, 1);
        exchange->fell_back = true;
        exchange->backend = unconst(filter->config);
        filter->request = &state->copy->request;
        filter->path = &state->copy->path;
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    const struct fallback_state *state = arg;
    mem_free(state->copy);
}

FILTER(fallback) = {
    .name = "fallback",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request,
           [FILTER_FORWARD] = on_forward,
           [FILTER_UNAVAILABLE] = on_unavailable},
    .on_close = on_close,
};

static int compile_headers(const struct filter_source *from, void **ret_config,
                           struct err_info *err)
{
    const Skein__Fallback *spec = from->route->fallback;
    if (spec == NULL || spec->n_request_headers == 0) {
        return RC_OK;
    }
    struct h1_edits *edits = *ret_config = mem_new(sizeof(*edits));
    return request_edits_init(edits, spec->request_headers, spec->n_request_headers, err);
}

static void free_headers(void *edits)
{
    header_edits_deinit(edits);
    mem_free(edits);
}

static enum reason edit_headers(struct filter *filter)
{
    return filter->exchange->fell_back ? header_edits_to_request(filter->config, filter)
                                       : REASON_NONE;
}

FILTER(fallback_headers) = {
    .name = "fallback.requestHeaders",
    .compile = compile_headers,
    .free = free_headers,
    .on = {[FILTER_FORWARD] = edit_headers},
};
