/*
 * Opens the UDP port between nodes, publishes the members, and dispatches envelopes by kind.
 */
#include "node/proxy/thread.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/quic/quic_ingress.h"
#include "node/proxy/quic/quic_ports.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/datagram_hub.h"
#include "node/proxy/udp/datagram_nodes.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/worker/datagram_group.h"

static void on_envelope(struct worker *worker, const struct envelope *envelope)
{
    switch (envelope->kind) {
    case ENVELOPE_QUIC_OPEN:
    case ENVELOPE_QUIC:
    case ENVELOPE_QUIC_RESPONSE:
        quic_ingress_envelope(worker, envelope);
        break;
    case ENVELOPE_UDP:
        udp_receive_relayed(worker, envelope);
        break;
    case ENVELOPE_UDP_RESPONSE:
        udp_deliver_response(worker, envelope);
        break;
    case ENVELOPE_PING: /* datagram_hop.c handles these two */
    case ENVELOPE_PONG:
        break;
    }
}

void datagrams_init(struct proxy *proxy)
{
    datagram_hub_init(proxy, on_envelope);
}

void datagrams_deinit(struct proxy *proxy)
{
    if (proxy->hub != NULL) {
        quic_ports_deinit(proxy);
        datagram_hub_deinit(proxy);
    }
}

/* ---- ports ---- */

static bool serves_http3(const struct proxy *proxy)
{
    const struct settings *settings = proxy->settings;
    return settings->defaults.http3 && quic_library_version() != NULL;
}

void proxy_set_hop_udp_port(struct proxy *proxy, uint16_t port)
{
    struct datagram_hub *hub = proxy->hub;
    ASSERT(!proxy->running && proxy->hop_keys != NULL);
    hub->listen = proxy->listen_addrs[proxy->listen_count - 1];
    hub->advertise = proxy->hop_addr;
    if (port != 0) {
        addr_set_port(&hub->listen, port);
        addr_set_port(&hub->advertise, port);
    }
}

static void open_hop_port(struct proxy *proxy)
{
    struct datagram_hub *hub = proxy->hub;
    const struct datagram_group_config config = {.addr = hub->listen,
                                                 .on_datagram = datagram_hop_receive};
    struct err_info err = {0};
    char text[ADDR_TEXT_MAX];
    if (datagram_group_open(proxy, &config, &hub->group, &err) == RC_OK) {
        MEM_FREE(hub->problem);
        log_info("listening", "protocol=cluster-udp address=%s", addr_format(&hub->listen, text));
    } else if (hub->problem == NULL || strcmp(hub->problem, err.text) != 0) {
        mem_free(hub->problem);
        hub->problem = mem_strdup(err.text);
        log_warn("cannot exchange datagrams with other nodes; free the port or set "
                 "listen.clusterUdpPort",
                 "reason=\"%s\"", err.text);
    }
    hub->is_port_failed = hub->group == NULL;
}

static void on_probe_mail(struct worker *worker, UNUSED const void *arg)
{
    if (!worker->stopping) {
        datagram_hop_probe(worker);
    }
}

/* Pinging ahead finds a firewall before traffic needs the port, and lets the first datagram for a
 * dead member get its stateless reset. */
static void probe_members(struct proxy *proxy)
{
    if (proxy->hub->is_probing && proxy->hub->nodes != NULL && proxy->running) {
        (void)worker_call_mt(proxy->workers[0], on_probe_mail, NULL, 0);
    }
}

/* A replaced process no longer reads the port, so it would get no pongs. */
static void update_probing(struct proxy *proxy)
{
    struct datagram_hub *hub = proxy->hub;
    bool is_needed = hub->group != NULL && !proxy->is_handed_over &&
                     (serves_http3(proxy) || udp_has_ports(proxy));
    if (is_needed == hub->is_probing) {
        return;
    }
    struct datagram_nodes *nodes = hub->nodes;
    for (size_t i = 0; is_needed && nodes != NULL && i < nodes->count; i++) {
        datagram_node_forget(&nodes->items[i]);
    }
    hub->is_probing = is_needed;
    probe_members(proxy);
}

/* The port between nodes stays closed until a feature needs it, because other software on the
 * machine may use its number. */
static void update_ports(struct proxy *proxy, bool retry)
{
    const struct datagram_hub *hub = proxy->hub;
    if (proxy->draining) {
        return;
    }
    bool http3 = serves_http3(proxy);
    if (hub->group == NULL && hub->listen.sa.sa_family != AF_UNSPEC &&
        (hub->problem != NULL ? retry : http3 || proxy->udp_ports != NULL)) {
        open_hop_port(proxy);
    }
    quic_ports_update(proxy, http3, retry);
}

void proxy_update_datagram_ports(struct proxy *proxy)
{
    update_ports(proxy, false);
    update_probing(proxy);
}

const char *proxy_hop_udp_problem(const struct proxy *proxy)
{
    return proxy->hub->problem;
}

/* ---- members ---- */

static void release_nodes(struct qsbr_node *node)
{
    mem_free(CONTAINER_OF(node, struct datagram_nodes, retired));
}

void proxy_set_members(struct proxy *proxy, const struct proxy_member *members, size_t count)
{
    struct datagram_hub *hub = proxy->hub;
    struct datagram_nodes *old = hub->nodes;
    struct datagram_nodes *nodes = datagram_nodes_new(old, members, count);
    if (nodes == NULL) {
        return;
    }
    hub->nodes = nodes;
    if (old != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, release_nodes);
    }
    for (size_t i = 0; i < count && hub->has_peers_since_ms == 0; i++) {
        hub->has_peers_since_ms = members[i].is_running ? time_mono_ms() : 0;
    }
    probe_members(proxy);
}

void proxy_datagrams_tick(struct proxy *proxy)
{
    update_ports(proxy, true);
    update_probing(proxy);
    probe_members(proxy);
}

bool proxy_next_unreachable(const struct proxy *proxy, size_t *cursor, const char **ret_name,
                            struct addr *ret_addr)
{
    const struct datagram_nodes *nodes = proxy->hub->is_probing ? proxy->hub->nodes : NULL;
    while (nodes != NULL && *cursor < nodes->count) {
        const struct datagram_node *node = &nodes->items[(*cursor)++];
        if (node->is_running && node->udp_addr.sa.sa_family != AF_UNSPEC &&
            datagram_node_reach(node) == REACH_NONE) {
            *ret_name = node->name;
            *ret_addr = node->udp_addr;
            return true;
        }
    }
    return false;
}
