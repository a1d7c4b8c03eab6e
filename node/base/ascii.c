/*
 * ASCII text in protocols; see the header.
 */
#include "node/base/ascii.h"

char *ascii_lower(char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        text[i] = (char)(text[i] >= 'A' && text[i] <= 'Z' ? text[i] | 0x20 : text[i]);
    }
    return text;
}

void ascii_make_printable(char *text)
{
    for (; *text != '\0'; text++) {
        if (*text < ' ' || *text > '~') {
            *text = '?';
        }
    }
}

bool ascii_is_token(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (!ascii_is_alnum(text[i]) && !ascii_is_one_of(text[i], "!#$%&'*+-.^_`|~")) {
            return false;
        }
    }
    return len != 0;
}

int hex_value(char digit)
{
    if (digit >= '0' && digit <= '9') {
        return digit - '0';
    }
    if (digit >= 'a' && digit <= 'f') {
        return digit - 'a' + 10;
    }
    return digit >= 'A' && digit <= 'F' ? digit - 'A' + 10 : -1;
}

char *hex_encode(const void *bytes, size_t len, char *out)
{
    static const char digits[] = "0123456789abcdef";
    for (const uint8_t *byte = bytes; len != 0; len--, byte++) {
        *out++ = digits[*byte >> 4];
        *out++ = digits[*byte & 15];
    }
    return out;
}

bool hex_decode(const char *text, uint8_t *out, size_t len)
{
    /* A digit's value plus 16; 0 for any other byte, including upper case. */
    static const uint8_t values[256] = {
        ['0'] = 16, ['1'] = 17, ['2'] = 18, ['3'] = 19, ['4'] = 20, ['5'] = 21,
        ['6'] = 22, ['7'] = 23, ['8'] = 24, ['9'] = 25, ['a'] = 26, ['b'] = 27,
        ['c'] = 28, ['d'] = 29, ['e'] = 30, ['f'] = 31,
    };
    unsigned valid = 16;
    for (size_t i = 0; i < len; i++) {
        unsigned high = values[(uint8_t)text[2 * i]];
        unsigned low = values[(uint8_t)text[2 * i + 1]];
        valid &= high & low;
        out[i] = (uint8_t)(high << 4 | (low & 15));
    }
    return valid != 0;
}

int64_t decimal_parse(const char *text, size_t len, int64_t max)
{
    int64_t value = 0;
    for (size_t i = 0; i < len; i++) {
        int digit = text[i] - '0';
        if (digit < 0 || digit > 9 || value > max / 10 || value * 10 > max - digit) {
            return -1;
        }
        value = value * 10 + digit;
    }
    return len != 0 ? value : -1;
}
