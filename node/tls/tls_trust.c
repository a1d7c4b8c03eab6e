/*
 * Verifies chains against the system's CAs; see the header.
 */
#include "node/tls/tls_trust.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/tls/tls_cert_int.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_lib_int.h"

#include <openssl/x509v3.h>

struct tls_trust {
    X509_STORE *store;
};

struct tls_trust *tls_trust_new(void)
{
    struct tls_trust *trust = mem_new(sizeof(*trust));
    trust->store = X509_STORE_new();
    ASSERT(trust->store != NULL);
    tls_host_load_cas(trust->store, NULL);
    tls_err_clear();
    return trust;
}

void tls_trust_free(struct tls_trust *trust)
{
    if (trust != NULL) {
        X509_STORE_free(trust->store);
        mem_free(trust);
    }
}

static enum tls_chain_state verify_pair(const struct tls_trust *trust, const struct tls_pair *pair,
                                        bool is_self_signed)
{
    struct tls_parsed parsed = {0};
    enum tls_cert_part part;
    struct err_info err = {0};
    X509_STORE_CTX *ctx = X509_STORE_CTX_new();
    bool is_trusted = ctx != NULL && tls_pair_parse(pair, NULL, &parsed, &part, &err) == RC_OK &&
                      X509_STORE_CTX_init(ctx, trust->store, parsed.leaf, parsed.chain) == 1 &&
                      X509_STORE_CTX_set_purpose(ctx, X509_PURPOSE_SSL_SERVER) == 1 &&
                      X509_verify_cert(ctx) == 1;
    bool is_public =
        parsed.leaf != NULL && X509_get_ext_by_NID(parsed.leaf, NID_ct_precert_scts, -1) >= 0;
    X509_STORE_CTX_free(ctx);
    tls_parsed_clear(&parsed);
    tls_err_clear();
    if (is_trusted || pair->chain_count > 1 || is_self_signed) {
        return is_trusted ? TLS_CHAIN_TRUSTED : TLS_CHAIN_UNTRUSTED;
    }
    return is_public ? TLS_CHAIN_INCOMPLETE : TLS_CHAIN_LEAF_ALONE;
}

enum tls_chain_state tls_trust_verify(const struct tls_trust *trust, const struct tls_cert *cert)
{
    enum tls_chain_state worst = TLS_CHAIN_TRUSTED;
    for (size_t i = 0; i < cert->pair_count; i++) {
        enum tls_chain_state state = verify_pair(trust, &cert->pairs[i], cert->info.self_signed);
        worst = MAX(worst, state);
    }
    return worst;
}
