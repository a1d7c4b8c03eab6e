/*
 * What belongs to this router in a cluster that has several, and where its nodes serve a route.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_ROUTER_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_ROUTER_H

#include "admin/import/kube/kube_internal.h"

#define INGRESS_CONTROLLER "skein.dev/ingress"
#define GATEWAY_CONTROLLER "skein.dev/gateway"

#define SHARD_CERTIFICATE_ANNOTATION "skein.dev/default-certificate"

struct report;

static inline const char *kube_label_of(const json_t *object, const char *name)
{
    return text_of(json_object_get(value_at(object, "metadata.labels"), name));
}

/* ---- kube_router.c ---- */

enum kube_party { KUBE_THIRD_PARTY, KUBE_OTHER_ROUTER, KUBE_THIS_ROUTER };

/* Whose an IngressClass or GatewayClass is. Another router is another installation of Skein. */
enum kube_party kube_class_party(const struct kube *kube, const json_t *class_);
/* Whether an object of a cluster-wide kind of skein.dev applies to this router. */
bool kube_is_for_router(const struct kube *kube, const json_t *object);
bool kube_names_router(const json_t *object); /* with either label */
/* Whether another router has an Ingress, a Gateway or a route, or this one cannot see it. */
bool kube_is_elsewhere(struct kube *kube, const char *id);
bool kube_is_unreadable(struct kube *kube, const char *namespace_);
/* The id of the object that a parentRef or ancestorRef names. */
const char *kube_parent_id(const struct source *route, const json_t *ref);

/* A condition that several controllers may write has its writer at the end of its message. */
const char *kube_sign(struct kube *kube, const char *message);
enum kube_party kube_signer(struct kube *kube, const json_t *condition);

/* ---- kube_cluster.c ---- */

void kube_virtual_address_task(struct kube *kube, const char *id);

/* ---- kube_shard.c ---- */

bool kube_selects(const char *text, json_t *labels); /* false if the selector is invalid */
/* The labels that Shards see on the source's routes. */
json_t *kube_route_labels(const struct source *source);
/* The names of the Shards that select the source, oldest first. NULL if it is not served. */
json_t *kube_selecting_shards(const struct source *source);
/* Makes routes carry the labels of their classes if the spec of a Shard asks for them. */
void kube_note_class_selector(struct kube *kube, const json_t *spec);
/* Gives a Route's spec the default certificate of its Shard, if it has no other. */
void kube_add_shard_certificate(struct source *source, json_t *spec);

/* ---- kube_placement.c ---- */

/*
 * The placement of a Shard says where clients reach its routes. "" is the router as a whole.
 *
 *   entry      its name in the status of a Route    isolated    other nodes refuse its routes
 *   addresses  absent if they are the router's      hostname    the canonical host name
 *   service    NAMESPACE/NAME, if one leads there   closed      the set of addresses that do not
 *   nodes      its node selector                    onMain      the router's addresses serve it
 *   unverified it has the router's addresses, although they may lead to other nodes
 */
json_t *kube_placement(struct kube *kube, const char *shard);
void kube_stored_shard_task(struct kube *kube, const char *id);
void kube_fronts_task(struct kube *kube, const char *key);
/* A new array of the external addresses of the Service NAMESPACE/NAME. */
json_t *kube_service_addresses(struct kube *kube, const char *reference);
/* The Shard whose own addresses a Gateway gets, or "". */
const char *kube_gateway_shard(const struct source *gateway);
/* Why the Shards of a route do not fit those of a Gateway, or NULL. */
const char *kube_shard_mismatch(const struct source *route, const char *gateway);
/* Whether Kubernetes has a Shard that the nodes have neither stored nor refused. */
bool kube_has_pending_shards(struct kube *kube);
/* Whether a Shard is expected that the nodes do not have yet. */
bool kube_awaits_shards(struct kube *kube);
/* Adds the addresses and the problems that follow from the Shards of the report's source. */
void kube_report_placement(const struct report *report);

/* ---- openshift_status.c ---- */

/* Chooses the entries that a Route should have, and reports those whose name is in use. */
void openshift_choose_entries(const struct report *report);
void openshift_status(const struct report *report, json_t *status);
void openshift_namespace_task(struct kube *kube, const char *key);
void openshift_name_task(struct kube *kube, const char *key);

#endif
