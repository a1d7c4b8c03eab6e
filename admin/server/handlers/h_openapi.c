/*
 * GET /openapi.json: the API as an OpenAPI 3.1 document, made of the table of endpoints, the table
 * of kinds and the descriptors of objects.proto. openapi.yaml describes the other bodies.
 *
 * Rows of the table with {kinds} become one path for each kind that fits. Each operation says its
 * least role as "x-role"; those that ask for no credential have an empty "security".
 */
#include "admin/server/schema/object_schema.h"
#include "admin/server/server.h"
#include "node/base/ascii.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "proto/api.pb-c.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"

#include <stdio.h>
#include <string.h>

enum { PATH_MAX_LEN = 256 };

static const char source_yaml[] = {
#include "admin/server/openapi_yaml.h"
};

/* ---- operations ---- */

static void add_parameter(const json_t *source, json_t *parameters, const char *name,
                          const char *in)
{
    json_t *parameter =
        json_pack("{s:s, s:s, s:b}", "name", name, "in", in, "required", strcmp(in, "path") == 0);
    (void)json_object_update(parameter,
                             json_object_get(json_object_get(source, "parameters"), name));
    (void)json_array_append_new(parameters, parameter);
}

static json_t *parameters_of(const json_t *source, const struct route *route, const char *path)
{
    json_t *parameters = json_array();
    char name[64];
    for (const char *at = path; (at = strchr(at, '{')) != NULL; at++) {
        (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(at + 1, "}"), at + 1);
        add_parameter(source, parameters, name, "path");
    }
    for (const char *at = route->params; *at != '\0'; at += strspn(at, " ")) {
        size_t len = strcspn(at, " ");
        (void)snprintf(name, sizeof(name), "%.*s", (int)len, at);
        add_parameter(source, parameters, name, "query");
        at += len;
    }
    return parameters;
}

/* The same schema for each media type; NULL means JSON. Takes the reference to schema. */
static json_t *content(const json_t *types, json_t *schema)
{
    json_t *all = json_object();
    for (size_t i = 0; i < MAX(json_array_size(types), (size_t)1); i++) {
        const char *type =
            types != NULL ? json_string_value(json_array_get(types, i)) : "application/json";
        (void)json_object_set_new(all, type, json_pack("{s:O}", "schema", schema));
    }
    json_decref(schema);
    return all;
}

/* The route's entry under "operations" in openapi.yaml, or the equivalent for a kind. */
static json_t *bodies_of(const json_t *source, const struct route *route, const struct kind *kind)
{
    if (kind == NULL) {
        char key[PATH_MAX_LEN];
        (void)snprintf(key, sizeof(key), "%s %s", route->method, route->path);
        return json_incref(json_object_get(json_object_get(source, "operations"), key));
    }
    if (route->handler == handle_put) {
        return json_pack("{s:s, s:s, s:[s, s]}", "response", kind->name, "request", kind->name,
                         "requestTypes", "application/json", "application/yaml");
    }
    if (route->handler == handle_get) {
        return json_pack("{s:s, s:[s, s]}", "response", kind->name, "responseTypes",
                         "application/json", "application/yaml");
    }
    if (route->handler == handle_patch) {
        return json_pack("{s:s, s:s, s:[s]}", "response", kind->name, "request", "MergePatch",
                         "requestTypes", "application/merge-patch+json");
    }
    return json_pack("{s:s}", "response", kind->name);
}

static json_t *responses_of(const json_t *source, const struct route *route, const json_t *bodies)
{
    const char *name = json_string_value(json_object_get(bodies, "response"));
    ASSERT(name != NULL); /* a new route needs an entry in openapi.yaml */
    json_t *schema = schema_reference(name);
    if (route->handler == handle_list) {
        json_t *list = json_deep_copy(json_object_get(source, "list"));
        json_t *items = json_object_get(json_object_get(list, "properties"), "items");
        (void)json_object_set_new(items, "items", schema);
        schema = list;
    } else if (strstr(route->params, "dryRun") != NULL && strcmp(name, "ApplyResult") != 0) {
        schema = json_pack("{s:[o, o]}", "anyOf", schema, schema_reference("ApplyResult"));
    }
    json_t *responses = json_pack(
        "{s:{s:s, s:o}, s:{s:s, s:{s:{s:o}}}}", "2XX", "description", "Success", "content",
        content(json_object_get(bodies, "responseTypes"), schema), "default", "description",
        "Error", "content", "application/problem+json", "schema", schema_reference("Problem"));
    if (route->handler == handle_get) {
        (void)json_object_set_new(
            responses, "304",
            json_pack("{s:s}", "description", "The object matches If-None-Match"));
    }
    return responses;
}

static json_t *operation(const json_t *source, const struct route *route, const char *path,
                         const struct kind *kind)
{
    json_t *bodies = bodies_of(source, route, kind);
    json_t *json =
        json_pack("{s:s, s:s, s:o}", "summary", route->doc, "x-role", access_name(route->least),
                  "parameters", parameters_of(source, route, path));
    const char *request = json_string_value(json_object_get(bodies, "request"));
    if (request != NULL) {
        bool required = !json_is_true(json_object_get(bodies, "optional"));
        json_t *media = content(json_object_get(bodies, "requestTypes"), schema_reference(request));
        (void)json_object_set_new(json, "requestBody",
                                  json_pack("{s:b, s:o}", "required", required, "content", media));
    }
    (void)json_object_set_new(json, "responses", responses_of(source, route, bodies));
    if (route->least == ACCESS_OPEN) {
        (void)json_object_set_new(json, "security", json_array());
    }
    json_decref(bodies);
    return json;
}

static void add_operation(const json_t *source, json_t *paths, const struct route *route,
                          const char *path, const struct kind *kind)
{
    char method[16];
    (void)snprintf(method, sizeof(method), "%s", route->method);
    (void)json_object_set_new(value_child(paths, path), ascii_lower(method, strlen(method)),
                              operation(source, route, path, kind));
}

/* One row for all kinds becomes one path for each that fits its shape. */
static void add_route(const json_t *source, json_t *paths, const struct route *route)
{
    const char *place = strstr(route->path, "{kinds}");
    if (place == NULL) {
        add_operation(source, paths, route, route->path, NULL);
        return;
    }
    bool in_namespace = strstr(route->path, "{namespace}") != NULL;
    bool is_list = strstr(route->path, "{name}") == NULL;
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        bool fits = kind->namespaced ? in_namespace || is_list : !in_namespace;
        bool replaces = strcmp(route->method, "PUT") == 0 || strcmp(route->method, "PATCH") == 0;
        if (!fits || (replaces && kind_is_token(kind))) {
            continue; /* tokens are made by POST and never changed */
        }
        char path[PATH_MAX_LEN];
        (void)snprintf(path, sizeof(path), "%.*s%s%s", (int)(place - route->path), route->path,
                       kind->plural, place + strlen("{kinds}"));
        add_operation(source, paths, route, path, kind);
    }
}

void handle_openapi(struct call *call)
{
    struct err_info err = {0};
    json_t *source = NULL;
    if (yaml_parse_one(source_yaml, sizeof(source_yaml), &source, NULL, &err) != RC_OK) {
        call_answer_problem(call, 500, NULL, NULL, err.text);
        return;
    }
    json_t *schemas = json_incref(json_object_get(source, "schemas")), *paths = json_object();
    object_schema_add_kinds(schemas, json_object_get(source, "writeFields"));
    object_schema_add_message(schemas, &skein__explain_question__descriptor);
    for (const struct route *route = routes; route->method != NULL; route++) {
        add_route(source, paths, route);
    }
    json_t *document = json_pack(
        "{s:s, s:{s:s, s:s}, s:{s:{s:{s:s, s:s}, s:{s:s}}, s:o}, s:[{s:[]}, {s:[]}], s:o}",
        "openapi", "3.1.0", "info", "title", "Skein", "version", SKEIN_VERSION, "components",
        "securitySchemes", "token", "type", "http", "scheme", "bearer", "clientCertificate", "type",
        "mutualTLS", "schemas", schemas, "security", "token", "clientCertificate", "paths", paths);
    json_decref(source);
    call_answer_json(call, 200, NULL, document);
}
