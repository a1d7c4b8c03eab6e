/*
 * Validates spec.endpointPolicy of Settings and of a Namespace.
 */
#ifndef SKEIN_PROTO_VALIDATE_VALIDATE_ENDPOINT_POLICY_H
#define SKEIN_PROTO_VALIDATE_VALIDATE_ENDPOINT_POLICY_H

#include "proto/fault.h"
#include "proto/validate/checks.h"

static inline void check_endpoint_policy(struct faults *faults, const Skein__EndpointPolicy *policy)
{
    if (policy != NULL) {
        size_t mark = faults_enter(faults, "endpointPolicy");
        check_cidrs(faults, "allow", policy->allow, policy->n_allow);
        check_cidrs(faults, "deny", policy->deny, policy->n_deny);
        faults_leave(faults, mark);
    }
}

#endif
