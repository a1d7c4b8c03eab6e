/*
 * The data plane's listening sockets, as the service manager's descriptor store and the next
 * process of an upgrade receive them. Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_SOCKETS_H
#define SKEIN_NODE_APP_SOCKETS_H

#include "node/net/handoff.h"
#include "node/proxy/api/proxy.h"

struct node;

struct open_socket {
    struct addr addr;
    int type; /* SOCK_STREAM or SOCK_DGRAM */
    int fd;   /* a worker owns it; invalid after proxy_drain */
};

struct open_sockets {
    struct open_socket *items;
    size_t count;
    bool stored; /* a next start is expected, so the descriptor store follows every change */
};

struct proxy_keeper sockets_keeper(struct node *node);

/* Before binding: shuts down stored sockets of earlier settings, which may block new addresses. */
void sockets_drop_stale(struct node *node);

/* Once the node serves: closes the inherited sockets and stores exactly those in use. */
void sockets_store(struct node *node);

/* Empties the descriptor store, so that closing a listener refuses clients. */
void sockets_unstore(struct node *node);

/* Refuses new clients but lets TCP handshakes in progress finish, which closing a listener would
 * reset. Call it shortly before the final proxy_drain; it cannot be undone. */
void sockets_refuse_new(const struct node *node);

/* Removes the UDP sockets from the descriptor store before the next process takes over, which
 * stores those that it uses. Version 0.2 would leave them there, bound and unread. */
void sockets_unstore_datagram(struct node *node);

/* Sends these sockets and those in node->inherited. */
void sockets_send(struct node *node, struct handoff *channel);

#endif
