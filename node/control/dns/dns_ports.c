/*
 * Opens the DNS sockets; see dns_ports.h.
 */
#include "node/control/dns/dns_ports.h"

#include "node/base/log.h"
#include "proto/validate/acme_dns.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct address_list {
    struct addr items[SETTINGS_LIST_MAX];
    size_t count;
};

static bool is_listed(const struct address_list *list, const struct addr *address)
{
    for (size_t i = 0; i < list->count; i++) {
        if (addr_compare(&list->items[i], address) == 0) {
            return true;
        }
    }
    return false;
}

static void add_once(struct address_list *list, const struct addr *address)
{
    if (list->count < SETTINGS_LIST_MAX && !is_listed(list, address)) {
        list->items[list->count++] = *address;
    }
}

/* Behind NAT, a public address arrives at the one from which the machine reaches it. */
static struct addr local_address_for(const struct addr *published)
{
    struct addr local = *published, any_port = *published;
    socklen_t len = sizeof(local);
    addr_set_port(&any_port, 0);
    addr_set_port(&local, ACME_DNS_PORT);
    int fd = socket(local.sa.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return local;
    }
    /* Connecting a UDP socket sends nothing. */
    struct addr source = local;
    if (bind(fd, &any_port.sa, addr_len(&any_port)) != 0 && errno == EADDRNOTAVAIL &&
        connect(fd, &local.sa, addr_len(&local)) == 0 && getsockname(fd, &source.sa, &len) == 0 &&
        !(source.sa.sa_family == AF_INET6 && IN6_IS_ADDR_LINKLOCAL(&source.in6.sin6_addr))) {
        local = source;
        addr_set_port(&local, ACME_DNS_PORT);
    }
    (void)close(fd);
    return local;
}

/* A wildcard address would conflict with systemd-resolved, and with the resolvers of containers. */
static void list_wanted(const struct dns_survey *survey, struct address_list *wanted)
{
    const struct settings_resolved *resolved = survey->control->resolved;
    for (size_t i = 0; i < resolved->dns_count; i++) {
        add_once(wanted, &resolved->dns[i]);
    }
    for (size_t i = 0; resolved->is_dns_automatic && i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        if (address->node == survey->self && address->vip == NULL) {
            const struct addr local = local_address_for(&address->addr);
            add_once(wanted, &local);
        }
    }
}

static bool has_resolved_stub(void)
{
    struct addr stub;
    struct err_info err = {0};
    return addr_parse("127.0.0.53:53", &stub, &err) == RC_OK &&
           datagram_probe(&stub, IO_BIND_LOCAL, &err) == RC_BUSY;
}

static const char *remedy_for(int rc, const struct addr *address)
{
    if (rc != RC_BUSY) {
        return "check listen.dns and spec.publicAddresses of the Node";
    }
    if (addr_is_any(address) && addr_port(address) == ACME_DNS_PORT && has_resolved_stub()) {
        return "systemd-resolved usually holds 127.0.0.53:53, so set listen.dns to auto or to "
               "single addresses, or set DNSStubListener=no in resolved.conf";
    }
    return "stop the DNS server that has the port, or let it listen only on loopback";
}

/* The previous process of an upgrade still has the address, and shares it. */
static int open_socket(const struct addr *address, bool is_successor, struct dns_socket *ret_socket,
                       struct err_info *err)
{
    struct addr bound = *address;
    int udp_fd = -1;
    int rc = is_successor ? RC_OK : datagram_probe(&bound, IO_BIND_LOCAL, err);
    if (rc == RC_OK && !is_successor) {
        rc = io_listen_probe(address, IO_BIND_LOCAL, err);
    }
    if (rc == RC_OK) {
        rc = io_listen(address, IO_BIND_LOCAL, &ret_socket->tcp_fd, &bound, err);
    }
    if (rc != RC_OK) {
        return rc;
    }
    rc = datagram_bind(address, IO_BIND_LOCAL, &udp_fd, err);
    if (rc != RC_OK) {
        (void)close(ret_socket->tcp_fd);
        return rc;
    }
    ret_socket->address = *address;
    ret_socket->udp = datagram_configure(udp_fd, false);
    return RC_OK;
}

static void stop_server(struct dns_ports *ports)
{
    dns_server_stop(ports->server);
    ports->server = NULL;
}

static void close_unwanted(struct dns_ports *ports, const struct address_list *wanted)
{
    for (size_t i = ports->count; i-- > 0;) {
        if (!is_listed(wanted, &ports->open[i].address)) {
            stop_server(ports);
            (void)close(ports->open[i].udp.fd);
            (void)close(ports->open[i].tcp_fd);
            ports->open[i] = ports->open[--ports->count];
        }
    }
}

static bool is_open(const struct dns_ports *ports, const struct addr *address)
{
    for (size_t i = 0; i < ports->count; i++) {
        if (addr_compare(&ports->open[i].address, address) == 0) {
            return true;
        }
    }
    return false;
}

void dns_ports_update(struct dns_ports *ports, const struct dns_survey *survey,
                      struct dns_table *table)
{
    struct address_list wanted = {0};
    struct err_info err = {0};
    char text[ADDR_TEXT_MAX];
    list_wanted(survey, &wanted);
    close_unwanted(ports, &wanted);
    ports->error[0] = '\0';
    for (size_t i = 0; i < wanted.count; i++) {
        const struct addr *address = &wanted.items[i];
        if (is_open(ports, address)) {
            continue;
        }
        int rc =
            open_socket(address, survey->control->is_successor, &ports->open[ports->count], &err);
        if (rc == RC_OK) {
            log_info("listening", "protocol=dns address=%s", addr_format(address, text));
            ports->count++;
            stop_server(ports); /* the other sockets keep their queries until it has restarted */
        } else {
            (void)snprintf(ports->error, sizeof(ports->error), "%s; %s", err.text,
                           remedy_for(rc, address));
        }
    }
    if (ports->server != NULL) {
        dns_server_publish(ports->server, table);
    } else if (ports->count == 0) {
        dns_table_free(table);
    } else if (dns_server_start(ports->open, ports->count, table, &ports->counters, &ports->server,
                                &err) != RC_OK) {
        (void)snprintf(ports->error, sizeof(ports->error), "%s", err.text);
    }
}

void dns_ports_close(struct dns_ports *ports)
{
    close_unwanted(ports, &(struct address_list){0});
    ports->error[0] = '\0';
}
