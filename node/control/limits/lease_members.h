/*
 * The list of the members that take part in leasing, and its form on the wire.
 *
 * Gossip sends nothing to a node that has announced its departure. While that node finishes its
 * requests, it fetches the list from another member instead. Thread: control.
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_LEASE_MEMBERS_H
#define SKEIN_NODE_CONTROL_LIMITS_LEASE_MEMBERS_H

#include "gossip/core/gossip.h"
#include "node/base/buf.h"
#include "node/control/limits/lease.h"

/* Starts zeroed. The two arrays have the same order. */
struct lease_members {
    struct lease_member *members;
    struct addr *addrs;
    size_t count;
};

/* Lists the members that are not dead and know the protocol. */
void lease_members_read(struct lease_members *list, const struct gossip *core);

void lease_members_encode(const struct lease_members *list, struct buf *out);

/* The result includes `self`, as leaving. False: the bytes are malformed, and nothing changed. */
bool lease_members_decode(struct lease_members *list, uint64_t self, const uint8_t *bytes,
                          size_t len);

/* NULL: not listed. */
const struct addr *lease_members_addr(const struct lease_members *list, uint64_t id);

void lease_members_clear(struct lease_members *list);

#endif
