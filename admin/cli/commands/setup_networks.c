/*
 * Chooses virtualAddresses.networks for a new node: the subnets in which it meets its peers and its
 * clients, and the networks that the options name.
 */
#include "admin/cli/commands/setup.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/control/config/settings.h"

#include <ifaddrs.h>
#include <string.h>

static struct addr address_of(const struct sockaddr *given)
{
    struct addr address = {0};
    if (given != nullptr && given->sa_family == AF_INET) {
        memcpy(&address.in4, given, sizeof(address.in4));
    } else if (given != nullptr && given->sa_family == AF_INET6) {
        memcpy(&address.in6, given, sizeof(address.in6));
    }
    return address;
}

/* The result has len 0 unless the entry is a global address. */
static struct cidr subnet_of(const struct ifaddrs *entry)
{
    const struct addr address = address_of(entry->ifa_addr);
    const struct addr netmask = address_of(entry->ifa_netmask);
    if (address_policy_check(&(struct address_policy){0}, &address, nullptr) != RC_OK) {
        return (struct cidr){0};
    }
    const struct cidr mask = cidr_of_addr(&netmask);
    int bits = 0;
    for (size_t i = 0; i < mask.len; i++) {
        bits += __builtin_popcount(mask.addr[i]);
    }
    return cidr_around(&address, (uint8_t)bits, (uint8_t)bits);
}

static bool covers(const json_t *networks, const struct cidr *inner)
{
    for (size_t i = 0; i < json_array_size(networks); i++) {
        struct cidr network;
        if (cidr_parse(json_string_value(json_array_get(networks, i)), &network, nullptr) ==
                RC_OK &&
            network.bits <= inner->bits && cidr_has(&network, inner->addr, inner->len)) {
            return true;
        }
    }
    return false;
}

static void add_network(json_t *networks, const struct cidr *network)
{
    char text[ADDR_TEXT_MAX];
    if (network->len != 0 && !covers(networks, network)) {
        json_array_append_new(networks, json_string(cidr_format(network, text)));
    }
}

/* An alias such as eth0:1 belongs to eth0. */
static bool is_same_interface(const char *one, const char *other)
{
    size_t len = strcspn(one, ":");
    return len == strcspn(other, ":") && strncmp(one, other, len) == 0;
}

/* Adds all subnets of each interface that has one with the address. */
static void add_subnets(json_t *networks, const struct ifaddrs *all, const struct addr *address)
{
    const struct cidr ip = cidr_of_addr(address);
    for (const struct ifaddrs *entry = all; entry != nullptr; entry = entry->ifa_next) {
        const struct cidr subnet = subnet_of(entry);
        if (subnet.len == 0 || !cidr_has(&subnet, ip.addr, ip.len)) {
            continue;
        }
        for (const struct ifaddrs *other = all; other != nullptr; other = other->ifa_next) {
            const struct cidr sibling = subnet_of(other);
            if (is_same_interface(entry->ifa_name, other->ifa_name)) {
                add_network(networks, &sibling);
            }
        }
    }
}

static void add_own_subnets(struct node_setup *setup)
{
    struct ifaddrs *all = nullptr;
    if (getifaddrs(&all) != 0) {
        return;
    }
    add_subnets(setup->networks, all, &setup->address);
    struct addr outbound;
    if (settings_detect_address(&(struct addr){0}, &outbound)) {
        add_subnets(setup->networks, all, &outbound);
    }
    freeifaddrs(all);
}

static int read_named_networks(struct node_setup *setup, const char *list)
{
    for (const char *at = list; at != nullptr;) {
        const char *comma = strchr(at, ',');
        char *text = mem_strndup(at, strcspn(at, ","));
        struct cidr network;
        struct err_info err = {0};
        int rc = cidr_parse_masked(text, &network, &err);
        mem_free(text);
        if (rc != RC_OK) {
            return cli_fail(setup->cli, CLI_USAGE, "--virtual-networks: %s", err.text);
        }
        add_network(setup->named_networks, &network);
        at = comma != nullptr ? comma + 1 : nullptr;
    }
    return CLI_OK;
}

int setup_choose_networks(struct node_setup *setup)
{
    int code = read_named_networks(setup, setup->cli->args.virtual_networks);
    json_array_extend(setup->networks, setup->named_networks);
    add_own_subnets(setup);
    const char *text = setup->cli->args.virtual_address;
    char canonical[VIRTUAL_ADDRESS_MAX];
    struct addr address;
    struct err_info err = {0}; /* setup_check_machine reports it */
    if (text != nullptr && virtual_address_canonical(text, canonical, &address, &err) == RC_OK) {
        const struct cidr ip = cidr_of_addr(&address);
        if (!covers(setup->networks, &ip)) {
            add_network(setup->named_networks, &ip);
            add_network(setup->networks, &ip);
        }
    }
    if (json_array_size(setup->networks) == 0) {
        /* An empty list would allow any address, and no node takes one of loopback. */
        json_array_append_new(setup->networks, json_string("127.0.0.1"));
    }
    if (code == CLI_OK && json_array_size(setup->networks) > SETTINGS_LIST_MAX) {
        return cli_fail(setup->cli, CLI_USAGE,
                        "with the subnets of this machine, virtualAddresses.networks would have "
                        "more than %d entries; give --virtual-networks fewer and wider ones",
                        SETTINGS_LIST_MAX);
    }
    return code;
}
