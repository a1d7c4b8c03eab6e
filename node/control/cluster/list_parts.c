/*
 * A reference is a format byte, the write's random id, the length of the packed networks and their
 * digest. Parts are named by the write and not by the digest, so that the deletion of an unused
 * part cannot hit a concurrent write of the same networks.
 */
#include "node/control/cluster/list_parts.h"

#include "node/base/byte_order.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/control/module/row_kinds.h"
#include "proto/address_list.h"
#include "proto/compat/unknown.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    REFERENCE_FORMAT = 2,
    WRITE_AT = 1,
    LENGTH_AT = 9,
    DIGEST_AT = 13,
    DIGEST_LEN = 32,
    REFERENCE_BYTES = DIGEST_AT + DIGEST_LEN,
    PART_BYTES = 192 * 1024,
    WRITE_DIGITS = 16,
    SUFFIX_LEN = 1 + WRITE_DIGITS + 1 + 2,
};

static const char *part_id(const char *list, uint64_t write, size_t offset,
                           char out[ROW_ID_MAX + 1])
{
    (void)snprintf(out, ROW_ID_MAX + 1, "%s/%016" PRIx64 "/%02zx", list, write,
                   offset / PART_BYTES);
    return out;
}

/* Returns NULL if the message has no reference. */
static const uint8_t *reference_of(const void *message)
{
    const Skein__AddressListSpec *spec = address_list_spec(message);
    return spec != NULL && spec->has_packed && spec->packed.len == REFERENCE_BYTES &&
                   spec->packed.data[0] == REFERENCE_FORMAT
               ? spec->packed.data
               : NULL;
}

bool list_needs_parts(const ProtobufCMessage *message)
{
    const Skein__AddressListSpec *spec = address_list_spec(message);
    return spec != NULL && spec->has_packed && spec->packed.len > REFERENCE_BYTES &&
           protobuf_c_message_get_packed_size(message) > PART_BYTES;
}

ProtobufCMessage *list_parts_split(const ProtobufCMessage *message, const char *id,
                                   void (*add)(void *arg, const struct gossip_change *part),
                                   void *arg)
{
    Skein__AddressList list = *(const Skein__AddressList *)(const void *)message;
    Skein__AddressListSpec spec = *list.spec;
    uint64_t write = rng_secret_u64();
    for (size_t offset = 0; offset < spec.packed.len; offset += PART_BYTES) {
        char name[ROW_ID_MAX + 1];
        struct gossip_change part = {
            .kind = LIST_PART_ROW_KIND,
            .id = part_id(id, write, offset, name),
            .value = spec.packed.data + offset,
            .value_len = MIN(spec.packed.len - offset, (size_t)PART_BYTES),
        };
        part.id_len = strlen(name);
        add(arg, &part);
    }
    uint8_t reference[REFERENCE_BYTES] = {REFERENCE_FORMAT};
    char *digest = address_list_digest(spec.packed);
    put_be64(reference + WRITE_AT, write);
    put_be32(reference + LENGTH_AT, (uint32_t)spec.packed.len);
    memcpy(reference + DIGEST_AT, digest, DIGEST_LEN);
    mem_free(digest);
    spec.packed = (ProtobufCBinaryData){sizeof(reference), reference};
    spec.digest = unconst(ADDRESS_LIST_UNAVAILABLE);
    list.spec = &spec;
    return message_copy(&list.base);
}

void list_parts_join(struct object_message *message, const char *id, row_finder find, void *ctx)
{
    const uint8_t *reference = reference_of(message);
    size_t len = reference != NULL ? get_be32(reference + LENGTH_AT) : 0;
    if (len == 0 || len > ADDRESS_LIST_BYTES_MAX || find == NULL) {
        return;
    }
    ProtobufCBinaryData packed = {0, mem_grow(NULL, len, 1)};
    while (packed.len < len) {
        char name[ROW_ID_MAX + 1];
        const struct row *part = find(
            ctx, LIST_PART_ROW_KIND, part_id(id, get_be64(reference + WRITE_AT), packed.len, name));
        if (part == NULL || part->value_len != MIN(len - packed.len, (size_t)PART_BYTES)) {
            mem_free(packed.data);
            return;
        }
        memcpy(packed.data + packed.len, part->value, part->value_len);
        packed.len += part->value_len;
    }
    char *digest = address_list_digest(packed);
    if (memcmp(digest, reference + DIGEST_AT, DIGEST_LEN) != 0) {
        mem_free(digest);
        mem_free(packed.data);
        return;
    }
    Skein__AddressListSpec *spec = (void *)message->spec;
    mem_free(spec->digest);
    mem_free(spec->packed.data);
    spec->digest = digest;
    spec->packed = packed;
}

bool list_part_owner(const struct row *part, char ret_id[ROW_ID_MAX + 1])
{
    if (part->id_len <= SUFFIX_LEN) {
        return false;
    }
    (void)snprintf(ret_id, ROW_ID_MAX + 1, "%.*s", part->id_len - SUFFIX_LEN, part->id);
    return true;
}

/* Only a later version of the list is evidence. A node that has lost the list's row, or cannot read
 * it, deletes nothing. */
bool list_part_is_unused(const struct row *part, const struct row *list)
{
    if (list == NULL || list->hlc <= part->hlc || part->id_len <= SUFFIX_LEN) {
        return false;
    }
    if ((list->flags & ROW_TOMBSTONE) != 0) {
        return true;
    }
    struct object_message *message = NULL;
    if (object_unpack(kind_by_name("AddressList"), list->value, list->value_len, &message, NULL) !=
        RC_OK) {
        return false;
    }
    const uint8_t *reference = reference_of(message);
    char write[WRITE_DIGITS + 1] = "";
    if (reference != NULL) {
        (void)snprintf(write, sizeof(write), "%016" PRIx64, get_be64(reference + WRITE_AT));
    }
    bool is_unused = !object_is_unsupported(&message->base) &&
                     memcmp(part->id + part->id_len - SUFFIX_LEN + 1, write, WRITE_DIGITS) != 0;
    message_free(&message->base);
    return is_unused;
}
