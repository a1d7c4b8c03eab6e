/*
 * The data plane as the control thread sees it.
 *
 * node/app compiles objects into the plain structures below; workers see a change at their next
 * request. An endpoint change costs O(endpoints of that backend), a host change O(rules of that
 * host), never more, and no connection is touched whose route still exists.
 *
 * Life: proxy_start, the first configuration, proxy_serve, changes, proxy_drain, proxy_free.
 * Thread: every function is for the control thread, between proxy_start and proxy_free, unless it
 * says otherwise. Workers are threads of this unit. All strings are copied.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_H
#define SKEIN_NODE_PROXY_API_PROXY_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/endpoint_addr.h"
#include "node/base/errors.h"
#include "node/proxy/api/proxy_defaults.h"
#include "node/proxy/api/proxy_listener.h"
#include "node/proxy/api/proxy_match.h"
#include "node/proxy/api/proxy_policy.h"
#include "node/proxy/api/proxy_tls.h"
#include "node/proxy/tcp/proxy_tcp.h"

enum {
    PROXY_WORKERS_MAX = 64,
    PROXY_TARGETS_MAX = 32, /* backends of one rule */
    PROXY_WEIGHT_MAX = 256,
    PROXY_HOST_MAX = 255, /* bytes of a host's name, "*." included */
};

struct proxy;
struct backend;
struct h1_head;

enum { PROXY_HOP_KEYS_MAX = 8, PROXY_HOP_KEY_BYTES = 32 };

/* Where other nodes hand over what this one owns (tcp_int.h). */
struct proxy_hop {
    struct addr listen;
    struct addr advertise; /* what the others connect to; port 0: that of the listener */
    const uint8_t *keys; /* of the cluster, for this, one behind the other; the first one is used */
    size_t key_count;    /* 1..PROXY_HOP_KEYS_MAX */
    void (*wished)(void *ctx); /* proxy_take_wish has something; any thread, at once */
    void *ctx;
};

/* A host ("*.example.com" too), or a port of a TcpRoute, that is to be served here although others
 * own it. */
struct proxy_wish {
    char host[PROXY_HOST_MAX + 1]; /* "": a port */
    uint16_t port;
    uint16_t is_udp; /* the port is a UdpRoute's; no bool, so that the struct has no padding */
};

/* Who holds a copy of each listening socket, so that it outlives a restart. `type` is SOCK_STREAM
 * or SOCK_DGRAM. Control thread. */
struct proxy_keeper {
    /* NULL: nobody. `is_of_range`: this is the only socket of a port in a range. */
    void (*opened)(void *arg, const struct addr *addr, int type, int fd, bool is_of_range);
    void (*closed)(void *arg, const struct addr *addr, int type); /* for good */
    void *arg;
};

struct proxy_config {
    const struct addr *http; /* listening addresses */
    size_t http_count;
    const struct addr *https; /* where clients speak TLS; behind http in proxy_listen_addr */
    size_t https_count;
    const char *tls_key_log; /* NSS key log file for debugging; NULL: none */
    const struct addr *tcp;  /* where ports of TCP routes open; their own ports are not looked at */
    size_t tcp_count;        /* 0: nowhere */
    const struct proxy_hop *hop; /* NULL: nothing is taken from other nodes, or given to them */
    struct inherited *inherited; /* sockets of a service manager, found by address; outlives the
                                  * data plane; NULL: none */
    struct proxy_keeper keeper;
    struct proxy_texts proxy_trusted;  /* CIDRs whose connections begin with a PROXY header */
    const uint16_t (*public_ports)[2]; /* pairs of a local port and the port that clients use */
    size_t public_port_count;
    uint32_t workers;         /* 0: one per CPU */
    uint64_t connections_max; /* of the node; 0: from the file limit */
    const char *node_name;    /* for Via-like and log fields */
    const char *spool_folder; /* for large request bodies; NULL: they are refused */
    const char *access_log;   /* "off" (stdout, once it is on), "stdout" or a path */
    bool access_combined;     /* else JSON */
    struct proxy_defaults defaults;
};

enum path_type {
    PATH_PREFIX = 0, /* by whole segments: /a covers /a and /a/x, not /ab; "" and "/" cover all */
    PATH_EXACT,
    PATH_STRING_PREFIX, /* this type and the next need proxy_rule.match */
    PATH_REGEX,
};

struct proxy_target {
    struct backend *backend; /* the rule takes a reference of its own */
    uint32_t weight;         /* 0..PROXY_WEIGHT_MAX */
    bool keeps_share;        /* other targets do not take its connections */
};

/* Traffic of one shard that goes to its owners, and its counters (forwarding.h). */
struct proxy_forward;

/* What a non-owner needs from the routes of a host to identify clients and users as owners do. */
struct proxy_names {
    const struct route_name *items; /* "" is any name */
    size_t count;
    const struct proxy_rule *selectors; /* of all routes, if any of them has a clientAddress */
    size_t selector_count;
};

/* One route as its host serves it. Precedence: exact, then longest prefix, then position. */
struct proxy_rule {
    const char *route; /* "namespace/name", for metrics and logs */
    const char *path;  /* canonical: unreserved escapes decoded, no dot segments */
    enum path_type path_type;
    const struct proxy_match *match; /* NULL: the path alone decides */
    const struct proxy_target *targets;
    size_t target_count;
    struct proxy_timeouts timeouts;
    bool forwarded_set; /* else the default policy */
    enum forwarded_policy forwarded;
    const struct proxy_policy *policy; /* NULL: asks for nothing */
    struct proxy_rule_tls tls;
    /* Set: other nodes own the host. The one target is of their addresses, with
     * PROXY_PROTOCOL_HOP; policy and forwarded mean nothing, and of tls only PASSTHROUGH does: TLS
     * clients are handed over by their server name. The rule takes a reference. */
    struct proxy_forward *forward;
    bool forward_refuse; /* clients are told that this is the wrong node */
    /* With forward, PROXY_EXPOSED_DIRECTLY serves on demand without trying an owner. */
    enum proxy_exposure exposure;
    /* With forward: the owners' identity headers and credentials, which the access log omits. */
    struct proxy_names forward_identity;
    uint64_t crash_subject; /* for a crash while the rule is compiled; 0: that of the caller */
};

enum { PROXY_TOKEN_BYTES = 12 };

enum proxy_locality { LOCALITY_UNKNOWN = 0, LOCALITY_SAME_ZONE, LOCALITY_OTHER_ZONE };

struct proxy_endpoint {
    struct endpoint_addr addr;
    uint32_t weight; /* 0: only holders of its sticky cookie */
    bool draining;   /* the same; what it has completes */
    bool backup;     /* used only when no other endpoint can be */
    bool down;       /* the initial health of a new address; backend_health changes it */
    bool pending;    /* with down: it only awaits its first verdict */
    enum proxy_locality locality; /* of an owner, for the counters of forwarded traffic */
    uint64_t zone;                /* for prefer_zone; 0: none */
    /* What stands for it in sticky cookies: the same on every node, not to be guessed. */
    uint8_t token[PROXY_TOKEN_BYTES];
    /* Taken as well, while a key is being changed; all zero: none. */
    uint8_t old_token[PROXY_TOKEN_BYTES];
};

/* What checks found. */
enum proxy_health {
    PROXY_HEALTH_UNKNOWN = 0, /* taken as up */
    PROXY_HEALTH_UP,
    PROXY_HEALTH_DOWN,
    PROXY_HEALTH_PENDING, /* only for backend_health: taken as down, but keeps its connections */
};

/* Open listeners. Every failure leaves nothing behind; a port in use is RC_BUSY and
 * the text names the address. */
MUST_CHECK int proxy_start(const struct proxy_config *config, struct proxy **ret_proxy,
                           struct err_info *err);

/* Start the workers, once the first configuration is in: until then connections wait in the kernel,
 * so that none meets an empty table. RC_IO: no threads; only proxy_free is legal. */
MUST_CHECK int proxy_serve(struct proxy *proxy, struct err_info *err);

/* The address that listener idx got (for port 0). */
void proxy_listen_addr(const struct proxy *proxy, size_t idx, struct addr *ret_addr);

/* Of the first listener for TLS; 0: there is none. */
uint16_t proxy_https_port(const struct proxy *proxy);

/* Where other nodes connect to, with the listener's real port; unset: there is no hop. */
void proxy_hop_addr(const struct proxy *proxy, struct addr *ret_addr);

/* Aborts the connections to a lost node, and retries requests where that is safe. `inbound`: also
 * the forwarded connections that come from its IP address. Control thread. */
void proxy_abort_node(struct proxy *proxy, const struct addr *data_addr, bool inbound);

/* The caller owns one reference. NULL is accepted by unref. */
struct proxy_forward *proxy_forward_new(struct proxy *proxy, const char *shard);
void proxy_forward_unref(struct proxy_forward *forward);

/* Of all shards: what was handed to others so far, and how much there was in all. */
void proxy_forward_share(const struct proxy *proxy, uint64_t *ret_forwarded, uint64_t *ret_all);

/* The oldest wish of the workers; false: there is none. Answer it when its host or port is in the
 * data plane, or will not be: then who waits is served, or refused. */
bool proxy_take_wish(struct proxy *proxy, struct proxy_wish *ret_wish);
void proxy_answer_wish(struct proxy *proxy, const struct proxy_wish *wish, bool served);

/* New defaults for requests that start after it. */
void proxy_set_defaults(struct proxy *proxy, const struct proxy_defaults *defaults);

/* The same for connections that come after it. Before proxy_serve where there are TLS listeners. */
void proxy_set_tls(struct proxy *proxy, const struct proxy_tls *tls);

/* Keys of session tickets from now on; a reference is taken. NULL: no tickets. */
void proxy_set_tickets(struct proxy *proxy, struct ticket_ring *ring);

/* Other keys between nodes from now on, as in struct proxy_hop. Copied. Control thread. */
void proxy_set_hop_keys(struct proxy *proxy, const uint8_t *keys, size_t count);

/* A backend with no endpoints (every request to it is answered 503 until it has some). The caller
 * owns one reference. */
struct backend *backend_new(struct proxy *proxy, const char *name);
void backend_unref(struct proxy *proxy, struct backend *backend); /* NULL is accepted */

/* Replace policy and endpoints. Live state of an endpoint whose address stays is kept. RC_TOO_BIG.
 */
MUST_CHECK int backend_set(struct proxy *proxy, struct backend *backend,
                           const struct proxy_backend *policy,
                           const struct proxy_endpoint *endpoints, size_t count,
                           struct err_info *err);

/* What active checks found of an endpoint; kept over changes of the backend while the address
 * stays. An address that the backend does not have is ignored. */
void backend_health(struct proxy *proxy, struct backend *backend, const struct endpoint_addr *addr,
                    enum proxy_health health);

/* When traffic of this node to an endpoint went well last: a response that is no 5xx, a TCP
 * connection. Monotonic; 0: never. */
uint64_t backend_good_ms(const struct proxy *proxy, const struct backend *backend,
                         const struct endpoint_addr *addr);

/* When a worker last failed to connect to an endpoint. Monotonic; 0: never. */
uint64_t backend_connect_failed_ms(const struct backend *backend, const struct endpoint_addr *addr);

/* Addresses with a weight that do not drain, and how many of them are neither down nor ejected.
 * True: these are so few that all are asked (panicPercent). */
bool backend_availability(const struct backend *backend, uint32_t *ret_usable,
                          uint32_t *ret_available);

/* A request, as far as it decides on an endpoint. */
struct proxy_binding {
    const char *cookie; /* name of the route's sticky one; NULL: none */
    bool is_header;     /* `cookie` names a header */
    const struct h1_head *head;
    const char *bytes;         /* of the head */
    const char *path;          /* canonical */
    const struct addr *client; /* NULL: unknown */
};

/* By what a request is bound to an endpoint of this backend, and to which; as things stand now. */
enum proxy_bound { PROXY_UNBOUND = 0, PROXY_BOUND_COOKIE, PROXY_BOUND_HASH, PROXY_BOUND_FIRST };
enum proxy_bound backend_bound(const struct backend *backend, const struct proxy_binding *binding,
                               struct endpoint_addr *ret_addr);

/* Replace all rules of a host; count 0 removes the host. host is canonical: lower-case, no port, no
 * trailing dot, "*.example.com" for one label, "**.example.com" for several, or "*". A passthrough
 * rule is the only one of its host that TLS clients see. RC_INVALID, RC_TOO_BIG: nothing changed.
 */
MUST_CHECK int proxy_host_set(struct proxy *proxy, uint64_t table, const char *host,
                              const struct proxy_rule *rules, size_t count,
                              const struct proxy_host_tls *tls, struct err_info *err);

/* Whether proxy_host_set would accept this rule, and proxy_set_defaults these defaults. */
MUST_CHECK int proxy_rule_check(struct proxy *proxy, const struct proxy_rule *rule,
                                struct err_info *err);
MUST_CHECK int proxy_defaults_check(struct proxy *proxy, const struct proxy_defaults *defaults,
                                    struct err_info *err);

/* Call once a second. Asks the workers to respond to the monitor (node/base/stall.h). New
 * connections of a worker that has missed the last call go to the others. */
void proxy_ping(struct proxy *proxy);

/* Leaves the request of node/vip/service.h without a response, so that a standby takes over. */
void proxy_refuse_standby_probes(struct proxy *proxy, bool on);

/* Clients that come are served, but each connection ends with its next response; off: as always. */
void proxy_wind_down(struct proxy *proxy, bool on);

/*
 * From proxy_wind_down to proxy_drain, at least. Who had connected by then and has sent nothing is
 * still with the kernel (acceptor_defer), which hands it over with its first bytes, or when it
 * repeats its part of the handshake: a second after the first time. Ending the listener sooner
 * resets it.
 */
enum { PROXY_SILENT_MS = 1100 };

/* True if a tunnel, TCP connection or streamed response that began by since_ms was still open at
 * the last proxy_ping. Only while winding down. */
bool proxy_has_stream_since(const struct proxy *proxy, uint64_t since_ms);

/* Stops reading the UDP sockets, because the next process reads them. Workers can still send on
 * them. Call it before proxy_drain. */
void proxy_hand_over(struct proxy *proxy);

/* Until these monotonic times, a drain lets idle HTTP/1 connections wait for one more request.
 * readers_ms applies to those that have carried only GET and HEAD. The others count as streams.
 * Workers follow a change within a second. */
void proxy_keep_idle_until(struct proxy *proxy, uint64_t until_ms, uint64_t readers_ms);

/* Stop accepting, answer what is in flight with "Connection: close", close idle connections. Wait
 * for proxy_is_drained, then proxy_free. */
void proxy_drain(struct proxy *proxy);
bool proxy_is_drained(const struct proxy *proxy);

/* Client connections still open on all workers. Any thread. */
uint64_t proxy_connections(const struct proxy *proxy);

/* The limits at the start. Neither is 0. */
struct proxy_capacity {
    uint64_t connections;
    size_t cpus;
};
struct proxy_capacity proxy_capacity(const struct proxy *proxy);

/* Connects to endpoints that failed or timed out since the start. Any thread. */
uint64_t proxy_connect_failures(const struct proxy *proxy);

/* Stop workers (what is still open is closed) and free everything. NULL is accepted. */
void proxy_free(struct proxy *proxy);

/* Reclaim what no worker can see any more; call about once a second, and it is called by the
 * setters. */
void proxy_reclaim(struct proxy *proxy);

/* The identity that crash subjects (node/base/crash_subject.h) use for a Route or a TcpRoute. */
uint64_t proxy_route_identity(const char *route, bool is_tcp_route);

/* What a route had since this was last asked. */
struct proxy_traffic {
    const char *route;    /* its name; borrowed for the call */
    uint32_t requests;    /* that were answered */
    uint32_t connections; /* untouched ones, of TcpRoutes and Passthrough, that are over */
};
typedef void (*proxy_traffic_visit)(void *ctx, const struct proxy_traffic *traffic);

/* Tell it of each route that had any; those that have no series of their own are left out. */
void proxy_take_traffic(struct proxy *proxy, proxy_traffic_visit visit, void *ctx);

/* Prometheus text of all counters, appended. Labels come from configured objects only. */
void proxy_metrics(struct proxy *proxy, struct buf *out);

#endif
