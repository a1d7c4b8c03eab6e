/*
 * Expands the rows of problem codes into a table.
 */
#include "proto/problem_code.h"

#include "node/base/hash.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

static const struct problem_definition definitions[PROBLEM_CODES] = {
    [PROBLEM_NONE] = {"", PROBLEM_NONE, SEVERITY_WARNING, 0, "",
                      "Ask a node of the newest version for the remedy."},
#define X(name, group, severity, traits, meaning, remedy)                                          \
    [PROBLEM_##name] = {#name, PROBLEM_##group, SEVERITY_##severity, traits, meaning, remedy},
#include "proto/problem_codes_alerts.inc"
#include "proto/problem_codes_containers.inc"
#include "proto/problem_codes_nodes.inc"
#include "proto/problem_codes_objects.inc"
#include "proto/problem_codes_traffic.inc"
#undef X
};

static const char *const severities[] = {"", "Notice", "Warning", "Critical"};

const struct problem_definition *problem_definition(enum problem_code code)
{
    return &definitions[code];
}

enum problem_code problem_code_named(const char *name)
{
    for (enum problem_code code = PROBLEM_NONE + 1; code < PROBLEM_CODES; code++) {
        if (strcmp(definitions[code].name, name) == 0) {
            return code;
        }
    }
    return PROBLEM_NONE;
}

enum { ARGUMENTS_MAX = 320 };

static bool is_plain(const char *name)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:/[]";
    return name[0] != '\0' && name[strspn(name, plain)] == '\0';
}

/* Returns the placeholder of the remedy that `out` replaces, or NULL. */
static const char *write_arguments(const char *remedy, const char *kind, const char *subject,
                                   const char *backend, char out[ARGUMENTS_MAX])
{
    const char *quote = strpbrk(subject, "[]") != NULL ? "'" : "";
    const char *slash = strchr(subject, '/');
    bool has_namespace = slash != NULL && strncmp(subject, "default/", strlen("default/")) != 0;
    const char *flag = has_namespace ? " -n " : "";
    int namespace_len = has_namespace ? (int)(slash - subject) : 0;
    const char *placeholder = NULL;
    int len = 0;
    if (strstr(remedy, "KIND NAME") != NULL) {
        placeholder = "KIND NAME";
        len = snprintf(out, ARGUMENTS_MAX, "%s %s%s%s%s%.*s", kind, quote,
                       slash != NULL ? slash + 1 : subject, quote, flag, namespace_len, subject);
    } else if (strcmp(kind, "Endpoint") == 0 && slash != NULL && is_plain(backend)) {
        placeholder = "BACKEND/ADDRESS";
        len = snprintf(out, ARGUMENTS_MAX, "%s%s%s%s%s%.*s", quote, backend, slash, quote, flag,
                       namespace_len, subject);
    } else if (strcmp(kind, "Node") == 0 || strcmp(kind, "VirtualAddress") == 0) {
        placeholder = strcmp(kind, "Node") == 0 ? "NODE" : "NAME";
        len = snprintf(out, ARGUMENTS_MAX, "%s%s%s", quote, subject, quote);
    }
    return is_plain(kind) && is_plain(subject) && len < ARGUMENTS_MAX ? placeholder : NULL;
}

const char *problem_remedy(enum problem_code code, const char *kind, const char *subject,
                           const char *backend, char out[PROBLEM_REMEDY_MAX])
{
    char arguments[ARGUMENTS_MAX];
    const char *rest = definitions[code].remedy;
    const char *placeholder = write_arguments(rest, kind, subject, backend, arguments);
    size_t len = 0;
    while (placeholder != NULL && strstr(rest, placeholder) != NULL) {
        const char *found = strstr(rest, placeholder);
        len += (size_t)snprintf(out + len, PROBLEM_REMEDY_MAX - len, "%.*s%s", (int)(found - rest),
                                rest, arguments);
        len = MIN(len, (size_t)PROBLEM_REMEDY_MAX - 1);
        rest = found + strlen(placeholder);
    }
    (void)snprintf(out + len, PROBLEM_REMEDY_MAX - len, "%s", rest);
    return out;
}

const char *problem_severity_name(enum problem_severity severity)
{
    return severities[severity];
}

enum problem_severity problem_severity_named(const char *name)
{
    for (enum problem_severity severity = SEVERITY_NOTICE; severity <= SEVERITY_CRITICAL;
         severity++) {
        if (strcasecmp(severities[severity], name) == 0) {
            return severity;
        }
    }
    return SEVERITY_NONE;
}

const char *problem_id(enum problem_code code, const char *kind, const char *subject,
                       char out[PROBLEM_ID_LEN + 1])
{
    const char *group = definitions[definitions[code].group].name;
    uint64_t hash = hash_sip64(hash_sip64(0, 0, group, strlen(group)),
                               hash_sip64(0, 0, kind, strlen(kind)), subject, strlen(subject));
    (void)snprintf(out, PROBLEM_ID_LEN + 1, "%016" PRIx64, hash);
    return out;
}
