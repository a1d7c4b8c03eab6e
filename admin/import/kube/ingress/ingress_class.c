/*
 * Decides which Ingresses the controller serves, and on which listeners.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "admin/import/kube/gateway/gateway.h"
#include "node/base/mem.h"

#define SKEIN "skein.dev/"

enum { HTTP_PORT = 80, HTTPS_PORT = 443, ADDRESSES_MAX = 16 };

static const json_t *class_of(struct source *source)
{
    const json_t *value = kube_annotation(source, "kubernetes.io/ingress.class");
    return value != NULL ? value : value_at(source->object, "spec.ingressClassName");
}

static bool is_our_class(struct kube *kube, const char *name)
{
    const json_t *object = kube_find(kube, "IngressClass", "", name);
    /* Without its object, an internal class would lose its addresses and become public. */
    for (size_t i = 0; object != NULL && i < kube->options.class_count; i++) {
        if (text_is(name, kube->options.classes[i])) {
            return true;
        }
    }
    return (kube->options.nginx_class && text_is(name, "nginx")) ||
           kube_class_party(kube, object) == KUBE_THIS_ROUTER;
}

/* Of several default classes, Kubernetes takes the newest. */
const char *ingress_effective_class(struct source *source)
{
    const char *name = text_of(class_of(source));
    if (*name == '\0') {
        size_t count = 0;
        struct source *defaults = kube_sources(source->kube, "default class", &count);
        name = count > 0 ? defaults[count - 1].name : "";
        mem_free(defaults);
    }
    return name;
}

/* Returns 0 for an absent annotation, and records an error for a wrong one. */
static json_int_t read_port(struct source *class_, const char *name, json_t *plan)
{
    const json_t *value = kube_annotation(class_, name);
    uint64_t port = 0;
    if (value != NULL && (!count_parse(text_of(value), &port) || port == 0 || port > UINT16_MAX)) {
        kube_set_text(plan, "error", kube_printf(class_->kube, "%s must be from 1 to 65535", name));
    }
    return (json_int_t)port;
}

static void add_listener(struct source *class_, json_t *plan, const char *protocol, json_int_t port)
{
    struct kube *kube = class_->kube;
    const char *name = kube_stable_name(
        kube, kube_printf(kube, "class-%s-%s", protocol, class_->name), class_->id);
    json_t *spec = kube_keep(kube, json_pack("{ss sO*}", "protocol", protocol, "addresses",
                                             value_at(plan, "addresses")));
    kube_set(spec, "port", port != 0 ? json_integer(port) : NULL);
    if (!kube_emit(class_, NULL, kube_document(kube, "Listener", NULL, name, spec))) {
        kube_set_text(plan, "error", "its Listener is invalid");
    }
    kube_append(plan, "listeners", json_string(name));
    if (value_at(plan, "addresses") == NULL) {
        kube_set_text(graph_publish(kube->graph, "class ports"),
                      kube_printf(kube, "%" JSON_INTEGER_FORMAT, port), protocol);
    }
}

static void read_addresses(struct source *class_, json_t *plan)
{
    const json_t *value = kube_annotation(class_, SKEIN "addresses");
    json_t *addresses = kube_words(class_->kube, text_of(value), ", ");
    bool valid = json_array_size(addresses) > 0 && json_array_size(addresses) <= ADDRESSES_MAX;
    KUBE_EACH(address, addresses)
    {
        const char *text = text_of(address);
        valid &= gateway_is_ip(text) && text[strspn(text, "0.:")] != '\0';
    }
    if (valid) {
        kube_set(plan, "addresses", json_incref(addresses));
    } else if (value != NULL) {
        kube_set_text(plan, "error", SKEIN "addresses must be 1 to 16 specific IP addresses");
    }
}

static bool is_own_port(json_int_t port)
{
    return port != 0 && port != HTTP_PORT && port != HTTPS_PORT;
}

/* The plan of a class has "listeners", "addresses" and "service", or an "error". */
static void plan_class(struct source *class_, json_t *plan)
{
    json_int_t http = read_port(class_, SKEIN "http-port", plan);
    json_int_t https = read_port(class_, SKEIN "https-port", plan);
    read_addresses(class_, plan);
    kube_set(plan, "service", json_incref(kube_annotation(class_, SKEIN "publish-service")));
    if (value_at(plan, "error") != NULL || (json_object_size(plan) == 0 && http + https == 0)) {
        return;
    }
    if ((http != 0 && http == https) ||
        (value_at(plan, "addresses") == NULL && (!is_own_port(http) || !is_own_port(https)))) {
        kube_set_text(plan, "error",
                      "it needs " SKEIN
                      "addresses, or two different ports other than 80 and 443 in " SKEIN
                      "http-port and " SKEIN "https-port");
        return;
    }
    add_listener(class_, plan, "Http", http);
    add_listener(class_, plan, "Https", https);
}

void ingress_class_task(struct kube *kube, const char *id)
{
    struct source class_ = kube_source(kube, id);
    if (text_at_is(class_.object, "spec.controller", OPENSHIFT_CONTROLLER)) {
        (void)graph_publish(kube->graph, OPENSHIFT_CLASSES_KEY);
    }
    bool is_ours = is_our_class(kube, class_.name);
    if (!kube->live || (!is_ours && kube_class_party(kube, class_.object) == KUBE_THIRD_PARTY)) {
        return;
    }
    const json_t *flag = kube_annotation(&class_, "ingressclass.kubernetes.io/is-default-class");
    if (text_is(text_of(flag), "true")) {
        (void)graph_publish(kube->graph, "default class");
    }
    class_.quiet = true; /* its Ingresses report its errors */
    if (is_ours) {
        plan_class(&class_, kube_publish(kube, "class plan %s", class_.name));
    }
}

void ingress_check_class(struct source *source)
{
    const json_t *value = class_of(source);
    const char *name = text_of(value);
    if (source->kube->live) {
        return;
    }
    if (value_at(kube_find(source->kube, "IngressClass", "", name), "spec.parameters") != NULL) {
        kube_report(source, KUBE_BLOCK, value, "the parameters of its class cannot be translated");
    }
    if (!text_is(text_or(name, "nginx"), "nginx") || kube_is_foreign(source)) {
        kube_report(source, KUBE_NOTE, value, "translated as an Ingress of %s",
                    kube_is_foreign(source) ? kube_controller_name(source) : "ingress-nginx");
    }
    if (*name == '\0') {
        return;
    }
    source->kube->ingress_class = text_or(source->kube->ingress_class, name);
    if (!text_is(name, source->kube->ingress_class)) {
        kube_report(source, KUBE_ERROR, value,
                    "the classes %s and %s would share the same listeners; import them separately",
                    source->kube->ingress_class, name);
    }
}

static json_t *class_plan(struct source *source)
{
    struct kube *kube = source->kube;
    return kube->live ? graph_any_fact(kube->graph, kube_printf(kube, "class plan %s",
                                                                ingress_effective_class(source)))
                      : NULL;
}

/* The addresses for the status of a class that has its own listeners. A new reference. */
static json_t *class_addresses(struct kube *kube, const json_t *plan)
{
    if (value_at(plan, "service") == NULL) {
        return json_pack("O?", value_at(plan, "addresses"));
    }
    return kube_service_addresses(kube, text_at(plan, "service"));
}

static void report_no_shard(struct source *source)
{
    struct kube *kube = source->kube;
    if (kube_has_pending_shards(kube)) {
        return;
    }
    kube_set(kube_status_fact(source), "unselected", kube->options.is_named ? json_true() : NULL);
    kube_report_as(source, "NoShard", KUBE_NOTE, NULL,
                   "the router %s does not serve it, because none of its Shards selects it",
                   kube->options.router_name);
}

bool ingress_is_ours(struct source *source)
{
    struct kube *kube = source->kube;
    if (!kube->live) {
        return true;
    }
    const char *name = ingress_effective_class(source);
    if (*name == '\0' || !is_our_class(kube, name)) {
        return false;
    }
    if (kube_shard_domain(source) == NULL) {
        report_no_shard(source);
        return false;
    }
    kube_check_own_annotations(source, kube_find(kube, "IngressClass", "", name),
                               "skein.dev/addresses skein.dev/configmap skein.dev/http-port "
                               "skein.dev/https-port skein.dev/publish-service");
    const json_t *plan = class_plan(source);
    if (value_at(plan, "error") != NULL) {
        kube_report(source, KUBE_BLOCK, NULL, "not served, because IngressClass %s is invalid: %s",
                    name, text_at(plan, "error"));
        return false;
    }
    if (value_at(plan, "listeners") == NULL) {
        return true;
    }
    json_t *addresses = kube_keep(kube, class_addresses(kube, plan));
    const json_t *refusal = json_object_iter_value(json_object_iter(
        graph_value(kube->graph, kube_printf(kube, "refusal IngressClass//%s", name))));
    if (refusal != NULL) {
        kube_report_as(source, text_at(refusal, "reason"), KUBE_ERROR, NULL,
                       "a Listener of IngressClass %s is not open: %s", name,
                       text_at(refusal, "message"));
    }
    kube_set(kube_status_fact(source), "addresses",
             refusal == NULL && json_is_array(addresses) ? json_incref(addresses) : json_array());
    return true;
}

json_t *ingress_join_host(struct source *source, const char *name)
{
    const json_t *plan = class_plan(source);
    json_t *listeners = value_at(plan, "listeners");
    json_t *fact =
        kube_join_host(source, text_or(text_of(json_array_get(listeners, 0)), "http"), name);
    kube_set(fact, "class.listeners", json_incref(listeners));
    kube_set(fact, "class.mapsPorts", value_at(plan, "service") != NULL ? json_true() : NULL);
    return fact;
}

void ingress_apply_class(const struct source *source, json_t *spec)
{
    json_t *own = value_at(source->fact, "class.listeners");
    const json_t *schemes = value_at(spec, "listeners");
    if (own != NULL && json_array_size(schemes) == 1) { /* the class has Http, and then Https */
        kube_set(spec, "listeners",
                 json_pack("[O]", json_array_get(own, kube_contains(schemes, "https"))));
    } else {
        kube_set(spec, "listeners", json_incref(own));
    }
    if (value_at(source->fact, "class.mapsPorts") != NULL &&
        text_at_is(spec, "tls.insecure", "Redirect")) {
        kube_set(spec, "tls.redirectPort", json_integer(HTTPS_PORT));
    }
}
