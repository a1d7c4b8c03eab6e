/*
 * Reads the actions that change the path or the query.
 */
#include "admin/import/haproxy/rules.h"

#include <ctype.h>

#define UNRESERVED "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~"

enum { GROUPS_MAX = 9 };

static const char unsupported_path[] =
    "a new path can consist of text, groups and one %[path] with at most one regsub";
static const char unsupported_query[] =
    "a new query can consist of %[query] and of name=value pairs that need no escapes";

/* Turns \1 into $1, and adds `shift` to the number. NULL if there is no such group. */
static const char *with_groups(struct config *config, const char *text, int shift)
{
    char *result = hap_new(config, 2 * strlen(text) + 1);
    for (char *out = result; *text != '\0'; text++) {
        if (*text == '\\' && isdigit((unsigned char)text[1])) {
            text++;
            if (*text == '0' || *text + shift > '9') {
                return NULL;
            }
            *out++ = '$';
            *out++ = (char)(*text + shift);
            continue;
        }
        bool escaped = *text == '\\';
        text += escaped;
        if (*text == '\0' || (escaped && *text == 'x')) {
            return NULL;
        }
        out = *text == '$' ? stpcpy(out, "$$") : mempcpy(out, text, 1);
    }
    return result;
}

/* The text of a format without samples, else NULL. */
static const char *literal(struct config *config, const char *format)
{
    const struct list *pieces = hap_pieces(config, format);
    const char *text = pieces != NULL ? "" : NULL;
    for (size_t i = 0; text != NULL && i < pieces->count; i++) {
        const struct piece *piece = pieces->items[i];
        text = piece->calls.count == 0 ? hap_printf(config, "%s%s", text, piece->text) : NULL;
    }
    return text;
}

const char *hap_replacement(struct config *config, const char *format)
{
    const char *text = literal(config, format);
    return text != NULL ? with_groups(config, text, 0) : NULL;
}

/* A plain prefix is compared as one, which lets the walk rule out more cases. */
static struct test *guard_of(struct config *config, const char *regex)
{
    const char *bare = after(regex, "^()") != NULL ? hap_printf(config, "^%s", regex + 3) : regex;
    const char *rest = NULL;
    const char *prefix = hap_regex_prefix(config, bare, &rest);
    struct test test = {.subject = PATH, .comparison = REGEX, .value = regex};
    bool open = *rest == '\0' || among(rest, ".* (.*) .*$ (.*)$");
    if (open && *prefix == '\0') {
        return NULL;
    }
    if (*prefix == '/' && (open || same(rest, "$"))) {
        test.comparison = open ? BEGINS : EQUALS;
        test.value = prefix;
    }
    return hap_test(config, test);
}

/* If the expression is found in the path, the replacement takes the place of all of it. */
static const char *replace_path(struct config *config, struct rule *rule, const char *regex,
                                const char *replacement)
{
    if (replacement == NULL || strpbrk(replacement, "? ") != NULL) {
        return unsupported_path;
    }
    int groups = hap_group_count(config, regex);
    if (groups < 0) {
        return "the regular expression is invalid or too long";
    }
    if (*replacement != '/' && (*replacement != '$' || replacement[1] == '$')) {
        return "the new path must start with a slash";
    }
    const char *stem = hap_between(config, regex, "", "(.*)");
    stem = stem != NULL ? stem : hap_between(config, regex, "", "(.*)$");
    if (stem != NULL && groups == 1 && same(replacement, "$1") && stem[*stem == '^'] == '/' &&
        strpbrk(stem, "|?*+") == NULL && stem[strlen(stem) - 1] != '/') {
        REPORT(config, rule->line, IMPORT_ROUTING,
               "only whole segments are removed, so that the path stays valid");
        regex = hap_printf(config, "%s(?:/|$)(.*)", stem);
        replacement = "/$1";
    }
    rule->guard = guard_of(config, regex);
    rule->pattern = hap_anywhere(config, regex);
    rule->replacement = replacement;
    if (rule->action != REWRITE) {
        return NULL; /* a redirect can have any path */
    }
    return import_fault(config->import, "Route",
                        json_pack("{ss s{s[{ss}]} s{ss}}", "pathForm", "Raw", "match", "paths",
                                  "match", rule->pattern, "rewrite", "replacePath", replacement));
}

/* An expression for the target is applied to the path alone. */
static const char *check_target_regex(struct config *config, const struct rule *rule,
                                      const char *regex)
{
    const char *rest = NULL;
    (void)hap_regex_prefix(
        config, after(regex, "^()") != NULL ? hap_printf(config, "^%s", regex + 3) : regex, &rest);
    if (strstr(regex, "\\?") != NULL || strstr(regex, "[?") != NULL || strchr(regex, '=') != NULL ||
        strstr(regex, "://") != NULL) {
        return "the expression must match only in the path";
    }
    if (*rest != '\0' && !among(rest, "(.*) (.*)$ /?(.*) [/]?(.*) (/.*) (/.*)$")) {
        REPORT(config, rule->line, IMPORT_ROUTING,
               "the expression is applied to the path, and not to the query");
    }
    return NULL;
}

const char *hap_read_regsub(struct config *config, struct rule *rule, const struct piece *piece,
                            const char *before, const char *behind)
{
    const struct call *call = piece->calls.items[piece->calls.count - 1];
    const char *regex = call_arg(call, 0);
    const char *flags = call_arg(call, 2);
    const char *rest = NULL;
    (void)hap_regex_prefix(config, regex, &rest);
    bool anchored = rest != regex;
    int groups = hap_group_count(config, regex);
    if (piece->calls.count != 2 || !same(call->name, "regsub") || call->args.count < 2 ||
        flags[strspn(flags, anchored ? "ig" : "i")] != '\0' || groups < 0 ||
        groups + 2 > GROUPS_MAX) {
        return unsupported_path;
    }
    for (const char *at = strchr(regex, '\\'); at != NULL; at = strchr(at + 1, '\\')) {
        if (isdigit((unsigned char)at[1])) {
            return "regsub cannot have a back reference in its expression";
        }
    }
    if (!same(((struct call *)piece->calls.items[0])->name, "path")) {
        const char *cause = strchr(regex, '$') != NULL
                                ? "the expression must not depend on the query"
                                : check_target_regex(config, rule, regex);
        if (cause != NULL) {
            return cause;
        }
    }
    const char *text = with_groups(config, call_arg(call, 1), !anchored);
    if (text == NULL) {
        return unsupported_path;
    }
    const char *mode = strchr(flags, 'i') != NULL ? "(?i)" : "";
    return replace_path(config, rule,
                        anchored ? hap_printf(config, "^%s%s(.*)", mode, regex + 1)
                                 : hap_printf(config, "^%s(.*?)(?:%s)(.*)", mode, regex),
                        hap_printf(config, "%s%s%s$%d%s", before, anchored ? "" : "$1", text,
                                   groups + 1 + !anchored, behind));
}

/* `fetches` names the samples that stand for the path. */
static const char *read_new_path(struct config *config, struct rule *rule, const char *format,
                                 const char *fetches)
{
    const struct list *pieces = hap_pieces(config, format);
    const struct piece *path = NULL;
    const char *sides[] = {"", ""};
    for (size_t i = 0; pieces != NULL && i < pieces->count; i++) {
        const struct piece *piece = pieces->items[i];
        if (piece->calls.count == 0) {
            sides[path != NULL] = hap_printf(config, "%s%s", sides[path != NULL],
                                             hap_escape(config, piece->text, '$'));
        } else if (path == NULL && among(((struct call *)piece->calls.items[0])->name, fetches)) {
            path = piece;
        } else {
            return unsupported_path;
        }
    }
    if (path == NULL) {
        return pieces != NULL ? replace_path(config, rule, "^", sides[0]) : unsupported_path;
    }
    const char *unchanged = hap_printf(config, "%s$1%s", sides[0], sides[1]);
    if (path->calls.count == 1) {
        return same(unchanged, "$1") ? NULL : replace_path(config, rule, "^(.*)", unchanged);
    }
    if (!same(unchanged, "$1") || rule->value != NULL) {
        rule->otherwise = hap_copy_rule(config, rule);
        const char *cause = replace_path(config, rule->otherwise, "^(.*)", unchanged);
        if (cause != NULL) {
            return cause;
        }
    }
    return hap_read_regsub(config, rule, path, sides[0], sides[1]);
}

/* Stores the edits that turn the received query into the format. */
static const char *read_new_query(struct config *config, struct rule *rule, const char *format)
{
    json_t *edits = hap_keep(config, json_array());
    bool before = strstr(format, "%[query]") != NULL;
    if (!before) {
        (void)json_array_append_new(edits, json_pack("{ss ss}", "action", "Delete", "name", "*"));
    }
    for (char *rest = *format != '\0' ? hap_printf(config, "%s", format) : NULL; rest != NULL;) {
        char *value = strsep(&rest, "&");
        if (before && same(value, "%[query]")) {
            before = false;
            continue;
        }
        const char *name = strsep(&value, "=");
        if (value == NULL || *name == '\0' || *value == '\0' ||
            name[strspn(name, UNRESERVED)] != '\0' || value[strspn(value, UNRESERVED)] != '\0') {
            return unsupported_query;
        }
        (void)json_array_append_new(edits, json_pack("{ss ss ss so*}", "action", "Add", "name",
                                                     name, "value", value, "prepend",
                                                     before ? json_true() : NULL));
    }
    rule->value = json_array_size(edits) > 0 ? edits : NULL;
    return NULL;
}

/* The position of the question mark that starts a format's query, outside its samples. */
static const char *query_of(struct config *config, const char *format)
{
    for (const char *at = strchr(format, '?'); at != NULL; at = strchr(at + 1, '?')) {
        if (config->draft.budget == 0 ||
            hap_pieces(config, hap_printf(config, "%.*s", (int)(at - format), format)) != NULL) {
            return at;
        }
    }
    return NULL;
}

static const char *read_new_target(struct config *config, struct rule *rule, const char *format)
{
    const char *query = query_of(config, format);
    const struct list *pieces = hap_pieces(config, format);
    const struct piece *last =
        pieces != NULL && pieces->count > 0 ? pieces->items[pieces->count - 1] : NULL;
    if (query == NULL && last != NULL && last->calls.count > 0 &&
        among(((struct call *)last->calls.items[0])->name, "url pathq")) {
        return read_new_path(config, rule, format, "url pathq");
    }
    const char *cause = read_new_query(config, rule, query != NULL ? query + 1 : "");
    format = query != NULL ? hap_printf(config, "%.*s", (int)(query - format), format) : format;
    return cause != NULL ? cause : read_new_path(config, rule, format, "path");
}

/* The last group must carry the query over, or else the format replaces it. */
static const char *read_replace_target(struct config *config, struct rule *rule, const char *regex,
                                       const char *format)
{
    const char *rest = after(regex, "^([^/:]*://[^/]*)?"); /* the manual's idiom for HTTP/2 */
    rest = rest != NULL ? rest : after(regex, "([^/:]*://[^/]*)?");
    if (rest != NULL && after(format, "\\1") != NULL) {
        regex = hap_printf(config, "^()%s", rest);
        format += 2;
    }
    const char *cause = check_target_regex(config, rule, regex);
    const char *last = hap_printf(config, "\\%d", hap_group_count(config, regex));
    const char *bare = hap_between(config, regex, "", "$");
    bare = bare != NULL ? bare : regex;
    bool takes_rest = hap_between(config, bare, "", ".*)") != NULL;
    const char *use = strstr(format, last);
    if (cause != NULL || (takes_rest && use != NULL && same(use, last))) {
        return cause != NULL ? cause
                             : replace_path(config, rule, regex, hap_replacement(config, format));
    }
    if (bare != regex || strchr(format, '\\') != NULL ||
        !among(word(rule->line, 0), "http-request")) {
        return "the expression must end with a group that ends the new target, such as (.*)";
    }
    const char *query = strchr(format, '?');
    cause = read_new_query(config, rule, query != NULL ? query + 1 : "");
    format = hap_printf(config, "%.*s", (int)strcspn(format, "?"), format);
    return cause != NULL ? cause
                         : replace_path(config, rule, regex, hap_replacement(config, format));
}

const char *hap_read_rewrite(struct config *config, struct rule *rule, const struct line *line,
                             size_t end)
{
    const char *verb = word(line, 1);
    rule->action = REWRITE;
    if (end != (after(verb, "replace-") != NULL ? 4U : 3U)) {
        return "it has too many or too few arguments";
    }
    if (same(verb, "replace-path")) {
        return replace_path(config, rule, word(line, 2), hap_replacement(config, word(line, 3)));
    }
    if (among(verb, "replace-uri replace-pathq")) {
        return read_replace_target(config, rule, word(line, 2), word(line, 3));
    }
    if (same(verb, "set-query")) {
        return read_new_query(config, rule, word(line, 2));
    }
    return same(verb, "set-path") ? read_new_path(config, rule, word(line, 2), "path")
                                  : read_new_target(config, rule, word(line, 2));
}
