/*
 * The names that no wildcard host serves. A request for one finds its exact host, or none.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_RESERVED_H
#define SKEIN_NODE_PROXY_API_PROXY_RESERVED_H

#include "node/base/defs.h"

struct proxy;

/* Its entries count in every route table, and may start with "**.". */
enum { PROXY_TABLE_DENIED = 3 };

/* The id for the names that count in one route table. */
static inline uint64_t proxy_reserved_table(uint64_t table)
{
    return table ^ 16; /* the bit after that of proxy_address_table */
}

/* Adds or removes a canonical name. It is a part of the open transaction. */
void proxy_host_reserve(struct proxy *proxy, uint64_t table, const char *name, bool is_reserved);

#endif
