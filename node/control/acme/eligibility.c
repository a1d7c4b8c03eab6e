/*
 * Which routes may order certificates.
 */
#include "node/control/acme/acme.h"

#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_tls.h"
#include "proto/claims.h"
#include "proto/validate/acme.h"

#include <string.h>

static bool same_namespace(const struct object *left, const struct object *right)
{
    return strcmp(left->message->metadata->namespace_, right->message->metadata->namespace_) == 0;
}

/* Iterates over route tables. The built-in table, NULL, is the start and the end. */
static const struct route_table *next_table(const struct routing *routing,
                                            const struct route_table *table)
{
    return table == NULL ? routing->tables.by_name : table->hh.next;
}

const struct route *acme_next_route(const struct routing *routing, const char *host_name,
                                    const struct route *route)
{
    if (route != NULL && route->next != NULL) {
        return route->next;
    }
    const struct route_table *table = route != NULL ? route->host->table : NULL;
    const struct host *host = route != NULL ? NULL : host_find(routing, NULL, host_name);
    while ((host == NULL || host->routes == NULL) && (table = next_table(routing, table)) != NULL) {
        host = host_find(routing, table, host_name);
    }
    return host != NULL ? host->routes : NULL;
}

static uint64_t claim_age(const struct route *route)
{
    return claims_of_host(route_object(route), route_extra(route)->host_number)
        .hlc[CLAIM_ON_TARGET];
}

const struct route *acme_oldest_claim(const struct host *host, const struct route *oldest)
{
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->admitted && claim_age(route) < claim_age(oldest)) {
            oldest = route;
        }
    }
    return oldest;
}

/* What each route of a host needs to know about all the others. */
struct host_claims {
    UT_hash_handle hh;
    const struct host *host;
    const struct route *decider; /* of TLS; may be NULL */
    const struct route *oldest;  /* NULL: no route is admitted */
    uint64_t age;                /* of `oldest` */
    json_t *public_namespaces;   /* {namespace: true} for the admitted routes with tls.acme */
    bool is_final;               /* the admission of the routes was complete */
};

enum { CACHED_HOSTS_MAX = 1024 };

void acme_forget_claims(struct acme *acme)
{
    struct host_claims *claims = acme->claims;
    HASH_CLEAR(hh, acme->claims);
    while (claims != NULL) {
        struct host_claims *next = claims->hh.next;
        json_decref(claims->public_namespaces);
        mem_free(claims);
        claims = next;
    }
}

static void read_claims(const struct acme *acme, struct host_claims *claims)
{
    claims->decider = host_tls_decider(claims->host);
    claims->age = UINT64_MAX;
    claims->public_namespaces = json_object();
    for (const struct route *entry = claims->host->routes; entry != NULL; entry = entry->next) {
        if (!entry->admitted) {
            continue;
        }
        uint64_t age = claim_age(entry);
        if (age < claims->age) {
            claims->oldest = entry;
            claims->age = age;
        }
        const struct acme_route *route = acme_route_find(acme, entry->id);
        if (route != NULL && !route->uses_cluster_ca) {
            (void)json_object_set_new(claims->public_namespaces, route->namespace_, json_true());
        }
    }
}

/* The result is valid until the next call. `host` may be NULL. */
static const struct host_claims *claims_on(const struct acme *acme, const struct host *host)
{
    static const struct host_claims none = {.age = UINT64_MAX};
    if (host == NULL) {
        return &none;
    }
    struct acme *cache = unconst(acme);
    bool is_final = !host->marked && !routing_is_flushing(acme->control->routing);
    struct host_claims *claims = NULL;
    HASH_FIND_PTR(cache->claims, &host, claims);
    if (claims != NULL && (claims->is_final || !is_final)) {
        return claims;
    }
    if (claims != NULL || HASH_COUNT(cache->claims) >= CACHED_HOSTS_MAX) {
        acme_forget_claims(cache);
    }
    claims = mem_new(sizeof(*claims));
    claims->host = host;
    claims->is_final = is_final;
    read_claims(acme, claims);
    HASH_ADD_PTR(cache->claims, host, claims);
    return claims;
}

bool acme_host_is_public(const struct acme *acme, const char *namespace_, const char *host_name)
{
    const struct routing *routing = acme->control->routing;
    const struct route_table *table = NULL;
    do {
        const struct host_claims *claims = claims_on(acme, host_find(routing, table, host_name));
        if (field_exists(claims->public_namespaces, namespace_)) {
            return true;
        }
        table = next_table(routing, table);
    } while (table != NULL);
    return false;
}

/* Listeners admit hosts separately, but a certificate is valid on every port. Returns NULL if no
 * claim is older than `age`. */
static const struct route *older_route(const struct acme *acme, const char *host_name, uint64_t age)
{
    const struct routing *routing = acme->control->routing;
    const struct route *oldest = NULL;
    const struct route_table *table = NULL;
    do {
        const struct host_claims *claims = claims_on(acme, host_find(routing, table, host_name));
        if (claims->age < age) {
            oldest = claims->oldest;
            age = claims->age;
        }
        table = next_table(routing, table);
    } while (table != NULL);
    return oldest;
}

const struct route *acme_oldest_route(const struct acme *acme, const char *host_name)
{
    return older_route(acme, host_name, UINT64_MAX);
}

/* Whether the oldest claim on the route's host is another namespace's, and older than `age`. */
static bool has_older_rival(const struct acme *acme, const struct route *route, uint64_t age)
{
    const struct route *oldest = older_route(acme, route->host->name, age);
    return oldest != NULL && !admission_same_namespace(oldest->id, route->id);
}

static const char *denial_in_table(const struct acme *acme, const struct route *route)
{
    const struct host_claims *claims = claims_on(acme, route->host);
    const struct route *decider = claims->decider;
    if (decider == NULL) {
        return "the route is not served over TLS";
    }
    if (!admission_same_namespace(decider->id, route->id)) {
        return "another namespace decides the certificate of this host";
    }
    if (has_older_rival(acme, route, claims->age)) {
        return "another namespace has an older route for this host on another listener";
    }
    return acme_host_error(route->host->name);
}

const char *acme_route_denial(const struct acme *acme, const char *route_id, const char *host,
                              const char **ret_host)
{
    const char *denial = "the route is not admitted";
    const struct route *route = route_entry(acme->control->routing, route_id, host);
    for (; route != NULL && denial != NULL; route = route_next_table(route)) {
        if (route->admitted && !route->refused) {
            denial = denial_in_table(acme, route);
            *ret_host = route->host->name;
        }
    }
    return denial;
}

bool acme_holds_claim(const struct acme *acme, const char *route_id, const char *host_name)
{
    const struct route *route = route_entry(acme->control->routing, route_id, host_name);
    return route != NULL && !has_older_rival(acme, route, claim_age(route));
}

bool acme_certificate_is_used(const struct routing *routing, const struct object *certificate,
                              const char *host_name)
{
    const struct route_table *table = NULL;
    do {
        const struct host *host = host_find(routing, table, host_name);
        const struct route *decider = host != NULL ? host_tls_decider(host) : NULL;
        if (decider != NULL && same_namespace(route_object(decider), certificate)) {
            return true;
        }
        table = next_table(routing, table);
    } while (table != NULL);
    struct cert *cert = NULL;
    HASH_FIND_STR(routing->certs.by_id, certificate->id, cert);
    return cert != NULL && cert->users > 1; /* the object itself is one user */
}
