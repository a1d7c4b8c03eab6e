/*
 * Two shapes: a list of entries (BEAT, TAKE, RELEASE, WILL), and a question or order about one
 * address (ASK, REPLY, HAND, REFUSE, MOVE). ECHO is empty.
 */
#include "node/vip/claims/claim_wire.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"

enum {
    ABOUT_BYTES = 45, /* nonce, key, subject, owner, term, heard, holds */
};

static bool is_list(uint8_t type)
{
    return type == CLAIM_BEAT || type == CLAIM_TAKE || type == CLAIM_RELEASE || type == CLAIM_WILL;
}

_Static_assert(CLAIM_ENTRIES_MAX *CLAIM_ENTRY_BYTES <= CLAIM_WIRE_MAX, "a full list fits");

size_t claim_wire_encode(const struct claim_msg *msg, uint8_t ret_bytes[CLAIM_WIRE_MAX])
{
    if (msg->type == CLAIM_ECHO) {
        return 0;
    }
    uint8_t *at = ret_bytes;
    if (is_list((uint8_t)msg->type)) {
        ASSERT(msg->count <= CLAIM_ENTRIES_MAX);
        for (size_t i = 0; i < msg->count; i++, at += CLAIM_ENTRY_BYTES) {
            put_be(at, msg->entries[i].key, 8);
            put_be(at + 8, msg->entries[i].term, 8);
            at[16] = msg->entries[i].rank;
        }
        return (size_t)(at - ret_bytes);
    }
    put_be(at, msg->nonce, 8);
    put_be(at + 8, msg->key, 8);
    put_be(at + 16, msg->subject, 8);
    put_be(at + 24, msg->owner, 8);
    put_be(at + 32, msg->term, 8);
    put_be(at + 40, msg->heard_ms, 4);
    at[44] = msg->holds;
    return ABOUT_BYTES;
}

static int decode_list(const uint8_t *bytes, size_t len, struct claim_msg *msg)
{
    if (len % CLAIM_ENTRY_BYTES != 0 || len / CLAIM_ENTRY_BYTES > CLAIM_ENTRIES_MAX) {
        return RC_INVALID;
    }
    msg->count = len / CLAIM_ENTRY_BYTES;
    for (size_t i = 0; i < msg->count; i++, bytes += CLAIM_ENTRY_BYTES) {
        msg->entries[i].key = get_be(bytes, 8);
        msg->entries[i].term = get_be(bytes + 8, 8);
        msg->entries[i].rank = bytes[16];
        if (msg->entries[i].term > CLAIM_TERM_MAX) {
            return RC_INVALID;
        }
    }
    return RC_OK;
}

int claim_wire_decode(uint8_t type, const uint8_t *bytes, size_t len, struct claim_msg *ret_msg)
{
    if (type == 0 || type >= CLAIM_TYPE_END) {
        return RC_INVALID;
    }
    *ret_msg = (struct claim_msg){.type = (enum claim_type)type, .heard_ms = UINT32_MAX};
    if (is_list(type)) {
        return decode_list(bytes, len, ret_msg);
    }
    if (type == CLAIM_ECHO) {
        return len == 0 ? RC_OK : RC_INVALID;
    }
    if (len != ABOUT_BYTES || bytes[44] > 1) {
        return RC_INVALID;
    }
    ret_msg->nonce = get_be(bytes, 8);
    ret_msg->key = get_be(bytes + 8, 8);
    ret_msg->subject = get_be(bytes + 16, 8);
    ret_msg->owner = get_be(bytes + 24, 8);
    ret_msg->term = get_be(bytes + 32, 8);
    ret_msg->heard_ms = (uint32_t)get_be(bytes + 40, 4);
    ret_msg->holds = bytes[44] == 1;
    return ret_msg->term <= CLAIM_TERM_MAX ? RC_OK : RC_INVALID;
}
