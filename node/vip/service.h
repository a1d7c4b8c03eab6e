/*
 * Asks an address for service: one TCP connection, one small request, any byte back.
 *
 * A node whose kernel still has an address while its process is dead or stands still answers ARP
 * and even takes connections; it sends no byte. What is asked is plain HTTP; a TLS port answers
 * that with an alert, which is as good. Thread: the owner's; nothing blocks.
 */
#ifndef SKEIN_NODE_VIP_SERVICE_H
#define SKEIN_NODE_VIP_SERVICE_H

#include "node/base/addr.h"
#include "node/base/defs.h"

#include <poll.h>

enum { SERVICE_ASKS_MAX = 64 };

struct service_ask {
    uint64_t id; /* 0: free */
    int fd;
    bool sent;
    bool refused;
    uint64_t until_ms;
};

struct service {
    struct service_ask asks[SERVICE_ASKS_MAX];
    /* id serves. Not called for those that do not in time. */
    void (*serves)(void *ctx, uint64_t id);
    /* Runs when a request ends. `responded`: a kernel accepted or refused it. May be NULL. */
    void (*connected)(void *ctx, uint64_t id, bool responded);
    void *ctx;
};

void service_init(struct service *service, void (*serves)(void *ctx, uint64_t id), void *ctx);
void service_deinit(struct service *service);

/* With the port in `addr`. Too many asks, or no socket: nothing happens. */
void service_ask(struct service *service, uint64_t id, const struct addr *addr, uint64_t until_ms);

/* Descriptors to poll, at most SERVICE_ASKS_MAX. Returns how many. */
size_t service_fds(const struct service *service, struct pollfd *ret_fds);

/* Go on with what is readable or writable, end what is over. Calls serves. */
void service_run(struct service *service, uint64_t now_ms);

/* UINT64_MAX: nothing is under way. */
uint64_t service_due(const struct service *service);

#endif
