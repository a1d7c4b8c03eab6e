/*
 * The ClientHellos that wait for their handshake, in one queue for each tenant. Tenants take turns,
 * and a key that is slow to sign with uses several turns. docs/design/io.md has the model.
 * Pure; the caller passes the time. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_HANDSHAKE_QUEUE_H
#define SKEIN_NODE_PROXY_WORKER_HANDSHAKE_QUEUE_H

#include "node/net/fair_queue.h"

/* For this long, a flood fills the kernel's accept queue instead of being refused. */
enum { HANDSHAKE_QUEUE_GRACE_MS = 3000 };

/* The owner embeds it, zeroed. */
struct handshake_ticket {
    struct fair_job job;
    uint64_t tenant;
    uint32_t cost; /* from tls_cert_signing_cost */
};

/* Starts zeroed, and holds no memory while it is empty. */
struct handshake_queue {
    struct fair_queue order;
    struct tenant_tally *tenants;
    size_t count;
    uint64_t crowded_since_ms; /* 0: it is not crowded */
};

static inline bool handshake_is_queued(const struct handshake_ticket *ticket)
{
    return ticket->job.account != NULL;
}

void handshake_queue_add(struct handshake_queue *queue, struct handshake_ticket *ticket,
                         uint64_t tenant, uint32_t cost);

/* Returns the ticket whose turn it is, or NULL. */
struct handshake_ticket *handshake_queue_peek(const struct handshake_queue *queue);

/* Removes that ticket, and charges its tenant. */
struct handshake_ticket *handshake_queue_take(struct handshake_queue *queue);

/* Accepts a ticket that is not queued. */
void handshake_queue_remove(struct handshake_queue *queue, struct handshake_ticket *ticket);

/* Whether the tenant may add a ticket to a queue of `capacity`. */
bool handshake_queue_has_room(const struct handshake_queue *queue, uint64_t tenant,
                              size_t capacity);

/* Whether further connections should stay in the kernel. That is so while the queue is nearly full,
 * until the grace period ends: the kernel's queue would make other tenants wait behind the flood.
 */
bool handshake_queue_pauses_accepting(struct handshake_queue *queue, size_t capacity,
                                      uint64_t now_ms);

#endif
