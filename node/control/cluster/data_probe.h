/*
 * Finds the members whose data plane is lost: gossip has declared them dead, and their port for
 * forwarded traffic has not responded for two seconds.
 *
 * Gossip alone is not enough, because its ports can be filtered, or its thread can stall, while the
 * workers still serve. Probing starts when a member is suspected, so the result is known by the
 * time it is declared dead. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_DATA_PROBE_H
#define SKEIN_NODE_CONTROL_CLUSTER_DATA_PROBE_H

#include "node/control/cluster/owner_view.h"

#include <uv.h>

struct data_probes;

/* Runs from a timer, once each time that a member is lost. `data_addr` is borrowed. */
typedef void (*data_probe_lost)(void *arg, uint64_t member, const struct addr *data_addr);

struct data_probes *data_probes_new(uv_loop_t *loop, data_probe_lost on_lost, void *arg);

/* No callback runs after this. The loop frees the memory. NULL is accepted. */
void data_probes_free(struct data_probes *probes);

/* Starts and stops probes according to the current states of all members. */
void data_probes_update(struct data_probes *probes, const struct owner_candidate *members,
                        size_t count);

#endif
