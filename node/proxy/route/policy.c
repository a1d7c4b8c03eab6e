/*
 * Compiling policies; see policy.h. Every step that can fail leaves a half-built policy that
 * policy_free and policy_base_unref can release.
 */
#include "node/proxy/route/policy.h"

#include "node/base/mem.h"
#include "node/proxy/api/proxy_auth.h"
#include "node/proxy/route/catalog.h"

#include <strings.h>

enum { PAGES_MAX = 256, PAGE_BYTES_MAX = 32768 };

struct limiter *policy_limiter(struct catalog *catalog)
{
    if (catalog->limiter == NULL) {
        catalog->limiter = limiter_new();
    }
    return catalog->limiter;
}

static int networks(const char *what, const struct proxy_texts *texts, struct cidr_set **ret_set,
                    struct err_info *err)
{
    if (texts->count == 0) {
        return RC_OK;
    }
    int rc = cidr_set_new(texts->items, texts->count, ret_set, err);
    return rc != RC_OK ? err_prefix(err, rc, "%s", what) : RC_OK;
}

/* ---- pages ---- */

static int pages_new(const struct proxy_error_pages *from, struct policy_pages *pages,
                     struct err_info *err)
{
    if (from->count > PAGES_MAX) {
        return err_set(err, RC_INVALID, "%zu error pages is above %d", from->count, PAGES_MAX);
    }
    pages->items = from->count != 0 ? mem_array(from->count, sizeof(*pages->items)) : NULL;
    for (size_t i = 0; i < from->count; i++) {
        const struct proxy_error_page *page = &from->items[i];
        const char *type =
            page->content_type != NULL ? page->content_type : "text/html; charset=utf-8";
        if (page->status < 400 || page->status > 599 || page->body_len > PAGE_BYTES_MAX ||
            !h1_is_field_value(type, strlen(type))) {
            return err_set(err, RC_INVALID, "the error page for status %u is invalid",
                           page->status);
        }
        pages->items[pages->count++] = (struct policy_page){
            .status = page->status,
            .content_type = mem_strdup(type),
            .body = mem_strndup(page->body != NULL ? page->body : "", page->body_len),
            .body_len = page->body_len,
        };
    }
    return RC_OK;
}

static void pages_free(struct policy_pages *pages)
{
    for (size_t i = 0; i < pages->count; i++) {
        mem_free(pages->items[i].content_type);
        mem_free(pages->items[i].body);
    }
    MEM_FREE(pages->items);
    pages->count = 0;
}

const struct policy_page *policy_page(const struct policy_pages *pages, unsigned status)
{
    for (size_t i = 0; i < pages->count; i++) {
        if (pages->items[i].status == status) {
            return &pages->items[i];
        }
    }
    return NULL;
}

/* ---- of a rule ---- */

static int rate_new(struct policy *policy, const char *route, const struct proxy_rate *from,
                    struct catalog *catalog, struct err_info *err)
{
    if (from->requests == 0 && from->connections == 0) {
        return RC_OK;
    }
    bool by_header = from->key == PROXY_RATE_HEADER;
    if (by_header && (from->header == NULL || !h1_is_token(from->header, strlen(from->header)))) {
        return err_set(err, RC_INVALID, "rateLimit: no header to tell clients apart by");
    }
    policy->limiter = policy_limiter(catalog);
    /* All that the limit is made of: a change of anything else keeps what was counted. */
    char *id =
        mem_printf("rate %s %u %u %u %u %d %s", route, from->requests, from->window_ms, from->burst,
                   from->connections, (int)from->key, by_header ? from->header : "");
    struct policy_rate *rate = mem_new(sizeof(*rate));
    policy->rate = rate;
    limit_init(&rate->limit, limit_id(policy->limiter, id, strlen(id)), from->requests,
               from->window_ms, from->burst, from->connections);
    if (from->cluster) {
        limit_share(policy->limiter, &rate->limit, id);
    }
    mem_free(id);
    rate->key = from->key;
    if (by_header) {
        rate->header = mem_strdup(from->header);
        rate->header_len = strlen(from->header);
        for (char *c = rate->header; *c != '\0'; c++) {
            *c = *c >= 'A' && *c <= 'Z' ? (char)(*c | 0x20) : *c;
        }
    }
    return RC_OK;
}

static void at_once_new(struct policy *policy, const char *route, uint32_t max,
                        struct catalog *catalog)
{
    if (max != 0) {
        policy->limiter = policy_limiter(catalog);
        char *id = mem_printf("route %s", route);
        limit_init(&policy->at_once, limit_id(policy->limiter, id, strlen(id)), 0, 0, 0, max);
        mem_free(id);
    }
}

static void guard_identity(struct policy *policy, const struct proxy_texts *names)
{
    for (size_t i = 0; i < names->count; i++) {
        guarded_headers_add(&policy->guarded, names->items[i], GUARD_IDENTITY);
    }
}

struct policy *policy_new_forwarding(const struct proxy_texts *identity)
{
    struct policy *policy = identity->count != 0 ? mem_new(sizeof(*policy)) : NULL;
    guard_identity(policy, identity);
    return policy;
}

static int policy_fill(struct policy *policy, struct catalog *catalog, const char *route,
                       const struct proxy_policy *from, struct err_info *err)
{
    static const struct proxy_defaults no_settings;
    static const struct policy_base no_base;
    const struct filter_source source = {from, &no_settings, policy, &no_base};
    policy->auth_id = from->auth != NULL ? from->auth->id | 1 : 0;
    policy->access_log_off = from->access_log_off;
    policy->captures = captures_new(&from->captures);
    guarded_headers_add_edits(&policy->guarded, &from->request);
    if (from->auth != NULL) {
        guard_identity(policy, &from->auth->headers);
        guarded_headers_add(&policy->guarded, "Authorization", GUARD_TRAILERS);
        guarded_headers_add(&policy->guarded, "Cookie", GUARD_TRAILERS);
    }
    at_once_new(policy, route, from->connections_max, catalog);
    int rc = networks("allowFrom", &from->allow_from, &policy->allow, err);
    rc = rc != RC_OK ? rc : networks("denyFrom", &from->deny_from, &policy->deny, err);
    rc = rc != RC_OK ? rc : rate_new(policy, route, &from->rate, catalog, err);
    rc = rc != RC_OK ? rc : pages_new(&from->error_pages, &policy->pages, err);
    return rc != RC_OK ? rc : filter_chain_init(&policy->chain, catalog->filters, &source, err);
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
    if (policy->rate != NULL) {
        mem_free(policy->rate->header);
        mem_free(policy->rate);
    }
    filter_chain_deinit(&policy->chain);
    pages_free(&policy->pages);
    mem_free(policy->captures);
    guarded_headers_deinit(&policy->guarded);
    mem_free(policy);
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

static int base_fill(struct policy_base *base, const struct proxy_defaults *from,
                     struct catalog *catalog, struct err_info *err)
{
    static const struct proxy_policy no_route;
    static const struct policy no_policy;
    const struct filter_source source = {&no_route, from, &no_policy, base};
    if (from->connections_per_client_max != 0) {
        base->limiter = policy_limiter(catalog);
        limit_init(&base->per_client, limit_id(base->limiter, "client", 6), 0, 0, 0,
                   from->connections_per_client_max);
    }
    guarded_headers_add_edits(&base->guarded, &from->request);
    if (from->unique_id_header != NULL) {
        guarded_headers_add(&base->guarded, from->unique_id_header, GUARD_IDENTITY);
        base->request_id_header = mem_strdup(from->unique_id_header);
    }
    int rc = networks("trustedProxies", &from->trusted_proxies, &base->trusted, err);
    rc = rc != RC_OK ? rc : pages_new(&from->error_pages, &base->pages, err);
    return rc != RC_OK ? rc : filter_chain_init(&base->chain, catalog->filters, &source, err);
}

int policy_base_new(const struct proxy_defaults *defaults, struct catalog *catalog,
                    struct policy_base **ret_base, struct err_info *err)
{
    *ret_base = NULL;
    struct policy_base *base = mem_new(sizeof(*base));
    refcnt_init(&base->refs);
    int rc = base_fill(base, defaults, catalog, err);
    bool asks = base->chain.configs != NULL || base->limiter != NULL || base->pages.count != 0;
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
    filter_chain_deinit(&base->chain);
    pages_free(&base->pages);
    guarded_headers_deinit(&base->guarded);
    mem_free(base->request_id_header);
    mem_free(base);
}
