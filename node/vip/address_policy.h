/*
 * The addresses and interfaces that the settings permit for virtual addresses. Pure.
 *
 * The keeper enforces the policy. The node applies it too, so that it can report the reason.
 */
#ifndef SKEIN_NODE_VIP_ADDRESS_POLICY_H
#define SKEIN_NODE_VIP_ADDRESS_POLICY_H

#include "node/base/cidr.h"

/* An empty list permits everything. The arrays are borrowed. */
struct address_policy {
    const struct cidr *networks;
    size_t network_count;
    char *const *interfaces;
    size_t interface_count;
};

/* Both return RC_AUTH with the reason. No policy permits loopback or link-local addresses. */
MUST_CHECK int address_policy_check(const struct address_policy *policy, const struct addr *address,
                                    struct err_info *err);
MUST_CHECK int address_policy_check_interface(const struct address_policy *policy, const char *name,
                                              struct err_info *err);

#endif
