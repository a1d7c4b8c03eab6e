/*
 * An application is an address that Backends lead to. Whatever one route does to protect it must
 * hold for the others: no client's identity header reaches it, and no tenant of another namespace.
 *
 * The table of addresses is empty until the cluster has a tenant or an identity header.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_APPLICATIONS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_APPLICATIONS_H

#include "node/base/addr.h"
#include "proto/object.h"

struct pool;
struct route;
struct routing;
struct tcp_route;

enum { APPLICATION_HEADERS_MAX = 256 };

/* All zero is empty. */
struct routing_applications {
    struct application *by_key;
    struct application *unsettled;
    struct json_t *queue; /* the names of the pools to read again; NULL: the table is not in use */
    bool has_identities;
    bool had_tenants;
};

/* Call these while the route holds its pools. */
void applications_add_route(struct routing *routing, struct route *route);
void applications_remove_route(struct route *route);
void applications_count_port_route(struct tcp_route *route, int step);

void applications_mark(struct routing *routing, const struct pool *pool);
/* Reads the addresses of the marked pools, and marks the pools that those affect. Returns false if
 * the slice ended first. */
bool applications_flush(struct routing *routing);
void applications_drop_pool(struct pool *pool);
void applications_deinit(struct routing *routing);

/* Returns the text for proxy_backend.identity_headers (mem_free), or NULL. */
char *applications_identity_headers(const struct pool *pool);

/* Where a tenant's Backend would connect. */
struct application_use {
    const char *backend; /* its id */
    struct addr to;      /* with the port 0: every port */
    bool is_udp;
    bool is_new; /* no Endpoint has the address yet */
};

/* Returns why the application is closed to the tenant unless it is granted (static), or NULL. */
const char *applications_denial(const struct routing *routing, const struct application_use *use);

#endif
