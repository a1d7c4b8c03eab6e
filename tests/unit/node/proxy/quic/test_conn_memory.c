/*
 * The blocks of ngtcp2 survive packing, and AddressSanitizer knows when they may be used.
 */
#include "node/proxy/quic/conn_memory.h"
#include "tests/support/unit.h"

#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/asan_interface.h>
#define ASSERT_POISONED(address) assert_true(__asan_address_is_poisoned(address))
#else
#define ASSERT_POISONED(address) ((void)0)
#endif

enum { BLOCK_BYTES = 5000 };

static void test_the_life_of_a_large_block(void **state UNUSED)
{
    struct quic_pages pages = {0};
    struct quic_memory memory;
    quic_memory_init(&memory, &pages);
    uint8_t *block = memory.calls.malloc(BLOCK_BYTES, &memory);
    block[BLOCK_BYTES - 1] = 7;
    ASSERT_POISONED(block + BLOCK_BYTES);

    quic_memory_pack(&memory);
    ASSERT_POISONED(block);
    quic_memory_unpack(&memory);
    assert_int_equal(block[0], 0);
    assert_int_equal(block[BLOCK_BYTES - 1], 7);

    memory.calls.free(block, &memory);
    ASSERT_POISONED(block);
    assert_int_equal(memory.bytes, 0);

    assert_non_null(memory.calls.malloc(BLOCK_BYTES, &memory));
    quic_memory_pack(&memory);
    quic_memory_deinit(&memory);
    quic_pages_deinit(&pages);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_the_life_of_a_large_block)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
