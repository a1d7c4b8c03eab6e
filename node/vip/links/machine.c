/*
 * The machine's network as a cache. Notes on links are applied in place, so that a carrier that
 * flaps costs no dumps; notes on addresses other than our own make the lists stale.
 */
#include "node/vip/links/machine.h"

#include "node/base/match_budget.h"
#include "node/base/mem.h"

#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

/* ---- reading ---- */

static void add_link(void *arg, const struct netlink_link *link)
{
    struct machine *machine = arg;
    for (size_t i = 0; i < machine->link_count; i++) {
        if (machine->links[i].link.ifindex == link->link.ifindex) {
            machine->links[i] = *link;
            return;
        }
    }
    if (machine->link_count < MACHINE_LINKS_MAX) {
        size_t count = machine->link_count + 1;
        machine->links = mem_grow(machine->links, count, sizeof(*machine->links));
        machine->links[machine->link_count++] = *link;
    }
}

static void add_address(void *arg, const struct netlink_address *address)
{
    struct machine *machine = arg;
    if (address->ours || machine->address_count == MACHINE_ADDRESSES_MAX) {
        return;
    }
    size_t count = machine->address_count + 1;
    machine->addresses = mem_grow(machine->addresses, count, sizeof(*machine->addresses));
    machine->addresses[machine->address_count++] = *address;
}

int machine_refresh(struct machine *machine, struct err_info *err)
{
    if (!machine->stale) {
        return RC_OK;
    }
    machine->link_count = 0;
    machine->address_count = 0;
    int rc = netlink_each_link(&machine->netlink, add_link, machine, err);
    if (rc == RC_OK) {
        rc = netlink_each_address(&machine->netlink, 0, add_address, machine, err);
    }
    machine->stale = rc != RC_OK;
    return rc;
}

int machine_open(struct machine *ret_machine, bool watch, struct err_info *err)
{
    struct machine machine = {.watch_fd = -1, .stale = true};
    int rc = netlink_open(&machine.netlink, err);
    if (rc != RC_OK) {
        return rc;
    }
    /* Watch first, then look: what changes in between is noted. */
    if (watch) {
        rc = netlink_watch_open(&machine.watch_fd, err);
    }
    if (rc == RC_OK) {
        rc = machine_refresh(&machine, err);
    }
    if (rc != RC_OK) {
        machine_close(&machine);
        return rc;
    }
    *ret_machine = machine;
    return RC_OK;
}

void machine_close(struct machine *machine)
{
    netlink_close(&machine->netlink);
    if (machine->watch_fd >= 0) {
        (void)close(machine->watch_fd);
    }
    machine->watch_fd = -1;
    MEM_FREE(machine->links);
    MEM_FREE(machine->addresses);
    machine->link_count = 0;
    machine->address_count = 0;
}

/* ---- looking things up ---- */

const struct netlink_link *machine_link(const struct machine *machine, int ifindex)
{
    for (size_t i = 0; i < machine->link_count; i++) {
        if (machine->links[i].link.ifindex == ifindex) {
            return &machine->links[i];
        }
    }
    return NULL;
}

const struct netlink_link *machine_link_named(const struct machine *machine, const char *name)
{
    for (size_t i = 0; i < machine->link_count; i++) {
        if (strcmp(machine->links[i].link.name, name) == 0) {
            return &machine->links[i];
        }
    }
    return NULL;
}

const struct netlink_link *machine_loopback(const struct machine *machine)
{
    for (size_t i = 0; i < machine->link_count; i++) {
        if (machine->links[i].loopback) {
            return &machine->links[i];
        }
    }
    return NULL;
}

bool machine_has_mac(const struct machine *machine, const uint8_t mac[VIP_MAC_LEN])
{
    for (size_t i = 0; i < machine->link_count; i++) {
        if (machine->links[i].ethernet &&
            memcmp(machine->links[i].link.mac, mac, VIP_MAC_LEN) == 0) {
            return true;
        }
    }
    return false;
}

static const uint8_t *bytes_of(const struct addr *address)
{
    return address->sa.sa_family == AF_INET ? (const uint8_t *)&address->in4.sin_addr
                                            : (const uint8_t *)&address->in6.sin6_addr;
}

/* Do the first `prefix` bits agree? */
static bool in_subnet(const struct netlink_address *subnet, const struct addr *address)
{
    unsigned whole = subnet->prefix / 8U, rest = subnet->prefix % 8U;
    if (subnet->address.sa.sa_family != address->sa.sa_family) {
        return false;
    }
    const uint8_t *a = bytes_of(&subnet->address), *b = bytes_of(address);
    return memcmp(a, b, whole) == 0 && (rest == 0 || ((a[whole] ^ b[whole]) >> (8 - rest)) == 0);
}

static bool is_link_local(const struct addr *address)
{
    return address->sa.sa_family == AF_INET6 && IN6_IS_ADDR_LINKLOCAL(&address->in6.sin6_addr);
}

const struct netlink_link *machine_link_around(const struct machine *machine,
                                               const struct addr *address, uint8_t *ret_prefix)
{
    const struct netlink_link *best = NULL;
    uint8_t best_prefix = 0;
    for (size_t i = 0; i < machine->address_count; i++) {
        const struct netlink_address *subnet = &machine->addresses[i];
        bool v4 = subnet->address.sa.sa_family == AF_INET;
        /* One address is no subnet; every link has the link-local one. */
        if (subnet->prefix >= (v4 ? 32 : 128) || is_link_local(&subnet->address) ||
            !in_subnet(subnet, address)) {
            continue;
        }
        const struct netlink_link *link = machine_link(machine, subnet->ifindex);
        if (link != NULL &&
            (best == NULL || subnet->prefix > best_prefix ||
             (subnet->prefix == best_prefix && link->link.ifindex < best->link.ifindex))) {
            best = link;
            best_prefix = subnet->prefix;
        }
    }
    *ret_prefix = best_prefix;
    return best;
}

bool machine_source(const struct machine *machine, int ifindex, const struct addr *target,
                    struct addr *ret_source)
{
    for (size_t i = 0; i < machine->address_count; i++) {
        const struct netlink_address *own = &machine->addresses[i];
        bool v4 = target->sa.sa_family == AF_INET;
        if (own->ifindex == ifindex && own->address.sa.sa_family == target->sa.sa_family &&
            !own->tentative && addr_compare(&own->address, target) != 0 &&
            (v4 ? in_subnet(own, target) : is_link_local(&own->address))) {
            *ret_source = own->address;
            return true;
        }
    }
    return false;
}

const struct netlink_address *machine_static(const struct machine *machine,
                                             const struct addr *address)
{
    for (size_t i = 0; i < machine->address_count; i++) {
        if (addr_compare(&machine->addresses[i].address, address) == 0) {
            return &machine->addresses[i];
        }
    }
    return NULL;
}

bool machine_marks_addresses(void)
{
    struct utsname system = {0};
    char *rest = NULL;
    (void)uname(&system); /* cannot fail */
    long major = strtol(system.release, &rest, 10);
    return major > 5 || (major == 5 && *rest == '.' && strtol(rest + 1, NULL, 10) >= 18);
}

bool machine_is_foreign(const struct machine *machine, const struct addr *address)
{
    const struct netlink_address *own = machine_static(machine, address);
    return own != NULL && (own->prefix < (address->sa.sa_family == AF_INET ? 32 : 128) ||
                           machine_marks_addresses());
}

bool machine_is_broadcast(const struct machine *machine, const struct addr *address)
{
    for (size_t i = 0; i < machine->address_count && address->sa.sa_family == AF_INET; i++) {
        const struct netlink_address *subnet = &machine->addresses[i];
        if (subnet->prefix <= 30 && in_subnet(subnet, address)) {
            uint32_t mask = UINT32_MAX >> subnet->prefix;
            uint32_t host = ntohl(address->in4.sin_addr.s_addr) & mask;
            const struct netlink_link *link = machine_link(machine, subnet->ifindex);
            if ((host == 0 || host == mask) && link != NULL && link->ethernet) {
                return true;
            }
        }
    }
    return false;
}

int machine_find_gateway(struct machine *machine, int family, int ifindex, uint64_t now_ms,
                         struct addr *ret_gateway)
{
    struct machine_gateway *slot = &machine->gateways[0];
    struct err_info err;
    for (size_t i = 0; i < MACHINE_GATEWAYS_MAX; i++) {
        struct machine_gateway *gateway = &machine->gateways[i];
        if (gateway->family == family && gateway->ifindex == ifindex) {
            slot = gateway;
            break;
        }
        if (gateway->until_ms < slot->until_ms) {
            slot = gateway; /* free, or the oldest */
        }
    }
    if (slot->family != family || slot->ifindex != ifindex || slot->until_ms <= now_ms) {
        *slot = (struct machine_gateway){.family = family, .ifindex = ifindex};
        int64_t began_ns = thread_cpu_ns();
        slot->rc = netlink_find_gateway(&machine->netlink, family, ifindex, &slot->address, &err);
        /* The kernel walks all routes, which should take at most 0.2% of the time. */
        uint64_t keep_ms = MACHINE_GATEWAY_MS + (uint64_t)(thread_cpu_ns() - began_ns) / 2000;
        slot->until_ms = now_ms + MIN(keep_ms, (uint64_t)MACHINE_GATEWAY_MS_MAX);
    }
    if (slot->rc == RC_OK) {
        *ret_gateway = slot->address;
    }
    return slot->rc;
}

/* ---- notes ---- */

struct reading {
    struct machine *machine;
    machine_visit visit;
    void *arg;
};

static void on_change(void *arg, const struct netlink_change *change)
{
    struct reading *reading = arg;
    struct machine *machine = reading->machine;
    const struct netlink_link *known;
    struct netlink_link before;
    bool was_known = false;
    switch (change->kind) {
    case NETLINK_LINK:
    case NETLINK_LINK_GONE:
        known = machine_link(machine, change->link.link.ifindex);
        if (known != NULL) {
            before = *known;
            was_known = true;
        }
        if (change->kind == NETLINK_LINK) {
            add_link(machine, &change->link);
        } else {
            machine->stale = true;
        }
        memset(machine->gateways, 0, sizeof(machine->gateways)); /* routes go with their links */
        break;
    case NETLINK_ADDRESS:
    case NETLINK_ADDRESS_GONE:
        machine->stale = machine->stale || !change->address.ours;
        break;
    case NETLINK_MISSED:
        machine->stale = true;
        break;
    }
    reading->visit(reading->arg, change, was_known ? &before : NULL);
}

void machine_read(struct machine *machine, machine_visit visit, void *arg)
{
    struct reading reading = {.machine = machine, .visit = visit, .arg = arg};
    netlink_watch_read(machine->watch_fd, on_change, &reading);
}
