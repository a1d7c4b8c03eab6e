/*
 * The data of all zones at one moment. The control thread builds a table, and hands it over to the
 * DNS thread. Names are in lowercase, and have no final dot. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_TABLE_H
#define SKEIN_NODE_CONTROL_DNS_DNS_TABLE_H

#include "node/base/addr.h"
#include "proto/validate/dns_zone.h"

enum { DNS_SERVER_TTL_S = 300 }; /* of NS records, and of the addresses of name servers */

/* A name with addresses. It may begin with "*.". */
struct dns_host {
    char *name;
    uint32_t ttl_s;
    struct addr *addresses; /* without ports, each once */
    size_t address_count;
};

struct dns_text {
    char *name;
    char *value;
};

struct dns_zone {
    char *name;
    uint32_t ttl_s;
    uint32_t serial;
    char *servers[DNS_NAME_SERVERS_MAX];
    size_t server_count;
    struct dns_host *hosts;
    size_t host_count;
    struct dns_text *texts;
    size_t text_count;
};

struct dns_table {
    struct dns_zone zones[DNS_ZONES_MAX];
    size_t count;
    sa_family_t doubted_family; /* its addresses are given only to queries that arrive over it */
};

struct dns_table *dns_table_new(void);
void dns_table_free(struct dns_table *table); /* NULL is accepted */

/* These copy the texts. The table must have room for the zone. */
struct dns_zone *dns_table_add_zone(struct dns_table *table, const char *name, uint32_t ttl_s,
                                    uint32_t serial);
void dns_zone_add_server(struct dns_zone *zone, const char *name);
void dns_zone_add_text(struct dns_zone *zone, const char *name, const char *value);
/* Returns the host with this name, which is valid until the next call. */
struct dns_host *dns_zone_add_host(struct dns_zone *zone, const char *name, uint32_t ttl_s);
void dns_host_add_address(struct dns_host *host, const struct addr *address);

/* The innermost zone that has the name, or NULL. */
const struct dns_zone *dns_table_find(const struct dns_table *table, const char *name);

/* The host with this name, or else the nearest wildcard above it, or NULL. Unlike in a zone file,
 * no other record hides a wildcard, so a challenge never takes a host's address away. */
const struct dns_host *dns_zone_find_host(const struct dns_zone *zone, const char *name);

/* Whether the zone has a record at the name or below it. */
bool dns_zone_has_name(const struct dns_zone *zone, const char *name);

#endif
