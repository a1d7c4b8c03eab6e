/*
 * What can be done with any object: identity, packing, unpacking, copying, freeing.
 *
 * Messages live in plain malloc memory throughout, so that one free function serves those that were
 * unpacked, copied, read from JSON or built by hand. Unpacking spends from a budget: bytes of a
 * peer cannot make us allocate more than a fixed multiple of what an object may weigh.
 */
#include "proto/object.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/pem.h"
#include "node/base/work_count.h"
#include "proto/address_list.h"
#include "proto/codec/utf8.h"
#include "proto/compat/lockout.h"
#include "proto/validate/private_keys.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* All allocations of one unpack together, freed ones included. The densest object that
     * validation accepts (labels of a byte each) needs about 15 times its packed size. */
    UNPACK_BUDGET_BYTES = 32 * OBJECT_PACKED_MAX
};

size_t object_id(const struct kind *kind, const Skein__Metadata *metadata,
                 char out[OBJECT_ID_MAX + 1])
{
    int len = 0;
    if (kind->namespaced) {
        len = snprintf(out, OBJECT_ID_MAX + 1, "%s/%s", metadata->namespace_, metadata->name);
    } else {
        len = snprintf(out, OBJECT_ID_MAX + 1, "%s", metadata->name);
    }
    /* Validation bounds both names. */
    ASSERT(len > 0 && len <= OBJECT_ID_MAX);
    return (size_t)len;
}

const char *object_etag(const struct object *object, char ret[OBJECT_ETAG_MAX])
{
    (void)snprintf(ret, OBJECT_ETAG_MAX, "%016" PRIx64 "-%016" PRIx64, object->modified_hlc,
                   object->writer);
    return ret;
}

/* A node splits a large AddressList over several rows. */
static int packed_max(const struct kind *kind)
{
    return kind->descriptor == &skein__address_list__descriptor ? ADDRESS_LIST_BYTES_MAX
                                                                : OBJECT_PACKED_MAX;
}

int object_pack(const struct kind *kind, const ProtobufCMessage *message, uint8_t **ret_bytes,
                size_t *ret_len, struct err_info *err)
{
    ASSERT(message->descriptor == kind->descriptor);

    /* Shallow copies without what is not stored; the parts stay the caller's. */
    struct object_message *bare = mem_dup(message, kind->descriptor->sizeof_message);
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    if (bare->metadata != NULL) {
        metadata = *bare->metadata;
        metadata.resource_version = NULL;
        metadata.created = NULL;
        metadata.modified = NULL;
        metadata.origin = NULL;
        bare->metadata = &metadata;
    }
    bare->status = NULL;
    const struct requirement requirement = object_requirement(kind, message);
    ProtobufCBinaryData packed = lockout_pack(kind, bare, &requirement);
    mem_free(bare);
    if (packed.len > (size_t)packed_max(kind)) {
        mem_wipe(packed.data, packed.len);
        mem_free(packed.data);
        return err_set(err, RC_TOO_BIG, "the %s is %zu bytes packed; at most %d are accepted",
                       kind->name, packed.len, packed_max(kind));
    }
    *ret_bytes = packed.data;
    *ret_len = packed.len;
    return RC_OK;
}

static void *budget_alloc(void *allocator_data, size_t size)
{
    size_t *left = allocator_data;
    if (size > *left) {
        return NULL;
    }
    *left -= size;
    return malloc(size != 0 ? size : 1);
}

static void budget_free(void *allocator_data, void *ptr)
{
    (void)allocator_data; /* what was spent stays spent: it bounds work as well as memory */
    free(ptr);
}

/*
 * What protobuf-c lets through and we do not. Strings may be any bytes to it (a NUL inside cuts
 * them, harmlessly). An unknown field with the number 0, written in two bytes, is taken and packed
 * again in one, which then is refused: it would make an object that can be read once.
 */
static bool is_sound(const ProtobufCMessage *message)
{
    const ProtobufCMessageDescriptor *descriptor = message->descriptor;
    for (unsigned i = 0; i < message->n_unknown_fields; i++) {
        if (message->unknown_fields[i].tag == 0) {
            return false;
        }
    }
    for (unsigned i = 0; i < descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &descriptor->fields[i];
        if (field->type != PROTOBUF_C_TYPE_STRING && field->type != PROTOBUF_C_TYPE_MESSAGE) {
            continue;
        }
        const char *base = (const char *)message;
        size_t count = 1;
        const void *const *items = (const void *const *)(const void *)(base + field->offset);
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            count = *(const size_t *)(const void *)(base + field->quantifier_offset);
            items = *(const void *const *const *)(const void *)(base + field->offset);
        }
        for (size_t j = 0; j < count; j++) {
            if (items[j] == NULL) {
                continue;
            }
            bool good = field->type == PROTOBUF_C_TYPE_STRING
                            ? utf8_is_valid(items[j], strlen(items[j]))
                            : is_sound(items[j]);
            if (!good) {
                return false;
            }
        }
    }
    return true;
}

void object_ensure_spec(struct object_message *object)
{
    if (object->spec == NULL) {
        /* Fields are in the order of their numbers: metadata, spec, status. */
        const ProtobufCMessageDescriptor *descriptor =
            object->base.descriptor->fields[1].descriptor;
        object->spec = mem_new(descriptor->sizeof_message);
        descriptor->message_init(object->spec);
    }
}

/* Everybody who holds an object reads these without asking. */
static bool is_named(const struct kind *kind, const Skein__Metadata *metadata)
{
    if (metadata == NULL || metadata->name == NULL || metadata->name[0] == '\0') {
        return false;
    }
    bool has_namespace = metadata->namespace_ != NULL && metadata->namespace_[0] != '\0';
    size_t len = strlen(metadata->name) + (has_namespace ? strlen(metadata->namespace_) + 1 : 0);
    return has_namespace == kind->namespaced && len <= OBJECT_ID_MAX;
}

static int decode_object(const struct kind *kind, const uint8_t *bytes, size_t len,
                         struct object_message **ret_message, struct err_info *err)
{
    if (len > (size_t)packed_max(kind)) {
        return err_set(err, RC_CORRUPT, "a %s of %zu bytes; at most %d are accepted", kind->name,
                       len, packed_max(kind));
    }
    size_t left = UNPACK_BUDGET_BYTES;
    ProtobufCAllocator allocator = {
        .alloc = budget_alloc, .free = budget_free, .allocator_data = &left};
    ProtobufCMessage *message = protobuf_c_message_unpack(kind->descriptor, &allocator, len, bytes);
    if (message == NULL) {
        return err_set(err, RC_CORRUPT, "%zu bytes are not an encoded %s", len, kind->name);
    }
    if (!is_sound(message)) {
        message_free(message);
        return err_set(err, RC_CORRUPT,
                       "a packed %s has a string that is not UTF-8, or a field numbered 0",
                       kind->name);
    }
    struct object_message *object = (struct object_message *)(void *)message;
    if (!is_named(kind, object->metadata)) {
        message_free(message);
        return err_set(err, RC_CORRUPT, "a packed %s has no name, or a bad one", kind->name);
    }
    object_ensure_spec(object);
    *ret_message = object;
    return RC_OK;
}

/* Replaces a placeholder by the object inside it. An unreadable object leaves it in place. */
static struct object_message *open_placeholder(const struct kind *kind,
                                               struct object_message *stored)
{
    ProtobufCBinaryData packed;
    struct object_message *original = NULL;
    if (!lockout_find_original(&stored->base, &packed) ||
        decode_object(kind, packed.data, packed.len, &original, NULL) != RC_OK) {
        return stored;
    }
    if (lockout_find_original(&original->base, &packed)) { /* no version nests placeholders */
        message_free(&original->base);
        return stored;
    }
    /* An older node that restores the row from a conflict updates only the outer claims. */
    mem_free(original->metadata->claims);
    original->metadata->claims = stored->metadata->claims;
    stored->metadata->claims = NULL;
    message_free(&stored->base);
    return original;
}

int object_unpack(const struct kind *kind, const uint8_t *bytes, size_t len,
                  struct object_message **ret_message, struct err_info *err)
{
    struct object_message *object = NULL;
    len = kind->descriptor == &skein__endpoint__descriptor ? drain_mark_skip(bytes, len) : len;
    int rc = decode_object(kind, bytes, len, &object, err);
    if (rc != RC_OK) {
        return rc;
    }
    object = open_placeholder(kind, object);
    lockout_remove(object);
    struct pem_span key;
    if (pem_find_key((const char *)bytes, len, &key)) {
        private_keys_remove(&object->base, PEM_KEY_EXPOSED);
    }
    *ret_message = object;
    return RC_OK;
}

static bool has_secrets(const ProtobufCMessageDescriptor *descriptor)
{
    for (const struct kind *kind = kinds; kind->name != NULL; kind++) {
        if (kind->secrets != NULL && (kind->descriptor == descriptor ||
                                      kind->descriptor->fields[1].descriptor == descriptor)) {
            return true;
        }
    }
    return false;
}

static void wipe_item(const ProtobufCFieldDescriptor *field, void *item);

/* Every text, not only those that are secret: what is none today may be one tomorrow. */
static void wipe(ProtobufCMessage *message)
{
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        bool is_bytes = field->type == PROTOBUF_C_TYPE_BYTES;
        char *items = (char *)message + field->offset;
        size_t count = 1;
        if (!is_bytes && field->type != PROTOBUF_C_TYPE_STRING &&
            field->type != PROTOBUF_C_TYPE_MESSAGE) {
            continue;
        }
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            count = *(const size_t *)(const void *)((char *)message + field->quantifier_offset);
            items = *(char **)(void *)items;
        }
        for (size_t j = 0; j < count; j++) {
            wipe_item(field, items + j * (is_bytes ? sizeof(ProtobufCBinaryData) : sizeof(void *)));
        }
    }
    for (unsigned i = 0; i < message->n_unknown_fields; i++) {
        mem_wipe(message->unknown_fields[i].data, message->unknown_fields[i].len);
    }
}

/* item: where the message has the pointer, or the bytes. */
static void wipe_item(const ProtobufCFieldDescriptor *field, void *item)
{
    if (field->type == PROTOBUF_C_TYPE_BYTES) {
        const ProtobufCBinaryData *bytes = item;
        mem_wipe(bytes->data, bytes->data != NULL ? bytes->len : 0);
        return;
    }
    void *pointer = *(void **)item;
    if (pointer == NULL || pointer == field->default_value) {
        return;
    }
    if (field->type == PROTOBUF_C_TYPE_STRING) {
        mem_wipe(pointer, strlen(pointer));
    } else {
        wipe(pointer);
    }
}

void message_wipe(ProtobufCMessage *message)
{
    if (has_secrets(message->descriptor)) {
        wipe(message);
    }
}

void message_free(ProtobufCMessage *message)
{
    if (message != NULL) {
        message_wipe(message);
        protobuf_c_message_free_unpacked(message, NULL);
    }
}

size_t message_item_size(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FLOAT:
        return 4;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_DOUBLE:
        return 8;
    case PROTOBUF_C_TYPE_BOOL:
        return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_ENUM:
        return sizeof(int);
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_MESSAGE:
        return sizeof(void *);
    case PROTOBUF_C_TYPE_BYTES:
        return sizeof(ProtobufCBinaryData);
    }
    UNREACHABLE("field type");
}

const void *message_field_values(const ProtobufCMessage *message,
                                 const ProtobufCFieldDescriptor *field, size_t *ret_count)
{
    const void *value = (const char *)message + field->offset;
    const void *quantifier = (const char *)message + field->quantifier_offset;
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        *ret_count = *(const size_t *)quantifier;
        return *(const void *const *)value;
    }
    if (field->type == PROTOBUF_C_TYPE_MESSAGE || field->type == PROTOBUF_C_TYPE_STRING) {
        *ret_count = *(const void *const *)value != NULL;
    } else {
        *ret_count =
            field->label != PROTOBUF_C_LABEL_OPTIONAL || *(const protobuf_c_boolean *)quantifier;
    }
    return value;
}

ProtobufCMessage *message_copy(const ProtobufCMessage *message)
{
    /* By way of the wire: unknown fields come along, and there is no second walk to maintain. */
    size_t len = protobuf_c_message_get_packed_size(message);
    uint8_t *bytes = mem_new(len);
    (void)protobuf_c_message_pack(message, bytes); /* its result is len, by contract */
    ProtobufCMessage *copy = protobuf_c_message_unpack(message->descriptor, NULL, len, bytes);
    if (has_secrets(message->descriptor)) {
        mem_wipe(bytes, len);
    }
    mem_free(bytes);
    ASSERT(copy != NULL);
    return copy;
}

bool messages_differ(const void *a, const void *b)
{
    if (a == b || a == NULL || b == NULL) {
        return a != b;
    }
    size_t len = protobuf_c_message_get_packed_size(a);
    size_t size = len + protobuf_c_message_get_packed_size(b) + 1;
    work_count(100 + 2 * size);
    uint8_t *bytes = mem_new(size);
    bool differ = protobuf_c_message_pack(a, bytes) != protobuf_c_message_pack(b, bytes + len) ||
                  memcmp(bytes, bytes + len, len) != 0;
    mem_wipe(bytes, size); /* they may contain credentials */
    mem_free(bytes);
    return differ;
}
