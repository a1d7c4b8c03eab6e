/*
 * Decodes and escapes paths; see uri_decoded.h.
 */
#include "node/http/uri_decoded.h"

#include "node/base/url.h"
#include "node/http/uri.h"

#include <string.h>

int uri_path_decode(const char *path, size_t len, char *out, size_t *ret_len)
{
    if (len == 0 || path[0] != '/' || memchr(path, '\0', len) != NULL ||
        uri_decode(path, len, false, out, len, &len) != RC_OK) {
        return RC_INVALID;
    }
    size_t kept = 0;
    size_t size = 0; /* of a segment with its leading slash */
    for (size_t at = 0; at < len; at += size) {
        const char *next = memchr(out + at + 1, '/', len - at - 1);
        size = next != NULL ? (size_t)(next - out) - at : len - at;
        if (size > 3 || memcmp(out + at, "/..", size) != 0) {
            memmove(out + kept, out + at, size);
            kept += size;
            continue;
        }
        if (size == 3) {
            if (kept == 0) {
                return RC_INVALID;
            }
            kept = (size_t)((const char *)memrchr(out, '/', kept) - out);
        }
        if (next == NULL) {
            out[kept++] = '/';
        }
    }
    *ret_len = kept;
    return RC_OK;
}

static bool needs_escape(char byte, enum uri_text kind)
{
    unsigned char value = (unsigned char)byte;
    if (value <= ' ' || value == 0x7f || byte == '?' || byte == '#') {
        return true;
    }
    if (kind == URI_TEXT_IN_QUERY) {
        return byte == '&' || byte == '+' || byte == ';';
    }
    return kind == URI_TEXT_DECODED && (value > 0x7f || strchr("\"%<>\\^`{|}", byte) != NULL);
}

void uri_path_escape(struct buf *text, size_t start, size_t end, enum uri_text kind)
{
    size_t growth = 0;
    for (size_t i = start; i < end; i++) {
        growth += needs_escape(text->data[i], kind) ? 2 : 0;
    }
    if (growth == 0) {
        return;
    }
    if (buf_reserve(text, growth) == NULL) {
        text->len = start;
        text->data[start] = '\0';
        return;
    }
    char *to = text->data + end + growth;
    memmove(to, text->data + end, text->len - end);
    for (size_t i = end; i > start; i--) {
        char byte = text->data[i - 1];
        if (needs_escape(byte, kind)) {
            to = url_write_escape(byte, to - 3);
        } else {
            *--to = byte;
        }
    }
    buf_grow(text, growth);
}
