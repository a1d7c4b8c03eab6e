/*
 * Tracks the namespace of each exact name by its parent domain. With that, it keeps tenants'
 * wildcards from the names of others, and checks their new hosts and their certificates.
 */
#include "node/control/routing/routing_domains.h"

#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_tls.h"
#include "node/proxy/api/proxy_reserved.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

/* The exact names that one wildcard could cover. */
struct domain {
    json_t *owners; /* by name: its namespace and a slash */
    json_t *counts; /* by such a text: the number of its names */
    UT_hash_handle hh;
    char suffix[]; /* ".example.com" */
};

/* Steps through the route tables, from the default one, which is NULL. False: there is no more. */
static bool next_table(const struct routing *routing, const struct route_table **table)
{
    *table = *table == nullptr ? routing->tables.by_name : (*table)->hh.next;
    return *table != nullptr;
}

/* ---- claims ---- */

struct oldest {
    const struct route *route;
    uint64_t hlc;
};

static void consider_host(const struct routing *routing, const struct host *host,
                          struct oldest *oldest)
{
    for (const struct route *at = host != nullptr ? host->routes : nullptr; at != nullptr;
         at = at->next) {
        struct routing_mark mark = routing_mark(routing);
        uint64_t hlc = route_claim_ages(routing, at).hlc[CLAIM_ON_TARGET];
        routing_release(routing, mark);
        if (oldest->route == nullptr || hlc < oldest->hlc ||
            (hlc == oldest->hlc && strcmp(at->id, oldest->route->id) < 0)) {
            *oldest = (struct oldest){at, hlc};
        }
    }
}

static struct oldest oldest_claim(const struct routing *routing, const char *name)
{
    struct oldest oldest = {};
    const struct route_table *table = nullptr;
    do {
        consider_host(routing, host_find(routing, table, name), &oldest);
    } while (next_table(routing, &table));
    return oldest;
}

/* A route of the host's namespace, or NULL. It decodes none if the host has only one namespace. */
static const struct route *host_owner(const struct routing *routing, const struct host *host)
{
    if (host == nullptr || !host->may_be_shared) {
        return host != nullptr ? host->routes : nullptr;
    }
    struct oldest oldest = {};
    consider_host(routing, host, &oldest);
    return oldest.route;
}

/* The same for a name in all tables. */
static const struct route *name_owner(const struct routing *routing, const char *name)
{
    const struct route *owner = nullptr;
    const struct route_table *table = nullptr;
    do {
        const struct route *route = host_owner(routing, host_find(routing, table, name));
        if (owner != nullptr && route != nullptr &&
            !admission_same_namespace(owner->id, route->id)) {
            return oldest_claim(routing, name).route;
        }
        owner = owner != nullptr ? owner : route;
    } while (next_table(routing, &table));
    return owner;
}

static bool is_foreign(const struct route *route, const char *id)
{
    return route != nullptr && !admission_same_namespace(route->id, id);
}

/* ---- the owners of names ---- */

static struct domain *domain_find(const struct routing *routing, const char *suffix)
{
    struct domain *domain = nullptr;
    HASH_FIND_STR(routing->domains.by_suffix, suffix, domain);
    return domain;
}

static void domain_free(struct domain *domain)
{
    json_decref(domain->owners);
    json_decref(domain->counts);
    mem_free(domain);
}

static void count_name(struct routing *routing, struct domain *domain, const char *owner, int step)
{
    json_int_t before = json_integer_value(json_object_get(domain->counts, owner));
    if (before + step > 0) {
        json_object_set_new_nocheck(domain->counts, owner, json_integer(before + step));
    } else {
        json_object_del(domain->counts, owner);
    }
    if (before == 0 || before + step == 0) {
        routing->domains.are_proofs_stale |=
            json_object_get(routing->domains.proved, domain->suffix) != nullptr;
    }
}

static void set_owner(struct routing *routing, const char *name, const char *suffix,
                      const struct route *owner)
{
    struct domain *domain = domain_find(routing, suffix);
    if (domain == nullptr) {
        domain = mem_new(sizeof(*domain) + strlen(suffix) + 1);
        memcpy(domain->suffix, suffix, strlen(suffix) + 1);
        domain->owners = json_object();
        domain->counts = json_object();
        HASH_ADD_KEYPTR(hh, routing->domains.by_suffix, domain->suffix, strlen(suffix), domain);
    }
    json_t *now = nullptr;
    if (owner != nullptr) {
        now = json_stringn_nocheck(owner->id, strcspn(owner->id, "/") + 1);
        count_name(routing, domain, json_string_value(now), 1);
    }
    const char *before = json_string_value(json_object_get(domain->owners, name));
    if (before != nullptr) {
        count_name(routing, domain, before, -1);
    }
    if (now != nullptr) {
        json_object_set_new_nocheck(domain->owners, name, now);
    } else {
        json_object_del(domain->owners, name);
    }
    if (json_object_size(domain->owners) == 0) {
        HASH_DEL(routing->domains.by_suffix, domain);
        domain_free(domain);
    }
}

/* ---- reserved names ---- */

static bool is_closed_to(const struct routing *routing, const struct route *route, const char *name,
                         const char *owner)
{
    return is_foreign(route, owner) && tenants_have(routing, route->id) &&
           !tenants_may_use_host(routing, route->id, name);
}

static bool wildcard_is_barred(const struct routing *routing, const struct host *wildcard,
                               const char *name, const char *owner)
{
    if (wildcard == nullptr || !routing->hosts_shared) {
        return is_closed_to(routing, host_owner(routing, wildcard), name, owner);
    }
    const struct route *route = wildcard->routes;
    while (route != nullptr && !is_closed_to(routing, route, name, owner)) {
        route = route->next;
    }
    return route != nullptr;
}

static void set_reserved(struct routing *routing, const json_t *ids, const char *name, bool is_set)
{
    for (size_t i = 0; i < json_array_size(ids); i++) {
        uint64_t id = (uint64_t)json_integer_value(json_array_get(ids, i));
        proxy_host_reserve(routing->proxy, proxy_reserved_table(id), name, is_set);
    }
}

/* `owner` is NULL for a name that no route has. */
static void reserve_name(struct routing *routing, const char *name, const char *owner)
{
    char wildcard[WIDER_HOST_SIZE];
    snprintf(wildcard, sizeof(wildcard), "*%s", strchr(name, '.'));
    json_t *ids = json_array();
    const struct route_table *table = nullptr;
    do {
        if (owner != nullptr &&
            wildcard_is_barred(routing, host_find(routing, table, wildcard), name, owner)) {
            uint64_t id = table != nullptr ? table->id : PROXY_TABLE_DEFAULT;
            json_array_append_new(ids, json_integer((json_int_t)id));
        }
    } while (next_table(routing, &table));
    const json_t *before = json_object_get(routing->domains.reserved, name);
    if (routing->proxy != nullptr && !json_equal(before, ids)) {
        set_reserved(routing, before, name, false);
        set_reserved(routing, ids, name, true);
        json_object_del(routing->domains.reserved, name);
        if (json_array_size(ids) != 0) {
            json_object_set_nocheck(routing->domains.reserved, name, ids);
        }
    }
    json_decref(ids);
}

static void follow_host(struct routing *routing, const struct host *host)
{
    const char *suffix = strchr(host->name, '.');
    if (suffix == nullptr || host_is_catch_all(host->name)) {
        return;
    }
    if (host->name[0] != '*') {
        const struct route *owner = name_owner(routing, host->name);
        set_owner(routing, host->name, suffix, owner);
        reserve_name(routing, host->name, owner != nullptr ? owner->id : nullptr);
        return;
    }
    const struct domain *domain = domain_find(routing, suffix);
    json_t *owners = domain != nullptr ? domain->owners : nullptr;
    for (void *at = json_object_iter(owners); at != nullptr;
         at = json_object_iter_next(owners, at)) {
        reserve_name(routing, json_object_iter_key(at),
                     json_string_value(json_object_iter_value(at)));
    }
}

/* Marks the Streams, and with `namespaces` the wildcards of those. Returns whether there is one. */
static bool mark_dependents(struct routing *routing, const json_t *namespaces)
{
    bool has_marked = false;
    for (struct route *route = routing->routes; route != nullptr; route = route->hh.next) {
        if (!route->is_stream && route->host->name[0] != '*') {
            continue;
        }
        bool is_changed =
            json_object_getn(namespaces, route->id, strcspn(route->id, "/")) != nullptr;
        if (is_changed || (route->is_stream && tenants_have(routing, route->id))) {
            mark_host(routing, route->host);
            has_marked = true;
        }
    }
    tcp_routes_mark_tls(routing);
    return has_marked;
}

bool domains_flush(struct routing *routing)
{
    struct routing_domains *domains = &routing->domains;
    if (routing->live != nullptr || (domains->reserved == nullptr && !tenants_exist(routing))) {
        return false;
    }
    bool has_marked = false;
    if (json_object_size(routing->tenants.changed) != 0) {
        has_marked = mark_dependents(routing, routing->tenants.changed);
        json_object_clear(routing->tenants.changed);
    }
    bool is_first = domains->reserved == nullptr;
    if (is_first) {
        domains->reserved = json_object();
        domains->proved = json_object();
    }
    struct host *host = is_first ? routing->hosts : routing->marked_hosts;
    for (; host != nullptr; host = is_first ? host->hh.next : host->marked_next) {
        if (!host->is_followed) {
            host->is_followed = true;
            follow_host(routing, host);
        }
    }
    if (domains->are_proofs_stale) {
        domains->are_proofs_stale = false;
        has_marked |= mark_dependents(routing, nullptr);
    }
    return has_marked;
}

void domains_deny(struct routing *routing)
{
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    const Skein__Admission *rules = settings != nullptr ? settings->admission : nullptr;
    json_t *names = json_object();
    for (size_t i = 0; rules != nullptr && i < rules->n_denied_domains; i++) {
        char domain[NAME_LONG_MAX_BYTES + 1];
        char below[WIDER_HOST_SIZE];
        if (host_canonical(rules->denied_domains[i], domain, nullptr) != RC_OK) {
            continue;
        }
        snprintf(below, sizeof(below), "**.%s", domain + strspn(domain, "*."));
        json_object_set_new(names, below, json_true());
        if (domain[0] != '*') {
            json_object_set_new(names, domain, json_true());
        }
    }
    json_t *const sets[] = {routing->domains.denied, names};
    for (size_t i = 0; i < ARRAY_LEN(sets); i++) {
        for (void *at = json_object_iter(sets[i]); at != nullptr;
             at = json_object_iter_next(sets[i], at)) {
            if (json_object_get(sets[1 - i], json_object_iter_key(at)) == nullptr) {
                proxy_host_reserve(routing->proxy, PROXY_TABLE_DENIED, json_object_iter_key(at),
                                   sets[i] == names);
            }
        }
    }
    json_decref(routing->domains.denied);
    routing->domains.denied = names;
}

void domains_deinit(struct routing *routing)
{
    HASH_FREE_ALL(routing->domains.by_suffix, domain_free);
    json_decref(routing->domains.reserved);
    json_decref(routing->domains.proved);
    json_decref(routing->domains.denied);
}

/* ---- new hosts ---- */

/* A wildcard owns its whole domain, because cookies reach any depth. The nearest one decides. */
static const struct route *wildcard_above(const struct routing *routing, const char *name,
                                          char ret_pattern[WIDER_HOST_SIZE])
{
    static const char *const stars[] = {"*", "**"};
    for (const char *dot = strchr(name, '.'); dot != nullptr; dot = strchr(dot + 1, '.')) {
        for (size_t i = 0; i < ARRAY_LEN(stars); i++) {
            snprintf(ret_pattern, WIDER_HOST_SIZE, "%s%s", stars[i], dot);
            const struct route *owner =
                strcmp(ret_pattern, name) != 0 ? name_owner(routing, ret_pattern) : nullptr;
            if (owner != nullptr) {
                return owner;
            }
        }
    }
    return nullptr;
}

static char *wildcard_refusal(const struct routing *routing, const char *id, const char *name)
{
    char pattern[WIDER_HOST_SIZE];
    if (!is_foreign(wildcard_above(routing, name, pattern), id)) {
        return nullptr;
    }
    struct oldest own = oldest_claim(routing, name);
    if (own.route != nullptr && own.hlc <= oldest_claim(routing, pattern).hlc) {
        return nullptr;
    }
    return mem_printf("the host %s is below %s, which belongs to another namespace", name, pattern);
}

static bool wildcards_own_domains(const struct routing *routing)
{
    const Skein__SettingsSpec *settings = settings_spec_of(routing);
    const Skein__Admission *rules = settings != nullptr ? settings->admission : nullptr;
    return !routing->hosts_shared && (rules == nullptr || !rules->has_wildcard_owns_subdomains ||
                                      rules->wildcard_owns_subdomains);
}

/* A wildcard that nobody has yet would take a whole domain, so that must be free. */
static char *domain_refusal(const struct routing *routing, const char *id, const char *name)
{
    if (name[0] != '*' || name[1] != '.' || !wildcards_own_domains(routing) ||
        tenants_may_use_host(routing, id, name) || name_owner(routing, name) != nullptr) {
        return nullptr;
    }
    const char *suffix = name + 1;
    if (strchr(suffix + 1, '.') == nullptr) {
        return mem_printf("the host %s covers a top-level domain", name);
    }
    size_t suffix_len = strlen(suffix);
    for (const struct route *route = routing->routes; route != nullptr; route = route->hh.next) {
        size_t len = strlen(route->host->name);
        if (route->admitted && len > suffix_len && is_foreign(route, id) &&
            strcmp(route->host->name + len - suffix_len, suffix) == 0) {
            return mem_printf("the host %s covers hosts of another namespace", name);
        }
    }
    return nullptr;
}

static char *refusal_in_table(const struct routing *routing, const char *id, const char *name,
                              const struct route_table *table)
{
    if (routing->hosts_shared || tenants_may_use_host(routing, id, name)) {
        return nullptr;
    }
    /* In one table, the claims keep the route from serving. */
    if (is_foreign(host_owner(routing, host_find(routing, table, name)), id)) {
        return nullptr;
    }
    const struct route *owner = name_owner(routing, name);
    if (is_foreign(owner, id)) {
        return mem_printf("the host %s belongs to another namespace on another port", name);
    }
    return wildcards_own_domains(routing) ? wildcard_refusal(routing, id, name) : nullptr;
}

static char *refusal_of_new_host(const struct routing *routing, const struct object *next,
                                 const char *name)
{
    static const struct route_table missing;
    const char *tables[ROUTE_LISTENERS_MAX];
    size_t count = route_table_names(route_spec(next), tables);
    char *cause = nullptr;
    for (size_t i = 0; i < count && cause == nullptr; i++) {
        const struct route_table *table = table_find(routing, tables[i]);
        if (table == nullptr && tables[i] != nullptr) {
            table = &missing;
        }
        const struct route *stored = route_entry(routing, next->id, name);
        while (stored != nullptr && stored->host->table != table) {
            stored = route_next_table(stored);
        }
        if (stored == nullptr) {
            cause = refusal_in_table(routing, next->id, name, table);
        }
    }
    return cause != nullptr ? cause : domain_refusal(routing, next->id, name);
}

/* A generated host is in the domain that an admin has given to a Shard. */
char *domains_needed_grant(const struct routing *routing, const struct object *next, char *ret_name)
{
    const Skein__RouteSpec *spec = route_spec(next);
    char *cause = nullptr;
    for (size_t number = spec->host == nullptr; cause == nullptr && number <= spec->n_aliases;
         number++) {
        if (routing_host_of(routing, next, number, ret_name)) {
            cause = refusal_of_new_host(routing, next, ret_name);
        }
    }
    return cause;
}

void domains_warnings(const struct routing *routing, const struct object *object,
                      void (*warn)(const struct object *object, char *text))
{
    if (object->kind->descriptor != &skein__route__descriptor ||
        !tenants_have(routing, object->id)) {
        return;
    }
    const struct route *route = nullptr;
    HASH_FIND_STR(routing->routes, object->id, route);
    for (; route != nullptr; route = route_extra(route)->sibling) {
        bool is_generated =
            route_extra(route)->host_number == 0 && route_spec(object)->host == nullptr;
        if (!route->admitted || is_generated || route_spec(object)->share_host) {
            continue;
        }
        char *cause = refusal_in_table(routing, route->id, route->host->name, route->host->table);
        if (cause != nullptr) {
            warn(object,
                 mem_printf("%s, so the tenants of this namespace get its cookies; an admin "
                            "can add the host to the grants of the Namespace",
                            cause));
            mem_free(cause);
            return;
        }
    }
}

/* ---- certificates ---- */

static bool covers_denied_name(const struct routing *routing, const char *name)
{
    if (name[0] != '*') {
        return host_is_in_denied_domain(settings_spec_of(routing), name);
    }
    json_t *denied = routing->domains.denied;
    for (void *at = json_object_iter(denied); at != nullptr;
         at = json_object_iter_next(denied, at)) {
        const char *suffix = strchr(json_object_iter_key(at), '.');
        if (suffix != nullptr && strcmp(suffix, name + 1) == 0) {
            return true;
        }
    }
    return false;
}

/* Whether the name, or one that it covers, is denied or belongs to another namespace. */
static bool covers_foreign_name(const struct routing *routing, const char *id, const char *name)
{
    if (is_foreign(name_owner(routing, name), id) || covers_denied_name(routing, name)) {
        return true;
    }
    const char *suffix = strchr(name, '.');
    if (suffix == nullptr || routing->domains.proved == nullptr) {
        return false;
    }
    json_object_set_new_nocheck(routing->domains.proved, suffix, json_true());
    const struct domain *domain = name[0] == '*' ? domain_find(routing, suffix) : nullptr;
    if (domain == nullptr) {
        return false;
    }
    bool has_own = json_object_getn(domain->counts, id, strcspn(id, "/") + 1) != nullptr;
    return json_object_size(domain->counts) > (has_own ? 1U : 0U);
}

bool domains_proves_too_much(const struct routing *routing, const char *id, const struct cert *cert)
{
    if (cert == nullptr || cert->tls == nullptr || !tenants_have(routing, id)) {
        return false;
    }
    const struct routing *live = routing->live != nullptr ? routing->live : routing;
    const struct tls_cert_info *info = tls_cert_info(cert->tls);
    bool is_own = admission_same_namespace(cert->id, id);
    for (size_t i = 0; i < info->name_count; i++) {
        const char *name = info->names[i];
        if (strcmp(name, CERT_GENERATED_HOST) == 0 || tenants_may_use_host(routing, id, name)) {
            continue;
        }
        /* The names of a shared certificate may be in use where no route shows it. */
        const struct route *owner = name[0] != '*' ? name_owner(routing, name) : nullptr;
        if (covers_foreign_name(live, id, name) || (!is_own && owner == nullptr)) {
            return true;
        }
    }
    return false;
}

bool domains_stream_proves_too_much(const struct routing *routing, const struct host *host)
{
    const struct route *route = host->routes;
    while (route != nullptr &&
           !(route->is_stream && route->admitted && tenants_have(routing, route->id))) {
        route = route->next;
    }
    if (route == nullptr || host_tls_decider(host) == nullptr) {
        return false;
    }
    struct cert *chosen[TLS_CERT_PAIRS_MAX];
    size_t count = host_own_certificates(routing, host, chosen);
    bool proves = false;
    for (size_t i = 0; i < count; i++) {
        proves |= domains_proves_too_much(routing, route->id, chosen[i]);
    }
    if (count != 0) {
        return proves;
    }
    /* The server name of each handshake selects among the certificates of a Listener. */
    for (size_t i = 0;
         host->name[0] == '*' && host->table != nullptr && i < host->table->cert_count; i++) {
        proves |= domains_proves_too_much(routing, route->id, host->table->certs[i]);
    }
    const struct cert *shown = host_shown_certificate(routing, host, host->name).cert;
    return proves || domains_proves_too_much(routing, route->id, shown);
}
