/*
 * Translates more_set_headers, more_clear_headers and their input forms. Unlike add_header, they
 * replace a header, apply to every status, and add to the directives of the blocks around them.
 */
#include "admin/import/nginx/walk.h"

#include <fnmatch.h>
#include <strings.h>

/* Returns the directives from the outermost block on. */
static struct list lines_of(struct config *config, const struct scope *scope, const char *name)
{
    struct list lines =
        scope->parent != NULL ? lines_of(config, scope->parent, name) : (struct list){0};
    struct list own = ngx_own(scope, name);
    for (size_t i = 0; i < own.count; i++) {
        PUSH(config, &lines, own.items[i]);
    }
    return lines;
}

struct line {
    struct list headers;     /* "Name: value" or "Name" */
    json_t *statuses;        /* of -s, or NULL */
    bool only_replaces;      /* -r */
    const char *unsupported; /* another option, or NULL */
};

static struct line read_line(struct config *config, const struct nginx_directive *at, bool is_input)
{
    struct line line = {0};
    for (size_t i = 1; i < at->words.count; i++) {
        const char *word = WORD(at, i);
        if (*word != '-') {
            PUSH(config, &line.headers, word);
        } else if (is_input && same(word, "-r")) {
            line.only_replaces = true;
        } else if (!is_input && same(word, "-s")) {
            line.statuses = line.statuses != NULL ? line.statuses : KEEP(config, json_array());
            for (char *rest = TEXT(config, "%s", WORD(at, ++i)); rest != NULL;) {
                const char *status = strsep(&rest, " \t");
                (void)json_array_append_new(line.statuses,
                                            *status != '\0' ? json_string(status) : NULL);
            }
        } else {
            line.unsupported = word;
        }
    }
    return line;
}

/* Returns the name. The value is empty if the header is removed. */
static const char *read_header(struct config *config, const struct nginx_directive *at,
                               const char *text, const char **ret_value)
{
    size_t len = 0;
    const char *value = nginx_split_header(text, &len);
    *ret_value = after(WORD(at, 0), "more_clear") != NULL ? "" : value;
    return TEXT(config, "%.*s", (int)len, text);
}

static json_t *new_edit(const char *name, const char *value)
{
    if (*value != '\0') {
        return json_pack("{ss ss}", "name", name, "value", value);
    }
    return json_pack("{ss ss}", "action", "Delete",
                     draft_is_listed(name, "*[*]") ? "namePattern" : "name", name);
}

static void put_header(struct walk *walk, const struct nginx_directive *at, json_t *spec,
                       const char *text, json_t *statuses)
{
    struct config *config = walk->config;
    const char *value = NULL;
    const char *name = read_header(config, at, text, &value);
    const char *lower = ngx_lower(config, name);
    value = ngx_one_line(config, ngx_render_leniently(walk, at, value, AS_HEADER));
    bool clears_hsts = *value == '\0' && fnmatch(lower, NGINX_HSTS, 0) == 0;
    if (clears_hsts) {
        (void)json_object_del(spec, "hsts");
        ngx_check_hidden_hsts(walk, at, spec);
    }
    if (*value == '\0' && strchr(lower, '*') != NULL && fnmatch(lower, "content-type", 0) == 0) {
        DIFFERS(config, IMPORT_HEADERS, at,
                "%s also removes Content-Type, which nginx keeps; list the whole names", name);
    }
    if (!(clears_hsts && same(lower, NGINX_HSTS)) && !among(lower, NGINX_FRAMING_HEADERS) &&
        (*value == '\0' || statuses != NULL ||
         !ngx_put_special_header(walk, at, spec, name, value))) {
        json_t *edit = new_edit(name, value);
        put(edit, "always", json_true());
        put(edit, "statuses", json_incref(statuses));
        ngx_add_response_edit(walk, at, spec, edit);
    }
}

void ngx_put_more_headers(struct walk *walk, json_t *spec)
{
    struct config *config = walk->config;
    struct list lines = lines_of(config, walk->scope, "more_set_headers");
    for (size_t i = 0; i < lines.count && walk->problem == NULL && config->draft.budget > 0; i++) {
        const struct nginx_directive *at = lines.items[i];
        struct line line = read_line(config, at, false);
        if (line.unsupported != NULL) {
            DIFFERS(config, IMPORT_HEADERS, at, "%s is left out: Skein has no equivalent of %s",
                    WORD(at, 0), line.unsupported);
            continue;
        }
        for (size_t j = 0; j < line.headers.count; j++) {
            put_header(walk, at, spec, line.headers.items[j], line.statuses);
        }
    }
}

bool ngx_is_edited_input(struct walk *walk, const char *header)
{
    bool found = false;
    for (size_t i = 0; i < json_array_size(walk->input_edits); i++) {
        const json_t *edit = json_array_get(walk->input_edits, i);
        found |= fnmatch(text_at_or(edit, "name", text_at(edit, "namePattern")), header,
                         FNM_CASEFOLD) == 0;
    }
    return found;
}

/* nginx changes the request before its access phase, and Skein only on the way to the endpoint. */
static void check_readers(struct walk *walk, const struct nginx_directive *at)
{
    static const char *const own[] = {"host", "x-forwarded-for", "content-type"};
    const struct scope *scope = walk->scope;
    bool is_read = !same(ngx_value(scope, "auth_request", "off"), "off") ||
                   (!same(ngx_value(scope, "auth_basic", "off"), "off") &&
                    ngx_is_edited_input(walk, "authorization")) ||
                   (ngx_setting(scope, "set_real_ip_from") != NULL &&
                    ngx_is_edited_input(walk, ngx_value(scope, "real_ip_header", "X-Real-IP")));
    for (size_t i = 0; i < ARRAY_LEN(own); i++) {
        is_read |= ngx_is_edited_input(walk, own[i]);
    }
    if (is_read) {
        PROBLEM(walk, at,
                "%s cannot change a header that nginx itself or auth_request reads; use "
                "proxy_set_header",
                WORD(at, 0));
    }
}

void ngx_read_input_edits(struct walk *walk)
{
    struct config *config = walk->config;
    struct list lines = lines_of(config, walk->scope, "more_set_input_headers");
    walk->input_edits = lines.count > 0 ? KEEP(config, json_array()) : NULL;
    for (size_t i = 0; i < lines.count && walk->problem == NULL && config->draft.budget > 0; i++) {
        const struct nginx_directive *at = lines.items[i];
        struct line line = read_line(config, at, true);
        if (line.unsupported != NULL) {
            PROBLEM(walk, at, "%s %s is not supported", WORD(at, 0), line.unsupported);
        }
        for (size_t j = 0; j < line.headers.count && walk->problem == NULL; j++) {
            const char *value = NULL;
            const char *name = read_header(config, at, line.headers.items[j], &value);
            value = ngx_one_line(config, ngx_text(walk, at, value, AS_HEADER));
            json_t *edit = new_edit(name, value);
            if (line.only_replaces && *value != '\0') {
                put(edit, "when",
                    json_pack("{s[{ss ss}]}", "headers", "name", name, "type", "Present"));
            }
            if (strcasecmp(name, "host") == 0) {
                PROBLEM(walk, at, "%s cannot change Host; use proxy_set_header", WORD(at, 0));
            }
            ngx_add_request_edit(walk, at, walk->input_edits, edit);
        }
        check_readers(walk, at);
    }
}
