/*
 * The rules of Settings on route hosts: admitted domains, wildcards and required HSTS.
 * Pure. `host` is canonical, and `settings` may be NULL.
 */
#ifndef SKEIN_NODE_CONTROL_COMPILE_HOST_POLICY_H
#define SKEIN_NODE_CONTROL_COMPILE_HOST_POLICY_H

#include "proto/validate/validate.h"

struct host_denial {
    Skein__RouteStatus__Reason reason;
    const char *message;
};

/* Returns a static explanation, or NULL if routes may have this host. */
const struct host_denial *host_policy_denial(const Skein__SettingsSpec *settings, const char *host);

bool host_is_in_denied_domain(const Skein__SettingsSpec *settings, const char *host);

/* Returns RC_INVALID if the route breaks Settings.requiredHsts. */
MUST_CHECK int host_policy_check_hsts(const Skein__SettingsSpec *settings, const char *host,
                                      const Skein__RouteSpec *route, struct err_info *err);

#endif
