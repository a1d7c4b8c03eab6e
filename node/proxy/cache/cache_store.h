/*
 * The node's store of responses: a table that all workers share, with a size, quotas, eviction and
 * purges. It knows nothing of exchanges; see docs/design/cache.md.
 * Thread: any, unless a function says otherwise.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_STORE_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_STORE_H

#include "node/base/addr.h"
#include "node/base/hashtable.h"
#include "node/proxy/base/shared.h"
#include "node/proxy/cache/cache_body.h"
#include "node/proxy/cache/cache_rules.h"
#include "node/proxy/cache/proxy_cache.h"

#define CACHE_DEFAULT_BYTES (UINT64_C(256) << 20)

struct cache;
struct cache_body;
struct cache_label;
struct cache_space; /* the entries and the quota of one namespace */

/* One version of one route. It ends, with its entries, when no compiled rule has it any more. */
struct cache_scope {
    UT_hash_handle hh;
    struct cache_space *space;
    uint64_t id;            /* never reused; the first part of every key */
    uint64_t query_rule_id; /* 0: its keys have the whole query */
    uint32_t users;
    uint32_t retired_users; /* those that only requests in progress keep; the caller counts them */
    _Atomic uint32_t unread_fills; /* fetches that no client waits for */
    char name[];
};

/* An entry's place in the list of those that one purge would find. */
struct cache_member {
    struct cache_member *prev, *next;
    struct cache_label *label;
    struct cache_entry *entry;
};

enum cache_queue { CACHE_QUEUE_NONE = 0, CACHE_QUEUE_SMALL, CACHE_QUEUE_MAIN };

/* A response, or the Vary of the responses for a key. Only its atomic members change. */
struct cache_entry {
    struct cache_space *space;
    struct cache_text key;
    struct cache_text url;   /* as cache_put_trimmed_url writes it */
    struct cache_text head;  /* of the response, or the names in Vary */
    struct cache_body *body; /* a reference; NULL: this is the entry for Vary */
    struct h1_field *fields; /* the index of `head` */
    uint64_t present;        /* as in struct h1_head */
    uint16_t field_count;
    uint16_t status;
    struct h1_span reason;
    struct addr origin; /* the endpoint that sent it */
    struct cache_freshness freshness;
    int64_t born_ms;            /* when its age was 0, on the workers' clock */
    _Atomic int64_t expires_ms; /* a soft purge moves it back */
    uint64_t epoch;             /* the store's when the fetch began */
    uint64_t fetched_ns;        /* when the fetch began */

    /* private */
    _Atomic uint8_t uses;
    uint8_t queue; /* enum cache_queue */
    bool is_charged;
    bool is_purged;
    uint64_t left_epoch; /* when it left the store */
    struct refcnt refs;
    uint32_t bytes;  /* of this allocation */
    uint32_t weight; /* with the body, as its queue counts it */
    uint32_t member_count;
    uint64_t query_rule; /* as in struct cache_labels */
    uint64_t hash;
    UT_hash_handle hh;
    struct cache_entry *prev, *next;
    struct cache_member members[];
};

/* ---- control thread ---- */

struct cache *cache_new(size_t workers);
/* No worker, scope or reference is left. NULL is accepted. */
void cache_free(struct cache *cache);

/* namespace_bytes and a quota may be PROXY_CACHE_DEFAULT_QUOTA. cache_maintain evicts the excess.
 */
void cache_set_size(struct cache *cache, uint64_t bytes, uint64_t namespace_bytes);
void cache_set_quota(struct cache *cache, const char *namespace_, uint64_t bytes);

/* As proxy_cache_disable. */
void cache_disable(struct cache *cache);

/* route: "namespace/name". Equal arguments give the same scope while it has a user that is not
 * retired. */
struct cache_scope *cache_scope_get(struct cache *cache, const char *route, uint64_t version);
void cache_scope_put(struct cache_scope *scope);
/* Tells purges which query parameters the scope ignores. Call it before workers use the scope. */
void cache_scope_set_key(struct cache_scope *scope, const Skein__CacheKey *key);

/* As proxy_cache_purge and proxy_cache_work. */
uint64_t cache_purge(struct cache *cache, const struct proxy_purge *purge);
uint64_t cache_work(struct cache *cache);

/* Spends a few milliseconds on the entries of ended scopes and on lowered limits. */
void cache_maintain(struct cache *cache);

struct proxy_cache_usage cache_usage(struct cache *cache, const char *namespace_);
void cache_metrics(struct cache *cache, struct buf *out);

/* ---- entries ---- */

uint64_t cache_hash(const struct cache *cache, struct cache_text key);

/* Read it before a fetch begins: later purges then keep its response out of the store. */
uint64_t cache_epoch(const struct cache *cache);

/* Returns a reference or NULL, and counts a use. */
struct cache_entry *cache_find(struct cache *cache, struct cache_text key, uint64_t hash);

/* Takes back the use that cache_find has counted. */
void cache_forget_use(struct cache_entry *entry);

/* Returns an entry with one reference and copies of the texts, which is not in the store yet. The
 * caller may fill field_count fields, and write `spare` bytes behind the head. */
struct cache_entry *cache_entry_new(struct cache_space *space, struct cache_text key,
                                    struct cache_text url, struct cache_text head, size_t spare,
                                    size_t field_count, size_t tag_count);
void cache_entry_ref(struct cache_entry *entry);
void cache_entry_unref(struct cache_entry *entry); /* NULL is accepted */

/* What purges find an entry by. */
struct cache_labels {
    uint64_t scope_id;
    uint64_t query_rule; /* the query_rule_id of the scope */
    const struct cache_text *tags;
    size_t tag_count;                    /* at most as in cache_entry_new */
    const struct cache_entry *validated; /* whose body the entry reuses; may be NULL */
};

/* Stores the entry in place of any with its key whose fetch did not begin later. The store takes
 * its own reference. */
enum cache_refusal cache_insert(struct cache_entry *entry, const struct cache_labels *labels);

/* The body of an inserted entry has reached its final size. */
void cache_update_weight(struct cache_entry *entry);

/* Whether a purge has removed the entry, or might have if it were still stored. */
bool cache_may_be_purged(const struct cache_entry *entry);

/* Removes the entry if it is still stored. */
void cache_remove(struct cache_entry *entry);

/* Removes the response with this key, and keeps the fetches under way for the key out of the store.
 * `held`, which may be NULL, counts as purged even if it has left the store. */
void cache_withdraw(struct cache_space *space, struct cache_text key, struct cache_entry *held);

/* Removes all responses for a URL of cache_put_url before it returns (RFC 9111 4.4). Routes that
 * ignore query parameters lose those for `trimmed`. */
void cache_invalidate(struct cache_space *space, struct cache_text url, struct cache_text trimmed);

/* ---- recent refusals ---- */

/* The store remembers for two minutes, as far as a fixed table can, why a key or a URL was refused.
 * CACHE_ACCEPTED forgets it. */
void cache_note_refusal(struct cache *cache, uint64_t id, enum cache_refusal refusal,
                        uint64_t now_ms);
enum cache_refusal cache_recent_refusal(const struct cache *cache, uint64_t id, uint64_t now_ms);
uint64_t cache_url_id(const struct cache_space *space, struct cache_text url);

/*
 * Limits the memory that eviction cannot free. A client or a fetch pins a body while it uses it,
 * and a namespace may pin only as much as all namespaces together leave unpinned. Thread: any.
 */

/* A complete body below this size leaves in one piece, so a hit does not pin it. */
enum { CACHE_PIN_MIN_BYTES = 32768 };

/* Whether the namespace may pin `more` bytes of a body, which then has `total` bytes. */
bool cache_pin_has_room(const struct cache_space *space, uint64_t more, uint64_t total);
/* Whether the body is already pinned, or there is room for it. */
bool cache_may_pin(const struct cache_body *body);

void cache_pin(struct cache_body *body);
void cache_unpin(struct cache_body *body);
uint32_t cache_pin_count(const struct cache_body *body);

/* Reports a change of the memory that lives as long as the body. */
void cache_pin_resize(struct cache_body *body, int64_t change);

#endif
