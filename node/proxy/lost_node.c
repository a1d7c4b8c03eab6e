/*
 * Ends the connections with a lost node. Requests fail or are retried as if it had closed them.
 */
#include "node/proxy/lost_node.h"

#include "node/base/mem.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/upstream/upstream.h"
#include "node/proxy/worker/proxy_int.h"

#include <errno.h>

struct lost_node_mail {
    struct worker_mail mail;
    struct addr addr;
    bool inbound;
};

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
static void abort_upstreams(struct worker *worker, const struct addr *node)
{
    struct upstream **found = mem_array(counter_read(&worker->stats.upstreams) + 1, sizeof(*found));
    size_t count = 0;
    for (struct upstream *up = worker->upstreams; up != NULL; up = up->next) {
        if (up->mux == NULL && addr_compare(&up->endpoint->addr, node) == 0) {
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
        addr_compare(&tcp->endpoint->addr, &lost->addr) == 0) {
        if (tcp->state == TCP_CONNECTING) {
            tcp_connect_failed(tcp, LOST_CONNECT, ETIMEDOUT);
        } else {
            tcp->reset = true;
            tcp_end(tcp, EXCHANGE_END_ENDPOINT);
        }
    } else if (lost->inbound && tcp->here && comes_from(tcp->client.fd, &lost->addr)) {
        tcp->reset = true;
        tcp_end(tcp, EXCHANGE_END_CLIENT);
    }
}

void lost_node_on_mail(struct worker *worker, struct worker_mail *message)
{
    struct lost_node_mail *lost = CONTAINER_OF(message, struct lost_node_mail, mail);
    worker_online(worker);
    abort_upstreams(worker, &lost->addr);
    for (struct tcp *tcp = worker->tcps, *next = NULL; tcp != NULL; tcp = next) {
        next = tcp->next;
        abort_tcp(tcp, lost);
    }
    struct client_conn *next = NULL;
    for (struct client_conn *conn = worker->clients; lost->inbound && conn != NULL; conn = next) {
        struct client *client = client_of_conn(conn);
        next = conn->next;
        if (client != NULL && client->over && comes_from(client->sock.fd, &lost->addr)) {
            io_reset_on_close(client->sock.fd);
            client_lost(client);
        }
    }
    mem_free(lost);
}

void proxy_abort_node(struct proxy *proxy, const struct addr *data_addr, bool inbound)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct lost_node_mail *lost = mem_new(sizeof(*lost));
        lost->mail.kind = WORKER_MAIL_NODE_LOST;
        lost->addr = *data_addr;
        lost->inbound = inbound;
        if (!worker_send_mt(proxy->workers[i], &lost->mail)) {
            mem_free(lost); /* the worker has stopped */
        }
    }
}
