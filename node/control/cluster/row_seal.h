/*
 * What keeps the values of secret rows secret at rest and on their way: AES-256-GCM under a key
 * that is derived from the cluster's.
 *
 * Sealed: version (1) | key id (4) | nonce (12, random) | ciphertext | tag (16), bound to kind and
 * id of the row. The first of the cluster's keys seals, all of them open, so that a change of the
 * key leaves what was sealed before readable for as long as the derived one is known: keyring.h
 * keeps those for good. The key id is a
 * prefix of a digest of the derived key: it says which one to try. Random nonces bear 2^32 writes
 * under one key (NIST SP 800-38D 8.3). Thread: one.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_ROW_SEAL_H
#define SKEIN_NODE_CONTROL_CLUSTER_ROW_SEAL_H

#include "node/tls/crypto.h"
#include "node/tls/key_derive.h"

enum {
    SEAL_ID_BYTES = 4,
    SEAL_OVERHEAD = 1 + SEAL_ID_BYTES + AEAD_NONCE_BYTES + AEAD_TAG_BYTES,
    SEAL_ROW_ID_MAX = 1024, /* bytes of a row's id */
    SEAL_KEYS_MAX = 1024,   /* remembered, those of former cluster keys included */
};

struct row_seal;

/* Whose value it is. */
struct seal_row {
    uint16_t kind;
    const char *id; /* borrowed for the call; not NUL-terminated */
    size_t id_len;  /* at most SEAL_ROW_ID_MAX */
};

/* RC_UNSUPPORTED: the installed OpenSSL lacks an algorithm. */
MUST_CHECK int row_seal_new(const struct key_ring *keys, struct row_seal **ret_seal,
                            struct err_info *err);
void row_seal_free(struct row_seal *seal); /* NULL is accepted */

/* Seal with what is derived from the first of these from now on. What opened before still opens. */
void row_seal_use(struct row_seal *seal, const struct key_ring *keys);

/* Open with this too. False: it is known already, or there are SEAL_KEYS_MAX. */
bool row_seal_add(struct row_seal *seal, const uint8_t secret[AEAD_KEY_BYTES]);

void row_seal_id(const uint8_t secret[AEAD_KEY_BYTES], uint8_t ret_id[SEAL_ID_BYTES]);

/* out: len + SEAL_OVERHEAD bytes, apart from plain. */
void row_seal_close(struct row_seal *seal, const struct seal_row *row, const uint8_t *plain,
                    size_t len, uint8_t *out);

/* out: len - SEAL_OVERHEAD bytes, at least 1, apart from sealed. RC_CORRUPT: not of this form.
 * RC_AUTH: no key of the cluster opens it, or it is of another row. */
MUST_CHECK int row_seal_open(struct row_seal *seal, const struct seal_row *row,
                             const uint8_t *sealed, size_t len, uint8_t *out, struct err_info *err);

/* Wipe and free memory that holds a secret. NULL is accepted. */
void secret_free(void *bytes, size_t len);
void secret_text_free(char *text);

/* Returns the sealed form of `plain` (mem_free) and updates *len. It wipes and frees `plain`. */
uint8_t *row_seal_take(struct row_seal *seal, const struct seal_row *row, void *plain, size_t *len);

struct opened_value {
    int rc;         /* of row_seal_open */
    uint8_t *bytes; /* NULL after an error; release them with secret_free */
    size_t len;
};

/* As row_seal_open, into new memory in which SEAL_OVERHEAD zero bytes follow the plaintext. */
struct opened_value row_seal_read(struct row_seal *seal, const struct seal_row *row,
                                  const uint8_t *sealed, size_t len, struct err_info *err);

/* A sealed value may have a public part: tag (1) | length (3) | sealed | public. Version 0.1 reads
 * this as the public object with an unknown field, so a Route keeps its path there. */
struct sealed_parts {
    const uint8_t *public_part; /* NULL: none */
    size_t public_len;
    const uint8_t *sealed;
    size_t sealed_len;
};

struct sealed_parts row_seal_split(const uint8_t *value, size_t len);
/* Release the result with mem_free. */
uint8_t *row_seal_join(const struct sealed_parts *parts, size_t *ret_len);

#endif
