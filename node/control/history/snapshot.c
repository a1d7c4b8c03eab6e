/*
 * Snapshots are made from unpacked objects, whose public fields hold no private keys.
 */
#include "node/control/history/snapshot.h"

#include "node/base/mem.h"
#include "node/control/cluster/row_seal.h"
#include "proto/codec/json.h"

#include <stdio.h>
#include <string.h>

struct builder {
    Skein__Rows__Snapshot *snapshot;
    struct change_set endpoints; /* the changes that are not merged yet */
    char prefix[OBJECT_ID_MAX + 2];
    size_t bytes;
};

static void append(struct builder *builder, const struct kind *kind, const void *message)
{
    if (message == NULL || builder->bytes > ROW_VALUE_MAX) {
        return;
    }
    struct object_message bare = *(const struct object_message *)message;
    Skein__Metadata metadata = *bare.metadata;
    metadata.claims = NULL;
    bare.metadata = &metadata;
    ProtobufCBinaryData packed = {0};
    if (object_pack(kind, &bare.base, &packed.data, &packed.len, NULL) != RC_OK) {
        builder->bytes = SIZE_MAX;
        return;
    }
    Skein__Rows__Snapshot *snapshot = builder->snapshot;
    if ((snapshot->n_objects & (snapshot->n_objects - 1)) == 0) {
        snapshot->objects =
            mem_grow(snapshot->objects, snapshot->n_objects * 2 + 1, sizeof(packed));
    }
    snapshot->objects[snapshot->n_objects++] = packed;
    builder->bytes += packed.len;
}

/* Appends the changed Endpoints up to `id` (NULL: all). Returns whether `id` was among them. */
static bool merge_changes(struct builder *builder, const char *id)
{
    int order = -1;
    for (struct change_set *rest = &builder->endpoints; order < 0 && rest->count > 0;) {
        order = id != NULL ? strcmp(rest->items->id, id) : -1;
        if (order <= 0) {
            append(builder, rest->items->kind, rest->items->message);
            rest->items++;
            rest->count--;
        }
    }
    return order == 0;
}

static bool merge_endpoint(void *arg, const struct object *object)
{
    struct builder *builder = arg;
    if (strncmp(object->id, builder->prefix, strlen(builder->prefix)) != 0) {
        return false;
    }
    if (!merge_changes(builder, object->id)) {
        append(builder, object->kind, objects_stored(object)->message);
    }
    return builder->bytes <= ROW_VALUE_MAX;
}

static bool has_secrets(const struct kind *kind, const ProtobufCMessage *message)
{
    if (kind->without_secrets == NULL) {
        return kind->secrets != NULL;
    }
    ProtobufCMessage *public_part = kind->without_secrets(message);
    bool has = public_part != NULL;
    message_free(public_part);
    return has;
}

Skein__Rows__Snapshot *snapshot_take(struct objects *objects, struct row_seal *seal,
                                     const struct change_set *changes, const struct kind *kind,
                                     const char *id)
{
    const struct admin_change *change = change_set_find(changes, kind, id);
    const struct object *stored = objects_stored(objects_find(objects, kind, id));
    const ProtobufCMessage *message = stored != NULL ? &stored->message->base : NULL;
    message = change != NULL ? change->message : message;
    if (message == NULL) {
        return NULL;
    }
    Skein__Rows__Snapshot *snapshot = mem_new(sizeof(*snapshot));
    skein__rows__snapshot__init(snapshot);
    struct builder builder = {.snapshot = snapshot};
    append(&builder, kind, message);
    if (snapshot->n_objects > 0 && has_secrets(kind, message)) {
        const struct seal_row owner = {kind->number, id, strlen(id)};
        ProtobufCBinaryData *first = &snapshot->objects[0];
        first->data = row_seal_take(seal, &owner, first->data, &first->len);
        snapshot->has_sealed = snapshot->sealed = true;
    }
    if (kind->descriptor == &skein__backend__descriptor) {
        builder.endpoints = change_set_endpoints(changes, id);
        (void)snprintf(builder.prefix, sizeof(builder.prefix), "%s/", id);
        objects_each(objects, kind_by_name("Endpoint"), builder.prefix, merge_endpoint, &builder);
        (void)merge_changes(&builder, NULL);
    }
    if (builder.bytes > ROW_VALUE_MAX) {
        snapshot_empty(snapshot);
    }
    return snapshot;
}

void snapshot_empty(Skein__Rows__Snapshot *snapshot)
{
    while (snapshot != NULL && snapshot->n_objects > 0) {
        mem_free(snapshot->objects[--snapshot->n_objects].data);
    }
}

static json_t *read_plain(const struct kind *kind, const uint8_t *bytes, size_t len)
{
    struct object_message *message = NULL;
    if (object_unpack(kind, bytes, len, &message, NULL) != RC_OK) {
        return NULL;
    }
    /* A document would lose the fields of a newer version, which may be access rules. */
    json_t *document =
        message_has_unknown(&message->base) ? NULL : object_to_json(kind, &message->base);
    message_free(&message->base);
    return document;
}

static json_t *read_sealed(struct row_seal *seal, const struct kind *kind, const char *id,
                           ProtobufCBinaryData sealed)
{
    const struct seal_row owner = {kind->number, id, strlen(id)};
    struct opened_value plain = row_seal_read(seal, &owner, sealed.data, sealed.len, NULL);
    json_t *document = plain.rc == RC_OK ? read_plain(kind, plain.bytes, plain.len) : NULL;
    secret_free(plain.bytes, plain.len);
    return document;
}

json_t *snapshot_documents(const Skein__Rows__Snapshot *snapshot, struct row_seal *seal,
                           const struct kind *kind, const char *id)
{
    if (snapshot == NULL) {
        return NULL;
    }
    const struct kind *endpoint = kind_by_name("Endpoint");
    json_t *documents = json_array();
    for (size_t i = 0; i < snapshot->n_objects; i++) {
        ProtobufCBinaryData packed = snapshot->objects[i];
        json_t *document = i == 0 && snapshot->sealed
                               ? read_sealed(seal, kind, id, packed)
                               : read_plain(i == 0 ? kind : endpoint, packed.data, packed.len);
        if (json_array_append_new(documents, document) != 0) {
            (void)json_array_clear(documents);
            break;
        }
    }
    return documents;
}
