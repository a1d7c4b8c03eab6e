/*
 * What a node reports about its response cache to the node that asks. merge.c combines the reports.
 * `proxy` may be NULL. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_CACHE_REPORT_H
#define SKEIN_NODE_CONTROL_PURGE_CACHE_REPORT_H

#include <jansson.h>

struct proxy;

/* Adds "cache" to a traffic response: the usage of the node, or of the namespace in `params`. */
void cache_usage_report(struct proxy *proxy, const json_t *params, json_t *response);

/* Returns an object whose "text" says what the cache has for a URL. params: namespace, host and
 * target. */
json_t *cache_url_report(struct proxy *proxy, const json_t *params);

#endif
