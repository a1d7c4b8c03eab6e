/*
 * SSL contexts of a thread's library: one for each policy towards clients, one for each target
 * towards endpoints, with the callbacks that their handshakes call. Certificates of servers are no
 * part of them (tls_lib.c attaches those to connections).
 */
#include "node/base/check.h"
#include "node/base/timesrc.h"
#include "node/tls/tls_crl.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_lib_int.h"

#include <arpa/inet.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

/* ---- what both sides have ---- */

typedef int (*security_callback)(const SSL *ssl, const SSL_CTX *ctx, int op, int bits, int nid,
                                 void *other, void *arg);
static _Atomic(security_callback) default_security;

/* The peer decides whether this node's own chain is strong enough; the Certificate's status warns.
 * Checks of the peer's chain carry SSL_SECOP_PEER and stay in force. */
static int on_security(const SSL *ssl, const SSL_CTX *ctx, int op, int bits, int nid, void *other,
                       void *arg)
{
    security_callback check = atomic_load_explicit(&default_security, memory_order_relaxed);
    return op == SSL_SECOP_CA_KEY || op == SSL_SECOP_CA_MD ||
           check(ssl, ctx, op, bits, nid, other, arg);
}

bool tls_make_common(SSL_CTX *ctx, const struct tls_policy *policy)
{
    atomic_store_explicit(&default_security, SSL_CTX_get_security_callback(ctx),
                          memory_order_relaxed);
    SSL_CTX_set_security_callback(ctx, on_security);
    (void)SSL_CTX_set_dh_auto(ctx, 1); /* for DHE ciphers, which only Custom profiles have */
    (void)SSL_CTX_set_num_tickets(ctx, 0);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE |
                              SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_options(ctx, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
    if (policy == NULL) {
        return true;
    }
    return SSL_CTX_set_cipher_list(ctx, policy->ciphers) == 1 &&
           SSL_CTX_set_ciphersuites(ctx, policy->ciphersuites) == 1 &&
           SSL_CTX_set1_groups_list(ctx, policy->groups) == 1 &&
           SSL_CTX_set_min_proto_version(ctx, policy->min_version) == 1;
}

int tls_verify_with_bundle(int ok, X509_STORE_CTX *ctx)
{
    if (ok == 1) {
        return 1;
    }
    switch (X509_STORE_CTX_get_error(ctx)) {
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
        /* The chain ends at an intermediate of the bundle, which becomes the trust anchor. Setting
         * the flag up front would stop chains below a root of the bundle and skip its CRL. */
        if (X509_STORE_CTX_get_num_untrusted(ctx) >= sk_X509_num(X509_STORE_CTX_get0_chain(ctx))) {
            return 0;
        }
        X509_STORE_CTX_set_flags(ctx, X509_V_FLAG_PARTIAL_CHAIN);
        break;
    case X509_V_ERR_UNABLE_TO_GET_CRL:
    case X509_V_ERR_DIFFERENT_CRL_SCOPE:
    case X509_V_ERR_CRL_NOT_YET_VALID:
    case X509_V_ERR_CRL_HAS_EXPIRED:
        /* Only the leaf needs a current CRL. A stale one still revokes the CAs that it lists. */
        if (X509_STORE_CTX_get_error_depth(ctx) == 0) {
            return 0;
        }
        break;
    case X509_V_ERR_UNABLE_TO_GET_CRL_ISSUER:
    case X509_V_ERR_CRL_SIGNATURE_FAILURE:
        /* A CRL from above an intermediate trust anchor cannot be verified. It can only revoke. */
        if (X509_STORE_CTX_get_error_depth(ctx) <
            MAX(1, sk_X509_num(X509_STORE_CTX_get0_chain(ctx)) - 1)) {
            return 0;
        }
        break;
    default:
        return 0;
    }
    tls_err_clear(); /* a queued error would fail the handshake at its next read */
    X509_STORE_CTX_set_error(ctx, X509_V_OK);
    return 1;
}

/* Continues after every error. An override clears the context's error, so the session keeps it. */
static int on_verify_any(int ok, X509_STORE_CTX *ctx)
{
    if (tls_verify_with_bundle(ok, ctx) != 1) {
        int error = X509_STORE_CTX_get_error(ctx);
        tls_session_of_chain(ctx)->verify_error =
            (uint16_t)(error != X509_V_OK ? error : X509_V_ERR_UNSPECIFIED);
    }
    return 1;
}

/* The error that stays in the context becomes the result of the connection and of its tickets. */
static int accept_any_chain(X509_STORE_CTX *ctx, UNUSED void *arg)
{
    bool completed = X509_verify_cert(ctx) == 1;
    int error = tls_session_of_chain(ctx)->verify_error;
    if (error != X509_V_OK || !completed) {
        X509_STORE_CTX_set_error(ctx, error != X509_V_OK ? error : X509_V_ERR_UNSPECIFIED);
    }
    tls_err_clear();
    return 1;
}

/* Authorities, and lists of what they revoked, from PEM. */
static X509_STORE *make_store(struct tls_lib *lib, const char *ca, const char *crl)
{
    X509_STORE *store = X509_STORE_new();
    BIO *bio = BIO_new_mem_buf(ca, -1);
    bool good = store != NULL && bio != NULL;
    while (good) {
        X509 *x509 = X509_new_ex(lib->libctx, NULL);
        if (PEM_read_bio_X509(bio, &x509, NULL, NULL) == NULL) {
            X509_free(x509);
            break; /* the end: the texts were checked */
        }
        good = X509_STORE_add_cert(store, x509) == 1;
        X509_free(x509);
    }
    BIO_free(bio);
    bio = crl != NULL ? BIO_new_mem_buf(crl, -1) : NULL;
    X509_CRL *list;
    while (good && bio != NULL && (list = PEM_read_bio_X509_CRL(bio, NULL, NULL, NULL)) != NULL) {
        good = X509_STORE_add_crl(store, list) == 1;
        X509_CRL_free(list);
    }
    BIO_free(bio);
    if (good && crl != NULL) {
        good = X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL) == 1;
    }
    tls_err_clear();
    if (!good) {
        X509_STORE_free(store);
        return NULL;
    }
    return store;
}

/* Of the system, read once. */
static X509_STORE *system_store(struct tls_lib *lib)
{
    if (lib->system == NULL) {
        X509_STORE *store = X509_STORE_new();
        if (store != NULL) {
            tls_host_load_cas(store, lib->libctx);
        }
        tls_err_clear();
        lib->system = store;
    }
    return lib->system;
}

void tls_log_key_line(const SSL *ssl, const char *line)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    const struct iovec parts[] = {{.iov_base = unconst(line), .iov_len = strlen(line)},
                                  {.iov_base = unconst("\n"), .iov_len = 1}};
    if (own->lib->config.keylog_fd >= 0 && writev(own->lib->config.keylog_fd, parts, 2) < 0) {
        return; /* a help for debugging: nobody is served worse without it */
    }
}

/* Browsers refuse HTTP/2 over what RFC 9113 9.2.2 lists: suites without an ephemeral key or without
 * AEAD, and versions before 1.2. */
static bool is_good_for_h2(const SSL *ssl)
{
    const SSL_CIPHER *cipher = SSL_get_pending_cipher(ssl);
    return SSL_version(ssl) >= TLS1_3_VERSION ||
           (SSL_version(ssl) == TLS1_2_VERSION && cipher != NULL &&
            SSL_CIPHER_is_aead(cipher) == 1 && SSL_CIPHER_get_kx_nid(cipher) != NID_kx_rsa);
}

/* A client that offers one protocol speaks that one in any case, and may insist on a confirmation.
 * Among several, only the endpoint could choose. */
static int accept_only_offer(const unsigned char **out, unsigned char *out_len,
                             const unsigned char *in, unsigned in_len)
{
    static const unsigned char acme[] = "\x0a"
                                        "acme-tls/1";
    bool acceptable = in_len > 1 && in_len <= TLS_ALPN_SIZE && in[0] == in_len - 1 &&
                      (in_len != sizeof(acme) - 1 || memcmp(in, acme, in_len) != 0);
    for (unsigned i = 1; acceptable && i < in_len; i++) {
        acceptable = in[i] > ' ' && in[i] <= '~';
    }
    if (!acceptable) {
        return SSL_TLSEXT_ERR_NOACK;
    }
    *out = in + 1;
    *out_len = in[0];
    return SSL_TLSEXT_ERR_OK;
}

/* One of ours, or no agreement at all (RFC 7301 3.2). */
static int on_alpn(SSL *ssl, const unsigned char **out, unsigned char *out_len,
                   const unsigned char *in, unsigned in_len, void *arg)
{
    static const char http[] = "\x02h2\x08http/1.1\x08http/1.0";
    const struct tls_session *own = SSL_get_app_data(ssl);
    const char *ours =
        own->alpn != NULL ? own->alpn : http + (own->h2 && is_good_for_h2(ssl) ? 0 : 3);
    unsigned char *chosen = NULL;
    (void)arg;
    if (own->acme) {
        static const unsigned char acme[] = "acme-tls/1";
        *out = acme;
        *out_len = sizeof(acme) - 1;
        return SSL_TLSEXT_ERR_OK;
    }
    if (ours[0] == '\0') {
        return accept_only_offer(out, out_len, in, in_len);
    }
    if (SSL_select_next_proto(&chosen, out_len, (const unsigned char *)ours, (unsigned)strlen(ours),
                              in, in_len) != OPENSSL_NPN_NEGOTIATED) {
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    }
    *out = chosen;
    return SSL_TLSEXT_ERR_OK;
}

/* OpenSSL calls this for a full handshake only, after it has looked at the ticket. The first
 * call is on the library's thread. The callbacks that follow until the flight is written, including
 * this one, may run on another thread, so they must not use the tls_lib's caches. */
static int on_certificate(SSL *ssl, void *arg)
{
    (void)arg;
    struct tls_session *own = SSL_get_app_data(ssl);
    if (!own->cert_attached && !tls_lib_attach_cert(ssl)) {
        return 0;
    }
    own->cert_attached = true;
    own->paused = own->pauses && !own->paused;
    return own->paused ? -1 : 1;
}

static bool is_leaf_of(const struct tls_pair *pair, const X509 *leaf)
{
    unsigned char *der = NULL;
    int len = leaf != NULL ? i2d_X509(leaf, &der) : 0;
    bool same = len > 0 && (size_t)len == pair->chain_len[0] &&
                memcmp(der, pair->chain[0], (size_t)len) == 0;
    OPENSSL_free(der);
    return same;
}

/* The response for the leaf that was chosen, if there is one. */
static int on_status(SSL *ssl, void *arg)
{
    (void)arg;
    const struct tls_session *own = SSL_get_app_data(ssl);
    const X509 *leaf = SSL_get_certificate(ssl);
    for (size_t i = 0; own->cert != NULL && i < own->cert->pair_count; i++) {
        const struct tls_pair *pair = &own->cert->pairs[i];
        if (pair->ocsp == NULL ||
            !tls_period_has(pair->stapled, (int64_t)(time_wall_ms() / 1000)) ||
            !is_leaf_of(pair, leaf)) {
            continue;
        }
        void *copy = OPENSSL_memdup(pair->ocsp, pair->ocsp_len);
        if (copy != NULL && SSL_set_tlsext_status_ocsp_resp(ssl, copy, (long)pair->ocsp_len) == 1) {
            return SSL_TLSEXT_ERR_OK;
        }
        OPENSSL_free(copy);
    }
    return SSL_TLSEXT_ERR_NOACK;
}

static bool add_parsed_crls(X509_STORE *store, const struct tls_crl_set *crls)
{
    bool good = X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL) == 1;
    for (size_t i = 0; good && i < crls->count; i++) {
        good = X509_STORE_add_crl(store, crls->lists[i]->parsed) == 1;
    }
    return good;
}

static bool ask_client(struct tls_lib *lib, SSL_CTX *ctx, const struct tls_policy *policy)
{
    if (policy->client_auth == TLS_CLIENT_AUTH_OFF) {
        return true;
    }
    X509_STORE *store = make_store(lib, policy->client_ca, policy->client_crl);
    if (store == NULL || (policy->crls != NULL && !add_parsed_crls(store, policy->crls))) {
        X509_STORE_free(store);
        return false;
    }
    STACK_OF(X509_NAME) *names = sk_X509_NAME_new_null();
    STACK_OF(X509_OBJECT) *objects = X509_STORE_get0_objects(store);
    for (int i = 0; names != NULL && i < sk_X509_OBJECT_num(objects); i++) {
        X509 *x509 = X509_OBJECT_get0_X509(sk_X509_OBJECT_value(objects, i));
        X509_NAME *name = x509 != NULL ? X509_NAME_dup(X509_get_subject_name(x509)) : NULL;
        if (name != NULL && sk_X509_NAME_push(names, name) == 0) {
            X509_NAME_free(name);
        }
    }
    SSL_CTX_set_client_CA_list(ctx, names);
    SSL_CTX_set_cert_store(ctx, store); /* takes it */
    SSL_CTX_set_verify_depth(ctx, policy->verify_depth);
    /* This cannot fail. */
    (void)SSL_CTX_set_session_ticket_cb(ctx, tls_ticket_add_chain, tls_ticket_check_chain, NULL);
    if (policy->client_auth == TLS_CLIENT_AUTH_UNVERIFIED) {
        SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER, on_verify_any);
        SSL_CTX_set_cert_verify_callback(ctx, accept_any_chain, NULL);
        return true;
    }
    int mode = SSL_VERIFY_PEER;
    mode |= policy->client_auth == TLS_CLIENT_AUTH_REQUIRED ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0;
    SSL_CTX_set_verify(ctx, mode, tls_verify_with_bundle);
    return true;
}

SSL_CTX *tls_make_server(struct tls_lib *lib, const struct tls_policy *policy)
{
    SSL_CTX *ctx = SSL_CTX_new_ex(lib->libctx, NULL, TLS_server_method());
    if (ctx == NULL || !tls_make_common(ctx, policy) || !ask_client(lib, ctx, policy)) {
        SSL_CTX_free(ctx);
        return NULL;
    }
    (void)SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF); /* returns the old mode */
    (void)SSL_CTX_set_tlsext_ticket_key_evp_cb(ctx, tls_ticket_callback);
    SSL_CTX_set_cert_cb(ctx, on_certificate, NULL);
    SSL_CTX_set_alpn_select_cb(ctx, on_alpn, NULL);
    (void)SSL_CTX_set_tlsext_status_cb(ctx, on_status);
    if (lib->config.keylog_fd >= 0) {
        SSL_CTX_set_keylog_callback(ctx, tls_log_key_line);
    }
    return ctx;
}

static int on_new_session(SSL *ssl, SSL_SESSION *session)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    if (own->resume == NULL || SSL_SESSION_is_resumable(session) != 1) {
        return 0;
    }
    tls_resume_clear(own->resume);
    own->resume->session = session;
    return 1; /* it is ours */
}

bool tls_is_address(const char *name)
{
    unsigned char bytes[16];
    return inet_pton(AF_INET, name, bytes) == 1 || inet_pton(AF_INET6, name, bytes) == 1;
}

static bool check_server(struct tls_lib *lib, SSL_CTX *ctx, const struct tls_target *target)
{
    if (target->verify == TLS_VERIFY_NONE) {
        SSL_CTX_set_verify(ctx, SSL_VERIFY_NONE, NULL);
        return true;
    }
    X509_STORE *store = target->ca != NULL ? make_store(lib, target->ca, NULL) : system_store(lib);
    if (store == NULL) {
        return false;
    }
    SSL_CTX_set1_cert_store(ctx, store);
    if (target->ca != NULL) {
        X509_STORE_free(store); /* the context has its own reference */
    }
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER, target->ca != NULL ? tls_verify_with_bundle : NULL);
    SSL_CTX_set_verify_depth(ctx, target->verify_depth);
    if (target->verify == TLS_VERIFY_CA_ONLY) {
        return true;
    }
    if (target->alt_name_count > 0) {
        SSL_CTX_set_cert_verify_callback(ctx, tls_verify_alt_names, NULL);
        return true;
    }
    X509_VERIFY_PARAM *param = SSL_CTX_get0_param(ctx);
    X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return tls_is_address(target->server_name)
               ? X509_VERIFY_PARAM_set1_ip_asc(param, target->server_name) == 1
               : X509_VERIFY_PARAM_set1_host(param, target->server_name, 0) == 1;
}

/* Notes a refused renegotiation, and limits those that are allowed. */
static void on_client_event(const SSL *ssl, int event, int value)
{
    enum { HANDSHAKES_MAX = 16 };
    struct tls_session *own = SSL_get_app_data(ssl);
    if (event == SSL_CB_WRITE_ALERT && (value & 0xff) == SSL_AD_NO_RENEGOTIATION) {
        own->lacked |= TLS_ALLOW_RENEGOTIATION & ~own->target->allowances;
    } else if (event == SSL_CB_HANDSHAKE_DONE && ++own->handshakes == HANDSHAKES_MAX) {
        (void)SSL_set_options(unconst(ssl), SSL_OP_NO_RENEGOTIATION);
    }
}

SSL_CTX *tls_make_client(struct tls_lib *lib, const struct tls_target *target)
{
    static const unsigned char http11[] = "\x08http/1.1";
    SSL_CTX *ctx = SSL_CTX_new_ex(lib->libctx, NULL, TLS_client_method());
    bool good = ctx != NULL && tls_make_common(ctx, target->policy) &&
                check_server(lib, ctx, target) &&
                SSL_CTX_set_alpn_protos(ctx, http11, sizeof(http11) - 1) == 0;
    const struct tls_item *cert =
        good && target->client_cert != NULL ? tls_lib_cert(lib, target->client_cert) : NULL;
    good = good && (cert != NULL || target->client_cert == NULL);
    for (size_t i = 0; good && cert != NULL && i < cert->pair_count; i++) {
        const struct tls_parsed *pair = &cert->pairs[i];
        good = SSL_CTX_use_cert_and_key(ctx, pair->leaf, pair->key, pair->chain, 1) == 1;
    }
    if (!good) {
        SSL_CTX_free(ctx);
        return NULL;
    }
    (void)SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL);
    SSL_CTX_sess_set_new_cb(ctx, on_new_session);
    SSL_CTX_set_info_callback(ctx, on_client_event);
    if ((target->allowances & TLS_ALLOW_RENEGOTIATION) != 0) {
        (void)SSL_CTX_clear_options(ctx, SSL_OP_NO_RENEGOTIATION);
    }
    if ((target->allowances & TLS_ALLOW_LEGACY_SERVER) != 0) {
        (void)SSL_CTX_set_options(ctx, SSL_OP_LEGACY_SERVER_CONNECT);
    }
    if (target->policy != NULL) {
        tls_host_add_key_share(ctx, target->policy->groups);
    }
    if (lib->config.keylog_fd >= 0) {
        SSL_CTX_set_keylog_callback(ctx, tls_log_key_line);
    }
    return ctx;
}
