/*
 * The first version with each capability.
 */
#include "node/base/capability.h"

#include <string.h>

static const char *const first_versions[] = {
    [CAPABILITY_RPC] = "0.2.0",
    [CAPABILITY_ACME] = "0.2.0",
    [CAPABILITY_LARGE_SETS] = "0.2.0",
    [CAPABILITY_ACME_DNS] = "0.3.0",
    [CAPABILITY_ALIASES] = "0.3.0",
    [CAPABILITY_CACHE] = "0.3.0",
    [CAPABILITY_CRASH_REPORTS] = "0.3.0",
    [CAPABILITY_GUARDS] = "0.3.0",
    [CAPABILITY_IMPLICIT_OBJECTS] = "0.3.0",
    [CAPABILITY_LEASES] = "0.3.0",
    [CAPABILITY_OIDC] = "0.3.0",
    [CAPABILITY_RATE_RELAYS] = "0.3.0",
    [CAPABILITY_UNADMITTED_FILTER] = "0.3.0",
    [CAPABILITY_ZONES] = "0.3.0",
};

bool version_supports(const char *version, enum capability capability)
{
    return strverscmp(version, first_versions[capability]) >= 0;
}

bool version_lacks(const char *version, enum capability capability)
{
    return version[0] != '\0' && !version_supports(version, capability);
}
