/*
 * Addresses that a node must not add, because it would lose its peers or its network: those of the
 * members, gateways and broadcast addresses. The API refuses them, and each node checks again,
 * because members and routes change and nodes differ in their networks.
 */
#include "node/base/mem.h"
#include "node/control/cluster/facts.h"
#include "node/control/failover/vips_int.h"
#include "node/vip/links/machine.h"
#include "proto/facts.pb-c.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

enum { GATEWAYS_MAX = 256 };

struct reserved {
    const struct gossip *core;
    struct addr *heartbeats; /* by member index */
    int rc;                  /* of reading the machine */
    struct machine machine;
    bool has_gateways;
    size_t gateway_count;
    struct addr gateways[GATEWAYS_MAX];
};

static bool is_same_ip(const struct addr *a, const struct addr *b)
{
    if (a->sa.sa_family != b->sa.sa_family) {
        return false;
    }
    return a->sa.sa_family == AF_INET ? a->in4.sin_addr.s_addr == b->in4.sin_addr.s_addr
                                      : IN6_ARE_ADDR_EQUAL(&a->in6.sin6_addr, &b->in6.sin6_addr);
}

static struct addr heartbeat_address(const struct gossip *core, uint64_t member)
{
    struct addr address = {0};
    Skein__Facts__VipNodeFact *fact =
        fact_unpack(core, member, FACT_VIP, "", 0, &skein__facts__vip_node_fact__descriptor);
    if (fact == NULL) {
        return address;
    }
    if (fact->address == NULL || addr_parse(fact->address, &address, NULL) != RC_OK) {
        address = (struct addr){0};
    }
    skein__facts__vip_node_fact__free_unpacked(fact, NULL);
    return address;
}

static struct reserved *reserved_new(const struct gossip *core)
{
    struct reserved *reserved = mem_new(sizeof(*reserved));
    reserved->core = core;
    reserved->heartbeats = mem_array(gossip_member_count(core), sizeof(struct addr));
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        reserved->heartbeats[i] = heartbeat_address(core, gossip_member_at(core, i)->id);
    }
    reserved->rc = machine_open(&reserved->machine, false, NULL);
    return reserved;
}

static void reserved_free(struct reserved *reserved)
{
    if (reserved == NULL) {
        return;
    }
    if (reserved->rc == RC_OK) {
        machine_close(&reserved->machine);
    }
    mem_free(reserved->heartbeats);
    mem_free(reserved);
}

static bool lists_gateway(const struct reserved *reserved, const struct addr *address)
{
    for (size_t i = 0; i < reserved->gateway_count; i++) {
        if (is_same_ip(&reserved->gateways[i], address)) {
            return true;
        }
    }
    return false;
}

static void add_gateway(void *arg, const struct addr *gateway)
{
    struct reserved *reserved = arg;
    if (reserved->gateway_count < GATEWAYS_MAX && !lists_gateway(reserved, gateway)) {
        reserved->gateways[reserved->gateway_count++] = *gateway;
    }
}

static bool is_gateway(struct reserved *reserved, const struct addr *address)
{
    if (!reserved->has_gateways) {
        reserved->has_gateways = true;
        /* Of a table that is too large to read, the routes that were read count. */
        (void)netlink_each_gateway(&reserved->machine.netlink, add_gateway, reserved, NULL);
    }
    return lists_gateway(reserved, address);
}

/* The interface that has the address with a subnet. Skein itself adds only host addresses. */
static const char *own_interface(const struct reserved *reserved, const struct addr *address)
{
    const struct netlink_address *own =
        reserved->rc == RC_OK ? machine_static(&reserved->machine, address) : NULL;
    if (own == NULL || own->prefix == (address->sa.sa_family == AF_INET ? 32 : 128)) {
        return NULL;
    }
    const struct netlink_link *link = machine_link(&reserved->machine, own->ifindex);
    return link != NULL && !link->loopback ? link->link.name : NULL;
}

/* A node probes before it claims a Failover address, which protects gateways and other hosts. */
static bool is_reserved(struct reserved *reserved, const struct addr *address, bool anycast,
                        char out[VIPS_PROBLEM_MAX])
{
    for (size_t i = 0; i < gossip_member_count(reserved->core); i++) {
        const struct gossip_member *member = gossip_member_at(reserved->core, i);
        if (member->state != MEMBER_LEFT &&
            (is_same_ip(&member->addr, address) || is_same_ip(&reserved->heartbeats[i], address))) {
            (void)snprintf(out, VIPS_PROBLEM_MAX, "it is the cluster address of the member %s",
                           member->name);
            return true;
        }
    }
    if (reserved->rc != RC_OK) {
        return false;
    }
    const char *self = gossip_member_at(reserved->core, 0)->name;
    const char *interface = anycast ? own_interface(reserved, address) : NULL;
    if (interface != NULL) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "it is a static address of the member %s, on %s",
                       self, interface);
    } else if (machine_is_broadcast(&reserved->machine, address)) {
        (void)snprintf(out, VIPS_PROBLEM_MAX,
                       "it is the network or broadcast address of a subnet of %s", self);
    } else if (anycast && is_gateway(reserved, address)) {
        (void)snprintf(out, VIPS_PROBLEM_MAX, "it is a gateway of %s", self);
    } else {
        return false;
    }
    return true;
}

/* A member reports an interface other than `lo` for an anycast address that is its own. */
static bool is_static_elsewhere(const struct vips *vips, const struct vip_entry *entry,
                                char out[VIPS_PROBLEM_MAX])
{
    for (size_t i = 0; entry->anycast && i < gossip_member_count(vips->control->core); i++) {
        const struct gossip_member *member = gossip_member_at(vips->control->core, i);
        struct vips_told told;
        if (!member->is_self && member->state != MEMBER_LEFT &&
            vips_told_read(vips, entry->key, member->id, &told) && told.link[0] != '\0' &&
            strcmp(told.link, "lo") != 0) {
            (void)snprintf(out, VIPS_PROBLEM_MAX, "it is a static address of the member %s, on %s",
                           member->name, told.link);
            return true;
        }
    }
    return false;
}

void vips_exclude_reserved(struct vips *vips)
{
    struct reserved *reserved = reserved_new(vips->control->core);
    for (size_t i = 0; i < vips->set.count; i++) {
        struct vip_entry *entry = &vips->set.entries[i];
        entry->is_reserved = is_reserved(reserved, &entry->addr, entry->anycast, entry->problem) ||
                             is_static_elsewhere(vips, entry, entry->problem);
        entry->able = entry->able && !entry->is_reserved;
        entry->is_unselected = entry->is_unselected && !entry->is_reserved;
        if (entry->anycast && entry->is_reserved) {
            const char *interface = own_interface(reserved, &entry->addr);
            (void)snprintf(entry->link, sizeof(entry->link), "%s",
                           interface != NULL ? interface : "");
            entry->view.holds = false; /* the beat thread no longer reports on it */
        } else if (entry->anycast && entry->able && !entry->view.holds && reserved->rc != RC_OK) {
            entry->able = false;
            (void)snprintf(entry->problem, sizeof(entry->problem),
                           "this node cannot read its interfaces to check the address");
        }
    }
    reserved_free(reserved);
}

int vips_check_changes(const struct vips *vips, const struct admin_change *changes, size_t count,
                       struct err_info *err)
{
    struct reserved *reserved = NULL;
    int rc = RC_OK;
    for (size_t i = 0; i < count && rc == RC_OK; i++) {
        const Skein__VirtualAddress *next = (const void *)changes[i].message;
        char text[VIRTUAL_ADDRESS_MAX];
        char reason[VIPS_PROBLEM_MAX];
        struct addr address;
        if (changes[i].kind->descriptor != &skein__virtual_address__descriptor || next == NULL ||
            next->spec == NULL || next->spec->address == NULL ||
            virtual_address_canonical(next->spec->address, text, &address, NULL) != RC_OK) {
            continue;
        }
        bool anycast = next->spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Anycast;
        const struct vip_entry *stored = vips_set_named(&vips->set, changes[i].id);
        if (stored != NULL && stored->anycast == anycast && is_same_ip(&stored->addr, &address)) {
            continue;
        }
        reserved = reserved != NULL ? reserved : reserved_new(vips->control->core);
        if (is_reserved(reserved, &address, anycast, reason)) {
            rc = err_set(err, RC_INVALID,
                         "VirtualAddress %.80s: spec.address: %s cannot be used: %s", changes[i].id,
                         text, reason);
        }
    }
    reserved_free(reserved);
    return rc;
}
