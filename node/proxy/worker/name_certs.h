/*
 * The workers' side of tls.onDemand. A handshake finds its certificate by server name, or pauses
 * while the control thread obtains one.
 *
 * Strangers choose the names, so all that they cause is bounded for the node and for each client.
 * Approved names have their own budget. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_NAME_CERTS_H
#define SKEIN_NODE_PROXY_WORKER_NAME_CERTS_H

#include "node/proxy/worker/wish.h"

struct host;
struct name_certs;

enum { NAME_PAUSE_MS = 10000 };

struct name_certs *name_certs_new(void);
/* No worker runs any more. NULL is accepted. */
void name_certs_free(struct name_certs *certs);

/* Whether any host has tls.onDemand. Takes no lock. */
bool name_certs_are_used(const struct worker *worker);

struct name_match {
    struct tls_cert *cert; /* valid for this loop iteration; may be NULL, or have expired */
    bool is_approved;
};

/* Returns false if the wildcard host lacks tls.onDemand, or the name is "". The worker is online.
 */
bool name_certs_find(struct worker *worker, uint64_t table, const struct host *host,
                     const char *name, struct name_match *ret_match);

/* Embedded in a handshake. Zeroed: it is not paused. */
struct name_pause {
    /* Runs once, when the name has a certificate, gets none, or NAME_PAUSE_MS are over. */
    void (*on_end)(struct name_pause *pause);
    struct wish wish;
    struct name_budget *budget; /* NULL: not paused */
    uint16_t client;
};

/* Returns false if the name was refused recently, or a limit is reached. */
MUST_CHECK bool name_pause_begin(struct worker *worker, struct name_pause *pause, const char *name,
                                 bool is_approved, const struct addr *client);
/* Ends a pause without on_end. Idempotent. */
void name_pause_end(struct name_pause *pause);

static inline bool name_pause_is_active(const struct name_pause *pause)
{
    return pause->budget != NULL;
}

#endif
