/*
 * Turns the names that `del-header -m` selects into whole names and patterns with `*`.
 */
#include "admin/import/haproxy/rules.h"

#include <ctype.h>

enum { PATTERNS_MAX = 32, DEPTH_MAX = 8 };

struct expansion {
    struct config *config;
    const char *at;
    bool has_failed;
};

static struct list read_alternatives(struct expansion *self, int depth);

/* Returns the texts that the next element of the expression stands for. Anchors are kept. */
static struct list read_element(struct expansion *self, int depth)
{
    struct list texts = {0};
    char byte = *self->at++;
    if (byte == '(') {
        self->at += after(self->at, "?:") != NULL ? 2 : 0;
        texts = read_alternatives(self, depth + 1);
        self->has_failed |= *self->at != ')';
        self->at += *self->at == ')';
    } else if (byte == '.' && (*self->at == '*' || *self->at == '+')) {
        self->at++;
        hap_push(self->config, &texts, unconst("*"));
    } else if (byte == '[') {
        for (const char *first = self->at;
             isalnum((unsigned char)*self->at) || *self->at == '_' ||
             (*self->at == '-' && (self->at == first || self->at[1] == ']'));
             self->at++) {
            hap_push(self->config, &texts, hap_printf(self->config, "%c", *self->at));
        }
        self->has_failed |= *self->at != ']';
        self->at += *self->at == ']';
    } else {
        if (byte == '\\' && *self->at == '-') {
            byte = *self->at++;
        }
        self->has_failed |= !isalnum((unsigned char)byte) && strchr("-_^$", byte) == NULL;
        hap_push(self->config, &texts, hap_printf(self->config, "%c", byte));
    }
    if (*self->at == '?') {
        self->at++;
        hap_push(self->config, &texts, unconst(""));
    }
    return texts;
}

static struct list read_alternatives(struct expansion *self, int depth)
{
    struct config *config = self->config;
    struct list all = {0};
    self->has_failed |= depth > DEPTH_MAX;
    for (bool has_more = true; has_more && !self->has_failed;) {
        struct list heads = {0};
        hap_push(config, &heads, unconst(""));
        while (strchr("|)", *self->at) == NULL && !self->has_failed) {
            struct list tails = read_element(self, depth);
            struct list joined = {0};
            self->has_failed |= heads.count * tails.count > PATTERNS_MAX || !hap_spend(config, 64);
            for (size_t i = 0; i < heads.count * tails.count && !self->has_failed; i++) {
                hap_push(config, &joined,
                         hap_printf(config, "%s%s", (char *)heads.items[i / tails.count],
                                    (char *)tails.items[i % tails.count]));
            }
            heads = joined;
        }
        hap_append(config, &all, &heads);
        self->has_failed |= all.count > PATTERNS_MAX;
        has_more = *self->at == '|';
        self->at += has_more;
    }
    return all;
}

/* Puts a `*` at each end that has no anchor. Returns NULL if an anchor is elsewhere. */
static char *without_anchors(struct config *config, const char *text)
{
    char *pattern = hap_new(config, strlen(text) + 3);
    const char *ended = hap_between(config, text, "", "$");
    text = ended != NULL ? ended : hap_printf(config, "%s*", text);
    text = *text == '^' ? text + 1 : hap_printf(config, "*%s", text);
    for (char *out = pattern; *text != '\0'; text++) {
        if (*text != '*' || text[1] != '*') {
            *out++ = *text;
        }
    }
    return *pattern != '\0' && strpbrk(pattern, "^$") == NULL ? pattern : NULL;
}

struct list *hap_header_patterns(struct config *config, const struct line *line)
{
    const char *method = word(line, 4);
    const char *regex = word(line, 2);
    bool ignores_case = true;
    if (among(method, "beg end sub")) {
        regex = hap_printf(config, "%s%s%s", same(method, "beg") ? "^" : "",
                           hap_quote(config, regex), same(method, "end") ? "$" : "");
    } else if (!same(method, "reg")) {
        return NULL;
    } else if (after(regex, "(?i)") != NULL || after(regex, "^(?i)") != NULL) {
        regex = hap_printf(config, "%s%s", *regex == '^' ? "^" : "", strchr(regex, ')') + 1);
    } else {
        ignores_case = false;
    }
    struct expansion self = {.config = config, .at = regex};
    struct list texts = read_alternatives(&self, 0);
    if (self.has_failed || *self.at != '\0') {
        return NULL;
    }
    struct list *patterns = hap_new(config, sizeof(*patterns));
    for (size_t i = 0; i < texts.count; i++) {
        char *pattern = without_anchors(config, texts.items[i]);
        if (pattern == NULL) {
            return NULL;
        }
        if (ignores_case || strpbrk(pattern, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == NULL) {
            hap_push(config, patterns, pattern);
        }
    }
    if (patterns->count == 0) {
        NOTE(config, line,
             "%s deletes nothing, as in HAProxy, whose header names are in lower case", regex);
    }
    return patterns;
}
