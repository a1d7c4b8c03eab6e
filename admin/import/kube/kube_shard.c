/*
 * Finds the Shards that select a source, by the labels that its routes get in Skein.
 */
#include "admin/import/kube/gateway/gateway.h"
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/mem.h"
#include "proto/selector.h"
#include "proto/validate/validate.h"

#define CLASS_LABEL     "class.skein.dev/"
#define CLASS_USERS_KEY "class selectors"

bool kube_selects(const char *text, json_t *labels)
{
    struct err_info err = {0};
    struct selector *selector = NULL;
    if (selector_parse(text, &selector, &err) != RC_OK) {
        return false;
    }
    Skein__Pair *items = mem_array(json_object_size(labels) + 1, sizeof(Skein__Pair));
    Skein__Pair **pairs = mem_array(json_object_size(labels) + 1, sizeof(Skein__Pair *));
    size_t count = 0;
    KUBE_EACH_MEMBER(key, value, labels)
    {
        items[count] = (Skein__Pair){.key = unconst(key), .value = unconst(text_of(value))};
        pairs[count] = &items[count];
        count++;
    }
    bool matches = selector_matches(selector, pairs, count);
    mem_free(items);
    mem_free(pairs);
    selector_free(selector);
    return matches;
}

void kube_note_class_selector(struct kube *kube, const json_t *spec)
{
    if (strstr(text_at(spec, "routeSelector"), CLASS_LABEL) != NULL) {
        (void)graph_publish(kube->graph, CLASS_USERS_KEY);
    }
}

static void add_class(struct kube *kube, json_t *labels, const char *name)
{
    if (*name != '\0' && strlen(name) <= NAME_MAX_BYTES) {
        put(labels, kube_printf(kube, CLASS_LABEL "%s", name), json_string("true"));
    }
}

/* id names a Gateway or a ListenerSet. */
static void add_gateway_class(struct kube *kube, json_t *labels, const char *id)
{
    struct source owner = kube_source(kube, id);
    if (text_is(owner.kind, "ListenerSet")) {
        owner = kube_source(kube, kube_parent_id(&owner, value_at(owner.object, "spec.parentRef")));
    }
    const char *name = text_at(owner.object, "spec.gatewayClassName");
    if (kube_class_party(kube, kube_find(kube, "GatewayClass", "", name)) == KUBE_THIS_ROUTER) {
        add_class(kube, labels, name);
    }
}

json_t *kube_route_labels(const struct source *source)
{
    struct kube *kube = source->kube;
    json_t *own = value_at(source->object, "metadata.labels");
    if (!kube->live || graph_count(kube->graph, CLASS_USERS_KEY) == 0) {
        return own;
    }
    json_t *labels = kube_keep(kube, json_object());
    KUBE_EACH_MEMBER(key, value, own)
    {
        if (after(key, CLASS_LABEL) == NULL) { /* a tenant cannot claim a class by a label */
            (void)json_object_set(labels, key, value);
        }
    }
    if (text_is(source->kind, "Ingress")) {
        struct source ingress = *source;
        add_class(kube, labels, ingress_effective_class(&ingress));
    } else if (among(source->kind, "Gateway ListenerSet")) {
        add_gateway_class(kube, labels, source->id);
    }
    KUBE_EACH(ref, value_at(source->object, "spec.parentRefs"))
    {
        add_gateway_class(kube, labels, kube_parent_id(source, ref));
    }
    return labels;
}

/* The labels of a namespace that is not known yet could exclude the Route. */
static bool router_selects(const struct source *route)
{
    const struct kube_options *options = &route->kube->options;
    if (options->route_selector != NULL &&
        !kube_selects(options->route_selector, value_at(route->object, "metadata.labels"))) {
        return false;
    }
    return options->route_namespace_selector == NULL ||
           (kube_find(route->kube, "Namespace", "", route->namespace_) != NULL &&
            kube_selects(options->route_namespace_selector, kube_namespace_labels(route)));
}

json_t *kube_selecting_shards(const struct source *source)
{
    struct kube *kube = source->kube;
    if (text_is(source->kind, "Route") && !router_selects(source)) {
        return NULL;
    }
    size_t count = 0;
    struct source *shards = kube_sources(kube, "shards", &count);
    json_t *names = kube_keep(kube, json_array());
    json_t *labels = count > 0 ? kube_route_labels(source) : NULL;
    for (size_t i = 0; i < count; i++) {
        const json_t *spec = value_at(shards[i].object, "spec");
        if (kube_selects(text_at(spec, "routeSelector"), labels) &&
            kube_selects(text_at(spec, "namespaceSelector"), kube_namespace_labels(source))) {
            (void)json_array_append_new(names, json_string(shards[i].name));
        }
    }
    mem_free(shards);
    bool needs_shard = count > 0 || kube->options.requires_shard;
    return needs_shard && json_array_size(names) == 0 ? NULL : names;
}

const char *kube_shard_domain(const struct source *source)
{
    const json_t *names = kube_selecting_shards(source);
    const char *domain = names != NULL ? "" : NULL;
    KUBE_EACH(name, names)
    {
        const json_t *shard = kube_find(source->kube, KUBE_STORED_SHARD, "", text_of(name));
        domain = text_or(domain, text_at(shard, "spec.domain"));
    }
    return domain;
}

void kube_add_shard_certificate(struct source *source, json_t *spec)
{
    struct kube *kube = source->kube;
    const json_t *tls = value_at(spec, "tls");
    if (!kube->live || !among(source->kind, "Route Ingress") ||
        !text_at_is(tls, "termination", "Edge") || value_at(tls, "certificate") != NULL ||
        value_at(tls, "acme") != NULL || value_at(tls, "clusterCa") != NULL ||
        graph_count(kube->graph, "shard certificates") == 0) {
        return;
    }
    const json_t *names = kube_selecting_shards(source);
    KUBE_EACH(name, names)
    {
        const json_t *shard = kube_find(kube, KUBE_STORED_SHARD, "", text_of(name));
        const char *path = text_of(kube_annotation_of(shard, SHARD_CERTIFICATE_ANNOTATION));
        const char *holder = kube_printf(kube, "Secret/%s", path);
        /* The Shard reports a Secret that is not usable. */
        if (*path != '\0' && kube_is_key_pair(kube, kube_object(kube, holder))) {
            kube_set_text(spec, "tls.certificate",
                          kube_certificate(source, source->namespace_, holder));
            return;
        }
    }
}
