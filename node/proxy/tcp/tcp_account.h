/*
 * Adds the traffic of TCP connections and UDP flows to the counters. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TCP_TCP_ACCOUNT_H
#define SKEIN_NODE_PROXY_TCP_TCP_ACCOUNT_H

#include "node/proxy/tcp/tcp_rule.h"
#include "node/proxy/worker/worker.h"

/* What a connection or flow has moved since it was last counted. */
struct stream_traffic {
    bool tcp_route; /* as in struct flow_source */
    bool udp_route;
    bool is_ended;
    uint16_t endpoint_port;
    enum reason failure;
    struct backend *backend;   /* may be NULL */
    struct endpoint *endpoint; /* may be NULL */
    const struct attempt *attempt;
    const struct addr *client; /* NULL for UDP, where anyone can forge it */
    uint64_t bytes_in;
    uint64_t bytes_out;
};

/* Counts it for the route, the backend, the endpoint and the worker's recorder. */
void stream_account(struct worker *worker, const struct tcp_rule *rule,
                    const struct stream_traffic *traffic);

#endif
