/*
 * Rows of cluster keys; see the header.
 */
#include "node/control/keys/keyring_rows.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/base/mem.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { FORM_VERSION = 1 };

void key_row_id(uint32_t id, char ret_id[KEYS_ID_LEN + 1])
{
    (void)snprintf(ret_id, KEYS_ID_LEN + 1, "%08" PRIx32, id); /* fits */
}

void key_row_close(struct row_seal *seal, const struct key_row *row,
                   uint8_t ret_value[KEYS_VALUE_BYTES])
{
    uint8_t form[KEYS_FORM_BYTES] = {FORM_VERSION, (uint8_t)row->state};
    char id[KEYS_ID_LEN + 1];
    put_be32(form + 2, row->keep_s);
    memcpy(form + 6, row->secret, KEY_BYTES);
    key_row_id(row->id, id);
    const struct seal_row of = {KEYS_ROW_KIND, id, KEYS_ID_LEN};
    row_seal_close(seal, &of, form, sizeof(form), ret_value);
    crypto_wipe(form, sizeof(form));
}

/* RC_INVALID: no such id. */
static int parse_id(const struct row *row, uint32_t *ret_id)
{
    uint8_t bytes[KEYS_ID_LEN / 2];
    if (row->id_len != KEYS_ID_LEN || !hex_decode(row->id, bytes, sizeof(bytes))) {
        return RC_INVALID;
    }
    *ret_id = get_be32(bytes);
    return RC_OK;
}

void key_row_secret(const struct key_row *row, uint8_t ret_secret[AEAD_KEY_BYTES])
{
    if (row->state == KEY_NEW) {
        key_derive(KEY_FOR_ROWS, row->secret, ret_secret, AEAD_KEY_BYTES);
    } else {
        memcpy(ret_secret, row->secret, AEAD_KEY_BYTES);
    }
}

int key_row_open(struct row_seal *seal, const struct row *row, struct key_row *ret_row,
                 struct err_info *err)
{
    struct key_row key = {.hlc = row->hlc};
    uint8_t form[KEYS_FORM_BYTES];
    uint8_t secret[AEAD_KEY_BYTES];
    if (parse_id(row, &key.id) != RC_OK || row->value_len != KEYS_VALUE_BYTES) {
        return err_set(err, RC_CORRUPT, "invalid key id or length");
    }
    const struct seal_row of = {KEYS_ROW_KIND, row->id, row->id_len};
    int rc = row_seal_open(seal, &of, row->value, row->value_len, form, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (form[0] != FORM_VERSION || form[1] < KEY_NEW || form[1] > KEY_GONE) {
        crypto_wipe(form, sizeof(form));
        return err_set(err, RC_CORRUPT, "a format that this version does not support");
    }
    key.state = (enum key_state)form[1];
    key.keep_s = get_be32(form + 2);
    memcpy(key.secret, form + 6, KEY_BYTES);
    memcpy(key.sealed_by, row->value + 1, SEAL_ID_BYTES);
    key_row_secret(&key, secret);
    row_seal_id(secret, key.opens);
    *ret_row = key;
    crypto_wipe(&key, sizeof(key));
    crypto_wipe(form, sizeof(form));
    crypto_wipe(secret, sizeof(secret));
    return RC_OK;
}

const struct key_row *key_row_find(const struct key_row *rows, size_t count, uint32_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (rows[i].id == id) {
            return &rows[i];
        }
    }
    return NULL;
}

const struct key_row *key_row_newest(const struct key_row *rows, size_t count)
{
    const struct key_row *newest = NULL;
    for (size_t i = 0; i < count; i++) {
        if (rows[i].state == KEY_NEW && (newest == NULL || rows[i].hlc > newest->hlc ||
                                         (rows[i].hlc == newest->hlc && rows[i].id > newest->id))) {
            newest = &rows[i];
        }
    }
    return newest;
}

const struct key_row *key_row_lacking(const struct key_row *rows, size_t count,
                                      const uint8_t first[SEAL_ID_BYTES])
{
    bool *found = mem_array(count + 1, sizeof(*found));
    bool more = true;
    while (more) {
        more = false;
        for (size_t i = 0; i < count; i++) {
            bool opens = memcmp(rows[i].opens, first, SEAL_ID_BYTES) == 0 ||
                         memcmp(rows[i].sealed_by, first, SEAL_ID_BYTES) == 0;
            for (size_t k = 0; k < count && !opens && !found[i]; k++) {
                opens = found[k] && memcmp(rows[i].sealed_by, rows[k].opens, SEAL_ID_BYTES) == 0;
            }
            more = more || (opens && !found[i]);
            found[i] = found[i] || opens;
        }
    }
    size_t at = 0;
    while (at < count && found[at]) {
        at++;
    }
    mem_free(found);
    return at < count ? &rows[at] : NULL;
}

static size_t index_of(const uint32_t *ring, size_t count, uint32_t id)
{
    size_t at = 0;
    while (at < count && ring[at] != id) {
        at++;
    }
    return at;
}

size_t key_order(const uint32_t *ring, size_t count, const struct key_row *rows, size_t row_count,
                 bool all_have, uint32_t ret_ring[KEY_FILE_KEYS_MAX])
{
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        const struct key_row *row = key_row_find(rows, row_count, ring[i]);
        if (row == NULL || row->state != KEY_GONE) {
            ret_ring[kept++] = ring[i];
        }
    }
    const struct key_row *newest = key_row_newest(rows, row_count);
    if (newest != NULL) {
        size_t at = index_of(ret_ring, kept, newest->id);
        if (at == kept && kept < KEY_FILE_KEYS_MAX) {
            ret_ring[kept++] = newest->id;
        } else if (at < kept && all_have) {
            memmove(ret_ring + 1, ret_ring, at * sizeof(*ret_ring));
            ret_ring[0] = newest->id;
        }
    }
    if (kept == 0) {
        ret_ring[kept++] = ring[0];
    }
    return kept;
}
