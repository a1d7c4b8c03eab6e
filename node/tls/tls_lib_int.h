/*
 * What the files of tls_lib share. For node/tls only.
 */
#ifndef SKEIN_NODE_TLS_TLS_LIB_INT_H
#define SKEIN_NODE_TLS_TLS_LIB_INT_H

#include "node/base/hashtable.h"
#include "node/tls/quic/tls_quic.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_impl.h"
#include "node/tls/tls_lib.h"

#include <openssl/provider.h>
#include <openssl/x509.h>

enum { TICKET_DERIVED_MAX = 256 };

/* A context, or a certificate. */
struct tls_item {
    uint8_t key[TLS_DIGEST_BYTES];
    SSL_CTX *ctx;
    struct tls_life *life; /* of a policy, a target or a certificate that has used it */
    size_t pair_count;
    struct tls_parsed pairs[TLS_CERT_PAIRS_MAX];
    struct tls_item *prev; /* utlist: by last use */
    struct tls_item *next;
    UT_hash_handle hh;
};

struct tls_cache {
    uint64_t ended_count; /* tls_life_ended_count at the last search for unused items */
    struct tls_item *items;
    struct tls_item *order; /* the last used one first */
    size_t count;
    size_t max;
};

/* What a ring key becomes in a domain. */
struct ticket_derived {
    bool set;
    uint8_t name[TICKET_NAME_BYTES];
    uint8_t domain[TLS_DIGEST_BYTES];
    uint8_t cipher_key[32];
    uint8_t mac_key[32];
};

struct tls_quic_algorithms {
    EVP_KDF_CTX *kdf;
    EVP_CIPHER *packet;
    EVP_CIPHER *header;
};

struct tls_lib {
    struct tls_lib_config config;
    OSSL_LIB_CTX *libctx;
    OSSL_PROVIDER *provider;
    X509_STORE *system;
    BIO *bio; /* of all its connections */
    struct tls_cache servers;
    struct tls_cache clients;
    struct tls_cache certs;
    uint64_t parsed; /* certificates, ever */
    EVP_CIPHER *ticket_cipher;
    EVP_KDF *kdf;
    struct tls_quic_algorithms quic[TLS_QUIC_SUITES];
    struct ticket_derived derived[TICKET_DERIVED_MAX]; /* by hash; a newer one takes the place */
};

/* ---- tls_lib.c ---- */

/* The certificate in the forms of this library; NULL: it cannot be used here. Until the next call.
 */
struct tls_item *tls_lib_cert(struct tls_lib *lib, const struct tls_cert *cert);

/* Gives a server's connection its certificate, on the library's thread. Logs a failure. */
bool tls_lib_attach_cert(SSL *ssl);

/* The context of a policy; NULL: OpenSSL refuses it. Valid until the next call. */
SSL_CTX *tls_lib_server(struct tls_lib *lib, const struct tls_policy *policy, bool is_quic);

/* ---- tls_recheck.c ---- */

/* For SSL_CTX_set_session_ticket_cb: stores the client's intermediates in its ticket. */
int tls_ticket_add_chain(SSL *ssl, void *arg);
/* Its counterpart declines a ticket whose chain or CRL has expired, so a full handshake follows. */
SSL_TICKET_RETURN tls_ticket_check_chain(SSL *ssl, SSL_SESSION *session, const unsigned char *name,
                                         size_t name_len, SSL_TICKET_STATUS status, void *arg);

/* ---- tls_host.c ---- */

/* Adds the system CAs. SSL_CERT_FILE replaces the default bundle; SSL_CERT_DIR adds folders. */
void tls_host_load_cas(X509_STORE *store, OSSL_LIB_CTX *libctx);

/* A client sends a key share for its first group only. If that group is post-quantum, this adds one
 * for the first classical group, which saves older servers a HelloRetryRequest. */
void tls_host_add_key_share(SSL_CTX *ctx, const char *groups);

/* ---- tls_make.c ---- */

/* Applies what clients and servers share. policy NULL: OpenSSL's own versions and algorithms. */
bool tls_make_common(SSL_CTX *ctx, const struct tls_policy *policy);

/* NULL: OpenSSL refuses, and its queue says why. */
SSL_CTX *tls_make_server(struct tls_lib *lib, const struct tls_policy *policy);
SSL_CTX *tls_make_client(struct tls_lib *lib, const struct tls_target *target);

/* A verify callback that overrides some errors for a configured CA bundle. */
int tls_verify_with_bundle(int ok, X509_STORE_CTX *ctx);

/* Appends the line to the key log, if there is one. */
void tls_log_key_line(const SSL *ssl, const char *line);

/* Of IPv4 or IPv6, rather than a DNS name. */
bool tls_is_address(const char *name);

/* ---- tls_quic.c, tls_quic_keys.c ---- */

SSL_CTX *tls_make_quic_server(struct tls_lib *lib, const struct tls_policy *policy);
/* The key with which a client would seal TLS records. */
struct tls_quic_key *tls_quic_record_key(struct tls_lib *lib, const struct tls_quic_secret *secret,
                                         uint8_t ret_iv[TLS_QUIC_IV_BYTES]);
void tls_quic_algorithms_free(struct tls_lib *lib);

/* ---- tls_tickets.c ---- */

/* False: OpenSSL lacks an algorithm. */
bool tls_ticket_begin(struct tls_lib *lib);
void tls_ticket_end(struct tls_lib *lib);
int tls_ticket_callback(SSL *ssl, unsigned char *name, unsigned char *iv, EVP_CIPHER_CTX *cipher,
                        EVP_MAC_CTX *mac, int sealing);

/*
 * Compares the subject alternative names of an endpoint's certificate with those of a Backend.
 */

/* For SSL_CTX_set_cert_verify_callback: verifies the chain, then the target's alt_names. */
int tls_verify_alt_names(X509_STORE_CTX *ctx, void *arg);

#endif
