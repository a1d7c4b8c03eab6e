/*
 * What the files of tls_cert share. For node/tls only.
 */
#ifndef SKEIN_NODE_TLS_TLS_CERT_INT_H
#define SKEIN_NODE_TLS_TLS_CERT_INT_H

#include "node/tls/tls_cert.h"
#include "node/tls/tls_impl.h"

#include <openssl/evp.h>
#include <openssl/x509.h>

/* A pair as OpenSSL uses it. */
struct tls_parsed {
    X509 *leaf;
    STACK_OF(X509) * chain; /* behind the leaf, each signed by the next */
    EVP_PKEY *key;
    int dropped; /* certificates of the text that do not belong to the chain */
    bool mended; /* they stood in another order */
};

/* ---- tls_pair.c: from PEM to DER, from DER to OpenSSL ---- */

/* Blocks of PEM to DER: nothing of them is understood. On failure the pair holds what it had. */
MUST_CHECK int tls_pair_take(const struct tls_cert_source *source, struct tls_pair *pair,
                             enum tls_cert_part *ret_part, struct err_info *err);
void tls_pair_clear(struct tls_pair *pair);

/* All of it, in this library context; NULL: the common one, and each link is proved by its
 * signature. Else a chain whose certificates name each other in order is believed: it was proved
 * when it was written. Free with tls_parsed_clear also after failure. */
MUST_CHECK int tls_pair_parse(const struct tls_pair *pair, OSSL_LIB_CTX *libctx,
                              struct tls_parsed *ret_parsed, enum tls_cert_part *ret_part,
                              struct err_info *err);
void tls_parsed_clear(struct tls_parsed *parsed);

/* What only a whole look tells: the chain holds together, the key fits. */
MUST_CHECK int tls_pair_prove(const struct tls_parsed *parsed, enum tls_cert_part *ret_part,
                              struct err_info *err);

/* Returns a BIO with the canonical form of a PEM text; BIO_free wipes it. */
BIO *tls_pem_open(const char *text);

/* RFC 2253; mem_free. */
char *tls_name_text(const X509_NAME *name);

/* ---- tls_look.c: what a leaf says of itself ---- */

/* Names, times and kind of key of the pair's leaf, added to info; nothing is verified, no key is
 * decoded. first: of the first pair. key_types is appended to. */
MUST_CHECK int tls_look(struct tls_pair *pair, bool first, struct tls_cert_info *info,
                        struct buf *key_types, enum tls_cert_part *ret_part, struct err_info *err);

/* Does each certificate name the next one as its issuer, and nothing stand behind the end? */
bool tls_look_links(const struct tls_pair *pair);

/* What the names in the chains of a certificate and of its successor show. */
enum tls_chain_change {
    TLS_CHAIN_KEEPS_ANCHOR, /* nothing suggests that it lacks an intermediate */
    TLS_CHAIN_LOSES_ISSUER, /* it lacks an intermediate, unless its issuer is a trusted root */
    TLS_CHAIN_OTHER_ANCHOR, /* it may lack one, or belong to another private root */
};
enum tls_chain_change tls_look_chain_change(const struct tls_pair *old,
                                            const struct tls_pair *next);

/* Takes the text. */
void tls_info_warn(struct tls_cert_info *info, char *text);

/* ---- tls_notice.c, tls_ocsp.c, tls_trial.c ---- */

/* until may be NULL: the period has no end. */
struct tls_period tls_period_of(const ASN1_TIME *from, const ASN1_TIME *until);

/* Sets pair->stapled and adds notices. RC_INVALID: pair->ocsp is no response about the leaf. */
MUST_CHECK int tls_ocsp_check(struct tls_pair *pair, const struct tls_parsed *parsed,
                              struct tls_notices *notices, struct err_info *err);

/* RC_INVALID: a handshake with this pair fails with both TLS 1.3 and TLS 1.2. */
MUST_CHECK int tls_trial_pair(const struct tls_parsed *parsed, struct err_info *err);

#endif
