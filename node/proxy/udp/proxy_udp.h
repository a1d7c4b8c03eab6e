/*
 * The ports of UdpRoutes. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_UDP_PROXY_UDP_H
#define SKEIN_NODE_PROXY_UDP_PROXY_UDP_H

#include "node/base/errors.h"

struct proxy;
struct proxy_tcp;

enum {
    PROXY_UDP_IDLE_MS = 30000,
    PROXY_UDP_FLOWS = 16384,
};

/* What a UdpRoute has in addition to the fields of struct proxy_tcp. */
struct proxy_udp {
    uint32_t idle_ms;          /* 0: PROXY_UDP_IDLE_MS */
    uint32_t flows;            /* on this node; 0: PROXY_UDP_FLOWS */
    uint32_t flows_per_client; /* 0: no limit */
    bool has_responses;
    uint32_t responses; /* expected for each datagram of the client; 0: none is passed on */
};

/*
 * As proxy_tcp_set, but `timeouts`, `tls`, `peers` and `greeting` are ignored. Rate limits count
 * new flows. An address that overlaps one of HTTP/3 or of the port between nodes is RC_BUSY.
 */
MUST_CHECK int proxy_udp_set(struct proxy *proxy, uint16_t port, const struct proxy_tcp *routes,
                             struct err_info *err);

/* Closes the port and ends its flows, if it is open. */
void proxy_udp_remove(struct proxy *proxy, uint16_t port);

/* The identity that crash subjects use for a UdpRoute, from that of a Route with its name. */
static inline uint64_t udp_route_identity(uint64_t route_identity)
{
    return route_identity ^ UINT64_C(0x5555555555555555);
}

#endif
