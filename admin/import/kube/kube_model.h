/*
 * The live translation of a cluster's Kubernetes objects, for the controller.
 *
 * The model keeps a compact copy of every object and records what each result was computed from,
 * so a change costs only the results that depend on it. Equal objects give equal results, in
 * whatever order they arrive. Pure. Thread: the owner's.
 *
 * Kinds: Route, Ingress, IngressClass, GatewayClass, Gateway, ListenerSet, HTTPRoute, GRPCRoute,
 * TLSRoute, TCPRoute, UDPRoute, ReferenceGrant, BackendTLSPolicy, Service, EndpointSlice, Secret,
 * ConfigMap, Namespace, and those of skein.dev. Skein's own Shards are put as KUBE_STORED_SHARD,
 * for their selectors and domains. The id of an object is "Kind/namespace/name", with an empty
 * namespace for cluster-wide kinds.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_MODEL_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_MODEL_H

#include "admin/import/import.h"
#include "node/base/defs.h"
#include "proto/managed.h"

#include <jansson.h>

#define KUBE_STORED_SHARD "StoredShard"

/* On Listeners, TcpRoutes and UdpRoutes: the addresses and ports that Gateways hold, as JSON. */
#define KUBE_HOLDINGS_ANNOTATION "skein.dev/holdings"

/* Labels of Kubernetes objects that are for one controller, or for the routers of one name. */
#define CONTROLLER_LABEL "skein.dev/controller"
#define ROUTER_LABEL     "skein.dev/router"
/* On a Service or VirtualAddress: "true" if it is the router's, "group" if it is for some nodes. */
#define PUBLISH_LABEL "skein.dev/publish"

struct kube;

/* The strings are borrowed until kube_free. Each may be NULL. */
struct kube_options {
    const char *router_name;      /* in the status of Routes; default "default" */
    const char *domain;           /* for Routes without a host */
    const char *service_ca;       /* PEM; trusted by reencrypt Routes that name no CA */
    const char *address_pool;     /* IP addresses with commas between them, one for each Gateway */
    const char *static_addresses; /* addresses or CIDRs with commas, for Gateways that name them */
    const char *config_map;       /* NAMESPACE/NAME of the ConfigMap of ingress-nginx */
    const char *tcp_services;     /* NAMESPACE/NAME of its ConfigMap of TCP ports */
    const char *udp_services;     /* the same for UDP */
    const char *default_secret;   /* NAMESPACE/NAME of the default certificate of Ingresses */
    const char *default_service;  /* NAMESPACE/NAME of the Service for custom-http-errors */
    const char *waf_service;      /* NAMESPACE/NAME[:PORT] of the Service of skein-waf */
    const char *waf_backend;      /* NAMESPACE/NAME of its Backend, if there is no Service */
    const char *const *classes;   /* further IngressClasses to serve, whatever their controller */
    size_t class_count;           /* of classes */
    bool no_external_names;       /* ExternalName Services have no endpoints */
    bool nginx_class;             /* also serve Ingresses of the class nginx */
    bool shared_hosts;            /* Routes of several namespaces may share a host */
    bool exclusive_ingress_hosts; /* Ingresses of several namespaces may not */
    bool foreign_annotations;     /* translate the annotations of other Ingress controllers */
    bool ignores_routes;          /* OpenShift Routes are not read */

    /* What distinguishes this router from others in the cluster. */
    const char *controller_id;      /* the value of CONTROLLER_LABEL */
    const char *managed_by;         /* the label of its objects in Skein; default: router_name */
    const char *canonical_hostname; /* in the status of Routes */
    const char *route_selector, *route_namespace_selector; /* for OpenShift Routes */
    const char *own_namespace;
    const char *const *namespaces; /* the others that it reads; without any, it reads all */
    size_t namespace_count;
    bool is_named;       /* it has only classes that name it, and its Shards have own entries */
    bool requires_shard; /* it serves no route while there is no Shard */

    /* NAMESPACE/NAME of the nodes' Service. With it, each Gateway gets a Service of its own. */
    const char *nodes_service;
    const char *const *service_annotations; /* KEY=VALUE: defaults for spec.infrastructure */
    size_t service_annotation_count;
    uint16_t first_target, last_target; /* the ports of the nodes for those Services */
    bool http3;
};

/* Arguments are borrowed for the call. A callback must not call the model. */
struct kube_sink {
    void *arg;
    /*
     * The new, complete content of a group: an array of validated manifest documents, empty if the
     * group is gone. A group is the Routes of one host, one Backend with its spec.endpoints, one
     * Certificate, one Namespace, one Listener, one TcpRoute or one UdpRoute. No object ever
     * changes its group. Groups come in no particular order.
     */
    void (*group)(void *arg, const char *key, json_t *documents);
    /* kube_model_status may have something to write for this object. */
    void (*status)(void *arg, const char *id);
    /* A new problem, for a Warning Event. involved has apiVersion, kind, namespace, name, uid. */
    void (*event)(void *arg, json_t *involved, const char *reason, const char *message);
    /* Optional: which Routes an earlier translation gave the namespace in this host's group. */
    enum kube_tenure (*had_host)(void *arg, const char *key, const char *namespace_);
    /* Optional: a problem has ended. The arguments are those of event. */
    void (*resolved)(void *arg, json_t *involved, const char *reason, const char *message);
    /* Optional: which ConfigMap of ingress-nginx is used, each time that this changes. */
    void (*log)(void *arg, bool is_warning, const char *message);
    /* Optional: called after each step of an update, which can take seconds in a large cluster. */
    void (*progress)(void *arg);
    /*
     * Optional: the parts of the spec of Settings, {"object", "configMap"}. A part is null if it is
     * invalid or unknown, so that its stored fields must stay.
     */
    void (*settings)(void *arg, json_t *wanted);
    /*
     * Optional: the Services of all Gateways, by the Gateway's UID. An empty one stays as it is.
     * The member "nodes" names the Service that has the endpoints.
     */
    void (*services)(void *arg, json_t *wanted);
};

struct kube *kube_model_new(const struct kube_options *options);
void kube_free(struct kube *kube);

/* Adds or replaces an object as the API server sent it. The object is borrowed. */
void kube_model_put(struct kube *kube, const char *kind, json_t *object);
void kube_model_delete(struct kube *kube, const char *kind, const json_t *object);

/*
 * list_end deletes the objects of the kind that were not put since the last list_begin. With
 * KIND/NAMESPACE as the kind, both concern only that namespace.
 */
void kube_model_list_begin(struct kube *kube, const char *kind);
void kube_model_list_end(struct kube *kube, const char *kind);

/* The nodes' public IP addresses or host names for status: a borrowed, sorted array of strings. */
void kube_model_set_addresses(struct kube *kube, json_t *addresses);

/* What leads to the nodes, in the order in which a status prefers it. */
enum kube_front_rank { FRONT_FLAG, FRONT_SERVICE, FRONT_VIRTUAL_ADDRESS, FRONT_NODE };

/*
 * Takes {"members": [{"ip", "labels", "ready"}], "fronts": [...]}, borrowed. The fronts are sorted
 * by their "rank". Each has "addresses", and may have:
 *
 *   nodes     a selector for its nodes             shard     it has only nodes of that Shard
 *   service   its NAMESPACE/NAME                   main      its addresses are the router's
 *   group     it is for the Shards of its nodes    internal  it never gets an address
 *   reserved  it is for a class or a Gateway
 */
void kube_model_set_fronts(struct kube *kube, const json_t *fronts);

/* Why no node holds a VirtualAddress, by its name. Borrowed. */
void kube_model_set_unheld(struct kube *kube, const json_t *problems);

/* The cluster addresses of all nodes, alive or not. No Gateway can hold one. */
void kube_model_set_node_addresses(struct kube *kube, json_t *addresses);

/* has_own_proxies: Settings.trustedProxies exists, and does not come from a ConfigMap. */
void kube_model_set_nodes(struct kube *kube, bool has_own_proxies, bool lacks_proxy_protocol);

/* Settings.timeouts, or NULL. They take the place of some defaults of Ingresses and GRPCRoutes. */
void kube_model_set_timeouts(struct kube *kube, const json_t *timeouts);

/* Records Skein's decision on the part "object" of Settings. refusal is NULL on success, and
 * warnings are those of the stored object, or NULL. */
void kube_model_settings_written(struct kube *kube, const json_t *spec, const char *refusal,
                                 json_t *warnings);

/* Whether the options offer an IP address to Gateways. */
bool kube_offers_address(const struct kube_options *options, const char *address);

/*
 * The union of the stored KUBE_HOLDINGS_ANNOTATIONs, borrowed. A replica that does not write
 * follows it. With NULL, the model continues from its own last result.
 */
void kube_model_set_holdings(struct kube *kube, const json_t *holdings);

/* The claims of objects that cannot be read, borrowed: {"host /NAME": {namespace: kind}}. */
void kube_model_set_held_hosts(struct kube *kube, const json_t *hosts);

/*
 * Records that Skein refused or did not admit a document of a group, for the status and Events of
 * its source. reason is in CamelCase; NULL withdraws the record. The record also ends when the
 * content of the group changes. Only kind and metadata of the document are read.
 */
void kube_model_reject(struct kube *kube, const char *group, const json_t *document,
                       const char *reason, const char *message);

/* A refused Route that has Policies is replaced by a denial. This offers all of them again. */
void kube_model_retry_policies(struct kube *kube);

/* Recomputes what the calls above affect, and reports the differences. */
void kube_model_update(struct kube *kube, const struct kube_sink *sink);

/*
 * After kube_model_update: NULL if the status of the object is right or the object is gone.
 * Otherwise a new body for a merge patch of /status, {"metadata": {"resourceVersion"}, "status"},
 * that keeps the entries of other controllers. now is in RFC 3339. After a 409, wait for the watch.
 */
json_t *kube_model_status(struct kube *kube, const char *id, const char *now);

/* A new {"involved", "generation", "status"} of an object, as it was last seen. */
json_t *kube_model_observed(struct kube *kube, const char *id);

/* After kube_model_update: how many objects are invalid, refused or have lost a claim. */
size_t kube_model_rejected(struct kube *kube);

/* Objects get no optional field that a node of this version would refuse. NULL: unknown. */
void kube_set_oldest_version(struct kube *kube, const char *version);

/* ---- kube_router.c ---- */

/* False if the object has the CONTROLLER_LABEL of another controller. */
bool kube_is_for_controller(const struct kube_options *options, const json_t *object);
bool kube_reads_namespace(const struct kube_options *options, const char *namespace_);
bool kube_model_has_namespace(struct kube *kube, const char *name);
/* Maps namespaces to true if some of their objects have never been read. Borrowed. */
void kube_model_set_unreadable(struct kube *kube, const json_t *namespaces);

/* ---- kube_placement.c ---- */

/* True while the Shards of Kubernetes are listed, so that a missing one has been deleted. */
void kube_model_set_knows_shards(struct kube *kube, bool is_true);

/* ---- openshift_status.c ---- */

/* True if no controller of this router has ever written an entry without a signature. */
void kube_model_set_always_signed(struct kube *kube, bool is_true);

/* ---- gateway/gateway_service.c ---- */

bool kube_is_service_annotation(const char *pair); /* validates one of service_annotations */

/* Whether this controller made a Service or an EndpointSlice. */
bool kube_is_written_by(const struct kube_options *options, const json_t *object);

/* A restore removes owner references. The Gateway that needs such a Service's name adopts it. */
#define KUBE_NO_GATEWAY "-"

/* The UID of the Gateway for which this controller made the Service, KUBE_NO_GATEWAY, or "". */
const char *kube_service_gateway(const struct kube_options *options, const json_t *service);

/*
 * targets maps the ports that Services may lead to, to "GATEWAY-UID PORT-NAME". refusals maps UIDs
 * to errors of the API server. Both are borrowed.
 */
void kube_model_set_services(struct kube *kube, const json_t *targets, const json_t *refusals);

/* ---- kube_backend.c ---- */

/*
 * Keeps the endpoints of a Backend up to date after the translation has stopped asking for it. The
 * controller needs this while Skein serves the previous version of a route that it has refused.
 */

enum { KUBE_NAME_HASH_LENGTH = 17 }; /* what kube_stable_name appends to the name of a Service */

/*
 * path is "namespace/name". The record is borrowed; NULL ends the retention. Its members:
 *   options     the spec without endpoints and allowNamespaces
 *   port        that of the pods, or 0
 *   successor   optional: the path of a Backend that has the same endpoints
 *   guests      optional: an object whose keys are the other namespaces that may use the Backend
 */
void kube_model_retain_backend(struct kube *kube, const char *path, const json_t *record);

void kube_retained_task(struct kube *kube, const char *key);

/* ---- kubernetes.c ---- */

/*
 * Translates Kubernetes and OpenShift objects. Objects refer to each other across files, so all
 * files are read before any is translated. Pure. Thread: the owner's.
 */

struct kube *kube_new(struct import *import);

/* Reads YAML or JSON. After false, do not translate: the unread part may hold an access rule. */
MUST_CHECK bool kube_read(struct kube *kube, const char *file, const char *text, size_t len);

/* Adds the translation of everything that was read to the import. Call it once. */
void kube_translate(struct kube *kube);

/* While it is paused, only the kinds of skein.dev get a status. */
void kube_model_pause_status(struct kube *kube, bool is_paused);

/* Takes the stored Settings, or NULL, and whether a live node is older than 0.7. */
void kube_model_set_forwarded(struct kube *kube, const json_t *settings, bool has_old_nodes);

/* The unknown fields that objects of the Gateway API have had, as a set for each apiVersion. The
 * result is borrowed, and only grows. */
json_t *kube_model_unknown_fields(const struct kube *kube);

/* Takes the OpenAPI v3 document of an apiVersion. An unknown field with its default is ignored.
 * Returns false if the document lacks one of the unknown fields, and so may be outdated. */
bool kube_model_set_schemas(struct kube *kube, const char *api_version, const json_t *document);

#endif
