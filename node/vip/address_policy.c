/*
 * Compares an address or an interface with the lists of the settings.
 */
#include "node/vip/address_policy.h"

#include <string.h>

#define CURE                                                                                       \
    "on each node, as in /etc/skein/skein.yaml, and restart the node or upgrade it in place"

static bool is_global_unicast(const struct addr *address)
{
    if (address->sa.sa_family == AF_INET6) {
        const struct in6_addr *ip = &address->in6.sin6_addr;
        if (IN6_IS_ADDR_LINKLOCAL(ip) || IN6_IS_ADDR_V4MAPPED(ip)) {
            return false;
        }
    } else if (address->sa.sa_family != AF_INET ||
               ntohl(address->in4.sin_addr.s_addr) >> 16 == 0xa9fe) {
        return false;
    }
    return addr_non_unicast(address) == NULL && !addr_is_loopback(address);
}

int address_policy_check(const struct address_policy *policy, const struct addr *address,
                         struct err_info *err)
{
    if (!is_global_unicast(address)) {
        return err_set(err, RC_AUTH, "it is not a global unicast address");
    }
    const struct cidr ip = cidr_of_addr(address);
    for (size_t i = 0; i < policy->network_count; i++) {
        if (cidr_has(&policy->networks[i], ip.addr, ip.len)) {
            return RC_OK;
        }
    }
    if (policy->network_count == 0) {
        return RC_OK;
    }
    return err_set(
        err, RC_AUTH,
        "the node setting virtualAddresses.networks does not include the address; add it " CURE);
}

int address_policy_check_interface(const struct address_policy *policy, const char *name,
                                   struct err_info *err)
{
    for (size_t i = 0; i < policy->interface_count; i++) {
        if (strcmp(policy->interfaces[i], name) == 0) {
            return RC_OK;
        }
    }
    if (policy->interface_count == 0) {
        return RC_OK;
    }
    return err_set(err, RC_AUTH,
                   "the node setting virtualAddresses.interfaces does not list %s; add it " CURE,
                   name);
}
