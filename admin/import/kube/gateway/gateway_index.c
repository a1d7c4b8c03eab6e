/*
 * An index of each Gateway's listeners. A route depends only on the entries that it reads, so a
 * new listener costs nothing for the routes that cannot attach to it.
 *
 *   parent ID                       the plan without its listeners
 *   section ID/NAME                 one listener
 *   sections ID SCOPE KIND PORT HOST  the set of the names of those that such a route may use
 *
 * SCOPE says whether the route is in the Gateway's namespace. An empty PORT or HOST matches all.
 */
#include "admin/import/kube/gateway/gateway.h"

static const char *sections_key(struct kube *kube, const char *id, bool is_local, const char *kind,
                                const char *port)
{
    return kube_printf(kube, "sections %s %s %s %s", id, is_local ? "local" : "other", kind, port);
}

static void add_to_index(struct kube *kube, const char *id, const json_t *listener, bool is_local)
{
    const char *name = text_at(listener, "name");
    const char *host = kube_lower(kube, text_at(listener, "host"));
    const char *ports[] = {"", text_at(listener, "port")};
    KUBE_EACH(kind, value_at(listener, "kinds"))
    {
        for (size_t i = 0; i < ARRAY_LEN(ports); i++) {
            const char *key = sections_key(kube, id, is_local, text_of(kind), ports[i]);
            put(graph_publish(kube->graph, key), name, json_true());
            put(kube_publish(kube, "%s %s", key, host), name, json_true());
        }
    }
}

void gateway_index_task(struct kube *kube, const char *key)
{
    const char *id = strchr(key, ' ') + 1;
    const json_t *plan = graph_any_fact(kube->graph, key);
    kube_copy(kube_publish(kube, "parent %s", id), plan, "gateway blocked controller shard");
    KUBE_EACH(listener, value_at(plan, "listeners"))
    {
        kube_append(kube_publish(kube, "section %s/%s", id, text_at(listener, "name")), "listeners",
                    json_incref(listener));
        add_to_index(kube, id, listener, true);
        if (!text_is(text_at_or(listener, "namespaces.from", "Same"), "Same")) {
            add_to_index(kube, id, listener, false);
        }
    }
}

json_t *gateway_parent(struct kube *kube, const char *id)
{
    if (!kube->live || after(id, "Gateway/") == NULL) {
        return gateway_plan(kube, id);
    }
    return graph_any_fact(kube->graph, kube_printf(kube, "parent %s", id));
}

static void find_names(const struct source *route, const char *id, const json_t *ref, json_t *names)
{
    struct kube *kube = route->kube;
    const char *namespace_ = text_or(text_at(ref, "namespace"), route->namespace_);
    const char *key = sections_key(kube, id, text_is(namespace_, route->namespace_), route->kind,
                                   text_at(ref, "port"));
    const json_t *hostnames = value_at(route->object, "spec.hostnames");
    for (size_t i = 0; i == 0 || i < json_array_size(hostnames); i++) {
        const char *host = gateway_host(kube, text_of(json_array_get(hostnames, i)));
        if (*host == '*') {
            (void)json_object_update(names, graph_any_fact(kube->graph, key));
            return;
        }
        for (host = kube_lower(kube, host); host != NULL; host = gateway_wider_host(kube, host)) {
            (void)json_object_update(
                names, graph_any_fact(kube->graph, kube_printf(kube, "%s %s", key, host)));
        }
    }
}

json_t *gateway_candidates(const struct source *route, const char *id, const json_t *ref)
{
    struct kube *kube = route->kube;
    json_t *names = kube_keep(kube, json_object()), *listeners = kube_keep(kube, json_array());
    if (!text_at_is(ref, "sectionName", "")) {
        put(names, text_at(ref, "sectionName"), json_true());
    } else {
        find_names(route, id, ref, names);
    }
    KUBE_EACH_MEMBER(name, unused, names)
    {
        const json_t *section =
            graph_any_fact(kube->graph, kube_printf(kube, "section %s/%s", id, name));
        (void)json_array_extend(listeners, value_at(section, "listeners"));
    }
    return listeners;
}
