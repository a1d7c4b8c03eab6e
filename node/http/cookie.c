/*
 * Splits a Cookie field into its pairs, as RFC 6265 and as other proxies do.
 */
#include "node/http/cookie.h"

#include "node/base/ascii.h"

#include <string.h>
#include <strings.h>

bool cookie_next(struct template_value text, size_t *cursor, struct cookie *ret_cookie)
{
    size_t at = *cursor;
    while (at < text.len && (text.at[at] == ';' || text.at[at] == ' ' || text.at[at] == '\t')) {
        at++;
    }
    if (at == text.len) {
        return false;
    }
    const char *end = memchr(text.at + at, ';', text.len - at);
    size_t stop = end != NULL ? (size_t)(end - text.at) : text.len;
    *cursor = stop;
    while (text.at[stop - 1] == ' ' || text.at[stop - 1] == '\t') {
        stop--;
    }
    struct template_value pair = {.at = text.at + at, .len = stop - at};
    const char *equals = memchr(pair.at, '=', pair.len);
    size_t name_len = equals != NULL ? (size_t)(equals - pair.at) : 0;
    *ret_cookie = (struct cookie){
        .pair = pair,
        .name = {.at = pair.at, .len = name_len},
        .value = {.at = equals != NULL ? equals + 1 : pair.at,
                  .len = equals != NULL ? pair.len - name_len - 1 : pair.len},
    };
    return true;
}

struct template_value cookie_find(const struct h1_head *head, const char *bytes, const char *name,
                                  size_t len)
{
    const struct h1_field *field = h1_find(head, H1_COOKIE);
    for (; field != NULL; field = h1_find_next(head, field)) {
        const struct template_value line = {bytes + field->value.off, field->value.len};
        struct cookie cookie;
        for (size_t cursor = 0; cookie_next(line, &cursor, &cookie);) {
            if (cookie.name.len == len && memcmp(cookie.name.at, name, len) == 0) {
                return cookie.value;
            }
        }
    }
    return (struct template_value){0};
}

/* ---- Reads cookies with the rules of HAProxy 2.6 and nginx 1.22 ---- */

/* These return the position of the first byte from `at` that is not, or is, in the set. */

static size_t skip(struct template_value line, size_t at, const char *set)
{
    while (at < line.len && ascii_is_one_of(line.at[at], set)) {
        at++;
    }
    return at;
}

static size_t find(struct template_value line, size_t at, const char *set)
{
    while (at < line.len && !ascii_is_one_of(line.at[at], set)) {
        at++;
    }
    return at;
}

static struct template_value trimmed(struct template_value line, size_t from, size_t to)
{
    struct template_value part = {line.at + from, to - from};
    ascii_trim(&part.at, &part.len);
    return part;
}

/* The position of the first separator outside double quotes. */
static size_t value_end(struct template_value line, size_t at)
{
    for (at = find(line, at, ",;\""); at < line.len && line.at[at] == '"';) {
        at = find(line, at + 1, "\\\"");
        while (at < line.len && line.at[at] == '\\') {
            at = find(line, at + 2, "\\\"");
        }
        at = find(line, at + 1, ",;\"");
    }
    return MIN(at, line.len);
}

/* The end of the header element that starts here. Unlike value_end, it ignores semicolons. */
static size_t element_end(struct template_value line, size_t at)
{
    at = value_end(line, at);
    while (at < line.len && line.at[at] == ';') {
        at = value_end(line, at + 1);
    }
    return at;
}

struct template_value foreign_cookie_next(struct template_value line, const char *name,
                                          struct foreign_cookie_cursor *cursor)
{
    size_t len = strlen(name);
    for (;;) {
        /* HAProxy overlooks an empty cookie that ends an element, unless a blank precedes it. */
        if (cursor->at + len + 1 >= cursor->element.len) {
            if (cursor->next_element >= line.len) {
                return (struct template_value){0};
            }
            size_t end = element_end(line, cursor->next_element);
            *cursor = (struct foreign_cookie_cursor){trimmed(line, cursor->next_element, end), 0,
                                                     end + 1};
            continue;
        }
        struct template_value element = cursor->element;
        size_t equals = find(element, cursor->at, "=,;");
        struct template_value own = trimmed(element, cursor->at, equals);
        bool has_value = equals < element.len && element.at[equals] == '=';
        size_t end = has_value ? value_end(element, equals + 1) : equals;
        cursor->at = end + 1;
        if (has_value && own.len == len && memcmp(own.at, name, len) == 0 && *name != '$') {
            return trimmed(element, equals + 1, end);
        }
    }
}

struct template_value foreign_cookie_haproxy(struct template_value line, const char *name)
{
    struct foreign_cookie_cursor cursor = {0};
    struct template_value last = {0};
    for (struct template_value value = foreign_cookie_next(line, name, &cursor); value.at != NULL;
         value = foreign_cookie_next(line, name, &cursor)) {
        last = value;
    }
    return last;
}

struct template_value foreign_cookie_nginx(struct template_value line, const char *name)
{
    size_t len = strlen(name);
    for (size_t at = 0; at + len < line.len; at = skip(line, find(line, at, ",;") + 1, " ")) {
        if (strncasecmp(line.at + at, name, len) != 0) {
            continue;
        }
        at = skip(line, at + len, " ");
        /* nginx consumes this byte even if it is a separator, which hides the next cookie. */
        if (at < line.len && line.at[at++] == '=') {
            at = skip(line, at, " ");
            return (struct template_value){line.at + at, find(line, at, ";") - at};
        }
    }
    return (struct template_value){0};
}
