/* unit: node_control */
/*
 * Rows of endpoint lists, through protobuf-c and Zstandard. What is decoded survives encoding.
 *
 * Each input is tried as a row's value and as its uncompressed content, because mutations of a
 * compressed frame rarely reach the objects inside.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/conflicts/list_row.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct list_header header_of(const uint8_t *value, size_t len)
{
    const struct row row = {.kind = LIST_ROW_KIND, .value = value, .value_len = (uint32_t)len};
    struct list_header header = list_row_header(&row);
    ASSERT(header.seen_count <= ROW_VECTOR_MAX);
    return header;
}

/* Frees the content. */
static void check_content(const struct list_header *header, Skein__Rows__Snapshot *content)
{
    char *summary = list_content_summary(content);
    ASSERT(summary[0] != '\0');
    mem_free(summary);
    if (content == NULL) {
        return;
    }
    /* A node encodes only the objects. protobuf-c cannot read back every unknown field. */
    Skein__Rows__Snapshot known = SKEIN__ROWS__SNAPSHOT__INIT;
    known.objects = content->objects;
    known.n_objects = content->n_objects;
    size_t len = 0;
    uint8_t *value = content->n_objects > 0 ? list_row_encode(header, &known, &len) : NULL;
    if (value != NULL) {
        Skein__Rows__Snapshot *decoded = list_row_content(value, len);
        ASSERT(list_content_equal(content, decoded));
        struct list_header again = header_of(value, len);
        ASSERT(again.seen_count == header->seen_count && again.source.hlc == header->source.hlc);
        skein__rows__snapshot__free_unpacked(decoded, NULL);
        mem_free(value);
    }
    skein__rows__snapshot__free_unpacked(content, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct list_header header = header_of(data, size);
    check_content(&header, list_row_content(data, size));
    check_content(&header, skein__rows__snapshot__unpack(NULL, size, data));
    return 0;
}
