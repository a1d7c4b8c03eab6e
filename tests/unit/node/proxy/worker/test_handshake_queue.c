/*
 * Tenants take turns by the cost of their keys, and a flood leaves room for the others.
 */
#include "node/proxy/worker/handshake_queue.h"

#include "tests/support/unit.h"

enum { HOG = 1, OTHER = 2, CAPACITY = 400 };

static struct handshake_ticket tickets[2 * CAPACITY];

static void empty(struct handshake_queue *queue)
{
    for (size_t i = 0; i < ARRAY_LEN(tickets); i++) {
        handshake_queue_remove(queue, &tickets[i]);
    }
    assert_int_equal(queue->count, 0);
    assert_null(handshake_queue_take(queue));
    assert_null(queue->tenants);
}

static void test_a_slow_key_uses_more_turns(void **state UNUSED)
{
    struct handshake_queue queue = {0};
    for (size_t i = 0; i < ARRAY_LEN(tickets); i++) {
        handshake_queue_add(&queue, &tickets[i], i < CAPACITY ? HOG : OTHER, i < CAPACITY ? 16 : 1);
    }
    size_t next[] = {[HOG] = 0, [OTHER] = CAPACITY};
    for (size_t i = 0; i < 340; i++) {
        const struct handshake_ticket *ticket = handshake_queue_take(&queue);
        assert_ptr_equal(ticket, &tickets[next[ticket->tenant]++]);
    }
    assert_in_range(next[HOG], 19, 23);
    empty(&queue);
}

static void test_a_lasting_flood_is_refused_and_others_are_not(void **state UNUSED)
{
    struct handshake_queue queue = {0};
    while (!handshake_queue_pauses_accepting(&queue, CAPACITY, 1000)) {
        assert_true(handshake_queue_has_room(&queue, HOG, CAPACITY));
        handshake_queue_add(&queue, &tickets[queue.count], HOG, 1);
    }
    uint64_t end_ms = 1000 + HANDSHAKE_QUEUE_GRACE_MS;
    assert_true(handshake_queue_pauses_accepting(&queue, CAPACITY, end_ms - 1));
    while (handshake_queue_has_room(&queue, HOG, CAPACITY)) {
        assert_false(handshake_queue_pauses_accepting(&queue, CAPACITY, end_ms));
        handshake_queue_add(&queue, &tickets[queue.count], HOG, 1);
    }
    assert_int_equal(queue.count, CAPACITY * 7 / 8);
    assert_true(handshake_queue_has_room(&queue, OTHER, CAPACITY));
    empty(&queue);
    for (size_t i = 0; i < CAPACITY * 3 / 4; i++) {
        handshake_queue_add(&queue, &tickets[i], HOG, 1);
    }
    assert_true(handshake_queue_pauses_accepting(&queue, CAPACITY, end_ms)); /* a new burst */
    empty(&queue);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_slow_key_uses_more_turns),
        cmocka_unit_test(test_a_lasting_flood_is_refused_and_others_are_not),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
