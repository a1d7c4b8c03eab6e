/*
 * Translates a service of Traefik into a Backend, and the container's Endpoint in it.
 */
#include "admin/docker/translation.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"

#include <stdio.h>
#include <string.h>

#define SERVER       "loadbalancer.server."
#define STICKY       "loadbalancer.sticky.cookie"
#define HEALTH_CHECK "loadbalancer.healthcheck."

/* It covers the default grace period of a stop, and the start of the next container. */
#define WAIT_FOR_ENDPOINT "30s"

const char *service_backend(const struct container *container, enum section_kind kind,
                            const char *name, char out[DOCKER_ID_SIZE])
{
    size_t len = strlen(docker_object_name(container, name, out));
    if (kind != HTTP_SERVICE) {
        (void)snprintf(out + len, DOCKER_ID_SIZE - len, kind == TCP_SERVICE ? ".tcp" : ".route");
    }
    return out;
}

void service_apply(const struct section *section, json_t *spec)
{
    const char *name = section_value(section, STICKY ".name");
    if (name != NULL || section_is_true(section, STICKY) ||
        section_value(section, STICKY ".secure") != NULL ||
        section_value(section, STICKY ".httponly") != NULL) {
        json_object_set_new(spec, "sticky",
                            json_pack("{s:b,s:s*}", "enabled", true, "cookie", name));
    }
}

static json_t *health_check(const struct section *section)
{
    static const char *const fields[][2] = {{"path", HEALTH_CHECK "path"},
                                            {"interval", HEALTH_CHECK "interval"},
                                            {"timeout", HEALTH_CHECK "timeout"},
                                            {"host", HEALTH_CHECK "hostname"},
                                            {"method", HEALTH_CHECK "method"}};
    if (section_value(section, HEALTH_CHECK "path") == NULL) {
        return NULL;
    }
    json_t *check = json_pack("{s:s}", "type", "Http");
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        json_object_set(check, fields[i][0], json_object_get(section->values, fields[i][1]));
    }
    return check;
}

/* Returns the key that keeps the service from working, or NULL. The others are only reported. */
static const char *check_keys(struct container *container, const struct section *section)
{
    const char *key, *fatal = NULL;
    json_t *value;
    json_object_foreach(section->values, key, value)
    {
        if (label_is_among(key, SERVER "port " SERVER "scheme " STICKY " " STICKY ".name " STICKY
                                       ".secure " STICKY ".httponly " HEALTH_CHECK
                                       "path " HEALTH_CHECK "interval " HEALTH_CHECK
                                       "timeout " HEALTH_CHECK "hostname " HEALTH_CHECK "method") ||
            (strcmp(key, "loadbalancer.passhostheader") == 0 && section_is_true(section, key))) {
            continue;
        }
        if (label_is_among(key, HEALTH_CHECK "* loadbalancer.sticky* " SERVER
                                             "weight loadbalancer.responseforwarding.* "
                                             "loadbalancer.strategy")) {
            char *label = mem_printf("%s.%s", section->prefix, key);
            container_report(container, CONTAINER_IGNORED, label, "the label is not supported");
            mem_free(label);
        } else {
            fatal = key;
        }
    }
    return fatal;
}

/* Each of these returns the key at fault, or NULL. */

static const char *read_scheme(const struct translation *translation, const struct section *section,
                               json_t *spec, struct err_info *err)
{
    const char *scheme = section_value(section, SERVER "scheme");
    if (scheme == NULL || strcmp(scheme, "http") == 0) {
        return NULL;
    }
    if (strcmp(scheme, "h2c") == 0) {
        json_object_set_new(spec, "protocol", json_string("Http2"));
        return NULL;
    }
    if (strcmp(scheme, "https") != 0) {
        (void)err_set(err, RC_INVALID, "expected http, https or h2c");
    } else if (translation->options->endpoint_tls == NULL) {
        (void)err_set(err, RC_INVALID,
                      "https needs the agent's --endpoint-verify or --endpoint-name");
    } else {
        json_object_set_new(spec, "tls", json_deep_copy(translation->options->endpoint_tls));
        return NULL;
    }
    return SERVER "scheme";
}

int service_address(const struct translation *translation, const struct container *container,
                    uint16_t port, struct container_address *ret_address, struct err_info *err)
{
    if (docker_is_local(translation->options) && !translation->may_use_local) {
        return err_set(err, RC_INVALID,
                       "the cluster has several nodes, so the agent needs --machine-address or "
                       "--routed-network");
    }
    return container_address(container, port, translation->options, ret_address, err);
}

static const char *read_address(const struct translation *translation,
                                const struct container *container, const struct section *section,
                                uint16_t *port, struct container_address *ret_address,
                                struct err_info *err)
{
    const char *text = section_value(section, SERVER "port");
    if (text != NULL) {
        int64_t number = decimal_parse(text, strlen(text), UINT16_MAX);
        *port = number > 0 && number <= UINT16_MAX ? (uint16_t)number : 0;
    } else if (*port == 0) {
        *port = container_default_port(container);
    }
    if (*port == 0) {
        (void)err_set(err, RC_INVALID,
                      text != NULL ? "expected a number from 1 to 65535"
                                   : "the container exposes no port, so one must be set");
    } else if (service_address(translation, container, *port, ret_address, err) == RC_OK) {
        return NULL;
    }
    return SERVER "port";
}

json_t *service_endpoint(const struct translation *translation, const struct container *container,
                         const char *backend, const char *address)
{
    bool serves = container_can_serve(container) && !translation->is_engine_down;
    char *name = mem_printf("%s/%s", backend, address);
    json_t *document = docker_document(
        translation, "Endpoint", name,
        json_pack("{s:s,s:s,s:s,s:s*}", "backend", backend, "address", address, "agent",
                  translation->options->agent, "state", serves ? NULL : "Disabled"));
    mem_free(name);
    return document;
}

void service_translate(struct translation *translation, struct container *container,
                       enum section_kind kind, const char *name, const struct section *section,
                       uint16_t port)
{
    char backend[DOCKER_ID_SIZE];
    struct container_address address = {0};
    service_backend(container, kind, name, backend);
    char *label = kind == NATIVE_SERVICE ? mem_strdup(NATIVE_LABEL)
                                         : mem_printf("traefik.%s.services.%s",
                                                      kind == TCP_SERVICE ? "tcp" : "http", name);
    json_t *spec = json_pack("{s:s*,s:o*}", "protocol", kind == TCP_SERVICE ? "Tcp" : NULL,
                             "healthCheck", health_check(section));
    struct err_info err;
    (void)err_set(&err, RC_INVALID, "the label is not supported");
    const char *fault = section != NULL ? check_keys(container, section) : NULL;
    if (fault == NULL) {
        fault = read_scheme(translation, section, spec, &err);
    }
    if (fault == NULL) {
        fault = read_address(translation, container, section, &port, &address, &err);
    }
    if (fault == NULL) {
        json_object_set_new(spec, "waitForEndpoint", json_string(WAIT_FOR_ENDPOINT));
    } else {
        char *full = kind == NATIVE_SERVICE ? mem_strdup(label) : mem_printf("%s.%s", label, fault);
        container_report(container, CONTAINER_CLOSED, full, "%s", err.text);
        mem_free(full);
    }
    struct definition *definition =
        definition_add(translation, container, "service", backend, label);
    if (fault == NULL) {
        definition->endpoint = service_endpoint(translation, container, backend, address.text);
        definition->unstable_port = address.choice == ENGINE_CHOSE_PORT ? port : 0;
    }
    definition->published_port = container_publishes(container, port) ? port : 0;
    json_array_append_new(definition->documents,
                          docker_document(translation, "Backend", backend, spec));
    mem_free(label);
}
