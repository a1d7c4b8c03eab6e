/*
 * Records the lines of values, and follows the path of an error to its value.
 */
#include "proto/codec/internal.h"

#include "node/base/mem.h"

#include <stdlib.h>
#include <string.h>

size_t value_lines_open(struct value_lines *lines, size_t line)
{
    if (lines == NULL) {
        return 0;
    }
    if ((lines->count & (lines->count - 1)) == 0) {
        lines->items = mem_grow(lines->items, lines->count * 2 + 1, sizeof(*lines->items));
    }
    lines->items[lines->count] = (struct value_line){.line = (uint32_t)line};
    return lines->count++;
}

void value_lines_close(struct value_lines *lines, size_t number)
{
    if (lines != NULL) {
        lines->items[number].end = (uint32_t)lines->count;
    }
}

struct json_cursor {
    const char *at;
    const char *end;
    size_t line;
};

/* Skips white space and separators. Returns the next byte, or NUL at the end. */
static char next_token(struct json_cursor *cursor)
{
    for (; cursor->at < cursor->end && strchr(" \t\r\n,:", *cursor->at) != NULL; cursor->at++) {
        cursor->line += *cursor->at == '\n';
    }
    return (char)(cursor->at < cursor->end ? *cursor->at : '\0');
}

static void skip_scalar(struct json_cursor *cursor)
{
    bool quoted = *cursor->at++ == '"';
    while (cursor->at < cursor->end && strchr(quoted ? "\"" : " \t\r\n,]}", *cursor->at) == NULL) {
        cursor->at += *cursor->at == '\\' ? 2 : 1;
    }
    cursor->at += quoted;
}

static void scan_value(struct value_lines *lines, struct json_cursor *cursor, size_t line)
{
    size_t number = value_lines_open(lines, line);
    char first = next_token(cursor);
    if (first == '{' || first == '[') {
        cursor->at++;
        while (strchr("]}", next_token(cursor)) == NULL) {
            size_t item_line = cursor->line;
            if (first == '{') {
                skip_scalar(cursor);
            }
            scan_value(lines, cursor, item_line);
        }
        cursor->at++;
    } else {
        skip_scalar(cursor);
    }
    value_lines_close(lines, number);
}

void value_lines_scan_json(struct value_lines *lines, const char *text, size_t len)
{
    struct json_cursor cursor = {.at = text, .end = text + len, .line = 1};
    (void)next_token(&cursor);
    scan_value(lines, &cursor, cursor.line);
}

/* Takes one step of the path. Returns the child and its position, or NULL if there is none. */
static const json_t *find_child(const json_t *value, const char **path, size_t *ret_position)
{
    const char *at = *path + (**path == '.');
    bool quoted = strncmp(at, "[\"", 2) == 0;
    if (*at == '[' && !quoted) {
        char *end = NULL;
        *ret_position = strtoul(at + 1, &end, 10);
        *path = end + (*end == ']');
        return json_array_get(value, *ret_position);
    }
    at += quoted ? 2 : 0;
    const char *end = quoted ? strstr(at, "\"]") : at + strcspn(at, ".[");
    const json_t *child = end != NULL ? json_object_getn(value, at, (size_t)(end - at)) : NULL;
    if (child == NULL) {
        return NULL;
    }
    *path = end + (quoted ? 2 : 0);
    *ret_position = 0;
    for (void *member = json_object_iter(unconst(value));
         json_object_iter_key_len(member) != (size_t)(end - at) ||
         memcmp(json_object_iter_key(member), at, (size_t)(end - at)) != 0;
         member = json_object_iter_next(unconst(value), member)) {
        ++*ret_position;
    }
    return child;
}

size_t value_lines_find(const struct value_lines *lines, size_t number, const json_t *value,
                        const char *path)
{
    size_t position = 0;
    while (*path != '\0' && (value = find_child(value, &path, &position)) != NULL) {
        size_t child = number + 1;
        for (; position > 0 && child < lines->items[number].end; position--) {
            child = lines->items[child].end;
        }
        if (child >= lines->items[number].end) {
            break; /* the value comes from an alias or a merge key */
        }
        number = child;
    }
    return number;
}
