/*
 * Reads what a PURGE request selects; see docs/guides/purging.md. Thread: any; pure.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_PURGE_SYNTAX_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_PURGE_SYNTAX_H

#include "node/proxy/cache/cache_syntax.h"
#include "node/proxy/cache/proxy_cache.h"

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

#endif
