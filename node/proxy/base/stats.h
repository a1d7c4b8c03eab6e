/*
 * Counters of the data plane: one block per worker, written by that worker, summed by the reader.
 *
 * STAT_TABLE is the one list of names; a row gives the enum value, the Prometheus name, its label
 * and its help text. Rows of one metric stand together.
 */
#ifndef SKEIN_NODE_PROXY_BASE_STATS_H
#define SKEIN_NODE_PROXY_BASE_STATS_H

#include "node/base/buf.h"
#include "node/base/metrics_text.h"
#include "node/http/grpc.h"
#include "node/proxy/base/histogram.h"

/* X(enum, metric, labels, help) */
#define STAT_TABLE(X)                                                                              \
    X(STAT_CLIENT_ACCEPTED, "skein_client_connections_total", "", "Client connections accepted")   \
    X(STAT_CLIENT_REFUSED, "skein_client_connections_refused_total", "",                           \
      "Accepting paused because a connection or file limit was reached")                           \
    X(STAT_CLIENT_LIMITED, "skein_client_connections_limited_total", "",                           \
      "Client connections closed at the connection limit per address")                             \
    X(STAT_CLIENT_SHED, "skein_client_shed_total", "",                                             \
      "Client connections and HTTP/2 streams ended to make room for other clients")                \
    X(STAT_CLIENT_ABORTED, "skein_client_aborts_total", "",                                        \
      "Requests aborted because the client disconnected")                                          \
    X(STAT_REQUESTS, "skein_requests_total", "", "Requests whose head was read")                   \
    X(STAT_TUNNELS, "skein_tunnels_total", "", "Connections upgraded to another protocol")         \
    X(STAT_UPSTREAM_OPENED, "skein_upstream_connections_total", "",                                \
      "Connections opened to endpoints")                                                           \
    X(STAT_UPSTREAM_REUSED, "skein_upstream_reused_total", "",                                     \
      "Requests sent on a pooled connection")                                                      \
    X(STAT_UPSTREAM_STALE, "skein_upstream_stale_total", "",                                       \
      "Pooled connections found dead when they were used")                                         \
    X(STAT_CONNECT_FAILED, "skein_upstream_connect_failures_total", "reason=\"refused\"",          \
      "Failed connects to endpoints")                                                              \
    X(STAT_CONNECT_TIMEOUT, "skein_upstream_connect_failures_total", "reason=\"timeout\"", "")     \
    X(STAT_UPSTREAM_TLS_FULL, "skein_upstream_tls_handshakes_total", "result=\"full\"",            \
      "TLS handshakes with endpoints")                                                             \
    X(STAT_UPSTREAM_TLS_RESUMED, "skein_upstream_tls_handshakes_total", "result=\"resumed\"", "")  \
    X(STAT_UPSTREAM_TLS_FAILED, "skein_upstream_tls_handshakes_total", "result=\"failed\"", "")    \
    X(STAT_UTLS_UNTRUSTED, "skein_upstream_tls_failures_total", "reason=\"certificate_invalid\"",  \
      "TLS handshakes with endpoints that failed, by reason")                                      \
    X(STAT_UTLS_NAME, "skein_upstream_tls_failures_total", "reason=\"certificate_name\"", "")      \
    X(STAT_UTLS_EXPIRED, "skein_upstream_tls_failures_total", "reason=\"certificate_expired\"",    \
      "")                                                                                          \
    X(STAT_UTLS_VERSION, "skein_upstream_tls_failures_total", "reason=\"no_shared_version\"", "")  \
    X(STAT_UTLS_CIPHER, "skein_upstream_tls_failures_total", "reason=\"no_shared_cipher\"", "")    \
    X(STAT_UTLS_ALERT, "skein_upstream_tls_failures_total", "reason=\"endpoint_alert\"", "")       \
    X(STAT_UTLS_CLOSED, "skein_upstream_tls_failures_total", "reason=\"endpoint_closed\"", "")     \
    X(STAT_UTLS_TIMEOUT, "skein_upstream_tls_failures_total", "reason=\"timeout\"", "")            \
    X(STAT_UTLS_PROTOCOL, "skein_upstream_tls_failures_total", "reason=\"protocol\"", "")          \
    X(STAT_UTLS_INTERNAL, "skein_upstream_tls_failures_total", "reason=\"internal\"", "")          \
    X(STAT_RETRIES, "skein_retries_total", "", "Request retries")                                  \
    X(STAT_RESPONSE_CUT, "skein_responses_cut_total", "", "Responses aborted before their end")    \
    X(STAT_TCP_ACCEPTED, "skein_tcp_connections_total", "", "Connections accepted for TCP routes") \
    X(STAT_TCP_DENIED, "skein_tcp_connections_refused_total", "reason=\"denied\"",                 \
      "Connections to TCP routes that were refused")                                               \
    X(STAT_TCP_LIMITED, "skein_tcp_connections_refused_total", "reason=\"limited\"", "")           \
    X(STAT_TCP_UNAVAILABLE, "skein_tcp_connections_refused_total", "reason=\"unavailable\"", "")   \
    X(STAT_TCP_BYTES_IN, "skein_tcp_bytes_total", "direction=\"in\"",                              \
      "Bytes of TCP routes, from clients and to them")                                             \
    X(STAT_TCP_BYTES_OUT, "skein_tcp_bytes_total", "direction=\"out\"", "")                        \
    X(STAT_UDP_FLOWS, "skein_udp_flows_total", "", "Flows opened for UDP routes")                  \
    X(STAT_UDP_EVICTED, "skein_udp_flows_evicted_total", "",                                       \
      "UDP flows ended to make room for others")                                                   \
    X(STAT_UDP_DATAGRAMS_IN, "skein_udp_datagrams_total", "direction=\"in\"",                      \
      "Datagrams of UDP routes, from clients and to them")                                         \
    X(STAT_UDP_DATAGRAMS_OUT, "skein_udp_datagrams_total", "direction=\"out\"", "")                \
    X(STAT_UDP_BYTES_IN, "skein_udp_bytes_total", "direction=\"in\"",                              \
      "Bytes of UDP routes, from clients and to them")                                             \
    X(STAT_UDP_BYTES_OUT, "skein_udp_bytes_total", "direction=\"out\"", "")                        \
    X(STAT_UDP_DENIED, "skein_udp_datagrams_dropped_total", "reason=\"denied\"",                   \
      "Datagrams of UDP routes that were dropped")                                                 \
    X(STAT_UDP_LIMITED, "skein_udp_datagrams_dropped_total", "reason=\"limited\"", "")             \
    X(STAT_UDP_FULL, "skein_udp_datagrams_dropped_total", "reason=\"full\"", "")                   \
    X(STAT_UDP_UNAVAILABLE, "skein_udp_datagrams_dropped_total", "reason=\"unavailable\"", "")     \
    X(STAT_UDP_LOOP, "skein_udp_datagrams_dropped_total", "reason=\"loop\"", "")                   \
    X(STAT_UDP_UNSENT, "skein_udp_datagrams_dropped_total", "reason=\"send_failed\"", "")          \
    X(STAT_DATAGRAM_REFUSED, "skein_datagram_send_failures_total", "",                             \
      "Datagrams to clients and other nodes that the kernel refused")                              \
    X(STAT_PROXY_HEADER_FAULT, "skein_proxy_header_faults_total", "",                              \
      "Connections closed because their PROXY header was missing, malformed or late")              \
    X(STAT_PEER_DENIED, "skein_peers_denied_total", "",                                            \
      "Connections that allowPeers or denyPeers of a Listener or TcpRoute refused")                \
    X(STAT_CLIENT_BANNED, "skein_clients_blocked_total", "reason=\"banned\"",                      \
      "Requests, connections and datagrams refused or ended by a ban or Settings.denyFrom")        \
    X(STAT_CLIENT_DENIED, "skein_clients_blocked_total", "reason=\"denied\"", "")                  \
    X(STAT_HOP_HEADER, "skein_hop_faults_total", "reason=\"header\"",                              \
      "Connections and requests on the port between nodes that were refused")                      \
    X(STAT_HOP_PROOF, "skein_hop_faults_total", "reason=\"proof\"", "")                            \
    X(STAT_HOP_TIME, "skein_hop_faults_total", "reason=\"time\"", "")                              \
    X(STAT_HOP_PORT, "skein_hop_faults_total", "reason=\"port\"", "")                              \
    X(STAT_HOP_NOTE, "skein_hop_faults_total", "reason=\"note\"", "")                              \
    X(STAT_HOP_HANDSHAKE, "skein_hop_faults_total", "reason=\"handshake\"", "")                    \
    X(STAT_HOP_ENCRYPTED, "skein_hop_connections_total", "encrypted=\"true\"",                     \
      "Connections from other nodes that carry plain HTTP or TCP traffic")                         \
    X(STAT_HOP_PLAINTEXT, "skein_hop_connections_total", "encrypted=\"false\"", "")                \
    X(STAT_TLS_FULL, "skein_tls_handshakes_total", "result=\"full\"",                              \
      "TLS handshakes with clients")                                                               \
    X(STAT_TLS_RESUMED, "skein_tls_handshakes_total", "result=\"resumed\"", "")                    \
    X(STAT_TLS_FAILED, "skein_tls_handshakes_total", "result=\"failed\"", "")                      \
    X(STAT_TLS_PAUSED, "skein_tls_handshake_pauses_total", "",                                     \
      "Times that accepting paused at limits.handshakes")                                          \
    X(STAT_TLS_OFFLOADED, "skein_tls_handshakes_offloaded_total", "",                              \
      "ClientHellos that a worker's low-priority handshake thread processed")                      \
    X(STAT_TLS_STARVED, "skein_tls_handshake_takeovers_total", "",                                 \
      "Times that a worker took over because its handshake thread got too little CPU time")        \
    X(STAT_TLS_HELLO_FAULT, "skein_tls_hello_faults_total", "reason=\"malformed\"",                \
      "Connections on TLS listeners that ended before a handshake")                                \
    X(STAT_TLS_HELLO_NONE, "skein_tls_hello_faults_total", "reason=\"empty\"", "")                 \
    X(STAT_TLS_HELLO_LATE, "skein_tls_hello_faults_total", "reason=\"timeout\"", "")               \
    X(STAT_TLS_HELLO_HTTP, "skein_tls_hello_faults_total", "reason=\"plain_http\"", "")            \
    X(STAT_TLS_NAME_UNKNOWN, "skein_tls_hello_faults_total", "reason=\"unknown_name\"", "")        \
    X(STAT_H2_CONNECTIONS, "skein_http2_connections_total", "",                                    \
      "HTTP/2 client connections accepted")                                                        \
    X(STAT_COMPRESSED_GZIP, "skein_compression_responses_total", "encoding=\"gzip\"",              \
      "Responses that this node compressed")                                                       \
    X(STAT_COMPRESSED_BROTLI, "skein_compression_responses_total", "encoding=\"br\"", "")          \
    X(STAT_COMPRESSED_ZSTD, "skein_compression_responses_total", "encoding=\"zstd\"", "")          \
    X(STAT_COMPRESSION_IN, "skein_compression_input_bytes_total", "",                              \
      "Response bytes before compression")                                                         \
    X(STAT_COMPRESSION_OUT, "skein_compression_output_bytes_total", "",                            \
      "Response bytes after compression")                                                          \
    X(STAT_COMPRESSION_SKIPPED, "skein_compression_skipped_total", "",                             \
      "Responses sent uncompressed because all encoders were in use")                              \
    X(STAT_FALLBACKS, "skein_fallback_requests_total", "",                                         \
      "Requests that went to the fallback Backend of their route.")                                \
    X(STAT_PASSWORD_HASHES, "skein_auth_password_hashes_total", "",                                \
      "Password hashes computed for basic authentication")                                         \
    X(STAT_JWKS_FETCHED, "skein_auth_jwks_fetches_total", "result=\"ok\"",                         \
      "Requests for JSON Web Key Sets")                                                            \
    X(STAT_JWKS_FAILED, "skein_auth_jwks_fetches_total", "result=\"failed\"", "")                  \
    X(STAT_MIRROR_COMPLETED, "skein_mirror_requests_total", "result=\"completed\"",                \
      "Copies of requests for mirrors")                                                            \
    X(STAT_MIRROR_FAILED, "skein_mirror_requests_total", "result=\"failed\"", "")                  \
    X(STAT_MIRROR_DROPPED, "skein_mirror_requests_total", "result=\"dropped\"", "")                \
    X(STAT_WAF_PASSED, "skein_waf_requests_total", "result=\"passed\"",                            \
      "Requests on routes with a WAF, by result")                                                  \
    X(STAT_WAF_BLOCKED, "skein_waf_requests_total", "result=\"blocked\"", "")                      \
    X(STAT_WAF_DETECTED, "skein_waf_requests_total", "result=\"detected\"", "")                    \
    X(STAT_WAF_REFUSED, "skein_waf_requests_total", "result=\"refused\"", "")                      \
    X(STAT_WAF_FAILED, "skein_waf_requests_total", "result=\"failed\"", "")                        \
    X(STAT_WAF_UNCHECKED, "skein_waf_requests_total", "result=\"unchecked\"", "")                  \
    X(STAT_WAF_TIMEOUT, "skein_waf_failures_total", "reason=\"timeout\"",                          \
      "Requests that got no verdict from a WAF, by reason")                                        \
    X(STAT_WAF_UNREACHABLE, "skein_waf_failures_total", "reason=\"unreachable\"", "")              \
    X(STAT_WAF_OVERLOADED, "skein_waf_failures_total", "reason=\"overloaded\"", "")                \
    X(STAT_WAF_BAD_VERDICT, "skein_waf_failures_total", "reason=\"bad_verdict\"", "")              \
    X(STAT_WAF_NO_MEMORY, "skein_waf_failures_total", "reason=\"memory\"", "")                     \
    X(STAT_WAF_PARTIAL, "skein_waf_partial_checks_total", "",                                      \
      "WAF checks that did not include the whole request body")                                    \
    X(STAT_CACHE_HIT, "skein_cache_requests_total", "result=\"hit\"",                              \
      "Requests on routes with a cache, by result")                                                \
    X(STAT_CACHE_STALE, "skein_cache_requests_total", "result=\"stale\"", "")                      \
    X(STAT_CACHE_REVALIDATED, "skein_cache_requests_total", "result=\"revalidated\"", "")          \
    X(STAT_CACHE_MISS, "skein_cache_requests_total", "result=\"miss\"", "")                        \
    X(STAT_CACHE_BYPASS, "skein_cache_requests_total", "result=\"bypass\"", "")                    \
    X(STAT_CACHE_COLLAPSED, "skein_cache_collapsed_requests_total", "",                            \
      "Hits that waited for the response to a concurrent miss")                                    \
    X(STAT_CACHE_LOCK_TIMEOUT, "skein_cache_lock_timeouts_total", "",                              \
      "Requests that went to an endpoint after waiting for cache.lockTimeout")                     \
    X(STAT_CACHE_BACKGROUND, "skein_cache_background_fetches_total", "",                           \
      "Requests that the cache sent to an endpoint without a client")                              \
    X(STAT_H3_CONNECTIONS, "skein_http3_connections_total", "",                                    \
      "HTTP/3 client connections established")                                                     \
    X(STAT_H3_FAULT, "skein_http3_faults_total", "reason=\"protocol\"",                            \
      "HTTP/3 connections closed for an error or a limit")                                         \
    X(STAT_H3_FLOOD, "skein_http3_faults_total", "reason=\"flood\"", "")                           \
    X(STAT_H3_MEMORY, "skein_http3_faults_total", "reason=\"memory\"", "")                         \
    X(STAT_H3_ASSERTION, "skein_http3_faults_total", "reason=\"assertion\"", "")                   \
    X(STAT_H3_RESET_CLIENT, "skein_http3_resets_total", "reason=\"client\"",                       \
      "HTTP/3 streams that ended early")                                                           \
    X(STAT_H3_RESET_FAULT, "skein_http3_resets_total", "reason=\"protocol\"", "")                  \
    X(STAT_H3_RESET_REFUSED, "skein_http3_resets_total", "reason=\"refused\"", "")                 \
    X(STAT_H3_RESET_LATE, "skein_http3_resets_total", "reason=\"stalled\"", "")                    \
    X(STAT_H3_RESET_CUT, "skein_http3_resets_total", "reason=\"response_cut\"", "")                \
    X(STAT_QUIC_RETRIES, "skein_quic_retries_total", "",                                           \
      "Retry packets sent to validate a client's address")                                         \
    X(STAT_QUIC_MIGRATIONS, "skein_quic_migrations_total", "",                                     \
      "New client addresses that QUIC connections have validated")                                 \
    X(STAT_H2_FAULT, "skein_http2_faults_total", "reason=\"protocol\"",                            \
      "HTTP/2 connections closed for a client's protocol error or flood")                          \
    X(STAT_H2_FLOOD, "skein_http2_faults_total", "reason=\"flood\"", "")                           \
    X(STAT_H2_RESET_CLIENT, "skein_http2_resets_total", "reason=\"client\"",                       \
      "HTTP/2 streams that ended early")                                                           \
    X(STAT_H2_RESET_FAULT, "skein_http2_resets_total", "reason=\"protocol\"", "")                  \
    X(STAT_H2_RESET_REFUSED, "skein_http2_resets_total", "reason=\"refused\"", "")                 \
    X(STAT_H2_RESET_LATE, "skein_http2_resets_total", "reason=\"stalled\"", "")                    \
    X(STAT_H2_RESET_CUT, "skein_http2_resets_total", "reason=\"response_cut\"", "")

enum stat_id {
#define X(name, metric, labels, help) name,
    STAT_TABLE(X)
#undef X
        STAT_COUNT
};

/* Why Skein itself answered; X(enum, status, label, text for people) */
#define REASON_TABLE(X)                                                                            \
    X(REASON_NONE, 0, "none", "")                                                                  \
    X(REASON_OPTIONS, 200, "options", "An OPTIONS request that goes no further")                   \
    X(REASON_ACME_CHALLENGE, 200, "acme_challenge", "The request is for an ACME challenge")        \
    X(REASON_FIXED_RESPONSE, 200, "fixed_response", "The route has a fixed response")              \
    X(REASON_PURGED, 200, "purged", "The responses were purged from the cache")                    \
    X(REASON_PREFLIGHT, 204, "preflight", "A CORS preflight request")                              \
    X(REASON_REDIRECT, 302, "redirect", "The resource is at another address")                      \
    X(REASON_BAD_REQUEST, 400, "bad_request", "The request is malformed")                          \
    X(REASON_EMPTY, 400, "empty", "The connection ended without a request")                        \
    X(REASON_BAD_PATH, 400, "bad_path", "The request target is not acceptable")                    \
    X(REASON_BAD_HOST, 400, "bad_host", "The Host header is missing or malformed")                 \
    X(REASON_BAD_FRAMING, 400, "bad_framing", "The message framing is ambiguous or malformed")     \
    X(REASON_UNAUTHORIZED, 401, "unauthorized", "The request is not authorized")                   \
    X(REASON_INSUFFICIENT_SCOPE, 403, "insufficient_scope",                                        \
      "The token does not grant this access")                                                      \
    X(REASON_AMBIGUOUS_PATH, 403, "ambiguous_path",                                                \
      "The path is another spelling of a protected path")                                          \
    X(REASON_DENIED, 403, "denied", "Access from this address is not allowed")                     \
    X(REASON_BANNED, 403, "banned", "This address is banned")                                      \
    X(REASON_CLIENT_CERTIFICATE, 403, "client_certificate",                                        \
      "A client certificate that this route accepts is needed")                                    \
    X(REASON_WAF_BLOCKED, 403, "waf_blocked", "The web application firewall blocked the request")  \
    X(REASON_NO_ROUTE, 404, "no_route", "No route matches this host and path")                     \
    X(REASON_CONNECT_METHOD, 405, "connect_method", "CONNECT is not supported")                    \
    X(REASON_TRACE_METHOD, 405, "trace_method", "TRACE is not supported")                          \
    X(REASON_DENIED_METHOD, 405, "denied_method", "This route does not allow the method")          \
    X(REASON_CLIENT_TIMEOUT, 408, "client_timeout", "The request did not arrive in time")          \
    X(REASON_BODY_TOO_BIG, 413, "body_too_big", "The request body is above the limit")             \
    X(REASON_URI_TOO_LONG, 414, "uri_too_long", "The request target is above the limit")           \
    X(REASON_WAF_ENCODING, 415, "waf_encoding", "A compressed request body cannot be inspected")   \
    X(REASON_EXPECTATION, 417, "expectation", "The Expect header is not supported")                \
    X(REASON_RATE_LIMITED, 429, "rate_limited", "There were too many requests; try again later")   \
    X(REASON_TOO_MANY, 429, "too_many_at_once", "There are too many concurrent requests")          \
    X(REASON_MISDIRECTED, 421, "misdirected", "This host is not served on this connection")        \
    X(REASON_WRONG_NODE, 421, "wrong_node", "Another node of the cluster serves this host")        \
    X(REASON_HEADERS_TOO_BIG, 431, "headers_too_big", "The request headers are above the limit")   \
    X(REASON_CLOSED, 444, "closed", "The route closes the connection without a response")          \
    X(REASON_MATCH_LIMIT, 500, "match_limit", "Matching the request to a route exceeded a limit")  \
    X(REASON_INTERCEPTED, 500, "intercepted", "The request could not be served")                   \
    X(REASON_NOT_IMPLEMENTED, 501, "not_implemented", "This transfer coding is not supported")     \
    X(REASON_CONNECT_FAILED, 502, "connect_failed", "No endpoint accepted a connection")           \
    X(REASON_ENDPOINT_TLS, 502, "endpoint_tls", "No endpoint could be reached over TLS")           \
    X(REASON_ENDPOINT_CERTIFICATE, 502, "endpoint_certificate",                                    \
      "The endpoint's certificate was not accepted")                                               \
    X(REASON_BAD_RESPONSE, 502, "bad_response", "The endpoint's response is malformed")            \
    X(REASON_UPSTREAM_CLOSED, 502, "upstream_closed",                                              \
      "The endpoint closed the connection without a response")                                     \
    X(REASON_NO_ENDPOINT, 503, "no_endpoint", "No endpoint is available for this route")           \
    X(REASON_QUEUE_FULL, 503, "queue_full", "All endpoints are busy and the queue is full")        \
    X(REASON_QUEUE_TIMEOUT, 503, "queue_timeout", "The request timed out waiting for an endpoint") \
    X(REASON_LOOP, 508, "loop", "The request passed through this router too many times")           \
    X(REASON_ROUTE_FULL, 503, "route_full", "This route is at its limit of concurrent requests")   \
    X(REASON_ROUTE_BLOCKED, 503, "route_blocked", "This route is temporarily blocked")             \
    X(REASON_NODE_STALE, 503, "node_stale", "This node cannot follow its configuration now")       \
    X(REASON_AUTH_UNAVAILABLE, 503, "auth_unavailable", "The credentials cannot be checked now")   \
    X(REASON_WAF_UNAVAILABLE, 503, "waf_unavailable",                                              \
      "The web application firewall cannot inspect the request now")                               \
    X(REASON_BUFFER_FULL, 503, "buffer_full", "There is no room to buffer the request body")       \
    X(REASON_OVERLOAD, 503, "overload", "This node is out of resources")                           \
    X(REASON_CONNECT_TIMEOUT, 504, "connect_timeout", "No endpoint accepted a connection in time") \
    X(REASON_SERVER_TIMEOUT, 504, "server_timeout", "The endpoint did not respond in time")        \
    X(REASON_REQUEST_TIMEOUT, 504, "request_timeout", "The request timed out")                     \
    X(REASON_NOT_CACHED, 504, "not_cached", "The cache has no response for only-if-cached")        \
    X(REASON_BAD_VERSION, 505, "bad_version", "This HTTP version is not supported")

enum reason {
#define X(name, status, label, text) name,
    REASON_TABLE(X)
#undef X
        REASON_COUNT
};

struct reason_row {
    uint16_t status;
    const char *label;
    const char *text;
};
const struct reason_row *reason_row(enum reason reason);

/* What flows through a route, a backend or an endpoint; index 0 of responses: none was complete. */
struct traffic {
    struct counter responses[6]; /* by first digit of the status */
    struct counter bytes_in;     /* request bodies */
    struct counter bytes_out;    /* response bodies */
};

struct stats {
    struct counter values[STAT_COUNT];
    struct counter answered[REASON_COUNT]; /* by Skein itself */
    struct counter responses[6];           /* sent to clients, by class */
    struct counter bytes_in;
    struct counter bytes_out;
    struct histogram duration; /* of exchanges */
    struct counter clients;    /* open now */
    struct counter upstreams;  /* open now, idle included */
    struct counter tunnels;    /* open now */
    struct counter udp_flows;  /* open now */
    struct counter h2_clients; /* open now, that speak HTTP/2 */
    struct counter h2_streams; /* open now */
    struct counter h3_clients;
    struct counter h3_streams;

    struct counter oldest_stream_ms; /* see thread.h; 0: not surveyed yet */
    struct counter grpc_calls[GRPC_STATUS_COUNT];
    struct counter buffered_bytes;       /* see body_budget.h */
    struct counter refused_certificates; /* the part of STAT_TLS_FAILED that clientAuth caused */
};

static inline void stat_add(struct stats *stats, enum stat_id stat, uint64_t n)
{
    counter_add(&stats->values[stat], n);
}

/* The sum of the workers' blocks as Prometheus text. */
void stats_format(struct stats *const *blocks, size_t count, struct buf *out);

/* code="2xx" and so on, by index of traffic.responses. */
extern const char *const traffic_classes[6];

/* One more exchange. Thread: the one that writes. */
static inline void traffic_count(struct traffic *traffic, size_t klass, uint64_t bytes_in,
                                 uint64_t bytes_out)
{
    counter_add(&traffic->responses[klass], 1);
    counter_add(&traffic->bytes_in, bytes_in);
    counter_add(&traffic->bytes_out, bytes_out);
}

/* sum += part; the caller owns sum. */
void traffic_merge(struct traffic *sum, const struct traffic *part);

/* ---- Passes the data plane's histograms to the Prometheus writer ---- */

/* _bucket, _sum and _count. */
void text_histogram(struct buf *out, const char *metric, const struct buf *labels,
                    const struct histogram *histogram);

#endif
