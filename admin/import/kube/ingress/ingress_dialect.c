/*
 * Chooses the controller whose behavior an Ingress gets, and finds out which annotations
 * --foreign-annotations would translate.
 */
#include "admin/import/kube/ingress/ingress.h"

/* The load balancers of clouds have groups and objects that span namespaces. */
static bool is_supported_live(enum kube_controller controller)
{
    return controller == CONTROLLER_NGINX_INC || controller >= CONTROLLER_TRAEFIK;
}

static bool prefers_openshift(const struct source *source, const char *class_name)
{
    struct kube *kube = source->kube;
    const json_t *class_ = kube_find(kube, "IngressClass", "", class_name);
    if (!kube_is_listed("skein.dev/* " OPENSHIFT_CONTROLLER, text_at(class_, "spec.controller"),
                        "")) {
        return false;
    }
    KUBE_EACH_MEMBER(name, value, value_at(source->object, "metadata.annotations"))
    {
        if (kube_is_listed(OPENSHIFT_ANNOTATIONS, name, "")) {
            return true;
        }
    }
    return graph_count(kube->graph, OPENSHIFT_CLASSES_KEY) > 0;
}

enum kube_controller ingress_live_dialect(const struct source *source)
{
    struct source trial = *source;
    trial.quiet = true;
    trial.controller = CONTROLLER_UNKNOWN;
    bool is_canary = kube_flag(&trial, NGINX "canary", false);
    const char *class_name = ingress_effective_class(&trial);
    kube_find_controller(&trial, class_name);
    if (trial.controller == CONTROLLER_UNKNOWN && prefers_openshift(source, class_name)) {
        trial.controller = CONTROLLER_OPENSHIFT;
    } else if (!is_supported_live(trial.controller)) {
        return CONTROLLER_UNKNOWN;
    }
    /* An annotation must not free an Ingress from the access rules of the ConfigMap. */
    if (is_canary || nginx_config_applies(&trial)) {
        return CONTROLLER_UNKNOWN;
    }
    return trial.controller;
}

void ingress_choose_dialect(struct source *source)
{
    if (!source->kube->live) {
        kube_find_controller(source, ingress_class_name(source));
    } else if (source->kube->options.foreign_annotations) {
        source->controller = ingress_live_dialect(source);
    }
}

json_t *ingress_unread_with_flag(const struct source *source)
{
    struct kube *kube = source->kube;
    if (kube->options.foreign_annotations || json_object_size(source->unread) == 0) {
        return source->unread;
    }
    struct source trial = *source;
    trial.quiet = true;
    trial.policy = kube_keep(kube, json_object());
    trial.unread = kube_keep(kube, json_copy(source->unread));
    trial.controller = ingress_live_dialect(&trial);
    if (kube_is_foreign(&trial)) {
        ingress_read_foreign(&trial);
    }
    return trial.unread;
}
