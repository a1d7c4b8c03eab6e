/*
 * Limits the descriptors and ephemeral ports that port ranges take, so that a range cannot keep the
 * node from opening connections. `type` is SOCK_STREAM or SOCK_DGRAM. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_RANGE_BUDGET_H
#define SKEIN_NODE_PROXY_WORKER_RANGE_BUDGET_H

#include "node/base/port_span.h"
#include "node/net/inherited.h"

struct range_ports {
    uint16_t *sockets;  /* by port; NULL until the first one */
    unsigned ephemeral; /* ephemeral ports that have a socket */
    unsigned unseen; /* other inherited ports; an estimate cannot tell whether they are ephemeral */
};

struct range_budget {
    size_t sockets;
    size_t sockets_max;
    struct port_span ephemeral;
    bool is_known; /* `ephemeral` was read or estimated */
    bool is_estimated;
    struct range_ports tcp, udp;
};

/* `files`: the descriptors for traffic. */
void range_budget_init(struct range_budget *budget, uint64_t files);
void range_budget_deinit(struct range_budget *budget);

/* Reads net.ipv4.ip_local_port_range again, or estimates it if it is hidden. */
void range_budget_refresh(struct range_budget *budget);

/* Counts one socket, or returns RC_BUSY. An inherited address is never refused. */
MUST_CHECK int range_budget_take(struct range_budget *budget, const struct inherited *inherited,
                                 const struct addr *addr, int type, struct err_info *err);
void range_budget_return(struct range_budget *budget, const struct addr *addr, int type);

/* The first of the workers that serve a port of a range. */
size_t range_first_worker(uint16_t port, size_t worker_count);

#endif
