/*
 * Basic credentials; see password.h.
 */
#include "node/auth/password.h"

#include "node/base/base64.h"
#include "node/base/mem.h"

#include <apr_md5.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <string.h>

bool login_decode(const char *text, size_t len, struct login *ret_login)
{
    char plain[sizeof(*ret_login) + 1] = "";
    size_t decoded = 0;
    memset(ret_login, 0, sizeof(*ret_login));
    bool valid = base64_decode_strict(text, len, (uint8_t *)plain, sizeof(plain) - 1, &decoded);
    size_t plain_len = strlen(plain);
    size_t user_len = strcspn(plain, ":");
    valid = valid && plain_len == decoded && user_len < plain_len &&
            user_len <= HTPASSWD_FIELD_MAX && plain_len - user_len - 1 <= HTPASSWD_FIELD_MAX;
    if (valid) {
        memcpy(ret_login->user, plain, user_len);
        memcpy(ret_login->password, plain + user_len + 1, plain_len - user_len - 1);
    }
    mem_wipe(plain, sizeof(plain));
    return valid;
}

bool password_hash(const char *password, char out[PASSWORD_HASH_SIZE])
{
    enum { COST = 10, SALT_BYTES = 16 };
    unsigned char salt[SALT_BYTES];
    return RAND_bytes(salt, sizeof(salt)) == 1 &&
           apr_bcrypt_encode(password, COST, salt, sizeof(salt), out, PASSWORD_HASH_SIZE) ==
               APR_SUCCESS;
}

bool password_matches(const char *password, const char *hash)
{
    size_t prefix = strlen(HTPASSWD_PLAIN);
    if (strncmp(hash, HTPASSWD_PLAIN, prefix) != 0) {
        return apr_password_validate(password, hash) == APR_SUCCESS;
    }
    size_t len = strlen(password);
    return strlen(hash + prefix) == len && CRYPTO_memcmp(password, hash + prefix, len) == 0;
}
