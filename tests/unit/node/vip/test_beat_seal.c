/*
 * Datagrams of beats: sealed and opened, altered, under other keys, repeated.
 */
#include "node/vip/beat_seal.h"
#include "tests/support/unit.h"

static struct key_ring ring_of(uint8_t first, uint8_t second)
{
    struct key_ring ring = {.count = second != 0 ? 2 : 1};
    memset(ring.keys[0], first, KEY_BYTES);
    memset(ring.keys[1], second, KEY_BYTES);
    return ring;
}

static struct beat_keys *keys_of(uint8_t first, uint8_t second)
{
    struct key_ring ring = ring_of(first, second);
    struct beat_keys *keys;
    keys = beat_keys_new(&ring);
    return keys;
}

static const struct beat_head head = {
    .type = 3, .sender = 7, .start = 8, .counter = 9, .receiver = UINT64_MAX};
static const uint8_t text[] = "the body";

static void there_and_back(void **state)
{
    (void)state;
    struct beat_keys *keys = keys_of(1, 0);
    uint8_t bytes[BEAT_DATAGRAM_MAX];
    struct beat_head back;
    const uint8_t *body;
    size_t len;
    size_t sealed = beat_seal_close(keys, &head, text, sizeof(text), bytes);
    assert_int_equal(sealed, BEAT_OVERHEAD + sizeof(text));
    assert_int_equal(beat_seal_open(keys, bytes, sealed, &back, &body, &len), RC_OK);
    assert_int_equal(back.type, 3);
    assert_int_equal(back.sender, 7);
    assert_int_equal(back.start, 8);
    assert_int_equal(back.counter, 9);
    assert_true(back.receiver == UINT64_MAX);
    assert_int_equal(len, sizeof(text));
    assert_memory_equal(body, text, len);
    sealed = beat_seal_close(keys, &head, NULL, 0, bytes);
    assert_int_equal(beat_seal_open(keys, bytes, sealed, &back, &body, &len), RC_OK);
    assert_int_equal(len, 0);
    beat_keys_free(keys);
    beat_keys_free(NULL);
}

static void altered(void **state)
{
    (void)state;
    struct beat_keys *keys = keys_of(1, 0);
    uint8_t bytes[BEAT_DATAGRAM_MAX];
    struct beat_head back;
    const uint8_t *body;
    size_t len;
    size_t sealed = beat_seal_close(keys, &head, text, sizeof(text), bytes);
    for (size_t i = 0; i < sealed * 8; i++) {
        bytes[i / 8] ^= (uint8_t)(1U << (i % 8));
        assert_int_not_equal(beat_seal_open(keys, bytes, sealed, &back, &body, &len), RC_OK);
        bytes[i / 8] ^= (uint8_t)(1U << (i % 8));
    }
    for (size_t i = 0; i < sealed; i++) {
        assert_int_not_equal(beat_seal_open(keys, bytes, i, &back, &body, &len), RC_OK);
    }
    assert_int_equal(beat_seal_open(keys, bytes, sealed, &back, &body, &len), RC_OK);
    beat_keys_free(keys);
}

/* While keys are changed, both are good; the first one seals. */
static void other_keys(void **state)
{
    (void)state;
    struct beat_keys *old = keys_of(1, 0);
    struct beat_keys *both = keys_of(2, 1);
    struct beat_keys *other = keys_of(3, 0);
    uint8_t bytes[BEAT_DATAGRAM_MAX];
    struct beat_head back;
    const uint8_t *body;
    size_t len;
    size_t sealed = beat_seal_close(old, &head, text, sizeof(text), bytes);
    assert_int_equal(beat_seal_open(both, bytes, sealed, &back, &body, &len), RC_OK);
    assert_int_equal(beat_seal_open(other, bytes, sealed, &back, &body, &len), RC_AUTH);
    sealed = beat_seal_close(both, &head, text, sizeof(text), bytes);
    assert_int_equal(beat_seal_open(old, bytes, sealed, &back, &body, &len), RC_AUTH);
    beat_keys_free(old);
    beat_keys_free(both);
    beat_keys_free(other);
}

static void window(void **state)
{
    (void)state;
    struct beat_window seen = {0};
    assert_false(beat_window_accept(&seen, 5, 0)); /* a will has no place in it */
    assert_true(beat_window_accept(&seen, 5, 100));
    assert_false(beat_window_accept(&seen, 5, 100));
    assert_true(beat_window_accept(&seen, 5, 99));
    assert_false(beat_window_accept(&seen, 5, 99));
    assert_true(beat_window_accept(&seen, 5, 163));
    assert_false(beat_window_accept(&seen, 5, 100)); /* still known */
    assert_false(beat_window_accept(&seen, 5, 99));  /* too old to tell */
    assert_true(beat_window_accept(&seen, 5, 101));
    assert_true(beat_window_accept(&seen, 5, UINT64_MAX));
    assert_false(beat_window_accept(&seen, 5, 163));
    assert_true(beat_window_accept(&seen, 6, 1)); /* another start */
    assert_false(beat_window_accept(&seen, 6, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(there_and_back),
        cmocka_unit_test(altered),
        cmocka_unit_test(other_keys),
        cmocka_unit_test(window),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
