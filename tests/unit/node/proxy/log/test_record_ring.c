/*
 * While the consumer of a ring is slow, a busy tenant drops only its own records.
 */
#include "node/proxy/log/record_ring.h"

#include "tests/support/unit.h"

enum { HOG = 1, OTHER = 2, SIZE = 1000 };

static char bytes[RECORD_RING_BYTES];
static struct record_ring ring = {.bytes = bytes};

static bool put(uint64_t tenant)
{
    void *record = record_ring_reserve(&ring, SIZE, tenant);
    if (record != NULL) {
        memcpy(record, &(uint32_t){SIZE}, sizeof(uint32_t));
        record_ring_commit(&ring, SIZE);
    }
    return record != NULL;
}

static size_t fill(uint64_t tenant)
{
    size_t count = 0;
    while (put(tenant)) {
        count++;
    }
    return count;
}

static void consume(size_t count)
{
    (void)record_ring_refresh(&ring);
    for (; count != 0 && record_ring_peek(&ring) != NULL; count--) {
        record_ring_release(&ring, SIZE);
    }
}

static void test_a_flood_leaves_room(void **state UNUSED)
{
    assert_in_range(fill(HOG) * SIZE, RECORD_RING_BYTES * 6 / 7, RECORD_RING_BYTES * 7 / 8);
    for (int i = 0; i < 2000; i++) { /* many times around the ring */
        consume(10);
        (void)fill(HOG);
        assert_true(put(OTHER));
        assert_true(put(OTHER));
    }
    consume(SIZE_MAX);
    assert_true(fill(HOG) * SIZE > RECORD_RING_BYTES * 3 / 4); /* the past does not count */
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_flood_leaves_room)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
