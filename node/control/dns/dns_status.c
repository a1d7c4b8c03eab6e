/*
 * The status of a DnsZone, and the metrics of the DNS server.
 */
#include "node/control/dns/dns_zones_int.h"

#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/timesrc.h"
#include "node/control/status/status.h"
#include "proto/validate/acme_dns.h"

#include <string.h>

static void append_once(char ***list, size_t *count, char *text)
{
    for (size_t i = 0; i < *count; i++) {
        if (strcmp((*list)[i], text) == 0) {
            mem_free(text);
            return;
        }
    }
    status_append(list, count, text);
}

static char *address_text(const struct dns_address *address)
{
    char text[ADDR_TEXT_MAX];
    return mem_strdup(addr_format_ip(&address->addr, text));
}

static void list_parent_records(Skein__DnsZoneStatus *status, const struct dns_survey *survey,
                                const Skein__DnsZoneSpec *spec)
{
    struct dns_name_server servers[DNS_NAME_SERVERS_MAX];
    size_t count = dns_name_servers(survey, spec, servers);
    for (size_t i = 0; i < count; i++) {
        append_once(&status->parent_records, &status->n_parent_records,
                    mem_printf("%s. IN NS %s.", spec->zone, servers[i].name));
    }
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < survey->address_count; k++) {
            const struct addr *address = &survey->addresses[k].addr;
            char text[ADDR_TEXT_MAX];
            if (dns_server_has_address(&servers[i], &survey->addresses[k])) {
                append_once(&status->parent_records, &status->n_parent_records,
                            mem_printf("%s. IN %s %s", servers[i].name,
                                       address->sa.sa_family == AF_INET ? "A" : "AAAA",
                                       addr_format_ip(address, text)));
            }
        }
    }
}

/* `uses` gets the best that any name does with each address. */
static void list_names(Skein__DnsZoneStatus *status, const struct dns_survey *survey,
                       const Skein__DnsZoneSpec *spec, enum dns_choice *uses)
{
    enum dns_choice *choices = mem_array(survey->address_count + 1, sizeof(*choices));
    const Skein__DnsName *name;
    status->names = mem_array(spec->n_names + 1, sizeof(Skein__DnsNameStatus *));
    while ((name = dns_zone_name_at(spec, status->n_names)) != NULL) {
        Skein__DnsNameStatus *entry = status->names[status->n_names++] = mem_new(sizeof(*entry));
        skein__dns_name_status__init(entry);
        entry->name = dns_zone_full_name(spec, name);
        (void)dns_select(survey, name, choices);
        for (size_t i = 0; i < survey->address_count; i++) {
            uses[i] = MAX(uses[i], choices[i]);
            if (choices[i] == DNS_CHOSEN) {
                append_once(&entry->addresses, &entry->n_addresses,
                            address_text(&survey->addresses[i]));
            }
        }
    }
    mem_free(choices);
}

static char *reason_of(const struct dns_address *address, enum dns_choice use)
{
    static const char *const states[] = {
        [DNS_NODE_FAULTY] = "it has a fault",   [DNS_NODE_DRAINED] = "it is drained or unfit",
        [DNS_NODE_STOPPING] = "it is stopping", [DNS_NODE_JOINING] = "it is not ready yet",
        [DNS_NODE_DOWN] = "it is down",
    };
    if (use == DNS_UNSELECTED) {
        return mem_strdup("no name selects it");
    }
    if (use == DNS_PRIVATE) {
        return mem_strdup("it has no public address");
    }
    if (use == DNS_UNPREFERRED) {
        return mem_strdup("other nodes are preferred");
    }
    if (address->node->state == DNS_NODE_SERVING || address->reach == DNS_REACH_LOST) {
        return dns_reach_text(address);
    }
    return mem_printf("%s%s", states[address->node->state],
                      use == DNS_CHOSEN ? ", but a name has no better node" : "");
}

static Skein__DnsNodeStatus *node_status(const struct dns_zones *zones,
                                         const struct dns_survey *survey,
                                         const struct dns_node *node, const enum dns_choice *uses)
{
    Skein__DnsNodeStatus *status = mem_new(sizeof(*status));
    skein__dns_node_status__init(status);
    status->node = mem_strdup(node->name);
    enum dns_choice best = DNS_UNSELECTED;
    for (size_t i = 0; i < survey->address_count; i++) {
        if (survey->addresses[i].node == node) {
            best = MAX(best, uses[i]);
        }
    }
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        if (address->node != node || (uses[i] == DNS_UNSELECTED && best != DNS_UNSELECTED)) {
            continue;
        }
        append_once(&status->addresses, &status->n_addresses, address_text(address));
        if (status->reason == NULL && (uses[i] == best || address->reach == DNS_REACH_LOST)) {
            status->reason = reason_of(address, uses[i]);
        }
    }
    const struct dns_presence *presence = NULL;
    HASH_FIND(hh, zones->presences, &node->id, sizeof(node->id), presence);
    const char *state = "Out";
    if (best == DNS_CHOSEN) {
        state = "In";
    } else if (best >= DNS_OUTRANKED && presence != NULL &&
               (presence->ttl_s != 0 || time_mono_ms() < presence->expires_ms)) {
        state = "Expiring";
    }
    status->state = mem_strdup(state);
    return status;
}

static void warn_of_fault(void *object, const char *text, bool is_problem UNUSED)
{
    status_warn(object, mem_strdup(text));
}

static void describe_delegation(const struct dns_zones *zones, const struct dns_survey *survey,
                                const struct object *object)
{
    static const char *const names[] = {[DNS_DELEGATION_UNKNOWN] = "Unknown",
                                        [DNS_DELEGATION_OK] = "Ok",
                                        [DNS_DELEGATION_OUTDATED] = "Outdated",
                                        [DNS_DELEGATION_WRONG] = "Wrong"};
    Skein__DnsZoneStatus *status = (Skein__DnsZoneStatus *)object->message->status;
    const Skein__DnsZoneSpec *spec = dns_zone_spec(object->message);
    const struct dns_delegation delegation = dns_delegation_of(zones->delegations, survey, spec);
    status->delegation = mem_strdup(names[delegation.state]);
    if (delegation.state != DNS_DELEGATION_OK) {
        status->delegation_reason = mem_strdup(delegation.reason);
    }
    if (delegation.checked_wall_ms != 0) {
        status->checked = status_time_new(delegation.checked_wall_ms);
    }
    if (delegation.state >= DNS_DELEGATION_OUTDATED) {
        status_warn(object, mem_printf("delegation: %s; skeinctl dns prints the records to create",
                                       delegation.reason));
    }
    const char *objector = dns_delegation_objector(survey, object);
    if (objector != NULL && delegation.state != DNS_DELEGATION_WRONG) {
        status_warn(object, mem_printf("the node %s finds the delegation wrong; skeinctl problems "
                                       "has the reason",
                                       objector));
    }
    dns_delegations_hasten(zones->delegations, spec->zone);
}

static void fill(const struct dns_zones *zones, const struct dns_survey *survey,
                 const struct object *object)
{
    Skein__DnsZoneStatus *status = (Skein__DnsZoneStatus *)object->message->status;
    const Skein__DnsZoneSpec *spec = dns_zone_spec(object->message);
    enum dns_choice *uses = mem_array(survey->address_count + 1, sizeof(*uses));
    list_parent_records(status, survey, spec);
    list_names(status, survey, spec, uses);
    status->nodes = mem_array(survey->node_count, sizeof(Skein__DnsNodeStatus *));
    for (size_t i = 0; i < survey->node_count; i++) {
        status->nodes[status->n_nodes++] = node_status(zones, survey, &survey->nodes[i], uses);
    }
    mem_free(uses);
    dns_faults_find(survey, spec, &(struct dns_fault_listener){warn_of_fault, unconst(object)});
    describe_delegation(zones, survey, object);
    if (zones->ports.error[0] != '\0') {
        status_warn(object, mem_printf("the node %s %s", survey->self->name, zones->ports.error));
    }
    if (dns_zone_ttl_s(spec) * 1000 + DNS_EXPIRY_MARGIN_MS > DNS_STOP_DELAY_MAX_MS) {
        status_warn(object, mem_printf("a node that stops waits at most %d s, which is not enough "
                                       "for this ttl; drain it first",
                                       DNS_STOP_DELAY_MAX_MS / 1000));
    }
}

static void warn_of_providers(const struct dns_zones *zones, const struct object *settings)
{
    const Skein__SettingsSpec *spec = (const void *)settings->message->spec;
    for (size_t i = 0; spec != NULL && spec->acme != NULL && i < spec->acme->n_dns; i++) {
        const char *domain = spec->acme->dns[i]->dns_zone;
        if (domain != NULL && !dns_zones_have(zones, domain)) {
            status_warn(
                settings,
                mem_printf("ACME: no DnsZone has the spec.zone %s, which acme.dns[%zu] names",
                           domain, i));
        }
    }
}

void dns_zones_status(const void *self, const struct object *object)
{
    const struct dns_zones *zones = self;
    if (object->kind->descriptor == &skein__settings__descriptor) {
        warn_of_providers(zones, object);
    }
    if (object->kind->descriptor != &skein__dns_zone__descriptor) {
        return;
    }
    if (object->message->status == NULL) {
        object->message->status = mem_new(sizeof(Skein__DnsZoneStatus));
        skein__dns_zone_status__init((Skein__DnsZoneStatus *)object->message->status);
    }
    struct dns_survey *survey = dns_survey_new(zones->control);
    bool is_in_force = false;
    for (size_t i = 0; i < survey->zone_count; i++) {
        is_in_force |= strcmp(survey->zones[i]->id, object->id) == 0;
    }
    const Skein__DnsZoneSpec *spec = dns_zone_spec(object->message);
    if (is_in_force && zones->is_active) {
        fill(zones, survey, object);
    } else if (!is_in_force) {
        status_warn(object, mem_strdup(spec != NULL && dns_survey_has_zone(survey, spec->zone)
                                           ? "it has no effect: an older DnsZone has this domain"
                                           : "it has no effect: it is not valid for this version, "
                                             "or exceeds the limit on zones"));
    }
    dns_survey_free(survey);
}

void dns_zones_metrics(const void *self, struct buf *out)
{
    static const char *const results[DNS_RESULTS] = {
        [DNS_RESULT_ANSWERED] = "answered",   [DNS_RESULT_NXDOMAIN] = "nxdomain",
        [DNS_RESULT_TRUNCATED] = "truncated", [DNS_RESULT_REFUSED] = "refused",
        [DNS_RESULT_MALFORMED] = "malformed", [DNS_RESULT_DROPPED] = "dropped"};
    const struct dns_zones *zones = self;
    if (!zones->is_active) {
        return;
    }
    const char *metric = "skein_dns_zone_queries_total";
    text_family(out, metric, "counter", "Queries that this node got for DnsZones, by result.");
    for (size_t i = 0; i < DNS_RESULTS; i++) {
        text_sample(out, metric, TEXT_LABELS("result", results[i]),
                    zones->ports.counters.queries[i]);
    }
    const struct dns_presence *presence = NULL;
    uint64_t id = gossip_member_at(zones->control->core, 0)->id;
    HASH_FIND(hh, zones->presences, &id, sizeof(id), presence);
    text_gauge(out, "skein_dns_zone_answered", "1 while this node is in an answer of a DnsZone.",
               presence != NULL && presence->ttl_s != 0);
}
