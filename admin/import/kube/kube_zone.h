/*
 * Zones of endpoints, and preferZone for Services that ask for topology-aware routing.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_ZONE_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_ZONE_H

#include <jansson.h>
#include <stdbool.h>

struct kube;

/* Nodes before 0.3 refuse zones, so Backends get none while such a node runs. NULL: unknown. */
void kube_set_oldest_version(struct kube *kube, const char *version);

/* Reads spec.trafficDistribution and the topology-mode annotation. */
bool kube_service_prefers_zone(const json_t *service);

/* Returns the zone of an EndpointSlice's endpoint, or "". */
const char *kube_endpoint_zone(struct kube *kube, const json_t *endpoint);

/* Sets preferZone in a Backend's spec if the Service asks for it and the balance allows it. */
void kube_prefer_zone(struct kube *kube, const json_t *service, json_t *spec);

#endif
