/*
 * Reads certificates, keys and CRLs from files as CAs deliver them, and writes them as plain PEM.
 * A file may be PEM in UTF-8 or UTF-16, DER, or DER in base64, and may hold PKCS #7 or PKCS #12.
 * The reader only converts; a write validates the result. No error quotes a file.
 * Thread: any. Decrypting can take seconds.
 */
#ifndef SKEIN_NODE_TLS_CERT_FILES_H
#define SKEIN_NODE_TLS_CERT_FILES_H

#include "node/base/defs.h"
#include "node/base/errors.h"

enum {
    CERT_FILES_ITEMS_MAX = 256,          /* certificates, keys and CRLs of all files */
    CERT_FILES_ITERATIONS_MAX = 2000000, /* of all derivations from the password */
    CERT_FILES_PASSWORD_MAX = 1024,
};

enum cert_item_kind {
    CERT_ITEM_CERTIFICATE = 1,
    CERT_ITEM_CRL = 2,
    CERT_ITEM_PUBLIC_KEY = 4,
    CERT_ITEM_PRIVATE_KEY = 8,
};

struct cert_files {
    unsigned wanted;      /* the kinds to keep; an unwanted key is not decrypted */
    const char *password; /* borrowed; may be NULL */
    uint64_t iterations;  /* spent so far */
    struct cert_item {
        enum cert_item_kind kind;
        const char *label;
        uint8_t *der;
        size_t len;
    } items[CERT_FILES_ITEMS_MAX];
    size_t count;
};

/* Adds the items of a file, or nothing after an error. RC_AUTH: the password is missing or wrong.
 * RC_INVALID, RC_UNSUPPORTED, RC_TOO_BIG. The text of an error continues "the file". */
MUST_CHECK int cert_files_read(struct cert_files *files, const void *bytes, size_t len,
                               struct err_info *err);
void cert_files_deinit(struct cert_files *files);

size_t cert_files_count(const struct cert_files *files, unsigned kinds);

/* The items of these kinds in their order. Free the text with cert_files_free_text. */
char *cert_files_pem(const struct cert_files *files, unsigned kinds);
void cert_files_free_text(char *text); /* wipes it; NULL is accepted */

/* Removes repeated items, and orders the certificates: the leaf, its issuers, then all others. */
void cert_files_sort_chain(struct cert_files *files);

/* The common name of the first certificate (mem_free), or "". */
char *cert_files_common_name(const struct cert_files *files);

#endif
