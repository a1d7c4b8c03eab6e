/*
 * The impact rules that objects.proto declares. proto/COMPAT.md explains their classes.
 * A second table gives each field its kind of warning.
 */
#include "node/control/impact/protection_rules.h"

#include "node/proxy/udp/proxy_udp.h"
#include "proto/validate/route_waf.h"

#include <string.h>

#define IMPACT(message, name, class, ...)                                                          \
    {.type = &skein__##message##__descriptor,                                                      \
     .fields = (name),                                                                             \
     .loss = (class),                                                                              \
     .rule = __VA_ARGS__},

const struct protection_row protection_rows[] = {
#include "proto/fields.inc"
};

const size_t protection_row_count = ARRAY_LEN(protection_rows);

/* A path below "spec" includes the fields within it. The first row that has a field decides. */
static const struct {
    enum warning_kind kind;
    const char *paths;
} warning_rows[] = {
    {WARNING_CLIENT_CERTIFICATE, "tls.clientAuth"},
    {WARNING_BLOCK_LIST, "denyFrom denyPeers"},
    {WARNING_ALLOW_LIST, "allowFrom allowPeers"},
    {WARNING_AUTH, "auth adminAuth"},
    {WARNING_METHODS, "denyMethods"},
    {WARNING_REFUSAL, "respond"},
    {WARNING_WAF, "waf wafOnly"},
    {WARNING_LIMITS, "rateLimit rateLimits limits timeouts quota namespaceQuota cacheBytes "
                     "cache.namespaceBytes acme.namespaceOrders"},
    {WARNING_TLS, "tls hsts requiredHsts protocol strictSni encryptForwarding"},
    {WARNING_HEADERS, "headers cors tracing"},
    {WARNING_CACHE, "cache"},
    {WARNING_TRUSTED_PROXIES, "trustedProxies clientAddress forwarded"},
    {WARNING_LISTENERS, "listeners addresses"},
    {WARNING_POLICY, "enforced"},
    {WARNING_TENANCY, "admission shareHost namespaces allowNamespaces endpointPolicy "
                      "denyLocalAddresses clientPorts acme "
                      "clusterCa"},
    {WARNING_TOKEN, "role namespace expires"},
    {WARNING_HARDENING, "dropUnusualHeaders upgrades dotSegments mergeSlashes blockCrashingRoutes "
                        "alerts"},
};

static bool has_path(const char *paths, const char *text)
{
    for (size_t len; *paths != '\0'; paths += len + (paths[len] == ' ')) {
        len = strcspn(paths, " ");
        if (strncmp(paths, text, len) == 0 && (text[len] == '.' || text[len] == ' ')) {
            return true;
        }
    }
    return false;
}

enum warning_kind protection_warning_kind(const char *text)
{
    for (size_t i = 0; i < ARRAY_LEN(warning_rows); i++) {
        if (has_path(warning_rows[i].paths, text + strlen("spec."))) {
            enum warning_kind kind = warning_rows[i].kind;
            bool is_list = kind == WARNING_BLOCK_LIST || kind == WARNING_ALLOW_LIST;
            return is_list && strstr(text, REMOVED_TEXT) != NULL ? WARNING_ADDRESS_RULE : kind;
        }
    }
    return WARNING_UNCHECKED;
}
