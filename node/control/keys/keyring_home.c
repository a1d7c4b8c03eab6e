/*
 * Files of cluster keys.
 */
#include "node/control/keys/keyring.h"

#include "node/base/mem.h"
#include "node/tls/crypto.h"

#include <unistd.h>

/* mem_free. A digest of random keys tells nothing of them. */
static char *path_beside(const struct keyring_home *home, const struct key_ring *ring)
{
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(ring->keys, ring->count * KEY_BYTES, digest);
    return mem_printf("%s/cluster-%02x%02x%02x%02x.key", home->data_dir, digest[0], digest[1],
                      digest[2], digest[3]);
}

int keyring_load(const struct keyring_home *home, struct key_ring *ret_ring, bool *ret_beside,
                 struct err_info *err)
{
    struct key_ring ring;
    int rc = key_file_load(home->key_file, &ring, err);
    if (rc != RC_OK) {
        return rc;
    }
    char *beside = path_beside(home, &ring);
    bool found = access(beside, F_OK) == 0;
    if (found) {
        rc = key_file_load(beside, &ring, err);
    }
    if (found && rc == RC_INVALID) { /* keyFile has retired keys, which must not come back */
        (void)err_prefix(err, rc, "the rotated keys are damaged (copy them from another node)");
    }
    if (rc == RC_OK) {
        *ret_ring = ring;
        *ret_beside = found;
    }
    key_ring_wipe(&ring);
    mem_free(beside);
    return rc;
}

int keyring_save(const struct keyring_home *home, const struct key_ring *ring, bool *ret_beside,
                 struct err_info *err)
{
    struct key_ring old;
    struct err_info why = {0};
    int rc = key_file_load(home->key_file, &old, err);
    if (rc != RC_OK) {
        return rc;
    }
    char *beside = path_beside(home, &old);
    key_ring_wipe(&old);
    bool is_beside = key_file_replace(home->key_file, ring, &why) != RC_OK;
    if (!is_beside) {
        (void)unlink(beside); /* mostly there is none */
    } else if (key_file_replace(beside, ring, err) != RC_OK) {
        struct err_info both = *err;
        rc = err_set(err, RC_IO, "%s; %s", why.text, both.text);
    }
    if (rc == RC_OK) {
        *ret_beside = is_beside;
    }
    mem_free(beside);
    return rc;
}
