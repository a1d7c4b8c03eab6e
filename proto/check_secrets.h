/*
 * The credentials among the headers of a health check, in Backends and Settings. They
 * are stored like any other field, because nodes before 0.7 cannot open a sealed Backend. Thread:
 * any.
 */
#ifndef SKEIN_PROTO_CHECK_SECRETS_H
#define SKEIN_PROTO_CHECK_SECRETS_H

#include "proto/object.h"

#include <jansson.h>

/* Replaces them by HEADER_SECRET_HIDDEN in the spec of a document. */
void check_secrets_hide(json_t *spec);

/* Whether the object has any. NULL is accepted. */
bool check_secrets_exist(const ProtobufCMessage *object);

/* Gives each hidden header of `now` the value of that header in `before`. With `replaces_all`, a
 * stated value is replaced too, so that a diff cannot confirm a guess. */
void check_secrets_keep(ProtobufCMessage *now, const ProtobufCMessage *before, bool replaces_all);

/* Returns the name of a header whose hidden value was stored for want of a real one, or NULL. */
const char *check_secrets_find_missing(const Skein__HealthCheck *check);

#endif
