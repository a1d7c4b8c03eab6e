/*
 * Keeps the rules and the sockets of each UDP port, and finds the rule of a datagram.
 */
#include "node/proxy/udp/udp_flow.h"

#include "node/base/crash_subject.h"
#include "node/base/mem.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/tcp/tcp_port.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/worker/datagram_group.h"
#include "node/proxy/worker/proxy_int.h"

enum { PORTS_PER_PAGE = 256 };

struct udp_entry {
    struct udp_rule *rule; /* NULL: the route is closed */
    struct addr *addrs;    /* NULL: those of listen.tcp */
    size_t addr_count;
};

struct udp_rule_table {
    struct qsbr_node retired;
    size_t count;
    struct udp_entry entries[];
};

struct udp_socket {
    struct udp_socket *next;
    struct datagram_group *group;
    bool is_new; /* both are scratch of proxy_udp_set */
    bool is_wanted;
};

struct udp_port {
    _Atomic(struct udp_rule_table *) table; /* NULL: the port is closed */
    struct udp_socket *sockets;
};

struct udp_ports {
    _Atomic(struct udp_port *) pages[(UINT16_MAX + 1) / PORTS_PER_PAGE];
    struct udp_node node;
    size_t open_count; /* ports with a table; only the control thread uses it */
};

/* ---- finding ---- */

struct udp_node *udp_node_of(const struct proxy *proxy)
{
    struct udp_ports *ports = proxy->udp_ports;
    return ports != NULL ? &ports->node : NULL;
}

/* Returns NULL if the port has never been used. */
static struct udp_port *port_find(const struct proxy *proxy, uint16_t number)
{
    struct udp_ports *ports = proxy->udp_ports;
    struct udp_port *page = ports != NULL ? ports->pages[number / PORTS_PER_PAGE] : NULL;
    return page != NULL ? &page[number % PORTS_PER_PAGE] : NULL;
}

static const struct udp_rule_table *table_of(const struct proxy *proxy, uint16_t number)
{
    const struct udp_port *port = port_find(proxy, number);
    return port != NULL ? port->table : NULL;
}

struct udp_rule *udp_rule_at(const struct proxy *proxy, const struct addr *local)
{
    const struct udp_rule_table *table = table_of(proxy, addr_port(local));
    struct udp_rule *wildcard = NULL;
    for (size_t i = 0; table != NULL && i < table->count; i++) {
        const struct udp_entry *entry = &table->entries[i];
        wildcard = entry->addrs == NULL ? entry->rule : wildcard;
        for (size_t j = 0; entry->addrs != NULL && j < entry->addr_count; j++) {
            if (addr_compare(&entry->addrs[j], local) == 0) {
                return entry->rule;
            }
            wildcard = addrs_overlap(&entry->addrs[j], local) ? entry->rule : wildcard;
        }
    }
    return wildcard;
}

struct udp_rule *udp_rule_by_key(const struct proxy *proxy, uint64_t key)
{
    const struct udp_rule_table *table = table_of(proxy, tcp_port_of_key(key));
    for (size_t i = 0; table != NULL && i < table->count; i++) {
        if (table->entries[i].rule != NULL && table->entries[i].rule->key == key) {
            return table->entries[i].rule;
        }
    }
    return NULL;
}

/* ---- rules ---- */

void udp_rule_unref(struct udp_rule *rule)
{
    if (rule == NULL || !refcnt_put(&rule->refs)) {
        return;
    }
    if (refcnt_put(&rule->route->refs)) {
        mem_free(rule->route);
    }
    tcp_rule_unref(rule->base);
    mem_free(rule);
}

/* Returns a reference to the state that the route has on one of these ports, or to a new one. */
static struct udp_route *route_use(struct proxy *proxy, struct port_span ports,
                                   const struct udp_rule *rule)
{
    for (uint32_t number = ports.first; number <= ports.last; number++) {
        const struct udp_rule *previous =
            udp_rule_by_key(proxy, tcp_port_key((uint16_t)number, rule->base));
        if (previous != NULL && previous->base->route == rule->base->route) {
            refcnt_get(&previous->route->refs);
            return previous->route;
        }
    }
    struct udp_route *route =
        mem_lines(sizeof(*route) + proxy->worker_count * sizeof(struct udp_share));
    const char *name = udp_route_name(rule->base->route);
    uint8_t tenant = (uint8_t)hash_sip64(0, 0, name, strcspn(name, "/"));
    refcnt_init(&route->refs);
    for (size_t i = 0; i < proxy->worker_count; i++) {
        route->shares[i] = (struct udp_share){.tenant = tenant};
    }
    return route;
}

/* The result has no key, and is the model for rule_for_port. */
static int rule_new(struct proxy *proxy, const struct proxy_tcp *from, struct udp_rule **ret_rule,
                    struct err_info *err)
{
    struct tcp_rule *base = NULL;
    int rc = port_rule_new(&proxy->catalog, "udp", from, &base, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct udp_rule *rule = mem_new(sizeof(*rule));
    refcnt_init(&rule->refs);
    rule->base = base;
    rule->crash_subject =
        crash_subject(udp_route_identity(proxy_route_identity(from->route, false)), CRASH_SERVING);
    rule->route = route_use(proxy, from->ports, rule);
    rule->config = from->udp;
    rule->config.idle_ms = from->udp.idle_ms != 0 ? from->udp.idle_ms : PROXY_UDP_IDLE_MS;
    rule->config.flows = from->udp.flows != 0 ? from->udp.flows : PROXY_UDP_FLOWS;
    if (from->udp.flows_per_client != 0) {
        rule->limiter = policy_limiter(&proxy->catalog);
        char *id = mem_printf("flows %s", from->route);
        limit_init(&rule->per_client, limit_id(rule->limiter, id, strlen(id)), 0, 0, 0,
                   from->udp.flows_per_client);
        rule->per_client.tenant = limit_tenant(rule->limiter, from->route);
        mem_free(id);
    }
    *ret_rule = rule;
    return RC_OK;
}

static struct udp_rule *rule_for_port(const struct udp_rule *model, uint16_t number)
{
    struct udp_rule *rule = mem_dup(model, sizeof(*model));
    refcnt_init(&rule->refs);
    refcnt_get(&rule->route->refs);
    tcp_rule_ref(rule->base);
    rule->key = tcp_port_key(number, rule->base);
    return rule;
}

/* ---- tables ---- */

static void table_free(struct qsbr_node *node)
{
    struct udp_rule_table *table = CONTAINER_OF(node, struct udp_rule_table, retired);
    for (size_t i = 0; i < table->count; i++) {
        udp_rule_unref(table->entries[i].rule);
        mem_free(table->entries[i].addrs);
    }
    mem_free(table);
}

static void on_review_mail(struct worker *worker, const void *ports)
{
    udp_flows_review(worker, *(const struct port_span *)ports);
}

static void table_replace(struct proxy *proxy, uint16_t number, struct udp_rule_table *table)
{
    struct udp_rule_table *old = atomic_exchange(&port_find(proxy, number)->table, table);
    if (old == NULL) {
        return;
    }
    qsbr_defer(&proxy->catalog.qsbr, &old->retired, table_free);
}

/* ---- sockets ---- */

static struct udp_socket *find_socket(const struct udp_port *port, const struct addr *addr)
{
    struct udp_socket *at = port->sockets;
    while (at != NULL && addr_compare(datagram_group_addr(at->group), addr) != 0) {
        at = at->next;
    }
    return at;
}

static int bind_once(struct proxy *proxy, const struct addr *addr, const struct proxy_tcp *from,
                     struct err_info *err)
{
    struct udp_port *port = port_find(proxy, addr_port(addr));
    if (find_socket(port, addr) != NULL) {
        return RC_OK;
    }
    const struct datagram_group_config config = {.addr = *addr,
                                                 .where = from->addr_count != 0 ? IO_BIND_ANYWHERE
                                                                                : IO_BIND_LOCAL,
                                                 .is_of_range = port_span_is_range(from->ports),
                                                 .on_datagram = udp_receive};
    struct datagram_group *group = NULL;
    int rc = datagram_group_open(proxy, &config, &group, err);
    if (rc == RC_OK) {
        struct udp_socket *added = mem_new(sizeof(*added));
        *added = (struct udp_socket){.next = port->sockets, .group = group, .is_new = true};
        port->sockets = added;
    }
    return rc;
}

/* Closes the sockets that are not wanted, or with `only_new` those that this change has opened. */
static void sweep_sockets(struct udp_port *port, bool only_new)
{
    for (struct udp_socket **link = &port->sockets; *link != NULL;) {
        struct udp_socket *at = *link;
        if (!at->is_wanted && (at->is_new || !only_new)) {
            *link = at->next;
            datagram_group_close(at->group);
            mem_free(at);
        } else {
            at->is_new = at->is_wanted = false;
            link = &at->next;
        }
    }
}

static struct addr address_at(const struct proxy *proxy, uint16_t number,
                              const struct proxy_tcp *from, size_t idx)
{
    struct addr addr = from->addr_count != 0 ? from->addrs[idx] : proxy->tcp_addrs[idx];
    addr_set_port(&addr, number);
    return addr;
}

/* *model: the route's rule for all ports of the call. The first port compiles it. */
static int entry_init(struct udp_entry *entry, struct proxy *proxy, uint16_t number,
                      const struct proxy_tcp *from, struct udp_rule **model, struct err_info *err)
{
    bool is_named = from->addr_count != 0;
    entry->addrs = port_route_addrs(from, number);
    entry->addr_count = from->addr_count;
    if (from->closed) {
        return RC_OK;
    }
    if (proxy->tcp_count == 0) {
        return err_set(err, RC_UNSUPPORTED, "this node serves no UDP routes (listen.tcp is empty)");
    }
    int rc = *model != NULL ? RC_OK : rule_new(proxy, from, model, err);
    size_t count = rc != RC_OK ? 0 : is_named ? from->addr_count : proxy->tcp_count;
    for (size_t i = 0; i < count; i++) {
        const struct addr addr = address_at(proxy, number, from, i);
        struct err_info later = {0};
        int bound = bind_once(proxy, &addr, from, rc == RC_OK ? err : &later);
        rc = rc != RC_OK ? rc : bound;
    }
    bool has_socket = false;
    for (size_t i = 0; i < count && (is_named || rc == RC_OK); i++) {
        const struct addr addr = address_at(proxy, number, from, i);
        struct udp_socket *bound = find_socket(port_find(proxy, number), &addr);
        if (bound != NULL) {
            bound->is_wanted = has_socket = true;
        }
    }
    if (has_socket) {
        entry->rule = rule_for_port(*model, number);
    }
    return rc;
}

/* ---- ports ---- */

/* A flow's socket takes an ephemeral port for itself, whatever its endpoint. */
static uint32_t node_flows_max(const struct proxy *proxy)
{
    return (port_span_size(proxy->ranges.ephemeral) - proxy->ranges.udp.ephemeral) * 3 / 4;
}

static struct udp_ports *ports_of(const struct proxy *proxy)
{
    return proxy->udp_ports;
}

bool udp_has_ports(const struct proxy *proxy)
{
    return ports_of(proxy) != NULL && ports_of(proxy)->open_count != 0;
}

static struct udp_port *port_use(struct proxy *proxy, uint16_t number)
{
    struct udp_ports *ports = proxy->udp_ports;
    if (ports == NULL) {
        ports = mem_new(sizeof(*ports));
        ports->node.flows_max = node_flows_max(proxy);
        proxy->udp_ports = ports;
    }
    if (port_find(proxy, number) == NULL) {
        ports->pages[number / PORTS_PER_PAGE] = mem_array(PORTS_PER_PAGE, sizeof(struct udp_port));
    }
    return port_find(proxy, number);
}

static int set_port(struct proxy *proxy, uint16_t port, const struct proxy_tcp *routes,
                    struct udp_rule **models, size_t count, struct err_info *err)
{
    struct udp_port *state = port_use(proxy, port);
    struct udp_rule_table *table = mem_new(sizeof(*table) + count * sizeof(struct udp_entry));
    int rc = RC_OK;
    bool has_rule = false;
    for (const struct proxy_tcp *at = routes; at != NULL; at = at->next) {
        struct udp_entry *entry = &table->entries[table->count];
        int own = entry_init(entry, proxy, port, at, &models[table->count++], err);
        port_note_error(at->result, port, own, err);
        rc = own != RC_OK ? own : rc;
        has_rule = has_rule || entry->rule != NULL;
    }
    rc = has_rule ? RC_OK : rc;
    if (rc == RC_OK) {
        ports_of(proxy)->open_count += state->table == NULL;
        table_replace(proxy, port, table);
    } else {
        table_free(&table->retired);
    }
    sweep_sockets(state, rc != RC_OK);
    return rc;
}

static void remove_port(struct proxy *proxy, uint16_t port)
{
    struct udp_port *state = port_find(proxy, port);
    if (state != NULL) {
        ports_of(proxy)->open_count -= state->table != NULL;
        table_replace(proxy, port, NULL);
        sweep_sockets(state, false);
    }
}

static void finish_change(struct proxy *proxy, struct port_span ports)
{
    if (ports_of(proxy) != NULL) {
        ports_of(proxy)->node.flows_max = node_flows_max(proxy);
        workers_call_mt(proxy, on_review_mail, &ports, sizeof(ports));
    }
    proxy_reclaim(proxy);
}

int proxy_udp_set(struct proxy *proxy, struct port_span ports, const struct proxy_tcp *routes,
                  struct err_info *err)
{
    size_t count = 0;
    for (const struct proxy_tcp *at = routes; at != NULL; at = at->next) {
        count++;
    }
    if (ports_of(proxy) == NULL || port_span_is_range(ports)) {
        range_budget_refresh(&proxy->ranges);
    }
    struct udp_rule **models = mem_array(count, sizeof(struct udp_rule *));
    int rc = RC_OK;
    bool is_any_open = false;
    for (uint32_t number = ports.first; number <= ports.last; number++) {
        rc = set_port(proxy, (uint16_t)number, routes, models, count, err);
        is_any_open |= rc == RC_OK;
        if (rc != RC_OK && port_span_is_range(ports)) {
            remove_port(proxy, (uint16_t)number);
        }
    }
    for (size_t i = 0; i < count; i++) {
        udp_rule_unref(models[i]);
    }
    mem_free(models);
    finish_change(proxy, ports);
    return is_any_open ? RC_OK : rc;
}

void proxy_udp_remove(struct proxy *proxy, struct port_span ports)
{
    for (int number = ports.last; number >= ports.first; number--) { /* as in tcp_port_remove */
        remove_port(proxy, (uint16_t)number);
    }
    finish_change(proxy, ports);
}

void udp_ports_deinit(struct proxy *proxy)
{
    struct udp_ports *ports = atomic_exchange(&proxy->udp_ports, NULL);
    for (size_t i = 0; ports != NULL && i < ARRAY_LEN(ports->pages); i++) {
        struct udp_port *page = ports->pages[i];
        for (size_t j = 0; page != NULL && j < PORTS_PER_PAGE; j++) {
            struct udp_rule_table *table = page[j].table;
            if (table != NULL) {
                table_free(&table->retired);
            }
            for (struct udp_socket *at = page[j].sockets, *next = NULL; at != NULL; at = next) {
                next = at->next;
                mem_free(at); /* datagram_groups_deinit closes its group */
            }
        }
        mem_free(page);
    }
    mem_free(ports);
}
