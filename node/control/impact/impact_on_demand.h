/*
 * Finds what a write does to the names that routes with tls.onDemand serve. No preview has these
 * names, so they come from the Certificates of the live index. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_IMPACT_ON_DEMAND_H
#define SKEIN_NODE_CONTROL_IMPACT_IMPACT_ON_DEMAND_H

#include "node/control/impact/impact_certificates.h"

/* Returns a name that has a valid certificate through the live route `id`, and would have none at
 * `host`, which takes the name and has the certificates `served`. Otherwise NULL. */
const char *on_demand_lost_name(const struct routing *live, const char *id, const char *host,
                                const struct served_certificates *served);

/* Gets a live route, and how its clients would be hurt (mem_free). */
typedef void on_demand_harm(void *context, const struct route *route, char *text);

/* Reports each route for which a change ends renewals or brings an unfit certificate. */
void on_demand_assess(const struct preview *after, const struct admin_change *change,
                      on_demand_harm *report, void *context);

#endif
