/*
 * The encoding is a format byte, the numbers in network byte order, and the NUL-terminated texts.
 */
#include "node/auth/oidc_record.h"

#include "node/base/buf.h"
#include "node/base/byte_order.h"
#include "node/base/mem.h"

#include <string.h>

enum { FORMAT = 1, HEADER_BYTES = 1 + (OIDC_NUMBERS * 8) };

struct oidc_record *oidc_record_new(const struct oidc_record *from)
{
    uint8_t header[HEADER_BYTES] = {FORMAT};
    for (size_t i = 0; i < OIDC_NUMBERS; i++) {
        put_be64(header + 1 + (i * 8), from->numbers[i]);
    }
    struct buf bytes;
    buf_init(&bytes, SIZE_MAX / 4);
    bytes.wipes = true;
    (void)buf_put(&bytes, header, sizeof(header));
    for (size_t i = 0; i < OIDC_TEXTS; i++) {
        const char *text = from->texts[i] != NULL ? from->texts[i] : "";
        (void)buf_put(&bytes, text, strlen(text) + 1);
    }
    struct oidc_record *record = oidc_record_parse(bytes.data, bytes.len);
    ASSERT(record != NULL);
    buf_deinit(&bytes);
    return record;
}

struct oidc_record *oidc_record_parse(const void *bytes, size_t len)
{
    if (len < HEADER_BYTES || *(const uint8_t *)bytes != FORMAT) {
        return NULL;
    }
    struct oidc_record *record = mem_new(sizeof(*record) + len);
    record->bytes = memcpy(record + 1, bytes, len);
    record->len = len;
    for (size_t i = 0; i < OIDC_NUMBERS; i++) {
        record->numbers[i] = get_be64(record->bytes + 1 + (i * 8));
    }
    for (size_t i = 0, at = HEADER_BYTES; i < OIDC_TEXTS; i++) {
        record->texts[i] = record->bytes + at;
        at += strnlen(record->bytes + at, len - at) + 1;
        if (at > len) {
            oidc_record_free(record);
            return NULL;
        }
    }
    return record;
}

void oidc_record_free(struct oidc_record *record)
{
    if (record != NULL) {
        mem_wipe(record, sizeof(*record) + record->len);
        mem_free(record);
    }
}
