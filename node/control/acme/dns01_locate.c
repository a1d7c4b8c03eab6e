/*
 * Finds where the TXT record of a host belongs: follows permitted CNAMEs, and looks up the zone and
 * its name servers. All queries go to servers that Settings or the node's configuration name.
 */
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/acme/dns01.h"
#include "node/control/acme/protocol.h"

#include <inttypes.h>

enum {
    LOCATE_TIMEOUT_MS = 30000,
    CNAMES_MAX = 8,
    NAME_SERVERS_MAX = 16,
    ADDRESSES_PER_FAMILY = 2,
};

struct dns_locator {
    struct acme_session *session;
    const Skein__AcmeDns *provider;
    struct dns_budget budget;
    struct dns_addresses primary; /* rfc2136.server, or the first of a webhook's checkServers */
    struct dns_addresses resolvers;
    struct dns_response response; /* of the last lookup */
    struct err_info error;        /* the same */
};

static bool find_sources(struct dns_locator *locator)
{
    const Skein__AcmeDns *provider = locator->provider;
    struct err_info *err = &locator->error;
    if (provider->rfc2136 != NULL) {
        if (dns_addresses_resolve(&locator->primary, provider->rfc2136->server, err) != RC_OK) {
            return DNS01_FAIL(locator->session, "rfc2136.server: %s", err->text);
        }
    } else if (provider->n_check_servers > 0 &&
               dns_addresses_resolve(&locator->primary, provider->check_servers[0], err) != RC_OK) {
        return DNS01_FAIL(locator->session, "checkServers: %s", err->text);
    }
    if (provider->n_resolvers == 0) {
        dns_addresses_add_system(&locator->resolvers);
    }
    bool has_failed = false;
    for (size_t i = 0; i < provider->n_resolvers; i++) {
        has_failed |=
            dns_addresses_resolve(&locator->resolvers, provider->resolvers[i], err) != RC_OK;
    }
    return !has_failed || locator->resolvers.count > 0 ||
           DNS01_FAIL(locator->session, "resolvers: %s", err->text);
}

static int query_source(struct dns_locator *locator, struct dns_addresses *source, const char *name,
                        int type)
{
    json_decref(locator->response.values);
    locator->response.values = NULL;
    return dns_query(&locator->budget, source, name, type, source == &locator->resolvers,
                     &locator->response, &locator->error);
}

/* The primary goes first unless `resolvers` is set. It knows internal zones, and a query to it
 * leaves no negative response in a cache that the CA may use. */
static bool try_lookup(struct dns_locator *locator, const char *name, int type)
{
    if (locator->provider->n_resolvers == 0 && locator->primary.count > 0) {
        int rc = query_source(locator, &locator->primary, name, type);
        if (rc == RC_OK && locator->response.is_authoritative) {
            return true;
        }
        if (rc != RC_OK && rc != RC_AUTH) {
            return false;
        }
    }
    return query_source(locator, &locator->resolvers, name, type) == RC_OK;
}

static bool lookup(struct dns_locator *locator, const char *name, int type)
{
    return try_lookup(locator, name, type) ||
           DNS01_FAIL(locator->session, "cannot look up %s: %s", name, locator->error.text);
}

/* Looks up a name beside `name` that can only exist through a wildcard record. */
static bool lookup_sibling(struct dns_locator *locator, const char *name, int type)
{
    const char *parent = strchr(name, '.');
    if (parent == NULL) {
        return false;
    }
    char *sibling = mem_printf("skein-%08" PRIx32 "%s", (uint32_t)rng_secret_u64(), parent);
    bool ok = try_lookup(locator, sibling, type);
    mem_free(sibling);
    return ok;
}

/* A wildcard record stops matching a name as soon as that name has a record below it (RFC 4592
 * section 2.2.2), so the challenge would take the host's address away while it lasts. */
static bool may_hide_host(struct dns_locator *locator, const char *host)
{
    const struct dns_response *response = &locator->response;
    return (lookup_sibling(locator, host, ns_t_a) &&
            (response->alias[0] != '\0' || json_array_size(response->values) > 0)) ||
           (lookup_sibling(locator, host, ns_t_aaaa) && json_array_size(response->values) > 0);
}

/* ---- the name and its zone ---- */

static bool may_follow(const Skein__AcmeDns *provider, const char *target)
{
    for (size_t i = 0; acme_dns_is_name(target) && i < provider->n_cname_domains; i++) {
        if (acme_dns_is_within(target, provider->cname_domains[i])) {
            return true;
        }
    }
    return false;
}

/* Moves `name` to the end of its CNAME chain. A tenant may control the chain, so each target must
 * be in cnameDomains. */
static bool follow_cnames(struct dns_locator *locator, char name[NS_MAXDNAME])
{
    for (size_t i = 0; i <= CNAMES_MAX; i++) {
        if (!lookup(locator, name, ns_t_cname)) {
            return false;
        }
        char target[NS_MAXDNAME];
        memcpy(target, locator->response.alias, sizeof(target));
        if (target[0] == '\0') {
            return true;
        }
        if (!may_follow(locator->provider, target)) {
            /* The CNAME of a wildcard record no longer applies once the name has a TXT record. */
            return (lookup_sibling(locator, name, ns_t_cname) &&
                    strcmp(locator->response.alias, target) == 0) ||
                   DNS01_FAIL(
                       locator->session,
                       "%s is a CNAME to %.253s, which is not in the provider's cnameDomains", name,
                       target);
        }
        memcpy(name, target, sizeof(target));
    }
    return DNS01_FAIL(locator->session, "the CNAME chain loops or has more than %d records",
                      CNAMES_MAX);
}

static bool find_zone(struct dns_locator *locator, const char *name, json_t *dns)
{
    const Skein__AcmeRfc2136 *update = locator->provider->rfc2136;
    if (update != NULL && update->zone != NULL) {
        field_set_text(dns, "zone", update->zone);
        return acme_dns_is_within(name, update->zone) ||
               DNS01_FAIL(locator->session, "%s is outside rfc2136.zone, which is %s", name,
                          update->zone);
    }
    for (const char *at = name; at != NULL;) {
        if (!lookup(locator, at, ns_t_soa)) {
            return false;
        }
        /* After a CNAME, the SOA record is that of the target's zone. */
        if (locator->response.alias[0] == '\0' && locator->response.zone[0] != '\0') {
            field_set_text(dns, "zone", locator->response.zone);
            return true;
        }
        at = strchr(at, '.');
        at = at != NULL ? at + 1 : NULL;
    }
    return DNS01_FAIL(locator->session, "found no zone for %s; check the provider's resolvers",
                      name);
}

/* ---- the servers that must show the record ---- */

static void add_server(json_t *dns, const char *name, const struct dns_addresses *addresses,
                       bool is_configured)
{
    json_t *texts = json_array();
    for (size_t i = 0; i < addresses->count; i++) {
        char text[ADDR_TEXT_MAX];
        (void)json_array_append_new(texts, json_string(addr_format(&addresses->items[i], text)));
    }
    (void)json_array_append_new(
        json_object_get(dns, "servers"),
        json_pack("{s:s,s:o,s:b}", "name", name, "addresses", texts, "configured", is_configured));
}

static bool add_check_servers(struct dns_locator *locator, json_t *dns)
{
    for (size_t i = 0; i < locator->provider->n_check_servers; i++) {
        const char *server = locator->provider->check_servers[i];
        struct dns_addresses addresses = {0};
        if (dns_addresses_resolve(&addresses, server, &locator->error) != RC_OK) {
            return DNS01_FAIL(locator->session, "checkServers: %s", locator->error.text);
        }
        add_server(dns, server, &addresses, true);
    }
    return true;
}

static void lookup_addresses(struct dns_locator *locator, const char *name, int type,
                             struct dns_addresses *addresses)
{
    const json_t *values = try_lookup(locator, name, type) ? locator->response.values : NULL;
    for (size_t i = 0; i < json_array_size(values) && i < ADDRESSES_PER_FAMILY; i++) {
        const char *text = text_of(json_array_get(values, i));
        struct addr address;
        if (addr_parse_ip(text, strlen(text), &address) == RC_OK) {
            addr_set_port(&address, ACME_DNS_PORT);
            dns_addresses_add(addresses, &address);
        }
    }
}

static bool is_primary(const struct dns_locator *locator, const struct dns_addresses *addresses)
{
    for (size_t i = 0; i < locator->primary.count; i++) {
        struct addr primary = locator->primary.items[i];
        addr_set_port(&primary, ACME_DNS_PORT);
        for (size_t j = 0; j < addresses->count; j++) {
            if (addr_compare(&primary, &addresses->items[j]) == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool add_name_servers(struct dns_locator *locator, json_t *dns)
{
    const char *zone = text_at(dns, "zone");
    if (!lookup(locator, zone, ns_t_ns)) {
        return false;
    }
    json_t *names = json_incref(locator->response.values);
    size_t known = 0;
    for (size_t i = 0; i < json_array_size(names) && i < NAME_SERVERS_MAX; i++) {
        const char *name = text_of(json_array_get(names, i));
        struct dns_addresses addresses = {0};
        lookup_addresses(locator, name, ns_t_a, &addresses);
        lookup_addresses(locator, name, ns_t_aaaa, &addresses);
        bool is_configured = is_primary(locator, &addresses);
        add_server(dns, name, is_configured ? &locator->primary : &addresses, is_configured);
        known += addresses.count;
    }
    json_decref(names);
    return known > 0 ||
           DNS01_FAIL(locator->session,
                      "found no address of a name server of %s; set the provider's checkServers",
                      zone);
}

static bool select_http(json_t *record)
{
    field_set_text(record, "type", ACME_HTTP_01);
    (void)json_object_del(record, "dns");
    return true;
}

/*
 * Follows CNAMEs into the nodes' own zone, and stops there, so that no resolver caches that the
 * record is missing. Every running node has the value once it is saved, so no server is checked
 * by default.
 */
static bool locate_in_own_zone(struct dns_locator *locator, json_t *record, char name[NS_MAXDNAME])
{
    const char *zone = locator->provider->dns_zone;
    json_t *dns = json_object_get(record, "dns");
    bool is_optional = json_is_true(json_object_get(dns, "optional"));
    for (size_t i = 0; !acme_dns_is_within(name, zone); i++) {
        bool is_found = try_lookup(locator, name, ns_t_cname);
        if (is_found && i < CNAMES_MAX && acme_dns_is_name(locator->response.alias)) {
            memcpy(name, locator->response.alias, NS_MAXDNAME);
        } else if (is_optional) {
            return select_http(record);
        } else if (!is_found) {
            return DNS01_FAIL(locator->session, "cannot look up %s: %s", name, locator->error.text);
        } else {
            const char *host = text_at(record, "host");
            host += host[0] == '*' ? 2 : 0;
            return DNS01_FAIL(locator->session,
                              "_acme-challenge.%s does not lead into the DnsZone; make it a CNAME "
                              "to %s._acme.%s",
                              host, host, zone);
        }
    }
    field_set_text(dns, "zone", zone);
    field_set_text(dns, "name", name);
    (void)json_object_set_new(dns, "servers", json_array());
    return add_check_servers(locator, dns);
}

static bool locate(struct dns_locator *locator, json_t *record, json_t *dns)
{
    const Skein__AcmeDns *provider = locator->provider;
    const char *host = text_at(record, "host");
    if (provider->dns_zone == NULL && json_is_true(json_object_get(dns, "optional")) &&
        may_hide_host(locator, host)) {
        return select_http(record);
    }
    char name[NS_MAXDNAME];
    (void)snprintf(name, sizeof(name), "_acme-challenge.%s", host[0] == '*' ? host + 2 : host);
    if (!acme_dns_is_name(name)) {
        return DNS01_FAIL(locator->session, "the name of the record would exceed %d bytes",
                          NAME_LONG_MAX_BYTES);
    }
    if (provider->dns_zone != NULL) {
        return locate_in_own_zone(locator, record, name);
    }
    bool needs_zone = provider->webhook == NULL || provider->n_check_servers == 0;
    if (!follow_cnames(locator, name) || (needs_zone && !find_zone(locator, name, dns))) {
        return false;
    }
    field_set_text(dns, "name", name);
    (void)json_object_set_new(dns, "servers", json_array());
    return provider->n_check_servers > 0 ? add_check_servers(locator, dns)
                                         : add_name_servers(locator, dns);
}

bool dns01_locate(struct acme_session *session, json_t *record)
{
    json_t *dns = json_object_get(record, "dns");
    struct dns_locator locator = {
        .session = session,
        .provider = dns01_provider(session, dns),
        .budget = {&session->cancelled, time_mono_ms() + LOCATE_TIMEOUT_MS},
    };
    bool ok = locator.provider != NULL && find_sources(&locator) && locate(&locator, record, dns);
    json_decref(locator.response.values);
    return ok;
}
