/*
 * Encodes and decodes both alphabets of base64.
 */
#include "node/base/base64.h"

#include "node/base/mem.h"

#include <string.h>

#define SHARED_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

static char *encode(const void *bytes, size_t len, const char *digits)
{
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

char *base64url_encode(const void *bytes, size_t len)
{
    return encode(bytes, len, SHARED_DIGITS "-_");
}

char *base64_encode(const void *bytes, size_t len)
{
    char *text = encode(bytes, len, SHARED_DIGITS "+/");
    memset(text + strlen(text), '=', (3 - len % 3) % 3);
    return text;
}

int base64_value(char digit)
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
    if (digit == '+' || digit == '-') {
        return 62;
    }
    return digit == '/' || digit == '_' ? 63 : -1;
}

/* `symbols` are the accepted digits for 62 and 63. */
static bool decode(const char *text, size_t len, const char *symbols, uint8_t *out, size_t room,
                   size_t *ret_len)
{
    if (len % 4 == 1 || len / 4 * 3 + len % 4 * 3 / 4 > room) {
        return false;
    }
    size_t used = 0;
    uint32_t bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < len; i++) {
        int value = base64_value(text[i]);
        if (value < 0 || (value >= 62 && strchr(symbols, text[i]) == NULL)) {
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

bool base64url_decode(const char *text, size_t len, uint8_t *out, size_t room, size_t *ret_len)
{
    return decode(text, len, "-_", out, room, ret_len);
}

bool base64_decode_strict(const char *text, size_t len, uint8_t *out, size_t room, size_t *ret_len)
{
    return len % 4 == 0 && decode(text, base64_unpadded_len(text, len), "+/", out, room, ret_len);
}

int base64_decode(const char *text, size_t len, uint8_t **ret_bytes, size_t *ret_len)
{
    size_t room = len / 4 * 3 + 3;
    uint8_t *bytes = mem_new(room);
    if (!decode(text, base64_unpadded_len(text, len), "+/-_", bytes, room, ret_len)) {
        mem_free(bytes);
        return RC_INVALID;
    }
    *ret_bytes = bytes;
    return RC_OK;
}
