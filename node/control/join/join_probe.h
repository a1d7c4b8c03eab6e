/*
 * What both sides of a join check do: they probe the other side's cluster ports, observe its UDP
 * probes, and exchange the results in messages. Nothing blocks. Thread: the owner's.
 */
#ifndef SKEIN_NODE_CONTROL_JOIN_JOIN_PROBE_H
#define SKEIN_NODE_CONTROL_JOIN_JOIN_PROBE_H

#include "gossip/core/gossip.h"
#include "node/base/addr.h"
#include "node/control/join/join_check.h"

enum { JOIN_MESSAGE_MAX = 600 };

/* Sets of enum join_port, one bit each. */
struct join_results {
    int connected; /* TCP ports of the other side */
    int rejected;  /* ports of the other side; an unbound UDP port looks the same */
    int arrived;   /* own UDP ports that a probe has reached */
    int observes;  /* 1: `arrived` is known, which takes CAP_NET_RAW */
};

/* A request or a response. Each describes its sender. */
struct join_message {
    int64_t cookie;  /* chosen by the node; 0: not known yet, or the node has too many checks */
    int64_t sent_ms; /* the monotonic time of the request, which the response repeats */
    int64_t wall_ms;
    int ports[JOIN_PORT_COUNT]; /* 0: not to be probed */
    struct join_results results;
    char name[GOSSIP_NAME_MAX];
    struct addr address;    /* request: the advertised one; response: the source of the request */
    struct addr advertised; /* response: the node's own address, from which it probes */
    struct addr namesake;   /* response: a live member that has the name of the request */
    struct addr admin;      /* response: admin.listen, if it is a wildcard; may be absent */
};

/* Returns the length. */
size_t join_message_write(const struct join_message *message, char out[JOIN_MESSAGE_MAX]);
bool join_message_read(const uint8_t *bytes, size_t len, struct join_message *ret_message);

struct join_probe {
    struct addr local, remote;    /* their ports are ignored */
    int senders[JOIN_PORT_COUNT]; /* -1: not open */
    int observer;
    struct join_results results;
};

void join_probe_init(struct join_probe *probe, const struct addr *local, const struct addr *remote);
void join_probe_deinit(struct join_probe *probe);

/* Starts to observe the UDP probes that carry this mark. A node asks its keeper instead. */
void join_probe_observe(struct join_probe *probe, uint32_t mark);

/* Updates the results, and probes the ports that have none. Call it a few times a second. */
void join_probe_step(struct join_probe *probe, const int ports[JOIN_PORT_COUNT], uint32_t mark);

#endif
