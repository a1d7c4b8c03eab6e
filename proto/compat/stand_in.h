/*
 * The object that a node uses in place of one that has crashed nodes. It has only the fields that
 * make the original's claims, and counts as unsupported (COMPAT.md), so its routes are closed.
 * It is never stored. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_STAND_IN_H
#define SKEIN_PROTO_COMPAT_STAND_IN_H

#include "proto/object.h"

#define STAND_IN_TEXT                                                                              \
    "is blocked until it is edited or deleted, because it made nodes crash or hang"

/* Copies fields without interpreting them. Release the result with message_compact_free. */
struct object_message *stand_in_new(const struct kind *kind, const struct object_message *original);

bool object_is_stand_in(const ProtobufCMessage *object);

#endif
