/*
 * Translates each container: its services, its routers and its native label. Then it validates the
 * results, and closes what is invalid.
 */
#include "admin/docker/translation.h"

#include "admin/import/route_order.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/manifest.h"
#include "proto/managed.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

enum { NAME_KEPT_MAX = 40, NATIVE_BYTES_MAX = 65536 };

const char *docker_name(const char *text, char out[DOCKER_NAME_SIZE])
{
    if (name_is_label(text, strlen(text)) && strlen(text) <= NAME_KEPT_MAX) {
        return memcpy(out, text, strlen(text) + 1);
    }
    size_t len = 0;
    for (const char *at = text; *at != '\0' && len < NAME_KEPT_MAX; at++) {
        if (isalnum((unsigned char)*at)) {
            out[len++] = (char)tolower((unsigned char)*at);
        } else if (len > 0) {
            out[len++] = '-';
        }
    }
    (void)snprintf(out + len, DOCKER_NAME_SIZE - len, "%s%08x", len > 0 ? "-" : "",
                   (uint32_t)hash_sip64(0, 0, text, strlen(text)));
    return out;
}

const char *docker_object_name(const struct container *container, const char *name,
                               char out[DOCKER_ID_SIZE])
{
    char project[DOCKER_NAME_SIZE], own[DOCKER_NAME_SIZE];
    (void)snprintf(
        out, DOCKER_ID_SIZE, "%s.%s",
        docker_name(container->project[0] != '\0' ? container->project : "docker", project),
        docker_name(name, own));
    return out;
}

json_t *docker_document(const struct translation *translation, const char *kind, const char *name,
                        json_t *spec)
{
    return json_pack("{s:s,s:{s:s,s:s},s:o}", "kind", kind, "metadata", "namespace",
                     translation->options->namespace_, "name", name, "spec", spec);
}

bool translation_charge(struct translation *translation, const json_t *value)
{
    if (value != NULL && translation->bytes <= CONTAINER_BYTES_MAX) {
        translation->bytes += json_dumpb(value, NULL, 0, JSON_COMPACT | JSON_ENCODE_ANY);
    }
    return translation->bytes <= CONTAINER_BYTES_MAX;
}

struct definition *definition_add(struct translation *translation, struct container *container,
                                  const char *type, const char *name, const char *label)
{
    translation->definitions =
        mem_grow(translation->definitions, translation->count + 1, sizeof(struct definition));
    struct definition *definition = &translation->definitions[translation->count++];
    *definition = (struct definition){
        .label = mem_strdup(label), .container = container, .documents = json_array()};
    (void)snprintf(definition->id, sizeof(definition->id), "%s/%s", type, name);
    return definition;
}

/* Equal labels that contain a name can mean different things in different projects. */
static bool is_same_middleware(const struct section *a, const struct section *b)
{
    return a->kind == HTTP_MIDDLEWARE && json_equal(a->values, b->values) &&
           section_value(a, "forwardauth.address") == NULL &&
           section_value(a, "chain.middlewares") == NULL;
}

const struct section *translation_find(const struct translation *translation,
                                       const struct container *user, enum section_kind kind,
                                       const char *name, const struct container **ret_owner)
{
    const struct section *found = labels_section(&user->labels, kind, name);
    *ret_owner = user;
    for (int pass = 0; pass < 2 && found == NULL; pass++) {
        for (const struct container *at = translation->containers; at != NULL; at = at->hh.next) {
            const struct section *section = labels_section(&at->labels, kind, name);
            if (section == NULL || (pass == 0 && strcmp(at->project, user->project) != 0)) {
                continue;
            }
            if (found != NULL && strcmp(at->project, (*ret_owner)->project) != 0 &&
                !is_same_middleware(found, section)) {
                return NULL;
            }
            if (found == NULL || at->created_ms > (*ret_owner)->created_ms) {
                found = section;
                *ret_owner = at;
            }
        }
    }
    return found;
}

bool docker_list_has(const json_t *list, const char *text)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (strcmp(text_of(json_array_get(list, i)), text) == 0) {
            return true;
        }
    }
    return false;
}

static void validate(const struct translation *translation, struct definition *definition)
{
    for (size_t i = 0; i < json_array_size(definition->documents); i++) {
        json_t *document = json_array_get(definition->documents, i);
        struct err_info err;
        if (docker_document_is_valid(document, &err)) {
            continue;
        }
        if (definition->is_router) {
            container_report(definition->container, CONTAINER_CLOSED, definition->label, "%s",
                             err.text);
            definition_close(translation, definition);
            return;
        }
        /* The health check is the only part of a Backend that comes from free text. */
        container_report(definition->container, CONTAINER_IGNORED, definition->label, "%s",
                         err.text);
        json_object_del(value_at(document, "spec"), "healthCheck");
    }
}

/* ---- the native label ---- */

/* Returns false if the requests that the label describes are unknown. */
static bool translate_native(struct translation *translation, struct container *container)
{
    struct err_info err;
    json_t *spec = NULL;
    size_t len = strlen(container->native);
    int rc = len <= NATIVE_BYTES_MAX ? yaml_parse_one(container->native, len, &spec, NULL, &err)
                                     : err_set(&err, RC_INVALID, "it has more than 64 KiB");
    const json_t *port = json_object_get(spec, "port");
    json_int_t number = json_integer_value(port);
    if (rc == RC_OK && text_at_is(spec, "host", "")) {
        rc = err_set(&err, RC_INVALID, "expected a Route's spec, such as {host: example.com}");
    } else if (rc == RC_OK && port != NULL && (number < 1 || number > UINT16_MAX)) {
        rc = err_set(&err, RC_INVALID, "port: expected a number from 1 to 65535");
    }
    char name[DOCKER_ID_SIZE], backend[DOCKER_ID_SIZE];
    if (rc == RC_OK && value_at(spec, "to") == NULL && value_at(spec, "redirect") == NULL &&
        value_at(spec, "respond") == NULL) {
        service_translate(translation, container, NATIVE_SERVICE, container->service, NULL,
                          (uint16_t)number);
        service_backend(container, NATIVE_SERVICE, container->service, backend);
        json_object_set_new(spec, "to", json_pack("[{s:s}]", "backend", backend));
    }
    json_object_del(spec, "port");
    service_backend(container, NATIVE_SERVICE, container->service, name);
    struct definition *definition =
        definition_add(translation, container, "router", name, NATIVE_LABEL);
    definition->is_router = true;
    definition->has_derived_priority = native_priority_derive(spec);
    bool has_host = !text_at_is(spec, "host", "");
    json_array_append_new(definition->documents, docker_document(translation, "Route", name, spec));
    if (rc != RC_OK) {
        container_report(container, CONTAINER_CLOSED, NATIVE_LABEL, "%s", err.text);
        definition_close(translation, definition);
    }
    return has_host;
}

/* ---- containers ---- */

static size_t count_sections(const struct container_labels *labels, enum section_kind kind)
{
    size_t count = 0;
    for (size_t i = 0; i < labels->count; i++) {
        count += labels->sections[i].kind == kind;
    }
    return count;
}

/* Returns false if an access rule may be lost, so that all routers must be closed. */
static bool translate_traefik(struct translation *translation, struct container *container)
{
    const struct container_labels *labels = &container->labels;
    bool is_complete = true;
    /* The HTTP routers without TLS come last, because they depend on those with it. */
    for (size_t i = 0; i < 2 * labels->count; i++) {
        const struct section *section = &labels->sections[i % labels->count];
        if ((section->kind == HTTP_ROUTER && !router_has_tls(section)) != (i >= labels->count)) {
            continue;
        }
        if (section->kind == HTTP_SERVICE || section->kind == TCP_SERVICE) {
            service_translate(translation, container, section->kind, section->name, section, 0);
        } else if (section->kind != HTTP_MIDDLEWARE) {
            is_complete &= router_translate(translation, container, section);
        }
    }
    bool is_http =
        count_sections(labels, HTTP_SERVICE) + count_sections(labels, HTTP_MIDDLEWARE) > 0 ||
        (labels->count == 0 && !labels->has_other_use);
    if (labels->is_enabled && is_http && container->native == NULL &&
        count_sections(labels, HTTP_ROUTER) == 0 && count_sections(labels, HTTP_SERVICE) <= 1) {
        is_complete &= router_translate(translation, container, NULL);
    }
    for (size_t i = 0; i < json_array_size(labels->ignored); i++) {
        container_report(container, CONTAINER_IGNORED, text_of(json_array_get(labels->ignored, i)),
                         labels->is_enabled
                             ? "the label is not supported"
                             : "the label has no effect without traefik.enable=true");
    }
    if (labels->unknown != NULL) {
        container_report(container, CONTAINER_CLOSED, labels->unknown,
                         "the label %s and could restrict access, so all routes are closed",
                         labels->is_enabled || !label_is_among(labels->unknown, "traefik.*")
                             ? "is unknown"
                             : "needs traefik.enable=true");
    }
    return is_complete && labels->unknown == NULL;
}

bool route_restricts_access(const json_t *route)
{
    json_t *labels = value_at(route, "metadata.labels"), *value;
    const char *key;
    json_object_foreach(labels, key, value)
    {
        if (label_is_among(key, MIDDLEWARE_LABEL "*")) {
            return true;
        }
    }
    return text_at_is(route, "kind", "Route") && !route_order_of(value_at(route, "spec")).is_open;
}

/* Reports the ways in which clients can reach a protected service without its access rules. */
static void report_bypasses(const struct translation *translation)
{
    json_t *protected = json_object();
    for (size_t i = 0; i < translation->count; i++) {
        const json_t *documents = translation->definitions[i].documents;
        for (size_t j = 0; j < json_array_size(documents); j++) {
            const json_t *route = json_array_get(documents, j);
            const json_t *target = json_array_get(value_at(route, "spec.to"), 0);
            if (target != NULL && route_restricts_access(route)) {
                json_object_set_new(protected, text_at(target, "backend"), json_true());
            }
        }
    }
    for (size_t i = 0; i < translation->count; i++) {
        const struct definition *service = &translation->definitions[i];
        if (json_object_get(protected, strchr(service->id, '/') + 1) == NULL) {
            continue;
        }
        if (service->unstable_port != 0) {
            container_report(service->container, CONTAINER_EXPOSED, service->label,
                             "the engine chose the host port, so after a restart an open route's "
                             "old port can lead here; publish a fixed host port, as in \"8001:%u\"",
                             service->unstable_port);
        }
        if (service->published_port != 0) {
            container_report(service->container, CONTAINER_EXPOSED, service->label,
                             "port %u is published, so clients that reach the machine bypass the "
                             "route's access rules",
                             service->published_port);
        }
    }
    json_decref(protected);
}

/* Each Endpoint lists all definitions of its container, so their total size is quadratic. */
static void limit_endpoints(struct translation *translation, size_t first_definition)
{
    size_t count = 0, bytes = 0;
    for (size_t i = first_definition; i < translation->count; i++) {
        count += translation->definitions[i].endpoint != NULL;
        bytes += strlen(translation->definitions[i].id) + 1;
    }
    for (size_t i = first_definition; i < translation->count && count * bytes > CONTAINER_BYTES_MAX;
         i++) {
        struct definition *definition = &translation->definitions[i];
        container_report(definition->container, CONTAINER_CLOSED, "traefik.*",
                         "the container has too many routers and services, so it gets no requests");
        json_decref(definition->endpoint);
        definition->endpoint = NULL;
    }
}

static void stamp(struct translation *translation, struct container *container,
                  size_t first_definition)
{
    char created[TIME_TEXT_MAX], name[DOCKER_NAME_SIZE], application[DOCKER_ID_SIZE];
    bool has_endpoints = false;
    for (size_t i = first_definition; i < translation->count; i++) {
        has_endpoints |=
            translation->definitions[i].endpoint != NULL && !translation->definitions[i].is_auth;
    }
    char *rank = mem_printf("%s%s %s/%s", has_endpoints ? "" : RANK_WITHOUT_ENDPOINTS,
                            time_format_wall(container->created_ms, created),
                            translation->options->agent, docker_name(container->name, name));
    struct buf ids;
    buf_init(&ids, SIZE_MAX / 2);
    for (size_t i = first_definition; i < translation->count; i++) {
        struct definition *definition = &translation->definitions[i];
        definition->rank = mem_strdup(rank);
        definition->application =
            mem_strdup(docker_object_name(container, container->service, application));
        buf_printf(&ids, "%s%s", i > first_definition ? " " : "", definition->id);
    }
    for (size_t i = first_definition; i < translation->count; i++) {
        json_object_set_new(
            value_at(translation->definitions[i].endpoint, "metadata"), "annotations",
            json_pack("{s:s,s:s}", RANK_ANNOTATION, rank, DEFINES_ANNOTATION, ids.data));
    }
    buf_deinit(&ids);
    mem_free(rank);
}

void definition_announce(const struct translation *translation, const struct definition *definition)
{
    for (size_t i = 0; i < translation->count; i++) {
        const struct definition *other = &translation->definitions[i];
        if (other->container == definition->container && other->endpoint != NULL) {
            json_t *annotations = value_at(other->endpoint, "metadata.annotations");
            const char *ids = text_of(json_object_get(annotations, DEFINES_ANNOTATION));
            json_object_set_new(annotations, DEFINES_ANNOTATION,
                                json_sprintf("%s %s", ids, definition->id));
        }
    }
}

/* The router with the access rule may be on another container than this one. */
static void close_if_unprotected(const struct translation *translation,
                                 struct definition *definition)
{
    for (size_t i = 0; i < json_array_size(definition->documents); i++) {
        const json_t *target =
            json_array_get(value_at(json_array_get(definition->documents, i), "spec.to"), 0);
        if (target != NULL &&
            json_object_get(translation->unprotected, text_at(target, "backend")) != NULL) {
            container_report(definition->container, CONTAINER_CLOSED, definition->label,
                             "another router restricts the same service for unknown hosts");
            definition_close(translation, definition);
            return;
        }
    }
}

void translation_run(struct translation *translation)
{
    translation->unprotected = json_object();
    translation->policies = entry_policies_find(translation->stored);
    for (struct container *at = translation->containers; at != NULL; at = at->hh.next) {
        for (size_t i = 0; i < CONTAINER_PROBLEMS; i++) {
            json_object_clear(at->problems[i]);
        }
        if (at->is_unreadable) {
            container_report(at, CONTAINER_CLOSED, "engine",
                             "the container cannot be inspected, so it gets no requests");
        } else if (at->is_unhealthy && at->stopping_until_ms == 0) {
            container_report(at, CONTAINER_CLOSED, "HEALTHCHECK",
                             "the container is unhealthy, so it gets no requests; docker inspect "
                             "shows the output of the check");
        }
    }
    for (struct container *at = translation->containers; at != NULL; at = at->hh.next) {
        size_t first = translation->count;
        translation->routes = translation->bytes = 0;
        bool is_complete = translate_traefik(translation, at);
        if (at->native != NULL) {
            is_complete &= translate_native(translation, at);
        }
        for (size_t i = first; i < translation->count; i++) {
            struct definition *definition = &translation->definitions[i];
            validate(translation, definition);
            if (!is_complete && definition->is_router) {
                definition_close(translation, definition);
            }
        }
        limit_endpoints(translation, first);
        stamp(translation, at, first);
    }
    for (size_t i = 0; i < translation->count; i++) {
        close_if_unprotected(translation, &translation->definitions[i]);
    }
    native_priorities_order(translation);
    hidden_routes_close(translation);
    report_bypasses(translation);
    middlewares_report_unused(translation);
    json_decref(translation->unprotected);
    json_decref(translation->policies);
    translation->unprotected = translation->policies = NULL;
}

void translation_deinit(struct translation *translation)
{
    for (size_t i = 0; i < translation->count; i++) {
        struct definition *definition = &translation->definitions[i];
        mem_free(definition->label);
        mem_free(definition->rank);
        mem_free(definition->application);
        json_decref(definition->documents);
        json_decref(definition->endpoint);
    }
    MEM_FREE(translation->definitions);
    translation->count = 0;
}
