/*
 * Emits Routes: settles competing paths, and denies the requests of a route that is not kept.
 */
#include "admin/import/kube/gateway/gateway.h"
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/mem.h"
#include "proto/header_names.h"
#include "proto/problem_code.h"
#include "proto/route_access.h"
#include "proto/validate/checks.h"
#include "proto/validate/validate.h"

#define FORWARDED_KEY "stored forwarded"

/* What decides on the forwarded headers of a route whose source does not name a mode. */
enum forwarding { FORWARDING_OF_SOURCE, FORWARDING_OF_SETTINGS, FORWARDING_OF_UPGRADE };

static const char *claim_key(struct kube *kube, const json_t *host, const json_t *spec)
{
    const char *type = text_or(text_at(spec, "pathType"), "Prefix");
    const char *path = text_or(text_at(spec, "path"), "/");
    path = text_or(text_of(json_object_get(value_at(host, "pathNames"), path)), path);
    struct err_info err = {0};
    char canonical[PATH_MAX_BYTES + 1];
    if (path_canonical(path, !text_is(type, "Prefix"), canonical, &err) == RC_OK) {
        path = canonical;
    }
    return kube_printf(kube, "%s %s %s", type, path, kube_dump(kube, value_at(spec, "match")));
}

static const json_t *tables_of(struct kube *kube, const json_t *spec)
{
    const json_t *tables = value_at(spec, "listeners");
    return tables != NULL ? tables : kube_keep(kube, json_pack("[ss]", "http", "https"));
}

/* The source that has the same path and conditions on one of the listeners of spec, or NULL. */
static const char *find_claim(struct kube *kube, const json_t *host, const json_t *spec)
{
    const char *key = claim_key(kube, host, spec);
    const json_t *tables = tables_of(kube, spec);
    KUBE_EACH(table, tables)
    {
        const json_t *claim =
            json_object_get(value_at(value_at(host, "claims"), text_of(table)), key);
        if (claim != NULL) {
            return text_of(claim);
        }
    }
    return NULL;
}

bool kube_is_claimed(struct kube *kube, const json_t *host, const json_t *spec)
{
    return find_claim(kube, host, spec) != NULL;
}

/* Such a Route takes all TLS connections of its host. */
static bool is_relayed(const json_t *spec)
{
    const char *termination = text_at(spec, "tls.termination");
    return keyword_matches(termination, "Passthrough") || text_is(termination, "Stream");
}

/* A sticky cookie names an endpoint of one Backend, so two Backends would overwrite each other's.
 */
static void separate_cookie(struct source *source, const json_t *at, json_t *host, json_t *spec)
{
    struct kube *kube = source->kube;
    const char *name = text_at(spec, "sticky.cookie");
    json_t *targets = value_at(spec, "to");
    if (*name == '\0' || targets == NULL) {
        return;
    }
    const char *key = kube_printf(kube, "%s %s", name, text_or(text_at(spec, "sticky.path"), "/"));
    json_t *backends = kube_keep(kube, json_array());
    const json_t *holders = json_object_get(value_at(host, "cookies"), key);
    bool is_shared = holders == NULL;
    KUBE_EACH(target, targets)
    {
        const char *id = kube_printf(kube, "%s/%s",
                                     text_or(text_at(target, "namespace"), kube_home(source, host)),
                                     text_at(target, "backend"));
        (void)json_array_append_new(backends, json_string(id));
        is_shared |= kube_contains(holders, id);
    }
    if (!is_shared) {
        const char *hash = kube_stable_name(kube, "", text_of(json_array_get(backends, 0)));
        const char *own = kube_printf(kube, "%.50s%.7s", name, hash);
        kube_report(source, KUBE_NOTE, at, "another Service has the cookie %s, so this one gets %s",
                    name, own);
        kube_set_text(spec, "sticky.cookie", own);
    } else if (holders == NULL &&
               (value_at(spec, "match") == NULL || !text_is(source->kind, "Ingress"))) {
        put(kube_child(host, "cookies"), key, json_incref(backends)); /* not for a canary */
    }
}

void kube_model_set_forwarded(struct kube *kube, const json_t *settings, bool has_old_nodes)
{
    const json_t *spec = value_at(settings, "spec");
    bool is_kept = text_at_is(spec, "forwarded", "Append") &&
                   kube_annotation_of(settings, UPGRADE_ANNOTATION) != NULL;
    bool has_field =
        value_at(spec, "forwarded") != NULL || value_at(spec, "trustedProxies") != NULL;
    /* The nodes write Append some time after the last old one has left. */
    kube->awaits_append = !has_field && (kube->awaits_append || has_old_nodes);
    bool is_chosen = (has_field && !is_kept) || value_at(spec, "trustedProxies") != NULL;
    KUBE_EACH(edit, value_at(spec, "headers.request")) /* a route's edit would undo these */
    {
        const char *name = text_or(text_at(edit, "namePattern"), text_at(edit, "name"));
        is_chosen |= header_pattern_matches(name, "x-forwarded-for", strlen("x-forwarded-for"));
    }
    enum forwarding forwarding = FORWARDING_OF_SOURCE;
    if (is_chosen) {
        forwarding = FORWARDING_OF_SETTINGS;
    } else if (is_kept || kube->awaits_append) {
        forwarding = FORWARDING_OF_UPGRADE;
    }
    json_t *value = json_pack("{si}", "forwarding", forwarding);
    graph_put(kube->graph, FORWARDED_KEY, value);
    json_decref(value);
}

static void add_edit_if_absent(json_t *spec, const char *name, const char *value)
{
    KUBE_EACH(edit, value_at(spec, "headers.request"))
    {
        if (strcasecmp(text_at(edit, "name"), name) == 0) {
            return;
        }
    }
    if (json_array_size(value_at(spec, "headers.request")) < HEADER_ACTIONS_MAX) {
        kube_add_edit(spec, "headers.request", NULL, name, value);
    }
}

/* With Append, a node extends the scheme, host and port that a client claims, and applications read
 * the first value. Only X-Forwarded-For is read as a list, so only that one is kept. */
static void keep_only_forwarded_for(json_t *spec)
{
    kube_set_text(spec, "forwarded", "Replace");
    add_edit_if_absent(spec, "X-Forwarded-For", "%{forwardedFor}");
    if (value_at(spec, "clientAddress.readScheme") != NULL) {
        add_edit_if_absent(spec, "X-Forwarded-Proto", "%{scheme}");
    }
}

/* OpenShift's router and the foreign controllers append. The Gateway API has no rule and its
 * implementations differ, so a Gateway gets the safe mode, which an import leaves to Settings. */
static void state_forwarded(const struct source *source, json_t *spec)
{
    struct kube *kube = source->kube;
    if (value_at(spec, "to") == NULL || value_at(spec, "forwarded") != NULL) {
        return;
    }
    json_int_t forwarding = FORWARDING_OF_SOURCE;
    if (kube->live) {
        forwarding = integer_at(graph_value(kube->graph, FORWARDED_KEY), "forwarding");
    }
    bool is_gateway = kube->live && gateway_is_http(source);
    bool appends = text_is(source->kind, "Route") || kube_is_foreign(source);
    if (forwarding == FORWARDING_OF_UPGRADE && is_gateway) {
        keep_only_forwarded_for(spec);
    } else if (forwarding == FORWARDING_OF_SOURCE && (is_gateway || appends)) {
        kube_set_text(spec, "forwarded", is_gateway ? "Trusted" : "Append");
    }
}

/* Returns the document, or NULL if it is invalid. */
static json_t *emit(struct source *source, const json_t *at, json_t *host, json_t *spec,
                    json_t *labels)
{
    struct kube *kube = source->kube;
    const char *namespace_ = kube_home(source, host);
    const char *key = claim_key(kube, host, spec);
    const char *name = source->name; /* without a host, a Shard derives one from the name */
    if (!kube->live) {
        name = value_at(spec, "host") != NULL
                   ? import_route_name(kube->import, namespace_, text_at(spec, "host"), spec)
                   : import_plain_name(kube->import, "Route", namespace_, name);
    } else if (value_at(spec, "host") != NULL) {
        name = kube_stable_name(kube, name,
                                kube_printf(kube, "%s %s %s %s", source->id, text_at(host, "key"),
                                            kube_dump(kube, value_at(spec, "listeners")), key));
        kube_set(spec, "shareHost", json_true());
    }
    json_t *route =
        kube_document(kube, "Route", namespace_, name, kube_keep(kube, json_deep_copy(spec)));
    kube_set(route, "metadata.labels", json_incref(labels));
    ingress_apply_class(source, value_at(route, "spec"));
    kube_add_shard_certificate(source, value_at(route, "spec"));
    separate_cookie(source, at, host, value_at(route, "spec"));
    if (!is_relayed(spec)) {
        ingress_apply_proxies(source, value_at(route, "spec"));
        state_forwarded(source, value_at(route, "spec"));
    }
    if (!kube_emit(source, at, route)) {
        return NULL;
    }
    if (kube->live && !text_is(namespace_, text_or(text_at(host, "namespace"), namespace_))) {
        put(value_at(route, "metadata.annotations"), KUBE_GUEST_ANNOTATION, json_string("true"));
    }
    bool is_incumbent = kube_is_incumbent(kube, text_at(host, "key"), namespace_);
    if (text_is(source->kind, "Ingress")) {
        put(kube_child(kube_status_fact(source), "routes"),
            kube_printf(kube, "Route/%s/%s", namespace_, name), json_boolean(is_incumbent));
    }
    /* A mistake in an edit must not give the host to another namespace. */
    if (text_is(namespace_, text_at(host, "namespace")) && is_incumbent) {
        kube_set(kube_tenant(source, host), "stays", json_true());
    }
    kube_set(kube_tenant(source, host), "hasRoute", json_true());
    const json_t *tables = tables_of(kube, spec);
    KUBE_EACH(table, tables)
    {
        put(kube_child(kube_child(host, "claims"), text_of(table)), key,
            json_sprintf("%s %s/%s", source->kind, source->namespace_, source->name));
    }
    if (value_at(spec, "tls") != NULL) {
        kube_set(host, is_relayed(spec) ? "passesTls" : "endsTls", json_true());
    }
    return route;
}

static json_t *denial(const struct source *source, const json_t *host, const json_t *spec)
{
    bool live = source->kube->live;
    bool is_gateway_route = value_at(source->fact, "tables") != NULL;
    if (is_gateway_route && is_relayed(spec)) {
        return gateway_closed_spec(source->kube, text_at(spec, "host"),
                                   value_at(spec, "listeners"));
    }
    json_t *deny = kube_keep(source->kube, json_object());
    kube_set_text(deny, "host", text_at(spec, "host"));
    kube_set(deny, "listeners", json_incref(value_at(spec, "listeners")));
    kube_set(deny, "respond",
             json_pack("{si ss*}", "status", live && is_gateway_route ? 500 : 403, "body",
                       live ? NULL : "not imported\n"));
    if (is_gateway_route) {
        kube_set(deny, "tls", json_incref(value_at(spec, "tls")));
    } else if (value_at(host, "passesTls") == NULL &&
               (value_at(spec, "listeners") == NULL || value_at(spec, "tls") != NULL)) {
        kube_set(deny, "tls", json_pack("{ss ss}", "termination", "Edge", "insecure", "Allow"));
        kube_set_text(deny, "tls.certificate", text_at(spec, "tls.certificate"));
        kube_set(deny, "tls.clientAuth", json_incref(value_at(host, "clientAuth")));
    }
    return deny;
}

/* A namespace needs one stored Route to keep its claim on a host, even if no path is valid. */
static void emit_placeholder(const struct source *source, json_t *host, const json_t *spec)
{
    struct source quiet = *source;
    quiet.quiet = true;
    json_t *deny = denial(source, host, spec);
    kube_set_text(deny, "path", kube_printf(source->kube, "/.skein/claim/%s", source->namespace_));
    kube_set_text(deny, "pathType", "Exact");
    if (value_at(spec, "tls") == NULL || is_relayed(spec)) {
        (void)json_object_del(deny, "tls");
    }
    (void)emit(&quiet, NULL, host, deny, kube_route_labels(source));
}

/* Without a route in its place, the requests would reach a shorter path or a wider host. */
static void emit_denial(struct source *source, const json_t *at, json_t *host, const json_t *spec)
{
    json_t *labels = kube_route_labels(source);
    json_t *deny = denial(source, host, spec);
    kube_copy(deny, spec, "path pathType pathForm match priority");
    const char *name = text_or(text_at(spec, "host"), "its host");
    json_t *emitted = emit(source, at, host, deny, labels);
    if (source->kube->live) {
        if (emitted != NULL) {
            put(value_at(emitted, "metadata.annotations"), PROBLEM_ANNOTATION "1",
                json_sprintf(
                    "%s %s/%.150s the controller denies its requests; the Events of %s have "
                    "the cause",
                    problem_definition(PROBLEM_SourceDenied)->name, source->kind, source->name,
                    source->id));
        }
        if (value_at(kube_tenant(source, host), "hasRoute") == NULL &&
            value_at(source->fact, "tables") == NULL) {
            emit_placeholder(source, host, spec);
        }
        return; /* an invalid path matches nothing, and the rest of the host keeps working */
    }
    if (emitted != NULL && is_relayed(deny)) {
        kube_report(source, KUBE_ERROR, at, "connections for %s are closed", name);
        return;
    }
    if (emitted != NULL) {
        kube_report(source, KUBE_ERROR, at, "requests for %s, path %s, are denied with 403", name,
                    text_or(text_at(spec, "path"), "/"));
        return;
    }
    deny = denial(source, host, spec);
    kube_set(deny, "priority", json_integer(KUBE_PRIORITY_MAX));
    if (emit(source, at, host, deny, labels) != NULL ||
        emit(source, at, host, deny, NULL) != NULL) {
        kube_report(source, KUBE_ERROR, at, "all requests for %s are denied with 403", name);
    }
}

/* cert-manager gives its solvers an allow list of all addresses. */
static bool allows_everyone(const json_t *networks)
{
    return networks == NULL ||
           (kube_contains(networks, "0.0.0.0/0") && kube_contains(networks, "::/0"));
}

static bool tests_client_address(const json_t *spec)
{
    return !allows_everyone(value_at(spec, "allowFrom")) || value_at(spec, "denyFrom") != NULL ||
           value_at(spec, "auth.exempt") != NULL || value_at(spec, "match.clients") != NULL;
}

static bool restricts_access(const json_t *spec)
{
    /* The route that wins has the host's client certificate settings too, and only the importer
     * itself adds routes that refuse everyone. */
    unsigned ignored = RESTRICTS_RATE | RESTRICTS_DETECTING_WAF | RESTRICTS_CERTIFICATE |
                       RESTRICTS_OPTIONAL_CERTIFICATE | RESTRICTS_EVERYONE;
    if (allows_everyone(value_at(spec, "allowFrom"))) {
        ignored |= RESTRICTS_ALLOW;
    }
    return route_access_from_json("Route", spec, ignored).restrictions != 0 ||
           value_at(spec, "match.clients") != NULL;
}

void kube_emit_route(struct source *source, const json_t *at, json_t *host, json_t *spec)
{
    if (json_object_get(value_at(host, "refused"), source->id) != NULL) {
        return;
    }
    const char *winner = find_claim(source->kube, host, spec);
    if (winner != NULL) {
        kube_report_as(
            source, "HostAlreadyClaimed", restricts_access(spec) ? KUBE_ERROR : KUBE_NOTE, at,
            "path %s is left out, because the older %s has the same host and path (host %s)",
            text_or(text_at(spec, "path"), "/"), winner, text_at(host, "name"));
        kube_set(kube_status_fact(source), "shadowed", json_true());
        return;
    }
    if (value_at(spec, "tls") != NULL &&
        value_at(host, is_relayed(spec) ? "endsTls" : "passesTls") != NULL) {
        kube_report_as(source, "HostAlreadyClaimed", KUBE_ERROR, at,
                       "one host cannot have both HTTPS and relayed TLS connections");
        return;
    }
    if (!text_is(kube_home(source, host), source->namespace_)) {
        kube_report(source, KUBE_NOTE, at, "moved to namespace %s, which owns the host",
                    text_at(host, "namespace"));
    }
    json_t *tenant = kube_tenant(source, host);
    /* The certificate that a solver obtains may be what the other Ingress lacks. */
    bool is_host_blocked = value_at(tenant, "blocked") != NULL &&
                           !(text_at_is(spec, "pathType", "Exact") && ingress_is_challenge(spec));
    if (is_host_blocked && !source->blocked) {
        kube_report_as(
            source, "Invalid", KUBE_ERROR, at,
            "Ingress %s has an access rule for the whole host %s that cannot be translated",
            text_at(tenant, "blocked"), text_at(host, "name"));
    }
    spec = source->blocked || is_host_blocked ? spec : kube_adapt_route(source, spec);
    struct source scope = *source; /* a Policy may fail for only this Route */
    json_t *effective = kube_route_with_policies(&scope, host, spec);
    const char *unknown = ingress_why_client_is_unknown(source);
    if (unknown != NULL && tests_client_address(effective)) {
        kube_report(&scope, KUBE_BLOCK, at, "its address lists cannot see the client: %s", unknown);
    }
    bool denied = scope.blocked || is_host_blocked ||
                  emit(&scope, at, host, effective, kube_route_labels(source)) == NULL;
    if (!denied) {
        kube_set(kube_status_fact(source), "served", json_true());
        kube_set(tenant, "stays", value_at(spec, "respond") == NULL ? json_true() : NULL);
    } else {
        kube_set(tenant, "hasDenial", json_true());
        emit_denial(source, at, host, spec);
    }
}

void kube_add_edit(json_t *owner, const char *list, const char *action, const char *name,
                   const char *value)
{
    kube_append(owner, list,
                json_pack("{ss* ss ss*}", "action", action, "name", name, "value", value));
}

void kube_add_header(json_t *spec, const char *direction, const char *action, const char *name,
                     const char *value)
{
    char *escaped = value != NULL ? mem_array(strlen(value) + 1, 2) : NULL;
    for (size_t len = 0; value != NULL && *value != '\0'; value++) {
        escaped[len++] = *value;
        if (*value == '%') {
            escaped[len++] = '%';
        }
    }
    kube_add_edit(kube_child(spec, "headers"), direction, action, name, escaped);
    mem_free(escaped);
}

json_int_t kube_scale_weight(struct source *source, uint64_t weight, uint64_t largest)
{
    if (largest <= WEIGHT_MAX || weight == 0) {
        return (json_int_t)weight;
    }
    kube_report(source, KUBE_NOTE, NULL, "weights are rounded to the range 0 to %d", WEIGHT_MAX);
    json_int_t scaled = (json_int_t)((weight * WEIGHT_MAX + largest / 2) / largest);
    return MAX(scaled, 1);
}
