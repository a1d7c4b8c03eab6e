/*
 * Translates a router of Traefik into Routes: one for each alternative of its rule and each scheme.
 */
#include "admin/docker/translation.h"

#include "admin/docker/rule.h"
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* Priorities are doubled, which leaves room for a router's redirect above its other Routes. */
enum { PRIORITY_MAX = 499999, ROUTES_MAX = 256 };

struct router {
    struct translation *translation;
    struct container *container;
    const struct section *section; /* NULL for the default router */
    enum section_kind service_kind;
    char name[DOCKER_ID_SIZE];
    char *prefix; /* of its labels */
    json_t *alternatives;
    const struct entry_point *points[ENTRY_POINTS_MAX];
    size_t point_count;
    char backend[DOCKER_ID_SIZE]; /* empty for noop@internal */
    const struct section *service;
    json_t *documents;
    bool has_tls, has_auth_backend, has_failed, restricts;
    bool is_cut;       /* it lacks Routes, because the container has too many */
    bool is_misplaced; /* the entry points that it was meant for are unknown */
};

#define REPORT(router, kind, key, ...)                                                             \
    do {                                                                                           \
        char *label_ = mem_printf("%s.%s", (router)->prefix, key);                                 \
        container_report((router)->container, kind, label_, __VA_ARGS__);                          \
        (router)->has_failed |= (kind) == CONTAINER_CLOSED;                                        \
        mem_free(label_);                                                                          \
    } while (0)

/* Traefik's name for the router and the service that no label defines (mem_free). */
static char *router_default_name(const struct container *container)
{
    char *name = container->project[0] != '\0'
                     ? mem_printf("%s-%s", container->service, container->project)
                     : mem_strdup(container->name);
    for (char *at = name; *at != '\0'; at++) {
        if (!isalnum((unsigned char)*at)) {
            *at = '-';
        }
    }
    return name;
}

static bool is_tcp(const struct router *router)
{
    return router->service_kind == TCP_SERVICE;
}

bool router_has_tls(const struct section *section)
{
    const char *key;
    json_t *value;
    json_object_foreach(section->values, key, value)
    {
        if (label_is_among(key, "tls.*")) {
            return true;
        }
    }
    return section_is_true(section, "tls");
}

static void read_options(struct router *router)
{
    const struct section *section = router->section;
    const char *tls = section_value(section, "tls"), *key;
    router->has_tls = router_has_tls(section);
    if (tls != NULL && !section_is_true(section, "tls") &&
        !label_is_among(tls, "false False FALSE f F 0")) {
        REPORT(router, CONTAINER_CLOSED, "tls", "expected true or false");
    }
    json_t *value;
    json_object_foreach(section->values, key, value)
    {
        if (label_is_among(key, "observability.*")) {
            REPORT(router, CONTAINER_IGNORED, key, "the label is not supported");
        } else if (label_is_among(key, "tls.domains*")) {
            if (strchr(text_of(value), '*') != NULL) {
                REPORT(router, CONTAINER_IGNORED, key,
                       "each host gets its own certificate instead of this wildcard");
            }
        } else if (!label_is_among(key, "rule entrypoints service priority tls tls.certresolver") &&
                   !label_is_among(key, is_tcp(router) ? "tls.passthrough" : "middlewares") &&
                   !(strcmp(key, "tls.options") == 0 && strcmp(text_of(value), "default") == 0)) {
            REPORT(router, CONTAINER_CLOSED, key, "the label is not supported");
            router->restricts = true;
        }
    }
}

static void read_rule(struct router *router)
{
    const char *label = section_value(router->section, "rule");
    char *name = router_default_name(router->container);
    char *rule = label != NULL ? mem_strdup(label) : mem_printf("Host(`%s`)", name);
    struct err_info err;
    if (rule_translate(rule, is_tcp(router), &router->alternatives, &err) != RC_OK) {
        REPORT(router, CONTAINER_CLOSED, "rule", "%s", err.text);
    }
    const char *text = section_value(router->section, "priority");
    int64_t priority = text != NULL ? decimal_parse(text, strlen(text), PRIORITY_MAX) : 0;
    if (priority < 0 || priority > PRIORITY_MAX) {
        REPORT(router, CONTAINER_CLOSED, "priority", "expected a number from 0 to %d",
               PRIORITY_MAX);
        priority = text[0] == '-' ? 1 : PRIORITY_MAX;
    } else if (priority == 0) {
        priority = (int64_t)MIN(strlen(rule), RULE_BYTES_MAX);
    }
    for (size_t i = 0; i < json_array_size(router->alternatives) && !is_tcp(router); i++) {
        json_object_set_new(json_array_get(router->alternatives, i), "priority",
                            json_integer(2 * priority));
    }
    mem_free(rule);
    mem_free(name);
}

static bool has_access_middleware(const struct router *router)
{
    struct middleware_chain chain = {.translation = router->translation,
                                     .container = router->container,
                                     .name = router->name,
                                     .is_tls = true};
    json_t *names = section_list(router->section, "middlewares");
    char *label = mem_printf("%s.middlewares", router->prefix);
    middlewares_apply(&chain, names, label);
    middlewares_deinit(&chain);
    mem_free(label);
    json_decref(names);
    return chain.restricts;
}

static void read_entry_points(struct router *router)
{
    const struct docker_options *options = router->translation->options;
    json_t *names = section_list(router->section, "entrypoints");
    bool has_label = section_value(router->section, "entrypoints") != NULL;
    bool is_named[ENTRY_POINTS_MAX] = {false}, has_unmapped = false;
    if (has_label && json_array_size(names) == 0) {
        REPORT(router, CONTAINER_CLOSED, "entrypoints", "the list is empty");
        has_unmapped = true;
    }
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = text_of(json_array_get(names, i));
        const struct entry_point *point = entry_point_find(options, name);
        if (point == NULL) {
            REPORT(router, CONTAINER_CLOSED, "entrypoints",
                   "the entry point %.64s is not mapped; see the agent's --entrypoint", name);
            has_unmapped = true;
        } else {
            is_named[point - options->entry_points] = true;
        }
    }
    /* On any entry point, a wider router could serve the requests that this one protects. */
    router->is_misplaced =
        has_unmapped && !is_tcp(router) && (router->restricts || has_access_middleware(router));
    for (size_t i = 0; i < options->entry_point_count; i++) {
        if (is_named[i] || !has_label || router->is_misplaced) {
            router->points[router->point_count++] = &options->entry_points[i];
        }
    }
    json_decref(names);
}

/* ---- the service ---- */

static void find_named_service(struct router *router, const char *text)
{
    char *name = mem_strndup(text, strcspn(text, "@"));
    const char *provider = text + strlen(name);
    const struct container *owner = router->container;
    bool is_docker = provider[0] == '\0' || strcmp(provider, "@docker") == 0;
    if (is_docker) {
        router->service = translation_find(router->translation, router->container,
                                           router->service_kind, name, &owner);
    }
    service_backend(router->service != NULL ? owner : router->container, router->service_kind, name,
                    router->backend);
    char *id = mem_printf("Backend/%s", router->backend);
    if (strcmp(text, "noop@internal") == 0 && !is_tcp(router)) {
        router->backend[0] = '\0';
    } else if (strcmp(provider, "@internal") == 0) {
        REPORT(router, CONTAINER_CLOSED, "service", "%.64s is a part of Traefik; remove the router",
               text);
    } else if (router->service == NULL &&
               (!is_docker || json_object_get(router->translation->stored, id) == NULL)) {
        REPORT(router, CONTAINER_CLOSED, "service", "no container defines the service %.64s", text);
    }
    mem_free(id);
    mem_free(name);
}

static bool has_default_service(const struct router *router)
{
    const struct translation *translation = router->translation;
    for (size_t i = translation->count;
         i-- > 0 && translation->definitions[i].container == router->container;) {
        const struct definition *definition = &translation->definitions[i];
        if (!definition->is_router &&
            strcmp(strchr(definition->id, '/') + 1, router->backend) == 0) {
            return true;
        }
    }
    return false;
}

static void find_service(struct router *router)
{
    const struct container_labels *labels = &router->container->labels;
    const char *named = section_value(router->section, "service");
    size_t count = 0;
    for (size_t i = 0; i < labels->count; i++) {
        if (labels->sections[i].kind == router->service_kind) {
            router->service = &labels->sections[i];
            count++;
        }
    }
    char *name = router_default_name(router->container);
    if (named != NULL && (count > 0 || strcmp(named, name) != 0)) {
        router->service = NULL;
        find_named_service(router, named);
    } else if (count > 1) {
        REPORT(router, CONTAINER_CLOSED, "service", "the container has %zu services; name one",
               count);
    } else {
        service_backend(router->container, router->service_kind,
                        count == 1 ? router->service->name : name, router->backend);
        if (count == 0 && !has_default_service(router)) {
            service_translate(router->translation, router->container, router->service_kind, name,
                              NULL, 0);
        }
    }
    mem_free(name);
}

/* ---- Routes ---- */

static void add_listener(json_t *listeners, const char *name)
{
    if (!docker_list_has(listeners, name)) {
        json_array_append_new(listeners, json_string(name));
    }
}

/* Returns a new array, and adds a label for each entry point of that type. */
static json_t *listeners_of(const struct router *router, enum entry_point_type type, json_t *labels)
{
    json_t *listeners = json_array();
    for (size_t i = 0; i < router->point_count; i++) {
        if (router->points[i]->type == type) {
            char name[DOCKER_NAME_SIZE];
            char *key =
                mem_printf(ENTRY_POINT_LABEL "%s", docker_name(router->points[i]->name, name));
            json_object_set_new(labels, key, json_string("true"));
            mem_free(key);
            add_listener(listeners, router->points[i]->listener);
        }
    }
    return listeners;
}

static json_t *tls_of(const struct router *router, const char *termination)
{
    const char *resolver = section_value(router->section, "tls.certresolver");
    bool orders = resolver != NULL && resolver[0] != '\0';
    return json_pack("{s:s,s:o*}", "termination", termination, "acme", orders ? json_true() : NULL);
}

/* The first object has the router's name, and the others a number after it. Takes the reference to
 * spec. Returns NULL if the container has too many. */
static json_t *add_document(struct router *router, const char *kind, const char *suffix,
                            size_t number, json_t *spec)
{
    if (++router->translation->routes > CONTAINER_ROUTES_MAX) {
        router->is_cut = true;
        json_decref(spec);
        return NULL;
    }
    char *name = number == 0 ? mem_printf("%s%s", router->name, suffix)
                             : mem_printf("%s%s.%zu", router->name, suffix, number + 1);
    json_t *document = docker_document(router->translation, kind, name, spec);
    json_array_append_new(router->documents, document);
    mem_free(name);
    return document;
}

static void add_target(const struct router *router, json_t *spec)
{
    if (router->backend[0] == '\0') {
        json_object_set_new(spec, "respond", json_pack("{s:i}", "status", 418));
        return;
    }
    json_object_set_new(spec, "to", json_pack("[{s:s}]", "backend", router->backend));
    if (translation_charge(router->translation, NULL)) {
        service_apply(router->service, spec);
        (void)translation_charge(router->translation, value_at(spec, "sticky"));
    }
}

static json_t *tls_with_redirect(const struct router *router, json_t *listeners)
{
    const struct docker_options *options = router->translation->options;
    json_t *tls = tls_of(router, "Edge");
    /* A redirect on a public listener would reveal the hosts of an internal one. */
    bool is_public = false;
    for (size_t i = 0; i < json_array_size(listeners); i++) {
        is_public |= strcmp(text_of(json_array_get(listeners, i)), "https") == 0;
    }
    for (size_t i = 0; i < options->entry_point_count && is_public; i++) {
        if (options->entry_points[i].type == ENTRY_POINT_REDIRECT) {
            add_listener(listeners, options->entry_points[i].listener);
            json_object_set_new(tls, "insecure", json_string("Redirect"));
        }
    }
    return tls;
}

/* Takes the references to listeners and labels. */
static void add_routes(struct router *router, bool is_tls, json_t *listeners, json_t *labels)
{
    struct middleware_chain chain = {.translation = router->translation,
                                     .container = router->container,
                                     .name = router->name,
                                     .is_tls = is_tls};
    json_t *names = section_list(router->section, "middlewares"), *specs = json_array();
    char *label = mem_printf("%s.middlewares", router->prefix);
    middlewares_apply(&chain, names, label);
    json_object_update(labels, chain.labels);
    json_t *tls = is_tls ? tls_with_redirect(router, listeners) : NULL;
    for (size_t i = 0; i < json_array_size(router->alternatives); i++) {
        json_t *alternative = json_array_get(router->alternatives, i);
        if (chain.has_failed || json_array_size(specs) > ROUTES_MAX ||
            json_array_size(chain.stripped) > ROUTES_MAX) {
            json_array_append_new(specs, json_deep_copy(alternative));
        } else {
            middlewares_expand(&chain, alternative, specs);
        }
    }
    if (MAX(json_array_size(specs), json_array_size(chain.stripped)) > ROUTES_MAX) {
        REPORT(router, CONTAINER_CLOSED, "rule", "it needs more than %d Routes", ROUTES_MAX);
    }
    for (size_t i = 0; i < json_array_size(specs); i++) {
        json_t *spec = json_incref(json_array_get(specs, i));
        json_object_set(spec, "listeners", listeners);
        json_object_set(spec, "tls", tls);
        if (json_object_get(spec, "redirect") == NULL) {
            add_target(router, spec);
        } else {
            json_object_del(spec, "rewrite");
        }
        const char *field = entry_policies_combine(router->translation, labels, spec);
        if (field != NULL) {
            REPORT(router, CONTAINER_CLOSED, "entrypoints",
                   "the Policy of an entry point sets %s, and so does a middleware or another such "
                   "Policy; the two cannot be combined",
                   field);
        }
        json_t *document = add_document(router, "Route", is_tls ? ".tls" : "", i, spec);
        json_object_set_new(value_at(document, "metadata"), "labels", json_copy(labels));
        if (chain.users_from != NULL) {
            json_object_set_new(value_at(document, "metadata"), "annotations",
                                json_pack("{s:s}", USERS_ANNOTATION, chain.users_from));
        }
    }
    if (chain.backend != NULL && !router->has_auth_backend) {
        router->has_auth_backend = true;
        struct definition *auth = definition_add(router->translation, router->container, "service",
                                                 text_at(chain.backend, "metadata.name"), label);
        auth->is_auth = true;
        auth->endpoint = json_incref(chain.endpoint);
        json_array_append(auth->documents, chain.backend);
    }
    router->has_failed |= chain.has_failed;
    router->restricts |= chain.restricts;
    middlewares_deinit(&chain);
    mem_free(label);
    json_t *all[] = {names, specs, tls, listeners, labels};
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        json_decref(all[i]);
    }
}

static bool shares_a_host(const struct router *router, const struct definition *other)
{
    for (size_t i = 0; i < json_array_size(other->documents); i++) {
        const char *host = text_at(json_array_get(other->documents, i), "spec.host");
        for (size_t j = 0; j < json_array_size(router->alternatives); j++) {
            if (strcasecmp(host, text_at(json_array_get(router->alternatives, j), "host")) == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool has_same_https_listeners(const struct router *router, const struct definition *other)
{
    const json_t *listeners = value_at(json_array_get(other->documents, 0), "spec.listeners");
    for (size_t i = 0; i < router->point_count; i++) {
        if (router->points[i]->type == ENTRY_POINT_HTTPS &&
            !docker_list_has(listeners, router->points[i]->listener)) {
            return false;
        }
    }
    return true;
}

/* The closed Routes must also win over a router with the same rule. */
static void close_against_tls_router(struct router *router, const struct definition *rival)
{
    REPORT(router, CONTAINER_CLOSED, "entrypoints",
           "its access rules compete on HTTPS with the router %.64s; set tls=true, or name only "
           "plaintext entry points",
           rival->section->name);
    for (size_t i = 0; i < json_array_size(router->alternatives); i++) {
        json_t *spec = json_array_get(router->alternatives, i);
        json_object_set_new(spec, "priority", json_integer(integer_at(spec, "priority") + 1));
    }
}

/*
 * Whether a router without `tls` is the plaintext half of a pair. Its Routes must then stay off the
 * HTTPS listeners, where they could take the requests of a router with more access rules. A router
 * with access rules stays off them only if a twin, which has the same rule, protects its requests.
 */
static bool is_plaintext_half(struct router *router)
{
    bool has_plaintext = false, has_https = false, has_partner = false;
    for (size_t i = 0; i < router->point_count; i++) {
        has_https |= router->points[i]->type == ENTRY_POINT_HTTPS;
        has_plaintext |= router->points[i]->type == ENTRY_POINT_HTTP ||
                         router->points[i]->type == ENTRY_POINT_REDIRECT;
    }
    if (router->section == NULL || router->has_tls || !has_plaintext || !has_https) {
        return false;
    }
    const struct translation *translation = router->translation;
    const struct definition *twin = NULL, *rival = NULL;
    for (size_t i = translation->count;
         i-- > 0 && translation->definitions[i].container == router->container;) {
        const struct definition *other = &translation->definitions[i];
        if (other->section == NULL || other->section->kind != HTTP_ROUTER ||
            !router_has_tls(other->section)) {
            continue;
        }
        has_partner = true;
        if (json_equal(json_object_get(other->section->values, "rule"),
                       json_object_get(router->section->values, "rule"))) {
            if (other->restricts && has_same_https_listeners(router, other)) {
                return true;
            }
            twin = rival = other;
        } else if (rival == NULL && other->restricts && shares_a_host(router, other)) {
            rival = other;
        }
    }
    if (has_partner && (router->restricts || has_access_middleware(router))) {
        if (rival != NULL) {
            close_against_tls_router(router, rival);
        }
        return false;
    }
    if (has_partner && twin == NULL) {
        REPORT(router, CONTAINER_IGNORED, "entrypoints",
               "the router serves no HTTPS, because it lacks tls=true and another router has it");
    }
    return has_partner;
}

/* Returns false if the router is meant to have no Routes. */
static bool add_http_routes(struct router *router)
{
    bool skips_tls = !router->is_misplaced && is_plaintext_half(router),
         serves = router->point_count == 0;
    for (size_t i = 0; i < router->point_count; i++) {
        enum entry_point_type type = router->points[i]->type;
        serves |= type != ENTRY_POINT_REDIRECT && (type == ENTRY_POINT_HTTP || !skips_tls);
    }
    for (int is_tls = router->has_tls && !router->is_misplaced; is_tls <= !skips_tls; is_tls++) {
        json_t *labels = json_object();
        json_t *listeners =
            listeners_of(router, is_tls ? ENTRY_POINT_HTTPS : ENTRY_POINT_HTTP, labels);
        if (json_array_size(listeners) > 0) {
            add_routes(router, is_tls, listeners, labels);
        } else {
            json_decref(listeners);
            json_decref(labels);
        }
    }
    return serves;
}

/* HostSNI(`*`) needs a port of its own, and a server name needs an HTTPS listener. */
static void add_tcp_routes(struct router *router)
{
    bool passes = section_is_true(router->section, "tls.passthrough");
    for (size_t i = 0; i < json_array_size(router->alternatives); i++) {
        const json_t *alternative = json_array_get(router->alternatives, i);
        bool has_host = json_object_get(alternative, "host") != NULL;
        for (size_t j = 0; j < router->point_count; j++) {
            const struct entry_point *point = router->points[j];
            json_t *spec = NULL;
            if (point->type == ENTRY_POINT_TCP && !has_host && (passes || !router->has_tls)) {
                spec = json_pack("{s:i}", "port", point->port);
            } else if (point->type == ENTRY_POINT_HTTPS && has_host && router->has_tls) {
                spec = json_pack("{s:s,s:[s],s:o}", "host", text_at(alternative, "host"),
                                 "listeners", point->listener, "tls",
                                 passes ? json_pack("{s:s}", "termination", "Passthrough")
                                        : tls_of(router, "Stream"));
            } else {
                REPORT(
                    router, CONTAINER_CLOSED, "entrypoints",
                    "%s does not fit: HostSNI(`*`) without TLS needs tcp:PORT, and a server name "
                    "with TLS needs https",
                    point->name);
                continue;
            }
            add_target(router, spec);
            add_document(router, has_host ? "Route" : "TcpRoute", "",
                         json_array_size(router->documents), spec);
        }
    }
}

static bool has_every_host(const struct router *router)
{
    for (size_t i = 0; i < json_array_size(router->alternatives); i++) {
        if (text_at_is(json_array_get(router->alternatives, i), "host", "")) {
            return false;
        }
    }
    return true;
}

bool router_translate(struct translation *translation, struct container *container,
                      const struct section *section)
{
    char *name = section != NULL ? mem_strdup(section->name) : router_default_name(container);
    struct router router = {
        .translation = translation,
        .container = container,
        .section = section,
        .service_kind = section != NULL && section->kind == TCP_ROUTER ? TCP_SERVICE : HTTP_SERVICE,
        .prefix = section != NULL ? mem_strdup(section->prefix)
                                  : mem_printf("traefik.http.routers.%s", name),
        .documents = json_array()};
    service_backend(container, router.service_kind, name, router.name);
    if (section != NULL) {
        read_options(&router);
    }
    read_rule(&router);
    read_entry_points(&router);
    find_service(&router);
    bool serves = true;
    if (is_tcp(&router)) {
        add_tcp_routes(&router);
    } else {
        serves = add_http_routes(&router);
    }
    if (router.is_cut || !translation_charge(translation, NULL)) {
        REPORT(&router, CONTAINER_CLOSED, "rule",
               "the container's labels expand to more than %d Routes or %d MiB",
               CONTAINER_ROUTES_MAX, CONTAINER_BYTES_MAX >> 20);
    }
    bool is_located = is_tcp(&router) || (has_every_host(&router) && !router.is_cut);
    if (!is_located && !router.has_failed && serves) {
        REPORT(&router, CONTAINER_CLOSED, "rule", "each alternative needs a Host");
    }
    if (!is_located && router.restricts) {
        REPORT(&router, CONTAINER_CLOSED, "rule",
               "no Route can describe what its access rules protect, so all routes are closed");
        json_object_set_new(translation->unprotected, router.backend, json_true());
    }
    bool is_empty = json_array_size(router.documents) == 0;
    if (is_empty && !router.has_failed && serves) {
        REPORT(&router, CONTAINER_CLOSED, "entrypoints",
               "no mapped entry point can serve the router; see the agent's --entrypoint");
    }
    struct definition *definition =
        definition_add(translation, container, "router", router.name, router.prefix);
    definition->is_router = true;
    definition->section = section;
    definition->restricts = router.restricts;
    json_array_extend(definition->documents, router.documents);
    if (router.has_failed || is_empty) {
        definition_close(translation, definition);
    }
    json_decref(router.documents);
    json_decref(router.alternatives);
    mem_free(router.prefix);
    mem_free(name);
    return is_located || !router.restricts;
}
