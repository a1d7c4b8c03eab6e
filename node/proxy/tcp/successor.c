/*
 * Chooses the successor of a Listener's port; see successor.h.
 */
#include "node/proxy/worker/successor.h"

#include "node/base/cidr.h"
#include "node/base/host_address.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/route/peer_filter.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/hello_plan.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/peers.h"
#include "node/proxy/worker/proxy_int.h"

static const struct listener_port *port_of(const struct acceptor *acceptor)
{
    struct acceptor *own = unconst(acceptor);
    return CONTAINER_OF(own, struct listener_slot, acceptor)->port;
}

bool successor_is_needed(const struct acceptor *acceptor)
{
    return acceptor->table != PROXY_TABLE_DEFAULT && port_of(acceptor)->is_retired;
}

/* `local` may be NULL, for any address. */
static bool has_specific_port(const struct acceptor *acceptor, const struct addr *local)
{
    const struct worker *worker = acceptor->worker;
    for (const struct listener_port *at = worker->proxy->listener_ports; at != NULL;
         at = at->next) {
        if (at->kind != LISTENER_PORT_HOP && !at->is_retired && !addr_is_any(&at->config.addr) &&
            addr_port(&at->config.addr) == acceptor->port &&
            &at->slots[worker->io.idx].acceptor != acceptor &&
            (local == NULL || addr_compare(&at->config.addr, local) == 0)) {
            return true;
        }
    }
    return false;
}

bool successor_may_narrow(const struct acceptor *acceptor)
{
    return !acceptor->hop && has_specific_port(acceptor, NULL);
}

/* After a PROXY header, `local` is the sender's claim, which must select no Listener. */
bool successor_has_narrowed(const struct acceptor *acceptor, const struct addr *peer,
                            const struct addr *local)
{
    const struct addr from = addr_unmapped(peer);
    const struct addr to = addr_unmapped(local);
    return !peer_sends_header(acceptor->worker, acceptor->greeting, &from) &&
           has_specific_port(acceptor, &to);
}

/* A specific address takes its clients from a wildcard. */
static struct listener_port *find_port(const struct proxy *proxy, const struct addr *local)
{
    struct listener_port *found = NULL;
    for (struct listener_port *at = proxy->listener_ports; at != NULL; at = at->next) {
        if (at->kind != LISTENER_PORT_HOP && !at->is_retired &&
            addrs_overlap(&at->config.addr, local) &&
            (found == NULL || !addr_is_any(&at->config.addr))) {
            found = at;
        }
    }
    return found;
}

static struct acceptor *find_builtin(struct worker *worker, const struct addr *local)
{
    for (size_t i = 0; i < worker->proxy->listen_count; i++) {
        if (!worker->acceptors[i].hop && addrs_overlap(&worker->proxy->listen_addrs[i], local)) {
            return &worker->acceptors[i];
        }
    }
    return NULL;
}

/* `local` is a wildcard if the exact address is unknown. Only the relaying node knows which address
 * a relayed client has reached, so such a connection has no successor. */
static struct acceptor *find(const struct acceptor *old, const struct addr *peer,
                             const struct addr *local)
{
    struct worker *worker = old->worker;
    if (old->hop) {
        return NULL;
    }
    struct listener_port *port = find_port(worker->proxy, local);
    struct acceptor *next =
        port != NULL ? &port->slots[worker->io.idx].acceptor : find_builtin(worker, local);
    if (next == NULL || next->tls != old->tls) {
        return NULL;
    }
    enum proxy_greeting greeting = next->greeting;
    if (port != NULL) {
        const struct peer_filter *filter = port->peers;
        if ((addr_is_any(local) && !addr_is_any(&port->config.addr)) ||
            (filter != NULL && !peer_filter_allows(filter, peer))) {
            return NULL;
        }
        greeting = port->greeting;
    }
    bool has_header = peer_sends_header(worker, old->greeting, peer);
    return has_header == peer_sends_header(worker, greeting, peer) ? next : NULL;
}

struct acceptor *successor_of_socket(const struct acceptor *acceptor, int fd)
{
    struct addr peer, local;
    if (!io_peer_addr(fd, &peer) || !io_local_addr(fd, &local)) {
        return NULL;
    }
    peer = addr_unmapped(&peer);
    local = addr_unmapped(&local);
    return find(acceptor, &peer, &local);
}

struct acceptor *successor_of_client(const struct acceptor *acceptor, const struct addr *peer,
                                     const struct addr *local, const char *server_name)
{
    const struct addr from = addr_unmapped(peer);
    const struct addr to = addr_unmapped(local);
    bool has_header = peer_sends_header(acceptor->worker, acceptor->greeting, &from);
    struct acceptor *next =
        find(acceptor, &from, has_header ? &port_of(acceptor)->config.addr : &to);
    if (next == NULL || server_name == NULL) {
        return next;
    }
    struct hello_plan plan;
    char text[ADDR_TEXT_MAX];
    const char *address = server_name[0] == '\0' ? host_address_format(&to, text) : "";
    (void)hello_find_plan(acceptor->worker, next->table, server_name, address, false, &plan);
    return plan.refusal == NULL && plan.passthrough == NULL ? next : NULL;
}
