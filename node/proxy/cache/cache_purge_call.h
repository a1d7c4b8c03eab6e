/*
 * Carries a PURGE request from a worker to the control thread, and its result back.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_PURGE_CALL_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_PURGE_CALL_H

#include "node/proxy/cache/cache_purge_syntax.h"
#include "node/proxy/cache/cache_store.h"

struct cache_purge_call;
struct exchange;

/* ---- the worker ---- */

/* ---- the control thread; see proxy_cache_accept_purges ---- */

void cache_purge_calls_accept(struct cache *cache, void (*wake)(void *arg), void *arg);
struct proxy_purge_request *cache_purge_call_take(struct cache *cache);
void cache_purge_call_end(struct proxy_purge_request *request, int rc);

#endif
