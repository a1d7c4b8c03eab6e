/*
 * Recognizes each value by its content, because CAs put PKCS #7 below any name and PEM label.
 */
#include "node/tls/cert_files_int.h"

#include "node/base/base64.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_err.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/x509v3.h>
#include <string.h>

enum { DER_SEQUENCE = 0x30, KEY_BYTES_MAX = 16384 };

static int refuse_damaged(struct err_info *err)
{
    return err_set(err, RC_INVALID, "is damaged or incomplete");
}

/* ---- items ---- */

static int add_bytes(struct cert_files *files, enum cert_item_kind kind, const char *label,
                     const uint8_t *der, size_t len, struct err_info *err)
{
    if ((files->wanted & kind) == 0) {
        return RC_OK;
    }
    if (files->count == CERT_FILES_ITEMS_MAX) {
        return err_set(err, RC_TOO_BIG, "exceeds the limit of %d certificates, keys and CRLs",
                       CERT_FILES_ITEMS_MAX);
    }
    files->items[files->count++] = (struct cert_item){kind, label, mem_dup(der, len), len};
    return RC_OK;
}

static int add_value(struct cert_files *files, enum cert_item_kind kind, const char *label,
                     const void *value, const ASN1_ITEM *type, struct err_info *err)
{
    uint8_t *der = NULL;
    int len = value != NULL ? ASN1_item_i2d(value, &der, type) : 0;
    if (len <= 0) {
        return refuse_damaged(err);
    }
    int rc = add_bytes(files, kind, label, der, (size_t)len, err);
    OPENSSL_clear_free(der, (size_t)len);
    return rc;
}

static int add_certificate(struct cert_files *files, const void *value, struct err_info *err)
{
    return add_value(files, CERT_ITEM_CERTIFICATE, PEM_STRING_X509, value, ASN1_ITEM_rptr(X509),
                     err);
}

static int add_crl(struct cert_files *files, const void *value, struct err_info *err)
{
    return add_value(files, CERT_ITEM_CRL, PEM_STRING_X509_CRL, value, ASN1_ITEM_rptr(X509_CRL),
                     err);
}

static int add_public_key(struct cert_files *files, const void *value, struct err_info *err)
{
    return add_value(files, CERT_ITEM_PUBLIC_KEY, PEM_STRING_PUBLIC, value,
                     ASN1_ITEM_rptr(X509_PUBKEY), err);
}

static int add_key(struct cert_files *files, const void *value, struct err_info *err)
{
    return add_value(files, CERT_ITEM_PRIVATE_KEY, PEM_STRING_PKCS8INF, value,
                     ASN1_ITEM_rptr(PKCS8_PRIV_KEY_INFO), err);
}

static int add_encrypted_key(struct cert_files *files, const void *value, struct err_info *err)
{
    if ((files->wanted & CERT_ITEM_PRIVATE_KEY) == 0) {
        return RC_OK;
    }
    const X509_ALGOR *algorithm = NULL;
    const ASN1_OCTET_STRING *data = NULL;
    void *key = NULL;
    X509_SIG_get0(value, &algorithm, &data);
    int rc =
        cert_files_decrypt(files, algorithm, data, ASN1_ITEM_rptr(PKCS8_PRIV_KEY_INFO), &key, err);
    if (rc == RC_OK) {
        rc = add_key(files, key, err);
    }
    PKCS8_PRIV_KEY_INFO_free(key);
    return rc;
}

static void free_item(struct cert_item *item)
{
    mem_wipe(item->der, item->len);
    mem_free(item->der);
}

static void drop_items(struct cert_files *files, size_t kept)
{
    while (files->count > kept) {
        free_item(&files->items[--files->count]);
    }
}

/* ---- PKCS #7 and PKCS #12 ---- */

static int add_pkcs7(struct cert_files *files, const void *value, struct err_info *err)
{
    const PKCS7 *bundle = value;
    if (!PKCS7_type_is_signed(bundle) || bundle->d.sign == NULL) {
        return refuse_damaged(err);
    }
    int rc = RC_OK;
    for (int i = 0; rc == RC_OK && i < sk_X509_num(bundle->d.sign->cert); i++) {
        rc = add_certificate(files, sk_X509_value(bundle->d.sign->cert, i), err);
    }
    for (int i = 0; rc == RC_OK && i < sk_X509_CRL_num(bundle->d.sign->crl); i++) {
        rc = add_crl(files, sk_X509_CRL_value(bundle->d.sign->crl, i), err);
    }
    return rc;
}

/* OpenSSL's parser has limited the depth. */
static int add_bags(struct cert_files *files, const STACK_OF(PKCS12_SAFEBAG) * bags,
                    struct err_info *err)
{
    int rc = bags != NULL ? RC_OK : refuse_damaged(err);
    for (int i = 0; rc == RC_OK && i < sk_PKCS12_SAFEBAG_num(bags); i++) {
        const PKCS12_SAFEBAG *bag = sk_PKCS12_SAFEBAG_value(bags, i);
        int type = PKCS12_SAFEBAG_get_nid(bag);
        if (type == NID_keyBag) {
            rc = add_key(files, PKCS12_SAFEBAG_get0_p8inf(bag), err);
        } else if (type == NID_pkcs8ShroudedKeyBag) {
            rc = add_encrypted_key(files, PKCS12_SAFEBAG_get0_pkcs8(bag), err);
        } else if (type == NID_safeContentsBag) {
            rc = add_bags(files, PKCS12_SAFEBAG_get0_safes(bag), err);
        } else if (type == NID_certBag) {
            X509 *certificate = PKCS12_SAFEBAG_get1_cert(bag);
            rc = add_certificate(files, certificate, err);
            X509_free(certificate);
        }
    }
    return rc;
}

static void *unpack_data(const PKCS7 *part, const ASN1_ITEM *type)
{
    return part != NULL && PKCS7_type_is_data(part) && part->d.data != NULL
               ? ASN1_item_unpack(part->d.data, type)
               : NULL;
}

static int add_safe(struct cert_files *files, const PKCS7 *safe, struct err_info *err)
{
    void *bags = unpack_data(safe, ASN1_ITEM_rptr(PKCS12_SAFEBAGS));
    int rc = RC_OK;
    if (PKCS7_type_is_encrypted(safe) && safe->d.encrypted != NULL &&
        safe->d.encrypted->enc_data->enc_data != NULL) {
        const PKCS7_ENC_CONTENT *content = safe->d.encrypted->enc_data;
        rc = cert_files_decrypt(files, content->algorithm, content->enc_data,
                                ASN1_ITEM_rptr(PKCS12_SAFEBAGS), &bags, err);
    }
    if (rc == RC_OK) {
        rc = add_bags(files, bags, err);
    }
    sk_PKCS12_SAFEBAG_pop_free(bags, PKCS12_SAFEBAG_free);
    return rc;
}

/* PKCS12_parse would run any number of iterations. The archive's MAC is not verified: a wrong
 * password fails in the decryption, and a write verifies the key and the signatures. */
static int add_pkcs12(struct cert_files *files, const uint8_t *der, size_t len,
                      struct err_info *err)
{
    ASN1_SEQUENCE_ANY *fields = d2i_ASN1_SEQUENCE_ANY(NULL, &der, (long)len);
    PKCS7 *content = NULL;
    if (sk_ASN1_TYPE_num(fields) >= 2) {
        content = ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PKCS7), sk_ASN1_TYPE_value(fields, 1));
    }
    STACK_OF(PKCS7) *safes = unpack_data(content, ASN1_ITEM_rptr(PKCS12_AUTHSAFES));
    int rc = safes != NULL ? RC_OK : RC_NOT_FOUND;
    for (int i = 0; rc == RC_OK && i < sk_PKCS7_num(safes); i++) {
        rc = add_safe(files, sk_PKCS7_value(safes, i), err);
    }
    sk_PKCS7_pop_free(safes, PKCS7_free);
    PKCS7_free(content);
    sk_ASN1_TYPE_pop_free(fields, ASN1_TYPE_free);
    return rc;
}

/* ---- DER ---- */

/* PKCS #1 and SEC 1 start with a version, which a modulus or a secret follows. */
static int add_traditional_key(struct cert_files *files, const uint8_t *der, size_t len,
                               struct err_info *err)
{
    enum { RSA_FIELDS = 9 };
    const uint8_t *at = der;
    ASN1_SEQUENCE_ANY *fields =
        len <= KEY_BYTES_MAX ? d2i_ASN1_SEQUENCE_ANY(NULL, &at, (long)len) : NULL;
    int count = sk_ASN1_TYPE_num(fields);
    const char *label = NULL;
    if (count >= 2 && ASN1_TYPE_get(sk_ASN1_TYPE_value(fields, 0)) == V_ASN1_INTEGER) {
        int second = ASN1_TYPE_get(sk_ASN1_TYPE_value(fields, 1));
        if (second == V_ASN1_OCTET_STRING) {
            label = PEM_STRING_ECPRIVATEKEY;
        } else if (second == V_ASN1_INTEGER && count >= RSA_FIELDS) {
            label = PEM_STRING_RSA;
        }
    }
    for (int i = 0; i < count; i++) {
        const ASN1_TYPE *field = sk_ASN1_TYPE_value(fields, i);
        if (field->type == V_ASN1_INTEGER || field->type == V_ASN1_OCTET_STRING) {
            mem_wipe(field->value.asn1_string->data, (size_t)field->value.asn1_string->length);
        }
    }
    sk_ASN1_TYPE_pop_free(fields, ASN1_TYPE_free);
    return label != NULL
               ? add_bytes(files, CERT_ITEM_PRIVATE_KEY, label, der, (size_t)(at - der), err)
               : RC_NOT_FOUND;
}

/* Adds one value. RC_NOT_FOUND: it has none of the known types. */
static int add_der(struct cert_files *files, const uint8_t *der, size_t len, struct err_info *err)
{
    static const struct {
        ASN1_ITEM_EXP *type;
        int (*add)(struct cert_files *files, const void *value, struct err_info *err);
    } readers[] = {
        {ASN1_ITEM_ref(X509), add_certificate},
        {ASN1_ITEM_ref(X509_CRL), add_crl},
        {ASN1_ITEM_ref(PKCS7), add_pkcs7},
        {ASN1_ITEM_ref(PKCS8_PRIV_KEY_INFO), add_key},
        {ASN1_ITEM_ref(X509_SIG), add_encrypted_key},
        {ASN1_ITEM_ref(X509_PUBKEY), add_public_key},
    };
    for (size_t i = 0; i < ARRAY_LEN(readers); i++) {
        const uint8_t *at = der;
        ASN1_VALUE *value = ASN1_item_d2i(NULL, &at, (long)len, ASN1_ITEM_ptr(readers[i].type));
        if (value != NULL) {
            int rc = readers[i].add(files, value, err);
            ASN1_item_free(value, ASN1_ITEM_ptr(readers[i].type));
            return rc;
        }
    }
    int rc = add_pkcs12(files, der, len, err);
    return rc != RC_NOT_FOUND ? rc : add_traditional_key(files, der, len, err);
}

/* Returns the length of the sequence at the start, which may have BER's end marker, or 0. */
static size_t sequence_length(const uint8_t *der, size_t len)
{
    const uint8_t *at = der;
    ASN1_TYPE *value =
        len > 0 && der[0] == DER_SEQUENCE ? d2i_ASN1_TYPE(NULL, &at, (long)len) : NULL;
    if (value == NULL) {
        return 0;
    }
    mem_wipe(value->value.sequence->data, (size_t)value->value.sequence->length);
    ASN1_TYPE_free(value);
    return (size_t)(at - der);
}

static bool is_blank(uint8_t byte)
{
    return byte <= ' ';
}

/* Adds consecutive values. RC_NOT_FOUND: the bytes do not start with one. */
static int add_values(struct cert_files *files, const uint8_t *der, size_t len,
                      struct err_info *err)
{
    size_t at = 0;
    for (size_t i = 0; i < CERT_FILES_ITEMS_MAX; i++) {
        size_t size = sequence_length(der + at, len - at);
        int rc = size > 0 ? add_der(files, der + at, size, err) : RC_NOT_FOUND;
        if (rc != RC_OK) {
            return rc == RC_NOT_FOUND && at > 0 ? refuse_damaged(err) : rc;
        }
        for (at += size; at < len && is_blank(der[at]);) {
            at++;
        }
        if (at == len) {
            return RC_OK;
        }
    }
    return err_set(err, RC_TOO_BIG, "has more than %d values", CERT_FILES_ITEMS_MAX);
}

/* ---- text ---- */

static int add_block(struct cert_files *files, const char *label, char *header, uint8_t *der,
                     long len, struct err_info *err)
{
    bool is_key = strstr(label, "PRIVATE KEY") != NULL;
    bool is_encrypted = strstr(header, "ENCRYPTED") != NULL;
    if (is_key && (files->wanted & CERT_ITEM_PRIVATE_KEY) == 0) {
        return RC_OK;
    }
    if (strcmp(label, PEM_STRING_X509_TRUSTED) == 0) { /* it may have limits on its trust */
        return add_bytes(files, CERT_ITEM_CERTIFICATE, PEM_STRING_X509_TRUSTED, der, (size_t)len,
                         err);
    }
    if (strcmp(label, PEM_STRING_RSA_PUBLIC) == 0) {
        return add_bytes(files, CERT_ITEM_PUBLIC_KEY, PEM_STRING_RSA_PUBLIC, der, (size_t)len, err);
    }
    static const char *const labels[] = {
        PEM_STRING_X509,        PEM_STRING_X509_OLD, PEM_STRING_X509_CRL,     "CRL",
        PEM_STRING_PKCS7,       PEM_STRING_CMS,      PEM_STRING_PKCS7_SIGNED, "PKCS12",
        PEM_STRING_PUBLIC,      PEM_STRING_PKCS8INF, PEM_STRING_PKCS8,        PEM_STRING_RSA,
        PEM_STRING_ECPRIVATEKEY};
    bool is_known = false;
    for (size_t i = 0; i < ARRAY_LEN(labels); i++) {
        is_known |= strcmp(label, labels[i]) == 0;
    }
    if (!is_known) {
        return RC_OK;
    }
    int rc = is_encrypted ? cert_files_decrypt_pem(files, header, der, &len, err) : RC_OK;
    if (rc == RC_OK) {
        rc = add_values(files, der, (size_t)len, err);
    }
    if (rc == RC_NOT_FOUND) {
        return is_encrypted ? cert_files_refuse_password(files, err) : refuse_damaged(err);
    }
    return rc;
}

static int add_pem(struct cert_files *files, const char *text, struct err_info *err)
{
    BIO *bio = tls_pem_open(text);
    int rc = RC_OK;
    while (rc == RC_OK && BIO_pending(bio) > 0) {
        char *label = NULL;
        char *header = NULL;
        uint8_t *der = NULL;
        long len = 0;
        if (PEM_read_bio_ex(bio, &label, &header, &der, &len, PEM_FLAG_SECURE) != 1) {
            rc = refuse_damaged(err);
            break;
        }
        rc = add_block(files, label, header, der, len, err);
        OPENSSL_secure_free(label);
        OPENSSL_secure_free(header);
        OPENSSL_secure_clear_free(der, (size_t)len);
    }
    BIO_free(bio);
    return rc;
}

/* Changes the text. */
static int add_base64(struct cert_files *files, char *text, struct err_info *err)
{
    size_t len = 0;
    for (const char *at = text; *at != '\0'; at++) {
        if (!is_blank((uint8_t)*at) && strchr("\xef\xbb\xbf", *at) == NULL) {
            text[len++] = *at;
        }
    }
    uint8_t *der = NULL;
    size_t size = 0;
    if (base64_decode(text, len, &der, &size) != RC_OK) {
        return RC_NOT_FOUND;
    }
    int rc = add_values(files, der, size, err);
    mem_wipe(der, size);
    mem_free(der);
    return rc;
}

/* Without NUL and the bytes of their byte order marks, UTF-16 and UTF-32 read as ASCII. That also
 * works for a file to which another was appended in a different encoding. */
static int add_text(struct cert_files *files, const uint8_t *bytes, size_t len,
                    struct err_info *err)
{
    char *text = mem_new(len + 1);
    size_t kept = 0;
    for (size_t i = 0; i < len; i++) {
        if (bytes[i] != 0 && bytes[i] < 0xfe) {
            text[kept++] = (char)bytes[i];
        }
    }
    for (size_t i = 0; i < kept; i++) {
        if (text[i] == '\r' && text[i + 1] != '\n') { /* OpenSSL needs LF after a key's headers */
            text[i] = '\n';
        }
    }
    int rc = strstr(text, "-----BEGIN ") != NULL ? add_pem(files, text, err)
                                                 : add_base64(files, text, err);
    mem_wipe(text, kept);
    mem_free(text);
    return rc;
}

int cert_files_read(struct cert_files *files, const void *bytes, size_t len, struct err_info *err)
{
    const uint8_t *start = bytes;
    size_t count = files->count;
    int rc = add_values(files, start, len, err);
    if (rc == RC_NOT_FOUND) {
        rc = add_text(files, start, len, err);
    }
    if (rc == RC_NOT_FOUND) {
        bool is_cut =
            len > 1 && start[0] == DER_SEQUENCE && start[1] >= 0x80 && !sequence_length(start, len);
        rc = is_cut ? refuse_damaged(err) : RC_OK;
    }
    if (rc != RC_OK) {
        drop_items(files, count);
    }
    tls_err_clear();
    return rc;
}

void cert_files_deinit(struct cert_files *files)
{
    drop_items(files, 0);
}

/* ---- results ---- */

size_t cert_files_count(const struct cert_files *files, unsigned kinds)
{
    size_t count = 0;
    for (size_t i = 0; i < files->count; i++) {
        count += (files->items[i].kind & kinds) != 0;
    }
    return count;
}

char *cert_files_pem(const struct cert_files *files, unsigned kinds)
{
    BIO *bio = BIO_new(BIO_s_secmem());
    ASSERT(bio != NULL);
    for (const struct cert_item *item = files->items; item < files->items + files->count; item++) {
        if ((item->kind & kinds) != 0) {
            (void)PEM_write_bio(bio, item->label, "", item->der, (long)item->len);
        }
    }
    char *bytes = NULL;
    long len = BIO_get_mem_data(bio, &bytes);
    char *text = mem_strndup(bytes != NULL ? bytes : "", (size_t)len);
    BIO_free(bio);
    return text;
}

void cert_files_free_text(char *text)
{
    if (text != NULL) {
        mem_wipe(text, strlen(text));
        mem_free(text);
    }
}

/* ---- chains ---- */

static X509 *parse_item(const struct cert_item *item)
{
    const uint8_t *at = item->der;
    return item->kind == CERT_ITEM_CERTIFICATE ? d2i_X509(NULL, &at, (long)item->len) : NULL;
}

static void remove_repeats(struct cert_files *files)
{
    size_t kept = 0;
    for (size_t i = 0; i < files->count; i++) {
        struct cert_item *item = &files->items[i];
        bool is_repeat = false;
        for (size_t j = 0; j < kept && !is_repeat; j++) {
            is_repeat = files->items[j].len == item->len &&
                        memcmp(files->items[j].der, item->der, item->len) == 0;
        }
        if (is_repeat) {
            free_item(item);
        } else {
            files->items[kept++] = *item;
        }
    }
    files->count = kept;
}

static bool has_issued(X509 *issuer, X509 *subject)
{
    return issuer != NULL && subject != NULL && issuer != subject &&
           X509_check_issued(issuer, subject) == X509_V_OK;
}

/* Prefers a certificate that has issued no other, and then one that is no CA. */
static size_t find_leaf(X509 *const *all, size_t count)
{
    size_t best = 0;
    unsigned best_rank = 0;
    for (size_t i = 0; i < count; i++) {
        if (all[i] == NULL) {
            continue;
        }
        bool is_issuer = false;
        for (size_t j = 0; j < count && !is_issuer; j++) {
            is_issuer = has_issued(all[i], all[j]);
        }
        unsigned rank = 1U + (is_issuer ? 0U : 2U) + (X509_check_ca(all[i]) == 0 ? 1U : 0U);
        if (rank > best_rank) {
            best = i;
            best_rank = rank;
        }
    }
    return best;
}

/* Keeps the order of the others. */
static void move_up(struct cert_files *files, X509 **all, size_t from, size_t to)
{
    struct cert_item item = files->items[from];
    X509 *parsed = all[from];
    for (; from > to; from--) {
        files->items[from] = files->items[from - 1];
        all[from] = all[from - 1];
    }
    files->items[to] = item;
    all[to] = parsed;
}

void cert_files_sort_chain(struct cert_files *files)
{
    X509 *all[CERT_FILES_ITEMS_MAX] = {0};
    remove_repeats(files);
    size_t count = files->count;
    for (size_t i = 0; i < count; i++) {
        all[i] = parse_item(&files->items[i]);
    }
    size_t next = find_leaf(all, count);
    for (size_t placed = 0; next < count; placed++) {
        move_up(files, all, next, placed);
        for (next = placed + 1; next < count && !has_issued(all[next], all[placed]);) {
            next++;
        }
    }
    for (size_t i = 0; i < count; i++) {
        X509_free(all[i]);
    }
    tls_err_clear();
}

char *cert_files_common_name(const struct cert_files *files)
{
    X509 *first = NULL;
    for (size_t i = 0; i < files->count && first == NULL; i++) {
        first = parse_item(&files->items[i]);
    }
    const X509_NAME *subject = first != NULL ? X509_get_subject_name(first) : NULL;
    int index = subject != NULL ? X509_NAME_get_index_by_NID(subject, NID_commonName, -1) : -1;
    uint8_t *text = NULL;
    int len = 0;
    if (index >= 0) {
        len = ASN1_STRING_to_UTF8(&text,
                                  X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)));
    }
    char *name = len > 0 ? mem_strndup((const char *)text, (size_t)len) : mem_strdup("");
    OPENSSL_free(text);
    X509_free(first);
    tls_err_clear();
    return name;
}
