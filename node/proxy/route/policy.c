/*
 * Compiling policies; see policy.h. Every step that can fail leaves a half-built policy that
 * policy_free and policy_base_unref can release.
 */
#include "node/proxy/route/policy.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"
#include "node/base/mem.h"
#include "node/proxy/auth/proxy_oidc.h"
#include "node/proxy/cache/cache_version.h"
#include "node/proxy/limits/rate_limits.h"
#include "node/proxy/route/backend.h"
#include "node/proxy/route/catalog.h"
#include "node/tls/crypto.h"
#include "proto/address_list.h"
#include "proto/compact.h"
#include "proto/route_access.h"
#include "proto/validate/rate_limit.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/route_oidc.h"
#include "proto/validate/route_path.h"
#include "proto/validate/route_waf.h"

#include <inttypes.h>

static const Skein__RouteSpec no_route = SKEIN__ROUTE_SPEC__INIT;
static const Skein__SettingsSpec no_settings = SKEIN__SETTINGS_SPEC__INIT;

struct limiter *policy_limiter(struct catalog *catalog)
{
    if (catalog->limiter == NULL) {
        catalog->limiter = limiter_new();
    }
    return catalog->limiter;
}

/* `route` is NULL for Settings. That of a port route starts with its protocol and a space. */
static int networks(const char *what, const char *route, const struct proxy_texts *texts,
                    struct cidr_set **ret_set, struct err_info *err)
{
    if (texts->count == 0) {
        return RC_OK;
    }
    const char *space = route != NULL ? strchr(route, ' ') : NULL;
    int rc = cidr_set_compile(texts->items, texts->count, space != NULL ? space + 1 : route,
                              ret_set, err);
    return rc != RC_OK ? err_prefix(err, rc, "%s", what) : RC_OK;
}

struct policy_page policy_page(Skein__ErrorPage *const *pages, size_t count, unsigned status)
{
    for (size_t i = 0; i < count; i++) {
        if (pages[i]->status == status) {
            const char *type = pages[i]->content_type;
            const char *body = pages[i]->body != NULL ? pages[i]->body : "";
            return (struct policy_page){type != NULL ? type : "text/html; charset=utf-8", body,
                                        strlen(body)};
        }
    }
    return (struct policy_page){0};
}

/* ---- of a rule ---- */

struct policy *policy_new_forwarding(const struct proxy_names *identity)
{
    struct policy *policy = identity->count != 0 ? mem_new(sizeof(*policy)) : NULL;
    for (size_t i = 0; i < identity->count; i++) {
        guarded_headers_add_name(&policy->guarded, identity->items[i]);
    }
    return policy;
}

/* Covers the route's namespace, because the names of Backends are relative to it. */
static uint64_t hash_message(const char *route, const ProtobufCMessage *message)
{
    size_t len = protobuf_c_message_get_packed_size(message);
    uint8_t *packed = mem_new(len);
    uint8_t digest[SHA256_BYTES];
    (void)protobuf_c_message_pack(message, packed);
    crypto_hmac(route, strcspn(route, "/"), packed, len, digest);
    mem_wipe(packed, len);
    mem_free(packed);
    uint64_t id;
    memcpy(&id, digest, sizeof(id));
    return id | 1;
}

/* The routes that inherit one message belong to one namespace. */
static uint64_t message_id(const char *route, const ProtobufCMessage *message)
{
    static struct shared_type ids;
    uint64_t *known = shared_find_for(&ids, message);
    if (known == NULL) {
        known = shared_new(&ids, sizeof(*known));
        *known = hash_message(route, message);
        shared_attach_to(known, message);
    }
    uint64_t id = *known;
    shared_unref(known);
    return id;
}

char *proxy_oidc_id(const char *route, const Skein__OidcAuth *spec)
{
    char *text = route_oidc_identity(route, spec);
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(text, strlen(text), digest);
    mem_free(text);
    return mem_printf("%016" PRIx64 "%016" PRIx64, get_be64(digest), get_be64(digest + 8));
}

static void guard_headers(struct policy *policy, const Skein__RouteSpec *spec)
{
    guarded_headers_add_edits(&policy->guarded, spec->headers);
    for (size_t i = 0; i < spec->n_to; i++) {
        guarded_headers_add_edits(&policy->guarded, spec->to[i]->headers);
    }
    if (spec->auth == NULL) {
        return;
    }
    route_visit_names(spec, guarded_headers_add_name, &policy->guarded);
    guarded_headers_add(&policy->guarded, "Cookie", GUARD_TRAILERS);
}

/* Copies what filters may read. The rule has the other fields in a form of its own. */
static Skein__RouteSpec *policy_spec(const Skein__RouteSpec *spec)
{
    Skein__RouteSpec copy = *spec;
    copy.host = copy.path = NULL;
    copy.n_aliases = copy.n_listeners = copy.n_allow_from = copy.n_deny_from = 0;
    copy.match = NULL;
    copy.client_address = NULL;
    copy.tls = NULL;
    copy.timeouts = NULL;
    return message_share(&copy.base);
}

static void keep_services(struct policy *policy, const struct proxy_policy *from)
{
    if (from->service_count != 0 && from->services[0] != NULL) {
        policy->services = mem_array(from->service_count + 1, sizeof(struct backend *));
        for (size_t i = 0; i < from->service_count; i++) {
            policy->services[i] = from->services[i];
            backend_ref(from->services[i]);
        }
    }
}

struct backend *filter_backend(const struct filter_source *from, const char *field)
{
    struct backend *const *backends = from->policy->services;
    struct route_services services;
    route_services(from->route, &services);
    for (size_t i = 0; backends != NULL && backends[i] != NULL && i < services.count; i++) {
        if (services.targets[i]->backend == field) {
            return backends[i];
        }
    }
    return NULL;
}

/* Many routes have only a sticky cookie or an access list, and do not need the copy. */
static void drop_unused_spec(struct policy *policy)
{
    for (size_t row = 0; row < FILTERS_MAX; row++) {
        if ((policy->chain.rows >> row & 1) != 0 && policy->chain.configs[row] != policy) {
            return;
        }
    }
    shared_unref(policy->spec);
    policy->spec = NULL;
}

/* The rule has the client certificate settings, because they also depend on its host. */
static uint16_t guarding_restrictions(const struct proxy_policy *from)
{
    Skein__RouteSpec spec = from->spec != NULL ? *from->spec : no_route;
    spec.n_allow_from = from->allow_from.count;
    spec.n_deny_from = from->deny_from.count;
    unsigned mask = route_restrictions(&spec.base, NULL,
                                       RESTRICTS_CERTIFICATE | RESTRICTS_OPTIONAL_CERTIFICATE |
                                           RESTRICTS_DETECTING_WAF | RESTRICTS_EVERYONE);
    if (route_refuses_spellings(&spec)) { /* not every refusal does */
        mask |= RESTRICTS_EVERYONE;
    }
    return (uint16_t)mask;
}

static int policy_fill(struct policy *policy, struct catalog *catalog, const char *route,
                       const struct proxy_policy *from, struct err_info *err)
{
    static const struct policy_base no_base;
    const Skein__RouteSpec *spec = policy->spec =
        policy_spec(from->spec != NULL ? from->spec : &no_route);
    const struct filter_source source = {spec, &no_settings, policy, &no_base, catalog, route};
    policy->auth_id = spec->auth != NULL ? message_id(route, &spec->auth->base) : 0;
    policy->waf_id = waf_blocks(spec->waf) ? message_id(route, &spec->waf->base) : 0;
    for (size_t i = 0; i <= spec->n_rate_limits; i++) {
        const Skein__RateLimit *limit = route_rate_limit(spec, i);
        policy->limits_id += limit != NULL ? message_id(route, &limit->base) : 0;
    }
    policy->cache_id = spec->cache != NULL ? cache_version(from->spec) : 0;
    policy->oidc_id = route_oidc(spec) != NULL ? proxy_oidc_id(route, route_oidc(spec)) : NULL;
    policy->restrictions = guarding_restrictions(from);
    policy->access_log_off = from->access_log_off;
    policy->captures = captures_new(spec->captures);
    keep_services(policy, from);
    guard_headers(policy, spec);
    int rc = networks("allowFrom", route, &from->allow_from, &policy->allow, err);
    rc = rc != RC_OK ? rc : networks("denyFrom", route, &from->deny_from, &policy->deny, err);
    if (rc == RC_OK && spec->auth != NULL) {
        const struct proxy_texts exempt = {(const char *const *)spec->auth->exempt,
                                           spec->auth->n_exempt};
        rc = networks("auth.exempt", route, &exempt, &policy->auth_exempt, err);
    }
    if (rc == RC_OK && spec->cache != NULL) {
        const struct proxy_texts clients = {(const char *const *)spec->cache->purge_from,
                                            spec->cache->n_purge_from};
        rc = networks("cache.purgeFrom", route, &clients, &policy->purge_from, err);
    }
    rc = rc != RC_OK ? rc : rate_limits_new(catalog, route, from, &policy->limits, err);
    rc = rc != RC_OK ? rc : filter_chain_init(&policy->chain, catalog->filters, &source, err);
    drop_unused_spec(policy);
    return rc;
}

int policy_new(struct catalog *catalog, const char *route, const struct proxy_policy *from,
               struct policy **ret_policy, struct err_info *err)
{
    *ret_policy = NULL;
    if (from == NULL) {
        return RC_OK;
    }
    struct policy *policy = mem_new(sizeof(*policy));
    int rc = policy_fill(policy, catalog, route, from, err);
    if (rc != RC_OK || policy->chain.configs == NULL) {
        policy_free(policy);
        return rc != RC_OK ? err_prefix(err, rc, "route %s", route) : RC_OK;
    }
    *ret_policy = policy;
    return RC_OK;
}

void policy_free(struct policy *policy)
{
    if (policy == NULL) {
        return;
    }
    cidr_set_free(policy->allow);
    cidr_set_free(policy->deny);
    cidr_set_free(policy->auth_exempt);
    cidr_set_free(policy->purge_from);
    rate_limits_free(policy->limits);
    filter_chain_deinit(&policy->chain);
    for (size_t i = 0; policy->services != NULL && policy->services[i] != NULL; i++) {
        backend_put(policy->services[i]);
    }
    mem_free(policy->services);
    shared_unref(policy->spec);
    mem_free(policy->oidc_id);
    mem_free(policy->captures);
    guarded_headers_deinit(&policy->guarded);
    mem_free(policy);
}

bool policy_takes_purge(const struct policy *policy, const struct http_message *request)
{
    const struct h1_span method = request->head->method;
    return policy != NULL && policy->purge_from != NULL &&
           ascii_equals(request->bytes + method.off, method.len, "PURGE");
}

bool policy_denies_method(const struct policy *policy, const char *method, size_t len)
{
    const Skein__RouteSpec *spec = policy != NULL ? policy->spec : NULL;
    for (size_t i = 0; spec != NULL && i < spec->n_deny_methods; i++) {
        if (ascii_equals_nocase(method, len, spec->deny_methods[i])) {
            return true;
        }
    }
    return false;
}

bool policy_allows(const struct policy *policy, const struct addr *client)
{
    if (policy == NULL) {
        return true;
    }
    return !cidr_set_has(policy->deny, client) &&
           (policy->allow == NULL || cidr_set_has(policy->allow, client));
}

/* ---- of Settings ---- */

static void check_published(void *is_missing, const struct list_reference *reference)
{
    *(bool *)is_missing |= cidr_list_find(reference->id) == NULL;
}

/* Settings that lack a list refuse all clients. An error would leave earlier Settings in force. */
static int base_networks(struct policy_base *base, const Skein__SettingsSpec *spec,
                         struct err_info *err)
{
    static const char *const everyone[] = {"0.0.0.0/0", "::/0"};
    bool lacks_list = false;
    list_references_each(&spec->base, NULL, check_published, &lacks_list);
    if (lacks_list) {
        return cidr_set_new(everyone, ARRAY_LEN(everyone), &base->deny, err);
    }
    const struct proxy_texts trusted = {(const char *const *)spec->trusted_proxies,
                                        spec->n_trusted_proxies};
    const struct proxy_texts deny = {(const char *const *)spec->deny_from, spec->n_deny_from};
    int rc = networks("trustedProxies", NULL, &trusted, &base->trusted, err);
    return rc != RC_OK ? rc : networks("denyFrom", NULL, &deny, &base->deny, err);
}

static int base_fill(struct policy_base *base, const struct proxy_defaults *from,
                     struct catalog *catalog, struct err_info *err)
{
    static const struct policy no_policy;
    Skein__SettingsSpec copy = from->spec != NULL ? *from->spec : no_settings;
    copy.acme = NULL; /* it has a secret */
    Skein__Tracing tracing;
    if (copy.tracing != NULL) {
        tracing = *copy.tracing;
        tracing.headers = NULL; /* likewise */
        copy.tracing = &tracing;
    }
    const Skein__SettingsSpec *spec = base->spec = (void *)message_compact(&copy.base);
    const struct filter_source source = {&no_route, spec, &no_policy, base, catalog, NULL};
    if (from->connections_per_client_max != 0) {
        base->limiter = policy_limiter(catalog);
        limit_init(&base->per_client, limit_id(base->limiter, "client", 6), 0, 0, 0,
                   from->connections_per_client_max);
    }
    guarded_headers_add_edits(&base->guarded, spec->headers);
    if (spec->unique_id != NULL && spec->unique_id->header != NULL) {
        base->request_id_header = spec->unique_id->header;
        guarded_headers_add(&base->guarded, base->request_id_header, GUARD_IDENTITY);
    }
    int rc = base_networks(base, spec, err);
    return rc != RC_OK ? rc : filter_chain_init(&base->chain, catalog->filters, &source, err);
}

int policy_base_new(const struct proxy_defaults *defaults, struct catalog *catalog,
                    struct policy_base **ret_base, struct err_info *err)
{
    *ret_base = NULL;
    struct policy_base *base = mem_new(sizeof(*base));
    refcnt_init(&base->refs);
    int rc = base_fill(base, defaults, catalog, err);
    bool asks = base->chain.configs != NULL || base->limiter != NULL ||
                base->spec->n_error_pages != 0 || base->deny != NULL;
    if (rc != RC_OK || !asks) {
        policy_base_unref(base);
        return rc != RC_OK ? err_prefix(err, rc, "settings") : RC_OK;
    }
    *ret_base = base;
    return RC_OK;
}

bool policy_client_place(const struct policy_base *base, const struct addr *peer,
                         struct limiter_place **ret_place)
{
    *ret_place = NULL;
    if (base == NULL || base->limiter == NULL || cidr_set_has(base->trusted, peer)) {
        return true;
    }
    uint64_t key = limiter_key_addr(base->limiter, &base->per_client, peer);
    *ret_place = limiter_enter(base->limiter, &base->per_client, key);
    return *ret_place != NULL;
}

void policy_base_ref(struct policy_base *base)
{
    refcnt_get(&base->refs);
}

void policy_base_unref(struct policy_base *base)
{
    if (base == NULL || !refcnt_put(&base->refs)) {
        return;
    }
    cidr_set_free(base->trusted);
    cidr_set_free(base->deny);
    filter_chain_deinit(&base->chain);
    guarded_headers_deinit(&base->guarded);
    message_compact_free(&base->spec->base);
    mem_free(base);
}
