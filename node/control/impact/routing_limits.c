/*
 * Counts how much a list of changes grows each limited set.
 */
#include "node/control/impact/impact.h"

#include "admin/server/admin.h"
#include "node/base/capability.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/vip/claims/claim.h"
#include "proto/compat/features.h"
#include "proto/validate/admin_auth.h"
#include "proto/validate/dns_zone.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { FIRST_RELEASE_SET_MAX = 4096 }; /* routes of a host, or endpoints of a Backend */

struct limited_set {
    char *name; /* "host shop.example.com" */
    const struct kind *kind;
    size_t limit;
    size_t stored;
    ptrdiff_t growth;
    UT_hash_handle hh;
};

/* Finds or adds the set. A new set has no limit yet. Takes the name. */
static struct limited_set *use_set(struct limited_set **sets, const struct kind *kind, char *name)
{
    struct limited_set *set = NULL;
    HASH_FIND_STR(*sets, name, set);
    if (set != NULL) {
        mem_free(name);
        return set;
    }
    set = mem_new(sizeof(*set));
    set->name = name;
    set->kind = kind;
    HASH_ADD_KEYPTR(hh, *sets, name, strlen(name), set);
    return set;
}

/*
 * Routes that lost the host to another namespace do not count against its owner. Otherwise any
 * tenant could use up the limit of any host.
 */
static struct limited_set *use_route_set(struct limited_set **sets, const char *host,
                                         const char *route_id)
{
    struct limited_set *set = use_set(
        sets, kind_by_name("Route"),
        mem_printf("host %s in namespace %.*s", host, (int)strcspn(route_id, "/"), route_id));
    set->limit = HOST_ROUTES_MAX;
    return set;
}

/* Counts all namespaces of a host in one pass, once per write. */
static void count_stored_routes(struct limited_set **sets, const struct host *host,
                                const char *label)
{
    if (host == NULL || host->routes == NULL ||
        use_route_set(sets, label, host->routes->id)->stored != 0) {
        return;
    }
    struct limited_set *set = NULL;
    const char *previous = "";
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        if (set == NULL || !admission_same_namespace(route->id, previous)) {
            set = use_route_set(sets, label, route->id);
            previous = route->id;
        }
        set->stored++;
    }
}

static void count_route(const struct routing *routing, const struct object *route, const char *host,
                        int growth, struct limited_set **sets)
{
    const char *names[ROUTE_LISTENERS_MAX];
    size_t count = route_table_names(route_spec(route), names);
    for (size_t i = 0; i < count; i++) {
        const struct route_table *table = table_find(routing, names[i]);
        char *label =
            names[i] != NULL ? mem_printf("%s on Listener %s", host, names[i]) : mem_strdup(host);
        if (table != NULL || names[i] == NULL) {
            count_stored_routes(sets, host_find(routing, table, host), label);
        }
        use_route_set(sets, label, route->id)->growth += growth;
        mem_free(label);
    }
}

static void count_object(const struct routing *routing, const struct objects *objects,
                         const struct object *object, int growth, struct limited_set **sets)
{
    const struct kind *kind = object->kind;
    const char *namespace_ = object->message->metadata->namespace_;
    struct limited_set *set = NULL;
    char key[OBJECT_ID_MAX + 1];
    if (kind->descriptor == &skein__route__descriptor) {
        for (size_t number = 0; number <= route_spec(object)->n_aliases; number++) {
            if (routing_host_of(routing, object, number, key)) {
                count_route(routing, object, key, growth, sets);
            }
        }
        return;
    }
    if (kind->descriptor == &skein__listener__descriptor) {
        set = use_set(sets, kind, mem_strdup("this cluster"));
        set->stored = objects_count(objects, kind);
        set->limit = LISTENER_OBJECTS_MAX;
    } else if (kind->descriptor == &skein__endpoint__descriptor &&
               endpoint_spec(object)->backend != NULL) {
        const struct pool *pool = NULL;
        (void)snprintf(key, sizeof(key), "%s/%s", namespace_, endpoint_spec(object)->backend);
        HASH_FIND_STR(routing->pools, key, pool);
        set = use_set(sets, kind, mem_printf("Backend %s", key));
        set->stored = pool != NULL ? pool->endpoint_count : 0;
        set->limit = ENDPOINTS_MAX;
    } else if (kind->descriptor == &skein__virtual_address__descriptor) {
        set = use_set(sets, kind, mem_strdup("the cluster"));
        set->stored = objects_count(objects, kind);
        set->limit = CLAIM_VIPS_MAX;
    } else if (kind->descriptor == &skein__dns_zone__descriptor) {
        set = use_set(sets, kind, mem_strdup("the cluster"));
        set->stored = objects_count(objects, kind);
        set->limit = DNS_ZONES_MAX;
    } else {
        return;
    }
    set->growth += growth;
}

static int check_set(const struct limited_set *set, const struct member_version *oldest,
                     struct err_info *err)
{
    size_t size = set->stored + (size_t)set->growth;
    if (size > set->limit) {
        return err_set(err, RC_INVALID, "%s would have %zu %s objects; the limit is %zu", set->name,
                       size, set->kind->name, set->limit);
    }
    if (size > FIRST_RELEASE_SET_MAX && oldest != NULL &&
        !version_supports(oldest->version, CAPABILITY_LARGE_SETS)) {
        return err_set(err, RC_INVALID,
                       "%s would have %zu %s objects; the limit is %d while member %s runs %s",
                       set->name, size, set->kind->name, FIRST_RELEASE_SET_MAX, oldest->name,
                       oldest->version);
    }
    return RC_OK;
}

static int check_required_hsts(const struct routing *routing, const struct object *object,
                               struct err_info *err)
{
    char host[OBJECT_ID_MAX + 1];
    if (object->kind->descriptor != &skein__route__descriptor) {
        return RC_OK;
    }
    int rc = RC_OK;
    for (size_t number = 0; rc == RC_OK && number <= route_spec(object)->n_aliases; number++) {
        if (routing_host_of(routing, object, number, host)) {
            rc = host_policy_check_hsts(settings_spec_of(routing), host, route_spec(object), err);
        }
    }
    return rc != RC_OK ? err_prefix(err, rc, "Route %s breaks Settings.requiredHsts", object->id)
                       : RC_OK;
}

/* The application of such a route already holds tokens, and the route would be closed. */
static int check_admin_audiences(const struct routing *routing, const struct object *object,
                                 struct err_info *err)
{
    const Skein__AdminAuth *auth =
        object->kind->descriptor == &skein__settings__descriptor ? admin_auth_of(object) : NULL;
    const char *route = auth != NULL ? routing_find_exposing_route(routing, auth) : NULL;
    if (route == NULL) {
        return RC_OK;
    }
    return err_set(err, RC_INVALID,
                   "spec.adminAuth: Route %.100s gives tokens for one of these audiences to its "
                   "endpoints; register a client for the admin API alone, or list the Route in "
                   "adminAuth.routes if it leads to the dashboard",
                   route);
}

int routing_limits_add(struct limited_set **sets, const struct routing *routing,
                       const struct objects *objects, const struct admin_change *change,
                       struct err_info *err)
{
    const struct object next = {
        .kind = change->kind, .id = change->id, .message = unconst(change->message)};
    const struct object *stored = objects_find(objects, next.kind, next.id);
    if (stored != NULL) {
        count_object(routing, objects, stored, -1, sets);
    }
    if (next.message == NULL) {
        return RC_OK;
    }
    count_object(routing, objects, &next, 1, sets);
    int rc = check_required_hsts(routing, &next, err);
    return rc != RC_OK ? rc : check_admin_audiences(routing, &next, err);
}

int routing_limits_check(const struct limited_set *sets, const struct member_version *oldest,
                         struct err_info *err)
{
    int rc = RC_OK;
    for (const struct limited_set *set = sets; rc == RC_OK && set != NULL; set = set->hh.next) {
        rc = set->growth > 0 ? check_set(set, oldest, err) : RC_OK;
    }
    return rc;
}

static void set_free(struct limited_set *set)
{
    mem_free(set->name);
    mem_free(set);
}

void routing_limits_free(struct limited_set *sets)
{
    HASH_FREE_ALL(sets, set_free);
}
