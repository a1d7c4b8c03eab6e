/*
 * A datagram of a client, and the addresses that a response to it needs.
 */
#ifndef SKEIN_NODE_PROXY_IO_DATAGRAM_PATH_H
#define SKEIN_NODE_PROXY_IO_DATAGRAM_PATH_H

#include "node/base/addr.h"

struct datagram_path {
    struct addr peer;  /* the client */
    struct addr local; /* the address and port that the client sent to; never a wildcard */
    struct addr via;   /* the node that relays both directions; unset if this node received it */
};

struct datagram {
    struct datagram_path path;
    const uint8_t *bytes; /* borrowed for one call */
    size_t len;
};

#endif
