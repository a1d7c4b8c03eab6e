/*
 * Descriptions of policies and targets: texts that OpenSSL has accepted once, and a digest of all
 * that they say.
 */
#include "node/tls/tls_policy.h"

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/pem.h"
#include "node/base/shared_value.h"
#include "node/tls/tls_crl.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_impl.h"

#include <openssl/evp.h>
#include <openssl/ssl.h>
#include <stdatomic.h>
#include <string.h>

enum { LIST_MAX = 4096 };

/* Mozilla's server side TLS 5.7, in the order of preference. DHE has left Intermediate. */
#define CIPHERS_INTERMEDIATE                                                                       \
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"     \
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305"

static const char ciphers_old[] = CIPHERS_INTERMEDIATE
    ":ECDHE-ECDSA-AES128-SHA256:ECDHE-RSA-AES128-SHA256:ECDHE-ECDSA-AES128-SHA:"
    "ECDHE-RSA-AES128-SHA:ECDHE-ECDSA-AES256-SHA384:ECDHE-RSA-AES256-SHA384:"
    "ECDHE-ECDSA-AES256-SHA:ECDHE-RSA-AES256-SHA:AES128-GCM-SHA256:AES256-GCM-SHA384:"
    "AES128-SHA256:AES256-SHA256:AES128-SHA:AES256-SHA:@SECLEVEL=0";
static const char ciphersuites_all[] =
    "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

/* In the order of preference; those that this OpenSSL does not know are left out. With TLS 1.2 the
 * list also limits the curves of peer certificates. */
static const char *const groups_builtin[] = {"X25519MLKEM768", "X25519", "P-256", "P-384", "P-521"};

static const struct version {
    const char *name;
    int number;
} versions[] = {
    {"1.0", TLS1_VERSION},
    {"1.1", TLS1_1_VERSION},
    {"1.2", TLS1_2_VERSION},
    {"1.3", TLS1_3_VERSION},
};

/* ---- parts ---- */

static bool knows_group(SSL_CTX *probe, const char *name)
{
    char list[64];
    if (strlen(name) >= sizeof(list)) {
        return false;
    }
    memcpy(list, name, strlen(name) + 1);
    bool knows = SSL_CTX_set1_groups_list(probe, list) == 1;
    tls_err_clear();
    return knows;
}

/* "a:b:c" of those that are known. */
static void put_groups(struct buf *out, SSL_CTX *probe, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (knows_group(probe, names[i])) {
            buf_printf(out, "%s%s", out->len == 0 ? "" : ":", names[i]);
        }
    }
}

static int find_version(const char *name, int *ret_number, struct err_info *err)
{
    for (size_t i = 0; i < ARRAY_LEN(versions); i++) {
        if (strcmp(versions[i].name, name) == 0) {
            *ret_number = versions[i].number;
            return RC_OK;
        }
    }
    return err_set(err, RC_INVALID, "\"%.32s\" is not a version of TLS: 1.0, 1.1, 1.2 or 1.3",
                   name);
}

/* A word of a list: no separators, nothing that OpenSSL would take for a command. */
static bool is_word(const char *text)
{
    size_t len = strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.");
    return len != 0 && text[len] == '\0' && text[0] != '-' && len < 64;
}

/* OpenSSL 3.0 rejects a list that has a group twice, even as P-256 and prime256v1. */
static bool repeats_group(SSL_CTX *probe, const struct buf *list, const char *name)
{
    char *longer = mem_printf("%s:%s", list->data, name);
    bool repeats = SSL_CTX_set1_groups_list(probe, longer) != 1;
    tls_err_clear();
    mem_free(longer);
    return repeats;
}

struct word_check {
    SSL_CTX *probe;
    char **skipped; /* collects unknown words; NULL: they are errors */
};

/* Each word has to be one that OpenSSL knows: it would pass over others in silence. */
static int join_words(const char *what, const char *const *words, size_t count,
                      bool (*knows)(SSL_CTX *probe, const char *word),
                      const struct word_check *check, struct buf *out, struct err_info *err)
{
    for (size_t i = 0; i < count; i++) {
        if (is_word(words[i]) && knows(check->probe, words[i])) {
            if (knows == knows_group && out->len > 0 &&
                repeats_group(check->probe, out, words[i])) {
                continue;
            }
            buf_printf(out, "%s%s", out->len == 0 ? "" : ":", words[i]);
        } else if (is_word(words[i]) && check->skipped != NULL) {
            char *before = *check->skipped;
            *check->skipped =
                before != NULL ? mem_printf("%s, %s", before, words[i]) : mem_strdup(words[i]);
            mem_free(before);
        } else {
            return err_set(err, RC_INVALID, "\"%.64s\" is not a %s that this OpenSSL supports",
                           words[i], what);
        }
    }
    return out->full ? err_set(err, RC_INVALID, "too many words of this kind: %s", what) : RC_OK;
}

static bool knows_cipher(SSL_CTX *probe, const char *name)
{
    char list[96];
    (void)snprintf(list, sizeof(list), "%s:@SECLEVEL=0", name); /* a word is short */
    bool knows = SSL_CTX_set_cipher_list(probe, list) == 1;
    bool exact = false;
    STACK_OF(SSL_CIPHER) *ciphers = knows ? SSL_CTX_get_ciphers(probe) : NULL;
    for (int i = 0; ciphers != NULL && i < sk_SSL_CIPHER_num(ciphers); i++) {
        exact = exact || strcmp(SSL_CIPHER_get_name(sk_SSL_CIPHER_value(ciphers, i)), name) == 0;
    }
    tls_err_clear();
    return exact; /* and no group of ciphers such as "HIGH" */
}

static bool knows_ciphersuite(SSL_CTX *probe, const char *name)
{
    bool knows = SSL_CTX_set_ciphersuites(probe, name) == 1;
    tls_err_clear();
    return knows;
}

static int custom_lists(struct tls_policy *policy, const struct tls_custom *custom, SSL_CTX *probe,
                        struct buf *groups, struct err_info *err)
{
    const struct word_check check = {probe, custom->skip_unknown ? &policy->skipped : NULL};
    struct buf ciphers, suites;
    buf_init(&ciphers, LIST_MAX);
    buf_init(&suites, LIST_MAX);
    int rc = RC_OK;
    policy->custom = true;
    policy->min_version = TLS1_2_VERSION;
    if (custom->min_version != NULL) {
        rc = find_version(custom->min_version, &policy->min_version, err);
    }
    rc = rc != RC_OK ? rc
                     : join_words("cipher of TLS 1.2", custom->ciphers, custom->cipher_count,
                                  knows_cipher, &check, &ciphers, err);
    rc = rc != RC_OK
             ? rc
             : join_words("ciphersuite of TLS 1.3", custom->ciphersuites, custom->ciphersuite_count,
                          knows_ciphersuite, &check, &suites, err);
    rc = rc != RC_OK ? rc
                     : join_words("group", custom->groups, custom->group_count, knows_group, &check,
                                  groups, err);
    if (rc == RC_OK) {
        if (ciphers.len != 0 && policy->min_version < TLS1_2_VERSION) {
            buf_puts(&ciphers, ":@SECLEVEL=0");
        }
        policy->ciphers = mem_strdup(ciphers.len != 0                       ? ciphers.data
                                     : policy->min_version < TLS1_2_VERSION ? ciphers_old
                                                                            : CIPHERS_INTERMEDIATE);
        policy->ciphersuites = mem_strdup(suites.len != 0 ? suites.data : ciphersuites_all);
        if (groups->len == 0) {
            put_groups(groups, probe, groups_builtin, ARRAY_LEN(groups_builtin));
        }
    }
    buf_deinit(&ciphers);
    buf_deinit(&suites);
    return rc;
}

static int set_lists(struct tls_policy *policy, const struct tls_policy_spec *spec, SSL_CTX *probe,
                     struct err_info *err)
{
    struct buf groups;
    buf_init(&groups, LIST_MAX);
    int rc = RC_OK;
    if (spec->profile == TLS_PROFILE_CUSTOM) {
        ASSERT(spec->custom != NULL);
        rc = custom_lists(policy, spec->custom, probe, &groups, err);
    } else {
        policy->min_version = spec->profile == TLS_PROFILE_MODERN ? TLS1_3_VERSION
                              : spec->profile == TLS_PROFILE_OLD  ? TLS1_VERSION
                                                                  : TLS1_2_VERSION;
        policy->ciphers =
            mem_strdup(spec->profile == TLS_PROFILE_OLD ? ciphers_old : CIPHERS_INTERMEDIATE);
        policy->ciphersuites = mem_strdup(ciphersuites_all);
        put_groups(&groups, probe, groups_builtin, ARRAY_LEN(groups_builtin));
    }
    if (rc == RC_OK) {
        policy->groups = buf_take(&groups, NULL);
    }
    buf_deinit(&groups);
    return rc;
}

/* ---- the digest ---- */

struct digest {
    EVP_MD_CTX *md;
};

static void digest_begin(struct digest *digest, const char *domain)
{
    digest->md = EVP_MD_CTX_new();
    ASSERT(digest->md != NULL && EVP_DigestInit_ex(digest->md, EVP_sha256(), NULL) == 1);
    ASSERT(EVP_DigestUpdate(digest->md, domain, strlen(domain) + 1) == 1);
}

static void digest_bytes(struct digest *digest, const void *bytes, size_t len)
{
    uint64_t size = len;
    uint8_t head[8];
    for (size_t i = 0; i < sizeof(head); i++) {
        head[i] = (uint8_t)(size >> (8 * i));
    }
    ASSERT(EVP_DigestUpdate(digest->md, head, sizeof(head)) == 1);
    ASSERT(len == 0 || EVP_DigestUpdate(digest->md, bytes, len) == 1);
}

static void digest_text(struct digest *digest, const char *text)
{
    digest_bytes(digest, text != NULL ? text : "\xff", text != NULL ? strlen(text) : 1);
}

/* Adds nothing for no limit, so that tickets stay valid on nodes that know no depth. */
static void digest_depth(struct digest *digest, int depth)
{
    if (depth >= 0) {
        digest_bytes(digest, &(uint8_t){(uint8_t)depth}, 1);
    }
}

static void digest_end(struct digest *digest, uint8_t ret[TLS_DIGEST_BYTES])
{
    unsigned len = 0;
    ASSERT(EVP_DigestFinal_ex(digest->md, ret, &len) == 1 && len == TLS_DIGEST_BYTES);
    EVP_MD_CTX_free(digest->md);
}

/* ---- policies ---- */

static int depth_of(const uint32_t *limit)
{
    return limit != NULL ? (int)MIN(*limit, (uint32_t)UINT8_MAX) : -1;
}

struct pem_type {
    struct shared_type texts;
    int (*check)(const char *pem, struct err_info *err);
};

static struct pem_type ca_bundles = {.check = tls_ca_check};
static struct pem_type revocation_lists = {.check = tls_crl_check};

/* Sets a reference to the checked, canonical form of the text, which may be NULL. */
static int share_pem(struct pem_type *type, const char *pem, char **ret_text, struct err_info *err)
{
    *ret_text = pem != NULL ? shared_find(&type->texts, pem, strlen(pem)) : NULL;
    if (pem == NULL || *ret_text != NULL) {
        return RC_OK;
    }
    int rc = type->check(pem, err);
    if (rc != RC_OK) {
        return rc;
    }
    char *canonical = pem_canonical(pem);
    size_t size = strlen(canonical) + 1;
    *ret_text = memcpy(shared_new(&type->texts, size), canonical, size);
    mem_free(canonical);
    /* A Policy keeps it for the statuses of hosts that this node does not serve. */
    if (!shared_attach(*ret_text, pem, pem, strlen(pem))) {
        shared_publish(*ret_text, pem, strlen(pem));
    }
    return RC_OK;
}

static void policy_deinit(void *value)
{
    struct tls_policy *policy = value;
    tls_life_end(policy->life);
    if (policy->base != NULL) {
        shared_unref(policy->base);
        shared_unref(policy->crls);
        return;
    }
    mem_free(policy->ciphers);
    mem_free(policy->ciphersuites);
    mem_free(policy->groups);
    mem_free(policy->skipped);
    shared_unref(policy->client_ca);
    shared_unref(policy->client_crl);
}

static struct shared_type policies = {.deinit = policy_deinit};

/* Returns a policy that is not published. `ca` and `crl` come from share_pem. */
static int make_policy(const struct tls_policy_spec *spec, char *ca, char *crl,
                       struct tls_policy **ret_policy, struct err_info *err)
{
    bool asks = spec->client_auth != TLS_CLIENT_AUTH_OFF;
    tls_err_clear();
    SSL_CTX *probe = SSL_CTX_new(TLS_server_method());
    if (probe == NULL) {
        return tls_err_take(err, RC_NO_MEMORY, "no TLS context");
    }
    struct tls_policy *policy = shared_new(&policies, sizeof(*policy));
    policy->life = tls_life_new();
    int rc = set_lists(policy, spec, probe, err);
    SSL_CTX_free(probe);
    if (rc != RC_OK) {
        tls_policy_unref(policy);
        return rc;
    }
    policy->client_auth = spec->client_auth;
    policy->verify_depth = depth_of(asks ? spec->verify_depth : NULL);
    policy->client_ca = ca != NULL ? shared_ref(ca) : NULL;
    policy->client_crl = crl != NULL ? shared_ref(crl) : NULL;
    struct digest digest;
    digest_begin(&digest, "policy");
    digest_bytes(&digest, &(uint8_t){(uint8_t)(policy->min_version & 0xff)}, 1);
    digest_text(&digest, policy->ciphers);
    digest_text(&digest, policy->ciphersuites);
    /* What an OpenSSL version adds to a built-in list must not part the nodes. */
    bool own_groups = spec->profile == TLS_PROFILE_CUSTOM && spec->custom->group_count != 0;
    digest_text(&digest, own_groups ? policy->groups : NULL);
    digest_bytes(&digest, &(uint8_t){(uint8_t)policy->client_auth}, 1);
    digest_text(&digest, policy->client_ca);
    digest_text(&digest, policy->client_crl);
    digest_depth(&digest, policy->verify_depth);
    digest_end(&digest, policy->digest);
    *ret_policy = policy;
    return RC_OK;
}

static void digest_words(struct digest *digest, const char *const *words, size_t count)
{
    digest_bytes(digest, &count, sizeof(count));
    for (size_t i = 0; i < count; i++) {
        digest_text(digest, words[i]);
    }
}

/* Covers everything that make_policy reads. A policy keeps its texts, so their addresses suffice.
 */
static void policy_key(const struct tls_policy_spec *spec, const char *ca, const char *crl,
                       uint8_t ret_key[TLS_DIGEST_BYTES])
{
    const intptr_t numbers[] = {spec->profile, spec->client_auth, depth_of(spec->verify_depth),
                                (intptr_t)ca, (intptr_t)crl};
    const struct tls_custom *custom = spec->custom;
    struct digest digest;
    digest_begin(&digest, "spec");
    digest_bytes(&digest, numbers, sizeof(numbers));
    if (custom != NULL) {
        digest_bytes(&digest, &custom->skip_unknown, sizeof(custom->skip_unknown));
        digest_text(&digest, custom->min_version);
        digest_words(&digest, custom->ciphers, custom->cipher_count);
        digest_words(&digest, custom->ciphersuites, custom->ciphersuite_count);
        digest_words(&digest, custom->groups, custom->group_count);
    }
    digest_end(&digest, ret_key);
}

static int share_policy(const struct tls_policy_spec *spec, char *ca, char *crl,
                        struct tls_policy **ret_policy, struct err_info *err)
{
    uint8_t key[TLS_DIGEST_BYTES];
    policy_key(spec, ca, crl, key);
    *ret_policy = shared_find(&policies, key, sizeof(key));
    if (*ret_policy != NULL) {
        return RC_OK;
    }
    int rc = make_policy(spec, ca, crl, ret_policy, err);
    if (rc == RC_OK) {
        shared_publish(*ret_policy, key, sizeof(key));
    }
    return rc;
}

int tls_policy_new(const struct tls_policy_spec *spec, struct tls_policy **ret_policy,
                   struct err_info *err)
{
    if (spec->client_auth == TLS_CLIENT_AUTH_OFF) {
        return share_policy(spec, NULL, NULL, ret_policy, err);
    }
    if (spec->client_ca == NULL) {
        return err_set(err, RC_INVALID, "mTLS requires a CA certificate (PEM) to verify clients");
    }
    char *ca = NULL;
    char *crl = NULL;
    int rc = share_pem(&ca_bundles, spec->client_ca, &ca, err);
    if (rc == RC_OK) {
        rc = share_pem(&revocation_lists, spec->client_crl, &crl, err);
    }
    if (rc == RC_OK) {
        rc = share_policy(spec, ca, crl, ret_policy, err);
    }
    shared_unref(ca);
    shared_unref(crl);
    return rc;
}

struct tls_policy *tls_policy_with_crls(struct tls_policy *policy, struct tls_crl_set *crls)
{
    const void *const key[] = {policy, crls}; /* the result keeps both */
    struct tls_policy *result = shared_find(&policies, (const void *)key, sizeof(key));
    if (result != NULL) {
        return result;
    }
    ASSERT(policy->client_auth != TLS_CLIENT_AUTH_OFF);
    result = shared_new(&policies, sizeof(*result));
    *result = *policy;
    result->life = tls_life_new();
    result->base = shared_ref(policy);
    result->crls = shared_ref(crls);
    result->client_crl = NULL;
    struct digest digest;
    digest_begin(&digest, "lists");
    digest_bytes(&digest, policy->digest, sizeof(policy->digest));
    digest_bytes(&digest, crls->digest, sizeof(crls->digest));
    digest_end(&digest, result->digest);
    shared_publish(result, (const void *)key, sizeof(key));
    return result;
}

void tls_policy_ref(struct tls_policy *policy)
{
    (void)shared_ref(policy);
}

void tls_policy_unref(struct tls_policy *policy)
{
    shared_unref(policy);
}

const uint8_t *tls_policy_digest(const struct tls_policy *policy)
{
    return policy->digest;
}

bool tls_policy_asks_for_certificate(const struct tls_policy *policy)
{
    return policy->client_auth != TLS_CLIENT_AUTH_OFF;
}

const char *tls_policy_skipped(const struct tls_policy *policy)
{
    return policy->skipped;
}

/* ---- targets ---- */

/* Takes the references to the policy and to `ca`, which replace those fields of the spec. */
static struct tls_target *make_target(const struct tls_target_spec *spec, struct tls_policy *policy,
                                      char *ca)
{
    struct tls_target *target = mem_new(sizeof(*target));
    target->life = tls_life_new();
    atomic_init(&target->refs, 1);
    target->policy = policy;
    target->verify = spec->verify;
    target->ca = ca;
    target->server_name = authority_without_dot(spec->server_name);
    target->client_cert = spec->client_cert;
    target->verify_depth = depth_of(spec->verify_depth);
    uint64_t cert_id = 0;
    if (spec->client_cert != NULL) {
        tls_cert_ref(spec->client_cert);
        cert_id = tls_cert_id(spec->client_cert);
    }
    struct digest digest;
    digest_begin(&digest, "target");
    digest_bytes(&digest, policy->digest, sizeof(policy->digest));
    digest_bytes(&digest, &(uint8_t){(uint8_t)spec->verify}, 1);
    digest_text(&digest, target->ca);
    digest_text(&digest, target->server_name);
    digest_bytes(&digest, &cert_id, sizeof(cert_id)); /* stays in this process */
    digest_text(&digest, policy->ciphers);
    digest_bytes(&digest, &target->verify_depth, sizeof(target->verify_depth));
    target->allowances = spec->allowances;
    if (spec->allowances != 0) { /* other digests must stay equal to those of older nodes */
        digest_bytes(&digest, &spec->allowances, sizeof(spec->allowances));
    }
    if (spec->alt_name_count > 0) {
        target->alt_names = mem_array(spec->alt_name_count, sizeof(*target->alt_names));
        target->alt_name_count = spec->alt_name_count;
    }
    for (size_t i = 0; i < spec->alt_name_count; i++) {
        target->alt_names[i] = mem_strdup(spec->alt_names[i]);
        digest_text(&digest, spec->alt_names[i]);
    }
    digest_end(&digest, target->digest);
    return target;
}

struct tls_target *tls_target_unverified(const struct tls_target *target)
{
    const struct tls_target_spec spec = {.verify = TLS_VERIFY_NONE,
                                         .server_name = target->server_name,
                                         .client_cert = target->client_cert,
                                         .allowances = target->allowances};
    tls_policy_ref(target->policy);
    return make_target(&spec, target->policy, NULL);
}

/* An anonymous cipher would skip verification, because the endpoint then sends no certificate. */
static int replace_ciphers(struct tls_policy *policy, const char *ciphers, struct err_info *err)
{
    mem_free(policy->ciphers);
    policy->ciphers = mem_printf("%s:!aNULL:!eNULL:!PSK:!SRP", ciphers);
    SSL_CTX *probe = SSL_CTX_new(TLS_client_method());
    bool usable = probe != NULL && SSL_CTX_set_cipher_list(probe, policy->ciphers) == 1;
    SSL_CTX_free(probe);
    tls_err_clear();
    return usable ? RC_OK
                  : err_set(err, RC_INVALID,
                            "ciphers: \"%.80s\" selects no cipher of this OpenSSL that both "
                            "authenticates and encrypts",
                            ciphers);
}

int tls_target_new(const struct tls_target_spec *spec, struct tls_target **ret_target,
                   struct err_info *err)
{
    if (spec->server_name == NULL && spec->alt_name_count == 0 && spec->verify == TLS_VERIFY_FULL) {
        return err_set(err, RC_INVALID,
                       "full verification of the endpoint's certificate requires a server name");
    }
    if (spec->server_name != NULL && strlen(spec->server_name) > 253 &&
        strcmp(spec->server_name + 253, ".") != 0) {
        return err_set(err, RC_INVALID, "a server name has at most 253 bytes");
    }
    char *ca = NULL;
    int rc = share_pem(&ca_bundles, spec->ca, &ca, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct tls_policy *policy = NULL;
    const struct tls_policy_spec profile = {.profile = spec->profile};
    if (spec->ciphers == NULL) {
        rc = tls_policy_new(&profile, &policy, err);
    } else { /* a shared policy must not change */
        rc = make_policy(&profile, NULL, NULL, &policy, err);
    }
    if (rc == RC_OK && spec->ciphers != NULL) {
        rc = replace_ciphers(policy, spec->ciphers, err);
    }
    if (rc != RC_OK) {
        tls_policy_unref(policy);
        shared_unref(ca);
        return rc;
    }
    *ret_target = make_target(spec, policy, ca);
    return RC_OK;
}

void tls_target_ref(struct tls_target *target)
{
    unsigned before = atomic_fetch_add_explicit(&target->refs, 1, memory_order_relaxed);
    ASSERT(before > 0 && before < UINT32_MAX / 2);
}

void tls_target_unref(struct tls_target *target)
{
    if (target == NULL || atomic_fetch_sub_explicit(&target->refs, 1, memory_order_acq_rel) != 1) {
        return;
    }
    tls_life_end(target->life);
    tls_policy_unref(target->policy);
    tls_cert_unref(target->client_cert);
    for (size_t i = 0; i < target->alt_name_count; i++) {
        mem_free(target->alt_names[i]);
    }
    mem_free(target->alt_names);
    shared_unref(target->ca);
    mem_free(target->server_name);
    mem_free(target);
}

const uint8_t *tls_target_digest(const struct tls_target *target)
{
    return target->digest;
}
