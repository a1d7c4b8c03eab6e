/*
 * OpenSSL builds and verifies the chain; see the header.
 */
#include "node/tls/tls_intermediate.h"

#include "node/base/mem.h"
#include "node/tls/cert_files.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_err.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

enum { SECURITY_LEVEL = 2 }; /* clients refuse SHA-1 and RSA keys below 2048 bits */

static void add_certificates(STACK_OF(X509) * all, const char *pem)
{
    BIO *bio = tls_pem_open(pem);
    char no_passphrase[] = "";
    for (X509 *x509; (x509 = PEM_read_bio_X509(bio, NULL, NULL, no_passphrase)) != NULL;) {
        ASSERT(sk_X509_push(all, x509) > 0);
    }
    BIO_free(bio);
}

static char *take_text(BIO *bio)
{
    char *bytes = NULL;
    long len = BIO_get_mem_data(bio, &bytes);
    char *text = mem_strndup(bytes != NULL ? bytes : "", (size_t)len);
    BIO_free(bio);
    return text;
}

static char *pem_of(STACK_OF(X509) * chain, int first, int end)
{
    BIO *bio = BIO_new(BIO_s_mem());
    ASSERT(bio != NULL);
    for (int i = first; i < end; i++) {
        (void)PEM_write_bio_X509(bio, sk_X509_value(chain, i));
    }
    return take_text(bio);
}

static int refuse(const X509 *x509, const char *cause, struct err_info *err)
{
    char *subject = tls_name_text(X509_get_subject_name(x509));
    (void)err_set(err, RC_INVALID, "the certificate \"%.200s\" %s", subject, cause);
    mem_free(subject);
    return RC_INVALID;
}

/* Verifies the first certificate against the self-signed ones. Returns its chain, or NULL and
 * OpenSSL's result. */
static STACK_OF(X509) * verify_first(STACK_OF(X509) * all, bool is_leaf, int *ret_result)
{
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *ctx = X509_STORE_CTX_new();
    ASSERT(store != NULL && ctx != NULL);
    for (int i = 1; i < sk_X509_num(all); i++) {
        if (X509_self_signed(sk_X509_value(all, i), 0) == 1) {
            (void)X509_STORE_add_cert(store, sk_X509_value(all, i));
        }
    }
    STACK_OF(X509) *chain = NULL;
    *ret_result = X509_V_ERR_UNSPECIFIED;
    if (X509_STORE_CTX_init(ctx, store, sk_X509_value(all, 0), all) == 1) {
        X509_VERIFY_PARAM *parameters = X509_STORE_CTX_get0_param(ctx);
        X509_VERIFY_PARAM_set_auth_level(parameters, SECURITY_LEVEL);
        if (is_leaf) {
            (void)X509_STORE_CTX_set_purpose(ctx, X509_PURPOSE_SSL_SERVER);
        } else {
            (void)X509_VERIFY_PARAM_set_flags(parameters, X509_V_FLAG_NO_CHECK_TIME);
        }
        chain = X509_verify_cert(ctx) == 1 ? X509_STORE_CTX_get1_chain(ctx) : NULL;
        *ret_result = X509_STORE_CTX_get_error(ctx);
    }
    X509_STORE_CTX_free(ctx);
    X509_STORE_free(store);
    return chain;
}

static int check_first(X509 *first, struct err_info *err)
{
    if (X509_check_ca(first) != 1) {
        return refuse(first, "is no CA; it needs CA:TRUE and the key usage keyCertSign", err);
    }
    if (X509_self_signed(first, 0) == 1) {
        return refuse(first, "is a root; add the one that it issued for skeinctl ca --request",
                      err);
    }
    return X509_get0_subject_key_id(first) != NULL
               ? RC_OK
               : refuse(first, "has no subject key identifier", err);
}

static int64_t seconds_of(const ASN1_TIME *time)
{
    struct tm parts = {0};
    return ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : 0;
}

/* The verification has treated the first certificate as a leaf. */
static int take_chain(STACK_OF(X509) * chain, struct tls_intermediate *intermediate,
                      struct err_info *err)
{
    int count = sk_X509_num(chain);
    struct tls_period valid = {0, INT64_MAX};
    for (int i = 0; i < count; i++) {
        X509 *x509 = sk_X509_value(chain, i);
        long below = X509_get_pathlen(x509);
        if (below >= 0 && below < i) {
            return refuse(x509, "has a path length that allows no further CA", err);
        }
        if (X509_check_purpose(x509, X509_PURPOSE_SSL_SERVER, 1) == 0) {
            return refuse(x509, "has an extended key usage without serverAuth", err);
        }
        valid.from_s = MAX(valid.from_s, seconds_of(X509_get0_notBefore(x509)));
        valid.until_s = MIN(valid.until_s, seconds_of(X509_get0_notAfter(x509)));
    }
    *intermediate = (struct tls_intermediate){.chain = pem_of(chain, 0, count - 1),
                                              .root = pem_of(chain, count - 1, count),
                                              .valid = valid};
    (void)X509_pubkey_digest(sk_X509_value(chain, 0), EVP_sha256(), intermediate->key_digest, NULL);
    return RC_OK;
}

static int read_chain(STACK_OF(X509) * all, struct tls_intermediate *intermediate,
                      struct err_info *err)
{
    if (sk_X509_num(all) < 1 || sk_X509_num(all) > TLS_CERT_CHAIN_MAX) {
        return err_set(err, RC_INVALID, "has %d certificates; expected 2 to %d", sk_X509_num(all),
                       (int)TLS_CERT_CHAIN_MAX);
    }
    int rc = check_first(sk_X509_value(all, 0), err);
    if (rc != RC_OK) {
        return rc;
    }
    int result = 0;
    STACK_OF(X509) *chain = verify_first(all, false, &result);
    if (chain != NULL) {
        rc = take_chain(chain, intermediate, err);
    } else if (result == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY) {
        rc = refuse(sk_X509_value(all, 0), "lacks its issuers; add them, up to the root", err);
    } else {
        rc = err_set(err, RC_INVALID, "does not verify: %s", X509_verify_cert_error_string(result));
    }
    sk_X509_pop_free(chain, X509_free);
    return rc;
}

int tls_intermediate_read(const char *pem, struct tls_intermediate *ret_intermediate,
                          struct err_info *err)
{
    struct cert_files files = {.wanted = CERT_ITEM_CERTIFICATE,
                               .iterations = CERT_FILES_ITERATIONS_MAX}; /* it decrypts nothing */
    *ret_intermediate = (struct tls_intermediate){0};
    if (cert_files_read(&files, pem, strlen(pem), err) != RC_OK) {
        return RC_INVALID;
    }
    cert_files_sort_chain(&files);
    char *sorted = cert_files_pem(&files, CERT_ITEM_CERTIFICATE);
    STACK_OF(X509) *all = sk_X509_new_null();
    add_certificates(all, sorted);
    int rc = read_chain(all, ret_intermediate, err);
    sk_X509_pop_free(all, X509_free);
    cert_files_free_text(sorted);
    cert_files_deinit(&files);
    tls_err_clear();
    return rc;
}

void tls_intermediate_deinit(struct tls_intermediate *intermediate)
{
    mem_free(intermediate->chain);
    mem_free(intermediate->root);
    *intermediate = (struct tls_intermediate){0};
}

int tls_intermediate_verify(const struct tls_intermediate *intermediate, const char *leaf,
                            struct err_info *err)
{
    STACK_OF(X509) *all = sk_X509_new_null();
    add_certificates(all, leaf);
    add_certificates(all, intermediate->chain);
    add_certificates(all, intermediate->root);
    int result = 0;
    STACK_OF(X509) *chain = verify_first(all, true, &result);
    int rc = RC_OK;
    if (result == X509_V_ERR_PERMITTED_VIOLATION || result == X509_V_ERR_EXCLUDED_VIOLATION) {
        rc = err_set(err, RC_INVALID,
                     "the name constraints in Settings.clusterCa.intermediates do not allow this "
                     "certificate");
    } else if (chain == NULL) {
        rc = err_set(err, RC_INVALID,
                     "the certificate would not verify with Settings.clusterCa.intermediates: %s",
                     X509_verify_cert_error_string(result));
    }
    sk_X509_pop_free(chain, X509_free);
    sk_X509_pop_free(all, X509_free);
    tls_err_clear();
    return rc;
}

char *tls_intermediate_request(const char *root, const char *key, uint8_t ret_digest[SHA256_BYTES])
{
    char no_passphrase[] = "";
    STACK_OF(X509) *all = sk_X509_new_null();
    add_certificates(all, root);
    X509 *x509 = sk_X509_value(all, 0);
    BIO *source = tls_pem_open(key);
    EVP_PKEY *secret = PEM_read_bio_PrivateKey(source, NULL, NULL, no_passphrase);
    X509_REQ *request = x509 != NULL && secret != NULL ? X509_to_X509_REQ(x509, NULL, NULL) : NULL;
    BIO *out = BIO_new(BIO_s_mem());
    ASSERT(out != NULL);
    bool good = request != NULL && X509_pubkey_digest(x509, EVP_sha256(), ret_digest, NULL) == 1 &&
                X509_REQ_add_extensions(request, X509_get0_extensions(x509)) == 1 &&
                X509_REQ_sign(request, secret, EVP_sha256()) > 0 &&
                PEM_write_bio_X509_REQ(out, request) == 1;
    char *text = take_text(out);
    if (!good) {
        MEM_FREE(text);
    }
    X509_REQ_free(request);
    EVP_PKEY_free(secret);
    BIO_free(source);
    sk_X509_pop_free(all, X509_free);
    tls_err_clear();
    return text;
}
