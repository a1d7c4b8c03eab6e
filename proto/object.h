/*
 * The object model: which kinds exist, and what can be done with any object without knowing its
 * kind.
 *
 * Every kind is one protobuf message with the fields metadata = 1, spec = 2 and status = 3 in this
 * order (proto/objects.proto). Everything else - JSON, YAML, columns, validation by path - derives
 * from the descriptors and from one row per kind in the table of kinds. Thread: pure; an object
 * belongs to the thread that made it.
 */
#ifndef SKEIN_PROTO_OBJECT_H
#define SKEIN_PROTO_OBJECT_H

#include "node/base/defs.h"
#include "node/base/errors.h"
#include "proto/objects.pb-c.h"

struct faults; /* proto/fault.h */

enum {
    OBJECT_ID_MAX = 420,           /* bytes of an id */
    OBJECT_PACKED_MAX = 256 * 1024 /* bytes of a packed object */
};

/* The first members of every generated object message, by construction of objects.proto. */
struct object_message {
    ProtobufCMessage base;
    Skein__Metadata *metadata;
    ProtobufCMessage *spec;
    ProtobufCMessage *status;
};

/* One row per kind. The number is stored and sent: never reuse one. */
struct kind {
    uint16_t number;
    const char *name;   /* "Route" */
    const char *plural; /* "routes": the path segment of the API */
    const char *alias;  /* short name in the CLI, or NULL */
    bool namespaced;
    const ProtobufCMessageDescriptor *descriptor;
    /* Kind-specific checks of a complete message; adds to faults. */
    void (*validate)(const ProtobufCMessage *message, struct faults *faults);
    /* Fields that go in and never come out, "spec.key spec.also[].key"; NULL: none. A kind that has
     * some is sealed at rest and on its way, and its memory is wiped. */
    const char *secrets;
    /* Take secrets that a document leaves out from what is stored, where they still fit; NULL: the
     * kind has none to keep. */
    void (*keep_secrets)(ProtobufCMessage *now, const ProtobufCMessage *before);
    /* For a kind whose objects are sealed only if they have secrets. Returns a copy without them,
     * for nodes that lack the key, or NULL if the object has none. */
    ProtobufCMessage *(*without_secrets)(const ProtobufCMessage *message);
    /* Columns of `skeinctl get`: "HOST=spec.host PATH=spec.path ...". */
    const char *columns;
};

/* An object as a node holds it. */
struct object {
    const struct kind *kind;
    struct object_message *message; /* status is filled by the node, never stored */
    const char *id;                 /* "name" or "namespace/name" */
    uint64_t created_hlc;
    uint64_t modified_hlc;
    uint64_t writer;         /* id of the node that wrote it last */
    uint64_t policy_subject; /* the crash subject of a Policy that is newer than this Route, or 0 */
};

/* Text that changes with every write of an object and is the same on every node. Returns ret. */
enum { OBJECT_ETAG_MAX = 40 };
const char *object_etag(const struct object *object, char ret[OBJECT_ETAG_MAX]);

extern const struct kind kinds[]; /* ends with a row whose name is NULL */

/* By number; by "Route", "routes", "route" or alias, ignoring case. NULL: no such kind. */
const struct kind *kind_by_number(uint16_t number);
const struct kind *kind_by_name(const char *name);

/* The kind that has this field of this message (by its JSON name) among its secrets; NULL: none. */
const struct kind *kind_of_secret(const ProtobufCMessageDescriptor *descriptor, const char *field);

/* "namespace/name" or "name" from metadata that has passed validation, or came out of object_unpack
 * under an id that was sent with it. Returns the length. */
size_t object_id(const struct kind *kind, const Skein__Metadata *metadata,
                 char out[OBJECT_ID_MAX + 1]);

/* Packed form without status and server-set metadata (resourceVersion, created, modified). The
 * memory is the caller's (mem_free). RC_TOO_BIG above OBJECT_PACKED_MAX. */
MUST_CHECK int object_pack(const struct kind *kind, const ProtobufCMessage *message,
                           uint8_t **ret_bytes, size_t *ret_len, struct err_info *err);

/*
 * Bytes from disk or a peer: size-checked, never trusted. RC_CORRUPT. Free with message_free.
 *
 * What comes out has metadata with a name (and a namespace, where the kind has one) and a spec,
 * maybe empty. It is not validated: a peer of another version may have other rules (object_validate
 * tells). Private keys in public fields are replaced with PEM_KEY_EXPOSED.
 */
MUST_CHECK int object_unpack(const struct kind *kind, const uint8_t *bytes, size_t len,
                             struct object_message **ret_message, struct err_info *err);

/* Give it a spec, empty, when it has none. */
void object_ensure_spec(struct object_message *object);

/* Free any message of this unit; NULL is accepted. What a kind with secrets holds (the object, or
 * its spec) is overwritten first. */
void message_free(ProtobufCMessage *message);
/* That alone. */
void message_wipe(ProtobufCMessage *message);

/* Bytes of one item of a field: in the message itself, or in the array of a repeated one. */
size_t message_item_size(ProtobufCType type);

/* Returns the values that are set in a field, as an array: none, one, or those of a list. */
const void *message_field_values(const ProtobufCMessage *message,
                                 const ProtobufCFieldDescriptor *field, size_t *ret_count);

/* A deep copy, unknown fields included. */
ProtobufCMessage *message_copy(const ProtobufCMessage *message);

/* The same in one block of memory, about half as large, for who holds many: no part of it may be
 * freed or grown by itself. Release with message_compact_free; NULL is accepted. */
ProtobufCMessage *message_compact(const ProtobufCMessage *message);
void message_compact_free(ProtobufCMessage *message);

/* Returns whether the message has fields or enum values of a newer version at any depth. They are
 * kept when it is packed again, but JSON cannot express them. See unknown.h. */
bool message_has_unknown(const ProtobufCMessage *message);

/* Copies the unknown fields of `from` into `to`, an edited copy that has lost them. Adds an error
 * for each list element whose fields cannot be kept because the edit changed or removed it.
 * `faults` may be NULL if the message contains no other messages. */
void message_keep_unknown(ProtobufCMessage *to, const ProtobufCMessage *from,
                          struct faults *faults);

/* Compares two messages of one type, including unknown fields. Either may be NULL. */
bool messages_differ(const void *a, const void *b);

#endif
