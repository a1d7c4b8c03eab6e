/*
 * Shared by json.c and json_read.c only.
 */
#ifndef SKEIN_PROTO_CODEC_JSON_READ_H
#define SKEIN_PROTO_CODEC_JSON_READ_H

#include "node/base/defs.h"

#include <jansson.h>

/* "a string", "a number", ... for texts of faults. */
const char *json_type_name(const json_t *value);

#endif
