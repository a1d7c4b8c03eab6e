/*
 * Schedules the checks of the parent zones, and evaluates their results; see dns_delegation.h.
 */
#include "node/control/dns/dns_delegation.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/validate/acme_dns.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    HASTENED_MS = 2000,
    PROBE_LAG_MS = 3000, /* until the probes show an outage */
    HASTENED_OK_MS = 10000,
    RETRY_MS = 60 * 1000,
    INTERVAL_MS = 10 * 60 * 1000,
};

struct zone_result {
    struct dns_parent_check *check; /* NULL: the slot is free */
    uint64_t revision;              /* of the object when the check began */
    uint64_t checked_ms;
    uint64_t checked_wall_ms;
    bool is_hastened;
    bool is_contested; /* another node has found a different result since */
};

struct dns_delegations {
    struct zone_result results[DNS_ZONES_MAX];
    struct zone_result running; /* the thread owns its check until is_done */
    pthread_t thread;
    atomic_bool is_done;
    atomic_bool cancelled;
    uint64_t dissent; /* a hash of the digests that differed from this node's in the last tick */
};

static struct zone_result *find_result(const struct dns_delegations *delegations, const char *zone)
{
    for (size_t i = 0; i < DNS_ZONES_MAX; i++) {
        const struct zone_result *result = &delegations->results[i];
        if (result->check != NULL && strcmp(result->check->zone, zone) == 0) {
            return unconst(result);
        }
    }
    return NULL;
}

/* ---- evaluation ---- */

/* Keeps the first of the most severe reasons. */
PRINTF_LIKE(3, 4)
static void note(struct dns_delegation *result, enum dns_delegation_state state, const char *format,
                 ...)
{
    if (state > result->state) {
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(result->reason, sizeof(result->reason), format, arguments);
        va_end(arguments);
        result->state = state;
    }
}

static struct addr server_address(const struct dns_address *address)
{
    struct addr copy = address->addr;
    addr_set_port(&copy, ACME_DNS_PORT);
    return copy;
}

static const struct dns_address *find_address(const struct dns_survey *survey,
                                              const struct addr *wanted)
{
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct addr address = server_address(&survey->addresses[i]);
        if (addr_compare(&address, wanted) == 0) {
            return &survey->addresses[i];
        }
    }
    return NULL;
}

static void evaluate_server(const struct dns_survey *survey, const struct dns_parent_check *check,
                            const struct dns_delegated *server, struct dns_delegation *result)
{
    char text[ADDR_TEXT_MAX];
    if (server->addresses.count == 0) {
        note(result, DNS_DELEGATION_WRONG, "%s names the server %s, which has no address record",
             check->parent, server->name);
    }
    for (size_t i = 0; i < server->addresses.count; i++) {
        const struct addr *address = &server->addresses.items[i];
        const struct dns_address *own = find_address(survey, address);
        (void)addr_format_ip(address, text);
        if (own == NULL) {
            note(result, DNS_DELEGATION_WRONG, "%s names the server %s at %s, which is no node",
                 check->parent, server->name, text);
        } else if (own->node != NULL && !own->node->can_be_server) {
            note(result, DNS_DELEGATION_WRONG,
                 "%s names the node %s, which has listen.dns off or an older version",
                 check->parent, own->node->name);
        } else if (own->node != NULL && own->reach == DNS_REACH_LOST && !own->was_reached) {
            note(result, DNS_DELEGATION_WRONG,
                 "%s names the node %s at %s, which the other nodes cannot reach", check->parent,
                 own->node->name, text);
        } else if (own->node != NULL && dns_node_accepts_clients(own->node) &&
                   dns_addresses_have(&check->silent, address)) {
            note(result, DNS_DELEGATION_WRONG,
                 "the node %s does not answer at %s; allow port 53 for UDP and TCP",
                 own->node->name, text);
        }
    }
}

static void evaluate_expected(const struct dns_survey *survey, const struct dns_parent_check *check,
                              const struct dns_name_server *expected, struct dns_delegation *result)
{
    const struct dns_delegated *server = NULL;
    for (size_t i = 0; i < check->server_count; i++) {
        if (strcmp(check->servers[i].name, expected->name) == 0) {
            server = &check->servers[i];
        }
    }
    if (server == NULL) {
        note(result, DNS_DELEGATION_OUTDATED, "%s lacks the name server %s", check->parent,
             expected->name);
    }
    for (size_t i = 0; server != NULL && i < survey->address_count; i++) {
        const struct addr address = server_address(&survey->addresses[i]);
        char text[ADDR_TEXT_MAX];
        if (dns_server_has_address(expected, &survey->addresses[i]) &&
            !dns_addresses_have(&server->addresses, &address)) {
            note(result, DNS_DELEGATION_OUTDATED, "the name server %s lacks the address %s",
                 expected->name, addr_format_ip(&address, text));
        }
    }
}

static void evaluate(const struct dns_survey *survey, const Skein__DnsZoneSpec *spec,
                     const struct dns_parent_check *check, struct dns_delegation *result)
{
    struct dns_name_server expected[DNS_NAME_SERVERS_MAX];
    size_t count = dns_name_servers(survey, spec, expected);
    if (check->server_count == 0) {
        note(result, DNS_DELEGATION_WRONG, "%s has no NS records for %s", check->parent,
             spec->zone);
    } else if (check->server_count == 1 && count > 1) {
        note(result, DNS_DELEGATION_WRONG, "%s names only one name server, which cannot fail over",
             check->parent);
    }
    for (size_t i = 0; i < check->server_count; i++) {
        bool is_expected = false;
        for (size_t k = 0; k < count; k++) {
            is_expected |= strcmp(expected[k].name, check->servers[i].name) == 0;
        }
        evaluate_server(survey, check, &check->servers[i], result);
        if (!is_expected) {
            note(result, DNS_DELEGATION_OUTDATED,
                 "%s names the server %s, which the zone does not; list it in spec.nameServers",
                 check->parent, check->servers[i].name);
        }
    }
    if (check->is_unresolvable) {
        note(result, DNS_DELEGATION_WRONG,
             "resolvers fail for %s; allow UDP port 53, and remove any DS record from %s",
             spec->zone, check->parent);
    }
    for (size_t i = 0; i < count; i++) {
        evaluate_expected(survey, check, &expected[i], result);
    }
}

struct dns_delegation dns_delegation_of(const struct dns_delegations *delegations,
                                        const struct dns_survey *survey,
                                        const Skein__DnsZoneSpec *spec)
{
    const struct zone_result *found = find_result(delegations, spec->zone);
    if (found == NULL) {
        return (struct dns_delegation){.reason = "the first check has not finished"};
    }
    struct dns_delegation result = {DNS_DELEGATION_OK, found->checked_wall_ms, ""};
    if (found->check->is_forwarded) {
        return result;
    }
    if (found->check->is_read) {
        evaluate(survey, spec, found->check, &result);
    } else {
        result.state = DNS_DELEGATION_UNKNOWN;
        (void)snprintf(result.reason, sizeof(result.reason), "%s", found->check->error.text);
    }
    return result;
}

/* ---- scheduling ---- */

struct dns_delegations *dns_delegations_new(void)
{
    return mem_new(sizeof(struct dns_delegations));
}

void dns_delegations_free(struct dns_delegations *delegations)
{
    if (delegations == NULL) {
        return;
    }
    if (delegations->running.check != NULL) {
        delegations->cancelled = true;
        (void)pthread_join(delegations->thread, NULL);
    }
    mem_free(delegations->running.check);
    for (size_t i = 0; i < DNS_ZONES_MAX; i++) {
        mem_free(delegations->results[i].check);
    }
    mem_free(delegations);
}

static void *run(void *arg)
{
    struct dns_delegations *delegations = arg;
    dns_parent_read(delegations->running.check);
    delegations->is_done = true;
    return NULL;
}

/* Whether a failed query says something about port 53, and not about the way to the node. */
static bool is_reached_from_here(const struct dns_survey *survey, const struct dns_address *address)
{
    const Skein__Facts__DnsFact *fact = survey->self->fact;
    for (size_t i = 0; fact != NULL && i < fact->n_reached; i++) {
        if (fact->reached[i] == dns_probe_key(&address->addr)) {
            return true;
        }
    }
    return false;
}

static struct dns_addresses reached_servers(const struct dns_survey *survey)
{
    struct dns_addresses servers = {0};
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct addr address = server_address(&survey->addresses[i]);
        if (is_reached_from_here(survey, &survey->addresses[i])) {
            dns_addresses_add(&servers, &address);
        }
    }
    return servers;
}

static bool has_lost_server(const struct dns_parent_check *check, const struct dns_survey *survey)
{
    const struct dns_addresses reached = reached_servers(survey);
    bool has_lost_one = false;
    for (size_t i = 0; i < check->nodes.count; i++) {
        has_lost_one |= !dns_addresses_have(&reached, &check->nodes.items[i]);
    }
    return has_lost_one;
}

static void begin(struct dns_delegations *delegations, const struct dns_survey *survey,
                  const struct object *zone)
{
    const Skein__DnsZoneSpec *spec = dns_zone_spec(zone->message);
    struct dns_parent_check *check = mem_new(sizeof(*check));
    (void)snprintf(check->zone, sizeof(check->zone), "%s", spec->zone);
    check->cancelled = &delegations->cancelled;
    for (size_t i = 0; i < spec->n_resolvers; i++) {
        struct addr address;
        if (nameserver_parse(spec->resolvers[i], &address)) {
            dns_addresses_add(&check->resolvers, &address);
        }
    }
    check->nodes = reached_servers(survey);
    delegations->running = (struct zone_result){.check = check, .revision = zone->modified_hlc};
    delegations->is_done = false;
    if (pthread_create(&delegations->thread, NULL, run, delegations) != 0) {
        MEM_FREE(delegations->running.check); /* the next tick tries again */
    }
}

/* Queries that failed because a node became unreachable say nothing about the delegation. */
static void collect(struct dns_delegations *delegations, const struct dns_survey *survey)
{
    if (delegations->running.checked_ms == 0) {
        delegations->running.checked_ms = time_mono_ms();
    }
    struct zone_result done = delegations->running;
    bool has_failed_query = done.check->silent.count > 0 || done.check->is_unresolvable;
    if (has_failed_query && time_mono_ms() < done.checked_ms + PROBE_LAG_MS) {
        return;
    }
    (void)pthread_join(delegations->thread, NULL);
    delegations->running.check = NULL;
    if (has_failed_query && has_lost_server(done.check, survey)) {
        mem_free(done.check); /* the check is still due */
        return;
    }
    done.checked_ms = time_mono_ms();
    done.checked_wall_ms = time_wall_ms();
    struct zone_result *slot = find_result(delegations, done.check->zone);
    for (size_t i = 0; slot == NULL && i < DNS_ZONES_MAX; i++) {
        struct zone_result *other = &delegations->results[i];
        if (other->check == NULL || !dns_survey_has_zone(survey, other->check->zone)) {
            slot = other;
        }
    }
    if (slot != NULL) {
        mem_free(slot->check);
        *slot = done;
    } else {
        mem_free(done.check);
    }
}

static uint64_t due_ms(const struct dns_delegations *delegations, const struct dns_survey *survey,
                       const struct object *zone)
{
    const Skein__DnsZoneSpec *spec = dns_zone_spec(zone->message);
    const struct zone_result *result = find_result(delegations, spec->zone);
    if (result == NULL || result->revision != zone->modified_hlc) {
        return 0;
    }
    bool is_ok = dns_delegation_of(delegations, survey, spec).state == DNS_DELEGATION_OK;
    if (result->is_contested || result->is_hastened) {
        return result->checked_ms + (is_ok && !result->is_contested ? HASTENED_OK_MS : HASTENED_MS);
    }
    return result->checked_ms + (is_ok ? INTERVAL_MS : RETRY_MS);
}

uint32_t dns_delegations_digest(const struct dns_delegations *delegations,
                                const struct dns_survey *survey)
{
    uint32_t digest = 0;
    _Static_assert(DNS_ZONES_MAX * 2 <= 32, "each zone has two bits");
    for (size_t i = 0; i < survey->zone_count; i++) {
        const Skein__DnsZoneSpec *spec = dns_zone_spec(survey->zones[i]->message);
        digest = digest << 2 | dns_delegation_of(delegations, survey, spec).state;
    }
    return digest;
}

const char *dns_delegation_objector(const struct dns_survey *survey, const struct object *zone)
{
    for (size_t i = 0; i < survey->zone_count; i++) {
        size_t shift = 2 * (survey->zone_count - 1 - i);
        for (size_t k = 0; strcmp(survey->zones[i]->id, zone->id) == 0 && k < survey->node_count;
             k++) {
            const struct dns_node *node = &survey->nodes[k];
            if (node->is_witness && !node->is_self &&
                (node->fact->delegations >> shift & 3) == DNS_DELEGATION_WRONG) {
                return node->name;
            }
        }
    }
    return NULL;
}

/* One check follows each change. Nodes that keep differing do not make each other check again. */
static void follow_peers(struct dns_delegations *delegations, const struct dns_survey *survey)
{
    uint32_t own = dns_delegations_digest(delegations, survey);
    uint64_t dissent = 0;
    for (size_t i = 0; i < survey->node_count; i++) {
        const struct dns_node *node = &survey->nodes[i];
        if (node->is_witness && !node->is_self && node->fact->delegations != own) {
            dissent += hash_mix64(node->id + node->fact->delegations);
        }
    }
    for (size_t i = 0; dissent != 0 && dissent != delegations->dissent && i < DNS_ZONES_MAX; i++) {
        delegations->results[i].is_contested = true;
    }
    delegations->dissent = dissent;
}

void dns_delegations_tick(struct dns_delegations *delegations, const struct dns_survey *survey)
{
    if (delegations->running.check != NULL && delegations->is_done) {
        collect(delegations, survey);
    }
    if (delegations->running.check == NULL) {
        follow_peers(delegations, survey);
    }
    const struct object *next = NULL;
    uint64_t earliest_ms = time_mono_ms();
    for (size_t i = 0; delegations->running.check == NULL && i < survey->zone_count; i++) {
        uint64_t at_ms = due_ms(delegations, survey, survey->zones[i]);
        if (at_ms < earliest_ms) {
            earliest_ms = at_ms;
            next = survey->zones[i];
        }
    }
    if (next != NULL) {
        begin(delegations, survey, next);
    }
}

void dns_delegations_hasten(struct dns_delegations *delegations, const char *zone)
{
    struct zone_result *result = find_result(delegations, zone);
    if (result != NULL) {
        result->is_hastened = true;
    }
}
