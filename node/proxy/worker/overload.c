/*
 * The load shedding policy; see overload.h.
 */
#include "node/proxy/worker/overload.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/proxy/api/proxy_faults.h"

#include <stdlib.h>
#include <string.h>

enum {
    HEAVY_SHARE = OVERLOAD_SOURCES_MAX / 2, /* a heavy source has 1/8 of all holders, */
    HEAVY_MIN = 4,                          /* and at least this many */
    HEAVY_GRACE_MS = 1000,
    LIGHT_GRACE_MS = 5000,
    BATCH_SHARE = 64, /* a scan sheds up to 1/64 of the holders, which spreads its cost */
    RESCAN_MS = 100,
    HOLDERS_PER_RESCAN_MS = 100, /* long lists are scanned less often */
    LIST_FIRST = 256,
    FAULT_MS = 5000,
    NETWORK_BYTES = 6, /* an IPv6 /48 */
};

struct holder_list {
    struct holder *at;
    size_t count;
    size_t size;
};

/* An IPv4 address or an IPv6 /64. IPv4 lands in ff00::/8, from which no client connects. */
static uint64_t source_of(const struct addr *addr)
{
    uint8_t bytes[sizeof(uint64_t)] = {0xff};
    if (addr->sa.sa_family != AF_INET6) {
        memcpy(bytes + 4, &addr->in4.sin_addr, 4);
    } else if (IN6_IS_ADDR_V4MAPPED(&addr->in6.sin6_addr)) {
        memcpy(bytes + 4, addr->in6.sin6_addr.s6_addr + 12, 4);
    } else {
        memcpy(bytes, addr->in6.sin6_addr.s6_addr, sizeof(bytes));
    }
    uint64_t source = 0;
    memcpy(&source, bytes, sizeof(source));
    return source;
}

void holder_list_add(struct holder_list *list, const struct addr *client,
                     const struct holder *holder)
{
    if (list->count == list->size) {
        list->size *= 2;
        list->at = mem_grow(list->at, list->size, sizeof(*list->at));
    }
    list->at[list->count] = *holder;
    list->at[list->count++].source = source_of(client);
}

static int compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int by_source(const void *a, const void *b)
{
    return compare(((const struct holder *)a)->source, ((const struct holder *)b)->source);
}

static int worst_first(const void *left, const void *right)
{
    const struct holder *a = left;
    const struct holder *b = right;
    if (a->source_count != b->source_count) {
        return compare(b->source_count, a->source_count);
    }
    return a->state != b->state ? compare(a->state, b->state) : compare(a->since_ms, b->since_ms);
}

static bool is_heavy(size_t count, size_t total)
{
    return count >= HEAVY_MIN && count * HEAVY_SHARE >= total;
}

/* Counts the holders of each source. */
static void take_survey(struct overload_survey *survey, struct holder_list *list, uint64_t now_ms)
{
    qsort(list->at, list->count, sizeof(*list->at), by_source);
    survey->source_count = 0;
    survey->heaviest = 0;
    survey->tenant_heaviest = 0;
    for (size_t begin = 0, end = 0; begin < list->count; begin = end) {
        uint64_t source = list->at[begin].source;
        while (end < list->count && list->at[end].source == source) {
            end++;
        }
        size_t count = end - begin;
        size_t lasting = 0;
        for (struct holder *holder = list->at + begin; holder != list->at + end; holder++) {
            holder->source_count = count;
            lasting += holder->state != HOLDER_IDLE && holder->since_ms + HEAVY_GRACE_MS <= now_ms;
        }
        if (count * OVERLOAD_SOURCES_MAX >= list->count) {
            survey->sources[survey->source_count].source = source;
            survey->sources[survey->source_count++].count = count;
        }
        if (is_heavy(count, list->count)) {
            survey->heaviest = MAX(survey->heaviest, count);
            if (lasting * 2 >= count) {
                survey->hogged_until_ms = now_ms + HEAVY_GRACE_MS;
            }
        }
    }
}

/* Short requests make room by themselves, so a tenant gives way only if most holders last. */
static void survey_tenants(struct overload_survey *survey, const struct holder_list *list,
                           bool is_promised, uint64_t now_ms)
{
    struct tenant_tally *tally = NULL;
    size_t lasting = 0;
    for (const struct holder *at = list->at; at != list->at + list->count; at++) {
        if (at->tenant != 0 && at->since_ms + HEAVY_GRACE_MS <= now_ms) {
            tenant_tally_add(&tally, at->tenant);
            lasting++;
        }
    }
    if ((is_promised || lasting * 2 > list->count) &&
        is_heavy(tenant_tally_most(tally, &survey->tenant), list->count)) {
        for (const struct holder *at = list->at; at != list->at + list->count; at++) {
            if (at->tenant == survey->tenant) {
                survey->tenant_heaviest = MAX(survey->tenant_heaviest, at->source_count);
            }
        }
    }
    tenant_tally_clear(&tally);
}

/* A heavy source with more holders than this must yield even active ones to the newcomer. */
static size_t fair_count(const struct overload_survey *survey, const struct addr *newcomer)
{
    if (newcomer == NULL) {
        return SIZE_MAX;
    }
    uint64_t source = source_of(newcomer);
    for (size_t i = 0; i < survey->source_count; i++) {
        if (survey->sources[i].source == source) {
            return 2 * survey->sources[i].count;
        }
    }
    return 0;
}

/* Reduces the list to the holders that may be shed. */
static void keep_candidates(struct holder_list *list, size_t fair, bool hogged, uint64_t now_ms)
{
    size_t total = list->count;
    list->count = 0;
    for (size_t i = 0; i < total; i++) {
        const struct holder holder = list->at[i];
        bool heavy = is_heavy(holder.source_count, total);
        bool overdue = holder.since_ms + (heavy ? HEAVY_GRACE_MS : LIGHT_GRACE_MS) <= now_ms;
        /* With a new grace period for each reconnect, a hog could keep the accept queue full. */
        bool repeated = heavy && hogged && holder.state == HOLDER_STALLED;
        if ((holder.state != HOLDER_ACTIVE && overdue) || repeated ||
            (heavy && holder.source_count > fair)) {
            list->at[list->count++] = holder;
        }
    }
}

/* No holder gives way to a newcomer whose source has more than its own. */
static bool tenant_gives_way(const struct overload_survey *survey, size_t fair)
{
    return survey->tenant_heaviest != 0 && survey->tenant_heaviest >= fair / 2;
}

static int newest_first(const void *a, const void *b)
{
    return compare(((const struct holder *)b)->since_ms, ((const struct holder *)a)->since_ms);
}

/* The newcomer's route is not known yet. The newest holders go first, so further clients of the
 * same tenant displace each other instead of its established connections. */
static void keep_tenant(struct holder_list *list, size_t total, uint64_t tenant, size_t fair)
{
    for (size_t i = 0; i < total; i++) {
        if (list->at[i].tenant == tenant && list->at[i].source_count >= fair / 2) {
            list->at[list->count++] = list->at[i];
        }
    }
    qsort(list->at, list->count, sizeof(*list->at), newest_first);
}

static const char *const names[] = {"connections", "descriptors", "handshakes"};

static bool is_same_network(uint64_t source, uint64_t other)
{
    return memcmp(&source, &other,
                  *(const uint8_t *)&source == 0xff ? sizeof(source) : NETWORK_BYTES) == 0;
}

/* Whether one IPv4 address or IPv6 /48 has half of the holders. Only the winner of a majority vote
 * can. */
static bool is_one_network(const struct holder_list *list)
{
    uint64_t winner = 0;
    size_t lead = 0, count = 0;
    for (size_t i = 0; i < list->count; i++) {
        if (lead == 0) {
            winner = list->at[i].source;
        }
        lead = is_same_network(winner, list->at[i].source) ? lead + 1 : lead - 1;
    }
    for (size_t i = 0; i < list->count; i++) {
        count += is_same_network(winner, list->at[i].source);
    }
    return 2 * count >= list->count;
}

static void note_shortage(enum overload_resource resource, const struct overload_survey *survey,
                          const struct holder_list *list)
{
    bool is_flood = survey->heaviest != 0 || is_one_network(list);
    proxy_fault_note(&(struct proxy_fault){.code = PROBLEM_NodeOverloaded, .is_notice = is_flood},
                     FAULT_MS, "it has reached its limit on %s, which %s clients hold",
                     names[resource], is_flood ? "few" : "many");
}

static void log_shedding(enum overload_resource resource, const struct holder *worst)
{
    static _Thread_local struct log_limit limit;
    uint32_t suppressed = 0;
    if (!log_limit_pass(&limit, 1, &suppressed)) {
        return;
    }
    const uint8_t *bytes = (const uint8_t *)&worst->source;
    struct addr addr = {.in6 = {.sin6_family = bytes[0] == 0xff ? AF_INET : AF_INET6}};
    if (addr.sa.sa_family == AF_INET) {
        memcpy(&addr.in4.sin_addr, bytes + 4, 4);
    } else {
        memcpy(&addr.in6.sin6_addr, bytes, sizeof(worst->source));
    }
    char text[ADDR_TEXT_MAX];
    log_warn("shedding load", "limit=%s client=%s held=%zu", names[resource],
             addr_format_ip(&addr, text), worst->source_count);
}

static bool has_hogging_source(const struct overload_survey *survey, uint64_t now_ms)
{
    return survey->heaviest != 0 && now_ms < survey->hogged_until_ms;
}

size_t overload_shed(struct overload *overload, enum overload_resource resource,
                     const struct addr *newcomer, uint64_t now_ms)
{
    struct overload_survey *survey = &overload->surveys[resource];
    size_t fair = fair_count(survey, newcomer);
    if (now_ms < survey->futile_until_ms && survey->heaviest <= fair &&
        !tenant_gives_way(survey, fair)) {
        return 0;
    }
    struct holder_list list = {.at = mem_array(LIST_FIRST, sizeof(*list.at)), .size = LIST_FIRST};
    overload->list(overload, resource, &list);
    size_t total = list.count;
    /* The worker may have accepted the newcomer because of the previous survey. */
    bool is_promised = now_ms < survey->futile_until_ms && survey->tenant_heaviest != 0;
    take_survey(survey, &list, now_ms);
    note_shortage(resource, survey, &list);
    if (overload->is_shared) {
        survey_tenants(survey, &list, is_promised, now_ms);
    }
    fair = fair_count(survey, newcomer);
    keep_candidates(&list, fair, has_hogging_source(survey, now_ms), now_ms);
    qsort(list.at, list.count, sizeof(*list.at), worst_first);
    if (list.count == 0 && tenant_gives_way(survey, fair)) {
        keep_tenant(&list, total, survey->tenant, fair);
    }
    size_t batch = 1 + total / BATCH_SHARE;
    size_t count = MIN(list.count, batch);
    if (count < batch) {
        survey->futile_until_ms = now_ms + RESCAN_MS + total / HOLDERS_PER_RESCAN_MS;
    }
    if (count != 0) {
        log_shedding(resource, &list.at[0]);
    }
    for (size_t i = 0; i < count; i++) {
        list.at[i].shed(&list.at[i]);
    }
    mem_free(list.at);
    return count;
}

bool overload_is_hogged(const struct overload *overload, enum overload_resource resource,
                        uint64_t now_ms)
{
    const struct overload_survey *survey = &overload->surveys[resource];
    return has_hogging_source(survey, now_ms) || survey->tenant_heaviest != 0;
}
