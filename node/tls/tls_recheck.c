/*
 * Compares an open connection with a policy; see tls_recheck.h.
 */
#include "node/tls/tls_recheck.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_lib_int.h"

#include <endian.h>
#include <openssl/ec.h>
#include <string.h>
#include <strings.h>
#include <time.h>

/* ---- ciphers and groups ---- */

static bool has_cipher(const SSL_CTX *ctx, const SSL_CIPHER *cipher)
{
    const STACK_OF(SSL_CIPHER) *allowed = SSL_CTX_get_ciphers(ctx);
    for (int i = 0; i < sk_SSL_CIPHER_num(allowed); i++) {
        if (SSL_CIPHER_get_id(sk_SSL_CIPHER_value(allowed, i)) == SSL_CIPHER_get_id(cipher)) {
            return true;
        }
    }
    return false;
}

static enum tls_fit cipher_fit(const SSL *ssl, const SSL_CTX *ctx)
{
    if (has_cipher(ctx, SSL_get_current_cipher(ssl))) {
        return TLS_FITS;
    }
    const STACK_OF(SSL_CIPHER) *offered = SSL_get_client_ciphers(ssl);
    for (int i = 0; i < sk_SSL_CIPHER_num(offered); i++) {
        const SSL_CIPHER *cipher = sk_SSL_CIPHER_value(offered, i);
        bool is_tls13 = SSL_CIPHER_get_kx_nid(cipher) == NID_kx_any;
        if (is_tls13 == (SSL_version(ssl) == TLS1_3_VERSION) && has_cipher(ctx, cipher)) {
            return TLS_FITS_AFTER_RECONNECT;
        }
    }
    return TLS_UNFIT;
}

/* A policy may spell one group as P-256, prime256v1 or secp256r1. */
static bool has_group(SSL *ssl, const struct tls_policy *policy, int nid)
{
    const char *name = SSL_group_to_name(ssl, nid);
    char *all = mem_strdup(policy->groups);
    char *rest = NULL;
    bool found = false;
    for (const char *word = strtok_r(all, ":", &rest); word != NULL && !found;
         word = strtok_r(NULL, ":", &rest)) {
        found = (name != NULL && strcasecmp(word, name) == 0) || EC_curve_nist2nid(word) == nid ||
                OBJ_sn2nid(word) == nid;
    }
    mem_free(all);
    return found;
}

static enum tls_fit group_fit(SSL *ssl, const struct tls_policy *policy)
{
    int used = (int)SSL_get_negotiated_group(ssl);
    if (used == NID_undef || has_group(ssl, policy, used)) {
        return TLS_FITS; /* the RSA and DHE ciphers of TLS 1.2 use no group */
    }
    enum { OFFERS_MAX = 64 };
    int offered[OFFERS_MAX];
    long count = SSL_get1_groups(ssl, NULL);
    count = count <= OFFERS_MAX ? SSL_get1_groups(ssl, offered) : 0;
    for (long i = 0; i < count; i++) {
        if (has_group(ssl, policy, offered[i])) {
            return TLS_FITS_AFTER_RECONNECT;
        }
    }
    return TLS_UNFIT;
}

static enum tls_fit handshake_fit(SSL *ssl, const SSL_CTX *ctx, const struct tls_policy *policy)
{
    if (SSL_version(ssl) < policy->min_version) {
        return TLS_UNFIT; /* the handshake has used the client's highest version */
    }
    enum tls_fit cipher = cipher_fit(ssl, ctx);
    enum tls_fit group = group_fit(ssl, policy);
    enum tls_fit fit = MAX(cipher, group);
    /* A lower security level may have allowed SHA-1 in the signatures of the handshake. */
    if (fit == TLS_FITS && SSL_version(ssl) < TLS1_3_VERSION &&
        SSL_get_security_level(ssl) < SSL_CTX_get_security_level(ctx)) {
        return TLS_FITS_AFTER_RECONNECT;
    }
    return fit;
}

/* ---- the client's chain ---- */

/* OpenSSL puts only the client's own certificate in a ticket. The application data has the time at
 * which the first certificate of the verified chain expires, and then the intermediates, unless
 * they would make the next ClientHello too large. */
enum { EXPIRY_BYTES = sizeof(uint64_t), CHAIN_BYTES_MAX = 8192 };

/* In place of that time: the chain has failed verification, so it is no identity that expires. */
static const uint64_t no_identity = UINT64_MAX;

static uint64_t chain_expiry_s(const STACK_OF(X509) * chain)
{
    uint64_t first_s = INT64_MAX;
    for (int i = 0; i < sk_X509_num(chain); i++) {
        struct tm end;
        if (ASN1_TIME_to_tm(X509_get0_notAfter(sk_X509_value(chain, i)), &end) != 1) {
            return 0;
        }
        time_t end_s = timegm(&end);
        first_s = MIN(first_s, end_s > 0 ? (uint64_t)end_s : 0);
    }
    return first_s;
}

int tls_ticket_add_chain(SSL *ssl, UNUSED void *arg)
{
    const STACK_OF(X509) *chain = SSL_get_peer_cert_chain(ssl);
    const X509 *leaf = SSL_get0_peer_certificate(ssl);
    if (leaf == NULL || SSL_session_reused(ssl) == 1) {
        return 1; /* a resumed session keeps the data of its previous ticket */
    }
    unsigned char bytes[EXPIRY_BYTES + CHAIN_BYTES_MAX];
    bool is_verified = SSL_get_verify_result(ssl) == X509_V_OK;
    uint64_t expiry =
        htobe64(is_verified ? chain_expiry_s(SSL_get0_verified_chain(ssl)) : no_identity);
    memcpy(bytes, &expiry, EXPIRY_BYTES);
    unsigned char *end = bytes + EXPIRY_BYTES;
    int room = CHAIN_BYTES_MAX - MAX(i2d_X509(leaf, NULL), 0);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int len = i2d_X509(sk_X509_value(chain, i), NULL);
        if (len <= 0 || len > room || i2d_X509(sk_X509_value(chain, i), &end) != len) {
            end = bytes + EXPIRY_BYTES;
            break;
        }
        room -= len;
    }
    return SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), bytes, (size_t)(end - bytes));
}

/* Only a verification can tell which of several CRLs applies, so any expired one counts. */
static bool has_expired_crl(const SSL *ssl, const X509 *leaf)
{
    const struct tls_session *own = SSL_get_app_data(ssl);
    X509_STORE *store = SSL_CTX_get_cert_store(SSL_get_SSL_CTX(ssl));
    if ((X509_VERIFY_PARAM_get_flags(X509_STORE_get0_param(store)) & X509_V_FLAG_CRL_CHECK) == 0) {
        return false;
    }
    X509_STORE_CTX *lookup = X509_STORE_CTX_new_ex(own->lib->libctx, NULL);
    bool has_expired = lookup == NULL || X509_STORE_CTX_init(lookup, store, NULL, NULL) != 1;
    STACK_OF(X509_CRL) *lists =
        has_expired ? NULL : X509_STORE_CTX_get1_crls(lookup, X509_get_issuer_name(leaf));
    for (int i = 0; i < sk_X509_CRL_num(lists); i++) {
        const ASN1_TIME *end = X509_CRL_get0_nextUpdate(sk_X509_CRL_value(lists, i));
        has_expired |= end != NULL && X509_cmp_current_time(end) <= 0;
    }
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    X509_STORE_CTX_free(lookup);
    return has_expired;
}

/* Only time can invalidate a ticket's chain: a revocation changes the policy, and so the keys. */
static bool has_expired_identity(const SSL *ssl, SSL_SESSION *session)
{
    const X509 *leaf = SSL_SESSION_get0_peer(session);
    if (leaf == NULL) {
        return false;
    }
    void *data = NULL;
    size_t len = 0;
    uint64_t expiry = INT64_MAX; /* a ticket of version 0.5 has no data */
    (void)SSL_SESSION_get0_ticket_appdata(session, &data, &len); /* cannot fail */
    if (len >= EXPIRY_BYTES) {
        memcpy(&expiry, data, EXPIRY_BYTES);
        expiry = be64toh(expiry);
    }
    if (expiry == no_identity) {
        return false;
    }
    return expiry <= time_wall_ms() / 1000 ||
           X509_cmp_current_time(X509_get0_notAfter(leaf)) <= 0 || has_expired_crl(ssl, leaf);
}

SSL_TICKET_RETURN tls_ticket_check_chain(SSL *ssl, SSL_SESSION *session,
                                         UNUSED const unsigned char *name, UNUSED size_t name_len,
                                         SSL_TICKET_STATUS status, UNUSED void *arg)
{
    if ((status != SSL_TICKET_SUCCESS && status != SSL_TICKET_SUCCESS_RENEW) ||
        has_expired_identity(ssl, session)) {
        return SSL_TICKET_RETURN_IGNORE_RENEW;
    }
    return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW;
}

/* Returns the intermediates that the client has sent, or NULL without memory. */
static STACK_OF(X509) * copy_intermediates(const struct tls_lib *lib, const SSL *ssl)
{
    if (SSL_get_peer_cert_chain(ssl) != NULL) {
        return X509_chain_up_ref(SSL_get_peer_cert_chain(ssl));
    }
    STACK_OF(X509) *chain = sk_X509_new_null();
    void *data = NULL;
    size_t len = 0;
    (void)SSL_SESSION_get0_ticket_appdata(SSL_get_session(ssl), &data, &len); /* cannot fail */
    if (len <= EXPIRY_BYTES) {
        return chain;
    }
    len -= EXPIRY_BYTES;
    for (const unsigned char *at = (unsigned char *)data + EXPIRY_BYTES;
         chain != NULL && len != 0;) {
        const unsigned char *start = at;
        X509 *x509 = X509_new_ex(lib->libctx, NULL);
        if (d2i_X509(&x509, &at, (long)len) == NULL || sk_X509_push(chain, x509) <= 0) {
            X509_free(x509);
            break;
        }
        len -= (size_t)(at - start);
    }
    return chain;
}

/* Returns the X509_V_* result that a handshake of this context would have. */
static int verify_client(const struct tls_lib *lib, const SSL *ssl, SSL_CTX *ctx)
{
    STACK_OF(X509) *chain = copy_intermediates(lib, ssl);
    X509_STORE_CTX *check = X509_STORE_CTX_new_ex(lib->libctx, NULL);
    int result = X509_V_ERR_UNSPECIFIED;
    if (chain != NULL && check != NULL &&
        X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(ctx), SSL_get0_peer_certificate(ssl),
                            chain) == 1 &&
        X509_STORE_CTX_set_default(check, "ssl_client") == 1 &&
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(check), SSL_CTX_get0_param(ctx)) == 1) {
        X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(check),
                                         SSL_CTX_get_security_level(ctx));
        X509_STORE_CTX_set_verify_cb(check, tls_verify_with_bundle);
        if (X509_verify_cert(check) == 1) {
            result = X509_V_OK;
        } else if (X509_STORE_CTX_get_error(check) != X509_V_OK) {
            result = X509_STORE_CTX_get_error(check);
        }
    }
    X509_STORE_CTX_free(check);
    sk_X509_pop_free(chain, X509_free);
    return result;
}

/* Before TLS 1.3, the groups also limit the curve of the client's certificate. */
static bool allows_key(SSL *ssl, const struct tls_policy *policy)
{
    const EVP_PKEY *key = X509_get0_pubkey(SSL_get0_peer_certificate(ssl));
    char curve[64];
    if (SSL_version(ssl) >= TLS1_3_VERSION || key == NULL || EVP_PKEY_is_a(key, "EC") != 1) {
        return true;
    }
    return EVP_PKEY_get_group_name(key, curve, sizeof(curve), NULL) == 1 &&
           OBJ_sn2nid(curve) != NID_undef && has_group(ssl, policy, OBJ_sn2nid(curve));
}

/* A client presents a certificate only if the server asks for one, and names its issuer. */
static bool was_asked_alike(const SSL *ssl, const SSL_CTX *ctx)
{
    const STACK_OF(X509_NAME) *before = SSL_get_client_CA_list(ssl);
    const STACK_OF(X509_NAME) *now = SSL_CTX_get_client_CA_list(ctx);
    bool is_same = sk_X509_NAME_num(before) == sk_X509_NAME_num(now);
    for (int i = 0; is_same && i < sk_X509_NAME_num(now); i++) {
        is_same = X509_NAME_cmp(sk_X509_NAME_value(before, i), sk_X509_NAME_value(now, i)) == 0;
    }
    return is_same;
}

static enum tls_fit adopt_identity(struct tls_engine *eng, SSL_CTX *ctx,
                                   const struct tls_policy *policy)
{
    SSL *ssl = tls_engine_ssl(eng);
    struct tls_session *own = tls_engine_session(eng);
    if (policy->client_auth == TLS_CLIENT_AUTH_OFF) {
        own->hides_peer = true; /* no CA vouches for the certificate any more */
        return TLS_FITS;
    }
    if (tls_engine_lacks_certificate(eng, policy)) {
        return TLS_UNFIT;
    }
    if (SSL_get0_peer_certificate(ssl) == NULL) {
        return was_asked_alike(ssl, ctx) ? TLS_FITS : TLS_FITS_AFTER_RECONNECT;
    }
    int result = verify_client(own->lib, ssl, ctx);
    if (!allows_key(ssl, policy) ||
        (result != X509_V_OK && policy->client_auth != TLS_CLIENT_AUTH_UNVERIFIED)) {
        return TLS_UNFIT;
    }
    own->hides_peer = false;
    SSL_set_verify_result(ssl, result);
    return TLS_FITS;
}

enum tls_fit tls_engine_recheck(struct tls_engine *eng, const struct tls_policy *policy,
                                bool is_quic)
{
    SSL_CTX *ctx = tls_lib_server(tls_engine_session(eng)->lib, policy, is_quic);
    enum tls_fit fit = ctx != NULL ? handshake_fit(tls_engine_ssl(eng), ctx, policy) : TLS_UNFIT;
    if (fit != TLS_UNFIT) {
        enum tls_fit identity = adopt_identity(eng, ctx, policy);
        fit = MAX(fit, identity);
    }
    tls_err_clear();
    return fit;
}

bool tls_policy_requires_certificate(const struct tls_policy *policy)
{
    return policy->client_auth == TLS_CLIENT_AUTH_REQUIRED;
}

bool tls_engine_lacks_certificate(const struct tls_engine *eng, const struct tls_policy *policy)
{
    return tls_policy_requires_certificate(policy) &&
           SSL_get0_peer_certificate(tls_engine_ssl(eng)) == NULL;
}
