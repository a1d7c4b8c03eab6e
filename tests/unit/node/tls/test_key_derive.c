/*
 * Derived keys never change. The values are RFC 5869 over the released labels, from Python's hmac.
 */
#include "node/base/byte_order.h"
#include "node/tls/key_derive.h"
#include "tests/support/unit.h"

static void test_each_purpose_keeps_its_released_key(UNUSED void **state)
{
    static const uint64_t starts[KEY_PURPOSES] = {
        [KEY_FOR_ROWS] = 0x213793915e6fc1bf,
        [KEY_FOR_STICKY_COOKIES] = 0xb252f8effbeb19b4,
        [KEY_FOR_HOP] = 0xd1d6a205e837ea58,
        [KEY_FOR_CRASH_REPORTS] = 0x019ed9463b9540dc,
        [KEY_FOR_HEARTBEATS] = 0x7f7dcf8c62f195e8,
        [KEY_FOR_HEARTBEAT_KEY_ID] = 0x4c161d6f5d9f4a4d,
        [KEY_FOR_DATAGRAM_HINT] = 0xd630a8480a0e31d2,
        [KEY_FOR_NODE_ENVELOPES] = 0x4ff8e6fc07b40cc3,
        [KEY_FOR_PROCESS_ENVELOPES] = 0xae0a97abb21bcb03,
        [KEY_FOR_QUIC_RETRY_TOKENS] = 0x0cd02c4c93cfbdaf,
        [KEY_FOR_QUIC_CONNECTION_IDS] = 0x8ec7f8d8903133c2,
        [KEY_FOR_QUIC_RESET_TOKENS] = 0xd439dc3fe3403d6d,
    };
    const struct key_ring ring = {2, {"another key", "cluster key"}};
    for (enum key_purpose purpose = 0; purpose < KEY_PURPOSES; purpose++) {
        struct key_ring derived;
        key_ring_derive(purpose, &ring, &derived);
        assert_int_equal(derived.count, 2);
        assert_int_not_equal(get_be64(derived.keys[0]), starts[purpose]);
        assert_int_equal(get_be64(derived.keys[1]), starts[purpose]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_each_purpose_keeps_its_released_key)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
