/*
 * Account keys and request signatures (RFC 7515, RFC 7638). Keys are JWKs.
 * Every function returns a new reference or allocation, or NULL on failure. Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_JOSE_H
#define SKEIN_NODE_CONTROL_ACME_JOSE_H

#include <jansson.h>

json_t *jose_generate_key(void); /* P-256 */
json_t *jose_public_key(const json_t *key);
char *jose_thumbprint(const json_t *key);

/* Both return a flattened JWS and take the reference to `header`. A NULL payload is signed as
 * empty. The first uses ES256, and the second HS256 with a secret in base64url. */
json_t *jose_sign(const json_t *key, json_t *header, const json_t *payload);
json_t *jose_sign_hmac(const char *secret, json_t *header, const json_t *payload);

#endif
