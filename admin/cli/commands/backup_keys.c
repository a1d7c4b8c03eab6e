/*
 * Reads cluster keys and follows their rotations; see commands.h.
 */
#include "admin/cli/commands/commands.h"

#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/control/config/settings.h"
#include "node/control/keys/keyring.h"
#include "node/control/keys/keyring_rows.h"
#include "node/control/keys/tickets_row.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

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

/*
 * The key comes from --key-file, or from the settings of the node that uses the data folder. It is
 * wrong if it does not decrypt the newest secret. Older secrets do not decide: a retired key
 * decrypts some of them, and the current key may not after a key change by hand.
 */

struct sealed_rows {
    struct row **items;
    size_t count;
};

struct restore_key {
    struct cli *cli;
    const char *dir;
    char *path;
    struct row_seal *seal;   /* NULL: there is no key */
    struct err_info missing; /* why there is none */
    struct sealed_rows backup;
};

/* ---- finding the key ---- */

bool cli_is_same_file(const char *left, const char *right)
{
    struct stat a;
    struct stat b;
    return stat(left, &a) == 0 && stat(right, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

/* Takes the key file of `skeind FLAG`, if that node would use the folder. `flag` may be NULL. */
static void try_settings(struct restore_key *key, const char *flag)
{
    char *argv[] = {unconst("skeind"), unconst(flag), NULL};
    struct settings settings;
    if (key->path != NULL ||
        settings_load(flag != NULL ? 2 : 1, argv, &settings, &key->missing) != RC_OK) {
        return;
    }
    bool is_for_any_folder = getenv("SKEIN_CLUSTER_KEY_FILE") != NULL &&
                             getenv("SKEIN_NODE_DATA_DIR") == NULL && settings.config_path == NULL;
    if (is_for_any_folder || strcmp(settings.data_dir, key->dir) == 0 ||
        cli_is_same_file(settings.data_dir, key->dir)) {
        key->path = mem_strdup(settings.cluster_key_file);
    }
    settings_deinit(&settings);
}

static void find_key_file(struct restore_key *key)
{
    bool is_installed =
        getenv("SKEIN_CONFIG") == NULL && access(PATHS_CONFIG_DIR "/skein.yaml", F_OK) == 0;
    (void)err_set(&key->missing, RC_NOT_FOUND, "no settings name a key file for this data folder");
    try_settings(key, is_installed ? "--config=" PATHS_CONFIG_DIR "/skein.yaml" : NULL);
    try_settings(key, "--dev");
}

static int load_key(struct restore_key *key)
{
    const char *given = key->cli->args.key_file;
    struct key_ring ring = {0};
    int code = CLI_OK;
    if (given != NULL) {
        key->path = mem_strdup(given);
    } else {
        find_key_file(key);
    }
    /* keyring_load also finds rotated keys in the data folder, but reads only a private file. */
    const struct keyring_home home = {key->path, key->dir};
    struct stat info;
    bool is_stream = given != NULL && (stat(given, &info) != 0 || !S_ISREG(info.st_mode));
    bool is_beside = false;
    bool has_ring = key->path != NULL && !is_stream &&
                    keyring_load(&home, &ring, &is_beside, &key->missing) == RC_OK;
    if (!has_ring && given != NULL) {
        code = backup_keys_read(key->cli, given, &ring);
        has_ring = code == CLI_OK;
    }
    if (has_ring && row_seal_new(&ring, &key->seal, &key->missing) != RC_OK) {
        code = cli_fail(key->cli, CLI_REFUSED, "%s", key->missing.text);
    }
    key_ring_wipe(&ring);
    return code;
}

/* ---- checking it ---- */

static int collect_sealed(void *ctx, const struct row *row, UNUSED struct err_info *err)
{
    struct sealed_rows *rows = ctx;
    /* Other kinds, such as history records, wrap their sealed parts in formats of their own. */
    bool is_known = kind_by_number(row->kind) != NULL || row->kind == TICKETS_ROW_KIND ||
                    row->kind == KEYS_ROW_KIND;
    if (is_known && row_is_live(row) && (row->flags & ROW_SECRET) != 0) {
        if ((rows->count & (rows->count - 1)) == 0) { /* 0, or a power of two */
            rows->items = mem_grow(rows->items, 2 * rows->count + 1, sizeof(struct row *));
        }
        rows->items[rows->count++] = row_copy(row, NULL, 0);
    }
    return RC_OK;
}

static void free_sealed(struct sealed_rows *rows)
{
    for (size_t i = 0; i < rows->count; i++) {
        mem_free(rows->items[i]);
    }
    mem_free(rows->items);
}

static bool opens_newest(struct row_seal *seal, const struct sealed_rows *rows)
{
    const struct row *newest = rows->items[0];
    for (size_t i = 1; i < rows->count; i++) {
        newest = rows->items[i]->hlc > newest->hlc ? rows->items[i] : newest;
    }
    backup_keys_learn(seal, rows->items, rows->count);
    return backup_keys_can_unseal(seal, newest);
}

/* Whether the database in the folder shows that the key has replaced the backup's key. */
static bool is_successor(struct restore_key *key)
{
    static const struct store_visitor visitor = {.row = collect_sealed};
    struct sealed_rows rows = {0};
    struct err_info err;
    char *path = mem_printf("%s/skein.db", key->dir);
    if (store_read_backup(path, &visitor, &rows, &err) == RC_OK) {
        backup_keys_learn(key->seal, rows.items, rows.count);
    }
    mem_free(path);
    free_sealed(&rows);
    return opens_newest(key->seal, &key->backup);
}

static int decide(void *ctx, struct err_info *err)
{
    struct restore_key *key = CONTAINER_OF(ctx, struct restore_key, backup);
    const struct sealed_rows *rows = &key->backup;
    struct cli *cli = key->cli;
    if (rows->count == 0) {
        fprintf(cli->err, "warning: the cluster key was not checked: the backup has no secrets\n");
        return RC_OK;
    }
    if (key->seal == NULL) {
        fprintf(cli->err, "warning: the cluster key was not checked: %s; --key-file checks it\n",
                key->missing.text);
        return RC_OK;
    }
    bool is_right = opens_newest(key->seal, rows);
    size_t unreadable = 0;
    for (size_t i = 0; i < rows->count; i++) {
        unreadable += !backup_keys_can_unseal(key->seal, rows->items[i]);
    }
    if (is_right || (cli->args.given & OPTION_FORCE) != 0) {
        if (unreadable > 0) {
            fprintf(
                cli->err,
                "warning: the cluster key in %s does not decrypt %zu of the backup's %zu secrets\n",
                key->path, unreadable, rows->count);
        }
        return RC_OK;
    }
    bool is_isolated = (cli->args.given & OPTION_ISOLATED) != 0 || store_is_isolated(key->dir);
    if (!is_isolated && is_successor(key)) {
        fprintf(cli->err, "warning: the cluster key was rotated after this backup; the node needs "
                          "a running peer or the earlier key file to decrypt its secrets\n");
        return RC_OK;
    }
    return err_set(err, RC_AUTH,
                   "wrong cluster key: %.200s does not decrypt %zu of the backup's %zu secrets; "
                   "use the key file from the time of the backup, or --force if the node gets that "
                   "key later or joins running peers",
                   key->path, unreadable, rows->count);
}

int restore_key_begin(struct cli *cli, const char *dir, struct store_restore_check *ret_check)
{
    struct restore_key *key = mem_new(sizeof(*key));
    key->cli = cli;
    key->dir = dir;
    *ret_check = (struct store_restore_check){{.row = collect_sealed}, decide, &key->backup};
    return load_key(key);
}

void restore_key_end(struct store_restore_check *check)
{
    struct restore_key *key = CONTAINER_OF(check->ctx, struct restore_key, backup);
    free_sealed(&key->backup);
    row_seal_free(key->seal);
    mem_free(key->path);
    mem_free(key);
}
