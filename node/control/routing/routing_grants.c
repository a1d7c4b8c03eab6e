/*
 * References to Backends of other namespaces; see routing_grants.h.
 */
#include "node/control/routing/routing_grants.h"

#include "node/base/mem.h"
#include "node/control/compile/admission.h"

#include <string.h>

static const Skein__BackendSpec *spec_of(const struct object *backend)
{
    static const Skein__BackendSpec empty = SKEIN__BACKEND_SPEC__INIT;
    return backend != NULL && backend->message->spec != NULL
               ? (const Skein__BackendSpec *)backend->message->spec
               : &empty;
}

static bool may_use(const struct routing *routing, const char *route, const char *id)
{
    if (admission_same_namespace(route, id)) {
        return true;
    }
    const struct pool *pool = NULL;
    HASH_FIND_STR(routing->pools, id, pool);
    const Skein__BackendSpec *spec = spec_of(pool != NULL ? pool_object(pool) : NULL);
    size_t len = strcspn(route, "/");
    for (size_t i = 0; i < spec->n_allow_namespaces; i++) {
        const char *allowed = spec->allow_namespaces[i];
        if (strcmp(allowed, "*") == 0 ||
            (strncmp(allowed, route, len) == 0 && allowed[len] == '\0')) {
            return true;
        }
    }
    return false;
}

struct pool *pool_refer(struct routing *routing, const struct object *route, const char *namespace_,
                        const char *backend)
{
    const char *own = route->message->metadata->namespace_;
    char *placeholder = mem_printf("%s/%s/%s", own, namespace_ != NULL ? namespace_ : own,
                                   backend != NULL ? backend : "");
    const char *id = placeholder + strlen(own) + 1;
    struct pool *pool = pool_use(routing, may_use(routing, route->id, id) ? id : placeholder);
    pool->route_count++;
    mem_free(placeholder);
    return pool;
}

const char *pool_backend_id(const struct pool *pool)
{
    const char *slash = strchr(pool->name, '/');
    return slash != NULL && strchr(slash + 1, '/') != NULL ? slash + 1 : pool->name;
}

void grants_change(struct routing *routing, const struct object *now, const struct object *before)
{
    const Skein__BackendSpec *left = spec_of(now);
    const Skein__BackendSpec *right = spec_of(before);
    bool same = left->n_allow_namespaces == right->n_allow_namespaces;
    for (size_t i = 0; same && i < left->n_allow_namespaces; i++) {
        same = strcmp(left->allow_namespaces[i], right->allow_namespaces[i]) == 0;
    }
    routing->grants_changed = routing->grants_changed || !same;
}

static bool is_outdated(const struct routing *routing, const char *route, struct pool *const *pools,
                        size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const char *id = pool_backend_id(pools[i]);
        if (may_use(routing, route, id) != (id == pools[i]->name)) {
            return true;
        }
    }
    return false;
}

void grants_flush(struct routing *routing)
{
    if (!routing->grants_changed) {
        return;
    }
    routing->grants_changed = false;
    size_t room = (size_t)HASH_COUNT(routing->routes) + HASH_COUNT(routing->tcp.routes) + 1;
    const struct object **outdated = mem_array(room, sizeof(const struct object *));
    size_t count = 0;
    for (const struct route *route = routing->routes; route != NULL; route = route->hh.next) {
        if (!route_extra(route)->is_repeat &&
            is_outdated(routing, route->id, route->pools, route->pool_count)) {
            outdated[count++] = route_object(route);
        }
    }
    for (const struct tcp_route *tcp = routing->tcp.routes; tcp != NULL; tcp = tcp->hh.next) {
        if (is_outdated(routing, tcp->object->id, tcp->pools, tcp->pool_count)) {
            outdated[count++] = tcp->object;
        }
    }
    for (size_t i = 0; i < count; i++) {
        routing_change(routing, outdated[i], outdated[i]);
    }
    mem_free(outdated);
}
