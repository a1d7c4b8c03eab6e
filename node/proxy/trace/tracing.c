/*
 * Settings.tracing and a route's `tracing: false`: continues or starts the request's trace, and
 * decides whether it is sampled. See docs/design/tracing.md.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/trace/spans.h"

/* The bits of a draw. A double holds them exactly, so 100% is above every draw. */
enum { DRAW_BITS = 53 };

struct tracing_config {
    double percent;
    uint64_t threshold; /* a lower draw samples the request */
    Skein__Tracing__FollowParent follow_parent;
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__Tracing *spec = from->settings->tracing;
    if (spec != NULL) {
        struct tracing_config *config = *ret_config = mem_new(sizeof(*config));
        config->percent = !spec->has_percent  ? 100
                          : spec->percent > 0 ? MIN(spec->percent, 100.0)
                                              : 0;
        config->threshold = (uint64_t)(config->percent / 100 * (double)(UINT64_C(1) << DRAW_BITS));
        config->follow_parent = spec->follow_parent;
    }
    return RC_OK;
}

static bool follows_parent(const struct filter *filter)
{
    const struct tracing_config *config = filter->config;
    return config->follow_parent == SKEIN__TRACING__FOLLOW_PARENT__Always ||
           (config->follow_parent == SKEIN__TRACING__FOLLOW_PARENT__TrustedProxies &&
            filter->exchange->peer_trusted);
}

/* The draw does not depend on the trace ID, because the client may have chosen that. */
static bool draw(const struct filter *filter)
{
    const struct tracing_config *config = filter->config;
    return rng_next(&filter->exchange->worker->io.rng) >> (64 - DRAW_BITS) < config->threshold;
}

static void explain(const struct filter *filter, const struct trace_headers *headers)
{
    const struct tracing_config *config = filter->config;
    if (headers->has_parent && follows_parent(filter)) {
        FILTER_STEP(filter->exchange, "tracing follows traceparent, which is %s",
                    (headers->parent.flags & TRACE_FLAG_SAMPLED) != 0 ? "sampled" : "not sampled");
    } else {
        FILTER_STEP(filter->exchange, "tracing %s, and samples %g%% of such requests",
                    headers->has_parent ? "continues the trace but ignores its sampled flag"
                                        : "starts a new trace",
                    config->percent);
    }
}

static enum reason on_arrival(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    struct trace_context *context = &exchange->traced.context;
    if (exchange->tracing != TRACING_OFF) {
        return REASON_NONE; /* no owner took the request, so it arrives again */
    }
    struct trace_headers headers;
    trace_headers_read(&filter->request->message, &headers);
    exchange->traced.has_headers = headers.is_present;
    exchange->traced.keeps_state = headers.has_state;
    bool is_decided = trace_read_hop(filter->request, context);
    bool has_parent = is_decided || headers.has_parent;
    if (!has_parent) {
        /* Without the random flag: many deployed Go SDKs discard a traceparent with flags 03. */
        context->flags = 0;
        trace_id_randomize(exchange->worker, context->trace_id, TRACE_ID_BYTES);
    } else if (!is_decided) {
        *context = headers.parent;
        is_decided = follows_parent(filter);
    }
    if (!is_decided) {
        context->flags = (uint8_t)((context->flags & ~TRACE_FLAG_SAMPLED) | draw(filter));
    }
    exchange->tracing = TRACING_UNSAMPLED;
    if (exchange->log != NULL) {
        char text[2 * TRACE_ID_BYTES];
        trace_id_format(context->trace_id, TRACE_ID_BYTES, text);
        access_note(exchange, ACCESS_ITEM_TRACE_ID, text, sizeof(text));
    }
    if (UNLIKELY(exchange->trace != NULL)) {
        explain(filter, &headers);
    } else if ((context->flags & TRACE_FLAG_SAMPLED) != 0) {
        spans_start(exchange, filter->request, has_parent ? context->span_id : NULL);
    }
    trace_id_randomize(exchange->worker, context->span_id, SPAN_ID_BYTES);
    return REASON_NONE;
}

static enum reason on_forward(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    if (exchange_is_traced(exchange)) {
        trace_put_headers(exchange, &filter->request->message, filter->added);
    }
    if (exchange_is_sampled(exchange)) {
        spans_forward(exchange, filter->out);
    }
    return REASON_NONE;
}

static enum reason on_log(struct filter *filter)
{
    if (exchange_is_sampled(filter->exchange)) {
        spans_end(filter->exchange);
    }
    return REASON_NONE;
}

FILTER(tracing) = {
    .name = "tracing",
    .compile = compile,
    .free = mem_free,
    .on = {[FILTER_ARRIVAL] = on_arrival, [FILTER_FORWARD] = on_forward, [FILTER_LOG] = on_log},
};

/* ---- routes that are left out ---- */

static int compile_untraced(const struct filter_source *from, void **ret_config,
                            struct err_info *err)
{
    (void)err;
    if (from->route->has_tracing && !from->route->tracing) {
        *ret_config = unconst(from->policy);
    }
    return RC_OK;
}

static enum reason leave_trace(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    if (exchange_is_traced(exchange)) {
        FILTER_STEP(exchange, "the route has tracing: false, so it exports no spans and its trace "
                              "headers pass unchanged");
        spans_cancel(exchange);
    }
    struct trace_context of_hop;
    if (trace_read_hop(filter->request, &of_hop)) {
        exchange->tracing = TRACING_DECLINED;
    }
    return REASON_NONE;
}

/* A non-owner does not know the route, so the owner tells it to discard its spans. */
static enum reason notify_non_owner(struct filter *filter)
{
    if (filter->exchange->tracing == TRACING_DECLINED) {
        http_fields_add(filter->added, "Keep-Alive", TRACE_DECLINED);
    }
    return REASON_NONE;
}

FILTER(untraced) = {
    .name = "tracing.off",
    .compile = compile_untraced,
    .on = {[FILTER_REFUSAL] = leave_trace,
           [FILTER_REQUEST] = leave_trace,
           [FILTER_RESPONSE] = notify_non_owner,
           [FILTER_LOCAL_RESPONSE] = notify_non_owner},
};
