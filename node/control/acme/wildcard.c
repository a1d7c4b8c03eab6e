/*
 * Finds the names below a wildcard host that are not its namespace's: hosts of other namespaces,
 * denied domains, and domains that a DNS provider reserves.
 */
#include "node/control/acme/acme.h"

#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_tls.h"
#include "proto/validate/acme_dns.h"

struct wildcard_index {
    const struct routing *routing;
    const struct acme *acme;
    /* Maps a suffix such as ".example.com" to {namespace: true}. It has the suffixes of
     * wildcards that a route, a request or an ACME record has. NULL: not built. */
    json_t *owners;
    bool is_stale; /* a change may not have been flushed when `owners` was built */
};

struct wildcard_index *wildcard_index_new(const struct acme *acme)
{
    struct wildcard_index *index = mem_new(sizeof(*index));
    index->routing = acme->control->routing;
    index->acme = acme;
    return index;
}

static void drop_index(struct wildcard_index *index)
{
    json_decref(index->owners);
    index->owners = NULL;
}

void wildcard_index_free(struct wildcard_index *index)
{
    drop_index(index);
    mem_free(index);
}

/* ---- following changes ---- */

static bool is_indexed(const struct wildcard_index *index, const char *host)
{
    const char *suffix = host != NULL ? strchr(host, '.') : NULL;
    return host == NULL || host[0] == '*' ||
           (suffix != NULL && field_exists(index->owners, suffix));
}

static bool affects_index(const struct wildcard_index *index, const struct object *object)
{
    if (object == NULL) {
        return false;
    }
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    if (type != &skein__route__descriptor) {
        return type == &skein__settings__descriptor || type == &skein__namespace__descriptor ||
               type == &skein__shard__descriptor || type == &skein__listener__descriptor ||
               certificate_request_of(object) != NULL;
    }
    const Skein__RouteSpec *spec = route_spec(object);
    bool affects = index->owners == NULL || spec == NULL || is_indexed(index, spec->host);
    for (size_t i = 0; !affects && i < spec->n_aliases; i++) {
        affects = is_indexed(index, spec->aliases[i]);
    }
    return affects;
}

void wildcard_index_change(struct wildcard_index *index, const struct objects_change *change)
{
    if (affects_index(index, change->now) || affects_index(index, change->before)) {
        drop_index(index);
        index->is_stale = true;
    }
}

void wildcard_index_turn(struct wildcard_index *index)
{
    if (index->is_stale) {
        drop_index(index);
        index->is_stale = false;
    }
}

/* ---- building ---- */

static void add_owner(json_t *owners, const struct route *route)
{
    if (route != NULL) {
        (void)json_object_setn_new(owners, route->id, strcspn(route->id, "/"), json_true());
    }
}

/* On a shared host, the owners are the namespaces of the oldest claim and of the TLS settings. */
static void add_owners(json_t *owners, const struct host *host)
{
    const struct route *first = NULL;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        if (route->admitted && first == NULL) {
            first = route;
        } else if (route->admitted && !admission_same_namespace(first->id, route->id)) {
            add_owner(owners, acme_oldest_claim(host, first));
            add_owner(owners, host_tls_decider(host));
            return;
        }
    }
    add_owner(owners, first);
}

static void build_index(struct wildcard_index *index)
{
    index->owners = json_object();
    const char *id;
    json_t *record;
    json_object_foreach(index->acme->records.subsets[RECORDS_WILDCARDS], id, record)
    {
        (void)json_object_set_new(index->owners, text_at(record, "host") + 1, json_object());
    }
    json_object_foreach(index->acme->requested, id, record)
    {
        if (id[0] == '*') {
            (void)json_object_set_new(index->owners, id + 1, json_object());
        }
    }
    for (const struct host *host = index->routing->hosts; host != NULL; host = host->hh.next) {
        if (strncmp(host->name, "*.", 2) == 0) {
            (void)json_object_set_new(index->owners, host->name + 1, json_object());
        }
    }
    for (const struct host *host = index->routing->hosts; host != NULL; host = host->hh.next) {
        const char *suffix = host->name[0] != '*' ? strchr(host->name, '.') : NULL;
        json_t *owners = suffix != NULL ? json_object_get(index->owners, suffix) : NULL;
        if (owners != NULL) {
            add_owners(owners, host);
        }
    }
}

/* ---- decisions ---- */

static json_t *owners_below(struct wildcard_index *index, const char *wildcard)
{
    if (index->owners == NULL) {
        build_index(index);
    }
    return json_object_get(index->owners, wildcard + 1);
}

bool wildcard_is_used(struct wildcard_index *index, const char *namespace_, const char *wildcard)
{
    return field_exists(owners_below(index, wildcard), namespace_);
}

static bool covers_denied_domain(const struct routing *routing, const char *wildcard)
{
    char domain[NAME_LONG_MAX_BYTES + 1];
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    const Skein__Admission *admission = settings != NULL ? settings->admission : NULL;
    for (size_t i = 0; admission != NULL && i < admission->n_denied_domains; i++) {
        if (host_canonical(admission->denied_domains[i], domain, NULL) == RC_OK &&
            acme_wildcard_covers(wildcard, domain)) {
            return true;
        }
    }
    return false;
}

static bool covers_reserved_domain(const Skein__Acme *config, const char *namespace_,
                                   const char *wildcard)
{
    for (size_t i = 0; i < config->n_dns; i++) {
        const Skein__AcmeDns *provider = config->dns[i];
        for (size_t j = 0; provider->n_namespaces > 0 && j < provider->n_domains; j++) {
            const char *denial = NULL;
            if (acme_wildcard_covers(wildcard, provider->domains[j]) &&
                acme_dns_select(config, namespace_, provider->domains[j], &denial) == NULL) {
                return true;
            }
        }
    }
    return false;
}

/* Tenants see the text, so it names neither the hosts of others nor the contents of Settings. */
const char *wildcard_denial(struct wildcard_index *index, const Skein__Acme *config,
                            const char *namespace_, const char *wildcard, bool ignores_owners)
{
    if (covers_denied_domain(index->routing, wildcard)) {
        return "the certificate would cover a name in Settings.admission.deniedDomains";
    }
    if (covers_reserved_domain(config, namespace_, wildcard)) {
        return "the certificate would cover a domain that Settings.acme.dns reserves for other "
               "namespaces";
    }
    const json_t *owners = ignores_owners ? NULL : owners_below(index, wildcard);
    return json_object_size(owners) > (field_exists(owners, namespace_) ? 1 : 0)
               ? "the certificate would cover an exact host that another namespace owns"
               : NULL;
}
