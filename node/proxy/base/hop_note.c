/*
 * Notes of requests between nodes; see hop_note.h.
 */
#include "node/proxy/base/hop_note.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/proxy/base/hop_header.h"

#include <string.h>

enum { TABLE_DIGITS = 16 };

static const char name[] = "Skein-Forwarded: ";
static const char plain[] = "http";
static const char secure[] = "https";

static size_t put(char *out, size_t at, const char *text, size_t len)
{
    memcpy(out + at, text, len);
    return at + len;
}

static size_t put_addr(char *out, size_t at, const struct addr *addr)
{
    uint8_t bytes[HOP_ADDR_BYTES];
    if (addr->sa.sa_family == AF_UNSPEC) {
        return put(out, at, "- ", 2);
    }
    hop_addr_put(bytes, addr);
    at = (size_t)(hex_encode(bytes, sizeof(bytes), out + at) - out);
    return put(out, at, " ", 1);
}

size_t hop_note_write(char out[HOP_NOTE_MAX], const struct hop_note *note)
{
    size_t at = put(out, 0, name, sizeof(name) - 1);
    if (note->table != 0) {
        out[at++] = '@';
        uint8_t bytes[TABLE_DIGITS / 2];
        put_be(bytes, note->table, sizeof(bytes));
        at = (size_t)(hex_encode(bytes, sizeof(bytes), out + at) - out);
        out[at++] = ' ';
    }
    at = put_addr(out, at, &note->client);
    at = put_addr(out, at, &note->local);
    at = note->secure ? put(out, at, secure, sizeof(secure) - 1)
                      : put(out, at, plain, sizeof(plain) - 1);
    if (note->id_len != 0 && note->id_len <= HOP_NOTE_ID_MAX &&
        h1_is_field_value(note->id, note->id_len)) {
        at = put(out, at, " ", 1);
        at = put(out, at, note->id, note->id_len);
    }
    return put(out, at, "\r\n", 2);
}

/* The next word, which ends at a blank or the end; false: there is none. */
static bool next_word(const char **at, const char *end, const char **ret_word, size_t *ret_len)
{
    if (*at >= end) {
        return false;
    }
    const char *blank = memchr(*at, ' ', (size_t)(end - *at));
    const char *stop = blank != NULL ? blank : end;
    *ret_word = *at;
    *ret_len = (size_t)(stop - *at);
    *at = blank != NULL ? blank + 1 : end;
    return *ret_len != 0;
}

static bool take_addr(const char **at, const char *end, struct addr *ret_addr)
{
    const char *word;
    size_t len;
    uint8_t bytes[HOP_ADDR_BYTES];
    *ret_addr = (struct addr){0};
    if (!next_word(at, end, &word, &len)) {
        return false;
    }
    if (len == 1 && word[0] == '-') {
        return true;
    }
    if (len != 2 * sizeof(bytes) || !hex_decode(word, bytes, sizeof(bytes))) {
        return false;
    }
    hop_addr_take(bytes, ret_addr);
    return true;
}

static bool take_table(const char **at, const char *end, uint64_t *table)
{
    const char *word;
    size_t len;
    if (*at == end || **at != '@') {
        return true;
    }
    if (!next_word(at, end, &word, &len) || len != 1 + TABLE_DIGITS) {
        return false;
    }
    uint8_t bytes[TABLE_DIGITS / 2];
    *table = hex_decode(word + 1, bytes, sizeof(bytes)) ? get_be(bytes, sizeof(bytes)) : 0;
    return *table != 0;
}

int hop_note_read(const struct h1_head *head, const char *bytes, struct hop_note *ret_note)
{
    const struct h1_field *field = h1_find(head, H1_SKEIN_FORWARDED);
    if (field == NULL || h1_find_next(head, field) != NULL) {
        return RC_INVALID;
    }
    const char *at = bytes + field->value.off;
    const char *end = at + field->value.len;
    const char *scheme;
    size_t len;
    struct hop_note note = {0};
    if (!take_table(&at, end, &note.table) || !take_addr(&at, end, &note.client) ||
        !take_addr(&at, end, &note.local) || !next_word(&at, end, &scheme, &len)) {
        return RC_INVALID;
    }
    note.secure = ascii_equals(scheme, len, secure);
    if ((!note.secure && !ascii_equals(scheme, len, plain)) || end - at > HOP_NOTE_ID_MAX) {
        return RC_INVALID;
    }
    note.id = at;
    note.id_len = (size_t)(end - at);
    *ret_note = note;
    return RC_OK;
}
