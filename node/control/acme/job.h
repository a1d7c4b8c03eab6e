/*
 * What job.c and job.c share. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_JOB_H
#define SKEIN_NODE_CONTROL_ACME_JOB_H

#include "node/control/acme/acme.h"

#include <pthread.h>
#include <stdatomic.h>

typedef void (*job_step)(struct acme_job *job);
typedef bool (*job_work)(struct acme_session *session, json_t *record);

struct acme_job {
    struct acme *acme;
    struct acme_session *session;
    json_t *record;
    char *record_id;
    char *owner_id;   /* the host record of an order or of a TXT value; otherwise NULL */
    char *namespace_; /* "" for the account, NULL for renewal checks and cleanup */
    job_step next;    /* NULL: the job is over */
    job_work work;    /* not NULL while the thread exists */
    pthread_t thread;
    atomic_bool work_done;
    bool writing;
    char config_digest[ACME_DIGEST_SIZE];

    /* Only for orders. */
    bool is_exempt; /* from the quota */
    bool uses_dns;
    bool may_skip_dns;   /* another type of challenge may be tried first */
    bool is_first_write; /* no earlier attempt can have written the TXT value */
    bool has_dns_error;  /* the order has failed before the CA validated anything */
    char *route_id;      /* NULL unless it is an order */
    char *host;
    const char *challenge; /* the type for a new order */
    char *provider;        /* the DNS provider that the order may use, or NULL */
    uint64_t renew_ms;     /* when the certificate became due */
    uint64_t not_after_ms; /* when it expires; 0 without one */
};

/* ---- job.c ---- */

/* ---- job.c: further steps of an order ---- */

void job_dns_locate(struct acme_job *job);  /* continues with job_prepare_order */
void job_dns_present(struct acme_job *job); /* continues with job_dns_check */
void job_dns_check(struct acme_job *job);   /* continues with job_complete_order, or pauses */

#endif
