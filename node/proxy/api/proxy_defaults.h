/*
 * Timeouts and the cluster-wide defaults of the data plane. Part of proxy.h.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_DEFAULTS_H
#define SKEIN_NODE_PROXY_API_PROXY_DEFAULTS_H

#include "node/proxy/api/proxy_policy.h"
#include "node/proxy/api/proxy_tls.h"

/* Milliseconds; 0 means "the default of proxy_defaults". */
struct proxy_timeouts {
    uint32_t connect_ms;       /* one connect attempt */
    uint32_t client_ms;        /* no progress on the client's side */
    uint32_t server_ms;        /* no progress on the endpoint's side */
    uint32_t tunnel_ms;        /* no traffic either way after an upgrade */
    uint32_t client_header_ms; /* whole request head, from its first byte or the accept */
    uint32_t keepalive_ms;     /* idle client connection between requests */
    uint32_t request_ms;       /* whole exchange; 0 here and in the defaults: no limit */
    uint32_t queue_ms;         /* waiting for a free endpoint */
    uint32_t client_fin_ms;    /* half-closed by the client */
    uint32_t server_fin_ms;    /* half-closed by the endpoint */
};

enum forwarded_policy {
    FORWARDED_APPEND = 0,
    FORWARDED_REPLACE,
    FORWARDED_IF_NONE,
    FORWARDED_NEVER,
    FORWARDED_TRUSTED, /* only in a proxy_rule */
};

enum dot_segments {
    DOT_SEGMENTS_REFUSE = 0, /* 400 */
    DOT_SEGMENTS_REMOVE,
    DOT_SEGMENTS_KEEP,
};

/* Cluster-wide defaults, as Settings gives them. All fields set. */
struct proxy_defaults {
    /* The access log; unset: as proxy_config says. */
    enum proxy_access { PROXY_ACCESS_UNSET = 0, PROXY_ACCESS_OFF, PROXY_ACCESS_ON } access;
    enum proxy_access_format {
        PROXY_ACCESS_FORMAT_UNSET = 0,
        PROXY_ACCESS_JSON,
        PROXY_ACCESS_COMBINED,
    } access_format;
    bool access_empty_requests; /* also connections that asked for nothing */
    /* 5 s, 30 s, 30 s, 1 h, 10 s, 300 s, none, 5 s, 1 s, 1 s unless configured */
    struct proxy_timeouts timeouts;
    enum forwarded_policy forwarded;
    bool appends_for_proxies; /* `forwarded` applies only to peers that are not trusted */
    enum dot_segments dot_segments;
    uint32_t header_bytes_max;      /* 32768 */
    uint32_t header_count_max;      /* 128 */
    uint32_t h2_streams_max;        /* per client connection; 0: 100 */
    uint32_t uri_bytes_max;         /* 8192: above it 414 */
    uint64_t body_bytes_max;        /* 0: unlimited; above it 413 */
    uint32_t retries_max;           /* further endpoints tried after a failed connect: 2 */
    uint32_t idle_per_endpoint_max; /* pooled upstream connections per worker and endpoint: 1024 */
    struct proxy_retries retries;   /* set: instead of retries_max */
    bool continue_closed; /* go on with an exchange whose client sends no more (closedClient) */
    bool client_timeout_unset; /* so it does not limit the pauses of streams */
    bool server_timeout_unset;
    bool ignore_empty;       /* close silently when a connection ends without a request */
    bool encrypt_forwarding; /* plain HTTP and TCP reach other nodes over TLS */
    bool http1_only;         /* clients are not served by HTTP/2 */
    bool http3;              /* HTTPS listeners also serve QUIC */
    uint32_t connections_per_client_max; /* 0: no limit */
    uint32_t connection_age_ms;          /* 0: no limit */
    const Skein__SettingsSpec *spec;     /* filters are compiled from it; may be NULL */
};

#endif
