/*
 * Records and plans the rollback of a guarded write. A rollback leaves alone what was edited later,
 * and what such an edit depends on. Its rows are backdated, so it also loses against later edits
 * that this node has not received yet.
 */
#include "node/control/guard/guards_int.h"

#include "admin/server/show.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/conflicts/list_row.h"
#include "node/control/impact/change_set.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_pool.h"
#include "proto/address_list.h"
#include "proto/claims.h"
#include "proto/compat/stand_in.h"
#include "proto/compat/unknown.h"

#include <stdio.h>

/* ---- content ---- */

/* 0 for NULL. The ages of claims are left out, because the node sets them. */
static uint64_t hash_of(const struct kind *kind, const void *message)
{
    if (message == NULL) {
        return 0;
    }
    struct object_message bare = *(const struct object_message *)message;
    Skein__Metadata metadata = *bare.metadata;
    metadata.claims = NULL;
    bare.metadata = &metadata;
    uint8_t *bytes = NULL;
    size_t len = 0;
    if (object_pack(kind, &bare.base, &bytes, &len, NULL) != RC_OK) {
        return 1;
    }
    uint64_t hash = hash_sip64(0, 0, bytes, len) | 1;
    mem_wipe(bytes, len);
    mem_free(bytes);
    return hash;
}

static uint64_t stored_hash(const struct objects *objects, const struct kind *kind, const char *id)
{
    const struct object *stored = objects_stored(objects_find(objects, kind, id));
    return hash_of(kind, stored != NULL ? stored->message : NULL);
}

static bool is_endpoint_part(const struct kind *kind)
{
    return kind_is_endpoint(kind) || kind->descriptor == &skein__endpoint_drain__descriptor;
}

/* The id of the Backend that the object is or belongs to, or NULL. */
static const char *group_of(const struct kind *kind, const char *id, char out[OBJECT_ID_MAX + 1])
{
    if (is_endpoint_part(kind)) {
        return endpoint_backend_id(id, out);
    }
    return kind_is_backend(kind) ? id : NULL;
}

struct group_sum {
    char prefix[OBJECT_ID_MAX + 2];
    uint64_t sum;
};

static bool add_endpoint_hash(void *arg, const struct object *object)
{
    struct group_sum *group = arg;
    bool belongs = strncmp(object->id, group->prefix, strlen(group->prefix)) == 0;
    group->sum += belongs ? hash_of(object->kind, object->message) : 0;
    return belongs;
}

/* The sum of the hashes of a Backend and its endpoints, to which `change` is added for good. */
static uint64_t group_hash(struct objects *objects, json_t *cache, const char *id, uint64_t change)
{
    const json_t *cached = json_object_get(cache, id);
    struct group_sum group = {.sum = (uint64_t)json_integer_value(cached)};
    if (cached == NULL) {
        group.sum = stored_hash(objects, kind_by_name("Backend"), id);
        (void)snprintf(group.prefix, sizeof(group.prefix), "%s/", id);
        objects_each(objects, kind_by_name("Endpoint"), group.prefix, add_endpoint_hash, &group);
    }
    group.sum += change;
    (void)json_object_set_new_nocheck(cache, id, json_integer((json_int_t)group.sum));
    return group.sum;
}

/* ---- recording ---- */

/* With the ages of its claims, a restored route gets back a host that the write gave away. */
static int pack_stored(const struct object *stored, ProtobufCBinaryData *out, struct err_info *err)
{
    if (object_is_stand_in(&stored->message->base)) {
        return err_set(
            err, RC_INVALID,
            "guard: a rollback would restore %s %s, which crashed nodes; write without a guard",
            stored->kind->name, stored->id);
    }
    stored = objects_stored(stored);
    if (object_is_unsupported(&stored->message->base)) {
        return err_set(
            err, RC_INVALID,
            "guard: %s %s has fields of a newer version, so this node could not restore it",
            stored->kind->name, stored->id);
    }
    struct object_message message = *stored->message;
    Skein__Metadata metadata = *message.metadata;
    metadata.claims = kind_has_claims(stored->kind) ? claims_export(stored) : NULL;
    message.metadata = &metadata;
    int rc = object_pack(stored->kind, &message.base, &out->data, &out->len, err);
    mem_free(metadata.claims);
    return rc;
}

static void hash_groups(struct objects *objects, Skein__Rows__GuardUndo *undo)
{
    json_t *cache = json_object();
    for (size_t i = 0; i < 2 * undo->n_objects; i++) { /* the first pass applies the changes */
        Skein__Rows__GuardObject *object =
            undo->objects[i < undo->n_objects ? i : i - undo->n_objects];
        const struct kind *kind = kind_by_number((uint16_t)object->kind);
        char backend[OBJECT_ID_MAX + 1];
        const char *group = group_of(kind, object->id, backend);
        bool counts = i < undo->n_objects && (kind_is_backend(kind) || kind_is_endpoint(kind));
        if (group != NULL) {
            object->has_group = true;
            object->group =
                group_hash(objects, cache, group,
                           counts ? object->after - stored_hash(objects, kind, object->id) : 0);
        }
    }
    json_decref(cache);
}

int guard_undo_make(struct objects *objects, const struct admin_change *changes, size_t count,
                    Skein__Rows__GuardUndo **ret_undo, struct err_info *err)
{
    Skein__Rows__GuardUndo *undo = *ret_undo = mem_new(sizeof(*undo));
    skein__rows__guard_undo__init(undo);
    undo->objects = mem_array(count + 1, sizeof(void *));
    int rc = RC_OK;
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        if (kind_is_token(changes[i].kind)) {
            continue;
        }
        const struct object *stored = objects_find(objects, changes[i].kind, changes[i].id);
        Skein__Rows__GuardObject *object = undo->objects[undo->n_objects++] =
            mem_new(sizeof(*object));
        skein__rows__guard_object__init(object);
        object->has_kind = object->has_after = true;
        object->kind = changes[i].kind->number;
        object->id = mem_strdup(changes[i].id);
        object->after = hash_of(changes[i].kind, changes[i].message);
        object->has_before = stored != NULL;
        rc = stored != NULL ? pack_stored(stored, &object->before, err) : RC_OK;
    }
    hash_groups(objects, undo);
    return rc;
}

void guard_undo_free(Skein__Rows__GuardUndo *undo)
{
    for (size_t i = 0; undo != NULL && i < undo->n_objects; i++) {
        if (undo->objects[i]->before.data != NULL) {
            mem_wipe(undo->objects[i]->before.data, undo->objects[i]->before.len);
        }
    }
    message_free((ProtobufCMessage *)undo);
}

/* ---- later edits ---- */

static const struct row *find_row(const struct guard_undo_source *source, uint32_t kind,
                                  const char *id)
{
    return gossip_find(source->core, (uint16_t)kind, id, strlen(id));
}

static bool is_of_guarded_write(const struct guard_undo_source *source, const struct row *row)
{
    return origin_compare(row->dot.origin, source->guard->dot.origin) == 0 &&
           row->dot.seq <= source->guard->dot.seq;
}

/* For a row that the guarded write may not have touched. */
static bool is_later(const struct guard_undo_source *source, uint32_t kind, const char *id)
{
    const struct row *row = find_row(source, kind, id);
    return row != NULL && !is_of_guarded_write(source, row) && row->hlc > source->guard->hlc;
}

bool guard_undo_is_edited(const struct guard_undo_source *source,
                          const Skein__Rows__GuardObject *object)
{
    const struct kind *kind = kind_by_number((uint16_t)object->kind);
    const struct row *row = find_row(source, object->kind, object->id);
    if ((row == NULL || !is_of_guarded_write(source, row)) &&
        stored_hash(source->objects, kind, object->id) != object->after) {
        return true;
    }
    /* A whole list of endpoints is an edit of the Backend and of every endpoint, present or not. */
    char backend[OBJECT_ID_MAX + 1];
    const char *group = group_of(kind, object->id, backend);
    return group != NULL && is_later(source, LIST_ROW_KIND, group) &&
           group_hash(source->objects, source->groups, group, 0) != object->group;
}

/* ---- what later edits depend on ---- */

struct planner {
    const struct guard_undo_source *source;
    json_t *needed; /* "KIND ID" of objects that must not be deleted; an id may be "NAMESPACE/" */
    json_t *own;    /* "KIND ID" of all objects of the write */
    json_t *kept;   /* "KIND ID" of objects of the write that stay */
    char prefix[OBJECT_ID_MAX + 2];
    bool found;
};

static void put(json_t *set, const char *kind, const char *id, size_t len)
{
    char *key = mem_printf("%s %.*s", kind, (int)len, id);
    (void)json_object_set_new_nocheck(set, key, json_true());
    mem_free(key);
}

static bool has(const json_t *set, const char *kind, const char *id, size_t len)
{
    char key[OBJECT_ID_MAX + 64];
    (void)snprintf(key, sizeof(key), "%s %.*s", kind, (int)len, id);
    return json_object_get(set, key) != NULL;
}

bool guard_undo_overlaps(const Skein__Rows__GuardUndo *a, const Skein__Rows__GuardUndo *b)
{
    json_t *names = json_object();
    bool found = false;
    for (size_t i = 0; !found && i < a->n_objects + b->n_objects; i++) {
        const Skein__Rows__GuardObject *object =
            i < a->n_objects ? a->objects[i] : b->objects[i - a->n_objects];
        const char *kind = kind_by_number((uint16_t)object->kind)->name;
        found = has(names, kind, object->id, strlen(object->id));
        put(names, kind, object->id, strlen(object->id));
    }
    json_decref(names);
    return found;
}

/* Notes what a route uses, if the route is newer than the write or stays as the write left it. */
static bool note_route(struct planner *planner, const struct object *route,
                       struct pool *const *pools, size_t pool_count, bool has_tls)
{
    bool is_newer = route->modified_hlc > planner->source->guard->hlc;
    const char *kind = route->kind->name;
    if ((!is_newer && json_object_size(planner->kept) == 0) ||
        (!has(planner->kept, kind, route->id, strlen(route->id)) &&
         (!is_newer || has(planner->own, kind, route->id, strlen(route->id))))) {
        return false;
    }
    for (size_t i = 0; i < pool_count; i++) {
        if (pools[i] != NULL) {
            put(planner->needed, "Backend", pools[i]->name, strlen(pools[i]->name));
        }
    }
    if (has_tls) {
        put(planner->needed, "Certificate", route->id, strcspn(route->id, "/") + 1);
    }
    return true;
}

/* Returns false if the route counts, which ends a search for a user of its Backend. */
static bool note_entry(void *arg, const struct route *route)
{
    struct planner *planner = arg;
    struct routing_mark mark = routing_mark(planner->source->routing);
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    bool counts = note_route(planner, route_object(route), route->pools, route->pool_count,
                             spec->tls != NULL);
    for (size_t i = 0; counts && i < spec->n_listeners; i++) {
        put(planner->needed, "Listener", spec->listeners[i], strlen(spec->listeners[i]));
    }
    routing_release(planner->source->routing, mark);
    return !counts;
}

/* Decodes only the routes that the index shows as possible users of what the rollback deletes. */
static void note_routes(struct planner *planner, const struct admin_change *changes, size_t count)
{
    const struct routing *routing = planner->source->routing;
    json_t *shared = json_object(); /* Listeners, and the namespaces of Certificates */
    for (size_t i = 0; i < count; i++) {
        const struct kind *kind = changes[i].kind;
        const char *id = changes[i].id;
        const struct pool *pool = NULL;
        if (changes[i].message != NULL) {
            continue;
        }
        if (kind_is_backend(kind)) {
            pool = pool_named(routing, id);
        } else if (kind->descriptor == &skein__certificate__descriptor ||
                   kind->descriptor == &skein__listener__descriptor) {
            put(shared, kind->name, id, strcspn(id, "/"));
        }
        if (pool != NULL) {
            pool_routes_each(pool, note_entry, planner);
        }
    }
    for (const struct route *route = json_object_size(shared) > 0 ? routing->routes : NULL;
         route != NULL; route = route->hh.next) {
        bool may_use = has(shared, "Certificate", route->id, strcspn(route->id, "/"));
        for (const struct route *at = route; !may_use && at != NULL;
             at = route_extra(at)->sibling) {
            const struct route_table *table = at->host->table;
            may_use = table != NULL && has(shared, "Listener", table->name, strlen(table->name));
        }
        if (may_use) {
            (void)note_entry(planner, route);
        }
    }
    json_decref(shared);
    for (const struct tcp_route *route = routing->tcp.routes; route != NULL;
         route = route->hh.next) {
        (void)note_route(planner, route->object, route->pools, route->pool_count,
                         route->tls != NULL);
    }
}

static bool find_later_endpoint(void *arg, const struct object *object)
{
    struct planner *planner = arg;
    if (strncmp(object->id, planner->prefix, strlen(planner->prefix)) != 0) {
        return false;
    }
    planner->found = is_later(planner->source, object->kind->number, object->id);
    return !planner->found;
}

/* Ends the walk at a user of an AddressList that the rollback does not restore. */
static bool find_staying_user(void *arg, const struct kind *kind, const char *id,
                              unsigned roles UNUSED)
{
    struct planner *planner = arg;
    planner->found = has(planner->kept, kind->name, id, strlen(id));
    if (!planner->found && !has(planner->own, kind->name, id, strlen(id))) {
        planner->found = is_later(planner->source, kind->number, id);
    }
    return !planner->found;
}

/* Whether an object that the write created has users that came later. */
static bool is_needed(struct planner *planner, const struct kind *kind, const char *id)
{
    planner->found = has(planner->needed, kind->name, id, strlen(id)) ||
                     has(planner->needed, kind->name, id, strcspn(id, "/") + 1);
    if (!planner->found && kind_is_backend(kind)) {
        (void)snprintf(planner->prefix, sizeof(planner->prefix), "%s/", id);
        objects_each(planner->source->objects, kind_by_name("Endpoint"), planner->prefix,
                     find_later_endpoint, planner);
    } else if (kind->descriptor == &skein__address_list__descriptor) {
        lists_each_user(planner->source->routing, id, find_staying_user, planner);
    }
    return planner->found;
}

/* Whether the earlier version of a route leads to a Backend that somebody has deleted since. */
static bool lost_its_backend(const struct guard_undo_source *source,
                             const struct object_message *before)
{
    Skein__Target *const *to = NULL;
    size_t count = 0;
    if (before->base.descriptor == &skein__route__descriptor) {
        const Skein__RouteSpec *spec = (const void *)before->spec;
        to = spec->to;
        count = spec->n_to;
    } else if (message_is_port_route(before)) {
        const Skein__TcpRouteSpec *spec = PORT_SPEC(before->spec);
        to = spec->to;
        count = spec->n_to;
    }
    const struct kind *backend = kind_by_name("Backend");
    bool lost = false;
    for (size_t i = 0; !lost && i < count; i++) {
        char *id = mem_printf(
            "%s/%s", to[i]->namespace_ != NULL ? to[i]->namespace_ : before->metadata->namespace_,
            to[i]->backend != NULL ? to[i]->backend : "");
        lost = objects_find(source->objects, backend, id) == NULL &&
               is_later(source, backend->number, id);
        mem_free(id);
    }
    return lost;
}

struct list_loss {
    const struct guard_undo_source *source;
    bool is_lost;
};

static void check_list(void *arg, const struct list_reference *reference)
{
    struct list_loss *loss = arg;
    const struct kind *kind = kind_by_name("AddressList");
    loss->is_lost |= objects_find(loss->source->objects, kind, reference->id) == NULL &&
                     is_later(loss->source, kind->number, reference->id);
}

/* The same for the AddressLists of any object. */
static bool lost_its_list(const struct guard_undo_source *source, const struct admin_change *change)
{
    struct list_loss loss = {.source = source};
    const struct object_message *before = (const void *)change->message;
    list_references_each(before->spec, change->id, check_list, &loss);
    return loss.is_lost;
}

/* ---- planning ---- */

static int read_change(const Skein__Rows__GuardObject *object, const char *user,
                       struct admin_change *ret_change, struct err_info *err)
{
    const struct kind *kind = kind_by_number((uint16_t)object->kind);
    struct object_message *before = NULL;
    int rc = object->has_before
                 ? object_unpack(kind, object->before.data, object->before.len, &before, err)
                 : RC_OK;
    if (before != NULL) {
        object_ensure_spec(before);
    }
    *ret_change = (struct admin_change){.kind = kind,
                                        .id = object->id,
                                        .message = before != NULL ? &before->base : NULL,
                                        .user = user,
                                        .is_backdated = true};
    return rc;
}

/* Marks what stays. The endpoints of a Backend stay if its creation or deletion does. */
static void find_kept(struct planner *planner, const struct admin_change *changes, json_t *groups)
{
    const Skein__Rows__GuardUndo *undo = planner->source->undo;
    for (size_t i = 0; i < undo->n_objects; i++) {
        put(planner->own, changes[i].kind->name, changes[i].id, strlen(changes[i].id));
        if (guard_undo_is_edited(planner->source, undo->objects[i]) ||
            (changes[i].message != NULL &&
             (lost_its_backend(planner->source, (const void *)changes[i].message) ||
              lost_its_list(planner->source, &changes[i])))) {
            put(planner->kept, changes[i].kind->name, changes[i].id, strlen(changes[i].id));
        }
    }
    note_routes(planner, changes, undo->n_objects);
    for (size_t i = 0; i < undo->n_objects; i++) {
        const struct admin_change *change = &changes[i];
        if (change->message == NULL && is_needed(planner, change->kind, change->id)) {
            put(planner->kept, change->kind->name, change->id, strlen(change->id));
        }
        if (kind_is_backend(change->kind) &&
            (change->message == NULL || undo->objects[i]->after == 0) &&
            has(planner->kept, "Backend", change->id, strlen(change->id))) {
            (void)json_object_set_new_nocheck(groups, change->id, json_true());
        }
    }
}

struct remaining {
    const struct change_set *changes;
    const char *prefix;
    bool found;
};

static bool find_remaining(void *arg, const struct object *object)
{
    struct remaining *remaining = arg;
    bool belongs = strncmp(object->id, remaining->prefix, strlen(remaining->prefix)) == 0;
    remaining->found =
        belongs && change_set_find(remaining->changes, object->kind, object->id) == NULL;
    return belongs && !remaining->found;
}

/* Keeps the added endpoints of a Backend whose other endpoints somebody has removed since. */
static void keep_last_endpoints(const struct guard_undo_source *source,
                                const struct admin_change *changes, json_t *groups)
{
    struct change_set set = change_set_sort(changes, source->undo->n_objects);
    json_t *seen = json_object();
    for (size_t i = 0; i < set.count; i++) {
        char id[OBJECT_ID_MAX + 1];
        if (!kind_is_endpoint(changes[i].kind) ||
            json_object_get(seen, endpoint_backend_id(changes[i].id, id)) != NULL) {
            continue;
        }
        (void)json_object_set_new_nocheck(seen, id, json_true());
        char *prefix = mem_printf("%s/", id);
        struct change_set own = change_set_endpoints(&set, id);
        struct remaining remaining = {&own, prefix, false};
        objects_each(source->objects, changes[i].kind, prefix, find_remaining, &remaining);
        for (size_t at = 0; at < own.count; at++) {
            remaining.found |= own.items[at].message != NULL;
        }
        if (!remaining.found && change_set_find(&set, kind_by_name("Backend"), id) == NULL &&
            group_hash(source->objects, source->groups, id, 0) != source->undo->objects[i]->group) {
            (void)json_object_set_new_nocheck(groups, id, json_true());
        }
        mem_free(prefix);
    }
    json_decref(seen);
    mem_free(set.items);
}

static void mark_drained(const struct guard_undo_source *source, struct guard_rollback *rollback)
{
    const struct kind *drains = kind_by_name("EndpointDrain");
    struct change_set set = change_set_sort(rollback->changes, rollback->count);
    for (size_t i = 0; i < rollback->count; i++) {
        struct admin_change *change = &rollback->changes[i];
        if (kind_is_endpoint(change->kind) && change->message != NULL) {
            const struct admin_change *drain = change_set_find(&set, drains, change->id);
            change->is_drained = drain != NULL
                                     ? drain->message != NULL
                                     : objects_find(source->objects, drains, change->id) != NULL;
        }
    }
    mem_free(set.items);
}

static void free_message(const ProtobufCMessage *message)
{
    if (message != NULL) {
        message_wipe(unconst(message));
        message_free(unconst(message));
    }
}

int guard_rollback_plan(const struct guard_undo_source *source, const char *user,
                        struct guard_rollback *ret_rollback, struct err_info *err)
{
    size_t count = source->undo->n_objects;
    struct admin_change *changes = mem_array(count + 1, sizeof(*changes));
    *ret_rollback = (struct guard_rollback){changes, count, json_array()};
    for (size_t i = 0; i < count; i++) {
        int rc = read_change(source->undo->objects[i], user, &changes[i], err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    struct planner planner = {
        .source = source, .needed = json_object(), .own = json_object(), .kept = json_object()};
    json_t *groups = json_object();
    find_kept(&planner, changes, groups);
    keep_last_endpoints(source, changes, groups);
    ret_rollback->count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct admin_change change = changes[i];
        char backend[OBJECT_ID_MAX + 1];
        if (has(planner.kept, change.kind->name, change.id, strlen(change.id)) ||
            (is_endpoint_part(change.kind) &&
             json_object_get(groups, endpoint_backend_id(change.id, backend)) != NULL)) {
            (void)json_array_append_new(ret_rollback->kept,
                                        json_sprintf("%s %s", change.kind->name, change.id));
            free_message(change.message);
        } else {
            changes[ret_rollback->count++] = change;
        }
    }
    mark_drained(source, ret_rollback);
    json_decref(groups);
    json_decref(planner.own);
    json_decref(planner.needed);
    json_decref(planner.kept);
    return RC_OK;
}

void guard_rollback_deinit(struct guard_rollback *rollback)
{
    for (size_t i = 0; i < rollback->count; i++) {
        free_message(rollback->changes[i].message);
    }
    mem_free(rollback->changes);
    json_decref(rollback->kept);
}
