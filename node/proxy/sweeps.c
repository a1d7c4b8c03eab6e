/*
 * Tasks that visit all connections of a worker, whatever their protocol.
 */
#include "node/base/mem.h"
#include "node/proxy/api/proxy_relays.h"
#include "node/proxy/client/client.h"
#include "node/proxy/client/client_conn.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/io/silence.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/quic/quic.h"
#include "node/proxy/tcp/greet.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/park.h"
#include "node/proxy/tcp/peers.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/thread.h"
#include "node/proxy/upstream/mux.h"
#include "node/proxy/upstream/upstream.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/successor.h"

#include <errno.h>
#include <stdlib.h>

/*
 * Resets TCP connections and tunnels. Requests fail or are retried as if the endpoint had reset
 * them.
 */

static void abort_upstream(struct upstream *up)
{
    if (up->state == UPSTREAM_CLOSED) {
        return;
    }
    enum lost lost = up->sock.connecting ? LOST_CONNECT : LOST_RESET;
    io_reset_on_close(up->sock.fd);
    if (up->mux != NULL) {
        mux_abort(up->mux, lost, "the endpoint is down");
    } else {
        upstream_lose(up, lost);
    }
}

/* A retry can open and close other connections, so the list is copied. Closed connections stay in
 * memory until the end of the event. */
static void abort_upstreams(struct worker *worker, const struct endpoint *endpoint)
{
    struct upstream **found = mem_array(counter_read(&worker->stats.upstreams) + 1, sizeof(*found));
    size_t count = 0;
    for (struct upstream *up = worker->upstreams; up != NULL; up = up->next) {
        if (up->endpoint == endpoint) {
            found[count++] = up;
        }
    }
    for (size_t i = 0; i < count; i++) {
        abort_upstream(found[i]);
    }
    mem_free(found);
}

void endpoint_down_abort(struct worker *worker, struct endpoint *endpoint)
{
    worker_online(worker);
    upstream_flush(worker, endpoint);
    if (endpoint_load(endpoint) == 0) {
        return;
    }
    abort_upstreams(worker, endpoint);
    for (struct tcp *tcp = worker->tcps, *next = NULL; tcp != NULL; tcp = next) {
        next = tcp->next;
        if (tcp->endpoint == endpoint && tcp->state == TCP_CONNECTING) {
            tcp_connect_failed(tcp, LOST_CONNECT, ECONNABORTED);
        } else if (tcp->endpoint == endpoint && tcp->state != TCP_DELIVERING) {
            tcp->reset = true;
            tcp_end(tcp, EXCHANGE_END_PROXY);
        }
    }
}

/*
 * Ends the connections with a lost node. Requests fail or are retried as if it had closed them.
 */

struct lost_node_mail {
    struct addr addr;
    bool inbound;
    bool only_silent;
};

static bool is_lost(int fd, const struct lost_node_mail *lost)
{
    return !lost->only_silent || io_probe_silence(fd);
}

static bool comes_from(int fd, const struct addr *node)
{
    struct addr peer;
    if (!io_peer_addr(fd, &peer)) {
        return false;
    }
    addr_set_port(&peer, addr_port(node));
    return addr_compare(&peer, node) == 0;
}

/* A retry can close other connections, so the list is copied. Closed connections stay in memory
 * until the end of the event. */
static void abort_hops(struct worker *worker, const struct lost_node_mail *lost)
{
    struct upstream **found = mem_array(counter_read(&worker->stats.upstreams) + 1, sizeof(*found));
    size_t count = 0;
    for (struct upstream *up = worker->upstreams; up != NULL; up = up->next) {
        if (up->mux == NULL && addr_compare(&up->endpoint->addr, &lost->addr) == 0 &&
            is_lost(up->sock.fd, lost)) {
            found[count++] = up;
        }
    }
    for (size_t i = 0; i < count; i++) {
        upstream_abort(found[i]);
    }
    mem_free(found);
}

static void abort_tcp(struct tcp *tcp, const struct lost_node_mail *lost)
{
    if (tcp->forwarded && tcp->endpoint != NULL &&
        addr_compare(&tcp->endpoint->addr, &lost->addr) == 0 && is_lost(tcp->upstream.fd, lost)) {
        if (tcp->state == TCP_CONNECTING) {
            tcp_connect_failed(tcp, LOST_CONNECT, ETIMEDOUT);
        } else if (tcp->state != TCP_DELIVERING) {
            tcp->reset = true;
            tcp_end(tcp, EXCHANGE_END_ENDPOINT);
        }
    } else if (lost->inbound && tcp->here && comes_from(tcp->client.fd, &lost->addr) &&
               is_lost(tcp->client.fd, lost)) {
        tcp->reset = true;
        tcp_end(tcp, EXCHANGE_END_CLIENT);
    }
}

static void lost_node_on_mail(struct worker *worker, const void *arg)
{
    const struct lost_node_mail *lost = arg;
    worker_online(worker);
    abort_hops(worker, lost);
    for (struct tcp *tcp = worker->tcps, *next = NULL; tcp != NULL; tcp = next) {
        next = tcp->next;
        abort_tcp(tcp, lost);
    }
    struct client_conn *next = NULL;
    for (struct client_conn *conn = worker->clients; lost->inbound && conn != NULL; conn = next) {
        struct client *client = client_of_conn(conn);
        next = conn->next;
        if (client != NULL && client->over && comes_from(client->sock.fd, &lost->addr) &&
            is_lost(client->sock.fd, lost)) {
            io_reset_on_close(client->sock.fd);
            client_lost(client);
        }
    }
}

void proxy_abort_node(struct proxy *proxy, const struct addr *data_addr, bool inbound)
{
    const struct lost_node_mail lost = {*data_addr, inbound, false};
    workers_call_mt(proxy, lost_node_on_mail, &lost, sizeof(lost));
}

void proxy_abort_silent(struct proxy *proxy, const struct addr *data_addr, bool inbound)
{
    const struct lost_node_mail lost = {*data_addr, inbound, true};
    workers_call_mt(proxy, lost_node_on_mail, &lost, sizeof(lost));
}

/* Busy connections stay open, because the address may return. */
static void lost_source_on_mail(struct worker *worker, const void *source)
{
    worker_online(worker);
    for (struct upstream *up = worker->upstreams, *next = NULL; up != NULL; up = next) {
        struct addr local;
        next = up->next;
        if ((up->mux == NULL && up->state != UPSTREAM_IDLE) ||
            !io_local_addr(up->sock.fd, &local)) {
            continue;
        }
        addr_set_port(&local, 0);
        if (addr_compare(&local, source) != 0) {
            continue;
        }
        if (up->mux != NULL) {
            mux_retire(up->mux);
        } else {
            upstream_close(up);
        }
    }
}

void proxy_retire_source(struct proxy *proxy, const struct addr *source)
{
    workers_call_mt(proxy, lost_source_on_mail, source, sizeof(*source));
}

/*
 * Drains the client connections that other nodes relay; see proxy_relays.h.
 */

struct relays_mail {
    bool is_changed;
    size_t count;
    struct proxy_relay relays[];
};

static int compare_relay(const void *ip, const void *relay)
{
    return addr_compare(ip, &((const struct proxy_relay *)relay)->ip);
}

static enum relay_drain drain_of(const struct relays_mail *mail, struct addr node)
{
    addr_set_port(&node, 0);
    const struct proxy_relay *relay =
        bsearch(&node, mail->relays + 1, mail->count - 1, sizeof(*relay), compare_relay);
    return relay != NULL ? relay->drain : mail->relays[0].drain;
}

/* The node that opened a pooled connection closes it too. The address of a relaying node costs a
 * system call, so a connection that is not affected is looked up once for each list. */
static void drain_if_relayed(struct client *client, const struct relays_mail *mail)
{
    struct addr node;
    bool is_due = mail->is_changed || !client->relay_checked || client->relay_drains;
    if (client->over && !client->noted && is_due && io_peer_addr(client->sock.fd, &node)) {
        enum relay_drain drain = drain_of(mail, node);
        client->relay_checked = true;
        if (drain != RELAY_DRAIN_NONE) {
            client_drain_relayed(client, drain == RELAY_DRAIN_IDLE);
        }
    }
}

static void relays_on_mail(struct worker *worker, const void *arg)
{
    worker_online(worker);
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        struct client *client = client_of_conn(conn);
        const struct addr *node = quic_relaying_node(conn);
        next = conn->next;
        if (client != NULL) {
            drain_if_relayed(client, arg);
        } else if (node != NULL && drain_of(arg, *node) >= RELAY_DRAIN_QUIC) {
            conn->ops->drain(conn, false);
        }
    }
}

void proxy_drain_relayed(struct proxy *proxy, const struct proxy_relay *relays, size_t count,
                         bool is_changed)
{
    size_t size = sizeof(struct relays_mail) + count * sizeof(*relays);
    struct relays_mail *mail = mem_new(size);
    mail->is_changed = is_changed;
    mail->count = count;
    memcpy(mail->relays, relays, count * sizeof(*relays));
    workers_call_mt(proxy, relays_on_mail, mail, size);
    mem_free(mail);
}

/*
 * Connections do not count references to their acceptor, so a closed port is released by a search.
 */

void listener_slot_open(struct worker *worker, struct listener_slot *slot)
{
    acceptor_start(&slot->acceptor, worker);
    if (worker->draining) {
        acceptor_abandon(&slot->acceptor);
    }
}

static bool reads_header_alike(const struct client *client, enum proxy_greeting before,
                               enum proxy_greeting now)
{
    const struct worker *worker = client->sock.worker;
    struct addr peer;
    if (!io_peer_addr(client->sock.fd, &peer)) {
        return false;
    }
    peer = addr_unmapped(&peer);
    return peer_sends_header(worker, before, &peer) == peer_sends_header(worker, now, &peer);
}

struct greeting_mail {
    const struct listener_port *port; /* only compared, because it may have been freed */
};

static void greeting_on_mail(struct worker *worker, const void *arg)
{
    const struct greeting_mail *mail = arg;
    worker_online(worker);
    struct listener_port *port = worker->proxy->listener_ports;
    while (port != NULL && port != mail->port) {
        port = port->next;
    }
    if (port == NULL) {
        return;
    }
    struct acceptor *acceptor = &port->slots[worker->io.idx].acceptor;
    enum proxy_greeting before = acceptor->greeting;
    acceptor->greeting = port->greeting;
    client_read_fresh(worker);
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        const struct client *client = client_of_conn(conn);
        next = conn->next;
        if (conn->acceptor != acceptor) {
            continue;
        }
        if (client != NULL ? !reads_header_alike(client, before, acceptor->greeting)
                           : peer_sends_header(worker, acceptor->greeting, &conn->addr)) {
            conn->ops->drain(conn, true);
        }
    }
}

void proxy_listener_set_greeting(struct listener_port *port, enum proxy_greeting greeting)
{
    if (atomic_exchange(&port->greeting, greeting) != greeting) {
        const struct greeting_mail mail = {port};
        port->proxy->listeners_version++;
        workers_call_mt(port->proxy, greeting_on_mail, &mail, sizeof(mail));
    }
}

/* Closing an idle connection can lose a request, so a client that may stay gets one more. */
static void drain_slot(struct worker *worker, const struct listener_slot *slot)
{
    worker_online(worker);
    client_read_fresh(worker);
    for (struct client_conn *conn = worker->clients, *next = NULL; conn != NULL; conn = next) {
        struct client *client = client_of_conn(conn);
        next = conn->next;
        if (conn->acceptor != &slot->acceptor) {
            continue;
        }
        if (client != NULL && successor_of_socket(&slot->acceptor, client->sock.fd) != NULL) {
            client_drain_relayed(client, false);
        } else {
            conn->ops->drain(conn, true);
        }
    }
}

void listener_slot_close(struct worker *worker, struct listener_slot *slot)
{
    /* Closing the socket resets the clients that are connecting. */
    enum { LAST_HANDSHAKES_MS = 500 };
    if (slot->port->accepts_queued) {
        slot->close_ms = worker_now(worker) + LAST_HANDSHAKES_MS;
    } else if (listener_port_has_socket(slot->port)) {
        acceptor_abandon(&slot->acceptor);
    }
    if (counter_read(&slot->acceptor.open) != 0) {
        drain_slot(worker, slot);
    }
    slot->next = worker->closed_slots;
    worker->closed_slots = slot;
}

static bool is_in_use(const struct worker *worker, const struct acceptor *acceptor)
{
    bool used = counter_read(&acceptor->open) != 0;
    for (const struct tcp *at = worker->tcps; at != NULL && !used; at = at->next) {
        used = at->acceptor == acceptor;
    }
    for (const struct hello *at = worker->hellos; at != NULL && !used; at = at->next) {
        used = at->acceptor == acceptor;
    }
    for (const struct greet *at = worker->greets; at != NULL && !used; at = at->next) {
        used = at->acceptor == acceptor;
    }
    for (const struct parked *at = worker->parked; at != NULL && !used; at = at->next) {
        used = at->acceptor == acceptor;
    }
    return used;
}

/* A range closes thousands of ports together, which is too many for a search each. */
static void add_used_ports(const struct worker *worker, struct port_set *ports)
{
    for (const struct tcp *at = worker->tcps; at != NULL; at = at->next) {
        port_set_add(ports, at->acceptor->port);
    }
    for (const struct greet *at = worker->greets; at != NULL; at = at->next) {
        port_set_add(ports, at->acceptor->port);
    }
    for (const struct parked *at = worker->parked; at != NULL; at = at->next) {
        port_set_add(ports, at->acceptor->port);
    }
}

void listener_slots_release(struct worker *worker)
{
    worker_settle(worker); /* deferred tasks may refer to an acceptor */
    if (worker->closed_slots == NULL) {
        return;
    }
    for (struct listener_slot *slot = worker->closed_slots; slot != NULL; slot = slot->next) {
        if (slot->close_ms != 0 && worker_now(worker) >= slot->close_ms) {
            acceptor_close(&slot->acceptor);
            worker_settle(worker);
            slot->close_ms = 0;
            if (slot->acceptor.tcp == NULL) {
                drain_slot(worker, slot); /* the clients that it has accepted meanwhile */
            }
        }
    }
    struct port_set used = {0};
    add_used_ports(worker, &used);
    for (struct listener_slot **link = &worker->closed_slots; *link != NULL;) {
        struct listener_slot *slot = *link;
        bool may_be_used = slot->acceptor.tcp == NULL || port_set_has(&used, slot->acceptor.port);
        if (slot->close_ms != 0 || (may_be_used && is_in_use(worker, &slot->acceptor))) {
            link = &slot->next;
        } else {
            *link = slot->next;
            slot->acceptor.is_released = true;
            slot->port->holders--;
        }
    }
}

/*
 * A stream is a TCP connection, a tunnel, or a response whose body is still being sent.
 */

void streams_survey(struct worker *worker)
{
    if (!worker->parting) {
        return;
    }
    uint64_t oldest_ms = worker->tcps != NULL ? worker->tcps->accepted_ms : UINT64_MAX;
    for (const struct client_conn *conn = worker->clients; conn != NULL; conn = conn->next) {
        uint64_t since_ms = conn->ops->oldest_response_ms(conn);
        oldest_ms = MIN(oldest_ms, since_ms);
    }
    counter_set(&worker->stats.oldest_stream_ms, oldest_ms);
}

bool proxy_has_stream_since(const struct proxy *proxy, uint64_t since_ms)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        uint64_t oldest_ms = counter_read(&proxy->workers[i]->stats.oldest_stream_ms);
        if (oldest_ms != 0 && oldest_ms <= since_ms) {
            return true;
        }
    }
    return false;
}
