/*
 * Encodes and strictly decodes base64url.
 */
#include "node/base/base64url.h"

#include "node/base/mem.h"

char *base64url_encode(const void *bytes, size_t len)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    char *text = mem_array(len / 3 + 2, 4);
    size_t used = 0;
    uint32_t bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < len; i++) {
        bits = (bits & 0xff) << 8 | ((const uint8_t *)bytes)[i];
        for (count += 8; count >= 6; count -= 6) {
            text[used++] = digits[bits >> (count - 6) & 63];
        }
    }
    if (count != 0) {
        text[used] = digits[bits << (6 - count) & 63];
    }
    return text;
}

static int digit_value(char digit)
{
    if (digit >= 'A' && digit <= 'Z') {
        return digit - 'A';
    }
    if (digit >= 'a' && digit <= 'z') {
        return digit - 'a' + 26;
    }
    if (digit >= '0' && digit <= '9') {
        return digit - '0' + 52;
    }
    return digit == '-' ? 62 : digit == '_' ? 63 : -1;
}

bool base64url_decode(const char *text, size_t len, uint8_t *out, size_t room, size_t *ret_len)
{
    if (len % 4 == 1 || len / 4 * 3 + len % 4 * 3 / 4 > room) {
        return false;
    }
    size_t used = 0;
    uint32_t bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < len; i++) {
        int value = digit_value(text[i]);
        if (value < 0) {
            return false;
        }
        bits = bits << 6 | (uint32_t)value;
        count += 6;
        if (count >= 8) {
            count -= 8;
            out[used++] = (uint8_t)(bits >> count);
            bits &= (1U << count) - 1;
        }
    }
    if (bits != 0) {
        return false;
    }
    *ret_len = used;
    return true;
}

size_t base64_unpadded_len(const char *text, size_t len)
{
    if (len == 0 || len % 4 != 0 || text[len - 1] != '=') {
        return len;
    }
    return len - (text[len - 2] == '=' ? 2 : 1);
}
