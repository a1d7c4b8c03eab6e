/*
 * The Policy of skein.dev, which gives its targets fields of a Route or a Backend.
 * docs/guides/kubernetes-policies.md has the rules.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_POLICY_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_POLICY_H

#include "admin/import/kube/gateway/gateway.h"

#include <protobuf-c/protobuf-c.h>

/* On a Route with Policies: a hash of its source and spec. */
#define KUBE_POLICY_ANNOTATION "skein.dev/policy-hash"
/* With that hash, the key of the message with which Skein has refused such a Route. */
#define KUBE_POLICY_REFUSAL "Refused//"

/* ---- kube_policy_spec.c ---- */

/*
 * Returns spec.PART of a Policy, "route" or "backend", with the values of its Secrets and the names
 * of Backends for routes of the namespace `home`. Without `home`, it only checks the references.
 * Sets *ret_error to the first problem, and leaves it alone if there is none.
 */
json_t *kube_policy_fields(struct source *policy, const char *part, const char *home,
                           const char **ret_error);
/* The same for the spec of a cluster-wide object, or NULL if it has none. */
json_t *kube_cluster_fields(struct source *source, const ProtobufCMessageDescriptor *type,
                            const char **ret_error);
/* Returns why Skein would refuse an object with this spec, or NULL. */
const char *kube_spec_error(struct kube *kube, const char *kind, json_t *spec);

/* ---- kube_policy.c ---- */

void kube_policy_task(struct kube *kube, const char *id);
/* The Policies of a route and of source->listeners, each later one overriding those before it. */
json_t *kube_find_policies(const struct source *source, const char *rule_name);
/* Both return the spec with the fields of Policies. If those fail, they block the source. */
json_t *kube_route_with_policies(struct source *source, json_t *host, json_t *spec);
json_t *kube_backend_with_policies(struct source *source, const char *home,
                                   const struct service_ref *service, json_t *spec);
/* Adds one entry for each target to the "parents" of the report's facts. */
void kube_policy_ancestors(const struct report *report);

#endif
