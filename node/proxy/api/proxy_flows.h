/*
 * What the workers have served since the control thread last asked: counts by flow, and the
 * requests of hosts that are being tailed. A flow is one combination of route, backend and
 * endpoint. Traffic that is forwarded to an owner is recorded by the owner alone.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_FLOWS_H
#define SKEIN_NODE_PROXY_API_PROXY_FLOWS_H

#include "node/base/client_sample.h"
#include "node/base/defs.h"
#include "node/base/heavy_hitters.h"

struct backend;
struct proxy;

enum { FLOW_CLASSES = 6, FLOW_BUCKETS = 15, FLOW_KEY_MAX = 1200, PROXY_TAILS_MAX = 16 };

enum { FLOW_SLOW_MS = 250, FLOW_SLOW_BUCKET = 9 }; /* the first bucket above that time */
enum { FLOW_ABANDONED_MS = 4000 };

/* Nodes exchange counts in this order, so new fields go at the end. */
enum flow_field {
    FLOW_REQUESTS = 0, /* finished requests and TCP connections */
    FLOW_ERRORS,
    FLOW_BYTES_IN,
    FLOW_BYTES_OUT,
    FLOW_CLASS,                              /* plus the first digit of the status; 0: incomplete */
    FLOW_BUCKET = FLOW_CLASS + FLOW_CLASSES, /* plus the bucket of the duration */
    /* Local 4xx responses other than those of access rules, limits and spec.respond. */
    FLOW_UNSERVED = FLOW_BUCKET + FLOW_BUCKETS,
    FLOW_UNCHECKED, /* forwarded without a verdict of the route's WAF */
    /* The hit ratio of a route is the second of these over the first. */
    FLOW_CACHE_LOOKUPS,
    FLOW_CACHE_HITS,
    /* gRPC calls with a 2xx response whose status blames the server, and those with another error.
     */
    FLOW_GRPC_FAILED,
    FLOW_GRPC_REJECTED,
    FLOW_DROPPED, /* datagrams that access rules or limits kept from opening a flow; not requests */
    FLOW_NEEDS_TLS, /* 400 responses in which an endpoint says that it expects TLS; not errors */
    /* Plus a bucket: what turns the histogram of durations into that of the times to first byte
     * when it is added, modulo 2^64. Most responses end in the bucket of their headers and cost
     * nothing here, and a member that does not send these fields contributes its durations. */
    FLOW_FIRST_BYTE,
    /* Local 4xx responses, other than those of spec.respond. */
    FLOW_REFUSED = FLOW_FIRST_BYTE + FLOW_BUCKETS,
    FLOW_FIELDS,
};

struct flow_counts {
    uint64_t values[FLOW_FIELDS];
};

/* Why a request failed. All zero: no request failed, or the route is configured to fail. */
struct flow_failure {
    uint16_t reason;
    uint16_t status;
    int16_t error;
    uint8_t tls_hint; /* enum tls_hint */
};

struct proxy_flow {
    /* "route\tkind\tbackend\tendpoint"; any part may be empty. NULL: flows over the limit. */
    const char *key;
    struct flow_failure failure; /* the latest one */
    struct flow_counts counts;
    uint64_t first_wall_ms;       /* when the first request was counted */
    uint64_t failure_wall_ms;     /* of the latest failed HTTP request; 0: none */
    uint64_t requests_at_failure; /* FLOW_REQUESTS, including that request */
    struct client_sample clients; /* of the failed requests */
    struct client_sample slow_clients;
    uint32_t abandoned; /* requests whose client left after FLOW_ABANDONED_MS without a response */
    struct flow_failure refusal; /* the latest of FLOW_REFUSED */
};

enum { PROXY_WATCHED_HOSTS_MAX = 64 };

/* The full TLS handshakes of one configured host. */
struct proxy_handshakes {
    uint64_t id; /* of the host and its table; never 0 */
    uint64_t table;
    uint32_t alerts;              /* the client sent an alert */
    uint32_t broken;              /* the client broke off otherwise */
    uint32_t accepted;            /* counted only for a watched host, or after a refusal */
    struct client_sample clients; /* that sent an alert */
    char server_name[256];        /* of one of the handshakes */
};

/* One failed HTTP request. The texts are printable ASCII, and empty if they are unknown. */
struct failed_request {
    uint64_t wall_ms;
    uint64_t total_us;
    struct addr client;
    struct flow_failure failure;
    char method[16];
    char request_id[64];
    char path[256]; /* without the query */
};

enum { PROXY_TOPS_MAX = 32 };

enum top_dimension { TOP_CLIENT = 0, TOP_PATH, TOP_REASON, TOP_DIMENSIONS };

/* The busiest clients, paths and reasons of one route, one namespace or all traffic. */
struct top_tables {
    struct hitters by[TOP_DIMENSIONS];
};

struct proxy_flow_visitor {
    void (*flow)(void *ctx, const struct proxy_flow *flow);
    /* A request as a JSON line of the access log. Returns false if the tail has no room for it. */
    bool (*request)(void *ctx, size_t tail, const char *line, size_t len);
    void (*dropped)(void *ctx, size_t tail, uint64_t count);
    void *ctx;
    /* `key` is that of the request's flow. */
    void (*failed)(void *ctx, const char *key, const struct failed_request *request);
    void (*handshakes)(void *ctx, const struct proxy_handshakes *handshakes);
    void (*top)(void *ctx, size_t top, const struct top_tables *tables);
};

/* Takes time in proportion to the active flows, however many routes exist. Never blocks. */
void proxy_collect_flows(struct proxy *proxy, const struct proxy_flow_visitor *visitor);

/* Requests, handshakes and connections that were refused before they had a route, since the start.
 */
uint64_t proxy_unrouted(const struct proxy *proxy);
/* The part of those that access rules and limits refused. */
uint64_t proxy_unrouted_denials(const struct proxy *proxy);

/* The requests and connections that the backend's endpoints have now. */
uint64_t backend_in_flight(const struct backend *backend);
/* Whether a rule leads to the backend. A replaced rule lasts as long as its requests. */
bool backend_is_referenced(const struct backend *backend);

/* Records the requests for a host on routes of a namespace ("": any). A NULL host ends the tail. */
void proxy_set_tail(struct proxy *proxy, size_t tail, const char *host, const char *namespace_);

/* Counts the traffic of a scope: "NAMESPACE/ROUTE", "NAMESPACE", or "" for all. NULL ends the top.
 */
void proxy_set_top(struct proxy *proxy, size_t top, const char *scope);

/* Sets the ids of the hosts whose successful handshakes are counted. */
void proxy_watch_handshakes(struct proxy *proxy, const uint64_t *ids, size_t count);

/* What a failure is about. */
enum flow_cause {
    FLOW_CAUSE_ROUTE = 0,
    FLOW_CAUSE_REQUEST, /* any client can provoke it on any route */
    FLOW_CAUSE_NODE,
    FLOW_CAUSE_SERVICE, /* for authentication, or the WAF */
    FLOW_CAUSE_QUEUE,
    FLOW_CAUSE_NO_ENDPOINT,
    FLOW_CAUSE_CONNECT,
    FLOW_CAUSE_TIMEOUT,
    FLOW_CAUSE_ENDPOINT, /* its response */
};
enum flow_cause flow_failure_cause(const struct flow_failure *failure);

/* The reason code of the access log. */
const char *flow_reason_label(uint16_t reason);

/* The upper bound of a bucket. The last bucket has none, and gives its lower bound. */
double flow_bucket_ms(size_t bucket);

/* Writes a cause such as "connection refused by 10.1.0.4:8080". `endpoint` may be empty. */
void flow_failure_text(const struct flow_failure *failure, const char *endpoint, char *out,
                       size_t size);

#endif
