/* unit: proto */
/*
 * Packed objects of a peer or a damaged disk: the first byte chooses the kind, the rest is
 * unpacked. What unpacks can be shown, checked, brought to canonical form and packed again.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/compat/lockout.h"
#include "proto/compat/unknown.h"
#include "proto/fault.h"
#include "proto/validate/validate.h"

#include <string.h>

static void check_json(const struct kind *kind, const ProtobufCMessage *message)
{
    struct faults faults;
    faults_init(&faults);
    json_t *value = message_to_json(message);
    char *text = json_text(value, 2);
    mem_free(text);
    ProtobufCMessage *back = message_from_json(kind->descriptor, value, &faults);
    /* Not all of it reads back: a value of an enum may have no name, a string may be unset. */
    if (!faults_any(&faults)) {
        /* Reading trims strings, so only what has been read once must stay the same. */
        json_t *trimmed = message_to_json(back);
        ProtobufCMessage *reread = message_from_json(kind->descriptor, trimmed, &faults);
        json_t *again = message_to_json(reread);
        ASSERT(!faults_any(&faults) && json_equal(trimmed, again));
        json_decref(again);
        json_decref(trimmed);
        message_free(reread);
    }
    message_keep_unknown(back, message, &faults);
    message_free(back);
    json_decref(value);
    faults_deinit(&faults);
}

/* In one block it is the same, to the byte. */
static void check_compact(const ProtobufCMessage *message)
{
    ProtobufCMessage *compact = message_compact(message);
    size_t len = protobuf_c_message_get_packed_size(message);
    ASSERT(protobuf_c_message_get_packed_size(compact) == len);
    uint8_t *bytes = mem_new(2 * len + 1);
    (void)protobuf_c_message_pack(message, bytes);
    (void)protobuf_c_message_pack(compact, bytes + len);
    ASSERT(memcmp(bytes, bytes + len, len) == 0);
    mem_free(bytes);
    message_compact_free(compact);
}

/* An object that this version must refuse stays so in every form that a node stores. */
static void check_stored_forms(const struct kind *kind, const struct object_message *object)
{
    bool is_unsupported = object_is_unsupported(&object->base);
    char *text = object_support_text(&object->base);
    ASSERT(!is_unsupported || text != NULL);
    mem_free(text);
    ProtobufCMessage *public_part =
        kind->without_secrets != NULL ? kind->without_secrets(&object->base) : NULL;
    ASSERT(public_part == NULL || object_is_unsupported(public_part) == is_unsupported);
    message_free(public_part);
    for (int is_newer = 0; is_newer < 2; is_newer++) {
        const struct requirement need = {is_newer ? "99.0.0" : SKEIN_VERSION, true, EXTENT_PATH};
        ProtobufCBinaryData stored = lockout_pack(kind, object, &need);
        struct object_message *loaded = NULL;
        if (object_unpack(kind, stored.data, stored.len, &loaded, NULL) == RC_OK) {
            ASSERT(!is_unsupported || object_is_unsupported(&loaded->base));
            message_free(&loaded->base);
        }
        mem_free(stored.data);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const struct kind *kind = len != 0 ? kind_by_number((uint16_t)(data[0] % 12 + 1)) : NULL;
    struct object_message *object = NULL;
    if (kind == NULL || object_unpack(kind, data + 1, len - 1, &object, NULL) != RC_OK) {
        return 0;
    }
    message_free(object->status); /* as the table of objects does */
    object->status = NULL;
    check_stored_forms(kind, object);
    check_compact(&object->base);
    check_json(kind, &object->base);

    struct faults faults;
    faults_init(&faults);
    object_normalise(kind, &object->base);
    object_validate(kind, &object->base, &faults);
    char id[OBJECT_ID_MAX + 1];
    if (!faults_any(&faults)) {
        ASSERT(object_id(kind, object->metadata, id) == strlen(id));
    }
    faults_deinit(&faults);

    ProtobufCMessage *copy = message_copy(&object->base);
    ASSERT(message_has_unknown(copy) == message_has_unknown(&object->base));
    uint8_t *bytes = NULL;
    size_t packed = 0;
    if (object_pack(kind, copy, &bytes, &packed, NULL) == RC_OK) {
        struct object_message *again = NULL;
        ASSERT(object_unpack(kind, bytes, packed, &again, NULL) == RC_OK);
        message_free(&again->base);
        mem_free(bytes);
    }
    message_free(copy);
    message_free(&object->base);
    return 0;
}
