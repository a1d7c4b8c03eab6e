/*
 * Converts between an object and its stored form, which keeps older versions from serving the
 * object without restrictions that they do not know. COMPAT.md describes the form. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_LOCKOUT_H
#define SKEIN_PROTO_COMPAT_LOCKOUT_H

#include "proto/compat/features.h"
#include "proto/object.h"

enum { LOCKOUT_STAMP_FIELD = 13, LOCKOUT_VERSION_MAX = 32 };

/* Returns the stored form (mem_free) of an object that has no status. */
ProtobufCBinaryData lockout_pack(const struct kind *kind, const struct object_message *object,
                                 const struct requirement *requirement);

/* Finds the packed object inside a placeholder, if this version can enforce that object. */
bool lockout_find_original(const ProtobufCMessage *stored, ProtobufCBinaryData *ret_packed);

/* Removes the marks that lockout_pack added for versions older than this one. */
void lockout_remove(struct object_message *object);

/* The stamp names the oldest version that can enforce an object. It is not in the schema. */
bool lockout_is_stamp(const ProtobufCMessage *message, const ProtobufCMessageUnknownField *field);

/* Returns false if the object has no stamp. A malformed stamp reads as a very high version. */
bool lockout_read_stamp(const ProtobufCMessage *object, char ret_version[LOCKOUT_VERSION_MAX]);

static inline bool lockout_excludes_this_version(const char *version)
{
    return version_is_older(SKEIN_VERSION, version);
}

/* ---- drained endpoints ---- */

/*
 * An EndpointDrain drains the Endpoint of the same name. It is an object of its own so that no
 * write of the Endpoint, not even a concurrent one, can undo it.
 *
 * Version 0.2 does not read that kind. The stored form of a drained Endpoint therefore ends with a
 * mark, which 0.2 reads as `state: Drain` and which later versions skip. Pure.
 */

/* Whether the names of this kind have the form BACKEND/ADDRESS. */
static inline bool kind_is_named_by_endpoint(const struct kind *kind)
{
    return kind->descriptor == &skein__endpoint__descriptor ||
           kind->descriptor == &skein__endpoint_drain__descriptor;
}

/* Appends the mark to the packed form of an Endpoint, unless its own state stops new requests. */
void drain_mark_append(const Skein__Endpoint *endpoint, uint8_t **bytes, size_t *len);

/* The length of a stored Endpoint without its mark. */
size_t drain_mark_skip(const uint8_t *bytes, size_t len);

#endif
