/*
 * The policies of rules and backends, as the control plane hands them to the data plane. Everything
 * is borrowed for the call and copied by it. All zero asks for nothing. Times are milliseconds.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_POLICY_H
#define SKEIN_NODE_PROXY_API_PROXY_POLICY_H

#include "node/base/addr.h"
#include "node/base/port_span.h"
#include "proto/objects.pb-c.h"

struct backend;
struct tls_target;

struct proxy_texts {
    const char *const *items;
    size_t count;
};

/* ---- limits ---- */

/* `rateLimit` and `rateLimits` of a valid Route or TcpRoute. */
struct proxy_rate_limits {
    const Skein__RateLimit *single; /* may be NULL */
    Skein__RateLimit *const *items;
    size_t count;
};

/* ---- going upstream ---- */

enum proxy_retry_on {
    PROXY_RETRY_CONNECT = 1, /* nothing was sent */
    PROXY_RETRY_RESET = 2,   /* closed before a byte of the response */
    PROXY_RETRY_TIMEOUT = 4,
    PROXY_RETRY_STATUS = 8,   /* one of statuses */
    PROXY_RETRY_BACKOFF = 16, /* not a cause: retries wait, and may return to an endpoint */
    PROXY_RETRY_BAD_RESPONSE = 32,
    PROXY_RETRY_ANY_METHOD = 64, /* not a cause: every request counts as idempotent */
    PROXY_RETRY_BOUNDS = 128,    /* not a cause: `bounds` apply */
};

struct proxy_retry_bounds {
    uint32_t budget_percent; /* 0: the default */
    uint32_t within_ms;      /* 0: no limit */
};

enum { PROXY_RETRY_STATUSES_MAX = 16 };

struct proxy_retries {
    bool set;          /* else the default's */
    uint32_t attempts; /* further endpoints tried */
    unsigned on;       /* proxy_retry_on bits */
    uint16_t statuses[PROXY_RETRY_STATUSES_MAX];
    uint16_t status_count;
    uint16_t backoff_ms; /* with PROXY_RETRY_BACKOFF */
    uint32_t per_try_ms; /* until the response head; 0: none */
    struct proxy_retry_bounds bounds;
};

/* ---- compression ---- */

enum proxy_coding {
    PROXY_GZIP = 0,
    PROXY_BROTLI,
    PROXY_ZSTD,
    PROXY_IDENTITY, /* no compression */
};

enum { PROXY_CODINGS = PROXY_IDENTITY };

/* ---- together ---- */

/* Of one rule. TCP routes have only the members after `service_count`. */
struct proxy_policy {
    const Skein__RouteSpec *spec;    /* valid; filters are compiled from it. May be NULL. */
    struct backend *const *services; /* as route_services lists them; NULL before the start */
    size_t service_count;
    struct proxy_texts allow_from; /* CIDRs; none: everybody */
    struct proxy_texts deny_from;  /* checked first */
    struct proxy_rate_limits rates;
    uint32_t connections_max; /* exchanges or TCP connections at once; 0: no limit */
    struct proxy_retries retries;
    bool access_log_off;
};

enum { PROXY_COOKIE_NAME_BYTES = 33 };

/* Returns the name of the route's sticky cookie or header, which may be in `storage`, or NULL. */
const char *proxy_sticky_cookie(const char *route, const struct proxy_policy *policy,
                                char storage[PROXY_COOKIE_NAME_BYTES]);

enum proxy_hash_on {
    PROXY_HASH_CLIENT = 0, /* client address */
    PROXY_HASH_HEADER,
    PROXY_HASH_COOKIE,
    PROXY_HASH_QUERY,
    PROXY_HASH_PATH,
    PROXY_HASH_HOST,
};

enum proxy_protocol_version {
    PROXY_PROTOCOL_OFF = 0,
    PROXY_PROTOCOL_V1,
    PROXY_PROTOCOL_V2,
    PROXY_PROTOCOL_HOP, /* V2 as other nodes of the cluster take it (hop_header.h) */
};

/* What a PROXY header of version 2 tells beside addresses; bits. */
enum proxy_tlv {
    PROXY_TLV_TLS = 1 << 0,       /* version, cipher, the client certificate's common name */
    PROXY_TLV_AUTHORITY = 1 << 1, /* the server name that the client asked for by TLS */
};

/* Ejection by what ordinary traffic meets: connect failures, resets, 5xx. */
struct proxy_passive {
    bool consecutive;
    uint32_t failures;            /* in a row, or within the window; 0: off */
    uint32_t window_ms;           /* 10 s */
    uint32_t eject_ms;            /* the first time; doubles up to max_eject_ms */
    uint32_t max_ejected_percent; /* 50 */
    uint32_t max_eject_ms;        /* 0: ten times eject_ms */
    uint8_t on;                   /* the proxy_retry_on bits of the failures that count; 0: all */
    bool probation;
    uint8_t status_count; /* 0: every 5xx */
    uint16_t statuses[PROXY_RETRY_STATUSES_MAX];
};

#define PROXY_POOL_DEFAULT UINT32_MAX /* more than an enum constant may be */

/* How a backend uses its endpoints. */
struct proxy_backend {
    enum balance {
        BALANCE_RANDOM = 0, /* in turn, unless a random rival is less loaded */
        BALANCE_LEAST_CONN,
        BALANCE_ROUND_ROBIN,
        BALANCE_HASH,  /* consistent, by hash_on; Source is PROXY_HASH_CLIENT */
        BALANCE_FIRST, /* the first available endpoint, in the order given */
        BALANCE_ZONE,  /* internal: a set that prefer_zone has split by zone */
    } balance;
    enum proxy_hash_on hash_on;
    const char *hash_name; /* of the header, cookie or query parameter */
    struct proxy_passive passive;
    bool ordered_backups; /* one backup at a time, by weight */
    bool close_on_down;   /* an endpoint that goes down loses its connections */
    bool prefer_zone;     /* see proxy_zones.h; not with BALANCE_HASH or BALANCE_FIRST */
    bool shared_limit;    /* all nodes share the limit per endpoint; see proxy_slots.h */
    bool overflow_to_backups;
    uint16_t full_status;   /* of a request that finds the queue full; 0: the default */
    uint32_t panic_percent; /* below it all endpoints are used; 0: never */
    uint32_t slow_start_ms; /* of an endpoint that is new or came back; 0: none */
    uint32_t connections_per_endpoint_max;      /* exchanges in flight; 0: no limit */
    uint32_t queue_max;                         /* exchanges that may wait for one, per node */
    uint32_t queue_ms;                          /* 0: the rule's or default queue limit */
    enum proxy_protocol_version proxy_protocol; /* sent to endpoints */
    unsigned proxy_tlvs;                        /* with V2: proxy_tlv bits */
    bool http2;                                 /* endpoints speak HTTP/2 */
    bool backup_only_when_down;                 /* a failed connect or an ejection is not enough */
    uint32_t hold_ms;                           /* waitForEndpoint or waitForRestart; 0: off */
    bool waits_for_restart;                     /* hold_ms is the latter */
    uint16_t connect_failure_status;            /* 0: that of the reason */
    bool lenient_responses;                     /* see h1_tidy.h */
    bool sends_continue;                        /* the node responds to Expect: 100-continue */
    uint32_t idle_per_endpoint_max;             /* PROXY_POOL_DEFAULT: the default's */
    uint32_t idle_ms;                           /* 0: learned */
    uint32_t requests_per_connection_max;       /* 0: no limit */
    struct port_span client_ports;              /* see client_port.h; all zero: off */
    /* The headers in which routes pass an identity to these endpoints, each with a newline, or
     * NULL. A final `*` stands for any text, and "*" alone for all headers that HTTP does not need.
     */
    const char *identity_headers;
    struct tls_target *tls; /* endpoints speak TLS, like this; NULL: they do not */
};

#endif
