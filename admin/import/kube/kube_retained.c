/*
 * Requests retained Backends from kube_backend_task, as a route would.
 */
#include "admin/import/kube/kube_retained.h"

#include "admin/import/kube/kube_internal.h"

void kube_model_retain_backend(struct kube *kube, const char *path, const json_t *record)
{
    graph_put(kube->graph, kube_printf(kube, "retained %s", path), record);
    graph_release(kube->graph);
}

/* Without a successor, the Backend's name gives the Service, unless that name was shortened. */
static json_t *service_by_name(const char *path, json_int_t port)
{
    const char *name = strchr(path, '/') + 1;
    size_t len = strlen(name) - MIN(strlen(name), KUBE_NAME_HASH_LENGTH);
    return json_pack("[s% s% o bb]", path, (size_t)(name - path - 1), name, len,
                     json_sprintf("%lld", (long long)port), true, false);
}

void kube_retained_task(struct kube *kube, const char *key)
{
    const json_t *record = graph_value(kube->graph, key);
    const char *path = strchr(key, ' ') + 1, *backend = kube_printf(kube, "backend %s", path);
    if (value_at(record, "guests") != NULL) {
        (void)json_object_update(
            graph_publish(kube->graph, kube_printf(kube, "guests %s", backend)),
            value_at(record, "guests"));
    }
    const json_t *requests = graph_facts(kube->graph, backend);
    if (json_object_size(requests) > (json_object_get(requests, key) != NULL ? 1U : 0U)) {
        return; /* the translation still asks for it */
    }
    json_t *request = graph_publish(kube->graph, backend);
    (void)json_object_update(
        request,
        graph_any_fact(kube->graph, kube_printf(kube, "backend %s", text_at(record, "successor"))));
    (void)json_object_del(request, "sources");
    if (value_at(request, "service") == NULL) {
        kube_set(request, "service", service_by_name(path, integer_at(record, "port")));
    }
    kube_set(request, "options", json_incref(value_at(record, "options")));
}
