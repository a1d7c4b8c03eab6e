/*
 * Follows a dotted path through nested JSON objects.
 */
#include "proto/codec/json_path.h"

#include <string.h>

json_t *value_at(const json_t *value, const char *path)
{
    for (const char *dot; (dot = strchr(path, '.')) != NULL; path = dot + 1) {
        value = json_object_getn(value, path, (size_t)(dot - path));
    }
    return json_object_get(value, path);
}

const char *text_of(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

const char *text_at(const json_t *value, const char *path)
{
    return text_of(value_at(value, path));
}

const char *text_at_or(const json_t *value, const char *path, const char *fallback)
{
    const char *text = json_string_value(value_at(value, path));
    return text != NULL ? text : fallback;
}

bool text_at_is(const json_t *value, const char *path, const char *text)
{
    return strcmp(text_at(value, path), text) == 0;
}

json_int_t integer_at(const json_t *value, const char *path)
{
    return json_integer_value(value_at(value, path));
}

json_t *value_child(json_t *parent, const char *key)
{
    if (!json_is_object(json_object_get(parent, key))) {
        (void)json_object_set_new(parent, key, json_object());
    }
    return json_object_get(parent, key);
}
