/*
 * Ingresses on OpenShift: those that its route controller turns into Routes, and those that Skein
 * serves as such a Route would be served. For the latter, the policy gets "termination" and
 * "destinationCa" besides the members that ingress_foreign.c describes.
 */
#include "admin/import/kube/ingress/ingress.h"

#define ROUTE "route.openshift.io/"

static bool is_converted(const json_t *rule, const json_t *path)
{
    return *text_at(rule, "host") != '\0' && *text_at(path, "backend.service.name") != '\0' &&
           !text_at_is(path, "pathType", "Exact");
}

static bool has_converted_path(const struct source *source)
{
    KUBE_EACH(rule, value_at(source->object, "spec.rules"))
    {
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            if (is_converted(rule, path)) {
                return true;
            }
        }
    }
    return false;
}

static bool becomes_routes(const struct source *source)
{
    struct kube *kube = source->kube;
    const char *name = ingress_class_name(source);
    if (!kube->live || kube->options.ignores_routes ||
        (*name != '\0' && !text_at_is(kube_find(kube, "IngressClass", "", name), "spec.controller",
                                      OPENSHIFT_CONTROLLER))) {
        return false;
    }
    return graph_count(kube->graph, kube_printf(kube, OPENSHIFT_ROUTES_KEY "%s", source->id)) > 0 ||
           (graph_count(kube->graph, OPENSHIFT_CLASSES_KEY) > 0 && has_converted_path(source));
}

static void report_unconverted(struct source *source)
{
    KUBE_EACH(rule, value_at(source->object, "spec.rules"))
    {
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            if (!is_converted(rule, path)) {
                kube_report(source, KUBE_ERROR, path,
                            "path %s of host %s is not served: OpenShift makes no Route for an "
                            "Exact path, or without a host or Service; give the Ingress a class "
                            "of Skein",
                            ingress_path_text(path), text_or(text_at(rule, "host"), "*"));
            }
        }
    }
    if (ingress_default_backend(source) != NULL) {
        kube_report(source, KUBE_ERROR, NULL,
                    "the default backend is not served: OpenShift makes no Route for it; give the "
                    "Ingress a class of Skein");
    }
}

/* A Route would be denied for an annotation that the Ingress can enforce. */
static bool has_nginx_access_rule(const struct source *source)
{
    KUBE_EACH_MEMBER(name, value, value_at(source->object, "metadata.annotations"))
    {
        if (after(name, NGINX) != NULL && kube_is_access_annotation(name, text_of(value)) &&
            !kube_is_open_allow_list(name, text_of(value))) {
            return true;
        }
    }
    return false;
}

bool ingress_leave_to_routes(struct source *source)
{
    if (!becomes_routes(source)) {
        return false;
    }
    if (json_array_size(kube_find_policies(source, "")) > 0 || nginx_config_applies(source) ||
        has_nginx_access_rule(source)) {
        kube_report(source, KUBE_NOTE, NULL,
                    "served instead of the Routes that OpenShift makes of it, because they lack "
                    "its Policies, ConfigMap or access rules; give the Ingress a class of Skein");
        return false;
    }
    report_unconverted(source);
    kube_set(kube_status_fact(source), "ours", json_true()); /* its addresses may still be ours */
    kube_set(kube_status_fact(source), "leftToRoutes", json_true());
    return true;
}

static void read_destination_ca(struct source *source, const json_t *name)
{
    struct kube *kube = source->kube;
    const json_t *secret = kube_find(kube, "Secret", source->namespace_, text_of(name));
    const char *pem = kube_secret_value(kube, secret, "tls.crt");
    if (kube_is_certificate(pem)) {
        kube_set_text(source->policy, "destinationCa", pem);
    } else {
        kube_report(source, KUBE_BLOCK, name,
                    ROUTE "destination-ca-certificate-secret: Secret %s has no certificate in "
                          "tls.crt",
                    text_of(name));
    }
}

void ingress_read_openshift(struct source *source)
{
    json_t *policy = source->policy;
    json_t *route = kube_child(policy, "route");
    const json_t *termination = kube_annotation(source, ROUTE "termination");
    const json_t *ca = kube_annotation(source, ROUTE "destination-ca-certificate-secret");
    if (value_at(source->fact, "secret") != NULL && value_at(source->fact, "uncovered") == NULL) {
        kube_set_text(policy, "termination", "edge");
    }
    if (among(text_of(termination), "edge reencrypt passthrough")) {
        kube_set_text(policy, "termination", text_of(termination));
    } else if (termination != NULL) {
        kube_report(source, KUBE_NOTE, termination,
                    ROUTE "termination is ignored: expected edge, reencrypt or passthrough");
    }
    if (value_at(policy, "termination") != NULL) {
        kube_set_text(policy, "redirects", "always");
        kube_set(policy, "redirectStatus", json_integer(302));
        kube_set_text(route, "tls.termination", "Edge");
    }
    if (text_at_is(policy, "termination", "passthrough")) {
        kube_set(policy, "ssl-passthrough", json_true());
    } else if (value_at(policy, "termination") != NULL) {
        openshift_add_hsts(source, route);
    }
    if (ca != NULL && text_at_is(policy, "termination", "reencrypt")) {
        read_destination_ca(source, ca);
    }
    openshift_add_policies(source, route);
    kube_set(policy, "backend", json_incref(openshift_backend_options(source)));
}
