/*
 * The values of Settings that an import needs, as NEEDS_ANNOTATION lists them. Thread: pure.
 */
#ifndef SKEIN_PROTO_NEEDS_H
#define SKEIN_PROTO_NEEDS_H

#include "node/base/defs.h"

#include <jansson.h>

/* `least` is a number, a duration or "true". The value may be NULL, or written as a string. */
bool need_is_met(const json_t *value, const char *least);

/*
 * Returns the fields that the spec of Settings lacks, as "limits: {uriBytes: 16384}, tls: {...}",
 * or NULL. Release the result with mem_free.
 */
char *needs_patch(const char *needs, const json_t *settings);

#endif
