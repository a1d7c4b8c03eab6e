/*
 * The messages of a WAF check: builds the subrequest and reads the verdict (proto/waf.proto).
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_FILTER_WAF_CHECK_H
#define SKEIN_NODE_PROXY_FILTER_WAF_CHECK_H

#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/subrequest.h"
#include "proto/validate/waf_exclusion.h"

enum { WAF_VERDICT_BYTES_MAX = 4096, WAF_VERDICT_RULES_MAX = 32 };

struct waf_config {
    const Skein__Waf *spec;
    struct proxy_service service;
    char *paths[]; /* of each exclusion: canonical, without a final slash; NULL: every request */
};

struct waf_result {
    uint16_t status;                                           /* 0: the request passes */
    char rules[WAF_VERDICT_RULES_MAX * sizeof("4294967295,")]; /* IDs with commas between them */
};

/* Returns false unless the bytes are a verdict. */
bool waf_result_read(const char *bytes, size_t len, struct waf_result *ret_result);

#endif
