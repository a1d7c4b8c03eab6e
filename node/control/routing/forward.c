/*
 * Sets of owners as backends of the data plane, and wishes of its workers; see forward.h.
 */
#include "node/control/routing/forward.h"

#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/control/cluster/membership.h"
#include "node/tls/key_file.h"

#include <stdlib.h>
#include <string.h>
#include <utlist.h>

enum {
    IDLE_CONNECTIONS_MAX = 1024, /* per worker and owner */
    IDLE_MS = 60000,             /* nodes keep connections for longer unless Settings say less */
    WISHES_PER_STEP = 100,       /* 2,000 hosts a second: as fast as hosts move */
    STEP_MS = 50,
    ALARM_SECONDS = 60,
    ALARM_PERCENT = 5,
    ALARM_LEAST = 100, /* requests and connections in that time; fewer say nothing */
};

struct member {
    uint64_t id;
    struct addr data; /* unset: not known */
    bool usable;
    bool is_unreachable; /* over TCP */
    enum proxy_locality locality;
    UT_hash_handle hh;
};

/* Of one name; lives as long as anything of the forward does, so that its counters never fall. */
struct shard {
    char *name;
    char *route;                  /* what stands for the routes of its hosts in metrics and logs */
    struct proxy_forward *counts; /* NULL before a proxy is attached */
    UT_hash_handle hh;
};

struct forward_set {
    struct forward *forward;
    struct shard *shard;
    bool refuse;
    bool is_local;
    bool is_udp;
    size_t refs;
    struct backend *backend; /* NULL before a proxy is attached */
    uint64_t *owners;        /* rising */
    size_t owner_count;
    char *key;
    UT_hash_handle hh;
};

/* Asked for, and not served yet. */
struct pending {
    struct proxy_wish wish;
    struct pending *prev, *next;
};

struct forward {
    const struct forward_ops *ops;
    void *ctx;
    struct proxy *proxy;
    uv_async_t wished;
    uv_timer_t step;       /* runs while wishes_left is less than whole */
    unsigned wishes_left;  /* of this step */
    unsigned handles_open; /* the two above */
    struct member *members;
    struct shard *shards;
    struct forward_set *sets;
    struct pending *pending;

    /* Ends of the last ALARM_SECONDS: what was forwarded, and all. */
    uint64_t forwarded[ALARM_SECONDS];
    uint64_t all[ALARM_SECONDS];
    size_t ticks;
    double share;
    bool alarm;
};

/* ---- sets ---- */

static bool takes_traffic(const struct member *member, bool is_udp)
{
    return member != NULL && member->usable && member->data.sa.sa_family != AF_UNSPEC &&
           (is_udp || !member->is_unreachable);
}

/* The endpoints of a set, from what is known of its owners. */
static void set_fill(struct forward_set *set)
{
    struct forward *forward = set->forward;
    if (forward->proxy == NULL) {
        return;
    }
    struct proxy_endpoint endpoints[FORWARD_OWNERS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < set->owner_count; i++) {
        struct member *member = NULL;
        HASH_FIND(hh, forward->members, &set->owners[i], sizeof(uint64_t), member);
        if (takes_traffic(member, set->is_udp)) {
            endpoints[count++] = (struct proxy_endpoint){
                .addr.ip = member->data,
                .weight = 1,
                .backup = member->locality != LOCALITY_SAME_ZONE,
                .locality = member->locality,
            };
        }
    }
    const struct proxy_backend policy = {
        .proxy_protocol = PROXY_PROTOCOL_HOP,
        .idle_per_endpoint_max = IDLE_CONNECTIONS_MAX,
        .idle_ms = IDLE_MS,
    };
    struct err_info err = {0};
    if (backend_set(forward->proxy, set->backend, &policy, endpoints, count, &err) != RC_OK) {
        log_error("owners keep their old addresses", "shard=%s reason=\"%s\"", set->shard->name,
                  err.text); /* cannot be: they are few */
    }
}

static void set_attach(struct forward_set *set)
{
    struct proxy *proxy = set->forward->proxy;
    if (set->shard->counts == NULL) {
        set->shard->counts = proxy_forward_new(proxy, set->shard->name);
    }
    char *name = mem_printf("(owners)/%s", set->shard->name);
    set->backend = backend_new(proxy, name);
    mem_free(name);
    set_fill(set);
}

static struct shard *shard_get(struct forward *forward, const char *name)
{
    struct shard *shard = NULL;
    HASH_FIND_STR(forward->shards, name, shard);
    if (shard == NULL) {
        shard = mem_new(sizeof(*shard));
        shard->name = mem_strdup(name);
        shard->route = mem_printf("(forwarded)/%s", name);
        HASH_ADD_KEYPTR(hh, forward->shards, shard->name, strlen(shard->name), shard);
    }
    return shard;
}

/* Shard, mode and owners as one text; mem_free. */
static char *make_key(const struct forward_place *place, const uint64_t *owners, size_t count)
{
    struct buf key;
    buf_init(&key, 4096);
    (void)buf_printf(&key, "%s %d%d%d ", place->shard, place->refuse, place->is_local,
                     place->is_udp);
    for (size_t i = 0; i < count; i++) {
        (void)buf_printf(&key, "%llx,", (unsigned long long)owners[i]);
    }
    ASSERT(!key.full); /* a shard's name and FORWARD_OWNERS_MAX ids are shorter */
    return buf_take(&key, NULL);
}

struct forward_set *forward_take(struct forward *forward, const struct forward_place *place)
{
    uint64_t owners[FORWARD_OWNERS_MAX];
    size_t count = MIN(place->owner_count, (size_t)FORWARD_OWNERS_MAX);
    if (count != 0) {
        memcpy(owners, place->owners, count * sizeof(*owners));
        qsort(owners, count, sizeof(*owners), member_ids_compare);
    }
    char *key = make_key(place, owners, count);
    struct forward_set *set = NULL;
    HASH_FIND_STR(forward->sets, key, set);
    if (set != NULL) {
        mem_free(key);
        set->refs++;
        return set;
    }
    set = mem_new(sizeof(*set));
    set->forward = forward;
    set->shard = shard_get(forward, place->shard);
    set->refuse = place->refuse;
    set->is_local = place->is_local;
    set->is_udp = place->is_udp;
    set->refs = 1;
    set->owners = mem_array(count, sizeof(*set->owners));
    set->owner_count = count;
    if (count != 0) {
        memcpy(set->owners, owners, count * sizeof(*owners));
    }
    set->key = key;
    HASH_ADD_KEYPTR(hh, forward->sets, set->key, strlen(set->key), set);
    if (forward->proxy != NULL) {
        set_attach(set);
    }
    return set;
}

static void set_free(struct forward *forward, struct forward_set *set)
{
    HASH_DEL(forward->sets, set);
    if (set->backend != NULL) {
        backend_unref(forward->proxy, set->backend);
    }
    mem_free(set->owners);
    mem_free(set->key);
    mem_free(set);
}

void forward_put(struct forward *forward, struct forward_set *set)
{
    if (set != NULL && --set->refs == 0) {
        set_free(forward, set);
    }
}

static void refill_sets(struct forward *forward, uint64_t id)
{
    struct forward_set *set, *next;
    HASH_ITER (hh, forward->sets, set, next) {
        if (bsearch(&id, set->owners, set->owner_count, sizeof(id), member_ids_compare) != NULL) {
            set_fill(set);
        }
    }
}

void forward_member(struct forward *forward, uint64_t id, const struct addr *data, bool usable)
{
    struct member *member = NULL;
    struct addr known = data != NULL ? *data : (struct addr){0};
    HASH_FIND(hh, forward->members, &id, sizeof(id), member);
    if (member == NULL && data == NULL) {
        return;
    }
    if (member == NULL) {
        member = mem_new(sizeof(*member));
        member->id = id;
        HASH_ADD(hh, forward->members, id, sizeof(member->id), member);
    } else if (data != NULL && member->usable == usable &&
               addr_compare(&member->data, &known) == 0) {
        return;
    }
    member->data = known;
    member->usable = usable;
    if (data == NULL) {
        HASH_DEL(forward->members, member);
        mem_free(member);
    }
    refill_sets(forward, id);
}

void forward_member_locality(struct forward *forward, uint64_t id, enum proxy_locality locality)
{
    struct member *member = NULL;
    HASH_FIND(hh, forward->members, &id, sizeof(id), member);
    if (member != NULL && member->locality != locality) {
        member->locality = locality;
        refill_sets(forward, id);
    }
}

void forward_member_reachable(struct forward *forward, uint64_t id, bool is_reachable)
{
    struct member *member = NULL;
    HASH_FIND(hh, forward->members, &id, sizeof(id), member);
    if (member != NULL && member->is_unreachable == is_reachable) {
        member->is_unreachable = !is_reachable;
        refill_sets(forward, id);
    }
}

bool forward_can_use(const struct forward *forward, uint64_t id)
{
    struct member *member = NULL;
    HASH_FIND(hh, forward->members, &id, sizeof(id), member);
    return takes_traffic(member, false);
}

/* ---- hosts and ports ---- */

int forward_host(struct forward *forward, struct forward_set *set, uint64_t table, const char *host,
                 unsigned kinds, const struct proxy_timeouts *timeouts, struct proxy_names identity,
                 struct err_info *err)
{
    ASSERT(forward->proxy != NULL);
    const struct proxy_target target = {.backend = set->backend, .weight = 1};
    const struct proxy_rule rule = {
        .route = set->shard->route,
        .path = "/",
        .path_type = PATH_PREFIX,
        .targets = &target,
        .target_count = 1,
        .timeouts = timeouts != NULL ? *timeouts : (struct proxy_timeouts){0},
        .tls = {.termination = (kinds & FORWARD_TLS) != 0 ? PROXY_PASSTHROUGH : PROXY_PLAIN},
        .forward = set->shard->counts,
        .forward_refuse = set->refuse,
        .exposure = set->is_local ? PROXY_EXPOSED_DIRECTLY : PROXY_EXPOSED,
        .forward_identity = identity,
    };
    return proxy_host_set(forward->proxy, table, host, &rule, 1, NULL, err);
}

void forward_tcp(struct forward_set *set, struct proxy_tcp *route, struct proxy_target *target)
{
    *target = (struct proxy_target){.backend = set->backend, .weight = 1};
    route->targets = target;
    route->target_count = 1;
    route->forward = set->shard->counts;
    route->forward_refuse = set->refuse;
}

/* ---- keys ---- */

/* ---- wishes ---- */

static int activate(struct forward *forward, const struct proxy_wish *wish)
{
    if (forward->ops == NULL) {
        return RC_UNSUPPORTED;
    }
    uint32_t port_key = wish->port + (wish->is_udp != 0 ? (uint32_t)PORT_UDP : 0);
    return wish->host[0] != '\0' ? forward->ops->activate_host(forward->ctx, wish->host)
                                 : forward->ops->activate_tcp(forward->ctx, port_key);
}

/* False: it is not settled yet. */
static bool settle(struct forward *forward, const struct proxy_wish *wish)
{
    int rc = activate(forward, wish);
    if (rc == RC_AGAIN) {
        return false;
    }
    static struct log_limit limit;
    uint32_t suppressed;
    if (rc != RC_OK && log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("cannot serve other nodes' hosts on demand", "host=%s port=%u reason=\"%s\"",
                 wish->host, wish->port, rc_text(rc));
    }
    proxy_answer_wish(forward->proxy, wish, rc == RC_OK);
    return true;
}

static void on_step(uv_timer_t *timer);

/* As many as the step allows; the others wait for the next one. */
static void serve_wishes(struct forward *forward)
{
    struct proxy_wish wish;
    while (forward->wishes_left != 0 && forward->proxy != NULL &&
           proxy_take_wish(forward->proxy, &wish)) {
        forward->wishes_left--;
        if (!settle(forward, &wish)) {
            struct pending *pending = mem_new(sizeof(*pending));
            pending->wish = wish;
            DL_APPEND(forward->pending, pending);
        }
    }
    if (forward->wishes_left != WISHES_PER_STEP &&
        !uv_is_active((const uv_handle_t *)&forward->step)) {
        (void)uv_timer_start(&forward->step, on_step, STEP_MS, 0); /* cannot fail */
    }
}

static void on_step(uv_timer_t *timer)
{
    struct forward *forward = timer->data;
    forward->wishes_left = WISHES_PER_STEP;
    serve_wishes(forward);
}

static void on_wished(uv_async_t *async)
{
    serve_wishes(async->data);
}

void forward_activated(struct forward *forward)
{
    struct pending *pending, *next;
    DL_FOREACH_SAFE (forward->pending, pending, next) {
        if (settle(forward, &pending->wish)) {
            DL_DELETE(forward->pending, pending);
            mem_free(pending);
        }
    }
}

void forward_wished_mt(void *forward)
{
    struct forward *self = forward;
    (void)uv_async_send(&self->wished); /* any thread; the handle is open as long as workers are */
}

/* ---- how much ---- */

void forward_tick(struct forward *forward)
{
    if (forward->proxy == NULL || forward->shards == NULL) {
        return;
    }
    size_t at = forward->ticks % ALARM_SECONDS;
    uint64_t forwarded, all;
    proxy_forward_share(forward->proxy, &forwarded, &all);
    if (forward->ticks == 0) { /* the window begins here */
        for (size_t i = 0; i < ALARM_SECONDS; i++) {
            forward->forwarded[i] = forwarded;
            forward->all[i] = all;
        }
    }
    uint64_t of = all - forward->all[at];
    uint64_t part = forwarded - MIN(forwarded, forward->forwarded[at]);
    forward->forwarded[at] = forwarded;
    forward->all[at] = all;
    forward->ticks++;
    forward->share = of != 0 ? (double)part / (double)of : 0;
    bool alarm = of >= ALARM_LEAST && part * 100 > of * ALARM_PERCENT;
    if (alarm && !forward->alarm) {
        log_warn("a large share of traffic is forwarded to other nodes: the load balancer in front "
                 "does not route to owners",
                 "percent=%.1f", forward->share * 100);
    }
    forward->alarm = alarm;
}

void forward_metrics(struct forward *forward, struct buf *out)
{
    if (forward->shards == NULL) {
        return;
    }
    text_gauge_real(
        out, "skein_forward_share",
        "Fraction of the last minute's requests and connections that was forwarded to other nodes.",
        forward->share);
    text_gauge(out, "skein_forward_alarm", "1 if skein_forward_share is above 0.05.",
               forward->alarm ? 1 : 0);
}

/* ---- life ---- */

struct forward *forward_new(uv_loop_t *loop, const struct forward_ops *ops, void *ctx)
{
    struct forward *forward = mem_new(sizeof(*forward));
    forward->ops = ops;
    forward->ctx = ctx;
    int rc = uv_async_init(loop, &forward->wished, on_wished);
    ASSERT(rc == 0);
    (void)uv_timer_init(loop, &forward->step); /* cannot fail */
    forward->wished.data = forward->step.data = forward;
    forward->wishes_left = WISHES_PER_STEP;
    forward->handles_open = 2;
    return forward;
}

void forward_attach(struct forward *forward, struct proxy *proxy)
{
    forward->proxy = proxy;
    struct forward_set *set, *next;
    HASH_ITER (hh, forward->sets, set, next) {
        set_attach(set);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct forward *forward = handle->data;
    if (--forward->handles_open == 0) {
        mem_free(forward);
    }
}

void forward_free(struct forward *forward)
{
    if (forward == NULL) {
        return;
    }
    struct forward_set *set, *next_set;
    HASH_ITER (hh, forward->sets, set, next_set) {
        set_free(forward, set);
    }
    struct shard *shard, *next_shard;
    HASH_ITER (hh, forward->shards, shard, next_shard) {
        HASH_DEL(forward->shards, shard);
        proxy_forward_unref(shard->counts);
        mem_free(shard->name);
        mem_free(shard->route);
        mem_free(shard);
    }
    HASH_FREE_ALL(forward->members, mem_free);
    struct pending *pending, *next_pending;
    DL_FOREACH_SAFE (forward->pending, pending, next_pending) {
        mem_free(pending);
    }
    forward->proxy = NULL;
    uv_close((uv_handle_t *)&forward->wished, on_closed);
    uv_close((uv_handle_t *)&forward->step, on_closed);
}
