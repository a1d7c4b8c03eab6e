/*
 * Applies the guarded headers of a route and of Settings to a request.
 */
#include "node/proxy/exchange/identity.h"

#include "node/base/ascii.h"
#include "node/base/log.h"
#include "node/http/header_alias.h"
#include "node/http/uri.h"
#include "node/proxy/auth/session_cookies.h"
#include "node/proxy/route/backend.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/worker/proxy_int.h"

static inline bool is_certificate_header(const struct rule *rule, const char *name, size_t len)
{
    static const char prefix[] = "x-ssl";
    return len >= strlen(prefix) && (name[0] | 0x20) == 'x' && rule->termination != PROXY_PLAIN &&
           guarded_name_matches(name, prefix, strlen(prefix));
}

static bool backend_guards(const struct backend *backend, const char *name, size_t len)
{
    const char *names =
        backend != NULL ? backend_endpoints(backend)->policy.identity_headers : NULL;
    return names != NULL && guarded_list_has(names, name, len);
}

/* A mirror gets the head of the request, and an error Backend a copy of it. */
static bool is_for_application(const struct exchange *exchange, const char *name, size_t len)
{
    const struct policy *policy = exchange->rule->policy;
    struct backend *const *service = policy != NULL ? policy->services : NULL;
    while (service != NULL && *service != NULL && !backend_guards(*service, name, len)) {
        service++;
    }
    return (service != NULL && *service != NULL) || backend_guards(exchange->backend, name, len);
}

static void strip_field(const struct exchange *exchange, struct h1_field *field, const char *name)
{
    enum { LOG_MS = 60000, NAME_SHOWN = 64 };
    static _Thread_local uint64_t next_ms;
    if (exchange->trace == NULL && worker_now(exchange->worker) >= next_ms && !field->drop) {
        next_ms = worker_now(exchange->worker) + LOG_MS;
        log_info("removed an identity header that a client sent", "route=%s header=%.*s",
                 exchange->rule->route->name, MIN((int)field->name.len, NAME_SHOWN), name);
    }
    field->drop = true;
    field->name.len = field->value.len = 0; /* templates also read dropped fields */
}

static enum header_guard guard_of(const struct exchange *exchange, const char *name, size_t len)
{
    const struct rule *rule = exchange->rule;
    if (rule != NULL &&
        (is_certificate_header(rule, name, len) || is_for_application(exchange, name, len))) {
        return GUARD_IDENTITY;
    }
    const struct policy *policy = rule != NULL ? rule->policy : NULL;
    const struct policy_base *base = worker_settings(exchange->worker)->base;
    enum header_guard of_route =
        policy != NULL ? guarded_headers_find(&policy->guarded, name, len) : GUARD_NONE;
    enum header_guard of_settings =
        base != NULL ? guarded_headers_find(&base->guarded, name, len) : GUARD_NONE;
    return MAX(of_route, of_settings);
}

bool identity_is_vouched(const struct exchange *exchange, const char *name, size_t len)
{
    return guard_of(exchange, name, len) == GUARD_IDENTITY;
}

static bool is_stripped(const struct rule *rule, const char *name, size_t len, bool authenticated)
{
    const struct policy *policy = rule->policy;
    return guarded_headers_find(&policy->guarded, name, len) == GUARD_IDENTITY &&
           (authenticated ||
            !route_reads_header(policy->auth_id != 0 ? policy->spec->auth : NULL, name, len));
}

bool identity_is_stripped(const struct exchange *exchange, const char *name)
{
    const struct rule *rule = exchange->rule;
    return is_certificate_header(rule, name, strlen(name)) ||
           (rule->policy != NULL && is_stripped(rule, name, strlen(name), false));
}

void identity_strip_head(const struct exchange *exchange, const struct http_message *request,
                         bool authenticated)
{
    const struct rule *rule = exchange->rule;
    bool has_identity = rule->policy != NULL && rule->policy->guarded.has_identity;
    if (rule->termination == PROXY_PLAIN && !has_identity) {
        return;
    }
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        const char *name = request->bytes + field->name.off;
        if (is_certificate_header(rule, name, field->name.len) ||
            (has_identity && is_stripped(rule, name, field->name.len, authenticated))) {
            strip_field(exchange, field, name);
        }
    }
    /* On a route with auth.oidc, the filter oidc_cookies takes them. */
    if (has_identity && rule->policy->guarded.hides_sessions && rule->policy->oidc_id == NULL) {
        session_cookies_hide(request, NULL);
    }
}

void identity_strip_for_application(const struct exchange *exchange,
                                    const struct http_message *request)
{
    const struct policy *policy = exchange->rule->policy;
    if (backend_endpoints(exchange->backend)->policy.identity_headers == NULL &&
        (policy == NULL || policy->services == NULL)) {
        return;
    }
    const Skein__RouteAuth *auth =
        policy != NULL && policy->auth_id != 0 ? policy->spec->auth : NULL;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        const char *name = request->bytes + field->name.off;
        if (is_for_application(exchange, name, field->name.len) &&
            !route_reads_header(auth, name, field->name.len)) {
            strip_field(exchange, field, name);
        }
    }
}

bool identity_is_parameter(const struct uri_param *param, const char *name)
{
    char decoded[256]; /* holds every name that validation accepts, with each byte escaped */
    size_t len = 0;
    return uri_decode(param->name, param->name_len, false, decoded, sizeof(decoded), &len) ==
               RC_OK &&
           ascii_equals(decoded, len, name);
}

/* `name` may be NULL. */
static void strip_parameter(const struct http_message *request, const char *name)
{
    struct h1_head *head = request->head;
    if (name == NULL || !head->has_query) {
        return;
    }
    /* The head is in a buffer of this worker, and the target only shrinks. */
    char *query = unconst(request->bytes + head->query.off);
    size_t len = head->query.len;
    struct uri_param param;
    for (size_t cursor = 0; uri_query_next(query, len, &cursor, &param);) {
        if (identity_is_parameter(&param, name)) {
            size_t start = (size_t)(param.name - query);
            const char *next = memchr(param.name, '&', len - start);
            size_t rest = next != NULL ? (size_t)(query + len - next) - 1 : 0;
            memmove(query + start, query + len - rest, rest);
            len = next != NULL || start == 0 ? start + rest : start - 1;
            cursor = MIN(start, len);
        }
    }
    head->target.len = (uint16_t)(head->target.len - (head->query.len - len));
    if (len == 0 && head->query.len != 0) {
        head->has_query = false;
        head->query.off--; /* an absent query is an empty span at the end of the path */
        head->target.len--;
    }
    head->query.len = (uint16_t)len;
}

static struct route_credential credential_of(const struct rule *rule)
{
    const struct policy *policy = rule->policy;
    return route_credential(policy != NULL && policy->auth_id != 0 ? policy->spec->auth : NULL);
}

void identity_strip_query(const struct exchange *exchange, const struct http_message *request)
{
    strip_parameter(request, credential_of(exchange->rule).query);
}

void identity_strip_credentials(const struct exchange *exchange, const struct http_message *request)
{
    const char *const names[] = {"Authorization", "Proxy-Authorization",
                                 credential_of(exchange->rule).header};
    for (size_t i = 0; i < ARRAY_LEN(names) && names[i] != NULL; i++) {
        h1_drop_named(request->head, request->bytes, names[i], strlen(names[i]));
    }
    identity_strip_query(exchange, request);
    if (exchange->policy->oidc_id != NULL) {
        strip_parameter(request, "code");
        strip_parameter(request, "state");
    }
    /* A browser sends the cookie of one route, and a URL with its key, to the host's others too. */
    const struct rules *rules = &exchange->host->rules;
    for (size_t i = 0; i < rules->count; i++) {
        const struct route_credential credential = credential_of(&rules->rules[i]);
        if (credential.cookie != NULL) {
            session_cookies_hide(request, credential.cookie);
        }
        if (credential.query != NULL) {
            h1_drop_named(request->head, request->bytes, "Referer", strlen("Referer"));
        }
    }
}

void identity_strip_trailers(const struct exchange *exchange, struct buf *trailers)
{
    if (trailers->len == 0 || exchange->rule->forward != NULL) {
        return;
    }
    struct http_fields rest = http_fields_of(trailers);
    struct http_field field;
    size_t kept = 0;
    const struct policy *policy = exchange->rule->policy;
    bool drops_unusual =
        policy != NULL && policy->spec != NULL && policy->spec->drop_unusual_headers;
    while (http_fields_next(&rest, &field)) {
        if (guard_of(exchange, field.name, field.name_len) == GUARD_NONE &&
            header_alias_claim(field.name, field.name_len) == HEADER_CLAIM_NONE &&
            !(drops_unusual && h1_name_is_unusual(field.name, field.name_len))) {
            size_t size = (size_t)(rest.data - field.name);
            memmove(trailers->data + kept, field.name, size);
            kept += size;
        }
    }
    trailers->len = kept;
    trailers->data[kept] = '\0';
}
