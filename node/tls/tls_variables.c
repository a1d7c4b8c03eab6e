/*
 * Formats a client certificate's fields as HAProxy's ssl_c_* samples do. cert.verify and
 * cert.presented.* follow nginx's $ssl_client_* variables.
 */
#include "node/tls/tls_variables.h"

#include "node/base/url.h"
#include "node/tls/tls_impl.h"

#include <ctype.h>
#include <openssl/crypto.h>
#include <openssl/pem.h>
#include <openssl/x509.h>

static void put_hex(struct buf *out, const unsigned char *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        (void)buf_printf(out, "%02X", bytes[i]);
    }
}

/* OpenSSL escapes separators within a value, so that one attribute cannot pass for two. */
static void put_name(struct buf *out, const X509_NAME *name)
{
    char *text = X509_NAME_oneline(name, NULL, 0);
    (void)buf_puts(out, text != NULL ? text : "");
    OPENSSL_free(text);
}

static void put_time(struct buf *out, const ASN1_TIME *time)
{
    struct tm tm = {0};
    if (ASN1_TIME_to_tm(time, &tm) == 1) {
        (void)buf_printf(out, "%02d%02d%02d%02d%02d%02dZ", tm.tm_year % 100, tm.tm_mon + 1,
                         tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec);
    }
}

static void put_escaped(struct buf *out, const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        unsigned char byte = (unsigned char)text[i];
        char escape[3];
        bool plain = isalnum(byte) || byte == '-';
        (void)buf_put(out, plain ? text + i : url_write_escape(text[i], escape),
                      plain ? 1 : sizeof(escape));
    }
}

static void put_presented(struct buf *out, const X509 *x509, enum template_var var)
{
    BIO *bio = BIO_new(BIO_s_mem());
    const X509_NAME *name = var == TEMPLATE_CERT_PRESENTED_ISSUER ? X509_get_issuer_name(x509)
                                                                  : X509_get_subject_name(x509);
    bool is_pem = var == TEMPLATE_CERT_PRESENTED_PEM;
    bool written = bio != NULL && (is_pem ? PEM_write_bio_X509(bio, x509)
                                          : X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253)) > 0;
    char *text = NULL;
    size_t len = written ? (size_t)BIO_get_mem_data(bio, &text) : 0;
    if (is_pem) {
        put_escaped(out, text, len);
    } else if (len > 0) {
        (void)buf_put(out, text, len);
    }
    BIO_free(bio);
}

static void put_result(struct buf *out, const X509 *x509, long result)
{
    if (x509 != NULL && result != X509_V_OK) {
        (void)buf_printf(out, "FAILED:%s", X509_verify_cert_error_string(result));
    } else {
        (void)buf_puts(out, x509 != NULL ? "SUCCESS" : "NONE");
    }
}

void tls_put_variable(const struct tls_engine *eng, enum template_var var, struct buf *out)
{
    const SSL *ssl = tls_engine_ssl(eng);
    const X509 *x509 = tls_peer_certificate(ssl);
    if (var == TEMPLATE_CERT_VERIFY) {
        put_result(out, x509, SSL_get_verify_result(ssl));
        return;
    }
    if (x509 != NULL && var >= TEMPLATE_CERT_PRESENTED_SUBJECT) {
        put_presented(out, x509, var);
        return;
    }
    if (x509 == NULL || SSL_get_verify_result(ssl) != X509_V_OK) {
        return;
    }
    const ASN1_INTEGER *serial = X509_get0_serialNumber(x509);
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned len = 0;
    struct tls_peer peer;
    switch ((int)var) {
    case TEMPLATE_CERT_SUBJECT:
        put_name(out, X509_get_subject_name(x509));
        break;
    case TEMPLATE_CERT_ISSUER:
        put_name(out, X509_get_issuer_name(x509));
        break;
    case TEMPLATE_CERT_CN:
        (void)buf_puts(out, tls_engine_peer(eng, &peer) ? peer.common_name : "");
        break;
    case TEMPLATE_CERT_SERIAL:
        put_hex(out, ASN1_STRING_get0_data(serial), (size_t)ASN1_STRING_length(serial));
        break;
    case TEMPLATE_CERT_SHA1:
        if (X509_digest(x509, EVP_sha1(), digest, &len) == 1) {
            put_hex(out, digest, len);
        }
        break;
    case TEMPLATE_CERT_VERSION:
        (void)buf_printf(out, "%ld", X509_get_version(x509) + 1);
        break;
    case TEMPLATE_CERT_NOT_BEFORE:
        put_time(out, X509_get0_notBefore(x509));
        break;
    case TEMPLATE_CERT_NOT_AFTER:
        put_time(out, X509_get0_notAfter(x509));
        break;
    default:
        (void)tls_engine_peer_der(eng, out);
        break;
    }
}

/* ---- A glob match over symbols: decoded bytes of values, and separators ---- */

enum { SEPARATOR = 0x100 };

/* Consumes one symbol of a text that is not empty. */
static int next_symbol(const char **text)
{
    const unsigned char *at = (const unsigned char *)*text;
    if (at[0] != '\\' || at[1] == '\0') {
        *text += 1;
        return at[0] == ',' || at[0] == '+' ? SEPARATOR + at[0] : at[0];
    }
    int high = OPENSSL_hexchar2int(at[1]);
    int low = OPENSSL_hexchar2int(at[2]);
    bool is_hex = high >= 0 && low >= 0;
    *text += is_hex ? 3 : 2;
    return is_hex ? (high * 16) + low : at[1];
}

bool tls_subject_matches(const char *pattern, const char *subject)
{
    const char *after_star = NULL;
    const char *resume = NULL;
    while (*subject != '\0') {
        if (*pattern == '*') {
            after_star = ++pattern;
            resume = subject;
        } else if (*pattern == '\0' || next_symbol(&pattern) != next_symbol(&subject)) {
            if (after_star == NULL) {
                return false;
            }
            (void)next_symbol(&resume);
            pattern = after_star;
            subject = resume;
        }
    }
    while (*pattern == '*') {
        pattern++;
    }
    return *pattern == '\0';
}
