/*
 * Certificates as the rest of the program holds them: read or loaded, joined, counted. What stands
 * in them is for tls_pair.c and tls_look.c.
 */
#include "node/tls/tls_cert.h"

#include "node/base/buf.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_err.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdatomic.h>
#include <string.h>

enum { KEY_TYPES_MAX = 256 };

static struct tls_cert *cert_new(void)
{
    static atomic_uint_fast64_t next_id = 1;
    struct tls_cert *cert = mem_new(sizeof(*cert));
    atomic_init(&cert->refs, 1);
    cert->id = atomic_fetch_add_explicit(&next_id, 1, memory_order_relaxed);
    cert->life = tls_life_new();
    return cert;
}

/* ---- reading ---- */

static void warn_of_order(struct tls_cert_info *info, const struct tls_parsed *parsed)
{
    if (parsed->dropped > 0) {
        tls_info_warn(info, mem_printf("%d certificates of the chain do not belong to it and are "
                                       "not sent",
                                       parsed->dropped));
    }
    if (parsed->mended) {
        tls_info_warn(info, mem_strdup("the chain was not in order: leaf first, then each issuer"));
    }
}

/* All that costs. A chain that is not plainly in order is looked at whenever it is loaded, for the
 * warning. */
static int prove(struct tls_pair *pair, bool with_trial, struct tls_cert_info *info,
                 enum tls_cert_part *ret_part, struct err_info *err)
{
    struct tls_parsed parsed;
    int rc = tls_pair_parse(pair, NULL, &parsed, ret_part, err);
    rc = rc != RC_OK ? rc : tls_pair_prove(&parsed, ret_part, err);
    if (rc == RC_OK && with_trial) {
        rc = tls_trial_pair(&parsed, err);
    }
    if (rc == RC_OK && pair->ocsp != NULL) {
        *ret_part = TLS_CERT_OCSP;
        rc = tls_ocsp_check(pair, &parsed, &info->notices, err);
    }
    if (rc == RC_OK) {
        warn_of_order(info, &parsed);
    }
    tls_parsed_clear(&parsed);
    return rc;
}

static int read_pair(struct tls_cert *cert, const struct tls_cert_source *source, bool whole,
                     struct buf *key_types, enum tls_cert_part *ret_part, struct err_info *err)
{
    size_t idx = cert->pair_count++; /* from here on it is freed with the certificate */
    struct tls_pair *pair = &cert->pairs[idx];
    int rc = tls_pair_take(source, pair, ret_part, err);
    rc = rc != RC_OK ? rc : tls_look(pair, idx == 0, &cert->info, key_types, ret_part, err);
    if (rc == RC_OK && (whole || pair->ocsp != NULL || !tls_look_links(pair))) {
        rc = prove(pair, whole, &cert->info, ret_part, err);
    }
    for (size_t i = 0; rc == RC_OK && i < idx; i++) {
        if (cert->pairs[i].type == pair->type) {
            *ret_part = TLS_CERT_KEY;
            rc = err_set(err, RC_INVALID,
                         "there is a pair with this kind of key already; one of each kind is "
                         "accepted");
        }
    }
    return rc;
}

static int cert_make(const struct tls_cert_source *pairs, size_t count, bool whole,
                     struct tls_cert **ret_cert, struct tls_cert_place *ret_place,
                     struct err_info *err)
{
    *ret_place = (struct tls_cert_place){.part = TLS_CERT_ALL};
    if (count == 0 || count > TLS_CERT_PAIRS_MAX) {
        return err_set(err, RC_INVALID, "%zu pairs of chain and key; 1 to %d are accepted", count,
                       (int)TLS_CERT_PAIRS_MAX);
    }
    struct tls_cert *cert = cert_new();
    struct buf key_types;
    buf_init(&key_types, KEY_TYPES_MAX);
    tls_err_clear();
    int rc = RC_OK;
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        ret_place->pair = i;
        rc = read_pair(cert, &pairs[i], whole, &key_types, &ret_place->part, err);
    }
    cert->info.key_types = buf_take(&key_types, NULL);
    if (rc != RC_OK) {
        tls_cert_unref(cert);
        return rc;
    }
    if (cert->info.name_count == 0) {
        tls_info_warn(&cert->info,
                      mem_strdup("it has no DNS names, so it serves no host by itself"));
    }
    *ret_cert = cert;
    return RC_OK;
}

int tls_cert_read_at(const struct tls_cert_source *pairs, size_t count, struct tls_cert **ret_cert,
                     struct tls_cert_place *ret_place, struct err_info *err)
{
    return cert_make(pairs, count, true, ret_cert, ret_place, err);
}

/* "pair 2: key: " before the text. */
static int with_place(int rc, const struct tls_cert_place *place, size_t count,
                      struct err_info *err)
{
    static const char *const parts[] = {"", "chain", "key", "ocsp"};
    if (rc == RC_OK || place->part == TLS_CERT_ALL) {
        return rc;
    }
    rc = err_prefix(err, rc, "%s", parts[place->part]);
    return count > 1 ? err_prefix(err, rc, "pair %zu", place->pair + 1) : rc;
}

int tls_cert_read(const struct tls_cert_source *pairs, size_t count, struct tls_cert **ret_cert,
                  struct err_info *err)
{
    struct tls_cert_place place;
    return with_place(cert_make(pairs, count, true, ret_cert, &place, err), &place, count, err);
}

int tls_cert_load(const struct tls_cert_source *pairs, size_t count, struct tls_cert **ret_cert,
                  struct err_info *err)
{
    struct tls_cert_place place;
    return with_place(cert_make(pairs, count, false, ret_cert, &place, err), &place, count, err);
}

/* ---- several as one ---- */

/* The encoded length shows the size of a key without parsing it. */
uint32_t tls_cert_signing_cost(const struct tls_cert *cert)
{
    enum { RSA_BYTES_PER_1024_BITS = 570, RSA_KILOBITS_MAX = 8, P256_BYTES_MAX = 150 };
    enum { LARGER_CURVE_COST = 4 };
    size_t cost = 1;
    for (size_t i = 0; i < cert->pair_count; i++) {
        const struct tls_pair *pair = &cert->pairs[i];
        if (pair->type == TLS_KEY_RSA) {
            size_t size = MIN(pair->key_len / RSA_BYTES_PER_1024_BITS, (size_t)RSA_KILOBITS_MAX);
            cost = MAX(cost, size * size * size / 4);
        } else if (pair->key_len > P256_BYTES_MAX) {
            cost = MAX(cost, (size_t)LARGER_CURVE_COST);
        }
    }
    return (uint32_t)cost;
}

unsigned tls_cert_kinds(const struct tls_cert *cert)
{
    unsigned kinds = 0;
    for (size_t i = 0; i < cert->pair_count; i++) {
        kinds |= 1u << cert->pairs[i].type;
    }
    return kinds;
}

struct tls_cert *tls_cert_join(struct tls_cert *const *certs, size_t count)
{
    struct tls_cert *joined = cert_new();
    ASSERT(count > 0);
    joined->info = certs[0]->info;
    for (size_t i = 0; i < count; i++) {
        unsigned has = tls_cert_kinds(joined);
        for (size_t j = 0; j < certs[i]->pair_count; j++) {
            const struct tls_pair *pair = &certs[i]->pairs[j];
            if ((has & (1u << pair->type)) == 0) {
                joined->pairs[joined->pair_count++] = *pair;
            }
        }
        if (i == 0 || tls_cert_kinds(joined) != has) {
            tls_cert_ref(certs[i]);
            joined->parts[joined->part_count++] = certs[i];
        }
    }
    return joined;
}

/* ---- life ---- */

void tls_cert_ref(struct tls_cert *cert)
{
    unsigned before = atomic_fetch_add_explicit(&cert->refs, 1, memory_order_relaxed);
    ASSERT(before > 0 && before < UINT32_MAX / 2);
}

static void free_list(const char *const *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(unconst(list[i]));
    }
    mem_free(unconst(list));
}

static void free_own(struct tls_cert *cert)
{
    for (size_t i = 0; i < cert->pair_count; i++) {
        tls_pair_clear(&cert->pairs[i]);
    }
    tls_notices_clear(&cert->info.notices);
    const struct tls_cert_info *info = &cert->info;
    free_list(info->names, info->name_count);
    free_list(info->warnings, info->warning_count);
    mem_free(unconst(info->subject));
    mem_free(unconst(info->issuer));
    mem_free(unconst(info->serial));
    mem_free(unconst(info->fingerprint));
    mem_free(unconst(info->key_types));
}

void tls_cert_unref(struct tls_cert *cert)
{
    if (cert == NULL || atomic_fetch_sub_explicit(&cert->refs, 1, memory_order_acq_rel) != 1) {
        return;
    }
    tls_life_end(cert->life);
    if (cert->part_count == 0) {
        free_own(cert);
    }
    for (size_t i = 0; i < cert->part_count; i++) { /* which are not joined themselves */
        tls_cert_unref(cert->parts[i]);
    }
    mem_free(cert);
}

const struct tls_cert_info *tls_cert_info(const struct tls_cert *cert)
{
    return &cert->info;
}

uint64_t tls_cert_id(const struct tls_cert *cert)
{
    return cert->id;
}

bool tls_cert_was_accepted(const struct tls_cert *cert)
{
    return atomic_load_explicit(&cert->was_accepted, memory_order_relaxed);
}

void tls_cert_note_accepted(struct tls_cert *cert)
{
    if (!tls_cert_was_accepted(cert)) {
        atomic_store_explicit(&cert->was_accepted, true, memory_order_relaxed);
        for (size_t i = 0; i < cert->part_count; i++) {
            atomic_store_explicit(&cert->parts[i]->was_accepted, true, memory_order_relaxed);
        }
    }
}

static bool has_name(const struct tls_cert_info *info, const char *name, size_t len, bool wildcard)
{
    for (size_t i = 0; i < info->name_count; i++) {
        const char *at = info->names[i];
        at = wildcard ? (at[0] == '*' ? at + 1 : "") : at;
        if (strlen(at) == len && memcmp(at, name, len) == 0) {
            return true;
        }
    }
    return false;
}

bool tls_cert_covers(const struct tls_cert *cert, const char *host)
{
    const char *dot = strncmp(host, "*.", 2) == 0 ? NULL : strchr(host, '.');
    return has_name(&cert->info, host, strlen(host), false) ||
           (dot != NULL && dot != host && has_name(&cert->info, dot, strlen(dot), true));
}

/* ---- Bundles of authorities and lists of what they revoked: are they what they should be? ---- */

static bool is_at_end(void)
{
    unsigned long code = ERR_peek_last_error();
    return ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE;
}

int tls_ca_check(const char *pem, struct err_info *err)
{
    BIO *bio = tls_pem_open(pem);
    X509 *x509;
    size_t count = 0;
    ASSERT(bio != NULL);
    tls_err_clear();
    while (count <= TLS_CA_MAX && (x509 = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL) {
        X509_free(x509);
        count++;
    }
    bool at_end = is_at_end();
    tls_err_clear();
    BIO_free(bio);
    if (count > TLS_CA_MAX) {
        return err_set(err, RC_INVALID, "more than %d certificates", (int)TLS_CA_MAX);
    }
    if (count == 0 || !at_end) {
        return err_set(err, RC_INVALID,
                       "certificate %zu cannot be read; PEM is expected, "
                       "\"-----BEGIN CERTIFICATE-----\"",
                       count + 1);
    }
    return RC_OK;
}

int tls_crl_check(const char *pem, struct err_info *err)
{
    BIO *bio = tls_pem_open(pem);
    X509_CRL *crl;
    size_t count = 0;
    ASSERT(bio != NULL);
    tls_err_clear();
    while ((crl = PEM_read_bio_X509_CRL(bio, NULL, NULL, NULL)) != NULL) {
        X509_CRL_free(crl);
        count++;
    }
    bool at_end = is_at_end();
    tls_err_clear();
    BIO_free(bio);
    return count > 0 && at_end ? RC_OK
                               : err_set(err, RC_INVALID,
                                         "revocation list %zu cannot be read; PEM is expected, "
                                         "\"-----BEGIN X509 CRL-----\"",
                                         count + 1);
}
