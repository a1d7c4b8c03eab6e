/*
 * Finds the members whose data plane is lost: gossip has declared them dead, and their port for
 * forwarded traffic has not responded for two seconds.
 *
 * Gossip alone is not enough, because its ports can be filtered, or its thread can stall, while the
 * workers still serve. Probing starts when a member is suspected, so the result is known by the
 * time it is declared dead.
 *
 * Also finds the live owners that are unreachable: no connection to that port has succeeded for two
 * seconds. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_DATA_PROBE_H
#define SKEIN_NODE_CONTROL_CLUSTER_DATA_PROBE_H

#include "node/control/cluster/owner_view.h"

#include <uv.h>

struct data_probes;

struct data_probe_ops {
    /* Runs from a timer, once each time that a member is lost. `data_addr` is borrowed. It may be
     * NULL if all members are given as alive. */
    void (*on_lost)(void *arg, uint64_t member, const struct addr *data_addr);
    /* Runs from a timer, when a member has become unreachable or reachable. */
    void (*on_change)(void *arg);
    /* Whether to probe a live member. */
    bool (*is_needed)(void *arg, uint64_t member);
};

struct data_probes *data_probes_new(uv_loop_t *loop, const struct data_probe_ops *ops, void *arg);

/* No callback runs after this. The loop frees the memory. NULL is accepted. */
void data_probes_free(struct data_probes *probes);

/* Starts and stops probes according to the current states of all members. */
void data_probes_update(struct data_probes *probes, const struct owner_candidate *members,
                        size_t count);

bool data_probes_is_unreachable(const struct data_probes *probes, uint64_t member);
/* The same, but also for a member that was suspected before the two seconds had passed. */
bool data_probes_cannot_connect(const struct data_probes *probes, uint64_t member);
/* Whether any probe has succeeded since the member was first listed. */
bool data_probes_has_responded(const struct data_probes *probes, uint64_t member);

#endif
