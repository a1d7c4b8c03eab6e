/*
 * Obtains and renews certificates for routes with tls.acme (docs/guides/acme.md).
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
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"
#include "node/control/module/module.h"
#include "node/control/module/row_kinds.h"
#include "node/control/routing/routing.h"
#include "node/net/fetch.h"
#include "node/tls/tls_cert.h"
#include "proto/codec/json_path.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

struct acme;

/* ---- Members of JSON objects that the ACME client keeps in its records ---- */

static inline bool field_exists(const json_t *object, const char *name)
{
    return json_object_get(object, name) != NULL;
}

static inline uint64_t field_number(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static inline void field_set_text(json_t *object, const char *name, const char *text)
{
    (void)json_object_set_new(object, name, json_string(text));
}

static inline void field_set_number(json_t *object, const char *name, uint64_t number)
{
    (void)json_object_set_new(object, name, json_integer((json_int_t)number));
}

/*
 * HTTPS requests to an ACME server: nonces, signatures, Retry-After and error documents.
 *
 * The requests block, so they run on a job's thread. One thread uses a session at a time, except
 * for session_cancel. A function that returns false has filled in `failure`.
 */

enum acme_failure {
    ACME_OK = 0,
    ACME_REJECTED,        /* this order cannot succeed */
    ACME_UNVALIDATED,     /* the same, because the challenge failed */
    ACME_DEFERRED,        /* this order is rate limited or slow, and can be resumed */
    ACME_MISSING,         /* 404: the resource is gone, or has not reached a replica yet */
    ACME_UNAVAILABLE,     /* the CA or the account may fail for every order */
    ACME_UNREACHABLE,     /* the same, but another node may be able to connect */
    ACME_ACCOUNT_REFUSED, /* the CA no longer accepts the account's key */
};

enum {
    ACME_ERROR_SIZE = 1024,
    ACME_PAUSE_MAX_MS = 3600 * 1000, /* limits a Retry-After that concerns all orders */
};

/* A failure that is set aside while further requests clarify it. */
struct acme_error {
    enum acme_failure failure;
    uint64_t retry_after_ms;
    char text[ACME_ERROR_SIZE];
};

struct acme_session {
    Skein__Acme *config;
    const struct settings *node_settings; /* for acme.dnsCommand; may be NULL */
    json_t *account;                      /* a copy of the account record */
    json_t *directory;
    struct fetch_client *client; /* NULL if libcurl failed to load; every request then fails */
    struct err_info load_error;
    atomic_bool cancelled;
    bool skips_pauses; /* set by fuzz targets, which cannot wait */
    char nonce[1024];

    /* The last response. */
    long status; /* 0: none arrived */
    struct buf body;
    json_t *json;
    char location[ACME_URL_MAX + 1]; /* a valid URL, or empty */
    uint64_t retry_after_ms;         /* Retry-After of an error, which is binding */
    uint64_t poll_after_ms;          /* Retry-After of a success, which is a hint */

    enum acme_failure failure;
    char error[ACME_ERROR_SIZE]; /* printable ASCII */
};

/* Copies both arguments. */
struct acme_session *session_new(const Skein__Acme *config, const json_t *account);
void session_free(struct acme_session *session);

/* Makes the current and all later requests and pauses fail at once. */
void session_cancel(struct acme_session *session);

/* Fetches the directory. Call it before session_post and session_pause. */
bool session_open(struct acme_session *session);

/* Runs a request to any server. If it is cancelled or cannot start, it fails with RC_IO. */
void session_fetch(const struct acme_session *session, struct fetch *fetch);

bool session_has_renewal_info(const struct acme_session *session);

/* Sends an unsigned GET, once. */
bool session_get(struct acme_session *session, const char *url);

/* Takes the reference to `payload`; NULL means POST-as-GET. `url` may point into the last response.
 * Retries after a rejected nonce, and after an error that is likely to pass within seconds. */
bool session_post(struct acme_session *session, const char *url, json_t *payload);

bool session_pause(struct acme_session *session, uint64_t duration_ms);

/* Whether the text is an https:// URL of printable ASCII and at most ACME_URL_MAX bytes. */
bool session_is_url(const char *text);

/* Whether the last response is a problem document of this type, such as "badNonce". */
bool session_problem_is(const struct acme_session *session, const char *type);

/* Whether the last response is a 429 that is not a `rateLimited` problem, as proxies send it. */
bool session_is_throttled(const struct acme_session *session);

/* Returns `out`, filled with a problem's details or else its type. It is not sanitized yet. */
const char *session_problem_text(const json_t *problem, char out[ACME_ERROR_SIZE]);

void session_save_error(const struct acme_session *session, struct acme_error *ret_error);
bool session_restore_error(struct acme_session *session,
                           const struct acme_error *error); /* false */

/* Records a failure and returns false. */
bool session_fail(struct acme_session *session, enum acme_failure failure, const char *format, ...)
    PRINTF_LIKE(3, 4);

/*
 * The replicated state of ACME: sealed rows that hold JSON objects. Times are Unix milliseconds.
 *
 *   account/DIGEST       key, url, registered (the config that the CA accepted), handovers,
 *                        nextKey (registered if the CA refuses `key`), created (of `url`)
 *   quota/NAMESPACE      used (thousandths of an order), at
 *   host/NAMESPACE/HOST  namespace, host, type (of challenge), unusedSince, replaces,
 *                        order {url, account, authorization, key, csr, expires, stalled, misses},
 *                        challenge {keyAuthorization, chain, key},
 *                        dns {config, provider, optional, name, zone, value, txt (an id), refused,
 *                          servers [{name, addresses, configured, lags, error}] (still to check),
 *                          confirmed, presented, visible, checkAt, waiting, slow, ttl,
 *                          ready (`visible` plus propagationDelay)},
 *                        cached {name, from, until} (when the CA may have these TXT values cached),
 *                        issued {fingerprint, holdUntil, rapid (consecutive immediate renewals)}
 *   renewal/NAMESPACE/HOST  certificate (fingerprint), start, end, explanation, checked, next,
 *                        config, failures, error
 *   txt/DIGEST           owner (the id of a host record), provider, destination, zone, name, value,
 *                        lateUntil, started, repeats (of the removal): a TXT value that may exist,
 *                        and is removed once its owner's order no longer names it
 *
 * Accounts, hosts and txt have retry {failures, error, at, config, retryAfter, directory}.
 * The delay `at` holds while `config` is current, and the rate limit of a host, `retryAfter`, while
 * `directory` is. Every tenant sees the account's error, so it never comes from an order.
 * A host or txt has commandOutput after acme.dnsCommand has failed; tenants never see it.
 * retry.validation maps challenge types to their last errors.
 *
 * Version 0.2 keeps members that it does not know, and ignores records without `host`.
 */

#define ACME_TXT_PREFIX "txt/"

struct acme_records {
    struct control *control;
    json_t *by_id;
    json_t *challenged;  /* the subset of by_id that has a challenge */
    struct proxy *proxy; /* NULL until the node serves */
};

static inline void record_drop_order(json_t *record)
{
    (void)json_object_del(record, "order");
    (void)json_object_del(record, "challenge");
    (void)json_object_del(record, "dns");
}

void records_apply(struct acme_records *records, const struct row *row);

/* Hands the pending challenges to the data plane. */
void records_publish(const struct acme_records *records);

/* Writes {id: record, or null to delete} atomically, and takes the reference to `changes`.
 * Calls `done` later if the result is RC_OK. */
MUST_CHECK int records_write(const struct acme_records *records, json_t *changes, admin_done done,
                             void *arg);

/*
 * Which namespace may have a wildcard certificate. Such a certificate is valid for every exact host
 * that the wildcard matches, on every port, so no other namespace may own one of them.
 * Call routing_flush first.
 */

/* The exact hosts below wildcard hosts. It is built on demand, in two passes over all hosts. */
struct wildcard_index;

struct wildcard_index *wildcard_index_new(const struct acme_records *records);
void wildcard_index_free(struct wildcard_index *index);

/* Takes every change of an object. */
void wildcard_index_change(struct wildcard_index *index, const struct objects_change *change);
/* Call after routing_flush, in every loop iteration. */
void wildcard_index_turn(struct wildcard_index *index);

/* Returns why the namespace may not have the certificate (static), or NULL. */
const char *wildcard_denial(struct wildcard_index *index, const Skein__Acme *config,
                            const char *namespace_, const char *wildcard);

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
    ACME_ORDERS_MAX = 4,
    ACME_RENEWAL_JOB = ACME_ORDERS_MAX, /* the slot for renewal information */
    ACME_CLEANUP_JOB,                   /* the slot for removing TXT values */
    ACME_JOBS_MAX,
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

struct acme {
    struct control *control;
    struct acme_records records;
    const Skein__Acme *config; /* borrowed from Settings; NULL if unset */
    char config_digest[ACME_DIGEST_SIZE];
    char account_id[ACME_ID_SIZE];
    json_t *routes;      /* route id to namespace, for routes with tls.acme */
    json_t *dns_writers; /* from the last scan; see dns01_note_writer */
    struct wildcard_index *wildcards;
    struct acme_job *jobs[ACME_JOBS_MAX];
    uv_timer_t timer; /* wakes the loop while jobs run */
    uint64_t next_scan_ms;
    bool is_leader;
    bool abstains;
    bool offers_command; /* the fact for acme.dnsCommand is published */
    unsigned cleanup_writes;
    uint64_t issued;
    uint64_t failed;
    uint64_t validations[ACME_CHALLENGE_TYPES][2]; /* failed, valid */
    uint64_t dns_errors[ACME_DNS_STEPS];
    uint64_t renewal_checks_ok;
    uint64_t renewal_checks_failed;
    uint64_t renewal_outages;      /* consecutive batches that found the CA unavailable */
    uint64_t renewal_pause_end_ms; /* monotonic */
};

/* ---- policy.c: what is due, and when ---- */

/* The certificate of one host of a route. Pointers are valid until objects or records change. */
struct acme_target {
    const char *route_id;
    const char *denial; /* why it cannot be ordered; if set, the fields below may be empty */
    const char *namespace_;
    const char *host;
    char record_id[ACME_ID_SIZE];
    char certificate_id[ACME_ID_SIZE];
    char renewal_id[ACME_ID_SIZE];
    const json_t *record;  /* may be NULL */
    uint64_t not_after_ms; /* 0 without a certificate */
    uint64_t renew_ms;
    const char *chain;              /* NULL without a certificate of the current CA */
    const char *fingerprint;        /* of that certificate */
    const json_t *renewal;          /* the CA's renewal information about it; may be NULL */
    bool resumes;                   /* the record has an unexpired order of the current account */
    bool is_exempt;                 /* the next attempt does not count against the quota */
    const char *challenge;          /* static: the type of the current or next order */
    const Skein__AcmeDns *provider; /* NULL: the host cannot use DNS-01 */
};

void acme_digest(const void *bytes, size_t len, char out[ACME_DIGEST_SIZE]);
void acme_certificate_id(const char *namespace_, const char *host, char out[ACME_ID_SIZE]);
/* A NULL host stands for the route's own; otherwise it is that or one of its aliases. */
void acme_target_of(const struct acme *acme, const char *route_id, const char *host,
                    struct acme_target *ret_target);
/* The spec of a route in acme->routes. */
const Skein__RouteSpec *acme_route_spec(const struct acme *acme, const char *route_id);

/* The `host` of acme_target_of for the numbers from 0 to spec->n_aliases. */
static inline const char *acme_host_at(const Skein__RouteSpec *spec, size_t number)
{
    return number == 0 ? NULL : spec->aliases[number - 1];
}

const json_t *acme_account(const struct acme *acme);

/* Whether a provider needs acme.dnsCommand, and the member lacks it. */
bool acme_lacks_command(const struct acme *acme, const struct gossip_member *member);

/* Returns NULL if no node can order. Nodes that lack a needed command order only if all do. */
const struct gossip_member *acme_leader(const struct acme *acme);

/* If DNS providers are configured and the leader's version lacks DNS-01, returns the handovers that
 * select this node, provided that it is the next capable one. Otherwise returns 0. */
uint64_t acme_handovers_to_self(const struct acme *acme);

/* The earliest time of the next attempt for an account or host record, which may be NULL. */
uint64_t acme_retry_time(const struct acme *acme, const json_t *record);

/* The part of a namespace's quota that is in use, in thousandths of an order. */
uint64_t acme_quota_used(const struct acme *acme, const char *namespace_, uint64_t now_ms);
/* How long the namespace has to wait before its next order. */
uint64_t acme_quota_wait(const struct acme *acme, const char *namespace_, uint64_t now_ms);
/* Adds the record that counts one more order to `changes`. */
void acme_quota_charge(const struct acme *acme, const char *namespace_, json_t *changes);

/* ---- job.c: one registration, order or batch of renewal checks ---- */

/* A NULL target registers the account. */
struct acme_job *acme_job_new(struct acme *acme, const struct acme_target *target);
/* Fetches renewal information. Takes the reference to the result of renewal_queue_batch. */
struct acme_job *acme_job_new_renewal_check(struct acme *acme, json_t *batch);
/* Removes the value of a txt record (job.c). */
struct acme_job *acme_job_new_cleanup(struct acme *acme, const char *txt_id);
/* Runs the next step if the last one has ended. Returns false when the job is over. */
bool acme_job_advance(struct acme_job *job);
void acme_job_free(struct acme_job *job); /* accepts NULL */
/* Whether a job works for this namespace; "" stands for the account. */
bool acme_is_busy(const struct acme *acme, const char *namespace_);
/* Whether a job orders for this host record, or removes one of its TXT values. */
bool acme_works_on(const struct acme *acme, const char *record_id);

/* ---- renewal.c: which certificates the CA is asked about ---- */

/* The most overdue checks of one scan. Starts zeroed. */
struct renewal_queue {
    size_t count;
    const char *route_ids[RENEWAL_BATCH_MAX];
    const char *hosts[RENEWAL_BATCH_MAX];
    uint64_t due_ms[RENEWAL_BATCH_MAX];
};

void renewal_queue_offer(struct renewal_queue *queue, const struct acme *acme,
                         const struct acme_target *target, uint64_t now_ms);
/* Returns the argument for renewal_fetch. */
json_t *renewal_queue_batch(const struct renewal_queue *queue, const struct acme *acme);
/* Counts the results of renewal_fetch, and sets the pause before the next batch. */
void renewal_queue_finish(struct acme *acme, const struct acme_session *session, json_t *batch);

/* ---- dns01_check.c: orders whose TXT values have the same name ---- */

/* Adds a due DNS-01 order to {name: {record id: true}}, unless the CA can see its value already. */
void dns01_note_writer(json_t *writers, const struct acme_target *target, uint64_t now_ms);
/* Returns whether the value of a host record is visible, and waits for that of another order. */
bool dns01_awaits_writer(const struct acme *acme, const char *record_id, const json_t *record);
/* If the CA must not validate a visible value yet, sets `dns.checkAt` and returns true. */
bool dns01_postpone(const struct acme *acme, const char *record_id, json_t *record);
/* Updates the member `cached` of a host record when a validation begins, and when it ends. */
void dns01_note_validation(json_t *record, bool begins);

/* ---- cleanup.c ---- */

/* `wanted` maps the record ids that routes ask for to whether an order is due. */
void acme_clean_up(struct acme *acme, const json_t *wanted);

/* Returns the id of the txt record whose removal is most overdue, or NULL. */
const char *acme_next_txt_to_remove(const struct acme *acme);

/* Makes this node the leader if acme_handovers_to_self says so. */
void acme_take_over(struct acme *acme);

/* Hooks of the module. */
void acme_status(const void *self, const struct object *object);
void acme_explain(const void *self, json_t *explanation);
void acme_metrics(const void *self, struct buf *out);

/*
 * Which routes may order certificates. The results are the same on owners and non-owners.
 * Call routing_flush first.
 */

struct host;
struct route;

/* Returns why a route may not order for a host, or NULL. A NULL host stands for the route's own.
 * Sets ret_host (borrowed) in the second case. */
const char *acme_route_denial(const struct routing *routing, const char *route_id, const char *host,
                              const char **ret_host);

/* Whether the route's namespace has the oldest admitted claim on the host, on all Listeners. */
bool acme_holds_claim(const struct routing *routing, const char *route_id, const char *host_name);

/* Returns the admitted route of the host with the oldest claim, or `oldest` if none is older. */
const struct route *acme_oldest_claim(const struct host *host, const struct route *oldest);

/* Whether an object names the Certificate, or a TLS route of its namespace has this host. */
bool acme_certificate_is_used(const struct routing *routing, const struct object *certificate,
                              const char *host_name);

#endif
