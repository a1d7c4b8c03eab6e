/*
 * How a backend uses its endpoints: from BackendSpec, and Settings where it is silent.
 */
#include "node/control/compile/compile.h"
#include "proto/validate/port_route.h"
#include "proto/validate/validate.h"

#include <stdlib.h>
#include <string.h>

/*
 * From a HealthCheck to what the checker runs.
 *
 * A backend without a healthCheck has that of Settings, whole. A backend with one of its own takes
 * from Settings the times and counts that it leaves out (how many nodes look, too), and nothing
 * else: paths, hosts and ports are those of one application.
 */

enum {
    INTERVAL_MS = 5000,
    TIMEOUT_MS = 5000,
    RISE = 2,
    FALL = 3,
    INTERVAL_DOWN_MS_MIN = 500,
    INTERVAL_DOWN_PART = 5,
};

bool compile_check_merge(const Skein__HealthCheck *own, const Skein__HealthCheck *defaults,
                         Skein__HealthCheck *ret_check)
{
    const Skein__HealthCheck *from = own != NULL ? own : defaults;
    if (from == NULL || (from->type != SKEIN__HEALTH_CHECK__TYPE__Tcp &&
                         from->type != SKEIN__HEALTH_CHECK__TYPE__Http &&
                         from->type != SKEIN__HEALTH_CHECK__TYPE__Grpc)) {
        return false;
    }
    Skein__HealthCheck check = *from;
    if (own != NULL && defaults != NULL) {
        check.interval = own->interval != NULL ? own->interval : defaults->interval;
        check.timeout = own->timeout != NULL ? own->timeout : defaults->timeout;
        if (own->interval == NULL && own->interval_down == NULL) {
            check.interval_down = defaults->interval_down;
        }
        if (!own->has_rise) {
            check.has_rise = defaults->has_rise;
            check.rise = defaults->rise;
        }
        if (!own->has_sharing && !own->has_checkers) {
            check.has_sharing = defaults->has_sharing;
            check.sharing = defaults->sharing;
            check.has_checkers = defaults->has_checkers;
            check.checkers = defaults->checkers;
        }
        if (!own->has_fall) {
            check.has_fall = defaults->has_fall;
            check.fall = defaults->fall;
        }
    }
    *ret_check = check;
    return true;
}

bool compile_check_override(const Skein__EndpointCheck *own, Skein__HealthCheck *check)
{
    if (own == NULL) {
        return true;
    }
    bool is_http = check->type == SKEIN__HEALTH_CHECK__TYPE__Http;
    bool has_body = is_http && (check->method == NULL || strcmp(check->method, "HEAD") != 0);
    if (own->has_port) {
        check->has_port = true;
        check->port = own->port;
    }
    if (own->interval != NULL) {
        check->interval = own->interval;
    }
    if (own->interval_down != NULL) {
        check->interval_down = own->interval_down;
    }
    if (own->has_rise) {
        check->has_rise = true;
        check->rise = own->rise;
    }
    if (own->has_fall) {
        check->has_fall = true;
        check->fall = own->fall;
    }
    if (own->path != NULL && is_http) {
        check->path = own->path;
    }
    if (own->body_pattern != NULL && has_body) {
        check->body_pattern = own->body_pattern;
    }
    return (own->path == NULL || is_http) && (own->body_pattern == NULL || has_body);
}

/* How it is verified is said by the backend's tls alone, so that a check without one is in clear:
 * Settings may ask all backends that speak TLS for it. */
bool compile_check_tls(const Skein__HealthCheck *check, const Skein__BackendTls *tls)
{
    if (tls == NULL) {
        return false;
    }
    return check->has_tls ? check->tls : compile_target_enabled(tls);
}

static uint32_t span_ms(const Skein__Duration *duration, uint32_t fallback)
{
    return MAX(compile_ms(duration, fallback), 1U);
}

static struct check_pace compile_pace(const Skein__HealthCheck *check)
{
    struct check_pace pace = {
        .interval_ms = span_ms(check->interval, INTERVAL_MS),
        .timeout_ms = span_ms(check->timeout, TIMEOUT_MS),
        .rise = check->has_rise && check->rise > 0 ? check->rise : RISE,
        .fall = check->has_fall && check->fall > 0 ? check->fall : FALL,
    };
    uint32_t part_ms = MAX(pace.interval_ms / INTERVAL_DOWN_PART, (uint32_t)INTERVAL_DOWN_MS_MIN);
    pace.interval_down_ms = span_ms(check->interval_down, MIN(part_ms, pace.interval_ms));
    return pace;
}

/* "200" or "200-399"; what is neither matches nothing. */
static struct check_statuses compile_statuses(const char *text)
{
    char *end = NULL;
    unsigned long low = strtoul(text, &end, 10);
    unsigned long high = *end == '-' ? strtoul(end + 1, NULL, 10) : low;
    return (struct check_statuses){.low = (uint16_t)MIN(low, 1000UL),
                                   .high = (uint16_t)MIN(high, 1000UL)};
}

void compile_check(const Skein__HealthCheck *check, struct check_config *ret_config)
{
    *ret_config = (struct check_config){
        .type = check->type == SKEIN__HEALTH_CHECK__TYPE__Http   ? CHECK_HTTP
                : check->type == SKEIN__HEALTH_CHECK__TYPE__Grpc ? CHECK_GRPC
                                                                 : CHECK_TCP,
        .service = check->service,
        .pace = compile_pace(check),
        .port = check->has_port ? (uint16_t)check->port : 0,
        .path = check->path,
        .method = check->method,
        .host = check->host,
        .body = check->body,
        .body_pattern = check->body_pattern,
        .status_count = MIN(check->n_statuses, (size_t)CHECK_STATUSES_MAX),
        .header_count = MIN(check->n_headers, (size_t)CHECK_HEADERS_MAX),
        .step_count = MIN(check->n_steps, (size_t)CHECK_STEPS_MAX),
    };
    for (size_t i = 0; i < ret_config->step_count; i++) {
        const Skein__CheckStep *step = check->steps[i];
        ret_config->steps[i] = (struct check_step_config){step->send, step->send_hex, step->expect};
    }
    for (size_t i = 0; i < ret_config->status_count; i++) {
        ret_config->statuses[i] = compile_statuses(check->statuses[i]);
    }
    for (size_t i = 0; i < ret_config->header_count; i++) {
        ret_config->headers[i] = (struct check_header){
            .name = check->headers[i]->key != NULL ? check->headers[i]->key : "",
            .value = check->headers[i]->value,
        };
    }
}

/* ---- backends ---- */

enum {
    PASSIVE_FAILURES = 5,
    PASSIVE_WINDOW_MS = 10000,
    PASSIVE_EJECT_MS = 30000,
    PASSIVE_PERCENT = 50,
    PANIC_PERCENT = 50,
    QUEUE = 128,            /* a short burst waits rather than fails; HAProxy's has no bound */
    QUEUE_WITH_HOLD = 4096, /* takes all requests of a restart */
};

uint32_t compile_ms(const Skein__Duration *duration, uint32_t fallback)
{
    return (uint32_t)MIN(duration_ms(duration, fallback), (uint64_t)UINT32_MAX);
}

static void compile_hash(const Skein__Hash *from, struct proxy_backend *to)
{
    static const enum proxy_hash_on map[] = {
        [SKEIN__HASH__ON__ClientAddress] = PROXY_HASH_CLIENT,
        [SKEIN__HASH__ON__Header] = PROXY_HASH_HEADER,
        [SKEIN__HASH__ON__Cookie] = PROXY_HASH_COOKIE,
        [SKEIN__HASH__ON__Query] = PROXY_HASH_QUERY,
        [SKEIN__HASH__ON__Path] = PROXY_HASH_PATH,
        [SKEIN__HASH__ON__Host] = PROXY_HASH_HOST,
    };
    if (from != NULL && (size_t)from->on < ARRAY_LEN(map)) {
        to->hash_on = map[from->on];
        to->hash_name = from->name;
    }
}

static void compile_balance(const Skein__BackendSpec *spec, const Skein__SettingsSpec *settings,
                            struct proxy_backend *to)
{
    static const enum balance map[] = {
        [SKEIN__BACKEND_SPEC__BALANCE__Random] = BALANCE_RANDOM,
        [SKEIN__BACKEND_SPEC__BALANCE__RoundRobin] = BALANCE_ROUND_ROBIN,
        [SKEIN__BACKEND_SPEC__BALANCE__LeastConn] = BALANCE_LEAST_CONN,
        [SKEIN__BACKEND_SPEC__BALANCE__Source] = BALANCE_HASH,
        [SKEIN__BACKEND_SPEC__BALANCE__Hash] = BALANCE_HASH,
        [SKEIN__BACKEND_SPEC__BALANCE__First] = BALANCE_FIRST,
    };
    Skein__BackendSpec__Balance balance = SKEIN__BACKEND_SPEC__BALANCE__Random;
    if (spec->has_balance) {
        balance = spec->balance;
    } else if (settings != NULL && settings->has_balance) {
        balance = settings->balance;
    }
    to->balance = (size_t)balance < ARRAY_LEN(map) ? map[balance] : BALANCE_RANDOM;
    if (balance == SKEIN__BACKEND_SPEC__BALANCE__Hash) {
        compile_hash(spec->hash, to);
    }
}

static void compile_passive(const Skein__PassiveCheck *from, struct proxy_passive *to)
{
    if (from == NULL) {
        return;
    }
    to->failures = from->has_failures ? from->failures : (uint32_t)PASSIVE_FAILURES;
    to->window_ms = compile_ms(from->window, PASSIVE_WINDOW_MS);
    to->eject_ms = compile_ms(from->eject, PASSIVE_EJECT_MS);
    to->max_ejected_percent =
        from->has_max_ejected_percent ? from->max_ejected_percent : (uint32_t)PASSIVE_PERCENT;
    to->max_eject_ms = compile_ms(from->max_eject, 0);
    to->on = (uint8_t)compile_failures(from->on, from->n_on);
    to->probation = from->probation;
    for (size_t i = 0; i < MIN(from->n_statuses, ARRAY_LEN(to->statuses)); i++) {
        to->statuses[to->status_count++] = (uint16_t)from->statuses[i];
    }
}

static void compile_limits(const Skein__BackendLimits *from, struct proxy_backend *to)
{
    to->queue_max = to->hold_ms != 0 ? QUEUE_WITH_HOLD : QUEUE;
    if (from == NULL) {
        return;
    }
    to->connections_per_endpoint_max =
        from->has_connections_per_endpoint ? from->connections_per_endpoint : 0;
    if (from->has_requests_per_endpoint &&
        (!from->has_connections_per_endpoint ||
         from->requests_per_endpoint < from->connections_per_endpoint)) {
        to->connections_per_endpoint_max = from->requests_per_endpoint;
    }
    to->shared_limit = from->scope == SKEIN__BACKEND_LIMITS__SCOPE__Cluster &&
                       to->connections_per_endpoint_max != 0;
    if (from->has_queue) {
        to->queue_max = from->queue;
    }
    to->queue_ms = compile_ms(from->queue_timeout, 0);
    to->full_status = (uint16_t)from->status;
    to->overflow_to_backups = from->overflow_to_backups;
}

static void compile_pool(const Skein__BackendPool *from, struct proxy_backend *to)
{
    to->idle_per_endpoint_max = PROXY_POOL_DEFAULT;
    if (from == NULL) {
        return;
    }
    if (from->has_idle_per_endpoint) {
        to->idle_per_endpoint_max = from->idle_per_endpoint;
    }
    to->idle_ms = compile_ms(from->idle_timeout, 0);
    to->requests_per_connection_max =
        from->has_requests_per_connection ? from->requests_per_connection : 0;
}

static enum proxy_protocol_version compile_version(const Skein__BackendSpec *spec)
{
    static const enum proxy_protocol_version map[] = {
        [SKEIN__BACKEND_SPEC__PROXY_PROTOCOL__Off] = PROXY_PROTOCOL_OFF,
        [SKEIN__BACKEND_SPEC__PROXY_PROTOCOL__V1] = PROXY_PROTOCOL_V1,
        [SKEIN__BACKEND_SPEC__PROXY_PROTOCOL__V2] = PROXY_PROTOCOL_V2,
    };
    return spec->has_proxy_protocol && (size_t)spec->proxy_protocol < ARRAY_LEN(map)
               ? map[spec->proxy_protocol]
               : PROXY_PROTOCOL_OFF;
}

static unsigned compile_tlvs(const Skein__BackendSpec *spec)
{
    unsigned tlvs = 0;
    for (size_t i = 0; i < spec->n_proxy_tlvs; i++) {
        bool tls = spec->proxy_tlvs[i] == SKEIN__BACKEND_SPEC__PROXY_TLV__Tls;
        bool name = spec->proxy_tlvs[i] == SKEIN__BACKEND_SPEC__PROXY_TLV__Authority;
        tlvs |= tls ? PROXY_TLV_TLS : name ? PROXY_TLV_AUTHORITY : 0;
    }
    return tlvs;
}

struct proxy_backend compile_backend(const Skein__BackendSpec *spec,
                                     const Skein__SettingsSpec *settings)
{
    static const Skein__BackendSpec empty = SKEIN__BACKEND_SPEC__INIT;
    if (spec == NULL) {
        spec = &empty;
    }
    bool inherits_check = spec->health_check == NULL && settings != NULL &&
                          spec->protocol != SKEIN__BACKEND_SPEC__PROTOCOL__Udp;
    const Skein__HealthCheck *check = inherits_check ? settings->health_check : spec->health_check;
    struct proxy_backend backend = {
        .close_on_down = check != NULL && check->close_on_down,
        .ordered_backups = spec->ordered_backups,
        .backup_only_when_down = spec->backup_only_when_down,
        .panic_percent = spec->has_panic_percent ? spec->panic_percent : (uint32_t)PANIC_PERCENT,
        .hold_ms = compile_ms(spec->wait_for_endpoint, compile_ms(spec->wait_for_restart, 0)),
        .waits_for_restart = spec->wait_for_restart != NULL,
        .connect_failure_status = (uint16_t)spec->connect_failure_status,
        .slow_start_ms = compile_ms(spec->slow_start, 0),
        .proxy_protocol = compile_version(spec),
        .http2 = spec->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Http2,
        .proxy_tlvs = compile_tlvs(spec),
        .client_ports = backend_client_ports(spec),
        .lenient_responses = spec->lenient_responses,
        .sends_continue = spec->send_continue,
    };
    compile_balance(spec, settings, &backend);
    /* Settings may supply a balance that binds requests to endpoints, which goes first. */
    backend.prefer_zone =
        spec->prefer_zone && backend.balance != BALANCE_HASH && backend.balance != BALANCE_FIRST;
    compile_passive(spec->passive_check, &backend.passive);
    backend.passive.consecutive = spec->passive_check != NULL && spec->passive_check->consecutive;
    compile_limits(spec->limits, &backend);
    compile_pool(spec->pool, &backend);
    return backend;
}
