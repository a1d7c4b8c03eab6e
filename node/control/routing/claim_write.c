/*
 * Indexes the changes of a write that can free a host or an address.
 */
#include "node/control/routing/claim_write.h"

#include "admin/server/admin.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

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

struct claim_write claim_write_make(const struct routing *routing,
                                    const struct admin_change *changes, size_t count)
{
    struct claim_write write = {changes, json_object(), json_object()};
    for (size_t i = 0; i < count; i++) {
        const ProtobufCMessageDescriptor *type = changes[i].kind->descriptor;
        char key[KEY_SIZE];
        if (type == &skein__route__descriptor) {
            add_hosts(&write, routing, &changes[i]);
        } else if (kind_is_port_route(changes[i].kind) || type == &skein__listener__descriptor) {
            (void)json_object_set_new_nocheck(write.ports,
                                              port_key(changes[i].kind, changes[i].id, key),
                                              json_integer((json_int_t)i));
        }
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
