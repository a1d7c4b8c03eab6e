/*
 * Builds and searches the table of zones; see dns_table.h.
 */
#include "node/control/dns/dns_table.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "proto/validate/acme_dns.h"

#include <string.h>

struct dns_table *dns_table_new(void)
{
    return mem_new(sizeof(struct dns_table));
}

static void release_zone(struct dns_zone *zone)
{
    for (size_t i = 0; i < zone->server_count; i++) {
        mem_free(zone->servers[i]);
    }
    for (size_t i = 0; i < zone->host_count; i++) {
        mem_free(zone->hosts[i].name);
        mem_free(zone->hosts[i].addresses);
    }
    for (size_t i = 0; i < zone->text_count; i++) {
        mem_free(zone->texts[i].name);
        mem_free(zone->texts[i].value);
    }
    mem_free(zone->hosts);
    mem_free(zone->texts);
    mem_free(zone->name);
}

void dns_table_free(struct dns_table *table)
{
    for (size_t i = 0; table != NULL && i < table->count; i++) {
        release_zone(&table->zones[i]);
    }
    mem_free(table);
}

struct dns_zone *dns_table_add_zone(struct dns_table *table, const char *name, uint32_t ttl_s,
                                    uint32_t serial)
{
    ASSERT(table->count < DNS_ZONES_MAX);
    struct dns_zone *zone = &table->zones[table->count++];
    *zone = (struct dns_zone){.name = mem_strdup(name), .ttl_s = ttl_s, .serial = serial};
    return zone;
}

void dns_zone_add_server(struct dns_zone *zone, const char *name)
{
    for (size_t i = 0; i < zone->server_count; i++) {
        if (strcmp(zone->servers[i], name) == 0) {
            return;
        }
    }
    ASSERT(zone->server_count < DNS_NAME_SERVERS_MAX);
    zone->servers[zone->server_count++] = mem_strdup(name);
}

void dns_zone_add_text(struct dns_zone *zone, const char *name, const char *value)
{
    zone->texts = mem_grow(zone->texts, zone->text_count + 1, sizeof(*zone->texts));
    zone->texts[zone->text_count++] = (struct dns_text){mem_strdup(name), mem_strdup(value)};
}

struct dns_host *dns_zone_add_host(struct dns_zone *zone, const char *name, uint32_t ttl_s)
{
    for (size_t i = 0; i < zone->host_count; i++) {
        if (strcmp(zone->hosts[i].name, name) == 0) {
            return &zone->hosts[i];
        }
    }
    zone->hosts = mem_grow(zone->hosts, zone->host_count + 1, sizeof(*zone->hosts));
    zone->hosts[zone->host_count] = (struct dns_host){.name = mem_strdup(name), .ttl_s = ttl_s};
    return &zone->hosts[zone->host_count++];
}

void dns_host_add_address(struct dns_host *host, const struct addr *address)
{
    struct addr bare = *address;
    addr_set_port(&bare, 0);
    for (size_t i = 0; i < host->address_count; i++) {
        if (addr_compare(&host->addresses[i], &bare) == 0) {
            return;
        }
    }
    host->addresses = mem_grow(host->addresses, host->address_count + 1, sizeof(bare));
    host->addresses[host->address_count++] = bare;
}

const struct dns_zone *dns_table_find(const struct dns_table *table, const char *name)
{
    const struct dns_zone *found = NULL;
    for (size_t i = 0; i < table->count; i++) {
        const struct dns_zone *zone = &table->zones[i];
        if (acme_dns_is_within(name, zone->name) &&
            (found == NULL || strlen(zone->name) > strlen(found->name))) {
            found = zone;
        }
    }
    return found;
}

const struct dns_host *dns_zone_find_host(const struct dns_zone *zone, const char *name)
{
    const struct dns_host *wildcard = NULL;
    for (size_t i = 0; i < zone->host_count; i++) {
        const struct dns_host *host = &zone->hosts[i];
        if (strcmp(host->name, name) == 0) {
            return host;
        }
        if (host->name[0] == '*' && acme_dns_is_within(name, host->name) &&
            (wildcard == NULL || strlen(host->name) > strlen(wildcard->name))) {
            wildcard = host;
        }
    }
    return wildcard;
}

/* `name` comes from a query, so a * in it is no wildcard. */
static bool is_at_or_below(const char *owner, const char *name)
{
    size_t owner_len = strlen(owner), len = strlen(name);
    return owner_len >= len && strcmp(owner + owner_len - len, name) == 0 &&
           (owner_len == len || owner[owner_len - len - 1] == '.');
}

bool dns_zone_has_name(const struct dns_zone *zone, const char *name)
{
    bool found = dns_zone_find_host(zone, name) != NULL;
    for (size_t i = 0; !found && i < zone->host_count; i++) {
        found = is_at_or_below(zone->hosts[i].name, name);
    }
    for (size_t i = 0; !found && i < zone->text_count; i++) {
        found = is_at_or_below(zone->texts[i].name, name);
    }
    return found;
}
