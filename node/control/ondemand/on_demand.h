/*
 * tls.onDemand as the scheduler of certificates sees it. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ONDEMAND_ON_DEMAND_H
#define SKEIN_NODE_CONTROL_ONDEMAND_ON_DEMAND_H

#include "node/control/module/control.h"

/* Both run outside the gossip core, and never while routing is flushing. */
struct on_demand_scheduler {
    /* The result of one of the two functions below may have changed. Every stored approval is
     * reported after a start. */
    void (*name_changed)(struct control *control, const char *name);
    /* Whether no order for the name will end soon, so that its handshakes must not wait. */
    bool (*name_has_failed)(const struct control *control, const char *name);
};

/* Call it at the start, and with NULL at the stop. `scheduler` is borrowed. */
void on_demand_use_scheduler(struct control *control, const struct on_demand_scheduler *scheduler);

/* Call it when a Certificate has another key although its object is the same. */
void on_demand_certificate_changed(struct control *control, const char *id);

/* The id of the admitted route that gets the name's handshakes, if its namespace has an approval
 * for the name. Otherwise NULL. The result is the same on every node, and valid until the next
 * turn.
 */
const char *on_demand_route_of(const struct control *control, const char *name);

/* Call it before each order. Returns whether `ask` has approved the name recently, and since its
 * last certificate. Otherwise the nodes that serve the route send the request again, until `ask`
 * approves the name or clearly refuses it. */
bool on_demand_confirm(struct control *control, const char *name);
/* Whether that request is still open. */
bool on_demand_awaits_ask(const struct control *control, const char *name);

#endif
