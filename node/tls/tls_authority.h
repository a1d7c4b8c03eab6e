/*
 * A private CA with ECDSA P-256 keys, and signing requests for other CAs.
 * Texts are PEM, and the caller frees them. Thread: any.
 */
#ifndef SKEIN_NODE_TLS_TLS_AUTHORITY_H
#define SKEIN_NODE_TLS_TLS_AUTHORITY_H

#include "node/tls/tls_cert.h"

struct tls_root_spec {
    const char *common_name;
    const char *key;          /* NULL: a new one */
    const char *const *names; /* the DNS domains and CIDRs that it may certify */
    size_t name_count;
};

/* Roots with the same key and common name verify the same certificates, each within its names. */
MUST_CHECK int tls_root_generate(const struct tls_root_spec *spec, char **ret_chain, char **ret_key,
                                 struct err_info *err);

/* What a server certificate is for. */
struct tls_leaf_spec {
    const char *const *hosts;
    size_t host_count;
    const char *curve; /* of the new key, such as "P-256"; NULL for RSA */
    size_t rsa_bits;
    const char *key; /* for tls_leaf_generate, instead of a new key; may be NULL */
    int64_t end_s;   /* Unix time that the certificate must not outlive; 0: none */
};

/* A new key and its signing request. Release both with mem_free. */
struct tls_request {
    char *key;
    uint8_t *der;
    size_t der_len;
};

/* This function and the next can take seconds for an RSA key. */
MUST_CHECK int tls_request_generate(const struct tls_leaf_spec *spec,
                                    struct tls_request *ret_request, struct err_info *err);

/* Signs a server certificate with a new key. */
MUST_CHECK int tls_leaf_generate(const struct tls_cert_source *root,
                                 const struct tls_leaf_spec *spec, long lifetime_s,
                                 char **ret_chain, char **ret_key, struct err_info *err);

#endif
