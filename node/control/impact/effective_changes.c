/*
 * The work has three parts: the Policies of the write, its Routes, and the stored Routes that
 * those Policies could cover.
 */
#include "node/control/impact/effective_changes.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/policy_table.h"

#include <stdio.h>
#include <string.h>

/* What one change owns. */
struct derived_route {
    struct effective_route *effective;
    ProtobufCMessage *stored; /* a compact copy of a Route that the write does not name */
    char *id;
    bool is_crowded;
};

/* The Policies of a namespace after the write. */
struct changed_policies {
    UT_hash_handle hh;
    struct policy_set policies;
    json_t *routes; /* the ids of the stored Routes to visit, as keys; NULL: all */
    char prefix[];  /* "NAMESPACE/" */
};

static bool is_policy(const struct admin_change *change)
{
    return change->kind->descriptor == &skein__policy__descriptor;
}

void effective_changes_init(struct effective_changes *effect, struct objects *objects,
                            const struct admin_change *changes, size_t count)
{
    *effect = (struct effective_changes){.changes = changes,
                                         .count = count,
                                         .objects = objects,
                                         .written = changes,
                                         .written_count = count};
    bool is_needed = false;
    for (size_t i = 0; i < count && !is_needed; i++) {
        is_needed = is_policy(&changes[i]) ||
                    policy_table_of_namespace(objects_policies(objects), changes[i].id)->count != 0;
    }
    if (is_needed) {
        effect->size = count;
        effect->changes = effect->items = mem_dup(changes, count * sizeof(*changes));
        effect->derived = mem_array(count, sizeof(*effect->derived));
        effect->written_routes = json_object();
        effect->growth = json_object();
    }
}

static struct changed_policies *find_namespace(const struct effective_changes *effect,
                                               const char *id)
{
    struct changed_policies *found = NULL;
    HASH_FIND(hh, effect->namespaces, id, (unsigned)strcspn(id, "/"), found);
    return found;
}

const struct policy_set *effective_changes_policies(const struct effective_changes *effect,
                                                    const char *id)
{
    const struct changed_policies *changed = find_namespace(effect, id);
    return changed != NULL ? &changed->policies
                           : policy_table_of_namespace(objects_policies(effect->objects), id);
}

static void add_policy(struct effective_changes *effect, const struct admin_change *change)
{
    const struct policy_table *table = objects_policies(effect->objects);
    struct changed_policies *changed = find_namespace(effect, change->id);
    if (changed == NULL) {
        size_t len = strcspn(change->id, "/");
        changed = mem_new(sizeof(*changed) + len + 2);
        memcpy(changed->prefix, change->id, len + 1);
        changed->policies = policy_set_over(policy_table_of_namespace(table, change->id));
        changed->routes = json_object();
        HASH_ADD_KEYPTR(hh, effect->namespaces, changed->prefix, (unsigned)len, changed);
        effect->scanned = effect->namespaces;
    }
    const struct object_message *message = (const void *)change->message;
    const struct route_policy *old = policy_set_find(changed->policies.base, change->id);
    struct route_policy *next =
        message != NULL ? route_policy_new(change->id, message, NULL) : NULL;
    if (changed->routes != NULL && (!policy_table_find_routes(table, old, changed->routes) ||
                                    !policy_table_find_routes(table, next, changed->routes))) {
        json_decref(changed->routes);
        changed->routes = NULL;
    }
    policy_set_put(&changed->policies, change->id, next);
}

static void count_route(struct effective_changes *effect, const struct policy_list *policies,
                        json_int_t step)
{
    for (size_t i = 0; i < policies->count; i++) {
        const char *id = policies->items[i]->id;
        json_int_t sum = json_integer_value(json_object_get(effect->growth, id)) + step;
        (void)json_object_set_new_nocheck(effect->growth, id, json_integer(sum));
    }
}

size_t effective_changes_route_count(const struct effective_changes *effect, const char *id)
{
    const struct route_policy *stored =
        policy_set_find(policy_table_of_namespace(objects_policies(effect->objects), id), id);
    json_int_t growth = json_integer_value(json_object_get(effect->growth, id));
    return (size_t)((stored != NULL ? (json_int_t)stored->route_count : 0) + growth);
}

/* Concurrent writes can take a Route above the limit, which must not prevent its repair. */
static struct policy_list select_policies(const struct effective_changes *effect, const char *id,
                                          const struct object_message *route, bool *ret_is_crowded)
{
    const struct policy_set *next = effective_changes_policies(effect, id);
    size_t limit = NAMESPACE_POLICIES_MAX;
    *ret_is_crowded = next->count > limit && policy_set_count_named(next, route, limit) > limit;
    if (*ret_is_crowded) {
        size_t mark = objects_mark(effect->objects);
        const struct object *stored = objects_find(effect->objects, kind_by_name("Route"), id);
        if (stored != NULL) {
            size_t before = policy_set_count_named(
                policy_table_of_namespace(objects_policies(effect->objects), id),
                objects_stored(stored)->message, SIZE_MAX);
            limit = MAX(limit, before);
        }
        objects_release(effect->objects, mark);
        *ret_is_crowded = policy_set_count_named(next, route, limit) > limit;
    }
    return policy_set_select(next, route, limit);
}

/* Merges the Route of a change with its Policies. */
static void derive(struct effective_changes *effect, size_t index)
{
    struct admin_change *change = &effect->items[index];
    const struct object_message *route = (const void *)change->message;
    count_route(effect, policy_table_of_route(objects_policies(effect->objects), change->id), -1);
    if (route == NULL) {
        return;
    }
    struct policy_list policies =
        select_policies(effect, change->id, route, &effect->derived[index].is_crowded);
    count_route(effect, &policies, 1);
    if (policies.count != 0) {
        effect->derived[index].effective = effective_route_new(route, &policies, NULL);
        change->message = &effect->derived[index].effective->message.base;
    }
    policy_list_deinit(&policies);
}

static void add_written_route(struct effective_changes *effect, size_t index)
{
    const struct admin_change *change = &effect->items[index];
    (void)json_object_set_new_nocheck(effect->written_routes, change->id, json_true());
    derive(effect, index);
}

static void add_stored_route(struct effective_changes *effect, const struct object *route)
{
    struct object_message written = *objects_stored(route)->message;
    written.status = NULL;
    bool is_crowded = false;
    struct policy_list policies = select_policies(effect, route->id, &written, &is_crowded);
    bool changes =
        is_crowded ||
        !policy_lists_equal(&policies,
                            policy_table_of_route(objects_policies(effect->objects), route->id));
    policy_list_deinit(&policies);
    if (!changes) {
        return;
    }
    if (effect->count == effect->size) {
        effect->size *= 2;
        effect->changes = effect->items =
            mem_grow(effect->items, effect->size, sizeof(*effect->items));
        effect->derived = mem_grow(effect->derived, effect->size, sizeof(*effect->derived));
    }
    struct derived_route *derived = &effect->derived[effect->count];
    *derived = (struct derived_route){.stored = message_compact(&written.base),
                                      .id = mem_strdup(route->id)};
    effect->items[effect->count] = (struct admin_change){
        .kind = route->kind, .id = derived->id, .message = derived->stored, .role = ADMIN_REPEAT};
    derive(effect, effect->count++);
}

/* Advances scan_id within the scanned namespace. */
static bool next_route_id(struct effective_changes *effect)
{
    json_t *routes = effect->scanned->routes;
    const char *prefix = effect->scanned->prefix;
    char *id = effect->scan_id;
    if (routes != NULL) {
        void *first = json_object_iter(routes);
        if (first != NULL) {
            (void)snprintf(id, sizeof(effect->scan_id), "%s", json_object_iter_key(first));
            (void)json_object_del(routes, id);
        }
        return first != NULL;
    }
    if (id[0] == '\0') {
        (void)snprintf(id, sizeof(effect->scan_id), "%s", prefix);
    }
    return objects_next_id(effect->objects, kind_by_name("Route"), true, id) &&
           strncmp(id, prefix, strlen(prefix)) == 0;
}

static void scan_next_route(struct effective_changes *effect)
{
    const struct kind *kind = kind_by_name("Route");
    char *id = effect->scan_id;
    if (id[0] == '\0' && effect->scanned->routes != NULL) {
        sort_ids(&effect->scanned->routes); /* every node reports the same Route first */
    }
    if (!next_route_id(effect)) {
        effect->scanned = effect->scanned->hh.next;
        id[0] = '\0';
    } else if (json_object_get(effect->written_routes, id) == NULL) {
        size_t mark = objects_mark(effect->objects);
        add_stored_route(effect, objects_find(effect->objects, kind, id));
        objects_release(effect->objects, mark);
    }
}

bool effective_changes_next(struct effective_changes *effect)
{
    if (effect->items == NULL) {
        return false;
    }
    if (effect->position < 2 * effect->written_count) {
        bool is_first_pass = effect->position < effect->written_count;
        size_t index = effect->position++ % effect->written_count;
        const struct admin_change *change = &effect->written[index];
        if (is_first_pass && is_policy(change)) {
            add_policy(effect, change);
        } else if (!is_first_pass && change->kind->descriptor == &skein__route__descriptor) {
            add_written_route(effect, index);
        }
        return true;
    }
    if (effect->scanned == NULL) {
        return false;
    }
    scan_next_route(effect);
    return true;
}

const struct effective_route *effective_changes_route(const struct effective_changes *effect,
                                                      size_t index)
{
    return effect->derived != NULL ? effect->derived[index].effective : NULL;
}

bool effective_changes_is_crowded(const struct effective_changes *effect, size_t index)
{
    return effect->derived != NULL && effect->derived[index].is_crowded;
}

static void free_namespace(struct changed_policies *changed)
{
    policy_set_deinit(&changed->policies);
    json_decref(changed->routes);
    mem_free(changed);
}

void effective_changes_deinit(struct effective_changes *effect)
{
    for (size_t i = 0; effect->derived != NULL && i < effect->count; i++) {
        effective_route_free(effect->derived[i].effective);
        message_compact_free(effect->derived[i].stored);
        mem_free(effect->derived[i].id);
    }
    HASH_FREE_ALL(effect->namespaces, free_namespace);
    json_decref(effect->written_routes);
    json_decref(effect->growth);
    mem_free(effect->derived);
    mem_free(effect->items);
    *effect = (struct effective_changes){0};
}
