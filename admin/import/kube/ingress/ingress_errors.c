/*
 * The ingress-nginx annotations default-backend and custom-http-errors.
 */
#include "admin/import/kube/ingress/ingress.h"

enum { STATUSES_MAX = 64 };

static json_t *read_statuses(struct source *source)
{
    const json_t *value = kube_annotation(source, NGINX "custom-http-errors");
    const json_t *items = kube_list(source->kube, text_of(value));
    bool seen[600] = {false};
    json_t *statuses = json_array();
    KUBE_EACH(item, items)
    {
        uint64_t status = 0;
        if (!count_parse(text_of(item), &status) || status < 400 || status >= ARRAY_LEN(seen)) {
            kube_report(source, status >= 300 && status < 400 ? KUBE_CHANGED : KUBE_NOTE, value,
                        "custom-http-errors: \"%s\" is left out; expected a status from 400 to 599",
                        text_of(item));
        } else if (!seen[status] && json_array_size(statuses) == STATUSES_MAX) {
            kube_report(source, KUBE_ERROR, value,
                        "custom-http-errors: only the first %d statuses apply", STATUSES_MAX);
            break;
        } else if (!seen[status]) {
            seen[status] = true;
            (void)json_array_append_new(statuses, json_integer((json_int_t)status));
        }
    }
    return statuses;
}

static bool is_service_name(const char *name)
{
    return strlen(name) <= 63 &&
           name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-")] == '\0';
}

void ingress_read_errors(struct source *source)
{
    json_t *errors = kube_child(source->policy, "errors");
    json_t *service = kube_annotation(source, NGINX "default-backend");
    if (!is_service_name(text_of(service))) {
        kube_report(source, KUBE_ERROR, service,
                    "default-backend is left out: expected the name of a Service in the namespace "
                    "of the Ingress");
        service = NULL;
    }
    kube_set(errors, "service", json_incref(service));
    kube_set(errors, "statuses", read_statuses(source));
    kube_set(errors, "localOnly",
             json_boolean(kube_flag(source, NGINX "disable-proxy-intercept-errors", false)));
}

/* Names the Backend of a Service's first port, and tells it which Ingress has failed. */
static json_t *new_reference(struct source *source, const json_t *host, const json_t *backend,
                             const struct service_ref *service, json_t *options)
{
    const char *home = kube_home(source, host);
    const struct service_ref failed = ingress_service(source, backend);
    json_t *reference = kube_keep(source->kube, json_object());
    kube_set_text(reference, "backend", kube_backend(source, home, service, options));
    if (source->kube->live && !text_is(service->namespace_, home)) {
        kube_set_text(reference, "namespace", service->namespace_);
    }
    kube_add_edit(reference, "requestHeaders", NULL, "X-Namespace", source->namespace_);
    kube_add_edit(reference, "requestHeaders", NULL, "X-Ingress-Name", source->name);
    kube_add_edit(reference, "requestHeaders", NULL, "X-Service-Name", failed.name);
    kube_add_edit(reference, "requestHeaders", NULL, "X-Service-Port", failed.port);
    kube_add_edit(reference, "requestHeaders", "SetIfAbsent", "X-Request-ID", "%{request.id}");
    return reference;
}

/* ingress-nginx uses it only while the Service has no endpoints; a refused connection is a 502. */
static void add_fallback(struct source *source, const json_t *host, const json_t *backend,
                         const struct service_ref *service, json_t *spec)
{
    json_t *fallback =
        new_reference(source, host, backend, service, value_at(source->policy, "backend"));
    kube_add_edit(fallback, "requestHeaders", NULL, "X-Code", "503");
    kube_add_edit(fallback, "requestHeaders", NULL, "X-Format", "%{request.header.accept}");
    kube_set(fallback, "onConnectFailure", json_false());
    if (!text_at_is(fallback, "backend",
                    text_at(json_array_get(value_at(spec, "to"), 0), "backend"))) {
        kube_set(spec, "fallback", json_incref(fallback));
    }
}

void ingress_add_errors(struct source *source, const json_t *host, const json_t *backend,
                        json_t *spec)
{
    struct kube *kube = source->kube;
    const json_t *errors = value_at(source->policy, "errors");
    struct service_ref service = {.at = value_at(errors, "service"),
                                  .namespace_ = source->namespace_,
                                  .name = text_at(errors, "service"),
                                  .port = ""};
    if (errors == NULL) {
        return;
    }
    if (*service.name != '\0') {
        add_fallback(source, host, backend, &service, spec);
    }
    const char *shared = text_or(kube->options.default_service, "");
    if (json_array_size(value_at(errors, "statuses")) == 0) {
        return;
    }
    if (strchr(shared, '/') != NULL &&
        (*service.name == '\0' ||
         kube_find(kube, "Service", service.namespace_, service.name) == NULL)) {
        service.namespace_ = kube_prefix(kube, shared, strcspn(shared, "/"));
        service.name = strchr(shared, '/') + 1;
    }
    bool local_only = json_is_true(value_at(errors, "localOnly"));
    if (*service.name != '\0') {
        json_t *pages = new_reference(source, host, backend, &service,
                                      kube_keep(kube, json_pack("{ss}", "balance", "RoundRobin")));
        kube_set(pages, "localOnly", local_only ? json_true() : NULL);
        kube_set(spec, "errorBackend", json_incref(pages));
    }
    if (*service.name != '\0' || !local_only) {
        kube_set(spec, "interceptErrors", json_copy(value_at(errors, "statuses")));
    }
}
