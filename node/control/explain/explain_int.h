/*
 * What the files of explain share.
 */
#ifndef SKEIN_NODE_CONTROL_EXPLAIN_EXPLAIN_INT_H
#define SKEIN_NODE_CONTROL_EXPLAIN_EXPLAIN_INT_H

#include "node/base/buf.h"
#include "node/control/cluster/owner_view.h"
#include "node/control/compile/compile.h"
#include "node/control/compile/compile_route.h"
#include "node/control/routing/routing.h"
#include "node/http/h1_head.h"
#include "node/proxy/api/proxy_explain.h"
#include "proto/api.pb-c.h"

#include <jansson.h>

enum {
    EXPLAIN_TEXT_MAX = 1024,
    EXPLAIN_PATH_MAX = 8192,
    EXPLAIN_HEADERS_MAX = 100,
    EXPLAIN_HEAD_BYTES_MAX = H1_HEAD_BYTES_MAX,
};

struct pool;
struct route;
struct tcp_route;

struct question {
    const char *scope; /* see explain */
    const struct proxy_defaults *defaults;
    Skein__ExplainQuestion *asked; /* owned; texts below are of it */
    const char *scheme;            /* "http", "https", "tcp", "udp"; static */
    const char *authority;         /* as it was given */
    size_t authority_len;
    const char *target; /* path and query, as they were given; may be empty */
    size_t target_len;
    char host[URI_HOST_MAX + 1]; /* canonical, as is the path */
    char path[EXPLAIN_PATH_MAX];
    bool had_dots;
    unsigned long port;              /* of tcp and udp */
    struct addr address;             /* with the port; unset: the URL names none */
    int32_t url_port;                /* of http and https; -1: none */
    const struct route_table *table; /* NULL: listen.http or listen.https */

    /* Who asks: first the peer, then whom a trusted proxy speaks for. */
    bool has_client;
    struct addr client;

    /* The head that the client sends; not with a port. head.fault: why the data plane refuses it.
     */
    struct buf bytes;
    bool names_host;
    struct h1_head head;
    struct h1_field fields[EXPLAIN_HEADERS_MAX + 1];

    struct buf response; /* the head that the endpoint would send; empty: none is given */
};

/* What the node that is asked about does with it. */
enum way { WAY_NONE = 0, WAY_SERVE, WAY_FORWARD, WAY_REFUSE };

/* The answer as it grows. */
struct explanation {
    const struct routing *routing;
    const char *node;
    const struct owner_member *asked;
    json_t *json;
    json_t *steps;
    struct compile_store *store;
    struct proxy_trace trace; /* of the dry run */
    json_t *trace_steps;
    size_t ready;          /* endpoints that take requests, over all targets with a weight */
    size_t fallback_ready; /* the same for the route's fallback Backend */
    bool fallback_is_up;   /* it has a healthy endpoint, so it is preferred to panic mode */
    int status_if_empty;   /* connectFailureStatus of the Backend that is tried last, or 0 */
};

void explain_step(struct explanation *explanation, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* status 0: there is none to tell. */
void explain_result(struct explanation *explanation, int status, const char *fmt, ...)
    PRINTF_LIKE(3, 4);

/* ---- explain_question.c ---- */

/* RC_INVALID: err says what is wrong. question_deinit in either case. */
MUST_CHECK int question_read(const json_t *json, const struct proxy_defaults *defaults,
                             struct question *question, struct err_info *err);
void question_deinit(struct question *question);

/* ---- explain_nodes.c ---- */

/* For a route with a cache, sets "cacheQuery" to the parameters of ADMIN_TIER_CACHE. */
void explain_cache(struct explanation *explanation, const struct question *question,
                   const struct route *route, enum way way);

/* Adds a step that says whether one of these owners is in the zone of the node. */
void explain_nearest_owner(struct explanation *explanation, const char *const *owners,
                           size_t count);
/* Adds a step for a Backend with preferZone. */
void explain_zone_preference(struct explanation *explanation, const struct pool *pool);

/* ---- explain_port.c ---- */

/* The admitted TcpRoute or UdpRoute for the question's port and address, or NULL. */
const struct tcp_route *explain_find_tcp_route(struct explanation *explanation,
                                               const struct question *question);
/* Adds the steps for allowPeers, denyPeers and proxyProtocol. Sets the result and returns false if
 * the lists refuse the client. */
bool explain_peers(struct explanation *explanation, const struct question *question,
                   struct proxy_peers peers, bool has_header);
/* Adds the steps for the route's addresses, TLS and flows. */
void explain_tcp_route(struct explanation *explanation, const struct tcp_route *route);
/* Returns false if the clientPorts of all targets exclude the port. */
bool explain_client_ports(struct explanation *explanation, const struct tcp_route *route,
                          uint32_t port);
/* Sets the result if the port is that of an HTTPS listener with nonTls; false if it is not. */
bool explain_non_tls(struct explanation *explanation, const struct question *question);

/* ---- explain_result.c ---- */

/* "backends" of the answer; returns how many endpoints are ready, as explanation->ready. */
size_t explain_backends(struct explanation *explanation, const struct object *route,
                        Skein__Target *const *to, struct pool *const *pools, size_t count);

/* Which endpoint of the route's backends the request is bound to. */
void explain_binding(struct explanation *explanation, const struct question *question,
                     const struct route *route);

/* Sets the result for traffic that reaches an endpoint. subject: "connections go". */
void explain_served(struct explanation *explanation, const char *subject, enum way way);

/* What the client gets of a route that took its request. */
void explain_outcome(struct explanation *explanation, const struct question *question,
                     const struct route *route, enum way way);

/* Sets question->table from the listener or the port in the question. */
MUST_CHECK int question_find_listener(const struct routing *routing, struct question *question,
                                      struct err_info *err);

#endif
