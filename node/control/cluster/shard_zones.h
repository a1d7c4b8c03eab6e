/*
 * Reports a Shard whose small zones own far more hosts than their capacity suggests.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_SHARD_ZONES_H
#define SKEIN_NODE_CONTROL_CLUSTER_SHARD_ZONES_H

#include "node/control/cluster/shards.h"

/* Returns a text for the Shard's status (mem_free), or NULL. */
char *shard_zone_problem(const struct shard *shard, const struct owner_view *view);

#endif
