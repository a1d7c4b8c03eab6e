/*
 * Validates signed JSON Web Tokens (RFC 7519, RFC 8725). Any thread; key sets are immutable.
 */
#ifndef SKEIN_NODE_AUTH_JWT_H
#define SKEIN_NODE_AUTH_JWT_H

#include "node/base/buf.h"
#include "node/base/errors.h"

enum { JWT_BYTES_MAX = 16384, JWT_KEYS_MAX = 64, JWT_PEM_KEYS_MAX = 8 };

struct jwt_keys;
struct json_node;

/* Reads the public signature keys of a JWKS and skips all others. Fails only if the text is no
 * JWKS. On success, err is empty or warns that the set has no usable key or too many keys. */
MUST_CHECK int jwt_keys_read(const char *text, size_t len, struct jwt_keys **ret_keys,
                             struct err_info *err);
/* The same, but also fails if no key is usable. */
MUST_CHECK int jwt_keys_parse(const char *text, size_t len, struct jwt_keys **ret_keys,
                              struct err_info *err);
/* Reads PEM public keys and certificates. Fails if there is none, or if any block is unusable. */
MUST_CHECK int jwt_keys_from_pem(const char *text, struct jwt_keys **ret_keys,
                                 struct err_info *err);
/* Returns a set with one HMAC key, or an empty set if secret is NULL. */
struct jwt_keys *jwt_keys_from_secret(const char *secret);
size_t jwt_keys_count(const struct jwt_keys *keys); /* NULL is accepted */
void jwt_keys_free(struct jwt_keys *keys);          /* NULL is accepted */

struct jwt_rules {
    char *issuer;     /* NULL: any */
    char **audiences; /* ends with NULL; empty: any */
    char **claims;    /* those that the caller reads, which must be unambiguous; ends with NULL */
    uint32_t skew_ms;
};

/* Only a valid token has claims. Release them with jwt_result_deinit. */
struct jwt_result {
    const char *error; /* static text without quotes; NULL: the token is valid */
    bool needs_keys;   /* a newer key set might accept the token */
    char *payload;
    struct json_node *claims;
};

/* keys may be NULL. */
struct jwt_result jwt_validate(const char *token, size_t len, const struct jwt_keys *keys,
                               const struct jwt_rules *rules, uint64_t wall_ms);
/* Wraps claims that were verified earlier. Unless the text is a JSON object, there are none. */
struct jwt_result jwt_claims_parse(const char *text);
void jwt_result_deinit(struct jwt_result *result);

/* Appends the `iss` claim of a token that is not verified yet, for choosing its keys. Returns the
 * reason why there is none, or NULL. */
const char *jwt_peek_issuer(const char *token, size_t len, struct buf *out);

/* Returns NULL if the claim is absent or repeated. */
const struct json_node *jwt_find_claim(const struct jwt_result *result, const char *name);

/* Returns whether a claim is this value or a list that contains it. Numbers and booleans are
 * compared by their JSON text. Only a scope claim is also split at spaces. */
bool jwt_claim_contains(const struct jwt_result *result, const char *name, const char *value);

/* Appends the text of a claim, which may contain any byte. A dot in the name is part of a member's
 * name or selects a nested claim. False: the claim is absent or repeated, is not Unicode or does
 * not fit. */
bool jwt_put_claim(const struct jwt_result *result, const char *name, struct buf *out);

#endif
