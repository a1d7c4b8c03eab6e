/*
 * Validates documents, and builds the Routes that refuse a router's requests with 503.
 */
#include "admin/docker/translation.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/fault.h"
#include "proto/validate/listener.h"
#include "proto/validate/validate.h"

#include <string.h>

enum { HOSTS_PER_ROUTE = 100 };

/* A Route may rely on fields of Policies, which only a node can check. */
bool docker_document_is_valid(const json_t *document, struct err_info *err)
{
    struct faults faults;
    faults_init(&faults);
    const struct kind *kind;
    bool inherits = false;
    struct object_message *object =
        object_from_json_within(document, NULL, &kind, NULL, &inherits, &faults);
    if (object == NULL) {
        (void)faults_err(&faults, RC_INVALID, err);
    } else {
        message_free(&object->base);
    }
    faults_deinit(&faults);
    return object != NULL;
}

/* A single value counts as a list with one element. Returns NULL after the last. */
static const json_t *element_at(const json_t *list, size_t index)
{
    if (json_is_array(list)) {
        return json_array_get(list, index);
    }
    return index == 0 ? list : NULL;
}

static void add_valid_hosts(json_t *hosts, const json_t *list)
{
    for (size_t i = 0; element_at(list, i) != NULL; i++) {
        char host[NAME_LONG_MAX_BYTES + 1];
        struct err_info err;
        if (route_host_canonical(text_of(element_at(list, i)), host, &err) == RC_OK &&
            !host_is_catch_all(host)) {
            json_object_set_new(hosts, host, json_true());
        }
    }
}

json_t *docker_route_hosts(const json_t *spec)
{
    json_t *hosts = json_object();
    add_valid_hosts(hosts, value_at(spec, "host"));
    add_valid_hosts(hosts, value_at(spec, "aliases"));
    return hosts;
}

/* Returns a new array, or NULL if no name is valid. */
static json_t *valid_listeners(const json_t *list)
{
    json_t *listeners = json_array();
    for (size_t i = 0; element_at(list, i) != NULL; i++) {
        const char *name = text_of(element_at(list, i));
        if (json_array_size(listeners) < ROUTE_LISTENERS_MAX && name_is_dns(name, strlen(name)) &&
            !docker_list_has(listeners, name)) {
            json_array_append_new(listeners, json_string(name));
        }
    }
    if (json_array_size(listeners) == 0) {
        json_decref(listeners);
        return NULL;
    }
    return listeners;
}

/* The spec without hosts and conditions. A priority that is no number could be any. */
static json_t *closed_spec(const json_t *open)
{
    json_t *spec = json_pack("{s:{s:i},s:o*}", "respond", "status", 503, "listeners",
                             valid_listeners(value_at(open, "listeners")));
    const json_t *priority = value_at(open, "priority");
    if (priority != NULL && !json_is_null(priority)) {
        json_int_t number =
            json_is_integer(priority) ? json_integer_value(priority) : DOCKER_PRIORITY_MAX;
        json_object_set_new(spec, "priority",
                            json_integer(MIN(MAX(number, 0), DOCKER_PRIORITY_MAX)));
    }
    if (value_at(open, "tls") != NULL) {
        json_object_set_new(spec, "tls", json_pack("{s:s}", "termination", "Edge"));
        if (!text_at_is(open, "tls.insecure", "")) {
            json_object_set_new(value_at(spec, "tls"), "insecure", json_string("Allow"));
        }
    }
    return spec;
}

/* If the conditions are invalid, the Route gets fewer of them, and refuses more requests. */
static bool add_conditions(json_t *route, const json_t *open)
{
    static const char *const conditions[] = {"path", "pathType", "pathForm", "match"};
    json_t *spec = value_at(route, "spec");
    for (size_t i = 0; i < ARRAY_LEN(conditions); i++) {
        json_object_set(spec, conditions[i], value_at(open, conditions[i]));
    }
    struct err_info err;
    for (size_t count = ARRAY_LEN(conditions); !docker_document_is_valid(route, &err); count -= 2) {
        if (count == 0) {
            return false;
        }
        json_object_del(spec, conditions[count - 1]);
        json_object_del(spec, conditions[count - 2]);
    }
    return true;
}

void closed_routes_add(const struct translation *translation, json_t *routes, const char *name,
                       const json_t *open)
{
    json_t *hosts = docker_route_hosts(open);
    void *at = json_object_iter(hosts);
    for (size_t part = 1; at != NULL; part++) {
        json_t *spec = closed_spec(open), *aliases = json_array();
        for (size_t i = 0; i < HOSTS_PER_ROUTE && at != NULL; i++) {
            json_array_append_new(aliases, json_string(json_object_iter_key(at)));
            at = json_object_iter_next(hosts, at);
        }
        json_object_set(spec, "host", json_array_get(aliases, 0));
        json_array_remove(aliases, 0);
        json_object_set(spec, "aliases", json_array_size(aliases) > 0 ? aliases : NULL);
        char *own = part == 1 ? mem_strdup(name) : mem_printf("%s.part-%zu", name, part);
        json_t *route = docker_document(translation, "Route", own, spec);
        if (add_conditions(route, open)) {
            json_array_append(routes, route);
        }
        mem_free(own);
        json_decref(route);
        json_decref(aliases);
    }
    json_decref(hosts);
}

void definition_close(const struct translation *translation, struct definition *definition)
{
    json_t *closed = json_array();
    for (size_t i = 0; i < json_array_size(definition->documents); i++) {
        const json_t *document = json_array_get(definition->documents, i);
        if (text_at_is(document, "kind", "Route")) {
            closed_routes_add(translation, closed, text_at(document, "metadata.name"),
                              value_at(document, "spec"));
        }
    }
    if (json_array_size(closed) == 0) {
        const char *name = strchr(definition->id, '/') + 1;
        json_t *spec = closed_spec(NULL);
        json_object_set_new(
            spec, "host",
            json_sprintf("%s.%s" UNSERVED_DOMAIN, name, translation->options->namespace_));
        json_array_append_new(closed, docker_document(translation, "Route", name, spec));
    }
    json_decref(definition->documents);
    definition->documents = closed;
}
