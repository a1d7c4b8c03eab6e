/*
 * Messages in one block of memory; see object.h and compact.h.
 */
#include "proto/compact.h"

#include "node/base/mem.h"

#include <string.h>

/* Is measured first (base is NULL) and filled then, by the same walk. */
struct block {
    char *base;
    size_t used;
    bool may_borrow;
};

/* Returns whether the copy keeps the original pointer to this part. */
static bool block_borrow(const struct block *block, const void *part)
{
    void *frozen = block->may_borrow ? shared_block_of(part) : NULL;
    if (frozen != NULL && block->base != NULL) {
        shared_borrow(block->base, frozen);
    }
    return frozen != NULL;
}

static void *block_put(struct block *block, const void *bytes, size_t len, size_t align)
{
    block->used = (block->used + align - 1) / align * align;
    char *at = block->base != NULL ? block->base + block->used : NULL;
    if (at != NULL && len != 0) {
        memcpy(at, bytes, len);
    }
    block->used += len;
    return at;
}

static void *block_message(struct block *block, const ProtobufCMessage *from);

/* What a pointer in the original leads to; `to` is its place in the copy, NULL while measuring. */
static void block_item(struct block *block, const ProtobufCFieldDescriptor *field, const void *from,
                       void *to)
{
    void *copy = NULL;
    if (field->type == PROTOBUF_C_TYPE_BYTES) {
        const ProtobufCBinaryData *bytes = from;
        copy = block_put(block, bytes->data, bytes->data != NULL ? bytes->len : 0, 1);
        if (to != NULL) {
            ((ProtobufCBinaryData *)to)->data = bytes->data != NULL ? copy : NULL;
        }
        return;
    }
    const void *target = *(const void *const *)from;
    if (target == NULL || target == field->default_value || block_borrow(block, target)) {
        return; /* it was copied with the message */
    }
    copy = field->type == PROTOBUF_C_TYPE_STRING ? block_put(block, target, strlen(target) + 1, 1)
                                                 : block_message(block, target);
    if (to != NULL) {
        *(void **)to = copy;
    }
}

static void block_field(struct block *block, const ProtobufCFieldDescriptor *field,
                        const char *from, char *to)
{
    const char *items = from + field->offset;
    char *copies = to != NULL ? to + field->offset : NULL;
    size_t count = 1;
    size_t size = message_item_size(field->type);
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        count = *(const size_t *)(const void *)(from + field->quantifier_offset);
        items = *(const char *const *)(const void *)items;
        if (count != 0 && block_borrow(block, items)) {
            return;
        }
        char *list = count != 0 ? block_put(block, items, count * size, sizeof(void *)) : NULL;
        if (copies != NULL) {
            *(char **)(void *)copies = list;
        }
        copies = list;
    }
    if (field->type == PROTOBUF_C_TYPE_STRING || field->type == PROTOBUF_C_TYPE_BYTES ||
        field->type == PROTOBUF_C_TYPE_MESSAGE) {
        for (size_t i = 0; i < count; i++) {
            block_item(block, field, items + i * size, copies != NULL ? copies + i * size : NULL);
        }
    }
}

static void *block_message(struct block *block, const ProtobufCMessage *from)
{
    const ProtobufCMessageDescriptor *type = from->descriptor;
    ProtobufCMessage *to = block_put(block, from, type->sizeof_message, sizeof(void *));
    for (unsigned i = 0; i < type->n_fields; i++) {
        block_field(block, &type->fields[i], (const char *)from, (char *)to);
    }
    size_t bytes = from->n_unknown_fields * sizeof(*from->unknown_fields);
    ProtobufCMessageUnknownField *unknown =
        bytes != 0 ? block_put(block, from->unknown_fields, bytes, sizeof(void *)) : NULL;
    for (unsigned i = 0; i < from->n_unknown_fields; i++) {
        const ProtobufCMessageUnknownField *field = &from->unknown_fields[i];
        uint8_t *data = block_put(block, field->data, field->len, 1);
        if (unknown != NULL) {
            unknown[i].data = data;
        }
    }
    if (to != NULL) {
        to->unknown_fields = unknown;
    }
    return to;
}

ProtobufCMessage *message_compact(const ProtobufCMessage *message)
{
    struct block block = {0};
    (void)block_message(&block, message);
    block = (struct block){.base = mem_new(block.used)};
    return block_message(&block, message);
}

void *message_share(const ProtobufCMessage *message)
{
    static struct shared_type messages;
    struct block block = {.may_borrow = true};
    (void)block_message(&block, message);
    block = (struct block){.base = shared_new(&messages, block.used), .may_borrow = true};
    return block_message(&block, message);
}

void message_compact_free(ProtobufCMessage *message)
{
    if (message != NULL) {
        message_wipe(message);
        mem_free(message);
    }
}
