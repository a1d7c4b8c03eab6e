/*
 * What the files of this folder share. Thread: the control thread. Times are monotonic.
 */
#ifndef SKEIN_NODE_CONTROL_CRLS_CRLS_INT_H
#define SKEIN_NODE_CONTROL_CRLS_CRLS_INT_H

#include "gossip/core/gossip.h"
#include "node/control/module/control.h"
#include "node/control/routing/fetched_crls.h"

#include <jansson.h>

enum {
    CRL_FETCHERS = 3, /* nodes of a scope; each fetches what those before it cannot */
    SCOPE_CRLS_MAX = 1024,
    SCOPE_CRL_BYTES_MAX = 16 << 20,
};

/* This node's state for a struct crl_scope of the same name. */
struct crl_account {
    struct stored_crl *stored;
    size_t running;
    size_t reports;
    uint64_t paid_ms; /* when the bytes that it has fetched so far are paid for */
    bool is_due;      /* a fetch has ended, so another may start */
    size_t rank;      /* of this node among the fetchers; CRL_FETCHERS: it is none */
    size_t fetcher_count;
    char fetchers[CRL_FETCHERS][GOSSIP_NAME_MAX];
    UT_hash_handle hh;
    char name[];
};

struct crls {
    struct control *control;
    struct crl_account *accounts;
    struct crl_fetcher *fetcher; /* NULL until the first fetch */
    json_t *reports;             /* the subjects of this node's reports; see publish_error */
    size_t running;
    uint64_t next_turn_ms;
    uint64_t fetch_counts[2]; /* failed and successful */
    bool has_news;
    bool is_stopped;
};

/* ---- crl_rows.c ---- */

struct crl_account *crl_account_use(struct crls *crls, const char *name);
/* It must have left the table, or the table must be about to go. */
void crl_account_free(struct crl_account *account);
/* Of the lists whose rows are complete. */
size_t crl_account_list_count(const struct crl_account *account);

void crl_rows_apply(struct crls *crls, const struct row *row);

/* Makes a fetched list take effect, unless the scope has this version. crl_rows_maintain then
 * stores it. RC_INVALID: it is older than the scope's, is not valid yet, or exceeds a limit. */
MUST_CHECK int crl_rows_offer(struct crls *crls, struct crl_account *account, struct tls_crl *list,
                              bool *ret_is_new, struct err_info *err);

/* Writes the lists that lack rows, and removes those that nothing needs. */
void crl_rows_maintain(struct crls *crls, struct crl_account *account, bool may_write);

/* ---- crl_fetcher.c ---- */

struct crl_job {
    /* The request, which the job owns. */
    char *scope;
    uint8_t feed[SHA256_BYTES];
    size_t source;
    char *url;
    char *ca;
    struct tls_client_trust *trust;
    unsigned writer;
    bool is_restricted; /* see egress_restricts_provider */

    struct tls_crl *list; /* the result; NULL: see `error` */
    struct err_info error;
    size_t received_bytes;

    struct crl_transfer *transfer; /* private */
    struct crl_job *prev, *next;
};

/* `done` gets each job, which is freed afterwards. Returns NULL after an error. */
struct crl_fetcher *crl_fetcher_start(struct control *control,
                                      void (*done)(void *arg, struct crl_job *job), void *arg,
                                      struct err_info *err);
void crl_fetcher_submit(struct crl_fetcher *fetcher, struct crl_job *job);
/* Drops the remaining jobs without `done`. The loop then frees the fetcher. NULL is accepted. */
void crl_fetcher_stop(struct crl_fetcher *fetcher);

#endif
