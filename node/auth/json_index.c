/*
 * Builds and searches the index of a JSON text. The parser does not recurse, so its cost is linear
 * at any depth.
 */
#include "node/auth/json_index.h"

#include "node/base/ascii.h"
#include "node/base/errors.h"
#include "node/base/mem.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { UTF8_BYTES_MAX = 4 };

static const char escape_names[] = "\"\\/bfnrt";
static const char escape_values[] = "\"\\/\b\f\n\r\t";

struct json_scanner {
    const char *at;
    const char *end;
    struct json_node *nodes;
    size_t count;
    size_t open; /* the innermost open container, whose `count` holds its parent until it closes */
};

static bool take(struct json_scanner *scanner, const char *set)
{
    bool found = scanner->at < scanner->end && ascii_is_one_of(*scanner->at, set);
    scanner->at += found;
    return found;
}

static bool take_run(struct json_scanner *scanner, const char *set)
{
    bool found = false;
    while (take(scanner, set)) {
        found = true;
    }
    return found;
}

static void skip_space(struct json_scanner *scanner)
{
    (void)take_run(scanner, " \t\r\n");
}

static bool take_word(struct json_scanner *scanner, const char *word)
{
    size_t len = strlen(word);
    bool found = (size_t)(scanner->end - scanner->at) >= len && memcmp(scanner->at, word, len) == 0;
    scanner->at += found ? len : 0;
    return found;
}

static bool take_number(struct json_scanner *scanner)
{
    static const char digits[] = "0123456789";
    (void)take(scanner, "-");
    if ((!take(scanner, "0") && !take_run(scanner, digits)) ||
        (take(scanner, ".") && !take_run(scanner, digits))) {
        return false;
    }
    if (!take(scanner, "eE")) {
        return true;
    }
    (void)take(scanner, "+-");
    return take_run(scanner, digits);
}

static bool is_surrogate(uint32_t code)
{
    return code >= 0xd800 && code <= 0xdfff;
}

/* Takes the continuation bytes of a UTF-8 sequence (RFC 3629). */
static bool take_utf8(struct json_scanner *scanner, unsigned char lead)
{
    static const uint32_t smallest[] = {0, 0x80, 0x800, 0x10000};
    unsigned more = lead >= 0xf0 ? 3 : lead >= 0xe0 ? 2 : 1;
    uint32_t code = lead & (0x3fU >> more);
    for (unsigned i = 0; i < more; i++) {
        if (scanner->at == scanner->end || (*scanner->at & 0xc0) != 0x80) {
            return false;
        }
        code = code << 6 | (uint32_t)(*scanner->at++ & 0x3f);
    }
    return lead >= 0xc2 && lead <= 0xf4 && code >= smallest[more] && code <= 0x10ffff &&
           !is_surrogate(code);
}

static bool take_escape(struct json_scanner *scanner)
{
    if (!take(scanner, "u")) {
        return take(scanner, escape_names);
    }
    bool valid = true;
    for (int i = 0; i < 4 && valid; i++) {
        valid = take(scanner, "0123456789abcdefABCDEF");
    }
    return valid;
}

/* The opening quote has been taken. */
static bool take_string(struct json_scanner *scanner)
{
    while (scanner->at < scanner->end) {
        unsigned char byte = (unsigned char)*scanner->at++;
        if (byte == '"') {
            return true;
        }
        if (byte < ' ' || (byte == '\\' && !take_escape(scanner)) ||
            (byte >= 0x80 && !take_utf8(scanner, byte))) {
            return false;
        }
    }
    return false;
}

/* Takes a scalar or the opening bracket of a container, and the whitespace around it. */
static bool take_node(struct json_scanner *scanner)
{
    skip_space(scanner);
    struct json_node node = {.at = scanner->at, .count = 1};
    if (take(scanner, "{[")) {
        node.count = scanner->open;
        scanner->open = scanner->count;
    } else if (take(scanner, "\"") ? !take_string(scanner)
                                   : !take_word(scanner, "true") && !take_word(scanner, "false") &&
                                         !take_word(scanner, "null") && !take_number(scanner)) {
        return false;
    }
    node.len = (size_t)(scanner->at - node.at);
    scanner->nodes[scanner->count++] = node;
    skip_space(scanner);
    return true;
}

/* Takes the next element or member of the open container, or its closing bracket. */
static bool take_item(struct json_scanner *scanner)
{
    size_t index = scanner->open;
    struct json_node *container = &scanner->nodes[index];
    bool is_object = json_node_is(container, '{');
    if (take(scanner, is_object ? "}" : "]")) {
        scanner->open = container->count;
        container->count = scanner->count - index;
        container->len = (size_t)(scanner->at - container->at);
        skip_space(scanner);
        return true;
    }
    if (scanner->count != index + 1 && !take(scanner, ",")) {
        return false;
    }
    if (is_object &&
        !(take_node(scanner) && json_node_is(&scanner->nodes[scanner->count - 1], '"') &&
          take(scanner, ":"))) {
        return false;
    }
    return take_node(scanner);
}

struct json_node *json_index_new(const char *text, size_t len)
{
    size_t nodes_max = 1; /* every node but the root follows one of these characters */
    for (size_t i = 0; i < len; i++) {
        nodes_max += text[i] == '{' || text[i] == '[' || text[i] == ',' || text[i] == ':';
    }
    struct json_scanner scanner = {
        .at = text,
        .end = text + len,
        .nodes = mem_array(nodes_max, sizeof(struct json_node)),
        .open = SIZE_MAX,
    };
    bool valid = take_node(&scanner) && json_node_is(scanner.nodes, '{');
    while (valid && scanner.open != SIZE_MAX) {
        valid = take_item(&scanner);
    }
    if (!valid || scanner.at != scanner.end) {
        MEM_FREE(scanner.nodes);
    }
    return scanner.nodes;
}

/* ---- values ---- */

static uint32_t read_hex(const char *at)
{
    const char digits[] = {at[0], at[1], at[2], at[3], '\0'};
    return (uint32_t)strtoul(digits, NULL, 16);
}

/* Decodes one byte or escape of a checked string. Returns 0 for an unpaired surrogate. */
static size_t decode_next(const char **cursor, char out[UTF8_BYTES_MAX])
{
    const char *at = *cursor;
    if (at[0] != '\\' || at[1] != 'u') {
        bool escaped = at[0] == '\\';
        out[0] = *(escaped ? &escape_values[strchr(escape_names, at[1]) - escape_names] : at);
        *cursor += escaped ? 2 : 1;
        return 1;
    }
    uint32_t code = read_hex(at + 2);
    *cursor += 6;
    if (code >> 10 == 0xd800 >> 10 && at[6] == '\\' && at[7] == 'u' &&
        read_hex(at + 8) >> 10 == 0xdc00 >> 10) {
        code = 0x10000 + ((code & 0x3ff) << 10 | (read_hex(at + 8) & 0x3ff));
        *cursor += 6;
    }
    if (is_surrogate(code)) {
        return 0;
    }
    static const uint8_t leads[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = len - 1; i > 0; i--, code >>= 6) {
        out[i] = (char)(0x80 | (code & 0x3f));
    }
    out[0] = (char)(leads[len] | code);
    return len;
}

bool json_node_equals(const struct json_node *node, const char *text, size_t len)
{
    if (!json_node_is(node, '"') || node->len - 2 < len) {
        return false;
    }
    size_t matched = 0;
    for (const char *at = node->at + 1; *at != '"';) {
        char bytes[UTF8_BYTES_MAX];
        size_t count = decode_next(&at, bytes);
        if (count == 0 || count > len - matched || memcmp(bytes, text + matched, count) != 0) {
            return false;
        }
        matched += count;
    }
    return matched == len;
}

bool json_node_is_text(const struct json_node *node, const char *text)
{
    return json_node_equals(node, text, strlen(text));
}

bool json_node_lists(const struct json_node *list, const char *text)
{
    bool found = false;
    for (const struct json_node *at = NULL; !found && (at = json_node_next(list, at)) != NULL;) {
        found = json_node_is_text(at, text);
    }
    return found;
}

const struct json_node *json_node_next(const struct json_node *array,
                                       const struct json_node *previous)
{
    if (!json_node_is(array, '[')) {
        return NULL;
    }
    const struct json_node *next = previous != NULL ? previous + previous->count : array + 1;
    return next < array + array->count ? next : NULL;
}

const struct json_node *json_node_member(const struct json_node *object, const char *name,
                                         size_t len, bool *duplicate)
{
    const struct json_node *found = NULL;
    for (size_t i = 1; json_node_is(object, '{') && i < object->count;
         i += 1 + object[i + 1].count) {
        if (!json_node_equals(&object[i], name, len)) {
            continue;
        }
        if (found != NULL) {
            *duplicate = true;
            return NULL;
        }
        found = &object[i + 1];
    }
    return found;
}

bool json_node_number(const struct json_node *node, double *ret_number)
{
    if (node == NULL || (node->at[0] != '-' && !isdigit((unsigned char)node->at[0]))) {
        return false;
    }
    *ret_number = strtod(node->at, NULL); /* stops at the delimiter that follows every number */
    return isfinite(*ret_number);
}

static void put_compact(const struct json_node *node, struct buf *out)
{
    bool quoted = false;
    for (size_t i = 0; i < node->len; i++) {
        char byte = node->at[i];
        if (quoted || (unsigned char)byte > ' ') {
            (void)buf_putc(out, byte);
        }
        if (byte == '\\') {
            (void)buf_putc(out, node->at[++i]);
        }
        quoted = quoted != (byte == '"');
    }
}

bool json_node_put(const struct json_node *node, struct buf *out)
{
    if (node == NULL) {
        return false;
    }
    if (!json_node_is(node, '"')) {
        put_compact(node, out);
        return !out->full;
    }
    for (const char *at = node->at + 1; *at != '"';) {
        char bytes[UTF8_BYTES_MAX];
        size_t count = decode_next(&at, bytes);
        if (count == 0 || buf_put(out, bytes, count) != RC_OK) {
            return false;
        }
    }
    return true;
}
