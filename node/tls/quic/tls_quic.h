/*
 * TLS 1.3 for a QUIC server (RFC 9001) over an OpenSSL that knows nothing of QUIC.
 *
 * OpenSSL runs an ordinary handshake whose records are discarded. Its key log callback yields the
 * secrets, and its message callback yields the messages to send. The client's messages are wrapped
 * in TLS records again. tls_quic.c has the handshake and tls_quic_keys.c the packet protection.
 * Thread: that of the tls_lib.
 */
#ifndef SKEIN_NODE_TLS_QUIC_TLS_QUIC_H
#define SKEIN_NODE_TLS_QUIC_TLS_QUIC_H

#include "node/tls/tls_lib.h"

enum {
    TLS_QUIC_SECRET_MAX = 48,
    TLS_QUIC_IV_BYTES = 12,
    TLS_QUIC_TAG_BYTES = 16,
    TLS_QUIC_SAMPLE_BYTES = 16,
    TLS_QUIC_MASK_BYTES = 5,
};

enum tls_quic_level { TLS_QUIC_INITIAL = 0, TLS_QUIC_HANDSHAKE, TLS_QUIC_APPLICATION };

enum tls_quic_suite { TLS_QUIC_AES_128 = 0, TLS_QUIC_AES_256, TLS_QUIC_CHACHA20, TLS_QUIC_SUITES };

struct tls_quic_secret {
    enum tls_quic_suite suite;
    uint8_t bytes[TLS_QUIC_SECRET_MAX];
};

static inline size_t tls_quic_secret_len(enum tls_quic_suite suite)
{
    return suite == TLS_QUIC_AES_256 ? 48 : 32;
}

/* ---- the handshake ---- */

/* These run inside tls_quic_feed. Returning false or 0 fails the handshake. */
struct tls_quic_ops {
    bool (*on_secret)(void *arg, enum tls_quic_level level, bool is_server,
                      const struct tls_quic_secret *secret);
    bool (*on_message)(void *arg, enum tls_quic_level level, const uint8_t *bytes, size_t len);
    /* The client's transport parameters, and the server's, whose length is returned. */
    bool (*on_parameters)(void *arg, const uint8_t *bytes, size_t len);
    size_t (*put_parameters)(void *arg, uint8_t *out, size_t size);
};

struct tls_quic;

/* `engine` comes from tls_lib_accept with `quic` set. It and its cipher buffer, which is emptied
 * after every call, outlive the result. */
struct tls_quic *tls_quic_new(struct tls_engine *engine, struct buf *cipher,
                              const struct tls_quic_ops *ops, void *arg);
void tls_quic_free(struct tls_quic *quic); /* NULL is accepted */

/* Takes the next bytes of the client's CRYPTO stream at a level. Returns 0, or the alert that ends
 * the connection. The engine is TLS_OPEN once the handshake is complete. */
uint8_t tls_quic_feed(struct tls_quic *quic, enum tls_quic_level level, const uint8_t *bytes,
                      size_t len);

/* ---- packet protection ---- */

struct tls_quic_key;

/* RFC 9001 5.2 and 6.1. These and the next three fail only if OpenSSL lacks an algorithm. */
MUST_CHECK bool tls_quic_initial_secrets(struct tls_lib *lib, const uint8_t *cid, size_t cid_len,
                                         struct tls_quic_secret *ret_client,
                                         struct tls_quic_secret *ret_server);
MUST_CHECK bool tls_quic_next_secret(struct tls_lib *lib, const struct tls_quic_secret *secret,
                                     uint8_t *ret_bytes);

struct tls_quic_key *tls_quic_packet_key(struct tls_lib *lib, const struct tls_quic_secret *secret,
                                         bool seals, uint8_t ret_iv[TLS_QUIC_IV_BYTES]);
struct tls_quic_key *tls_quic_header_key(struct tls_lib *lib, const struct tls_quic_secret *secret);
/* An AES-128-GCM key that seals, from its 16 bytes. */
struct tls_quic_key *tls_quic_fixed_key(struct tls_lib *lib, const uint8_t *bytes);
void tls_quic_key_free(struct tls_quic_key *key); /* NULL is accepted */

struct tls_quic_packet {
    const uint8_t *nonce; /* TLS_QUIC_IV_BYTES */
    const uint8_t *header;
    size_t header_len;
    const uint8_t *payload;
    size_t len; /* for tls_quic_open, with the tag */
};

/* `out` may be the payload. Sealing appends the tag. */
MUST_CHECK bool tls_quic_seal(struct tls_quic_key *key, const struct tls_quic_packet *packet,
                              uint8_t *out);
MUST_CHECK bool tls_quic_open(struct tls_quic_key *key, const struct tls_quic_packet *packet,
                              uint8_t *out);
MUST_CHECK bool tls_quic_mask(struct tls_quic_key *key, const uint8_t sample[TLS_QUIC_SAMPLE_BYTES],
                              uint8_t ret_mask[TLS_QUIC_MASK_BYTES]);

#endif
