/*
 * Kinds share messages, so a few fields have no meaning in some kinds. The API refuses those fields
 * instead of accepting them without effect. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_OFFERED_H
#define SKEIN_PROTO_COMPAT_OFFERED_H

#include "proto/object.h"

struct faults;

/* Add a fault for every field of spec that is set and has no effect in this version. */
void object_check_offered(const struct kind *kind, const ProtobufCMessage *message,
                          struct faults *faults);

#endif
