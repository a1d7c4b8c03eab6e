/*
 * Route mirrors: sends copies of complete requests to other Backends and discards the responses.
 * A copy never pauses the client. It is dropped when it would exceed a limit.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/exchange/subrequest.h"
#include "proto/validate/route_auth.h"

enum {
    BODY_BYTES_MAX = 1 << 20,
    IN_FLIGHT_MAX = 512, /* per mirror and node */
    TIMEOUT_MS = 10000,
};

struct mirror {
    struct backend *backend;
    uint32_t percent;
    _Atomic uint32_t in_flight;
};

struct mirror_config {
    size_t count;
    struct mirror items[ROUTE_MIRRORS_MAX];
};

struct mirror_copy {
    struct mirror *mirror;
    struct subrequest *subrequest;
    struct body_claim claim;
};

/* The copies that wait for the end of the request. */
struct mirror_state {
    struct worker *worker;
    size_t body_bytes;
    size_t count;
    struct mirror_copy *copies[ROUTE_MIRRORS_MAX];
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    if (from->route->n_mirrors == 0) {
        return RC_OK;
    }
    struct mirror_config *config = *ret_config = mem_new(sizeof(*config));
    for (size_t i = 0; i < from->route->n_mirrors; i++) {
        const Skein__Mirror *spec = from->route->mirrors[i];
        struct mirror *mirror = &config->items[config->count];
        mirror->backend = filter_backend(from, spec->backend);
        mirror->percent = spec->has_percent ? spec->percent : 100;
        config->count += mirror->backend != NULL;
    }
    return RC_OK;
}

static void copy_free(struct worker *worker, struct mirror_copy *copy, enum stat_id result)
{
    stat_add(&worker->stats, result, 1);
    (void)worker_claim_resize(worker, &copy->claim, 0);
    worker->extra_files--;
    atomic_fetch_sub_explicit(&copy->mirror->in_flight, 1, memory_order_relaxed);
    subrequest_free(copy->subrequest);
    mem_free(copy);
}

static void on_done(struct subrequest *subrequest)
{
    copy_free(subrequest->worker, subrequest->owner,
              subrequest->failure == REASON_NONE ? STAT_MIRROR_COMPLETED : STAT_MIRROR_FAILED);
}

static void add_copy(const struct filter *filter, struct mirror *mirror, struct mirror_state *state)
{
    const struct proxy_service to = {.backend = mirror->backend, .timeout_ms = TIMEOUT_MS};
    const struct h1_out *how = filter->out;
    struct worker *worker = state->worker;
    struct mirror_copy *copy = mem_new(sizeof(*copy));
    copy->mirror = mirror;
    /* All mirrors share two accounts, so that copies cannot use up a route's memory for its WAF. */
    copy->claim =
        worker_claim_of(worker, (uint64_t[]){0, 0, filter->exchange->rule->route->identity});
    worker->extra_files++;
    if (atomic_fetch_add_explicit(&mirror->in_flight, 1, memory_order_relaxed) < IN_FLIGHT_MAX &&
        worker_claim_resize(worker, &copy->claim,
                            filter->exchange->head_len + BODY_BUDGET_OVERHEAD) &&
        worker_files(worker) < worker->files_max / 2 && filter->exchange->spool == NULL &&
        (how->framing != H1_BODY_LENGTH || how->content_length <= BODY_BYTES_MAX)) {
        copy->subrequest = subrequest_new(filter->exchange, &to, &filter->request->message, how);
    }
    if (copy->subrequest == NULL) {
        copy_free(worker, copy, STAT_MIRROR_DROPPED);
        return;
    }
    copy->subrequest->side.exchange->generation = filter->exchange->generation;
    copy->subrequest->on_done = on_done;
    copy->subrequest->owner = copy;
    state->copies[state->count++] = copy;
}

static void drop_copies(void *arg)
{
    struct mirror_state *state = arg;
    while (state->count != 0) {
        copy_free(state->worker, state->copies[--state->count], STAT_MIRROR_DROPPED);
    }
}

static void on_request_body(void *arg, const char *bytes, size_t len)
{
    struct mirror_state *state = arg;
    state->body_bytes += len;
    bool fits = state->body_bytes <= BODY_BYTES_MAX;
    for (size_t i = 0; i < state->count && fits; i++) {
        struct body_claim *claim = &state->copies[i]->claim;
        fits = worker_claim_resize(state->worker, claim, claim->bytes + len);
    }
    if (!fits) {
        drop_copies(state);
    }
    for (size_t i = 0; i < state->count; i++) {
        subrequest_add_body(state->copies[i]->subrequest, bytes, len);
    }
}

static void on_request_end(void *arg, struct http_fields trailers)
{
    struct mirror_state *state = arg;
    while (state->count != 0) {
        subrequest_send(state->copies[--state->count]->subrequest, trailers);
    }
}

static enum reason on_send(struct filter *filter)
{
    struct mirror_config *config = unconst(filter->config); /* only the atomic counts change */
    struct exchange *exchange = filter->exchange;
    struct mirror_state state = {.worker = exchange->worker};
    for (size_t i = 0; i < config->count && !filter->request->message.head->upgrade; i++) {
        struct mirror *mirror = &config->items[i];
        FILTER_STEP(exchange, "Backend %s gets a copy of %u%% of the requests",
                    mirror->backend->name, mirror->percent);
        if (exchange->trace == NULL && rng_below(&state.worker->io.rng, 100) < mirror->percent) {
            add_copy(filter, mirror, &state);
        }
    }
    if (state.count != 0) {
        (void)filter_save(filter, &state, sizeof(state));
        filter_watch_request(filter);
    }
    return REASON_NONE;
}

FILTER(mirror) = {
    .name = "mirrors",
    .compile = compile,
    .free = mem_free,
    .on = {[FILTER_SEND] = on_send},
    .on_request_body = on_request_body,
    .on_request_end = on_request_end,
    .on_close = drop_copies,
};
