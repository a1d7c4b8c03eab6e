/*
 * Derives the session identity, the paths and the used claims of a Route with auth.oidc.
 */
#include "proto/validate/route_oidc.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "proto/validate/rate_limit.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

static void put_counted(struct buf *out, const char *text)
{
    text = text != NULL ? text : "";
    (void)buf_printf(out, "%zu:%s", strlen(text), text);
}

/* Scopes and parameters count, because they decide what the provider has checked and released. */
char *route_oidc_identity(const char *route, const Skein__OidcAuth *spec)
{
    struct buf text;
    size_t len = 0;
    buf_init(&text, SIZE_MAX / 4);
    (void)buf_printf(&text, "%.*s/%zu/", (int)strcspn(route, "/"), route, spec->n_scopes);
    put_counted(&text, spec->issuer);
    put_counted(&text, spec->client_id);
    for (size_t i = 0; i < spec->n_scopes; i++) {
        put_counted(&text, spec->scopes[i]);
    }
    for (size_t i = 0; i < spec->n_parameters; i++) {
        put_counted(&text, spec->parameters[i]->key);
        put_counted(&text, spec->parameters[i]->value);
    }
    /* The document names the keys, so it decides who can issue sessions. */
    if (spec->discovery_url != NULL) {
        (void)buf_printf(&text, "/%s", spec->discovery_url);
    }
    return buf_take(&text, &len);
}

char *route_oidc_scope(const Skein__OidcAuth *spec)
{
    struct buf text;
    size_t len = 0;
    buf_init(&text, SIZE_MAX / 4);
    (void)buf_puts(&text, spec->n_scopes != 0 ? "openid" : "openid profile email");
    for (size_t i = 0; i < spec->n_scopes; i++) {
        if (strcmp(spec->scopes[i], "openid") != 0) {
            (void)buf_printf(&text, " %s", spec->scopes[i]);
        }
    }
    return buf_take(&text, &len);
}

bool route_oidc_path_is_plain(const char *path, size_t len)
{
    bool plain = len != 0 && len <= OIDC_PATH_MAX && path[0] == '/';
    for (size_t i = 1, start = 1; plain && i <= len; i++) {
        if (i < len && path[i] != '/') {
            plain = isalnum((unsigned char)path[i]) || strchr("-._~", path[i]) != NULL;
            continue;
        }
        size_t size = i - start;
        plain = size == 0 ? i == len : size > 2 || memcmp(path + start, "..", size) != 0;
        start = i + 1;
    }
    return plain;
}

const char *route_oidc_path(const char *stated, const char *prefix, size_t prefix_len,
                            const char *suffix, char out[OIDC_PATH_MAX + 1])
{
    if (stated != NULL || prefix == NULL) {
        return stated;
    }
    prefix_len -= prefix_len != 0 && prefix[prefix_len - 1] == '/';
    int len = snprintf(out, OIDC_PATH_MAX + 1, "%.*s%s", (int)prefix_len, prefix, suffix);
    return route_oidc_path_is_plain(out, (size_t)len) ? out : NULL;
}

const char *route_oidc_callback(const Skein__RouteSpec *spec, char out[OIDC_PATH_MAX + 1])
{
    const char *path = spec->path != NULL ? spec->path : "";
    bool is_prefix = spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Prefix ||
                     spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__StringPrefix;
    return route_oidc_path(spec->auth->oidc->callback_path, is_prefix ? path : NULL, strlen(path),
                           OIDC_CALLBACK_SUFFIX, out);
}

/* Searches every text, so that a new field with variables needs no code here. */
static void visit_variables(const ProtobufCMessage *message, route_claim_visit *visit,
                            void *context)
{
    static const char opening[] = "%{auth.claim.";
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        if (field->type != PROTOBUF_C_TYPE_MESSAGE && field->type != PROTOBUF_C_TYPE_STRING) {
            continue;
        }
        size_t count = 0;
        const void *const *values = message_field_values(message, field, &count);
        for (size_t j = 0; j < count; j++) {
            if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
                visit_variables(values[j], visit, context);
                continue;
            }
            for (const char *at = values[j]; (at = strstr(at, opening)) != NULL;) {
                at += strlen(opening);
                visit(context, at, strcspn(at, "}"));
            }
        }
    }
}

void route_visit_claims(const Skein__RouteSpec *spec, route_claim_visit *visit, void *context)
{
    struct route_claims rules = route_claims(spec->auth);
    for (size_t i = 0; i < rules.header_count; i++) {
        visit(context, rules.headers[i]->claim, strlen(rules.headers[i]->claim));
    }
    for (size_t i = 0; i <= spec->n_rate_limits; i++) {
        const Skein__RateLimit *limit = route_rate_limit(spec, i);
        if (limit != NULL && limit->claim != NULL) {
            visit(context, limit->claim, strlen(limit->claim));
        }
    }
    visit_variables(&spec->base, visit, context);
}

const char *route_session_cookie(const char *name, size_t len)
{
    static const char *const prefixes[] = {ROUTE_SESSION_COOKIE, "__Host-" ROUTE_SESSION_COOKIE};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        size_t size = strlen(prefixes[i]);
        if (len >= size && memcmp(name, prefixes[i], size) == 0) {
            return name + size;
        }
    }
    return NULL;
}
