/*
 * The TLS of TcpRoutes: their Certificate, their policy, and what the status says about both.
 */
#include "node/base/mem.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/routing/fetched_crls.h"
#include "node/control/routing/routing_int.h"

void tcp_route_tls_add(struct routing *routing, struct tcp_route *route)
{
    const Skein__RouteTls *tls = tcp_spec(route->object)->tls;
    if (tls == NULL || tls->certificate == NULL) {
        return;
    }
    char *id = mem_printf("%s/%s", route->object->message->metadata->namespace_, tls->certificate);
    route->tls = mem_new(sizeof(*route->tls));
    route->tls->routing = routing;
    route->tls->cert = certs_use(routing, id);
    DL_APPEND2(route->tls->cert->tcp_routes, route, tls->cert_prev, tls->cert_next);
    mem_free(id);
}

void tcp_route_tls_remove(struct routing *routing, struct tcp_route *route)
{
    if (route->tls != NULL) {
        DL_DELETE2(route->tls->cert->tcp_routes, route, tls->cert_prev, tls->cert_next);
        certs_release(routing, route->tls->cert);
        MEM_FREE(route->tls);
    }
}

void tcp_routes_mark_tls(struct routing *routing)
{
    for (struct tcp_route *route = routing->tcp.routes; route != NULL; route = route->hh.next) {
        if (route->tls != NULL) {
            tcp_claims_mark(routing, route->claims);
        }
    }
}

const char *tcp_route_certificate_error(const struct tcp_route *route)
{
    const struct cert *cert = route->tls != NULL ? route->tls->cert : NULL;
    if (cert != NULL && domains_proves_too_much(route->tls->routing, route->object->id, cert)) {
        return PROVES_TOO_MUCH_TEXT;
    }
    if (cert == NULL || (cert->tls != NULL && cert->was_valid)) {
        return NULL;
    }
    return cert->object == NULL ? "does not exist"
           : cert->tls == NULL  ? "cannot be used"
                                : "has expired or is not valid yet";
}

const Skein__ClientAuth *tcp_route_client_auth(const struct routing *routing,
                                               const struct tcp_route *route)
{
    const Skein__ClientAuth *auth =
        compile_client_auth(tcp_spec(route->object)->tls, settings_tls_of(routing));
    return auth != NULL && auth->policy != SKEIN__CLIENT_AUTH__POLICY__Off ? auth : NULL;
}

/* Validation refuses this for the route's own clientAuth, but Settings can change later. */
bool tcp_route_non_tls_bypasses(const struct routing *routing, const struct tcp_route *route)
{
    const struct pool *pool = tcp_route_non_tls(route);
    const Skein__ClientAuth *auth = pool != NULL ? tcp_route_client_auth(routing, route) : NULL;
    bool found = false;
    for (size_t i = 0; auth != NULL && i < route->target_count; i++) {
        found = found || route->pools[i] == pool;
    }
    return found && auth->policy != SKEIN__CLIENT_AUTH__POLICY__Optional &&
           auth->policy != SKEIN__CLIENT_AUTH__POLICY__Unverified;
}

int tcp_route_compile_tls(const struct routing *routing, const struct tcp_route *route,
                          struct compile_store *store, struct proxy_tcp_tls *ret_tls,
                          struct err_info *err)
{
    const Skein__TcpRouteSpec *spec = tcp_spec(route->object);
    const Skein__SettingsTls *settings = settings_tls_of(routing);
    const struct pool *non_tls = tcp_route_non_tls(route);
    *ret_tls = (struct proxy_tcp_tls){
        .cert = tcp_route_certificate_error(route) == NULL ? route->tls->cert->tls : NULL,
        .tickets_off = compile_tickets_off(spec->tls, settings),
        .alpn = (const char *const *)spec->tls->alpn,
        .alpn_count = spec->tls->n_alpn,
        .client_cert = compile_client_cert(tcp_route_client_auth(routing, route), store),
        .non_tls = non_tls != NULL && !tcp_route_non_tls_bypasses(routing, route)
                       ? pool_backend(non_tls)
                       : NULL,
        .inspect_ms =
            spec->timeouts != NULL ? (uint32_t)duration_ms(spec->timeouts->tls_inspect, 0) : 0,
    };
    int rc = routing_tls_policy(routing, route->object->id, spec->tls, &ret_tls->policy, err);
    if (rc == RC_OK && spec->tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt) {
        rc = compile_reencrypt(spec->tls, "*", &ret_tls->target, err);
    }
    return rc;
}
