/*
 * Reads cluster keys and follows their rotations; see backup_keys.h.
 */
#include "admin/cli/commands/backup_keys.h"

#include "node/base/mem.h"
#include "node/control/keys/keyring_rows.h"

int backup_keys_read(struct cli *cli, const char *path, struct key_ring *ret_ring)
{
    struct buf text;
    struct err_info err = {0};
    int code = cli_read_file(cli, path, KEY_FILE_BYTES_MAX, &text);
    if (code == CLI_OK && key_file_parse(path, text.data, text.len, ret_ring, &err) != RC_OK) {
        code = cli_fail(cli, CLI_USAGE, "--key-file: %s", err.text);
    }
    text.wipes = true;
    buf_deinit(&text);
    return code;
}

/* Each rotation leaves a row in which the new key seals the previous one. */
void backup_keys_learn(struct row_seal *seal, struct row *const *rows, size_t row_count)
{
    for (bool learned = true; learned;) {
        learned = false;
        for (size_t i = 0; i < row_count; i++) {
            struct key_row key;
            uint8_t secret[AEAD_KEY_BYTES];
            if (rows[i]->kind == KEYS_ROW_KIND && row_is_live(rows[i]) &&
                key_row_open(seal, rows[i], &key, NULL) == RC_OK) {
                key_row_secret(&key, secret);
                learned = row_seal_add(seal, secret) || learned;
                crypto_wipe(secret, sizeof(secret));
                crypto_wipe(&key, sizeof(key));
            }
        }
    }
}

bool backup_keys_can_unseal(struct row_seal *seal, const struct row *row)
{
    const struct seal_row owner = {.kind = row->kind, .id = row->id, .id_len = row->id_len};
    const struct sealed_parts parts = row_seal_split(row->value, row->value_len);
    uint8_t *plain = mem_new(parts.sealed_len + 1);
    int rc = row_seal_open(seal, &owner, parts.sealed, parts.sealed_len, plain, NULL);
    crypto_wipe(plain, parts.sealed_len);
    mem_free(plain);
    return rc == RC_OK;
}
