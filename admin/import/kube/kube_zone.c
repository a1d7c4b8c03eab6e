/*
 * Translates the topology of Services and EndpointSlices. Hints are not read, because the nodes
 * split the traffic by their own measurements.
 */
#include "admin/import/kube/kube_zone.h"

#include "admin/import/kube/kube_internal.h"
#include "proto/compat/features.h"
#include "proto/validate/zone.h"

static const char NO_ZONES[] = "nodes without zones";

void kube_set_oldest_version(struct kube *kube, const char *version)
{
    json_t *value = version != NULL && version_is_older(version, "0.3.0") ? json_object() : NULL;
    graph_put(kube->graph, NO_ZONES, value);
    json_decref(value);
}

static bool nodes_know_zones(struct kube *kube)
{
    return !kube->live || graph_value(kube->graph, NO_ZONES) == NULL;
}

bool kube_service_prefers_zone(const json_t *service)
{
    const json_t *annotations = value_at(service, "metadata.annotations");
    const json_t *mode = json_object_get(annotations, "service.kubernetes.io/topology-aware-hints");
    mode =
        mode != NULL ? mode : json_object_get(annotations, "service.kubernetes.io/topology-mode");
    const char *distribution = text_at(service, "spec.trafficDistribution");
    /* PreferSameNode falls back to the zone, which is as near as Skein can get. */
    return text_is(text_of(mode), "Auto") || text_is(text_of(mode), "auto") ||
           text_is(distribution, "PreferClose") || text_is(distribution, "PreferSameZone") ||
           text_is(distribution, "PreferSameNode");
}

/* Kubernetes accepts any text as a zone, and an invalid one must not hold up the Backend. */
const char *kube_endpoint_zone(struct kube *kube, const json_t *endpoint)
{
    const char *zone = text_at(endpoint, "zone");
    return zone_is_valid(zone) && nodes_know_zones(kube) ? zone : "";
}

void kube_prefer_zone(struct kube *kube, const json_t *service, json_t *spec)
{
    const char *balance = text_at(spec, "balance");
    bool binds =
        text_is(balance, "Source") || text_is(balance, "Hash") || text_is(balance, "First");
    if (kube_service_prefers_zone(service) && !binds && nodes_know_zones(kube)) {
        kube_set(spec, "preferZone", json_true());
    }
}
