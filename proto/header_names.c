/*
 * Compares names and patterns by the text around each `*`.
 */
#include "proto/header_names.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

static int fold(char byte)
{
    return byte == '_' || byte == '.' ? '-' : tolower((unsigned char)byte);
}

static bool is_same(const char *a, const char *b, size_t len, bool is_header)
{
    for (size_t i = 0; i < len; i++) {
        if (a[i] != b[i] && (!is_header || fold(a[i]) != fold(b[i]))) {
            return false;
        }
    }
    return true;
}

/* Whether the texts that precede each `*` of `parts` occur in this order. */
static bool has_parts(const char *parts, const char *name, size_t len, bool is_header)
{
    size_t at = 0;
    for (const char *star; (star = strchr(parts, '*')) != NULL; parts = star + 1) {
        size_t size = (size_t)(star - parts);
        while (at + size <= len && !is_same(parts, name + at, size, is_header)) {
            at++;
        }
        at += size;
    }
    return at <= len;
}

static bool matches(const char *pattern, const char *name, size_t len, bool is_header)
{
    size_t before = strcspn(pattern, "*");
    if (pattern[before] == '\0') {
        return len == before && is_same(pattern, name, len, is_header);
    }
    const char *suffix = strrchr(pattern, '*') + 1;
    size_t after = strlen(suffix);
    return len >= before + after && is_same(pattern, name, before, is_header) &&
           is_same(suffix, name + len - after, after, is_header) &&
           has_parts(pattern + before + 1, name + before, len - before - after, is_header);
}

static bool overlap(const char *a, const char *b, bool is_header)
{
    const char *star_a = strchr(a, '*');
    const char *star_b = strchr(b, '*');
    if (star_a == NULL || star_b == NULL) {
        return matches(a, b, strlen(b), is_header) || matches(b, a, strlen(a), is_header);
    }
    size_t after = MIN(strlen(strrchr(a, '*')), strlen(strrchr(b, '*'))) - 1;
    return is_same(a, b, (size_t)MIN(star_a - a, star_b - b), is_header) &&
           is_same(a + strlen(a) - after, b + strlen(b) - after, after, is_header);
}

bool header_pattern_matches(const char *pattern, const char *name, size_t len)
{
    return matches(pattern, name, len, true);
}

bool cookie_pattern_matches(const char *pattern, const char *name, size_t len)
{
    return pattern == NULL || matches(pattern, name, len, false);
}

bool cookie_patterns_overlap(const char *a, const char *b)
{
    return a == NULL || b == NULL || overlap(a, b, false);
}

bool header_is_verified_by_endpoint(const char *name)
{
    return strcasecmp(name, "Authorization") == 0 || strcasecmp(name, "Cookie") == 0;
}

bool header_edit_passes_certificate(const Skein__HeaderAction *edit)
{
    return edit->action != SKEIN__HEADER_ACTION__ACTION__Add && edit->value != NULL &&
           strstr(edit->value, "%{cert.") != NULL;
}

const char *header_edit_name(const Skein__HeaderAction *edit)
{
    if (edit->name_pattern != NULL) {
        return edit->name_pattern;
    }
    return edit->name != NULL ? edit->name : "";
}

bool header_edit_applies_to(const Skein__HeaderAction *edit, const char *name)
{
    return edit->name_pattern != NULL ? matches(edit->name_pattern, name, strlen(name), true)
                                      : strcasecmp(header_edit_name(edit), name) == 0;
}

bool header_edits_overlap(const Skein__HeaderAction *a, const Skein__HeaderAction *b)
{
    if (a->name_pattern != NULL || b->name_pattern != NULL) {
        return overlap(header_edit_name(a), header_edit_name(b), true);
    }
    return a->name != NULL && header_edit_applies_to(b, a->name);
}

/* Gateways such as CGI give every sign in a name the same meaning. */
static bool is_spelling_of(const char *lower, const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (lower[i] != (isalnum((unsigned char)name[i]) ? fold(name[i]) : '-')) {
            return false;
        }
    }
    return true;
}

bool header_is_credential(const char *name, size_t len)
{
#define NAME(text)                                                                                 \
    {                                                                                              \
        text, sizeof(text) - 1                                                                     \
    }
    static const struct {
        const char *text;
        size_t len;
    } names[] = {
        NAME("authorization"),   NAME("x-api-key"),       NAME("api-key"),
        NAME("x-auth-token"),    NAME("apikey"),          NAME("x-api-token"),
        NAME("x-access-token"),  NAME("access-token"),    NAME("auth-token"),
        NAME("x-token"),         NAME("private-token"),   NAME("job-token"),
        NAME("x-session-token"), NAME("x-authorization"),
    };
#undef NAME
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (names[i].len == len && is_spelling_of(names[i].text, name, len)) {
            return true;
        }
    }
    return false;
}
