/*
 * The items are a work list in insertion order: indexing one appends those that it depends on.
 */
#include "node/control/impact/impact_int.h"

#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/base/timesrc.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_rules.h"
#include "node/control/routing/routing_tls.h"
#include "node/net/socket_endpoint.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

struct preview_item {
    struct object object;
    struct object_message message; /* borrows metadata and spec, and owns the status */
    ProtobufCMessage *stamped;
    struct regex *path; /* see route_precompile */
    bool is_indexed;
    UT_hash_handle hh;
};

bool cursor_continues(struct impact_cursor *cursor)
{
    enum { WORK_MIN = 512 }; /* a small prediction never pauses, however busy the machine is */
    cursor->is_paused |=
        ++cursor->work > WORK_MIN && cursor->end_ns != 0 && time_mono_ns() >= cursor->end_ns;
    return !cursor->is_paused;
}

bool cursor_run(struct impact_cursor *cursor, const impact_step *steps, size_t *next, void *state)
{
    while (steps[*next] != NULL && cursor_continues(cursor)) {
        steps[*next](state);
        if (!cursor->is_paused) {
            ++*next;
            cursor->position = 0;
            cursor->at = NULL;
        }
    }
    return !cursor->is_paused;
}

const struct admin_change *preview_next_change(const struct preview *after)
{
    return after->cursor->position < after->changes.count && cursor_continues(after->cursor)
               ? &after->changes.items[after->cursor->position++]
               : NULL;
}

bool endpoint_is_usable(const struct endpoint_node *node)
{
    struct proxy_endpoint offer;
    const struct endpoint_addr addr = node_addr(node);
    return node_offers(node, &offer) && offer.weight > 0 && !offer.draining &&
           (node->host != NULL || egress_allows(node, &addr)) &&
           (!node->is_socket || socket_endpoint_seems_granted(&addr));
}

void preview_reads_endpoints(const struct preview *preview, const char *backend)
{
    if (preview->read_backends != NULL) {
        (void)json_object_set_new_nocheck(preview->read_backends, backend,
                                          json_boolean(preview->keeps_address_policy));
    }
}

/* The table compares hashes before keys, so it tells apart the kinds that have the same id. */
static unsigned item_hash(const struct kind *kind, const char *id)
{
    unsigned hash = 0;
    HASH_VALUE(id, strlen(id), hash);
    return hash + kind->number;
}

const struct object *preview_find(const struct preview *preview, const struct kind *kind,
                                  const char *id)
{
    const struct preview_item *item = NULL;
    unsigned hash = item_hash(kind, id);
    HASH_FIND_BYHASHVALUE(hh, preview->items, id, strlen(id), hash, item);
    return item != NULL ? &item->object : NULL;
}

const struct object *preview_add(struct preview *preview, const struct kind *kind, const char *id)
{
    const struct object *known = preview_find(preview, kind, id);
    if (known != NULL) {
        return known;
    }
    char backend[OBJECT_ID_MAX + 1];
    if (kind->descriptor == &skein__backend__descriptor) {
        preview_reads_endpoints(preview, id);
    } else if (kind->descriptor == &skein__endpoint__descriptor) {
        preview_reads_endpoints(preview, endpoint_backend_id(id, backend));
    }
    const struct admin_change *change = change_set_find(&preview->changes, kind, id);
    const struct object *stored = objects_find(preview->objects, kind, id);
    if (change != NULL ? change->message == NULL : stored == NULL) {
        return NULL;
    }
    struct preview_item *item = mem_new(sizeof(*item));
    if (change != NULL && change->role == ADMIN_REPEAT) { /* only its Policies change */
        item->object = *stored;
        item->object.id = change->id;
        item->object.writer = 0; /* a crash must not count against the stored Route */
        item->object.message = unconst(change->message);
    } else if (change != NULL) {
        uint64_t hlc = (UINT64_MAX >> 1) + change->position; /* later than any stored write */
        item->stamped = routing_stamp_claims(preview->live, &preview->claims, stored, change);
        item->object = (struct object){
            .kind = kind,
            .id = change->id,
            .message = unconst(item->stamped != NULL ? item->stamped : change->message),
            .created_hlc = stored != NULL ? stored->created_hlc : hlc,
            .modified_hlc = hlc,
        };
    } else {
        item->object = *stored;
    }
    item->message = *item->object.message;
    if (change != NULL && item->stamped != NULL) { /* the copy would not share inherited parts */
        message_free(item->message.spec);
        item->object.message->spec = NULL;
        item->message.spec = ((const struct object_message *)change->message)->spec;
    }
    item->message.status = NULL;
    item->object.message = &item->message;
    unsigned hash = item_hash(kind, id);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, preview->items, item->object.id, strlen(id), hash, item);
    return &item->object;
}

size_t preview_count(const struct preview *preview)
{
    return HASH_COUNT(preview->items);
}

bool preview_add_routes(struct preview *preview, const struct preview *from)
{
    struct impact_cursor *cursor = preview->cursor;
    bool any = false;
    struct preview_item *item = cursor->at != NULL ? cursor->at : from->items;
    for (; item != NULL && cursor_continues(cursor); item = item->hh.next) {
        const struct kind *kind = item->object.kind;
        if (kind->descriptor == &skein__route__descriptor || kind_is_port_route(kind)) {
            any |= preview_add(preview, kind, item->object.id) != NULL;
        }
    }
    cursor->at = item;
    return any;
}

static void add(struct preview *preview, const char *kind, const char *id)
{
    (void)preview_add(preview, kind_by_name(kind), id);
}

static bool add_object(void *preview, const struct object *object)
{
    (void)preview_add(preview, object->kind, object->id);
    return true;
}

void preview_add_host(struct preview *preview, const struct host *host)
{
    if (preview->near != NULL && preview->near[0]->host == host) {
        for (const struct route **at = preview->near; *at != NULL; at++) {
            (void)add_object(preview, route_object(*at));
        }
        return;
    }
    for (const struct route *at = host->routes; at != NULL; at = at->next) {
        (void)add_object(preview, route_object(at));
    }
}

static void add_host(struct preview *preview, const struct route_table *table, const char *name)
{
    const struct route_table *live = table != NULL ? table_find(preview->live, table->name) : NULL;
    const struct host *host =
        table == NULL || live != NULL ? host_find(preview->live, live, name) : NULL;
    if (host != NULL) {
        preview_add_host(preview, host);
    }
}

static void add_ports(struct preview *preview, struct port_span ports)
{
    for (int is_udp = 0; is_udp <= 1; is_udp++) {
        FOR_EACH_PORT_ROUTE(at, preview->live, ports, is_udp)
        {
            (void)add_object(preview, at->object);
        }
    }
}

void preview_add_port_rivals(struct preview *preview, struct port_span ports)
{
    add_ports(preview, ports);
    for (const struct route_table *at = preview->live->tables.by_name; at != NULL;
         at = at->hh.next) {
        if (ports.first == 0 || port_span_has(ports, at->port)) {
            add(preview, "Listener", at->name);
        }
    }
}

static void add_certificates(struct preview *preview, const char *namespace_, const char *name)
{
    const struct cert_bucket *bucket = certs_bucket(preview->live, namespace_, name);
    for (const struct cert_name *at = bucket != NULL ? bucket->names : NULL; at != NULL;
         at = at->next) {
        add(preview, "Certificate", at->cert->id);
    }
}

static void add_backends(struct preview *preview, struct pool *const *pools, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        add(preview, "Backend", pool_backend_id(pools[i]));
    }
}

static void follow_route(struct preview *preview, const struct object *object)
{
    struct preview_item *item = CONTAINER_OF(unconst(object), struct preview_item, object);
    const struct route *route = NULL;
    HASH_FIND_STR(preview->routing->routes, object->id, route);
    for (; route != NULL; route = route_extra(route)->sibling) {
        const struct host *host = route->host;
        item->path = item->path != NULL ? item->path : route_precompile(route);
        char wildcard[NAME_LONG_MAX_BYTES + 2];
        (void)snprintf(wildcard, sizeof(wildcard), "*%s", host->name + strcspn(host->name, "."));
        if (host->routes == route) {
            add_host(preview, host->table, host->name);
            if (preview->routing->wildcards_own) {
                add_host(preview, host->table, wildcard);
            }
        }
        if (route->mask == 0 && preview->live->sharding.shards.refusing != 0) {
            char wider[WIDER_HOST_SIZE]; /* a wildcard decides whether the route is withheld */
            (void)snprintf(wider, sizeof(wider), "%s", host->name);
            while (host_widen(wider)) {
                add_host(preview, host->table, wider);
            }
        }
        if (host->table != NULL) {
            add(preview, "Listener", host->table->name);
        }
        if (route_extra(route)->cert != NULL) {
            add(preview, "Certificate", route_extra(route)->cert->id);
        }
        if (route_spec(object)->tls != NULL &&
            (route_extra(route)->cert == NULL || route_spec(object)->n_aliases != 0)) {
            add_certificates(preview, object->message->metadata->namespace_, host->name);
            add_certificates(preview, object->message->metadata->namespace_, wildcard);
        }
        add_backends(preview, route->pools, route->pool_count);
    }
}

static void follow_backend(struct preview *preview, const struct object *object)
{
    const Skein__BackendSpec *spec = (const void *)object->message->spec;
    if (spec->tls != NULL && spec->tls->client_certificate != NULL) {
        char *id = mem_printf("%s/%s", object->message->metadata->namespace_,
                              spec->tls->client_certificate);
        add(preview, "Certificate", id);
        mem_free(id);
    }
    const struct pool *pool = pool_named(preview->live, object->id);
    for (const struct endpoint_node *at = pool != NULL ? pool_endpoints(pool) : NULL; at != NULL;
         at = at->next) {
        (void)add_object(preview, endpoint_object(at));
    }
    struct change_set endpoints = change_set_endpoints(&preview->changes, object->id);
    for (size_t i = 0; i < endpoints.count; i++) {
        (void)preview_add(preview, endpoints.items[i].kind, endpoints.items[i].id);
    }
}

static void follow(struct preview *preview, const struct object *object)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    if (type == &skein__route__descriptor) {
        follow_route(preview, object);
    } else if (type == &skein__backend__descriptor) {
        follow_backend(preview, object);
        struct port_span kept = backend_client_ports((const void *)object->message->spec);
        if (kept.first != 0) {
            add_ports(preview, kept); /* loops */
        }
    } else if (type == &skein__endpoint__descriptor) {
        const struct endpoint_node *node = endpoint_find(preview->routing, object->id);
        if (node != NULL) {
            add(preview, "Backend", node->pool->name);
            add(preview, "EndpointDrain", object->id);
            uint16_t port = node->host != NULL ? node->port : addr_port(&node->addr);
            add_ports(preview, port_span_of(port)); /* loops */
        }
    } else if (type == &skein__shard__descriptor &&
               preview->routing->sharding.shards.isolating != 0) {
        objects_each(preview->objects, kind_by_name("VirtualAddress"), NULL, add_object, preview);
    } else if (type == &skein__endpoint_drain__descriptor) {
        add(preview, "Endpoint", object->id);
    } else if (kind_is_port_route(object->kind)) {
        const struct tcp_route *route = tcp_route_find(preview->routing, object->kind, object->id);
        if (route != NULL) {
            preview_add_port_rivals(preview, route->claims->ports);
            if (route->tls != NULL) {
                add(preview, "Certificate", route->tls->cert->id);
            }
            add_backends(preview, route->pools, route->pool_count);
        }
    } else if (type == &skein__listener__descriptor) {
        const struct route_table *table = table_find(preview->routing, object->id);
        for (size_t i = 0; i < table->cert_count; i++) {
            add(preview, "Certificate", table->certs[i]->id);
        }
        preview_add_port_rivals(
            preview,
            port_span_of((uint16_t)((const Skein__ListenerSpec *)object->message->spec)->port));
    }
}

/* These decide the host of a route, so they are indexed before any route is. */
static bool is_context(const struct kind *kind)
{
    return kind->descriptor == &skein__settings__descriptor ||
           kind->descriptor == &skein__shard__descriptor ||
           kind->descriptor == &skein__namespace__descriptor;
}

static void index_once(struct preview *preview, const struct object *object)
{
    struct preview_item *item = CONTAINER_OF(unconst(object), struct preview_item, object);
    if (!item->is_indexed) {
        item->is_indexed = true;
        routing_change(preview->routing, object, NULL);
    }
}

static void begin(struct preview *preview)
{
    const struct routing *live = preview->live;
    struct routing *routing = preview->routing = routing_new();
    routing->live = live;
    routing->tcp.own_count = live->tcp.own_count;
    memcpy(routing->tcp.own, live->tcp.own, sizeof(live->tcp.own));
    routing->certs.trials = live->certs.trials;
    routing_set_owners(routing, preview->owners);
    objects_each(preview->objects, kind_by_name("Settings"), NULL, add_object, preview);
    objects_each(preview->objects, kind_by_name("Shard"), NULL, add_object, preview);
    for (struct preview_item *item = preview->items; item != NULL; item = item->hh.next) {
        if (is_context(item->object.kind)) {
            index_once(preview, &item->object);
        }
    }
    const struct object *custom =
        preview_add(preview, kind_by_name("Certificate"), CERTIFICATE_CUSTOM_DEFAULT);
    if (custom != NULL) {
        index_once(preview, custom);
    }
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    certs_set_standard(routing, settings != NULL && settings->tls != NULL
                                    ? settings->tls->default_certificate
                                    : NULL);
    const struct object *standard =
        preview_add(preview, kind_by_name("Certificate"), routing->certs.standard->id);
    if (standard != NULL) {
        index_once(preview, standard);
    }
    if (settings == settings_spec_of(live) && live->tls_policy != NULL) {
        tls_policy_ref(live->tls_policy);
        routing->tls_policy = live->tls_policy;
    } else {
        routing_tls_flush(routing);
    }
    routing_flush(routing);
}

static void settle(struct preview *preview, struct impact_cursor *cursor)
{
    const struct kind *namespaces = kind_by_name("Namespace");
    log_mute(true);
    if (preview->routing == NULL) {
        begin(preview);
    }
    struct preview_item *item =
        preview->settled != NULL ? preview->settled->hh.next : preview->items;
    for (; item != NULL && cursor_continues(cursor); item = item->hh.next) {
        const struct object *namespace_ =
            item->object.kind->namespaced
                ? preview_add(preview, namespaces, item->message.metadata->namespace_)
                : NULL;
        if (namespace_ != NULL) {
            index_once(preview, namespace_);
        }
        index_once(preview, &item->object);
        follow(preview, &item->object);
        preview->settled = item;
    }
    if (cursor->end_ns == 0) {
        routing_flush(preview->routing);
    }
    for (bool is_due = cursor->end_ns != 0; is_due && cursor_continues(cursor);) {
        routing_flush_slice(preview->routing);
        is_due = routing_is_flushing(preview->routing);
    }
    log_mute(false);
}

void preview_settle(struct preview *preview)
{
    settle(preview, &(struct impact_cursor){0});
}

bool preview_settle_slice(struct preview *preview)
{
    settle(preview, preview->cursor);
    return !preview->cursor->is_paused;
}

void preview_deinit(struct preview *preview)
{
    while (preview->routing != NULL && cursor_continues(preview->cursor)) {
        if (!routing_free_next(preview->routing)) {
            routing_free(preview->routing);
            preview->routing = NULL;
        }
    }
    while (preview->items != NULL && cursor_continues(preview->cursor)) {
        struct preview_item *item = preview->items;
        HASH_DEL(preview->items, item);
        message_free(item->message.status);
        message_free(item->stamped);
        regex_free(item->path);
        mem_free(item);
    }
}
