/*
 * The route tables whose listeners serve QUIC on this node. The layer that opens the UDP ports
 * publishes the list, and workers read it to decide whether to advertise HTTP/3.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_QUIC_TABLES_H
#define SKEIN_NODE_PROXY_QUIC_QUIC_TABLES_H

#include "node/proxy/api/proxy_listener.h"

struct worker;

struct quic_table {
    uint64_t table;
    enum proxy_greeting greeting; /* of the listener's TCP connections */
};

/* Replaces the list with a copy of this one. Thread: the control thread. */
void quic_tables_set(struct proxy *proxy, const struct quic_table *tables, size_t count);

/* Returns NULL if the table has no open QUIC port. The result is valid for this loop turn. */
const struct quic_table *quic_tables_find(struct worker *worker, uint64_t table);

#endif
