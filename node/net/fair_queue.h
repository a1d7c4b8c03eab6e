/*
 * Shares a number of slots among tenants. A tenant has one account for first attempts and one for
 * retries, and all retries together get half of the slots.
 *
 * While a slot is free, the waiting accounts take turns. Otherwise the waiting account with the
 * fewest slots may displace the newest job of the account with the most, if that has at least two
 * more. If it cannot, and has no slot at all, it gets a spare one.
 *
 * Each call costs O(log accounts). Pure. Thread: the owner's.
 */
#ifndef SKEIN_NODE_NET_FAIR_QUEUE_H
#define SKEIN_NODE_NET_FAIR_QUEUE_H

#include "node/base/tenant.h"
#include "node/net/agenda.h"

/* The owner embeds it, zeroed. */
struct fair_job {
    struct fair_account *account; /* NULL: the job is not in a queue */
    struct fair_job *prev, *next;
    bool is_running;
};

enum fair_order { FAIR_BY_TURN, FAIR_BY_FEWEST, FAIR_BY_MOST, FAIR_ORDERS };

/* Starts zeroed, and holds no memory while it has no jobs. The arrays are indexed by is_retry. */
struct fair_queue {
    struct fair_account *accounts[2];
    struct agenda orders[2][FAIR_ORDERS];
    uint32_t running[2];
    uint64_t turn;
};

/* `tenant` is from tenant_of, or 0 for the node's own jobs. */
void fair_add(struct fair_queue *queue, struct fair_job *job, uint64_t tenant, bool is_retry);

/* Returns the job that may start now, or NULL. The caller must first remove *ret_displaced, unless
 * that is NULL. Pass NULL for ret_displaced if jobs cannot be canceled. */
struct fair_job *fair_next(const struct fair_queue *queue, uint32_t slots, uint32_t spare_slots,
                           struct fair_job **ret_displaced);
void fair_start(struct fair_queue *queue, struct fair_job *job);
/* The same for a job that uses `cost` turns: so many jobs of others may start before the next. */
void fair_start_costly(struct fair_queue *queue, struct fair_job *job, uint32_t cost);

/* Accepts a job that waits, runs or is not in the queue. */
void fair_remove(struct fair_queue *queue, struct fair_job *job);

#endif
