/*
 * objects: the table follows the rows, keeps its order over changes, and survives rows that lie.
 */
#include "tests/support/unit.h"

#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/control/cluster/objects.h"

#include <malloc.h>

/* A Namespace row "name"; description makes versions differ. */
static void apply(struct objects *objects, const char *name, uint64_t hlc, const char *description,
                  const char *claimed_name)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__NamespaceSpec spec = SKEIN__NAMESPACE_SPEC__INIT;
    Skein__Namespace message = SKEIN__NAMESPACE__INIT;
    metadata.name = unconst(claimed_name);
    spec.description = unconst(description);
    message.metadata = &metadata;
    message.spec = &spec;
    const struct kind *kind = kind_by_name("Namespace");
    uint8_t *bytes = NULL;
    size_t len = 0;
    if (description != NULL) {
        assert_int_equal(object_pack(kind, &message.base, &bytes, &len, NULL), RC_OK);
    }
    struct row row = {
        .kind = kind->number,
        .id = name,
        .id_len = (uint16_t)strlen(name),
        .hlc = hlc,
        .created_hlc = 65536,
        .dot = {{7, 1}, hlc},
        .flags = description == NULL ? ROW_TOMBSTONE : 0,
        .value = bytes,
        .value_len = (uint32_t)len,
    };
    struct objects_change change;
    objects_apply(objects, &row, &change);
    objects_change_done(&change);
    mem_free(bytes);
}

struct order_check {
    char last[64];
    size_t count;
};

static bool check_order(void *arg, const struct object *object)
{
    struct order_check *check = arg;
    assert_true(strcmp(check->last, object->id) < 0);
    (void)snprintf(check->last, sizeof(check->last), "%s", object->id);
    check->count++;
    return true;
}

static void test_order(void **state)
{
    (void)state;
    struct objects *objects = objects_new();
    const struct kind *kind = kind_by_name("Namespace");
    bool there[100] = {false};
    struct rng rng;
    rng_init(&rng, 3);
    for (uint64_t step = 1; step < 2000; step++) {
        size_t at = (size_t)rng_below(&rng, ARRAY_LEN(there));
        char name[16];
        (void)snprintf(name, sizeof(name), "n%02zu", at);
        there[at] = !rng_chance(&rng, 0.4);
        apply(objects, name, step, there[at] ? "text" : NULL, name);
        if (step % 50 == 0) {
            size_t expected = 0;
            for (size_t i = 0; i < ARRAY_LEN(there); i++) {
                expected += there[i];
            }
            struct order_check check = {0};
            objects_each(objects, kind, NULL, check_order, &check);
            assert_int_equal(check.count, expected);
            assert_int_equal(objects_count(objects, kind), expected);
            struct order_check half = {.last = "n49~"};
            objects_each(objects, kind, "n50", check_order, &half);
            assert_true(half.count <= 50);
        }
    }
    objects_free(objects);
}

/* What a version is told apart by, and that a status goes when it is dropped, or with its object.
 */
static void test_versions_and_statuses(void **state)
{
    (void)state;
    struct objects *objects = objects_new();
    const struct kind *kind = kind_by_name("Namespace");
    apply(objects, "shop", (uint64_t)2000 << 16, "first", "shop");
    const struct object *object = objects_find(objects, kind, "shop");
    assert_non_null(object);
    char first[OBJECT_ETAG_MAX];
    char second[OBJECT_ETAG_MAX];
    assert_string_equal(object_etag(object, first), "0000000007d00000-0000000000000007");
    objects_hold_status(objects, object);
    Skein__NamespaceStatus *status = mem_new(sizeof(*status));
    skein__namespace_status__init(status);
    object->message->status = &status->base;
    apply(objects, "shop", (uint64_t)3000 << 16, "second", "shop");
    object = objects_find(objects, kind, "shop");
    assert_string_not_equal(object_etag(object, second), first);
    assert_null(object->message->status);
    objects_hold_status(objects, object);
    status = mem_new(sizeof(*status));
    skein__namespace_status__init(status);
    object->message->status = &status->base;
    objects_drop_statuses(objects);
    assert_null(object->message->status);

    /* One that gets no status is asked for twice, and replaced, all in one turn. */
    objects_hold_status(objects, object);
    objects_hold_status(objects, object);
    apply(objects, "shop", (uint64_t)4000 << 16, "third", "shop");
    objects_drop_statuses(objects);
    objects_free(objects);
}

/* A status in a row is nobody's word: what is shown is what this node finds. */
static void test_a_status_from_outside(void **state)
{
    (void)state;
    static const uint8_t bytes[] = {0x0a, 0x06, 0x12, 0x04, 's',  'h',
                                    'o',  'p',  0x1a, 0x02, 0x08, 7};
    struct objects *objects = objects_new();
    const struct kind *kind = kind_by_name("Namespace");
    const struct row row = {.kind = kind->number,
                            .id = "shop",
                            .id_len = 4,
                            .hlc = 1,
                            .value = bytes,
                            .value_len = sizeof(bytes)};
    struct objects_change change;
    objects_apply(objects, &row, &change);
    objects_change_done(&change);
    assert_null(objects_find(objects, kind, "shop")->message->status);
    objects_free(objects);
}

static void test_lying_rows(void **state)
{
    (void)state;
    struct objects *objects = objects_new();
    const struct kind *kind = kind_by_name("Namespace");
    apply(objects, "shop", 1, "text", "another");
    assert_null(objects_find(objects, kind, "shop"));
    assert_int_equal(objects_damaged(objects), 1);
    static const uint8_t garbage[] = {0xff, 0xff, 0xff, 0xff, 0x0f, 0x01};
    struct row row = {.kind = kind->number,
                      .id = "x",
                      .id_len = 1,
                      .hlc = 1,
                      .value = garbage,
                      .value_len = sizeof(garbage)};
    struct objects_change change;
    objects_apply(objects, &row, &change);
    assert_null(change.now);
    objects_change_done(&change);
    row.kind = 250; /* a kind of the future */
    objects_apply(objects, &row, &change);
    assert_null(change.now);
    objects_change_done(&change);
    objects_free(objects);
}

static void test_deleted_objects_leave_nothing(void **state)
{
    (void)state;
    struct objects *objects = objects_new();
    apply(objects, "steady", 1, "text", "steady");
    struct mallinfo2 before = mallinfo2();
    for (uint64_t step = 1; step <= 20000; step++) {
        apply(objects, "brief", 2 * step, "text", "brief");
        apply(objects, "brief", 2 * step + 1, NULL, "brief");
    }
    struct mallinfo2 after = mallinfo2();
    assert_true(after.uordblks + after.hblkhd < before.uordblks + before.hblkhd + 100000);
    assert_int_equal(objects_count(objects, kind_by_name("Namespace")), 1);
    objects_free(objects);
}

static void test_a_found_object_outlives_its_pin(void **state)
{
    (void)state;
    static const uint8_t bytes[] = {0x0a, 0x06, 0x0a, 0x01, 'a', 0x12, 0x01, 'b'};
    const struct kind *kind = kind_by_name("Backend");
    const struct row row = {
        .kind = kind->number, .id = "a/b", .id_len = 3, .value = bytes, .value_len = sizeof(bytes)};
    struct objects *objects = objects_new();
    struct objects_change change;
    objects_apply(objects, &row, &change);
    objects_pin(change.now);
    objects_change_done(&change);
    objects_release(objects, 0);
    const struct object *found = objects_find(objects, kind, "a/b");
    size_t mark = objects_mark(objects);
    assert_int_equal(mark, 1);
    objects_unpin(objects, found);
    objects_release(objects, mark);
    assert_string_equal(found->message->metadata->name, "b");
    objects_release(objects, 0);
    assert_string_equal(objects_find(objects, kind, "a/b")->message->metadata->name, "b");
    objects_free(objects);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_order),
        cmocka_unit_test(test_deleted_objects_leave_nothing),
        cmocka_unit_test(test_versions_and_statuses),
        cmocka_unit_test(test_a_status_from_outside),
        cmocka_unit_test(test_lying_rows),
        cmocka_unit_test(test_a_found_object_outlives_its_pin),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
