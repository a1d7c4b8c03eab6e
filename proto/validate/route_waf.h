/*
 * The defaults and the validation of a Route's `waf`. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ROUTE_WAF_H
#define SKEIN_PROTO_VALIDATE_ROUTE_WAF_H

#include "proto/fault.h"
#include "proto/object.h"

enum {
    WAF_DEFAULT_BODY_BYTES = 1 << 20,
    WAF_DEFAULT_TIMEOUT_MS = 5000,
    WAF_DEFAULT_LEVEL = 1,
    WAF_DEFAULT_THRESHOLD = 5,
};

/* waf may be NULL. */
static inline bool waf_blocks(const Skein__Waf *waf)
{
    return waf != NULL && waf->mode == SKEIN__WAF__MODE__Block;
}

static inline uint32_t waf_body_bytes(const Skein__Waf *waf)
{
    return waf->has_body_bytes ? waf->body_bytes : WAF_DEFAULT_BODY_BYTES;
}

void check_waf(struct faults *faults, const Skein__Waf *waf);

/* Returns text that the caller frees, or NULL if there is nothing to warn of. waf may be NULL. */
char *route_waf_warning(const Skein__Waf *waf);

#endif
