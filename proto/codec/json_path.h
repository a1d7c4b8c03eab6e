/*
 * Reads JSON values by a path of member names, such as "metadata.name".
 *
 * Every function accepts NULL and values of the wrong type, and treats them as absent. Results are
 * borrowed. A dot always separates two names, so read a key that comes from users, such as a label
 * or a host name, with json_object_get.
 * Thread: pure.
 */
#ifndef SKEIN_PROTO_CODEC_JSON_PATH_H
#define SKEIN_PROTO_CODEC_JSON_PATH_H

#include "node/base/defs.h"

#include <jansson.h>

/* Returns NULL if the value is absent. */
json_t *value_at(const json_t *value, const char *path);

/* These return "" if there is no string. */
const char *text_of(const json_t *value);
const char *text_at(const json_t *value, const char *path);

/* Returns fallback, which may be NULL, if there is no string. An empty string is returned as is. */
const char *text_at_or(const json_t *value, const char *path, const char *fallback);

/* An absent string equals "". */
bool text_at_is(const json_t *value, const char *path, const char *text);

/* Returns 0 if there is no integer. */
json_int_t integer_at(const json_t *value, const char *path);

/* Returns the object under one key, which is no path. Creates it if there is no object. */
json_t *value_child(json_t *parent, const char *key);

#endif
