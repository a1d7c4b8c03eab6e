/*
 * Keeps the client's copies of the headers that the node vouches for away from the endpoint, the
 * auth service and the log. Those are the identity headers of `auth`, the request ID, headers that
 * are set from the client's certificate, and X-SSL* on a route with TLS.
 * Thread: the worker's. Only identity_is_vouched accepts an exchange without a rule.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_IDENTITY_H
#define SKEIN_NODE_PROXY_EXCHANGE_IDENTITY_H

#include "node/proxy/exchange/exchange.h"

bool identity_is_vouched(const struct exchange *exchange, const char *name, size_t len);

/* Removes the route's headers so that no lookup by name finds them. A header with credentials
 * may be an identity header too, and stays until the request is `authenticated`. */
void identity_strip_head(const struct exchange *exchange, const struct http_message *request,
                         bool authenticated);

/* Returns whether identity_strip_head removes this header before authentication. */
bool identity_is_stripped(const struct exchange *exchange, const char *name);

struct uri_param;

/* Returns whether the parameter has this name, however it is escaped. */
bool identity_is_parameter(const struct uri_param *param, const char *name);

/* Removes the route's token or API key from the query, so that nothing later can repeat it. */
void identity_strip_query(const struct exchange *exchange, const struct http_message *request);

/* Removes every credential from a copy of the request, for a service that is not the application.
 * That includes the credentials that the endpoint gets. The route has filters. */
void identity_strip_credentials(const struct exchange *exchange,
                                const struct http_message *request);

/* Also removes the headers that the node replaces or deletes, because some servers merge trailers
 * into the headers. A non-owner leaves the trailers to the owner. */
void identity_strip_trailers(const struct exchange *exchange, struct buf *trailers);

/* Removes the headers in which any route passes an identity to the application of the exchange's
 * Backend, or to a service of its route. The credential that the route has verified stays. */
void identity_strip_for_application(const struct exchange *exchange,
                                    const struct http_message *request);

#endif
