/*
 * What the files of this folder share. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_ACME_INT_H
#define SKEIN_NODE_CONTROL_ACME_ACME_INT_H

#include "node/control/acme/records.h"
#include "node/control/acme/wildcard.h"
#include "node/control/module/module.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"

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

/* Returns NULL if no node can order. */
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

#endif
