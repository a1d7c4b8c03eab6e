/*
 * The ports of UdpRoutes. A port has a group of sockets for each address, and an immutable table of
 * rules behind an atomic pointer. Thread: a worker, online.
 */
#ifndef SKEIN_NODE_PROXY_UDP_UDP_PORT_H
#define SKEIN_NODE_PROXY_UDP_UDP_PORT_H

#include "node/proxy/limits/limiter.h"
#include "node/proxy/tcp/tcp_rule.h"

struct udp_flow;

/* The flows of one route on one worker. The next one to be evicted is the first tentative one. */
struct udp_share {
    _Alignas(CACHE_LINE) struct udp_flow *tentative; /* utlist */
    struct udp_flow *established;                    /* utlist */
    uint32_t tentative_count;
    uint16_t port;
    uint8_t tenant;         /* a hash of the namespace */
    struct udp_share *prev; /* utlist: the worker's shares that have flows */
    struct udp_share *next;
};

/* What a route keeps while its rule changes. */
struct udp_route {
    struct refcnt refs;
    _Atomic uint32_t flows; /* of all workers */
    _Atomic uint32_t established;
    struct udp_share shares[]; /* by worker */
};

/* Immutable. The port's table and each flow hold a reference. */
struct udp_rule {
    struct refcnt refs;
    struct tcp_rule *base; /* targets, policy and counters */
    struct udp_route *route;
    struct proxy_udp config; /* with the defaults filled in */
    struct limiter *limiter; /* NULL: there is no limit per client */
    struct limit per_client;
    uint64_t key; /* names the route between nodes */
    uint64_t crash_subject;
};

/* Any thread. */
void udp_rule_unref(struct udp_rule *rule);

/* The rule for a datagram that a client sent to this node, or NULL. Valid for this turn. */
struct udp_rule *udp_rule_at(const struct proxy *proxy, const struct addr *local);

/* The same for a datagram that another node relays. */
struct udp_rule *udp_rule_by_key(const struct proxy *proxy, uint64_t key);

enum { UDP_SILENCES = 8192 };

/* What all workers share. It exists from the first proxy_udp_set on. */
struct udp_node {
    uint32_t flows_max;      /* three quarters of the ephemeral ports */
    _Atomic size_t draining; /* workers with flows that delay the exit */
    /* By local port: a hash of the source address of the flow socket that has it, or 0. */
    _Atomic uint32_t sources[UINT16_MAX + 1];
    _Atomic uint64_t silences[UDP_SILENCES]; /* udp_upstream.c */
};

/* Returns NULL if the node has never had a UdpRoute. Any thread. */
struct udp_node *udp_node_of(const struct proxy *proxy);

#endif
