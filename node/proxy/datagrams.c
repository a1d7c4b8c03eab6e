/*
 * Opens the UDP port between nodes, publishes the members, and dispatches envelopes by kind.
 */
#include "node/proxy/datagrams.h"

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
}

const char *proxy_hop_udp_problem(const struct proxy *proxy)
{
    return proxy->hub->problem;
}

/* ---- members ---- */

struct ping_mail {
    struct worker_callback callback;
    struct worker *worker;
};

static void on_ping_mail(struct worker_mail *message)
{
    struct ping_mail *mail = CONTAINER_OF(message, struct ping_mail, callback.mail);
    if (!mail->worker->stopping) {
        datagram_hop_ping_absent(mail->worker);
    }
    mem_free(mail);
}

/* Pinging ahead lets the first datagram for a dead member get its stateless reset. */
static void ping_absent_members(struct proxy *proxy)
{
    struct datagram_nodes *nodes = proxy->hub->nodes;
    bool is_needed = false;
    for (size_t i = 0; nodes != NULL && i < nodes->count; i++) {
        const struct datagram_node *node = &nodes->items[i];
        is_needed |= !node->is_running && datagram_nodes_by_tag(nodes, node->tag) == node &&
                     !datagram_node_is_gone(node, time_mono_ms());
    }
    if (!is_needed || !proxy->running || proxy->is_handed_over || proxy->hub->group == NULL) {
        return;
    }
    struct ping_mail *mail = mem_new(sizeof(*mail));
    *mail = (struct ping_mail){{{.kind = WORKER_MAIL_CALLBACK}, on_ping_mail}, proxy->workers[0]};
    if (!worker_send_mt(mail->worker, &mail->callback.mail)) {
        mem_free(mail);
    }
}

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
    ping_absent_members(proxy);
}

void proxy_datagrams_tick(struct proxy *proxy)
{
    update_ports(proxy, true);
    ping_absent_members(proxy);
}
