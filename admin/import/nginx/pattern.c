/*
 * Converts nginx's regular expressions to Skein's, and finds what they say about a subject's start.
 *
 * nginx searches for an expression, its dot does not match a line feed, and its dollar sign also
 * matches before a final one. Skein differs in all three points.
 */
#include "admin/import/nginx/config.h"

#include "node/base/regex.h"

#include <ctype.h>

enum { COMPILE_WORK = 8192, MATCH_WORK = 256 };

struct shape {
    char *body; /* without a first ^ and a last $ */
    bool anchored;
    bool ends;
    bool has_dot;
    bool keeps_anchors; /* ^ and $ may not apply to the whole, as with alternatives outside of
                           groups */
};

/* Returns the length of the escape, character class or single character at `text`. */
static size_t atom_length(const char *text)
{
    if (after(text, "\\Q") != NULL) {
        const char *end = strstr(text, "\\E");
        return end != NULL ? (size_t)(end - text) + 2 : strlen(text);
    }
    if (*text != '[') {
        return *text == '\\' && text[1] != '\0' ? 2 : 1;
    }
    size_t len = text[1] == '^' ? 2 : 1;
    for (len += text[len] == ']'; text[len] != '\0' && text[len] != ']'; len++) {
        const char *end = after(text + len, "[:") != NULL ? strstr(text + len, ":]") : NULL;
        len = end != NULL ? (size_t)(end - text) + 1 : len + (text[len] == '\\' && text[len + 1]);
    }
    return len + (text[len] != '\0');
}

static void read_group(struct config *config, struct pattern *pattern, const char *text)
{
    const char *name = after(text, "(?P<") != NULL                                ? text + 4
                       : after(text, "(?<") != NULL || after(text, "(?'") != NULL ? text + 3
                                                                                  : "";
    bool named = isalpha((unsigned char)*name) || *name == '_';
    pattern->groups += named || (text[1] != '?' && text[1] != '*');
    if (named) {
        put(pattern->names, ngx_lower(config, TEXT(config, "%.*s", (int)strcspn(name, ">'"), name)),
            json_integer((json_int_t)pattern->groups));
    }
}

/* Whether a comment starts here, or options that change the meaning of ^, $ or #. */
static bool changes_syntax(const char *text)
{
    const char *options = after(text, "(?");
    const char *other = options != NULL ? options + strspn(options, "^insJU") : "";
    return *other == 'm' || *other == 'x' || *other == '#';
}

static struct shape read_shape(struct draft *draft, const char *text, bool lines)
{
    struct shape shape = {0};
    const char *dollar = "\\Z";
    int depth = 0;
    for (const char *at = text; *at != '\0'; at += atom_length(at)) {
        depth += (*at == '(') - (*at == ')');
        shape.keeps_anchors |= *at == '|' && depth == 0;
        shape.has_dot |= *at == '.';
        if (changes_syntax(at)) {
            shape.keeps_anchors = true;
            dollar = "(?:$|\\Z)";
        }
    }
    shape.anchored = *text == '^' && !shape.keeps_anchors;
    char *out = shape.body = draft_new(draft, (strlen(dollar) * strlen(text)) + sizeof("\\E"));
    for (const char *at = text + shape.anchored; *at != '\0'; at += atom_length(at)) {
        if (same(at, "$") && !shape.keeps_anchors) {
            shape.ends = true;
        } else {
            out = *at == '$' && lines ? stpcpy(out, dollar) : mempcpy(out, at, atom_length(at));
        }
        if (after(at, "\\Q") != NULL && strstr(at, "\\E") == NULL) {
            out = stpcpy(out, "\\E");
        }
    }
    return shape;
}

static void find_prefix(struct config *config, struct pattern *pattern, const struct shape *shape,
                        bool ignore_case)
{
    char *prefix = draft_new(&config->draft, strlen(shape->body) + 1);
    const char *at = shape->body;
    size_t len = 0;
    while (*at != '\0' && strchr(".[()|^$*+?{", *at) == NULL) {
        size_t width = *at == '\\' ? 2 : 1;
        unsigned char byte = (unsigned char)at[width - 1];
        if ((isalnum(byte) && (width == 2 || (ignore_case && isalpha(byte)))) || byte == '\0' ||
            (at[width] != '\0' && strchr("*+?{", at[width]) != NULL)) {
            break;
        }
        prefix[len++] = (char)byte;
        at += width;
    }
    pattern->prefix = shape->anchored ? prefix : "";
    pattern->only_prefix = (shape->anchored || len == 0) && !shape->ends && among(at, " .* (.*)");
}

const char *nginx_whole_pattern(struct draft *draft, const char *text, bool ignore_case, bool lines)
{
    struct regex *original = regex_new(text, false, NULL);
    regex_free(original);
    if (original == NULL || strstr(text, "(*") != NULL) {
        return NULL;
    }
    struct shape shape = read_shape(draft, text, lines);
    bool single_line = lines && shape.has_dot;
    bool grouped = shape.keeps_anchors || single_line;
    const char *end = !shape.ends ? ".*" : lines ? "\\n?" : "";
    return draft_printf(draft, "%s%s%s%s%s%s", ignore_case ? "(?i)" : "",
                        shape.anchored ? "" : ".*?",
                        single_line ? "(?-s:"
                        : grouped   ? "(?:"
                                    : "",
                        shape.body, grouped ? ")" : "", end);
}

static bool convert(struct config *config, struct pattern *pattern, const char *text,
                    bool ignore_case, bool lines)
{
    pattern->whole = nginx_whole_pattern(&config->draft, text, ignore_case, lines);
    if (pattern->whole == NULL) {
        return false;
    }
    for (const char *at = text; *at != '\0'; at += atom_length(at)) {
        if (*at == '(') {
            read_group(config, pattern, at);
        }
    }
    struct shape shape = read_shape(&config->draft, text, lines);
    find_prefix(config, pattern, &shape, ignore_case);
    pattern->regex = regex_new(pattern->whole, false, NULL);
    return pattern->regex != NULL;
}

const struct pattern *ngx_pattern(struct config *config, const char *text, bool ignore_case,
                                  bool lines)
{
    const char *key = TEXT(config, "%d%d%s", ignore_case, lines, text);
    struct pattern *pattern = draft_find(config->patterns, key);
    if (pattern == NULL) {
        pattern = NEW(config, struct pattern);
        pattern->names = KEEP(config, json_object());
        draft_map_set(config->patterns, key, pattern);
        (void)(draft_spend(&config->draft, COMPILE_WORK) &&
               convert(config, pattern, text, ignore_case, lines));
    }
    return pattern->regex != NULL ? pattern : NULL;
}

bool ngx_matches(struct config *config, const struct pattern *pattern, const char *subject)
{
    if (!draft_spend(&config->draft, MATCH_WORK + strlen(subject))) {
        return false;
    }
    enum match_result result = regex_match(pattern->regex, draft_padded(&config->draft, subject),
                                           strlen(subject), &config->scratch);
    if (result == MATCH_UNDECIDED) {
        config->draft.budget = 0;
    }
    return result == MATCH_YES;
}

const char *ngx_group(struct config *config, const char *subject, size_t number)
{
    struct buf out;
    buf_init(&out, strlen(subject) + 2);
    regex_expand(config->scratch, subject, TEXT(config, "$%zu", number), &out);
    const char *text = TEXT(config, "%.*s", (int)out.len, out.len > 0 ? out.data : "");
    buf_deinit(&out);
    return text;
}

const char *ngx_quote(struct config *config, const char *text)
{
    char *result = draft_new(&config->draft, (2 * strlen(text)) + 1);
    for (char *out = result; *text != '\0'; *out++ = *text++) {
        if (strchr("\\.[](){}|^$*+?", *text) != NULL) {
            *out++ = '\\';
        }
    }
    return result;
}

void ngx_free_patterns(struct config *config)
{
    json_t *all = config->patterns;
    for (void *at = json_object_iter(all); at != NULL; at = json_object_iter_next(all, at)) {
        regex_free(((struct pattern *)draft_find(all, json_object_iter_key(at)))->regex);
    }
    regex_scratch_free(config->scratch);
}
