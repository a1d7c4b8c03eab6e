/*
 * Turns an endpoint's response into an entry, and an entry into a response. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_RESPONSE_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_RESPONSE_H

#include "node/proxy/cache/cache_query.h"
#include "node/proxy/cache/cache_rules.h"

/* Lists the response's end-to-end fields in scratch->fields. With `validated`, the response is a
 * 304 that updates the fields of that entry (RFC 9111 3.2). */
struct http_fields cache_collect_fields(struct cache_scratch *scratch,
                                        const struct http_message *response,
                                        const struct cache_entry *validated, const char *date);

/* Whether a 304 has another ETag or Last-Modified than the entry, which it may then not renew (RFC
 * 9111 4.3.4). */
bool cache_names_other_version(const struct http_message *response,
                               const struct cache_entry *entry);

/* Returns an entry without a body or times, or NULL if it would be too large. */
struct cache_entry *cache_make_entry(const struct cache_query *query, unsigned status,
                                     struct cache_text reason, struct http_fields fields);

/* Inserts the entry, and with it the one for its Vary. `validated` is as in struct cache_labels. */
enum cache_refusal cache_store_entry(const struct cache_query *query, struct cache_entry *entry,
                                     const struct cache_entry *validated);

/* Withdraws the responses that the request could get, and `stale`, which may be NULL. */
void cache_withdraw_for(const struct cache_query *query, struct cache_entry *stale);

struct http_fields cache_entry_fields(const struct cache_entry *entry);

/* Sets the head, which has an index with room for all fields, to that of the selected response. */
void cache_entry_head(const struct cache_entry *entry, struct cache_selection selection,
                      bool is_head, struct h1_head *head);

/* Invalidates the URL of an unsafe request and those that its response names (RFC 9111 4.4). `url`
 * is the host, followed by the target as it was received. */
void cache_invalidate_for(const struct cache_config *config, const char *url,
                          const struct http_message *response);

#endif
