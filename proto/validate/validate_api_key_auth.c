/*
 * Validates auth.apiKey of a Route. No message quotes a key or a hash.
 */
#include "proto/validate/route_auth.h"
#include "proto/validate/validate_auth.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum {
    KEY_BYTES_MIN = 20, /* a random key of this length cannot be found from its unsalted hash */
    KEY_BYTES_MAX = 512,
    SHA256_DIGITS = 64,
};

static bool is_key(const char *key)
{
    size_t len = 0;
    while (isgraph((unsigned char)key[len])) {
        len++;
    }
    return key[len] == '\0' && len >= KEY_BYTES_MIN && len <= KEY_BYTES_MAX;
}

static void check_key(struct faults *faults, const Skein__ApiKey *key)
{
    size_t len = key->name != NULL ? strlen(key->name) : 0;
    if (len == 0) {
        fault_field(faults, "name", "is missing; expected the user that this key stands for");
    } else if (key->name[0] == ' ' || key->name[len - 1] == ' ' ||
               strpbrk(key->name, "\t\r\n") != NULL) {
        fault_field(faults, "name", "must be one line without tabs and outer spaces");
    }
    if (key->key != NULL && key->sha256 != NULL) {
        fault_add(faults, "expected only one of key and sha256");
    }
    if (key->key != NULL && route_secret_is_placeholder(key->key)) {
        fault_field(faults, "key",
                    "looks like a placeholder; Skein expands no variables, so insert the key "
                    "before you apply the file");
    } else if (key->key != NULL && !is_key(key->key)) {
        fault_field(faults, "key",
                    "expected %d to %d ASCII characters without spaces; create a random key with "
                    "`openssl rand -hex 32`",
                    KEY_BYTES_MIN, KEY_BYTES_MAX);
    }
    if (key->sha256 != NULL && (strlen(key->sha256) != SHA256_DIGITS ||
                                strspn(key->sha256, "0123456789abcdef") != SHA256_DIGITS)) {
        fault_field(faults, "sha256", "expected %d hexadecimal digits", SHA256_DIGITS);
    }
}

void check_api_key_auth(struct faults *faults, const Skein__ApiKeyAuth *auth)
{
    size_t mark = faults_enter(faults, "apiKey");
    check_credential_source(faults, auth->header, auth->query);
    if (auth->user_header != NULL) {
        const char *header = auth->header != NULL ? auth->header : ROUTE_API_KEY_HEADER;
        check_header_name(faults, "userHeader", auth->user_header);
        check_absent(faults, "keepKey",
                     auth->keep_key && strcasecmp(auth->user_header, header) == 0,
                     "if userHeader replaces the key's header");
    }
    for (size_t i = 0; i < auth->n_keys; i++) {
        size_t item = faults_enter_item(faults, "keys", i);
        check_key(faults, auth->keys[i]);
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}
