/*
 * What an open connection came to, for logs and header fields.
 */
#include "node/base/ascii.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/tls_impl.h"
#include "node/tls/tls_lib.h"

#include <openssl/evp.h>
#include <openssl/x509.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

void tls_engine_facts(const struct tls_engine *eng, struct tls_facts *ret_facts)
{
    const SSL *ssl = tls_engine_ssl(eng);
    const char *cipher = SSL_get_cipher_name(ssl);
    const unsigned char *alpn = NULL;
    unsigned alpn_len = 0;
    SSL_get0_alpn_selected(ssl, &alpn, &alpn_len);
    *ret_facts = (struct tls_facts){
        .version = SSL_get_version(ssl),
        .cipher = cipher != NULL ? cipher : "",
        .h2 = alpn_len == 2 && memcmp(alpn, "h2", 2) == 0,
        .resumed = SSL_session_reused(ssl) == 1,
    };
    if (alpn_len != 0) {
        memcpy(ret_facts->alpn, alpn, MIN((size_t)alpn_len, sizeof(ret_facts->alpn) - 1));
    }
}

/* XN_FLAG_RFC2253 escapes control characters and all bytes outside ASCII. */
static char *ascii_name(const X509_NAME *name)
{
    BIO *bio = BIO_new(BIO_s_mem());
    ASSERT(bio != NULL);
    char *bytes = NULL;
    long len =
        X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253) > 0 ? BIO_get_mem_data(bio, &bytes) : 0;
    char *text = len > 0 ? mem_strndup(bytes, (size_t)len) : mem_strdup("");
    BIO_free(bio);
    return text;
}

static void put_name(char *out, size_t size, const X509_NAME *name)
{
    char *text = ascii_name(name);
    (void)snprintf(out, size, "%s", text);
    mem_free(text);
}

/* Writes the exact name or nothing: a name that was cut, trimmed or masked may be another's. */
static void put_common_name(char *out, size_t size, const ASN1_STRING *value)
{
    unsigned char *text = NULL;
    int len = ASN1_STRING_to_UTF8(&text, value);
    bool exact = len > 0 && (size_t)len < size && text[0] != ' ' && text[len - 1] != ' ';
    for (int i = 0; exact && i < len; i++) {
        exact = text[i] >= ' ' && text[i] != 0x7f;
    }
    if (exact) {
        memcpy(out, text, (size_t)len);
        out[len] = '\0';
    }
    OPENSSL_free(text);
}

static int64_t put_time(char out[24], const ASN1_TIME *time)
{
    struct tm tm = {0};
    if (ASN1_TIME_to_tm(time, &tm) != 1) {
        out[0] = '\0';
        return 0;
    }
    (void)strftime(out, 24, "%Y-%m-%dT%H:%M:%SZ", &tm);
    return (int64_t)timegm(&tm);
}

static void put_serial(char *out, size_t size, X509 *x509)
{
    BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(x509), NULL);
    char *hex = number != NULL ? BN_bn2hex(number) : NULL;
    (void)snprintf(out, size, "%s", hex != NULL ? hex : "");
    OPENSSL_free(hex);
    BN_free(number);
}

bool tls_engine_peer(const struct tls_engine *eng, struct tls_peer *ret_peer)
{
    const SSL *ssl = tls_engine_ssl(eng);
    X509 *x509 = tls_peer_certificate(ssl);
    memset(ret_peer, 0, sizeof(*ret_peer));
    if (x509 == NULL || SSL_get_verify_result(ssl) != X509_V_OK) {
        return false;
    }
    put_name(ret_peer->subject, sizeof(ret_peer->subject), X509_get_subject_name(x509));
    put_name(ret_peer->issuer, sizeof(ret_peer->issuer), X509_get_issuer_name(x509));
    put_serial(ret_peer->serial, sizeof(ret_peer->serial), x509);
    ret_peer->not_after_s = put_time(ret_peer->not_after, X509_get0_notAfter(x509));
    (void)put_time(ret_peer->not_before, X509_get0_notBefore(x509));
    X509_NAME *subject = X509_get_subject_name(x509);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (at >= 0) {
        put_common_name(ret_peer->common_name, sizeof(ret_peer->common_name),
                        X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    }
    unsigned char print[EVP_MAX_MD_SIZE];
    unsigned len = 0;
    ASSERT(X509_digest(x509, EVP_sha256(), print, &len) == 1 && len == 32);
    *hex_encode(print, len, ret_peer->fingerprint) = '\0';
    return true;
}

bool tls_engine_peer_subject(const struct tls_engine *eng, char *out, size_t size)
{
    const SSL *ssl = tls_engine_ssl(eng);
    X509 *x509 = tls_peer_certificate(ssl);
    out[0] = '\0';
    if (x509 == NULL || SSL_get_verify_result(ssl) != X509_V_OK) {
        return false;
    }
    put_name(out, size, X509_get_subject_name(x509));
    return true;
}

char *tls_engine_peer_name(const struct tls_engine *eng, enum tls_peer_name which)
{
    const SSL *ssl = tls_engine_ssl(eng);
    const X509 *x509 = tls_peer_certificate(ssl);
    if (x509 == NULL || SSL_get_verify_result(ssl) != X509_V_OK) {
        return NULL;
    }
    return ascii_name(which == TLS_PEER_ISSUER ? X509_get_issuer_name(x509)
                                               : X509_get_subject_name(x509));
}

bool tls_engine_peer_der(const struct tls_engine *eng, struct buf *out)
{
    X509 *x509 = tls_peer_certificate(tls_engine_ssl(eng));
    unsigned char *der = NULL;
    int len = x509 != NULL ? i2d_X509(x509, &der) : 0;
    if (len <= 0) {
        return false;
    }
    char *room = buf_reserve(out, (size_t)len * 4 / 3 + 8);
    if (room != NULL) {
        buf_grow(out, (size_t)EVP_EncodeBlock((unsigned char *)room, der, len));
    }
    OPENSSL_free(der);
    return room != NULL;
}

const char *tls_engine_verify_text(const struct tls_engine *eng)
{
    static _Thread_local char text[384];
    const SSL *ssl = tls_engine_ssl(eng);
    long result = SSL_get_verify_result(ssl);
    if (result == X509_V_OK || tls_engine_state(eng) != TLS_FAILED ||
        SSL_get_verify_mode(ssl) == SSL_VERIFY_NONE) {
        return ""; /* or nobody minded */
    }
    bool of_name =
        result == X509_V_ERR_HOSTNAME_MISMATCH || result == X509_V_ERR_IP_ADDRESS_MISMATCH;
    const struct tls_session *own = SSL_get_app_data(ssl);
    if (of_name && own->target != NULL && own->target->alt_name_count > 0) {
        return "the certificate has none of tls.subjectAltNames";
    }
    if (!of_name || own->target == NULL || own->target->server_name == NULL) {
        return X509_verify_cert_error_string(result);
    }
    (void)snprintf(text, sizeof(text), "%s: expected %s", X509_verify_cert_error_string(result),
                   own->target->server_name);
    return text;
}
