/* Deletion records: their verdicts, their bound, and malformed pages. */
#include "tests/unit/gossip/core/rig.h"

static const struct row *version(unsigned key, uint64_t ms)
{
    static struct rig_row memory;
    char id[16];
    (void)snprintf(id, sizeof(id), "key-%u", key);
    return rig_row(&memory, id, 1, 1, ms, false);
}

static void records_are_bounded_and_never_deny_a_deletion(void **state)
{
    (void)state;
    enum { DELETIONS = 200000, PROMISED = 90000 };
    struct evidence evidence;
    evidence_init(&evidence);
    evidence_add(&evidence, EVIDENCE_OBJECTS, version(0, 5));
    for (unsigned key = 1; key <= DELETIONS; key++) {
        evidence_add(&evidence, EVIDENCE_CHURN, version(key, key));
    }
    size_t recorded = 0;
    for (unsigned key = 1; key <= DELETIONS; key++) {
        enum evidence_verdict verdict =
            evidence_check(&evidence, EVIDENCE_CHURN, version(key, key));
        assert_true(verdict == EVIDENCE_DELETED ||
                    (verdict == EVIDENCE_UNKNOWN && key <= DELETIONS - PROMISED));
        recorded += verdict == EVIDENCE_DELETED;
    }
    assert_int_equal(recorded, 128000);
    assert_int_equal(evidence_check(&evidence, EVIDENCE_OBJECTS, version(0, 5)), EVIDENCE_DELETED);
    assert_int_equal(evidence_check(&evidence, EVIDENCE_OBJECTS, version(0, 6)),
                     EVIDENCE_NOT_DELETED);
    assert_int_equal(evidence_check(&evidence, EVIDENCE_OBJECTS, version(1, 1)),
                     EVIDENCE_NOT_DELETED);
    evidence_deinit(&evidence);
}

static size_t store(struct evidence *evidence, bool is_durable)
{
    size_t count = 0;
    mem_free(evidence_take_dirty(evidence, &count));
    evidence_stored(evidence, is_durable);
    return count;
}

static void a_page_is_stored_when_it_changes_and_after_a_failure(void **state)
{
    (void)state;
    const struct gossip_page page = {(const uint64_t[]){1023, 5, 77, 9}, 4};
    struct evidence evidence;
    evidence_init(&evidence);
    assert_true(evidence_merge(&evidence, &page, true));
    assert_int_equal(store(&evidence, false), 1);
    assert_int_equal(store(&evidence, true), 1);
    assert_true(evidence_merge(&evidence, &page, true));
    assert_int_equal(store(&evidence, true), 0);
    evidence_deinit(&evidence);
}

static void malformed_pages_change_nothing(void **state)
{
    (void)state;
    static const uint64_t zeros[GOSSIP_PAGE_WORDS_MAX + 2];
    const struct gossip_page pages[] = {
        {zeros, 0},
        {zeros, 1},
        {zeros, 3},
        {zeros, ARRAY_LEN(zeros)},
        {(const uint64_t[]){1024, 0}, 2},
        {(const uint64_t[]){0, HLC_MAX}, 2},
        {(const uint64_t[]){0, 1, 2, UINT64_MAX}, 4},
    };
    struct evidence evidence;
    evidence_init(&evidence);
    for (size_t i = 0; i < ARRAY_LEN(pages); i++) {
        assert_false(evidence_merge(&evidence, &pages[i], true));
    }
    assert_int_equal(evidence_page_count(&evidence), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_are_bounded_and_never_deny_a_deletion),
        cmocka_unit_test(a_page_is_stored_when_it_changes_and_after_a_failure),
        cmocka_unit_test(malformed_pages_change_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
