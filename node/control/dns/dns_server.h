/*
 * The thread that answers queries over UDP and TCP. It has a low priority, and takes at most a
 * quarter of a CPU, so that a flood delays neither the workers nor gossip.
 * Thread: these functions run on the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_SERVER_H
#define SKEIN_NODE_CONTROL_DNS_DNS_SERVER_H

#include "node/base/errors.h"
#include "node/control/dns/dns_respond.h"
#include "node/proxy/io/datagram_socket.h"

#include <stdatomic.h>

struct dns_server;

struct dns_socket {
    struct addr address;
    struct datagram_socket udp;
    int tcp_fd;
};

struct dns_counters {
    _Atomic uint64_t queries[DNS_RESULTS];
};

/* Takes the table, also after an error. Borrows the descriptors and the counters until the stop. */
MUST_CHECK int dns_server_start(const struct dns_socket *sockets, size_t count,
                                struct dns_table *table, struct dns_counters *counters,
                                struct dns_server **ret_server, struct err_info *err);

/* Takes the table. The thread uses it from its next query on. */
void dns_server_publish(struct dns_server *server, struct dns_table *table);

/* Waits for the thread to end. NULL is accepted. */
void dns_server_stop(struct dns_server *server);

#endif
