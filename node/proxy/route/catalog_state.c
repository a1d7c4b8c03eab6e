/*
 * The state of backends as series: how many wait, and who could serve them.
 *
 * Shown for the backends that have series of their own (catalog_metrics.c).
 */
#include "node/proxy/base/stats_text.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/queue.h"

enum { VALUES = 5 };

static void take_values(const struct backend *backend, uint64_t ret_values[VALUES])
{
    uint32_t usable = 0;
    uint32_t available = 0;
    bool panics = backend_availability(backend, &usable, &available);
    ret_values[0] = place_waiting(backend);
    ret_values[1] = usable;
    ret_values[2] = available;
    ret_values[3] = panics;
    ret_values[4] = counter_read(&backend->ejections);
}

/* Only statuses that have occurred get a series. */
static void put_grpc_calls(const struct backend *const *backends, size_t count, struct buf *out)
{
    static const char metric[] = "skein_backend_grpc_calls_total";
    text_family(out, metric, "counter", "Finished gRPC calls by backend and status");
    for (size_t number = 0; number < count; number++) {
        const struct backend *backend = backends[number];
        for (enum grpc_status status = 0;
             backend->series_share == SERIES_ALL && status < GRPC_STATUS_COUNT; status++) {
            uint64_t sum = 0;
            for (size_t i = 0; i < backend->slot_count; i++) {
                const struct backend_slot *slot = backend_slot_peek(backend, i);
                sum += slot != NULL ? counter_read(&slot->times.grpc_calls[status]) : 0;
            }
            if (sum != 0) {
                text_sample(out, metric,
                            TEXT_LABELS("backend", backend->name, "code", grpc_status_name(status)),
                            sum);
            }
        }
    }
}

void catalog_metrics_state(const struct backend *const *backends, size_t count, struct buf *out)
{
    static const struct {
        const char *metric;
        const char *type;
        const char *help;
    } rows[VALUES] = {
        {"skein_backend_queue_length", "gauge", "Requests that wait for an endpoint now"},
        {"skein_backend_endpoints_usable", "gauge",
         "Endpoints that have a weight and are not draining"},
        {"skein_backend_endpoints_available", "gauge",
         "Usable endpoints that are neither down nor ejected"},
        {"skein_backend_panic", "gauge", "1 if so few endpoints are available that all are used"},
        {"skein_backend_ejections_total", "counter", "Endpoints ejected after failures"},
    };
    struct buf label;
    buf_init(&label, 8192);
    for (size_t row = 0; row < VALUES; row++) {
        text_family(out, rows[row].metric, rows[row].type, rows[row].help);
        for (size_t i = 0; i < count; i++) {
            const struct backend *backend = backends[i];
            uint64_t values[VALUES];
            take_values(backend, values);
            buf_reset(&label);
            text_label(&label, "backend", backend->name);
            text_series(out, rows[row].metric, &label, "", values[row]);
        }
    }
    buf_deinit(&label);
    put_grpc_calls(backends, count, out);
}
