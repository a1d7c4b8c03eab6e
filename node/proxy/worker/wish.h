/*
 * What workers ask the control thread for: to serve here what other nodes own, since none of them
 * can be reached, or one of them handed it over.
 *
 * Whoever needs it waits with a struct wish. The first one for a host or port posts it to the
 * control thread (any number of workers may), which takes it with proxy_take_wish, hands the routes
 * to the data plane and answers all workers (proxy_answer_wish). An answer is final: who still does
 * not find what it wished for, gives up.
 *
 * Rare, so what it needs is allocated; bounded by WISHES_MAX for each worker.
 * Thread: the worker's, unless a function says otherwise.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_WISH_H
#define SKEIN_NODE_PROXY_WORKER_WISH_H

#include "node/base/hashtable.h"
#include "node/proxy/api/proxy.h"
#include "node/proxy/io/wheel.h"
#include "node/proxy/io/worker_mail.h"

#include <pthread.h>

struct worker;
struct wish_group;

enum {
    WISHES_MAX = 8192, /* that wait, of one worker */
    WISH_MS = 5000,    /* how long they do */
};

/* Embedded in who waits. Zeroed: it does not. */
struct wish {
    /* Once: it is served here now, or it will not be (also: not in time). May make it anew. */
    void (*on_answer)(struct wish *wish, bool served);
    struct worker *worker;
    struct wish_group *group; /* NULL: does not wait */
    struct wish *prev;        /* utlist: the group's */
    struct wish *next;
    struct wheel_entry timer;
};

/* Wait for it; on_answer is set. False: too many wait, or this node has no cluster. */
MUST_CHECK bool wish_make(struct worker *worker, struct wish *wish, const struct proxy_wish *what);

/* The same for a caller that has informed the control thread itself. */
MUST_CHECK bool wish_await(struct worker *worker, struct wish *wish, const struct proxy_wish *what,
                           uint32_t timeout_ms);

/* Idempotent. */
void wish_cancel(struct wish *wish);

/* The wheel fired this wish's entry. */
void wish_timeout(struct wheel_entry *entry);

/* An answer for each worker. */
struct wish_mail {
    struct proxy_wish what;
    bool served;
};

/* A worker_call_fn whose argument is a struct wish_mail. */
void wish_mail(struct worker *worker, const void *arg);

/* The worker stops: nobody waits any more, and nobody is told. */
void wish_stop(struct worker *worker);

/* ---- between the threads ---- */

struct wish_item;

struct wish_box {
    pthread_mutex_t lock; /* a leaf: items */
    struct wish_item *items;
    /* Something was put into it. Any thread. */
    void (*told)(void *ctx);
    void *ctx;
};

void wish_box_init(struct wish_box *box, void (*told)(void *ctx), void *ctx);
void wish_box_deinit(struct wish_box *box);
void wish_box_put_mt(struct wish_box *box, const struct proxy_wish *what);
/* The oldest one; false: there is none. */
bool wish_box_take_mt(struct wish_box *box, struct proxy_wish *ret_what);

#endif
