/*
 * The peers that send forwarded headers without being trusted. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_PROXY_FORWARDED_H
#define SKEIN_NODE_PROXY_EXCHANGE_PROXY_FORWARDED_H

#include "node/base/addr.h"

enum { LIKELY_PROXIES_MAX = 6 };

/* Writes the peers of this process that most often had their X-Forwarded-For passed on by `Append`
 * or `IfNone`, in the order of their addresses. Returns their number. */
size_t proxy_likely_proxies(struct addr ret_peers[LIKELY_PROXIES_MAX]);

#endif
