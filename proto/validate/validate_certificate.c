/*
 * What makes a Certificate acceptable, as far as texts tell it; what is in the texts is for the TLS
 * library (node/control/compile/check_tls.c).
 *
 * A key may be missing here: it is never shown, so what was shown and comes back has none. The
 * stored one is taken while the chain stays; else that there is none is told where the pair is
 * read.
 */
#include "proto/validate/checks.h"

#include "node/base/mem.h"
#include "node/base/pem.h"
#include "proto/validate/certificate_request.h"

#include <string.h>

enum {
    OCSP_MAX = 16384,
};

/* One chain and its key, of spec or of an element of spec.also. */
struct pair {
    char **chain;
    char **key; /* where it is kept */
};

static void check_key(struct faults *faults, const char *key)
{
    if (key == NULL) {
        return;
    }
    if (strlen(key) > PEM_MAX_BYTES) {
        fault_field(faults, "key", "is %zu bytes long; at most %d are accepted", strlen(key),
                    PEM_MAX_BYTES);
    } else if (strstr(key, "-----BEGIN ") == NULL || strstr(key, "PRIVATE KEY-----") == NULL) {
        /* Not a byte of it: it may be half a key. */
        fault_field(faults, "key", "is not a PEM private key");
    } else if (strstr(key, "ENCRYPTED") != NULL) {
        fault_field(faults, "key", "has a passphrase; expected the key without one");
    }
}

static void check_pair(struct faults *faults, const char *chain, const char *key, bool has_ocsp,
                       size_t ocsp_len)
{
    if (chain == NULL) {
        fault_field(faults, "chain",
                    "is missing; expected PEM: the certificate, then its intermediates");
    }
    check_pem(faults, "chain", chain, "CERTIFICATE");
    check_key(faults, key);
    if (has_ocsp && (ocsp_len == 0 || ocsp_len > OCSP_MAX)) {
        fault_field(faults, "ocsp", "has %zu bytes; expected 1 to %d", ocsp_len, OCSP_MAX);
    }
}

void validate_certificate(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__CertificateSpec empty = SKEIN__CERTIFICATE_SPEC__INIT;
    const Skein__CertificateSpec *spec = ((const Skein__Certificate *)(const void *)message)->spec;
    if (spec == NULL) {
        spec = &empty;
    }
    size_t mark = faults_enter(faults, "spec");
    certificate_request_check(faults, spec->request);
    if (spec->request == NULL || spec->chain != NULL || spec->key != NULL || spec->has_ocsp ||
        spec->n_also > 0) {
        check_pair(faults, spec->chain, spec->key, spec->has_ocsp, spec->ocsp.len);
    }
    for (size_t i = 0; i < spec->n_also; i++) {
        const Skein__CertificatePair *pair = spec->also[i];
        size_t item = faults_enter_item(faults, "also", i);
        check_pair(faults, pair->chain, pair->key, pair->has_ocsp, pair->ocsp.len);
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

static struct pair pair_at(Skein__CertificateSpec *spec, size_t idx)
{
    if (idx == 0) {
        return (struct pair){&spec->chain, &spec->key};
    }
    return (struct pair){&spec->also[idx - 1]->chain, &spec->also[idx - 1]->key};
}

static bool is_same_key(const char *left, const char *right)
{
    struct pem_span a, b;
    return pem_find_key(left, strlen(left), &a) && pem_find_key(right, strlen(right), &b) &&
           a.len == b.len && memcmp(left + a.off, right + b.off, a.len) == 0;
}

static void keep_pair(struct pair want, struct pair have)
{
    if (*want.chain == NULL || *have.chain == NULL || *have.key == NULL) {
        return;
    }
    if (*want.key == NULL && strcmp(*want.chain, *have.chain) == 0) {
        *want.key = mem_strdup(*have.key);
    }
    /* The marker, and with it the warning, stays until the exposed key is rotated. */
    if (*want.key != NULL && strstr(*have.chain, PEM_KEY_EXPOSED) != NULL &&
        strstr(*want.chain, PEM_KEY_EXPOSED) == NULL && is_same_key(*want.key, *have.key)) {
        size_t len = strlen(*want.chain);
        bool ends_line = len > 0 && (*want.chain)[len - 1] == '\n';
        char *marked = mem_printf("%s%s" PEM_KEY_EXPOSED "\n", *want.chain, ends_line ? "" : "\n");
        mem_free(*want.chain);
        *want.chain = marked;
    }
}

void certificate_keep_keys(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    Skein__CertificateSpec *to = ((const Skein__Certificate *)(const void *)now)->spec;
    Skein__CertificateSpec *from = ((const Skein__Certificate *)(const void *)before)->spec;
    for (size_t i = 0; to != NULL && from != NULL && i <= to->n_also; i++) {
        for (size_t j = 0; j <= from->n_also; j++) {
            keep_pair(pair_at(to, i), pair_at(from, j));
        }
    }
}
