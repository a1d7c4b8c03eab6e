/*
 * Lets a later module confirm with the node's own requests that a Backend fails, so that its
 * problem needs no further clients. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_OUTAGE_CHECK_H
#define SKEIN_NODE_CONTROL_TRAFFIC_OUTAGE_CHECK_H

struct tier;

enum outage_state {
    OUTAGE_UNCHECKED, /* the node sends no request to this Backend, or could not */
    OUTAGE_PENDING,
    OUTAGE_REFUTED,
    OUTAGE_CONFIRMED,
};

struct outage_check {
    /* Runs once a second for each Route whose requests all fail at this Backend. `address` is that
     * of an endpoint which has failed them. Without it, every outage is OUTAGE_UNCHECKED. */
    enum outage_state (*want)(void *ctx, const char *route, const char *backend,
                              const char *address);
    void *ctx;
};

void tier_set_outage_check(struct tier *tier, struct outage_check check);

#endif
