/* A table that packs its rows must behave like one that does not. */
#include "gossip/core/kv.h"
#include "node/base/rng.h"
#include "tests/support/unit.h"

#include <stdio.h>
#include <string.h>

enum { KEYS = 3000, STEPS = 20000, WRITERS = 3 };

static void assert_same_row(const struct row *a, const struct row *b)
{
    assert_int_equal(row_compare(a, b), 0);
    assert_int_equal(a->flags, b->flags);
    assert_int_equal(a->created_hlc, b->created_hlc);
    assert_int_equal(a->dot.seq, b->dot.seq);
    assert_int_equal(a->vector_len, b->vector_len);
    for (uint32_t i = 0; i < a->vector_len; i++) {
        assert_true(kv_has_seen(b, &a->vector[i]));
    }
}

static void step(struct kv *kv, const struct row *row, uint64_t action)
{
    struct kv_entry *entry = kv_find(kv, row->kind, row->id, row->id_len);
    struct kv_change change;
    if (entry != NULL && action == 0) {
        kv_remove(kv, entry);
    } else if (entry != NULL && action == 1 && row_is_live(entry->row)) {
        kv_quarantine(kv, entry);
    } else {
        assert_int_equal(kv_apply(kv, row, false, &change), RC_OK);
        mem_free(change.old);
    }
    if (action == 2) {
        (void)kv_advance(kv, row->dot.origin, row->dot.seq, false);
    }
    for (; kv->dirty_count != 0; kv->dirty_count--) {
        kv->dirty[kv->dirty_count - 1]->dirty = false;
        kv_release(kv->dirty[kv->dirty_count - 1]);
    }
    row_table_unload(&kv->rows);
}

static struct kv plain, packed;
static size_t visits;

static bool compare_row(void *other, const struct row *row)
{
    const struct kv_entry *entry = kv_find(other, row->kind, row->id, row->id_len);
    assert_non_null(entry);
    assert_same_row(row, entry->row);
    visits++;
    return true;
}

static void packed_rows_equal_resident_ones(void **state)
{
    (void)state;
    static const uint32_t flags[] = {0, 0, 0, ROW_TOMBSTONE, ROW_SECRET, 1U << 20};
    struct rng rng;
    rng_init(&rng, 11);
    kv_init(&plain, 1);
    kv_init(&packed, 2);
    packed.rows.packed_kinds = 1 << 1;
    for (uint64_t seq = 1; seq <= STEPS; seq++) {
        char id[16];
        struct row row = {.kind = 1, .id = id, .vector = &row.dot, .vector_len = 1};
        row.id_len = (uint16_t)snprintf(id, sizeof(id), "key-%u", (unsigned)rng_below(&rng, KEYS));
        row.flags = flags[rng_below(&rng, ARRAY_LEN(flags))];
        row.value_len = row.flags == ROW_TOMBSTONE ? 0 : row.id_len;
        row.value = row.value_len != 0 ? (const uint8_t *)id : NULL;
        row.hlc = seq + rng_below(&rng, 5000);
        row.created_hlc = rng_below(&rng, 5000);
        row.dot = (struct dot){{1 + rng_below(&rng, WRITERS), 1}, seq};
        uint64_t action = rng_below(&rng, 10);
        packed.rows.last_no = seq == STEPS / 2 ? UINT32_MAX - 5 : packed.rows.last_no;
        step(&plain, &row, action);
        step(&packed, &row, action);
        assert_int_equal(plain.audit_root, packed.audit_root);
        assert_int_equal(plain.frontier_hash, packed.frontier_hash);
    }
    assert_true(packed.rows.has_wrapped);
    row_table_each_resident(&packed.rows, compare_row, &plain);
    assert_int_equal(HASH_COUNT(packed.rows.entries), visits);
    assert_in_range(visits, 1, packed.rows.count / 2);
    visits = 0;
    row_table_each(&packed.rows, compare_row, &plain);
    row_table_each(&plain.rows, compare_row, &packed);
    assert_int_equal(visits, 2 * plain.rows.count);
    kv_deinit(&plain);
    kv_deinit(&packed);
}

/* Nodes of all versions compare their buckets. */
static void the_bucket_of_a_key_is_fixed(void **state)
{
    (void)state;
    uint64_t hash = hash_sip64(0x6175646974726f77U, 0x6275636b65747331U, "\0\3a/b", 5);
    assert_int_equal(row_key_hash(3, "a/b", 3) % MSG_BUCKETS, hash % MSG_BUCKETS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(packed_rows_equal_resident_ones),
        cmocka_unit_test(the_bucket_of_a_key_is_fixed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
