/*
 * Carries a PURGE request from a worker to the control thread, and its result back.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_PURGE_CALL_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_PURGE_CALL_H

#include "node/proxy/cache/cache_store.h"
#include "node/proxy/cache/cache_syntax.h"
#include "node/proxy/cache/proxy_cache.h"

/* ---- Reads what a PURGE request selects; see docs/guides/purging.md. Thread: any; pure. ---- */

struct cache_purge_list {
    enum proxy_purge_kind kind;
    size_t count;
    struct cache_text
        values[PROXY_PURGE_TAGS_MAX]; /* tags, or one target whose path may be empty */
};

/* Returns NULL, or a constant line that says what is not understood. The values point into the
 * request. `tag_header` may be NULL. */
const char *cache_read_purge(const struct http_message *request, const char *tag_header,
                             struct cache_purge_list *ret);

/* ---- calls ---- */

struct cache_purge_call;
struct exchange;

/* ---- the worker ---- */

/* ---- the control thread; see proxy_cache_accept_purges ---- */

void cache_purge_calls_accept(struct cache *cache, void (*wake)(void *arg), void *arg);
struct proxy_purge_request *cache_purge_call_take(struct cache *cache);
void cache_purge_call_end(struct proxy_purge_request *request, int rc);

#endif
