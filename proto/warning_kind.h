/*
 * The kinds of impact warnings, by which a write accepts some. Their names are part of the API,
 * and docs/reference/changes.md describes them. Thread: pure.
 */
#ifndef SKEIN_PROTO_WARNING_KIND_H
#define SKEIN_PROTO_WARNING_KIND_H

#include "node/base/errors.h"

/* With this request header, the API also refuses a write that makes a route fail. It is no query
 * parameter, because a node refuses those that it does not know. */
#define REFUSE_HEADER  "Skein-Refuse"
#define REFUSE_TRAFFIC "traffic"

enum warning_kind {
    WARNING_BLOCK_LIST,
    WARNING_ALLOW_LIST,
    WARNING_ADDRESS_RULE,
    WARNING_AUTH,
    WARNING_CLIENT_CERTIFICATE,
    WARNING_METHODS,
    WARNING_REFUSAL,
    WARNING_WAF,
    WARNING_LIMITS,
    WARNING_TLS,
    WARNING_HEADERS,
    WARNING_CACHE,
    WARNING_TRUSTED_PROXIES,
    WARNING_LISTENERS,
    WARNING_EXPOSURE,
    WARNING_POLICY,
    WARNING_TENANCY,
    WARNING_TOKEN,
    WARNING_HARDENING,
    WARNING_MOVED_REQUESTS,
    WARNING_SECOND_HOST,
    WARNING_TRAFFIC,
    WARNING_IMPORT,
    WARNING_INEFFECTIVE,
    WARNING_SECRET,
    WARNING_UNCHECKED, /* the last one; it may hide any other, so it cannot be accepted */
};

const char *warning_kind_name(enum warning_kind kind);

/* How to write the same change without a warning of this kind. NULL: the warning itself says so. */
const char *warning_kind_cure(enum warning_kind kind);

/* An unknown name gives WARNING_UNCHECKED. */
enum warning_kind warning_kind_named(const char *name);

/* Sets the bit 1 << kind in *mask for each name of a comma-separated list. RC_INVALID. */
MUST_CHECK int warning_kinds_parse(const char *text, uint32_t *mask, struct err_info *err);

enum { WARNING_KINDS_SIZE = 320 };

/* The reverse, for the kinds that can be accepted. */
void warning_kinds_print(uint32_t mask, char out[WARNING_KINDS_SIZE]);

#endif
