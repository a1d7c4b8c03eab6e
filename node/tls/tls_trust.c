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

static bool verifies_pair(const struct tls_trust *trust, const struct tls_pair *pair)
{
    struct tls_parsed parsed = {0};
    enum tls_cert_part part;
    struct err_info err = {0};
    X509_STORE_CTX *ctx = X509_STORE_CTX_new();
    bool is_trusted = ctx != NULL && tls_pair_parse(pair, NULL, &parsed, &part, &err) == RC_OK &&
                      X509_STORE_CTX_init(ctx, trust->store, parsed.leaf, parsed.chain) == 1 &&
                      X509_STORE_CTX_set_purpose(ctx, X509_PURPOSE_SSL_SERVER) == 1 &&
                      X509_verify_cert(ctx) == 1;
    X509_STORE_CTX_free(ctx);
    tls_parsed_clear(&parsed);
    tls_err_clear();
    return is_trusted;
}

enum tls_chain_state tls_trust_verify(const struct tls_trust *trust, const struct tls_cert *cert)
{
    enum tls_chain_state worst = TLS_CHAIN_TRUSTED;
    for (size_t i = 0; i < cert->pair_count; i++) {
        if (!verifies_pair(trust, &cert->pairs[i])) {
            bool is_alone = cert->pairs[i].chain_count == 1 && !cert->info.self_signed;
            enum tls_chain_state state = is_alone ? TLS_CHAIN_LEAF_ALONE : TLS_CHAIN_UNTRUSTED;
            worst = MAX(worst, state);
        }
    }
    return worst;
}
