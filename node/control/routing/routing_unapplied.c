/*
 * Reports the errors that the last attempts to apply the configuration have left.
 */
#include "node/control/routing/routing_unapplied.h"

#include "node/control/module/findings.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_share.h"
#include "node/proxy/api/proxy_datagrams.h"

static void add_port(struct findings *findings, const char *kind, const char *id, const char *what,
                     const char *error)
{
    const struct problem_finding finding = {
        .code = PROBLEM_PortUnavailable, .kind = kind, .subject = id};
    if (error != NULL) {
        findings_add(findings, &finding, "%s is not open: %s", what, error);
    }
}

void routing_unapplied_problems(struct routing *routing, struct findings *findings)
{
    const struct tcp_route *route = routing->tcp.may_have_trouble ? routing->tcp.routes : NULL;
    routing->tcp.may_have_trouble = false;
    for (; route != NULL; route = route->hh.next) {
        if (route->admitted && route->trouble != NULL) {
            routing->tcp.may_have_trouble = true;
            add_port(findings, route->object->kind->name, route->object->id, "a port",
                     route->trouble);
        }
    }
    for (const struct route_table *at = routing->tables.by_name; at != NULL; at = at->hh.next) {
        if (at->address_count != 0) { /* otherwise the object is wrong, or not for this node */
            add_port(findings, "Listener", at->name, "a port", at->error);
            add_port(findings, "Listener", at->name, "the port for HTTP/3",
                     proxy_quic_problem(routing->proxy, at->id));
        }
    }
    add_port(findings, "Settings", "default", "the port for HTTP/3",
             proxy_quic_problem(routing->proxy, PROXY_TABLE_DEFAULT));
    add_port(findings, "Settings", "default", "listen.clusterUdpPort",
             proxy_hop_udp_problem(routing->proxy));
    if (routing->share != NULL && routing->share->alarm) {
        const struct problem_finding finding = {
            .code = PROBLEM_HealthChecksDegraded, .kind = "Cluster", .subject = "healthChecks"};
        findings_add(findings, &finding, "too few nodes can be trusted to check some endpoints");
    }
    if (routing->certs.is_policy_stale) {
        const struct problem_finding finding = {
            .code = PROBLEM_SettingsNotApplied, .kind = "Settings", .subject = "default"};
        findings_add(findings, &finding, "%s", routing->certs.policy_warning);
    }
}
