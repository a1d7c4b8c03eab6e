/*
 * The labels of derived keys. Stored rows, cookies and older nodes depend on every byte of them.
 */
#include "node/tls/key_derive.h"

#include "node/base/check.h"
#include "node/tls/crypto.h"

#define LABEL(text) (text), sizeof(text) - 1

static const struct {
    const char *bytes;
    size_t len;
} labels[KEY_PURPOSES] = {
    [KEY_FOR_ROWS] = {LABEL("skein secret rows")},
    [KEY_FOR_STICKY_COOKIES] = {LABEL("skein sticky cookie")},
    [KEY_FOR_HOP] = {LABEL("skein hop 1")},
    [KEY_FOR_CRASH_REPORTS] = {LABEL("skein crash report 1")},
    [KEY_FOR_HEARTBEATS] = {LABEL("skein vip beat key\0")},
    [KEY_FOR_HEARTBEAT_KEY_ID] = {LABEL("skein vip beat id\0")},
    [KEY_FOR_DATAGRAM_HINT] = {LABEL("skein datagram key hint 1")},
    [KEY_FOR_NODE_ENVELOPES] = {LABEL("skein node envelope 1")},
    [KEY_FOR_PROCESS_ENVELOPES] = {LABEL("skein process envelope 1")},
    [KEY_FOR_QUIC_RETRY_TOKENS] = {LABEL("skein quic retry token 1")},
    [KEY_FOR_QUIC_CONNECTION_IDS] = {LABEL("skein quic connection id 1")},
    [KEY_FOR_QUIC_RESET_TOKENS] = {LABEL("skein quic reset token 1")},
};

void key_derive(enum key_purpose purpose, const uint8_t key[KEY_BYTES], uint8_t *ret, size_t len)
{
    struct crypto *crypto = NULL;
    int rc = crypto_new(&crypto, NULL);
    ASSERT(rc == RC_OK && labels[purpose].len != 0);
    crypto_hkdf(crypto, key, KEY_BYTES, labels[purpose].bytes, labels[purpose].len, ret, len);
    crypto_free(crypto);
}

void key_ring_derive(enum key_purpose purpose, const struct key_ring *ring, struct key_ring *ret)
{
    *ret = (struct key_ring){.count = ring->count};
    for (size_t i = 0; i < ring->count; i++) {
        key_derive(purpose, ring->keys[i], ret->keys[i], KEY_BYTES);
    }
}
