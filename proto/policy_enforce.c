/*
 * Restores the fields of enforced Policies in a merged Route. This is part of the merge and not of
 * a write, so it also holds for Routes that were stored earlier or written concurrently.
 */
#include "proto/route_policy.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "proto/field_path.h"
#include "proto/header_names.h"
#include "proto/validate/checks.h"

#include <string.h>
#include <strings.h>

enum { NETWORK_STEPS_MAX = 32768 };

/* A Policy that sets `cause` also fixes `path`, with which a Route could undo it. */
static const struct {
    const char *cause;
    const char *path;
} implied_fields[] = {
    {"allowFrom", "clientAddress"},
    {"denyFrom", "clientAddress"},
    {"auth.exempt", "clientAddress"},
    {"auth.forward", "clientAddress"},
    {"auth.forward", "forwarded"},
    {"rateLimits", "clientAddress"},
    {"tls", "tls.insecure"},
    {"tls.acme", "tls.certificate"},
    {"tls.certificate", "tls.acme"},
    {"tls.certificate", "tls.clusterCa"},
    {"tls.acme", "tls.clusterCa"},
    {"tls.clusterCa", "tls.acme"},
    {"tls.clusterCa", "tls.certificate"},
    {"tls.profile", "tls.minVersion"},
    {"tls.profile", "tls.ciphers"},
    {"tls.profile", "tls.ciphersuites"},
    {"tls.profile", "tls.groups"},
    {"tls.destinationCa", "tls.verify"},
    {"tls", "tls.offloaded"},
};

struct enforcement {
    struct effective_route *route;
    json_t *sources;
};

static bool policy_fixes(const struct route_policy *policy, const char *path)
{
    const Skein__RouteSpec *fields = route_fields_of(policy->message);
    if (!policy->is_enforced || fields == NULL) {
        return false;
    }
    bool fixes = field_path_is_set(fields, path) ||
                 (strcmp(path, "tls.verify") == 0 && fields->tls != NULL &&
                  fields->tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt);
    for (size_t i = 0; !fixes && i < ARRAY_LEN(implied_fields); i++) {
        fixes = strcmp(implied_fields[i].path, path) == 0 &&
                field_path_is_set(fields, implied_fields[i].cause);
    }
    return fixes;
}

static const struct route_policy *find_enforcer(const struct effective_route *route,
                                                const char *path)
{
    for (size_t i = 0; i < route->policies.count; i++) {
        if (policy_fixes(route->policies.items[i], path)) {
            return route->policies.items[i];
        }
    }
    return NULL;
}

static void note_ignored(struct effective_route *route, const char *path,
                         const struct route_policy *source, const struct route_policy *enforcer)
{
    if (effective_route_ignored(route, source, path) == NULL &&
        (source == NULL || !source->is_enforced)) {
        route->ignored =
            mem_grow(route->ignored, route->ignored_count + 1, sizeof(*route->ignored));
        route->ignored[route->ignored_count++] =
            (struct ignored_field){effective_route_own(route, mem_strdup(path)), source, enforcer};
    }
}

const struct ignored_field *effective_route_ignored(const struct effective_route *route,
                                                    const struct route_policy *source,
                                                    const char *path)
{
    for (size_t i = 0; route != NULL && i < route->ignored_count; i++) {
        const struct ignored_field *ignored = &route->ignored[i];
        if (ignored->source == source && (path == NULL || strcmp(ignored->path, path) == 0)) {
            return ignored;
        }
    }
    return NULL;
}

/* ---- values that may stay ---- */

static bool field_differs(const ProtobufCMessage *a, const ProtobufCMessage *b,
                          const ProtobufCFieldDescriptor *field)
{
    const ProtobufCMessageDescriptor *type = a->descriptor;
    ProtobufCMessage *copies[2];
    for (size_t i = 0; i < ARRAY_LEN(copies); i++) {
        copies[i] = mem_new(type->sizeof_message);
        protobuf_c_message_init(type, copies[i]);
        field_borrow(copies[i], i == 0 ? a : b, field);
    }
    bool differs = memcmp(copies[0], copies[1], type->sizeof_message) != 0 &&
                   messages_differ(copies[0], copies[1]);
    mem_free(copies[0]);
    mem_free(copies[1]);
    return differs;
}

/* Compiles the entries of allowFrom that are not lists. Returns NULL if one is malformed. */
static struct cidr_set *literal_networks(const Skein__RouteSpec *spec)
{
    const char **texts = (const char **)mem_array(spec->n_allow_from + 1, sizeof(*texts));
    size_t count = 0;
    for (size_t i = 0; i < spec->n_allow_from; i++) {
        if (!cidr_is_list(spec->allow_from[i])) {
            texts[count++] = spec->allow_from[i];
        }
    }
    struct cidr_set *set = NULL;
    int rc = cidr_set_new(texts, count, &set, NULL);
    mem_free((void *)texts);
    return rc == RC_OK ? set : NULL;
}

/* The content of a list can change, so a list is only within itself. */
static bool allows_fewer(const Skein__RouteSpec *own, const Skein__RouteSpec *required)
{
    for (size_t i = 0; i < own->n_allow_from; i++) {
        bool is_known = !cidr_is_list(own->allow_from[i]);
        for (size_t j = 0; !is_known && j < required->n_allow_from; j++) {
            is_known = strcmp(own->allow_from[i], required->allow_from[j]) == 0;
        }
        if (!is_known) {
            return false;
        }
    }
    struct cidr_set *part = literal_networks(own);
    struct cidr_set *whole = literal_networks(required);
    const struct cidr_query outside = {.in = {part}, .out = {whole}};
    bool is_within = own->n_allow_from != 0 && part != NULL && whole != NULL &&
                     !cidr_query_has_match(&outside, NETWORK_STEPS_MAX);
    cidr_set_free(part);
    cidr_set_free(whole);
    return is_within;
}

static bool is_stricter_tls(const Skein__RouteTls *own, const Skein__RouteTls *required,
                            const char *name)
{
    if (strcmp(name, "termination") == 0) {
        return required->termination == SKEIN__ROUTE_TLS__TERMINATION__Edge &&
               own->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt;
    }
    if (strcmp(name, "client_auth") == 0 && own->client_auth != NULL) {
        Skein__ClientAuth any_subject = *own->client_auth;
        any_subject.n_subjects = 0;
        any_subject.subject_pattern = NULL;
        return !messages_differ(&any_subject, required->client_auth);
    }
    return (strcmp(name, "insecure") == 0 && own->insecure != SKEIN__ROUTE_TLS__INSECURE__Allow) ||
           (strcmp(name, "verify") == 0 && own->verify == SKEIN__ROUTE_TLS__VERIFY__Full);
}

static bool is_lower_limit(const Skein__RouteLimits *own, const Skein__RouteLimits *required,
                           const char *name)
{
    if (strcmp(name, "body_bytes") == 0) {
        return own->body_bytes != 0 && own->body_bytes < required->body_bytes;
    }
    return strcmp(name, "connections") == 0 && own->connections != 0 &&
           own->connections < required->connections;
}

static bool is_stricter_value(const ProtobufCMessage *own, const void *required, const char *name)
{
    if (own->descriptor == &skein__route_tls__descriptor) {
        return is_stricter_tls((const void *)own, required, name);
    }
    if (own->descriptor == &skein__route_limits__descriptor) {
        return is_lower_limit((const void *)own, required, name);
    }
    return own->descriptor == &skein__route_spec__descriptor && strcmp(name, "allow_from") == 0 &&
           allows_fewer((const void *)own, required);
}

/* ---- fields ---- */

static void replace_source(json_t *sources, const char *path, const struct route_policy *enforcer)
{
    for (void *at = json_object_iter(sources); at != NULL;) {
        const char *key = json_object_iter_key(at);
        at = json_object_iter_next(sources, at);
        if (field_path_is_within(key, path)) {
            (void)json_object_del(sources, key);
        }
    }
    if (sources != NULL && field_path_is_set(route_fields_of(enforcer->message), path)) {
        (void)json_object_set_new(sources, path, json_string(enforcer->id));
    }
}

/* Other messages are enforced whole, because one more field, such as waf.mode, can disable them. */
static bool has_independent_fields(const ProtobufCFieldDescriptor *field)
{
    return field->descriptor == &skein__route_tls__descriptor ||
           field->descriptor == &skein__timeouts__descriptor ||
           field->descriptor == &skein__route_limits__descriptor;
}

/* Returns a shallow copy of `merged` with the values of `required`. */
static ProtobufCMessage *enforce_message(const struct enforcement *enforcement,
                                         const ProtobufCMessage *merged,
                                         const ProtobufCMessage *required, const char *prefix)
{
    struct effective_route *route = enforcement->route;
    const ProtobufCMessageDescriptor *type = merged->descriptor;
    ProtobufCMessage *result = effective_route_own(route, mem_dup(merged, type->sizeof_message));
    for (const ProtobufCFieldDescriptor *field = type->fields;
         field < type->fields + type->n_fields; field++) {
        size_t counts[2];
        ProtobufCMessage *const *owns = message_field_values(merged, field, &counts[0]);
        ProtobufCMessage *const *others = message_field_values(required, field, &counts[1]);
        if (counts[0] + counts[1] == 0 || policy_field_adds_up(type, field) ||
            field->descriptor == &skein__header_actions__descriptor) {
            continue;
        }
        char path[FIELD_PATH_MAX];
        const struct route_policy *enforcer =
            find_enforcer(route, field_path_join(prefix, field, path));
        if (enforcer == NULL || !field_differs(merged, required, field)) {
            continue;
        }
        if (counts[0] != 0 && counts[1] != 0 && has_independent_fields(field)) {
            const void *nested = enforce_message(enforcement, owns[0], others[0], path);
            memcpy((char *)result + field->offset, (const void *)&nested, sizeof(nested));
        } else if (!is_stricter_value(merged, required, field->name)) {
            field_borrow(result, required, field);
            note_ignored(route, path, effective_route_source(route, path), enforcer);
            replace_source(enforcement->sources, path, enforcer);
        }
    }
    return result;
}

/* ---- header edits ---- */

struct edit_span {
    Skein__HeaderAction **items;
    size_t count;
};

static struct edit_span edits_of(const Skein__HeaderActions *headers, bool is_request)
{
    if (headers == NULL) {
        return (struct edit_span){0};
    }
    return is_request ? (struct edit_span){headers->request, headers->n_request}
                      : (struct edit_span){headers->response, headers->n_response};
}

/* Returns the Policy that has this very edit, or NULL if the Route has it. */
static const struct route_policy *find_author(const struct effective_route *route,
                                              const Skein__HeaderAction *edit, bool is_request)
{
    for (size_t i = 0; i < route->policies.count; i++) {
        const Skein__RouteSpec *fields = route_fields_of(route->policies.items[i]->message);
        struct edit_span edits = edits_of(fields != NULL ? fields->headers : NULL, is_request);
        for (size_t j = 0; j < edits.count; j++) {
            if (edits.items[j] == edit) {
                return route->policies.items[i];
            }
        }
    }
    return NULL;
}

/* Returns the required edit that this one could undo, or NULL. */
static const Skein__HeaderAction *find_undone(const Skein__HeaderAction *edit,
                                              struct edit_span required)
{
    const Skein__HeaderAction *undone = NULL;
    for (size_t i = 0; i < required.count; i++) {
        const Skein__HeaderAction *other = required.items[i];
        if (other == edit) {
            return NULL;
        }
        bool both_add =
            edit->action == SKEIN__HEADER_ACTION__ACTION__Add && other->action == edit->action;
        bool deletes_more = edit->name_pattern != NULL && other->action == edit->action;
        if (!both_add && !deletes_more && header_edits_overlap(edit, other)) {
            undone = other;
        }
    }
    return undone;
}

static struct edit_span enforce_edits(struct effective_route *route,
                                      const Skein__HeaderActions *merged,
                                      const Skein__HeaderActions *required, bool is_request)
{
    struct edit_span edits = edits_of(merged, is_request);
    if (edits.count > HEADER_ACTIONS_MAX) {
        return edits; /* validation refuses the route */
    }
    struct edit_span kept = {
        .items = effective_route_own(route, mem_array(edits.count + 1, sizeof(void *)))};
    for (size_t i = 0; i < edits.count; i++) {
        Skein__HeaderAction *edit = edits.items[i];
        const Skein__HeaderAction *undone = find_undone(edit, edits_of(required, is_request));
        if (undone == NULL) {
            kept.items[kept.count++] = edit;
        } else if (messages_differ(edit, undone)) {
            char *path = mem_printf("headers.%s[%.80s]", is_request ? "request" : "response",
                                    header_edit_name(undone));
            note_ignored(route, path, find_author(route, edit, is_request),
                         find_author(route, undone, is_request));
            mem_free(path);
        }
    }
    return kept.count == edits.count ? edits : kept; /* routes share the original list */
}

static bool cookie_rules_conflict(const Skein__CookieAttributes *a,
                                  const Skein__CookieAttributes *b)
{
    return cookie_patterns_overlap(a->name, b->name) &&
           ((a->has_secure && b->has_secure && a->secure != b->secure) ||
            (a->has_http_only && b->has_http_only && a->http_only != b->http_only) ||
            (a->has_same_site && b->has_same_site && a->same_site != b->same_site) ||
            (a->has_partitioned && b->has_partitioned && a->partitioned != b->partitioned));
}

/* Returns the path of the required field that this rule could undo, or NULL. */
static const char *find_undone_cookie(const Skein__CookieAttributes *rule,
                                      const Skein__HeaderActions *required)
{
    const char *path = NULL;
    for (size_t i = 0; i < required->n_response; i++) {
        if (header_edit_applies_to(required->response[i], "Set-Cookie")) {
            path = "headers.response";
        }
    }
    for (size_t i = 0; i < required->n_cookies; i++) {
        if (required->cookies[i] == rule) {
            return NULL;
        }
        if (cookie_rules_conflict(rule, required->cookies[i])) {
            path = "headers.cookies";
        }
    }
    return path;
}

/* Returns the Policy that has this very rule, or NULL if the Route has it. */
static const struct route_policy *find_cookie_author(const struct effective_route *route,
                                                     const Skein__CookieAttributes *rule)
{
    for (size_t i = 0; i < route->policies.count; i++) {
        const Skein__RouteSpec *fields = route_fields_of(route->policies.items[i]->message);
        const Skein__HeaderActions *headers = fields != NULL ? fields->headers : NULL;
        for (size_t j = 0; headers != NULL && j < headers->n_cookies; j++) {
            if (headers->cookies[j] == rule) {
                return route->policies.items[i];
            }
        }
    }
    return NULL;
}

static void enforce_cookies(struct effective_route *route, Skein__HeaderActions *headers,
                            const Skein__HeaderActions *required)
{
    Skein__CookieAttributes **kept =
        effective_route_own(route, mem_array(headers->n_cookies + 1, sizeof(void *)));
    size_t count = 0;
    for (size_t i = 0; i < headers->n_cookies; i++) {
        Skein__CookieAttributes *rule = headers->cookies[i];
        const char *undone = find_undone_cookie(rule, required);
        if (undone == NULL) {
            kept[count++] = rule;
            continue;
        }
        char *path = mem_printf("headers.cookies[%.80s]", rule->name != NULL ? rule->name : "*");
        note_ignored(route, path, find_cookie_author(route, rule), find_enforcer(route, undone));
        mem_free(path);
    }
    headers->cookies = kept;
    headers->n_cookies = count;
}

static Skein__HeaderActions *enforce_headers(struct effective_route *route,
                                             const Skein__HeaderActions *merged,
                                             const Skein__HeaderActions *required)
{
    if (merged == NULL) {
        return NULL;
    }
    Skein__HeaderActions *result = effective_route_own(route, mem_dup(merged, sizeof(*merged)));
    struct edit_span request = enforce_edits(route, merged, required, true);
    struct edit_span response = enforce_edits(route, merged, required, false);
    result->request = request.items;
    result->n_request = request.count;
    result->response = response.items;
    result->n_response = response.count;
    if (result->n_cookies <= HEADER_ACTIONS_MAX) { /* otherwise validation refuses the route */
        enforce_cookies(route, result, required);
    }
    return result;
}

void effective_route_enforce(struct effective_route *route, const Skein__RouteSpec *required,
                             json_t *sources)
{
    const struct enforcement enforcement = {route, sources};
    route->message.spec = enforce_message(&enforcement, route->message.spec, &required->base, "");
    Skein__RouteSpec *spec = (void *)route->message.spec;
    if (required->headers != NULL) {
        spec->headers = enforce_headers(route, spec->headers, required->headers);
        Skein__Target **targets =
            effective_route_own(route, mem_array(spec->n_to + 1, sizeof(void *)));
        for (size_t i = 0; i < spec->n_to; i++) {
            targets[i] = effective_route_own(route, mem_dup(spec->to[i], sizeof(Skein__Target)));
            targets[i]->headers = enforce_headers(route, targets[i]->headers, required->headers);
        }
        spec->to = targets;
    }
    for (size_t i = 0; i < spec->n_skip_inherited; i++) {
        const char *skipped = spec->skip_inherited[i];
        if (field_path_is_set(required, skipped)) {
            char *path = mem_printf("skipInherited[%s]", skipped);
            note_ignored(route, path, NULL, find_enforcer(route, skipped));
            mem_free(path);
        }
    }
}
