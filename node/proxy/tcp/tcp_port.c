/*
 * Ports of TCP routes; see tcp_port.h.
 */
#include "node/proxy/tcp/tcp_port.h"

#include "node/base/mem.h"
#include "node/proxy/io/listen.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/tcp/greet.h"
#include "node/proxy/tcp/park.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/worker/proxy_int.h"

#include <unistd.h>
#include <utlist.h>

/* ---- rules ---- */

/* The port's own reference goes once no worker can be about to take another. */
static void rule_retire(struct qsbr_node *node)
{
    tcp_rule_unref(CONTAINER_OF(node, struct tcp_rule, retired));
}

/* ---- the registry ---- */

/* Workers read the registry directly. They could accept a forwarded connection before they have
 * read the mail that opens its port, or after a drain has closed the port's listeners. */
struct tcp_port_page {
    _Atomic(struct tcp_port *) ports[TCP_PORTS_PER_PAGE];
};

static struct tcp_port *port_find(struct proxy *proxy, uint16_t number)
{
    struct tcp_port_page *page = proxy->tcp_ports[number / TCP_PORTS_PER_PAGE];
    return page != NULL ? page->ports[number % TCP_PORTS_PER_PAGE] : NULL;
}

static void port_publish(struct proxy *proxy, uint16_t number, struct tcp_port *port)
{
    _Atomic(struct tcp_port_page *) *page = &proxy->tcp_ports[number / TCP_PORTS_PER_PAGE];
    if (*page == NULL) {
        *page = mem_new(sizeof(struct tcp_port_page));
    }
    (*page)->ports[number % TCP_PORTS_PER_PAGE] = port;
}

/* ---- ports ---- */

void tcp_port_ref(struct tcp_port *port)
{
    refcnt_get(&port->refs);
}

static void port_free(struct tcp_port *port)
{
    mem_free(port->addrs);
    mem_free(port->acceptors);
    mem_free(port->fds);
    mem_free(port);
}

static void port_release(struct qsbr_node *node)
{
    struct tcp_port *port = CONTAINER_OF(node, struct tcp_port, retired);
    DL_DELETE(port->proxy->tcp_closing, port);
    tcp_rule_unref(atomic_load_explicit(&port->rule, memory_order_relaxed));
    port_free(port);
}

void tcp_port_unref(struct tcp_port *port)
{
    if (port != NULL && refcnt_put(&port->refs)) {
        qsbr_post_mt(&port->proxy->catalog.qsbr, &port->retired, port_release);
    }
}

static void post(struct proxy *proxy, enum worker_mail_kind kind, struct tcp_port *port)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct tcp_mail *message = mem_new(sizeof(*message));
        message->mail.kind = kind;
        message->port = port;
        tcp_port_ref(port);
        if (!worker_send_mt(proxy->workers[i], &message->mail)) {
            tcp_port_unref(port);
            mem_free(message);
        }
    }
}

/* Its sockets may be open still, in the hands of the workers. */
static bool was_ours_just_now(const struct proxy *proxy, uint16_t number)
{
    const struct tcp_port *port;
    DL_FOREACH (proxy->tcp_closing, port) {
        if (port->port == number) {
            return true;
        }
    }
    return false;
}

/* One listening socket per worker and address; all or none. */
static int port_listen(struct proxy *proxy, struct tcp_port *port, struct err_info *err)
{
    int rc = RC_OK;
    bool probe = !was_ours_just_now(proxy, port->port);
    for (size_t i = 0; i < port->addr_count; i++) {
        port->addrs[i] = proxy->tcp_addrs[i];
        addr_set_port(&port->addrs[i], port->port);
    }
    for (size_t i = 0; rc == RC_OK && i < port->addr_count; i++) {
        struct addr *addr = &port->addrs[i];
        rc = probe && !inherited_has(proxy->inherited, addr)
                 ? io_listen_probe(addr, IO_BIND_LOCAL, err)
                 : RC_OK;
        for (size_t j = 0; rc == RC_OK && j < proxy->worker_count; j++) {
            struct acceptor *acceptor = &port->acceptors[j * port->addr_count + i];
            rc = proxy_listen(proxy, addr, IO_BIND_LOCAL, &acceptor->fd, err);
            port->fds[j * port->addr_count + i] = acceptor->fd;
        }
    }
    for (size_t i = 0; rc != RC_OK && i < port->addr_count * proxy->worker_count; i++) {
        if (port->acceptors[i].fd >= 0) {
            (void)close(port->acceptors[i].fd); /* listened for nobody yet */
            proxy_forget_addr(proxy, &port->addrs[i % port->addr_count]);
        }
    }
    return rc;
}

static int port_open(struct proxy *proxy, uint16_t number, struct tcp_rule *rule,
                     struct err_info *err)
{
    size_t count = proxy->tcp_count;
    struct tcp_port *port = mem_new(sizeof(*port));
    port->proxy = proxy;
    port->port = number;
    port->addr_count = count;
    port->addrs = mem_array(count, sizeof(*port->addrs));
    port->acceptors = mem_array(count * proxy->worker_count, sizeof(*port->acceptors));
    port->fds = mem_array(count * proxy->worker_count, sizeof(*port->fds));
    for (size_t i = 0; i < count * proxy->worker_count; i++) {
        port->acceptors[i].fd = -1;
        port->acceptors[i].tcp = port;
        port->acceptors[i].port = number;
    }
    int rc = port_listen(proxy, port, err);
    if (rc != RC_OK) {
        port_free(port);
        return rc;
    }
    for (size_t i = 0; i < count * proxy->worker_count; i++) {
        (void)addr_format(&port->addrs[i % count], port->acceptors[i].text);
    }
    refcnt_init(&port->refs);
    atomic_init(&port->rule, rule);
    port_publish(proxy, number, port);
    post(proxy, WORKER_MAIL_TCP_OPEN, port);
    return RC_OK;
}

static void port_swap(struct proxy *proxy, struct tcp_port *port, struct tcp_rule *rule)
{
    struct tcp_rule *old = atomic_exchange_explicit(&port->rule, rule, memory_order_seq_cst);
    bool other = old->route != rule->route;
    qsbr_defer(&proxy->catalog.qsbr, &old->retired, rule_retire);
    if (other) {
        post(proxy, WORKER_MAIL_TCP_CUT, port);
    }
}

int tcp_port_set(struct proxy *proxy, uint16_t port, const struct proxy_tcp *tcp,
                 struct err_info *err)
{
    if (proxy->tcp_count == 0) {
        return err_set(err, RC_UNSUPPORTED, "this node serves no TCP routes (listen.tcp is empty)");
    }
    if (proxy->draining) {
        return err_set(err, RC_BUSY, "this node is draining");
    }
    struct tcp_rule *rule = NULL;
    int rc = tcp_rule_new(&proxy->catalog, tcp, &rule, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct tcp_port *found = port_find(proxy, port);
    if (found != NULL) {
        port_swap(proxy, found, rule);
        return RC_OK;
    }
    rc = port_open(proxy, port, rule, err);
    if (rc != RC_OK) {
        tcp_rule_unref(rule);
    }
    return rc;
}

static void port_forget(struct proxy *proxy, struct tcp_port *port)
{
    DL_APPEND(proxy->tcp_closing, port);
    tcp_port_unref(port);
}

/* For good. */
static void port_stop(const struct proxy *proxy, const struct tcp_port *port)
{
    for (size_t i = 0; i < port->addr_count * proxy->worker_count; i++) {
        io_listen_shutdown(port->fds[i]);
    }
    for (size_t i = 0; i < port->addr_count; i++) {
        proxy_forget_addr(proxy, &port->addrs[i]);
    }
}

void tcp_port_remove(struct proxy *proxy, uint16_t port)
{
    struct tcp_port *found = port_find(proxy, port);
    if (found != NULL) {
        if (!proxy->draining) {
            port_stop(proxy, found); /* only this thread has them closed, so they are open */
        }
        port_publish(proxy, port, NULL); /* first, so that the mail closes every connection */
        post(proxy, WORKER_MAIL_TCP_CLOSE, found);
        port_forget(proxy, found);
    }
}

void tcp_ports_deinit(struct proxy *proxy)
{
    for (size_t i = 0; i < ARRAY_LEN(proxy->tcp_ports); i++) {
        struct tcp_port_page *page = atomic_exchange(&proxy->tcp_ports[i], NULL);
        for (size_t j = 0; page != NULL && j < TCP_PORTS_PER_PAGE; j++) {
            if (page->ports[j] != NULL) {
                port_forget(proxy, page->ports[j]);
            }
        }
        mem_free(page);
    }
}

/* ---- on the worker ---- */

static struct acceptor *acceptors_of(struct worker *worker, struct tcp_port *port)
{
    return &port->acceptors[worker->io.idx * port->addr_count];
}

struct acceptor *tcp_port_acceptor(struct worker *worker, uint16_t number)
{
    worker_online(worker);
    struct tcp_port *port = port_find(worker->proxy, number);
    return port != NULL ? acceptors_of(worker, port) : NULL;
}

static void worker_open_port(struct worker *worker, struct tcp_port *port)
{
    struct acceptor *acceptors = acceptors_of(worker, port);
    for (size_t i = 0; i < port->addr_count; i++) {
        tcp_port_ref(port); /* until the acceptor is closed */
        acceptor_start(&acceptors[i], worker);
        if (worker->draining) {
            acceptor_abandon(&acceptors[i]);
        }
    }
}

static void worker_close_port(struct worker *worker, struct tcp_port *port)
{
    struct acceptor *acceptors = acceptors_of(worker, port);
    for (size_t i = 0; i < port->addr_count; i++) {
        acceptor_abandon(&acceptors[i]);
    }
    greet_cut(worker, port);
    park_cut(worker, port);
    tcp_cut(worker, port, NULL);
}

void tcp_port_mail(struct worker *worker, struct tcp_mail *message)
{
    struct tcp_port *port = message->port;
    if (message->mail.kind == WORKER_MAIL_TCP_OPEN) {
        worker_open_port(worker, port);
    } else if (message->mail.kind == WORKER_MAIL_TCP_CLOSE) {
        worker_close_port(worker, port);
    } else {
        worker_online(worker);
        tcp_cut(worker, port, atomic_load_explicit(&port->rule, memory_order_seq_cst)->route);
    }
    tcp_port_unref(port);
    mem_free(message);
}
