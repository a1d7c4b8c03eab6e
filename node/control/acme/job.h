/*
 * A job talks to a CA or a DNS server in steps, and replicates each result; see job.c.
 * Thread: the control thread, except for a job_work.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_JOB_H
#define SKEIN_NODE_CONTROL_ACME_JOB_H

#include "node/control/acme/acme.h"

typedef void (*job_step)(struct acme_job *job);
typedef bool (*job_work)(struct acme_session *session, json_t *record);

struct acme_job {
    struct acme *acme;
    struct acme_job *earlier, *later; /* in acme->jobs */
    struct acme_job **slot;           /* the member that points to the job while it runs */
    struct acme_issuer *issuer;       /* NULL for the cluster CA */
    struct acme_session *session;     /* the same */
    enum acme_work kind;              /* ACME_WORK_NONE unless it is for a host */
    json_t *record;
    json_t *changes; /* other records that are saved with the result */
    char *record_id;
    char *owner_id;   /* the host record of an order or of a TXT value; otherwise NULL */
    char *namespace_; /* of the host, or NULL */
    job_step next;    /* NULL: the job is over */
    job_work work;    /* not NULL while the thread exists */
    pthread_t thread;
    atomic_bool work_done;
    uint64_t work_start_ms; /* monotonic */
    bool writing;
    char config_digest[ACME_DIGEST_SIZE];

    /* Only for hosts. */
    struct acme_host *entry;
    bool may_be_unwanted; /* the host has been examined since the last step */
    bool has_window;      /* the CA has suggested the renewal, so its limits do not count it */
    bool is_exempt;       /* from the quota */
    bool is_prepaid;
    bool uses_dns;
    bool may_skip_dns;       /* another type of challenge may be tried first */
    bool is_first_write;     /* no earlier attempt can have written the TXT value */
    bool has_dns_error;      /* the order has failed before the CA validated anything */
    bool has_provider_error; /* that was because the TXT value could not be written */
    char *route_id;
    char *host;
    char *quota;
    char *key;             /* that the cluster CA is about to certify, or NULL */
    json_t *leaf;          /* of a request, or NULL; the thread owns that of `record` */
    const char *challenge; /* the type for a new order */
    char *provider;        /* the DNS provider that the order may use, or NULL */
    uint64_t renew_ms;     /* when the certificate became due */
    uint64_t not_after_ms; /* when it expires; 0 without one */
};

/* ---- life cycle ---- */

void acme_job_start(struct acme *acme, struct acme_host *host, enum acme_work work,
                    const struct acme_target *target);
void acme_job_start_registration(struct acme *acme, struct acme_issuer *issuer);
/* Takes the reference to the result of renewal_queue_batch. */
void acme_job_start_renewal_check(struct acme *acme, struct acme_issuer *issuer, json_t *batch);
/* Removes the value of a txt record. */
void acme_job_start_cleanup(struct acme *acme, const char *txt_id);
/* Runs the next step if the last one has ended. Returns false when the job is over. */
bool acme_job_advance(struct acme_job *job);
void acme_job_free(struct acme_job *job);
/* Whether a job orders for this host record, or removes one of its TXT values. */
bool acme_works_on(const struct acme *acme, const char *record_id);

/* ---- for the steps of a job ---- */

struct acme_job *job_allocate(struct acme *acme, struct acme_issuer *issuer,
                              struct acme_job **slot);
void job_start_work(struct acme_job *job, job_work work, job_step next);
void job_save(struct acme_job *job, json_t *changes, job_step next);
/* Writes the host's Certificate as job_save writes records. */
MUST_CHECK int job_store_certificate(struct acme_job *job, const char *issuer,
                                     const struct tls_cert_source *pair, job_step next,
                                     struct err_info *err);
uint64_t job_backoff(uint64_t first_ms, uint64_t doublings, uint64_t max_ms);
uint64_t job_failures(const struct acme_job *job, const json_t *record);
uint64_t job_outage_interval(const struct acme_job *job);
json_t *job_set_retry(const struct acme_job *job, uint64_t delay_ms);
/* After a successful order, remembers the addresses that the check had wrongly refused. */
void job_learn_addresses(struct acme_job *job);
/* After a failed validation, forgets those of the host that had passed with the same type of
 * challenge, or with `any_type` all of them. */
void job_forget_addresses(struct acme_job *job, bool any_type);

/* ---- steps ---- */

void job_save_and_end(struct acme_job *job);
void job_prepare_order(struct acme_job *job);
void job_complete_order(struct acme_job *job);
void job_fail_order(struct acme_job *job);
void job_dns_locate(struct acme_job *job);  /* continues with job_prepare_order */
void job_dns_present(struct acme_job *job); /* continues with job_dns_check */
void job_dns_check(struct acme_job *job);   /* continues with job_complete_order, or pauses */
void job_begin_check(struct acme_job *job);
void job_begin_signing(struct acme_job *job);

#endif
