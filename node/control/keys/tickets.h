/*
 * Session ticket keys of the cluster: rows in, keys to the data plane, the next key out.
 *
 * Rows of kind TICKETS_ROW_KIND hold the keys, sealed; gossip sends them on streams alone. What is
 * to be done is decided in tickets_core. Whether a member has a key is known from its frontier: a
 * member that has all our writes has all our keys. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_KEYS_TICKETS_H
#define SKEIN_NODE_CONTROL_KEYS_TICKETS_H

#include "admin/server/admin.h"
#include "gossip/core/row.h"
#include "node/base/buf.h"

struct gossip;
struct objects;
struct proxy;
struct row_seal;
struct tickets;

/* There is a key, or none is wanted. */
bool tickets_can_seal(const struct tickets *tickets);

/* As admin.h has them; ctx is the struct control. */
size_t tickets_list(void *ctx, struct admin_ticket_key *ret_keys, size_t cap);
MUST_CHECK int tickets_rotate(struct tickets *tickets, bool revoke, uint64_t *ret_write,
                              struct err_info *err);

#endif
