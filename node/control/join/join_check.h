/*
 * Checks that skeinctl makes before a machine becomes a node. They block.
 */
#ifndef SKEIN_NODE_CONTROL_JOIN_JOIN_CHECK_H
#define SKEIN_NODE_CONTROL_JOIN_JOIN_CHECK_H

#include "node/base/addr.h"
#include "node/tls/key_file.h"

/* The ports between nodes. These numbers are sent. */
enum join_port {
    JOIN_TCP_GOSSIP,
    JOIN_UDP_GOSSIP,
    JOIN_TCP_FORWARD,
    JOIN_UDP_HEARTBEAT,
    JOIN_UDP_RELAY,
    JOIN_PORT_COUNT
};

static inline int join_port_type(enum join_port index)
{
    return index == JOIN_TCP_GOSSIP || index == JOIN_TCP_FORWARD ? SOCK_STREAM : SOCK_DGRAM;
}

/* The number in the settings that `skeinctl init` writes for this gossip address. */
static inline int join_port_number(enum join_port index, const struct addr *gossip)
{
    return addr_port(gossip) + (int)index / 2;
}

struct join_check {
    const struct key_ring *keys;
    const char *name;
    struct addr address; /* the advertised one; this machine listens on its TCP cluster ports */
    const struct addr *peers;
    size_t peer_count;
    bool lacks_admin_port; /* warns if a peer has one */
    /* Gets each finding as a sentence. One that is no problem is a warning. */
    void (*report)(void *ctx, bool is_problem, const char *text);
    void *ctx;
};

/* Checks all peers concurrently, for at most 4 seconds. */
void join_check_run(const struct join_check *check);

/* Whether this machine could hold the virtual address, if it runs a node with our capabilities. */
MUST_CHECK int join_check_virtual_address(const struct addr *address, bool is_routed,
                                          struct err_info *err);

#endif
