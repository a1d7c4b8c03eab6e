/*
 * What the parts of the Kubernetes translator share.
 *
 * In source objects every scalar is a string, and null members are removed. Returned strings and
 * values live until the running task ends. A path is a series of keys with dots between them.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_INTERNAL_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_INTERNAL_H

#include "admin/import/kube/kube_graph.h"
#include "admin/import/kube/kube_model.h"
#include "admin/import/match.h"
#include "node/base/capability.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"
#include "proto/managed.h"

#include <string.h>

/* The controller whose behavior an object gets. A live Ingress of ingress-nginx has none. */
enum kube_controller {
    CONTROLLER_UNKNOWN,
    CONTROLLER_NGINX,
    CONTROLLER_OPENSHIFT, /* foreign for an Ingress */
    CONTROLLER_NGINX_INC, /* this and the following ones are foreign */
    CONTROLLER_ALB,
    CONTROLLER_GCE,
    CONTROLLER_AZURE,
    CONTROLLER_ISTIO,
    CONTROLLER_TRAEFIK, /* this and the following ones also read ingress.kubernetes.io */
    CONTROLLER_KONG,
    CONTROLLER_CONTOUR,
    CONTROLLER_HAPROXY,
    CONTROLLER_COUNT,
};

/* A source object that describes routes. */
struct source {
    struct kube *kube;
    const char *file, *id, *kind, *namespace_, *name;
    json_t *object;
    json_t *fact;          /* what it published to the host that is being translated */
    const json_t *binding; /* of the Gateway listener whose rules are being translated */
    json_t *unread;        /* annotations that no translator has asked for */
    json_t *policy;        /* what the survey found; each translator has its own form */
    json_t *settings;      /* of an Ingress: those of the ConfigMap of ingress-nginx, or NULL */
    json_t *inherited;     /* the annotations that those settings give it */
    json_t *listeners;     /* that serve those rules: listener id -> Gateway id */
    json_t *attachments; /* the Policies of the rule that is being translated; see kube_policy.h */
    const char *policy_hash; /* of the Route that is being emitted, if it has Policies */
    size_t order;            /* position in the input */
    enum kube_controller controller;
    bool is_controller_known; /* from its kind or class, and not just from its annotations */
    bool blocked;             /* its routes deny all clients */
    bool quiet;               /* another task reports its problems */
    bool uses_http2;          /* kube_backend has returned a Backend with HTTP/2 */
};

struct kube {
    struct graph *graph;
    struct kube_options options;
    bool live;              /* the controller, which sees the whole cluster, instead of an import */
    json_t *shapes;         /* the results of kube_constant */
    struct source *sources; /* of the host that is being translated, oldest first */
    size_t source_count;

    /* Only for the controller. */
    const struct kube_sink *sink;
    json_t *documents;      /* that the running task has emitted */
    uint32_t updates;       /* completed so far */
    json_t *unknown_fields; /* see kube_model_unknown_fields */
    bool awaits_append;     /* see kube_model_set_forwarded */
    json_t *incumbents;     /* the results of had_host in the running update */

    /* Only for an import. */
    struct import *import;
    json_t *inputs;  /* owns everything that was read */
    json_t *lines;   /* address of a source value -> its line */
    json_t *objects; /* id -> {"object", "file", "order"} */
    json_t *emitted; /* identity of a Backend or Certificate -> its name */
    json_t *targets; /* "Kind/name" -> the kind of an untranslated policy that targets it */
    const char *ingress_class;
};

/* A port of a Service, by name or number; "" is its first port. */
struct service_ref {
    const json_t *at; /* for notes */
    const char *namespace_, *name, *port;
    bool is_pod_port;  /* a number is the pod's port instead of the Service's */
    bool app_protocol; /* the port's appProtocol can select HTTP/2 */
    bool cluster_ip;   /* the Service's own address takes the place of its pods */
    bool is_udp;       /* the port's protocol is UDP instead of TCP */
};

/* Declares the item, and its index as ITEM_at. The outer loop runs once. */
#define KUBE_EACH(item, array)                                                                     \
    for (size_t item##_at = 0; item##_at == 0; item##_at = 1)                                      \
        for (json_t * (item); ((item) = json_array_get(array, item##_at)) != NULL; item##_at++)

/* Declares the key and the value. The body must not use break, nor add or remove members. */
#define KUBE_EACH_MEMBER(key, value, object)                                                       \
    for (const char *(key) = json_object_iter_key(json_object_iter(object)); (key) != NULL;        \
         (key) =                                                                                   \
             json_object_iter_key(json_object_iter_next(object, json_object_key_to_iter(key))))    \
        for (json_t * (value) = json_object_iter_value(json_object_key_to_iter(key));              \
             (value) != NULL; (value) = NULL)

#define text_is same

static inline const char *text_or(const char *text, const char *fallback)
{
    return text != NULL && *text != '\0' ? text : fallback;
}

static inline json_t *kube_annotation_of(const json_t *object, const char *name)
{
    return json_object_get(value_at(object, "metadata.annotations"), name);
}

/* ---- kube_value.c ---- */

json_t *kube_keep(struct kube *kube, json_t *value);
const char *kube_printf(struct kube *kube, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* graph_publish with a formatted key. */
#define kube_publish(kube, ...)      graph_publish((kube)->graph, kube_printf(kube, __VA_ARGS__))
#define kube_prefix(kube, text, len) kube_printf(kube, "%.*s", (int)(len), text)
const char *kube_lower(struct kube *kube, const char *text);
#define kube_child draft_object /* an object, created if absent */
/* These two take the reference to value, and create the objects along the path. */
void kube_set(json_t *object, const char *path, json_t *value);
void kube_append(json_t *object, const char *path, json_t *value);
void kube_set_text(json_t *object, const char *path, const char *text); /* "" sets nothing */
/* These two take the names of members, with spaces between them. Absent members are skipped. */
void kube_copy(json_t *to, const json_t *from, const char *names);
void kube_remove(json_t *object, const char *names);
json_t *kube_split(const char *text, const char *separators); /* a new reference */
/* The same as a kept value. kube_list splits at commas and white space. */
#define kube_words(kube, text, separators) kube_keep(kube, kube_split(text, separators))
#define kube_list(kube, text)              kube_words(kube, text, ", \t\r\n")
bool kube_contains(const json_t *array, const char *text);
uint64_t kube_hash(const json_t *value);
/* A valid object name that depends only on the arguments. */
const char *kube_stable_name(struct kube *kube, const char *stem, const char *identity);
const char *kube_dump(struct kube *kube, const json_t *value); /* JSON text; "" for NULL */
json_t *kube_object(struct kube *kube, const char *id);
json_t *kube_find(struct kube *kube, const char *kind, const char *namespace_, const char *name);

void kube_set_line(struct kube *kube, const json_t *value, size_t line);
struct import_place kube_place(const struct source *source, const json_t *at);

enum kube_outcome {
    KUBE_NOTE,
    KUBE_ERROR,
    KUBE_BLOCK, /* an error that also sets source->blocked */
    /* The controller reports these two as notes and keeps serving. */
    KUBE_CHANGED,        /* in an import, an error that --accept can accept */
    KUBE_UNKNOWN,        /* in an import, KUBE_BLOCK */
    KUBE_NO_CERTIFICATE, /* only in an import: IMPORT_CERTIFICATE */
};
/* Adds a note to the import, or a problem to the source's status. reason may be NULL. */
void kube_report_as(struct source *source, const char *reason, enum kube_outcome outcome,
                    const json_t *at, const char *fmt, ...) PRINTF_LIKE(5, 6);
#define kube_report(source, ...) kube_report_as(source, NULL, __VA_ARGS__)

/* Parses a YAML text of the program once. The result lives as long as the model. */
const json_t *kube_constant(struct kube *kube, const char *yaml);
/*
 * Compares a value with a YAML example, reports wrong types, and returns the unknown fields as
 * [{"path", "name", "value"}]. ANY fits all. IGNORED is reported as unknown, but not returned. The
 * key * stands for all others.
 */
json_t *kube_unknown_fields(struct source *source, const char *path, json_t *value,
                            const char *shape);
void kube_report_unknown(struct source *source, const json_t *field);
/* Does both for the spec. */
void kube_check_shape(struct source *source, const char *shape);

/* ---- kubernetes.c ---- */

json_t *kube_normalise(json_t *value); /* a new copy in the form of source objects */

/* ---- kube_source.c ---- */

struct source kube_source(struct kube *kube, const char *id);
/* The objects that published to a node, oldest first. The caller frees the array. */
struct source *kube_sources(struct kube *kube, const char *key, size_t *ret_count);
json_t *kube_merged_facts(struct kube *kube, const char *key);
json_t *kube_status_fact(const struct source *source);
json_t *kube_namespace_labels(const struct source *source);
/* The domain, or "", of the Shards that select the source. NULL if Shards exist and none does. */
const char *kube_shard_domain(const struct source *source);
/* Both validate a document and report its faults. kube_emit also outputs it. */
bool kube_validate(struct source *source, json_t *document);
bool kube_emit(struct source *source, const json_t *at, json_t *document);
/* Validates the spec of an object in the source's namespace that is never emitted. */
bool kube_try(struct source *source, const char *kind, const char *name, json_t *spec);
json_t *kube_document(struct kube *kube, const char *kind, const char *namespace_, const char *name,
                      json_t *spec); /* spec is borrowed */

/* ---- kube_status.c ---- */

/* Records in a fact that a condition does not have its good value. The first reason stays. */
void kube_fault(json_t *fact, const char *type, const char *reason, const char *message);
const json_t *kube_find_entry(const json_t *list, const char *field, const char *value);
void kube_status_task(struct kube *kube, const char *key);
void kube_refusal_task(struct kube *kube, const char *key);
bool kube_nodes_support(struct kube *kube, enum capability capability);

/* ---- kube_cluster.c ---- */

#define KUBE_SETTINGS_KEY "wanted settings" /* its facts are the parts of kube_sink.settings */

struct report;

bool kube_is_cluster_kind(const char *kind);
void kube_shard_task(struct kube *kube, const char *id);
void kube_address_list_task(struct kube *kube, const char *id);
void kube_limits_task(struct kube *kube, const char *id);
void kube_namespace_task(struct kube *kube, const char *key);
void kube_settings_object_task(struct kube *kube, const char *id);
void kube_settings_task(struct kube *kube, const char *key);
void kube_cluster_status(const struct report *report, json_t *status);

/* ---- kube_adapt.c ---- */

/* Returns a copy of a Route's spec in which Skein accepts what the original router did. */
json_t *kube_adapt_route(struct source *source, const json_t *original);
/* Removes default ports from cors.allowOrigins, because browsers leave them out. */
void kube_trim_origins(struct kube *kube, json_t *spec);
/* A new array of the networks without their host bits. It is never empty. */
json_t *kube_networks(const char *text, bool skips_invalid);
const char *kube_escape_path(struct kube *kube, const char *text); /* also adds the first slash */
const char *kube_trim(struct kube *kube, const char *text);        /* a copy */
json_t *kube_parse_hsts(const char *value); /* the new hsts for a header's value, or NULL */

/* ---- kube_defaults.c ---- */

json_t *kube_defaults(struct kube *kube, const char *name); /* a copy; empty if there are none */
uint64_t kube_milliseconds(const char *duration);           /* 0 if it is invalid */
/* The request of a gRPC stream stays open, so the client may be silent as long as the endpoint. */
void kube_allow_quiet_streams(const struct source *source, json_t *spec);

/* ---- kube_annotation.c ---- */

enum { KUBE_LIMIT_MAX = 1000000000 };

enum annotation_type {
    AS_TEXT,
    AS_LIST,
    AS_ADDRESSES,
    AS_LIMIT, /* a count; 0 means no limit */
    AS_SECONDS,
    AS_MILLISECONDS,
    AS_SIZE,
};

struct annotation_rule {
    const char *name; /* NULL ends a table */
    enum annotation_type type;
    const char *path;
};

const char *kube_annotation_text(const struct source *source,
                                 const char *name); /* its own, or "" */
/* These mark the annotations as read. */
json_t *kube_annotation(struct source *source, const char *name);
bool kube_flag(struct source *source, const char *name, bool fallback);
void kube_map_annotation(struct source *source, const char *name, enum annotation_type type,
                         json_t *out, const char *path);
void kube_map_annotations(struct source *source, const struct annotation_rule *rules, json_t *out);
/* Marks those of ingress-nginx that the patterns match as read. A note ends with `why`, if given.
 */
void kube_skip_annotations(struct source *source, const char *patterns, const char *why);
void kube_report_unread(struct source *source);
/* Reports the object's annotations of skein.dev, except the `known` ones. */
void kube_check_own_annotations(struct source *source, const json_t *object, const char *known);
/* Reports the untranslated annotations of a Service that the source uses, and may block it. */
void kube_check_service(struct source *source, const struct service_ref *ref);

/* ---- kube_controllers.c ---- */

/* list has shell patterns between spaces. NAME=VALUE also tests the value. Case is ignored. */
bool kube_is_listed(const char *list, const char *name, const char *value);
void kube_find_controller(struct source *source, const char *class_name);
const char *kube_controller_name(const struct source *source);
/* Whether the live model keeps this annotation of a Service. */
bool kube_reads_service_annotation(const char *name);
enum kube_controller kube_annotation_owner(const char *name);
/* Whether it is an annotation of an Ingress controller other than ingress-nginx. */
bool kube_is_foreign_annotation(const char *name);
bool kube_is_access_annotation(const char *name, const char *value);
/* cert-manager gives its solvers an allow list of all addresses. */
bool kube_is_open_allow_list(const char *name, const char *value);
/* Whether it is an annotation of ingress-nginx that has an effect, but none on access. */
bool kube_is_dispensable(const char *name);
/* NULL if an annotation that is not translated may have an effect. Otherwise the end of a note. */
const char *kube_why_harmless(const struct source *source, const char *name, const char *value);

static inline bool kube_is_foreign(const struct source *source)
{
    return source->controller >= CONTROLLER_NGINX_INC ||
           (source->controller == CONTROLLER_OPENSHIFT && text_is(source->kind, "Ingress"));
}

/* ---- kube_backend.c ---- */

#define KUBE_IDLED_ANNOTATION   "idling.alpha.openshift.io/idled-at"
#define KUBE_UNIDLED_ANNOTATION "k8s.ovn.org/unidled-at"

/*
 * Returns the name of a Backend for routes of the namespace. options is its spec without endpoints.
 * An import puts the Backend in that namespace, and the controller in that of the Service.
 */
const char *kube_backend(struct source *source, const char *namespace_,
                         const struct service_ref *service, json_t *options);
const char *kube_port_protocol(const struct service_ref *ref); /* "TCP" or "UDP" */
const json_t *kube_service_port(struct kube *kube, const struct service_ref *ref);
void kube_backend_task(struct kube *kube, const char *key);

/* Reads spec.trafficDistribution and the topology-mode annotation. */
bool kube_service_prefers_zone(const json_t *service);

/* ---- kube_host.c ---- */

/* The key of a host's node. table names a Listener; "http" and "https" give the same key. */
const char *kube_host_key(struct kube *kube, const char *table, const char *name);
bool kube_is_node_table(const char *table);
json_t *kube_join_host(struct source *source, const char *table, const char *name); /* its fact */
/* Translators share a record of the host, with its "name" and its oldest source's "namespace". */
void kube_host_task(struct kube *kube, const char *key);
void kube_domain_task(struct kube *kube, const char *key);
const char *kube_home(const struct source *source, const json_t *host); /* of its Routes */
/* The record for what a source imposes on others. The controller has one for each namespace. */
json_t *kube_tenant(const struct source *source, json_t *host);

/* ---- kube_route.c ---- */

enum { KUBE_PRIORITY_MAX = 1000000 };

bool kube_is_claimed(struct kube *kube, const json_t *host, const json_t *spec);
/* Emits a Route, or one that denies its requests if the source is blocked or spec is invalid. */
void kube_emit_route(struct source *source, const json_t *at, json_t *host, json_t *spec);
/* direction is "request" or "response". The value is literal text, or NULL for Delete. */
void kube_add_header(json_t *spec, const char *direction, const char *action, const char *name,
                     const char *value);
/* Appends an edit to the list at a path. The value is a template. It and action may be NULL. */
void kube_add_edit(json_t *owner, const char *list, const char *action, const char *name,
                   const char *value);
/* Scales a weight from 0..largest to the range of Skein. A positive weight stays positive. */
json_int_t kube_scale_weight(struct source *source, uint64_t weight, uint64_t largest);

/* ---- kube_policy*.c ---- */

#define KUBE_REQUIRED_ANNOTATION "skein.dev/required-policies"
#define KUBE_POLICY_ANNOTATION   "skein.dev/policy-hash" /* on a Route that has Policies */
#define KUBE_POLICY_REFUSAL                                                                        \
    "Refused" /* the kind of the records of such Routes that Skein refused */

void kube_policy_task(struct kube *kube, const char *id);
/* spec.PART of a Policy, with the values of Secrets and with Backends for routes in `home`. Without
 * `home`, it only checks the references. The first problem goes to *ret_error. */
json_t *kube_policy_fields(struct source *policy, const char *part, const char *home,
                           const char **ret_error);
/* The same for the spec of Settings or NamespaceLimits. */
json_t *kube_cluster_fields(struct source *source, const char **ret_error);
/* The Policies of a route and of source->listeners. Each overrides those before it. */
json_t *kube_find_policies(const struct source *source, const char *rule_name);
/* Both return the spec with the fields of Policies. If those fail, they block the source. */
json_t *kube_route_with_policies(struct source *source, json_t *host, json_t *spec);
json_t *kube_backend_with_policies(struct source *source, const char *home,
                                   const struct service_ref *service, json_t *spec);
/* A canary shares the Routes of its main Ingress, so it cannot have route fields of its own. */
bool kube_canary_is_covered(const struct source *canary, const struct source *main_ingress);
void kube_policy_ancestors(const struct source *policy, json_t *facts); /* sets "parents" */
/* Closes the routes of a Gateway or ListenerSet while it lacks a Policy that it requires. */
void kube_check_gateway_policies(struct source *owner, const char *gateway);

/* ---- translators ---- */

#define NGINX "nginx.ingress.kubernetes.io/"

/* Has a fact for each IngressClass whose Ingresses OpenShift turns into Routes. */
#define OPENSHIFT_CLASSES_KEY "OpenShift classes"
#define OPENSHIFT_CONTROLLER  "openshift.io/ingress-to-route"
#define OPENSHIFT_ANNOTATIONS "route.openshift.io/* *router.openshift.io/*"
/* With the id of an Ingress appended, has a fact for each Route that the Ingress owns. */
#define OPENSHIFT_ROUTES_KEY "Routes of "

void openshift_task(struct kube *kube, const char *id);
void openshift_translate(struct source *source, json_t *host);
/* These five also serve an Ingress that is translated for OpenShift. */
void openshift_add_path(struct kube *kube, const char *path, json_t *spec);
void openshift_add_hsts(struct source *source, json_t *spec);
void openshift_add_policies(struct source *source, json_t *spec); /* after spec.tls is set */
json_t *openshift_backend_options(struct source *source);
/* A new reference. If ca is "", the service CA verifies the name of the Service. */
json_t *openshift_backend_tls(struct source *source, const char *service, const char *ca);
void ingress_class_task(struct kube *kube, const char *id);
void ingress_middleware_task(struct kube *kube, const char *id);
void ingress_task(struct kube *kube, const char *id);
void ingress_survey(struct source *source, json_t *host); /* records what affects other Ingresses */
void ingress_translate(struct source *source, json_t *host);
void ingress_finish(struct source *source, json_t *host); /* default backends, after all paths */
/* Fills source->policy, with "route" and "backend" as specs, from the annotations and defaults. */
void nginx_read_policy(struct source *source);
/* Names the Backend of --waf-service or --waf-backend in `waf`, for a route in `home`. */
void ingress_name_waf(struct source *source, const char *home, const json_t *at, json_t *waf);
void nginx_auth_and_mirror(struct source *source, const json_t *host); /* adds to source->policy */
#define NGINX_CONFIG_KEY "nginx config"
bool nginx_needs_config_map(struct kube *kube, const json_t *map); /* with all of its data */
void nginx_config_map_task(struct kube *kube, const char *id);
void nginx_config_task(struct kube *kube, const char *key);
#define NGINX_STREAMS_KEY "nginx streams"
void nginx_streams_task(struct kube *kube, const char *key); /* tcp-services and udp-services */
void nginx_stream_task(struct kube *kube, const char *key);  /* one of their ports */
const char *ingress_class_name(const struct source *source);
struct service_ref ingress_service(const struct source *source, const json_t *backend);

/* ---- kube_certificate.c ---- */

/* Client certificates, the default certificate, and the choice among several Secrets. */

void kube_certificate_task(struct kube *kube, const char *key);
bool kube_is_key_pair(struct kube *kube, const json_t *secret);
bool kube_is_certificate(const char *pem);
/* Both return the name of the Certificate, or "". holder is the id of a Secret or a Route. */
const char *kube_certificate(struct source *source, const char *namespace_, const char *holder);
const char *kube_secret_certificate(struct source *source, const char *namespace_,
                                    const char *secret_namespace, const char *name);
const char *kube_secret_value(struct kube *kube, const json_t *secret, const char *key);

/* The host names of the Secret's certificate, or NULL if it holds no certificate with a key. */
const json_t *kube_secret_names(struct kube *kube, const json_t *secret);
bool kube_names_cover(struct kube *kube, const json_t *names, const char *host);

/* Like kube_certificate, for a Certificate that only Backends present. */
const char *kube_client_certificate(struct source *source, const char *namespace_,
                                    const char *holder);
/* The Certificate of the one holder that covers the host. If several do, nodes select among them
 * by name, and the result is "". */
const char *kube_choose_certificate(struct source *source, const char *namespace_,
                                    const json_t *holders, const char *host);
/* Starts the task that follows options.default_secret. */
void kube_watch_default_certificate(struct kube *kube);

/* ---- kube_ownership.c ---- */

/*
 * Decides which namespaces may use a host, for every kind of object. Only the controller does this.
 *
 * A Route, an Ingress, a Gateway API route and a listener with a hostname each make a claim. A
 * claim is admitted if all claims of other namespaces that precede it agree. Those are the admitted
 * claims on the same host or, if there are none, on the nearest wildcard that covers it.
 * docs/reference/kubernetes.md has the rule in full.
 */

/* Lets wildcards and the hosts that they cover find a source that joins the host with this key. */
void kube_announce_claim(const struct source *source, const char *key);

/* Makes the claim of a listener that has a table. owner is its Gateway or ListenerSet. */
void kube_claim_for_listener(const struct source *owner, const json_t *listener);

/*
 * Removes the sources that may not use the host from kube->sources, and reports them. Sets these
 * members of the host's record:
 *
 *   namespace  that of the first admitted source
 *   first      the first admitted claim, with the "id" of its object
 *   owners     for a wildcard, the admitted claims
 *   refused    the ids of the objects whose listeners must not serve the host
 */
void kube_admit_sources(struct kube *kube, json_t *host);

/* Tells the hosts below a wildcard who has it. The owners of a closed one only deny requests. */
void kube_publish_owners(struct kube *kube, const char *key, json_t *owners, bool is_closed);

/* Whether the namespace was served on the host before the running update. */
bool kube_is_incumbent(struct kube *kube, const char *key, const char *namespace_);

/*
 * Whether a newer wildcard that the host's first claim does not admit would get its requests, if
 * the host had no Route on the table.
 */
bool kube_would_fall_to_stranger(struct kube *kube, const char *key, const json_t *first,
                                 const char *table);

#endif
