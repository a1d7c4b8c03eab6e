/*
 * The defaults of each kind of source, where its original router differs from Skein. Each page of
 * docs/migration lists the defaults, with the values on which both agree.
 */
#include "admin/import/kube/kube_internal.h"

enum { CLIENT_TIMEOUT_MS = 30000 }; /* the default of a node */

/* The name of a Backend depends on the order of its fields. */
static const char *const defaults[][2] = {
    /* ingress-nginx: NewDefault in config.go, and nginx.tmpl */
    {"Ingress", "{limits: {bodyBytes: 1048576}, timeouts: {client: 1m, server: 1m, tunnel: 1m}}"},
    {"Ingress backend", "{balance: RoundRobin}"},
    {"Ingress sticky", "{cookie: INGRESSCOOKIE}"},
    {"Ingress cors", "{allowOrigins: ['*'], allowMethods: [GET, PUT, POST, DELETE, PATCH, OPTIONS],"
                     " allowHeaders: [DNT, Keep-Alive, User-Agent, X-Requested-With,"
                     " If-Modified-Since, Cache-Control, Content-Type, Range, Authorization],"
                     " maxAge: 1d}"},
    {"TcpRoute", "{timeouts: {tunnel: 10m}}"},
    {"UdpRoute", "{idleTimeout: 10m, responses: 1}"},
    /* The OpenShift router: haproxy-config.template */
    {"Route backend", "{balance: Random, healthCheck: {type: Tcp}, panicPercent: 0}"},
    /* The Gateway API gives a GRPCRoute no timeouts, so its streams count as tunnels. */
    {"GRPCRoute", "{timeouts: {server: 1h}}"},
};

/* The timeouts among those defaults that apply only if Settings have no value. */
static const char *const yielding[][2] = {{"Ingress", "client"}, {"GRPCRoute", "server"}};

#define TIMEOUTS_KEY "stored timeouts"

void kube_model_set_timeouts(struct kube *kube, const json_t *timeouts)
{
    graph_put(kube->graph, TIMEOUTS_KEY, timeouts);
}

/* Returns "" if Settings do not have the timeout. */
static const char *stored_timeout(struct kube *kube, const char *name)
{
    return text_at(graph_value(kube->graph, TIMEOUTS_KEY), name);
}

static const json_t *find_defaults(struct kube *kube, const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(defaults); i++) {
        if (text_is(name, defaults[i][0])) {
            return kube_constant(kube, defaults[i][1]);
        }
    }
    return NULL;
}

json_t *kube_defaults(struct kube *kube, const char *name)
{
    const json_t *found = find_defaults(kube, name);
    json_t *spec = kube_keep(kube, found != NULL ? json_deep_copy(found) : json_object());
    for (size_t i = 0; i < ARRAY_LEN(yielding); i++) {
        if (text_is(name, yielding[i][0]) && *stored_timeout(kube, yielding[i][1]) != '\0') {
            (void)json_object_del(value_at(spec, "timeouts"), yielding[i][1]);
        }
    }
    if (json_object_size(value_at(spec, "timeouts")) == 0) {
        (void)json_object_del(spec, "timeouts");
    }
    return spec;
}

uint64_t kube_milliseconds(const char *duration)
{
    struct err_info err = {0};
    uint64_t ms = 0;
    return duration_parse(duration, &ms, &err) == RC_OK ? ms : 0;
}

void kube_allow_quiet_streams(const struct source *source, json_t *spec)
{
    if (!source->uses_http2) {
        return;
    }
    struct kube *kube = source->kube;
    const char *server = text_at(spec, "timeouts.server");
    const char *stored = stored_timeout(kube, "client");
    const char *usual = text_at(find_defaults(kube, source->kind), "timeouts.server");
    if (*stored != '\0' && kube_milliseconds(server) == kube_milliseconds(usual)) {
        return; /* a mere default does not override Settings */
    }
    if (*stored == '\0' && *usual != '\0') {
        server = text_or(server, stored_timeout(kube, "server"));
    }
    uint64_t client_ms = kube_milliseconds(text_or(text_at(spec, "timeouts.client"), stored));
    if (kube_milliseconds(server) > MAX(client_ms, (uint64_t)CLIENT_TIMEOUT_MS)) {
        kube_set_text(spec, "timeouts.client", server);
    }
}
