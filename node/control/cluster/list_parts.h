/*
 * Stores an AddressList that is too large for one row; see docs/design/bans.md. Its own row then
 * has a reference in `spec.packed`, and the networks are in rows with the ids LIST/WRITE/NUMBER.
 * Thread: any.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_LIST_PARTS_H
#define SKEIN_NODE_CONTROL_CLUSTER_LIST_PARTS_H

#include "gossip/core/gossip.h"
#include "node/control/cluster/objects.h"

/* Whether the message is an AddressList that needs parts. Accepts NULL. */
bool list_needs_parts(const ProtobufCMessage *message);

/* Passes the parts to `add`, which must copy them. Returns the message for the list's own row,
 * which must follow them in the same write (message_free). */
ProtobufCMessage *list_parts_split(const ProtobufCMessage *message, const char *id,
                                   void (*add)(void *arg, const struct gossip_change *part),
                                   void *arg);

/* Replaces a reference by the networks. If a part is missing or damaged, the list stays as it is,
 * and address_list_is_whole is false. Other messages are left alone. */
void list_parts_join(struct object_message *message, const char *id, row_finder find, void *ctx);

/* Writes the id of the list that a part belongs to. Returns false if the part's id is malformed. */
bool list_part_owner(const struct row *part, char ret_id[ROW_ID_MAX + 1]);

/* Whether no version of the list can need this part again. `list` is the list's row, or NULL. */
bool list_part_is_unused(const struct row *part, const struct row *list);

#endif
