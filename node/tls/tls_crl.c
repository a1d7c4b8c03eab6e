/*
 * Reads revocation lists and orders their versions. Source: RFC 5280 section 5.
 */
#include "node/tls/tls_crl.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_err.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>

enum { RECENT_TRUSTS = 4, DER_SEQUENCE = 0x30 };

/* ---- one list ---- */

static void crl_deinit(void *value)
{
    struct tls_crl *crl = value;
    X509_CRL_free(crl->parsed);
    ASN1_INTEGER_free(crl->number);
    mem_free(crl->issuer);
}

static struct shared_type crl_type = {.deinit = crl_deinit};

static void digest_name_and(const X509_NAME *name, const ASN1_STRING *more,
                            uint8_t ret_digest[SHA256_BYTES])
{
    uint8_t parts[2][SHA256_BYTES] = {0};
    const unsigned char *der = NULL;
    size_t len = 0;
    if (X509_NAME_get0_der(name, &der, &len) == 1) {
        crypto_sha256(der, len, parts[0]);
    }
    if (more != NULL && ASN1_STRING_length(more) > 0) {
        crypto_sha256(ASN1_STRING_get0_data(more), (size_t)ASN1_STRING_length(more), parts[1]);
    }
    crypto_sha256(parts, sizeof(parts), ret_digest);
}

/* OpenSSL's verification ignores such a list, or refuses every certificate of its issuer. */
static const char *find_defect(const X509_CRL *parsed)
{
    if (X509_CRL_get_ext_by_NID(parsed, NID_delta_crl, -1) >= 0) {
        return "is a delta CRL, but the complete list is needed";
    }
    for (int i = 0; i < X509_CRL_get_ext_count(parsed); i++) {
        X509_EXTENSION *extension = X509_CRL_get_ext(parsed, i);
        int nid = OBJ_obj2nid(X509_EXTENSION_get_object(extension));
        if (X509_EXTENSION_get_critical(extension) == 1 && nid != NID_issuing_distribution_point &&
            nid != NID_authority_key_identifier) {
            return "has a critical extension that is not supported";
        }
    }
    ISSUING_DIST_POINT *point =
        X509_CRL_get_ext_d2i(parsed, NID_issuing_distribution_point, NULL, NULL);
    bool is_partial = point != NULL && (point->indirectCRL > 0 || point->onlysomereasons != NULL);
    ISSUING_DIST_POINT_free(point);
    return is_partial ? "is an indirect CRL, or covers only some reasons" : NULL;
}

/* Takes `parsed`. */
static struct tls_crl *crl_new(X509_CRL *parsed)
{
    struct tls_crl *crl = shared_new(&crl_type, sizeof(*crl));
    crl->parsed = parsed;
    crl->size = (size_t)MAX(i2d_X509_CRL(parsed, NULL), 0);
    uint8_t *der = tls_crl_encode(crl);
    crypto_sha256(der, crl->size, crl->digest);
    mem_free(der);
    int at = X509_CRL_get_ext_by_NID(parsed, NID_issuing_distribution_point, -1);
    digest_name_and(X509_CRL_get_issuer(parsed),
                    at >= 0 ? X509_EXTENSION_get_data(X509_CRL_get_ext(parsed, at)) : NULL,
                    crl->scope);
    crl->number = X509_CRL_get_ext_d2i(parsed, NID_crl_number, NULL, NULL);
    crl->defect = find_defect(parsed);
    crl->period = tls_period_of(X509_CRL_get0_lastUpdate(parsed), X509_CRL_get0_nextUpdate(parsed));
    crl->issuer = tls_name_text(X509_CRL_get_issuer(parsed));
    STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(parsed);
    if (entries != NULL) { /* the first lookup would sort them while other workers read them */
        crl->entry_count = (size_t)sk_X509_REVOKED_num(entries);
        sk_X509_REVOKED_sort(entries);
    }
    return crl;
}

static void find_signer(struct tls_crl *crl, const struct tls_client_trust *trust)
{
    for (size_t i = 0; !crl->has_signer && i < trust->ca_count; i++) {
        X509 *ca = trust->cas[i].cert;
        if (X509_NAME_cmp(X509_CRL_get_issuer(crl->parsed), X509_get_subject_name(ca)) == 0 &&
            (X509_get_key_usage(ca) & KU_CRL_SIGN) != 0 && X509_get0_pubkey(ca) != NULL &&
            X509_CRL_verify(crl->parsed, X509_get0_pubkey(ca)) == 1) {
            crl->has_signer = true;
            crl->signer = trust->cas[i].id;
        }
    }
}

static X509_CRL *parse_der(const void *bytes, size_t len)
{
    const unsigned char *at = bytes;
    return len > 0 && at[0] == DER_SEQUENCE ? d2i_X509_CRL(NULL, &at, (long)len) : NULL;
}

/* A server must not make the node ask for the passphrase of an "encrypted" block. */
static int no_passphrase(char *out UNUSED, int size UNUSED, int writing UNUSED, void *arg UNUSED)
{
    return -1;
}

static X509_CRL *parse_pem(const void *bytes, size_t len, bool *ret_has_more)
{
    char *text = mem_strndup(len > 0 ? bytes : "", len);
    BIO *bio = tls_pem_open(text);
    X509_CRL *parsed = PEM_read_bio_X509_CRL(bio, NULL, no_passphrase, NULL);
    X509_CRL *second = PEM_read_bio_X509_CRL(bio, NULL, no_passphrase, NULL);
    *ret_has_more = second != NULL;
    X509_CRL_free(second);
    BIO_free(bio);
    mem_free(text);
    return parsed;
}

int tls_crl_read(const void *bytes, size_t len, const struct tls_client_trust *trust,
                 struct tls_crl **ret_crl, struct err_info *err)
{
    bool has_more = false;
    X509_CRL *parsed = parse_der(bytes, len);
    if (parsed == NULL) {
        parsed = parse_pem(bytes, len, &has_more);
    }
    if (parsed == NULL) {
        tls_err_clear();
        return err_set(err, RC_INVALID, "the response is no CRL in DER or PEM");
    }
    struct tls_crl *crl = crl_new(parsed);
    find_signer(crl, trust);
    tls_err_clear();
    int rc = RC_OK;
    if (has_more) {
        rc = err_set(err, RC_INVALID, "the response has several CRLs; give each its own URL");
    } else if (crl->size > TLS_CRL_BYTES_MAX) {
        rc = err_set(err, RC_INVALID, "the list has %zu bytes as DER; at most %d are accepted",
                     crl->size, (int)TLS_CRL_BYTES_MAX);
    } else if (!crl->has_signer) {
        rc = err_set(err, RC_INVALID,
                     "no certificate in `ca` that may sign CRLs has signed the list of %.100s; "
                     "if that is an intermediate, add it to `ca`",
                     crl->issuer);
    } else if (crl->defect != NULL) {
        rc = err_set(err, RC_INVALID, "the list %s", crl->defect);
    }
    if (rc != RC_OK) {
        shared_unref(crl);
        return rc;
    }
    *ret_crl = crl;
    return RC_OK;
}

struct tls_crl *tls_crl_load(const void *der, size_t len, const struct tls_signer *signer)
{
    X509_CRL *parsed = parse_der(der, len);
    struct tls_crl *crl = parsed != NULL ? crl_new(parsed) : NULL;
    if (crl != NULL) {
        crl->has_signer = true;
        crl->signer = *signer;
    }
    tls_err_clear();
    return crl;
}

/* OpenSSL keeps the signed bytes, so the order of the sorted entries does not matter. */
uint8_t *tls_crl_encode(const struct tls_crl *crl)
{
    uint8_t *der = mem_new(crl->size + 1);
    unsigned char *end = der;
    if (crl->size > 0) {
        int len = i2d_X509_CRL(crl->parsed, &end);
        ASSERT(len == (int)crl->size);
    }
    return der;
}

/* ---- versions ---- */

bool tls_crl_is_signed_by(const struct tls_crl *crl, const struct tls_signer *signer)
{
    return crl->has_signer && memcmp(&crl->signer, signer, sizeof(*signer)) == 0;
}

bool tls_crls_are_versions(const struct tls_crl *a, const struct tls_crl *b)
{
    return b->has_signer && tls_crl_is_signed_by(a, &b->signer) && a->defect == NULL &&
           b->defect == NULL && memcmp(a->scope, b->scope, sizeof(a->scope)) == 0;
}

int tls_crl_compare(const struct tls_crl *a, const struct tls_crl *b)
{
    int order = a->number != NULL && b->number != NULL ? ASN1_INTEGER_cmp(a->number, b->number) : 0;
    if (order != 0) {
        return order;
    }
    if (a->period.from_s != b->period.from_s) {
        return a->period.from_s < b->period.from_s ? -1 : 1;
    }
    return (a->entry_count > b->entry_count) - (a->entry_count < b->entry_count);
}

bool tls_crl_supersedes(const struct tls_crl *a, const struct tls_crl *b)
{
    if (!tls_crls_are_versions(a, b)) {
        return false;
    }
    int order = tls_crl_compare(a, b);
    return order != 0 ? order > 0 : memcmp(a->digest, b->digest, sizeof(a->digest)) > 0;
}

/* ---- the texts of a clientAuth ---- */

static void trust_deinit(void *value)
{
    struct tls_client_trust *trust = value;
    for (size_t i = 0; i < trust->ca_count; i++) {
        X509_free(trust->cas[i].cert);
    }
    for (size_t i = 0; i < trust->crl_count; i++) {
        shared_unref(trust->crls[i]);
    }
    mem_free(trust->cas);
    mem_free((void *)trust->crls);
}

static struct shared_type trust_type = {.deinit = trust_deinit};

static void read_cas(struct tls_client_trust *trust, const char *pem)
{
    BIO *bio = tls_pem_open(pem);
    for (X509 *cert; (cert = PEM_read_bio_X509(bio, NULL, no_passphrase, NULL)) != NULL;) {
        trust->cas = mem_grow(trust->cas, trust->ca_count + 1, sizeof(*trust->cas));
        struct tls_client_ca *ca = &trust->cas[trust->ca_count++];
        *ca = (struct tls_client_ca){.cert = cert};
        (void)X509_get_key_usage(cert); /* caches the extensions before other threads read them */
        digest_name_and(X509_get_subject_name(cert), X509_get0_pubkey_bitstr(cert), ca->id.bytes);
    }
    BIO_free(bio);
    for (size_t i = 0; i < trust->ca_count; i++) {
        struct tls_client_ca *ca = &trust->cas[i];
        for (size_t j = 0; j < trust->ca_count; j++) {
            ca->is_parent |= memcmp(&ca->id, &trust->cas[j].id, sizeof(ca->id)) != 0 &&
                             X509_check_issued(ca->cert, trust->cas[j].cert) == X509_V_OK;
        }
    }
}

static void read_crls(struct tls_client_trust *trust, const char *pem)
{
    BIO *bio = tls_pem_open(pem);
    for (X509_CRL *list; (list = PEM_read_bio_X509_CRL(bio, NULL, no_passphrase, NULL)) != NULL;) {
        struct tls_crl *crl = crl_new(list);
        find_signer(crl, trust);
        trust->crls = mem_grow((void *)trust->crls, trust->crl_count + 1, sizeof(void *));
        trust->crls[trust->crl_count++] = crl;
    }
    BIO_free(bio);
}

struct tls_client_trust *tls_client_trust_read(const char *ca, const char *crl)
{
    static struct recent_trust {
        char *ca;
        char *crl;
        struct tls_client_trust *trust;
    } recent[RECENT_TRUSTS];
    static size_t next;
    ca = ca != NULL ? ca : "";
    crl = crl != NULL ? crl : "";
    for (size_t i = 0; i < RECENT_TRUSTS; i++) {
        if (recent[i].trust != NULL && strcmp(recent[i].ca, ca) == 0 &&
            strcmp(recent[i].crl, crl) == 0) {
            return shared_ref(recent[i].trust);
        }
    }
    struct tls_client_trust *trust = shared_new(&trust_type, sizeof(*trust));
    read_cas(trust, ca);
    read_crls(trust, crl);
    tls_err_clear();
    struct recent_trust *slot = &recent[next++ % RECENT_TRUSTS];
    mem_free(slot->ca);
    mem_free(slot->crl);
    shared_unref(slot->trust);
    *slot = (struct recent_trust){mem_strdup(ca), mem_strdup(crl), shared_ref(trust)};
    return trust;
}

const struct tls_client_ca *tls_client_trust_find(const struct tls_client_trust *trust,
                                                  const struct tls_signer *signer)
{
    for (size_t i = 0; i < trust->ca_count; i++) {
        if (memcmp(&trust->cas[i].id, signer, sizeof(*signer)) == 0) {
            return &trust->cas[i];
        }
    }
    return NULL;
}

/* ---- sets ---- */

static void set_deinit(void *value)
{
    struct tls_crl_set *set = value;
    for (size_t i = 0; i < set->count; i++) {
        shared_unref(set->lists[i]);
    }
}

static struct shared_type set_type = {.deinit = set_deinit};

/* OpenSSL would prefer an older list to a newer one that has expired, so it gets only one. */
static void keep_newest(struct tls_crl **lists, size_t *count, struct tls_crl *crl)
{
    for (size_t i = 0; i < *count; i++) {
        if (tls_crls_are_versions(crl, lists[i])) {
            lists[i] = tls_crl_supersedes(crl, lists[i]) ? crl : lists[i];
            return;
        }
    }
    lists[(*count)++] = crl;
}

static int compare_digests(const void *left, const void *right)
{
    const struct tls_crl *a = *(struct tls_crl *const *)left;
    const struct tls_crl *b = *(struct tls_crl *const *)right;
    return memcmp(a->digest, b->digest, sizeof(a->digest));
}

struct tls_crl_set *tls_crl_set_new(const struct tls_client_trust *trust,
                                    struct tls_crl *const *fetched, size_t count)
{
    struct tls_crl **lists = mem_array(trust->crl_count + count + 1, sizeof(void *));
    size_t kept = 0;
    for (size_t i = 0; i < trust->crl_count; i++) {
        keep_newest(lists, &kept, trust->crls[i]);
    }
    for (size_t i = 0; i < count; i++) {
        if (tls_client_trust_find(trust, &fetched[i]->signer) != NULL) {
            keep_newest(lists, &kept, fetched[i]);
        }
    }
    qsort((void *)lists, kept, sizeof(void *), compare_digests);
    struct tls_crl_set *set = shared_new(&set_type, sizeof(*set) + kept * sizeof(void *));
    uint8_t *digests = mem_array(kept + 1, SHA256_BYTES);
    for (size_t i = 0; i < kept; i++) {
        set->lists[set->count++] = shared_ref(lists[i]);
        memcpy(digests + i * SHA256_BYTES, lists[i]->digest, SHA256_BYTES);
    }
    crypto_sha256(digests, kept * SHA256_BYTES, set->digest);
    mem_free(digests);
    mem_free((void *)lists);
    return set;
}
