/*
 * Finds out whether this node lacks the addresses of endpoint names that a peer can resolve.
 *
 * A survey runs at the start, and when a name in use has no address. It looks up a sample of the
 * names that the node may need, so it also works while the node owns no host.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_NAME_SURVEY_H
#define SKEIN_NODE_CONTROL_FAILOVER_NAME_SURVEY_H

#include "node/base/defs.h"

struct name_survey;

/* Call in each turn once routing is published. Returns the fault, or NULL. */
const char *name_survey_turn(struct name_survey *self);

/* The same for a starting node. Returns true, for at most 2 s, while the result is not known. */
bool name_survey_delays_start(struct name_survey *self);

#endif
