/*
 * What the cache filter offers to other filters. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_H

#include "node/proxy/exchange/exchange.h"

/* Call this before a request moves to another Backend. If it returns true, the request must stay,
 * and the cache replaces the error with a stale response. Otherwise the cache stores nothing for
 * this request, because its key no longer describes it. */
MUST_CHECK bool cache_precedes_fallback(struct exchange *exchange);

#endif
