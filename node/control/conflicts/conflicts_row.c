/*
 * Rows of conflicts; see the header.
 */
#include "node/control/conflicts/conflicts_row.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/rows.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Fixed keys: all nodes must come to the same id. */
static const uint64_t id_key0 = 0x636f6e666c696374U;
static const uint64_t id_key1 = 0x6c6f736572206964U;

struct conflict_version conflict_version_of(const struct row *row)
{
    return (struct conflict_version){row->dot, row->hlc, !row_is_live(row)};
}

void conflict_row_id(const struct row *lost, char ret_id[CONFLICT_ID_LEN + 1])
{
    uint64_t words[] = {lost->kind, lost->dot.origin.node, lost->dot.origin.generation,
                        lost->dot.seq};
    uint64_t write = hash_sip64(id_key0, id_key1, words, sizeof(words));
    (void)snprintf(ret_id, CONFLICT_ID_LEN + 1, "%016" PRIx64,
                   hash_sip64(id_key0, write, lost->id, lost->id_len));
}

void conflict_version_put(const struct conflict_version *from, Skein__Rows__ConflictVersion *to)
{
    skein__rows__conflict_version__init(to);
    to->has_node = to->has_generation = to->has_seq = to->has_hlc = true;
    to->node = from->dot.origin.node;
    to->generation = from->dot.origin.generation;
    to->seq = from->dot.seq;
    to->hlc = from->hlc;
    to->has_deleted = from->deleted;
    to->deleted = from->deleted;
}

uint8_t *conflict_row_encode(const struct conflict *conflict, const uint8_t *packed, size_t len,
                             size_t *ret_len)
{
    Skein__Rows__Conflict message;
    Skein__Rows__ConflictVersion lost, won;
    skein__rows__conflict__init(&message);
    conflict_version_put(&conflict->lost, &lost);
    conflict_version_put(&conflict->won, &won);
    message.has_kind = true;
    message.kind = conflict->kind->number;
    message.id = conflict->object;
    message.lost = &lost;
    message.won = &won;
    message.endpoints = unconst(conflict->endpoints);
    message.has_object = packed != NULL && conflict->endpoints == NULL;
    message.has_endpoint_list = packed != NULL && conflict->endpoints != NULL;
    message.object = (ProtobufCBinaryData){.len = len, .data = unconst(packed)};
    message.endpoint_list = message.object;
    *ret_len = skein__rows__conflict__get_packed_size(&message);
    uint8_t *bytes = mem_new(*ret_len);
    (void)skein__rows__conflict__pack(&message, bytes); /* fills *ret_len bytes */
    return bytes;
}

bool conflict_version_get(const Skein__Rows__ConflictVersion *from, struct conflict_version *to)
{
    if (from == NULL) {
        return false;
    }
    *to = (struct conflict_version){
        .dot = {{from->node, from->generation}, from->seq},
        .hlc = from->hlc,
        .deleted = from->deleted,
    };
    return from->node != 0 && from->hlc != 0;
}

static int take(const Skein__Rows__Conflict *message, struct conflict *ret_conflict,
                uint8_t **ret_packed, size_t *ret_len, struct err_info *err)
{
    struct conflict conflict = {.kind = kind_by_number((uint16_t)message->kind)};
    if (message->kind > UINT16_MAX || conflict.kind == NULL) {
        return err_set(err, RC_UNSUPPORTED, "it is of kind %u, which this version does not know",
                       message->kind);
    }
    if (message->id == NULL || message->id[0] == '\0' || strlen(message->id) > OBJECT_ID_MAX ||
        !conflict_version_get(message->lost, &conflict.lost) ||
        !conflict_version_get(message->won, &conflict.won)) {
        return err_set(err, RC_CORRUPT, "it lacks an object or one of its versions");
    }
    size_t id_size = strlen(message->id) + 1;
    size_t summary_size = message->endpoints != NULL ? strlen(message->endpoints) + 1 : 0;
    conflict.object = memcpy(mem_new(id_size + summary_size), message->id, id_size);
    if (message->endpoints != NULL) {
        conflict.endpoints = memcpy(conflict.object + id_size, message->endpoints, summary_size);
    }
    *ret_conflict = conflict;
    if (ret_packed != NULL) {
        ProtobufCBinaryData packed =
            conflict.endpoints != NULL ? message->endpoint_list : message->object;
        bool kept = !conflict.lost.deleted && packed.len > 0;
        *ret_packed = kept ? mem_dup(packed.data, packed.len) : NULL;
        *ret_len = kept ? packed.len : 0;
    }
    return RC_OK;
}

int conflict_row_decode(const uint8_t *value, size_t value_len, struct conflict *ret_conflict,
                        uint8_t **ret_packed, size_t *ret_len, struct err_info *err)
{
    Skein__Rows__Conflict *message = skein__rows__conflict__unpack(NULL, value_len, value);
    if (message == NULL) {
        return err_set(err, RC_CORRUPT, "it is not a valid conflict record");
    }
    int rc = take(message, ret_conflict, ret_packed, ret_len, err);
    if (message->has_object) {
        mem_wipe(message->object.data, message->object.len);
    }
    skein__rows__conflict__free_unpacked(message, NULL);
    return rc;
}
