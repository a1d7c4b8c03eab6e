/*
 * Runs one request through libmodsecurity. A call blocks, and the library may crash, so only
 * worker processes make it. Thread: one.
 */
#ifndef SKEIN_NODE_WAF_ENGINE_H
#define SKEIN_NODE_WAF_ENGINE_H

#include "node/base/errors.h"
#include "proto/waf.pb-c.h"

enum {
    WAF_MATCHES_MAX = 32,
    /* The rules of the base configuration. No exclusion removes those from WAF_SETTING_FIRST on. */
    WAF_BASE_FIRST = 200000,
    WAF_SETTING_FIRST = 200090,
    WAF_BASE_LAST = 200099,
};

/* The text is printable ASCII. */
struct waf_match {
    uint32_t rule;
    char message[160];
    char variable[160];
    char data[200]; /* the rule's logdata, which may contain a client's secrets */
};

struct waf_result {
    uint32_t status; /* 0: pass */
    uint32_t count;
    struct waf_match matches[WAF_MATCHES_MAX];
};

struct waf_engine;

/* Parses a configuration. The library leaks while it does, so an engine lasts until exit. */
MUST_CHECK int waf_engine_load(const char *configuration, struct waf_engine **ret_engine,
                               struct err_info *err);

/* The number of request rules, without those of the base configuration. */
size_t waf_engine_rule_count(const struct waf_engine *engine);

/* Checks a request from waf_request_unpack. Returns false if the library threw an exception. */
MUST_CHECK bool waf_engine_check(struct waf_engine *engine, const Skein__Waf__WafRequest *request,
                                 struct waf_result *ret_result);

#endif
