/*
 * Decides which classes, cluster-wide objects and conditions are this router's.
 */
#include "admin/import/kube/gateway/gateway.h"
#include "admin/import/kube/ingress/ingress.h"

#define SIGNATURE      "(skein-kube "
#define UNREADABLE_KEY "unreadable namespaces"

bool kube_is_for_controller(const struct kube_options *options, const json_t *object)
{
    const char *id = kube_label_of(object, CONTROLLER_LABEL);
    return *id == '\0' || text_is(id, text_or(options->controller_id, ""));
}

enum kube_party kube_class_party(const struct kube *kube, const json_t *class_)
{
    const char *suffix = after(text_at(class_, "spec.controller"), INGRESS_CONTROLLER);
    if (suffix == NULL) {
        suffix = after(text_at(class_, "spec.controllerName"), GATEWAY_CONTROLLER);
    }
    if (suffix == NULL || (*suffix != '\0' && *suffix != '/')) {
        return KUBE_THIRD_PARTY;
    }
    bool is_ours = !kube->options.is_named;
    if (*kube_label_of(class_, CONTROLLER_LABEL) != '\0') {
        is_ours = kube_is_for_controller(&kube->options, class_);
    } else if (*suffix == '/') {
        is_ours = text_is(suffix + 1, kube->options.router_name);
    }
    return is_ours ? KUBE_THIS_ROUTER : KUBE_OTHER_ROUTER;
}

bool kube_names_router(const json_t *object)
{
    return *kube_label_of(object, CONTROLLER_LABEL) != '\0' ||
           *kube_label_of(object, ROUTER_LABEL) != '\0';
}

bool kube_is_for_router(const struct kube *kube, const json_t *object)
{
    const struct kube_options *options = &kube->options;
    return kube_is_for_controller(options, object) &&
           text_is(text_or(kube_label_of(object, ROUTER_LABEL), options->router_name),
                   options->router_name);
}

const char *kube_parent_id(const struct source *route, const json_t *ref)
{
    return kube_printf(route->kube, "%s/%s/%s", text_or(text_at(ref, "kind"), "Gateway"),
                       text_or(text_at(ref, "namespace"), route->namespace_), text_at(ref, "name"));
}

bool kube_reads_namespace(const struct kube_options *options, const char *namespace_)
{
    for (size_t i = 0; i < options->namespace_count; i++) {
        if (text_is(options->namespaces[i], namespace_)) {
            return true;
        }
    }
    return options->namespace_count == 0 || text_is(namespace_, options->own_namespace);
}

static bool is_gateway_elsewhere(const struct source *gateway)
{
    const json_t *class_ = kube_find(gateway->kube, "GatewayClass", "",
                                     text_at(gateway->object, "spec.gatewayClassName"));
    return !kube_reads_namespace(&gateway->kube->options, gateway->namespace_) ||
           kube_class_party(gateway->kube, class_) == KUBE_OTHER_ROUTER;
}

static bool is_parent_elsewhere(const struct source *route, const json_t *ref)
{
    struct source parent = kube_source(route->kube, kube_parent_id(route, ref));
    if (text_is(parent.kind, "ListenerSet") && parent.object != NULL) {
        const char *id = kube_parent_id(&parent, value_at(parent.object, "spec.parentRef"));
        parent = kube_source(route->kube, id);
    }
    return is_gateway_elsewhere(&parent);
}

bool kube_is_elsewhere(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    if (text_is(source.kind, "Gateway") || source.object == NULL) {
        return is_gateway_elsewhere(&source);
    }
    if (text_is(source.kind, "Route")) {
        return kube->options.is_named && kube_selecting_shards(&source) == NULL;
    }
    if (text_is(source.kind, "Ingress")) {
        const char *name = ingress_effective_class(&source);
        return kube_class_party(kube, kube_find(kube, "IngressClass", "", name)) ==
               KUBE_OTHER_ROUTER;
    }
    if (text_is(source.kind, "ListenerSet")) {
        return is_parent_elsewhere(&source, value_at(source.object, "spec.parentRef"));
    }
    KUBE_EACH(ref, value_at(source.object, "spec.parentRefs"))
    {
        if (is_parent_elsewhere(&source, ref)) {
            return true;
        }
    }
    return false;
}

void kube_model_set_unreadable(struct kube *kube, const json_t *namespaces)
{
    graph_put(kube->graph, UNREADABLE_KEY, json_object_size(namespaces) > 0 ? namespaces : NULL);
}

bool kube_is_unreadable(struct kube *kube, const char *namespace_)
{
    return kube->options.namespace_count > 0 &&
           json_is_true(json_object_get(graph_value(kube->graph, UNREADABLE_KEY), namespace_));
}

bool kube_model_has_namespace(struct kube *kube, const char *name)
{
    bool exists = kube_find(kube, "Namespace", "", name) != NULL;
    graph_release(kube->graph);
    return exists;
}

const char *kube_sign(struct kube *kube, const char *message)
{
    return kube_printf(kube, "%s " SIGNATURE "%s)", message,
                       text_or(kube->options.controller_id, "-"));
}

enum kube_party kube_signer(struct kube *kube, const json_t *condition)
{
    const char *last = strrchr(text_at(condition, "message"), '(');
    if (last == NULL || after(last, SIGNATURE) == NULL) {
        return KUBE_THIRD_PARTY;
    }
    return text_is(last, kube_sign(kube, "") + 1) ? KUBE_THIS_ROUTER : KUBE_OTHER_ROUTER;
}
