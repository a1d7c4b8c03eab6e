/*
 * A route's cache, and a request as that cache sees it. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_QUERY_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_QUERY_H

#include "node/proxy/cache/cache_key.h"
#include "node/proxy/cache/cache_store.h"
#include "node/proxy/exchange/filter.h"

struct cache_config {
    struct cache *cache; /* both are NULL in a dry run */
    struct cache_scope *scope;
    struct cache_options options;
    struct cache_key_rules key;
    char *route;
    const char *tag_header; /* may be NULL */
    uint64_t object_bytes;
    uint32_t lock_timeout_ms;
    atomic_bool has_logged_cookies; /* see log_cookies in cache_fill.c */
    bool is_retired;                /* only open requests keep it; the control thread's */
};

/* One worker's buffers, whose contents last for one call. */
struct cache_scratch {
    struct buf head;
    struct buf key;
    struct buf fields;
    struct buf text;
};

/* A key starts with the scope and scheme, the listener and the deletions. Lines with the Backend,
 * the host, the received target and the forwarded one follow, and then the headers. */
enum { CACHE_KEY_NUMBERS = 3, CACHE_KEY_FIXED_LINES = 4 };

struct cache_query {
    const struct cache_config *config; /* the exchange or subrequest keeps it */
    struct cache_scratch *scratch;
    struct cache_request_facts facts;
    struct cache_request_head head; /* for the endpoint; its method is GET once it is kept */
    struct cache_text key;          /* without Vary */
    bool is_head;
    const struct http_message *received; /* until it is kept */

    /* Once it is kept. */
    uint32_t refs;
    struct cache_text url; /* as cache_put_trimmed_url writes it */
    char bytes[];
};

/* In FILTER_SEND. Reads the request into the scratch buffers, or returns why it bypasses the cache.
 * The caller has set config, scratch and nothing else. `rules` include those of Settings. */
enum cache_refusal cache_query_read(struct cache_query *query, const struct filter *filter,
                                    const struct cache_key_rules *rules);

/* Returns a reference to a query that outlives the hook. */
struct cache_query *cache_query_keep(struct cache_query *query);
void cache_query_release(struct cache_query *query); /* NULL is accepted */

/* Requests with cookies remember refusals apart, because their responses may be personal. */
static inline uint64_t cache_refusal_id(const struct cache_query *query, uint64_t lock_id)
{
    return query->facts.has_cookies ? hash_mix64(lock_id) : lock_id;
}

/* Returns the path and query of a received request. */
struct cache_text cache_received_target(const struct http_message *request);

#endif
