/*
 * A few numbers and texts with one encoding. Sessions, sign-in states, and the requests and results
 * of calls to a provider are such records; each use has an enum that names its slots.
 *
 * Cookies and other nodes hold encoded records, so a slot never changes its meaning.
 * Thread: any; a record is immutable.
 */
#ifndef SKEIN_NODE_AUTH_OIDC_RECORD_H
#define SKEIN_NODE_AUTH_OIDC_RECORD_H

#include "node/base/defs.h"

enum { OIDC_NUMBERS = 4, OIDC_TEXTS = 8 };

struct oidc_record {
    uint64_t numbers[OIDC_NUMBERS];
    const char *texts[OIDC_TEXTS]; /* never NULL in the results of the functions below */
    const char *bytes;             /* the encoding */
    size_t len;
};

/* Copies the numbers and texts. A NULL text becomes "". */
struct oidc_record *oidc_record_new(const struct oidc_record *from);
/* Returns NULL if the bytes are malformed. Ignores what a later version appends. */
struct oidc_record *oidc_record_parse(const void *bytes, size_t len);
/* Wipes the record. NULL is accepted. */
void oidc_record_free(struct oidc_record *record);

#endif
