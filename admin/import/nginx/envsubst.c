/*
 * Tells the environment variables of a template from nginx's own variables, and replaces them.
 */
#include "admin/import/nginx/syntax.h"

#include "admin/import/draft.h"
#include "node/base/errors.h"

#include <ctype.h>

enum { VARIABLE_NAME_SIZE = 128, DEFAULT_BYTES_MAX = 1024 };

/* $NAME, ${NAME} or ${NAME:-default} */
struct variable {
    char name[VARIABLE_NAME_SIZE];
    char lower[VARIABLE_NAME_SIZE]; /* nginx ignores the case of its variables */
    bool has_braces;
    bool has_lower_case;
    const char *fallback; /* ends at the closing brace; or NULL */
    const char *end;
};

/* Reads the name that starts at `at`. */
static bool read_name(const char *at, const char *end, struct variable *variable)
{
    size_t len = 0;
    variable->has_lower_case = false;
    for (; at < end && (isalnum((unsigned char)*at) || *at == '_'); at++, len++) {
        if (len + 1 == VARIABLE_NAME_SIZE) {
            return false;
        }
        variable->name[len] = *at;
        variable->lower[len] = (char)tolower((unsigned char)*at);
        variable->has_lower_case |= islower((unsigned char)*at) != 0;
    }
    variable->name[len] = variable->lower[len] = '\0';
    variable->end = at;
    return len > 0 && !isdigit((unsigned char)variable->name[0]);
}

static bool read_variable(const char *at, const char *end, struct variable *variable)
{
    variable->has_braces = end - at > 1 && at[1] == '{';
    variable->fallback = NULL;
    if (*at != '$' || !read_name(at + 1 + variable->has_braces, end, variable)) {
        return false;
    }
    if (!variable->has_braces) {
        return true;
    }
    at = variable->end;
    if (end - at > 2 && at[0] == ':' && at[1] == '-') {
        variable->fallback = at + 2;
        at = memchr(at, '}', MIN((size_t)(end - at), (size_t)DEFAULT_BYTES_MAX));
    }
    variable->end = at != NULL && at < end && *at == '}' ? at + 1 : NULL;
    return variable->end != NULL;
}

static bool is_built_in(const char *name)
{
    static const char *const families[] = {
        "arg_",     "cookie_",  "http_",   "sent_",           "upstream_",
        "ssl_",     "request_", "remote_", "realip_",         "time_",
        "fastcgi_", "geoip_",   "limit_",  "proxy_protocol_", "document_"};
    for (size_t i = 0; i < ARRAY_LEN(families); i++) {
        if (after(name, families[i]) != NULL) {
            return true;
        }
    }
    return among(name, "args binary_remote_addr body_bytes_sent bytes_received bytes_sent "
                       "connection connection_requests connection_time content_length content_type "
                       "date_gmt date_local gzip_ratio host hostname http2 http3 https "
                       "invalid_referer is_args msec nginx_version pid pipe protocol "
                       "proxy_add_x_forwarded_for proxy_host proxy_port query_string realpath_root "
                       "request scheme server_addr server_name server_port server_protocol "
                       "session_time status uri");
}

static const char *skip_blanks(const char *at, const char *end)
{
    while (at < end && (*at == ' ' || *at == '\t')) {
        at++;
    }
    return at;
}

/* The text cannot be parsed before it is filled, so this recognizes definitions by their form. */
static void find_definitions(struct envsubst *subst, const char *at, const char *end)
{
    struct variable directive = {0};
    struct variable variable;
    size_t seen = 0; /* variables in the directive so far */
    for (bool at_start = true; at < end; at++) {
        if (at_start && *at != ' ' && *at != '\t') {
            (void)read_name(at, end, &directive);
            at_start = false;
            seen = 0;
        }
        bool defines = false;
        if (end - at > 3 && at[0] == '(' && at[1] == '?') {
            const char *open = at + 2 + (at[2] == 'P');
            defines = (*open == '<' || *open == '\'') && read_name(open + 1, end, &variable);
        } else if (read_variable(at, end, &variable)) {
            const char *next = skip_blanks(variable.end, end);
            bool is_last = next == end || *next == '{';
            defines = !variable.has_braces &&
                      (among(directive.name, "map geo split_clients")
                           ? is_last
                           : seen == 0 && (among(directive.name, "set auth_request_set js_set "
                                                                 "js_var perl_set") ||
                                           after(directive.name, "set_by_lua") != NULL));
            seen++;
            at = variable.end - 1;
        } else {
            at_start |= *at == ';' || *at == '{' || *at == '}';
        }
        if (defines) {
            put(subst->defined, variable.name, json_true());
        }
    }
}

static const char *find_value(char *const *environment, const char *name)
{
    for (; environment != NULL && *environment != NULL; environment++) {
        const char *rest = after(*environment, name);
        if (rest != NULL && *rest == '=') {
            return rest + 1;
        }
    }
    return NULL;
}

/* The spelling must be the same, because `set $api ${API};` is usual. */
static bool is_defined(const struct envsubst *subst, const struct variable *variable)
{
    return json_object_get(subst->defined, variable->name) != NULL;
}

/* Returns NULL if the variable stays. */
static const char *replacement(struct envsubst *subst, char *const *environment,
                               struct import_place place, const struct variable *variable)
{
    if (is_defined(subst, variable) ||
        (variable->has_lower_case && (!variable->has_braces || is_built_in(variable->lower)))) {
        return NULL;
    }
    const char *value = find_value(environment, variable->name);
    bool uses_default = variable->fallback != NULL && (value == NULL || *value == '\0');
    if (uses_default) {
        value = draft_printf(subst->draft, "%.*s", (int)(variable->end - 1 - variable->fallback),
                             variable->fallback);
    }
    if (value != NULL && json_object_get(subst->filled, variable->name) == NULL) {
        put(subst->filled, variable->name, json_true());
        import_note(subst->import, IMPORT_NOTE, place, "${%s} %s", variable->name,
                    uses_default ? "is not set, so its default is used"
                                 : "is taken from the environment");
    }
    return value;
}

static const char *line_end(const char *at, const char *end, char newline)
{
    const char *found = memchr(at, newline, (size_t)(end - at));
    return found != NULL ? found + 1 : end;
}

static bool is_comment(const char *at, const char *end)
{
    at = skip_blanks(at, end);
    return at < end && *at == '#';
}

bool envsubst_fill(struct envsubst *subst, char *const *environment, const char *file,
                   const char *text, size_t len, struct buf *out)
{
    const char *end = text + len;
    char newline = memchr(text, '\n', len) != NULL ? '\n' : '\r';
    for (const char *at = text; at < end; at = line_end(at, end, newline)) {
        const char *stop = line_end(at, end, newline);
        while (stop > at && isspace((unsigned char)stop[-1])) {
            stop--;
        }
        if (!is_comment(at, stop)) {
            find_definitions(subst, at, stop);
        }
    }
    struct import_place place = {file, 1};
    bool fits = true;
    for (const char *at = text; at < end && fits; place.line++) {
        const char *stop = line_end(at, end, newline);
        const char *copied = at;
        for (at = is_comment(at, stop) ? stop : at; at < stop && fits;) {
            struct variable variable;
            const char *value = read_variable(at, stop, &variable)
                                    ? replacement(subst, environment, place, &variable)
                                    : NULL;
            if (value != NULL) {
                fits = buf_put(out, copied, (size_t)(at - copied)) == RC_OK &&
                       buf_put(out, value, strlen(value)) == RC_OK;
                copied = variable.end;
            }
            at = value != NULL ? variable.end : at + 1;
        }
        fits = fits && buf_put(out, copied, (size_t)(stop - copied)) == RC_OK;
    }
    return fits;
}

static void check_word(struct envsubst *subst, struct import_place place, const char *word,
                       bool allows_variables)
{
    const char *end = word + strlen(word);
    struct variable variable;
    for (const char *at = strchr(word, '$'); at != NULL; at = strchr(at + 1, '$')) {
        if (!read_variable(at, end, &variable)) {
            continue;
        }
        if (is_defined(subst, &variable) && json_object_get(subst->filled, variable.name) != NULL) {
            import_note(subst->import, IMPORT_ERROR, place,
                        "$%s is also an environment variable, and an earlier file has used it; "
                        "unset it",
                        variable.name);
        }
        bool is_nginx = allows_variables && !variable.has_braces && is_built_in(variable.lower);
        if (!variable.has_lower_case && !is_nginx && !is_defined(subst, &variable)) {
            import_note(subst->import, IMPORT_ERROR, place,
                        "the environment variable %s is not set", variable.name);
        }
    }
}

void envsubst_check(struct envsubst *subst, const struct nginx_directive *block)
{
    for (size_t i = 0; i < block->words.count; i++) {
        check_word(subst, block->place, block->words.items[i],
                   !among(nginx_word(block, 0), "server_name listen server location"));
    }
    for (size_t i = 0; i < block->children.count; i++) {
        envsubst_check(subst, block->children.items[i]);
    }
}
