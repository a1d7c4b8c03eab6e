/*
 * Impact warnings about the DNS providers of Settings.acme. Both rules compare which provider a
 * namespace may use for a name, at every domain and namespace that either version lists.
 */
#include "node/control/impact/protection_rules.h"
#include "proto/validate/acme_dns.h"

/* Neither version can list these, so they stand for all unlisted names. */
static const char other_domain[] = "-";
static const char other_namespace[] = "";

static Skein__Acme providers_of(const struct field_values *values)
{
    Skein__Acme acme = SKEIN__ACME__INIT;
    acme.dns = unconst(values->items);
    acme.n_dns = values->count;
    return acme;
}

/* Whether some namespace may validate `domain` under `wide` but not under `narrow`. With
 * `only_covered`, a domain that `narrow` does not cover at all is ignored. */
static bool grants_more(const Skein__Acme *wide, const Skein__Acme *narrow, const char *domain,
                        bool only_covered)
{
    const Skein__AcmeDns *granting[ACME_DNS_PROVIDERS_MAX];
    const Skein__AcmeDns *others[ACME_DNS_PROVIDERS_MAX];
    size_t count = acme_dns_candidates(wide, domain, granting);
    size_t other_count = acme_dns_candidates(narrow, domain, others);
    for (size_t i = 0; i < count && (other_count > 0 || !only_covered); i++) {
        const Skein__AcmeDns *provider = granting[i];
        for (size_t j = 0; j < MAX(provider->n_namespaces, (size_t)1); j++) {
            const char *name =
                provider->n_namespaces > 0 ? provider->namespaces[j] : other_namespace;
            if (acme_dns_first_for(others, other_count, name) == NULL) {
                return true;
            }
        }
    }
    return false;
}

static bool grants_more_anywhere(const struct field_values *wide_values,
                                 const struct field_values *narrow_values, bool only_covered)
{
    const Skein__Acme both[] = {providers_of(wide_values), providers_of(narrow_values)};
    bool found = grants_more(&both[0], &both[1], other_domain, only_covered);
    for (size_t side = 0; side < ARRAY_LEN(both); side++) {
        for (size_t i = 0; i < both[side].n_dns; i++) {
            const Skein__AcmeDns *provider = both[side].dns[i];
            for (size_t j = 0; j < provider->n_domains && !found; j++) {
                found = grants_more(&both[0], &both[1], provider->domains[j], only_covered);
            }
        }
    }
    return found;
}

/* A provider for a new domain is the purpose of its write. */
const char *rule_acme_dns_grants(const struct field_change *change)
{
    if (grants_more_anywhere(&change->after, &change->before, true)) {
        return "would let more namespaces obtain certificates for a domain";
    }
    const Skein__Acme before = providers_of(&change->before);
    Skein__AcmeDns *const *after = change->after.items;
    for (size_t i = 0; i < change->after.count; i++) {
        const Skein__AcmeDns *old = acme_dns_find(&before, after[i]->name);
        if (old != NULL && old->n_domains > 0 && after[i]->n_domains == 0) {
            return "would no longer limit a provider to its domains";
        }
    }
    return NULL;
}

static bool lacks_secret_of(const Skein__AcmeDns *provider, const Skein__AcmeDns *old)
{
    if (provider->rfc2136 != NULL) {
        return provider->rfc2136->secret == NULL && old->rfc2136 != NULL &&
               old->rfc2136->secret != NULL;
    }
    return provider->webhook != NULL && provider->webhook->authorization == NULL &&
           old->webhook != NULL && old->webhook->authorization != NULL &&
           old->webhook->authorization[0] != '\0';
}

/* A provider with a new name counts as the successor of every one whose name is gone. */
static bool discards_secret(const struct field_change *change)
{
    const Skein__Acme before = providers_of(&change->before);
    const Skein__Acme after = providers_of(&change->after);
    for (size_t i = 0; i < before.n_dns; i++) {
        const Skein__AcmeDns *successor = acme_dns_find(&after, before.dns[i]->name);
        for (size_t j = 0; j < after.n_dns; j++) {
            bool succeeds = successor != NULL ? after.dns[j] == successor
                                              : acme_dns_find(&before, after.dns[j]->name) == NULL;
            if (succeeds && lacks_secret_of(after.dns[j], before.dns[i])) {
                return true;
            }
        }
    }
    return false;
}

const char *rule_acme_dns_renewals(const struct field_change *change)
{
    if (discards_secret(change)) {
        return "would lose the secret of a provider whose name, server, keyName or url changes, so "
               "certificates that need DNS-01 would expire; give the secret again";
    }
    return grants_more_anywhere(&change->before, &change->after, false)
               ? "would cover fewer domains or namespaces, so certificates that need DNS-01 "
                 "would expire"
               : NULL;
}
