/*
 * Completes the error for a value that is not a number, such as `weight: 10%`. The JSON reader
 * reports it, but only validation knows the range of the field. Implemented in fault.c.
 */
#ifndef SKEIN_PROTO_CODEC_RANGE_H
#define SKEIN_PROTO_CODEC_RANGE_H

#include "proto/fault.h"

/* Appends the range to the reader's error for this field (NULL: the current place), if any. */
void fault_add_range(struct faults *faults, const char *field, uint64_t low, uint64_t high);

#endif
