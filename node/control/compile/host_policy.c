/*
 * Compares hosts with the domain lists of Settings.
 */
#include "node/control/compile/host_policy.h"

#include <inttypes.h>
#include <string.h>

/* "example.com" covers itself and its subdomains, "*.example.com" only the subdomains. */
static bool is_covered(const char *host, char *const *domains, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        char domain[NAME_LONG_MAX_BYTES + 1];
        if (host_canonical(domains[i], domain, NULL) != RC_OK) {
            continue;
        }
        const char *suffix = domain + strspn(domain, "*");
        const char *tail = host + strlen(host) - MIN(strlen(host), strlen(suffix));
        if (strcmp(tail, suffix) == 0 && (suffix != domain || tail == host || tail[-1] == '.')) {
            return true;
        }
    }
    return false;
}

bool host_is_in_denied_domain(const Skein__SettingsSpec *settings, const char *host)
{
    const Skein__Admission *rules = settings != NULL ? settings->admission : NULL;
    return rules != NULL && is_covered(host, rules->denied_domains, rules->n_denied_domains);
}

const struct host_denial *host_policy_denial(const Skein__SettingsSpec *settings, const char *host)
{
    static const struct host_denial wildcard = {
        SKEIN__ROUTE_STATUS__REASON__WildcardNotAllowed,
        "wildcard hosts are not allowed (Settings: admission.wildcards)"};
    static const struct host_denial denied = {
        SKEIN__ROUTE_STATUS__REASON__HostNotAllowed,
        "the host is in a denied domain (Settings: admission.deniedDomains)"};
    static const struct host_denial unlisted = {
        SKEIN__ROUTE_STATUS__REASON__HostNotAllowed,
        "the host is not in an allowed domain (Settings: admission.allowedDomains)"};
    const Skein__Admission *rules = settings != NULL ? settings->admission : NULL;
    if (rules == NULL) {
        return NULL;
    }
    if (host[0] == '*' && rules->has_wildcards && !rules->wildcards) {
        return &wildcard;
    }
    if (host_is_in_denied_domain(settings, host)) {
        return &denied;
    }
    bool allowed = rules->n_allowed_domains == 0 ||
                   is_covered(host, rules->allowed_domains, rules->n_allowed_domains);
    return allowed ? NULL : &unlisted;
}

static int check_rule(const Skein__RequiredHsts *rule, const Skein__Hsts *hsts,
                      struct err_info *err)
{
    if (hsts == NULL) {
        return err_set(err, RC_INVALID, "spec.hsts is missing");
    }
    uint64_t age = duration_ms(hsts->max_age, 0);
    uint64_t least = duration_ms(rule->min_max_age, 0);
    uint64_t most = duration_ms(rule->max_max_age, age);
    if (age < least || age > most) {
        return err_set(err, RC_INVALID, "spec.hsts.maxAge must be at %s %" PRIu64 "s",
                       age < least ? "least" : "most", (age < least ? least : most) / 1000);
    }
    if (rule->has_include_subdomains && rule->include_subdomains != hsts->include_subdomains) {
        return err_set(err, RC_INVALID, "spec.hsts.includeSubdomains must be %s",
                       rule->include_subdomains ? "true" : "false");
    }
    if (rule->has_preload && rule->preload != hsts->preload) {
        return err_set(err, RC_INVALID, "spec.hsts.preload must be %s",
                       rule->preload ? "true" : "false");
    }
    return RC_OK;
}

int host_policy_check_hsts(const Skein__SettingsSpec *settings, const char *host,
                           const Skein__RouteSpec *route, struct err_info *err)
{
    if (settings == NULL || route->tls == NULL ||
        (route->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Edge &&
         route->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Reencrypt)) {
        return RC_OK;
    }
    for (size_t i = 0; i < settings->n_required_hsts; i++) {
        const Skein__RequiredHsts *rule = settings->required_hsts[i];
        if (is_covered(host, rule->domains, rule->n_domains)) {
            return check_rule(rule, route->hsts != NULL ? route->hsts : settings->hsts, err);
        }
    }
    return RC_OK;
}
