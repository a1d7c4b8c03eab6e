/*
 * Shorthands that change JSON values.
 */
#ifndef SKEIN_ADMIN_KUBE_VALUE_H
#define SKEIN_ADMIN_KUBE_VALUE_H

#include "proto/codec/json_path.h"

#include <string.h>

/* Takes the reference to value. */
static inline void value_replace(json_t **slot, json_t *value)
{
    json_decref(*slot);
    *slot = value;
}

/* The member that is an object, created if it is absent. */
static inline json_t *value_child(json_t *parent, const char *key)
{
    if (!json_is_object(json_object_get(parent, key))) {
        json_object_set_new(parent, key, json_object());
    }
    return json_object_get(parent, key);
}

#endif
