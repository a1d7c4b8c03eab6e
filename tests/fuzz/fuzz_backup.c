/* unit: fuzz_node */
/*
 * A damaged backup file, through a restore and the next start. The restore refuses the file with a
 * message, reports that rows are missing, or keeps every row as it was.
 *
 * The input is a list of changes to a valid file: a position (2 bytes), a count (1) and that many
 * bytes. The position selects a byte that is not zero. The count 0 cuts the file there.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "store/store.h"
#include "tests/fuzz/support/sandbox.h"

#include <ftw.h>
#include <stdio.h>
#include <string.h>

#define FOLDER "/run/data"
#define BACKUP "/run/backup"

enum { ROWS = 40, FILE_BYTES_MAX = 1 << 18, CHANGE_HEAD = 3, LONG_VALUE_BYTES = 5000 };

static uint8_t original[FILE_BYTES_MAX];
static uint32_t positions[FILE_BYTES_MAX];
static size_t original_len, position_count;
static uint64_t original_digest;

static int add_row(void *ctx, const struct row *row, struct err_info *err UNUSED)
{
    uint64_t hash = hash_sip64(row->kind, row->hlc, row->id, row->id_len);
    hash = hash_sip64(hash ^ row->flags, row->dot.seq, row->value, row->value_len);
    *(uint64_t *)ctx += hash ^ row->created_hlc ^ row->dot.origin.node;
    return RC_OK;
}

static uint64_t digest_of(struct store *store)
{
    struct err_info err = {0};
    uint64_t digest = 0;
    ASSERT(store_load(store, &(struct store_visitor){.row = add_row}, &digest, &err) == RC_OK);
    return digest;
}

/* The first value needs an overflow page, and the rows together an interior page. */
static void write_rows(struct store *store)
{
    static uint8_t value[LONG_VALUE_BYTES];
    struct err_info err = {0};
    ASSERT(store_begin(store, &err) == RC_OK);
    for (uint64_t seq = 1; seq <= ROWS; seq++) {
        char id[16];
        value[seq] = (uint8_t)seq;
        const struct dot dot = {.origin = {.node = 1 + seq % 2, .generation = 1}, .seq = seq};
        const struct row *row = &(struct row){
            .kind = 2,
            .id = id,
            .id_len = (uint16_t)snprintf(id, sizeof(id), "a/r%u", (unsigned)seq),
            .value = value,
            .value_len = seq == 1 ? sizeof(value) : 100,
            .hlc = seq << 16,
            .created_hlc = seq << 16,
            .dot = dot,
            .vector = &dot,
            .vector_len = 1,
        };
        const struct gossip_batch batch = {
            .rows = &row, .row_count = 1, .frontier = &dot, .frontier_count = 1};
        ASSERT(store_apply(store, &batch, &err) == RC_OK);
    }
    ASSERT(store_commit(store, &err) == RC_OK);
}

static int remove_entry(const char *path, const struct stat *info UNUSED, int type UNUSED,
                        struct FTW *walk UNUSED)
{
    return remove(path);
}

static void remove_folder(void)
{
    ASSERT(nftw(FOLDER, remove_entry, 4, FTW_DEPTH | FTW_PHYS) == 0);
}

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    struct store *store = NULL;
    struct store_opened opened;
    struct store_copy *copy = NULL;
    struct err_info err = {0};
    sandbox_enter();
    ASSERT(store_open(FOLDER, &store, &opened, &err) == RC_OK);
    write_rows(store);
    original_digest = digest_of(store);
    ASSERT(store_copy_begin(store, &copy, &err) == RC_OK);
    int rc = RC_AGAIN;
    while (rc == RC_AGAIN) {
        rc = store_copy_step(copy, &err);
    }
    ASSERT(rc == RC_OK);
    const uint8_t *bytes = store_copy_bytes(copy, &original_len);
    ASSERT(original_len <= sizeof(original));
    memcpy(original, bytes, original_len);
    store_copy_free(copy);
    store_close(store);
    remove_folder();
    for (uint32_t i = 0; i < original_len; i++) {
        positions[position_count] = i;
        position_count += original[i] != 0;
    }
    return 0;
}

/* Returns true if the file differs from the original. */
static bool write_backup(const uint8_t *data, size_t size)
{
    static uint8_t bytes[FILE_BYTES_MAX + UINT8_MAX];
    size_t len = original_len;
    memcpy(bytes, original, len);
    for (size_t at = 0; size - at >= CHANGE_HEAD;) {
        size_t position = positions[get_be16(data + at) % position_count];
        size_t count = MIN((size_t)data[at + 2], size - at - CHANGE_HEAD);
        len = data[at + 2] == 0 ? MIN(len, position) : len;
        memcpy(bytes + position, data + at + CHANGE_HEAD, count);
        at += CHANGE_HEAD + count;
    }
    FILE *file = fopen(BACKUP, "we");
    ASSERT(file != NULL && fwrite(bytes, 1, len, file) == len && fclose(file) == 0);
    return len != original_len || memcmp(bytes, original, len) != 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct store_restored restored = {0};
    struct err_info err = {0};
    bool is_damaged = write_backup(data, size);
    if (store_restore(FOLDER, BACKUP, false, NULL, &restored, &err) == RC_OK) {
        struct store *store = NULL;
        struct store_opened opened;
        if (store_open(FOLDER, &store, &opened, &err) != RC_OK || opened.set_aside) {
            UNREACHABLE(store != NULL ? opened.note : err.text);
        }
        ASSERT(digest_of(store) == original_digest || (is_damaged && restored.incomplete));
        store_close(store);
        mem_free(restored.members);
    } else {
        ASSERT(is_damaged && err.text[0] != '\0');
    }
    remove_folder();
    return 0;
}
