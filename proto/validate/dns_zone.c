/*
 * Validates DnsZones and the public addresses of Nodes.
 */
#include "proto/validate/dns_zone.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "proto/selector.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/checks.h"

#include <string.h>

enum {
    DEFAULT_TTL_MS = 10000,
    /* Leaves room for one more label, such as that of a name server. */
    ZONE_BYTES_MAX = NAME_LONG_MAX_BYTES - NAME_MAX_BYTES - 1,
};

const Skein__DnsZoneSpec *dns_zone_spec(const void *message)
{
    const Skein__DnsZone *zone = message;
    if (zone == NULL || zone->base.descriptor != &skein__dns_zone__descriptor ||
        zone->spec == NULL || zone->spec->zone == NULL) {
        return NULL;
    }
    return zone->spec;
}

uint32_t dns_zone_ttl_s(const Skein__DnsZoneSpec *spec)
{
    return (uint32_t)(duration_ms(spec->ttl, DEFAULT_TTL_MS) / 1000);
}

const Skein__DnsName *dns_zone_find_name(const Skein__DnsZoneSpec *spec, const char *name)
{
    static char apex_name[] = DNS_APEX;
    static const Skein__DnsName apex = {
        .base = PROTOBUF_C_MESSAGE_INIT(&skein__dns_name__descriptor), .name = apex_name};
    for (size_t i = 0; i < spec->n_names; i++) {
        if (spec->names[i]->name != NULL && strcmp(spec->names[i]->name, name) == 0) {
            return spec->names[i];
        }
    }
    return strcmp(name, DNS_APEX) == 0 ? &apex : NULL;
}

const Skein__DnsName *dns_zone_name_at(const Skein__DnsZoneSpec *spec, size_t index)
{
    const Skein__DnsName *apex = dns_zone_find_name(spec, DNS_APEX);
    for (size_t i = 0, listed = 0; index > 0 && i < spec->n_names; i++) {
        if (spec->names[i] != apex && spec->names[i]->name != NULL && ++listed == index) {
            return spec->names[i];
        }
    }
    return index == 0 ? apex : NULL;
}

char *dns_zone_full_name(const Skein__DnsZoneSpec *spec, const Skein__DnsName *name)
{
    return strcmp(name->name, DNS_APEX) == 0 ? mem_strdup(spec->zone)
                                             : mem_printf("%s.%s", name->name, spec->zone);
}

/* ---- canonical forms ---- */

/* People also write a name with its zone, as in the forms of DNS providers. */
static void normalise_name(char *name, const char *zone)
{
    acme_dns_normalise_name(name);
    if (name == NULL || zone == NULL || !acme_dns_is_name(zone) ||
        !acme_dns_is_within(name, zone)) {
        return;
    }
    if (strcmp(name, zone) == 0) {
        memcpy(name, DNS_APEX, sizeof(DNS_APEX));
    } else {
        name[strlen(name) - strlen(zone) - 1] = '\0';
    }
}

void dns_zone_normalise(Skein__DnsZoneSpec *spec)
{
    acme_dns_normalise_name(spec->zone);
    for (size_t i = 0; i < spec->n_names; i++) {
        normalise_name(spec->names[i]->name, spec->zone);
    }
    for (size_t i = 0; i < spec->n_name_servers; i++) {
        acme_dns_normalise_name(spec->name_servers[i]->value);
    }
}

void public_addresses_normalise(Skein__NodeSpec *spec)
{
    for (size_t i = 0; i < spec->n_public_addresses; i++) {
        char **text = &spec->public_addresses[i];
        char canonical[ADDR_TEXT_MAX];
        struct addr address;
        if (addr_parse_ip(*text, strlen(*text), &address) == RC_OK) {
            address = addr_unmapped(&address);
            mem_free(*text);
            *text = mem_strdup(addr_format_ip(&address, canonical));
        }
    }
}

/* ---- validation ---- */

void public_addresses_check(struct faults *faults, const Skein__NodeSpec *spec)
{
    for (size_t i = 0; i < spec->n_public_addresses; i++) {
        const char *text = spec->public_addresses[i];
        size_t mark = faults_enter_item(faults, "publicAddresses", i);
        struct addr address;
        if (addr_parse_ip(text, strlen(text), &address) != RC_OK) {
            fault_add(faults, "expected an IP address without a port or prefix length, such as "
                              "203.0.113.10 or 2001:db8::10");
        } else if (addr_non_unicast(&address) != NULL) {
            fault_add(faults, "is %s, to which no client can connect", addr_non_unicast(&address));
        } else if (address.sa.sa_family == AF_INET6 &&
                   IN6_IS_ADDR_LINKLOCAL(&address.in6.sin6_addr)) {
            fault_add(faults, "is a link-local address, which clients cannot use");
        }
        faults_leave(faults, mark);
    }
}

static bool is_host_name(const char *text)
{
    struct addr address;
    return text != NULL && acme_dns_is_name(text) && strchr(text, '.') != NULL &&
           strchr(text, '_') == NULL && addr_parse_ip(text, strlen(text), &address) != RC_OK;
}

static void check_entry(struct faults *faults, const Skein__DnsZoneSpec *spec,
                        const Skein__DnsName *entry)
{
    const char *name = entry->name;
    if (name == NULL) {
        fault_field(faults, "name", "is missing; expected a name such as eu, * or \"@\"");
    } else if (strcmp(name, DNS_APEX) != 0 && strcmp(name, "*") != 0 &&
               !acme_dns_is_name(strncmp(name, "*.", 2) == 0 ? name + 2 : name)) {
        fault_field(faults, "name", "expected a name within the zone, such as eu, *.eu or \"@\"");
    } else if (spec->zone != NULL && strlen(name) + 1 + strlen(spec->zone) > NAME_LONG_MAX_BYTES) {
        fault_field(faults, "name", "exceeds %d bytes together with the zone", NAME_LONG_MAX_BYTES);
    } else if (dns_zone_find_name(spec, name) != entry) {
        fault_field(faults, "name", "an earlier entry has the same name");
    } else if (strncmp(name, "ns-", 3) == 0 && strchr(name, '.') == NULL) {
        fault_field(faults, "name", "names that begin with ns- are those of the name servers");
    }
    selector_check(faults, "nodeSelector", entry->node_selector);
    selector_check(faults, "prefer", entry->prefer);
    check_name(faults, "shard", entry->shard, NAME_LONG_MAX_BYTES);
    for (size_t i = 0; i < entry->n_virtual_addresses; i++) {
        const char *text = entry->virtual_addresses[i];
        size_t mark = faults_enter_item(faults, "virtualAddresses", i);
        struct addr address;
        if (addr_parse_ip(text, strcspn(text, "/"), &address) == RC_OK) {
            fault_add(faults, "expected the name of a VirtualAddress, not its address");
        } else {
            check_name(faults, NULL, text, NAME_LONG_MAX_BYTES);
        }
        faults_leave(faults, mark);
    }
}

static void check_name_server(struct faults *faults, const Skein__DnsZoneSpec *spec,
                              const Skein__Pair *server)
{
    if (!is_host_name(server->value)) {
        fault_add(faults, "expected the name of a node with the full host name of its name server, "
                          "such as r1: ns1.example.com");
        return;
    }
    char *relative = mem_strdup(server->value);
    normalise_name(relative, spec->zone);
    if (strcmp(relative, server->value) != 0 && dns_zone_find_name(spec, relative) != NULL) {
        fault_add(faults, "%s follows the nodes, but a name server needs a fixed address",
                  server->value);
    }
    mem_free(relative);
}

void validate_dns_zone(const ProtobufCMessage *message, struct faults *faults)
{
    static const Skein__DnsZoneSpec empty = SKEIN__DNS_ZONE_SPEC__INIT;
    const Skein__DnsZoneSpec *spec = ((const Skein__DnsZone *)(const void *)message)->spec;
    if (spec == NULL) {
        spec = &empty;
    }
    size_t mark = faults_enter(faults, "spec");
    if (!is_host_name(spec->zone)) {
        fault_field(faults, "zone", "%sexpected an ASCII domain such as lb.example.com",
                    spec->zone == NULL ? "is missing; " : "");
    } else if (strlen(spec->zone) > ZONE_BYTES_MAX) {
        fault_field(faults, "zone", "is longer than %d bytes", ZONE_BYTES_MAX);
    }
    if (duration_ms(spec->ttl, 0) % 1000 != 0) {
        fault_field(faults, "ttl", "DNS counts whole seconds");
    }
    for (size_t i = 0; i < spec->n_names; i++) {
        size_t item = faults_enter_item(faults, "names", i);
        check_entry(faults, spec, spec->names[i]);
        faults_leave(faults, item);
    }
    for (size_t i = 0; i < spec->n_name_servers; i++) {
        size_t list = faults_enter(faults, "nameServers");
        const char *node = spec->name_servers[i]->key;
        (void)faults_enter_key(faults, node != NULL ? node : "");
        check_name_server(faults, spec, spec->name_servers[i]);
        faults_leave(faults, list);
    }
    for (size_t i = 0; i < spec->n_resolvers; i++) {
        size_t item = faults_enter_item(faults, "resolvers", i);
        struct addr address;
        if (!nameserver_parse(spec->resolvers[i], &address)) {
            fault_add(faults, "expected an IP address with an optional port, such as 192.0.2.53");
        }
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}
