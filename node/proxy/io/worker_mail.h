/*
 * Messages to a worker. Embedded where the sender must not allocate, else made for the purpose.
 */
#ifndef SKEIN_NODE_PROXY_IO_WORKER_MAIL_H
#define SKEIN_NODE_PROXY_IO_WORKER_MAIL_H

#include "node/net/mailbox.h"

struct endpoint;

enum worker_mail_kind {
    WORKER_MAIL_ENDPOINT_GONE = 0, /* one reference passes to the worker */
    WORKER_MAIL_ENDPOINT_DOWN,     /* the same; see thread.h */
    WORKER_MAIL_DRAIN,
    WORKER_MAIL_STOP,
    WORKER_MAIL_PING, /* proxy_ping */
    WORKER_MAIL_SHED, /* another worker needs a connection slot */
    WORKER_MAIL_WIND_DOWN,
    WORKER_MAIL_WIND_UP,
    WORKER_MAIL_PLACE,         /* places for those who wait; part of a backend's slot (queue.h) */
    WORKER_MAIL_CALLBACK,      /* part of a struct worker_callback */
    WORKER_MAIL_LISTENER_OPEN, /* part of a struct listener_slot (listener_port.h) */
    WORKER_MAIL_LISTENER_CLOSE,
    WORKER_MAIL_CONNECTION, /* accepted by another worker (spread.h) */
};

struct worker_mail {
    struct mail mail;
    enum worker_mail_kind kind;
    struct endpoint *endpoint;
};

/* Runs a function on the worker's thread. */
struct worker_callback {
    struct worker_mail mail;
    void (*run)(struct worker_mail *mail);
};

#endif
