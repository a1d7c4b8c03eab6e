/*
 * What tls_ctx and tls_engine know of each other. For node/tls only.
 */
#ifndef SKEIN_NODE_TLS_TLS_IMPL_H
#define SKEIN_NODE_TLS_TLS_IMPL_H

#include "node/tls/tls_ctx.h"
#include "node/tls/tls_engine.h"
#include "node/tls/tls_life.h"
#include "node/tls/tls_policy.h"

#include <stdatomic.h>

struct tls_ctx {
    SSL_CTX *ssl_ctx;
    const struct tls_psk_ops *psk_ops; /* NULL: certificates */
    atomic_uint refs;
};

struct tls_lib;
struct tls_resume;

/* What the callbacks of a context find at SSL_get_app_data. */
struct tls_session {
    /* of a tls_ctx */
    void *arg;           /* the caller's */
    struct tls_psk *psk; /* client: what is offered; OpenSSL keeps a pointer to the identity */
    int refusal;         /* server: the alert that tls_psk_ops.find asked for, or 0 */

    /* of a tls_lib */
    struct tls_lib *lib;       /* NULL: it is of a tls_ctx */
    struct tls_cert *cert;     /* server: a reference, until the handshake is done */
    struct tls_target *target; /* client: a reference */
    struct tls_resume *resume; /* client: where sessions are put; NULL: nowhere */
    const char *alpn;          /* server: see tls_accept */
    uint16_t verify_error; /* server: the last X509_V_ERR_* of a chain that is accepted anyway */
    bool tickets;          /* server: in the domain */
    bool h2;               /* server: may be agreed on */
    bool acme;             /* server: selects acme-tls/1 */
    bool pauses;           /* server: see tls_accept */
    bool paused;           /* server: the certificate callback has stopped the handshake */
    bool cert_attached;    /* server: the certificate callback has given cert to OpenSSL */
    bool hides_peer;       /* server: the current policy asks for no certificate */
    uint8_t lacked;        /* client: the tls_allowance bits that the server would have needed */
    uint8_t handshakes;    /* client: completed since the last write */
    uint8_t domain[TLS_DIGEST_BYTES];
};

struct tls_engine;

static inline struct tls_session *tls_session_of_chain(const X509_STORE_CTX *ctx)
{
    return SSL_get_app_data(X509_STORE_CTX_get_ex_data(ctx, SSL_get_ex_data_X509_STORE_CTX_idx()));
}

/* The certificate that the other side has presented, as far as it counts, or NULL. */
static inline X509 *tls_peer_certificate(const SSL *ssl)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    return own->hides_peer ? NULL : SSL_get0_peer_certificate(ssl);
}

/* After a handshake with a server: keep a ticket that TLS 1.2 renewed, of which no callback tells.
 */
void tls_lib_connected(SSL *ssl);

/* What engines read and write by: one serves all of a thread. NULL: no memory. */
BIO *tls_engine_bio(void);

/* An engine over a connection of a tls_lib, which it takes, also when it fails; session->lib and
 * what belongs to it is filled in by the caller. RC_NO_MEMORY. */
MUST_CHECK int tls_engine_wrap(SSL *ssl, enum tls_role role, BIO *bio, struct buf *cipher,
                               struct tls_engine **ret_eng);
struct tls_session *tls_engine_session(struct tls_engine *eng);
SSL *tls_engine_ssl(const struct tls_engine *eng);

/* Texts in OpenSSL's own forms. */
/* The policy, its PEM texts and that of a target are shared values. */
struct tls_policy {
    int min_version;
    char *ciphers;
    char *ciphersuites;
    char *groups;
    bool custom;
    char *skipped; /* see tls_policy_skipped */
    enum tls_client_auth client_auth;
    char *client_ca;
    char *client_crl;
    struct tls_crl_set *crls; /* NULL, or the lists that replace client_crl */
    struct tls_policy *base;  /* with crls: the policy that owns the texts */
    int verify_depth;         /* -1: no limit */
    uint8_t digest[TLS_DIGEST_BYTES];
    struct tls_life *life;
};

struct tls_target {
    atomic_uint refs;
    struct tls_policy *policy; /* profile and ciphers only */
    enum tls_verify verify;
    char *ca;
    char *server_name;
    struct tls_cert *client_cert;
    char **alt_names;
    size_t alt_name_count;
    uint8_t allowances;
    int verify_depth; /* -1: no limit */
    uint8_t digest[TLS_DIGEST_BYTES];
    struct tls_life *life;
};

/* One chain and its key as DER, in one block of the certificate's. */
struct tls_pair {
    enum tls_key_type type;
    unsigned flaws;     /* bits of enum tls_flaw */
    size_t chain_count; /* 1..TLS_CERT_CHAIN_MAX, leaf first */
    uint8_t *chain[TLS_CERT_CHAIN_MAX];
    size_t chain_len[TLS_CERT_CHAIN_MAX];
    int key_type; /* EVP_PKEY_* whose own form it is in; EVP_PKEY_NONE: PKCS#8 */
    uint8_t *key;
    size_t key_len;
    uint8_t *ocsp; /* NULL: none */
    size_t ocsp_len;
    struct tls_period stapled; /* when ocsp is sent; empty: never */
};

struct tls_cert {
    atomic_uint refs;
    atomic_bool was_accepted;
    uint64_t id;
    struct tls_life *life;
    size_t pair_count;
    struct tls_pair pairs[TLS_CERT_PAIRS_MAX];
    struct tls_cert_info info;                  /* its texts are owned */
    size_t part_count;                          /* of one that was joined: */
    struct tls_cert *parts[TLS_CERT_PAIRS_MAX]; /* references; pairs and info are theirs */
};

#endif
