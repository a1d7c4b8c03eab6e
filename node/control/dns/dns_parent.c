/*
 * Reads the delegation of a zone from the name servers of its parent. Resolvers are asked for the
 * zone itself only once it is delegated, because they would cache that it does not exist.
 */
#include "node/control/dns/dns_delegation.h"

#include "node/base/cidr.h"
#include "node/base/timesrc.h"
#include "proto/validate/acme_dns.h"

#include <stdio.h>
#include <string.h>

enum { CHECK_TIMEOUT_MS = 90000, PARENT_SERVERS_MAX = 3, ADDRESSES_PER_FAMILY = 4 };

struct parent_reader {
    struct dns_parent_check *check;
    struct dns_budget budget;
    struct dns_response response; /* of the last query */
};

static int query(struct parent_reader *reader, struct dns_addresses *servers, const char *name,
                 int type)
{
    json_decref(reader->response.values);
    reader->response.values = NULL;
    return dns_query(&reader->budget, servers, name, type, servers == &reader->check->resolvers,
                     &reader->response, &reader->check->error);
}

static void add_address(struct dns_addresses *addresses, struct addr address)
{
    addr_set_port(&address, ACME_DNS_PORT);
    dns_addresses_add(addresses, &address);
}

static void resolve(struct parent_reader *reader, const char *name, struct dns_addresses *addresses)
{
    static const int types[] = {ns_t_a, ns_t_aaaa};
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (query(reader, &reader->check->resolvers, name, types[i]) != RC_OK) {
            continue;
        }
        const json_t *values = reader->response.values;
        for (size_t k = 0; k < json_array_size(values) && k < ADDRESSES_PER_FAMILY; k++) {
            const char *text = json_string_value(json_array_get(values, k));
            struct addr address;
            if (addr_parse_ip(text, strlen(text), &address) == RC_OK) {
                add_address(addresses, address);
            }
        }
    }
}

static int find_parent(struct parent_reader *reader)
{
    struct dns_parent_check *check = reader->check;
    for (const char *dot = strchr(check->zone, '.'); dot != NULL; dot = strchr(dot + 1, '.')) {
        int rc = query(reader, &check->resolvers, dot + 1, ns_t_soa);
        if (rc != RC_OK) {
            return err_prefix(&check->error, rc, "cannot look up %s", dot + 1);
        }
        /* After a CNAME, the SOA record is that of the target's zone. */
        if (reader->response.alias[0] == '\0' && reader->response.zone[0] != '\0') {
            (void)snprintf(check->parent, sizeof(check->parent), "%s", reader->response.zone);
            return RC_OK;
        }
    }
    return err_set(&check->error, RC_NOT_FOUND, "the resolvers know no parent zone");
}

static int ask_parent(struct parent_reader *reader)
{
    struct dns_parent_check *check = reader->check;
    struct dns_addresses servers = {0};
    int rc = query(reader, &check->resolvers, check->parent, ns_t_ns);
    json_t *names = rc == RC_OK ? json_incref(reader->response.values) : NULL;
    for (size_t i = 0; i < json_array_size(names) && i < PARENT_SERVERS_MAX; i++) {
        resolve(reader, json_string_value(json_array_get(names, i)), &servers);
    }
    json_decref(names);
    if (rc == RC_OK) {
        rc = query(reader, &servers, check->zone, ns_t_ns);
    }
    return rc == RC_OK ? rc
                       : err_prefix(&check->error, rc, "cannot query the name servers of %s",
                                    check->parent);
}

static void read_referral(struct parent_reader *reader)
{
    struct dns_parent_check *check = reader->check;
    const struct dns_response *response = &reader->response;
    check->server_count = MIN(json_array_size(response->values), (size_t)DNS_DELEGATED_MAX);
    for (size_t i = 0; i < check->server_count; i++) {
        (void)snprintf(check->servers[i].name, sizeof(check->servers[i].name), "%s",
                       json_string_value(json_array_get(response->values, i)));
    }
    for (size_t i = 0; i < response->glue_count; i++) {
        if (response->glue[i].server < check->server_count) {
            add_address(&check->servers[response->glue[i].server].addresses,
                        response->glue[i].address);
        }
    }
    for (size_t i = 0; i < check->server_count; i++) {
        struct dns_delegated *server = &check->servers[i];
        if (server->addresses.count == 0 && !acme_dns_is_within(server->name, check->zone)) {
            resolve(reader, server->name, &server->addresses);
        }
    }
}

static bool is_delegated_to(const struct dns_parent_check *check, const struct addr *address)
{
    bool found = false;
    for (size_t i = 0; i < check->server_count; i++) {
        found |= dns_addresses_have(&check->servers[i].addresses, address);
    }
    return found;
}

static bool returns_soa(struct parent_reader *reader, struct dns_addresses *servers)
{
    return query(reader, servers, reader->check->zone, ns_t_soa) == RC_OK &&
           strcmp(reader->response.zone, reader->check->zone) == 0;
}

static void try_delegation(struct parent_reader *reader)
{
    struct dns_parent_check *check = reader->check;
    for (size_t i = 0; i < check->nodes.count; i++) {
        struct dns_addresses node = {{check->nodes.items[i]}, 1};
        if (is_delegated_to(check, &node.items[0]) &&
            (!returns_soa(reader, &node) ||
             !dns_responds_over_udp(&reader->budget, &node.items[0], check->zone))) {
            dns_addresses_add(&check->silent, &node.items[0]);
        }
    }
    /* NXDOMAIN does not count: a resolver may still have the answer from before the delegation. */
    check->is_unresolvable = query(reader, &check->resolvers, check->zone, ns_t_soa) != RC_OK;
}

void dns_parent_read(struct dns_parent_check *check)
{
    struct parent_reader reader = {.check = check,
                                   .budget = {check->cancelled, time_mono_ms() + CHECK_TIMEOUT_MS}};
    bool has_own_resolvers = check->resolvers.count > 0;
    if (!has_own_resolvers) {
        dns_addresses_add_system(&check->resolvers);
    }
    check->is_read = find_parent(&reader) == RC_OK && ask_parent(&reader) == RC_OK;
    if (check->is_read) {
        read_referral(&reader);
    }
    if (check->server_count > 0) {
        try_delegation(&reader);
    } else if (has_own_resolvers) {
        const struct err_info error = check->error;
        check->is_forwarded = returns_soa(&reader, &check->resolvers);
        check->error = error;
    }
    json_decref(reader.response.values);
}
