/*
 * Checks UDP and TCP between members separately, because the failure detector accepts either one.
 *
 * Each node checks one member every six probe intervals, and each member is checked by one node in
 * that time. A transport is lost after three failed checks in a row, and works again after one
 * successful check. Summaries report the loss to the member concerned. Thread: the core's.
 */
#ifndef SKEIN_GOSSIP_CORE_TRANSPORT_H
#define SKEIN_GOSSIP_CORE_TRANSPORT_H

#include "gossip/core/gossip.h"

/* Bits; the numbers are on the wire. */
enum gossip_transport {
    TRANSPORT_UDP = 1,
    TRANSPORT_TCP = 2,
};

/* Sets of transports. Both are empty for a member that shows no sign of life. */
struct transport_loss {
    unsigned outbound; /* this node does not reach the member's advertised address */
    unsigned inbound;  /* the member reports that it does not reach this node's */
};

struct transport_loss gossip_transport_loss(const struct gossip *core,
                                            const struct gossip_member *member);

#endif
