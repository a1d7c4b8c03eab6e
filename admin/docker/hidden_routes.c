/*
 * A router's priority can take the requests of a protected Route that the agent does not manage.
 * This file finds those requests, and closes them until that Route has a higher priority.
 */
#include "admin/docker/translation.h"

#include "admin/reconcile/http.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/managed.h"
#include "proto/route_access.h"

#include <string.h>

enum { HIDDEN_MAX = 64 }; /* for one router */

static bool has_access_rule(const json_t *spec)
{
    return spec != NULL &&
           route_access_from_json("Route", spec, RESTRICTS_RATE | RESTRICTS_DETECTING_WAF)
                   .restrictions != 0;
}

/* Whether `foreign` has an access rule of its own, or from a Policy that `route` lacks. */
static bool is_protected(const struct translation *translation, const json_t *foreign,
                         const json_t *route, const char *host)
{
    for (size_t i = 0; i < json_array_size(translation->policies); i++) {
        const json_t *policy = json_array_get(translation->policies, i);
        if (docker_policy_selects(policy, value_at(foreign, "metadata.labels"), host) &&
            !docker_policy_selects(policy, value_at(route, "metadata.labels"), host) &&
            has_access_rule(value_at(policy, "route"))) {
            return true;
        }
    }
    return has_access_rule(value_at(foreign, "spec"));
}

static bool serves_listener(const json_t *spec, const char *name)
{
    bool is_http = strcmp(name, "http") == 0, is_https = strcmp(name, "https") == 0;
    bool has_tls = value_at(spec, "tls") != NULL;
    if ((is_https && !has_tls) || (is_http && has_tls && text_at_is(spec, "tls.insecure", ""))) {
        return false;
    }
    const json_t *listeners = value_at(spec, "listeners");
    return json_array_size(listeners) > 0 ? docker_list_has(listeners, name) : is_http || is_https;
}

/* Returns a new array. */
static json_t *common_listeners(const json_t *spec, const json_t *hidden)
{
    json_t *common = json_array(), *names = json_incref(value_at(spec, "listeners"));
    if (json_array_size(names) == 0) {
        value_replace(&names, json_pack("[ss]", "http", "https"));
    }
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = text_of(json_array_get(names, i));
        if (serves_listener(spec, name) && serves_listener(hidden, name)) {
            json_array_append_new(common, json_string(name));
        }
    }
    json_decref(names);
    return common;
}

/* Whether the paths may overlap, and the hidden one would win or tie without priorities. A narrower
 * router is an exception that the usual order allows too. */
static bool hides_path(const json_t *spec, const json_t *hidden)
{
    const char *wide = text_at_or(spec, "path", "/"), *narrow = text_at_or(hidden, "path", "/");
    bool is_exact = text_at_is(hidden, "pathType", "Exact");
    bool is_regex = text_at_is(hidden, "pathType", "Regex");
    if (text_at_is(spec, "pathType", "Exact")) {
        return is_exact && strcmp(wide, narrow) == 0;
    }
    if (text_at_is(spec, "pathType", "Regex")) {
        return is_exact || is_regex;
    }
    return is_regex || strncmp(narrow, wide, strlen(wide)) == 0;
}

/* Returns a new `match` with the conditions of both, or NULL. Where they cannot be combined, it
 * matches more requests. */
static json_t *common_match(const json_t *spec, const json_t *hidden)
{
    json_t *match = json_object(), *own = value_at(spec, "match"), *value;
    json_object_update_new(match, json_deep_copy(value_at(hidden, "match")));
    const char *key;
    json_object_foreach(own, key, value)
    {
        if (json_object_get(match, key) == NULL) {
            json_object_set_new(match, key, json_deep_copy(value));
        } else if (label_is_among(key, "headers query cookies values")) {
            json_array_extend(json_object_get(match, key), value);
        }
    }
    const char *prefix = text_at_or(spec, "path", "/");
    if (text_at_is(hidden, "pathType", "Regex") && !text_at_is(spec, "pathType", "Regex") &&
        strcmp(prefix, "/") != 0) {
        if (json_object_get(match, "values") == NULL) {
            json_object_set_new(match, "values", json_array());
        }
        json_array_append_new(
            json_object_get(match, "values"),
            json_pack("{s:s,s:s,s:s}", "name", "%{path}", "type", "Prefix", "value", prefix));
    }
    if (json_object_size(match) == 0) {
        value_replace(&match, NULL);
    }
    return match;
}

static void add_closed(const struct translation *translation, json_t *closed, const json_t *route,
                       const json_t *foreign, const char *host, json_t *listeners)
{
    const json_t *spec = value_at(route, "spec"), *hidden = value_at(foreign, "spec");
    json_t *form = value_at(spec, "pathForm");
    json_t *common = json_pack(
        "{s:s,s:O,s:O*,s:I,s:O*,s:O*,s:O*,s:o*}", "host", host, "listeners", listeners, "tls",
        value_at(spec, "tls"), "priority", integer_at(spec, "priority") + 1, "path",
        value_at(hidden, "path"), "pathType", value_at(hidden, "pathType"), "pathForm",
        form != NULL ? form : value_at(hidden, "pathForm"), "match", common_match(spec, hidden));
    char *identity = mem_printf("%s %s", text_at(foreign, "metadata.name"), host);
    char *name = mem_printf("%s.hides-%08x", text_at(route, "metadata.name"),
                            (uint32_t)hash_sip64(0, 0, identity, strlen(identity)));
    closed_routes_add(translation, closed, name, common);
    mem_free(name);
    mem_free(identity);
    json_decref(common);
}

/* `foreigners` are the Routes of that host. */
static void check_host(const struct translation *translation, const struct definition *definition,
                       const json_t *route, const char *host, const json_t *foreigners,
                       json_t *closed)
{
    const json_t *spec = value_at(route, "spec");
    for (size_t i = 0; i < json_array_size(foreigners) && json_array_size(closed) <= HIDDEN_MAX;
         i++) {
        const json_t *foreign = json_array_get(foreigners, i), *hidden = value_at(foreign, "spec");
        if (integer_at(spec, "priority") <= integer_at(hidden, "priority") ||
            !hides_path(spec, hidden)) {
            continue;
        }
        json_t *listeners = common_listeners(spec, hidden);
        if (json_array_size(listeners) > 0 && is_protected(translation, foreign, route, host)) {
            container_report(definition->container, CONTAINER_CLOSED, definition->label,
                             "it would take requests of the protected Route %.100s, so those are "
                             "closed; give that Route a priority above %lld",
                             text_at(foreign, "metadata.name"), integer_at(spec, "priority"));
            add_closed(translation, closed, route, foreign, host, listeners);
        }
        json_decref(listeners);
    }
}

static void check_router(const struct translation *translation, struct definition *definition,
                         const json_t *foreign_by_host)
{
    json_t *closed = json_array(), *unused;
    bool can_outrank = true;
    for (size_t i = 0; i < json_array_size(definition->documents); i++) {
        const json_t *route = json_array_get(definition->documents, i);
        if (value_at(route, "spec.to") == NULL) {
            continue;
        }
        json_t *hosts = docker_route_hosts(value_at(route, "spec"));
        const char *host;
        json_object_foreach(hosts, host, unused)
        {
            check_host(translation, definition, route, host, json_object_get(foreign_by_host, host),
                       closed);
        }
        can_outrank &= integer_at(route, "spec.priority") < DOCKER_PRIORITY_MAX;
        json_decref(hosts);
    }
    if (json_array_size(closed) > HIDDEN_MAX || (json_array_size(closed) > 0 && !can_outrank)) {
        definition_close(translation, definition);
    } else {
        json_array_extend(definition->documents, closed);
    }
    json_decref(closed);
}

void hidden_routes_close(const struct translation *translation)
{
    json_t *by_host = json_object(), *object, *unused;
    const char *id, *host;
    json_object_foreach(translation->stored, id, object)
    {
        if (!text_at_is(object, "kind", "Route") ||
            strcmp(label_of(object, OWNER_LABEL), DOCKER_OWNER) == 0) {
            continue;
        }
        json_t *hosts = docker_route_hosts(value_at(object, "spec"));
        json_object_foreach(hosts, host, unused)
        {
            if (json_object_get(by_host, host) == NULL) {
                json_object_set_new(by_host, host, json_array());
            }
            json_array_append(json_object_get(by_host, host), object);
        }
        json_decref(hosts);
    }
    for (size_t i = 0; i < translation->count && json_object_size(by_host) > 0; i++) {
        check_router(translation, &translation->definitions[i], by_host);
    }
    json_decref(by_host);
}
