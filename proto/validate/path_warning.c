/*
 * Recognises the glob, regular expression and parameter syntax of other routers in a path.
 */
#include "proto/validate/path_warning.h"

#include "node/base/mem.h"
#include "proto/validate/route_path.h"

#include <ctype.h>
#include <string.h>

/* The first character of pattern syntax, or NULL. "/v1/job:run" and "/$metadata" have none. */
static const char *find_pattern(const char *path)
{
    static const char *const signs[] = {"*", ".*", ".+", "(.", "%7B", "%5B", "%5E", "%7C", "%5C"};
    for (const char *at = path; *at != '\0'; at++) {
        for (size_t i = 0; i < ARRAY_LEN(signs); i++) {
            if (strncmp(at, signs[i], strlen(signs[i])) == 0) {
                return at;
            }
        }
        if (strcmp(at, "$") == 0 || (at > path && at[-1] == '/' && (*at == ':' || *at == '('))) {
            return at;
        }
    }
    return NULL;
}

/* Other routers search for an expression, so their patterns are often anchored at one end only. */
static char *regex_warning(const char *path)
{
    size_t len = strlen(path);
    bool open_end =
        path[0] == '^' && (isalnum((unsigned char)path[len - 1]) || path[len - 1] == '/');
    bool open_start = strncmp(path, "\\.", 2) == 0;
    return open_end || open_start ? mem_printf("spec.path: \"%s\" must match the whole path; add "
                                               ".* at its %s to match longer paths",
                                               path, open_end ? "end" : "start")
                                  : NULL;
}

char *path_pattern_warning(const Skein__RouteSpec *spec)
{
    if (spec->path != NULL && spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex) {
        return regex_warning(spec->path);
    }
    const char *pattern = spec->path != NULL ? find_pattern(spec->path) : NULL;
    if (pattern == NULL) {
        return NULL;
    }
    bool exact = *pattern == '$';
    int len = (int)(pattern - spec->path);
    if (!exact && len > 1 && pattern[-1] == '/') {
        len--;
    }
    const char *dot = strrchr(pattern, '.');
    if (dot != NULL && isalnum((unsigned char)dot[1])) {
        return mem_printf("spec.path: \"%s\" is matched literally, not as a pattern; use pathType "
                          "Regex to match a file extension",
                          spec->path);
    }
    return mem_printf("spec.path: \"%s\" is matched literally, not as a pattern%s; write "
                      "\"path: %.*s\" with pathType %s",
                      spec->path,
                      spec->n_allow_from + spec->n_deny_from > 0
                          ? ", so allowFrom and denyFrom protect no other path"
                          : "",
                      len, spec->path,
                      exact ? "Exact" : "Prefix to match that path and everything below it");
}

static bool has_placeholder(const char *path)
{
    const char *dollar = path != NULL ? strchr(path, '$') : NULL;
    return (path != NULL && strchr(path, '*') != NULL) ||
           (dollar != NULL &&
            ((dollar[1] >= '0' && dollar[1] <= '9') || strstr(dollar, "$request_uri") != NULL ||
             strstr(dollar, "$uri") != NULL));
}

char *path_replacement_warning(const Skein__RouteSpec *spec)
{
    const char *path = NULL;
    if (spec->rewrite != NULL) {
        path = spec->rewrite->replace_path != NULL ? spec->rewrite->replace_path
                                                   : spec->rewrite->replace_prefix;
    } else if (spec->redirect != NULL) {
        path = spec->redirect->replace_path != NULL ? spec->redirect->replace_path
                                                    : spec->redirect->replace_prefix;
    }
    return !route_has_groups(spec) && has_placeholder(path)
               ? mem_printf("spec.%s: \"%s\" is used literally; write replacePrefix without the "
                            "placeholder, and the rest of the request path is appended",
                            spec->rewrite != NULL ? "rewrite" : "redirect", path)
               : NULL;
}
