/*
 * ASCII text in protocols: blanks, case, tokens and numbers. Pure, and safe in signal
 * handlers.
 */
#ifndef SKEIN_NODE_BASE_ASCII_H
#define SKEIN_NODE_BASE_ASCII_H

#include "node/base/defs.h"

#include <string.h>
#include <strings.h>

static inline bool ascii_is_blank(char byte)
{
    return byte == ' ' || byte == '\t';
}

static inline bool ascii_is_alnum(int byte)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') ||
           (byte >= '0' && byte <= '9');
}

/* Unlike strchr, this never finds NUL. */
static inline bool ascii_is_one_of(char byte, const char *set)
{
    return byte != '\0' && strchr(set, byte) != NULL;
}

/* These compare `len` bytes of text, which needs no NUL, with a string. */
static inline bool ascii_equals(const char *text, size_t len, const char *word)
{
    return len == strlen(word) && memcmp(text, word, len) == 0;
}

static inline bool ascii_equals_nocase(const char *text, size_t len, const char *word)
{
    return len == strlen(word) && strncasecmp(text, word, len) == 0;
}

static inline bool ascii_starts_nocase(const char *text, size_t len, const char *prefix)
{
    return len >= strlen(prefix) && strncasecmp(text, prefix, strlen(prefix)) == 0;
}

/* Narrows the text to exclude spaces and tabs at both ends. */
static inline void ascii_trim(const char **text, size_t *len)
{
    for (; *len != 0 && ascii_is_blank(**text); --*len) {
        ++*text;
    }
    while (*len != 0 && ascii_is_blank((*text)[*len - 1])) {
        --*len;
    }
}

/* Edits the text in place, and returns it. */
char *ascii_lower(char *text, size_t len);

/* Replaces every byte that is not printable ASCII by a question mark. */
void ascii_make_printable(char *text);

/* RFC 9110 section 5.6.2. */
bool ascii_is_token(const char *text, size_t len);

/* Accepts both cases. Returns -1 for another byte. */
int hex_value(char digit);

/* Writes 2 * len digits in lower case and no NUL. Returns their end. */
char *hex_encode(const void *bytes, size_t len, char *out);

/* Reads 2 * len bytes. Returns false unless all are digits in lower case. */
MUST_CHECK bool hex_decode(const char *text, uint8_t *out, size_t len);

enum { DECIMAL_DIGITS_MAX = 20 };

/* Writes the digits so that they end before `end`, without a NUL. Returns their start. */
static inline char *decimal_prepend(char *end, uint64_t value)
{
    do {
        *--end = (char)('0' + value % 10);
        value /= 10;
    } while (value != 0);
    return end;
}

/* Returns -1 unless the text is one or more digits whose value is at most `max`. */
int64_t decimal_parse(const char *text, size_t len, int64_t max);

#endif
