/*
 * Validates the request conditions of a Route.
 */
#include "proto/validate/checks.h"

#include "node/base/regex.h"

#include <string.h>

enum { PARAMETER_NAME_MAX = 256 };

uint32_t check_regex(struct faults *faults, const char *field, const char *pattern,
                     bool ignore_case)
{
    struct err_info err;
    struct regex *regex = regex_new(pattern, ignore_case, &err);
    if (regex == NULL) {
        fault_field(faults, field, "%s", err.text);
        return UINT32_MAX;
    }
    uint32_t groups = regex_group_count(regex);
    regex_free(regex);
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
    if ((used & ~known) != 0 || (rc != RC_OK && strstr(err.text, "accepted: ") != NULL)) {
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
    if (match == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "match");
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
