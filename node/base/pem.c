/*
 * Finds keys in text. PEM is scanned by its BEGIN and END markers, wherever they are in a line.
 */
#include "node/base/pem.h"

#include "node/base/ascii.h"
#include "node/base/base64.h"
#include "node/base/mem.h"

#include <ctype.h>
#include <string.h>

#define BEGIN        "-----BEGIN "
#define END          "-----END "
#define DASHES       "-----"
#define DUMP_TITLE   "Private-Key:"
#define BEGIN_BASE64 "LS0tLS1CRUdJTi"

enum {
    KEY_RUN_MIN = 32,      /* consecutive base64 characters that distinguish a key from prose */
    ENCODED_KEY_MIN = 100, /* an Ed25519 key file, the shortest, encodes to 160 characters */
};

struct pem_block {
    const char *begin;
    const char *body;   /* after the BEGIN marker */
    const char *footer; /* the END marker; equal to end in a truncated block */
    const char *end;
};

/* Returns end if the word is absent. */
static const char *find(const char *at, const char *end, const char *word)
{
    const char *found = memmem(at, (size_t)(end - at), word, strlen(word));
    return found != NULL ? found : end;
}

static const char *skip_marker(const char *marker, const char *end)
{
    const char *dashes = marker < end ? find(marker + strlen(DASHES), end, DASHES) : end;
    return dashes < end ? dashes + strlen(DASHES) : end;
}

static bool next_block(const char *at, const char *end, struct pem_block *ret_block)
{
    ret_block->begin = find(at, end, BEGIN);
    if (ret_block->begin == end) {
        return false;
    }
    const char *limit = find(ret_block->begin + strlen(BEGIN), end, BEGIN);
    ret_block->body = skip_marker(ret_block->begin, limit);
    ret_block->footer = find(ret_block->body, limit, END);
    ret_block->end = skip_marker(ret_block->footer, limit);
    return true;
}

static bool is_base64(char c)
{
    return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '+' ||
           c == '/' || c == '=';
}

static bool is_key(const struct pem_block *block)
{
    if (find(block->begin, block->body, "PRIVATE KEY") == block->body) {
        return false;
    }
    size_t run = 0;
    for (const char *at = block->begin; at < block->footer && run < KEY_RUN_MIN; at++) {
        run = is_base64(*at) ? run + 1 : 0;
    }
    return run == KEY_RUN_MIN;
}

/* A finder returns the start of the first key of its form and sets *ret_stop, or returns NULL. */
typedef const char *key_finder(const char *text, const char *end, const char **ret_stop);

static const char *find_key_block(const char *text, const char *end, const char **ret_stop)
{
    struct pem_block block = {.end = text};
    while (next_block(block.end, end, &block)) {
        if (is_key(&block)) {
            *ret_stop = block.end;
            return block.begin;
        }
    }
    return NULL;
}

static bool is_line_end(char c)
{
    return c == '\n' || c == '\r';
}

/* A block that lost its BEGIN line when it was copied. */
static const char *find_headless_key(const char *text, const char *end, const char **ret_stop)
{
    for (const char *at = find(text, end, END); at < end; at = find(*ret_stop, end, END)) {
        *ret_stop = skip_marker(at, end);
        const char *start = at;
        for (const char *back = at; back > text && (is_base64(back[-1]) || is_line_end(back[-1]));
             back--) {
            start = is_base64(back[-1]) ? back - 1 : start;
        }
        if (at - start >= KEY_RUN_MIN && find(at, *ret_stop, "PRIVATE KEY") < *ret_stop) {
            return start;
        }
    }
    return NULL;
}

/* The numbers that `openssl pkey -text` prints: everything up to the last of its hex lines. */
static const char *find_key_dump(const char *text, const char *end, const char **ret_stop)
{
    const char *limit = text;
    for (const char *start; (start = find(limit, end, DUMP_TITLE)) < end;) {
        limit = find(start, end, DASHES);
        size_t run = 0;
        bool has_number = false;
        for (const char *at = start; at < limit; at++) {
            bool is_hex = *at == ':' || (*at >= '0' && *at <= '9') || (*at >= 'a' && *at <= 'f');
            run = is_hex ? run + 1 : 0;
            has_number = has_number || run >= KEY_RUN_MIN;
            if (run >= 2 && at[-(ptrdiff_t)run] == ' ' && (at + 1 == limit || is_line_end(at[1]))) {
                *ret_stop = at + 1;
            } else if (run >= KEY_RUN_MIN) {
                *ret_stop = limit; /* the line ends were lost */
            }
        }
        if (has_number) {
            return start;
        }
    }
    return NULL;
}

/* Kubernetes Secrets, and annotations copied from them, hold key files in this form. */
static const char *find_encoded_key(const char *text, const char *end, const char **ret_stop)
{
    /* "PRIVATE KEY---" at each of the three alignments of base64. */
    static const char *const labels[] = {"UFJJVkFURSBLRVkt", "UklWQVRFIEtFWS0t",
                                         "SVZBVEUgS0VZLS0t"};
    *ret_stop = text;
    for (const char *start; (start = find(*ret_stop, end, BEGIN_BASE64)) < end;) {
        char recent[16] = {0}; /* without line ends */
        bool has_label = false;
        for (const char *at = start; at < end && (is_base64(*at) || is_line_end(*at)); at++) {
            if (is_base64(*at)) {
                memmove(recent, recent + 1, sizeof(recent) - 1);
                recent[sizeof(recent) - 1] = *at;
                *ret_stop = at + 1;
            }
            for (size_t i = 0; i < ARRAY_LEN(labels); i++) {
                has_label = has_label || memcmp(recent, labels[i], sizeof(recent)) == 0;
            }
        }
        if (has_label && *ret_stop - start >= ENCODED_KEY_MIN) {
            return start;
        }
    }
    return NULL;
}

static key_finder *const finders[] = {find_key_block, find_headless_key, find_key_dump,
                                      find_encoded_key};

bool pem_find_key(const char *text, size_t len, struct pem_span *ret_span)
{
    for (size_t i = 0; i < ARRAY_LEN(finders) && len >= KEY_RUN_MIN; i++) {
        const char *stop = NULL;
        const char *start = finders[i](text, text + len, &stop);
        if (start != NULL) {
            *ret_span = (struct pem_span){(size_t)(start - text), (size_t)(stop - start)};
            return true;
        }
    }
    return false;
}

static char *put(char *out, const char *at, const char *end)
{
    memmove(out, at, (size_t)(end - at));
    return out + (end - at);
}

size_t pem_remove_keys(char *text, size_t len, const char *marker)
{
    for (size_t i = 0; i < ARRAY_LEN(finders) && len >= KEY_RUN_MIN; i++) {
        const char *at = text, *end = text + len, *start = NULL, *stop = NULL;
        char *out = text;
        while ((start = finders[i](at, end, &stop)) != NULL) {
            out = put(put(out, at, start), marker, marker + strlen(marker));
            at = stop;
            while (*marker == '\0' && at < end && is_line_end(*at)) {
                at++;
            }
        }
        out = put(out, at, end);
        mem_wipe(out, (size_t)(end - out));
        len = (size_t)(out - text);
    }
    return len;
}

/* Each run of white space becomes one line end. */
static char *put_body(char *out, const char *at, const char *end)
{
    if (find(at, end, ":") < end) {
        return put(out, at, end); /* the headers of an encrypted key need their layout */
    }
    *out++ = '\n';
    for (; at <= end; at++) {
        if (at < end && (unsigned char)*at > ' ') {
            *out++ = *at;
        } else if (out[-1] != '\n') {
            *out++ = '\n';
        }
    }
    return out;
}

/* A block with anything but white space or a byte order mark before it in its line is commented
 * out, and must not become trusted. from: the end of the previous block. */
static bool begins_line(const char *from, const char *at)
{
    while (at > from && strchr(" \t\xef\xbb\xbf", at[-1]) != NULL) {
        at--;
    }
    return at == from || at[-1] == '\n' || at[-1] == '\r';
}

char *pem_canonical(const char *text)
{
    size_t len = strlen(text);
    char *canonical = mem_new(len + (3 * (len / strlen(BEGIN))) + 1); /* 3 line ends per block */
    char *out = canonical;
    struct pem_block block;
    for (const char *at = text; next_block(at, text + len, &block); at = block.end) {
        if (begins_line(at, block.begin)) {
            out = put(out, block.begin, block.body);
            out = put_body(out, block.body, block.footer);
            out = put(out, block.footer, block.end);
            *out++ = '\n';
        }
    }
    return canonical;
}

/*
 * Searches text and its decodings for the markers of public key formats. Every marker has at least
 * seven fixed bytes, so a random secret does not match by chance.
 */

enum { LAYERS_MAX = 2 }; /* DER in base64, which a Kubernetes Secret encodes again */

struct key_bytes {
    const char *at;
    size_t len;
};

#define BYTES(literal)                                                                             \
    {                                                                                              \
        literal, sizeof(literal) - 1                                                               \
    }

static bool contains(struct key_bytes data, struct key_bytes marker)
{
    return memmem(data.at, data.len, marker.at, marker.len) != NULL;
}

/* A private key in DER has the same algorithm identifiers, but starts with a version number. */
static bool is_private_der(struct key_bytes data)
{
    const uint8_t *at = (const uint8_t *)data.at;
    size_t header = data.len < 8 || at[0] != 0x30 ? 0 : at[1] == 0x82 ? 4 : at[1] == 0x81 ? 3 : 2;
    return header != 0 && at[header] == 0x02 && at[header + 1] == 0x01;
}

static bool has_marker(struct key_bytes data)
{
    /* Both parts of a row must occur. */
    static const struct key_bytes markers[][2] = {
        {BYTES("BEGIN"), BYTES("PUBLIC KEY")},
        {BYTES("BEGIN"), BYTES("CERTIFICATE")},
        {BYTES("Public-Key: ("), BYTES(" bit)")},
        {BYTES("KeyValue"), BYTES("Modulus>")},
        {BYTES("\"kty\""), BYTES("\"RSA\"")},
        {BYTES("\"kty\""), BYTES("\"EC\"")},
        {BYTES("\"kty\""), BYTES("\"OKP\"")},
        {BYTES("kty"), BYTES("AQAB")}, /* a JWK as YAML, or with other quotes */
        {BYTES("kty"), BYTES("P-256")},
        {BYTES("kty"), BYTES("P-384")},
        {BYTES("kty"), BYTES("P-521")},
        {BYTES("kty"), BYTES("Ed25519")},
        {BYTES("\0\0\0\x07ssh-"), BYTES("")},
        {BYTES("ssh-ed25519"), BYTES("\0\0\0")},
        {BYTES("ecdsa-sha2-"), BYTES("\0\0\0")},
        {BYTES("\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01"), BYTES("")}, /* the OIDs of RSA */
        {BYTES("\x06\x07\x2a\x86\x48\xce"), BYTES("\x30")},             /* of EC and DSA */
        {BYTES("\x30\x05\x06\x03\x2b\x65"), BYTES("\x03")},             /* of Edwards curves */
        {BYTES("\x02\x03\x01\x00\x01"), BYTES("\x30\x82")},             /* PKCS #1 */
    };
    for (size_t i = 0; i < ARRAY_LEN(markers); i++) {
        if (contains(data, markers[i][0]) && contains(data, markers[i][1])) {
            return !is_private_der(data);
        }
    }
    return false;
}

static int digit_value(char digit, unsigned width)
{
    return width == 4 ? hex_value(digit) : base64_value(digit);
}

/* Decodes the digits of `width` bits after the first `skip`. Ignores other bytes and escapes. */
static size_t decode(struct key_bytes text, unsigned width, unsigned skip, char *out)
{
    size_t len = 0;
    uint32_t bits = 0;
    unsigned count = 0;
    for (size_t i = 0; i < text.len; i++) {
        bool escape = i != 0 && text.at[i - 1] == '\\' && (text.at[i] == 'n' || text.at[i] == 'r');
        int value = escape ? -1 : digit_value(text.at[i], width);
        if (value < 0 || skip != 0) {
            skip -= value >= 0;
            continue;
        }
        bits = (bits & 0xff) << width | (uint32_t)value;
        count += width;
        if (count >= 8) {
            count -= 8;
            out[len++] = (char)(bits >> count);
        }
    }
    return len;
}

static bool search(struct key_bytes data, unsigned layers)
{
    /* A label before the key can shift the digits, so every alignment is tried. */
    static const unsigned ways[][2] = {{6, 0}, {6, 1}, {6, 2}, {6, 3}, {4, 0}, {4, 1}};
    if (contains(data, (struct key_bytes)BYTES("PRIVATE KEY-----"))) {
        return false;
    }
    bool found = has_marker(data);
    char *decoded = mem_new(data.len + 1);
    for (size_t i = 0; i < ARRAY_LEN(ways) && layers != 0 && !found; i++) {
        size_t len = decode(data, ways[i][0], ways[i][1], decoded);
        found = search((struct key_bytes){decoded, len}, layers - 1);
    }
    mem_wipe(decoded, data.len);
    mem_free(decoded);
    return found;
}

bool public_key_in_text(const char *text)
{
    return search((struct key_bytes){text, strlen(text)}, LAYERS_MAX);
}
