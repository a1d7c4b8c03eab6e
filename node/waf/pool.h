/*
 * Runs checks in worker processes, and replaces the loader when the rules are reloaded.
 * Thread: the loop's.
 */
#ifndef SKEIN_NODE_WAF_POOL_H
#define SKEIN_NODE_WAF_POOL_H

#include "node/waf/options.h"
#include "node/waf/queue.h"

#include <uv.h>

enum waf_pool_event {
    WAF_RULES_LOADED,
    WAF_RULES_REFUSED, /* the previous rules, if any, stay in use */
    WAF_RULES_LOST,    /* the loader of the current rules has died */
};

struct waf_loader;

struct waf_pool {
    uv_loop_t *loop;
    const struct waf_options *options;
    void (*on_event)(struct waf_pool *pool, enum waf_pool_event event);

    struct waf_queue queue;
    struct waf_loader *current, *loading;
    bool load_again;
    struct waf_worker *workers; /* the one that finished last is first */
    uint32_t busy;
    uint32_t generation;
};

/* Loads the rules, or loads them again. The first three members must be set. */
void waf_pool_load(struct waf_pool *pool);

/* May call on_done before it returns. Takes check->message when the check starts to run. */
void waf_pool_submit(struct waf_pool *pool, struct waf_check *check, const char *tenant);

/* Does nothing if the check is neither queued nor running. */
void waf_pool_cancel(struct waf_pool *pool, struct waf_check *check);

/* Ends all processes. Every check must be done or cancelled. */
void waf_pool_close(struct waf_pool *pool);

#endif
