/*
 * With Shards, only the owners of a route probe its endpoints. The owners report the results, so
 * that every node can show them. A new owner that finds no votes keeps an
 * endpoint that was reported as down out of traffic until its first probe. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_OWNER_HEALTH_H
#define SKEIN_NODE_CONTROL_TRAFFIC_OWNER_HEALTH_H

#include "node/control/routing/routing.h"
#include "node/control/traffic/reports.h"

struct owner_health;

/* Registers with `routing`, which must be freed first. */
struct owner_health *owner_health_new(struct routing *routing, struct reports *reports);
void owner_health_free(struct owner_health *health);

/* Call once per second. Examines a bounded number of endpoints. */
void owner_health_tick(struct owner_health *health);

#endif
