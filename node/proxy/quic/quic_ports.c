/*
 * Opens, retries and closes the UDP ports of HTTPS listeners.
 */
#include "node/proxy/quic/quic_ports.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/quic/proxy_http3.h"
#include "node/proxy/quic/quic.h"
#include "node/proxy/quic/quic_ingress.h"
#include "node/proxy/quic/quic_tables.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/udp/datagram_hub.h"
#include "node/proxy/worker/datagram_group.h"

#include <utlist.h>

enum { LINGER_MS = 30000 }; /* after the last datagram of another process or node */

struct quic_port {
    struct quic_port *next;
    struct addr addr;
    struct datagram_group *group; /* NULL: it could not be opened */
    char *problem;
    bool is_wanted;
    _Atomic uint64_t used_ms; /* see quic_port_note_use; 0: never */
};

/* An HTTPS listener, and the port that receives its datagrams. */
struct quic_listener {
    struct quic_table table;
    const struct quic_port *port;
};

struct quic_ports {
    bool is_enabled;
    bool needs_retry; /* a port has failed to open, or waits to be closed */
    uint64_t listeners_version;
    struct quic_port *list;
    struct quic_listener *listeners;
    size_t listener_count;
};

static void port_release(void *ctx)
{
    struct quic_port *port = ctx;
    mem_free(port->problem);
    mem_free(port);
}

/* ---- opening ---- */

static void port_open(struct proxy *proxy, struct quic_port *port)
{
    const struct datagram_group_config config = {
        .addr = port->addr,
        .where = IO_BIND_ANYWHERE,
        .dont_fragment = true,
        .on_datagram = quic_ingress_datagram,
        .on_closed = port_release,
        .ctx = port,
    };
    struct err_info err = {0};
    char text[ADDR_TEXT_MAX];
    if (datagram_group_open(proxy, &config, &port->group, &err) == RC_OK) {
        MEM_FREE(port->problem);
        log_info("listening", "protocol=quic address=%s", addr_format(&port->addr, text));
    } else if (port->problem == NULL || strcmp(port->problem, err.text) != 0) {
        mem_free(port->problem);
        port->problem = mem_strdup(err.text);
        log_warn("a listener does not serve HTTP/3; retrying", "reason=\"%s\"", err.text);
    }
}

static void add_listener(struct proxy *proxy, const struct addr *addr, struct quic_table table)
{
    struct quic_ports *ports = proxy->hub->quic_ports;
    struct quic_port *port = ports->list;
    while (port != NULL && addr_compare(&port->addr, addr) != 0) {
        port = port->next;
    }
    if (port == NULL) {
        port = mem_new(sizeof(*port));
        port->addr = *addr;
        LL_PREPEND(ports->list, port);
    }
    if (!port->is_wanted && port->group == NULL) {
        port_open(proxy, port);
    }
    port->is_wanted = true;
    ports->listeners =
        mem_grow(ports->listeners, ports->listener_count + 1, sizeof(*ports->listeners));
    ports->listeners[ports->listener_count++] = (struct quic_listener){table, port};
}

static void add_listeners(struct proxy *proxy)
{
    const struct acceptor *own = proxy->workers[0]->acceptors;
    for (size_t i = 0; i < proxy->listen_count; i++) {
        if (own[i].tls) {
            add_listener(proxy, &proxy->listen_addrs[i],
                         (struct quic_table){PROXY_TABLE_DEFAULT, PROXY_GREETING_TRUSTED});
        }
    }
    for (const struct listener_port *at = proxy->listener_ports; at != NULL; at = at->next) {
        const struct proxy_listener *config = &at->config;
        if (!config->tls || at->greeting == PROXY_GREETING_ALWAYS) {
            continue;
        }
        const struct addr *addr = &config->addr;
        for (size_t i = 0; i < proxy->listen_count; i++) {
            if (own[i].tls && addrs_overlap(&proxy->listen_addrs[i], &config->addr)) {
                addr = &proxy->listen_addrs[i]; /* it shares that wildcard socket */
            }
        }
        add_listener(proxy, addr, (struct quic_table){config->table, at->greeting});
    }
}

const char *proxy_quic_problem(const struct proxy *proxy, uint64_t table)
{
    const struct quic_ports *ports = proxy->hub->quic_ports;
    for (size_t i = 0; ports != NULL && i < ports->listener_count; i++) {
        const struct quic_listener *listener = &ports->listeners[i];
        if (listener->table.table == table && listener->port->problem != NULL) {
            return listener->port->problem;
        }
    }
    return NULL;
}

static void publish_tables(struct proxy *proxy)
{
    const struct quic_ports *ports = proxy->hub->quic_ports;
    struct quic_table *tables = mem_array(ports->listener_count + 1, sizeof(*tables));
    size_t count = 0;
    for (size_t i = 0; i < ports->listener_count; i++) {
        if (proxy_quic_problem(proxy, ports->listeners[i].table.table) == NULL) {
            tables[count++] = ports->listeners[i].table;
        }
    }
    quic_tables_set(proxy, tables, count);
    mem_free(tables);
}

/* ---- closing ---- */

static void drain_connections(struct worker *worker, UNUSED const void *arg)
{
    if (!worker->stopping) {
        quic_drain_all(worker);
    }
}

static bool has_quic_connections(const struct proxy *proxy)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        if (quic_connection_count(proxy->workers[i]) != 0) {
            return true;
        }
    }
    return false;
}

static bool has_closing_listener(const struct proxy *proxy, const struct addr *addr)
{
    for (const struct listener_port *at = proxy->closed_ports; at != NULL; at = at->next_closed) {
        if (at->config.tls && at->holders != 0 && addrs_overlap(&at->config.addr, addr)) {
            return true;
        }
    }
    return false;
}

static bool is_port_in_use(const struct proxy *proxy, const struct quic_port *port)
{
    uint64_t used_ms = port->used_ms;
    if (used_ms != 0 && time_mono_ms() < used_ms + LINGER_MS) {
        return true;
    }
    return has_quic_connections(proxy) &&
           (!proxy->hub->quic_ports->is_enabled || has_closing_listener(proxy, &port->addr));
}

static void close_unused(struct proxy *proxy)
{
    struct quic_ports *ports = proxy->hub->quic_ports;
    ports->needs_retry = false;
    for (struct quic_port **link = &ports->list; *link != NULL;) {
        struct quic_port *port = *link;
        if (port->is_wanted || (port->group != NULL && is_port_in_use(proxy, port))) {
            ports->needs_retry |= !port->is_wanted || port->group == NULL;
            link = &port->next;
            continue;
        }
        *link = port->next;
        if (port->group == NULL) {
            port_release(port);
            continue;
        }
        char text[ADDR_TEXT_MAX];
        log_info("closed a QUIC port", "address=%s", addr_format(&port->addr, text));
        datagram_group_close(port->group); /* which frees the port later */
    }
}

void quic_ports_update(struct proxy *proxy, bool enabled, bool retry)
{
    struct quic_ports *ports = proxy->hub->quic_ports;
    if (ports == NULL && !enabled) {
        return;
    }
    if (ports == NULL) {
        ports = proxy->hub->quic_ports = mem_new(sizeof(*ports));
    }
    if (enabled == ports->is_enabled && proxy->listeners_version == ports->listeners_version &&
        !(retry && ports->needs_retry)) {
        return;
    }
    if (ports->is_enabled && !enabled) {
        workers_call_mt(proxy, drain_connections, NULL, 0);
    }
    ports->is_enabled = enabled;
    ports->listeners_version = proxy->listeners_version;
    ports->listener_count = 0;
    for (struct quic_port *port = ports->list; port != NULL; port = port->next) {
        port->is_wanted = false;
    }
    if (enabled) {
        add_listeners(proxy);
    }
    publish_tables(proxy);
    close_unused(proxy);
}

void quic_ports_deinit(struct proxy *proxy)
{
    struct quic_ports *ports = proxy->hub->quic_ports;
    if (ports == NULL) {
        return;
    }
    for (struct quic_port *port = ports->list, *next = NULL; port != NULL; port = next) {
        next = port->next;
        if (port->group == NULL) {
            port_release(port); /* datagram_groups_deinit frees the others */
        }
    }
    mem_free(ports->listeners);
    MEM_FREE(proxy->hub->quic_ports);
}

void quic_port_note_use(struct worker *worker, const struct addr *local)
{
    const struct datagram_group_config *group = datagram_group_find(worker, local);
    struct quic_port *port =
        group != NULL && group->on_datagram == quic_ingress_datagram ? group->ctx : NULL;
    /* All workers share the cache line, so it is written seldom. */
    if (port != NULL && worker_now(worker) >= port->used_ms + 1000) {
        port->used_ms = worker_now(worker);
    }
}

/* ---- Reports the QUIC library to the control plane ---- */

const char *proxy_http3_library(void)
{
    return quic_library_version();
}
