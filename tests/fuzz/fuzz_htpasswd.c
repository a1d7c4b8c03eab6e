/* unit: node_auth */
/*
 * Basic authentication, through APR-util and libcrypt. The first line is the credentials of an
 * Authorization header, and the rest is an htpasswd file.
 */
#include "tests/fuzz/support/target.h"

#include "node/auth/password.h"
#include "node/base/check.h"
#include "node/base/mem.h"

#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>

/* A valid hash may take a second, which would stall the search. */
static bool is_cheap(const char *hash)
{
    if (strncmp(hash, "$2", 2) == 0) {
        return strncmp(hash + 3, "$04$", 4) == 0;
    }
    const char *rounds = strstr(hash, "$rounds=");
    return rounds == NULL || strtoul(rounds + strlen("$rounds="), NULL, 10) <= 5000;
}

/* Only one text decodes to each login. */
static void check_encoding(const struct login *login, const uint8_t *text, size_t len)
{
    uint8_t again[2 * sizeof(*login)];
    char *plain = mem_printf("%s:%s", login->user, login->password);
    ASSERT(EVP_EncodeBlock(again, (uint8_t *)plain, (int)strlen(plain)) == (int)len);
    ASSERT(memcmp(again, text, len) == 0);
    mem_free(plain);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *newline = memchr(data, '\n', size);
    size_t len = newline != NULL ? (size_t)(newline - data) : size;
    struct login login;
    bool has_login = login_decode((const char *)data, len, &login);
    if (has_login) {
        check_encoding(&login, data, len);
    }
    char *text = mem_strndup((const char *)data + len, size - len);
    struct htpasswd file;
    if (htpasswd_init(&file, text, NULL) == RC_OK && file.count != 0 && has_login) {
        const char *hash = htpasswd_find(&file, login.user);
        hash = hash != NULL ? hash : file.users[0].hash;
        ASSERT(strlen(hash) <= HTPASSWD_FIELD_MAX);
        bool matches = is_cheap(hash) && password_matches(login.password, hash);
        ASSERT(!matches || hash[0] != '*'); /* libcrypt's result for an invalid hash */
    }
    htpasswd_deinit(&file);
    mem_free(text);
    return 0;
}
