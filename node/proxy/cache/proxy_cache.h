/*
 * The response cache as the control plane sees it; see docs/design/cache.md. Its size comes with
 * proxy_set_defaults. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_PROXY_CACHE_H
#define SKEIN_NODE_PROXY_CACHE_PROXY_CACHE_H

#include "node/base/buf.h"
#include "proto/objects.pb-c.h"

struct proxy;

enum {
    PROXY_CACHE_TAG_MAX = 256, /* bytes of a tag, which is visible ASCII without a comma */
    PROXY_CACHE_TARGET_MAX = 8192,
    PROXY_PURGE_TAGS_MAX = 1024, /* of one PURGE request */
};

#define PROXY_CACHE_DEFAULT_QUOTA UINT64_MAX

enum proxy_purge_kind {
    PROXY_PURGE_ALL = 0,
    PROXY_PURGE_URL,    /* all variants, for every scheme and port */
    PROXY_PURGE_PREFIX, /* a string prefix of the path and query */
    PROXY_PURGE_TAG,    /* case-sensitive */
};

struct proxy_purge {
    const char *namespace_; /* of the routes; NULL: any */
    enum proxy_purge_kind kind;
    /* As in the request, so never a wildcard; lower-case and without a port. Required for a URL and
     * a prefix. Otherwise NULL stands for any. */
    const char *host;
    /* The path with any query, or the tag. Percent-escapes in the former need no normal form. */
    const char *value;
    bool soft; /* makes the responses stale instead of removing them */
};

/* Starts a purge of the responses whose fetch has begun by now, and returns its number, which is
 * higher than that of any earlier one. The purge has taken effect when proxy_cache_work returns at
 * least that number. Repeating a purge is harmless. */
uint64_t proxy_cache_purge(struct proxy *proxy, const struct proxy_purge *purge);

/* Works on pending purges for about a millisecond. Returns the number up to which all are complete.
 */
uint64_t proxy_cache_work(struct proxy *proxy);

/* The purges of one PURGE request. They are valid, and have the same namespace and host. */
struct proxy_purge_request {
    const struct proxy_purge *purges;
    size_t count;
};

/* Any thread calls `wake` when proxy_cache_take_purge has a request. While `wake` is NULL, as it is
 * at first, PURGE gets 503. */
void proxy_cache_accept_purges(struct proxy *proxy, void (*wake)(void *arg), void *arg);
/* Returns the oldest request, or NULL. Each must be taken and ended before proxy_free. */
struct proxy_purge_request *proxy_cache_take_purge(struct proxy *proxy);
/* Frees the request. Its client gets 200 for RC_OK, 429 for RC_FULL, and otherwise 503. */
void proxy_cache_end_purge(struct proxy_purge_request *request, int rc);

/* Call it on every tick. It frees the responses of changed routes and those above a lowered limit.
 */
void proxy_cache_maintain(struct proxy *proxy);

/* From now on nothing is served from the cache or stored. For a process that learns of no more
 * purges. */
void proxy_cache_disable(struct proxy *proxy);

/* proxy_set_defaults calls this. `settings` may be NULL. */
void proxy_cache_set_size(struct proxy *proxy, const Skein__SettingsSpec *settings);

void proxy_cache_set_quota(struct proxy *proxy, const char *namespace_, uint64_t bytes);

struct proxy_cache_usage {
    uint64_t bytes;
    uint64_t limit_bytes;
    uint64_t responses;
    uint64_t evictions; /* since the start */
};

/* Of a namespace, or with NULL of the node. */
struct proxy_cache_usage proxy_cache_usage(struct proxy *proxy, const char *namespace_);

/* Appends one sentence about what this node holds for a URL, given as in a purge: a response and
 * its freshness, the reason why the last one was not stored, or nothing. */
void proxy_cache_describe(struct proxy *proxy, const char *namespace_, const char *host,
                          const char *target, struct buf *out);

#endif
