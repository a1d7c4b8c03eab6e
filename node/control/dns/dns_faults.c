/*
 * Finds what is wrong with a zone, for its status and as problems.
 */
#include "node/control/dns/dns_zones_int.h"

#include "node/base/mem.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/shard_exposure.h"
#include "node/control/module/findings.h"
#include "node/control/ownership/routing_place.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

struct name_check {
    const struct dns_survey *survey;
    const struct dns_fault_listener *listener;
    const Skein__DnsName *name;
    const char *full_name;
    const enum dns_choice *choices;
};

PRINTF_LIKE(3, 4)
static void report(const struct dns_fault_listener *listener, bool is_problem, const char *format,
                   ...)
{
    char text[768];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    listener->found(listener->arg, text, is_problem);
}

/* ---- names ---- */

/* Returns the node of an address that the name may answer with, or NULL. */
static const struct dns_node *candidate_at(const struct name_check *check, size_t index)
{
    return check->choices[index] >= DNS_OUTRANKED ? check->survey->addresses[index].node : NULL;
}

static void check_shard(const struct name_check *check, const struct shards *shards, size_t index)
{
    const struct shard *shard = shards->list[index];
    const uint64_t bit = UINT64_C(1) << index;
    const char *serving = NULL, *refusing = NULL;
    for (size_t i = 0; i < check->survey->address_count; i++) {
        const struct dns_node *node = candidate_at(check, i);
        if (node == NULL || node->owner == NULL || !node->owner->has_labels) {
            continue;
        }
        if (shards_expose(shards, bit, shards_exposing(shards, node->owner))) {
            serving = node->name;
        } else {
            refusing = node->name;
        }
    }
    const Skein__ShardSpec *spec = (const void *)shard->object->message->spec;
    if (serving != NULL && refusing != NULL) {
        report(check->listener, shard->route_count > 0,
               "the nodes of %s do not serve the same routes: %s serves those of Shard %s, and %s "
               "refuses them; give the name a shard or a nodeSelector",
               check->full_name, serving, shard->id, refusing);
    } else if (serving != NULL && (shards->owners_only & bit) != 0 &&
               spec->owners < shard->node_count) {
        report(check->listener, shard->route_count > 0,
               "the nodes of %s do not serve the same routes: in Shard %s, only the owners of a "
               "host accept it; give the Shard the mode Forward",
               check->full_name, shard->id);
    }
}

static void check_references(const struct name_check *check)
{
    const Skein__DnsName *name = check->name;
    const struct shards *shards = routing_shards(check->survey->control->routing);
    if (name->shard != NULL && shards_find(shards, name->shard) == NULL) {
        report(check->listener, true, "%s has no address, because there is no Shard %s",
               check->full_name, name->shard);
    }
    for (size_t i = 0; i < name->n_virtual_addresses; i++) {
        bool exists = false;
        for (size_t k = 0; k < check->survey->address_count; k++) {
            const char *vip = check->survey->addresses[k].vip;
            exists |= vip != NULL && strcmp(vip, name->virtual_addresses[i]) == 0;
        }
        if (!exists) {
            report(check->listener, true, "%s names the VirtualAddress %s, which does not exist",
                   check->full_name, name->virtual_addresses[i]);
        }
    }
    for (size_t i = 0; i < shards->count; i++) {
        if (shards->list[i]->object != NULL && (shards->refusing >> i & 1) != 0) {
            check_shard(check, shards, i);
        }
    }
}

static void check_addresses(const struct name_check *check)
{
    struct node_names private_nodes = {0};
    bool has_preferred = false, has_labels = true;
    for (size_t i = 0; i < check->survey->address_count; i++) {
        const struct dns_address *address = &check->survey->addresses[i];
        const struct dns_node *node = candidate_at(check, i);
        bool is_ipv4 = address->addr.sa.sa_family == AF_INET;
        char text[ADDR_TEXT_MAX];
        if (check->choices[i] == DNS_PRIVATE) {
            node_names_add(&private_nodes, address->node->name);
        }
        if (node == NULL) {
            continue;
        }
        has_preferred |= dns_node_matches(node, check->name->prefer);
        has_labels &= node->owner != NULL && node->owner->has_labels;
        if (check->choices[i] == DNS_CHOSEN && node->fact != NULL && node->fact->has_families &&
            (node->fact->families & dns_family_of(&address->addr)) == 0) {
            report(check->listener, true,
                   "%s has the address %s, but the node %s does not listen on port %u there; %s",
                   check->full_name, addr_format_ip(&address->addr, text), node->name,
                   node->fact->port,
                   is_ipv4 ? "check its listen.http and listen.https"
                           : "create Listeners with ipv6: true");
        }
    }
    if (private_nodes.count > 0) {
        report(check->listener, false,
               "%s leaves out the nodes without a public address: %s; set spec.publicAddresses of "
               "their Node objects, or give the name a nodeSelector",
               check->full_name, private_nodes.text);
    }
    if (check->name->prefer != NULL && !has_preferred && has_labels &&
        check->name->n_virtual_addresses == 0) {
        report(check->listener, false, "no node of %s matches its prefer", check->full_name);
    }
}

static void check_name(struct name_check *check, enum dns_rank rank)
{
    check_references(check);
    if (rank == DNS_RANK_NONE) {
        report(check->listener, true, "%s has no address, because it selects no node",
               check->full_name);
        return;
    }
    if (rank >= DNS_RANK_DRAINED) {
        report(check->listener, true, "%s has no node that is ready, so it is answered with %s",
               check->full_name,
               rank == DNS_RANK_DRAINED ? "the drained ones" : "addresses that may not work");
    }
    check_addresses(check);
}

/* ---- name servers ---- */

static void check_servers(const struct dns_survey *survey, const Skein__DnsZoneSpec *spec,
                          const struct dns_fault_listener *listener)
{
    struct dns_name_server servers[DNS_NAME_SERVERS_MAX];
    size_t count = dns_name_servers(survey, spec, servers);
    if (count == 0) {
        report(listener, true, "no node can answer, because all have listen.dns off");
    } else if (count == 1 && survey->node_count > 1) {
        report(listener, true, "only the node %s is a name server, so the zone fails with it",
               servers[0].node);
    }
    for (size_t i = 0; i < count; i++) {
        const struct dns_node *node = NULL;
        for (size_t k = 0; k < survey->node_count; k++) {
            if (strcmp(survey->nodes[k].name, servers[i].node) == 0) {
                node = &survey->nodes[k];
            }
        }
        if (node == NULL || !node->can_be_server) {
            report(listener, true, "spec.nameServers names the node %.64s, which %s",
                   servers[i].node,
                   node == NULL ? "is no member" : "has listen.dns off or an older version");
        }
    }
}

void dns_faults_find(const struct dns_survey *survey, const Skein__DnsZoneSpec *spec,
                     const struct dns_fault_listener *listener)
{
    enum dns_choice *choices = mem_array(survey->address_count + 1, sizeof(*choices));
    struct name_check check = {.survey = survey, .listener = listener, .choices = choices};
    if (survey->doubted_family != AF_UNSPEC) {
        int version = survey->doubted_family == AF_INET ? 4 : 6;
        report(listener, true,
               "the node %s has lost IPv%d to members that still run, so it gives IPv%d addresses "
               "only to queries that arrive over IPv%d; check its link and theirs",
               survey->self->name, version, version, version);
    }
    for (size_t i = 0; (check.name = dns_zone_name_at(spec, i)) != NULL; i++) {
        char *full_name = dns_zone_full_name(spec, check.name);
        check.full_name = full_name;
        check_name(&check, dns_select(survey, check.name, choices));
        mem_free(full_name);
    }
    check_servers(survey, spec, listener);
    mem_free(choices);
}

/* ---- problems ---- */

char *dns_reach_text(const struct dns_address *address)
{
    static const char *const effects[] = {
        [DNS_REACH_UNVERIFIED] = "it stays in DNS answers, because the fault may be theirs",
        [DNS_REACH_OVERRULED] = "it stays in DNS answers, because most addresses are unreachable",
        [DNS_REACH_LOST] = "DNS answers leave it out while another one works",
    };
    char text[ADDR_TEXT_MAX];
    if (address->reach == DNS_REACH_PRESUMED) {
        return NULL;
    }
    return mem_printf("other nodes cannot connect to %s; %s", addr_format(&address->addr, text),
                      effects[address->reach]);
}

struct zone_findings {
    struct findings *findings;
    const char *zone;
    bool has_one; /* a subject has one problem of a code */
};

static void add_fault(void *arg, const char *text, bool is_problem)
{
    struct zone_findings *to = arg;
    const struct problem_finding finding = {
        .code = PROBLEM_DnsNameFault, .kind = "DnsZone", .subject = to->zone};
    if (is_problem && !to->has_one) {
        findings_add(to->findings, &finding, "%s", text);
        to->has_one = true;
    }
}

/* Returns whether this node is a name server of the zone. */
static bool find_in_zone(const struct dns_zones *zones, const struct dns_survey *survey,
                         const struct object *zone, struct findings *findings)
{
    const Skein__DnsZoneSpec *spec = dns_zone_spec(zone->message);
    struct zone_findings to = {.findings = findings, .zone = zone->id};
    dns_faults_find(survey, spec, &(struct dns_fault_listener){add_fault, &to});
    const struct dns_delegation delegation = dns_delegation_of(zones->delegations, survey, spec);
    const struct problem_finding finding = {
        .code = PROBLEM_DnsDelegationWrong,
        .severity = delegation.state == DNS_DELEGATION_OUTDATED ? SEVERITY_NOTICE : SEVERITY_NONE,
        .kind = "DnsZone",
        .subject = zone->id,
    };
    if (delegation.state >= DNS_DELEGATION_OUTDATED) {
        findings_add(findings, &finding, "%s", delegation.reason);
    }
    struct dns_name_server servers[DNS_NAME_SERVERS_MAX];
    bool is_server = false;
    for (size_t i = dns_name_servers(survey, spec, servers); i-- > 0;) {
        is_server |= strcmp(servers[i].node, survey->self->name) == 0;
    }
    return is_server;
}

static void find_unreachable(const struct dns_address *address, struct findings *findings)
{
    char *text = dns_reach_text(address);
    if (text != NULL) {
        const struct problem_finding finding = {
            .code = PROBLEM_DnsAddressUnreachable,
            .severity = address->reach == DNS_REACH_UNVERIFIED ? SEVERITY_NOTICE : SEVERITY_NONE,
            .kind = "Node",
            .subject = address->node->name,
        };
        findings_add(findings, &finding, "%s", text);
    }
    mem_free(text);
}

void dns_zones_problems(void *self, struct findings *findings)
{
    const struct dns_zones *zones = self;
    if (!zones->is_active) {
        return;
    }
    struct dns_survey *survey = dns_survey_new(zones->control);
    bool is_server = false;
    for (size_t i = 0; i < survey->zone_count; i++) {
        is_server |= find_in_zone(zones, survey, survey->zones[i], findings);
    }
    for (size_t i = 0; i < survey->address_count; i++) {
        find_unreachable(&survey->addresses[i], findings);
    }
    const struct problem_finding finding = {
        .code = PROBLEM_DnsPortUnavailable, .kind = "Node", .subject = survey->self->name};
    if (is_server && zones->ports.error[0] != '\0') {
        findings_add(findings, &finding, "%s", zones->ports.error);
    }
    dns_survey_free(survey);
}
