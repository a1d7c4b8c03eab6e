/*
 * The retry policy of HTTP requests and TCP connections (docs/reference/upstream.md).
 *
 * It keeps the list of endpoints that were tried, applies the retry limit and the retry budget, and
 * decides whether a failure counts against the endpoint. Thread: a worker, online.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_ATTEMPT_H
#define SKEIN_NODE_PROXY_ROUTE_ATTEMPT_H

#include "node/proxy/route/backend.h"
#include "node/proxy/route/response_watch.h"

enum { ATTEMPTS_MAX = 9 }; /* the first attempt and its retries */

/* Why an attempt failed. Each value has a row in the table in attempt.c. */
enum lost {
    LOST_CONNECT = 0, /* refused or unreachable */
    LOST_CONNECT_TIMEOUT,
    LOST_CLOSED,      /* the endpoint closed before the response was complete */
    LOST_GARBLED,     /* malformed response */
    LOST_TIMEOUT,     /* the response timed out */
    LOST_TLS,         /* the TLS handshake failed */
    LOST_CERTIFICATE, /* the endpoint's certificate failed verification */
    LOST_LOCAL,       /* this node is out of ports, descriptors or memory */
    LOST_RESET,       /* the endpoint reset the stream */
    LOST_OWNER,       /* an owner was lost after it read the request, which may have killed it */
    /* In the last two cases the endpoint has not processed the request. */
    LOST_REFUSED,   /* REFUSED_STREAM, or GOAWAY before any request was accepted */
    LOST_DISPLACED, /* a working connection had no room: GOAWAY, or its stream limit */
};

/* The state of one request or connection. The fields before `tried` start as zero. */
struct attempt {
    uint32_t tried_count;
    uint32_t retries_left;
    unsigned retry_on; /* proxy_retry_on bits */
    uint16_t repeats;  /* see attempt_repeat */
    uint8_t displacements;
    uint8_t owners_lost;                  /* failures of the kind LOST_OWNER */
    enum reason failure;                  /* of the latest failed attempt */
    int16_t error;                        /* its errno, or 0 */
    bool has_failed;                      /* the last two fields name its endpoint */
    uint8_t tls_hint;                     /* enum tls_hint, of the latest attempt */
    uint64_t held_until_ms;               /* 0: it has not been held; see hold.h */
    struct endpoint *tried[ATTEMPTS_MAX]; /* one reference each, or NULL after attempt_readmit */
    uint64_t failed_identity;
    struct addr failed_addr;
    uint32_t budget_percent; /* these two: with PROXY_RETRY_BOUNDS */
    uint64_t retry_until_ms;
};

/* Where an attempt was made. Borrowed for the call. */
struct attempt_context {
    struct stats *stats;
    size_t worker_idx;
    uint64_t now_ms;
    struct backend *backend;
    struct endpoint *endpoint;
    bool forwarded; /* the endpoint is another node, so the retry budget does not apply */
    bool is_sticky; /* the client has asked for this endpoint */
};

struct attempt_failure {
    enum lost lost;
    int error;          /* errno for the log, or 0 */
    bool retryable;     /* the caller can safely send the same bytes again */
    bool blameless;     /* the caller knows that this failure says nothing about endpoint health */
    bool is_unbudgeted; /* any client can cause it, and could so use up the retries of others */
};

enum attempt_action {
    ATTEMPT_FAIL = 0, /* report attempt.failure to the client */
    ATTEMPT_RETRY,    /* select an endpoint that is not in attempt.tried */
};

/* Classifies the errno of a connect, or of any step that prepares a connection. */
enum lost attempt_classify(int error);

/* Returns the reason that a client would get for this failure. */
enum reason attempt_reason(enum lost lost);

/* How this failure counts for the load of its endpoint. */
enum outcome attempt_outcome(const struct attempt_failure *failure,
                             const struct endpoint *endpoint);

/* Counts and logs a failure, updates the endpoint's health, and decides what happens next. */
enum attempt_action attempt_failed(struct attempt *attempt, const struct attempt_context *context,
                                   const struct attempt_failure *failure);

/* Returns true, and counts a retry, if the failure concerns only one connection, so that the same
 * endpoint gets the request again. That costs neither an attempt nor budget. `reused`: the
 * connection came from the pool. */
bool attempt_repeat(struct attempt *attempt, const struct attempt_context *context, enum lost lost,
                    bool reused);

/* Takes a retry for a response with an unwanted status. False: limit or budget are used up. */
bool attempt_retry(struct attempt *attempt, const struct attempt_context *context);

/* Applies retries.budgetPercent and retries.within. Call it before the first attempt. */
void attempt_set_bounds(struct attempt *attempt, struct proxy_retry_bounds bounds, uint64_t now_ms);

/* Excludes an endpoint from later attempts. The caller has checked attempt_can_retry. */
void attempt_exclude(struct attempt *attempt, struct endpoint *endpoint);

/* Makes the endpoints that were tried eligible again. Their attempts still count. */
void attempt_readmit(struct attempt *attempt);

/* A connection race uses up an endpoint without using up a retry, so both limits apply. */
static inline bool attempt_can_retry(const struct attempt *attempt)
{
    return attempt->retries_left != 0 && attempt->tried_count + 1 < ATTEMPTS_MAX;
}

/* Empties the list of tried endpoints. */
static inline void attempt_release(struct attempt *attempt)
{
    while (attempt->tried_count != 0) {
        endpoint_unref(attempt->tried[--attempt->tried_count]);
    }
}

#endif
