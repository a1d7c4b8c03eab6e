/*
 * Keeps the table of the DNS thread current; see dns_zones.h.
 */
#include "node/control/dns/dns_zones_int.h"

#include "gossip/net/gossip_net.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/data_probe.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/module.h"
#include "proto/validate/acme_dns.h"

#include <string.h>

enum { REFRESH_MS = 100 }; /* the shortest time between two refreshes that are not urgent */

/* ---- the table ---- */

static void add_names(struct dns_zone *zone, const struct dns_survey *survey,
                      const Skein__DnsZoneSpec *spec, uint32_t *node_ttls)
{
    enum dns_choice *choices = mem_array(survey->address_count + 1, sizeof(*choices));
    const Skein__DnsName *name;
    for (size_t i = 0; (name = dns_zone_name_at(spec, i)) != NULL; i++) {
        char *full_name = dns_zone_full_name(spec, name);
        struct dns_host *host = dns_zone_add_host(zone, full_name, zone->ttl_s);
        mem_free(full_name);
        (void)dns_select(survey, name, choices);
        for (size_t k = 0; k < survey->address_count; k++) {
            const struct dns_address *address = &survey->addresses[k];
            if (choices[k] != DNS_CHOSEN) {
                continue;
            }
            dns_host_add_address(host, &address->addr);
            if (address->node != NULL) {
                uint32_t *ttl_s = &node_ttls[address->node - survey->nodes];
                *ttl_s = MAX(*ttl_s, zone->ttl_s);
            }
        }
    }
    mem_free(choices);
}

static void add_servers(struct dns_zone *zone, const struct dns_survey *survey,
                        const Skein__DnsZoneSpec *spec)
{
    struct dns_name_server servers[DNS_NAME_SERVERS_MAX];
    size_t count = dns_name_servers(survey, spec, servers);
    for (size_t i = 0; i < count; i++) {
        dns_zone_add_server(zone, servers[i].name);
        if (!acme_dns_is_within(servers[i].name, zone->name)) {
            continue;
        }
        struct dns_host *host = dns_zone_add_host(zone, servers[i].name, DNS_SERVER_TTL_S);
        for (size_t k = 0; k < survey->address_count; k++) {
            if (dns_server_has_address(&servers[i], &survey->addresses[k])) {
                dns_host_add_address(host, &survey->addresses[k].addr);
            }
        }
    }
}

/* The parent may still name a node that a newer one has displaced from the default set. */
static void add_spare_servers(struct dns_zone *zone, const struct dns_survey *survey)
{
    for (size_t i = 0; i < survey->address_count; i++) {
        const struct dns_address *address = &survey->addresses[i];
        if (dns_can_be_server(survey, address)) {
            const struct dns_name_server server = dns_default_server(address->node, zone->name);
            dns_host_add_address(dns_zone_add_host(zone, server.name, DNS_SERVER_TTL_S),
                                 &address->addr);
        }
    }
}

/* `node_ttls` gets the longest TTL of the answers with each node of the survey. */
static struct dns_table *build_table(const struct dns_zones *zones, const struct dns_survey *survey,
                                     uint32_t *node_ttls)
{
    struct dns_table *table = dns_table_new();
    table->doubted_family = survey->doubted_family;
    for (size_t i = 0; i < survey->zone_count; i++) {
        const Skein__DnsZoneSpec *spec = dns_zone_spec(survey->zones[i]->message);
        uint32_t serial = (uint32_t)(hlc_wall_ms(survey->zones[i]->modified_hlc) / 1000);
        struct dns_zone *zone = dns_table_add_zone(table, spec->zone, dns_zone_ttl_s(spec), serial);
        add_names(zone, survey, spec, node_ttls);
        add_servers(zone, survey, spec);
        add_spare_servers(zone, survey);
    }
    for (const struct dns_challenge *at = zones->challenges; at != NULL; at = at->hh.next) {
        struct dns_zone *zone = unconst(dns_table_find(table, at->text.name));
        if (zone != NULL) {
            dns_zone_add_text(zone, at->text.name, at->text.value);
        }
    }
    return table;
}

/* ---- what resolvers may still have ---- */

static void remove_presence(struct dns_zones *zones, struct dns_presence *presence)
{
    ASSERT(zones->presences != NULL);
    HASH_DEL(zones->presences, presence);
    mem_free(presence);
}

static void expire_presences(struct dns_zones *zones, uint64_t now_ms)
{
    struct dns_presence *presence, *next;
    HASH_ITER (hh, zones->presences, presence, next) {
        if (presence->ttl_s != 0) {
            uint64_t end_ms = now_ms + presence->ttl_s * UINT64_C(1000) + DNS_EXPIRY_MARGIN_MS;
            presence->expires_ms = MAX(presence->expires_ms, end_ms);
            presence->ttl_s = 0;
        } else if (presence->expires_ms <= now_ms) {
            remove_presence(zones, presence);
        }
    }
}

static void note_presence(struct dns_zones *zones, uint64_t member, uint32_t ttl_s)
{
    struct dns_presence *presence = NULL;
    HASH_FIND(hh, zones->presences, &member, sizeof(member), presence);
    if (presence == NULL) {
        presence = mem_new(sizeof(*presence));
        presence->member = member;
        HASH_ADD(hh, zones->presences, member, sizeof(presence->member), presence);
    }
    presence->ttl_s = ttl_s;
}

/* ---- refreshing ---- */

static bool has_substitute(const struct dns_survey *survey)
{
    bool found = false;
    for (size_t i = 0; i < survey->node_count; i++) {
        found |= !survey->nodes[i].is_self && dns_node_accepts_clients(&survey->nodes[i]);
    }
    return found;
}

/* A node that is joining, or has left gossip, does not know the state of the others. */
static bool should_answer(const struct dns_zones *zones, const struct dns_survey *survey)
{
    return zones->state != DNS_NODE_JOINING &&
           (survey->self->state != DNS_NODE_DOWN || !has_substitute(survey));
}

static void deactivate(struct dns_zones *zones)
{
    dns_ports_close(&zones->ports);
    dns_probes_update(zones, NULL);
    dns_delegations_free(zones->delegations);
    zones->delegations = NULL;
    zones->is_active = false;
}

static void refresh(struct dns_zones *zones)
{
    struct control *control = zones->control;
    zones->is_outdated = zones->is_urgent = false;
    zones->refreshed_ms = time_mono_ms();
    expire_presences(zones, zones->refreshed_ms);
    if (objects_count(control->objects, kind_by_name("DnsZone")) == 0) {
        if (zones->is_active) {
            deactivate(zones);
            int rc UNUSED =
                gossip_fact_set(control->core, FACT_DNS, "", 0, "", 0, gossip_net_now());
        }
        return;
    }
    if (!zones->is_active) {
        zones->is_active = true;
        zones->delegations = dns_delegations_new();
    }
    struct dns_survey *survey = dns_survey_new(control);
    dns_probes_update(zones, survey);
    dns_fact_publish(zones, survey);
    dns_survey_free(survey);

    survey = dns_survey_new(control); /* with this node's new fact */
    uint32_t *node_ttls = mem_array(survey->node_count, sizeof(*node_ttls));
    struct dns_table *table = build_table(zones, survey, node_ttls);
    for (size_t i = 0; i < survey->node_count; i++) {
        if (node_ttls[i] != 0) {
            note_presence(zones, survey->nodes[i].id, node_ttls[i]);
        }
    }
    if (should_answer(zones, survey)) {
        dns_ports_update(&zones->ports, survey, table);
    } else {
        dns_ports_close(&zones->ports);
        dns_table_free(table);
    }
    if (control->phase == NODE_SERVING) {
        dns_delegations_tick(zones->delegations, survey);
    }
    mem_free(node_ttls);
    dns_survey_free(survey);
}

static bool may_refresh(const struct dns_zones *zones)
{
    return zones->probes != NULL && !zones->is_retired;
}

static void dns_zones_turn(void *self, struct control *control)
{
    struct dns_zones *zones = self;
    if (!may_refresh(zones)) {
        return;
    }
    if (zones->is_urgent || (zones->is_active && zones->state != dns_own_state(zones))) {
        refresh(zones);
    } else if (zones->is_active && zones->is_outdated) {
        uint64_t passed_ms = time_mono_ms() - zones->refreshed_ms;
        if (passed_ms >= REFRESH_MS) {
            refresh(zones);
        } else {
            control_wake(control, REFRESH_MS - passed_ms);
        }
    }
}

/* Labels, the holders of virtual addresses and the machine's addresses change without a hook. */
static void dns_zones_tick(void *self, struct control *control UNUSED)
{
    struct dns_zones *zones = self;
    if (may_refresh(zones) && (zones->is_active || zones->presences != NULL)) {
        refresh(zones);
    }
}

static void dns_zones_changed(void *self, const struct objects_change *change)
{
    struct dns_zones *zones = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    const ProtobufCMessageDescriptor *type = object != NULL ? object->kind->descriptor : NULL;
    zones->is_urgent |= type == &skein__dns_zone__descriptor ||
                        (zones->is_active && type == &skein__node__descriptor);
    zones->is_outdated |=
        type == &skein__shard__descriptor || type == &skein__virtual_address__descriptor;
}

static void mark_outdated(void *self)
{
    ((struct dns_zones *)self)->is_outdated = true;
}

static void dns_zones_fact_changed(void *self, uint64_t member UNUSED, uint16_t topic UNUSED,
                                   const void *key UNUSED, size_t key_len UNUSED,
                                   const void *value UNUSED, size_t value_len UNUSED)
{
    mark_outdated(self);
}

/* ---- the interface ---- */

static void remove_challenge(struct dns_zones *zones, struct dns_challenge *challenge)
{
    HASH_DEL(zones->challenges, challenge);
    mem_free(challenge->id);
    mem_free(challenge->text.name);
    mem_free(challenge->text.value);
    mem_free(challenge);
}

void dns_zones_set_text(struct dns_zones *zones, const char *id, const char *name,
                        const char *value)
{
    struct dns_challenge *challenge = NULL;
    HASH_FIND_STR(zones->challenges, id, challenge);
    zones->is_urgent |= challenge != NULL || name != NULL;
    if (challenge != NULL) {
        remove_challenge(zones, challenge);
    }
    if (name != NULL) {
        challenge = mem_new(sizeof(*challenge));
        challenge->id = mem_strdup(id);
        challenge->text = (struct dns_text){mem_strdup(name), mem_strdup(value)};
        HASH_ADD_KEYPTR(hh, zones->challenges, challenge->id, strlen(id), challenge);
    }
}

bool dns_zones_have(const struct dns_zones *zones, const char *domain)
{
    struct dns_survey *survey = dns_survey_new(zones->control);
    bool found = dns_survey_has_zone(survey, domain);
    dns_survey_free(survey);
    return found;
}

uint64_t dns_zones_begin_stop(struct dns_zones *zones)
{
    if (!may_refresh(zones) || !zones->is_active) {
        return 0;
    }
    refresh(zones);
    struct dns_survey *survey = dns_survey_new(zones->control);
    const struct dns_presence *presence = NULL;
    HASH_FIND(hh, zones->presences, &survey->self->id, sizeof(uint64_t), presence);
    uint64_t end_ms = presence != NULL && has_substitute(survey) ? presence->expires_ms : 0;
    dns_survey_free(survey);
    return MIN(end_ms - MIN(end_ms, time_mono_ms()), (uint64_t)DNS_STOP_DELAY_MAX_MS);
}

void dns_zones_retire(struct dns_zones *zones)
{
    if (may_refresh(zones)) {
        zones->is_retired = true;
        deactivate(zones);
    }
}

/* ---- the module ---- */

static int dns_zones_start(struct control *control, struct err_info *err UNUSED)
{
    control->dns_zones = mem_new(sizeof(struct dns_zones));
    control->dns_zones->control = control;
    return RC_OK;
}

/* The next process of an upgrade answers from here on, so that no query finds the port closed. */
static void dns_zones_attach(void *self, struct control *control UNUSED)
{
    struct dns_zones *zones = self;
    zones->probes = dns_probes_new(zones);
    refresh(zones);
}

static void dns_zones_stop(void *self)
{
    struct dns_zones *zones = self;
    dns_zones_retire(zones);
    data_probes_free(zones->probes);
    zones->probes = NULL;
}

static void dns_zones_free(void *self)
{
    struct dns_zones *zones = self;
    while (zones->challenges != NULL) {
        remove_challenge(zones, zones->challenges);
    }
    while (zones->presences != NULL) {
        remove_presence(zones, zones->presences);
    }
    mem_free(zones);
}

MODULE(dns_zones) = {
    .start = dns_zones_start,
    .attach = dns_zones_attach,
    .object_changed = dns_zones_changed,
    .fact_changed = dns_zones_fact_changed,
    .fact_topic = FACT_DNS,
    .members_changed = mark_outdated,
    .turn = dns_zones_turn,
    .tick = dns_zones_tick,
    .problems = dns_zones_problems,
    .status = dns_zones_status,
    .metrics = dns_zones_metrics,
    .stop = dns_zones_stop,
    .free = dns_zones_free,
};
