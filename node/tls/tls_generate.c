/*
 * New keys with a certificate or with a signing request.
 */
#include "node/base/buf.h"
#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_authority.h"
#include "node/tls/tls_cert.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_lib_int.h"

#include <arpa/inet.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

enum { YEAR_S = 365 * 86400, CLOCK_SKEW_S = 3600, SERIAL_BYTES = 16, NAMES_TEXT_MAX = 65536 };

/* The contents of a certificate. Pointers may be NULL. */
struct certificate_plan {
    const char *common_name;
    const char *const *names;
    size_t name_count;
    long lifetime_s;
    int64_t end_s;                    /* if not 0: the latest notAfter */
    const char *key;                  /* PEM, instead of a new key */
    const struct tls_leaf_spec *leaf; /* selects the type of a new key; default: P-256 */
    const char *key_authorization;    /* for TLS-ALPN-01 */
    const char *constraints;          /* makes it a root */
    X509 *issuer;
    EVP_PKEY *issuer_key;
};

static bool set_serial(X509 *x509)
{
    unsigned char bytes[SERIAL_BYTES];
    if (RAND_bytes(bytes, sizeof(bytes)) != 1) {
        return false;
    }
    bytes[0] &= 0x7f; /* positive: RFC 5280 4.1.2.2 */
    BIGNUM *number = BN_bin2bn(bytes, sizeof(bytes), NULL);
    bool set = number != NULL && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(x509)) != NULL;
    BN_free(number);
    return set;
}

static bool add_extension(X509 *x509, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX ctx;
    X509V3_set_ctx(&ctx, issuer, x509, NULL, NULL, 0);
    X509_EXTENSION *ext = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
    bool added = ext != NULL && X509_add_ext(x509, ext, -1) == 1;
    X509_EXTENSION_free(ext);
    return added;
}

/* Returns a name or an address in the syntax of OpenSSL's configuration (mem_free). */
static char *alternative_name(const char *name)
{
    struct addr address;
    char text[ADDR_TEXT_MAX];
    name = host_address_parse(name, &address) ? addr_format_ip(&address, text) : name;
    return mem_printf("%s:%s", tls_is_address(name) ? "IP" : "DNS", name);
}

/* The caller deinitializes `out`. */
static void list_alternative_names(const char *const *names, size_t count, struct buf *out)
{
    buf_init(out, NAMES_TEXT_MAX);
    for (size_t i = 0; i < count; i++) {
        char *name = alternative_name(names[i]);
        buf_printf(out, "%s%s", i == 0 ? "" : ",", name);
        mem_free(name);
    }
}

static EVP_PKEY *new_key(const struct tls_leaf_spec *leaf)
{
    if (leaf != NULL && leaf->curve == NULL) {
        return EVP_PKEY_Q_keygen(NULL, NULL, "RSA", leaf->rsa_bits);
    }
    return EVP_PKEY_Q_keygen(NULL, NULL, "EC", leaf != NULL ? leaf->curve : "P-256");
}

static bool add_usage(X509 *x509, X509 *issuer, const struct certificate_plan *plan)
{
    bool is_root = plan->constraints != NULL;
    const char *usage = plan->leaf != NULL && plan->leaf->curve == NULL
                            ? "critical,digitalSignature,keyEncipherment"
                            : "critical,digitalSignature";
    bool good = add_extension(x509, issuer, NID_basic_constraints,
                              is_root ? "critical,CA:TRUE,pathlen:0" : "critical,CA:FALSE") &&
                add_extension(x509, issuer, NID_key_usage,
                              is_root ? "critical,keyCertSign,cRLSign" : usage);
    if (!is_root && plan->issuer == NULL) {
        return good;
    }
    return good && add_extension(x509, issuer, NID_ext_key_usage, "serverAuth") &&
           add_extension(x509, issuer, NID_subject_key_identifier, "hash") &&
           (is_root ? add_extension(x509, issuer, NID_name_constraints, plan->constraints)
                    : add_extension(x509, issuer, NID_authority_key_identifier, "keyid:always"));
}

static bool add_to_subject(X509_NAME *subject, const char *field, const char *text)
{
    return text == NULL || X509_NAME_add_entry_by_txt(subject, field, MBSTRING_ASC,
                                                      (const unsigned char *)text, -1, -1, 0) == 1;
}

static bool fill(X509 *x509, EVP_PKEY *key, const struct certificate_plan *plan)
{
    struct buf alternatives;
    list_alternative_names(plan->names, plan->name_count, &alternatives);
    X509 *issuer = plan->issuer != NULL ? plan->issuer : x509;
    X509_NAME *subject = X509_get_subject_name(x509);
    long skew_s = MIN(plan->lifetime_s / 10, (long)CLOCK_SKEW_S);
    int64_t end_s = (int64_t)time(NULL) + plan->lifetime_s;
    if (plan->end_s != 0) {
        end_s = MIN(end_s, plan->end_s);
    }
    bool good = !alternatives.full && X509_set_version(x509, X509_VERSION_3) == 1 &&
                set_serial(x509) && X509_gmtime_adj(X509_getm_notBefore(x509), -skew_s) != NULL &&
                ASN1_TIME_set(X509_getm_notAfter(x509), (time_t)end_s) != NULL &&
                add_to_subject(subject, "O", "Skein") &&
                add_to_subject(subject, "CN", plan->common_name) &&
                X509_set_issuer_name(x509, X509_get_subject_name(issuer)) == 1 &&
                X509_set_pubkey(x509, key) == 1 && add_usage(x509, issuer, plan) &&
                (plan->name_count == 0 ||
                 add_extension(x509, issuer, NID_subject_alt_name, alternatives.data));
    buf_deinit(&alternatives);
    return good;
}

static EVP_PKEY *read_key(const char *pem)
{
    char no_passphrase[] = "";
    BIO *bio = BIO_new_mem_buf(pem, -1);
    EVP_PKEY *key = bio != NULL ? PEM_read_bio_PrivateKey(bio, NULL, NULL, no_passphrase) : NULL;
    BIO_free(bio);
    return key;
}

static char *take_text(BIO *bio)
{
    char *bytes = NULL;
    long len = BIO_get_mem_data(bio, &bytes);
    return mem_strndup(bytes != NULL ? bytes : "", (size_t)MAX(len, 0L));
}

/* The critical extension of RFC 8737 section 3. */
static bool add_acme_identifier(X509 *x509, const char *key_authorization)
{
    uint8_t der[2 + SHA256_BYTES] = {V_ASN1_OCTET_STRING, SHA256_BYTES};
    crypto_sha256(key_authorization, strlen(key_authorization), der + 2);
    ASN1_OBJECT *oid = OBJ_txt2obj("1.3.6.1.5.5.7.1.31", 1);
    ASN1_OCTET_STRING *value = ASN1_OCTET_STRING_new();
    X509_EXTENSION *ext = NULL;
    if (oid != NULL && value != NULL && ASN1_OCTET_STRING_set(value, der, sizeof(der)) == 1) {
        ext = X509_EXTENSION_create_by_OBJ(NULL, oid, 1, value);
    }
    bool added = ext != NULL && X509_add_ext(x509, ext, -1) == 1;
    X509_EXTENSION_free(ext);
    ASN1_OCTET_STRING_free(value);
    ASN1_OBJECT_free(oid);
    return added;
}

static int generate(const struct certificate_plan *plan, char **ret_chain, char **ret_key,
                    struct err_info *err)
{
    tls_err_clear();
    EVP_PKEY *key = plan->key != NULL ? read_key(plan->key) : new_key(plan->leaf);
    X509 *x509 = X509_new();
    BIO *chain = BIO_new(BIO_s_mem()), *secret = BIO_new(BIO_s_secmem());
    bool good =
        key != NULL && x509 != NULL && chain != NULL && secret != NULL && fill(x509, key, plan) &&
        (plan->key_authorization == NULL || add_acme_identifier(x509, plan->key_authorization)) &&
        X509_sign(x509, plan->issuer != NULL ? plan->issuer_key : key, EVP_sha256()) > 0 &&
        PEM_write_bio_X509(chain, x509) == 1 &&
        PEM_write_bio_PKCS8PrivateKey(secret, key, NULL, NULL, 0, NULL, NULL) == 1;
    int rc = RC_OK;
    if (good) {
        *ret_chain = take_text(chain);
        *ret_key = take_text(secret);
    } else {
        rc = tls_err_take(err, RC_UNSUPPORTED, "cannot generate a certificate");
    }
    BIO_free(chain);
    BIO_free(secret);
    X509_free(x509);
    EVP_PKEY_free(key);
    return rc;
}

int tls_cert_generate(const char *const *names, size_t count, char **ret_chain, char **ret_key,
                      struct err_info *err)
{
    const struct certificate_plan plan = {.common_name = "skein default",
                                          .names = names,
                                          .name_count = count,
                                          .lifetime_s = 10L * YEAR_S};
    return generate(&plan, ret_chain, ret_key, err);
}

int tls_challenge_generate(const char *host, const char *key_authorization, char **ret_chain,
                           char **ret_key, struct err_info *err)
{
    const struct certificate_plan plan = {.names = &host,
                                          .name_count = 1,
                                          .lifetime_s = YEAR_S,
                                          .key_authorization = key_authorization};
    return generate(&plan, ret_chain, ret_key, err);
}

static void put_network(struct buf *out, const struct cidr *network)
{
    uint8_t mask[sizeof(network->addr)] = {0};
    for (unsigned bit = 0; bit < network->bits; bit++) {
        mask[bit / 8] |= (uint8_t)(0x80U >> bit % 8);
    }
    int family = network->len == 4 ? AF_INET : AF_INET6;
    char texts[2][INET6_ADDRSTRLEN];
    buf_printf(out, ",permitted;IP:%s/%s",
               inet_ntop(family, network->addr, texts[0], INET6_ADDRSTRLEN),
               inet_ntop(family, mask, texts[1], INET6_ADDRSTRLEN));
}

int tls_root_generate(const struct tls_root_spec *spec, char **ret_chain, char **ret_key,
                      struct err_info *err)
{
    struct buf constraints;
    buf_init(&constraints, NAMES_TEXT_MAX);
    buf_printf(&constraints, "critical");
    size_t networks = 0;
    for (size_t i = 0; i < spec->name_count; i++) {
        struct cidr network;
        if (cidr_parse(spec->names[i], &network, NULL) == RC_OK) {
            put_network(&constraints, &network);
            networks++;
        } else {
            buf_printf(&constraints, ",permitted;DNS:%s", spec->names[i]);
        }
    }
    /* A type of name without a constraint would be unrestricted (RFC 5280 section 4.2.1.10). */
    buf_printf(&constraints, "%s%s", networks == spec->name_count ? ",permitted;DNS:invalid" : "",
               networks == 0 ? ",excluded;IP:0.0.0.0/0.0.0.0,excluded;IP:::/::" : "");
    const struct certificate_plan plan = {.common_name = spec->common_name,
                                          .lifetime_s = 20L * YEAR_S,
                                          .key = spec->key,
                                          .constraints = constraints.data};
    int rc = constraints.full ? err_set(err, RC_TOO_BIG, "the root has too many names")
                              : generate(&plan, ret_chain, ret_key, err);
    buf_deinit(&constraints);
    return rc;
}

int tls_leaf_generate(const struct tls_cert_source *root, const struct tls_leaf_spec *spec,
                      long lifetime_s, char **ret_chain, char **ret_key, struct err_info *err)
{
    char no_passphrase[] = "";
    BIO *bio = BIO_new_mem_buf(root->chain, -1);
    const struct certificate_plan plan = {
        .names = spec->hosts,
        .name_count = spec->host_count,
        .leaf = spec,
        .key = spec->key,
        .lifetime_s = lifetime_s,
        .end_s = spec->end_s,
        .issuer = bio != NULL ? PEM_read_bio_X509(bio, NULL, NULL, no_passphrase) : NULL,
        .issuer_key = read_key(root->key)};
    int rc = plan.issuer != NULL && plan.issuer_key != NULL
                 ? generate(&plan, ret_chain, ret_key, err)
                 : tls_err_take(err, RC_INVALID, "cannot read the root");
    X509_free(plan.issuer);
    EVP_PKEY_free(plan.issuer_key);
    BIO_free(bio);
    return rc;
}

static bool fill_request(X509_REQ *request, EVP_PKEY *key, const struct tls_leaf_spec *spec)
{
    const char *host = spec->hosts[0];
    struct buf names;
    list_alternative_names(spec->hosts, spec->host_count, &names);
    X509_EXTENSION *ext = X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, names.data);
    X509_EXTENSIONS *list = NULL;
    bool good = ext != NULL && X509v3_add_ext(&list, ext, -1) != NULL &&
                X509_REQ_add_extensions(request, list) == 1 &&
                (strlen(host) > ub_common_name || host_address_parse(host, NULL) ||
                 add_to_subject(X509_REQ_get_subject_name(request), "CN", host)) &&
                X509_REQ_set_pubkey(request, key) == 1 &&
                X509_REQ_sign(request, key, EVP_sha256()) > 0;
    sk_X509_EXTENSION_pop_free(list, X509_EXTENSION_free);
    X509_EXTENSION_free(ext);
    buf_deinit(&names);
    return good;
}

int tls_request_generate(const struct tls_leaf_spec *spec, struct tls_request *ret_request,
                         struct err_info *err)
{
    tls_err_clear();
    EVP_PKEY *key = new_key(spec);
    X509_REQ *request = X509_REQ_new();
    BIO *secret = BIO_new(BIO_s_secmem());
    bool good = key != NULL && request != NULL && secret != NULL &&
                fill_request(request, key, spec) &&
                PEM_write_bio_PKCS8PrivateKey(secret, key, NULL, NULL, 0, NULL, NULL) == 1;
    unsigned char *der = NULL;
    int len = good ? i2d_X509_REQ(request, &der) : 0;
    int rc = RC_OK;
    if (len > 0) {
        *ret_request =
            (struct tls_request){take_text(secret), mem_dup(der, (size_t)len), (size_t)len};
    } else {
        rc = tls_err_take(err, RC_UNSUPPORTED, "cannot generate a signing request");
    }
    OPENSSL_free(der);
    BIO_free(secret);
    X509_REQ_free(request);
    EVP_PKEY_free(key);
    return rc;
}
