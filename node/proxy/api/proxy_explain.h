/*
 * A dry run of one request through the data plane's matcher and filter chain.
 *
 * The run has a private catalog and worker. It therefore changes no counter, limit or log of the
 * node, and works for hosts that the node does not own. Thread: any.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_EXPLAIN_H
#define SKEIN_NODE_PROXY_API_PROXY_EXPLAIN_H

#include "node/proxy/api/proxy.h"

struct proxy_trace {
    /* Input: the configuration. */
    const struct proxy_defaults *defaults;
    const char *host;               /* as for proxy_host_set; unused without rules */
    const struct proxy_rule *rules; /* their backends are not accessed */
    size_t rule_count;
    const struct proxy *live; /* whose bans apply; may be NULL */
    bool host_has_mtls;
    const char *node_name;
    uint16_t https_port;

    /* Input: the request. */
    struct h1_head *head; /* NULL: a TCP connection for the first rule */
    const char *bytes;
    bool tls;
    const struct addr *peer; /* NULL: unknown, so access lists let it pass */

    /* Input, optional: an HTTP/1.1 response head, of which the cache says whether it would store
     * it. */
    const char *response;

    void (*on_step)(void *ctx, const char *text);
    void *ctx;

    /* Output. */
    const struct proxy_rule *matched; /* NULL: none */
    bool undecided;            /* `matched` could not be evaluated, so it takes the request */
    struct addr client;        /* the peer, or the client that a trusted proxy reports */
    uint16_t status;           /* of the local response; 0: an endpoint is needed */
    char cause[1024];          /* with a status */
    bool is_handshake_refused; /* the peer is banned or denied, so it never sees the status */
};

/* Fails if the configuration cannot be compiled. */
MUST_CHECK int proxy_explain(struct proxy_trace *trace, struct err_info *err);

/* The rules of one host, compiled once to route many requests. No filter runs. */
struct dry_run;

/* The rules need no targets or policy. Returns NULL if there are none or they are invalid. */
struct dry_run *dry_run_open(const struct proxy_rule *rules, size_t count);
void dry_run_free(struct dry_run *run); /* accepts NULL */

/* Returns the id of the Route that takes an HTTP/1.1 request head. The result is "" if no route
 * does, the head is invalid, or a match reaches a limit. It lasts as long as `run`. */
const char *dry_run_route(struct dry_run *run, const char *head, const struct addr *client,
                          bool tls);

/* "http" or "https" if that listener of the node is bound to an overlapping address, or NULL.
 * *ret_yields tells whether a Listener may take `addr` from it. */
const char *proxy_own_listener(const struct proxy *proxy, const struct addr *addr,
                               bool *ret_yields);

#endif
