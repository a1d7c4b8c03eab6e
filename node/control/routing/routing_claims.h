/*
 * The ages of claims as routing sees them. Shards take part: they generate hosts, and a route that
 * no Shard selects claims nothing. Thread: the control thread, after routing_flush.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_CLAIMS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_CLAIMS_H

#include "proto/claims.h"
#include "proto/object.h"

#include <jansson.h>

/*
 * What one write gives up, so that another object of the same write can take it over.
 * Thread: the control thread, after routing_flush.
 */

struct admin_change;
struct routing;

/* All zero is an empty write. */
struct claim_write {
    const struct admin_change *changes; /* borrowed */
    json_t *ports;                      /* "KIND ID" of a TcpRoute or Listener -> its index */
    json_t *hosts;                      /* "NAMESPACE/HOST" -> id of the Route that gives it up */
};

struct claim_write claim_write_make(const struct routing *routing,
                                    const struct admin_change *changes, size_t count);
/* Extends a write by the change at `index`, for a caller that made it with the count 0. */
void claim_write_add(struct claim_write *write, const struct routing *routing, size_t index);
void claim_write_deinit(struct claim_write *write);

/* The change to a TcpRoute or Listener, or NULL if the write leaves it alone. */
const struct admin_change *claim_write_find(const struct claim_write *write,
                                            const struct object *object);

/* The oldest stored Route of the namespace of `next` that gives up its host `number`, or NULL. */
const struct object *claim_write_donor(const struct claim_write *write,
                                       const struct routing *routing, const struct object *next,
                                       size_t number);

/* ---- claims ---- */

struct claim_write;
struct route;

/* Like claims_of_host, but a generated host is no older than the domain of its Shard. */
struct claim_ages route_claim_ages(const struct routing *routing, const struct route *route);

/*
 * Returns a copy of the change's message with the metadata.claims to store (message_free), or NULL
 * if the message can be stored as it is. Claims that `stored` (may be NULL) already makes keep
 * their age, and so do those on a host that `write` moves within a namespace. New claims take the
 * age that the message states, so the caller must have removed metadata.claims from the message of
 * an untrusted writer.
 */
ProtobufCMessage *routing_stamp_claims(const struct routing *routing,
                                       const struct claim_write *write, const struct object *stored,
                                       const struct admin_change *change);

#endif
