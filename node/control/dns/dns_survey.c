/*
 * Collects the zones, the members and their addresses; see dns_survey.h.
 */
#include "node/control/dns/dns_survey.h"

#include "node/base/capability.h"
#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/control/cluster/membership.h"
#include "node/control/failover/vips.h"
#include "node/control/ownership/ownership.h"
#include "proto/fault.h"

#include <stdlib.h>
#include <string.h>

/* ---- zones ---- */

struct zone_list {
    const struct object **items;
    size_t count;
};

/* A newer version may accept names that this one cannot encode. */
static bool is_valid(const struct object *object)
{
    struct faults faults;
    faults_init(&faults);
    object_validate(object->kind, &object->message->base, &faults);
    bool has_faults = faults_any(&faults);
    faults_deinit(&faults);
    return !has_faults;
}

static bool list_zone(void *arg, const struct object *object)
{
    struct zone_list *list = arg;
    if (dns_zone_spec(object->message) != NULL && is_valid(object)) {
        list->items = mem_grow(list->items, list->count + 1, sizeof(const struct object *));
        list->items[list->count++] = object;
    }
    return true;
}

static int compare_age(const void *left, const void *right)
{
    const struct object *a = *(const struct object *const *)left;
    const struct object *b = *(const struct object *const *)right;
    if (a->created_hlc != b->created_hlc) {
        return a->created_hlc < b->created_hlc ? -1 : 1;
    }
    return strcmp(a->id, b->id);
}

bool dns_survey_has_zone(const struct dns_survey *survey, const char *domain)
{
    bool found = false;
    for (size_t i = 0; i < survey->zone_count; i++) {
        found |= strcmp(dns_zone_spec(survey->zones[i]->message)->zone, domain) == 0;
    }
    return found;
}

/* Concurrent writes can create a domain twice, or too many zones. */
static void collect_zones(struct dns_survey *survey)
{
    struct zone_list list = {0};
    objects_each(survey->control->objects, kind_by_name("DnsZone"), NULL, list_zone, &list);
    if (list.count > 1) {
        qsort(list.items, list.count, sizeof(const struct object *), compare_age);
    }
    for (size_t i = 0; i < list.count && survey->zone_count < DNS_ZONES_MAX; i++) {
        if (!dns_survey_has_zone(survey, dns_zone_spec(list.items[i]->message)->zone)) {
            survey->zones[survey->zone_count++] = list.items[i];
        }
    }
    mem_free(list.items);
}

/* ---- nodes ---- */

static enum dns_node_state state_of(const struct control *control,
                                    const struct gossip_member *member,
                                    const Skein__Facts__DnsFact *fact)
{
    if (!status_is_running(member)) {
        return DNS_NODE_DOWN;
    }
    if (fact != NULL) {
        bool is_known = fact->state >= DNS_NODE_SERVING && fact->state <= DNS_NODE_DOWN;
        return is_known ? (enum dns_node_state)fact->state : DNS_NODE_DRAINED;
    }
    /* It has an older version, or has not heard of the zone yet, or is being upgraded in place. */
    const struct node_fact *general = facts_last_node(control->facts, member->id);
    if (general != NULL && general->draining) {
        return DNS_NODE_DRAINED;
    }
    return member->ready || (general != NULL && general->ready) ? DNS_NODE_SERVING
                                                                : DNS_NODE_JOINING;
}

static struct dns_node read_node(const struct control *control, const struct gossip_member *member)
{
    struct dns_node node = {
        .id = member->id,
        .name = member->name,
        .is_self = member->is_self,
        .fact = fact_unpack(control->core, member->id, FACT_DNS, "", 0,
                            &skein__facts__dns_fact__descriptor),
        .owner = owner_view_find(ownership_view(control->ownership), member->id),
    };
    node.state = state_of(control, member, node.fact);
    node.is_witness = member->state == MEMBER_ALIVE && node.fact != NULL;
    node.can_be_server = node.fact != NULL ? !node.fact->is_dns_off
                                           : !version_lacks(member->version, CAPABILITY_DNS_ZONES);
    node.site = node.owner != NULL ? node.owner->zone : NULL;
    return node;
}

static int compare_nodes(const void *left, const void *right)
{
    const struct dns_node *a = left, *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : member_ids_compare(&a->id, &b->id);
}

/* A machine that returns without its disk replaces the member that had its name. */
static bool is_replaced(const struct gossip *core, const struct gossip_member *member)
{
    const struct gossip_member *other = status_is_running(member) || member->is_self
                                            ? NULL
                                            : status_find_member(core, member->name);
    return other != NULL && other != member;
}

static void collect_nodes(struct dns_survey *survey)
{
    const struct gossip *core = survey->control->core;
    survey->nodes = mem_array(gossip_member_count(core), sizeof(*survey->nodes));
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        if (!is_replaced(core, gossip_member_at(core, i))) {
            survey->nodes[survey->node_count++] =
                read_node(survey->control, gossip_member_at(core, i));
        }
    }
    qsort(survey->nodes, survey->node_count, sizeof(*survey->nodes), compare_nodes);
    for (size_t i = 0; i < survey->node_count; i++) {
        if (survey->nodes[i].is_self) {
            survey->self = &survey->nodes[i];
        }
    }
}

/* ---- addresses ---- */

static bool is_private(const struct addr *address)
{
    static const struct cidr networks[] = {
        {{10}, 4, 8},       {{172, 16}, 4, 12},     {{192, 168}, 4, 16},
        {{100, 64}, 4, 10}, {{127}, 4, 8},          {{169, 254}, 4, 16},
        {{0xfc}, 16, 7},    {{0xfe, 0x80}, 16, 10}, {{[15] = 1}, 16, 128},
    };
    const struct cidr ip = cidr_of_addr(address);
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(networks); i++) {
        found |= cidr_has(&networks[i], ip.addr, ip.len);
    }
    return found;
}

static void add_address(struct dns_survey *survey, struct dns_address address, bool is_probed)
{
    const struct dns_node *node = address.node;
    bool has_port =
        is_probed && node != NULL && node->fact != NULL && node->fact->port <= UINT16_MAX;
    survey->has_public_server |=
        address.vip == NULL && node != NULL && node->can_be_server && address.is_public;
    address.addr = addr_unmapped(&address.addr);
    addr_set_port(&address.addr, has_port ? (uint16_t)node->fact->port : 0);
    survey->addresses = mem_grow(survey->addresses, survey->address_count + 1, sizeof(address));
    survey->addresses[survey->address_count++] = address;
}

static const Skein__NodeSpec *spec_with_addresses(const struct control *control, const char *name)
{
    const struct object *object = objects_find(control->objects, kind_by_name("Node"), name);
    const Skein__NodeSpec *spec = object != NULL ? (const void *)object->message->spec : NULL;
    return spec != NULL && spec->n_public_addresses > 0 ? spec : NULL;
}

static void collect_own_addresses(struct dns_survey *survey, const struct dns_node *node)
{
    char id[MEMBER_ID_TEXT_MAX];
    const Skein__NodeSpec *spec =
        spec_with_addresses(survey->control, status_member_id(node->id, id));
    if (spec == NULL) {
        spec = spec_with_addresses(survey->control, node->name);
    }
    struct dns_address address = {.node = node, .is_public = true};
    /* A member that gossip has lost may still be reachable in its other address family. */
    bool is_probed = dns_node_accepts_clients(node) ||
                     (node->state == DNS_NODE_DOWN && spec != NULL && spec->n_public_addresses > 1);
    for (size_t i = 0; spec != NULL && i < spec->n_public_addresses; i++) {
        const char *text = spec->public_addresses[i];
        if (addr_parse_ip(text, strlen(text), &address.addr) == RC_OK) {
            add_address(survey, address, is_probed);
        }
    }
    address.addr = member_with_id(survey->control->core, node->id)->addr;
    if (spec == NULL && address.addr.sa.sa_family != AF_UNSPEC) {
        address.is_public = !is_private(&address.addr);
        add_address(survey, address, is_probed);
    }
}

static void collect_virtual_address(struct dns_survey *survey, const char *name)
{
    const struct control *control = survey->control;
    for (size_t i = 0; i < survey->address_count; i++) {
        if (survey->addresses[i].vip != NULL && strcmp(survey->addresses[i].vip, name) == 0) {
            return;
        }
    }
    const struct object *object =
        objects_find(control->objects, kind_by_name("VirtualAddress"), name);
    const Skein__VirtualAddressSpec *spec =
        object != NULL ? (const void *)object->message->spec : NULL;
    char canonical[VIRTUAL_ADDRESS_MAX];
    struct dns_address address = {.vip = name, .is_public = true};
    struct err_info err = {0};
    if (spec == NULL || spec->address == NULL ||
        virtual_address_canonical(spec->address, canonical, &address.addr, &err) != RC_OK) {
        return;
    }
    add_address(survey, address, false);
    for (size_t i = 0; i < survey->node_count; i++) {
        address.node = &survey->nodes[i];
        if (vips_is_held_by(control->vips, name, member_with_id(control->core, address.node->id))) {
            /* A probe of an anycast address would reach the node that sends it. */
            add_address(survey, address,
                        dns_node_accepts_clients(address.node) &&
                            spec->mode != SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Anycast);
        }
    }
}

static void collect_addresses(struct dns_survey *survey)
{
    for (size_t i = 0; i < survey->zone_count; i++) {
        const Skein__DnsZoneSpec *spec = dns_zone_spec(survey->zones[i]->message);
        for (size_t k = 0; k < spec->n_names; k++) {
            for (size_t at = 0; at < spec->names[k]->n_virtual_addresses; at++) {
                collect_virtual_address(survey, spec->names[k]->virtual_addresses[at]);
            }
        }
    }
    for (size_t i = 0; i < survey->node_count; i++) {
        collect_own_addresses(survey, &survey->nodes[i]);
    }
}

struct dns_survey *dns_survey_new(const struct control *control)
{
    struct dns_survey *survey = mem_new(sizeof(*survey));
    survey->control = control;
    collect_zones(survey);
    collect_nodes(survey);
    collect_addresses(survey);
    dns_reach_decide(survey);
    return survey;
}

void dns_survey_free(struct dns_survey *survey)
{
    for (size_t i = 0; i < survey->node_count; i++) {
        if (survey->nodes[i].fact != NULL) {
            skein__facts__dns_fact__free_unpacked(survey->nodes[i].fact, NULL);
        }
    }
    mem_free(survey->nodes);
    mem_free(survey->addresses);
    mem_free(survey);
}
