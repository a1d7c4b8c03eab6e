/*
 * Decides when the node probes a Backend whose traffic all fails, and what the results show.
 * docs/reference/monitoring.md has the rules. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DEPLOY_OUTAGE_PROBES_H
#define SKEIN_NODE_CONTROL_DEPLOY_OUTAGE_PROBES_H

struct control;
struct outage_probes;

/* Registers with control->tier. */
struct outage_probes *outage_probes_new(struct control *control);
/* Its probes must have ended. */
void outage_probes_free(struct outage_probes *outages);

/* Call once per second. */
void outage_probes_tick(struct outage_probes *outages);

#endif
