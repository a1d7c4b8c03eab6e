/*
 * Which hosts get the TLS clients that connect to their IP address without a server name.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_ADDRESS_HOSTS_H
#define SKEIN_NODE_PROXY_API_PROXY_ADDRESS_HOSTS_H

#include <stdint.h>

/* Such a host has a second entry in this table, on every node. Its rule serves no request. */
static inline uint64_t proxy_address_table(uint64_t table)
{
    return table ^ 8; /* the bit after that of proxy_local_table */
}

#endif
