/*
 * Hashes the API keys of a document with SHA-256. The hash has no salt, so that applying the same
 * document again changes nothing.
 */
#include "admin/server/plan.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/tls/crypto.h"
#include "proto/route_policy.h"

#include <stdio.h>
#include <string.h>

static void replace_key(Skein__ApiKey *key)
{
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(key->key, strlen(key->key), digest);
    mem_wipe(key->key, strlen(key->key));
    MEM_FREE(key->key);
    key->sha256 = mem_new((2 * sizeof(digest)) + 1);
    *hex_encode(digest, sizeof(digest), key->sha256) = '\0';
}

void api_keys_hash(struct object_message *object, struct faults *faults)
{
    const Skein__RouteSpec *spec = route_fields_of(object);
    const Skein__ApiKeyAuth *auth = spec != NULL && spec->auth != NULL ? spec->auth->api_key : NULL;
    for (size_t i = 0; auth != NULL && i < auth->n_keys; i++) {
        Skein__ApiKey *key = auth->keys[i];
        if (key->key != NULL) {
            replace_key(key);
        }
        for (size_t j = 0; key->sha256 != NULL && j < i; j++) {
            if (auth->keys[j]->sha256 != NULL && strcmp(auth->keys[j]->sha256, key->sha256) == 0) {
                size_t item = faults_enter(faults, route_fields_path(object));
                (void)faults_enter_item(faults, "auth.apiKey.keys", i);
                fault_add(faults, "has the same key as keys[%zu]", j);
                faults_leave(faults, item);
                break;
            }
        }
    }
}
