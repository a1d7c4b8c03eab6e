/*
 * Decides which Listener or TcpRoute gets a port, and opens and closes the ports of Listeners. The
 * older claim wins, whatever the order in which this node learned of the objects.
 */
#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/control/compile/compile.h"
#include "node/control/routing/routing_int.h"
#include "node/proxy/api/proxy_succession.h"
#include "proto/claims.h"

#include <errno.h>
#include <unistd.h>

static uint64_t claim_age(const struct object *object)
{
    return object != NULL ? claims_of(object).hlc[CLAIM_ON_TARGET] : UINT64_MAX;
}

static int compare_tables(const struct route_table *a, const struct route_table *b)
{
    uint64_t left = claim_age(a->object);
    uint64_t right = claim_age(b->object);
    if (left != right) {
        return left < right ? -1 : 1;
    }
    return strcmp(a->name, b->name);
}

static uint16_t setting_port(const struct routing *routing, const char *setting)
{
    for (size_t i = 0; i < routing->tcp.own_count; i++) {
        if (strcmp(routing->tcp.own[i].setting, setting) == 0) {
            return (uint16_t)routing->tcp.own[i].port;
        }
    }
    return 0;
}

static void add_address(struct route_table *table, const Skein__ListenerSpec *spec,
                        struct addr addr)
{
    addr_set_port(&addr, table->port);
    table->addresses[table->address_count++].config = (struct proxy_listener){
        .table = listener_extends_builtin(spec) ? PROXY_TABLE_DEFAULT : table->id,
        .addr = addr_unmapped(&addr),
        .tls = table_is_https(table),
        .greeting = proxy_greeting_of(spec->has_proxy_protocol, spec->proxy_protocol),
        .public_port = (uint16_t)spec->public_port,
    };
}

static bool kernel_has_ipv6(void)
{
    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno != EAFNOSUPPORT;
    }
    (void)close(fd);
    return true;
}

/* Adds the IPv6 address that reaches as far as the node's setting, unless that has one itself. */
static void add_ipv6(struct route_table *table, const Skein__ListenerSpec *spec,
                     const struct addr *own, size_t count)
{
    bool has_wildcard = false;
    bool has_loopback = false;
    for (size_t i = 0; i < count; i++) {
        if (own[i].sa.sa_family == AF_INET6) {
            return;
        }
        /* The addresses of listen.http can have different ports. */
        if (spec->has_port || addr_port(&own[i]) == table->port) {
            has_wildcard |= addr_is_any(&own[i]);
            has_loopback |= own[i].in4.sin_addr.s_addr == htonl(INADDR_LOOPBACK);
        }
    }
    table->lacks_ipv6 = (!has_wildcard && !has_loopback) || !kernel_has_ipv6();
    if (!table->lacks_ipv6) {
        add_address(
            table, spec,
            (struct addr){.in6 = {.sin6_family = AF_INET6,
                                  .sin6_addr = has_wildcard ? in6addr_any : in6addr_loopback}});
    }
}

/* Fills in the port and the addresses. Returns why there are none (mem_free), or NULL. */
static char *resolve(const struct routing *routing, struct route_table *table,
                     const Skein__ListenerSpec *spec)
{
    const char *builtin = table_is_https(table) ? "listen.https" : "listen.http";
    table->port = spec->has_port ? (uint16_t)spec->port : setting_port(routing, builtin);
    if (table->port == 0) {
        return mem_printf("spec.port is not set, and this node has no %s", builtin);
    }
    const char *own = routing_own_setting(&routing->tcp, table->port);
    /* A specific address of listen.tcp would take the connections of the node's own wildcard. */
    bool is_admin =
        table->object->message->metadata->written_by == SKEIN__METADATA__WRITTEN_BY__Admin;
    if (own != NULL &&
        (!is_admin || (strcmp(own, "listen.http") != 0 && strcmp(own, "listen.https") != 0))) {
        return mem_printf("this node uses port %u for %s", table->port, own);
    }
    size_t count = spec->n_addresses;
    struct proxy *proxy = (routing->live != NULL ? routing->live : routing)->proxy;
    if (listener_extends_builtin(spec)) {
        const struct addr *addrs = proxy_http_addrs(proxy, table_is_https(table), &count);
        table->addresses = mem_new(sizeof(*table->addresses));
        add_ipv6(table, spec, addrs, count);
        return NULL;
    }
    const struct addr *defaults = count == 0 ? proxy_tcp_addrs(proxy, &count) : NULL;
    if (count == 0) {
        return mem_strdup("spec.addresses is not set, and listen.tcp is off on this node");
    }
    table->addresses = mem_array(count + 1, sizeof(*table->addresses));
    for (size_t i = 0; i < count; i++) {
        struct addr addr;
        if (defaults != NULL) {
            addr = defaults[i];
        } else if (addr_parse_ip(spec->addresses[i], strlen(spec->addresses[i]), &addr) != RC_OK) {
            continue; /* validation excludes this */
        }
        add_address(table, spec, addr);
    }
    if (spec->ipv6 && defaults != NULL) {
        add_ipv6(table, spec, defaults, count);
    }
    return NULL;
}

static struct listener_address *find_address(const struct route_table *table,
                                             const struct addr *addr)
{
    for (size_t i = 0; i < table->address_count; i++) {
        if (addr_compare(&table->addresses[i].config.addr, addr) == 0) {
            return &table->addresses[i];
        }
    }
    return NULL;
}

/* The older object that has the port, or NULL. All older Listeners have been decided. */
static const struct object *find_winner(const struct routing *routing,
                                        const struct route_table *table)
{
    for (const struct route_table *older = table->hh.prev; older != NULL; older = older->hh.prev) {
        for (size_t i = 0; older->port == table->port && i < table->address_count; i++) {
            if (find_address(older, &table->addresses[i].config.addr) != NULL) {
                return older->object;
            }
        }
    }
    /* TcpRoutes cannot claim the port of listen.http or listen.https against a Listener. */
    if (routing_own_setting(&routing->tcp, table->port) != NULL) {
        return NULL;
    }
    FOR_EACH_PORT_ROUTE(route, routing, port_span_of(table->port), false)
    {
        if (route->claim_hlc < claim_age(table->object) &&
            route_is_selected(routing, route->mask) &&
            tcp_route_meets_listener(routing, route, table) &&
            tcp_route_rival(routing, route, table) == NULL) {
            return route->object;
        }
    }
    return NULL;
}

static void mark_tcp_port(struct routing *routing, uint16_t port)
{
    for (uint32_t key = port; key < 2 * PORT_UDP; key += PORT_UDP) { /* UDP because of HTTP/3 */
        struct tcp_claims *claims =
            tcp_claims_next(routing, port_span_of(port), key >= PORT_UDP, NULL);
        if (claims != NULL) {
            tcp_claims_mark(routing, claims);
        }
    }
}

/* Takes the text, which may be NULL. A repeated error is logged once. */
static void set_error(struct route_table *table, char *error)
{
    if (error != NULL && (table->error == NULL || strcmp(table->error, error) != 0)) {
        log_warn("a Listener is not open", "listener=%s reason=\"%s\"", table->name, error);
    }
    mem_free(table->error);
    table->error = error;
}

static int open_address(struct routing *routing, const struct route_table *table,
                        struct listener_address *address, struct err_info *err)
{
    const struct proxy_peers peers = compile_listener_peers(table_spec(table));
    char text[ADDR_TEXT_MAX];
    int rc = proxy_listener_open(routing->proxy, &address->config, &peers, &address->port, err);
    if (rc == RC_OK) {
        routing->tables.ports_changed = true;
        log_info("listening", "protocol=%s address=%s listener=%s",
                 address->config.tls ? "https" : "http", addr_format(&address->config.addr, text),
                 table->name);
    }
    return rc;
}

static void keep_address(const struct route_table *table, struct listener_address *old)
{
    struct listener_address *same = find_address(table, &old->config.addr);
    if (same != NULL && same->config.tls == old->config.tls &&
        same->config.table == old->config.table) {
        same->port = old->port;
        old->port = NULL;
    }
}

struct retired_port {
    struct retired_port *next;
    const struct route_table *table;
    struct listener_address address; /* the hop port has no configuration here */
};

static void retire(struct retired_port **list, const struct route_table *table,
                   struct listener_address address)
{
    struct retired_port *item = mem_new(sizeof(*item));
    *item = (struct retired_port){*list, table, address};
    *list = item;
    proxy_listener_retire(address.port);
}

static bool is_hop(const struct retired_port *item)
{
    return item->address.config.addr.sa.sa_family == AF_UNSPEC;
}

static bool replaces(const struct listener_address *address, const struct retired_port *list)
{
    while (list != NULL &&
           (is_hop(list) || !addrs_overlap(&address->config.addr, &list->address.config.addr))) {
        list = list->next;
    }
    return list != NULL;
}

/* These open before the retired ports close, so that the clients of both find no closed port. */
static void open_successors(struct routing *routing, const struct route_table *table,
                            const struct retired_port *retired)
{
    for (size_t i = 0; i < table->address_count; i++) {
        struct listener_address *next = &table->addresses[i];
        struct err_info err = {0};
        if (next->port == NULL && replaces(next, retired)) {
            (void)open_address(routing, table, next, &err); /* open_addresses reports a failure */
        }
    }
}

static void decide(struct routing *routing, struct route_table *table,
                   struct retired_port **retired)
{
    const Skein__ListenerSpec *spec = table_spec(table);
    struct listener_address *old = table->addresses;
    size_t old_count = table->address_count;
    mark_tcp_port(routing, table->port);
    table->port = 0;
    table->lacks_ipv6 = false;
    table->addresses = NULL;
    table->address_count = 0;
    MEM_FREE(table->claimed_by);
    char *error = spec != NULL ? resolve(routing, table, spec) : NULL;
    const struct object *winner = table->address_count != 0 ? find_winner(routing, table) : NULL;
    if (winner != NULL && listener_extends_builtin(spec) && winner->kind == table->object->kind &&
        listener_extends_builtin((const void *)winner->message->spec)) {
        table->address_count = 0; /* the older one does the same */
    } else if (winner != NULL) {
        table->address_count = 0;
        table->claimed_by = mem_strdup(winner->id);
        error = mem_printf("the older %s %s has this port", winner->kind->name, winner->id);
    }
    if (table->address_count == 0) {
        set_error(table, error);
    }
    mark_tcp_port(routing, table->port);
    for (size_t i = 0; i < old_count; i++) {
        keep_address(table, &old[i]);
    }
    for (size_t i = 0; i < old_count; i++) {
        if (old[i].port != NULL) {
            retire(retired, table, old[i]);
        }
    }
    if (table->hop != NULL && !table_is_https(table)) {
        retire(retired, table, (struct listener_address){.port = table->hop});
        table->hop = NULL;
    }
    mem_free(old);
}

struct retired_port *tables_retire_ports(struct routing *routing)
{
    struct retired_port *retired = NULL;
    struct route_tables *tables = &routing->tables;
    tcp_claims_sort(routing);
    tables->marked = tables->marked || routing->tcp.marked != NULL;
    if (!tables->marked || (routing->live != NULL ? routing->live : routing)->proxy == NULL) {
        return NULL;
    }
    HASH_SORT(tables->by_name, compare_tables);
    for (struct route_table *table = tables->by_name; table != NULL; table = table->hh.next) {
        decide(routing, table, &retired);
    }
    for (struct route_table *table = tables->by_name; table != NULL; table = table->hh.next) {
        open_successors(routing, table, retired);
    }
    return retired;
}

void tables_close_ports(struct routing *routing, struct retired_port *retired)
{
    for (struct retired_port *next = NULL; retired != NULL; retired = next) {
        char text[ADDR_TEXT_MAX];
        next = retired->next;
        proxy_listener_close(retired->address.port);
        if (!is_hop(retired)) {
            routing->tables.ports_changed = true;
            log_info("a Listener closed an address", "listener=%s address=%s", retired->table->name,
                     addr_format(&retired->address.config.addr, text));
        }
        mem_free(retired);
    }
}

static void open_addresses(struct routing *routing, struct route_table *table)
{
    const struct proxy_peers peers = compile_listener_peers(table_spec(table));
    char *error = NULL;
    for (size_t i = 0; i < table->address_count; i++) {
        struct listener_address *address = &table->addresses[i];
        struct err_info err = {0};
        if (address->port != NULL) {
            proxy_listener_set_peers(address->port, &peers);
            proxy_listener_set_public_port(address->port, address->config.public_port);
            proxy_listener_set_greeting(address->port, address->config.greeting);
        } else if (open_address(routing, table, address, &err) != RC_OK && error == NULL) {
            error = mem_strdup(err.text);
        }
    }
    set_error(table, error);
}

void tables_open_ports(struct routing *routing)
{
    if (!routing->tables.marked) {
        return;
    }
    routing->tables.marked = false;
    for (struct route_table *table = routing->tables.by_name; table != NULL;
         table = table->hh.next) {
        if (table->address_count != 0 && routing->live == NULL) {
            open_addresses(routing, table);
        }
    }
    tables_sweep(routing, false);
}

void tables_retry(struct routing *routing)
{
    for (struct route_table *table = routing->tables.by_name; table != NULL;
         table = table->hh.next) {
        if (table->error != NULL && table->address_count != 0) {
            routing->tables.marked = true;
        }
    }
}
