/*
 * Password-based decryption (PKCS #5, PKCS #12 and OpenSSL's PEM headers). A file chooses its own
 * iteration counts, so each is checked before OpenSSL derives a key.
 */
#define OPENSSL_SUPPRESS_DEPRECATED /* for RC2 */
#include "node/tls/cert_files_int.h"

#include "node/base/mem.h"

#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <string.h>

#if !defined(OPENSSL_NO_RC2) && !defined(OPENSSL_NO_DEPRECATED_3_0)
#include <openssl/rc2.h>
#define HAS_RC2 1
#else
#define HAS_RC2 0
#endif

enum { RC2_40_KEY_BYTES = 5 };

int cert_files_refuse_password(const struct cert_files *files, struct err_info *err)
{
    return err_set(err, RC_AUTH, "%s",
                   files->password != NULL ? "cannot be decrypted with this password"
                                           : "needs a password");
}

static int refuse_algorithm(int nid, struct err_info *err)
{
    return err_set(err, RC_UNSUPPORTED,
                   "is encrypted with %s, which is not supported; export it again with AES",
                   nid != NID_undef ? OBJ_nid2sn(nid) : "an unknown algorithm");
}

static bool has_cipher(int nid)
{
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, OBJ_nid2sn(nid), NULL);
    bool exists = cipher != NULL;
    EVP_CIPHER_free(cipher);
    return exists;
}

static bool is_rc2(const X509_ALGOR *algorithm)
{
    return HAS_RC2 && OBJ_obj2nid(algorithm->algorithm) == NID_pbe_WithSHA1And40BitRC2_CBC;
}

/* *ret_count stays unchanged if the parameters are damaged. */
static int read_pbes2(const X509_ALGOR *algorithm, int64_t *ret_count, struct err_info *err)
{
    PBE2PARAM *scheme = ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PBE2PARAM), algorithm->parameter);
    if (scheme == NULL) {
        return RC_OK;
    }
    int derivation = OBJ_obj2nid(scheme->keyfunc->algorithm);
    int cipher = OBJ_obj2nid(scheme->encryption->algorithm);
    int rc = RC_OK;
    if (derivation != NID_id_pbkdf2) {
        rc = refuse_algorithm(derivation, err);
    } else if (!has_cipher(cipher)) {
        rc = refuse_algorithm(cipher, err);
    } else {
        PBKDF2PARAM *parameters =
            ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PBKDF2PARAM), scheme->keyfunc->parameter);
        if (parameters != NULL && parameters->salt->type == V_ASN1_OCTET_STRING) {
            (void)ASN1_INTEGER_get_int64(ret_count, parameters->iter);
        }
        PBKDF2PARAM_free(parameters);
    }
    PBE2PARAM_free(scheme);
    return rc;
}

static int read_pbes1(const X509_ALGOR *algorithm, int64_t *ret_count, struct err_info *err)
{
    int nid = OBJ_obj2nid(algorithm->algorithm);
    int cipher = NID_undef;
    if (EVP_PBE_find(EVP_PBE_TYPE_OUTER, nid, &cipher, NULL, NULL) != 1 || cipher <= 0 ||
        (!is_rc2(algorithm) && !has_cipher(cipher))) {
        return refuse_algorithm(nid, err);
    }
    PBEPARAM *parameters =
        ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PBEPARAM), algorithm->parameter);
    if (parameters != NULL) {
        (void)ASN1_INTEGER_get_int64(ret_count, parameters->iter);
    }
    PBEPARAM_free(parameters);
    return RC_OK;
}

static int spend_iterations(struct cert_files *files, const X509_ALGOR *algorithm,
                            struct err_info *err)
{
    int64_t count = 0;
    int rc = OBJ_obj2nid(algorithm->algorithm) == NID_pbes2 ? read_pbes2(algorithm, &count, err)
                                                            : read_pbes1(algorithm, &count, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (count <= 0) {
        return err_set(err, RC_INVALID, "has damaged encryption parameters");
    }
    if ((uint64_t)count > CERT_FILES_ITERATIONS_MAX - files->iterations) {
        return err_set(err, RC_TOO_BIG,
                       "needs more than %d iterations to decrypt; export it again with fewer",
                       CERT_FILES_ITERATIONS_MAX);
    }
    files->iterations += (uint64_t)count;
    return RC_OK;
}

/*
 * Older versions of Windows, macOS, Java and OpenSSL encrypt the certificates of an archive with
 * RC2. OpenSSL 3 has that cipher only in a module, which a confined or static program cannot load,
 * and in these functions. The padding stays, because the parser stops at the end of its value.
 */
static uint8_t *decrypt_rc2(const X509_ALGOR *algorithm, const char *password,
                            const ASN1_OCTET_STRING *data)
{
    uint8_t *plain = NULL;
#if HAS_RC2
    PBEPARAM *parameters =
        ASN1_TYPE_unpack_sequence(ASN1_ITEM_rptr(PBEPARAM), algorithm->parameter);
    uint8_t key[RC2_40_KEY_BYTES];
    uint8_t iv[RC2_BLOCK];
    int count = (int)ASN1_INTEGER_get(parameters->iter);
    uint8_t *salt = unconst(ASN1_STRING_get0_data(parameters->salt));
    int salt_len = ASN1_STRING_length(parameters->salt);
    int len = ASN1_STRING_length(data);
    if (len > 0 && len % RC2_BLOCK == 0 &&
        PKCS12_key_gen_utf8(password, -1, salt, salt_len, PKCS12_KEY_ID, count, sizeof(key), key,
                            EVP_sha1()) == 1 &&
        PKCS12_key_gen_utf8(password, -1, salt, salt_len, PKCS12_IV_ID, count, sizeof(iv), iv,
                            EVP_sha1()) == 1 &&
        (plain = OPENSSL_malloc((size_t)len)) != NULL) {
        RC2_KEY schedule;
        RC2_set_key(&schedule, sizeof(key), key, 8 * sizeof(key));
        RC2_cbc_encrypt(ASN1_STRING_get0_data(data), plain, len, &schedule, iv, RC2_DECRYPT);
        mem_wipe(&schedule, sizeof(schedule));
    }
    mem_wipe(key, sizeof(key));
    PBEPARAM_free(parameters);
#else
    (void)algorithm, (void)password, (void)data;
#endif
    return plain;
}

static void *try_password(const X509_ALGOR *algorithm, const char *password,
                          const ASN1_OCTET_STRING *data, const ASN1_ITEM *type)
{
    if (!is_rc2(algorithm)) {
        return PKCS12_item_decrypt_d2i(algorithm, type, password,
                                       password != NULL ? (int)strlen(password) : 0, data, 1);
    }
    uint8_t *plain = decrypt_rc2(algorithm, password, data);
    const uint8_t *at = plain;
    void *value = plain != NULL ? ASN1_item_d2i(NULL, &at, ASN1_STRING_length(data), type) : NULL;
    OPENSSL_clear_free(plain, (size_t)ASN1_STRING_length(data));
    return value;
}

int cert_files_decrypt(struct cert_files *files, const X509_ALGOR *algorithm,
                       const ASN1_OCTET_STRING *data, const ASN1_ITEM *type, void **ret_value,
                       struct err_info *err)
{
    /* The older schemes have two encodings of the empty password, and both are in use. */
    const char *passwords[] = {files->password != NULL ? files->password : "", NULL};
    bool has_two = passwords[0][0] == '\0' && OBJ_obj2nid(algorithm->algorithm) != NID_pbes2;
    if (strlen(passwords[0]) > CERT_FILES_PASSWORD_MAX) {
        return cert_files_refuse_password(files, err);
    }
    for (size_t i = 0; i < (has_two ? 2 : 1); i++) {
        int rc = spend_iterations(files, algorithm, err);
        if (rc != RC_OK) {
            return rc;
        }
        *ret_value = try_password(algorithm, passwords[i], data, type);
        if (*ret_value != NULL) {
            return RC_OK;
        }
    }
    return cert_files_refuse_password(files, err);
}

static int copy_password(char *out, int size, int is_writing UNUSED, void *password)
{
    size_t len = strlen(password);
    if (len >= (size_t)size) {
        return -1;
    }
    memcpy(out, password, len + 1);
    return (int)len;
}

int cert_files_decrypt_pem(const struct cert_files *files, char *header, uint8_t *data, long *len,
                           struct err_info *err)
{
    EVP_CIPHER_INFO info;
    if (PEM_get_EVP_CIPHER_INFO(header, &info) != 1 || info.cipher == NULL) {
        return refuse_algorithm(NID_undef, err);
    }
    if (!has_cipher(EVP_CIPHER_get_nid(info.cipher))) {
        return refuse_algorithm(EVP_CIPHER_get_nid(info.cipher), err);
    }
    if (files->password == NULL ||
        PEM_do_header(&info, data, len, copy_password, unconst(files->password)) != 1) {
        return cert_files_refuse_password(files, err);
    }
    return RC_OK;
}
