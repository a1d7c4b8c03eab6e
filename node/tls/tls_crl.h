/*
 * Parsed revocation lists, and the CA certificates of a `clientAuth` that they belong to. The
 * three types are shared values (shared_value.h). Thread: any, except where a function says so;
 * the values are immutable, and all workers use one parsed copy of a fetched list.
 */
#ifndef SKEIN_NODE_TLS_TLS_CRL_H
#define SKEIN_NODE_TLS_TLS_CRL_H

#include "node/base/errors.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_notice.h"

struct tls_policy;

enum {
    TLS_CRL_BYTES_MAX = 2 << 20, /* as DER */
    TLS_CRL_PEM_BYTES_MAX = 3 << 20,
};

/* The digest of a CA's name and key. It stays the same when the CA's certificate is renewed. */
struct tls_signer {
    uint8_t bytes[SHA256_BYTES];
};

struct tls_crl {
    struct X509_crl_st *parsed;
    struct asn1_string_st *number; /* NULL: it has no CRL number */
    uint8_t digest[SHA256_BYTES];
    uint8_t scope[SHA256_BYTES]; /* of the issuer's name and the certificates that it covers */
    struct tls_signer signer;
    bool has_signer;    /* false: no CA of the bundle has signed it */
    const char *defect; /* why it cannot show that a certificate is good, or NULL */
    struct tls_period period;
    size_t size; /* as DER */
    size_t entry_count;
    char *issuer; /* RFC 2253 */
};

struct tls_client_ca {
    struct x509_st *cert;
    struct tls_signer id;
    bool is_parent; /* of another CA of the bundle, so it may have no clients of its own */
};

/* The `ca` and `crl` of a clientAuth. */
struct tls_client_trust {
    struct tls_client_ca *cas;
    size_t ca_count;
    struct tls_crl **crls;
    size_t crl_count;
};

/* The lists that a handshake checks. */
struct tls_crl_set {
    uint8_t digest[SHA256_BYTES];
    size_t count;
    struct tls_crl *lists[];
};

/* Skips what it cannot read. Either text may be NULL. Recent results are reused, because many
 * routes repeat the same texts. Thread: the control thread. */
struct tls_client_trust *tls_client_trust_read(const char *ca, const char *crl);
const struct tls_client_ca *tls_client_trust_find(const struct tls_client_trust *trust,
                                                  const struct tls_signer *signer);

/* Reads the one list, as DER or PEM, that a server has sent. RC_INVALID: it is none, is too large,
 * has a defect, or has no signature of a CA of `trust`. */
MUST_CHECK int tls_crl_read(const void *bytes, size_t len, const struct tls_client_trust *trust,
                            struct tls_crl **ret_crl, struct err_info *err);
/* For the DER of a list that tls_crl_read has accepted. Returns NULL if it is damaged. */
struct tls_crl *tls_crl_load(const void *der, size_t len, const struct tls_signer *signer);
/* Returns crl->size bytes (mem_free). */
uint8_t *tls_crl_encode(const struct tls_crl *crl);

bool tls_crl_is_signed_by(const struct tls_crl *crl, const struct tls_signer *signer);
/* Whether one is a later version of the other. */
bool tls_crls_are_versions(const struct tls_crl *a, const struct tls_crl *b);
/* Negative if `a` is older: by CRL number, then thisUpdate, then the number of entries. */
int tls_crl_compare(const struct tls_crl *a, const struct tls_crl *b);
/* Whether `a` replaces `b`. Digests break ties, so that all nodes select the same list. */
bool tls_crl_supersedes(const struct tls_crl *a, const struct tls_crl *b);

/* The newest versions among the trust's own lists and those of `fetched` that its CAs signed. */
struct tls_crl_set *tls_crl_set_new(const struct tls_client_trust *trust,
                                    struct tls_crl *const *fetched, size_t count);

/* Returns a reference to a policy that checks these lists instead of its own. With an empty set,
 * no client's certificate passes. `policy` must ask for certificates. */
struct tls_policy *tls_policy_with_crls(struct tls_policy *policy, struct tls_crl_set *crls);

/* As tls_notices_add_trust, for a clientAuth with crlUrls. */
void tls_notices_add_fetched(struct tls_notices *notices, const struct tls_client_trust *trust,
                             const struct tls_crl_set *crls);

#endif
