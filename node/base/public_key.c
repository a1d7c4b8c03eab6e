/*
 * Searches text and its decodings for the markers of public key formats. Every marker has at least
 * seven fixed bytes, so a random secret does not match by chance.
 */
#include "node/base/public_key.h"

#include "node/base/ascii.h"
#include "node/base/base64.h"
#include "node/base/mem.h"

#include <ctype.h>
#include <string.h>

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
