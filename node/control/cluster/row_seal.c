/*
 * Sealed values of rows; see the header.
 */
#include "node/control/cluster/row_seal.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/rng.h"

#include <string.h>

enum {
    SEAL_VERSION = 1,
    FIELD_TAG = 15 << 3 | 2, /* protobuf field 15, length-delimited */
    FIELD_HEADER = 4,        /* the tag and a varint of three bytes */
    AAD_MAX = 2 + SEAL_ROW_ID_MAX,
};

struct row_seal {
    struct crypto *crypto;
    size_t first; /* the one that seals */
    size_t count;
    struct seal_key {
        uint8_t id[SEAL_ID_BYTES];
        struct aead *aead;
    } * keys;
};

int row_seal_new(const struct key_ring *keys, struct row_seal **ret_seal, struct err_info *err)
{
    struct crypto *crypto;
    int rc = crypto_new(&crypto, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct row_seal *seal = mem_new(sizeof(*seal));
    seal->crypto = crypto;
    row_seal_use(seal, keys);
    *ret_seal = seal;
    return RC_OK;
}

void row_seal_id(const uint8_t secret[AEAD_KEY_BYTES], uint8_t ret_id[SEAL_ID_BYTES])
{
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(secret, AEAD_KEY_BYTES, digest);
    memcpy(ret_id, digest, SEAL_ID_BYTES);
}

/* Its place; seal->count: not known. */
static size_t place_of(const struct row_seal *seal, const uint8_t id[SEAL_ID_BYTES])
{
    size_t at = 0;
    while (at < seal->count && memcmp(seal->keys[at].id, id, SEAL_ID_BYTES) != 0) {
        at++;
    }
    return at;
}

bool row_seal_add(struct row_seal *seal, const uint8_t secret[AEAD_KEY_BYTES])
{
    uint8_t id[SEAL_ID_BYTES];
    row_seal_id(secret, id);
    if (seal->count == SEAL_KEYS_MAX || place_of(seal, id) < seal->count) {
        return false;
    }
    seal->keys = mem_grow(seal->keys, seal->count + 1, sizeof(*seal->keys));
    struct seal_key *key = &seal->keys[seal->count++];
    memcpy(key->id, id, SEAL_ID_BYTES);
    key->aead = aead_new(seal->crypto, secret);
    return true;
}

void row_seal_use(struct row_seal *seal, const struct key_ring *keys)
{
    for (size_t i = keys->count; i-- > 0;) {
        uint8_t secret[AEAD_KEY_BYTES];
        uint8_t id[SEAL_ID_BYTES];
        key_derive(KEY_FOR_ROWS, keys->keys[i], secret, AEAD_KEY_BYTES);
        row_seal_id(secret, id);
        (void)row_seal_add(seal, secret); /* known ones stay */
        seal->first = MIN(place_of(seal, id), seal->count - 1);
        crypto_wipe(secret, sizeof(secret));
    }
}

void row_seal_free(struct row_seal *seal)
{
    if (seal == NULL) {
        return;
    }
    for (size_t i = 0; i < seal->count; i++) {
        aead_free(seal->keys[i].aead);
    }
    mem_free(seal->keys);
    crypto_free(seal->crypto);
    mem_free(seal);
}

/* aad: kind in network byte order, then the id. */
static void frame_of(const struct seal_row *row, const uint8_t *nonce, uint8_t aad[AAD_MAX],
                     struct aead_frame *ret_frame)
{
    ASSERT(row->id_len <= SEAL_ROW_ID_MAX);
    put_be16(aad, row->kind);
    memcpy(aad + 2, row->id, row->id_len);
    *ret_frame = (struct aead_frame){.aad = aad, .aad_len = 2 + row->id_len};
    memcpy(ret_frame->nonce, nonce, AEAD_NONCE_BYTES);
}

void row_seal_close(struct row_seal *seal, const struct seal_row *row, const uint8_t *plain,
                    size_t len, uint8_t *out)
{
    struct aead_frame frame;
    uint8_t aad[AAD_MAX];
    uint8_t *nonce = out + 1 + SEAL_ID_BYTES;
    out[0] = SEAL_VERSION;
    memcpy(out + 1, seal->keys[seal->first].id, SEAL_ID_BYTES);
    rng_secret(nonce, AEAD_NONCE_BYTES);
    frame_of(row, nonce, aad, &frame);
    aead_seal(seal->keys[seal->first].aead, &frame, plain, len, nonce + AEAD_NONCE_BYTES);
}

int row_seal_open(struct row_seal *seal, const struct seal_row *row, const uint8_t *sealed,
                  size_t len, uint8_t *out, struct err_info *err)
{
    if (len < SEAL_OVERHEAD || sealed[0] != SEAL_VERSION || row->id_len > SEAL_ROW_ID_MAX) {
        return err_set(err, RC_CORRUPT, "its encryption format is unknown");
    }
    struct aead_frame frame;
    uint8_t aad[AAD_MAX];
    const uint8_t *nonce = sealed + 1 + SEAL_ID_BYTES;
    frame_of(row, nonce, aad, &frame);
    for (size_t i = 0; i < seal->count; i++) {
        if (memcmp(seal->keys[i].id, sealed + 1, SEAL_ID_BYTES) == 0 &&
            aead_open(seal->keys[i].aead, &frame, nonce + AEAD_NONCE_BYTES,
                      len - (1 + SEAL_ID_BYTES + AEAD_NONCE_BYTES), out) == RC_OK) {
            return RC_OK;
        }
    }
    return err_set(err, RC_AUTH, "no current or former cluster key decrypts it");
}

void secret_free(void *bytes, size_t len)
{
    if (bytes != NULL) {
        mem_wipe(bytes, len);
        mem_free(bytes);
    }
}

void secret_text_free(char *text)
{
    secret_free(text, text != NULL ? strlen(text) : 0);
}

uint8_t *row_seal_take(struct row_seal *seal, const struct seal_row *row, void *plain, size_t *len)
{
    uint8_t *sealed = mem_new(*len + SEAL_OVERHEAD);
    row_seal_close(seal, row, plain, *len, sealed);
    secret_free(plain, *len);
    *len += SEAL_OVERHEAD;
    return sealed;
}

struct opened_value row_seal_read(struct row_seal *seal, const struct seal_row *row,
                                  const uint8_t *sealed, size_t len, struct err_info *err)
{
    uint8_t *plain = mem_new(len + 1);
    int rc = row_seal_open(seal, row, sealed, len, plain, err);
    if (rc != RC_OK) {
        secret_free(plain, len);
        return (struct opened_value){.rc = rc};
    }
    return (struct opened_value){RC_OK, plain, len - SEAL_OVERHEAD};
}

struct sealed_parts row_seal_split(const uint8_t *value, size_t len)
{
    if (len > FIELD_HEADER && value[0] == FIELD_TAG) {
        size_t size = (value[1] & 0x7fU) | (value[2] & 0x7fU) << 7 | (size_t)value[3] << 14;
        if (size < len - FIELD_HEADER) {
            value += FIELD_HEADER;
            return (struct sealed_parts){value + size, len - FIELD_HEADER - size, value, size};
        }
    }
    return (struct sealed_parts){.sealed = value, .sealed_len = len};
}

uint8_t *row_seal_join(const struct sealed_parts *parts, size_t *ret_len)
{
    size_t size = parts->sealed_len;
    ASSERT(size < 1U << 21);
    *ret_len = FIELD_HEADER + size + parts->public_len;
    uint8_t *value = mem_new(*ret_len);
    value[0] = FIELD_TAG;
    value[1] = (uint8_t)(size | 0x80);
    value[2] = (uint8_t)(size >> 7 | 0x80);
    value[3] = (uint8_t)(size >> 14);
    memcpy(value + FIELD_HEADER, parts->sealed, size);
    memcpy(value + FIELD_HEADER + size, parts->public_part, parts->public_len);
    return value;
}
