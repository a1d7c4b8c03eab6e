/*
 * What the parts of the Gateway API translator share.
 *
 * An owner is a Gateway or a ListenerSet. Its plan has the id of the "gateway", "faults" and
 * "listeners". The plan of a Gateway also has the "addresses" that it holds, or "usesNodes" if they
 * are the published ones, the "controller" name of its class, and the "shard" whose addresses it
 * has instead of the router's. Each listener has "name", "port", "protocol", "host", "namespaces",
 * "kinds", "faults", and:
 *
 *   table      the Skein listener that serves it, if it has its port
 *   group      the key of the task that opens the port
 *   outranked  an earlier listener of the same Gateway has its hostname or port
 *   covered    another listener of the Gateway has a wider hostname on the port
 *   binding    what its routes need: {"id", "gateway", "namespaces", "port", "protocol", "secrets",
 *              "clientAuth", "clientCertificate"}. "id" is "OWNER-ID/NAME". "clientCertificate" is
 *              the id of the Secret for endpoints, or "" if the Gateway's reference is invalid.
 *
 * A route publishes {"tables": {table: binding}} to each of its hosts.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_GATEWAY_GATEWAY_H
#define SKEIN_ADMIN_IMPORT_KUBE_GATEWAY_GATEWAY_H

#include "admin/import/kube/kube_router.h"

#define GATEWAY_GROUP      "gateway.networking.k8s.io"
#define GATEWAY_NO_BACKEND "unresolved-backend-ref" /* a Backend that does not exist */

/* ---- gateway.c: one Gateway or ListenerSet ---- */

void gateway_class_task(struct kube *kube, const char *id);
void gateway_task(struct kube *kube, const char *id);
void gateway_set_task(struct kube *kube, const char *id);
bool gateway_is_ip(const char *text);
/* Records a fault of a listener or a whole plan, which is then not programmed. */
void gateway_disable(struct source *owner, json_t *part, const char *type, const char *reason,
                     const char *message);
/* The protocol of a listener's socket: "Http", "Https", "Tcp" or "Udp"; "" if it can have none. */
const char *gateway_transport(const json_t *listener);
bool gateway_is_udp(const json_t *listener);
/* Whether the protocol is TCP or UDP. Such a listener has no hosts, and one route gets its port. */
bool gateway_is_layer4(const json_t *listener);
/* Identifies the port, such as "53" or "53/udp". Listeners with different ids never conflict. */
const char *gateway_port_id(struct kube *kube, const json_t *listener);

/* ---- gateway_fields.c ---- */

/*
 * Reports the unknown fields and wrong types of one listener, or with NULL those of the rest of the
 * spec. Returns why that part must not be served, or NULL. The source is then blocked, except that
 * the controller serves the other listeners.
 */
const char *gateway_check_fields(struct source *source, json_t *listener);
/* Adds to kube_model_unknown_fields, before any task reads the object. */
void gateway_note_fields(struct kube *kube, const char *kind, json_t *object);

/* ---- gateway_ports.c: all owners together ---- */

/*
 * The fact of each owner is its plan. "before" and "now" record who holds what, as text:
 *
 *   address IP           the namespace            port PORT-ID [IP]   the transport; for TCP and
 *   GATEWAY-ID           its addresses                                UDP, with the namespace
 *   certificates TABLE   the namespace whose certificates the Listener selects from
 *   target PORT          the holder; see gateway_targets.c
 */
struct gateway_allotment {
    struct kube *kube;
    struct source *owners; /* the Gateways and then the ListenerSets, each oldest first */
    size_t count, gateway_count;
    json_t *plans; /* by id */
    const json_t *before;
    json_t *now;
};

/* A holder keeps what it has. A status is weaker evidence, because others may have written it. */
enum gateway_evidence { HELD_BEFORE, SHOWN_IN_STATUS, NO_EVIDENCE };

void gateway_ports_task(struct kube *kube, const char *key);
json_t *gateway_plan(struct kube *kube, const char *id); /* NULL if the owner is not ours */

/* ---- gateway_addresses.c ---- */

const char *gateway_canonical_ip(struct kube *kube, const char *text); /* "" unless it is unicast */
void gateway_assign_addresses(const struct gateway_allotment *all);
/* Reports the Gateways whose routes are also reachable at the address of another. */
void gateway_report_sharing(const struct gateway_allotment *all);

/* ---- gateway_service.c, gateway_targets.c ---- */

#define GATEWAY_SERVICES_KEY "wanted services"
#define GATEWAY_TARGETS_KEY  "target ports"

/* Gives the plan a "service" if the Gateway gets its own. gateway_request_service takes it out. */
void gateway_draft_service(struct source *gateway, json_t *plan);
void gateway_assign_targets(const struct gateway_allotment *all);
void gateway_request_service(const struct source *gateway);
void gateway_keep_service(const struct source *gateway);
void gateway_services_task(struct kube *kube, const char *key);
bool gateway_is_target_port(const struct kube *kube, const char *port);

/* ---- gateway_index.c ---- */

void gateway_index_task(struct kube *kube, const char *key);
/* As gateway_plan, but without "listeners" if gateway_candidates finds them. */
json_t *gateway_parent(struct kube *kube, const char *id);
/* The listeners of a Gateway, without some that the parentRef cannot attach the route to. */
json_t *gateway_candidates(const struct source *route, const char *id, const json_t *ref);

/* ---- gateway_merge.c ---- */

void gateway_merge_listeners(const struct gateway_allotment *all);
/* Whether requests for the host belong to a listener of the Gateway with a narrower hostname. */
bool gateway_is_isolated(struct kube *kube, const json_t *listener, const char *host);

bool gateway_is_tls(const json_t *listener); /* or its binding: whether the protocol is TLS */
/* Gives a "connectionGroup" to the bindings of HTTPS listeners that share a Gateway and a port. */
void gateway_group_listeners(const struct gateway_allotment *all);
/* Records a listener in the request for a Listener. */
void gateway_record_protocol(json_t *request, const json_t *listener);
/* Whether all Gateways of the request have a listener with the protocol TLS on that port. */
bool gateway_has_strict_sni(const json_t *request);
/* The spec of a Route that closes the host's TLS connections before the handshake. */
json_t *gateway_closed_spec(struct kube *kube, const char *host, json_t *listeners);

/* ---- gateway_listener.c ---- */

void gateway_request_listeners(const struct gateway_allotment *all);
void gateway_listener_task(struct kube *kube, const char *key);
json_t *gateway_binding(struct kube *kube, const json_t *listener, const char *host);
/* Stores holdings in the document of a Listener, TcpRoute or UdpRoute, for the next leader. */
void gateway_record_holdings(struct kube *kube, json_t *document, const json_t *holdings);

/* ---- gateway_attach.c ---- */

void gateway_route_task(struct kube *kube, const char *id);
const char *gateway_host(struct kube *kube, const char *hostname); /* in Skein's notation */
const char *gateway_wider_host(struct kube *kube, const char *name);
bool gateway_covers(const char *pattern, const char *host);
/* Whether allowedRoutes.namespaces of a listener in the namespace owner admits the source. */
bool gateway_allows(const struct source *source, const char *owner, const json_t *rule);

/* ---- gateway_refs.c ---- */

void gateway_grant_task(struct kube *kube, const char *id);
void gateway_policy_task(struct kube *kube, const char *id);
void gateway_policy_conflicts(const struct source *policy, json_t *fact);
/* Blocks the source if a policy that an import cannot translate targets the object. */
void gateway_check_policy(struct source *source, const char *kind, const char *name);
bool gateway_is_kind(const json_t *ref, const char *kind); /* of the core group */
bool gateway_is_granted(const struct source *source, const char *kind, const json_t *ref);
/* The PEM of the usable references. The others become a ResolvedRefs fault of the fact. */
const char *gateway_read_ca(const struct source *source, const json_t *refs, json_t *fact);
/* Records the ResolvedRefs fault of a backendRef, and the ancestors of its Service's policies. */
void gateway_check_backend(struct source *source, const json_t *ref, json_t *ancestors);
/* A new {"backend", "namespace"} for a route in the namespace home, or NULL if ref is invalid. */
json_t *gateway_target(struct source *source, const char *home, const json_t *ref);
/* edits has the further fields of each ref's target, or is NULL. */
void gateway_add_targets(struct source *source, const char *home, const json_t *refs,
                         const json_t *edits, json_t *spec);

/* ---- gateway_http.c ---- */

bool gateway_is_http(const struct source *source);
/* The rules of a route as Route specs without host and TLS: [{"spec", "at", "blocked"}]. */
json_t *gateway_rules(const struct source *source, const char *home);

/* ---- gateway_host.c ---- */

void gateway_survey(struct kube *kube, json_t *host);
void gateway_translate(struct source *source, json_t *host);
void gateway_finish(struct kube *kube, json_t *host);
void gateway_layer4_task(struct kube *kube, const char *key);

/* What the files that compute the status of source objects share. */

struct report {
    struct source source;
    json_t *facts;
    const json_t *old; /* the status that the object has */
    const char *now;
};

/* ---- kube_status.c ---- */

/* As kube_fault, unless fault is NULL. A NULL reason stands for that of the fault. */
void kube_copy_fault(json_t *fact, const char *type, const char *reason, const json_t *fault);
/* Sets the conditions of the given types. Conditions of other types stay in their places. */
void kube_set_conditions(const struct report *report, json_t *entry, const json_t *old,
                         const json_t *fact, const char *types);

/* ---- gateway_status.c ---- */

void gateway_class_status(const struct report *report, json_t *status);
void gateway_status(const struct report *report, json_t *status);
void gateway_set_status(const struct report *report, json_t *status);
/* Skein reports an unusable TCP or UDP port on the route, and the Gateway API on the listener. */
bool gateway_concerns_port(const json_t *refusal);

#endif
