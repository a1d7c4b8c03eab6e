/*
 * Applies a plan that needs every kind of rule to an address that gets no packets.
 */
#include "node/vip/steering/rule_trial.h"

#include "node/base/rng.h"
#include "node/vip/steering/steer_int.h"

#include <unistd.h>

enum { LOOPBACK_INDEX = 1, NODES = 3, PORT = 9 };

/* In 0.0.0.0/8 or the discard prefix 100::/64. It is random, because it names the table. */
static struct addr unused_address(sa_family_t family)
{
    struct addr address = {.in6.sin6_family = family};
    if (family == AF_INET) {
        address.in4.sin_addr.s_addr = htonl((uint32_t)rng_secret_u64() >> 8 | 1);
    } else {
        address.in6.sin6_addr.s6_addr[0] = 1;
        rng_secret(&address.in6.sin6_addr.s6_addr[8], 8);
    }
    return address;
}

int rule_trial_run(struct steers *steers, sa_family_t family, struct err_info *err)
{
    struct steer_plan plan = {
        .address = unused_address(family),
        .ifindex = LOOPBACK_INDEX,
        .spread = {.port_count = 2, .ports = {{PORT, IPPROTO_TCP, 0}, {PORT, IPPROTO_UDP, 1}}},
        .nodes = {{.role = STEER_SILENT}},
        .node_count = NODES,
        .self = 1,
    };
    for (size_t i = 0; i < NODES; i++) {
        plan.nodes[i].addr = unused_address(family);
        plan.nodes[i].ifindex = LOOPBACK_INDEX;
    }
    for (uint32_t i = 0; i <= STEER_REST; i++) {
        plan.buckets[i].owner = (uint8_t)(i % NODES);
        plan.buckets[i].keepers = i % (1U << NODES);
    }
    int rc = steer_apply(steers, &plan, err);
    steer_end(steers, &plan.address);
    int *marker = &steers->fds[family == AF_INET ? STEER_FD_MARKER4 : STEER_FD_MARKER6];
    if (steers->is_open && *marker >= 0) {
        (void)close(*marker);
        *marker = -1;
    }
    return rc;
}
