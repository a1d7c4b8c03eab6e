/*
 * Decides whether the endpoint gets a request's own word about its client: the forwarded headers,
 * and the others of H1_PROXY_CLAIM. Every request with one passes here, on the node that applies
 * its route. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_FORWARDED_HEADERS_H
#define SKEIN_NODE_PROXY_EXCHANGE_FORWARDED_HEADERS_H

#include "node/proxy/exchange/exchange.h"

/* Runs before the header edits. It may write the forwarded headers to the field list `added`, and
 * then clears out->peer. `base` may be NULL. */
enum reason forwarded_headers_decide(const struct exchange *exchange,
                                     const struct exchange_request *request,
                                     const struct policy_base *base, struct buf *added,
                                     struct h1_out *out);

#endif
