/*
 * What the values of a Route's tls.termination have in common. `tls` may be NULL. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ROUTE_TLS_H
#define SKEIN_PROTO_VALIDATE_ROUTE_TLS_H

#include "proto/objects.pb-c.h"

#include <stdbool.h>

/* Whether the node terminates the client's TLS. */
static inline bool route_tls_terminates(const Skein__RouteTls *tls)
{
    return tls != NULL && (tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Edge ||
                           tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt ||
                           tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Stream);
}

/* Whether the node relays the connection without reading HTTP requests. */
static inline bool route_tls_relays(const Skein__RouteTls *tls)
{
    return tls != NULL && (tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Passthrough ||
                           tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Stream);
}

static inline bool route_accepts_plaintext(const Skein__RouteSpec *spec)
{
    return spec->tls == NULL || spec->tls->termination == SKEIN__ROUTE_TLS__TERMINATION__None ||
           spec->tls->insecure == SKEIN__ROUTE_TLS__INSECURE__Allow;
}

#endif
