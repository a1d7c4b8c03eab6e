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
    struct shape shape = {.keeps_anchors = expression_has_alternatives(text)};
    const char *dollar = "\\Z";
    for (const char *at = text; *at != '\0'; at += expression_token_length(at)) {
        shape.has_dot |= *at == '.';
        if (changes_syntax(at)) {
            shape.keeps_anchors = true;
            dollar = "(?:$|\\Z)";
        }
    }
    shape.anchored = *text == '^' && !shape.keeps_anchors;
    char *out = shape.body = draft_new(draft, (strlen(dollar) * strlen(text)) + sizeof("\\E"));
    for (const char *at = text + shape.anchored; *at != '\0'; at += expression_token_length(at)) {
        if (same(at, "$") && !shape.keeps_anchors) {
            shape.ends = true;
        } else {
            out = *at == '$' && lines ? stpcpy(out, dollar)
                                      : mempcpy(out, at, expression_token_length(at));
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
    const char *at = shape->body;
    const char *prefix = expression_prefix(&config->draft, &at, ignore_case);
    pattern->prefix = shape->anchored ? prefix : "";
    pattern->only_prefix =
        (shape->anchored || *prefix == '\0') && !shape->ends && among(at, " .* (.*)");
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
    for (const char *at = text; *at != '\0'; at += expression_token_length(at)) {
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

void ngx_free_patterns(struct config *config)
{
    json_t *all = config->patterns;
    for (void *at = json_object_iter(all); at != NULL; at = json_object_iter_next(all, at)) {
        regex_free(((struct pattern *)draft_find(all, json_object_iter_key(at)))->regex);
    }
    regex_scratch_free(config->scratch);
}
