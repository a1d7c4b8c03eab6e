/*
 * The mark that shows a drain to version 0.2.
 */
#include "proto/compat/endpoint_drain.h"

#include "node/base/mem.h"

#include <string.h>

/*
 * A second `spec` with `state: Drain`, which protobuf merges into the first. The value has a
 * redundant zero byte. No encoder produces that and no string contains it, so an Endpoint without
 * the mark cannot end with these bytes.
 */
static const uint8_t mark[] = {0x12, 0x03, 0x20, 0x81, 0x00};

void drain_mark_append(const Skein__Endpoint *endpoint, uint8_t **bytes, size_t *len)
{
    if (endpoint->spec->state == SKEIN__ENDPOINT_SPEC__STATE__Active) {
        *bytes = mem_grow(*bytes, *len + sizeof(mark), 1);
        memcpy(*bytes + *len, mark, sizeof(mark));
        *len += sizeof(mark);
    }
}

size_t drain_mark_skip(const uint8_t *bytes, size_t len)
{
    bool is_marked =
        len > sizeof(mark) && memcmp(bytes + len - sizeof(mark), mark, sizeof(mark)) == 0;
    return is_marked ? len - sizeof(mark) : len;
}
