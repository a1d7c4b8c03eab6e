/*
 * The ordered table of all filters; see docs/design/filters.md.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_FILTER_TABLE_H
#define SKEIN_NODE_PROXY_EXCHANGE_FILTER_TABLE_H

#include "node/proxy/route/filter_chain.h"

/* The first row is nearest to the client: it sees the request first and the response last. */
#define FILTER_TABLE(X)                                                                            \
    X(merge_slashes) /* before any filter that reads the path */                                   \
    X(trusted_proxies)                                                                             \
    X(request_id)                                                                                  \
    X(untraced)                /* before any filter that rejects or sends a subrequest */          \
    X(access_log)              /* before any filter that rejects */                                \
    X(oidc_cookies)            /* before any filter that copies the request or reads variables */  \
    X(settings_always_headers) /* before any filter that rejects */                                \
    X(always_headers)          /* likewise */                                                      \
    X(settings_header_conditions) /* before any filter that edits the request or a copy */         \
    X(header_conditions)          /* likewise */                                                   \
    X(header_case)                                                                                 \
    X(unusual_headers) /* before any filter that copies the request */                             \
    X(error_pages)                                                                                 \
    X(error_backend) /* before any filter that rejects */                                          \
    X(compression)   /* sees the response after all edits */                                       \
    X(sticky)                                                                                      \
    X(hsts)                                                                                        \
    X(cors) /* before any filter that rejects, so that a browser can read the rejection */         \
    X(deny_methods)                                                                                \
    X(access)                                                                                      \
    X(purge_method)   /* before limits and authentication, which a purging plugin cannot pass */   \
    X(cors_preflight) /* a browser sends no request after a refused preflight */                   \
    X(rate_limit)                                                                                  \
    X(rate_limit_headers)                                                                          \
    X(body_limit) /* before any filter that waits while the body arrives */                        \
    X(auth_basic) /* after preflights, which carry no credentials */                               \
    X(auth_forward)                                                                                \
    X(auth_jwt)                                                                                    \
    X(auth_api_key)                                                                                \
    X(auth_oidc)                                                                                   \
    X(user_rate_limit) /* after all authentication */                                              \
    X(waf) /* after every cheaper rejection, and before any filter that copies the body */         \
    X(mirror)                                                                                      \
    X(redirect)                                                                                    \
    X(upgrades)        /* before fallback, which copies the request */                             \
    X(buffer_requests) /* after every cheaper rejection; removes Expect before that copy */        \
    X(fallback)        /* before the edits, which depend on the Backend */                         \
    X(hash_key)        /* before the edits, which remove headers */                                \
    X(settings_request_headers)                                                                    \
    X(request_headers)                                                                             \
    X(settings_cookie_attributes)                                                                  \
    X(cookie_attributes) /* sees the response after all edits */                                   \
    X(settings_response_headers)                                                                   \
    X(target_headers) /* edits after the route, in both directions */                              \
    X(fallback_headers)                                                                            \
    X(response_headers)                                                                            \
    X(respond) /* after the response edits have saved their request values */                      \
    X(rewrite_response)                                                                            \
    X(intercept_errors) /* sees the response before any filter has acted on it */                  \
    X(rewrite)          /* after all edits, because it leaves the target in worker->value */       \
    X(tracing)          /* after all edits, so that its traceparent is the only one */             \
    X(alt_svc)          /* edits the response before the header rules do */                        \
    X(cache_settings)                                                                              \
    X(cache) /* sees the request after all edits, and the response before any */

#define X(name) FILTER_ROW_##name,
enum { FILTER_TABLE(X) FILTER_ROWS };
#undef X

#define X(name) extern const struct filter_ops name##_filter;
FILTER_TABLE(X)
#undef X

/* Defines a filter. A filter without a row does not compile; a row without a filter does not link.
 */
#define FILTER(name)                                                                               \
    _Static_assert((int)FILTER_ROW_##name < (int)FILTERS_MAX, "widen filter_set");                 \
    const struct filter_ops name##_filter

/* Ends with NULL. */
extern const struct filter_ops *const filter_table[];

#endif
