/*
 * Hides the tokens and API keys in the items of an access log record. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_LOG_ACCESS_REDACT_H
#define SKEIN_NODE_PROXY_LOG_ACCESS_REDACT_H

#include "node/proxy/log/access_record.h"

struct rules;

/* Replaces each credential by up to three asterisks, so the items never grow. `rules` are those of
 * the request's host. If they are NULL, the names that any route of the node uses count. */
void access_redact(struct access_items *items, const struct rules *rules);

/* Does the same to a URL or a request target, and returns its new length. */
size_t access_redact_url(const struct rules *rules, char *text, size_t len);

#endif
