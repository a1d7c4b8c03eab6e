/*
 * Obtains and renews the certificates of routes, requests and approved names (docs/guides/acme.md).
 *
 * All state is replicated as records. One node, the leader, runs the orders. Every node serves
 * the challenges and reports status from the records. Thread: the control thread, unless a section
 * names another.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_ACME_H
#define SKEIN_NODE_CONTROL_ACME_ACME_H

#include "admin/server/admin.h"
#include "gossip/core/gossip.h"
#include "node/base/buf.h"
#include "node/base/hashtable.h"
#include "node/control/acme/records.h"
#include "node/control/acme/session.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"
#include "node/control/module/module.h"
#include "node/control/module/row_kinds.h"
#include "node/control/routing/routing.h"
#include "node/net/agenda.h"
#include "node/tls/tls_authority.h"
#include "proto/codec/json_path.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/certificate_request.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

struct acme;
struct acme_host;

/*
 * Which namespace may have a wildcard certificate. Such a certificate is valid for every exact host
 * that the wildcard matches, on every port, so no other namespace may own one of them.
 * Call routing_flush first.
 */

/* The exact hosts below wildcard hosts. It is built on demand, in two passes over all hosts. */
struct wildcard_index;

struct wildcard_index *wildcard_index_new(const struct acme *acme);
void wildcard_index_free(struct wildcard_index *index);

/* Takes every change of an object. */
void wildcard_index_change(struct wildcard_index *index, const struct objects_change *change);
/* Call after routing_flush, in every loop iteration. */
void wildcard_index_turn(struct wildcard_index *index);

/* Returns why the namespace may not have the certificate (static), or NULL. */
const char *wildcard_denial(struct wildcard_index *index, const Skein__Acme *config,
                            const char *namespace_, const char *wildcard, bool ignores_owners);

/* Whether the namespace owns an exact host that the wildcard covers. */
bool wildcard_is_used(struct wildcard_index *index, const char *namespace_, const char *wildcard);

/*
 * ACME Renewal Information (RFC 9773): fetches the CA's suggested windows into renewal records,
 * and selects a time within a window.
 */

enum { RENEWAL_CHECK_DEFAULT_MS = 6 * 3600 * 1000 };

/* Updates `batch`, which maps ids to renewal records that each have a `chain` added. Removes that
 * member, and the records that were not checked because the CA is unavailable or has no renewal
 * information. Blocks, and runs on a job's thread. */
bool renewal_fetch(struct acme_session *session, json_t *batch);

/* When a certificate is due. `record` may be NULL or have no window. Every node computes the same
 * time, and it changes only with the window. Needs 0 <= not_before < not_after. */
uint64_t renewal_time(const struct tls_cert_info *info, const json_t *record);

/* ---- What the files of this folder share ---- */

enum {
    ACME_ID_SIZE = ROW_ID_MAX + 1,
    ACME_DIGEST_SIZE = 33,
    RENEWAL_BATCH_MAX = 32,
    ACME_CHALLENGE_TYPES = 3,
};

enum acme_dns_step {
    ACME_DNS_LOOKUP,
    ACME_DNS_UPDATE,
    ACME_DNS_PROPAGATION,
    ACME_DNS_CLEANUP,
    ACME_DNS_STEPS,
};

extern const char *const acme_challenge_types[ACME_CHALLENGE_TYPES];

struct acme_job;
struct acme_session;

/* The kinds of jobs for a host. Orders start in this order of priority. */
enum acme_work {
    ACME_WORK_SIGN,
    ACME_WORK_CHECK,
    ACME_WORK_RENEW, /* and resumed orders */
    ACME_WORK_NEW,
    ACME_WORK_SLOW, /* hosts that fail the check, and slow DNS servers */
    ACME_WORK_NONE,
};

static inline bool acme_is_order(enum acme_work work)
{
    return work >= ACME_WORK_RENEW && work <= ACME_WORK_SLOW;
}

/* One ACME CA, and the cluster's account there. */
struct acme_issuer {
    Skein__Acme config;              /* from acme_for_ca */
    const char *name;                /* in Settings.acme.issuers, or NULL */
    const struct acme_issuer *first; /* the CA for which it is the fallback, or itself */
    size_t alternatives;             /* the CAs from `first` on that share its hosts */
    char digest[ACME_DIGEST_SIZE];
    char account_id[ACME_ID_SIZE];
    struct acme_job *account_job;
    struct acme_job *renewal_job;
    struct agenda renewal_checks;  /* hosts, by Unix time */
    uint64_t renewal_outages;      /* consecutive batches that found the CA unavailable */
    uint64_t renewal_pause_end_ms; /* monotonic */
};

/* Whether two CAs share their hosts. NULL stands for the cluster CA. */
static inline bool acme_same_issuers(const struct acme_issuer *left,
                                     const struct acme_issuer *right)
{
    return left == right || (left != NULL && right != NULL && left->first == right->first);
}

/* What makes the orders of a route fail. */
enum acme_cause {
    ACME_CAUSE_HOST,
    ACME_CAUSE_ACCOUNT,
    ACME_CAUSE_CA, /* it fails orders, although the account works */
    ACME_CAUSE_CLUSTER_CA,
    ACME_CAUSE_DNS_PROVIDER,
    ACME_CAUSES,
};

/* The scheduler knows a requested Certificate by this character and its name, in place of a host.
 */
#define ACME_REQUEST_MARK '@'

/* A route with tls.acme or tls.clusterCa, or a request, whose id is "NAMESPACE/@NAME". */
struct acme_route {
    UT_hash_handle hh;
    struct agenda_entry changed;
    char *namespace_;
    Skein__RouteAcmeStatus__State state; /* as counted in route_counts */
    char *error; /* with the state Failed; the route is then in acme->failing[cause] */
    enum acme_cause cause;
    struct acme_route *prev, *next;
    bool is_request;
    bool uses_cluster_ca;
    bool orders_address; /* it has tls.acme, and an IP address among its hosts */
    char id[];
};

struct acme {
    struct control *control;
    struct acme_records records;
    const Skein__Acme *config;          /* borrowed from Settings; NULL if unset */
    const Skein__ClusterCa *cluster_ca; /* the same */
    struct intermediate_cache *intermediates;
    char config_digest[ACME_DIGEST_SIZE];
    struct acme_issuer issuers[ACME_CAS_MAX];
    size_t issuer_count;
    json_t *dns_writers;   /* see dns01_note_writer */
    json_t *requested;     /* {host: {id of a Certificate: true}} */
    json_t *demand_errors; /* {id of a route: {approved name: why it has no certificate}} */
    struct wildcard_index *wildcards;
    struct host_claims *claims; /* a cache; see eligibility.c */

    /* See schedule.h. */
    struct acme_route *routes;
    struct acme_host *hosts;
    struct acme_lane *lanes;
    struct agenda changed_routes;
    struct agenda timers;   /* hosts, by monotonic time */
    struct agenda cleanups; /* hosts, by Unix time */
    struct agenda queues[ACME_WORK_NONE];
    uint64_t route_counts[SKEIN__ROUTE_ACME_STATUS__STATE__Blocked + 1];
    struct acme_route *failing[ACME_CAUSES];
    size_t account_users;
    size_t demand_hosts;
    size_t address_routes; /* with orders_address */
    json_t *slow_round;    /* {namespace: true} for those that have had their slow order */
    uint32_t host_number;

    struct acme_job *jobs;
    struct acme_job *cleanup_job; /* removes a TXT value */
    struct acme_job *uncharged;   /* a new order that the quotas do not show yet */
    uv_timer_t timer;             /* wakes the loop while there is work */

    /* Monotonic times. */
    uint64_t pause_end_ms; /* after a failed write */
    uint64_t next_election_ms;
    uint64_t next_cleanup_ms;
    uint64_t next_order_ms;
    uint64_t next_slow_order_ms;
    uint64_t next_root_ms;

    bool is_leader;
    bool is_signer; /* for the cluster CA */
    bool abstains;
    bool offers_command; /* the fact for acme.dnsCommand is published */
    unsigned cleanup_writes;
    uint64_t issued;
    uint64_t failed;
    uint64_t validations[ACME_CHALLENGE_TYPES][2]; /* failed, valid */
    uint64_t dns_errors[ACME_DNS_STEPS];
    uint64_t renewal_checks_ok;
    uint64_t renewal_checks_failed;
};

/* In hosts.c. Returns NULL if the route has no automatic certificate. */
struct acme_route *acme_route_find(const struct acme *acme, const char *id);

/* ---- target.c: what is due, and when ---- */

/* The certificate of a request, or of one host. Pointers are valid until objects or records change.
 */
struct acme_target {
    const char *route_id;
    const char *denial; /* why it cannot be ordered; if set, the fields below may be empty */
    const char *namespace_;
    const char *name; /* of the acme_host */
    const char *host; /* of a request, the one that is validated next or that is denied */
    const Skein__CertificateRequest *request; /* may be NULL */
    char cover[NAME_LONG_MAX_BYTES + 2];      /* the acme_host whose certificate serves instead */
    char quota[NAME_MAX_BYTES + 2];           /* what pays for an order; see acme_quota_wait */
    char record_id[ACME_ID_SIZE];
    char certificate_id[ACME_ID_SIZE];
    char renewal_id[ACME_ID_SIZE];
    const json_t *record;  /* may be NULL */
    uint64_t not_after_ms; /* 0 without a certificate */
    uint64_t renew_ms;
    uint64_t start_ms; /* when `issuer` may get the next attempt; UINT64_MAX: not known */
    const struct acme_issuer *issuer;    /* of that attempt; NULL: the cluster CA */
    const struct acme_issuer *issued_by; /* of `chain` */
    const char *annotation;              /* ACME_ANNOTATION of the Certificate, or NULL */
    const char *chain;                   /* NULL without a certificate of a configured ACME CA */
    const char *fingerprint;             /* of that certificate */
    const json_t *renewal;               /* the CA's renewal information about it; may be NULL */
    bool resumes;    /* the record has an unexpired order of the current account */
    bool is_exempt;  /* the next attempt does not count against the quota */
    bool is_prepaid; /* the namespace has paid for an attempt that the first CA failed */
    bool is_early;   /* a user has asked to replace a certificate that is not due */
    bool is_edited;  /* the record is about other hosts or another type of key */
    bool is_on_demand;
    bool uses_dns;
    const char *challenge;          /* static: the type of the current or next order */
    const Skein__AcmeDns *provider; /* NULL: the host cannot use DNS-01 */
};

void acme_certificate_id(const char *namespace_, const char *host, char out[ACME_ID_SIZE]);
/* A NULL host stands for the route's own; otherwise it is that or one of its aliases. */
void acme_target_of(const struct acme *acme, const char *route_id, const char *host,
                    struct acme_target *ret_target);
/* Completes a target that has its route_id, namespace_ and host. `issuer` is a name, or NULL. */
void acme_target_complete(const struct acme *acme, struct acme_target *target, const char *issuer);
/* Whether the namespace may have the host although the CA validates no request to it. */
bool acme_target_holds_claim(const struct acme *acme, const struct acme_target *target);
/* The spec of a route in acme->routes. */
const Skein__RouteSpec *acme_route_spec(const struct acme *acme, const char *route_id);

/* The `host` of acme_target_of for the numbers from 0 to spec->n_aliases. */
static inline const char *acme_host_at(const Skein__RouteSpec *spec, size_t number)
{
    return number == 0 ? NULL : spec->aliases[number - 1];
}

/* ---- cover.c ---- */

/* Sets `cover` if another managed certificate of the namespace and issuer is valid for the host. */
void acme_find_cover(const struct acme *acme, struct acme_target *target);

/* ---- requests.c ---- */

/* `name` begins with ACME_REQUEST_MARK. Returns NULL unless the Certificate has a request. */
const struct object *acme_request_find(const struct acme *acme, const char *namespace_,
                                       const char *name);
/* Takes every change of a Certificate. */
void acme_request_changed(struct acme *acme, const struct objects_change *change);
/* Takes every change of a record with ACME_ISSUED_PREFIX. */
void acme_issued_changed(struct acme *acme, const char *record_id);
/* Returns why the Certificate may not have one of its hosts (static), or NULL. */
const char *acme_request_denial(const struct acme *acme, const struct object *object,
                                const char *host);
/* Returns the member `leaf` of the request's records. */
json_t *acme_request_leaf(const Skein__CertificateRequest *request);
/* What the certificate of a host record is for. It borrows `hosts` and the record. Thread: any. */
struct tls_leaf_spec record_leaf_spec(const json_t *record, const char *hosts[REQUEST_HOSTS_MAX]);

/* ---- policy.c: which node orders ---- */

void acme_digest(const void *bytes, size_t len, char out[ACME_DIGEST_SIZE]);
const json_t *acme_account(const struct acme *acme, const struct acme_issuer *issuer);
uint64_t acme_retry_interval(const Skein__Acme *config);

/* Whether a provider needs acme.dnsCommand, and the member lacks it. */
bool acme_lacks_command(const struct acme *acme, const struct gossip_member *member);

/* Returns NULL if no node can order. Nodes that lack a needed command order only if all do. */
const struct gossip_member *acme_leader(const struct acme *acme);
/* The leader, or if its version lacks the cluster CA, the next node that has it. May be NULL. */
const struct gossip_member *acme_signer(const struct acme *acme);

/* If Settings or routes use a feature that the leader's version lacks, returns the handovers that
 * select this node, provided that it is the next capable one. Otherwise returns 0. */
uint64_t acme_handovers_to_self(const struct acme *acme);

/* The earliest time of the next attempt for an account or host record, which may be NULL. */
uint64_t acme_retry_time(const struct acme *acme, const json_t *record);

/* ---- limits.c ---- */

/* How long the next order has to wait. A quota is a namespace, with "+" for early replacements. */
uint64_t acme_quota_wait(const struct acme *acme, const char *quota, uint64_t now_ms);
/* Adds the record that counts one more order to `changes`. */
void acme_quota_charge(const struct acme *acme, const char *quota, json_t *changes);
void acme_account_charge(const struct acme *acme, const struct acme_issuer *issuer,
                         json_t *changes);
/* Whether at least half of both quotas is left. */
bool acme_quotas_have_slack(const struct acme *acme, const struct acme_target *target);

/* Returns whom the text of a rateLimited error concerns: "" for the account, a domain (within
 * `host`), or NULL for the host alone. */
const char *acme_limit_scope(const char *error, const char *host);
void acme_limit_record(const struct acme_issuer *issuer, const char *scope, uint64_t until_ms,
                       json_t *changes);
/* Whether a record of RECORDS_LIMITS can be deleted. */
bool acme_limit_is_over(const struct acme *acme, const char *id, const json_t *record);
/* When the limits of the account and the domain allow a new host. The cause is static. */
uint64_t acme_limit_time(const struct acme *acme, const struct acme_issuer *issuer,
                         const char *host, const char **ret_cause);

/* Whether any CA takes orders now. `is_new` is false for those that are exempt from limits. */
bool acme_takes_orders(const struct acme *acme, bool is_new);
/* When one CA may get the order of a host, apart from the quota of its namespace. */
uint64_t acme_order_time(const struct acme *acme, const struct acme_issuer *issuer,
                         const struct acme_target *target, bool is_new);

/* ---- cluster_ca.c ---- */

/* The record of the root that signs, or NULL. */
const json_t *cluster_ca_root(const struct acme *acme);
/* The roots for clients (mem_free), or NULL while they are being created. */
char *cluster_ca_bundle(const struct acme *acme);
/* Adds the roots that are missing or outdated to `changes`. */
void cluster_ca_update_roots(struct acme *acme, json_t *changes);
/* Sets `denial` and `start_ms` for `host`. */
void cluster_ca_target(const struct acme *acme, struct acme_target *target);

/* ---- host_check.c ---- */

bool acme_needs_check(const struct acme *acme, const struct acme_target *target);
/* Call it when Settings or an account have changed. */
void acme_publish_check(struct acme *acme);

/* ---- renewal.c: which certificates the CA is asked about ---- */

/* Returns UINT64_MAX if no CA must be asked: the certificate is another CA's or expired. */
uint64_t renewal_check_time(const struct acme *acme, const struct acme_target *target,
                            uint64_t now_ms);
/* Takes the most overdue checks, and returns the argument for renewal_fetch, or NULL. */
json_t *renewal_queue_batch(const struct acme *acme, struct acme_issuer *issuer);
/* Counts the results of renewal_fetch, and sets the pause before the next batch. */
void renewal_queue_finish(struct acme *acme, struct acme_issuer *issuer,
                          const struct acme_session *session, json_t *batch);

/* ---- dns01_check.c: orders whose TXT values have the same name ---- */

/* Adds a due DNS-01 order to acme->dns_writers, {name: {host: true}}, unless the CA can see its
 * value already. Returns when that changes. */
uint64_t dns01_note_writer(struct acme *acme, struct acme_host *host,
                           const struct acme_target *target);
void dns01_forget_writer(struct acme *acme, struct acme_host *host);
/* Returns whether the value of a host record is visible, and waits for that of another order. */
bool dns01_awaits_writer(const struct acme *acme, const json_t *record);
/* If the CA must not validate a visible value yet, sets `dns.checkAt` and returns true. */
bool dns01_postpone(const struct acme *acme, json_t *record);
/* Updates the member `cached` of a host record when a validation begins, and when it ends. */
void dns01_note_validation(json_t *record, bool begins);

/* ---- cleanup.c ---- */

/* When the records of a host need cleanup, or UINT64_MAX. `wanted` is NULL without a route. */
uint64_t acme_cleanup_time(const struct acme *acme, const char *namespace_, const char *host,
                           const struct acme_target *wanted);
/* Writes the next batch of changes that belong to no job. */
void acme_clean_up(struct acme *acme);

/* Makes this node the leader if acme_handovers_to_self says so. */
void acme_take_over(struct acme *acme);

/* ---- report.c ---- */

/* Returns why a target has no certificate and will not get one soon (borrowed), or NULL. */
const char *acme_target_error(const struct acme *acme, const struct acme_target *target);
/* Sets the route's state and error to those of its host that needs the most attention. */
void acme_route_update(struct acme *acme, struct acme_route *route);
void acme_route_clear_error(struct acme *acme, struct acme_route *route);

/* Hooks of the module. */
void acme_problems(void *self, struct findings *findings);
void acme_status(const void *self, const struct object *object);
void acme_explain(const void *self, json_t *explanation);
void acme_metrics(const void *self, struct buf *out);

/*
 * Which routes may order certificates. The results are the same on owners and non-owners.
 * Call routing_flush first.
 */

struct host;
struct route;

/* Iterates over the routes of a host on all Listeners. NULL is the start and the end. */
const struct route *acme_next_route(const struct routing *routing, const char *host_name,
                                    const struct route *route);
#define ACME_EACH_ROUTE(routing, host_name, entry)                                                 \
    for (const struct route *(entry) = acme_next_route(routing, host_name, NULL); (entry) != NULL; \
         (entry) = acme_next_route(routing, host_name, entry))

/* Call it whenever a route changes or a host is marked. */
void acme_forget_claims(struct acme *acme);

/* Whether an admitted route of the namespace has the host with tls.acme. */
bool acme_host_is_public(const struct acme *acme, const char *namespace_, const char *host_name);

/* Returns why a route may not order for a host, or NULL. A NULL host stands for the route's own.
 * Sets ret_host (borrowed) in the second case. */
const char *acme_route_denial(const struct acme *acme, const char *route_id, const char *host,
                              const char **ret_host);

/* Whether the route's namespace has the oldest admitted claim on the host, on all Listeners. */
bool acme_holds_claim(const struct acme *acme, const char *route_id, const char *host_name);

/* Returns the admitted route with the oldest claim on a host, on all Listeners, or NULL. */
const struct route *acme_oldest_route(const struct acme *acme, const char *host_name);

/* Returns the admitted route of the host with the oldest claim, or `oldest` if none is older. */
const struct route *acme_oldest_claim(const struct host *host, const struct route *oldest);

/* Whether an object names the Certificate, or a TLS route of its namespace has this host. */
bool acme_certificate_is_used(const struct routing *routing, const struct object *certificate,
                              const char *host_name);

#endif
