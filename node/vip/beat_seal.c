/*
 * HMAC under derived keys; see the header.
 */
#include "node/vip/beat_seal.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/key_derive.h"
#include "node/vip/claims/claim_wire.h"

#include <string.h>

enum { VERSION = 1, REORDER_MAX = 63 };

struct beat_keys *beat_keys_new(const struct key_ring *ring)
{
    struct beat_keys *keys = mem_new(sizeof(*keys));
    keys->count = MIN(ring->count, (size_t)KEY_FILE_KEYS_MAX);
    for (size_t i = 0; i < keys->count; i++) {
        uint8_t id[4];
        key_derive(KEY_FOR_HEARTBEATS, ring->keys[i], keys->keys[i].secret, SHA256_BYTES);
        key_derive(KEY_FOR_HEARTBEAT_KEY_ID, ring->keys[i], id, sizeof(id));
        keys->keys[i].id = get_be32(id);
    }
    return keys;
}

struct beat_keys *beat_keys_copy(const struct beat_keys *keys)
{
    return mem_dup(keys, sizeof(*keys));
}

void beat_keys_free(struct beat_keys *keys)
{
    if (keys != NULL) {
        crypto_wipe(keys, sizeof(*keys));
        mem_free(keys);
    }
}

size_t beat_seal_close(const struct beat_keys *keys, const struct beat_head *head,
                       const uint8_t *body, size_t len, uint8_t *out)
{
    uint8_t tag[SHA256_BYTES];
    ASSERT(len <= BEAT_DATAGRAM_MAX - BEAT_OVERHEAD && keys->count > 0);
    out[0] = 'S';
    out[1] = 'V';
    out[2] = VERSION;
    out[3] = head->type;
    put_be(out + 4, keys->keys[0].id, 4);
    put_be(out + 8, head->sender, 8);
    put_be(out + 16, head->start, 8);
    put_be(out + 24, head->counter, 8);
    put_be(out + 32, head->receiver, 8);
    put_be(out + 40, len, 4);
    if (len > 0) {
        memcpy(out + BEAT_HEAD_BYTES, body, len);
    }
    crypto_hmac(keys->keys[0].secret, SHA256_BYTES, out, BEAT_HEAD_BYTES + len, tag);
    memcpy(out + BEAT_HEAD_BYTES + len, tag, BEAT_TAG_BYTES);
    return BEAT_OVERHEAD + len;
}

static const struct beat_key *key_find(const struct beat_keys *keys, uint32_t id)
{
    for (size_t i = 0; i < keys->count; i++) {
        if (keys->keys[i].id == id) {
            return &keys->keys[i];
        }
    }
    return NULL;
}

int beat_seal_open(const struct beat_keys *keys, const uint8_t *bytes, size_t len,
                   struct beat_head *ret_head, const uint8_t **ret_body, size_t *ret_len)
{
    uint8_t tag[SHA256_BYTES];
    if (len < BEAT_OVERHEAD || len > BEAT_DATAGRAM_MAX || bytes[0] != 'S' || bytes[1] != 'V' ||
        bytes[2] != VERSION || get_be(bytes + 40, 4) != len - BEAT_OVERHEAD) {
        return RC_INVALID;
    }
    const struct beat_key *key = key_find(keys, (uint32_t)get_be(bytes + 4, 4));
    if (key == NULL) {
        return RC_AUTH;
    }
    size_t signed_len = len - BEAT_TAG_BYTES;
    crypto_hmac(key->secret, SHA256_BYTES, bytes, signed_len, tag);
    if (!crypto_equal(tag, bytes + signed_len, BEAT_TAG_BYTES)) {
        return RC_AUTH;
    }
    *ret_head = (struct beat_head){
        .type = bytes[3],
        .sender = get_be(bytes + 8, 8),
        .start = get_be(bytes + 16, 8),
        .counter = get_be(bytes + 24, 8),
        .receiver = get_be(bytes + 32, 8),
    };
    *ret_body = bytes + BEAT_HEAD_BYTES;
    *ret_len = len - BEAT_OVERHEAD;
    return RC_OK;
}

bool beat_window_accept(struct beat_window *window, uint64_t start, uint64_t counter)
{
    if (counter == 0) {
        return false;
    }
    if (window->start != start) {
        *window = (struct beat_window){.start = start};
    }
    bool is_stale = window->seen.highest - MIN(counter, window->seen.highest) > REORDER_MAX;
    return !is_stale && replay_accept(&window->seen, counter);
}
