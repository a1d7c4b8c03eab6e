/*
 * Routes for IP addresses. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ROUTE_ADDRESS_H
#define SKEIN_PROTO_VALIDATE_ROUTE_ADDRESS_H

#include "node/base/host_address.h"
#include "proto/validate/validate.h"

/* Whether the host or an alias is an IP address. */
static inline bool route_has_address_host(const Skein__RouteSpec *spec)
{
    char canonical[NAME_LONG_MAX_BYTES + 1];
    for (size_t i = 0; i <= spec->n_aliases; i++) {
        const char *host = i == 0 ? spec->host : spec->aliases[i - 1];
        if (host != NULL && route_host_canonical(host, canonical, NULL) == RC_OK &&
            host_address_parse(canonical, NULL)) {
            return true;
        }
    }
    return false;
}

#endif
