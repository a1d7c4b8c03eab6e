/*
 * Finds the regular expressions of an object, and limits what they cost. These limits apply only to
 * writes, so that stored objects keep serving. Thread: any.
 */
#ifndef SKEIN_PROTO_VALIDATE_PATTERNS_H
#define SKEIN_PROTO_VALIDATE_PATTERNS_H

#include "proto/object.h"

/* The cost of all patterns in one request of a namespace token. */
enum { PATTERNS_REQUEST_MIB = 64 };

/* The sum of regex_cost. It compiles nothing, and the object need not be valid. */
uint64_t patterns_cost(const struct object_message *object);

/* Adds an error for the first pattern that is too large, unless `stored` (may be NULL) has it. */
void patterns_check_new(const struct object_message *object, const struct object_message *stored,
                        struct faults *faults);

/* Compiles and discards each pattern, so that a crash is attributed before others inherit it. */
void patterns_try(const ProtobufCMessage *spec);

#endif
