/*
 * The error queue; see tls_err.h.
 */
#include "node/tls/tls_err.h"

#include "node/base/defs.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509_vfy.h>

void tls_err_clear(void)
{
    if (ERR_peek_error() != 0) { /* to look is cheaper, and there is seldom anything */
        ERR_clear_error();
    }
}

void tls_err_leave_thread(void)
{
    OPENSSL_thread_stop();
}

int tls_err_take(struct err_info *err, int rc, const char *what)
{
    unsigned long code = ERR_get_error();
    const char *reason = code != 0 ? ERR_reason_error_string(code) : NULL;
    ERR_clear_error();
    return err_set(err, rc, "%s: %s", what, reason != NULL ? reason : "no reason given");
}

/* ---- OpenSSL's reasons as few kinds ---- */

enum {
    ALERT_FIRST = SSL_AD_REASON_OFFSET, /* reasons from here on are the peer's alerts */
    ALERT_LAST = SSL_AD_REASON_OFFSET + 255,
};

static const struct {
    int reason;
    enum tls_failure failure;
} rows[] = {
    {SSL_R_UNSUPPORTED_PROTOCOL, TLS_FAILURE_VERSION},
    {SSL_R_NO_PROTOCOLS_AVAILABLE, TLS_FAILURE_VERSION},
    {SSL_R_VERSION_TOO_LOW, TLS_FAILURE_VERSION},
    {SSL_R_VERSION_TOO_HIGH, TLS_FAILURE_VERSION},
    {SSL_R_UNKNOWN_SSL_VERSION, TLS_FAILURE_VERSION},
    {SSL_R_UNSUPPORTED_SSL_VERSION, TLS_FAILURE_VERSION},
    {SSL_R_WRONG_SSL_VERSION, TLS_FAILURE_VERSION},
    {SSL_R_INAPPROPRIATE_FALLBACK, TLS_FAILURE_VERSION},
    {SSL_R_NO_SHARED_CIPHER, TLS_FAILURE_CIPHER},
    {SSL_R_NO_CIPHERS_SPECIFIED, TLS_FAILURE_CIPHER},
    {SSL_R_NO_CIPHERS_AVAILABLE, TLS_FAILURE_CIPHER},
    {SSL_R_NO_SHARED_GROUPS, TLS_FAILURE_CIPHER},
    {SSL_R_NO_SUITABLE_GROUPS, TLS_FAILURE_CIPHER},
    {SSL_R_NO_SUITABLE_KEY_SHARE, TLS_FAILURE_CIPHER},
    {SSL_R_NO_SHARED_SIGNATURE_ALGORITHMS, TLS_FAILURE_CIPHER},
    {SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, TLS_FAILURE_CIPHER},
    {SSL_R_NO_SUITABLE_DIGEST_ALGORITHM, TLS_FAILURE_CIPHER},
    {SSL_R_CERT_CB_ERROR, TLS_FAILURE_INTERNAL},
    {SSL_R_NO_APPLICATION_PROTOCOL, TLS_FAILURE_ALPN},
    {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, TLS_FAILURE_CERT_MISSING},
    {ERR_R_MALLOC_FAILURE, TLS_FAILURE_INTERNAL},
    {ERR_R_INTERNAL_ERROR, TLS_FAILURE_INTERNAL},
};

static enum tls_failure of_verify(long verify)
{
    switch (verify) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return TLS_FAILURE_CERT_EXPIRED;
    case X509_V_ERR_CERT_REVOKED:
        return TLS_FAILURE_CERT_REVOKED;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        return TLS_FAILURE_CERT_NAME;
    default:
        return TLS_FAILURE_CERT_INVALID;
    }
}

enum tls_failure tls_failure_of(unsigned long code, long verify)
{
    int reason = ERR_GET_REASON(code);
    if (code == 0 || ERR_GET_LIB(code) != ERR_LIB_SSL) {
        return TLS_FAILURE_INTERNAL; /* what a peer can cause is told by libssl */
    }
    if (reason == SSL_R_CERTIFICATE_VERIFY_FAILED) {
        return of_verify(verify);
    }
    if (reason >= ALERT_FIRST && reason <= ALERT_LAST) {
        return TLS_FAILURE_ALERT;
    }
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if (rows[i].reason == reason) {
            return rows[i].failure;
        }
    }
    return TLS_FAILURE_PROTOCOL;
}
