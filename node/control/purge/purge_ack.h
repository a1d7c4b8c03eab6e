/*
 * Responds to the requests of a durable batch of purges once enough nodes have applied it.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_PURGE_ACK_H
#define SKEIN_NODE_CONTROL_PURGE_PURGE_ACK_H

#include "admin/server/admin.h"
#include "admin/server/handlers/purge_request.h"
#include "node/control/module/control.h"
#include "node/control/purge/purge_queue.h"

struct purge_waiter {
    struct purge_waiter *prev, *next;
    struct purge_request request; /* until it is written */
    enum admin_ack ack;
    uint64_t deadline_ms;
    json_t *warnings;
    admin_done done;
    void *arg;
};

struct purge_acks {
    struct control *control;
    const struct purge_queue *queue;
    struct purge_ack *batches;
};

/* Responds to a request and frees it. */
void purge_waiter_end(struct control *control, struct purge_waiter **list,
                      struct purge_waiter *waiter, int rc, const char *text);

/* Lets other nodes ask this one. */
void purge_acks_serve(struct purge_acks *acks);

/* Takes over the list of waiters. */
void purge_acks_add(struct purge_acks *acks, const char *scope, struct dot write,
                    struct purge_waiter *waiters);

/* Returns whether requests still wait. With is_stopping, none does. */
bool purge_acks_turn(struct purge_acks *acks, bool is_stopping);

#endif
