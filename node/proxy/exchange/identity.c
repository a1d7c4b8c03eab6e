/*
 * Applies the guarded headers of a route and of Settings to a request.
 */
#include "node/proxy/exchange/identity.h"

#include "node/http/header_alias.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/worker/proxy_int.h"

static inline bool is_certificate_header(const struct rule *rule, const char *name, size_t len)
{
    static const char prefix[] = "x-ssl";
    return len >= strlen(prefix) && (name[0] | 0x20) == 'x' && rule->termination != PROXY_PLAIN &&
           guarded_name_matches(name, prefix, strlen(prefix));
}

static enum header_guard guard_of(const struct exchange *exchange, const char *name, size_t len)
{
    const struct rule *rule = exchange->rule;
    if (rule != NULL && is_certificate_header(rule, name, len)) {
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
            (has_identity && (authenticated || field->id != H1_AUTHORIZATION) &&
             guarded_headers_find(&rule->policy->guarded, name, field->name.len) ==
                 GUARD_IDENTITY)) {
            field->drop = true;
            field->name.len = field->value.len = 0; /* templates also read dropped fields */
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
    while (http_fields_next(&rest, &field)) {
        if (guard_of(exchange, field.name, field.name_len) == GUARD_NONE &&
            !header_alias_is_forwarded(field.name, field.name_len)) {
            size_t size = (size_t)(rest.data - field.name);
            memmove(trailers->data + kept, field.name, size);
            kept += size;
        }
    }
    trailers->len = kept;
    trailers->data[kept] = '\0';
}
