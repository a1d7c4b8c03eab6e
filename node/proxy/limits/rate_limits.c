/*
 * Compiles the limits of a route and applies them together.
 */
#include "node/proxy/limits/rate_limits.h"

#include "node/base/mem.h"
#include "node/proxy/route/policy.h"

#include <ctype.h>
#include <stdckdint.h>

/* `route` is "namespace/name", after "tcp " or "udp " if the route takes connections or flows. */
static const char *without_kind(const char *route)
{
    size_t len = strlen("tcp ");
    return strncmp(route, "tcp ", len) == 0 || strncmp(route, "udp ", len) == 0 ? route + len
                                                                                : route;
}

/* Names the route or group that has the buckets. No route's name contains "//". */
static char *owner_of(const char *route, const char *group)
{
    const char *name = without_kind(route);
    return group != NULL ? mem_printf("%.*s//%s", (int)strcspn(name, "/"), name, group)
                         : mem_strdup(route);
}

static int add_rule(struct rate_limits *limits, const char *route, const Skein__RateLimit *from,
                    size_t position, struct err_info *err)
{
    const char *name = from->header != NULL ? from->header : from->claim;
    uint32_t window_ms = rate_limit_window_ms(from);
    if (from->key == SKEIN__RATE_LIMIT__KEY__User || from->key == SKEIN__RATE_LIMIT__KEY__Claim) {
        limits->after_auth |= 1U << limits->count;
    }
    struct rate_rule *rule = &limits->rules[limits->count++];
    *rule = (struct rate_rule){.key = from->key,
                               .status = rate_limit_status(from),
                               .position = (uint8_t)position,
                               .is_reported = from->response_headers};
    if (name != NULL) {
        rule->name = mem_strdup(name);
        for (char *c = rule->name; from->header != NULL && *c != '\0'; c++) {
            *c = (char)tolower((unsigned char)*c);
        }
    }
    rule->group = from->group != NULL ? mem_strdup(from->group) : NULL;
    char *owner = owner_of(route, from->group);
    name = from->group != NULL ? rule->name : name; /* members may spell a header differently */
    /* Counts survive every change that keeps this text, such as a new position or `exempt`. Nodes
     * of all versions share cluster-wide buckets by it, so its format is fixed. */
    char *id = mem_printf("rate %s %u %u %u %u %d %s", owner, from->requests, window_ms,
                          from->burst, from->connections, (int)from->key, name != NULL ? name : "");
    limit_init(&rule->limit, limit_id(limits->limiter, id, strlen(id)), from->requests, window_ms,
               from->burst, rate_limit_connections(from));
    rule->reserve = from->reserve;
    if (!from->has_delay_after ||
        ckd_mul(&rule->undelayed_ns, rule->limit.interval_ns, from->delay_after - 1)) {
        rule->undelayed_ns = UINT64_MAX;
    }
    rule->limit.tenant = limit_tenant(limits->limiter, without_kind(route));
    rule->limit.counts_rejected = from->count_rejected;
    if (rate_limit_is_cluster_wide(from)) {
        limit_share(limits->limiter, &rule->limit, id);
    }
    mem_free(id);
    mem_free(owner);
    const char *const *exempt = (const char *const *)from->exempt;
    return from->n_exempt != 0
               ? cidr_set_compile(exempt, from->n_exempt, without_kind(route), &rule->exempt, err)
               : RC_OK;
}

static void add_route_total(struct rate_limits *limits, const char *route, uint32_t connections)
{
    struct rate_rule *rule = &limits->rules[limits->count++];
    *rule = (struct rate_rule){
        .key = SKEIN__RATE_LIMIT__KEY__Route, .status = 503, .is_route_total = true};
    char *id = mem_printf("route %s", route);
    limit_init(&rule->limit, limit_id(limits->limiter, id, strlen(id)), 0, 0, 0, connections);
    rule->limit.tenant = limit_tenant(limits->limiter, without_kind(route));
    mem_free(id);
}

int rate_limits_new(struct catalog *catalog, const char *route, const struct proxy_policy *from,
                    struct rate_limits **ret_limits, struct err_info *err)
{
    const struct proxy_rate_limits *rates = &from->rates;
    size_t count = rates->count + (rates->single != NULL) + (from->connections_max != 0);
    *ret_limits = NULL;
    if (count == 0) {
        return RC_OK;
    }
    if (rates->count > RATE_LIMIT_LIST_MAX) {
        return err_set(err, RC_TOO_BIG, "%zu rate limits is above %d", rates->count,
                       RATE_LIMIT_LIST_MAX);
    }
    struct rate_limits *limits = mem_new(sizeof(*limits) + count * sizeof(struct rate_rule));
    *ret_limits = limits;
    limits->limiter = policy_limiter(catalog);
    const Skein__RouteAuth *auth = from->spec != NULL ? from->spec->auth : NULL;
    limits->has_issuers = auth != NULL && auth->jwt != NULL && auth->jwt->n_issuers != 0;
    int rc = rates->single != NULL ? add_rule(limits, route, rates->single, 0, err) : RC_OK;
    for (size_t i = 0; rc == RC_OK && i < rates->count; i++) {
        rc = add_rule(limits, route, rates->items[i], i + 1, err);
    }
    if (from->connections_max != 0) {
        add_route_total(limits, route, from->connections_max);
    }
    for (unsigned i = 0; i < limits->count; i++) {
        limits->with_rate |= limits->rules[i].limit.interval_ns != 0 ? 1U << i : 0;
        limits->with_slots |= limits->rules[i].limit.at_once != 0 ? 1U << i : 0;
    }
    return rc;
}

void rate_limits_free(struct rate_limits *limits)
{
    for (size_t i = 0; limits != NULL && i < limits->count; i++) {
        cidr_set_free(limits->rules[i].exempt);
        mem_free(limits->rules[i].name);
        mem_free(limits->rules[i].group);
    }
    mem_free(limits);
}

void rate_usage_release(struct rate_usage *usage)
{
    for (; usage->holding != 0; usage->holding &= usage->holding - 1) {
        limiter_leave(usage->slots[rate_rule_first(usage->holding)]);
    }
}

static struct rate_verdict reject(const struct rate_limits *limits, unsigned index,
                                  struct rate_usage *usage, enum reason reason, uint64_t wait_ns)
{
    for (; usage->charged != 0; usage->charged &= usage->charged - 1) {
        unsigned i = rate_rule_first(usage->charged);
        limiter_refund(limits->limiter, &limits->rules[i].limit, usage->keys[i]);
    }
    rate_usage_release(usage);
    usage->exhausted = reason == REASON_RATE_LIMITED ? 1U << index : 0;
    return (struct rate_verdict){reason, &limits->rules[index], wait_ns};
}

struct rate_verdict rate_limits_cancel(const struct rate_limits *limits,
                                       const struct rate_verdict *delay, struct rate_usage *usage)
{
    return reject(limits, (unsigned)(delay->rule - limits->rules), usage, REASON_RATE_LIMITED,
                  delay->wait_ns);
}

struct limit_level rate_limits_level(const struct rate_limits *limits, unsigned index, uint64_t key,
                                     uint64_t now_ns)
{
    const struct rate_rule *rule = &limits->rules[index];
    struct limit_level level = limiter_level(limits->limiter, &rule->limit, key, now_ns);
    uint64_t reserved = MIN(level.tokens, (uint64_t)rule->reserve);
    level.tokens -= reserved;
    level.next_ns += (rule->reserve - reserved) * rule->limit.interval_ns;
    return level;
}

/* Returns the rule whose empty bucket has the longest wait, or else the first one. Starting there
 * gives the right Retry-After, and keeps a rejected flood from creating buckets in other rules. */
static unsigned strictest(const struct rate_limits *limits, rate_rule_set rules,
                          const struct rate_usage *usage, uint64_t now_ns)
{
    unsigned found = rate_rule_first(rules);
    uint64_t longest_ns = 0;
    for (; rules != 0; rules &= rules - 1) {
        unsigned i = rate_rule_first(rules);
        struct limit_level level = rate_limits_level(limits, i, usage->keys[i], now_ns);
        if (level.tokens == 0 && level.next_ns > longest_ns) {
            found = i;
            longest_ns = level.next_ns;
        }
    }
    return found;
}

struct rate_verdict rate_limits_admit(const struct rate_limits *limits, rate_rule_set rules,
                                      struct rate_usage *usage, uint64_t now_ns)
{
    rate_rule_set rates = rules & limits->with_rate & ~usage->charged;
    struct rate_verdict delay = {.reason = REASON_NONE};
    bool is_first_of_several = (rates & (rates - 1)) != 0;
    while (rates != 0) {
        unsigned i =
            is_first_of_several ? strictest(limits, rates, usage, now_ns) : rate_rule_first(rates);
        const struct rate_rule *rule = &limits->rules[i];
        if (UNLIKELY(rule->reserve != 0)) {
            struct limit_level level = rate_limits_level(limits, i, usage->keys[i], now_ns);
            if (level.tokens == 0) {
                return reject(limits, i, usage, REASON_RATE_LIMITED, level.next_ns);
            }
        }
        uint64_t wait_ns = 0;
        if (!limiter_take(limits->limiter, &limits->rules[i].limit, usage->keys[i], now_ns,
                          &wait_ns)) {
            return reject(limits, i, usage, REASON_RATE_LIMITED, wait_ns);
        }
        usage->charged |= 1U << i;
        rates &= ~(1U << i);
        is_first_of_several = false;
        if (UNLIKELY(wait_ns > rule->undelayed_ns) &&
            wait_ns - rule->undelayed_ns > delay.wait_ns) {
            delay = (struct rate_verdict){REASON_NONE, rule, wait_ns - rule->undelayed_ns};
        }
    }
    if (UNLIKELY(delay.rule != NULL)) {
        return delay;
    }
    for (rate_rule_set rest = rules & limits->with_slots; rest != 0; rest &= rest - 1) {
        unsigned i = rate_rule_first(rest);
        const struct rate_rule *rule = &limits->rules[i];
        usage->slots[i] = limiter_enter(limits->limiter, &rule->limit, usage->keys[i]);
        if (usage->slots[i] == NULL) {
            return reject(limits, i, usage,
                          rule->is_route_total ? REASON_ROUTE_FULL : REASON_TOO_MANY, 0);
        }
        usage->holding |= 1U << i;
    }
    return (struct rate_verdict){.reason = REASON_NONE};
}

bool rate_limits_admit_connection(const struct rate_limits *limits, const struct addr *client,
                                  struct rate_usage *usage, uint64_t now_ns)
{
    rate_rule_set rules = 0;
    for (unsigned i = 0; i < limits->count; i++) {
        const struct rate_rule *rule = &limits->rules[i];
        if (!cidr_set_has(rule->exempt, client)) {
            rules |= 1U << i;
            usage->keys[i] = rule->key == SKEIN__RATE_LIMIT__KEY__ClientAddress
                                 ? limiter_key_addr(limits->limiter, &rule->limit, client)
                                 : limiter_key_all(limits->limiter, &rule->limit);
        }
    }
    return rate_limits_admit(limits, rules, usage, now_ns).reason == REASON_NONE;
}
