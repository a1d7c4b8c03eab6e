/*
 * Series of routes, backends and endpoints; see catalog.h.
 *
 * A node may have 100,000 routes, and no store of metrics wants 25 series for each of them. So
 * there is a budget for each kind: the first ones get all series; from half of the budget on, what
 * has traffic gets its counters while its times are summed up in one thing called "(other)"; beyond
 * the budget its counters are, too. A share once decided stays, and what folded things had counted
 * stays in "(other)" when they go, so that no counter ever falls. Routes beyond the budget count
 * into one slot of the worker, so they cost neither memory nor time here. Backends have their
 * counters anyway and are added up, SERIES_FOLDED_MAX of them; more are left out. Endpoints beyond
 * their budget have no series: their backend counts the same. Each budget has a reserve for the
 * namespaces that have few series.
 *
 * One pass sums up, then each family is written in one run, as the format wants it.
 */
#include "node/base/mem.h"
#include "node/base/series_limit.h"
#include "node/base/timesrc.h"
#include "node/proxy/base/stats.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/verdict.h"

#include <utlist.h>

enum {
    CLASSES = 6,
    HISTOGRAM_SERIES = HISTOGRAM_BOUNDS + 3, /* buckets, sum, count */
    ENDPOINT_SERIES = 8,
};

struct counter_row {
    const char *metric;
    const char *help;
    size_t offset; /* in the worker's slot */
    bool rare;     /* no series while it is 0 */
};

struct times_row {
    const char *metric;
    const char *help;
};

/* The families of one kind of thing. */
struct kind_row {
    const char *label;
    const char *metrics[3]; /* responses, bytes in, bytes out */
    const char *help[3];
    const struct counter_row *counters;
    size_t counter_count;
    size_t reserve; /* series without times that one usually has */
    const struct times_row *times;
    size_t times_count;
};

static const struct times_row route_times[] = {
    {"skein_route_duration_seconds",
     "Time from the first byte of a request to the end of its response"},
};

static const struct counter_row route_counters[] = {
    {"skein_route_connections_total",
     "Finished connections of a TCP route, or flows of a UDP route",
     offsetof(struct route_slot, connections), true},
    {"skein_route_connection_failures_total",
     "Connections of a TCP route that no endpoint accepted, or failed flows of a UDP route",
     offsetof(struct route_slot, failures), true},
};

static const struct kind_row route_kind = {
    .label = "route",
    .counters = route_counters,
    .counter_count = ARRAY_LEN(route_counters),
    .reserve = 6,
    .metrics = {"skein_route_responses_total", "skein_route_request_bytes_total",
                "skein_route_response_bytes_total"},
    .help = {"Responses by route and class", "Request body bytes by route, including TCP bytes",
             "Response body bytes by route, including TCP bytes"},
    .times = route_times,
    .times_count = ARRAY_LEN(route_times),
};

static const struct counter_row backend_counters[] = {
    {"skein_backend_connect_errors_total", "Connection attempts that failed or timed out",
     offsetof(struct backend_slot, connect_errors), false},
    {"skein_backend_response_errors_total", "Responses that were malformed, timed out or aborted",
     offsetof(struct backend_slot, response_errors), false},
    {"skein_backend_connections_reused_total", "Requests sent on a pooled connection",
     offsetof(struct backend_slot, reused), false},
    {"skein_backend_retries_total", "Request retries by backend",
     offsetof(struct backend_slot, retries), false},
    {"skein_backend_retries_refused_total", "Retries denied by the retry budget",
     offsetof(struct backend_slot, retries_refused), false},
    {"skein_backend_queued_total", "Requests that had to wait for an endpoint",
     offsetof(struct backend_slot, queued), false},
    {"skein_backend_queue_refused_total", "Requests rejected because the queue was full",
     offsetof(struct backend_slot, queue_refused), false},
    {"skein_backend_queue_timeouts_total", "Requests that timed out in the queue",
     offsetof(struct backend_slot, queue_timeouts), false},
    {"skein_backend_connects_raced_total",
     "Slow connection attempts for which a second one was started",
     offsetof(struct backend_slot, raced), false},
    {"skein_backend_tls_full_total", "TLS handshakes with endpoints that made a new session",
     offsetof(struct backend_slot, tls_full), true},
    {"skein_backend_tls_resumed_total", "TLS handshakes with endpoints that resumed a session",
     offsetof(struct backend_slot, tls_resumed), true},
    {"skein_backend_tls_failed_total", "TLS handshakes with endpoints that failed",
     offsetof(struct backend_slot, tls_failed), true},
};
_Static_assert(ARRAY_LEN(backend_counters) <= CATALOG_COUNTERS_MAX, "room for each");

static const struct times_row backend_times_rows[] = {
    {"skein_backend_connect_seconds", "Time to connect to an endpoint"},
    {"skein_backend_response_seconds",
     "Time from sending a request to receiving the response headers"},
};

static const struct kind_row backend_kind = {
    .label = "backend",
    .reserve = 22,
    .metrics = {"skein_backend_responses_total", "skein_backend_request_bytes_total",
                "skein_backend_response_bytes_total"},
    .help = {"Responses by backend and class", "Request body bytes by backend",
             "Response body bytes by backend"},
    .counters = backend_counters,
    .counter_count = ARRAY_LEN(backend_counters),
    .times = backend_times_rows,
    .times_count = ARRAY_LEN(backend_times_rows),
};

/* What is written: one thing with its sums. */
struct shown {
    struct buf label;
    bool times;
    struct catalog_sum sum;
};

struct sheet {
    struct shown *items;
    size_t count;
    size_t size;
    struct catalog_sum other;
};

/* ---- the budget ---- */

static size_t times_cost(const struct kind_row *kind)
{
    return kind->times_count * HISTOGRAM_SERIES;
}

/* All series, when half of the budget or the reserve has room for them. */
static bool claim_all(struct series_budget *budget, const struct kind_row *kind, uint64_t tenant)
{
    size_t cost = kind->reserve + times_cost(kind);
    if (atomic_load(&budget->used) + cost <= budget->max / 2) {
        (void)atomic_fetch_add(&budget->used, cost); /* others take what is beyond the half */
    } else if (series_reserve_admits((tenant_tally_count(budget->tenants, tenant) + 1) * cost,
                                     series_reserve_of(budget->max) - budget->reserved)) {
        budget->reserved += cost;
    } else {
        return false;
    }
    tenant_tally_add(&budget->tenants, tenant);
    return true;
}

/* The reserve is refilled first, whichever thing had taken from it. */
static void release_all(struct series_budget *budget, const struct kind_row *kind, uint64_t tenant)
{
    size_t cost = kind->reserve + times_cost(kind);
    if (budget->reserved != 0) {
        budget->reserved -= cost;
    } else {
        (void)atomic_fetch_sub(&budget->used, cost);
    }
    tenant_tally_remove(&budget->tenants, tenant);
}

/* Counters, when there is room for them. */
static enum series_share claim_counters(struct series_budget *budget, const struct kind_row *kind)
{
    atomic_store(&budget->overflowed, true);
    size_t used = atomic_load(&budget->used);
    while (used + kind->reserve <= budget->max) {
        if (atomic_compare_exchange_weak(&budget->used, &used, used + kind->reserve)) {
            (void)atomic_fetch_add(&budget->folded_times, 1);
            return SERIES_COUNTERS;
        }
    }
    (void)atomic_fetch_add(&budget->folded, 1);
    return SERIES_NONE;
}

/* It has none any more. */
static void give_back(struct series_budget *budget, const struct kind_row *kind,
                      enum series_share share, uint64_t tenant)
{
    switch (share) {
    case SERIES_UNDECIDED:
        return;
    case SERIES_ALL:
        release_all(budget, kind, tenant);
        return;
    case SERIES_COUNTERS:
        (void)atomic_fetch_sub(&budget->used, kind->reserve);
        (void)atomic_fetch_sub(&budget->folded_times, 1);
        return;
    case SERIES_NONE:
        (void)atomic_fetch_sub(&budget->folded, 1);
        return;
    case SERIES_LEFT_OUT:
        (void)atomic_fetch_sub(&budget->left_out, 1);
        return;
    }
}

enum series_share catalog_metrics_claim(struct series_budget *budget, uint64_t tenant)
{
    return claim_all(budget, &route_kind, tenant) ? SERIES_ALL : SERIES_UNDECIDED;
}

enum series_share catalog_metrics_decide(struct route *route)
{
    struct series_budget *budget = &route->catalog->route_series;
    unsigned share = atomic_load(&route->share);
    if (share != SERIES_UNDECIDED) {
        return (enum series_share)share;
    }
    enum series_share ours = claim_counters(budget, &route_kind);
    if (atomic_compare_exchange_strong(&route->share, &share, ours)) {
        if (ours == SERIES_COUNTERS) {
            catalog_count_route(route);
        }
        return ours;
    }
    give_back(budget, &route_kind, ours, route->tenant); /* another worker was faster */
    return (enum series_share)share;
}

static enum series_share decide_backend(struct series_budget *budget, const char *name, bool active)
{
    if (claim_all(budget, &backend_kind, tenant_of(name))) {
        return SERIES_ALL;
    }
    if (!active) {
        return SERIES_UNDECIDED;
    }
    if (atomic_load(&budget->folded) >= SERIES_FOLDED_MAX) {
        (void)atomic_fetch_add(&budget->left_out, 1);
        return SERIES_LEFT_OUT;
    }
    return claim_counters(budget, &backend_kind);
}

static void merge_counters(struct catalog_sum *sum, const struct catalog_sum *part)
{
    traffic_merge(&sum->traffic, &part->traffic);
    for (size_t i = 0; i < CATALOG_COUNTERS_MAX; i++) {
        counter_add(&sum->counters[i], counter_read(&part->counters[i]));
    }
}

static void merge_times(struct catalog_sum *sum, const struct catalog_sum *part)
{
    for (size_t i = 0; i < CATALOG_TIMES_MAX; i++) {
        histogram_merge(&sum->times[i], &part->times[i]);
    }
}

/* ---- sums ---- */

static void add_route_slot(struct catalog_sum *sum, const struct route_slot *slot)
{
    traffic_merge(&sum->traffic, &slot->traffic);
    histogram_merge(&sum->times[0], &slot->duration);
    counter_add(&sum->counters[0], counter_read(&slot->connections));
    counter_add(&sum->counters[1], counter_read(&slot->failures));
}

static void sum_route(const struct catalog *catalog, const struct route *route,
                      struct catalog_sum *sum)
{
    *sum = (struct catalog_sum){0};
    for (size_t i = 0; i < catalog->slot_count; i++) {
        const struct route_slot *slot =
            atomic_load_explicit(&route->slots[i], memory_order_acquire);
        if (slot != NULL) {
            add_route_slot(sum, slot);
        }
    }
}

static void sum_backend(const struct backend *backend, struct catalog_sum *sum)
{
    *sum = (struct catalog_sum){0};
    for (size_t i = 0; i < backend->slot_count; i++) {
        const struct backend_slot *slot = backend_slot_peek(backend, i);
        if (slot == NULL) {
            continue;
        }
        traffic_merge(&sum->traffic, &slot->traffic);
        for (size_t row = 0; row < ARRAY_LEN(backend_counters); row++) {
            const void *at = (const char *)slot + backend_counters[row].offset;
            counter_add(&sum->counters[row], counter_read(at));
        }
        histogram_merge(&sum->times[0], &slot->times.connect);
        histogram_merge(&sum->times[1], &slot->times.response);
    }
}

void catalog_metrics_forget_route(struct catalog *catalog, const struct route *route)
{
    enum series_share share = (enum series_share)atomic_load(&route->share);
    if (share == SERIES_COUNTERS) {
        struct catalog_sum sum;
        sum_route(catalog, route, &sum);
        merge_times(&catalog->route_series.gone, &sum);
    }
    give_back(&catalog->route_series, &route_kind, share, route->tenant);
}

void catalog_metrics_forget_backend(struct catalog *catalog, const struct backend *backend)
{
    struct series_budget *budget = &catalog->backend_series;
    enum series_share share = (enum series_share)backend->series_share;
    struct catalog_sum sum;
    sum_backend(backend, &sum);
    if (share == SERIES_NONE) {
        merge_counters(&budget->gone, &sum);
    }
    if (share == SERIES_NONE || share == SERIES_COUNTERS) {
        merge_times(&budget->gone, &sum);
    }
    give_back(budget, &backend_kind, share, tenant_of(backend->name));
}

/* ---- writing ---- */

static void show(struct sheet *sheet, const struct kind_row *kind, const char *name, bool times,
                 const struct catalog_sum *sum)
{
    if (sheet->count == sheet->size) {
        sheet->size = MAX(sheet->size * 2, (size_t)64);
        sheet->items = mem_grow(sheet->items, sheet->size, sizeof(*sheet->items));
    }
    struct shown *item = &sheet->items[sheet->count++];
    item->times = times && strncmp(name, "udp ", strlen("udp ")) != 0; /* flows are not timed */
    item->sum = *sum;
    buf_init(&item->label, 8192);
    text_label(&item->label, kind->label, name);
}

/* Show it as its share says. */
static void show_shared(struct sheet *sheet, const struct kind_row *kind, const char *name,
                        enum series_share share, const struct catalog_sum *sum)
{
    if (share == SERIES_NONE) {
        merge_counters(&sheet->other, sum);
    }
    if (share == SERIES_NONE || share == SERIES_COUNTERS) {
        merge_times(&sheet->other, sum);
    }
    if (share == SERIES_ALL || share == SERIES_COUNTERS) {
        show(sheet, kind, name, share == SERIES_ALL, sum);
    }
}

static void put_responses(const struct traffic *traffic, const char *metric,
                          const struct buf *label, struct buf *out)
{
    for (size_t i = 0; i < CLASSES; i++) {
        uint64_t value = counter_read(&traffic->responses[i]);
        if (value != 0 || i == 2) {
            text_series(out, metric, label, traffic_classes[i], value);
        }
    }
}

/* One family with the counter at this offset of each thing. */
static void put_counters(const struct sheet *sheet, const struct counter_row *row, size_t offset,
                         struct buf *out)
{
    text_family(out, row->metric, "counter", row->help);
    for (size_t i = 0; i < sheet->count; i++) {
        const void *at = (const char *)&sheet->items[i].sum + offset;
        uint64_t value = counter_read(at);
        if (value != 0 || !row->rare) {
            text_series(out, row->metric, &sheet->items[i].label, "", value);
        }
    }
}

static void put_sheet(struct sheet *sheet, const struct kind_row *kind, struct buf *out)
{
    text_family(out, kind->metrics[0], "counter", kind->help[0]);
    for (size_t i = 0; i < sheet->count; i++) {
        put_responses(&sheet->items[i].sum.traffic, kind->metrics[0], &sheet->items[i].label, out);
    }
    const struct counter_row in = {kind->metrics[1], kind->help[1], 0, false};
    const struct counter_row bytes_out = {kind->metrics[2], kind->help[2], 0, false};
    put_counters(sheet, &in, offsetof(struct catalog_sum, traffic.bytes_in), out);
    put_counters(sheet, &bytes_out, offsetof(struct catalog_sum, traffic.bytes_out), out);
    for (size_t row = 0; row < kind->counter_count; row++) {
        put_counters(sheet, &kind->counters[row],
                     offsetof(struct catalog_sum, counters) + row * sizeof(struct counter), out);
    }
    for (size_t row = 0; row < kind->times_count; row++) {
        text_family(out, kind->times[row].metric, "histogram", kind->times[row].help);
        for (size_t i = 0; i < sheet->count; i++) {
            if (sheet->items[i].times) {
                text_histogram(out, kind->times[row].metric, &sheet->items[i].label,
                               &sheet->items[i].sum.times[row]);
            }
        }
    }
    for (size_t i = 0; i < sheet->count; i++) {
        buf_deinit(&sheet->items[i].label);
    }
    mem_free(sheet->items);
}

static void format_routes(struct catalog *catalog, struct buf *out)
{
    struct series_budget *budget = &catalog->route_series;
    struct sheet sheet = {.other = budget->gone};
    struct route **routes = catalog_counted_routes(catalog);
    for (size_t i = 0; routes[i] != NULL; i++) {
        struct catalog_sum sum;
        sum_route(catalog, routes[i], &sum);
        show_shared(&sheet, &route_kind, routes[i]->name,
                    (enum series_share)atomic_load(&routes[i]->share), &sum);
    }
    mem_free((void *)routes);
    if (atomic_load(&budget->overflowed)) {
        for (size_t i = 0; i < catalog->slot_count; i++) {
            add_route_slot(&sheet.other, catalog->other_slots[i]);
        }
        show(&sheet, &route_kind, "(other)", true, &sheet.other);
    }
    put_sheet(&sheet, &route_kind, out);
}

/* Other nodes: forwarding.h counts what goes to them, by shard. */
static bool is_of_nodes(const struct backend *backend)
{
    const struct endpoint_set *set = atomic_load_explicit(&backend->set, memory_order_relaxed);
    return set->policy.proxy_protocol == PROXY_PROTOCOL_HOP;
}

/* A target with a fixed response has the placeholder "NAMESPACE/". */
static bool is_unnamed(const struct backend *backend)
{
    const char *slash = strrchr(backend->name, '/');
    return slash != NULL && slash[1] == '\0';
}

static void format_backends(struct catalog *catalog, struct buf *out)
{
    struct series_budget *budget = &catalog->backend_series;
    struct sheet sheet = {.other = budget->gone};
    const struct backend **shown = mem_array(
        (budget->max + series_reserve_of(budget->max)) / backend_kind.reserve + 1, sizeof(void *));
    size_t count = 0;
    struct backend *backend;
    DL_FOREACH (catalog->backends, backend) {
        bool touched = atomic_load_explicit(&backend->touched, memory_order_relaxed);
        if (backend->series_share == SERIES_LEFT_OUT || is_of_nodes(backend) ||
            is_unnamed(backend)) {
            continue;
        }
        if (backend->series_share == SERIES_UNDECIDED) {
            backend->series_share = decide_backend(budget, backend->name, touched);
        }
        if (backend->series_share == SERIES_UNDECIDED) {
            continue;
        }
        if (backend->series_share == SERIES_ALL || backend->series_share == SERIES_COUNTERS) {
            shown[count++] = backend;
        }
        struct catalog_sum sum = {0};
        if (touched) {
            sum_backend(backend, &sum);
        }
        show_shared(&sheet, &backend_kind, backend->name, (enum series_share)backend->series_share,
                    &sum);
    }
    if (atomic_load(&budget->overflowed)) {
        show(&sheet, &backend_kind, "(other)", true, &sheet.other);
    }
    put_sheet(&sheet, &backend_kind, out);
    catalog_metrics_state(shown, count, out);
    mem_free((void *)shown);
}

/* ---- endpoints ---- */

enum endpoint_part {
    ENDPOINT_RESPONSES = 0,
    ENDPOINT_CONNECT_FAILURES,
    ENDPOINT_IN_FLIGHT,
    ENDPOINT_UP,
    ENDPOINT_VERDICT,
    ENDPOINT_PARTS
};

static void put_endpoint(const struct endpoint *endpoint, enum endpoint_part part,
                         const char *metric, const struct buf *label, struct buf *out)
{
    if (part == ENDPOINT_IN_FLIGHT) {
        text_series(out, metric, label, "", endpoint_load(endpoint));
        return;
    }
    if (part == ENDPOINT_UP) {
        text_series(out, metric, label, "", (endpoint_flags(endpoint) & ENDPOINT_OUT) == 0);
        return;
    }
    if (part == ENDPOINT_CONNECT_FAILURES) {
        text_series(out, metric, label, "",
                    atomic_load_explicit(&endpoint->connect_failures, memory_order_relaxed));
        return;
    }
    struct traffic sum = {0};
    for (size_t i = 0; i < endpoint->slot_count; i++) {
        const struct endpoint_slot *slot = endpoint_slot_peek(endpoint, i);
        if (slot != NULL) {
            traffic_merge(&sum, &slot->traffic);
        }
    }
    put_responses(&sum, metric, label, out);
}

static size_t endpoint_count(const struct backend *backend)
{
    return is_of_nodes(backend) ? 0
                                : atomic_load_explicit(&backend->set, memory_order_relaxed)->count;
}

static void put_endpoints(const struct backend *backend, enum endpoint_part part,
                          const char *metric, struct buf *label, struct buf *out)
{
    const struct endpoint_set *set = atomic_load_explicit(&backend->set, memory_order_relaxed);
    for (uint32_t i = 0; i < endpoint_count(backend); i++) {
        buf_reset(label);
        text_label(label, "backend", backend->name);
        text_label(label, "endpoint", endpoint_text(set->entries[i].endpoint));
        if (part == ENDPOINT_VERDICT) {
            enum verdict_reason reason =
                verdict_report(set, &set->entries[i], time_mono_ms()).reason;
            text_label(label, "reason", verdict_reason_name(reason));
            text_series(out, metric, label, "", 1);
        } else {
            put_endpoint(set->entries[i].endpoint, part, metric, label, out);
        }
    }
}

/* Returns how many have no series. */
static size_t format_endpoints(const struct catalog *catalog, struct buf *out)
{
    static const struct {
        const char *metric;
        const char *type;
        const char *help;
    } parts[ENDPOINT_PARTS] = {
        [ENDPOINT_RESPONSES] = {"skein_endpoint_responses_total", "counter",
                                "Responses by endpoint and class"},
        [ENDPOINT_CONNECT_FAILURES] = {"skein_endpoint_connect_failures_total", "counter",
                                       "Connection attempts that failed or timed out"},
        [ENDPOINT_IN_FLIGHT] = {"skein_endpoint_in_flight", "gauge",
                                "Requests and TCP connections in progress"},
        [ENDPOINT_UP] = {"skein_endpoint_up", "gauge",
                         "0 if the endpoint fails health checks or is ejected, otherwise 1"},
        [ENDPOINT_VERDICT] = {"skein_endpoint_verdict", "gauge",
                              "1, with this node's verdict on the endpoint as the reason"},
    };
    struct buf label;
    buf_init(&label, 8192);
    struct series_limit limit = {.max = catalog->endpoint_series_max};
    const struct backend **shown =
        mem_array((limit.max + series_reserve_of(limit.max)) / ENDPOINT_SERIES + 1, sizeof(void *));
    size_t count = 0, folded = 0;
    for (const struct backend *at = catalog->backends; at != NULL; at = at->next) {
        size_t endpoints = endpoint_count(at);
        if (endpoints != 0 && series_limit_take(&limit, at->name, endpoints * ENDPOINT_SERIES)) {
            shown[count++] = at;
        } else {
            folded += endpoints;
        }
    }
    for (size_t part = 0; part < ENDPOINT_PARTS; part++) {
        text_family(out, parts[part].metric, parts[part].type, parts[part].help);
        for (size_t i = 0; i < count; i++) {
            put_endpoints(shown[i], (enum endpoint_part)part, parts[part].metric, &label, out);
        }
    }
    tenant_tally_clear(&limit.held);
    mem_free((void *)shown);
    buf_deinit(&label);
    return folded;
}

void catalog_metrics(struct catalog *catalog, struct buf *out)
{
    static const struct buf no_labels;
    static const char metric[] = "skein_metrics_folded";
    format_routes(catalog, out);
    format_backends(catalog, out);
    size_t endpoints = format_endpoints(catalog, out);
    const struct series_budget *routes = &catalog->route_series;
    const struct series_budget *backends = &catalog->backend_series;
    text_family(out, metric, "gauge",
                "Objects without their own series; routes and backends among them are summed as "
                "\"(other)\"");
    text_series(out, metric, &no_labels, "kind=\"route\"", atomic_load(&routes->folded));
    text_series(out, metric, &no_labels, "kind=\"route_times\"",
                atomic_load(&routes->folded) + atomic_load(&routes->folded_times));
    text_series(out, metric, &no_labels, "kind=\"backend\"", atomic_load(&backends->folded));
    text_series(out, metric, &no_labels, "kind=\"backend_times\"",
                atomic_load(&backends->folded) + atomic_load(&backends->folded_times));
    text_series(out, metric, &no_labels, "kind=\"backend_left_out\"",
                atomic_load(&backends->left_out));
    text_series(out, metric, &no_labels, "kind=\"endpoint\"", endpoints);
}
