/*
 * Decides which responses may be stored, for how long, and which requests they satisfy (RFC 9111,
 * RFC 5861 and RFC 9213). Thread: any; pure.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_RULES_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_RULES_H

#include "node/proxy/cache/cache_syntax.h"

enum { CACHE_HEAD_MAX = 60000, CACHE_KEY_MAX = 32768, CACHE_TAGS_MAX = 1024, CACHE_VARY_MAX = 32 };

/* X(name, the detail in Cache-Status, the cause for explain) */
#define CACHE_REFUSALS(X)                                                                          \
    X(CACHE_ACCEPTED, "", "")                                                                      \
    X(CACHE_REFUSED_METHOD, "method", "only responses to GET are stored")                          \
    X(CACHE_REFUSED_BODY, "request-body", "the request has a body or asks for an upgrade")         \
    X(CACHE_REFUSED_BOUND, "connection-auth", "the connection is authenticated")                   \
    X(CACHE_REFUSED_PRECONDITION, "precondition",                                                  \
      "the request has If-Match or If-Unmodified-Since")                                           \
    X(CACHE_REFUSED_REQUEST_SIZE, "request-size", "the request's key or head is too large")        \
    X(CACHE_REFUSED_REQUEST, "request-no-store", "the request has Cache-Control: no-store")        \
    X(CACHE_REFUSED_FALLBACK, "fallback", "the response comes from the fallback Backend")          \
    X(CACHE_REFUSED_STATUS, "status", "HTTP or cache.statuses excludes its status")                \
    X(CACHE_REFUSED_NO_STORE, "no-store", "the response has no-store")                             \
    X(CACHE_REFUSED_PRIVATE, "private", "the response is private")                                 \
    X(CACHE_REFUSED_SET_COOKIE, "set-cookie", "the response has Set-Cookie")                       \
    X(CACHE_REFUSED_AUTHENTICATED, "authenticated",                                                \
      "the request is authenticated, and the response is not fresh or has neither public nor "     \
      "s-maxage")                                                                                  \
    X(CACHE_REFUSED_COOKIES, "cookies",                                                            \
      "the request has cookies that are not in the key, and the response is not fresh or has "     \
      "none of public, s-maxage and immutable")                                                    \
    X(CACHE_REFUSED_VARY, "vary", "its Vary is *, malformed, over 32 names or changed by a 304")   \
    X(CACHE_REFUSED_STREAM, "stream", "the response is an event stream or announces trailers")     \
    X(CACHE_REFUSED_LIFETIME, "no-lifetime",                                                       \
      "the response is not fresh and cannot be revalidated")                                       \
    X(CACHE_REFUSED_SIZE, "too-large", "the body is larger than cache.objectBytes")                \
    X(CACHE_REFUSED_HEAD, "head-size", "the response has too many headers or tags")                \
    X(CACHE_REFUSED_ROOM, "no-room", "the cache's size or the namespace's quota has no room")      \
    X(CACHE_REFUSED_AMBIGUOUS, "ambiguous", "the response is malformed and ambiguous")             \
    X(CACHE_REFUSED_PURGED, "purged", "a purge arrived while the response was being fetched")      \
    X(CACHE_REFUSED_OUTDATED, "outdated", "the endpoint has sent or named a newer response")       \
    X(CACHE_REFUSED_TIMEOUT, "lock-timeout", "the response took longer than cache.lockTimeout")

enum cache_refusal {
#define X(name, detail, cause) name,
    CACHE_REFUSALS(X)
#undef X
};

const char *cache_refusal_detail(enum cache_refusal refusal);
const char *cache_refusal_cause(enum cache_refusal refusal);

/* The options of a route. A negative time is unset. */
struct cache_options {
    int64_t default_ttl_ms;
    int64_t max_ttl_ms;
    int64_t stale_while_revalidate_ms;
    int64_t stale_if_error_ms;
    const uint32_t *statuses;
    size_t status_count;    /* 0: any */
    bool names_key_cookies; /* the key has the cookies on which responses depend */
};

/* What the rules need to know of a request. */
struct cache_request_facts {
    struct cache_directives directives;
    bool is_authenticated;
    bool has_cookies; /* that are not in the key */
    bool is_conditional;
    bool has_range;
};

static inline bool cache_is_personal(const struct cache_request_facts *request)
{
    return request->is_authenticated || request->has_cookies;
}

/* When a response was received, and how long the endpoint took. */
struct cache_clock {
    int64_t wall_s;
    int64_t delay_ms;
};

struct cache_freshness {
    int64_t lifetime_ms;
    int64_t age_ms; /* when it was received */
    /* How long after its lifetime the response may still be served. */
    int64_t while_revalidating_ms;
    int64_t if_error_ms;
    int64_t if_unreachable_ms;
    bool is_explicit;       /* the response states a lifetime above 0 */
    bool suits_any_cookies; /* requests with cookies outside the key may share it */
    bool is_public;         /* authenticated requests may share it */
    bool is_personal;       /* its request had credentials, or cookies that are not in the key */
    bool has_validator;
};

/* Evaluates a complete response to GET, but not its size. The freshness is set in any case. */
enum cache_refusal cache_evaluate(unsigned status, struct http_fields fields,
                                  const struct cache_request_facts *request,
                                  const struct cache_options *options, struct cache_clock clock,
                                  struct cache_freshness *ret_freshness);

enum cache_use {
    CACHE_USE_NEVER, /* the response may be personal, so the request must ignore it */
    CACHE_USE_FRESH,
    CACHE_USE_REVALIDATING,     /* serve it, and revalidate it in the background */
    CACHE_USE_AFTER_VALIDATION, /* it is stale */
    CACHE_USE_AFTER_REQUEST,    /* the request's directives ask for a validation */
};

/* ttl_ms is the remaining lifetime, which is not positive for a stale response. A request can ask
 * for a fresher response, but its max-stale has no effect. */
enum cache_use cache_choose_use(const struct cache_freshness *freshness, int64_t age_ms,
                                int64_t ttl_ms, const struct cache_request_facts *request);

/* Whether the request rejects even a response that has just been stored. */
bool cache_forces_validation(const struct cache_request_facts *request);

/* Whether stale-if-error covers this status of an endpoint. */
static inline bool cache_is_error_status(unsigned status)
{
    return status == 500 || (status >= 502 && status <= 504);
}

/*
 * Evaluates a request's conditions and range against a stored response (RFC 9110 13 and 14).
 * Thread: any; pure.
 */

#define CACHE_LENGTH_UNKNOWN UINT64_MAX

struct cache_selection {
    uint16_t status; /* 206, 304 or 416; 0: the whole response */
    uint64_t first;  /* with 206 */
    uint64_t end;    /* behind the last byte */
};

/* Several ranges, and any range of a body whose length is unknown, select the whole response. */
struct cache_selection cache_select(struct http_fields request, bool is_head, unsigned status,
                                    struct http_fields response, uint64_t length, int64_t now_s);

/* The weak comparison of entity tags (RFC 9110 8.8.3.2). */
bool cache_tags_match(struct cache_text one, struct cache_text other);

/* Returns the length of the whole body according to Content-Range, or CACHE_LENGTH_UNKNOWN. */
uint64_t cache_complete_length(struct http_fields response);

/* Whether the Content-Range of a 206 covers the whole body. */
bool cache_range_is_whole(struct http_fields response);

#endif
