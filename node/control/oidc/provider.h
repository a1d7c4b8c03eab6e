/*
 * The thread that talks to OpenID providers. It caches their metadata and keys, and verifies their
 * responses, so that neither the workers nor the control thread wait for a provider.
 * Thread: the control thread calls these functions; the ops run on the provider thread.
 */
#ifndef SKEIN_NODE_CONTROL_OIDC_PROVIDER_H
#define SKEIN_NODE_CONTROL_OIDC_PROVIDER_H

#include "node/base/addr.h"
#include "node/proxy/auth/proxy_oidc.h"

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

#endif
