/*
 * Messages of the claims as bytes: there and back, and what is no message.
 */
#include "node/vip/claims/claim_wire.h"
#include "tests/support/unit.h"

static struct claim_msg full(enum claim_type type)
{
    struct claim_msg msg = {.type = type, .heard_ms = UINT32_MAX};
    if (type == CLAIM_ECHO) {
        return msg;
    }
    if (type == CLAIM_BEAT || type == CLAIM_TAKE || type == CLAIM_RELEASE || type == CLAIM_WILL) {
        msg.count = CLAIM_ENTRIES_MAX;
        for (size_t i = 0; i < msg.count; i++) {
            msg.entries[i] = (struct claim_entry){UINT64_MAX - i, i, (uint8_t)i};
        }
        return msg;
    }
    msg.nonce = 0x0102030405060708;
    msg.key = UINT64_MAX;
    msg.subject = 3;
    msg.owner = 4;
    msg.term = CLAIM_TERM_MAX;
    msg.heard_ms = 299;
    msg.holds = true;
    return msg;
}

static void there_and_back(void **state)
{
    (void)state;
    uint8_t bytes[CLAIM_WIRE_MAX];
    for (int type = CLAIM_BEAT; type < CLAIM_TYPE_END; type++) {
        struct claim_msg msg = full((enum claim_type)type);
        struct claim_msg back;
        size_t len = claim_wire_encode(&msg, bytes);
        assert_in_range(len, 0, CLAIM_WIRE_MAX);
        assert_int_equal(claim_wire_decode((uint8_t)type, bytes, len, &back), RC_OK);
        assert_int_equal(back.type, msg.type);
        assert_int_equal(back.nonce, msg.nonce);
        assert_int_equal(back.key, msg.key);
        assert_int_equal(back.subject, msg.subject);
        assert_int_equal(back.owner, msg.owner);
        assert_int_equal(back.term, msg.term);
        assert_int_equal(back.heard_ms, msg.heard_ms);
        assert_int_equal(back.holds, msg.holds);
        assert_int_equal(back.count, msg.count);
        for (size_t i = 0; i < msg.count; i++) {
            assert_int_equal(back.entries[i].key, msg.entries[i].key);
            assert_int_equal(back.entries[i].term, msg.entries[i].term);
            assert_int_equal(back.entries[i].rank, msg.entries[i].rank);
        }
        /* One byte more or less is no message, but for lists of another length. */
        assert_int_equal(claim_wire_decode((uint8_t)type, bytes, len + 1, &back), RC_INVALID);
        if (len > 0) {
            assert_int_equal(claim_wire_decode((uint8_t)type, bytes, len - 1, &back), RC_INVALID);
        }
    }
}

static void no_message(void **state)
{
    (void)state;
    uint8_t bytes[2 * CLAIM_WIRE_MAX] = {0};
    struct claim_msg msg;
    assert_int_equal(claim_wire_decode(0, bytes, 0, &msg), RC_INVALID);
    assert_int_equal(claim_wire_decode(CLAIM_TYPE_END, bytes, 0, &msg), RC_INVALID);
    assert_int_equal(claim_wire_decode(255, bytes, 0, &msg), RC_INVALID);
    assert_int_equal(
        claim_wire_decode(CLAIM_BEAT, bytes, (CLAIM_ENTRIES_MAX + 1) * CLAIM_ENTRY_BYTES, &msg),
        RC_INVALID);
    assert_int_equal(claim_wire_decode(CLAIM_BEAT, bytes, 0, &msg), RC_OK);
    assert_int_equal(msg.count, 0);
    bytes[44] = 2; /* neither yes nor no */
    assert_int_equal(claim_wire_decode(CLAIM_REPLY, bytes, 45, &msg), RC_INVALID);
    bytes[44] = 1;
    assert_int_equal(claim_wire_decode(CLAIM_REPLY, bytes, 45, &msg), RC_OK);
    bytes[32] = 0x80; /* beyond any term: adding to it must stay possible */
    assert_int_equal(claim_wire_decode(CLAIM_REPLY, bytes, 45, &msg), RC_INVALID);
    bytes[8] = 0x80;
    assert_int_equal(claim_wire_decode(CLAIM_TAKE, bytes, CLAIM_ENTRY_BYTES, &msg), RC_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(there_and_back),
        cmocka_unit_test(no_message),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
