/*
 * Reports the limits that have `responseHeaders` in RateLimit-Policy and RateLimit, as
 * draft-ietf-httpapi-ratelimit-headers-10 defines them. Both are lists, so an endpoint's own copies
 * stay valid beside them.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/limits/rate_limit.h"

#include <inttypes.h>
#include <stdio.h>

enum { POLICY_NAME_SIZE = 48, POLICY_PARAMETERS_SIZE = 64 };

struct reported_limit {
    unsigned index; /* of the rule */
    char name[POLICY_NAME_SIZE];
    char parameters[POLICY_PARAMETERS_SIZE];
};

struct rate_reports {
    const struct rate_limits *limits;
    size_t count;
    struct reported_limit items[];
};

static void add_report(struct rate_reports *reports, unsigned index, const Skein__RateLimit *limit)
{
    static const char *const keys[] = {
        [SKEIN__RATE_LIMIT__KEY__ClientAddress] = "address",
        [SKEIN__RATE_LIMIT__KEY__Header] = "header",
        [SKEIN__RATE_LIMIT__KEY__Route] = "route",
        [SKEIN__RATE_LIMIT__KEY__User] = "user",
        [SKEIN__RATE_LIMIT__KEY__Claim] = "claim",
    };
    struct reported_limit *item = &reports->items[reports->count];
    /* The draft has only whole seconds, so the quota is scaled to such a window. */
    uint32_t window_ms = rate_limit_window_ms(limit);
    uint32_t window_s = (window_ms + 999) / 1000;
    uint64_t quota = (uint64_t)limit->requests * window_s * 1000 / window_ms;
    uint32_t burst = limit->has_burst ? limit->burst : limit->requests;
    item->index = index;
    int len = snprintf(item->parameters, sizeof(item->parameters), ";q=%" PRIu64 ";w=%u", quota,
                       window_s);
    if (burst != quota) {
        (void)snprintf(item->parameters + len, sizeof(item->parameters) - (size_t)len,
                       ";skein-burst=%u", burst);
    }
    len = snprintf(item->name, sizeof(item->name), "%s-%" PRIu64 "-per-%us", keys[limit->key],
                   quota, window_s);
    unsigned ordinal = 1;
    for (size_t i = 0; i < reports->count; i++) {
        ordinal += strncmp(reports->items[i].name, item->name, (size_t)len) == 0;
    }
    if (ordinal > 1) {
        (void)snprintf(item->name + len, sizeof(item->name) - (size_t)len, "-%u", ordinal);
    }
    reports->count++;
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const struct rate_limits *limits = from->policy->limits;
    struct rate_reports *reports = NULL;
    for (unsigned i = 0; limits != NULL && i < limits->count; i++) {
        const struct rate_rule *rule = &limits->rules[i];
        if (!rule->is_reported) {
            continue;
        }
        if (reports == NULL) {
            reports = mem_new(sizeof(*reports) + limits->count * sizeof(struct reported_limit));
            reports->limits = limits;
        }
        add_report(reports, i,
                   rule->position == 0 ? from->route->rate_limit
                                       : from->route->rate_limits[rule->position - 1]);
    }
    *ret_config = reports;
    return RC_OK;
}

static void put_level(struct buf *out, const struct rate_limits *limits, unsigned index,
                      const struct rate_usage *usage)
{
    struct limit_level level = limiter_level(limits->limiter, &limits->rules[index].limit,
                                             usage->keys[index], uv_hrtime());
    uint64_t next_s = (level.next_ns + 999999999) / 1000000000;
    /* A cluster-wide limit can reject while this node's copy has tokens. Retry-After is 1 then. */
    if ((usage->exhausted >> index & 1) != 0 && level.tokens != 0) {
        level.tokens = 0;
        next_s = 1;
    }
    (void)buf_printf(out, ";r=%" PRIu64 ";t=%" PRIu64, level.tokens, next_s);
}

/* Lists the limits that applied to the request, with their policies or their current levels. */
static void put_field(const struct filter *filter, const struct rate_usage *usage, bool levels)
{
    const struct rate_reports *reports = filter->config;
    struct buf *out = filter->added;
    size_t listed = 0;
    size_t mark = 0;
    for (size_t i = 0; i < reports->count; i++) {
        const struct reported_limit *item = &reports->items[i];
        if (usage->keys[item->index] == 0) {
            continue;
        }
        if (listed++ == 0) {
            mark = http_fields_open(out, levels ? "RateLimit" : "RateLimit-Policy");
        }
        (void)buf_printf(out, "%s\"%s\"%s", listed > 1 ? ", " : "", item->name,
                         levels ? "" : item->parameters);
        if (levels) {
            put_level(out, reports->limits, item->index, usage);
        }
    }
    if (listed != 0) {
        http_fields_close(out, mark);
    }
}

static enum reason on_response(struct filter *filter)
{
    const struct rate_usage *usage = rate_limit_usage(filter);
    if (usage != NULL) {
        put_field(filter, usage, false);
        put_field(filter, usage, true);
    }
    return REASON_NONE;
}

FILTER(rate_limit_headers) = {
    .name = "RateLimit headers",
    .compile = compile,
    .free = mem_free,
    .on = {[FILTER_RESPONSE] = on_response, [FILTER_LOCAL_RESPONSE] = on_response},
};
