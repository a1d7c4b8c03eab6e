/*
 * Encodes and decodes endpoint lists. The objects of a list are nearly equal, so they compress to a
 * few bytes each.
 */
#include "node/control/conflicts/list_row.h"

#include "node/base/buf.h"
#include "node/base/mem.h"

#include <string.h>
#include <zstd.h>

enum { SUMMARY_ADDRESSES = 8, SUMMARY_BYTES_MAX = 4000, COMPRESSION_LEVEL = 1 };

bool dots_cover(const struct dot *dots, size_t count, const struct dot *dot)
{
    for (size_t i = 0; i < count; i++) {
        if (origin_compare(dots[i].origin, dot->origin) == 0) {
            return dots[i].seq >= dot->seq;
        }
    }
    return false;
}

/* The data is NULL if the content is too large. */
static ProtobufCBinaryData compress_content(const Skein__Rows__Snapshot *content)
{
    ProtobufCBinaryData frame = {0};
    size_t len = skein__rows__snapshot__get_packed_size(content);
    if (len > CHANGE_SET_BYTES_MAX) {
        return frame;
    }
    uint8_t *plain = mem_new(len + 1);
    (void)skein__rows__snapshot__pack(content, plain);
    size_t capacity = MIN(ZSTD_compressBound(len), (size_t)ROW_VALUE_MAX);
    frame.data = mem_new(capacity);
    frame.len = ZSTD_compress(frame.data, capacity, plain, len, COMPRESSION_LEVEL);
    if (ZSTD_isError(frame.len) != 0) {
        MEM_FREE(frame.data);
    }
    mem_free(plain);
    return frame;
}

uint8_t *list_row_encode(const struct list_header *header, const Skein__Rows__Snapshot *content,
                         size_t *ret_len)
{
    Skein__Rows__EndpointList message = SKEIN__ROWS__ENDPOINT_LIST__INIT;
    Skein__Rows__ConflictVersion versions[ROW_VECTOR_MAX + 1];
    Skein__Rows__ConflictVersion *seen[ROW_VECTOR_MAX];
    message.has_content = true;
    message.content = compress_content(content);
    if (message.content.data == NULL) {
        return NULL;
    }
    for (size_t i = 0; i < header->seen_count; i++) {
        seen[i] = &versions[i];
        conflict_version_put(&(struct conflict_version){.dot = header->seen[i]}, seen[i]);
        seen[i]->has_hlc = false;
    }
    message.seen = seen;
    message.n_seen = header->seen_count;
    if (header->source.hlc != 0) {
        message.source = &versions[ROW_VECTOR_MAX];
        conflict_version_put(&header->source, message.source);
        message.has_merged = message.merged = header->is_merged;
    }
    *ret_len = skein__rows__endpoint_list__get_packed_size(&message);
    uint8_t *value = *ret_len <= LIST_ROW_VALUE_MAX ? mem_new(*ret_len) : NULL;
    if (value != NULL) {
        (void)skein__rows__endpoint_list__pack(&message, value);
    }
    mem_free(message.content.data);
    return value;
}

struct list_header list_row_header(const struct row *row)
{
    struct list_header header = {.source = conflict_version_of(row)};
    Skein__Rows__EndpointList *message =
        row->value_len > 0 ? skein__rows__endpoint_list__unpack(NULL, row->value_len, row->value)
                           : NULL;
    if (message == NULL) {
        return header;
    }
    struct conflict_version version = {0};
    for (size_t i = 0; i < MIN(message->n_seen, (size_t)ROW_VECTOR_MAX); i++) {
        (void)conflict_version_get(message->seen[i], &version); /* these have no time */
        header.seen[header.seen_count++] = version.dot;
    }
    if (conflict_version_get(message->source, &version)) {
        header.source = version;
        header.is_merged = message->merged;
    }
    skein__rows__endpoint_list__free_unpacked(message, NULL);
    return header;
}

Skein__Rows__Snapshot *list_row_content(const uint8_t *value, size_t len)
{
    Skein__Rows__EndpointList *message =
        len > 0 ? skein__rows__endpoint_list__unpack(NULL, len, value) : NULL;
    if (message == NULL) {
        return NULL;
    }
    const ProtobufCBinaryData frame = message->content;
    unsigned long long size = frame.len > 0 ? ZSTD_getFrameContentSize(frame.data, frame.len) : 0;
    Skein__Rows__Snapshot *content = NULL;
    if (size > 0 && size <= CHANGE_SET_BYTES_MAX) { /* the error codes are larger */
        uint8_t *plain = mem_new((size_t)size);
        if (ZSTD_decompress(plain, (size_t)size, frame.data, frame.len) == size) {
            content = skein__rows__snapshot__unpack(NULL, (size_t)size, plain);
        }
        mem_free(plain);
    }
    skein__rows__endpoint_list__free_unpacked(message, NULL);
    return content;
}

bool list_content_equal(const Skein__Rows__Snapshot *a, const Skein__Rows__Snapshot *b)
{
    if (a == NULL || b == NULL) {
        return a == b;
    }
    bool same = a->n_objects == b->n_objects;
    for (size_t i = 0; same && i < a->n_objects; i++) {
        size_t len = a->objects[i].len;
        same = len == b->objects[i].len &&
               (len == 0 || memcmp(a->objects[i].data, b->objects[i].data, len) == 0);
    }
    return same;
}

char *list_content_summary(const Skein__Rows__Snapshot *content)
{
    size_t count = content != NULL && content->n_objects > 0 ? content->n_objects - 1 : 0;
    struct buf text;
    buf_init(&text, SUMMARY_BYTES_MAX);
    for (size_t i = 1; i <= MIN(count, (size_t)SUMMARY_ADDRESSES); i++) {
        struct object_message *message = NULL;
        if (object_unpack(kind_by_name("Endpoint"), content->objects[i].data,
                          content->objects[i].len, &message, NULL) == RC_OK) {
            const char *address = ((const Skein__Endpoint *)(void *)message)->spec->address;
            (void)buf_printf(&text, "%s%s", text.len > 0 ? ", " : "",
                             address != NULL ? address : "?");
            message_free(&message->base);
        }
    }
    if (count > SUMMARY_ADDRESSES) {
        (void)buf_printf(&text, " and %zu more", count - SUMMARY_ADDRESSES);
    }
    char *summary = mem_strdup(text.len > 0 ? text.data : "none");
    buf_deinit(&text);
    return summary;
}
