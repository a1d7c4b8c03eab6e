/*
 * Normalizes the PEM chain in a CA's response, and derives a certificate's renewal identifier.
 */
#include "node/control/acme/protocol.h"

#include "node/base/base64.h"
#include "node/base/mem.h"
#include "node/base/pem.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>

enum { KEY_ID_MAX = 64, SERIAL_MAX = 64 /* RFC 5280 allows 20 bytes */ };

char *acme_chain_extract(const char *text)
{
    BIO *in = BIO_new_mem_buf(text, -1), *out = BIO_new(BIO_s_mem());
    char *name = NULL, *header = NULL, *bytes = NULL;
    unsigned char *der = NULL;
    long len = 0;
    bool ok = in != NULL && out != NULL;
    ERR_clear_error();
    while (ok && PEM_read_bio(in, &name, &header, &der, &len) == 1) {
        ok = strcmp(name, PEM_STRING_X509) != 0 || PEM_write_bio(out, name, "", der, len) > 0;
        OPENSSL_free(name);
        OPENSSL_free(header);
        OPENSSL_free(der);
    }
    ok = ok && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    len = ok ? BIO_get_mem_data(out, &bytes) : 0;
    char *chain = len > 0 ? mem_strndup(bytes, (size_t)len) : NULL;
    ERR_clear_error();
    BIO_free(in);
    BIO_free(out);
    return chain;
}

static char *identifier_of(X509 *x509)
{
    const ASN1_OCTET_STRING *key_id = X509_get0_authority_key_id(x509);
    int key_len = key_id != NULL ? ASN1_STRING_length(key_id) : 0;
    unsigned char *der = NULL;
    /* The content of the DER value, after tag and length, has the sign byte that the CA expects. */
    int len = i2d_ASN1_INTEGER(X509_get0_serialNumber(x509), &der) - 2;
    char *identifier = NULL;
    if (key_len > 0 && key_len <= KEY_ID_MAX && len > 0 && len <= SERIAL_MAX) {
        char *issuer = base64url_encode(ASN1_STRING_get0_data(key_id), (size_t)key_len);
        char *serial = base64url_encode(der + 2, (size_t)len);
        identifier = mem_printf("%s.%s", issuer, serial);
        mem_free(issuer);
        mem_free(serial);
    }
    OPENSSL_free(der);
    return identifier;
}

char *acme_chain_identifier(const char *chain)
{
    char no_passphrase[] = ""; /* without one, OpenSSL would prompt on the terminal */
    char *canonical = pem_canonical(chain);
    BIO *in = BIO_new_mem_buf(canonical, -1);
    X509 *x509 = in != NULL ? PEM_read_bio_X509(in, NULL, NULL, no_passphrase) : NULL;
    char *identifier = x509 != NULL ? identifier_of(x509) : NULL;
    ERR_clear_error();
    X509_free(x509);
    BIO_free(in);
    mem_free(canonical);
    return identifier;
}
