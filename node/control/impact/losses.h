/*
 * Collects the protection that a write removes, and words the warnings. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_LOSSES_H
#define SKEIN_NODE_CONTROL_IMPACT_LOSSES_H

#include "node/control/impact/takeover.h"

struct loss_list {
    const char *namespace_; /* of a namespace token, or NULL */
    json_t *causes;         /* a JSON object: each cause to the set of objects that it affects */
};

/* Whether the user may learn anything from this route. */
bool losses_can_show(const struct loss_list *list, const struct object *route);

/* Compares each changed object with its stored version. */
void losses_from_edits(struct loss_list *list, const struct preview *after);

void losses_from_takeover(struct loss_list *list, const struct preview *after,
                          const struct takeover *takeover);

/* Compares a listener with one that gets its address. NULL stands for one of the node's own. */
void losses_from_listeners(struct loss_list *list, const struct route_table *from,
                           const struct route_table *to);

/* Compares each TcpRoute that leaves its port with those that get the port. */
void losses_from_ports(struct loss_list *list, const struct preview *before,
                       const struct preview *after);

/* Appends one warning for each cause. */
void losses_describe(const struct loss_list *list, json_t *warnings);

#endif
