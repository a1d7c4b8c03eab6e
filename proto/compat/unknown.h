/*
 * Handles the parts of an object that a newer version wrote and this version does not know: fields,
 * which protobuf-c keeps as raw bytes, and enum values. COMPAT.md has the rules. Thread: pure.
 */
#ifndef SKEIN_PROTO_COMPAT_UNKNOWN_H
#define SKEIN_PROTO_COMPAT_UNKNOWN_H

#include "proto/object.h"

#include <jansson.h>

/* Members that object_to_json adds to a document that cannot show the whole object. */
#define UNKNOWN_FIELDS_KEY   "unknownFields"
#define REQUIRES_VERSION_KEY "requiresVersion"

enum object_support {
    SUPPORT_FULL,
    SUPPORT_IGNORABLE, /* the writer states that this version may ignore the unknown parts */
    SUPPORT_UNKNOWN,   /* there are unknown parts, and the writer says nothing about them */
    SUPPORT_TOO_OLD,   /* the writer states that only a newer version can enforce the object */
};

/* Each function takes the message of a kind, unless its name starts with "message". */
enum object_support object_support(const ProtobufCMessage *object);

/* Returns whether this version must not use the object as if it understood all of it. */
static inline bool object_is_unsupported(const ProtobufCMessage *object)
{
    return object_support(object) >= SUPPORT_UNKNOWN;
}

/* Returns "requires Skein ..." or "has fields ..." (mem_free), or NULL for SUPPORT_FULL. */
char *object_support_text(const ProtobufCMessage *object);

/* Adds UNKNOWN_FIELDS_KEY or REQUIRES_VERSION_KEY to the object's document if it needs one. */
void object_mark_document(const ProtobufCMessage *object, json_t *document);

/*
 * Copies the unknown fields of `stored` (may be NULL) into `edited`, which was read from a document
 * whose UNKNOWN_FIELDS_KEY was `listed`. Adds an error if `stored` does not have those fields, or
 * if the edit changes a list element that has some.
 */
void object_keep_unknown(ProtobufCMessage *edited, const ProtobufCMessage *stored,
                         const json_t *listed, struct faults *faults);

/* Returns a warning (mem_free) if replacing `stored` by `next` loses unknown parts, or NULL. */
char *object_loss_warning(const struct object *stored, const ProtobufCMessage *next);

/* Adds an entry to an empty `diff` if the objects differ in the values of unknown fields. */
void object_diff_unknown(const ProtobufCMessage *before, const ProtobufCMessage *after,
                         json_t *diff);

/* Returns whether any unknown field could hold a secret. */
bool message_may_hide_secrets(const ProtobufCMessage *message);

/* Empties those fields. They stay present, so a node that reads the result still refuses it. */
void message_blank_unknown(ProtobufCMessage *message);

#endif
