/*
 * How the hosts of routes are served over TLS: whose words count when routes of a host differ.
 *
 * The oldest route of a host that terminates TLS decides its policy. A Passthrough or Stream route
 * takes all TLS of its host, so routes of another mode than the oldest one's are not admitted.
 * Of a host's certificate the oldest route decides that names one; a host whose routes
 * name none shows the certificates that cover it best, one for each kind of key. A Route with
 * aliases names its certificate only for the hosts that it covers. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_TLS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_TLS_H

#include "node/control/compile/compile_route.h"
#include "node/control/routing/routing_int.h"

/* A route comes, or goes: its certificate, and how its endpoints are asked. */
void route_tls_add(struct routing *routing, struct route *route);
void route_tls_remove(struct routing *routing, struct route *route);

/* What a host's TLS came to; host_tls_deinit. */
struct host_tls_plan {
    struct proxy_host_tls tls;
    bool is_set; /* some route is for TLS clients that are ended here */
};

/* The part of admission that is about TLS: take admission from the routes of the younger kind. */
void host_settle_kinds(struct host *host);

/* Decide among the admitted routes; each route's tls_lost and tls_warning are set. */
void host_tls_plan(struct routing *routing, struct host *host, struct host_tls_plan *ret_plan);
void host_tls_deinit(struct host_tls_plan *plan);
/* The route that decides the host's TLS policy; NULL if no route terminates TLS. */
const struct route *host_tls_decider(const struct host *host);

/* The route whose tls.onDemand applies to the host, or NULL. */
const struct route *host_on_demand_route(const struct host *host);
/* Whether an exact route serves the certificate that such a route, `id`, has ordered for its host.
 * That certificate must then still be renewed. */
bool route_relies_on_demand(const struct routing *routing, const struct route *route,
                            const char *id);
/* Such a route, if on some listener it serves a name with the Certificates of the namespace of
 * `id`. The name may be a wildcard. With `ret_exact`, the search passes an exact route that relies
 * on the result, and stores that route or NULL there. */
const struct route *name_on_demand_route(const struct routing *routing, const char *id,
                                         const char *name, const struct route **ret_exact);
/* Why such a route can get no certificate for a name, whatever `ask` says (static), or NULL. */
const char *on_demand_denial(const Skein__SettingsSpec *settings, const struct route *route,
                             const char *name);

/* For a host that is an IP address: why it may not get clients without SNI (static), or NULL. */
const char *host_address_obstacle(const struct host *host);
/* Whether the host's handshakes ask for a client certificate. */
bool host_has_mtls(const struct routing *routing, const struct host *host);
/* For a host that terminates TLS: why it is not served over HTTP/3 even if Settings enable that, or
 * NULL. */
const char *host_http3_obstacle(const struct routing *routing, const struct host *host);
/* Whether the route needs another TLS policy than the decider's. Changes nothing. */
bool route_loses_tls(const struct routing *routing, const struct route *route,
                     const struct route *decider);
/* It terminates none any more, or not here: what was held for that is let go. */
void host_end_tls(struct routing *routing, struct host *host);

/* Settings, or the standard certificate, have changed: tell the data plane, mark what inherits. */
void routing_tls_flush(struct routing *routing);
/* After one routing_tls_flush: only tells the data plane. */
void routing_tls_publish(struct routing *routing);

/* Gives the routes of a host that other nodes serve their TLS warnings, until the host changes.
 * Returns true if that is cheap to repeat; the caller then frees them with host_end_tls. */
bool host_inspect_tls(struct routing *routing, struct host *host);

enum certificate_fault { CERTIFICATE_FITS = 0, CERTIFICATE_OTHER_NAME, CERTIFICATE_OUT_OF_DATE };

struct shown_certificate {
    const struct cert *cert; /* usable, or NULL if there is none at all */
    enum certificate_fault fault;
    bool is_default;
    bool is_of_namespace; /* of the route that decides the host's TLS settings */
};

/* What a client gets for a server name. The host must have a host_tls_decider. */
struct shown_certificate host_shown_certificate(const struct routing *routing,
                                                const struct host *host, const char *name);
/* A new clause about a fault, which names no Certificate of another namespace. */
char *shown_certificate_fault(const struct shown_certificate *shown, const char *name);

/* The usable Certificates that the routes of a host with a TLS decider supply. Returns their
 * number. */
size_t host_own_certificates(const struct routing *routing, const struct host *host,
                             struct cert *ret_certs[TLS_CERT_PAIRS_MAX]);

#endif
