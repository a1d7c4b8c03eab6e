/*
 * Names, who watches them, and when each is looked up again.
 *
 *   name           | agenda                                     | job
 *   waiting        | its next look-up, or a hold that runs out  | NULL
 *   being looked up| a hold that runs out, or none              | under way
 *   without watch  | the end of its memory                      | either
 *
 * A name that nobody watches any more is remembered for a while: an endpoint that moves from one
 * backend to another in one change keeps its addresses. Watches that are owed a call stand in
 * `told`, so that a callback may open and close any watch.
 */
#include "node/net/dns/resolver.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/net/agenda.h"
#include "node/net/dns/resolver_int.h"
#include "node/net/dns/resolver_pace.h"
#include "node/net/dns/resolver_pool.h"

#include <netdb.h>
#include <string.h>
#include <utlist.h>

enum {
    MEMORY_MS = 30000,
    DISPUTES_MAX = 3,
    TTL_MIN_MS = 1000,
    TTL_MIN_MS_PER_NAME = 5, /* short TTLs cause at most 200 lookups per second */
    INTERVAL_MS = 30000,
    /* Docker responds immediately for a container that runs. It forwards the name of a stopped one,
     * perhaps to a server that never responds. The second timeout follows a failed connect. */
    CONTAINER_TIMEOUT_MS = 1000,
    CONTAINER_PROMPTED_TIMEOUT_MS = 300,
};

/* Starts the key of an SRV name. No host name contains a space. */
static const char srv_prefix[] = "SRV ";
/* Precedes the servers and the scope in a key. */
#define SEPARATOR "\t"

struct resolver_watch {
    struct resolver_name *name;
    uint64_t tenant;
    struct srv_set *srv; /* NULL: not an SRV name */
    uint64_t interval_ms;
    uint64_t hold_ms;
    void (*changed)(void *arg);
    void *arg;
    bool expired[DNS_FAMILIES];         /* its hold ran out: it has no such addresses */
    bool is_told;                       /* in resolver->told */
    struct resolver_watch *prev, *next; /* of the name */
    struct resolver_watch *told_prev, *told_next;
};

struct resolver_name {
    struct resolver *resolver;
    char *key;
    char *host;
    char *servers; /* NULL: those of the system */
    struct agenda_entry moment;
    struct resolver_watch *watches;
    struct resolver_job *job;
    bool job_awaits_dns;     /* the name owns the job; otherwise the pool does */
    enum name_source source; /* of the job */
    struct dns_query *query;
    char *origin; /* the absolute name that DNS last had records for; NULL: none */
    enum dns_outcome outcomes[DNS_FAMILIES]; /* of DNS for this job; DNS_NO_DATA if not awaited */
    char *dns_failure;                       /* why DNS failed for this job; NULL: it did not */
    bool is_confirmed;       /* DNS has all addresses in use, and getaddrinfo has yet to respond */
    unsigned disputes;       /* results of getaddrinfo in a row that had none of them */
    uint64_t ttl_ms;         /* of the last DNS answer; 0: unknown */
    struct dns_srv *records; /* of an SRV name, in place of addrs */
    bool pending;            /* no look-up has ended yet */
    struct addr *addrs;
    size_t count;
    size_t ipv6_count; /* the last ones of addrs */
    char *error;       /* of the last look-up; NULL: it succeeded */
    uint32_t failures;
    bool is_partial; /* the last look-up succeeded, except for the held family */
    bool is_denied;
    bool is_container;              /* the origin is the name of a Docker container */
    bool is_server_closed;          /* as in the last dns_answer */
    bool is_held[DNS_FAMILIES];     /* the last look-up did not confirm these addresses */
    uint64_t good_ms[DNS_FAMILIES]; /* when they were found */
    uint64_t look_up_ms;            /* the next regular one */
    struct lookup_pace pace;        /* of the extra ones */
    bool is_extra;                  /* the job is one of those */
    bool has_moved;                 /* the job has changed the addresses or records */
    UT_hash_handle hh;
};

struct resolver {
    uv_loop_t *loop;
    uv_timer_t timer;
    unsigned holds; /* timer and pool, at the end */
    struct resolver_pool *pool;
    bool uses_dns;
    struct dns_client dns;
    struct name_sources sources;
    struct resolver_name *names;
    struct resolver_watch *told;
    struct agenda agenda;
    struct rng rng;
    uint64_t extra_budget_ms; /* see pace_take */
    uint64_t succeeded;
    uint64_t failed;
};

/* ---- getaddrinfo ---- */

static int look_up_system(void *ctx, const char *host, struct addr *ret_addrs, size_t cap,
                          size_t *ret_count, struct err_info *err)
{
    (void)ctx;
    const struct addrinfo hints = {
        .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG};
    struct addrinfo *found = NULL;
    int code = getaddrinfo(host, NULL, &hints, &found);
    if (code != 0) {
        bool absent = code == EAI_NONAME || code == EAI_NODATA;
        return err_set(err, absent ? RC_NOT_FOUND : RC_IO, "%s",
                       code == EAI_SYSTEM ? "the system failed" : gai_strerror(code));
    }
    size_t count = 0;
    for (const struct addrinfo *at = found; at != NULL && count < cap; at = at->ai_next) {
        addr_from_sockaddr(at->ai_addr, &ret_addrs[count]);
        count += ret_addrs[count].sa.sa_family != AF_UNSPEC;
    }
    freeaddrinfo(found);
    *ret_count = count;
    return RC_OK;
}

const struct resolver_ops resolver_system = {.lookup = look_up_system, .uses_dns = true};

/* ---- when ---- */

static void on_timer(uv_timer_t *timer);

static void arm(struct resolver *resolver)
{
    const struct agenda_entry *first = agenda_first(&resolver->agenda);
    if (first == NULL) {
        (void)uv_timer_stop(&resolver->timer); /* always 0 */
        return;
    }
    uint64_t now = time_mono_ms();
    uv_update_time(resolver->loop); /* timers count from the loop's idea of now */
    (void)uv_timer_start(&resolver->timer, on_timer, first->due > now ? first->due - now : 0, 0);
}

static uint64_t with_jitter(struct resolver *resolver, uint64_t ms)
{
    uint64_t part = ms / 10;
    return ms - part + rng_below(&resolver->rng, 2 * part + 1);
}

static size_t count_of(const struct resolver_name *name, size_t family)
{
    return family == 0 ? name->count - name->ipv6_count : name->ipv6_count;
}

static uint64_t least_ttl_ms(const struct resolver *resolver)
{
    return MAX((uint64_t)TTL_MIN_MS, (uint64_t)resolver_names(resolver) * TTL_MIN_MS_PER_NAME);
}

static uint64_t watch_interval_ms(const struct resolver_watch *watch)
{
    if (watch->interval_ms != RESOLVER_DEFAULT_INTERVAL) {
        return watch->interval_ms;
    }
    uint64_t least_ms = least_ttl_ms(watch->name->resolver);
    return watch->name->is_container && least_ms < INTERVAL_MS ? least_ms : INTERVAL_MS;
}

/* With live-restore, containers outlast their engine, and none can take an address meanwhile. */
static uint64_t watch_hold_ms(const struct resolver_watch *watch)
{
    if (watch->hold_ms != RESOLVER_DEFAULT_HOLD) {
        return watch->hold_ms;
    }
    return watch->name->is_container && !watch->name->is_server_closed ? 0 : UINT64_MAX;
}

/* When the watch loses the held addresses of a family; UINT64_MAX: never, or it has lost them. */
static uint64_t expiry_of(const struct resolver_watch *watch, size_t family)
{
    uint64_t good_ms = watch->name->good_ms[family];
    bool is_pending = watch->name->is_held[family] && !watch->expired[family];
    uint64_t hold_ms = watch_hold_ms(watch);
    return is_pending && hold_ms < UINT64_MAX - good_ms ? good_ms + hold_ms : UINT64_MAX;
}

/* Whether the name has addresses of the family whose hold has not run out for every watch. */
static bool is_in_use(const struct resolver_name *name, size_t family)
{
    const struct resolver_watch *watch = name->watches;
    while (watch != NULL && watch->expired[family]) {
        watch = watch->next;
    }
    return count_of(name, family) > 0 && (watch != NULL || name->watches == NULL);
}

/* Put the name where it belongs on the agenda. O(its watches). */
static void plan(struct resolver_name *name, uint64_t now)
{
    struct resolver *resolver = name->resolver;
    uint64_t due = name->job == NULL ? MIN(name->look_up_ms, pace_due_ms(&name->pace)) : UINT64_MAX;
    struct resolver_watch *watch;
    if (name->watches == NULL) {
        due = now + MEMORY_MS;
    } else if (name->error != NULL && name->count > 0) {
        DL_FOREACH (name->watches, watch) {
            due = MIN(due, expiry_of(watch, 0));
            due = MIN(due, expiry_of(watch, 1));
        }
    }
    if (due == UINT64_MAX) {
        agenda_clear(&resolver->agenda, &name->moment);
    } else {
        agenda_set(&resolver->agenda, &name->moment, due);
    }
}

static uint64_t shortest_interval(const struct resolver_name *name)
{
    uint64_t interval_ms = UINT64_MAX;
    struct resolver_watch *watch;
    DL_FOREACH (name->watches, watch) {
        interval_ms = MIN(interval_ms, watch_interval_ms(watch));
    }
    return interval_ms;
}

static uint64_t interval_of(const struct resolver_name *name)
{
    uint64_t interval_ms = shortest_interval(name);
    if (name->failures == 0 || interval_ms <= RESOLVER_RETRY_MS) {
        return interval_ms;
    }
    uint64_t retry_ms = (uint64_t)RESOLVER_RETRY_MS << MIN(name->failures - 1, (uint32_t)20);
    return MIN(interval_ms, retry_ms);
}

/* ---- telling ---- */

static void tell(struct resolver_watch *watch)
{
    if (!watch->is_told) {
        watch->is_told = true;
        DL_APPEND2(watch->name->resolver->told, watch, told_prev, told_next);
    }
}

static void tell_all(struct resolver_name *name)
{
    struct resolver_watch *watch;
    DL_FOREACH (name->watches, watch) {
        tell(watch);
    }
}

static void untell(struct resolver_watch *watch)
{
    if (watch->is_told) {
        watch->is_told = false;
        DL_DELETE2(watch->name->resolver->told, watch, told_prev, told_next);
    }
}

static void update_targets(struct resolver_watch *watch)
{
    if (watch->srv != NULL) {
        srv_set_update(watch->srv, watch->name->records, watch->expired[0] ? 0 : watch->name->count,
                       watch->interval_ms, watch->hold_ms);
    }
}

/* From the loop's own level. */
static void deliver(struct resolver *resolver)
{
    while (resolver->told != NULL) {
        struct resolver_watch *watch = resolver->told;
        untell(watch);
        update_targets(watch);
        watch->changed(watch->arg);
    }
}

/* ---- names ---- */

static void name_free(struct resolver_name *name)
{
    struct resolver *resolver = name->resolver;
    ASSERT(name->watches == NULL);
    HASH_DEL(resolver->names, name);
    agenda_clear(&resolver->agenda, &name->moment);
    dns_query_close(name->query);
    if (name->job_awaits_dns) {
        resolver_job_free(name->job);
    } else if (name->job != NULL) {
        name->job->name = NULL;
    }
    mem_free(name->records);
    mem_free(name->addrs);
    mem_free(name->error);
    mem_free(name->origin);
    mem_free(name->dns_failure);
    mem_free(name->servers);
    mem_free(name->host);
    mem_free(name->key);
    mem_free(name);
}

static bool is_srv(const struct resolver_name *name)
{
    return strncmp(name->host, srv_prefix, strlen(srv_prefix)) == 0;
}

static bool is_only_in_dns(const struct resolver_name *name)
{
    return is_srv(name) || name->servers != NULL;
}

static void on_answer(void *arg, struct dns_answer *answer);

static void look_up(struct resolver_name *name, bool is_extra)
{
    struct resolver *resolver = name->resolver;
    static const struct dns_search no_search;
    enum name_source source = NAME_SOURCE_NSS;
    if (is_only_in_dns(name) || resolver->uses_dns) {
        name_sources_refresh(&resolver->sources);
    }
    if (is_only_in_dns(name)) {
        source = NAME_SOURCE_DNS;
    } else if (resolver->uses_dns) {
        source = name_sources_find(&resolver->sources, name->host);
    }
    size_t len = strlen(name->host);
    /* The hosts file has no final dots, but SRV targets do. */
    len -= source == NAME_SOURCE_HOSTS && len > 0 && name->host[len - 1] == '.';
    struct resolver_job *job = mem_new(sizeof(*job));
    job->name = name;
    job->host = mem_strndup(name->host, len);
    job->failing = name->error != NULL || is_extra; /* both leave room for regular ones */
    /* A name of several tenants waits in a queue of that group, which no single one can fill. */
    for (const struct resolver_watch *watch = name->watches; watch != NULL; watch = watch->next) {
        job->tenant |= watch->tenant;
    }
    name->job = job;
    name->is_extra = is_extra;
    name->has_moved = false;
    name->source = source;
    memset(name->outcomes, 0, sizeof(name->outcomes));
    MEM_FREE(name->dns_failure);
    name->is_confirmed = false;
    if (source == NAME_SOURCE_HOSTS || source == NAME_SOURCE_NSS) {
        name->ttl_ms = 0;
        name->is_container = false;
        MEM_FREE(name->origin);
    }
    /* If the source is unknown, getaddrinfo supplies the addresses. It hides partial failures, so
     * it waits for the outcome of DNS if the addresses in use may have come from there. */
    bool has_origin = name->origin != NULL && (is_in_use(name, 0) || is_in_use(name, 1));
    name->job_awaits_dns = source == NAME_SOURCE_DNS || has_origin || name->is_container;
    if (name->query == NULL && (source == NAME_SOURCE_DNS || source == NAME_SOURCE_UNKNOWN)) {
        struct dns_question question = {
            .name = name->host + (is_srv(name) ? strlen(srv_prefix) : 0),
            .search = name->servers != NULL ? &no_search : &resolver->sources.search,
            .servers = name->servers,
            .origin = has_origin ? name->origin : NULL,
            .is_srv = is_srv(name),
            .tenant = job->tenant,
            .is_retry = job->failing,
            .family = resolver->sources.family,
            .done = on_answer,
            .arg = name,
        };
        if (name->is_container) { /* no namesake in a search domain may replace it */
            question.name = name->origin;
            question.timeout_ms = time_mono_ms() < name->pace.prompted_ms + PACE_WINDOW_MS
                                      ? CONTAINER_PROMPTED_TIMEOUT_MS
                                      : CONTAINER_TIMEOUT_MS;
        }
        name->query = dns_query_start(&resolver->dns, &question);
    }
    if (!name->job_awaits_dns) {
        resolver_pool_start(resolver->pool, job);
    }
}

static void take_records(struct resolver_name *name, const struct dns_records *records)
{
    size_t count = MIN(records->count, (size_t)RESOLVER_ADDRS_MAX);
    size_t bytes = count * sizeof(*records->services);
    if (count != name->count ||
        (count > 0 && memcmp(name->records, records->services, bytes) != 0)) {
        mem_free(name->records);
        name->records = count > 0 ? mem_dup(records->services, bytes) : NULL;
        name->count = count;
        name->has_moved = true;
        tell_all(name);
    }
}

static size_t family_of(const struct addr *addr)
{
    return addr->sa.sa_family == AF_INET6;
}

/* How many of the name's addresses are in the list. */
static size_t count_shared(const struct resolver_name *name, const struct addr *addrs, size_t count)
{
    size_t shared = 0;
    for (size_t i = 0; i < name->count; i++) {
        size_t k = 0;
        while (k < count && addr_compare(&name->addrs[i], &addrs[k]) != 0) {
            k++;
        }
        shared += k < count;
    }
    return shared;
}

/* Whether a successful job lacks the addresses of a family only because a query failed. */
static bool has_missed(const struct resolver_name *name, const struct resolver_job *job,
                       size_t family)
{
    for (size_t i = 0; i < job->count; i++) {
        if (family_of(&job->addrs[i]) == family) {
            return false;
        }
    }
    /* If getaddrinfo lacks what c-ares found, its query failed, unless another module answered. */
    return is_in_use(name, family) && (name->outcomes[family] == DNS_FAILED ||
                                       (name->outcomes[family] == DNS_FOUND && !is_srv(name) &&
                                        count_shared(name, job->addrs, job->count) > 0));
}

/*
 * If getaddrinfo has none of the addresses that DNS has just confirmed, either its own query failed
 * and it went on to a later search domain, or another NSS module has the name now. Only the second
 * cause repeats reliably, so the first results of this kind are ignored.
 */
static void ignore_if_disputed(struct resolver_name *name, struct resolver_job *job)
{
    bool is_disputed =
        job->rc == RC_OK && name->is_confirmed && count_shared(name, job->addrs, job->count) == 0;
    name->disputes = is_disputed && name->disputes < DISPUTES_MAX ? name->disputes + 1 : 0;
    if (name->disputes > 0) {
        memcpy(job->addrs, name->addrs, name->count * sizeof(*name->addrs));
        job->count = name->count;
    }
}

/* Replaces the addresses, except those that are held. Returns whether they changed. */
static bool take_addrs(struct resolver_name *name, struct resolver_job *job)
{
    struct addr all[2 * RESOLVER_ADDRS_MAX];
    size_t count = job->count;
    memcpy(all, job->addrs, count * sizeof(*all));
    for (size_t i = 0; i < name->count; i++) {
        if (name->is_held[family_of(&name->addrs[i])]) {
            all[count++] = name->addrs[i];
        }
    }
    job->count = 0;
    resolver_job_settle(job, all, count);
    bool same = name->count == job->count;
    name->ipv6_count = 0;
    for (size_t i = 0; i < job->count; i++) {
        same = same && addr_compare(&name->addrs[i], &job->addrs[i]) == 0;
        name->ipv6_count += family_of(&job->addrs[i]);
    }
    if (!same) {
        mem_free(name->addrs);
        name->addrs = mem_dup(job->addrs, job->count * sizeof(*job->addrs));
        name->count = job->count;
        name->has_moved = true;
    }
    return !same;
}

/* NULL: no error. Returns whether it changed. */
static bool take_error(struct resolver_name *name, const char *error)
{
    bool same = error != NULL && name->error != NULL ? strcmp(name->error, error) == 0
                                                     : error == name->error;
    if (!same) {
        mem_free(name->error);
        name->error = error != NULL ? mem_strdup(error) : NULL;
    }
    return !same;
}

/* Returns whether the view of the name changed. */
static bool take_result(struct resolver_name *name, struct resolver_job *job, uint64_t now)
{
    static const char *const partial[] = {"the query for A records failed",
                                          "the query for AAAA records failed"};
    const char *error = NULL;
    bool changed = false;
    ignore_if_disputed(name, job);
    for (size_t family = 0; family < DNS_FAMILIES; family++) {
        name->is_held[family] =
            job->rc == RC_OK ? has_missed(name, job, family) : count_of(name, family) > 0;
        if (name->is_held[family]) {
            error = partial[family];
            continue;
        }
        name->good_ms[family] = now;
        struct resolver_watch *watch;
        DL_FOREACH (name->watches, watch) {
            changed |= watch->expired[family];
            watch->expired[family] = false;
        }
    }
    name->is_partial = job->rc == RC_OK && error != NULL;
    name->is_denied = job->rc == RC_NOT_FOUND && name->dns_failure == NULL;
    if (job->rc != RC_OK) {
        error = name->dns_failure != NULL ? name->dns_failure : job->err.text;
    } else if (!is_srv(name)) {
        changed |= take_addrs(name, job);
    }
    /* A failed query is retried soon even if it has cost no address: it may have hidden some. */
    bool is_complete = error == NULL && name->disputes == 0 && name->outcomes[0] != DNS_FAILED &&
                       name->outcomes[1] != DNS_FAILED;
    name->failures = is_complete ? 0 : name->failures + (name->failures < UINT32_MAX);
    return take_error(name, error) || changed;
}

static void expire(struct resolver_name *name, uint64_t now)
{
    struct resolver_watch *watch;
    DL_FOREACH (name->watches, watch) {
        for (size_t family = 0; family < DNS_FAMILIES; family++) {
            if (expiry_of(watch, family) <= now) {
                watch->expired[family] = true;
                tell(watch);
            }
        }
        if (watch->srv != NULL && srv_set_expiry_ms(watch->srv) <= now) {
            tell(watch);
        }
    }
}

static void finish_regular(struct resolver_name *name, struct resolver_job *job, uint64_t now)
{
    bool changed = take_result(name, job, now) || name->pending;
    name->pending = false;
    if (changed) {
        tell_all(name);
    }
    if (name->watches != NULL) {
        name->look_up_ms = now + with_jitter(name->resolver, interval_of(name));
    }
}

/* Whether the job's result would start the hold of some addresses. */
static bool has_failed(const struct resolver_name *name, const struct resolver_job *job)
{
    bool failed = job->rc != RC_OK;
    for (size_t family = 0; family < DNS_FAMILIES && !failed; family++) {
        failed = !name->is_held[family] && has_missed(name, job, family);
    }
    return failed;
}

/* A failure is ignored, because it could end a hold or slow the retries of regular look-ups. */
static void finish_extra(struct resolver_name *name, struct resolver_job *job, uint64_t now)
{
    if (has_failed(name, job)) {
        return;
    }
    uint32_t failures = name->failures;
    if (take_result(name, job, now)) {
        tell_all(name);
    }
    name->failures = MIN(name->failures, failures);
    if (name->has_moved) { /* no failed connect will report the return of an address that it removed
                            */
        pace_extend(&name->pace, name->look_up_ms);
    }
}

static void finish(struct resolver_name *name, struct resolver_job *job, uint64_t now)
{
    struct lookup_pace *pace = &name->pace;
    /* Once the addresses of a missing name have expired, no connect can fail and prompt again. */
    bool awaits_name = name->is_extra && job->rc != RC_OK;
    name->job = NULL;
    if (name->is_extra && now < name->look_up_ms) {
        finish_extra(name, job, now);
    } else {
        finish_regular(name, job, now);
    }
    pace->last_ms = now;
    pace->has_moved |= name->has_moved;
    if (name->watches == NULL) {
        return;
    }
    if (awaits_name && pace_gap_ms(pace) < shortest_interval(name)) {
        pace_extend(pace, now + 2 * pace_gap_ms(pace)); /* a regular look-up may come between */
    }
    if (job->rc == RC_OK && name->ttl_ms > 0) {
        name->look_up_ms = MIN(name->look_up_ms, now + name->ttl_ms);
    }
    expire(name, now);
    plan(name, now);
}

static void on_done(void *arg, struct resolver_job *job)
{
    struct resolver *resolver = arg;
    struct resolver_name *name = job->name;
    *(job->rc == RC_OK ? &resolver->succeeded : &resolver->failed) += 1;
    if (name != NULL) {
        finish(name, job, time_mono_ms());
    }
    resolver_job_free(job);
    deliver(resolver);
    arm(resolver);
}

static void take_ttl(struct resolver_name *name, uint32_t ttl_s)
{
    uint64_t now = time_mono_ms();
    name->ttl_ms = MAX((uint64_t)ttl_s * 1000, least_ttl_ms(name->resolver));
    if (name->job == NULL) {
        uint64_t wait_ms = name->ttl_ms;
        if (name->is_container) { /* getaddrinfo has finished before that was known */
            wait_ms = MIN(wait_ms, shortest_interval(name));
        }
        name->look_up_ms = MIN(name->look_up_ms, now + wait_ms);
        plan(name, now);
        arm(name->resolver);
    }
}

static void on_answer(void *arg, struct dns_answer *answer)
{
    struct resolver_name *name = arg;
    struct resolver_job *job = name->job;
    name->query = NULL;
    /* While a service restarts, its traffic must not go to a namesake in a later search domain. */
    if (name->is_extra && answer->error == NULL && name->origin != NULL &&
        strcmp(name->origin, answer->origin) != 0) {
        answer->error = "the name has left its search domain";
        answer->has_origin_failed = true;
    }
    bool is_container_gone = name->is_container && answer->error != NULL;
    name->is_server_closed = answer->is_server_closed;
    if (answer->error == NULL ||
        (answer->outcomes[0] != DNS_FAILED && !name->is_extra && !is_container_gone)) {
        mem_free(name->origin);
        name->origin = answer->error == NULL ? mem_strdup(answer->origin) : NULL;
    }
    if (answer->error == NULL) {
        name->is_container =
            !is_only_in_dns(name) && dns_records_are_of_container(&answer->records);
        take_ttl(name, answer->records.ttl_s);
    }
    if (!name->job_awaits_dns) {
        return;
    }
    ASSERT(job != NULL);
    name->job_awaits_dns = false;
    memcpy(name->outcomes, answer->outcomes, sizeof(name->outcomes));
    if (answer->error != NULL && answer->outcomes[0] == DNS_FAILED) {
        name->dns_failure = mem_strdup(answer->error);
    }
    /* Another NSS module may have the name. But when the origin fails, getaddrinfo could replace
     * its addresses with those of another search domain. */
    if (!is_only_in_dns(name) && !answer->has_origin_failed && !is_container_gone &&
        (answer->error != NULL || name->source != NAME_SOURCE_DNS)) {
        name->is_confirmed = name->count > 0 && count_shared(name, answer->records.addrs,
                                                             answer->records.count) == name->count;
        resolver_pool_start(name->resolver->pool, job);
        return;
    }
    if (answer->error != NULL) {
        job->rc = err_set(&job->err, is_container_gone ? RC_NOT_FOUND : RC_IO, "%s", answer->error);
    } else if (is_srv(name)) {
        take_records(name, &answer->records);
    } else {
        resolver_job_settle(job, answer->records.addrs, answer->records.count);
    }
    on_done(name->resolver, job);
}

static void on_moment(struct resolver_name *name, uint64_t now)
{
    if (name->watches == NULL) {
        name_free(name);
        return;
    }
    expire(name, now);
    if (name->job == NULL && name->look_up_ms <= now) {
        look_up(name, false);
    } else if (name->job == NULL && pace_due_ms(&name->pace) <= now &&
               pace_take(&name->pace, &name->resolver->extra_budget_ms, now)) {
        look_up(name, true);
    }
    plan(name, now);
}

static void on_timer(uv_timer_t *timer)
{
    struct resolver *resolver = timer->data;
    uint64_t now = time_mono_ms();
    struct agenda_entry *entry;
    while ((entry = agenda_due(&resolver->agenda, now)) != NULL) {
        on_moment(CONTAINER_OF(entry, struct resolver_name, moment), now);
    }
    deliver(resolver);
    arm(resolver);
}

/* ---- the interface ---- */

struct resolver *resolver_new(uv_loop_t *loop, const struct resolver_ops *ops, void *ctx)
{
    struct resolver *resolver = mem_new(sizeof(*resolver));
    resolver->loop = loop;
    resolver->dns.loop = loop;
    resolver->uses_dns = ops->uses_dns;
    agenda_init(&resolver->agenda);
    rng_init(&resolver->rng, rng_secret_u64());
    (void)uv_timer_init(loop, &resolver->timer); /* cannot fail */
    resolver->timer.data = resolver;
    resolver->pool = resolver_pool_new(loop, ops, ctx, on_done, resolver);
    resolver->holds = 2;
    return resolver;
}

static void release(void *arg)
{
    struct resolver *resolver = arg;
    if (--resolver->holds == 0) {
        mem_free(resolver);
    }
}

static void on_timer_closed(uv_handle_t *handle)
{
    release(handle->data);
}

void resolver_free(struct resolver *resolver)
{
    if (resolver == NULL) {
        return;
    }
    struct resolver_name *name, *next;
    HASH_ITER (hh, resolver->names, name, next) {
        name_free(name);
    }
    agenda_deinit(&resolver->agenda);
    name_sources_deinit(&resolver->sources);
    resolver_pool_stop(resolver->pool, release, resolver);
    uv_close((uv_handle_t *)&resolver->timer, on_timer_closed);
}

struct resolver_watch *resolver_watch(struct resolver *resolver, uint64_t tenant, const char *host,
                                      uint64_t interval_ms, uint64_t hold_ms,
                                      void (*changed)(void *arg), void *arg)
{
    struct resolver_watch *watch = mem_new(sizeof(*watch));
    struct resolver_name *name = NULL;
    HASH_FIND_STR(resolver->names, host, name);
    if (name == NULL) {
        name = mem_new(sizeof(*name));
        name->resolver = resolver;
        size_t len = strcspn(host, SEPARATOR);
        name->key = mem_strdup(host);
        name->host = mem_strndup(host, len);
        if (host[len] != '\0') {
            name->servers = mem_strndup(host + len + 1, strcspn(host + len + 1, SEPARATOR));
        }
        name->pending = true;
        HASH_ADD_KEYPTR(hh, resolver->names, name->key, strlen(name->key), name);
    }
    bool idle = name->watches == NULL;
    watch->name = name;
    watch->tenant = tenant;
    watch->changed = changed;
    watch->arg = arg;
    DL_APPEND(name->watches, watch);
    if (idle) {
        /* New, or nobody looked for a while: what is remembered serves until the answer. */
        name->look_up_ms = time_mono_ms();
    }
    resolver_watch_times(watch, interval_ms, hold_ms);
    return watch;
}

struct resolver_watch *resolver_watch_srv(struct resolver *resolver, uint64_t tenant,
                                          const char *host, uint64_t interval_ms, uint64_t hold_ms,
                                          void (*changed)(void *arg), void *arg)
{
    char *key = mem_printf("%s%s", srv_prefix, host);
    struct resolver_watch *watch =
        resolver_watch(resolver, tenant, key, interval_ms, hold_ms, changed, arg);
    mem_free(key);
    watch->srv =
        srv_set_new(resolver, tenant, watch->name->key + strlen(watch->name->host), changed, arg);
    update_targets(watch);
    return watch;
}

char *resolver_name_at(const char *host, const char *servers, const char *scope)
{
    return mem_printf("%s" SEPARATOR "%s" SEPARATOR "%s", host, servers, scope);
}

const char *resolver_watch_host(const struct resolver_watch *watch)
{
    return watch->name->key + (is_srv(watch->name) ? strlen(srv_prefix) : 0);
}

void resolver_watch_times(struct resolver_watch *watch, uint64_t interval_ms, uint64_t hold_ms)
{
    ASSERT(interval_ms > 0);
    struct resolver_name *name = watch->name;
    uint64_t now = time_mono_ms();
    watch->interval_ms = interval_ms;
    watch->hold_ms = hold_ms;
    update_targets(watch);
    uint64_t due = now + watch_interval_ms(watch);
    /* Without a need no plan: it costs O(watches), and very many may be opened at once. */
    if (name->error != NULL || name->look_up_ms > due || name->watches->next == NULL) {
        name->look_up_ms = MIN(name->look_up_ms, due);
        plan(name, now);
        arm(name->resolver);
    }
}

void resolver_prompt(struct resolver_watch *watch, const struct addr *addr)
{
    struct resolver_name *name = watch->name;
    uint64_t now = time_mono_ms();
    uint64_t due = pace_due_ms(&name->pace);
    pace_prompt(&name->pace, now);
    if (pace_due_ms(&name->pace) != due) {
        plan(name, now);
        arm(name->resolver);
    }
    if (watch->srv != NULL) {
        srv_set_prompt(watch->srv, addr);
    }
}

void resolver_unwatch(struct resolver_watch *watch)
{
    if (watch == NULL) {
        return;
    }
    struct resolver_name *name = watch->name;
    untell(watch);
    srv_set_free(watch->srv);
    DL_DELETE(name->watches, watch);
    mem_free(watch);
    if (name->watches == NULL) {
        plan(name, time_mono_ms());
        arm(name->resolver);
    }
}

void resolver_view(const struct resolver_watch *watch, struct resolver_view *ret_view)
{
    const struct resolver_name *name = watch->name;
    size_t skipped = watch->expired[0] ? count_of(name, 0) : 0;
    *ret_view = (struct resolver_view){
        .pending = name->pending,
        .addrs = name->addrs != NULL ? name->addrs + skipped : NULL,
        .count = name->count - skipped - (watch->expired[1] ? count_of(name, 1) : 0),
        .error = name->error,
        .is_partial = name->is_partial,
        .is_denied = name->is_denied,
    };
    if (watch->srv != NULL) {
        srv_set_view(watch->srv, ret_view);
    }
}

size_t resolver_names(const struct resolver *resolver)
{
    return HASH_COUNT(resolver->names);
}

void resolver_metrics(const struct resolver *resolver, struct buf *out)
{
    text_gauge(out, "skein_dns_names", "DNS names that endpoints use.", resolver_names(resolver));
    text_family(out, "skein_dns_lookups_total", "counter", "Look-ups of names by result.");
    text_sample(out, "skein_dns_lookups_total", TEXT_LABELS("result", "good"), resolver->succeeded);
    text_sample(out, "skein_dns_lookups_total", TEXT_LABELS("result", "failed"), resolver->failed);
}
