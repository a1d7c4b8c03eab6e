/*
 * Serves the calls of the auth.oidc filter: talks to providers, lets one node refresh each session,
 * and reports problems. See docs/design/oidc.md. Thread: the control thread, unless a section names
 * another.
 */
#ifndef SKEIN_NODE_CONTROL_OIDC_OIDC_H
#define SKEIN_NODE_CONTROL_OIDC_OIDC_H

#include "gossip/net/rpc.h"
#include "node/auth/oidc_message.h"
#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/hashtable.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/control.h"
#include "node/control/module/module.h"
#include "node/net/fetch.h"
#include "node/proxy/auth/proxy_oidc.h"
#include "node/tls/crypto.h"

#include <uv.h>

struct oidc;
struct proxy;

/*
 * The thread that talks to OpenID providers. It caches their metadata and keys, and verifies their
 * responses, so that neither the workers nor the control thread wait for a provider.
 * Thread: the control thread calls these functions; the ops run on the provider thread.
 */

enum { PROVIDER_JOB_MS = 12000 };

struct providers;

/* The submitter owns everything, and does not touch it until the job has finished. */
struct provider_job {
    Skein__OidcAuth *spec;
    char *namespace_;
    unsigned writer;    /* metadata.writtenBy of the Route */
    bool is_restricted; /* a forward proxy must not choose the provider's address */
    struct oidc_record *request;
    struct oidc_record *result;
    bool is_outage; /* the job has failed in a way that no visitor can cause */
    void (*done)(void *arg, struct oidc_record *result); /* for the submitter */
    void *arg;
    struct provider_job *prev, *next;
};

struct provider_ops {
    /* Returns why the node may not connect to the address, or NULL. May block. */
    const char *(*deny)(void *ctx, const char *namespace_, unsigned writer,
                        const struct addr *address);
    void (*finished)(void *ctx, struct provider_job *job); /* the job has its result */
    void *ctx;
};

/* Returns NULL if libcurl or the thread is not available. */
struct providers *providers_start(const struct provider_ops *ops, struct err_info *err);
void providers_submit(struct providers *providers, struct provider_job *job);
/* Finishes all jobs, ends the thread and frees everything. NULL is accepted. */
void providers_stop(struct providers *providers);

/* Returns a result without tokens. Any thread. */
struct oidc_record *provider_failure(enum oidc_outcome outcome, const char *error);

/* ---- The state that the control thread's files of this folder share ---- */

struct oidc {
    struct proxy_oidc port;
    struct control *control;
    bool is_serving;
    struct providers *providers; /* NULL until the first call */
    struct oidc_refreshes *refreshes;
    struct sign_out_rows *sign_outs;
    struct oidc_problem *problems;
    uint64_t counts[OIDC_OPERATIONS][OIDC_OUTCOMES];

    uv_async_t wakeup;
    pthread_mutex_t lock; /* of the members below */
    pthread_cond_t decided;
    bool is_closed;
    struct oidc_keys keys;
    struct oidc_call *calls;
    struct provider_job *finished;
    struct address_check *check;
};

/* ---- oidc.c ---- */

/* Returns the request's Route, or NULL if it is gone or has another client by now. */
const struct object *oidc_route_of(const struct oidc *oidc, const struct oidc_record *request);

/* Runs a request on this node. `done` takes the result, and may run before this returns. */
void oidc_run(struct oidc *oidc, const struct oidc_record *request,
              void (*done)(void *arg, struct oidc_record *result), void *arg);

/* Fetches the key set of spec->issuer anew, for an admin. `done` as for oidc_run. */
void oidc_fetch_keys(struct oidc *oidc, const Skein__OidcAuth *spec,
                     void (*done)(void *arg, struct oidc_record *result), void *arg);

/* ---- oidc_refresh.c ---- */

struct oidc_refreshes *oidc_refreshes_new(struct oidc *oidc);
void oidc_refreshes_submit(struct oidc_refreshes *refreshes, struct oidc_call *from);
/* Makes all nodes forget the results that lead to the session of this logout. */
void oidc_refreshes_forget(struct oidc_refreshes *refreshes, const struct oidc_record *logout);
void oidc_refreshes_tick(struct oidc_refreshes *refreshes);
/* Completes the calls that wait for other nodes. */
void oidc_refreshes_stop(struct oidc_refreshes *refreshes);
void oidc_refreshes_free(struct oidc_refreshes *refreshes);

/* ---- oidc.c ---- */

/* ---- The state of the provider thread, which only that thread uses ---- */

struct provider_transfer {
    struct fetch fetch;
    struct provider *provider;
    char *url; /* NULL: it is idle */
    const char *denial;
    struct buf redirect;
    unsigned redirects; /* that have been followed */
};

/* The discovery document or the JWKS. */
struct provider_document {
    struct provider_transfer transfer;
    uint64_t fetched_ms;   /* the last success; 0: none */
    uint64_t ended_ms;     /* the last attempt */
    uint64_t number;       /* of attempts that have started */
    struct err_info error; /* of the last attempt that has ended, or "" */
};

/* One client of one issuer, as one namespace and writer may reach it. */
struct provider {
    struct providers *owner;
    uint8_t key[SHA256_BYTES];
    char *namespace_;
    uint64_t tenant;
    unsigned writer;
    bool is_restricted; /* as in the latest job */
    char *issuer;
    char *discovery_url;
    char *ca;
    struct provider_document discovery;
    struct provider_document jwks;
    struct oidc_metadata metadata;
    struct jwt_keys *keys;
    bool keys_only;    /* an issuer of the admin API, which has no namespace and no client */
    char *keys_text;   /* only with keys_only */
    bool prefers_post; /* client_secret_post has worked last */

    struct provider_task *tasks;
    size_t task_count;
    size_t transfers;
    size_t sign_ins;  /* token requests in flight */
    uint64_t debt_ms; /* the time at which the failed sign-ins are paid for */
    uint64_t used_ms;
    UT_hash_handle hh;
};

/* A job in progress. */
struct provider_task {
    struct provider_job *job;
    struct provider *provider;
    /* Returns true if it has set another step or the job's result, and false to wait. */
    bool (*step)(struct provider_task *task);
    uint64_t deadline_ms;
    struct provider_transfer transfer;
    struct buf body;
    struct buf authorization;
    const char *headers[3];
    const char *warning; /* static; accompanies a success */
    bool uses_post;
    bool has_retried;
    bool sends_scope;
    bool needs_userinfo; /* the ID token lacks a claim */
    bool was_sent;
    bool counts_as_sign_in;
    uint64_t granted_ms;  /* wall clock; when the tokens arrived */
    uint64_t jwks_number; /* when the tokens arrived */
    struct oidc_tokens tokens;
    struct jwt_result id_token;
    struct provider_task *prev, *next;
};

/* ---- provider.c ---- */

/* Starts transfer->fetch, whose body and headers are set. False: a limit is reached; try later. */
bool provider_transfer_start(struct provider *provider, struct provider_transfer *transfer,
                             const char *url);
/* Cancels the transfer if necessary, and frees its response. */
void provider_transfer_end(struct provider_transfer *transfer);
/* Describes a transfer that has failed or has an unexpected status. */
void provider_transfer_error(const struct provider_transfer *transfer, const char *what,
                             struct err_info *err);

/* Fetches the document if it is missing or old, or with `force`, but not too often. */
void provider_want(struct provider *provider, struct provider_document *document, bool force);
/* Whether the last attempt has failed, and the next one is not due. */
bool provider_gave_up(const struct provider_document *document);

/* ---- provider_task.c ---- */

void provider_task_init(struct provider_task *task);
/* Runs steps until the task waits or its job has a result. */
void provider_task_advance(struct provider_task *task);
void provider_task_fail(struct provider_task *task, enum oidc_outcome outcome, const char *error);
void provider_task_deinit(struct provider_task *task);

#endif
