/*
 * Members of JSON objects that the ACME client keeps in its records.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_FIELDS_H
#define SKEIN_NODE_CONTROL_ACME_FIELDS_H

#include "proto/codec/json_path.h"

#include <string.h>

static inline bool field_exists(const json_t *object, const char *name)
{
    return json_object_get(object, name) != NULL;
}

static inline uint64_t field_number(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static inline void field_set_text(json_t *object, const char *name, const char *text)
{
    (void)json_object_set_new(object, name, json_string(text));
}

static inline void field_set_number(json_t *object, const char *name, uint64_t number)
{
    (void)json_object_set_new(object, name, json_integer((json_int_t)number));
}

#endif
