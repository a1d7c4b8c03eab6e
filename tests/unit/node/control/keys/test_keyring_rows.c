/*
 * Rows of cluster keys: their form, who finds what with one key, and the order that follows.
 */
#include "node/control/keys/keyring_rows.h"

#include "tests/support/unit.h"

static struct row_seal *seal_of(uint8_t first, uint8_t second)
{
    struct key_ring ring = {.count = second != 0 ? 2 : 1};
    struct row_seal *seal = NULL;
    memset(ring.keys[0], first, KEY_BYTES);
    memset(ring.keys[1], second, KEY_BYTES);
    assert_int_equal(row_seal_new(&ring, &seal, NULL), RC_OK);
    return seal;
}

static void form(void **state)
{
    (void)state;
    struct row_seal *old = seal_of(1, 0);
    struct row_seal *later = seal_of(2, 0);
    struct key_row key = {.id = 0xa1b2c3, .state = KEY_NEW, .keep_s = 86400};
    struct key_row read;
    struct err_info err = {{0}};
    uint8_t value[KEYS_VALUE_BYTES];
    uint8_t secret[AEAD_KEY_BYTES];
    memset(key.secret, 2, KEY_BYTES);
    key_row_close(old, &key, value);
    struct row row = {.kind = KEYS_ROW_KIND,
                      .id = "00a1b2c3",
                      .id_len = 8,
                      .hlc = 7,
                      .value = value,
                      .value_len = sizeof(value)};
    assert_int_equal(key_row_open(later, &row, &read, &err), RC_AUTH);
    assert_int_equal(key_row_open(old, &row, &read, &err), RC_OK);
    assert_int_equal(read.id, key.id);
    assert_int_equal(read.state, KEY_NEW);
    assert_int_equal(read.keep_s, 86400);
    assert_int_equal(read.hlc, 7);
    assert_memory_equal(read.secret, key.secret, KEY_BYTES);

    /* What it leads to is what the later key seals rows with. */
    uint8_t sealed[1 + SEAL_OVERHEAD];
    uint8_t plain[1];
    const struct seal_row of = {8, "a", 1};
    row_seal_close(later, &of, (const uint8_t *)"x", 1, sealed);
    assert_int_equal(row_seal_open(old, &of, sealed, sizeof(sealed), plain, &err), RC_AUTH);
    key_row_secret(&read, secret);
    assert_true(row_seal_add(old, secret));
    assert_false(row_seal_add(old, secret));
    assert_int_equal(row_seal_open(old, &of, sealed, sizeof(sealed), plain, &err), RC_OK);
    assert_memory_equal(read.opens, sealed + 1, SEAL_ID_BYTES);

    static const char *const ids[] = {"00A1B2C3", "00a1b2c4", "00a1b2c", "0a1b2c3x"};
    for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
        row.id = ids[i];
        row.id_len = (uint16_t)strlen(ids[i]);
        assert_int_not_equal(key_row_open(old, &row, &read, &err), RC_OK);
    }
    row.id = "00a1b2c3";
    row.id_len = 8;
    row.value_len--;
    assert_int_equal(key_row_open(old, &row, &read, &err), RC_CORRUPT);
    key.state = KEY_UNSET; /* as a later version may say */
    key_row_close(old, &key, value);
    row.value_len++;
    assert_int_equal(key_row_open(old, &row, &read, &err), RC_CORRUPT);
    row_seal_free(old);
    row_seal_free(later);
}

/* A link of a chain: `sealed_by` opens it, it opens `opens`. */
static struct key_row link_of(uint32_t id, uint8_t sealed_by, uint8_t opens)
{
    struct key_row row = {.id = id, .state = KEY_KEPT};
    row.sealed_by[0] = sealed_by;
    row.opens[0] = opens;
    return row;
}

static void chains(void **state)
{
    (void)state;
    const uint8_t first[SEAL_ID_BYTES] = {9};
    const struct key_row whole[] = {link_of(1, 2, 1), link_of(2, 3, 2), link_of(3, 9, 3)};
    const struct key_row cut[] = {link_of(1, 2, 1), link_of(3, 9, 3), link_of(2, 4, 2)};
    const struct key_row round[] = {link_of(1, 2, 1), link_of(2, 1, 2)};
    const struct key_row self[] = {link_of(1, 4, 9), link_of(2, 9, 2)};
    assert_null(key_row_lacking(NULL, 0, first));
    assert_null(key_row_lacking(whole, 3, first));
    assert_int_equal(key_row_lacking(cut, 3, first)->id, 1);
    assert_int_equal(key_row_lacking(round, 2, first)->id, 1);
    assert_null(key_row_lacking(self, 2, first));
}

static void expect_order(const uint32_t *ring, size_t count, const struct key_row *rows,
                         size_t row_count, bool all_have, const uint32_t *wanted,
                         size_t wanted_count)
{
    uint32_t got[KEY_FILE_KEYS_MAX];
    assert_int_equal(key_order(ring, count, rows, row_count, all_have, got), wanted_count);
    assert_memory_equal(got, wanted, wanted_count * sizeof(*wanted));
}

static void order(void **state)
{
    (void)state;
    const uint32_t old[] = {1}, both[] = {1, 2}, changed[] = {2, 1}, fresh[] = {2};
    const struct key_row coming[] = {{.id = 2, .state = KEY_NEW, .hlc = 5},
                                     {.id = 1, .state = KEY_KEPT, .hlc = 9}};
    const struct key_row gone[] = {{.id = 1, .state = KEY_GONE}};
    expect_order(old, 1, NULL, 0, true, old, 1);
    expect_order(old, 1, coming, 2, false, both, 2);
    expect_order(both, 2, coming, 2, false, both, 2);
    expect_order(both, 2, coming, 2, true, changed, 2);
    expect_order(changed, 2, coming, 2, true, changed, 2);
    expect_order(changed, 2, gone, 1, false, fresh, 1);
    expect_order(old, 1, gone, 1, false, old, 1); /* a node is never without a key */
    /* Of two that are made at once, all take the same. */
    const struct key_row twins[] = {{.id = 3, .state = KEY_NEW, .hlc = 5},
                                    {.id = 2, .state = KEY_NEW, .hlc = 5}};
    assert_int_equal(key_row_newest(twins, 2)->id, 3);
    const uint32_t full[] = {10, 11, 12, 13, 14, 15, 16, 17};
    expect_order(full, 8, twins, 2, false, full, 8);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(form),
        cmocka_unit_test(chains),
        cmocka_unit_test(order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
