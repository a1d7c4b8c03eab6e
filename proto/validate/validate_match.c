/*
 * Validates the hosts and the request conditions of a Route.
 */
#include "proto/validate/checks.h"

#include "node/base/regex.h"
#include "proto/codec/json.h"
#include "proto/compact.h"

#include <stdio.h>
#include <string.h>

enum { PARAMETER_NAME_MAX = 256 };

uint32_t check_regex(struct faults *faults, const char *field, const char *pattern,
                     bool ignore_case)
{
    struct err_info err;
    uint32_t groups = regex_check(pattern, ignore_case, &err);
    if (groups == UINT32_MAX) {
        fault_field(faults, field, "%s", err.text);
    }
    return groups;
}

static void check_value_template(struct faults *faults, const char *text)
{
    const uint64_t known =
        TEMPLATE_BIT(TEMPLATE_REQUEST_TARGET) | TEMPLATE_BIT(TEMPLATE_PATH) |
        TEMPLATE_BIT(TEMPLATE_QUERY) | TEMPLATE_BIT(TEMPLATE_HOST) | TEMPLATE_BIT(TEMPLATE_METHOD) |
        TEMPLATE_BIT(TEMPLATE_SCHEME) | TEMPLATE_BIT(TEMPLATE_CLIENT_ADDRESS) |
        TEMPLATE_BIT(TEMPLATE_LISTENER_PORT) | TEMPLATE_BIT(TEMPLATE_REQUEST_HEADER) |
        TEMPLATE_BIT(TEMPLATE_REQUEST_QUERY) | TEMPLATE_BIT(TEMPLATE_REQUEST_COOKIE) |
        TEMPLATE_BIT(TEMPLATE_CERT_VERIFY) | TEMPLATE_BIT(TEMPLATE_CERT_PRESENTED_SUBJECT) |
        TEMPLATE_BIT(TEMPLATE_CERT_PRESENTED_ISSUER) | TEMPLATE_BIT(TEMPLATE_SERVER_NAME);
    struct err_info err;
    uint64_t used = template_variables(text);
    check_people_text(faults, "name", text, REGEX_BYTES_MAX);
    int rc = template_check(text, TEMPLATE_IN_MATCH, &err);
    /* The parser's own list of variables includes those that are refused here. */
    if ((used & ~known) != 0 || rc == RC_NOT_FOUND) {
        fault_field(faults, "name",
                    "has a variable that is unknown while routes are matched; accepted: "
                    "request.target, path, query, host, method, scheme, client.address, "
                    "listener.port, request.header.NAME, request.query.NAME, request.cookie.NAME, "
                    "tls.serverName, cert.verify, cert.presented.subject, cert.presented.issuer");
    } else if (rc != RC_OK) {
        fault_field(faults, "name", "%s", err.text);
    } else if (used == 0) {
        fault_field(faults, "name", "has no variable; expected a text such as %%{request.target}");
    }
}

/* token describes a name that must be an HTTP token; NULL accepts any text. */
static void check_conditions(struct faults *faults, const char *field,
                             Skein__ValueMatch *const *conditions, size_t count, const char *token)
{
    for (size_t i = 0; i < count; i++) {
        const Skein__ValueMatch *condition = conditions[i];
        size_t item = faults_enter_item(faults, field, i);
        if (condition->name == NULL || condition->name[0] == '\0') {
            fault_field(faults, "name", "is missing");
        } else if (strcmp(field, "values") == 0) {
            check_value_template(faults, condition->name);
        } else if (token != NULL) {
            check_token(faults, "name", condition->name, token);
        } else {
            check_people_text(faults, "name", condition->name, PARAMETER_NAME_MAX);
        }
        if (condition->type == SKEIN__VALUE_MATCH__TYPE__Present) {
            check_absent(faults, "value", condition->value != NULL, "with type: Present");
        } else if (condition->value == NULL) {
            fault_field(faults, "value", "is missing; use type: Present to match any value");
        } else if (condition->type == SKEIN__VALUE_MATCH__TYPE__Regex) {
            (void)check_regex(faults, "value", condition->value, condition->ignore_case);
        }
        faults_leave(faults, item);
    }
}

void check_match(struct faults *faults, const Skein__RequestMatch *match)
{
    check_match_at(faults, "match", match);
}

void check_match_at(struct faults *faults, const char *field, const Skein__RequestMatch *match)
{
    if (match == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, field);
    check_cidrs(faults, "clients", match->clients, match->n_clients);
    check_token_list(faults, "methods", match->methods, match->n_methods, "method such as GET");
    check_conditions(faults, "headers", match->headers, match->n_headers, "header name");
    check_conditions(faults, "query", match->query, match->n_query, NULL);
    check_conditions(faults, "cookies", match->cookies, match->n_cookies, "cookie name");
    check_conditions(faults, "values", match->values, match->n_values, NULL);
    check_path_steps(faults, match);
    faults_leave(faults, mark);
}

static void match_rules(const ProtobufCMessage *match, struct faults *faults,
                        UNUSED const void *context)
{
    check_match(faults, (const void *)match);
}

bool match_is_valid(const Skein__RequestMatch *match)
{
    struct faults faults;
    faults_init(&faults);
    check_within_limits(&faults, &match->base, match_rules, NULL);
    bool is_valid = !faults_any(&faults);
    faults_deinit(&faults);
    return is_valid;
}

void check_passthrough_match(struct faults *faults, const Skein__RequestMatch *match,
                             const char *why)
{
    if (match != NULL) {
        size_t others = match->n_methods + match->n_headers + match->n_query + match->n_cookies +
                        match->n_paths + match->n_values;
        if (match->n_clients == 0 || others != 0 || match->exact_methods) {
            fault_field(faults, "match", "is not allowed %s, unless it has only clients", why);
        }
    }
}

/* ---- the groups of match.values ---- */

/* Returns what is wrong with the reference, or NULL. */
static const char *find_error(const Skein__RequestMatch *match, size_t index, size_t group)
{
    if (match == NULL || index >= match->n_values) {
        return "there is no such condition in match.values";
    }
    const Skein__ValueMatch *condition = match->values[index];
    if (condition->type != SKEIN__VALUE_MATCH__TYPE__Regex || condition->invert ||
        condition->value == NULL) {
        return "that condition needs type: Regex, without invert";
    }
    if ((template_variables(condition->name) & TEMPLATE_BIT(TEMPLATE_PATH)) != 0) {
        return "that condition reads %{path}; use match.paths and $1 to $9";
    }
    bool has_group = group <= regex_check(condition->value, condition->ignore_case, NULL);
    return has_group ? NULL : "that expression has no such group";
}

static void check_text(struct faults *faults, const char *text, const Skein__RequestMatch *match)
{
    static const char opening[] = "%{match.";
    for (const char *at = text; (at = strchr(at, '%')) != NULL; at += at[1] == '%' ? 2 : 1) {
        size_t index = 0;
        size_t group = 0;
        if (strncmp(at, opening, strlen(opening)) != 0) {
            continue;
        }
        const char *name = at + strlen(opening);
        if (template_match_group(name, strcspn(name, "}"), &index, &group)) {
            const char *error = find_error(match, index, group);
            if (error != NULL) {
                fault_add(faults, "has %%{match.%zu.%zu}, but %s", index, group, error);
                return;
            }
        }
    }
}

static bool takes_variables(const ProtobufCFieldDescriptor *field)
{
    static const char *const names[] = {"value",   "url",  "host",    "replace",
                                        "sign_in", "path", "hash_key"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(field->name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

void check_match_groups(struct faults *faults, const ProtobufCMessage *message,
                        const Skein__RequestMatch *match)
{
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        bool is_text = field->type == PROTOBUF_C_TYPE_STRING;
        if ((!is_text && field->type != PROTOBUF_C_TYPE_MESSAGE) ||
            field->descriptor == &skein__request_match__descriptor) {
            continue;
        }
        size_t count = 0;
        const void *const *values = message_field_values(message, field, &count);
        if (is_validated_list(values, count)) {
            continue; /* a Policy has no match, so it names no groups */
        }
        for (size_t j = 0; j < count; j++) {
            if (is_text && (strchr(values[j], '%') == NULL || !takes_variables(field))) {
                continue;
            }
            char name[JSON_NAME_MAX];
            json_field_name(field, name);
            size_t mark = field->label == PROTOBUF_C_LABEL_REPEATED
                              ? faults_enter_item(faults, name, j)
                              : faults_enter(faults, name);
            if (is_text) {
                check_text(faults, values[j], match);
            } else {
                check_match_groups(faults, values[j], match);
            }
            faults_leave(faults, mark);
        }
    }
}

/* ---- hosts ---- */

enum {
    /* What the largest Route without aliases costs on the most Listeners. */
    COPIES_BYTES_MAX = 4 * 1024 * 1024,
};

/* The hosts are in canonical form if they have one, so equal hosts have equal texts. */
static void check_alias(struct faults *faults, const Skein__RouteSpec *spec, size_t index)
{
    const char *alias = spec->aliases[index];
    char field[32];
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err;
    (void)snprintf(field, sizeof(field), "aliases[%zu]", index);
    if (route_host_canonical(alias, host, &err) != RC_OK) {
        fault_field(faults, field, "%s", err.text);
        return;
    }
    if (spec->host != NULL && strcmp(spec->host, host) == 0) {
        fault_field(faults, field, "\"%s\" is already the route's host", host);
        return;
    }
    for (size_t i = 0; i < index; i++) {
        if (strcmp(spec->aliases[i], host) == 0) {
            fault_field(faults, field, "\"%s\" is listed twice", host);
            return;
        }
    }
    const Skein__RouteTls *tls = spec->tls;
    if (host[0] == '*' && tls != NULL && tls->server_name == NULL &&
        tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt &&
        (!tls->has_verify || tls->verify == SKEIN__ROUTE_TLS__VERIFY__Full)) {
        fault_field(faults, field, "a wildcard needs tls.serverName to verify endpoints");
    }
}

/* A node compiles the route once for each host and Listener. */
static void check_copies(struct faults *faults, const Skein__RouteSpec *spec)
{
    Skein__RouteSpec rest = *spec;
    rest.n_aliases = 0;
    size_t size = skein__route_spec__get_packed_size(&rest);
    size_t copies = (spec->n_aliases + 1) * MAX(spec->n_listeners, (size_t)1);
    if (size * copies > COPIES_BYTES_MAX) {
        fault_field(faults, "aliases",
                    "the route has %zu bytes and %zu combinations of host and listener, and their "
                    "product may be at most %d; use fewer aliases or a wildcard",
                    size, copies, COPIES_BYTES_MAX);
    }
}

void check_route_hosts(struct faults *faults, const Skein__RouteSpec *spec)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err;
    /* A route without a host may get one from a Shard's domain, which the planner checks. */
    if (spec->host != NULL && route_host_canonical(spec->host, host, &err) != RC_OK) {
        fault_field(faults, "host", "%s", err.text);
    }
    if (spec->n_aliases == 0) {
        return;
    }
    for (size_t i = 0; i < spec->n_aliases; i++) {
        check_alias(faults, spec, i);
    }
    check_copies(faults, spec);
}
