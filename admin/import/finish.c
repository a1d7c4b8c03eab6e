/*
 * The last pass over an import. It is arranged site by site, as a person would write it.
 */
#include "admin/import/output.h"

#include "admin/import/fields.h"
#include "node/base/hash.h"
#include "proto/codec/json_path.h"

#include <stdlib.h>

enum { SHARED_ALIASES_MAX = 64, SHARED_BYTES_MAX = 2 << 20 }; /* half of what a node compiles */

/* The names of a server can differ in some routes, and still share the others. */
static bool share_route(struct import *import, json_t *index, json_t *route)
{
    json_t *spec = json_object_get(route, "spec");
    json_t *rest = draft_keep(import->draft, json_copy(spec));
    (void)json_object_del(rest, "host");
    (void)json_object_del(rest, "aliases");
    const char *key = draft_printf(import->draft, "%s %s %s", site_of(import, route),
                                   import_source(import, route), draft_dump(import->draft, rest));
    json_t *first = draft_find(index, key);
    json_t *aliases = json_object_get(spec, "aliases");
    size_t hosts = 2 + json_array_size(aliases) + json_array_size(value_at(first, "spec.aliases"));
    size_t copies = hosts * (2 + json_array_size(json_object_get(spec, "listeners")));
    if (first == NULL || hosts > SHARED_ALIASES_MAX || copies * strlen(key) > SHARED_BYTES_MAX ||
        text_at_is(first, "spec.host", text_at(spec, "host"))) {
        draft_map_set(index, key, route);
        return false;
    }
    json_t *shared = draft_pick(import->draft, json_object_get(first, "spec"), "host aliases");
    (void)json_array_append(draft_array(shared, "aliases"), json_object_get(spec, "host"));
    (void)json_array_extend(draft_array(shared, "aliases"), aliases);
    (void)json_object_update(shared, rest);
    put(first, "spec", json_incref(shared));
    return true;
}

/* Moves the Backends that a value names from `waiting` to the output. */
static void place_references(json_t *out, json_t *waiting, json_t *value)
{
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        place_references(out, waiting, json_object_iter_value(at));
    }
    for (size_t i = 0; i < json_array_size(value); i++) {
        place_references(out, waiting, json_array_get(value, i));
    }
    (void)json_array_extend(out, json_object_get(waiting, text_of(value)));
    (void)json_object_del(waiting, text_of(value));
}

/* Listeners come first. Each route is followed by its Backends, and the long objects come last. */
static void arrange(struct import *import)
{
    struct draft *draft = import->draft;
    json_t *out = json_array();
    json_t *index = draft_keep(draft, json_object());
    json_t *sites = draft_keep(draft, json_object());
    json_t *waiting = draft_keep(draft, json_object());
    json_t *others = draft_keep(draft, json_array());
    json_t *last = draft_keep(draft, json_array());
    for (size_t i = 0; i < json_array_size(import->objects); i++) {
        json_t *object = json_array_get(import->objects, i);
        const char *kind = text_at(object, "kind");
        if (site_of(import, object) != NULL) {
            if (!share_route(import, index, object)) {
                draft_push(draft, draft_group(draft, sites, site_of(import, object)), object);
            }
        } else {
            (void)json_array_append(same(kind, "Listener") ? out
                                    : same(kind, "Backend")
                                        ? draft_array(waiting, text_at(object, "metadata.name"))
                                    : among(kind, "Certificate AddressList") ? last
                                                                             : others,
                                    object);
        }
    }
    struct list routes = {0};
    for (void *at = json_object_iter(sites); at != NULL; at = json_object_iter_next(sites, at)) {
        const struct list *own = draft_find(sites, json_object_iter_key(at));
        for (size_t i = 0; i < own->count; i++) {
            draft_push(draft, &routes, own->items[i]);
        }
    }
    json_t *policies = import_factor(import, routes);
    for (size_t i = 0; i < routes.count + json_array_size(others); i++) {
        json_t *route =
            i < routes.count ? routes.items[i] : json_array_get(others, i - routes.count);
        if (i < routes.count) {
            (void)json_array_extend(out,
                                    json_object_get(policies, text_at(route, "metadata.name")));
        }
        (void)json_array_append(out, route);
        place_references(out, waiting, json_object_get(route, "spec"));
    }
    for (void *at = json_object_iter(waiting); at != NULL;
         at = json_object_iter_next(waiting, at)) {
        (void)json_array_extend(out, json_object_iter_value(at));
    }
    (void)json_array_extend(out, last);
    json_decref(import->objects);
    import->objects = out;
}

/* The same message can come from another location, so the routes that errors close count too. */
static uint64_t hash_closed_routes(struct import *import)
{
    uint64_t sum = 0;
    for (size_t i = 0; import->errors > 0 && i < json_array_size(import->objects); i++) {
        json_t *spec = json_object_get(json_array_get(import->objects, i), "spec");
        json_int_t status = integer_at(spec, "respond.status");
        if (status == 403 || status >= 500) {
            const char *text =
                draft_dump(import->draft, draft_pick(import->draft, spec,
                                                     "host aliases listeners path pathType match"));
            sum += hash_sip64(0, 0, text, strlen(text));
        }
    }
    return sum;
}

/* After errors, every route is marked, because a manifest can be filtered or applied in parts. */
static void mark_incomplete(struct import *import)
{
    /* A sum, so that the order and the line numbers do not matter. */
    uint64_t causes = hash_closed_routes(import);
    for (void *at = json_object_iter(import->notes); at != NULL;
         at = json_object_iter_next(import->notes, at)) {
        causes += (uint64_t)json_integer_value(json_object_iter_value(at));
    }
    if (causes == 0 && import->errors == 0) {
        return;
    }
    const char *mark = draft_printf(
        import->draft, "%s%08x", import->errors > 0 ? INCOMPLETE_ERRORS : INCOMPLETE_CERTIFICATES,
        (unsigned)causes);
    bool is_marked = false;
    for (size_t i = 0; i < json_array_size(import->objects); i++) {
        json_t *object = json_array_get(import->objects, i);
        if (among(text_at(object, "kind"), "Route TcpRoute UdpRoute") &&
            (import->errors > 0 || !is_marked)) {
            import_mark(object, "annotations", INCOMPLETE_ANNOTATION, mark);
            is_marked = true;
        }
    }
    for (size_t i = 0; !is_marked && i < json_array_size(import->objects); i++) {
        import_mark(json_array_get(import->objects, i), "annotations", INCOMPLETE_ANNOTATION, mark);
    }
}

/* Sorted, so that the order of the directives does not change the annotation. */
static const char *list_needs(struct import *import)
{
    char *sorted = json_dumps(import->needs, JSON_SORT_KEYS);
    json_t *needs = draft_keep(import->draft, json_loads(sorted, 0, NULL));
    free(sorted);
    const char *list = "";
    for (void *at = json_object_iter(needs); at != NULL; at = json_object_iter_next(needs, at)) {
        list = draft_printf(import->draft, "%s,%s=%s", list, json_object_iter_key(at),
                            text_of(json_object_iter_value(at)));
    }
    return list;
}

void import_finish(struct import *import)
{
    if (import->uses_acme) {
        import_use_acme(import);
    }
    arrange(import);
    /* Only now, so that the names of Policies do not depend on it. */
    for (size_t i = 0; i < json_array_size(import->objects); i++) {
        import_state_meaning(json_array_get(import->objects, i));
    }
    mark_incomplete(import);
    const char *needs = list_needs(import);
    for (size_t i = 0; *needs != '\0' && i < json_array_size(import->objects); i++) {
        json_t *object = json_array_get(import->objects, i);
        if (text_at_is(object, "kind", "Route")) {
            import_mark(object, "annotations", NEEDS_ANNOTATION, needs + 1);
            return;
        }
    }
}
