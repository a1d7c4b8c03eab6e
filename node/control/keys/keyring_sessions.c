/*
 * Derives the keys of auth.oidc's cookies from the secrets that seal rows. The key rows keep those
 * secrets after a rotation, so even a node that joins later opens a session that was idle.
 */
#include "node/base/byte_order.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/keys/keyring_int.h"
#include "node/proxy/auth/proxy_oidc.h"
#include "proto/validate/route_oidc.h"

#include <string.h>

enum { CLOCK_SLACK_MS = 5 * 60000 };

/* When the set is full, the key that was retired first makes room. */
static void add_key(struct oidc_keys *keys, const uint8_t *row_secret, uint64_t until_ms)
{
    static const char label[] = "skein oidc sessions";
    struct oidc_key key = {.until_ms = until_ms};
    uint8_t digest[SHA256_BYTES];
    crypto_hmac(row_secret, AEAD_KEY_BYTES, label, sizeof(label) - 1, key.secret);
    crypto_sha256(key.secret, sizeof(key.secret), digest);
    key.id = get_be32(digest);
    size_t oldest = 0;
    bool is_known = false;
    for (size_t i = 0; i < keys->count; i++) {
        is_known = is_known || keys->items[i].id == key.id;
        oldest = keys->items[i].until_ms < keys->items[oldest].until_ms ? i : oldest;
    }
    if (!is_known && keys->count < OIDC_KEYS_MAX) {
        memcpy(&keys->items[keys->count++], &key, sizeof(key));
    } else if (!is_known && keys->items[oldest].until_ms < until_ms) {
        memcpy(&keys->items[oldest], &key, sizeof(key));
    }
    mem_wipe(&key, sizeof(key));
}

void keyring_session_keys(const struct keyring *keyring, struct oidc_keys *ret_keys)
{
    uint8_t secret[AEAD_KEY_BYTES];
    uint64_t oldest_ms = time_wall_ms() - (OIDC_LIFETIME_MAX_S * UINT64_C(1000));
    memset(ret_keys, 0, sizeof(*ret_keys));
    for (size_t i = 0; i < keyring->ring.count; i++) {
        key_derive(KEY_FOR_ROWS, keyring->ring.keys[i], secret, AEAD_KEY_BYTES);
        add_key(ret_keys, secret, UINT64_MAX);
    }
    for (size_t i = 0; i < keyring->row_count; i++) {
        const struct key_row *row = &keyring->rows[i];
        uint64_t until_ms =
            row->state == KEY_NEW ? UINT64_MAX : hlc_wall_ms(row->hlc) + CLOCK_SLACK_MS;
        if (until_ms > oldest_ms) {
            key_row_secret(row, secret);
            add_key(ret_keys, secret, until_ms);
        }
    }
    mem_wipe(secret, sizeof(secret));
}
