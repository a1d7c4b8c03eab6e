/*
 * OpenSSL's reasons as kinds of failures.
 */
#include "node/tls/tls_err.h"
#include "tests/support/unit.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509_vfy.h>

static enum tls_failure of_ssl(int reason, long verify)
{
    return tls_failure_of(ERR_PACK(ERR_LIB_SSL, 0, reason), verify);
}

static void test_reasons(void **state)
{
    (void)state;
    assert_int_equal(of_ssl(SSL_R_UNSUPPORTED_PROTOCOL, 0), TLS_FAILURE_VERSION);
    assert_int_equal(of_ssl(SSL_R_NO_SHARED_CIPHER, 0), TLS_FAILURE_CIPHER);
    assert_int_equal(of_ssl(SSL_R_NO_SUITABLE_KEY_SHARE, 0), TLS_FAILURE_CIPHER);
    assert_int_equal(of_ssl(SSL_R_NO_APPLICATION_PROTOCOL, 0), TLS_FAILURE_ALPN);
    assert_int_equal(of_ssl(SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, 0), TLS_FAILURE_CERT_MISSING);
    assert_int_equal(of_ssl(SSL_R_TLSV1_ALERT_UNKNOWN_CA, 0), TLS_FAILURE_ALERT);
    assert_int_equal(of_ssl(SSL_R_BAD_EXTENSION, 0), TLS_FAILURE_PROTOCOL);
    assert_int_equal(of_ssl(ERR_R_INTERNAL_ERROR, 0), TLS_FAILURE_INTERNAL);
    assert_int_equal(tls_failure_of(0, 0), TLS_FAILURE_INTERNAL);
    assert_int_equal(tls_failure_of(ERR_PACK(ERR_LIB_EVP, 0, 1), 0), TLS_FAILURE_INTERNAL);
}

static void test_certificates(void **state)
{
    (void)state;
    static const struct {
        long verify;
        enum tls_failure failure;
    } rows[] = {
        {X509_V_ERR_CERT_HAS_EXPIRED, TLS_FAILURE_CERT_EXPIRED},
        {X509_V_ERR_CERT_NOT_YET_VALID, TLS_FAILURE_CERT_EXPIRED},
        {X509_V_ERR_CERT_REVOKED, TLS_FAILURE_CERT_REVOKED},
        {X509_V_ERR_HOSTNAME_MISMATCH, TLS_FAILURE_CERT_NAME},
        {X509_V_ERR_IP_ADDRESS_MISMATCH, TLS_FAILURE_CERT_NAME},
        {X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, TLS_FAILURE_CERT_INVALID},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(of_ssl(SSL_R_CERTIFICATE_VERIFY_FAILED, rows[i].verify), rows[i].failure);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_reasons),
                                       cmocka_unit_test(test_certificates)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
