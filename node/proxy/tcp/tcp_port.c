/*
 * Keeps the route table and the sockets of each TCP port, and finds the route of a connection.
 */
#include "node/proxy/tcp/tcp_port.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/log/shake.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/tcp/greet.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/park.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/worker/proxy_int.h"

enum { KEY_PORT_SHIFT = 48 };

struct tcp_entry {
    struct tcp_rule *rule; /* a reference; NULL: the route is closed */
    struct addr *addrs;    /* NULL: those of listen.tcp */
    size_t addr_count;
    struct listener_port *socket; /* of its first address */
};

struct tcp_table {
    struct qsbr_node retired;
    size_t count;
    struct tcp_entry entries[];
};

/* Workers read the pages directly. They could accept a forwarded connection before they have read
 * the mail that opens its port, or after a drain has closed the port's sockets. */
struct tcp_port_page {
    struct tcp_port ports[TCP_PORTS_PER_PAGE];
};

/* Returns NULL if the port has never been used. */
static struct tcp_port *port_find(const struct proxy *proxy, uint16_t number)
{
    struct tcp_port_page *page = proxy->tcp_ports[number / TCP_PORTS_PER_PAGE];
    return page != NULL ? &page->ports[number % TCP_PORTS_PER_PAGE] : NULL;
}

/* ---- tables ---- */

static void table_free(struct qsbr_node *node)
{
    struct tcp_table *table = CONTAINER_OF(node, struct tcp_table, retired);
    for (size_t i = 0; i < table->count; i++) {
        tcp_rule_unref(table->entries[i].rule);
        mem_free(table->entries[i].addrs);
    }
    mem_free(table);
}

static bool table_has(const struct tcp_table *table, const struct route *route)
{
    for (size_t i = 0; table != NULL && i < table->count; i++) {
        if (table->entries[i].rule != NULL && table->entries[i].rule->route == route) {
            return true;
        }
    }
    return false;
}

struct tcp_mail {
    struct port_span ports;
    bool all; /* the ports were closed, and may have been opened again since */
};

/* Closes the connections of routes that have left the ports. */
static void tcp_port_mail(struct worker *worker, const void *arg)
{
    const struct tcp_mail *message = arg;
    worker_online(worker);
    if (message->all) {
        greet_cut(worker, &message->ports);
        park_cut(worker, &message->ports);
    }
    for (struct tcp *tcp = worker->tcps, *next = NULL; tcp != NULL; tcp = next) {
        next = tcp->next;
        if (tcp_ports_have(message->ports, tcp->acceptor) &&
            (message->all || !table_has(tcp->acceptor->tcp->table, tcp->rule->route))) {
            tcp_end(tcp, EXCHANGE_END_PROXY);
        }
    }
}

static void post_cut(struct proxy *proxy, struct port_span ports, bool all)
{
    const struct tcp_mail message = {ports, all};
    workers_call_mt(proxy, tcp_port_mail, &message, sizeof(message));
}

/* Returns whether a route has left the port. */
static bool table_replace(struct proxy *proxy, struct tcp_port *port, struct tcp_table *table)
{
    struct tcp_table *old = atomic_exchange(&port->table, table);
    if (old == NULL) {
        return false;
    }
    bool cut = false;
    for (size_t i = 0; i < old->count && !cut; i++) {
        cut = old->entries[i].rule != NULL && !table_has(table, old->entries[i].rule->route);
    }
    qsbr_defer(&proxy->catalog.qsbr, &old->retired, table_free);
    return cut;
}

struct addr *port_route_addrs(const struct proxy_tcp *route, uint16_t port)
{
    if (route->addr_count == 0) {
        return NULL;
    }
    struct addr *addrs = mem_dup(route->addrs, route->addr_count * sizeof(*addrs));
    for (size_t i = 0; i < route->addr_count; i++) {
        addr_set_port(&addrs[i], port);
    }
    return addrs;
}

/* ---- sockets ---- */

/* The sockets of a port while it changes. */
struct socket_change {
    struct proxy *proxy;
    struct tcp_port *port;
    uint16_t number;
    struct listener_port *added; /* bound, but not yet given to the workers */
};

static struct listener_port *find_socket(struct listener_port *list, const struct addr *addr)
{
    while (list != NULL && addr_compare(&list->config.addr, addr) != 0) {
        list = list->next;
    }
    return list;
}

static struct listener_port *find_bound(const struct socket_change *change, const struct addr *addr)
{
    struct listener_port *found = find_socket(change->port->sockets, addr);
    return found != NULL ? found : find_socket(change->added, addr);
}

static int bind_once(struct socket_change *change, const struct addr *addr,
                     const struct proxy_tcp *tcp, struct err_info *err)
{
    if (find_bound(change, addr) != NULL) {
        return RC_OK;
    }
    struct listener_port *socket = NULL;
    const struct tcp_binding binding = {
        .addr = *addr,
        .where = tcp->addr_count != 0 ? IO_BIND_ANYWHERE : IO_BIND_LOCAL,
        .is_overlapped = listener_ports_overlap(change->port->sockets, addr) ||
                         listener_ports_overlap(change->added, addr),
        .is_of_range = port_span_is_range(tcp->ports),
    };
    int rc = listener_port_bind(change->proxy, change->port, &binding, &socket, err);
    if (rc == RC_OK) {
        socket->next = change->added;
        change->added = socket;
    }
    return rc;
}

static struct addr address_at(const struct socket_change *change, const struct proxy_tcp *tcp,
                              size_t idx)
{
    struct addr addr = tcp->addr_count != 0 ? tcp->addrs[idx] : change->proxy->tcp_addrs[idx];
    addr_set_port(&addr, change->number);
    return addr;
}

static struct shake_counts *range_handshakes(struct proxy *proxy, size_t worker)
{
    if (proxy->range_tls == NULL) {
        proxy->range_tls = mem_array(proxy->worker_count, sizeof(*proxy->range_tls));
        for (size_t i = 0; i < proxy->worker_count; i++) {
            proxy->range_tls[i] = (struct acceptor){
                .text = "ranges", .shakes = mem_lines(sizeof(struct shake_counts))};
        }
    }
    return proxy->range_tls[worker].shakes;
}

static void count_handshakes(struct listener_port *socket)
{
    for (size_t i = 0; i < socket->proxy->worker_count; i++) {
        struct acceptor *acceptor = &socket->slots[i].acceptor;
        if (acceptor->shakes == NULL) {
            acceptor->shakes = socket->is_of_range ? range_handshakes(socket->proxy, i)
                                                   : mem_lines(sizeof(struct shake_counts));
        }
    }
}

/* *rule: the route's rule for all ports of the call. The first port compiles it. */
static int entry_init(struct tcp_entry *entry, struct socket_change *change,
                      const struct proxy_tcp *tcp, struct tcp_rule **rule, struct err_info *err)
{
    struct proxy *proxy = change->proxy;
    bool named = tcp->addr_count != 0;
    entry->addrs = port_route_addrs(tcp, change->number);
    entry->addr_count = tcp->addr_count;
    if (tcp->closed) {
        return RC_OK;
    }
    if (proxy->tcp_count == 0) {
        return err_set(err, RC_UNSUPPORTED, "this node serves no TCP routes (listen.tcp is empty)");
    }
    int rc = *rule != NULL ? RC_OK : tcp_rule_new(&proxy->catalog, tcp, rule, err);
    size_t count = rc != RC_OK ? 0 : named ? tcp->addr_count : proxy->tcp_count;
    for (size_t i = 0; i < count; i++) {
        struct addr addr = address_at(change, tcp, i);
        struct err_info later = {0};
        int bound = bind_once(change, &addr, tcp, rc == RC_OK ? err : &later);
        rc = rc != RC_OK ? rc : bound;
    }
    for (size_t i = 0; i < count && (named || rc == RC_OK); i++) {
        struct addr addr = address_at(change, tcp, i);
        struct listener_port *socket = find_bound(change, &addr);
        if (socket == NULL) {
            continue;
        }
        socket->wanted = true;
        entry->socket = entry->socket != NULL ? entry->socket : socket;
        if (tcp->tls != NULL) {
            count_handshakes(socket);
        }
    }
    if (entry->socket != NULL) {
        entry->rule = *rule;
        tcp_rule_ref(*rule);
    }
    return rc;
}

/* Starts the added sockets that are wanted and returns them. Discards the others. */
static struct listener_port *start_sockets(struct socket_change *change)
{
    struct listener_port *started = NULL;
    while (change->added != NULL) {
        struct listener_port *socket = change->added;
        change->added = socket->next;
        if (socket->wanted) {
            socket->next = started;
            started = socket;
            listener_port_start(socket);
        } else {
            listener_port_discard(socket);
        }
    }
    return started;
}

static void commit_sockets(struct socket_change *change)
{
    struct listener_port *kept = start_sockets(change);
    struct listener_port *unwanted = NULL;
    struct listener_port *next = NULL;
    for (struct listener_port *at = change->port->sockets; at != NULL; at = next) {
        struct listener_port **list = at->wanted ? &kept : &unwanted;
        next = at->next;
        at->next = *list;
        *list = at;
    }
    for (struct listener_port *at = unwanted; at != NULL; at = next) {
        next = at->next;
        /* Between a wildcard and a specific address, queued clients may still have a route. */
        at->accepts_queued = listener_ports_overlap(kept, &at->config.addr);
        change->port->had_overlap |= at->accepts_queued;
        proxy_listener_close(at);
    }
    change->port->sockets = kept;
}

static struct socket_change begin_change(struct proxy *proxy, uint16_t number)
{
    if (port_find(proxy, number) == NULL) {
        proxy->tcp_ports[number / TCP_PORTS_PER_PAGE] = mem_new(sizeof(struct tcp_port_page));
    }
    struct tcp_port *port = port_find(proxy, number);
    for (struct listener_port *at = port->sockets; at != NULL; at = at->next) {
        at->wanted = false;
    }
    return (struct socket_change){.proxy = proxy, .port = port, .number = number};
}

/* ---- ports ---- */

void port_note_error(struct proxy_tcp_result *result, uint16_t port, int rc,
                     const struct err_info *err)
{
    proxy_tcp_note_error(result, port, rc == RC_FULL ? RC_BUSY : rc, err);
    if (rc == RC_FULL && result != NULL && strstr(result->err.text, err->text) == NULL) {
        size_t len = strlen(result->err.text);
        (void)snprintf(result->err.text + len, sizeof(result->err.text) - len, "; %s", err->text);
    }
}

/* One call of tcp_port_set. */
struct tcp_update {
    const struct proxy_tcp *routes;
    struct tcp_rule **rules; /* by route */
    size_t count;
    bool has_lost_route;
};

static int set_port(struct proxy *proxy, uint16_t number, struct tcp_update *update,
                    struct err_info *err)
{
    struct socket_change change = begin_change(proxy, number);
    struct tcp_table *table = mem_new(sizeof(*table) + update->count * sizeof(struct tcp_entry));
    int rc = RC_OK;
    bool any = false;
    for (const struct proxy_tcp *at = update->routes; at != NULL; at = at->next) {
        struct tcp_entry *entry = &table->entries[table->count];
        int own = entry_init(entry, &change, at, &update->rules[table->count++], err);
        port_note_error(at->result, number, own, err);
        rc = own != RC_OK ? own : rc;
        any = any || entry->rule != NULL;
    }
    if (!any && rc != RC_OK) {
        (void)start_sockets(&change); /* none is wanted */
        table_free(&table->retired);
        return rc;
    }
    update->has_lost_route |= table_replace(proxy, change.port, table);
    commit_sockets(&change);
    return RC_OK;
}

/* Returns whether the port had a route. */
static bool remove_port(struct proxy *proxy, uint16_t number)
{
    if (port_find(proxy, number) == NULL) {
        return false;
    }
    struct socket_change change = begin_change(proxy, number);
    bool had_route = table_replace(proxy, change.port, NULL);
    commit_sockets(&change);
    return had_route;
}

int tcp_port_set(struct proxy *proxy, struct port_span ports, const struct proxy_tcp *tcp,
                 struct err_info *err)
{
    struct tcp_update update = {.routes = tcp};
    for (const struct proxy_tcp *at = tcp; at != NULL; at = at->next) {
        update.count++;
    }
    update.rules = mem_array(update.count, sizeof(struct tcp_rule *));
    if (port_span_is_range(ports)) {
        range_budget_refresh(&proxy->ranges);
    }
    int rc = RC_OK;
    bool is_any_open = false;
    for (uint32_t number = ports.first; number <= ports.last; number++) {
        rc = set_port(proxy, (uint16_t)number, &update, err);
        is_any_open |= rc == RC_OK;
        if (rc != RC_OK && port_span_is_range(ports)) {
            update.has_lost_route |= remove_port(proxy, (uint16_t)number);
        }
    }
    if (update.has_lost_route) {
        post_cut(proxy, ports, false);
    }
    for (size_t i = 0; i < update.count; i++) {
        tcp_rule_unref(update.rules[i]);
    }
    mem_free(update.rules);
    return is_any_open ? RC_OK : rc;
}

void tcp_port_remove(struct proxy *proxy, struct port_span ports)
{
    bool had_route = false;
    /* Downward, because the keeper finds the newest sockets first. */
    for (int number = ports.last; number >= ports.first; number--) {
        had_route |= remove_port(proxy, (uint16_t)number);
    }
    if (had_route) {
        post_cut(proxy, ports, true);
    }
}

void tcp_ports_deinit(struct proxy *proxy)
{
    for (size_t i = 0; i < ARRAY_LEN(proxy->tcp_ports); i++) {
        struct tcp_port_page *page = atomic_exchange(&proxy->tcp_ports[i], NULL);
        for (size_t j = 0; page != NULL && j < TCP_PORTS_PER_PAGE; j++) {
            struct tcp_table *table = page->ports[j].table;
            if (table != NULL) {
                table_free(&table->retired);
            }
            for (struct listener_port *at = page->ports[j].sockets; at != NULL; at = at->next) {
                at->next_closed = proxy->closed_ports;
                proxy->closed_ports = at;
            }
        }
        mem_free(page);
    }
    for (size_t i = 0; proxy->range_tls != NULL && i < proxy->worker_count; i++) {
        mem_free(proxy->range_tls[i].shakes);
    }
    MEM_FREE(proxy->range_tls);
}

const struct acceptor **tcp_ports_add_tls(const struct proxy *proxy, const struct acceptor **all,
                                          size_t *addresses)
{
    size_t workers = proxy->worker_count;
    for (size_t i = 0; i < ARRAY_LEN(proxy->tcp_ports); i++) {
        const struct tcp_port_page *page = proxy->tcp_ports[i];
        for (size_t j = 0; page != NULL && j < TCP_PORTS_PER_PAGE; j++) {
            for (struct listener_port *at = page->ports[j].sockets; at != NULL; at = at->next) {
                if (at->slots[0].acceptor.shakes == NULL || at->is_of_range) {
                    continue;
                }
                all = mem_grow(all, (*addresses + 1) * workers, sizeof(*all));
                for (size_t k = 0; k < workers; k++) {
                    all[*addresses * workers + k] = &at->slots[k].acceptor;
                }
                (*addresses)++;
            }
        }
    }
    if (proxy->range_tls != NULL) {
        all = mem_grow(all, (*addresses + 1) * workers, sizeof(*all));
        for (size_t k = 0; k < workers; k++) {
            all[*addresses * workers + k] = &proxy->range_tls[k];
        }
        (*addresses)++;
    }
    return all;
}

/* ---- on a worker ---- */

struct tcp_rule *tcp_port_rule(const struct tcp_port *port, int fd)
{
    const struct tcp_table *table = port->table;
    struct addr local;
    if (LIKELY(table != NULL && table->count == 1 && table->entries[0].addrs == NULL)) {
        return table->entries[0].rule;
    }
    if (table == NULL || !io_local_addr(fd, &local)) {
        return NULL;
    }
    local = addr_unmapped(&local);
    struct tcp_rule *wildcard = NULL;
    for (size_t i = 0; i < table->count; i++) {
        const struct tcp_entry *entry = &table->entries[i];
        wildcard = entry->addrs == NULL ? entry->rule : wildcard;
        for (size_t j = 0; j < entry->addr_count; j++) {
            if (addr_compare(&entry->addrs[j], &local) == 0) {
                return entry->rule;
            }
            wildcard = addrs_overlap(&entry->addrs[j], &local) ? entry->rule : wildcard;
        }
    }
    return wildcard;
}

uint64_t tcp_port_key(uint16_t number, const struct tcp_rule *rule)
{
    return (uint64_t)number << KEY_PORT_SHIFT | rule->route->identity >> (64 - KEY_PORT_SHIFT);
}

uint16_t tcp_port_of_key(uint64_t key)
{
    return (uint16_t)(key >> KEY_PORT_SHIFT);
}

struct tcp_rule *tcp_port_find(struct worker *worker, uint64_t key, uint16_t number,
                               struct acceptor **ret_acceptor)
{
    number = key != 0 ? tcp_port_of_key(key) : number;
    const struct tcp_port *port = port_find(worker->proxy, number);
    const struct tcp_table *table = port != NULL ? port->table : NULL;
    for (size_t i = 0; table != NULL && i < table->count; i++) {
        const struct tcp_entry *entry = &table->entries[i];
        if (entry->rule != NULL &&
            (key != 0 ? tcp_port_key(number, entry->rule) == key : entry->addrs == NULL)) {
            *ret_acceptor = &entry->socket->slots[worker->io.idx].acceptor;
            return entry->rule;
        }
    }
    return NULL;
}
