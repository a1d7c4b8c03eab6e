/*
 * Tokens of endpoints; see token.h.
 */
#include "node/control/compile/token.h"

#include "node/base/hash.h"

#include <stdio.h>
#include <string.h>

enum { INPUT_MAX = 1024 };

void token_keys_init(struct token_keys *keys, const struct key_ring *ring)
{
    key_ring_derive(KEY_FOR_STICKY_COOKIES, ring, &keys->ring);
    for (size_t i = 0; i < keys->ring.count; i++) {
        crypto_hmac("", 0, keys->ring.keys[i], KEY_BYTES, keys->ring.keys[i]);
    }
}

void token_keys_deinit(struct token_keys *keys)
{
    key_ring_wipe(&keys->ring);
    *keys = (struct token_keys){0};
}

/* The id cannot hold a NUL, so no two pairs have the same input. */
void token_make(const struct token_keys *keys, const char *backend, struct proxy_endpoint *endpoint)
{
    if (keys->ring.count == 0) {
        return;
    }
    char input[INPUT_MAX];
    char addr[ENDPOINT_TEXT_MAX];
    int len = snprintf(input, sizeof(input), "%s%c%s", backend, '\0',
                       endpoint_addr_format(&endpoint->addr, addr));
    size_t used = MIN((size_t)len, sizeof(input) - 1);
    input[used] = 1; /* the number of the first block that HKDF expands */
    uint8_t *const tokens[] = {endpoint->token, endpoint->old_token};
    for (size_t i = 0; i < MIN(keys->ring.count, ARRAY_LEN(tokens)); i++) {
        uint8_t block[SHA256_BYTES];
        crypto_hmac(keys->ring.keys[i], KEY_BYTES, input, used + 1, block);
        memcpy(tokens[i], block, PROXY_TOKEN_BYTES);
    }
}
