/*
 * What makes a TcpRoute acceptable.
 *
 * It shares messages with Route; fields of them that mean nothing where bytes are not looked at are
 * faults rather than ignored.
 */
#include "proto/validate/checks.h"
#include "proto/validate/port_route.h"

#include <string.h>

enum { ALPN_BYTES_MAX = 31 };

static void check_tcp_timeouts(struct faults *faults, const Skein__Timeouts *timeouts, bool has_tls)
{
    if (timeouts == NULL) {
        return;
    }
    Skein__Timeouts common = *timeouts;
    common.tls_inspect = NULL;
    check_timeouts(faults, &common);
    const char *why = "in a TcpRoute; use tunnel for the idle timeout";
    size_t mark = faults_enter(faults, "timeouts");
    check_absent(faults, "tlsInspect", !has_tls && timeouts->tls_inspect != NULL, "without tls");
    check_absent(faults, "client", timeouts->client != NULL, why);
    check_absent(faults, "server", timeouts->server != NULL, why);
    check_absent(faults, "request", timeouts->request != NULL, why);
    faults_leave(faults, mark);
}

/* Only a connect that failed may be tried elsewhere: what was sent cannot be taken back. */
static void check_tcp_retries(struct faults *faults, const Skein__Retries *retries)
{
    if (retries == NULL) {
        return;
    }
    check_retries(faults, retries);
    const char *why = "in a TcpRoute, which retries only failed connection attempts";
    size_t mark = faults_enter(faults, "retries");
    for (size_t i = 0; i < retries->n_on; i++) {
        if (retries->on[i] != SKEIN__RETRIES__ON__ConnectFailure) {
            size_t item = faults_enter_item(faults, "on", i);
            fault_add(faults, "must be ConnectFailure in a TcpRoute");
            faults_leave(faults, item);
        }
    }
    check_absent(faults, "statuses", retries->n_statuses != 0, why);
    check_absent(faults, "nonIdempotent", retries->non_idempotent, why);
    check_absent(faults, "perTry", retries->per_try != NULL, why);
    check_absent(faults, "backoff", retries->backoff != NULL, "in a TcpRoute");
    faults_leave(faults, mark);
}

void check_alpn(struct faults *faults, char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t item = faults_enter_item(faults, "alpn", i);
        size_t len = 0;
        while (names[i][len] > ' ' && names[i][len] <= '~') {
            len++;
        }
        if (len == 0 || len > ALPN_BYTES_MAX || names[i][len] != '\0') {
            fault_add(faults, "must be 1 to %d visible ASCII characters", ALPN_BYTES_MAX);
        } else if (strcmp(names[i], "acme-tls/1") == 0) {
            fault_add(faults, "is reserved for ACME challenges");
        }
        faults_leave(faults, item);
    }
}

static void check_tcp_termination(struct faults *faults, const Skein__RouteTls *tls)
{
    bool reencrypt = tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt;
    if (tls->has_termination && !reencrypt &&
        tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Edge) {
        fault_field(faults, "termination",
                    "must be Edge or Reencrypt in a TcpRoute; without tls, the bytes pass through");
    }
    const char *why = "unless termination is Reencrypt";
    check_absent(faults, "destinationCa", !reencrypt && tls->destination_ca != NULL, why);
    check_absent(faults, "serverName", !reencrypt && tls->server_name != NULL, why);
    check_absent(faults, "verify", !reencrypt && tls->has_verify, why);
    if (reencrypt && tls->verify == SKEIN__ROUTE_TLS__VERIFY__Full && tls->server_name == NULL) {
        fault_field(faults, "serverName", "is missing; a TcpRoute needs it to verify endpoints");
    }
    check_pem(faults, "destinationCa", tls->destination_ca, "CERTIFICATE");
    check_server_name(faults, "serverName", tls->server_name);
}

static void check_tcp_tls(struct faults *faults, const Skein__RouteTls *tls)
{
    if (tls == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "tls");
    if (tls->certificate == NULL) {
        fault_field(faults, "certificate",
                    "is missing; expected the name of a Certificate of this namespace");
    }
    check_name(faults, "certificate", tls->certificate, NAME_LONG_MAX_BYTES);
    check_tcp_termination(faults, tls);
    check_absent(faults, "insecure", tls->has_insecure, "in a TcpRoute; use nonTls");
    check_absent(faults, "redirectStatus", tls->has_redirect_status, "in a TcpRoute");
    check_absent(faults, "redirectPort", tls->has_redirect_port, "in a TcpRoute");
    check_absent(faults, "offloaded", tls->has_offloaded, "in a TcpRoute");
    check_absent(faults, "http2", tls->has_http2, "in a TcpRoute; use alpn");
    check_absent(faults, "http3", tls->has_http3, "in a TcpRoute");
    check_absent(faults, "connectionGroup", tls->connection_group != NULL, "in a TcpRoute");
    check_absent(faults, "clusterCa", tls->has_cluster_ca,
                 "in a TcpRoute; name a Certificate with spec.request instead");
    check_absent(faults, "acme", tls->has_acme,
                 "in a TcpRoute, which has no host; name a Certificate with spec.request");
    check_absent(faults, "onDemand", tls->on_demand != NULL, "in a TcpRoute, which has no host");
    bool custom = tls->profile == SKEIN__TLS_PROFILE__Custom;
    const char *why = "unless profile is Custom";
    check_absent(faults, "minVersion", !custom && tls->min_version != NULL, why);
    check_absent(faults, "ciphers", !custom && tls->n_ciphers != 0, why);
    check_absent(faults, "ciphersuites", !custom && tls->n_ciphersuites != 0, why);
    check_absent(faults, "groups", !custom && tls->n_groups != 0, why);
    check_client_auth(faults, tls->client_auth);
    check_alpn(faults, tls->alpn, tls->n_alpn);
    faults_leave(faults, mark);
}

static bool is_same_name(const char *a, const char *b, const char *unset)
{
    return strcmp(a != NULL ? a : unset, b != NULL ? b : unset) == 0;
}

static void check_tcp_non_tls(struct faults *faults, const Skein__TcpRouteSpec *spec,
                              const Skein__Metadata *metadata)
{
    const Skein__BackendReference *to = spec->non_tls;
    check_absent(faults, "nonTls", to != NULL && spec->tls == NULL, "without tls");
    check_non_tls(faults, to);
    if (to == NULL || spec->tls == NULL || spec->tls->client_auth == NULL ||
        spec->tls->client_auth->policy != SKEIN__CLIENT_AUTH__POLICY__Required) {
        return;
    }
    const char *own = metadata != NULL && metadata->namespace_ != NULL ? metadata->namespace_ : "";
    for (size_t i = 0; i < spec->n_to; i++) {
        if (is_same_name(to->backend, spec->to[i]->backend, "") &&
            is_same_name(to->namespace_, spec->to[i]->namespace_, own)) {
            fault_field(faults, "nonTls",
                        "names a Backend of spec.to, so clients could bypass the certificate that "
                        "tls.clientAuth requires");
            return;
        }
    }
}

void check_client_ports(struct faults *faults, const Skein__BackendSpec *spec)
{
    static const char why[] =
        "with clientPorts, because any client can choose a closed port; use healthCheck";
    const Skein__PortRange *ports = spec->client_ports;
    if (ports == NULL) {
        return;
    }
    if (!ports->has_first || !ports->has_last) {
        fault_field(faults, "clientPorts", "needs both ends, as in {first: 30000, last: 32767}");
    } else if (ports->last < ports->first) {
        fault_field(faults, "clientPorts.last", "must not be below first (%u)", ports->first);
    }
    check_absent(faults, "passiveCheck", spec->passive_check != NULL, why);
    check_absent(faults, "wafOnly", spec->waf_only, "with clientPorts");
    for (size_t i = 0; i < spec->n_endpoints; i++) {
        const char *address = spec->endpoints[i]->address;
        if (address != NULL && address[0] != '_' && strchr(address, ':') == NULL) {
            fault_field(faults, "endpoints",
                        "with clientPorts, each address names the port for health checks, as in "
                        "%.80s:10256",
                        address);
            break;
        }
    }
}

void check_port_route(struct faults *faults, const Skein__TcpRouteSpec *spec)
{
    if (!spec->has_port) {
        fault_field(faults, "port", "is missing; expected a number from 1 to 65535");
    } else if (spec->has_end_port && spec->end_port < spec->port) {
        fault_field(faults, "endPort", "must not be below port (%u)", spec->port);
    } else if (spec->has_end_port && spec->end_port - spec->port >= PORT_RANGE_MAX) {
        fault_field(faults, "endPort", "a route may have at most %d ports", PORT_RANGE_MAX);
    }
    check_targets(faults, spec->to, spec->n_to, false);
    check_listen_addresses(faults, spec->addresses, spec->n_addresses);
    check_cidrs(faults, "allowFrom", spec->allow_from, spec->n_allow_from);
    check_cidrs(faults, "denyFrom", spec->deny_from, spec->n_deny_from);
}

void validate_tcp_route(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__TcpRouteSpec empty = SKEIN__TCP_ROUTE_SPEC__INIT;
    const Skein__TcpRouteSpec *spec = ((const Skein__TcpRoute *)(const void *)message)->spec;
    if (spec == NULL) {
        spec = &empty;
    }
    size_t mark = faults_enter(faults, "spec");
    check_port_route(faults, spec);
    check_tcp_tls(faults, spec->tls);
    check_tcp_non_tls(faults, spec, ((const Skein__TcpRoute *)(const void *)message)->metadata);
    check_tcp_timeouts(faults, spec->timeouts, spec->tls != NULL);
    check_cidrs(faults, "allowPeers", spec->allow_peers, spec->n_allow_peers);
    check_cidrs(faults, "denyPeers", spec->deny_peers, spec->n_deny_peers);
    check_tcp_rate_limits(faults, spec);
    check_tcp_retries(faults, spec->retries);
    faults_leave(faults, mark);
}
