/*
 * Shares the time of a busy worker equally among tenants, however many connections each one has.
 * docs/design/io.md has the model.
 *
 * While sharing is on, events pass through time_shares_submit. The first event of a connection runs
 * immediately and shows its tenant. Later events wait in that tenant's queue, and each turn of the
 * loop gives every queue the same time. Sharing ends when the worker has kept up for a while.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_IO_TIME_SHARES_H
#define SKEIN_NODE_PROXY_IO_TIME_SHARES_H

#include "node/base/defs.h"

enum {
    TIME_SHARE_NS = 1000 * 1000,
    TIME_SHARE_MAX_NS = 50 * TIME_SHARE_NS,
    TIME_SHARES_CALM_MS = 5000,
};

struct poller_item;

struct time_shares {
    /* A handler sets both to have its item's further events queued. Sockets that carry the
     * traffic of many clients, such as listeners, must not set is_connection. */
    uint64_t tenant;
    bool is_connection;

    bool is_on;
    uint64_t (*clock_ns)(void);
    struct time_entry *entries;    /* uthash: the connections whose tenant is known */
    struct time_account *accounts; /* uthash */
    struct time_account *waiting;  /* utlist: the accounts that have events */
    struct poller_item *running;   /* NULL: it was removed during its event */
    uint64_t round_end_ns;         /* 0: the last round left no event */
    uint64_t behind_ns;            /* when the worker was last behind */
};

/* Turns sharing on, or keeps it on: the worker is behind. */
void time_shares_engage(struct time_shares *shares);

/* Has even the first event of an item queued. Sharing must be on, and the item unknown to it. */
void time_shares_assign(struct time_shares *shares, struct poller_item *item, uint64_t tenant);

/* Runs the item's handler now, or in its tenant's share of a round. Sharing must be on. */
void time_shares_submit(struct time_shares *shares, struct poller_item *item, uint32_t events);

/* Runs one round, and turns sharing off after TIME_SHARES_CALM_MS in which no round left an event.
 * `finish` completes the work that a tenant's events have deferred, at that tenant's expense. */
void time_shares_run(struct time_shares *shares, void (*finish)(void *ctx), void *ctx);

/* Drops the item's waiting events. */
void time_shares_forget(struct time_shares *shares, const struct poller_item *item);

void time_shares_deinit(struct time_shares *shares);

#endif
