/*
 * Rewrites the req* and rsp* directives of HAProxy 1 as http-request and http-response rules.
 *
 * Their expressions see the request line and each header line, so only those that clearly select
 * one header or the target have an equivalent.
 */
#include "admin/import/haproxy/rules.h"

#include <strings.h>

#define TOKEN_BYTES "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

/* Splits "^Name: rest". Returns the rest without the blank, or NULL. */
static const char *split_header(struct config *config, const char *text, const char **name)
{
    size_t len = strspn(text, TOKEN_BYTES);
    *name = hap_printf(config, "%.*s", (int)len, text);
    const char *rest = after(text + len, ":");
    if (len == 0 || rest == NULL) {
        return NULL;
    }
    static const char *const blanks[] = {" *", " +", " ?", " ", "\\s*", "\\s+", "\\s"};
    for (size_t i = 0; i < ARRAY_LEN(blanks); i++) {
        if (after(rest, blanks[i]) != NULL) {
            return after(rest, blanks[i]);
        }
    }
    return rest;
}

/* Turns an expression for the request line into one for the target, with the same groups. */
static const char *target_pattern(struct config *config, const char *pattern, const char **method)
{
    /* The expression's start, what replaces it, and what a replacement starts with. */
    static const char *const idioms[][3] = {
        {"^([^ :]*) ", "^()", "\\1 "}, {"^([^ ]*) ", "^()", "\\1 "}, {"^([^ :]+) ", "^()", "\\1 "},
        {"^([^ ]+) ", "^()", "\\1 "},  {"^([^ :]* )", "^()", "\\1"}, {"^([^ ]* )", "^()", "\\1"},
        {"^([^ :]* /)", "^(/)", ""},   {"^([^ ]* /)", "^(/)", ""},   {"^[^ :]* ", "^", NULL},
        {"^[^ ]* ", "^", NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(idioms); i++) {
        const char *rest = after(pattern, idioms[i][0]);
        if (rest != NULL && strchr(rest, ' ') == NULL && strchr(rest, '$') == NULL) {
            *method = idioms[i][2];
            return hap_printf(config, "%s%s", idioms[i][1], rest);
        }
    }
    return NULL;
}

static struct line *modern_replace(struct config *config, const struct line *line, const char *side,
                                   const char *flags)
{
    const char *format = hap_escape(config, word(line, 2), '%');
    const char *method = NULL;
    const char *pattern = target_pattern(config, word(line, 1), &method);
    if (pattern != NULL && method != NULL && after(format, "\\1") != NULL &&
        after(format, method) != NULL && same(side, "http-request")) {
        pattern = same(flags, "") ? pattern : hap_printf(config, "^%s%s", flags, pattern + 1);
        format = after(format, method);
        if (after(pattern, "^(/)") != NULL && strstr(format + 2, "\\1") == NULL) {
            pattern = hap_printf(config, "^()/%s", pattern + 4);
            format = hap_printf(config, "/%s", format + 2);
        }
        return hap_line(config, line,
                        (const char *[]){side, "replace-pathq", pattern, format, NULL});
    }
    const char *name = NULL;
    const char *new_name = NULL;
    pattern = *word(line, 1) == '^' ? split_header(config, word(line, 1) + 1, &name) : NULL;
    format = split_header(config, format, &new_name);
    if (pattern == NULL || format == NULL || strcasecmp(name, new_name) != 0 ||
        strchr(pattern, '|') != NULL) {
        return NULL;
    }
    pattern = hap_printf(config, "^%s%s", *pattern != '\0' ? flags : "", pattern);
    return hap_line(config, line,
                    (const char *[]){side, "replace-header", new_name, pattern, format, NULL});
}

static struct line *modern_delete(struct config *config, const struct line *line, const char *side)
{
    const char *name = NULL;
    const char *pattern = after(word(line, 1), "^");
    if (pattern == NULL) {
        return NULL;
    }
    const char *rest = split_header(config, pattern, &name);
    /* Without a colon, HAProxy also deletes longer names. */
    if (rest == NULL && *name != '\0' &&
        (same(pattern, name) || same(pattern + strlen(name), ".*"))) {
        return hap_line(config, line,
                        (const char *[]){side, "del-header", name, "-m", "beg", NULL});
    }
    if (rest == NULL || (*rest != '\0' && !among(rest, ".* .*$ (.*) (.*)$"))) {
        return NULL;
    }
    return hap_line(config, line, (const char *[]){side, "del-header", name, NULL});
}

/* The expression becomes the first term of the condition. */
static struct line *modern_deny(struct config *config, const struct line *line, const char *verb,
                                const char *flags)
{
    const char *name = NULL;
    const char *method = NULL;
    const char *fetch = "pathq";
    const char *pattern = target_pattern(config, word(line, 1), &method);
    if (pattern == NULL) {
        pattern = *word(line, 1) == '^' ? split_header(config, word(line, 1) + 1, &name) : NULL;
        if (pattern == NULL || strchr(pattern, '|') != NULL) {
            return NULL;
        }
        fetch = hap_printf(config, "req.fhdr(%s)", name);
        pattern = hap_printf(config, "^%s", pattern);
    }
    if (line->words.count > 2) {
        return NULL;
    }
    return hap_line(config, line,
                    (const char *[]){"http-request", verb, "if", "{", fetch, "-m", "reg",
                                     *flags != '\0' ? "-i" : "-n", pattern, "}", NULL});
}

struct line *hap_modernize(struct config *config, const struct line *line)
{
    const char *side = after(word(line, 0), "req") != NULL ? "http-request" : "http-response";
    const char *verb = word(line, 0) + strlen("req");
    const char *flags = *verb == 'i' ? "(?i)" : "";
    verb += *verb == 'i';
    const char *name = NULL;
    const char *value = NULL;
    struct line *modern = NULL;
    if (same(verb, "add")) {
        size_t len = strcspn(word(line, 1), ":");
        name = hap_printf(config, "%.*s", (int)len, word(line, 1));
        value = word(line, 1) + len;
        value = hap_escape(config, value + (*value != '\0' ? 1 + strspn(value + 1, " ") : 0), '%');
        modern = hap_line(config, line, (const char *[]){side, "add-header", name, value, NULL});
    } else if (same(verb, "rep")) {
        modern = modern_replace(config, line, side, flags);
    } else if (same(verb, "del")) {
        modern = modern_delete(config, line, side);
    } else if (among(verb, "deny tarpit") && same(side, "http-request")) {
        return modern_deny(config, line, verb, flags);
    }
    for (size_t i = same(verb, "rep") ? 3 : 2; modern != NULL && i < line->words.count; i++) {
        hap_push(config, &modern->words, line->words.items[i]);
    }
    return modern;
}
