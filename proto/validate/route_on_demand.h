/*
 * tls.onDemand in the object model. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ROUTE_ON_DEMAND_H
#define SKEIN_PROTO_VALIDATE_ROUTE_ON_DEMAND_H

#include "proto/fault.h"
#include "proto/object.h"

/* Returns tls.onDemand.ask, or NULL. Its Backend is the last of route_services. spec may be NULL.
 */
static inline const Skein__OnDemandAsk *route_ask(const Skein__RouteSpec *spec)
{
    bool is_set = spec != NULL && spec->tls != NULL && spec->tls->on_demand != NULL;
    return is_set ? spec->tls->on_demand->ask : NULL;
}

/* Whether a client's server name may get a certificate: a canonical DNS name with at least two
 * labels, without underscores, and not an IP address. */
bool on_demand_name_is_valid(const char *name);

/* Expects `faults` to stand at the spec. */
void on_demand_check_route(struct faults *faults, const Skein__Route *route);

#endif
