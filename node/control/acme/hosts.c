/*
 * The index of hosts and routes with automatic certificates; see schedule.h.
 */
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/job.h"
#include "node/control/acme/schedule.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_tls.h"
#include "proto/validate/route_address.h"

enum {
    SLICE_MS = 5,
    /* Some inputs send no event, such as the wall clock and the users of a Certificate. Hosts are
     * therefore also examined in turn, at most 100 per second on average. */
    ROUND_MIN_MS = 1000,
    ROUND_PER_HOST_MS = 10,
};

/* ---- changes ---- */

static struct acme_host *find_host(const struct acme *acme, const char *name)
{
    struct acme_host *host = NULL;
    HASH_FIND_STR(acme->hosts, name, host);
    return host;
}

static void add_namespace(struct acme_host *host, const char *namespace_)
{
    for (size_t i = 0; i < host->namespace_count; i++) {
        if (strcmp(host->namespaces[i], namespace_) == 0) {
            return;
        }
    }
    host->namespaces = mem_grow(host->namespaces, host->namespace_count + 1, sizeof(char *));
    host->namespaces[host->namespace_count++] = mem_strdup(namespace_);
}

void acme_host_touch(struct acme *acme, const char *name, const char *namespace_)
{
    struct acme_host *host = find_host(acme, name);
    if (host == NULL) {
        size_t len = strlen(name);
        host = mem_new(sizeof(*host) + len + 1);
        memcpy(host->name, name, len + 1);
        host->number = acme->host_number++;
        HASH_ADD_KEYPTR(hh, acme->hosts, host->name, (unsigned)len, host);
    }
    if (namespace_ != NULL) {
        add_namespace(host, namespace_);
    }
    host->has_changed = true;
    agenda_set(&acme->timers, &host->timer, 0);
}

void acme_host_marked(void *acme, const char *name)
{
    struct acme *self = acme;
    acme_forget_claims(self);
    if (self->routes == NULL && self->hosts == NULL) {
        return;
    }
    acme_host_touch(self, name, NULL);
    char wildcard[NAME_LONG_MAX_BYTES + 2];
    (void)snprintf(wildcard, sizeof(wildcard), "*%s", name + strcspn(name, "."));
    struct acme_host *above = find_host(self, wildcard);
    if (above != NULL) {
        /* Its examination reads all hosts, so many changes share one. */
        uint64_t due_ms = time_mono_ms() + ROUND_MIN_MS;
        above->has_changed = true;
        agenda_set(&self->timers, &above->timer, MIN(above->timer.due, due_ms));
    }
}

void acme_hosts_touch(struct acme *acme, bool only_due)
{
    for (struct acme_host *host = acme->hosts; host != NULL; host = host->hh.next) {
        if (host->is_due || !only_due) {
            host->has_changed = true;
            host->check_ms = 0;
            agenda_set(&acme->timers, &host->timer, MIN(host->timer.due, UINT64_C(1)));
        }
    }
}

/* ---- routes ---- */

struct acme_route *acme_route_find(const struct acme *acme, const char *id)
{
    struct acme_route *route = NULL;
    HASH_FIND_STR(acme->routes, id, route);
    return route;
}

static void touch_route(struct acme *acme, struct acme_route *route)
{
    if (!agenda_has(&route->changed)) {
        agenda_set(&acme->changed_routes, &route->changed, time_mono_ns());
    }
}

static void count_route(struct acme *acme, const struct acme_route *route, bool adds)
{
    if (!route->is_request) {
        acme->route_counts[route->state] += adds ? 1 : UINT64_MAX;
    }
}

static void remove_route(struct acme *acme, struct acme_route *route)
{
    if (route == NULL) {
        return;
    }
    acme->address_routes -= route->orders_address;
    count_route(acme, route, false);
    acme_route_clear_error(acme, route);
    agenda_clear(&acme->changed_routes, &route->changed);
    HASH_DEL(acme->routes, route);
    mem_free(route->namespace_);
    mem_free(route);
}

static struct acme_route *use_route(struct acme *acme, const char *id, bool is_request)
{
    struct acme_route *route = acme_route_find(acme, id);
    if (route == NULL) {
        size_t len = strlen(id);
        route = mem_new(sizeof(*route) + len + 1);
        memcpy(route->id, id, len + 1);
        route->namespace_ = mem_strndup(id, strcspn(id, "/"));
        route->is_request = is_request;
        count_route(acme, route, true);
        HASH_ADD_KEYPTR(hh, acme->routes, route->id, (unsigned)len, route);
    }
    touch_route(acme, route);
    return route;
}

void acme_route_changed(struct acme *acme, const char *id, const Skein__RouteSpec *spec)
{
    acme_forget_claims(acme);
    if (spec == NULL || !acme_is_requested(spec)) {
        remove_route(acme, acme_route_find(acme, id));
        return;
    }
    struct acme_route *route = use_route(acme, id, false);
    acme->address_routes -= route->orders_address;
    route->uses_cluster_ca = !spec->tls->acme;
    route->orders_address = spec->tls->acme && route_has_address_host(spec);
    acme->address_routes += route->orders_address;
}

void acme_request_track(struct acme *acme, const char *id, bool exists)
{
    if (exists) {
        (void)use_route(acme, id, true);
    } else {
        remove_route(acme, acme_route_find(acme, id));
    }
}

static struct acme_route *find_request(const struct acme *acme, const char *namespace_,
                                       const char *name)
{
    if (name[0] != ACME_REQUEST_MARK) {
        return NULL;
    }
    char id[ACME_ID_SIZE];
    (void)snprintf(id, sizeof(id), "%s/%s", namespace_, name);
    return acme_route_find(acme, id);
}

static void examine_route(struct acme *acme, struct acme_route *route)
{
    agenda_clear(&acme->changed_routes, &route->changed);
    const Skein__RouteSpec *spec = route->is_request ? NULL : acme_route_spec(acme, route->id);
    for (size_t i = 0; spec != NULL && i <= spec->n_aliases; i++) {
        const struct route *entry =
            route_entry(acme->control->routing, route->id, acme_host_at(spec, i));
        if (entry != NULL && find_host(acme, entry->host->name) == NULL) {
            acme_host_touch(acme, entry->host->name, NULL);
        }
    }
    count_route(acme, route, false);
    acme_route_update(acme, route);
    count_route(acme, route, true);
}

/* ---- hosts ---- */

bool acme_host_target(const struct acme *acme, const char *name, const char *namespace_,
                      struct acme_target *ret_target)
{
    const struct acme_route *request = find_request(acme, namespace_, name);
    if (request != NULL) {
        acme_target_of(acme, request->id, NULL, ret_target);
        return ret_target->denial == NULL;
    }
    /* The routes of one table and one kind of CA have the same result. */
    const struct host *tried[2] = {NULL, NULL};
    ACME_EACH_ROUTE(acme->control->routing, name, entry)
    {
        const struct acme_route *route = entry->admitted ? acme_route_find(acme, entry->id) : NULL;
        if (route != NULL && !entry->refused && tried[route->uses_cluster_ca] != entry->host &&
            strcmp(route->namespace_, namespace_) == 0) {
            tried[route->uses_cluster_ca] = entry->host;
            acme_target_of(acme, route->id, name, ret_target);
            if (ret_target->denial == NULL) {
                return true;
            }
        }
    }
    return acme_demand_target(acme, name, ret_target) && ret_target->denial == NULL &&
           strcmp(ret_target->namespace_, namespace_) == 0;
}

/* Drops the namespaces without a record or request, and adds those with a route or approval. */
static void update_namespaces(struct acme *acme, struct acme_host *host)
{
    for (size_t i = host->namespace_count; i-- > 0;) {
        if (find_request(acme, host->namespaces[i], host->name) == NULL &&
            acme_cleanup_time(acme, host->namespaces[i], host->name, NULL) == UINT64_MAX) {
            mem_free(host->namespaces[i]);
            host->namespaces[i] = host->namespaces[--host->namespace_count];
        }
    }
    ACME_EACH_ROUTE(acme->control->routing, host->name, entry)
    {
        const struct acme_route *route = acme_route_find(acme, entry->id);
        if (route != NULL) {
            add_namespace(host, route->namespace_);
        }
    }
    struct acme_target target;
    bool is_approved = acme_demand_target(acme, host->name, &target);
    acme_demand_note(acme, host, is_approved ? &target : NULL);
    if (is_approved) {
        add_namespace(host, target.namespace_);
    }
}

static void touch_routes(struct acme *acme, const struct acme_host *host)
{
    for (size_t i = 0; i < host->namespace_count; i++) {
        struct acme_route *request = find_request(acme, host->namespaces[i], host->name);
        if (request != NULL) {
            touch_route(acme, request);
        }
    }
    ACME_EACH_ROUTE(acme->control->routing, host->name, entry)
    {
        struct acme_route *route = acme_route_find(acme, entry->id);
        if (route != NULL) {
            touch_route(acme, route);
        }
    }
}

/* Withdraws the results of the last examination, except the timer and the place in a lane. */
static void reset_host(struct acme *acme, struct acme_host *host)
{
    agenda_clear(&acme->cleanups, &host->cleanup);
    if (host->checker != NULL) {
        agenda_clear(&host->checker->renewal_checks, &host->renewal_check);
        host->checker = NULL;
    }
    dns01_forget_writer(acme, host);
    acme->account_users -= host->wants_account;
    host->wants_account = host->is_due = false;
}

static void free_host(struct acme *acme, struct acme_host *host)
{
    reset_host(acme, host);
    acme_demand_note(acme, host, NULL);
    acme_queue_set(acme, host, &(const struct acme_plan){.work = ACME_WORK_NONE});
    agenda_clear(&acme->timers, &host->timer);
    HASH_DEL(acme->hosts, host);
    for (size_t i = 0; i < host->namespace_count; i++) {
        mem_free(host->namespaces[i]);
    }
    mem_free(host->namespaces);
    mem_free(host);
}

/* Returns when the result may change. */
static uint64_t examine_target(struct acme *acme, struct acme_host *host, struct acme_plan *plan)
{
    const struct acme_target *target = &plan->target;
    uint64_t now_ms = time_wall_ms();
    uint64_t check_ms = renewal_check_time(acme, target, now_ms);
    if (check_ms != UINT64_MAX && host->checker == NULL) {
        host->checker = unconst(target->issued_by);
        agenda_set(&host->checker->renewal_checks, &host->renewal_check, check_ms);
    }
    host->wants_account |= target->issuer != NULL;
    host->has_changed |= target->cover[0] != '\0'; /* the cover sends no event */
    if (now_ms < target->renew_ms) {
        return target->renew_ms;
    }
    host->is_due = true;
    uint64_t wake_ms = dns01_note_writer(acme, host, target);
    uint64_t work_ms = host->job == NULL ? acme_plan_work(acme, host, plan) : UINT64_MAX;
    return MIN(wake_ms, work_ms);
}

void acme_host_examine(struct acme *acme, struct acme_host *host, struct acme_plan *ret_plan)
{
    ret_plan->work = ACME_WORK_NONE;
    update_namespaces(acme, host);
    if (host->namespace_count == 0 && host->job == NULL) {
        free_host(acme, host);
        return;
    }
    bool was_due = host->is_due;
    reset_host(acme, host);
    uint64_t now_ms = time_wall_ms();
    uint64_t wake_ms =
        now_ms + ROUND_MIN_MS + (uint64_t)HASH_COUNT(acme->hosts) * ROUND_PER_HOST_MS;
    uint64_t cleanup_ms = UINT64_MAX;
    for (size_t i = 0; i < host->namespace_count; i++) {
        struct acme_plan plan = {.work = ACME_WORK_NONE};
        bool is_wanted = acme_host_target(acme, host->name, host->namespaces[i], &plan.target);
        uint64_t time_ms = is_wanted ? examine_target(acme, host, &plan) : UINT64_MAX;
        wake_ms = MIN(wake_ms, time_ms);
        time_ms = acme_cleanup_time(acme, host->namespaces[i], host->name,
                                    is_wanted ? &plan.target : NULL);
        cleanup_ms = MIN(cleanup_ms, time_ms);
        if (plan.work < ret_plan->work) {
            *ret_plan = plan;
        }
    }
    acme->account_users += host->wants_account;
    acme_queue_set(acme, host, ret_plan);
    agenda_set(&acme->timers, &host->timer, time_mono_ms() + 1 + wake_ms - MIN(wake_ms, now_ms));
    if (host->job != NULL) {
        host->job->may_be_unwanted = true;
    } else if (cleanup_ms != UINT64_MAX) {
        agenda_set(&acme->cleanups, &host->cleanup, cleanup_ms);
    }
    /* Neither do the claims on the hosts of a request. */
    if (host->has_changed || host->is_due != was_due || host->name[0] == ACME_REQUEST_MARK) {
        touch_routes(acme, host);
    }
    host->has_changed = false;
}

bool acme_hosts_turn(struct acme *acme)
{
    uint64_t start_ms = time_mono_ms();
    do {
        struct routing_mark mark = routing_mark(acme->control->routing);
        struct agenda_entry *timer = agenda_due(&acme->timers, start_ms);
        struct agenda_entry *changed = agenda_first(&acme->changed_routes);
        struct acme_plan plan;
        if (timer != NULL) {
            acme_host_examine(acme, CONTAINER_OF(timer, struct acme_host, timer), &plan);
        } else if (changed != NULL) {
            examine_route(acme, CONTAINER_OF(changed, struct acme_route, changed));
        } else {
            return true;
        }
        routing_release(acme->control->routing, mark);
    } while (time_mono_ms() < start_ms + SLICE_MS);
    return false;
}

void acme_hosts_free(struct acme *acme)
{
    for (struct acme_host *host = acme->hosts, *next = NULL; host != NULL; host = next) {
        next = host->hh.next;
        free_host(acme, host);
    }
    for (struct acme_route *route = acme->routes, *next = NULL; route != NULL; route = next) {
        next = route->hh.next;
        remove_route(acme, route);
    }
    agenda_deinit(&acme->timers);
    agenda_deinit(&acme->cleanups);
    agenda_deinit(&acme->changed_routes);
    for (size_t i = 0; i < ACME_WORK_NONE; i++) {
        agenda_deinit(&acme->queues[i]);
    }
    for (size_t i = 0; i < ACME_CAS_MAX; i++) {
        agenda_deinit(&acme->issuers[i].renewal_checks);
    }
}
