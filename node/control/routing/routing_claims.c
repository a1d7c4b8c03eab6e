/*
 * Decides which claims survive a write.
 */
#include "node/control/routing/routing_claims.h"

#include "admin/server/admin.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile_match.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

/* ---- Indexes the changes of a write that can free a host or an address ---- */

enum { KEY_SIZE = OBJECT_ID_MAX + NAME_LONG_MAX_BYTES + 2 };

static const char *name_key(const struct object *route, const char *host, char key[KEY_SIZE])
{
    (void)snprintf(key, KEY_SIZE, "%s/%s", route->message->metadata->namespace_, host);
    return key;
}

static const char *port_key(const struct kind *kind, const char *id, char key[KEY_SIZE])
{
    (void)snprintf(key, KEY_SIZE, "%s %s", kind->name, id);
    return key;
}

static const struct route *find_donor(const struct claim_write *write,
                                      const struct routing *routing, const struct object *route,
                                      const char *host)
{
    char key[KEY_SIZE];
    const char *id = json_string_value(json_object_get(write->hosts, name_key(route, host, key)));
    return id != NULL ? route_entry(routing, id, host) : NULL;
}

static bool keeps_host(const struct routing *routing, const struct admin_change *change,
                       const char *host)
{
    if (change->message == NULL) {
        return false;
    }
    const struct object next = {
        .kind = change->kind, .id = change->id, .message = unconst(change->message)};
    const Skein__RouteSpec *spec = route_spec(&next);
    char own[NAME_LONG_MAX_BYTES + 1];
    bool found = routing_host_of(routing, &next, 0, own) && strcmp(own, host) == 0;
    for (size_t i = 0; !found && i < spec->n_aliases; i++) {
        found = strcmp(spec->aliases[i], host) == 0;
    }
    return found;
}

static void add_hosts(struct claim_write *write, const struct routing *routing,
                      const struct admin_change *change)
{
    const struct route *route = NULL;
    HASH_FIND_STR(routing->routes, change->id, route);
    for (; route != NULL; route = route_extra(route)->sibling) {
        const char *host = route->host->name;
        if (!route->admitted || keeps_host(routing, change, host)) {
            continue;
        }
        const struct route *other = find_donor(write, routing, route_object(route), host);
        if (other == NULL || route_claim_ages(routing, route).hlc[CLAIM_ON_TARGET] <
                                 route_claim_ages(routing, other).hlc[CLAIM_ON_TARGET]) {
            char key[KEY_SIZE];
            (void)json_object_set_new_nocheck(write->hosts,
                                              name_key(route_object(route), host, key),
                                              json_string_nocheck(change->id));
        }
    }
}

void claim_write_add(struct claim_write *write, const struct routing *routing, size_t index)
{
    const struct admin_change *change = &write->changes[index];
    const ProtobufCMessageDescriptor *type = change->kind->descriptor;
    char key[KEY_SIZE];
    if (type == &skein__route__descriptor) {
        add_hosts(write, routing, change);
    } else if (kind_is_port_route(change->kind) || type == &skein__listener__descriptor) {
        (void)json_object_set_new_nocheck(write->ports, port_key(change->kind, change->id, key),
                                          json_integer((json_int_t)index));
    }
}

struct claim_write claim_write_make(const struct routing *routing,
                                    const struct admin_change *changes, size_t count)
{
    struct claim_write write = {changes, json_object(), json_object()};
    for (size_t i = 0; i < count; i++) {
        claim_write_add(&write, routing, i);
    }
    return write;
}

void claim_write_deinit(struct claim_write *write)
{
    json_decref(write->ports);
    json_decref(write->hosts);
}

const struct admin_change *claim_write_find(const struct claim_write *write,
                                            const struct object *object)
{
    char key[KEY_SIZE];
    const json_t *index = json_object_get(write->ports, port_key(object->kind, object->id, key));
    return index != NULL ? &write->changes[json_integer_value(index)] : NULL;
}

const struct object *claim_write_donor(const struct claim_write *write,
                                       const struct routing *routing, const struct object *next,
                                       size_t number)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    if (json_object_size(write->hosts) == 0 ||
        next->kind->descriptor != &skein__route__descriptor ||
        !routing_host_of(routing, next, number, host)) {
        return NULL;
    }
    const struct route *donor = find_donor(write, routing, next, host);
    return donor != NULL ? route_object(donor) : NULL;
}

/* ---- claims ---- */

static const char *domain_of(const struct object *shard)
{
    return ((const Skein__ShardSpec *)shard->message->spec)->domain;
}

static struct claim_ages ages_of(const struct routing *routing, const struct object *object,
                                 size_t number)
{
    struct claim_ages ages = claims_of_host(object, number);
    if (object->kind->descriptor != &skein__route__descriptor) {
        return ages;
    }
    char host[NAME_LONG_MAX_BYTES + 1];
    if (number != 0 || route_spec(object)->host != NULL) {
        /* A host in unknown syntax only borrows a wildcard, and must not take it from others. */
        bool is_known = routing_host_of(routing, object, number, host);
        for (size_t type = 0; !is_known && type < CLAIM_SUBJECTS; type++) {
            ages.hlc[type] = UINT64_MAX;
        }
        return ages;
    }
    const struct shards *shards = &routing->sharding.shards;
    uint64_t mask = shards_select(shards, object);
    for (size_t i = 0; i < shards->count; i++) {
        const struct object *shard = shards->list[i]->object;
        if ((mask >> i & 1) != 0 && domain_of(shard) != NULL) {
            uint64_t since = claims_of(shard).hlc[CLAIM_ON_DOMAIN];
            for (size_t type = 0; type < CLAIM_SUBJECTS; type++) {
                ages.hlc[type] = MAX(ages.hlc[type], since);
            }
            break;
        }
    }
    return ages;
}

struct claim_ages route_claim_ages(const struct routing *routing, const struct route *route)
{
    const struct object *object = route_object(route);
    size_t number = route_extra(route)->host_number;
    if (route_extra(route)->refusal == NULL && route_spec(object)->host != NULL) {
        return claims_of_host(object, number); /* validation has accepted its hosts */
    }
    return ages_of(routing, object, number);
}

static bool is_selected(const struct routing *routing, const struct object *route)
{
    return route_is_selected(routing, shards_select(&routing->sharding.shards, route));
}

/* A route that joins a listener must not take the host from the routes that are already there. */
static bool joins_claimed_host(const struct routing *routing, const struct object *stored,
                               const struct object *next, const char *name)
{
    const char *names[ROUTE_LISTENERS_MAX];
    size_t count = route_table_names(route_spec(next), names);
    const struct route *first = route_entry(routing, stored->id, name);
    for (size_t i = 0; i < count; i++) {
        const struct route_table *table = table_find(routing, names[i]);
        const struct host *host =
            table != NULL || names[i] == NULL ? host_find(routing, table, name) : NULL;
        const struct route *own = first;
        while (own != NULL && own->host != host) {
            own = route_next_table(own);
        }
        const struct route *rival = host != NULL && own == NULL ? host->routes : NULL;
        if (rival != NULL && !host->may_be_shared &&
            admission_same_namespace(rival->id, next->id)) {
            continue;
        }
        for (; rival != NULL; rival = rival->next) {
            if (rival->admitted && !admission_same_namespace(rival->id, next->id)) {
                return true;
            }
        }
    }
    return false;
}

/* Finds the number that a host of `next` has in `stored`. Returns false if it is new. */
static bool find_stored_host(const struct routing *routing, const struct object *stored,
                             const struct object *next, size_t number, size_t *ret_number)
{
    char name[NAME_LONG_MAX_BYTES + 1];
    *ret_number = 0;
    if (kind_is_port_route(next->kind)) { /* a range keeps its age when either end moves */
        return port_spans_overlap(port_route_ports(tcp_spec(stored)),
                                  port_route_ports(tcp_spec(next)));
    }
    if (next->kind->descriptor != &skein__route__descriptor ||
        !routing_host_of(routing, next, number, name)) {
        return number == 0 && claims_key(stored) == claims_key(next);
    }
    const Skein__RouteSpec *spec = route_spec(stored);
    char own[NAME_LONG_MAX_BYTES + 1];
    bool found = routing_host_of(routing, stored, 0, own) && strcmp(own, name) == 0;
    while (!found && *ret_number < spec->n_aliases) {
        found = strcmp(spec->aliases[(*ret_number)++], name) == 0;
    }
    return found;
}

/* Whether the write starts a new claim on a host or port that the object already names. */
static bool renews_target(const struct routing *routing, const struct claim_write *write,
                          const struct object *stored, const struct object *next, size_t number)
{
    bool is_http = next->kind->descriptor == &skein__route__descriptor;
    bool is_tcp = kind_is_port_route(next->kind);
    if ((is_http || is_tcp) && !is_selected(routing, stored) && is_selected(routing, next)) {
        return true;
    }
    if (is_tcp) {
        return tcp_route_joins_claim(routing, write, next);
    }
    char name[NAME_LONG_MAX_BYTES + 1];
    return is_http && routing_host_of(routing, next, number, name) &&
           joins_claimed_host(routing, stored, next, name);
}

/* Edge and Reencrypt are the same to a client, and so they are one claim. */
static Skein__RouteTls__Termination tls_mode(const Skein__RouteSpec *spec)
{
    if (spec->tls == NULL) {
        return SKEIN__ROUTE_TLS__TERMINATION__None;
    }
    return spec->tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt
               ? SKEIN__ROUTE_TLS__TERMINATION__Edge
               : spec->tls->termination;
}

static bool names_certificate(const Skein__RouteSpec *spec)
{
    return spec->tls != NULL && spec->tls->certificate != NULL;
}

/* Both objects have the same target. */
static bool keeps_claim(const struct object *stored, const struct object *next, size_t type)
{
    if (next->kind->descriptor == &skein__shard__descriptor) {
        return type != CLAIM_ON_DOMAIN; /* see inherit_domain */
    }
    if (next->kind->descriptor != &skein__route__descriptor) {
        return true;
    }
    const Skein__RouteSpec *a = route_spec(stored);
    const Skein__RouteSpec *b = route_spec(next);
    if (type != CLAIM_ON_TARGET && (route_builtins(b) & ~route_builtins(a)) != 0) {
        return false;
    }
    switch (type) {
    case CLAIM_ON_PATH:
        return a->path_type == b->path_type && route_compare_match(a, b) == 0 &&
               strcmp(a->path != NULL ? a->path : "/", b->path != NULL ? b->path : "/") == 0;
    case CLAIM_ON_TLS:
        return tls_mode(a) == tls_mode(b);
    case CLAIM_ON_CERTIFICATE:
        return names_certificate(a) == names_certificate(b);
    default:
        return true;
    }
}

/* A domain keeps its age while any Shard has it, so that one Shard can replace another. */
static void inherit_domain(const struct shards *shards, const char *domain, uint64_t *hlc)
{
    for (size_t i = 0; domain != NULL && i < shards->count; i++) {
        const struct object *shard = shards->list[i]->object;
        if (domain_of(shard) != NULL && strcmp(domain_of(shard), domain) == 0) {
            *hlc = claims_of(shard).hlc[CLAIM_ON_DOMAIN];
            return;
        }
    }
}

/* The ages to store for one host. 0 stands for this write. */
static struct claim_ages next_ages(const struct routing *routing, const struct claim_write *write,
                                   const struct object *stored, const struct object *next,
                                   size_t number)
{
    const struct claim_ages fresh = {0};
    struct claim_ages ages = claims_parse(next, number);
    size_t stored_number = 0;
    if (stored == NULL || !find_stored_host(routing, stored, next, number, &stored_number)) {
        /* With an equal key, new labels generate another host. The key omits labels. */
        if (stored != NULL && number == 0 && claims_key(stored) == claims_key(next)) {
            ages = fresh;
        }
        bool is_stated = ages.hlc[CLAIM_ON_TARGET] != 0;
        stored = is_stated ? NULL : claim_write_donor(write, routing, next, number);
        if (stored == NULL || !find_stored_host(routing, stored, next, number, &stored_number)) {
            return ages;
        }
    }
    if (renews_target(routing, write, stored, next, number)) {
        return fresh;
    }
    struct claim_ages kept = ages_of(routing, stored, stored_number);
    for (size_t type = 0; type < CLAIM_SUBJECTS; type++) {
        if (keeps_claim(stored, next, type)) {
            ages.hlc[type] = kept.hlc[type];
        }
    }
    return ages;
}

ProtobufCMessage *routing_stamp_claims(const struct routing *routing,
                                       const struct claim_write *write, const struct object *stored,
                                       const struct admin_change *change)
{
    const struct object next = {
        .kind = change->kind, .id = change->id, .message = unconst(change->message)};
    size_t count = claims_host_count(&next);
    struct claim_ages *ages = mem_array(count, sizeof(*ages));
    /* Most objects need no field, because all their claims date from their creation. */
    bool needed = false;
    for (size_t number = 0; number < count && kind_has_claims(next.kind); number++) {
        uint64_t implied = stored != NULL && number == 0 ? stored->created_hlc : 0;
        ages[number] = next_ages(routing, write, stored, &next, number);
        for (size_t type = 0; type < CLAIM_SUBJECTS; type++) {
            needed = needed || ages[number].hlc[type] != implied;
        }
    }
    if (next.kind->descriptor == &skein__shard__descriptor) {
        inherit_domain(&routing->sharding.shards, domain_of(&next), &ages->hlc[CLAIM_ON_DOMAIN]);
        needed = true;
    }
    struct object_message *copy = NULL;
    if (needed || next.message->metadata->claims != NULL) {
        copy = (struct object_message *)message_copy(change->message);
        mem_free(copy->metadata->claims);
        copy->metadata->claims = needed ? claims_format(&next, ages) : NULL;
    }
    mem_free(ages);
    return copy != NULL ? &copy->base : NULL;
}
